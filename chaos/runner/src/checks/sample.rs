//! Compares the crashes on a version with those on harmless ones, by the games' own records.

use std::time::Duration;

use crate::game::{Game, Version};
use crate::record::{Ending, Record};

/// The runs of one `[[game]]` that ended by themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sample {
    pub(super) crashed: u32,
    pub(super) clean: u32,
}

impl Sample {
    /// Returns a thousand runs with the share of crashes that the scenario injects, and at least a few.
    pub(super) fn expected(game: Game) -> Sample {
        let crashed = u32::from(game.crashes.max(1)) * 10;
        Sample { crashed, clean: 1_000 - crashed }
    }

    /// Counts the runs that ended by `until` on one of the selected versions.
    pub(super) fn of(
        record: &Record,
        table: u8,
        until: Duration,
        selects: impl Fn(Version) -> bool,
    ) -> Sample {
        let mut sample = Sample::default();
        for run in &record.games {
            let is_selected = run.uses.last().is_some_and(|(_, what)| selects(what.version));
            if run.game.table == table && is_selected && run.played_until() <= until {
                match (run.harmed, run.ended) {
                    (Some(_), _) | (_, Some((_, Ending::Crashed))) => sample.crashed += 1,
                    (_, Some((_, Ending::Finished))) => sample.clean += 1,
                    _ => {}
                }
            }
        }
        sample
    }

    /// Returns the probability that this sample has at least so many of both samples' crashes, if the two do not
    /// differ: Fisher's exact test, one-sided.
    pub(super) fn chance(self, baseline: Sample) -> f64 {
        let ln_choose = |n: u32, k: u32| -> f64 {
            (0..k).map(|i| (f64::from(n - i) / f64::from(k - i)).ln()).sum()
        };
        let drawn = self.crashed + self.clean;
        let crashed = self.crashed + baseline.crashed;
        let clean = self.clean + baseline.clean;
        let ways = |k| ln_choose(crashed, k) + ln_choose(clean, drawn - k);
        let all = ln_choose(crashed + clean, drawn);
        (self.crashed..=crashed.min(drawn)).map(|k| (ways(k) - all).exp()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chance_is_the_hypergeometric_tail() {
        let sample = |crashed, clean| Sample { crashed, clean };
        assert!((sample(3, 1).chance(sample(1, 3)) - 17.0 / 70.0).abs() < 1e-9);
        assert!((sample(5, 0).chance(sample(0, 0)) - 1.0).abs() < 1e-9);
    }
}
