//! The servers on both versions, and the canaries that fail by them.
//!
//! Each canary reports on its own [servers](cairn_games::Servers). The leader adds what no node sees: the
//! baseline, which says what is normal ([`rates`]), and servers that are replaced together with their sidecar
//! ([`pod_streak`]). These rules go by timing. Where the [counts of runs](cairn_games::Verdict) explain an ending,
//! they leave it to those.
//!
//! | a canary fails if | unless |
//! |---|---|
//! | the counts of runs show that it crashes too many | |
//! | its health probe has failed | the baseline's servers are silent for as long |
//! | one of its servers keeps ending early | the baseline's runs end as often, or have an outage |
//! | it is one of successive pods whose servers end early | the same holds, or other canaries outlive them |
//!
//! Anything less, such as one ending or a hang, at most [holds](assessment) the step.

mod assessment;
mod full_match;
mod pod_streak;
mod rates;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_games::{GameState, Measurements, SHORT_MAX, Tally};
use cairn_gossip::{NodeId, Time};

pub(super) use self::assessment::GameAssessment;
use self::full_match::FullMatch;
use self::pod_streak::{Departure, PodStreak};
use self::rates::Rates;
pub(crate) use self::rates::is_few;
use self::witness::Headcount;
pub(super) use self::witness::Witness;
use super::failure::Failure;
use super::view::BootId;
use crate::timing::OUTAGE_LINGER;

/// The servers of one rollout. A new leader rebuilds this from the reports.
#[derive(Debug, Default)]
pub(crate) struct GameFacts {
    boots: BTreeMap<BootId, Boot>,
    /// The baseline's record on the boots that are forgotten.
    retired: Tally,
    rates: Rates,
    /// The most servers that the canaries have had, and that the whole channel has had.
    canary_servers_peak: u64,
    servers_peak: u64,
    pods: PodStreak,
    /// Whether the baseline's servers end as matches do.
    pub(crate) is_routine: bool,
    /// Whether an earlier step ended on that verdict. It stands, because the baseline stops growing in the last
    /// step, where one more server would otherwise hold the rollout for good.
    was_routine: bool,
    full_match: FullMatch,
    /// Set while the canaries' endings count as matches, although none of their runs is as long as one.
    full_match_wait: Option<String>,
    /// The verdict from the counts of runs. Set before each observation.
    pub(crate) runs: cairn_games::Verdict,
}

#[derive(Debug, Default)]
struct Boot {
    /// Its record on the baseline during this rollout.
    baseline: Tally,
    canary_since: Option<Time>,
    /// The time since which no server has run or been expected.
    empty_since: Option<Time>,
    /// Whether its [`Departure`] is recorded. Its last report stays visible for a while.
    has_left: bool,
    /// The time at which the program that has its streak last had an outage, and its endings on the version that
    /// outages explain.
    outage_at: Option<Time>,
    exits_in_outage: u64,
}

impl Boot {
    /// Applies a report, and returns the departure that it is the first to show.
    fn update<'a>(&mut self, witness: &'a Witness<'a>, now: Time) -> Option<Departure<'a>> {
        let Measurements { canary, baseline, state, .. } = witness.measured;
        self.baseline = self.baseline.merge_max(*baseline);
        self.empty_since = (witness.servers.count == 0).then(|| self.empty_since.unwrap_or(now));
        if !witness.is_canary {
            return None;
        }
        let canary_since = *self.canary_since.get_or_insert(now);
        let has_ended = witness.is_leaving && *state == GameState::Missing && canary.exits > 0;
        if !has_ended || self.has_left {
            return None;
        }
        self.has_left = true;
        Some(Departure { pod: witness, canary_since })
    }
}

impl GameFacts {
    pub(crate) fn begin_step(&mut self) {
        self.pods.clear();
        self.was_routine = self.is_routine;
    }

