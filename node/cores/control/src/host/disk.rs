//! Decides from completed writes whether a node's disk works.

use cairn_gossip::Time;

pub use crate::timing::HUNG_AFTER;
use crate::timing::STALLED_AFTER;

/// The disk's state, by the time since its last completed write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pace {
    #[default]
    Working,
    /// Directives and kill switches take effect without waiting for their writes.
    Stalled,
    /// The node also refuses events and versions, as on a full disk.
    Hung,
}

/// The writes that a node has submitted, and that have not completed.
#[derive(Debug, Default)]
pub struct Outstanding {
    count: usize,
    /// The time of the last completion, or of the first submission after it.
    since: Time,
}

impl Outstanding {
    pub fn submit(&mut self, count: usize, now: Time) {
        if self.count == 0 {
            self.since = now;
        }
        self.count += count;
    }

    pub fn complete(&mut self, count: usize, now: Time) {
        (self.count, self.since) = (self.count.saturating_sub(count), now);
    }

    pub fn count(&self) -> usize {
        self.count
    }

    pub fn pace(&self, now: Time) -> Pace {
        match now.since(self.since) {
            _ if self.count == 0 => Pace::Working,
            waited if waited >= HUNG_AFTER => Pace::Hung,
            waited if waited >= STALLED_AFTER => Pace::Stalled,
            _ => Pace::Working,
        }
    }

    /// Returns the time at which the pace gets worse than `pace`, unless a write completes.
    pub fn deadline(&self, pace: Pace) -> Option<Time> {
        match pace {
            _ if self.count == 0 => None,
            Pace::Working => Some(self.since.plus(STALLED_AFTER)),
            Pace::Stalled => Some(self.since.plus(HUNG_AFTER)),
            Pace::Hung => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Time {
        Time::from_millis(seconds * 1_000)
    }

    #[test]
    fn further_submissions_do_not_hide_a_hang() {
        let mut writes = Outstanding::default();
        assert_eq!((writes.pace(at(100)), writes.deadline(Pace::Working)), (Pace::Working, None));
        writes.submit(1, at(100));
        writes.submit(1, at(104));
        let paces = [104, 105, 119, 120].map(|second| writes.pace(at(second)));
        assert_eq!(paces, [Pace::Working, Pace::Stalled, Pace::Stalled, Pace::Hung]);
        let deadlines = [Pace::Working, Pace::Stalled, Pace::Hung].map(|one| writes.deadline(one));
        assert_eq!(deadlines, [Some(at(105)), Some(at(120)), None]);
    }

    #[test]
    fn a_busy_disk_that_completes_writes_works() {
        let mut writes = Outstanding::default();
        writes.submit(1, at(0));
        for second in (4..100).step_by(4) {
            writes.submit(2, at(second));
            assert_eq!(writes.pace(at(second)), Pace::Working);
            writes.complete(1, at(second));
        }
    }
}
