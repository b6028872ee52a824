//! Collects the evidence of one rollout from the reports, and determines the stage of each node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_games::{
    Adoption, GameState, Hold, RequestGate, RequestLimits, RequestReport, Tally, UptimeGate,
};
use cairn_gossip::rollout::{FULL_SHARE, Slowdown};
use cairn_gossip::status::Down;
use cairn_gossip::{ChannelRecord, Directive, NodeId, Rollout, Time};
use cairn_types::error_rate::ErrorRates;
use cairn_types::status::{Rejection, is_transient};

use super::clock::{Restart, Setback, StepClock};
use super::evidence::{BREACH, BootStats, Evidence};
use super::failure::Failure;
use super::games::{GameAssessment, GameFacts, Witness};
use super::participant::{Participant, Stage, at_stage, is_served, tolerates_silence};
use super::restarts::{Exposure, Restarts};
use super::shared_hangs::mark_shared_hangs;
use super::silence::{self, Silence};
use super::view::{BootId, View};
use crate::defects::Defects;
use crate::fleet::Member;
use crate::fleet::members::disk_cause;
use crate::report::{Participation, Report};
use crate::rollout::Identity;
use crate::timing::BASELINE_WAIT;

/// The code of a failure by the rate of evaluation errors.
pub(crate) const ERROR_GATE: &str = "gate.refused";

/// The nodes of one rollout.
#[derive(Debug)]
pub(crate) struct Roster {
    /// The earliest generation known to belong to the rollout. Older reports are ignored.
    pub(crate) first_generation: u64,
    pub(crate) evidence: Evidence,
    /// Whether this node leads, and has merged the stored evidence since it was elected.
    pub(crate) is_restored: bool,
    /// The nodes that reported their own failure, and whether the node or a watcher still reports it.
    pub(crate) self_reported: BTreeMap<NodeId, bool>,
    restarts: Restarts,
    pub(crate) silence: Silence,
    pub(crate) games: GameFacts,
    pub(crate) requests: RequestGate,
    pub(crate) uptime: UptimeGate,
    pub(crate) nodes: Vec<Participant>,
    /// Whether some canary has had an incident.
    pub(crate) has_incident: bool,
    /// Whether a host on the baseline has gone down, or has lost a server that is not back.
    pub(crate) has_baseline_loss: bool,
    has_lost_baseline_host: bool,
}

impl Roster {
    pub(crate) fn new(identity: Identity, record: &ChannelRecord) -> Roster {
        let chain = record.chain.iter().map_while(|signed| Directive::decode(&signed.body).ok());
        let generations =
            chain.take_while(|one| crate::rollout::identity(one) == Some(identity)).map(|one| {
                let plan = one.plan.as_ref().and_then(|plan| Directive::peek(&plan.body));
                plan.map_or(one.generation, |(_, generation)| generation)
            });
        Roster {
            first_generation: generations.min().unwrap_or_default(),
            evidence: Evidence::new(identity),
            is_restored: false,
            self_reported: BTreeMap::new(),
            restarts: Restarts::default(),
            silence: Silence::default(),
            games: GameFacts::default(),
            requests: RequestGate::default(),
            uptime: UptimeGate::default(),
            nodes: Vec::new(),
            has_incident: false,
            has_baseline_loss: false,
            has_lost_baseline_host: false,
        }
    }

    /// Begins an observation, and merges any `stored` evidence.
    pub(crate) fn restore(&mut self, generation: u64, stored: Option<Evidence>, view: &View<'_>) {
        self.evidence.generation = generation;
        self.is_restored = view.is_leader && (self.is_restored || stored.is_some());
        if let Some(stored) = stored.filter(|_| !view.defects.evidence_forgotten.is_on()) {
            self.evidence.inherit_withdrawn(&stored);
            if stored.identity == self.evidence.identity
                && stored.generation >= self.first_generation
            {
                self.silence.restore(&stored.silent, view.now);
                self.evidence.merge(stored);
            }
        }
        if view.defects.forget_failures.is_on() {
            self.evidence.failures.clear();
        }
    }

