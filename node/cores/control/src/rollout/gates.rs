//! The gates of a step. Each judges the recorded facts, changes nothing, and returns a [`Verdict`].

use std::time::Duration;

use cairn_games::Hold;
use cairn_gossip::{Directive, Rollout, Time};
use cairn_types::duration::format_exact;
use cairn_types::text::name_list;

use super::assessment::{
    Health, Participant, Stage, at_stage, canaries_count, fails_by_absence, harm_without_survivor,
};
use super::clock::{StepClock, deadline};
use super::confirmation::Challenge;
use super::edits::EditGate;
use super::evidence::BREACH;
use super::game_gates::is_few;
use super::replacement::raised_share;
use super::roster::Roster;
use super::verdict::{Ending, Outcome, Verdict, Wait};
use super::view::View;

/// The circumstances of one observation.
#[derive(Clone, Copy)]
pub(super) struct Inputs<'a> {
    pub(super) directive: &'a Directive,
    pub(super) rollout: &'a Rollout,
    pub(super) view: &'a View<'a>,
    /// The health of the canaries, and its explanation.
    pub(super) health: Health,
    pub(super) reason: &'a str,
}

impl Inputs<'_> {
    pub(super) fn is_paused(&self) -> bool {
        self.rollout.paused || self.directive.freeze
    }
}

/// The facts that the gates judge.
pub(super) struct Gates<'a> {
    pub(super) inputs: Inputs<'a>,
    pub(super) roster: &'a Roster,
    pub(super) step: &'a StepClock,
    pub(super) evaluations: Option<u64>,
    pub(super) edits: &'a EditGate,
    pub(super) challenge: Option<&'a Challenge>,
    pub(super) gate_holds: &'a [String],
}

