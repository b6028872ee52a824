//! The gates on servers: a step passes if the canaries' servers stay up, and fails if they do not come back.
//!
//! Each canary reports on its own [servers](cairn_games::Servers). The leader adds what no node sees: the
//! baseline, which says what is normal, and servers that are replaced together with their sidecar. These rules go by
//! timing. Where the [counts of runs](cairn_games::Verdict) explain an ending, they leave it to those.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_games::{GameState, Hold, Lengths, Measurements, SHORT_MAX, Servers, Tally, early_limit};
use cairn_gossip::{NodeId, Time};
use cairn_types::duration::show;

use super::failure::Failure;
use super::full_match::FullMatch;
use super::view::BootId;
use crate::timing::{CONCURRENT_MS_MIN, REPORT_SKEW};

/// The baseline's record during a rollout replaces its history once that predicts so many endings.
const PREDICTED_MIN: f64 = 4.0;
/// Maximum number of departed nodes that one step remembers.
const DEPARTED_MAX: usize = 1_024;

/// Returns whether `part` is a small part of `all`.
pub(crate) fn is_few(part: u64, all: u64) -> bool {
    part.saturating_mul(10) <= all
}

/// One agent's report on the rollout.
pub(crate) struct Witness<'a> {
    pub(crate) id: BootId,
    pub(crate) name: &'a str,
    pub(crate) measured: &'a Measurements,
    pub(crate) servers: Cow<'a, Servers>,
    /// `None` before release 0.7.
    pub(crate) lengths: Option<Lengths>,
    pub(crate) is_canary: bool,
    pub(crate) is_live: bool,
    pub(crate) is_leaving: bool,
}

/// The state of the gates in one rollout. A new leader rebuilds it from the reports.
#[derive(Debug, Default)]
pub(crate) struct GameGates {
    boots: BTreeMap<BootId, Boot>,
    /// The baseline's record on the boots that are forgotten.
    retired: Tally,
    /// The fleet's whole record on the baseline, and its part during the rollout.
    history: Tally,
    concurrent: Tally,
    /// The canaries' record on the new version.
    total: Tally,
    /// The most servers that the canaries have had, and that the whole channel has had.
    canary_servers_peak: u64,
    servers_peak: u64,
    /// For each generation of sidecars in this step, the time at which the first left with an ended server.
    generations: Vec<Time>,
    /// The name and the run of each of those that replaced another.
    replacements: BTreeMap<NodeId, (String, Duration)>,
    /// The most servers that have ended together with one sidecar.
    pod_size: u64,
    /// The last [`GameAssessment::is_routine`].
    pub(crate) is_routine: bool,
    /// Whether an earlier step ended on that verdict. It stands, because the baseline stops growing in the last
    /// step, where one more server would otherwise hold the rollout for good.
    was_routine: bool,
    full_match: FullMatch,
    /// Set while the canaries' endings count as matches, although none of their runs is as long as one.
    wait: Option<String>,
    /// Set before each observation.
    pub(crate) runs: cairn_games::Verdict,
}

#[derive(Debug, Default)]
struct Boot {
    baseline: Tally,
    canary_since: Option<Time>,
    /// The time since which no server has run or been expected.
    empty_since: Option<Time>,
    has_left: bool,
}

/// The result of the gates.
#[derive(Debug, Default)]
pub(crate) struct GameAssessment {
    pub(crate) failures: BTreeMap<NodeId, Failure>,
    /// The nodes that have had no server for longer than a pause between matches.
    pub(crate) drained: BTreeSet<NodeId>,
    /// Whether the channel has servers, so that only those are evidence.
    pub(crate) is_observed: bool,
    /// Whether the canaries' servers end and pause no more than is normal.
    pub(crate) is_normal: bool,
    /// Whether the canaries' servers are matches, which need no replacement.
    pub(crate) is_routine: bool,
    pub(crate) is_silence_normal: bool,
    /// The programs that are known to play matches, from their clean endings.
    pub(crate) matches: BTreeSet<String>,
    /// Whether a server has ended on a canary.
    pub(crate) has_exits: bool,
    /// The programs of which a server is up on a canary.
    pub(crate) running: BTreeSet<String>,
    /// For each program, the most servers that one node has lost on the baseline during earlier attempts at this version.
    pub(crate) baseline_losses: BTreeMap<String, u32>,
}

