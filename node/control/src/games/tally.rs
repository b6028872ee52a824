//! Counts of game time and incidents, and their comparison with a baseline.

use std::iter::Sum;
use std::ops::Add;

use serde::{Deserialize, Serialize};

/// Minimum number of exits in a crash loop.
const LOOP_EXITS_MIN: u64 = 3;
/// Games in a crash loop live for less than this on average.
pub(super) const LOOP_UPTIME_MS: u64 = 60_000;
/// A rate up to this multiple of the baseline's is similar, however significant the difference: hosts differ.
const RATIO_SIMILAR: f64 = 2.0;
/// The significance at which a step is held. It is lax, because a false positive costs only one bake time.
const P_HOLD: f64 = 0.1;
/// The significance at which a probe at its failure threshold fails a canary.
const P_PROBE: f64 = 1e-3;
/// The significance at which exits fail a canary. It is strict, because the test is repeated for every exit.
const P_FAIL: f64 = 1e-6;
/// Maximum amount by which the silent share of game time may exceed the baseline's.
const SILENCE_MARGIN: f64 = 0.25;

/// The behaviour of games over some period. Times are summed over processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tally {
    pub(crate) game_ms: u64,
    /// The part of `game_ms` in which some game of the node was silent.
    pub(crate) silent_ms: u64,
    /// Exits that were not orderly.
    pub(crate) exits: u64,
    /// Number of times that a game stopped making progress, or a probe began to fail.
    pub(crate) stalls: u64,
}