impl Gates<'_> {
    /// Returns the verdict of all gates.
    pub(super) fn verdict(&self) -> Verdict {
        let evidence = self.evidence();
        let confirmation = self.routine(self.confirmation_gate(evidence.passes()));
        let metrics =
            self.metric_gate(self.inputs.health == Health::Healthy && confirmation.passes());
        let all = Verdict::combine(&[
            self.server_gate(),
            self.canary_gate(),
            evidence,
            confirmation,
            self.routine(self.game_coverage()),
            metrics,
            Verdict::pass(self.roster.requests.summary().unwrap_or_default()),
            Verdict::pass(raised_share(self.inputs.rollout).unwrap_or_default()),
        ]);
        self.review_withdrawal(self.enforce_deadline(all))
    }

    /// Returns the verdict of the gates that precede the confirmation.
    pub(super) fn evidence(&self) -> Verdict {
        Verdict::combine(&[
            self.edits.verdict(),
            self.routine(self.bake_gate()),
            self.routine(self.uptime_gate()),
            self.routine(self.traffic_gate()),
            self.game_gate(),
        ])
    }

    /// Routine remarks would distract from a problem with the canaries.
    fn routine(&self, verdict: Verdict) -> Verdict {
        verdict.explained_if(self.inputs.health == Health::Healthy)
    }

    /// Returns whether hosts or servers that were lost in this attempt keep the step from passing.
    pub(super) fn has_losses(&self) -> bool {
        let Roster { evidence, nodes, .. } = self.roster;
        match self.inputs.health {
            Health::Failing => {
                !evidence.failures.contains_key(&BREACH)
                    && fails_by_absence(self.inputs.rollout, nodes)
            }
            _ => self.is_lasting(self.step.held_since) && !self.is_lasting(self.step.broken_since),
        }
    }

    /// A server that happens to be restarting is not the cause of a stall.
    fn is_lasting(&self, since: Option<Time>) -> bool {
        since.is_some_and(|at| self.inputs.view.now.since(at) >= deadline(self.inputs.rollout) / 2)
    }

    /// Judges the canaries' stages and the recorded failures.
    fn canary_gate(&self) -> Verdict {
        let Inputs { health, reason, .. } = self.inputs;
        match health {
            Health::Healthy => Verdict::pass(reason),
            Health::Waiting => Verdict::hold(Wait::Health, reason),
            Health::Failing if self.has_losses() => Verdict::fail(Ending::Withdraw, reason),
            Health::Failing => Verdict::fail(Ending::Quarantine, reason),
        }
    }

    /// Quarantines after all if the attempt has clearly more crashes or hangs than the baseline, or if it is the
    /// second that losses end, and the baseline's hosts had none.
    fn review_withdrawal(&self, verdict: Verdict) -> Verdict {
        if verdict.outcome != Outcome::Fail(Ending::Withdraw) {
            return verdict;
        }
        let Roster { evidence, games, first_generation, has_baseline_loss, .. } = self.roster;
        let is_repeated =
            self.has_losses() && evidence.was_withdrawn(*first_generation) && !has_baseline_loss;
        let excess = games.excess().or_else(|| harm_without_survivor(&self.roster.nodes));
        let (ending, remark) = match &excess {
            Some(counts) => (Ending::Quarantine, counts.as_str()),
            None if is_repeated => {
                (Ending::Quarantine, "hosts or servers were lost in an earlier attempt too")
            }
            None => {
                (Ending::Withdraw, "the result is inconclusive, so the rollout can be repeated")
            }
        };
        Verdict::fail(ending, format!("{}; {remark}", verdict.reason))
    }

    fn bake_gate(&self) -> Verdict {
        let reason = match &self.step.restart_cause {
            Some(cause) => format!("the bake time restarted after {cause}"),
            None => String::new(),
        };
        if self.step.is_baked(self.inputs.rollout) {
            Verdict::pass(reason)
        } else {
            Verdict::hold(Wait::Evidence, reason)
        }
    }

    /// Returns whether the bake time is over, but was spread over several long-lived servers.
    pub(super) fn awaits_uptime(&self) -> bool {
        self.step.is_baked(self.inputs.rollout) && self.roster.uptime.is_waiting()
    }

    fn uptime_gate(&self) -> Verdict {
        if self.awaits_uptime() {
            Verdict::hold(
                Wait::Evidence,
                "waiting for one server to stay up for the whole bake time",
            )
        } else {
            Verdict::pass("")
        }
    }

    /// Compares the canaries' evaluations with the plan's minimum. Bake time runs meanwhile.
    fn traffic_gate(&self) -> Verdict {
        let Inputs { rollout, view, .. } = self.inputs;
        let seen = self.evaluations.unwrap_or(0);
        let min = rollout.limits.evaluations_min.map_or(0, u64::from);
        if seen >= min || view.defects.pass_without_traffic.is_on() {
            return Verdict::pass("");
        }
        Verdict::hold(Wait::Evidence, format!("waiting for traffic: {seen} of {min} evaluations"))
    }

    /// Holds the step until enough games have run. A game that fails makes its canary fail.
    fn game_gate(&self) -> Verdict {
        let rollout = self.inputs.rollout;
        let games = &self.roster.games;
        let summary = Verdict::pass(games.runs.summary.clone().unwrap_or_default());
        let Some(wait) = games.wait(self.step.waited >= deadline(rollout)) else { return summary };
        let is_news = self.step.is_baked(rollout) || games.runs.wait.is_some();
        Verdict::combine(&[summary, Verdict::hold(Wait::Evidence, wait).explained_if(is_news)])
    }

    /// Always passes, with a remark if no game is judged.
    fn game_coverage(&self) -> Verdict {
        if self.inputs.rollout.limits.ignores_games {
            return Verdict::pass("game gates are off");
        }
        Verdict::pass("no game was observed")
            .explained_if(self.traffic_gate().passes() && !self.roster.evidence.is_adopted())
    }

    fn confirmation_gate(&self, is_ready: bool) -> Verdict {
        let view = self.inputs.view;
        let mut verdict = match self.challenge {
            Some(challenge) => {
                challenge.verdict(&self.roster.nodes, view.confirmation_delay, view.now)
            }
            None => Verdict::hold(Wait::Evidence, ""),
        };
        if is_ready && view.defects.silence_passes.is_on() {
            verdict.outcome = Outcome::Pass;
        }
        verdict
    }

    /// Holds the step while requests fail, while a metric gate has no result, and after the bake time until all have passed. A breach
    /// is a recorded failure.
    fn metric_gate(&self, is_confirmed: bool) -> Verdict {
        let Inputs { rollout, view, .. } = self.inputs;
        let names = &rollout.limits.metric_gates;
        if !self.gate_holds.is_empty() {
            return Verdict::hold(Wait::Health, self.gate_holds.join("; "));
        }
        let passed: Vec<_> = names.iter().map(|name| format!("gate {name} passed")).collect();
        Verdict::pass(passed.join("; ")).explained_if(view.is_leader && is_confirmed)
    }

    /// Returns the nodes whose servers hold the step. Of those that have passed, a few may have servers that are
    /// restarting.
    pub(super) fn server_holds(
        &self,
    ) -> impl Iterator<Item = (&Participant, &(Hold, String))> + Clone {
        let nodes = &self.roster.nodes;
        let all = nodes.iter().filter_map(|canary| Some((canary, canary.hold.as_ref()?)));
        let down = all.clone().filter(|(_, (hold, _))| hold.is_down()).count();
        let are_few_down = is_few(down as u64, canaries_count(nodes) as u64);
        all.filter(move |(canary, (hold, _))| {
            self.challenge.is_none_or(|challenge| challenge.awaits(&canary.node))
                || canary.stage == Stage::Baseline
                || (hold.is_down() && !are_few_down)
        })
    }

    /// Holds the step while servers are down.
    fn server_gate(&self) -> Verdict {
        let holding = self.server_holds();
        let worst = holding.clone().map(|(_, hold)| hold).min();
        let Some(worst @ (hold, description)) = worst else { return Verdict::pass("") };
        let names: Vec<_> =
            holding.filter(|(_, other)| *other == worst).map(|(canary, _)| &canary.name).collect();
        let reason = format!("{}: {description}", name_list(&names));
        // A server that is up only delays the confirmation of its own canary.
        if hold.is_down() { Verdict::hold(Wait::Health, reason) } else { Verdict::pass(reason) }
    }

    /// Fails a step that is held beyond its deadline, if the plan asks for that.
    fn enforce_deadline(&self, verdict: Verdict) -> Verdict {
        let Inputs { rollout, view, .. } = self.inputs;
        let is_stuck = matches!(verdict.outcome, Outcome::Hold(_))
            && !self.inputs.is_paused()
            && self.step.is_stalled(rollout, Duration::ZERO)
            // At the deadline, silent canaries count as failed in the next observation.
            && at_stage(&self.roster.nodes, &Stage::Silent).next().is_none();
        if !(is_stuck && view.is_leader && rollout.limits.rolls_back_on_stall) {
            return verdict;
        }
        let is_broken = self.is_lasting(self.step.broken_since);
        let ending = if is_broken { Ending::Quarantine } else { Ending::Withdraw };
        let waited = format_exact(deadline(rollout));
        Verdict::fail(ending, format!("the step stalled for {waited}: {}", verdict.reason))
    }
}