    /// Records the current reports, and derives each node's record. Returns what that costs the step in bake time.
    pub(crate) fn update(
        &mut self,
        directive: &Directive,
        rollout: &Rollout,
        step: &StepClock,
        view: &View<'_>,
    ) -> Setback {
        self.record_failures(directive, view);
        let silence = self.record_losses(directive, rollout, step, view);
        let crashed = self.record_boots(directive, view);
        let witnesses = self.witnesses(directive, view);
        let departed = self.record_games(&witnesses, directive, rollout, view);
        self.record_baseline_losses(&witnesses);

        let mut assessment = match rollout.limits.ignores_games {
            true => GameAssessment { is_normal: true, ..GameAssessment::default() },
            false => self.games.assess(&witnesses, view.now),
        };
        let mut failures = std::mem::take(&mut assessment.failures);
        failures.extend(self.error_failures(directive, rollout, step, view));
        failures.extend(self.request_failures(directive, rollout, view));
        // Another node may know too little of the baseline, so only the leader's comparisons are final.
        for (node, failure) in failures.iter().filter(|_| self.is_restored) {
            self.evidence.record_failure(*node, failure.clone());
        }
        failures.extend(self.evidence.failures.clone());
        failures.remove(&BREACH);
        self.nodes = self.participants(directive, rollout, step, &failures, view);
        if tolerates_silence(rollout, &self.nodes) {
            for canary in self.nodes.iter_mut().filter(|canary| canary.stage == Stage::Silent) {
                canary.stage = Stage::Lost(self.silence.tolerate(&canary.node, view.now));
            }
        }
        if view.defects.deferred_is_evidence.is_on() {
            let deferred = self.nodes.iter_mut().filter(|one| one.stage.deferral().is_some());
            deferred.for_each(|one| one.stage = Stage::Active);
        }
        if !rollout.limits.ignores_games {
            self.apply_assessment(&assessment, &witnesses, view.defects);
            self.record_uptimes(directive, view);
            mark_untested_programs(&mut self.nodes, &witnesses);
            mark_shared_hangs(&mut self.nodes, &directive.channel, view);
        }
        let name = |node: Option<NodeId>| {
            let node = node.filter(|node| !failures.contains_key(node))?;
            Some(self.evidence.boots_of(node).next_back()?.name.clone())
        };
        let ended = departed.filter(|_| !assessment.is_normal);
        let ended = ended.or(silence.excused).map(Restart::Server);
        Setback {
            restart: name(crashed).map(Restart::Agent).or(ended),
            has_new_silence: silence.has_new_silence && !is_served(&self.nodes),
        }
    }

    /// Records the first breach of a metric gate. This node relays it even if it stops being a watcher.
    pub(crate) fn record_breach(&mut self, gate: &str, reason: String) {
        self.evidence.record_failure(BREACH, Failure::fault(gate, reason));
        self.self_reported.insert(BREACH, false);
    }

    /// Returns a canary whose agent has just restarted after a crash.
    fn record_boots(&mut self, directive: &Directive, view: &View<'_>) -> Option<NodeId> {
        let mut crashed = None;
        for (id, report) in view.reports() {
            let Some(part) = self.canary(directive, report) else { continue };
            self.has_incident |= part.has_incident();
            let is_restart = !self.evidence.boots.contains_key(&id)
                && self.evidence.boots_of(id.0).next().is_some();
            if is_restart && report.follows_crash && part.added_by == part.step {
                crashed = Some(id.0);
            }
            self.evidence.record(id, BootStats::of(report, part));
        }
        self.evidence.trim(|node| *node == view.boot.0 || view.fleet.contains(node));
        crashed
    }

    fn witnesses<'a>(&self, directive: &Directive, view: &'a View<'_>) -> Vec<Witness<'a>> {
        let generations = self.first_generation..=directive.generation;
        let witness = |(id, report): (BootId, &'a Report)| {
            let part = report.rollout(&directive.channel)?;
            generations.contains(&part.generation).then(|| Witness {
                id,
                name: &report.name,
                measured: &part.measured,
                servers: &part.servers,
                lengths: part.lengths,
                is_canary: part.included,
                is_live: !report.is_leaving && !view.fleet.is_down(&id.0),
                is_leaving: report.is_leaving,
            })
        };
        view.reports().filter_map(witness).collect()
    }

