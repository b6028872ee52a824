//! The sets of files that have been live on one channel of this host.
//!
//! The history is stored beside the files, so that it outlives the state directory. Each line has the name of
//! a set and its activation time, in milliseconds since the Unix epoch. The newest comes first.

use std::fmt;

use crate::timing::REPLACED_GRACE_MS;

/// Maximum number of history entries. An older set is checked again before it goes live.
const ENTRIES_MAX: usize = 1_024;
/// The newest sets stay on disk whatever their age, so that a rollback needs no free space.
const RETAINED_MIN: usize = 3;
/// Maximum number of sets on disk, even within the grace period.
const RETAINED_MAX: usize = 10;

/// The sets of files that have been live, newest first, each once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History(Vec<(String, u64)>);

impl History {
    /// Parses the stored form, skipping corrupt lines and ignoring extra fields.
    #[must_use]
    pub fn parse(text: &str) -> History {
        let entry = |line: &str| {
            let mut fields = line.split(' ');
            Some((fields.next()?.to_owned(), fields.next()?.parse().ok()?))
        };
        History(text.lines().filter_map(entry).take(ENTRIES_MAX).collect())
    }

    /// Returns whether a set has been live. Such a set is not checked again, so that a flaky check cannot
    /// block a rollback.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|(known, _)| known == name)
    }

    /// Records that a set is live. Returns whether the live set changed.
    pub fn record(&mut self, name: &str, time_ms: u64) -> bool {
        if self.0.first().is_some_and(|(live, _)| live == name) {
            return false;
        }
        self.0.retain(|(known, _)| known != name);
        self.0.insert(0, (name.to_owned(), time_ms));
        self.0.truncate(ENTRIES_MAX);
        true
    }

    /// Returns whether a set must stay on disk.
    #[must_use]
    pub fn retains(&self, name: &str, time_ms: u64) -> bool {
        match self.0.iter().take(RETAINED_MAX).position(|(known, _)| known == name) {
            None => false,
            Some(0..RETAINED_MIN) => true,
            // The next newer entry's time is an upper bound on when this set was replaced.
            Some(index) => time_ms.saturating_sub(self.0[index - 1].1) < REPLACED_GRACE_MS,
        }
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(name, time_ms)| writeln!(f, "{name} {time_ms}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_is_stable_and_tolerates_corruption() {
        let mut history = History::default();
        let changed =
            [("a", 1), ("b", 2), ("b", 3), ("a", 4)].map(|(name, ms)| history.record(name, ms));
        assert_eq!(changed, [true, true, false, true]);
        assert_eq!(history.to_string(), "a 4\nb 2\n");
        assert_eq!(History::parse("a 4 later\n\0\0\nb 2\nc"), history);
    }

    #[test]
    fn retention_is_bounded_by_count_and_grace_period() {
        let mut history = History::default();
        let retained = |history: &History, time_ms| {
            (0..2_000).filter(|name| history.retains(&name.to_string(), time_ms)).count()
        };
        history.record("0", 0);
        for name in 1..5 {
            history.record(&name.to_string(), 5 * REPLACED_GRACE_MS);
        }
        assert_eq!(
            retained(&history, 6 * REPLACED_GRACE_MS - 1),
            5,
            "0 is old, but was just replaced"
        );
        assert_eq!(retained(&history, 6 * REPLACED_GRACE_MS), RETAINED_MIN);
        for name in 5..2_000 {
            history.record(&name.to_string(), 7 * REPLACED_GRACE_MS);
        }
        assert_eq!(retained(&history, 0), RETAINED_MAX, "the clock has jumped back");
        assert!(history.contains("1000") && !history.contains("0"));
    }
}
