//! The tests of the previous release that are expected to fail, each with its reason.
//!
//! CONTRIBUTING.md says what is excusable. A test stops at its first failed assertion, so check the rest of it
//! before adding it here.

pub(super) const EXCUSES: &[Excuse] = &[Excuse {
    test: "monitoring::metrics::metrics_track_fleet_and_cover_alerts_and_dashboard",
    failure: r#"no Some("cairn_build_info{version="#,
    reason: "it expects its own version number",
    may_pass: false,
}];

/// Exit codes of nextest.
const NO_TESTS_RUN: i32 = 4;
const TEST_RUN_FAILED: i32 = 100;

pub(super) struct Excuse {
    pub(super) test: &'static str,
    /// A part of the test's output that identifies the excused failure.
    failure: &'static str,
    pub(super) reason: &'static str,
    /// The test reaches the excused behaviour only by chance, so a pass does not make the excuse obsolete.
    may_pass: bool,
}

impl Excuse {
    /// A nextest filter for the test.
    pub(super) fn filter(&self) -> String {
        format!("test(={})", self.test)
    }

    /// Checks the exit code and the output of nextest for this test alone.
    pub(super) fn check(&self, code: Option<i32>, output: &str) -> Result<(), String> {
        let Excuse { test, failure, .. } = self;
        let hint = concat!("hint: remove its excuse from ", file!());
        match code {
            Some(TEST_RUN_FAILED) if output.contains(failure) => Ok(()),
            Some(0) if self.may_pass => Ok(()),
            Some(0) => Err(format!("{test} passes\n{hint}")),
            Some(NO_TESTS_RUN) => Err(format!("{test} does not exist\n{hint}")),
            _ => Err(format!("{test} is only excused for `{failure}`, but failed with:\n{output}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_failure_is_excused() {
        let excuse = Excuse { test: "a", failure: "a.rs:7:", reason: "wording", may_pass: false };
        assert_eq!(excuse.check(Some(TEST_RUN_FAILED), "panicked at a.rs:7:5"), Ok(()));
        for (code, output, expected) in [
            (Some(TEST_RUN_FAILED), "panicked at a.rs:3:5", "a is only excused"),
            (None, "panicked at a.rs:7:5", "a is only excused"),
            (Some(0), "", "a passes"),
            (Some(NO_TESTS_RUN), "", "a does not exist"),
        ] {
            let error = excuse.check(code, output).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
            let by_chance = Excuse { may_pass: true, ..excuse };
            assert_eq!(by_chance.check(code, output).is_ok(), code == Some(0));
        }
    }
}