    fn record_baseline_losses(&mut self, witnesses: &[Witness<'_>]) {
        let is_down = |witness: &Witness<'_>| !witness.is_live && !witness.is_leaving;
        self.has_lost_baseline_host |=
            witnesses.iter().filter(|witness| !witness.is_canary).any(is_down);
        let mut programs = witnesses.iter().flat_map(|witness| witness.servers.programs.values());
        self.has_baseline_loss =
            self.has_lost_baseline_host || programs.any(|presence| presence.has_new_baseline_loss);
    }

    /// Records the games on both versions. Returns a canary that has just left with a server that had not baked.
    fn record_games(
        &mut self,
        witnesses: &[Witness<'_>],
        directive: &Directive,
        rollout: &Rollout,
        view: &View<'_>,
    ) -> Option<String> {
        let (channel, version) = (&directive.channel, rollout.baseline.digest);
        let healths = || {
            view.reports().filter_map(|((node, _), report)| {
                Some((node, report.games.iter().find(|one| one.channel == *channel)?))
            })
        };
        // A few broken hosts are not what is normal. If most are broken, it is an outage.
        let mut broken: BTreeSet<NodeId> =
            healths().filter(|one| one.1.problem.is_some()).map(|one| one.0).collect();
        if broken.len() * 2
            >= witnesses.iter().filter(|one| one.is_live && one.servers.count > 0).count()
        {
            broken.clear();
        }
        let usable = healths().filter(|one| !broken.contains(&one.0));
        let history = view.fleet.departed(channel, version)
            + usable.map(|one| one.1.history.of(version)).sum();
        let errors = ErrorRates::pooled(witnesses.iter().map(|one| &one.measured.baseline_errors));
        let is_ignored = view.defects.baseline_ignored.is_on();
        if !is_ignored {
            self.evidence.record_baseline(history, errors.sample());
        }
        if rollout.limits.ignores_games {
            return None;
        }
        let total: Tally = self.evidence.passing().map(|(_, stats)| stats.games).sum();
        let is_usable = |node: &NodeId| !is_ignored && !broken.contains(node);
        let bake = Duration::from_millis(rollout.bake_ms.into());
        self.games.runs = view.runs.get(channel).cloned().unwrap_or_default();
        self.games.record(witnesses, self.evidence.baseline, total, is_usable, bake, view.now)
    }

    fn record_uptimes(&mut self, directive: &Directive, view: &View<'_>) {
        let at = |stage| {
            let reports = at_stage(&self.nodes, stage).filter_map(|one| view.report(&one.node));
            reports.filter_map(|report| Some(&report.rollout(&directive.channel)?.uptimes))
        };
        let is_complete = at_stage(&self.nodes, &Stage::Unreported).next().is_none();
        self.uptime.observe(
            at(&Stage::Active),
            at(&Stage::Baseline),
            is_complete,
            &self.games.runs.short_lived,
        );
    }

    /// Records the requests, and returns the canaries that fail by them. Only controllers get the counts in time.
    fn request_failures(
        &mut self,
        directive: &Directive,
        rollout: &Rollout,
        view: &View<'_>,
    ) -> Vec<(NodeId, Failure)> {
        let generations = self.first_generation..=directive.generation;
        let reports = view.reports().filter_map(|(boot, report)| {
            let part = report.rollout(&directive.channel)?;
            generations.contains(&part.generation).then(|| RequestReport {
                boot,
                name: &report.name,
                is_live: !report.is_leaving && !view.fleet.is_down(&boot.0),
                is_canary: part.included,
                is_new: part.added_by == Some(rollout.step),
                sum: part.requests,
                programs: &part.services,
            })
        });
        let limits = RequestLimits {
            allowed: f64::from(rollout.gates.error_rate_max) / f64::from(FULL_SHARE),
            bake: Duration::from_millis(rollout.bake_ms.into()),
            slowdown: rollout.limits.slowdown_max.map(Slowdown::factor),
        };
        let evidence = &self.evidence;
        self.requests.observe(
            reports,
            |node| evidence.failures.contains_key(node),
            limits,
            view.now,
        );
        let failures = self.requests.failures(view.now).filter(|_| view.is_leader);
        let name = |node| evidence.boots_of(node).next_back().map(|boot| boot.name.clone());
        failures
            .map(|(node, reason)| (node, Failure::fault(name(node).unwrap_or_default(), reason)))
            .collect()
    }

    /// Returns the canaries without a baseline of their own whose error rate exceeds the fleet's.
    fn error_failures(
        &self,
        directive: &Directive,
        rollout: &Rollout,
        step: &StepClock,
        view: &View<'_>,
    ) -> Vec<(NodeId, Failure)> {
        // The reports with the baseline's errors may be slower than a canary's. The step waits for them in any case.
        let is_unreported = |one: &Member| {
            one.report.as_deref().is_none_or(|report| stage(directive, report) == Stage::Unreported)
        };
        let is_early = view.now.since(step.started_at) < BASELINE_WAIT;
        if is_early && view.fleet.serving(&directive.channel).any(is_unreported) {
            return Vec::new();
        }
        let baseline = ErrorRates::pooled([&self.evidence.baseline_errors]);
        let allowed = f64::from(rollout.gates.error_rate_max) / f64::from(FULL_SHARE);
        let failures = view.reports().filter_map(|((node, _), report)| {
            let (sample, reason) = self.canary(directive, report)?.measured.errors.as_ref()?;
            ErrorRates::pooled([sample]).regression(&baseline, allowed)?;
            Some((node, Failure::fault(&report.name, format!("{reason} ({ERROR_GATE})"))))
        });
        failures.collect()
    }

    fn apply_assessment(
        &mut self,
        assessment: &GameAssessment,
        witnesses: &[Witness<'_>],
        defects: Defects,
    ) {
        let witnesses: BTreeMap<_, _> = witnesses.iter().map(|one| (one.id.0, one)).collect();
        let is_adopted = self.evidence.is_adopted();
        for one in &mut self.nodes {
            let Some(Witness { servers, measured, .. }) = witnesses.get(&one.node) else {
                continue;
            };
            let is_lost = self.evidence.has_lost_servers(one.node);
            let is_paused = measured.canary.game_ms > 0 && !assessment.drained.contains(&one.node);
            one.has_servers = servers.is_up || servers.count > 0 || is_paused || is_lost;
            // A rerun draws other canaries, and must not pass on those while the earlier ones lack servers.
            if one.stage == Stage::Baseline {
                one.hold = assessment.hold(servers).filter(|(hold, _)| *hold == Hold::Inherited);
            }
            // Another instance or match on a deferred canary may have started the version, and hung.
            if one.stage != Stage::Active && one.stage.deferral().is_none() {
                continue;
            }
            let lost = || (Hold::Dead, "no game has reported since the agent restarted".to_owned());
            one.hold =
                assessment.hold(servers).or(is_lost.then(lost)).filter(|(hold, _)| match hold {
                    Hold::Baking => !defects.bake_not_restarted.is_on(),
                    _ => !defects.silence_passes.is_on(),
                });
            one.has_broken_server = assessment.has_broken_server(servers);
            one.lacks_evidence = match measured.adoption {
                Adoption::Pending if !is_adopted => Some("no game has loaded the version"),
                _ if servers.is_up || !assessment.is_observed => None,
                _ if servers.count > 0 => Some("no server of a canary is up on the version"),
                _ => Some("no canary has a server"),
            };
            one.confirmed.take_if(|_| measured.state == GameState::Silent);
        }
    }

    /// Returns every node that may take part in the rollout.
    fn participants(
        &self,
        directive: &Directive,
        rollout: &Rollout,
        step: &StepClock,
        failures: &BTreeMap<NodeId, Failure>,
        view: &View<'_>,
    ) -> Vec<Participant> {
        let View { own, fleet, now, .. } = *view;
        let participant = |node, name, report: Option<&Report>, stage| Participant {
            node,
            name,
            has_games: report.is_none_or(|report| !report.no_games),
            confirmed: report
                .and_then(|report| report.rollout(&directive.channel))
                .map(|part| part.measured.confirmed.clone()),
            hold: None,
            has_broken_server: false,
            shares_hang: false,
            lacks_evidence: None,
            has_servers: false,
            integrity: report
                .and_then(|report| report.rollout(&directive.channel))
                .map(|part| part.integrity)
                .unwrap_or_default(),
            is_new: report
                .and_then(|report| report.rollout(&directive.channel))
                .is_some_and(|part| part.added_by == Some(step.index)),
            has_joined: fleet.get(&node).is_some_and(|one| one.known_since > step.started_at),
            stage,
        };
        let live = |node, name, report: Option<&Report>| {
            participant(
                node,
                name,
                report,
                report.map_or(Stage::Unreported, |report| stage(directive, report)),
            )
        };
        let own =
            own.channel(&directive.channel).map(|_| live(view.boot.0, own.name.clone(), Some(own)));
        let others = fleet
            .serving(&directive.channel)
            .map(|member| live(member.node, member.name(), member.report.as_deref()));
        let is_stalled = step.is_stalled(rollout, Duration::ZERO);
        let silent = self.silence.silent().map(|(node, canary)| {
            let stage =
                self.silence.overdue(&node, is_stalled, now).map_or(Stage::Silent, Stage::Lost);
            participant(node, canary.name.clone(), None, stage)
        });
        let failed = failures.iter().map(|(node, Failure { name, cause })| {
            participant(*node, name.clone(), None, Stage::Failed(cause.clone()))
        });
        let rest = own
            .into_iter()
            .chain(others)
            .filter(|one| !self.evidence.silent.contains_key(&one.node))
            .chain(silent);
        failed.chain(rest.filter(|one| !failures.contains_key(&one.node))).collect()
    }

    /// Returns a node's part in this rollout, if it was a canary when it last reported.
    fn canary<'a>(&self, directive: &Directive, report: &'a Report) -> Option<&'a Participation> {
        let generations = self.first_generation..=directive.generation;
        report
            .rollout(&directive.channel)
            .filter(|part| part.included && generations.contains(&part.generation))
    }

    fn failure<'a>(&self, directive: &Directive, report: &'a Report) -> Option<&'a Rejection> {
        let part = self.canary(directive, report)?;
        let served = report
            .channel(&directive.channel)
            .filter(|served| served.generation == part.generation);
        let rejected = served.and_then(|served| served.rejected.as_ref());
        part.failed.as_ref().or(rejected.filter(|rejected| !is_transient(&rejected.code)))
    }

    /// Adds the failures in the current reports.
    fn record_failures(&mut self, directive: &Directive, view: &View<'_>) {
        self.self_reported.values_mut().for_each(|is_reported| *is_reported = false);
        let reports = view.fleet.all().filter_map(|member| {
            Some((member.node, member.report.as_deref()?, member.live.is_some()))
        });
        for (node, report, is_live) in reports.chain([(view.boot.0, view.own, true)]) {
            if let Some(Rejection { code, reason }) = self.failure(directive, report) {
                let failure = Failure::reported(&report.name, format!("{reason} ({code})"));
                self.evidence.record_failure(node, failure);
                *self.self_reported.entry(node).or_default() |= is_live;
            }
            let is_watcher = is_live && report.reachability.is_some_and(|reach| reach.reaches);
            for one in &report.relayed {
                if (&one.channel, one.salt) == (&directive.channel, self.evidence.identity.2)
                    && (self.first_generation..=directive.generation).contains(&one.generation)
                {
                    self.evidence
                        .record_failure(one.node, Failure::reported(&one.name, &one.reason));
                    self.self_reported
                        .entry(one.node)
                        .and_modify(|is_reported| *is_reported |= is_watcher);
                }
            }
        }
    }

    /// Records losses and crashes now, because a member's state stops showing them once it restarts or expires.
    fn record_losses(
        &mut self,
        directive: &Directive,
        rollout: &Rollout,
        step: &StepClock,
        view: &View<'_>,
    ) -> silence::Outcome {
        let View { fleet, now, .. } = *view;
        let down = fleet
            .all()
            .filter(|member| self.exposure(directive, step, member, now) == Exposure::Down);
        let down: Vec<_> = down
            .filter_map(|member| {
                Some((member, member.report.as_ref()?.rollout(&directive.channel)?))
            })
            .collect();
        let state = silence::Step {
            index: step.index,
            canaries_count: step.canaries_peak,
            is_stalled: step.is_stalled(rollout, Duration::ZERO),
        };
        let mut outcome = self.silence.observe(down.into_iter(), state, view);
        let mut failures = std::mem::take(&mut outcome.failures);
        for member in fleet.all().filter(|member| member.report.is_some()) {
            let exposure = self.exposure(directive, step, member, now);
            let crash = self.restarts.observe(member.node, member.boot_after_crash(), exposure);
            failures.extend(crash.map(|loss| (member.node, Failure::loss(member.name(), loss))));
        }
        self.restarts.retain(|node| fleet.contains(node));
        for (node, failure) in failures {
            self.evidence.record_failure(node, failure);
        }
        self.evidence.silent =
            self.silence.silent().map(|(node, canary)| (node, canary.clone())).collect();
        outcome
    }

    /// Returns whether a member's crash counts against the version. It counts only during the step that added
    /// the node, because hosts come and go during a long rollout.
    fn exposure(
        &self,
        directive: &Directive,
        step: &StepClock,
        member: &Member,
        now: Time,
    ) -> Exposure {
        let report = member.report.as_deref().filter(|report| !report.is_leaving);
        let Some(part) = report.and_then(|report| self.canary(directive, report)) else {
            return Exposure::Exempt;
        };
        let added_by = part.added_by.unwrap_or(0);
        let is_own_step = added_by == step.index;
        // Failure detection takes some seconds, in which the next step may have begun.
        let was_noticed_late = |down: Down| {
            part.step == Some(added_by) && down.downtime(now) <= now.since(step.started_at)
        };
        match member.down {
            _ if self.silence.is_left_out(&member.node) => Exposure::Exempt,
            None if is_own_step => Exposure::Live,
            // Ignore second-hand reports about nodes that were never members here.
            Some(down) if down.was_member() && (is_own_step || was_noticed_late(down)) => {
                Exposure::Down
            }
            _ => Exposure::Exempt,
        }
    }
}

