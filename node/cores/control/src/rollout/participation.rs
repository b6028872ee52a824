//! This node's own part in rollouts.
//!
//! A canary evaluates the gates for which it knows its own baseline, and reports measurements for the others. It
//! reports its participation before it activates, so it counts even if the new version crashes it at once.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_core::files::Integrity;
use cairn_core::{Agent, StageFault};
use cairn_games::{Lengths, Measurements, Observation, Servers, Tally, Uptimes};
use cairn_gossip::{Directive, Rollout, Time};
use cairn_types::status::{RELOAD_PENDING_CODE, Rejection};

use super::facts::roster::ERROR_GATE;
use super::own_requests::OwnRequests;
use super::{Identity, identity};
use crate::fleet::Fleet;
use crate::host::Host;
use crate::report::{Participation, report_interval};
use crate::timing::PROGRESS_EXPECTED;

/// A canary with fewer evaluations on the baseline is compared with the other nodes instead. A guess: a sample of
/// this size resolves an error rate of 0.1%.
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
    /// When this process first saw that the edited files were repaired.
    repaired_at: Option<Time>,
    /// The current challenges, and when each was first seen.
    challenges: BTreeMap<u64, Time>,
    reported: Measurements,
    reported_servers: Servers,
    reported_lengths: Lengths,
    reported_uptimes: Uptimes,
    reported_evaluations: u32,
    requests: OwnRequests,
    refreshed_at: Option<Time>,
}

/// Checks this node's gates.
#[derive(Debug, Default)]
pub(crate) struct Gatekeeper(BTreeMap<String, (Identity, LocalState)>);

impl Gatekeeper {
    /// Returns whether this node is about to confirm a challenge.
    pub(crate) fn is_confirming(&self, now: Time) -> bool {
        self.0.values().any(|(_, part)| {
            part.challenges.iter().any(|(nonce, seen)| {
                now.since(*seen) < PROGRESS_EXPECTED && !part.reported.confirmed.contains(nonce)
            })
        })
    }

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
        let version = host.serving(channel).map(|one| one.digest);
        let is_canary = added_by.is_some() && version == Some(directive.target.digest);

        let may_confirm = is_canary && (part.failure.is_some() || !host.is_gate_pending(channel));
        let challenges = fleet.challenges(channel).chain(own_challenge).filter(|_| may_confirm);
        let is_final = part.confirm(challenges, rollout, games, now) || is_leaving;
        let is_due = is_final
            || part.refreshed_at.is_none_or(|at| now.since(at) >= report_interval(core.replica()));
        // Read before the gates, so that they cover every evaluation that is reported.
        let total = if is_canary { host.evaluations(channel) } else { 0 };
        let reloaded = reloaded_while_pending(host, directive);
        if reloaded == Some(0) {
            part.skip_evaluations(total);
        }
        part.count_evaluations(rollout, total, is_due);
        let is_on_target = version == Some(directive.target.digest);
        let servers = Servers { is_partly_reloaded: reloaded > Some(0), ..games.servers.clone() };
        if is_on_target || version == Some(rollout.baseline.digest) {
            part.count_games(is_on_target, games, servers, is_due, is_final);
            part.count_uptimes(games, rollout, is_due);
        }
        if is_due {
            part.refreshed_at = Some(now);
            part.requests.refresh(host, directive, rollout, is_on_target);
            let sample = host.error_rates(channel).of(rollout.baseline.digest);
            // Reporting only at each doubling makes a stable node report less and less often.
            if sample.attempts() > part.reported.baseline_errors.attempts().saturating_mul(2) {
                part.reported.baseline_errors = sample;
            }
        }
        if is_canary && part.failure.is_none() {
            part.failure = failed_reload(host, channel)
                .or_else(|| part.failed_gate(context, channel, rollout, is_due));
        }
        let integrity =
            if is_canary { host.integrity(channel, rollout) } else { Integrity::Intact };
        let participation = Participation {
            channel: channel.to_owned(),
            generation: directive.generation,
            included: added_by.is_some(),
            failed: part.failure.clone(),
            added_by,
            step: Some(rollout.step),
            evaluations: part.reported_evaluations,
            measured: part.reported.clone(),
            servers: part.reported_servers.clone(),
            lengths: part.reported_lengths,
            requests: part.requests.sum,
            services: part.requests.programs.clone(),
            uptimes: part.reported_uptimes.clone(),
            integrity: part.bake_repair(integrity, rollout, now),
        };
        self.0.insert(channel.to_owned(), (identity, part));
        Some(participation)
    }
}

