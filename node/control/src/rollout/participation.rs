//! This node's own part in rollouts.
//!
//! A canary evaluates the gates for which it knows its own baseline, and reports measurements for the others. It
//! reports its participation before it activates, so it counts even if the new version crashes it at once.

use std::collections::BTreeMap;

use cairn_core::{Agent, StageFault};
use cairn_gossip::{Directive, Rollout, Time};
use cairn_types::status::{RELOAD_PENDING_CODE, Rejection};

use super::{Identity, identity};
use crate::fleet::Fleet;
use crate::games::{Adoption, GameState, Measurements, Observation, Tally};
use crate::host::Host;
use crate::report::{LEVEL_GAMES, Participation, report_interval};

pub(super) const ERROR_GATE: &str = "gate.refused";
/// A canary with fewer evaluations on the baseline is compared with the other nodes instead.
const OWN_BASELINE_MIN: u64 = 1_000;

pub(crate) struct GateContext<'a> {
    pub(crate) core: &'a Agent,
    pub(crate) host: &'a dyn Host,
    pub(crate) fleet: &'a Fleet,
    pub(crate) is_leaving: bool,
    pub(crate) now: Time,
}

/// This node's state in one rollout.
#[derive(Debug, Default)]
struct LocalState {
    /// The first failure. It is kept for the rest of the rollout: the metrics behind it restart with every
    /// generation, and the leader may not have seen it yet.
    failure: Option<Rejection>,
    /// The current step, and the host's count of evaluations when it began.
    step: Option<(u8, u64)>,
    canary: Tally,
    baseline: Tally,
    /// The current challenges, and when each was first seen.
    challenges: BTreeMap<u64, Time>,
    reported: Measurements,
    reported_evaluations: u32,
    refreshed_at: Option<Time>,
}

/// Checks this node's gates.
#[derive(Debug, Default)]
pub(crate) struct Gatekeeper(BTreeMap<String, (Identity, LocalState)>);

impl Gatekeeper {
    /// Returns this node's participation in a channel's rollout. `own_challenge` is set only on the leader.
    pub(crate) fn check(
        &mut self,
        context: &GateContext<'_>,
        channel: &str,
        games: &Observation,
        own_challenge: Option<u64>,
    ) -> Option<Participation> {
        let GateContext { core, host, fleet, now, is_leaving } = *context;
        let earlier = self.0.remove(channel);
        let directive = core.replica().directive(channel)?;
        let (rollout, identity) = (directive.rollout.as_ref()?, identity(directive)?);
        let mut part = earlier.filter(|one| one.0 == identity).map(|one| one.1).unwrap_or_default();
        let added_by = rollout.added_by(&core.selector());
        let is_canary = added_by.is_some()
            && host.serving(channel).is_some_and(|one| one.digest == directive.target.digest);

        let challenges = fleet.challenges(channel).chain(own_challenge).filter(|_| is_canary);
        let is_final = part.confirm(challenges, rollout, games, now) || is_leaving;
        let is_due = is_final
            || part.refreshed_at.is_none_or(|at| now.since(at) >= report_interval(core.replica()));
        // Read before the gates, so that they cover every evaluation that is reported.
        let total = if is_canary { host.evaluations(channel) } else { 0 };
        if is_pending(host, directive) {
            part.skip_evaluations(total);
        }
        part.count_evaluations(rollout, total, is_due);
        part.count_games(directive, games, is_due, is_final);
        if is_due {
            part.refreshed_at = Some(now);
            let sample = host.error_rates(channel).of(rollout.baseline.digest);
            if sample.attempts() > part.reported.baseline_errors.attempts().saturating_mul(2) {
                part.reported.baseline_errors = sample;
            }
        }
        if is_canary && part.failure.is_none() {
            part.failure = failed_reload(host, channel)
                .or_else(|| part.failed_gate(context, channel, rollout, is_due));
        }
        let participation = Participation {
            channel: channel.to_owned(),
            generation: directive.generation,
            included: added_by.is_some(),
            failed: part.failure.clone(),
            added_by,
            step: Some(rollout.step),
            evaluations: part.reported_evaluations,
            measured: part.reported.clone(),
        };
        self.0.insert(channel.to_owned(), (identity, part));
        Some(participation)
    }
}

