//! The rates at which servers end and pause on both versions, and the three questions that are asked of them: is a
//! count normal, is a streak a crash loop, and is an attempt clearly worse than the baseline?

use std::time::Duration;

use cairn_games::Tally;
use cairn_types::duration::show;

use super::witness::Headcount;
use crate::timing::CONCURRENT_MS_MIN;

/// The baseline's record during a rollout replaces its history once that predicts so many endings. If the rate had
/// not changed, none would occur in only 2% of cases. The value is a guess.
const PREDICTED_MIN: f64 = 4.0;
/// A single incident never shows a rate, even against a baseline without any.
const EXCESS_MIN: u64 = 2;

/// Returns whether `part` is at most a tenth of `all`. That share is a guess: it lets a large step go on beside
/// the servers that always restart, and excuses nothing among fewer than ten.
pub(crate) fn is_few(part: u64, all: u64) -> bool {
    part.saturating_mul(10) <= all
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rates {
    /// The fleet's whole record on the baseline.
    pub(super) history: Tally,
    /// The part of it since the rollout began.
    pub(super) concurrent: Tally,
    /// The record on the new version, of the canaries that have not failed.
    pub(super) canaries: Tally,
}

impl Rates {
    /// Returns the record that says what is normal now.
    pub(super) fn baseline(self) -> Tally {
        let earlier = self.history.without(self.concurrent);
        let game_ms = self.concurrent.game_ms.max(CONCURRENT_MS_MIN);
        let concurrent = Tally { game_ms, ..self.concurrent };
        // An outage that hits every version must not count against the canaries.
        let has_outage = concurrent.exits as f64 > earlier.scaled(earlier.exits, concurrent);
        // An outage or a deploy before the rollout must not excuse them.
        let is_long_enough = earlier.scaled(earlier.exits, self.concurrent) >= PREDICTED_MIN;
        if has_outage || is_long_enough { concurrent } else { self.history }
    }

    /// Returns whether the canaries' servers end and pause no more than is normal. `is_routine`: they are matches.
    pub(super) fn is_normal(self, live: Headcount, is_routine: bool) -> bool {
        let exits = self.canaries.exits;
        // If many long-lived servers end, they bake again, even if a deploy has ended the baseline's too.
        let may_be_usual = exits == 0 || is_routine || is_few(exits, live.canary_servers);
        may_be_usual
            && self.is_usual(|tally| tally.exits, live)
            && self.is_usual(|tally| tally.stalls, live)
    }

    fn is_usual(self, count: fn(Tally) -> u64, live: Headcount) -> bool {
        if count(self.canaries) == 0 {
            return true;
        }
        // History alone excuses nothing while the baseline's servers show that it has stopped happening.
        let has_stopped = live.baseline_servers > 0 && count(self.concurrent) == 0;
        !has_stopped && self.baseline().allows(self.canaries, count)
    }

    /// Returns whether a `streak` of early endings is a crash loop. `record` is the one that contains it. Each
    /// `group_size` servers that end together are one observation, or chance would look like harm.
    pub(super) fn is_loop(
        self,
        streak: Tally,
        record: Tally,
        group_size: u64,
        live: Headcount,
    ) -> bool {
        let grouped = |tally: Tally| Tally {
            exits: tally.exits.div_ceil(group_size),
            game_ms: tally.game_ms / group_size,
            ..tally
        };
        let rates = Rates {
            history: grouped(self.history),
            concurrent: grouped(self.concurrent),
            canaries: grouped(record),
        };
        // In the last step, the canaries' servers are the ones that made the baseline's record.
        let servers =
            if live.baseline_servers > 0 { live.baseline_servers } else { live.canary_servers };
        // Each canary is another chance of a false alarm.
        let trials = live.canaries.max(1);
        rates.baseline().shows_loop(servers.div_ceil(group_size), streak, rates.canaries, trials)
    }

    /// Returns the canaries' record without one ending and one pause for each server, which a deploy explains.
    pub(super) fn beyond_deploy(self, servers: u64) -> Tally {
        self.canaries.without(Tally { exits: servers, stalls: servers, ..Tally::default() })
    }

    /// Describes a count, if its part `beyond` a deploy is clearly more than the baseline's, and the baseline has not
    /// had as much over the same period.
    pub(super) fn excess(
        self,
        beyond: Tally,
        verb: &str,
        count: fn(Tally) -> u64,
    ) -> Option<String> {
        let is_excess = count(beyond) >= EXCESS_MIN
            && self.history.is_exceeded_by(beyond, count, 1)
            && !self.concurrent.allows(self.canaries, count);
        if !is_excess {
            return None;
        }
        let [canaries, baseline] = [self.canaries, self.history].map(|tally| {
            format!("{} times in {}", count(tally), show(Duration::from_millis(tally.game_ms)))
        });
        Some(format!("servers {verb} {canaries} of run time, against {baseline} on the baseline"))
    }
}
