//! The gates of a step. Each returns a [`Verdict`], and [`RolloutState::observe`] lists them all.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_core::files::Integrity;
use cairn_games::Hold;
use cairn_gossip::{Directive, Rollout, Time};
use cairn_merkle::Digest;
use cairn_types::duration::format_exact;
use cairn_types::text::name_list;

use super::assessment::{
    Health, Stage, assess, at_stage, canaries_count, failing, fails_by_silence, is_mostly_deferred,
};
use super::clock::{Restart, StepClock, deadline};
use super::confirmation::Challenge;
use super::edits::EditGate;
use super::evidence::{BREACH, Evidence};
use super::game_gates::is_few;
use super::metric_gates::GateState;
use super::roster::{Roster, View};
use super::verdict::{Ending, Outcome, Verdict, Wait};

/// One running rollout, as of the last observation.
#[derive(Debug)]
pub(super) struct RolloutState {
    pub(super) roster: Roster,
    pub(super) step: StepClock,
    /// The combined verdict of the gates.
    pub(super) verdict: Verdict,
    /// Whether the step has all the evidence that precedes its confirmation.
    pub(super) is_ready: bool,
    /// The step's evaluations up to the plan's minimum, if it has one.
    pub(super) evaluations: Option<u64>,
    /// This node's own challenge while it leads, and otherwise a copy of the leader's.
    pub(super) challenge: Option<Challenge>,
    /// This node's measurements, by the metric gate's name.
    pub(super) gates: BTreeMap<String, GateState>,
    /// The reasons for which metric gates hold the step, according to the leader.
    pub(super) gate_holds: Vec<String>,
    edits: EditGate,
}

/// The inputs that the gates share.
#[derive(Clone, Copy)]
struct Inputs<'a> {
    directive: &'a Directive,
    rollout: &'a Rollout,
    view: &'a View<'a>,
    /// The health of the canaries.
    health: Health,
}

impl Inputs<'_> {
    fn is_paused(&self) -> bool {
        self.rollout.paused || self.directive.freeze
    }
}

impl RolloutState {
    pub(super) fn new(roster: Roster, now: Time) -> RolloutState {
        RolloutState {
            roster,
            step: StepClock::new(0, now),
            verdict: Verdict::hold(Wait::Health, ""),
            is_ready: false,
            evaluations: None,
            challenge: None,
            gates: BTreeMap::new(),
            gate_holds: Vec::new(),
            edits: EditGate::default(),
        }
    }

    pub(super) fn nonce(&self) -> Option<u64> {
        self.challenge.as_ref().map(|challenge| challenge.nonce)
    }