impl LocalState {
    /// Confirms each challenge once the games have made progress after it. Returns whether one is newly confirmed.
    fn confirm(
        &mut self,
        challenges: impl Iterator<Item = u64>,
        rollout: &Rollout,
        games: &Observation,
        now: Time,
    ) -> bool {
        let first_seen = |nonce| (nonce, self.challenges.get(&nonce).copied().unwrap_or(now));
        self.challenges = challenges.map(first_seen).collect();
        let (earlier, mut is_new) = (std::mem::take(&mut self.reported.confirmed), false);
        for (nonce, seen) in &self.challenges {
            let is_known = earlier.contains(nonce);
            if is_known || rollout.limits.ignores_games || games.has_progressed(now.since(*seen)) {
                self.reported.confirmed.push(*nonce);
                is_new |= !is_known;
            }
        }
        is_new
    }

    /// Excludes the evaluations since the last report from the step's count.
    fn skip_evaluations(&mut self, total: u64) {
        if let Some((_, before)) = &mut self.step {
            *before = total.saturating_sub(self.reported_evaluations.into());
        }
    }

    fn count_evaluations(&mut self, rollout: &Rollout, total: u64, is_due: bool) {
        if self.step.take_if(|(step, _)| *step != rollout.step).is_some() {
            self.reported_evaluations = 0;
        }
        let (_, before) = *self.step.get_or_insert((rollout.step, total));
        let required = rollout.limits.evaluations_min.unwrap_or(0);
        let seen = total.saturating_sub(before).min(required.into()) as u32;
        if seen == required || is_due {
            self.reported_evaluations = seen;
        }
    }

    fn count_games(
        &mut self,
        directive: &Directive,
        games: &Observation,
        is_due: bool,
        is_final: bool,
    ) {
        let (reported, baseline) =
            (&mut self.reported, directive.rollout.as_ref().map(|one| one.baseline.digest));
        let mut is_urgent = is_final;
        if games.version == Some(directive.target.digest) {
            self.canary = self.canary + games.delta;
            if games.delta.exits > 0 && reported.probe_error.is_none() {
                reported.probe_error.clone_from(&games.liveness.probe_error);
            }
            is_urgent |= self.canary.has_incidents_since(reported.canary);
            let state = match games.state {
                // The game stopped on a good version, possibly permanently.
                GameState::Missing if self.canary.exits == 0 && !games.is_recovering => {
                    GameState::Absent
                }
                state => state,
            };
            is_urgent |= std::mem::replace(&mut reported.state, state) != state;
            reported.adoption = reported.adoption.merge(Adoption::of(&games.liveness));
        } else if games.version == baseline && !games.is_recovering {
            self.baseline = self.baseline + games.delta;
        }
        // Report the first baseline incident as fast as a canary's: it may show that the new version is not
        // at fault.
        let none = Tally::default();
        is_urgent |=
            self.baseline.has_incidents_since(none) && !reported.baseline.has_incidents_since(none);
        let is_outdated = self.canary.needs_report(reported.canary, true)
            || self.baseline.needs_report(reported.baseline, true);
        if is_urgent || (is_due && is_outdated) {
            (reported.canary, reported.baseline) = (self.canary, self.baseline);
        }
    }

    /// Returns the first gate that fails. Errors are left to the leader if this node has no baseline, unless
    /// the leader may run an earlier release, which would ignore them.
    fn failed_gate(
        &mut self,
        context: &GateContext<'_>,
        channel: &str,
        rollout: &Rollout,
        is_due: bool,
    ) -> Option<Rejection> {
        let reported = self.reported.errors.take().filter(|_| !is_due);
        let failed = context.host.failed_gate(channel, rollout)?;
        let mut controllers = context.fleet.priority_reports().filter(|one| one.0.is_controller());
        if failed.code != ERROR_GATE || controllers.any(|(_, report)| report.level < LEVEL_GAMES) {
            return Some(failed);
        }
        let counts = context.host.error_rates(channel);
        let own = counts.of(rollout.baseline.digest);
        if own.attempts() >= OWN_BASELINE_MIN || counts.current.attempts() == 0 {
            return Some(failed);
        }
        self.reported.errors = reported.or(Some((counts.current, failed.reason)));
        None
    }
}

fn is_pending(host: &dyn Host, directive: &Directive) -> bool {
    host.files(&directive.channel).is_some_and(|files| {
        files.report(directive.generation).1.is_some_and(|fault| fault.code == RELOAD_PENDING_CODE)
    })
}

/// Returns the reload failure, if any. It counts as a failed gate, even if a later reload succeeds.
fn failed_reload(host: &dyn Host, channel: &str) -> Option<Rejection> {
    let StageFault { code, detail } = host.files(channel)?.failure()?.clone();
    Some(Rejection { code, reason: detail })
}