impl GameAssessment {
    /// Returns the most serious reason for which a canary holds the step, and its description.
    pub(crate) fn hold(&self, servers: &Servers) -> Option<(Hold, String)> {
        let all = self.abnormal_holds(servers).chain(self.holds_for_gone_servers(servers));
        let (hold, name, text) = all.min_by_key(|(hold, ..)| (!hold.is_down(), *hold))?;
        Some((hold, format!("{name} {text}")))
    }

    /// Returns whether a canary holds the step for more than absence. Probed servers are not among its programs,
    /// and nor are those of an agent before 0.9, which would not hold the next attempt.
    pub(crate) fn has_broken_server(&self, servers: &Servers) -> bool {
        self.abnormal_holds(servers).any(|(hold, name, _)| match hold {
            Hold::Hung => true,
            Hold::Dead | Hold::Ended => {
                servers.programs.get(name).is_none_or(|presence| presence.has_failed)
            }
            Hold::Baking | Hold::Inherited | Hold::Starting => false,
        })
    }

    /// A server that was gone before the rollout may have been scaled in, so others of its program stand in for it.
    /// They do not if it vanished on this version, and no host on the baseline lost as many.
    fn holds_for_gone_servers<'a>(
        &self,
        servers: &'a Servers,
    ) -> impl Iterator<Item = (Hold, &'a String, &'static str)> {
        servers.programs.iter().filter_map(|(name, presence)| {
            let ends_normally = self.has_exits && self.is_normal && self.is_routine;
            let was_match = presence.may_be_match && (ends_normally || self.matches.contains(name));
            let excused = self.baseline_losses.get(name).copied().unwrap_or(0);
            let text = if presence.lost_earlier > excused && !was_match {
                "ended on this version in an earlier attempt: restart it, or its agent if it was stopped on purpose"
            } else if presence.is_missed && !self.running.contains(name) {
                "is down since an earlier version: restart it, or its agent if it was stopped on purpose"
            } else {
                return None;
            };
            Some((Hold::Inherited, name, text))
        })
    }

    fn abnormal_holds<'a>(
        &self,
        servers: &'a Servers,
    ) -> impl Iterator<Item = (Hold, &'a String, &'static str)> {
        servers.holds.iter().filter_map(|(hold, name)| {
            let (is_normal, text) = match hold {
                Hold::Dead => (false, "is down"),
                Hold::Hung => (self.is_silence_normal, "has stopped making progress"),
                Hold::Ended => (
                    self.is_normal && self.is_routine || self.matches.contains(name),
                    "has ended, and is not back",
                ),
                Hold::Baking => (self.is_normal, "is back, and bakes again"),
                Hold::Inherited => (false, "is down or hung since an earlier version: restart it"),
                Hold::Starting => (false, "has not passed its health probe yet"),
            };
            (!is_normal).then_some((*hold, name, text))
        })
    }
}

impl GameGates {
    pub(crate) fn begin_step(&mut self) {
        (self.generations, self.replacements) = Default::default();
        self.was_routine = self.is_routine;
    }

    /// Returns the evidence that the step still needs after its bake time.
    pub(crate) fn wait(&self, is_at_deadline: bool) -> Option<&String> {
        if is_at_deadline && self.runs.passes_at_deadline {
            return self.wait.as_ref();
        }
        self.runs.wait.as_ref().or(self.wait.as_ref())
    }

