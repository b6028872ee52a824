//! The progress of each running rollout, as this node has observed it.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_games::Hold;
use cairn_gossip::rollout::RolloutAction;
use cairn_gossip::{Directive, NodeId, Replica, Rollout, Time};
use cairn_merkle::Digest;
use cairn_types::channels::Progress;
use cairn_types::duration::{format_exact, show};
use cairn_types::text::name_list;

use super::assessment::{
    Health, Stage, assess, at_stage, canaries_count, failing, fails_by_silence, is_mostly_deferred,
    is_served, replacement,
};
use super::clock::{StepClock, deadline};
use super::confirmation::Challenge;
use super::evidence::{BREACH, Evidence};
use super::game_gates::is_few;
use super::identity;
use super::metric_gates::{GateState, MetricGate, Query, Reading};
use super::roster::{Roster, View};
use crate::report::{GateHold, RelayedFailure, StepTraffic};
use crate::timing::{
    CHECK_INTERVAL_MIN, CHECK_INTERVAL_PER_MEMBER, ROLLBACK_MARGIN, SILENCE_MARGIN,
};

/// Maximum number of failures that a report relays. A new leader learns of further ones from the canaries and
/// the coordinator.
const RELAYED_MAX: usize = 64;

/// The running rollouts of all channels, served here or not.
#[derive(Debug, Default)]
pub(crate) struct Rollouts {
    running: BTreeMap<String, RolloutState>,
    /// Stored evidence for the next observation.
    loaded: BTreeMap<String, Evidence>,
    /// Whether this node was the leader at the last observation.
    is_leader: bool,
}

#[derive(Debug)]
struct RolloutState {
    roster: Roster,
    step: StepClock,
    health: Health,
    detail: String,
    /// Whether the step's canaries have seen the evaluations that the plan requires.
    has_traffic: bool,
    /// The step's evaluations up to that minimum, if the plan has one.
    evaluations: Option<u64>,
    /// This node's own challenge while it leads, and otherwise a copy of the leader's.
    challenge: Option<Challenge>,
    is_confirmed: bool,
    /// The way in which a failing step ends.
    ending: RolloutAction,
    /// This node's measurements, by the gate's name.
    gates: BTreeMap<String, GateState>,
    /// The reasons for which metric gates hold the step, according to the leader.
    gate_holds: Vec<String>,
}

impl Rollouts {
    pub(crate) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Updates every rollout from the current reports.
    pub(crate) fn observe(&mut self, replica: &Replica, view: &View<'_>) {
        let mut earlier = std::mem::take(&mut self.running);
        let is_new_role = std::mem::replace(&mut self.is_leader, view.is_leader) != view.is_leader;
        for channel in replica.channels() {
            let (Some(directive), Some(record)) =
                (replica.directive(channel), replica.channel(channel))
            else {
                continue;
            };
            let (Some(rollout), Some(identity)) = (&directive.rollout, identity(directive)) else {
                continue;
            };
            let known =
                earlier.remove(channel).filter(|one| one.roster.evidence.identity == identity);
            let mut tracked =
                known.unwrap_or_else(|| RolloutState::new(Roster::new(identity, record), view.now));
            if is_new_role || tracked.roster.evidence.generation != directive.generation {
                tracked.challenge = None;
            }
            // The time without a leader is not the version's fault.
            if is_new_role && rollout.limits.rolls_back_on_stall {
                tracked.step.restart_deadline();
            }
            tracked.observe(directive, rollout, self.loaded.remove(channel), view);
            self.running.insert(channel.to_owned(), tracked);
        }
    }

    pub(crate) fn has_incident(&self) -> bool {
        self.running.values().any(|tracked| tracked.roster.has_incident)
    }

    pub(crate) fn silent_canaries(&self) -> impl Iterator<Item = NodeId> {
        self.running
            .values()
            .flat_map(|tracked| tracked.roster.silence.silent())
            .map(|(node, _)| node)
    }

    pub(crate) fn evidence(&self, channel: &str) -> Option<&Evidence> {
        Some(&self.running.get(channel)?.roster.evidence)
    }

    pub(crate) fn restore(&mut self, channel: &str, evidence: Evidence) {
        self.loaded.insert(channel.to_owned(), evidence);
    }

    pub(crate) fn is_restored(&self, channel: &str) -> bool {
        self.running.get(channel).is_some_and(|tracked| tracked.roster.is_restored)
    }

