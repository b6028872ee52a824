//! The test report as text: one line per case, differences side by side, then a summary.

use std::fmt::Write as _;

use cairn_types::duration;
use cairn_types::text::{padded, plural, width};

use super::{CaseResult, Report};

/// Maximum number of omitted fields shown for a failed test.
const OMITTED_SHOWN_MAX: usize = 8;

/// Renders the report, without a trailing newline.
#[must_use]
pub fn render(report: &Report<'_>) -> String {
    let mut text = String::new();
    for result in report.results {
        case(result, &mut text);
    }
    if report.failed() > 0 {
        text.push('\n');
    }
    if let Some(coverage) = &report.coverage {
        coverage.show(&mut text);
    }
    let count = plural(report.results.len(), "case");
    let took = duration::show(report.took);
    let _ = match report.failed() {
        0 => write!(text, "{count} of {} passed in {took}", report.ruleset),
        failed => write!(
            text,
            "{failed} of {count} of {} failed, {} passed, in {took}",
            report.ruleset,
            report.passed()
        ),
    };
    text
}

fn case<'r>(result: &'r CaseResult, text: &mut String) {
    if result.differences.is_empty() {
        let _ = writeln!(text, "ok    {}", result.name);
        return;
    }
    let _ = writeln!(text, "FAIL  {}  ({})", result.name, result.location);
    let widest = |column: fn(&super::Mismatch) -> &str| {
        result.differences.iter().map(|d| width(column(d))).max().unwrap_or(0)
    };
    let (subject, expected) = (widest(|d| &d.subject), widest(|d| &d.expected));
    let actual = widest(|d| &d.actual);
    for d in &result.differences {
        let _ = writeln!(
            text,
            "        {}  expected {}  actual {}  {}",
            padded(&d.subject, subject),
            padded(&d.expected, expected),
            padded(&d.actual, actual),
            d.location
        );
    }
    let count = result.implicit.len() + result.omitted.len();
    if count > 0 {
        // Limit each list separately, so that both are represented.
        let first_few = |all: &'r [(String, String)]| all.iter().take(OMITTED_SHOWN_MAX);
        let mut shown: Vec<String> = first_few(&result.implicit)
            .chain(first_few(&result.omitted))
            .map(|(name, value)| format!("{name} = {value}"))
            .collect();
        let more = count - shown.len();
        if more > 0 {
            shown.push(format!("{more} more"));
        }
        let _ = writeln!(text, "        the test leaves out {}", shown.join(", "));
    }
}
