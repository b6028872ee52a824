//! `cairn breaking`: reports changes that break games and services built for an older version.

use std::path::PathBuf;

use cairn_cli::output::{self, Format};
use cairn_ruleset::breaking::{self, compare_all};
use cairn_ruleset::plan::AnyKind;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::{plural, sanitize};
use serde::Serialize;

use super::version::Version;

type Finding = breaking::Finding<AnyKind>;

const EXAMPLES: &str = "Examples:
  cairn breaking hunt-1.4.1.bundle rules/  # check a change before a release
  cairn breaking old/ new/ --style github  # annotate a pull request
  cairn breaking old/ new/ -o json         # for CI; exits with 3 on a breaking change";

/// Report changes that break games and services built for an older version
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES, after_help = "Exit codes: 0 compatible, 3 breaking changes found")]
pub struct Args {
    /// Version that games and services were built for: a directory, a rule file or a bundle
    old: PathBuf,
    /// Version to release
    new: PathBuf,
    /// Style of the text output
    #[arg(long, value_enum, default_value_t)]
    style: Style,
}

/// The style of the text output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum Style {
    /// Plain text
    #[default]
    Plain,
    /// GitHub Actions annotations
    Github,
}

#[derive(Serialize)]
struct Report<'a> {
    old: &'a str,
    new: &'a str,
    count: usize,
    findings: &'a [Finding],
}

/// Fails with exit code 3 for invalid rules, 2 for missing input.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let (old, new) = (Version::open_earlier(&args.old)?, Version::open(&args.new)?);
    let findings = compare_all(&old.contents, &new.contents)
        .map_err(|error| Failure::internal(format!("cannot compare the versions: {error}")))?;
    let count = findings.len();
    match (format, args.style) {
        (Format::Json, _) => {
            output::json(&Report { old: &old.label, new: &new.label, count, findings: &findings })?
        }
        (Format::Table, Style::Github) => {
            for finding in &findings {
                output::line(&render_github(finding));
            }
        }
        (Format::Table, Style::Plain) => {
            for finding in &findings {
                output::line(&render_plain(finding));
            }
            output::line(&match count {
                0 => "nothing breaks".to_owned(),
                count => format!("{} for users of {}", plural(count, "break"), old.label),
            });
        }
    }
    Ok(if count == 0 { Exit::Ok } else { Exit::Findings })
}

fn render_plain(finding: &Finding) -> String {
    format!(
        "{}: {} {}: {}\n    why: {}\n    instead: {}",
        finding.rule,
        finding.kind.word(),
        finding.name,
        sanitize(&finding.what),
        finding.why,
        finding.instead
    )
}

/// <https://docs.github.com/actions/reference/workflow-commands-for-github-actions>
fn render_github(finding: &Finding) -> String {
    let data = |text: &str| text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
    let property = |text: &str| data(text).replace(':', "%3A").replace(',', "%2C");
    let message = format!(
        "{} {}: {}; {}. Instead: {}",
        finding.kind.word(),
        finding.name,
        sanitize(&finding.what),
        finding.why,
        finding.instead
    );
    format!("::error title={}::{}", property(finding.rule), data(&message))
}