/// Marks each canary with a disk fault that runs a program which no active canary tests, and a later step would reach.
fn mark_untested_programs(nodes: &mut [Participant], witnesses: &[Witness<'_>]) {
    if nodes.iter().all(|node| node.stage.disk_fault().is_none()) {
        return;
    }
    let programs: BTreeMap<_, _> =
        witnesses.iter().map(|one| (one.id.0, &one.servers.programs)).collect();
    let of = |node: &Participant| programs.get(&node.node).into_iter().flat_map(|all| all.keys());
    let [tested, later] = [Stage::Active, Stage::Baseline]
        .map(|stage| BTreeSet::from_iter(at_stage(nodes, &stage).flat_map(of)));
    for node in nodes.iter_mut().filter(|node| node.stage.disk_fault().is_some()) {
        let is_untested = of(node).any(|name| later.contains(name) && !tested.contains(name));
        node.lacks_evidence = is_untested.then_some("a program runs on no active canary");
    }
}

/// Returns the stage of a live node that has not failed.
fn stage(directive: &Directive, report: &Report) -> Stage {
    let part =
        report.rollout(&directive.channel).filter(|part| part.generation == directive.generation);
    let (Some(part), Some(served)) = (part, report.channel(&directive.channel)) else {
        return Stage::Unreported;
    };
    let active = (served.active_generation, served.active_digest);
    let is_pinned = directive.rollout.as_ref().is_some_and(|one| !one.limits.ignores_games)
        && report.deviations.iter().any(|one| one.is_pinned_canary && one.channel == part.channel);
    let unwritten = served.rejected.as_ref().filter(|fault| fault.is_unwritten());
    match part.included {
        false => Stage::Baseline,
        true if report.is_too_old() => Stage::TooOld,
        true if let Some(fault) = unwritten => Stage::Unwritable(fault.reason.clone()),
        true if part.servers.is_partly_reloaded => Stage::Active,
        true if served.rejected.as_ref().is_some_and(Rejection::is_pending) => Stage::Pending,
        true if active != (directive.generation, Some(directive.target.digest)) => {
            match report.disk_full {
                true => Stage::Unwritable(disk_cause(report.disk_hung).to_owned()),
                false => Stage::Activating,
            }
        }
        true if is_pinned => Stage::Pinned,
        true => Stage::Active,
    }
}

#[cfg(test)]
mod tests {
    use cairn_games::Servers;
    use cairn_types::status::DISK_CODE;

    use super::*;
    use crate::command::{ROLLOUT, fixture::History};
    use crate::report::{ChannelReport, LEVEL};

    #[test]
    fn a_full_disk_is_not_tolerated_if_it_hides_a_program_that_later_hosts_run() {
        use crate::rollout::facts::participant::{fixture, tolerates_disk_faults};
        let mut rollout = fixture::rollout(cairn_gossip::Step::BasisPoints(100));
        rollout.gates.failing_max = 1;
        let stages = [Stage::Unwritable("full".into()), Stage::Active, Stage::Baseline];
        for (programs, is_tolerated) in [
            (["zone", "zone", "zone"], true),
            (["zone", "lobby", "zone"], false),
            (["zone", "lobby", "lobby"], true),
        ] {
            let (mut nodes, measured) = (fixture::nodes(&stages), Default::default());
            let servers = programs.map(|program| Servers {
                programs: [(program.into(), Default::default())].into(),
                ..Servers::default()
            });
            let witnesses =
                Vec::from_iter(nodes.iter().zip(&servers).map(|(node, servers)| Witness {
                    id: (node.node, 1),
                    name: "",
                    measured: &measured,
                    servers,
                    lengths: Default::default(),
                    is_canary: node.stage != Stage::Baseline,
                    is_live: true,
                    is_leaving: false,
                }));
            mark_untested_programs(&mut nodes, &witnesses);
            assert_eq!(tolerates_disk_faults(&rollout, &nodes), is_tolerated, "{programs:?}");
        }
    }

    #[test]
    fn canary_that_is_too_old_or_has_unwritten_files_is_not_active() {
        let mut history = History::released(1);
        history.stage(2, ROLLOUT);
        let directive = Directive::decode(&history.record.unwrap().newest().unwrap().body).unwrap();
        let stage_with = |code: Option<&str>, is_partly_reloaded, level| {
            let (channel, generation) = (directive.channel.clone(), directive.generation);
            let served = ChannelReport {
                channel: channel.clone(),
                generation,
                active_generation: generation,
                active_digest: Some(directive.target.digest),
                rejected: code.map(|code| Rejection { code: code.into(), reason: "full".into() }),
            };
            let part = Participation {
                requests: Default::default(),
                uptimes: Default::default(),
                services: Default::default(),
                channel,
                generation,
                included: true,
                failed: None,
                added_by: Some(0),
                step: Some(0),
                evaluations: 0,
                measured: Default::default(),
                lengths: Default::default(),
                integrity: Default::default(),
                servers: Servers { is_partly_reloaded, ..Servers::default() },
            };
            let (channels, rollouts) = (vec![served], vec![part]);
            stage(&directive, &Report { channels, rollouts, level, ..Report::default() })
        };
        for is_partly_reloaded in [false, true] {
            assert_eq!(stage_with(None, is_partly_reloaded, LEVEL), Stage::Active);
            assert_eq!(stage_with(None, is_partly_reloaded, 9), Stage::Active, "release 0.11");
            assert_eq!(stage_with(None, is_partly_reloaded, 8), Stage::TooOld);
            assert_eq!(
                stage_with(Some(DISK_CODE), is_partly_reloaded, LEVEL),
                Stage::Unwritable("full".into())
            );
        }
    }
}