    /// Returns the challenges that this node has issued, by channel.
    pub(crate) fn challenges(&self) -> impl Iterator<Item = (&String, u64)> {
        let led = self.running.iter().filter(|_| self.is_leader);
        led.filter_map(|(channel, tracked)| Some((channel, tracked.challenge.as_ref()?.nonce)))
    }

    /// Starts the measurements that are due on a channel. Only the leader calls this.
    pub(crate) fn start_queries(
        &mut self,
        directive: &Directive,
        defined: &BTreeMap<String, MetricGate>,
        now: Time,
    ) -> Vec<Query> {
        let (Some(tracked), Some(rollout)) =
            (self.running.get_mut(&directive.channel), &directive.rollout)
        else {
            return Vec::new();
        };
        let (nodes, challenge) = (&tracked.roster.nodes, tracked.nonce());
        if tracked.health == Health::Failing || !is_served(nodes) {
            return Vec::new();
        }
        let start = |name: &String| {
            let state = tracked.gates.entry(name.clone()).or_default();
            state.start_if_due(defined.get(name)?, challenge, now).then(|| Query {
                gate: name.clone(),
                channel: directive.channel.clone(),
                version: directive.target.version.clone(),
                baseline: rollout.baseline.version.clone(),
                canaries: at_stage(nodes, &Stage::Active).map(|one| one.name.clone()).collect(),
                started: now,
            })
        };
        rollout.limits.metric_gates.iter().filter_map(start).collect()
    }

    pub(crate) fn record_reading(&mut self, query: &Query, gate: &MetricGate, reading: Reading) {
        if let Some(tracked) = self.running.get_mut(&query.channel)
            && let Some(state) = tracked.gates.get_mut(&query.gate)
            && let Some(breach) = state.complete(gate, query.started, reading)
        {
            tracked.roster.record_breach(&query.gate, breach);
        }
    }

    /// Returns the holds for the leader's report, from which other nodes explain a step.
    pub(crate) fn gate_holds(&self) -> Vec<GateHold> {
        let led = self.running.iter().filter(|_| self.is_leader);
        let all = led.flat_map(|(channel, tracked)| {
            let generation = tracked.roster.evidence.generation;
            tracked.gate_holds.iter().map(move |hold| GateHold {
                channel: channel.clone(),
                generation,
                reason: hold.clone(),
            })
        });
        all.collect()
    }

    /// Returns the evaluation counts for the leader's report. Only controllers get those of the canaries in time.
    pub(crate) fn traffic(&self) -> Vec<StepTraffic> {
        let led = self.running.iter().filter(|_| self.is_leader);
        let all = led.filter_map(|(channel, tracked)| {
            Some(StepTraffic {
                channel: channel.clone(),
                generation: tracked.roster.evidence.generation,
                evaluations: tracked.evaluations?,
            })
        });
        all.collect()
    }

    /// Returns the time after which the leader should observe again, to end a step without delay.
    pub(crate) fn next_check(&self, replica: &Replica, now: Time) -> Option<Duration> {
        let interval =
            CHECK_INTERVAL_MIN.max(CHECK_INTERVAL_PER_MEMBER * replica.others_count() as u32);
        let next = |(channel, tracked): (&String, &RolloutState)| match &tracked.challenge {
            Some(challenge) => (!challenge.is_overdue(Duration::ZERO, now)).then_some(interval),
            None => {
                let bake_ms = replica.directive(channel)?.rollout.as_ref()?.bake_ms;
                let left = Duration::from_millis(bake_ms.into()).checked_sub(tracked.step.baked)?;
                (tracked.step.is_baking && !left.is_zero()).then_some(left.max(interval))
            }
        };
        self.running.iter().filter_map(next).min()
    }

    /// Returns the failures to relay in this node's report. Watchers relay all, since any watcher may become
    /// leader. To limit gossip, other nodes relay only failures that would otherwise be lost.
    pub(crate) fn failures_to_relay(&self, is_watcher: bool) -> Vec<RelayedFailure> {
        let all = self.running.iter().flat_map(|(channel, RolloutState { roster, .. })| {
            let repeated = roster.evidence.failures.iter().filter(move |(node, _)| {
                is_watcher || roster.self_reported.get(node) == Some(&false)
            });
            repeated.map(|(node, (name, reason))| RelayedFailure {
                channel: channel.clone(),
                generation: roster.evidence.generation,
                salt: roster.evidence.identity.2,
                node: *node,
                name: name.clone(),
                reason: reason.clone(),
            })
        });
        all.take(RELAYED_MAX).collect()
    }

