//! Decides whether servers end or hang more often than on the baseline, for the time that they have run.
//!
//! It needs no knowledge of how a run ended, so it also serves probes, and matches that end by a signal.
//!
//! # Model
//!
//! Incidents are a Poisson process in server time. The baseline's rate predicts a count for the time that is judged.
//! [`Tally::is_exceeded_by`] requires more than twice that count, and a Chernoff bound below [`SIGNIFICANCE`] on the
//! chance of so many. [`Tally::shows_loop`] also requires two runs that have ended early.
//!
//! [`Tally::allows`] and [`Tally::allows_silence`] are plain ratios, and make no allowance for chance.
//!
//! # Error rates
//!
//! These are exact Poisson tails for one trial, beside a baseline of 1,000 incidents. A unit test asserts them.
//!
//! | predicted count | least count that exceeds it | chance of that at the baseline's rate | at four times the rate |
//! |--:|--:|--:|--:|
//! | 0.1 | 3 | 0.015% | 0.8% |
//! | 1 | 7 | 0.008% | 11.1% |
//! | 10 | 24 | 0.012% | 99.7% |
//!
//! Callers repeat the test as counts arrive, which raises both chances. A baseline without incidents predicts none,
//! however short it is, so that any count exceeds it.
//!
//! # Callers
//!
//! | item | caller | decides |
//! |---|---|---|
//! | `shows_loop` | a slot in [`inference`](crate::facts::inference), and [`pods`](crate::judgements::pods) | the finding `crash_loop` |
//! | `shows_loop` | `rollout` in `cairn-control` | whether a streak fails a canary |
//! | `is_exceeded_by`, `shows_loop`, `allows` | the same | whether a rollback quarantines |
//! | `allows`, `allows_silence` | the same | whether the canaries' endings and pauses are normal |

use crate::Tally;

/// Up to this multiple of the baseline's figure is normal: hosts differ. The value is a guess.
const RATIO_NORMAL: f64 = 2.0;
/// Bounds the probability that chance explains a crash loop, over all canaries. The value is a guess, with the error
/// rates above.
const SIGNIFICANCE: f64 = 1e-3;
/// Maximum amount by which the silent share of servers may exceed the baseline's. Without it, a baseline that pauses
/// half of the time would excuse servers that never make progress. The value is a guess.
const SILENCE_MARGIN: f64 = 0.25;

impl Tally {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn exits(exits: u64, seconds: u64) -> Tally {
        Tally { exits, game_ms: seconds * 1_000, ..Tally::default() }
    }

    /// Returns the chance that a Poisson count with this `mean` is at least `count`, in percent.
    fn tail_percent(count: u64, mean: f64) -> f64 {
        let (mut below, mut term) = (0.0, (-mean).exp());
        for next in 1..=count {
            below += term;
            term *= mean / next as f64;
        }
        100.0 * (1.0 - below)
    }

    #[test]
    fn the_error_rates_are_as_documented() {
        let baseline = exits(1_000, 100_000);
        let rows = [10, 100, 1_000].map(|seconds| {
            let exceeds = |count: &u64| {
                baseline.is_exceeded_by(exits(*count, seconds), |tally| tally.exits, 1)
            };
            let least = (1..100).find(exceeds).unwrap();
            let mean = seconds as f64 / 100.0;
            format!(
                "{least} {:.3}% {:.1}%",
                tail_percent(least, mean),
                tail_percent(least, 4.0 * mean)
            )
        });
        assert_eq!(rows, ["3 0.015% 0.8%", "7 0.008% 11.1%", "24 0.012% 99.7%"]);
        assert!(exits(0, 1).is_exceeded_by(exits(1, 1_000), |tally| tally.exits, 1));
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
    fn silence_is_normal_only_at_a_similar_share() {
        let allows = |usual, now| {
            Tally { game_ms: 100, silent_ms: usual, ..Tally::default() }.allows_silence(now, 100)
        };
        assert!(allows(20, 30) && allows(90, 100) && !allows(0, 1) && !allows(50, 90));
    }
}