    /// Records the current reports, in which `is_usable` selects the nodes whose baseline counts. `history` is the
    /// fleet's record on the baseline, and `canaries` on the new version. Returns a canary that has just left with
    /// a server that had not baked.
    pub(super) fn record(
        &mut self,
        witnesses: &[Witness<'_>],
        history: Tally,
        canaries: Tally,
        is_usable: impl Fn(&NodeId) -> bool,
        bake: Duration,
        now: Time,
    ) -> Option<String> {
        let departed = self.record_boots(witnesses, bake, now);
        let usable = self.boots.iter().filter(|((node, _), _)| is_usable(node));
        let concurrent = self.retired + usable.map(|(_, boot)| boot.baseline).sum();
        self.rates = Rates { history, concurrent, canaries };

        let live = Headcount::of(witnesses);
        self.servers_peak = self.servers_peak.max(live.servers());
        self.canary_servers_peak = self.canary_servers_peak.max(live.canary_servers);
        self.is_routine = self.was_routine || history.is_routine(live.servers());
        self.record_matches(witnesses, live, bake, now);
        departed
    }

    fn record_boots(
        &mut self,
        witnesses: &[Witness<'_>],
        bake: Duration,
        now: Time,
    ) -> Option<String> {
        let mut earlier = std::mem::take(&mut self.boots);
        let mut departed = None;
        for witness in witnesses {
            let known = earlier.remove(&witness.id).unwrap_or_default();
            let boot = self.boots.entry(witness.id).or_insert(known);
            let streak = witness.servers.streak.as_ref();
            if streak.is_some_and(|(server, _)| self.runs.outages.contains(server)) {
                boot.outage_at = Some(now);
            }
            if boot.outage_at.is_some_and(|at| now.since(at) < OUTAGE_LINGER) {
                boot.exits_in_outage = witness.measured.canary.exits;
            }
            let Some(departure) = boot.update(witness, now) else { continue };
            if departure.is_unbaked(&self.runs, bake) {
                departed = Some(witness.name.to_owned());
            }
            self.pods.record(&departure, &self.runs, bake, now);
        }
        self.retired = self.retired + earlier.into_values().map(|boot| boot.baseline).sum();
        departed
    }

    fn record_matches(
        &mut self,
        witnesses: &[Witness<'_>],
        live: Headcount,
        bake: Duration,
        now: Time,
    ) {
        for witness in witnesses {
            let canary = witness.measured.canary;
            let has_closed = witness.is_leaving && witness.servers.count == 0 && canary.game_ms > 0;
            self.full_match.record(witness.id, witness.lengths, canary.exits > 0 || has_closed);
        }
        let Rates { history, canaries, .. } = self.rates;
        self.full_match_wait = None;
        if self.full_match.is_needed(canaries.exits, self.is_routine, bake, now) {
            // The pods that ended before the rollout have left only their totals.
            let runs = history.exits.saturating_add(live.servers()).max(1);
            let mean_ms = (self.pods.pod_size > 0).then_some(history.game_ms / runs);
            self.full_match_wait = self.full_match.wait(bake, mean_ms);
        }
    }

    /// Compares the reports that were recorded last with the baseline.
    pub(super) fn assess(&self, witnesses: &[Witness<'_>], now: Time) -> GameAssessment {
        let live = Headcount::of(witnesses);
        let has_exits = self.rates.canaries.exits > 0;
        let baseline = self.rates.baseline();
        GameAssessment {
            failures: self.failures(witnesses, live, now),
            drained: self.drained(witnesses, now),
            is_observed: live.servers() > 0 || has_exits,
            is_normal: self.rates.is_normal(live, self.is_routine),
            is_routine: self.is_routine,
            is_silence_normal: baseline
                .allows_silence(live.hung_canary_servers, live.canary_servers),
            matches: self.runs.compared.clone(),
            has_exits,
            running: running_programs(witnesses),
            baseline_losses: baseline_losses(witnesses),
        }
    }

    /// Returns the canaries that fail. For one that fails in several ways, the last reason counts.
    fn failures(
        &self,
        witnesses: &[Witness<'_>],
        live: Headcount,
        now: Time,
    ) -> BTreeMap<NodeId, Failure> {
        let mut failures = BTreeMap::new();
        for (node, (name, reason)) in &self.runs.failures {
            failures.insert(*node, Failure::fault(name, reason));
        }
        for canary in witnesses.iter().filter(|witness| witness.is_canary) {
            if let Some(reason) =
                self.failed_probe(canary).or_else(|| self.crash_loop(canary, live))
            {
                failures.insert(canary.id.0, Failure::fault(canary.name, reason));
            }
        }
        if self.has_pod_loop(witnesses, live, now) {
            failures.extend(self.pods.failures());
        }
        failures
    }

    /// A probe that has outlasted its grace period fails a canary, unless the baseline's probes fail as much.
    fn failed_probe(&self, canary: &Witness<'_>) -> Option<String> {
        let error = canary.measured.probe_error.as_ref()?;
        let Tally { silent_ms, game_ms, .. } = canary.measured.canary;
        if self.rates.baseline().allows_silence(silent_ms.max(1), game_ms) {
            return None;
        }
        Some(format!("its health probe failed: {error} (gate.probe)"))
    }

    /// A server whose replacements keep ending early fails its canary, unless that program has an outage. The streak
    /// outlasts the outage until a replacement has proved itself, so only a later ending makes it count again.
    fn crash_loop(&self, canary: &Witness<'_>, live: Headcount) -> Option<String> {
        let (server, streak) = canary.servers.streak.as_ref()?;
        let excused = self.boots.get(&canary.id).map_or(0, |boot| boot.exits_in_outage);
        if self.runs.outages.contains(server)
            || excused > 0 && canary.measured.canary.exits <= excused
            || !self.rates.is_loop(*streak, canary.measured.canary, 1, live)
        {
            return None;
        }
        // The streak counts the replacements, and not the first ending.
        let count = streak.exits.saturating_add(1);
        Some(format!("{server} crashed {count} times in a row (gate.crashed)"))
    }

    fn has_pod_loop(&self, witnesses: &[Witness<'_>], live: Headcount, now: Time) -> bool {
        let up =
            witnesses.iter().filter(|witness| witness.is_live_canary() && witness.servers.is_up);
        let up_since = up.filter_map(|canary| self.boots.get(&canary.id)?.canary_since);
        let streak = self.pods.tally(up_since, now);
        self.rates.is_loop(streak, self.rates.canaries, self.pods.pod_size.max(1), live)
    }

    fn drained(&self, witnesses: &[Witness<'_>], now: Time) -> BTreeSet<NodeId> {
        let is_drained = |witness: &&Witness<'_>| {
            let since = self.boots.get(&witness.id).and_then(|boot| boot.empty_since);
            witness.is_live_canary() && since.is_some_and(|since| now.since(since) >= SHORT_MAX)
        };
        witnesses.iter().filter(is_drained).map(|canary| canary.id.0).collect()
    }

    /// Returns the evidence that the step still needs after its bake time.
    pub(crate) fn wait(&self, is_at_deadline: bool) -> Option<&String> {
        if is_at_deadline && self.runs.passes_at_deadline {
            return self.full_match_wait.as_ref();
        }
        self.runs.wait.as_ref().or(self.full_match_wait.as_ref())
    }

    /// Describes this attempt's crashes or hangs, if those beyond one for each server are clearly more than the
    /// baseline's, also over the same period.
    pub(crate) fn excess(&self) -> Option<String> {
        if let Some(counts) = &self.runs.excess {
            return Some(counts.clone());
        }
        let Rates { history, canaries, .. } = self.rates;
        let beyond = self.rates.beyond_deploy(self.canary_servers_peak);
        // Endings that are not early may be matches, of which the baseline has not finished one yet.
        let are_crashes = self.runs.compared.is_empty()
            && history.shows_loop(self.servers_peak, canaries, beyond, 1);
        if are_crashes
            && let Some(crashes) = self.rates.excess(beyond, "crashed", |tally| tally.exits)
        {
            return Some(crashes);
        }
        self.rates.excess(beyond, "hung", |tally| tally.stalls)
    }
}

fn running_programs(witnesses: &[Witness<'_>]) -> BTreeSet<String> {
    let canaries = witnesses.iter().filter(|witness| witness.is_live_canary());
    let programs = canaries.flat_map(|canary| &canary.servers.programs);
    programs.filter(|(_, presence)| presence.is_up).map(|(name, _)| name.clone()).collect()
}

fn baseline_losses(witnesses: &[Witness<'_>]) -> BTreeMap<String, u32> {
    let mut losses = BTreeMap::<String, u32>::new();
    let programs = witnesses.iter().flat_map(|witness| &witness.servers.programs);
    for (name, presence) in programs.filter(|(_, presence)| presence.lost_on_baseline > 0) {
        let most = losses.entry(name.clone()).or_default();
        *most = presence.lost_on_baseline.max(*most);
    }
    losses
}

#[cfg(test)]
mod tests {
    use cairn_games::Servers;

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
        let mut games = GameFacts::default();
        (1..=8).any(|count| {
            let witness = Witness {
                id: (NodeId([count as u8; 16]), 1),
                name: "pod",
                measured: &measured,
                servers: &Servers { count: size, ..Servers::default() },
                lengths: Default::default(),
                is_canary: true,
                is_live: false,
                is_leaving: true,
            };
            let now = Time::from_millis(count * 20_000);
            let witnesses = [witness];
            games.record(
                &witnesses,
                pods(1, 100_000),
                pods(count, run_ms),
                |_| true,
                SHORT_MAX,
                now,
            );
            !games.assess(&witnesses, now).failures.is_empty()
        })
    }

    #[test]
    fn a_pod_is_one_ending_however_many_servers_end_with_it() {
        for size in [1, 2, 5] {
            assert_eq!([12_500, 2_000].map(|ms| is_pod_loop(size, ms)), [false, true], "{size}");
        }
    }

    #[test]
    fn a_streak_from_an_outage_fails_its_canary_only_if_it_goes_on() {
        let mut games = GameFacts::default();
        let fails = |(second, exits, has_outage): (u64, u64, bool)| {
            let now = Time::from_millis(second * 1_000);
            let canary = Tally { exits, game_ms: exits * 2_000, ..Tally::default() };
            let measured = Measurements { canary, ..Measurements::default() };
            let streak = Some(("game".to_owned(), canary));
            let witnesses = [Witness {
                id: (NodeId([1; 16]), 1),
                name: "host",
                measured: &measured,
                servers: &Servers { count: 1, streak, ..Servers::default() },
                lengths: Default::default(),
                is_canary: true,
                is_live: true,
                is_leaving: false,
            }];
            games.runs.outages = has_outage.then(|| "game".to_owned()).into_iter().collect();
            let history = Tally { game_ms: 600_000, ..Tally::default() };
            games.record(&witnesses, history, canary, |_| true, SHORT_MAX, now);
            !games.assess(&witnesses, now).failures.is_empty()
        };
        let observations = [(0, 6, true), (2, 7, false), (20, 7, false), (22, 8, false)];
        assert_eq!(observations.map(fails), [false, false, false, true]);
    }

    #[test]
    fn matches_that_were_routine_as_a_step_ended_stay_so_with_more_servers() {
        let measured = Measurements::default();
        let is_normal = |games: &mut GameFacts, count| {
            let witness = Witness {
                id: (NodeId([1; 16]), 1),
                name: "host",
                measured: &measured,
                servers: &Servers { count, ..Servers::default() },
                lengths: Default::default(),
                is_canary: true,
                is_live: true,
                is_leaving: false,
            };
            let matches = Tally { exits: 16, game_ms: 320_000, ..Tally::default() };
            let witnesses = [witness];
            games.record(&witnesses, matches, matches, |_| true, SHORT_MAX, Time::ZERO);
            games.assess(&witnesses, Time::ZERO).is_normal
        };
        let games = &mut GameFacts::default();
        assert_eq!([8, 9, 8].map(|count| is_normal(games, count)), [true, false, true]);
        games.begin_step();
        assert!(is_normal(games, 9));
    }
}
