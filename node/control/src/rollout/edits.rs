//! Edits to a canary's managed files. A server that runs an edit is no evidence for the version, least of all
//! if someone has corrected a crash by hand.
//!
//! Like the other gates, this one compares with the baseline: a server that always rewrites its files would
//! otherwise hold every rollout.

use std::time::Duration;

use cairn_gossip::Time;

/// This node's edits during one rollout.
#[derive(Debug, Default)]
pub(super) struct Edits {
    /// False also if this process has never seen the baseline.
    was_baseline_intact: bool,
    is_edited: bool,
    repaired_at: Option<Time>,
}

impl Edits {
    pub(super) fn observe_baseline(&mut self, has_edits: bool) {
        self.was_baseline_intact = !has_edits;
    }

    pub(super) fn observe_target(&mut self, has_edits: bool, now: Time) {
        if self.is_edited && !has_edits {
            self.repaired_at = Some(now);
        }
        self.is_edited = has_edits && self.was_baseline_intact;
    }

    /// Returns whether the canary may confirm a step: it has no edit, and has baked since the last one.
    pub(super) fn allow_confirmation(&self, bake: Duration, now: Time) -> bool {
        !self.is_edited && self.repaired_at.is_none_or(|at| now.since(at) >= bake)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_edit_withholds_the_confirmation_until_the_repair_has_baked() {
        for (baseline, expected) in [
            (Some(false), [true, false, false, false, false, true]),
            (Some(true), [true; 6]),
            (None, [true; 6]),
        ] {
            let mut edits = Edits::default();
            baseline.into_iter().for_each(|has_edits| edits.observe_baseline(has_edits));
            let history =
                [(0, false), (1, true), (50, true), (90, false), (99, false), (100, false)];
            let allowed = history.map(|(seconds, has_edits)| {
                let now = Time::from_millis(seconds * 1_000);
                edits.observe_target(has_edits, now);
                edits.allow_confirmation(Duration::from_secs(10), now)
            });
            assert_eq!(allowed, expected, "{baseline:?}");
        }
    }
}
