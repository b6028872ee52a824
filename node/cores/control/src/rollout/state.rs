//! One running rollout. Each observation updates its [facts](super::facts), and then asks the [`gates`].

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_core::files::Integrity;
use cairn_games::Hold;
use cairn_gossip::{Directive, Rollout, Time};
use cairn_merkle::Digest;

use super::facts::challenge::Challenge;
use super::facts::clock::{Setback, StepClock, deadline};
use super::facts::edits::Edits;
use super::facts::evidence::Evidence;
use super::facts::measurements::GateState;
use super::facts::participant::{Health, is_mostly_deferred};
use super::facts::roster::Roster;
use super::facts::view::View;
use super::facts::{Inputs, StepFacts};
use super::freeze;
use super::gates::{self, canaries, servers, uptime, withdrawal};
use super::replacement::Vacancies;
use super::verdict::{Verdict, Wait};
use crate::fleet::Member;
use crate::timing::{DETECTION_TIME, FLEET_WAIT, TURNOVER_PERIOD};

/// One running rollout, as of the last observation.
#[derive(Debug)]
pub(super) struct RolloutState {
    pub(super) roster: Roster,
    pub(super) step: StepClock,
    /// The combined verdict of the gates.
    pub(super) verdict: Verdict,
    /// Whether the step has failed on a frozen channel that the leader [cannot roll back](freeze).
    pub(super) is_rollback_blocked: bool,
    /// Whether the step has all the evidence that precedes its confirmation.
    pub(super) is_ready: bool,
    /// The step's evaluations up to the plan's minimum, if it has one.
    pub(super) evaluations: Option<u64>,
    /// This node's own challenge while it leads, and otherwise a copy of the leader's.
    pub(super) challenge: Option<Challenge>,
    /// This node's measurements, by the metric gate's name.
    pub(super) gates: BTreeMap<String, GateState>,
    /// The reasons for which metric gates and failed requests hold the step, according to the leader.
    pub(super) gate_holds: Vec<String>,
    /// The [`Rollout::widened`] that replaces missing canaries now.
    pub(super) replacement: Option<u16>,
    edits: Edits,
}

impl RolloutState {
    pub(super) fn new(roster: Roster, now: Time) -> RolloutState {
        RolloutState {
            roster,
            step: StepClock::new(0, now),
            verdict: Verdict::hold(Wait::Health, ""),
            is_rollback_blocked: false,
            is_ready: false,
            evaluations: None,
            challenge: None,
            gates: BTreeMap::new(),
            gate_holds: Vec::new(),
            replacement: None,
            edits: Edits::default(),
        }
    }

    pub(super) fn nonce(&self) -> Option<u64> {
        self.challenge.as_ref().map(|challenge| challenge.nonce)
    }

    /// Updates the facts, and then judges the step.
    pub(super) fn observe(
        &mut self,
        directive: &Directive,
        rollout: &Rollout,
        stored: Option<Evidence>,
        view: &View<'_>,
    ) {
        if self.step.index != rollout.step {
            self.step = StepClock::new(rollout.step, view.now);
            self.roster.games.begin_step();
            self.roster.requests.begin_step();
        }
        self.roster.restore(directive.generation, stored, view);
        let setback = self.roster.update(directive, rollout, &self.step, view);
        let (health, reason) = canaries::health(&self.roster, rollout, directive.freeze);
        let inputs = Inputs { directive, rollout, view, health, reason: &reason };
        self.advance_clock(inputs, setback);
        self.count_evaluations(inputs);
        self.edits.record(&self.roster.nodes, view.now);
        // The confirmation follows the evidence, and the remaining facts depend on its challenge.
        self.is_ready = gates::evidence(&self.facts(inputs)).passes();
        self.update_challenge(inputs);
        self.update_gate_holds(inputs);
        self.time_server_holds(inputs);
        self.plan_replacement(inputs);

        self.verdict = gates::verdict(&self.facts(inputs));
        let is_by_loss = self.verdict.fails() && withdrawal::has_losses(&self.facts(inputs));
        self.roster.evidence.record_withdrawal(self.roster.first_generation, is_by_loss);

        self.is_rollback_blocked = false;
        if directive.freeze
            && self.verdict.fails()
            && let Some(obstacle) = freeze::obstacle(view.fleet, view.own, view.is_discovering)
        {
            self.is_rollback_blocked = true;
            self.verdict.reason +=
                &format!("; the channel is frozen, so it is not rolled back {obstacle}");
        }
    }

    fn facts<'a>(&'a self, inputs: Inputs<'a>) -> StepFacts<'a> {
        StepFacts {
            inputs,
            roster: &self.roster,
            step: &self.step,
            evaluations: self.evaluations,
            edits: &self.edits,
            challenge: self.challenge.as_ref(),
            gate_holds: &self.gate_holds,
        }
    }

    fn advance_clock(&mut self, inputs: Inputs<'_>, setback: Setback) {
        let Inputs { rollout, view, health, .. } = inputs;
        let View { defects, now, .. } = *view;
        if setback.has_new_silence {
            self.step.take_back(DETECTION_TIME);
        }
        let has_gate_hold = !self.gate_holds.is_empty();
        self.step.scan_period = view.scan_period;
        self.step.advance(
            rollout,
            inputs.is_paused(),
            has_gate_hold,
            health,
            &self.roster.nodes,
            now,
        );
        let recovered = self.step.recovered_disk(&self.roster.nodes);
        if let Some(cause) = setback.restart.or(recovered)
            && !defects.bake_not_restarted.is_on()
        {
            self.step.restart(cause);
            self.challenge = None;
        }
        if defects.bake_without_canary.is_on() {
            self.step.baked = now.since(self.step.started_at);
        }
        if defects.wait_forever.is_on() {
            self.step.waited = Duration::ZERO;
        }
    }