    /// Records the current reports, in which `is_usable` selects the nodes whose baseline counts. Returns a canary
    /// that has just left with a server that had not baked.
    pub(crate) fn record(
        &mut self,
        witnesses: &[Witness<'_>],
        history: Tally,
        total: Tally,
        is_usable: impl Fn(&NodeId) -> bool,
        bake: Duration,
        now: Time,
    ) -> Option<String> {
        let departed = self.record_boots(witnesses, bake, now);
        let usable = self.boots.iter().filter(|((node, _), _)| is_usable(node));
        self.concurrent = self.retired + usable.map(|(_, boot)| boot.baseline).sum();
        self.history = history;
        self.total = total;

        let live = witnesses.iter().filter(|witness| witness.is_live);
        let count = |witness: &Witness<'_>| u64::from(witness.servers.count);
        let servers: u64 = live.clone().map(count).sum();
        let canaries: u64 = live.filter(|witness| witness.is_canary).map(count).sum();
        self.servers_peak = self.servers_peak.max(servers);
        self.canary_servers_peak = self.canary_servers_peak.max(canaries);
        self.is_routine = self.was_routine || history.is_routine(servers);
        // The pods that ended before the rollout have left only their totals.
        let runs = history.exits.saturating_add(servers).max(1);
        let mean_ms = (self.pod_size > 0).then_some(history.game_ms / runs);
        let needs_match = self.full_match.is_needed(total.exits, self.is_routine, bake, now);
        self.wait = needs_match.then(|| self.full_match.wait(bake, mean_ms)).flatten();
        departed
    }

    /// Judges the reports that were recorded last.
    pub(crate) fn assess(&self, witnesses: &[Witness<'_>], now: Time) -> GameAssessment {
        let GameGates { history, concurrent, total, is_routine, .. } = *self;
        let live = |is_canary| {
            witnesses.iter().filter(move |one| one.is_live && one.is_canary == is_canary)
        };
        let count = |is_canary, of: fn(&Servers) -> u32| -> u64 {
            live(is_canary).map(|one| u64::from(of(&one.servers))).sum()
        };
        let [canaries, others] = [true, false].map(|side| count(side, |servers| servers.count));
        let baseline = baseline(history, concurrent);
        let is_normal = |of: fn(Tally) -> u64, is_credible: bool| {
            let is_current = of(concurrent) > 0 || others == 0;
            let is_credible = is_credible || is_few(of(total), canaries);
            of(total) == 0 || (baseline.allows(total, of) && is_current && is_credible)
        };
        // Servers that end together are one observation, or chance would look like harm.
        let is_loop = |streak, total, together: u64| {
            let [history, concurrent, total] =
                [history, concurrent, total].map(|one: Tally| Tally {
                    exits: one.exits.div_ceil(together),
                    game_ms: one.game_ms / together,
                    ..one
                });
            let servers = if others > 0 { others } else { canaries }.div_ceil(together);
            let trials = live(true).count().max(1) as u64;
            self::baseline(history, concurrent).shows_loop(servers, streak, total, trials)
        };
        let counted = self.runs.failures.iter();
        let mut failures = BTreeMap::from_iter(
            counted.map(|(node, (name, reason))| (*node, Failure::fault(name, reason))),
        );
        for one in witnesses.iter().filter(|one| one.is_canary) {
            let Measurements { canary, probe_error, .. } = one.measured;
            let reason = match (probe_error, &one.servers.streak) {
                (Some(error), _)
                    if !baseline.allows_silence(canary.silent_ms.max(1), canary.game_ms) =>
                {
                    format!("its health probe failed: {error} (gate.probe)")
                }
                (_, Some((server, streak)))
                    if is_loop(*streak, *canary, 1) && !self.runs.outages.contains(server) =>
                {
                    let count = streak.exits.saturating_add(1);
                    format!("{server} crashed {count} times in a row (gate.crashed)")
                }
                _ => continue,
            };
            failures.insert(one.id.0, Failure::fault(one.name, reason));
        }
        if is_loop(self.streak(live(true), now), total, self.pod_size.max(1)) {
            let count = self.generations.len();
            let reason = format!("its server crashed, in {count} successive pods (gate.crashed)");
            let all = self.replacements.iter();
            failures.extend(all.map(|(node, (name, _))| (*node, Failure::fault(name, &reason))));
        }
        let is_drained = |one: &&Witness<'_>| {
            let since = self.boots.get(&one.id).and_then(|boot| boot.empty_since);
            since.is_some_and(|since| now.since(since) >= SHORT_MAX)
        };
        let mut baseline_losses = BTreeMap::<String, u32>::new();
        let programs = witnesses.iter().flat_map(|witness| &witness.servers.programs);
        for (name, presence) in programs.filter(|(_, presence)| presence.lost_on_baseline > 0) {
            let most = baseline_losses.entry(name.clone()).or_default();
            *most = presence.lost_on_baseline.max(*most);
        }
        let programs = live(true).flat_map(|witness| &witness.servers.programs);
        GameAssessment {
            running: programs
                .filter(|(_, presence)| presence.is_up)
                .map(|(name, _)| name.clone())
                .collect(),
            baseline_losses,
            has_exits: total.exits > 0,
            drained: live(true).filter(is_drained).map(|one| one.id.0).collect(),
            failures,
            is_observed: canaries + others > 0 || total.exits > 0,
            is_normal: is_normal(|one| one.exits, is_routine) && is_normal(|one| one.stalls, true),
            is_routine,
            matches: self.runs.compared.clone(),
            is_silence_normal: baseline.allows_silence(count(true, |one| one.hung_count), canaries),
        }
    }

    /// Describes this attempt's crashes or hangs, if those beyond one for each server are clearly more than the
    /// baseline's, also over the same period.
    pub(crate) fn excess(&self) -> Option<String> {
        let GameGates { history, concurrent, total, canary_servers_peak: servers, .. } = *self;
        let beyond = total.without(Tally { exits: servers, stalls: servers, ..Tally::default() });
        let describe = |verb: &str, of: fn(Tally) -> u64| {
            let is_excess = of(beyond) >= 2
                && history.is_exceeded_by(beyond, of, 1)
                && !concurrent.allows(total, of);
            let [canaries, baseline] = [total, history].map(|tally| {
                format!("{} times in {}", of(tally), show(Duration::from_millis(tally.game_ms)))
            });
            is_excess.then(|| {
                format!("servers {verb} {canaries} of run time, against {baseline} on the baseline")
            })
        };
        // These endings may be matches, of which the baseline has not finished one yet.
        let are_crashes = self.runs.compared.is_empty()
            && history.shows_loop(self.servers_peak, total, beyond, 1);
        (self.runs.excess.clone())
            .or_else(|| describe("crashed", |tally| tally.exits).filter(|_| are_crashes))
            .or_else(|| describe("hung", |tally| tally.stalls))
    }

    fn record_boots(
        &mut self,
        witnesses: &[Witness<'_>],
        bake: Duration,
        now: Time,
    ) -> Option<String> {
        let (mut earlier, mut departed) = (std::mem::take(&mut self.boots), None);
        for one in witnesses {
            let Measurements { canary, baseline, state, .. } = one.measured;
            if let Some(lengths) = one.lengths {
                let has_closed = one.is_leaving && one.servers.count == 0 && canary.game_ms > 0;
                self.full_match.record(one.id, lengths, canary.exits > 0 || has_closed);
            }
            let known = earlier.remove(&one.id).unwrap_or_default();
            let baseline = known.baseline.merge_max(*baseline);
            let boot = self.boots.entry(one.id).or_insert(Boot { baseline, ..known });
            boot.empty_since = (one.servers.count == 0).then(|| boot.empty_since.unwrap_or(now));
            let since = one.is_canary.then(|| *boot.canary_since.get_or_insert(now));
            let has_ended = one.is_leaving && *state == GameState::Missing && canary.exits > 0;
            let Some(since) = since.filter(|_| has_ended && !boot.has_left) else { continue };
            boot.has_left = true;
            self.pod_size = self.pod_size.max(canary.exits.min(one.servers.count.into()));
            let run = Duration::from_millis(canary.game_ms.saturating_sub(canary.silent_ms));
            let run = run / one.servers.count.max(1);
            let is_in = |programs: &BTreeSet<String>| {
                let mut names = one.servers.holds.values();
                canary.exits == 1 && names.any(|name| programs.contains(name))
            };
            if run < bake && !is_in(&self.runs.normal) {
                departed = Some(one.name.to_owned());
            }
            let is_before =
                |at: &&Time| **at <= since.plus(REPORT_SKEW) && now.since(**at) > REPORT_SKEW;
            let generation = self.generations.iter().take_while(is_before).count();
            if run >= early_limit(bake) || is_in(&self.runs.finishing) || is_in(&self.runs.outages)
            {
                // A server can stay up or finish on the version, so only this ending may begin a streak.
                (self.generations, self.replacements) = (vec![now], BTreeMap::new());
            } else {
                self.generations.extend((generation == self.generations.len()).then_some(now));
                if generation > 0 && self.replacements.len() < DEPARTED_MAX {
                    self.replacements.insert(one.id.0, (one.name.to_owned(), run));
                }
            }
        }
        self.retired = self.retired + earlier.into_values().map(|boot| boot.baseline).sum();
        departed
    }

    /// Returns the successive sidecars whose servers ended early, less one for each canary that outlives them.
    /// Beside canaries that stay up, early endings may be an autoscaler's.
    fn streak<'a>(&self, canaries: impl Iterator<Item = &'a Witness<'a>>, now: Time) -> Tally {
        let runs: Duration = self.replacements.values().map(|(_, run)| *run).sum();
        let mean = runs / self.replacements.len().max(1) as u32;
        let outlives = |one: &&Witness<'_>| {
            let since = self.boots.get(&one.id).and_then(|boot| boot.canary_since);
            let is_older = |since| self.generations.get(1).is_some_and(|second| since < *second);
            one.servers.is_up && since.is_some_and(|at| is_older(at) && now.since(at) > mean * 2)
        };
        let exits = self.generations.len().saturating_sub(1 + canaries.filter(outlives).count());
        Tally {
            exits: exits as u64,
            game_ms: (mean * exits as u32).as_millis() as u64,
            ..Tally::default()
        }
    }
}

