//! One `test` block to run on the reference interpreter, and its result.

use std::sync::Arc;

use cairn_ruleset::cases::{self, Case, Difference};
use cairn_ruleset::ir::Program;
use cairn_ruleset::lang::Span;
use cairn_ruleset::lang::ide::Analysis;
use serde::Serialize;

/// Maximum number of differences kept per run. Further failing cases are only counted.
pub(super) const DIFFERENCE_COUNT_MAX: usize = 256;

/// A test, with a snapshot of its rule set at the time of the request.
#[derive(Clone)]
pub(super) struct Job {
    /// Invariant: the analysis has no errors, and `test` has at least one case.
    analysis: Arc<Analysis>,
    test: String,
}

/// The reason that a test cannot be run.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum JobError {
    #[error("the rule set has errors: tests run once they are corrected")]
    Broken,
    #[error("there is no test \"{0}\"")]
    Unknown(String),
}

/// The result of a test run.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Report {
    pub(super) test: String,
    pub(super) passed: usize,
    pub(super) failed: usize,
    pub(super) differences: Vec<String>,
    /// The differences with their source spans.
    #[serde(skip)]
    pub(super) spans: Vec<(Span, String)>,
}

impl Job {
    pub(super) fn new(analysis: Arc<Analysis>, test: String) -> Result<Job, JobError> {
        if analysis.program().is_none() {
            return Err(JobError::Broken);
        }
        if !analysis.cases().iter().any(|case| case.test == test) {
            return Err(JobError::Unknown(test));
        }
        Ok(Job { analysis, test })
    }

    pub(super) fn test(&self) -> &str {
        &self.test
    }

    /// Whether `analysis` still equals the job's snapshot. After any source change, the spans and results may
    /// be stale.
    pub(super) fn matches(&self, analysis: &Analysis) -> bool {
        is_same(&self.analysis, analysis)
    }

    /// Runs every case, or returns `None` if canceled. `keep_going` is polled before each case and before
    /// loot is rolled, and must stay false once it is false. `on_progress` receives each new percentage below
    /// 100.
    pub(super) fn run(
        &self,
        keep_going: &dyn Fn() -> bool,
        on_progress: &mut dyn FnMut(u32),
    ) -> Option<Report> {
        let program = self.analysis.program()?;
        let found: Vec<&Case> =
            self.analysis.cases().iter().filter(|case| case.test == self.test).collect();
        let mut report = Report { test: self.test.clone(), ..Report::default() };
        let mut reported = 0;
        for (case, done) in found.iter().zip(1_usize..) {
            if !keep_going() {
                return None;
            }
            report.add(case, differences(program, case, keep_going)?);
            let percentage = u32::try_from(done * 100 / found.len()).unwrap_or(100);
            if percentage > reported && done < found.len() {
                reported = percentage;
                on_progress(reported);
            }
        }
        Some(report)
    }
}

/// Whether two analyses have the same sources and the same looked-up table cells.
pub(super) fn is_same(one: &Analysis, other: &Analysis) -> bool {
    std::ptr::eq(one, other) || (one.sources(), one.program()) == (other.sources(), other.program())
}

fn differences(
    program: &Program,
    case: &Case,
    keep_going: &dyn Fn() -> bool,
) -> Option<Vec<Difference>> {
    match cases::interpret(program, case) {
        Ok(decision) => cases::judge_while(program, case, &decision, keep_going),
        Err(fault) => Some(vec![Difference {
            what: case.name(),
            expected: "a decision".to_owned(),
            actual: fault.to_string(),
            span: case.span,
        }]),
    }
}

impl Report {
    fn add(&mut self, case: &Case, differences: Vec<Difference>) {
        if differences.is_empty() {
            self.passed += 1;
            return;
        }
        self.failed += 1;
        let remaining = DIFFERENCE_COUNT_MAX - self.spans.len();
        for found in differences.into_iter().take(remaining) {
            let Difference { what, expected, actual, span } = found;
            let message = format!("{}: {what}: expected {expected}, found {actual}", case.name());
            self.differences.push(message.clone());
            self.spans.push((span, message));
        }
    }

    pub(super) fn summary(&self) -> String {
        if self.failed == 0 {
            return format!("{}: {} passed", self.test, self.passed);
        }
        let first = self.differences.first().map_or("", String::as_str);
        let total = self.failed + self.passed;
        format!("{}: {} of {total} failed: {first}", self.test, self.failed)
    }
}