    fn count_evaluations(&mut self, inputs: Inputs<'_>) {
        let Inputs { directive, rollout, view, .. } = inputs;
        let counts = view.fleet.priority_reports().flat_map(|(_, report)| &report.leader.traffic);
        let leader = counts
            .filter(|step| {
                step.channel == directive.channel && step.generation == directive.generation
            })
            .filter(|_| !view.is_leader)
            .map(|step| step.evaluations);
        let seen = leader.fold(self.roster.evidence.evaluations(rollout.step), u64::max);
        self.evaluations = rollout.limits.evaluations_min.map(|min| seen.min(min.into()));
    }

    /// Issues or follows the challenge of a step that is ready, and records the answers.
    fn update_challenge(&mut self, inputs: Inputs<'_>) {
        let Inputs { directive, view, health, .. } = inputs;
        let nodes = &self.roster.nodes;
        let leader_nonce = view.fleet.challenges(&directive.channel).next();
        self.challenge.take_if(|challenge| {
            !self.is_ready
                || is_mostly_deferred(nodes)
                || challenge.is_void(nodes)
                || (!view.is_leader && leader_nonce != Some(challenge.nonce))
        });
        if self.is_ready && health == Health::Healthy && self.challenge.is_none() {
            let nonce = if view.is_leader { Some(nonce(directive, view)) } else { leader_nonce };
            self.challenge = nonce.map(|nonce| Challenge::new(nonce, nodes, view.now));
        }

        if let Some(challenge) = &mut self.challenge {
            challenge.record_answers(nodes);
        }
    }

    fn update_gate_holds(&mut self, inputs: Inputs<'_>) {
        let Inputs { directive, rollout, view, health, .. } = inputs;
        let names = &rollout.limits.metric_gates;
        self.gate_holds = if health == Health::Failing {
            Vec::new()
        } else if view.is_leader {
            let challenge = self.nonce();
            let hold = |name: &String| {
                let reason = if view.metric_gates.contains_key(name) {
                    self.gates.get(name).unwrap_or(&GateState::default()).hold_reason(challenge)?
                } else {
                    format!("the leader {} does not define it", view.own.name)
                };
                Some(format!("waiting for gate {name}: {reason}"))
            };
            let requests = self.roster.requests.hold();
            names.iter().filter_map(hold).chain(requests).collect()
        } else {
            let all =
                view.fleet.priority_reports().flat_map(|(_, report)| &report.leader.gate_holds);
            let current = all.filter(|step| {
                step.channel == directive.channel && step.generation == directive.generation
            });
            current.map(|hold| hold.reason.clone()).take(names.len() + 1).collect()
        };
    }

    fn plan_replacement(&mut self, inputs: Inputs<'_>) {
        let Inputs { directive, rollout, view, .. } = inputs;
        // The hosts that this node has met at its start are not new. Sidecars always are.
        let is_recent = |one: &&Member| {
            let age = view.now.since(one.known_since);
            age < TURNOVER_PERIOD && (one.is_ephemeral || age + FLEET_WAIT < view.since_start)
        };
        let recent = view.fleet.all().filter(is_recent).filter_map(|one| one.report.as_deref());
        let vacancies = Vacancies {
            canaries_peak: self.step.canaries_peak,
            recent_joins: recent
                .filter(|one| !one.no_games && one.channel(&directive.channel).is_some())
                .count(),
            // A quarter is a guess. It leaves a replacement most of the deadline to start.
            may_wait: self.step.waited < deadline(rollout) / 4,
            is_suspect: self.roster.has_incident && !self.roster.games.is_routine,
        };
        self.replacement = vacancies.replacement(rollout, &self.roster.nodes);
    }

    /// Tells the clock whether servers hold the step.
    fn time_server_holds(&mut self, inputs: Inputs<'_>) {
        let worst = servers::holds(&self.facts(inputs)).map(|(_, (hold, _))| *hold).min();
        let awaits_evidence = self.roster.games.wait(false).is_some()
            || self.edits.worst() == Integrity::Repaired
            || uptime::is_waiting(&self.facts(inputs));
        self.step.is_baking_again = worst.map_or(awaits_evidence, |hold| hold == Hold::Baking);
        // A service that hangs on both versions is neither a broken server nor a lost one.
        let own = || servers::holds(&self.facts(inputs)).filter(|(canary, _)| !canary.shares_hang);
        let worst = own().map(|(_, (hold, _))| *hold).min();
        let went_down = inputs.health != Health::Failing
            && worst.is_some_and(|hold| hold.is_down() && hold != Hold::Inherited);
        let is_broken = went_down && own().any(|(canary, _)| canary.has_broken_server);
        self.step.broken_since =
            is_broken.then(|| self.step.broken_since.unwrap_or(inputs.view.now));
        self.step.held_since = went_down.then(|| self.step.held_since.unwrap_or(inputs.view.now));
    }
}

/// Returns a value that no earlier challenge had.
fn nonce(directive: &Directive, view: &View<'_>) -> u64 {
    let unique = (view.boot, directive.generation, view.now.since(Time::ZERO));
    let digest = Digest::of(&postcard::to_vec(&unique).unwrap_or_default());
    u64::from_le_bytes(std::array::from_fn(|index| digest.0[index]))
}
