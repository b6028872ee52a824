//! Counts of server time and incidents, and their comparison with a baseline.

use std::iter::Sum;
use std::ops::Add;

use serde::{Deserialize, Serialize};

use crate::timing::{MATCH_MS_MAX, START_MS};

/// Up to this multiple of the baseline's figure is normal: hosts differ.
const RATIO_NORMAL: f64 = 2.0;
/// Bounds the probability that chance explains a crash loop, over all canaries.
const SIGNIFICANCE: f64 = 1e-3;
/// Maximum amount by which the silent share of servers may exceed the baseline's.
const SILENCE_MARGIN: f64 = 0.25;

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

    /// Scales a count of this tally to the time of `other`.
    pub fn scaled(self, count: u64, other: Tally) -> f64 {
        count as f64 * other.game_ms as f64 / self.game_ms.max(1_000) as f64
    }

    /// Returns whether one of the counts is normal for this baseline.
    pub fn allows(self, other: Tally, count: fn(Tally) -> u64) -> bool {
        count(other) as f64 <= RATIO_NORMAL * self.scaled(count(self), other)
    }

    /// Returns whether a silent share, of time or of servers, is normal for this baseline.
    pub fn allows_silence(self, silent: u64, all: u64) -> bool {
        let usual = self.silent_ms as f64 / self.game_ms.max(1) as f64;
        silent as f64 / all.max(1) as f64 <= (usual * RATIO_NORMAL).min(usual + SILENCE_MARGIN)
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

    /// Returns whether a `streak` of early endings is a crash loop, by this baseline of so many `servers`.
    /// `total` has the streak's surroundings, and is one of so many `trials`.
    pub fn shows_loop(self, servers: u64, streak: Tally, total: Tally, trials: u64) -> bool {
        let is_early = streak.game_ms / streak.exits.max(1) < self.early_ms(servers);
        streak.exits >= 2 && is_early && self.is_exceeded_by(total, |tally| tally.exits, trials)
    }

    /// Returns whether one of the counts is above normal by more than chance explains in so many `trials`.
    pub fn is_exceeded_by(self, other: Tally, of: fn(Tally) -> u64, trials: u64) -> bool {
        // One more than was seen allows for a small sample.
        let mean = self.scaled(of(self).saturating_add(of(self).min(1)), other);
        let count = of(other) as f64;
        // The Chernoff bound on the upper tail of the Poisson distribution.
        let chance = (count * (mean / count).ln() + count - mean).exp() * trials as f64;
        count > RATIO_NORMAL * mean && chance < SIGNIFICANCE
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
    fn a_loop_is_early_and_improbable_by_the_baseline() {
        for (streak, baseline, expected) in [
            (exits(1, 0), exits(0, 600), false),
            (exits(2, 4), exits(0, 0), true),
            (exits(2, 30), exits(0, 45), true),
            // These may be matches, of which the baseline has not finished one yet.
            (exits(2, 30), exits(0, 10), false),
            (exits(2, 30), exits(1, 86_400), true),
            (exits(30, 600), exits(100, 2_000), false),
            (exits(2, 4), exits(100, 2_000), false),
            (exits(6, 12), exits(100, 2_000), true),
            (exits(u64::MAX, 1), exits(u64::MAX, 1), false),
        ] {
            let found = baseline.shows_loop(1, streak, streak, 1);
            assert_eq!(found, expected, "{streak:?} {baseline:?}");
        }
    }

    #[test]
    fn neither_a_deploy_nor_nightly_restarts_are_routine() {
        assert!(exits(20, 6_000).is_routine(10));
        assert!(!exits(10, 600).is_routine(10) && !exits(70, 70 * 86_400).is_routine(10));
    }

    #[test]
    fn silence_is_normal_only_at_a_similar_share() {
        let allows = |usual, now| {
            Tally { game_ms: 100, silent_ms: usual, ..Tally::default() }.allows_silence(now, 100)
        };
        assert!(allows(20, 30) && allows(90, 100) && !allows(0, 1) && !allows(50, 90));
    }
}