/// An exit rate, relative to a baseline's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Comparison {
    Similar,
    /// Probably higher: enough to hold a step.
    Higher,
    /// Enough to fail a canary whose probe is at its failure threshold.
    MuchHigher,
    /// Enough to fail any canary.
    CrashLoop,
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
    pub(crate) fn merge_max(self, other: Tally) -> Tally {
        self.combine(other, u64::max)
    }

    pub(crate) fn has_incidents_since(self, earlier: Tally) -> bool {
        self.exits > earlier.exits || self.stalls > earlier.stalls
    }

    /// Returns whether the change since `reported` warrants a new report. Time thresholds are proportional,
    /// so a stable node reports less and less often.
    pub(crate) fn needs_report(self, reported: Tally, is_in_rollout: bool) -> bool {
        let step = |ms: u64| if is_in_rollout { (ms / 4).max(1_000) } else { ms.max(60_000) };
        let has_grown = |now: u64, then: u64| now.saturating_sub(then) >= step(then);
        self.has_incidents_since(reported)
            || has_grown(self.game_ms, reported.game_ms)
            || has_grown(self.silent_ms, reported.silent_ms)
    }

    pub(crate) fn compare_exits(self, baseline: Tally) -> Comparison {
        let p = p_value((self.exits, self.game_ms), (baseline.exits, baseline.game_ms));
        let is_new = self.exits > 0 && baseline.exits == 0;
        // With little baseline data, a few matches that end soon after activation may be a coincidence.
        let is_clear = p < P_HOLD || self.exits >= 2 * LOOP_EXITS_MIN;
        let uptime_ms = if is_clear { LOOP_UPTIME_MS } else { LOOP_UPTIME_MS / 10 };
        let is_short_lived = self.game_ms < uptime_ms.saturating_mul(self.exits);
        if self.exits >= LOOP_EXITS_MIN && (p < P_FAIL || (is_new && is_short_lived)) {
            Comparison::CrashLoop
        } else if is_new || p < P_PROBE {
            Comparison::MuchHigher
        } else if p < P_HOLD {
            Comparison::Higher
        } else {
            Comparison::Similar
        }
    }

    /// Returns whether `self` is the smaller part of `total`, and has significantly more exits than the rest.
    pub(crate) fn is_outlier_of(self, total: Tally) -> bool {
        let rest = total.without(self);
        self.exits >= LOOP_EXITS_MIN
            && self.game_ms < rest.game_ms
            && p_value((self.exits, self.game_ms), (rest.exits, rest.game_ms)) < P_FAIL
    }

    pub(crate) fn without(self, part: Tally) -> Tally {
        self.combine(part, u64::saturating_sub)
    }

    /// Returns whether outages last for over a minute, and far longer than the baseline's.
    pub(crate) fn has_longer_outages(self, baseline: Tally) -> bool {
        let mean_ms = |tally: Tally| tally.silent_ms / tally.exits.max(1);
        mean_ms(self) > mean_ms(baseline).saturating_mul(5).max(LOOP_UPTIME_MS)
    }

    /// Returns whether the baseline stalls about as often.
    pub(crate) fn has_similar_stalls(self, baseline: Tally) -> bool {
        baseline.stalls > 0
            && p_value((self.stalls, self.game_ms), (baseline.stalls, baseline.game_ms)) >= P_HOLD
    }

    /// Returns whether the baseline is silent for about the same share of its time.
    pub(crate) fn has_similar_silence(self, baseline: Tally) -> bool {
        self.silent_ms > 0 && baseline.allows_silence(self.silent_share())
    }

    /// Returns whether a silent share, of time or of nodes, resembles this baseline's.
    pub(crate) fn allows_silence(self, share: f64) -> bool {
        let usual = self.silent_share();
        share <= (usual * RATIO_SIMILAR).min(usual + SILENCE_MARGIN)
    }

    fn silent_share(self) -> f64 {
        (self.silent_ms as f64 / self.game_ms.max(1) as f64).min(1.0)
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

/// The exact conditional test of two Poisson rates: if they are equal, each incident falls on either side in
/// proportion to its time. Returns the binomial probability of at least `count`, or 1 if the rates are similar.
fn p_value((count, ms): (u64, u64), (usual, usual_ms): (u64, u64)) -> f64 {
    let [time, usual_time] = [ms, usual_ms].map(|ms| ms.max(1_000) as f64);
    let (k, rest, fewer) = (count as f64, usual as f64, count.min(usual));
    if k / time <= RATIO_SIMILAR * rest / usual_time {
        return 1.0;
    }
    if fewer > 1_000 {
        return 0.0;
    }
    let ways: f64 = (0..fewer).map(|i| ((k + rest - i as f64) / (i + 1) as f64).ln()).sum();
    let total = time + usual_time;
    let mut term = (ways + k * (time / total).ln() + rest * (usual_time / total).ln()).exp();
    let mut tail = term;
    // Each term is less than half of the one before.
    for i in 0..usual.min(32) {
        term *= (rest - i as f64) / (k + 1.0 + i as f64) * time / usual_time;
        tail += term;
    }
    tail
}

#[cfg(test)]
mod tests {
    use super::Comparison::{CrashLoop, Higher, MuchHigher, Similar};
    use super::*;

    fn exits(exits: u64, seconds: u64) -> Tally {
        Tally { exits, game_ms: seconds * 1_000, ..Tally::default() }
    }

    #[test]
    fn the_p_value_is_a_binomial_tail() {
        // At least 8 heads in 10 tosses of a fair coin.
        assert!((p_value((8, 5_000), (2, 5_000)) - 56.0 / 1024.0).abs() < 1e-12);
        assert!(p_value((u64::MAX, 1), (u64::MAX, u64::MAX)) < P_FAIL);
    }

    #[test]
    fn exits_are_compared_with_the_baseline() {
        for (canary, baseline, expected) in [
            (exits(0, 10), exits(0, 0), Similar),
            (exits(2, 4), exits(0, 600), MuchHigher),
            (exits(3, 6), exits(0, 0), CrashLoop),
            (exits(3, 900), exits(0, 900), MuchHigher),
            (exits(3, 150), exits(0, 30), MuchHigher),
            (exits(3, 150), exits(0, 900), CrashLoop),
            (exits(3, 900), exits(1, 9_000_000), CrashLoop),
            (exits(30, 300), exits(100, 1_000), Similar),
            (exits(1, 200), exits(100, 60_000), Similar),
            (exits(1, 5), exits(100, 60_000), Higher),
            (exits(4, 20), exits(100, 60_000), CrashLoop),
        ] {
            assert_eq!(canary.compare_exits(baseline), expected, "{canary:?} {baseline:?}");
        }
    }

    #[test]
    fn silence_is_usual_only_at_a_similar_share() {
        let silent = |silent_ms| Tally { game_ms: 100, silent_ms, ..Tally::default() };
        assert!(
            silent(30).has_similar_silence(silent(20))
                && silent(100).has_similar_silence(silent(90))
        );
        assert!(
            !silent(1).has_similar_silence(silent(0))
                && !silent(90).has_similar_silence(silent(50))
        );
    }
}
