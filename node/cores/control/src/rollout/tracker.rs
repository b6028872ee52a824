//! The progress of each running rollout, as this node has observed it.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::rollout::RolloutAction;
use cairn_gossip::{Directive, NodeId, Replica, Time};
use cairn_types::channels::{Progress, StepState};
use cairn_types::duration::format_exact;

use super::facts::clock::deadline;
use super::facts::evidence::Evidence;
use super::facts::measurements::{MetricGate, Query, Reading};
use super::facts::participant::{Stage, at_stage, is_served};
use super::facts::roster::Roster;
use super::facts::view::View;
use super::identity;
use super::state::RolloutState;
use super::verdict::{Outcome, Wait};
use crate::report::{GateHold, RelayedFailure, StepTraffic};
use crate::timing::{
    CHECK_INTERVAL_MIN, CHECK_INTERVAL_PER_MEMBER, ROLLBACK_MARGIN, SILENCE_MARGIN,
};

/// Maximum number of failures that a report relays. A new leader learns of further ones from the canaries and the
/// coordinator. The value is a guess that keeps the report small.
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
        if tracked.verdict.fails() || !is_served(nodes) {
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
            repeated.map(|(node, failure)| RelayedFailure {
                channel: channel.clone(),
                generation: roster.evidence.generation,
                salt: roster.evidence.identity.2,
                node: *node,
                name: failure.name.clone(),
                reason: failure.cause.to_string(),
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
        let tracked = self.running.get(&directive.channel)?;
        match tracked.verdict.action() {
            _ if tracked.is_rollback_blocked => None,
            _ if directive.freeze && !tracked.verdict.fails() => None,
            Some(action) => Some((action, tracked.verdict.reason.clone())),
            _ if !may_widen => None,
            _ => Some((
                RolloutAction::Widen(tracked.replacement?),
                "a canary left or has no server, so another node was added".to_owned(),
            )),
        }
    }

    /// Returns the state of the rollout on a channel, as of the last observation.
    pub(crate) fn progress(&self, directive: &Directive) -> Option<Progress> {
        let (tracked, rollout) =
            (self.running.get(&directive.channel)?, directive.rollout.as_ref()?);
        let state = match tracked.verdict.outcome {
            Outcome::Pass | Outcome::Hold(Wait::Evidence) => StepState::Baking,
            Outcome::Hold(Wait::Health) => StepState::Blocked,
            Outcome::Fail(_) => StepState::Failed,
        };
        let may_fail = !tracked.is_rollback_blocked
            && tracked.roster.silence.silent().next().is_some()
            && !tracked.step.is_stalled(rollout, SILENCE_MARGIN);
        Some(Progress {
            channel: directive.channel.clone(),
            generation: directive.generation,
            version: Some(directive.target.version.clone()),
            rollout: Some(rollout.into()),
            state,
            detail: tracked.verdict.reason.clone(),
            stalled: self.stall_reason(directive).is_some() && !may_fail,
            nodes: tracked.roster.nodes.iter().map(Into::into).collect(),
            services: tracked.roster.requests.stats(),
        })
    }

    pub(crate) fn stall_reason(&self, directive: &Directive) -> Option<String> {
        let (tracked, rollout) =
            (self.running.get(&directive.channel)?, directive.rollout.as_ref()?);
        if tracked.is_rollback_blocked {
            let version = &directive.target.version;
            return Some(format!(
                "the rollout of {version} has failed: {}",
                tracked.verdict.reason
            ));
        }
        let margin = ROLLBACK_MARGIN * rollout.limits.rolls_back_on_stall.into();
        tracked.step.is_stalled(rollout, margin).then(|| {
            let step = cairn_types::channels::Rollout::from(rollout).step_label();
            let awaits_challenge = tracked.is_ready && tracked.challenge.is_none();
            let unmoved = match tracked.verdict.outcome {
                Outcome::Hold(wait) if wait == Wait::Health || !awaits_challenge => "",
                Outcome::Hold(_) | Outcome::Pass => ", but no leader advances it",
                Outcome::Fail(_) => ", but no leader rolls it back",
            };
            let (version, deadline) = (&directive.target.version, format_exact(deadline(rollout)));
            format!("the rollout of {version} is stalled at {step}, past its deadline of {deadline}: {}{unmoved}", tracked.verdict.reason)
        })
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self) {
        for (channel, RolloutState { roster, step, .. }) in &self.running {
            let mut nodes = Vec::from_iter(roster.nodes.iter().map(|participant| participant.node));
            nodes.sort_unstable();
            assert!(nodes.is_sorted_by(|a, b| a < b), "{channel}: a node takes part twice");
            assert!(step.canaries_peak >= super::facts::participant::canaries_count(&roster.nodes));
            assert!(
                self.is_leader || !roster.is_restored,
                "{channel}: a follower may store evidence"
            );
        }
    }
}