/// Returns the baseline. Its record during the rollout shows an outage that hits every version, and does not
/// show an earlier one.
fn baseline(history: Tally, concurrent: Tally) -> Tally {
    let earlier = history.without(concurrent);
    let is_informative = earlier.scaled(earlier.exits, concurrent) >= PREDICTED_MIN;
    let concurrent = Tally { game_ms: concurrent.game_ms.max(CONCURRENT_MS_MIN), ..concurrent };
    let predicted = earlier.scaled(earlier.exits, concurrent);
    if concurrent.exits as f64 > predicted || is_informative { concurrent } else { history }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether eight successive pods of `size` servers fail by ending after `run_ms`, where one pod has
    /// ended in 100 s on the baseline.
    fn is_pod_loop(size: u32, run_ms: u64) -> bool {
        let pods = |count: u64, ms: u64| {
            let [exits, game_ms] = [count, count * ms].map(|one| one * u64::from(size));
            Tally { exits, game_ms, ..Tally::default() }
        };
        let (canary, state) = (pods(1, run_ms), GameState::Missing);
        let measured = Measurements { canary, state, ..Measurements::default() };
        let mut gates = GameGates::default();
        (1..=8).any(|count| {
            let witness = Witness {
                id: (NodeId([count as u8; 16]), 1),
                name: "pod",
                measured: &measured,
                servers: Cow::Owned(Servers { count: size, ..Servers::default() }),
                lengths: None,
                is_canary: true,
                is_live: false,
                is_leaving: true,
            };
            let now = Time::from_millis(count * 20_000);
            let witnesses = [witness];
            gates.record(
                &witnesses,
                pods(1, 100_000),
                pods(count, run_ms),
                |_| true,
                SHORT_MAX,
                now,
            );
            !gates.assess(&witnesses, now).failures.is_empty()
        })
    }

    #[test]
    fn a_pod_is_one_ending_however_many_servers_end_with_it() {
        for size in [1, 2, 5] {
            assert_eq!([12_500, 2_000].map(|ms| is_pod_loop(size, ms)), [false, true], "{size}");
        }
    }

    #[test]
    fn matches_that_were_routine_as_a_step_ended_stay_so_with_more_servers() {
        let measured = Measurements::default();
        let is_normal = |gates: &mut GameGates, count| {
            let witness = Witness {
                id: (NodeId([1; 16]), 1),
                name: "host",
                measured: &measured,
                servers: Cow::Owned(Servers { count, ..Servers::default() }),
                lengths: None,
                is_canary: true,
                is_live: true,
                is_leaving: false,
            };
            let matches = Tally { exits: 16, game_ms: 320_000, ..Tally::default() };
            let witnesses = [witness];
            gates.record(&witnesses, matches, matches, |_| true, SHORT_MAX, Time::ZERO);
            gates.assess(&witnesses, Time::ZERO).is_normal
        };
        let gates = &mut GameGates::default();
        assert_eq!([8, 9, 8].map(|count| is_normal(gates, count)), [true, false, true]);
        gates.begin_step();
        assert!(is_normal(gates, 9));
    }
}
