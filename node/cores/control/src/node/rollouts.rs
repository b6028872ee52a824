//! A node's part in staged rollouts, as a canary and as the leader.

use std::time::Duration;

use cairn_core::Agent;
use cairn_games::{CanaryStep, Snapshot};
use cairn_gossip::Time;
use cairn_types::liveness::{Server, ServerState};

use super::scans::{self, Scan};
use super::{Control, NodeRole};
use crate::host::Host;
use crate::report::details::confirmation_delay;
use crate::report::{Participation, report_interval};
use crate::rollout::{
    Action, Agenda, Decision, Evidence, GateContext, Leader, Query, Reading, View,
};

impl Control {
    /// Observes this node's games, and checks its gates.
    pub(super) fn participate(
        &mut self,
        core: &Agent,
        host: &dyn Host,
        is_leaving: bool,
        now: Time,
    ) -> Vec<Participation> {
        let context = GateContext { core, host, fleet: &self.fleet, is_leaving, now };
        let mut parts = Vec::new();
        for channel in &self.profile.channels {
            let mut liveness = host.liveness(channel);
            if self.profile.defects.crashes_ignored.is_on() {
                let ended = liveness.servers.iter_mut().filter(|one| !one.is_running());
                ended.for_each(|one| one.state = ServerState::Closed);
            }
            let version = host.serving(channel).map(|serving| serving.digest);
            let is_quarantined = |digest| {
                let directive = core.replica().directive(channel).into_iter();
                directive.flat_map(|one| &one.quarantined).any(|one| one.version.digest == digest)
            };
            let monitor = self.monitors.entry(channel.clone()).or_default();
            let directive = core.replica().directive(channel);
            let rollout = directive
                .filter(|one| Some(one.target.digest) == version)
                .and_then(|one| one.rollout.as_ref());
            let step = rollout.map(|one| CanaryStep {
                index: one.step,
                bake: Duration::from_millis(one.bake_ms.into()),
            });
            if let Some(directive) = directive {
                monitor.follow(
                    directive.target.digest,
                    directive.rollout.as_ref().map(|rollout| rollout.salt),
                    now,
                );
            }
            let mut games = monitor.observe(&liveness, version, step, is_quarantined, now);
            if let Some(version) = version {
                let snapshot = Snapshot {
                    servers: &liveness.servers,
                    vacated: &games.vacated,
                    version,
                    bake: step.map(|step| step.bake),
                    is_quarantined: &is_quarantined,
                };
                self.runs.counters.entry(channel.clone()).or_default().observe(&snapshot, now);
            }
            // A game with `CAIRN_REPORT=off` is connected, and reports neither progress nor exits.
            games.servers.is_up |= step.is_some()
                && !liveness.servers.iter().any(Server::is_running)
                && host.usage(channel).is_some_and(|usage| !usage.games.is_empty());
            let challenge =
                self.rollouts.challenges().find(|one| one.0 == channel).map(|one| one.1);
            let part = self.gatekeeper.check(&context, channel, &games, challenge);
            if now >= self.games_due || is_leaving {
                monitor.refresh(part.is_some(), is_leaving);
            }
            parts.extend(part);
        }
        parts
    }

    /// Returns the evidence of the rollout on a channel, as of the last observation.
    pub fn evidence(&self, channel: &str) -> Option<Evidence> {
        self.rollouts.evidence(channel).cloned()
    }

    /// Merges stored evidence at the next observation. Evidence of another rollout is ignored.
    pub fn restore_evidence(&mut self, channel: &str, evidence: Evidence) {
        self.rollouts.restore(channel, evidence);
    }

    /// Completes a query of [`Agenda::to_measure`].
    pub fn record_reading(&mut self, query: &Query, reading: Reading) {
        if let Some(gate) = self.profile.metric_gates.get(&query.gate) {
            self.rollouts.record_reading(query, gate, reading);
        }
    }

    /// Returns whether [`Control::agenda`] needs to be polled. Otherwise it is empty until a record changes.
    pub fn has_agenda(&self, core: &Agent) -> bool {
        !self.rollouts.is_empty() || self.leader.has_work(core.replica())
    }