    /// Returns the leader's next action on a channel, and its reason. `may_widen` allows replacing canaries.
    pub(super) fn next_action(
        &self,
        directive: &Directive,
        may_widen: bool,
    ) -> Option<(RolloutAction, String)> {
        let (tracked, rollout) =
            (self.running.get(&directive.channel)?, directive.rollout.as_ref()?);
        match tracked.health {
            _ if directive.freeze => None,
            Health::Failing => Some((tracked.ending, tracked.detail.clone())),
            Health::Healthy if tracked.is_confirmed => {
                Some((RolloutAction::Advance, tracked.detail.clone()))
            }
            _ if !may_widen => None,
            _ => {
                let widened =
                    replacement(rollout, &tracked.roster.nodes, tracked.step.canaries_peak)?;
                Some((
                    RolloutAction::Widen(widened),
                    "a canary left or has no server, so another node was added".to_owned(),
                ))
            }
        }
    }

    /// Returns the state of the rollout on a channel, as of the last observation.
    pub(crate) fn progress(&self, directive: &Directive) -> Option<Progress> {
        let (tracked, rollout) =
            (self.running.get(&directive.channel)?, directive.rollout.as_ref()?);
        let state = match tracked.health {
            Health::Healthy => "holds",
            Health::Waiting => "waits",
            Health::Failing => "fails",
        };
        let may_fail = !directive.freeze
            && tracked.roster.silence.silent().next().is_some()
            && !tracked.step.is_stalled(rollout, SILENCE_MARGIN);
        Some(Progress {
            channel: directive.channel.clone(),
            generation: directive.generation,
            version: Some(directive.target.version.clone()),
            rollout: Some(rollout.into()),
            state: state.to_owned(),
            detail: tracked.detail.clone(),
            stalled: self.stall_reason(directive).is_some() && !may_fail,
            nodes: tracked.roster.nodes.iter().map(Into::into).collect(),
        })
    }

    pub(crate) fn stall_reason(&self, directive: &Directive) -> Option<String> {
        let (tracked, rollout) =
            (self.running.get(&directive.channel)?, directive.rollout.as_ref()?);
        if directive.freeze && tracked.health == Health::Failing {
            let version = &directive.target.version;
            return Some(format!("the rollout of {version} has failed: {}", tracked.detail));
        }
        let margin = ROLLBACK_MARGIN * rollout.limits.rolls_back_on_stall.into();
        tracked.step.is_stalled(rollout, margin).then(|| {
            let step = cairn_types::channels::Rollout::from(rollout).step_label();
            let unmoved = match tracked.health {
                Health::Healthy if tracked.is_ready(rollout) && (tracked.is_confirmed || tracked.challenge.is_none()) => ", but no leader advances it",
                Health::Failing => ", but no leader rolls it back",
                _ => "",
            };
            let (version, deadline) = (&directive.target.version, show(deadline(rollout)));
            format!("the rollout of {version} is stalled at {step}, past its deadline of {deadline}: {}{unmoved}", tracked.detail)
        })
    }
}

impl RolloutState {
    fn new(roster: Roster, now: Time) -> RolloutState {
        RolloutState {
            roster,
            step: StepClock::new(0, now),
            health: Health::Waiting,
            detail: String::new(),
            has_traffic: false,
            evaluations: None,
            challenge: None,
            is_confirmed: false,
            ending: RolloutAction::RollBack,
            gates: BTreeMap::new(),
            gate_holds: Vec::new(),
        }
    }

