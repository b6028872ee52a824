//! Counts of server time and incidents. [`incident_rate`](crate::statistics::incident_rate) compares them with a baseline.

use std::iter::Sum;
use std::ops::Add;

use serde::{Deserialize, Serialize};

use crate::timing::{MATCH_MS_MAX, START_MS};

/// The behaviour of servers over some period. Times are summed over servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub game_ms: u64,
    /// The part of `game_ms` without progress.
    pub silent_ms: u64,
    /// Runs that ended without an orderly exit.
    pub exits: u64,
    /// Number of times that a server stopped making progress.
    pub stalls: u64,
}

impl Tally {
    fn combine(self, other: Tally, with: fn(u64, u64) -> u64) -> Tally {
        Tally {
            game_ms: with(self.game_ms, other.game_ms),
            silent_ms: with(self.silent_ms, other.silent_ms),
            exits: with(self.exits, other.exits),
            stalls: with(self.stalls, other.stalls),
        }
    }

    /// Merges two readings of the same counters.
    pub fn merge_max(self, other: Tally) -> Tally {
        self.combine(other, u64::max)
    }

    pub fn without(self, part: Tally) -> Tally {
        self.combine(part, u64::saturating_sub)
    }

    pub fn has_other_incidents(self, earlier: Tally) -> bool {
        (self.exits, self.stalls) != (earlier.exits, earlier.stalls)
    }

    /// Returns whether the change since `reported` warrants a new report. Time thresholds are proportional,
    /// so a stable node reports less and less often.
    pub fn needs_report(self, reported: Tally, is_in_rollout: bool) -> bool {
        let step = |ms: u64| if is_in_rollout { (ms / 4).max(1_000) } else { ms.max(60_000) };
        let has_grown = |now: u64, then: u64| now.saturating_sub(then) >= step(then);
        self.has_other_incidents(reported)
            || has_grown(self.game_ms, reported.game_ms)
            || has_grown(self.silent_ms, reported.silent_ms)
    }

    /// Returns whether so many servers end as matches do. One ending of each, as in a deploy, does not show that.
    pub fn is_routine(self, servers: u64) -> bool {
        self.exits >= 2 * servers.max(1) && self.game_ms / self.exits < MATCH_MS_MAX
    }

    /// Returns the length below which a run ends early, by this baseline of so many `servers`.
    pub(crate) fn early_ms(self, servers: u64) -> u64 {
        let usual_ms = self.game_ms / self.exits.saturating_add(servers).max(1);
        START_MS.max(usual_ms / 3 * 2)
    }
}

impl Add for Tally {
    type Output = Tally;

    fn add(self, other: Tally) -> Tally {
        self.combine(other, u64::saturating_add)
    }
}

impl Sum for Tally {
    fn sum<I: Iterator<Item = Tally>>(tallies: I) -> Tally {
        tallies.fold(Tally::default(), Tally::add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exits(exits: u64, seconds: u64) -> Tally {
        Tally { exits, game_ms: seconds * 1_000, ..Tally::default() }
    }

    #[test]
    fn neither_a_deploy_nor_nightly_restarts_are_routine() {
        assert!(exits(20, 6_000).is_routine(10));
        assert!(!exits(10, 600).is_routine(10) && !exits(70, 70 * 86_400).is_routine(10));
    }
}