    /// Updates the roster and the clock, and judges the step.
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
        }
        let restart = self.roster.update((directive, rollout), &mut self.step, stored, view);
        let (health, reason) = match self.roster.evidence.failures.get(&BREACH) {
            Some((gate, reason)) => {
                failing(format!("gate {gate} is breached: {reason}"), directive.freeze)
            }
            None => assess(rollout, directive.freeze, &self.roster.nodes),
        };
        let inputs = Inputs { directive, rollout, view, health };
        self.advance_clock(inputs, restart);

        // Routine remarks would distract from a problem with the canaries.
        let is_healthy = health == Health::Healthy;
        let canaries = self.canary_gate(inputs, reason);
        let bake = self.bake_gate(rollout).explained_if(is_healthy);
        let traffic = self.traffic_gate(inputs).explained_if(is_healthy);
        let coverage = self.game_coverage(rollout, traffic.passes()).explained_if(is_healthy);
        let edits = self.edits.judge(&self.roster.nodes, view.now);
        let evidence = Verdict::combine(&[edits, bake, traffic, self.game_gate(rollout)]);
        self.is_ready = evidence.passes();

        // The confirmation follows the evidence, and the remaining gates depend on its challenge.
        let confirmation = self.confirmation_gate(inputs).explained_if(is_healthy);
        let metrics = self.metric_gate(inputs, is_healthy && confirmation.passes());
        let servers = self.server_gate(inputs);
        let all = Verdict::combine(&[servers, canaries, evidence, confirmation, coverage, metrics]);
        self.verdict = self.enforce_deadline(inputs, all);
    }

    fn advance_clock(&mut self, inputs: Inputs<'_>, restart: Option<Restart>) {
        let Inputs { rollout, view, health, .. } = inputs;
        let View { defects, now, .. } = *view;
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
        if let Some(cause) = restart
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

    /// Judges the canaries' stages and the recorded failures. Spares the quarantine the first time that a version
    /// fails only by silence.
    fn canary_gate(&mut self, inputs: Inputs<'_>, reason: String) -> Verdict {
        let Roster { evidence, nodes, first_generation, .. } = &mut self.roster;
        let is_by_silence =
            !evidence.failures.contains_key(&BREACH) && fails_by_silence(inputs.rollout, nodes);
        let is_repeated = evidence.record_withdrawal(*first_generation, is_by_silence);
        match inputs.health {
            Health::Healthy => Verdict::pass(reason),
            Health::Waiting => Verdict::hold(Wait::Health, reason),
            Health::Failing if !is_by_silence => Verdict::fail(Ending::Quarantine, reason),
            Health::Failing if !is_repeated => Verdict::fail(Ending::Withdraw, reason),
            Health::Failing => Verdict::fail(
                Ending::Quarantine,
                reason + "; canaries were lost in an earlier attempt too",
            ),
        }
    }

    fn bake_gate(&self, rollout: &Rollout) -> Verdict {
        let reason = match &self.step.restart_cause {
            Some(cause) => format!("the bake time restarted after {cause}"),
            None => String::new(),
        };
        if self.step.is_baked(rollout) {
            Verdict::pass(reason)
        } else {
            Verdict::hold(Wait::Evidence, reason)
        }
    }

    /// Compares the canaries' evaluations with the plan's minimum. Bake time runs meanwhile.
    fn traffic_gate(&mut self, inputs: Inputs<'_>) -> Verdict {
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
        let min = rollout.limits.evaluations_min.map_or(0, u64::from);
        if seen >= min || view.defects.pass_without_traffic.is_on() {
            return Verdict::pass("");
        }
        Verdict::hold(Wait::Evidence, format!("waiting for traffic: {seen} of {min} evaluations"))
    }

    /// Holds the step until enough games have run. A game that fails makes its canary fail.
    fn game_gate(&self, rollout: &Rollout) -> Verdict {
        let games = &self.roster.games;
        let summary = Verdict::pass(games.runs.summary.clone().unwrap_or_default());
        let Some(wait) = games.wait(self.step.waited >= deadline(rollout)) else { return summary };
        let is_news = self.step.is_baked(rollout) || games.runs.wait.is_some();
        Verdict::combine(&[summary, Verdict::hold(Wait::Evidence, wait).explained_if(is_news)])
    }

    /// Always passes, with a remark if no game is judged.
    fn game_coverage(&self, rollout: &Rollout, has_traffic: bool) -> Verdict {
        if rollout.limits.ignores_games {
            return Verdict::pass("game gates are off");
        }
        Verdict::pass("no game was observed")
            .explained_if(has_traffic && !self.roster.evidence.is_adopted())
    }

    /// Issues or follows the challenge of a step that is ready, and checks the answers.
    fn confirmation_gate(&mut self, inputs: Inputs<'_>) -> Verdict {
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
        let mut verdict = match &mut self.challenge {
            Some(challenge) => challenge.judge(nodes, view.confirmation_delay, view.now),
            None => Verdict::hold(Wait::Evidence, ""),
        };
        if self.is_ready && view.defects.silence_passes.is_on() {
            verdict.outcome = Outcome::Pass;
        }
        verdict
    }

    /// Holds the step while a metric gate has no result, and after the bake time until all have passed. A breach
    /// is a recorded failure.
    fn metric_gate(&mut self, inputs: Inputs<'_>, is_confirmed: bool) -> Verdict {
        let Inputs { directive, rollout, view, health } = inputs;
        let names = &rollout.limits.metric_gates;
        self.gate_holds = if names.is_empty() || health == Health::Failing {
            Vec::new()
        } else if view.is_leader {
            let challenge = self.nonce();
            let hold = |name: &String| {
                let reason = if view.metric_gates.contains_key(name) {
                    self.gates.entry(name.clone()).or_default().hold_reason(challenge)?
                } else {
                    format!("the leader {} does not define it", view.own.name)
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
            return Verdict::hold(Wait::Health, self.gate_holds.join("; "));
        }
        let passed: Vec<_> = names.iter().map(|name| format!("gate {name} passed")).collect();
        Verdict::pass(passed.join("; ")).explained_if(view.is_leader && is_confirmed)
    }

    /// Holds the step while servers are down, and tells the clock. Of the canaries that have passed, a few may have
    /// servers that are restarting.
    fn server_gate(&mut self, inputs: Inputs<'_>) -> Verdict {
        let nodes = &self.roster.nodes;
        let all = nodes.iter().filter_map(|canary| Some((canary, canary.hold.as_ref()?)));
        let down = all.clone().filter(|(_, (hold, _))| hold.is_down()).count();
        let are_few_down = is_few(down as u64, canaries_count(nodes) as u64);
        let holding = all.filter(|(canary, (hold, _))| {
            self.challenge.as_ref().is_none_or(|challenge| challenge.awaits(&canary.node))
                || (hold.is_down() && !are_few_down)
        });
        let worst = holding.clone().map(|(_, hold)| hold).min();
        let awaits_evidence =
            self.roster.games.wait(false).is_some() || self.edits.worst() == Integrity::Repaired;
        self.step.is_baking_again =
            worst.map_or(awaits_evidence, |(hold, _)| *hold == Hold::Baking);
        let went_down = inputs.health != Health::Failing
            && worst.is_some_and(|(hold, _)| hold.is_down() && *hold != Hold::Inherited);
        self.step.held_since = went_down.then(|| self.step.held_since.unwrap_or(inputs.view.now));

        let Some(worst @ (hold, description)) = worst else { return Verdict::pass("") };
        let names: Vec<_> =
            holding.filter(|(_, other)| *other == worst).map(|(canary, _)| &canary.name).collect();
        let reason = format!("{}: {description}", name_list(&names));
        // A server that is up only delays the confirmation of its own canary.
        if hold.is_down() { Verdict::hold(Wait::Health, reason) } else { Verdict::pass(reason) }
    }

    /// Fails a step that is held beyond its deadline, if the plan asks for that.
    fn enforce_deadline(&self, inputs: Inputs<'_>, verdict: Verdict) -> Verdict {
        let Inputs { rollout, view, .. } = inputs;
        let is_stuck = matches!(verdict.outcome, Outcome::Hold(_))
            && !inputs.is_paused()
            && self.step.is_stalled(rollout, Duration::ZERO)
            // At the deadline, silent canaries count as failed in the next observation.
            && at_stage(&self.roster.nodes, &Stage::Silent).next().is_none();
        if !(is_stuck && view.is_leader && rollout.limits.rolls_back_on_stall) {
            return verdict;
        }
        // A server that happens to be restarting is not the cause of a stall.
        let is_down =
            self.step.held_since.is_some_and(|at| view.now.since(at) >= deadline(rollout) / 2);
        let ending = if is_down { Ending::Quarantine } else { Ending::Withdraw };
        let waited = format_exact(deadline(rollout));
        Verdict::fail(ending, format!("the step stalled for {waited}: {}", verdict.reason))
    }
}

/// Returns a value that no earlier challenge had.
fn nonce(directive: &Directive, view: &View<'_>) -> u64 {
    let unique = (view.boot, directive.generation, view.now.since(Time::ZERO));
    let digest = Digest::of(&postcard::to_extend(&unique, Vec::new()).unwrap_or_default());
    u64::from_le_bytes(std::array::from_fn(|index| digest.0[index]))
}