    fn observe(
        &mut self,
        directive: &Directive,
        rollout: &Rollout,
        stored: Option<Evidence>,
        view: &View<'_>,
    ) {
        let View { defects, now, .. } = *view;
        if self.step.index != rollout.step {
            self.step = StepClock::new(rollout.step, now);
            self.roster.games.begin_step();
        }
        let restart_cause = self.roster.update((directive, rollout), &mut self.step, stored, view);
        let nodes = &self.roster.nodes;
        (self.health, self.detail) = match self.roster.evidence.failures.get(&BREACH) {
            Some((gate, reason)) => {
                failing(format!("gate {gate} is breached: {reason}"), directive.freeze)
            }
            None => assess(rollout, directive.freeze, nodes),
        };
        let is_paused = rollout.paused || directive.freeze;
        self.step.scan_period = view.scan_period;
        self.step.advance(rollout, is_paused, !self.gate_holds.is_empty(), self.health, nodes, now);
        if let Some(cause) = restart_cause.filter(|_| !defects.bake_not_restarted.is_on()) {
            self.step.restart(cause);
            self.challenge = None;
        }
        if defects.bake_without_canary.is_on() {
            self.step.baked = now.since(self.step.started_at);
        }
        if defects.wait_forever.is_on() {
            self.step.waited = Duration::ZERO;
        }
        if let Some(cause) = &self.step.restart_cause {
            self.add_detail(&format!("the bake time restarted after {cause}"));
        }
        self.count_traffic(directive, rollout, view);
        self.has_traffic |= defects.pass_without_traffic.is_on();
        if let Some(summary) = &self.roster.games.runs.summary
            && self.health != Health::Failing
        {
            self.detail += &format!("; {summary}");
        }
        let is_news = self.step.is_baked(rollout) || self.roster.games.runs.wait.is_some();
        if let Some(wait) = self.wait(rollout).cloned().filter(|_| is_news)
            && self.health != Health::Failing
        {
            self.detail += &format!("; {wait}");
        }
        self.confirm(directive, rollout, view);
        if rollout.limits.ignores_games {
            self.add_detail("game gates are off");
        } else if !self.roster.evidence.is_adopted() && self.has_traffic {
            self.add_detail("no game was observed");
        }
        self.apply_metric_gates(directive, rollout, view);
        self.step.held_since = self.apply_holds().then(|| self.step.held_since.unwrap_or(view.now));
        // A server that happens to be restarting is not the cause of a stall.
        let is_down =
            self.step.held_since.is_some_and(|at| view.now.since(at) >= deadline(rollout) / 2);
        let is_stuck =
            view.is_leader && !is_paused && self.step.is_stalled(rollout, Duration::ZERO);
        self.ending = RolloutAction::RollBack;
        self.apply_silence(rollout);
        // At the deadline, silent canaries count as failed in the next observation.
        let is_decided = self.health == Health::Failing
            || (self.health == Health::Healthy && self.is_confirmed)
            || at_stage(&self.roster.nodes, &Stage::Silent).next().is_some();
        if rollout.limits.rolls_back_on_stall && is_stuck && !is_decided {
            self.ending = if is_down { RolloutAction::RollBack } else { RolloutAction::Withdraw };
            self.health = Health::Failing;
            let waited = format_exact(deadline(rollout));
            self.detail = format!("the step stalled for {waited}: {}", self.detail);
        }
    }

    /// Spares the quarantine the first time that a version fails only by silence.
    fn apply_silence(&mut self, rollout: &Rollout) {
        let Roster { evidence, nodes, first_generation, .. } = &mut self.roster;
        let is_ending =
            !evidence.failures.contains_key(&BREACH) && fails_by_silence(rollout, nodes);
        let is_repeated = evidence.record_withdrawal(*first_generation, is_ending);
        if is_ending && is_repeated {
            self.detail += "; canaries were lost in an earlier attempt too";
        } else if is_ending {
            self.ending = RolloutAction::Withdraw;
        }
    }

    /// Names the servers that hold the step, and returns whether one has died or hung in it. Of the canaries
    /// that have passed, a few may have servers that are restarting.
    fn apply_holds(&mut self) -> bool {
        let nodes = &self.roster.nodes;
        let all = nodes.iter().filter_map(|one| Some((one, one.hold.as_ref()?)));
        let down = all.clone().filter(|(_, (hold, _))| hold.is_down()).count();
        let are_few_down = is_few(down as u64, canaries_count(nodes) as u64);
        let holding = all.filter(|(one, (hold, _))| {
            self.challenge.as_ref().is_none_or(|challenge| challenge.awaits(&one.node))
                || (hold.is_down() && !are_few_down)
        });
        let worst = holding.clone().map(|(_, hold)| hold).min();
        self.step.is_baking_again = worst
            .map_or(self.roster.games.wait(false).is_some(), |(hold, _)| *hold == Hold::Baking);
        let Some(worst) = worst.filter(|_| self.health != Health::Failing) else { return false };
        let names: Vec<_> =
            holding.filter(|(_, hold)| *hold == worst).map(|(one, _)| &one.name).collect();
        self.detail = format!("{}: {}; {}", name_list(&names), worst.1, self.detail);
        if worst.0.is_down() {
            self.health = Health::Waiting;
        }
        worst.0.is_down() && worst.0 != Hold::Inherited
    }

    fn nonce(&self) -> Option<u64> {
        self.challenge.as_ref().map(|challenge| challenge.nonce)
    }