impl LocalState {
    /// Returns the integrity to report: repaired files count as intact after one bake time.
    fn bake_repair(&mut self, integrity: Integrity, rollout: &Rollout, now: Time) -> Integrity {
        let bake = Duration::from_millis(rollout.bake_ms.into());
        self.repaired_at =
            (integrity == Integrity::Repaired).then(|| self.repaired_at.unwrap_or(now));
        let has_baked = self.repaired_at.is_some_and(|at| now.since(at) >= bake);
        if has_baked { Integrity::Intact } else { integrity }
    }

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
            let has_progressed = games.quiet_for.is_some_and(|quiet| quiet <= now.since(*seen));
            if is_known || rollout.limits.ignores_games || has_progressed {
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

    /// Adds an observation. Counts are rate-limited; what may hold or fail a step is reported at once.
    fn count_games(
        &mut self,
        is_on_target: bool,
        games: &Observation,
        servers: Servers,
        is_due: bool,
        is_final: bool,
    ) {
        let (reported, known) = (&mut self.reported, &self.reported_servers);
        let mut is_urgent = is_final;
        if is_on_target {
            self.canary = self.canary + games.delta;
            is_urgent |= self.canary.has_other_incidents(reported.canary)
                || servers
                    != Servers {
                        count: servers.count,
                        programs: servers.programs.clone(),
                        ..known.clone()
                    }
                || (servers.count == 0) != (known.count == 0)
                || (reported.probe_error.is_none() && games.probe_error.is_some());
            reported.probe_error = reported.probe_error.take().or(games.probe_error.clone());
            (reported.state, reported.adoption) =
                (servers.state(), reported.adoption.merge(games.adoption));
        } else {
            self.baseline = self.baseline + games.delta;
            // The first incident on the baseline may show that the new version is not at fault.
            let none = Tally::default();
            is_urgent |= self.baseline.has_other_incidents(none)
                && !reported.baseline.has_other_incidents(none);
        }
        let is_outdated = self.canary.needs_report(reported.canary, true)
            || self.baseline.needs_report(reported.baseline, true);
        if is_urgent || (is_due && is_outdated) {
            (reported.canary, reported.baseline) = (self.canary, self.baseline);
        }
        let (new, old) = (games.lengths.longest_ms, self.reported_lengths.longest_ms);
        // The steps are guesses. A sixteenth is less than the tenth by which a full match may fall short.
        let has_grown = new >= old + (old / 16).max(1_000);
        if is_urgent || (is_due && (is_outdated || has_grown)) {
            self.reported_lengths = games.lengths;
        }
        if is_urgent || is_due {
            self.reported_servers = servers;
        }
    }

    /// A step may be waiting for a program's first baked server, so that is reported at once.
    fn count_uptimes(&mut self, games: &Observation, rollout: &Rollout, is_due: bool) {
        let uptimes = Uptimes::of(&games.uptimes, Duration::from_millis(rollout.bake_ms.into()));
        if is_due || !uptimes.baked().eq(self.reported_uptimes.baked()) {
            self.reported_uptimes = uptimes;
        }
    }

    /// Returns the first gate that fails. Errors are left to the leader if this node has no baseline.
    fn failed_gate(
        &mut self,
        context: &GateContext<'_>,
        channel: &str,
        rollout: &Rollout,
        is_due: bool,
    ) -> Option<Rejection> {
        let reported = self.reported.errors.take().filter(|_| !is_due);
        let failed = context.host.failed_gate(channel, rollout)?;
        if failed.code != ERROR_GATE {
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

/// Returns the number of instances that have reloaded the target, if another one has postponed that.
fn reloaded_while_pending(host: &dyn Host, directive: &Directive) -> Option<usize> {
    let files = host.files(&directive.channel)?;
    files.report(directive.generation).1.filter(|fault| fault.code == RELOAD_PENDING_CODE)?;
    let loaded = files.0.iter().filter_map(|one| one.report(directive.generation).0);
    Some(loaded.filter(|record| record.digest == directive.target.digest).count())
}

/// Returns the reload failure, if any. It counts as a failed gate, even if a later reload succeeds.
fn failed_reload(host: &dyn Host, channel: &str) -> Option<Rejection> {
    let StageFault { code, detail } = host.files(channel)?.failure()?.clone();
    Some(Rejection { code, reason: detail })
}