    /// Returns whether the leader has a challenge that its report lacks, so that [`Control::report`] is due.
    pub fn has_new_challenge(&self) -> bool {
        let is_reported = |nonce| self.own.leader.challenges.iter().any(|sent| sent.nonce == nonce);
        self.rollouts.challenges().any(|(_, nonce)| !is_reported(nonce))
    }

    /// Like [`Control::decide`], and also returns the evidence to load and store. Until its stored evidence
    /// is loaded, a rollout cannot advance, and rolls back only on a failure that needs no baseline.
    pub fn agenda(&mut self, core: &Agent, host: &dyn Host, now: Time) -> Agenda {
        if !self.has_agenda(core) {
            return Agenda::default();
        }
        let mut agenda = Agenda { decisions: self.decide(core, host, now), ..Agenda::default() };
        if !self.election.is_leader() || !host.facts().has_controller_key {
            return agenda;
        }
        agenda.next_in = self.rollouts.next_check(core.replica(), now);
        for channel in core.replica().channels() {
            let Some(evidence) = self.evidence(channel) else { continue };
            if let Some(directive) = core.replica().directive(channel) {
                let gates = &self.profile.metric_gates;
                agenda.to_measure.extend(self.rollouts.start_queries(directive, gates, now));
            }
            if self.rollouts.is_restored(channel) {
                agenda.to_store.push((channel.to_owned(), evidence));
                continue;
            }
            agenda.decisions.retain(|decision| match decision.action {
                _ if decision.directive.channel != channel => true,
                Action::Advance | Action::Complete => false,
                Action::RollBack => evidence.has_harm(),
                _ => true,
            });
            agenda.to_load.push((channel.to_owned(), evidence));
        }
        agenda
    }

    /// Returns the directives that this node should sign with `controller.key` and propose now.
    pub fn decide(&mut self, core: &Agent, host: &dyn Host, now: Time) -> Vec<Decision> {
        let (facts, leads) = (host.facts(), self.election.is_leader());
        if !facts.has_controller_key {
            return Vec::new();
        }
        let mut decisions = self.leader.reapply(core.replica(), leads, now);
        if leads {
            self.observe(core, now);
            let may_widen = !self.profile.defects.wait_forever.is_on();
            decisions.extend(Leader::lead(
                core.replica(),
                &self.rollouts,
                may_widen,
                facts.time_ms,
            ));
        }
        decisions
    }

    /// Like [`Control::observe`], but at the rate that [`scans`] allows. The fleet must be up to date.
    pub(super) fn observe_if_due(&mut self, core: &Agent, now: Time) {
        let replica = core.replica();
        let generations =
            replica.channels().map(|name| replica.generation(name)).fold(0, u64::wrapping_add);
        let scan = Scan { at: now, generations, failure_changes: self.fleet.failure_changes() };
        let period = scans::period(self.profile.role, replica.others_count());
        if self.own.has_failure() || scan.is_due(self.last_scan, period) {
            self.last_scan = scan;
            self.observe(core, now);
        }
    }

    /// Brings the fleet and the rollouts up to date with the replica.
    pub(super) fn observe(&mut self, core: &Agent, now: Time) {
        self.fleet.refresh(core.replica());
        self.observe_runs(core.replica(), now);
        let view = View {
            runs: &self.runs.verdicts,
            boot: (self.profile.node, core.replica().own().boot),
            own: &self.own,
            fleet: &self.fleet,
            ports: &self.ports,
            is_leader: self.election.is_leader(),
            metric_gates: &self.profile.metric_gates,
            defects: self.profile.defects,
            scan_period: scans::period(self.profile.role, core.replica().others_count()),
            confirmation_delay: match self.profile.role {
                NodeRole::Agent => confirmation_delay(report_interval(core.replica())),
                _ => Duration::ZERO,
            },
            since_start: self.startup.waited(now),
            is_discovering: self.is_discovering(now),
            now,
        };
        self.rollouts.observe(core.replica(), &view);
    }
}