    /// Holds the step while a metric gate has no verdict, and after the bake time until all have passed.
    fn apply_metric_gates(&mut self, directive: &Directive, rollout: &Rollout, view: &View<'_>) {
        let names = &rollout.limits.metric_gates;
        if names.is_empty() || self.health == Health::Failing {
            return self.gate_holds.clear();
        }
        self.gate_holds = if view.is_leader {
            let challenge = self.nonce();
            let hold = |name: &String| {
                let reason = match view.metric_gates.contains_key(name) {
                    true => self.gates.entry(name.clone()).or_default().hold_reason(challenge)?,
                    false => format!("the leader {} does not define it", view.own.name),
                };
                Some(format!("waiting for gate {name}: {reason}"))
            };
            names.iter().filter_map(hold).collect()
        } else {
            let all =
                view.fleet.priority_reports().flat_map(|(_, report)| &report.leader.gate_holds);
            let current = all.filter(|step| {
                step.channel == directive.channel && step.generation == directive.generation
            });
            current.map(|hold| hold.reason.clone()).take(names.len()).collect()
        };
        if !self.gate_holds.is_empty() {
            self.detail += &format!("; {}", self.gate_holds.join("; "));
            self.health = Health::Waiting;
        } else if view.is_leader && self.is_confirmed {
            names.iter().for_each(|name| self.add_detail(&format!("gate {name} passed")));
        }
    }

    /// Extends the explanation of a healthy step.
    fn add_detail(&mut self, remark: &str) {
        if self.health == Health::Healthy {
            self.detail += &format!("; {remark}");
        }
    }

    fn wait(&self, rollout: &Rollout) -> Option<&String> {
        self.roster.games.wait(self.step.waited >= deadline(rollout))
    }

    /// Returns whether only the confirmation is outstanding.
    fn is_ready(&self, rollout: &Rollout) -> bool {
        self.step.is_baked(rollout) && self.has_traffic && self.wait(rollout).is_none()
    }

    /// Compares the canaries' evaluations with the plan's minimum. Bake time runs meanwhile.
    fn count_traffic(&mut self, directive: &Directive, rollout: &Rollout, view: &View<'_>) {
        let counts = view.fleet.priority_reports().flat_map(|(_, report)| &report.leader.traffic);
        let leader = counts
            .filter(|step| {
                step.channel == directive.channel && step.generation == directive.generation
            })
            .filter(|_| !view.is_leader)
            .map(|step| step.evaluations);
        let seen = leader.fold(self.roster.evidence.evaluations(rollout.step), u64::max);
        self.evaluations = rollout.limits.evaluations_min.map(|min| seen.min(min.into()));
        let unmet = rollout.limits.evaluations_min.filter(|min| seen < u64::from(*min));
        self.has_traffic = unmet.is_none();
        if let Some(min) = unmet {
            self.add_detail(&format!("waiting for traffic: {seen} of {min} evaluations"));
        }
    }

    /// Issues or follows the challenge of a step that is ready, and checks the answers.
    fn confirm(&mut self, directive: &Directive, rollout: &Rollout, view: &View<'_>) {
        let (nodes, is_ready) = (&self.roster.nodes, self.is_ready(rollout));
        let leader_nonce = view.fleet.challenges(&directive.channel).next();
        self.challenge.take_if(|one| {
            !is_ready
                || is_mostly_deferred(nodes)
                || one.is_void(nodes)
                || (!view.is_leader && leader_nonce != Some(one.nonce))
        });
        if is_ready && self.health == Health::Healthy && self.challenge.is_none() {
            let nonce = if view.is_leader { Some(nonce(directive, view)) } else { leader_nonce };
            self.challenge = nonce.map(|nonce| Challenge::new(nonce, nodes, view.now));
        }
        self.is_confirmed = is_ready && view.defects.silence_passes.is_on();
        let Some(challenge) = &mut self.challenge else { return };
        let pending = challenge.update(nodes);
        self.is_confirmed |= pending.is_empty();
        let pending = pending.iter().filter(|one| one.hold.is_none()).map(|one| &one.name);
        let pending: Vec<_> = pending.collect();
        if !pending.is_empty() && challenge.is_overdue(view.confirmation_delay, view.now) {
            self.add_detail(&format!("waiting for confirmation from {}", name_list(&pending)));
        }
    }
}

/// Returns a value that no earlier challenge had.
fn nonce(directive: &Directive, view: &View<'_>) -> u64 {
    let unique = (view.boot, directive.generation, view.now.since(Time::ZERO));
    let digest = Digest::of(&postcard::to_extend(&unique, Vec::new()).unwrap_or_default());
    u64::from_le_bytes(std::array::from_fn(|index| digest.0[index]))
}
