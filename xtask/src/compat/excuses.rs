//! The tests of the previous release that are expected to fail, each with its reason.
//!
//! CONTRIBUTING.md says what is excusable. A test stops at its first failed assertion, so check the rest of it
//! before adding it here.

pub(super) const EXCUSES: &[Excuse] = &[
    Excuse {
        test: "monitoring::metrics::metrics_track_fleet_and_cover_alerts_and_dashboard",
        failure: r#"no Some("cairn_build_info{version="#,
        reason: "it expects its own version number",
        may_pass: false,
    },
    Excuse {
        test: "servers::console::events::events_tables_a_release_and_a_kill_stay_on_staging",
        failure: "the list of rules is too long",
        reason: "the console's layout: Rules opens with its values unfolded",
        may_pass: false,
    },
    Excuse {
        test: "plan::plan_reports_values_odds_and_a_valid_witness",
        failure: "node/tests/it/plan.rs:91:",
        reason: "wording: an edited weight comes before the odds",
        may_pass: false,
    },
    Excuse {
        test: "servers::designers::plan_and_rollout_name_reverted_releases_and_rolled_back_values",
        failure: "node/tests/it/servers/designers.rs:149:",
        reason: "wording: in a script, `rollout` warns of a missing commit after the release",
        may_pass: false,
    },
    Excuse {
        test: "servers::reviews::a_review_uses_the_sources_of_the_recorded_revision_or_of_head",
        failure: "node/tests/it/servers/reviews.rs:74:",
        reason: "wording: a simple comparison is quoted without sources too",
        may_pass: false,
    },
    Excuse {
        test: "targeted_tools::plan_reports_every_change_of_targeting",
        failure: "from 2027-01-08T19:00:00+01:00 (variant double)",
        reason: "wording: times are in the zone in which they were entered",
        may_pass: false,
    },
];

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
