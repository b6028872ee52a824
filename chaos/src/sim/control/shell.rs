//! The agent's event loop around [`Control`](cairn_control::Control).

use std::sync::Arc;
use std::time::Duration;

use cairn_control::fleet::election::Candidacy;
use cairn_control::host::disk::Pace;
use cairn_control::records::authority;
use cairn_control::records::kill::{Kill, Record, Register};
use cairn_control::rollout::{Action, Agenda};
use cairn_control::{Effect, PortCheck, PortState};
use cairn_core::Output;
use cairn_gossip::{ChannelRecord, Input, Notice};
use cairn_merkle::Digest;

use super::archive::Pass;
use super::cluster::{Cluster, ProcessEvent};
use super::keys::{Holder, Key, KeyList};
use super::process::Node;
use super::watch::Watch;
use super::{Bug, CHANNELS};
use crate::sim::node::index_of;
use crate::sim::tap::Tapped;
use crate::sim::trust::sign_epoch;
use crate::timeline::{Purpose, Writer};

/// The period of `Control::decide`.
const TICK: Duration = Duration::from_millis(200);
/// Time for a new watch to connect or fail.
const CONNECT: Duration = Duration::from_millis(30);

impl Cluster {
    /// Handles an event of a node's core or network.
    pub(super) fn handle_tapped(&mut self, slot: usize, tapped: Tapped) {
        let Some(process) = self.processes[slot].as_mut() else { return };
        match tapped {
            Tapped::Link(peer) => process.barrier.reset(&peer),
            Tapped::Heartbeat(peer) => {
                process
                    .barrier
                    .mark_synced(peer)
                    .into_iter()
                    .for_each(|held| self.world.handle(slot, held));
            }
            Tapped::Frame => {}
            Tapped::Output(output) => self.output(slot, *output),
        }
        self.arm_poll(slot);
    }

    fn output(&mut self, slot: usize, output: Output) {
        use cairn_gossip::Output::{BundleStored, ChannelChanged, NoticeApplied, NoticeRevoked};
        match output {
            Output::Stage { channel, generation, digest } => {
                return self.stage(slot, channel, generation, digest);
            }
            Output::Activate { channel, record } => self.activate(slot, channel, record),
            Output::Rejected { channel, digest, .. } => self.on_rejected(slot, &channel, digest),
            Output::Gossip(ChannelChanged { channel, record, .. }) => {
                self.record_changed(slot, &channel, record)
            }
            Output::Gossip(BundleStored { .. }) => return self.schedule_pass(slot, Pass::Content),
            Output::Gossip(NoticeApplied(notice)) => self.notice_applied(slot, &notice),
            Output::Gossip(NoticeRevoked(notice)) => self.notice_revoked(slot, &notice),
            _ => return,
        }
        self.report(slot);
    }

    fn record_changed(&mut self, slot: usize, channel: &str, record: ChannelRecord) {
        if let Some(machine) = &mut self.machines[slot] {
            for signed in record.chain {
                machine.add_to_history(signed, true);
            }
        }
        self.refresh_record(slot, channel);
        self.write_back(slot, channel);
        self.channel_changed(slot, channel);
    }

    fn notice_applied(&mut self, slot: usize, notice: &Notice) {
        self.schedule_pass(slot, Pass::Records);
        let Some(Node { process, now, .. }) = self.node(slot) else { return };
        if let Some(list) = KeyList::of(notice) {
            self.apply_keys(slot, list);
        } else if notice.kind == Notice::KILL
            && let Ok(register) = authority::kill(&*process.verifier.list(), notice)
        {
            process.control.kills_mut().insert(register, now);
            self.refresh_kills(slot);
        }
    }

    fn notice_revoked(&mut self, slot: usize, notice: &Notice) {
        let (Some(node), Ok(register)) = (self.node(slot), Register::decode(notice)) else {
            return;
        };
        node.process.control.kills_mut().remove(&register, node.now);
        self.refresh_kills(slot);
        // An expiry signed by a revoked `controller.key` stays in effect.
        if register.latest().kill.ends.is_some() {
            self.sign_expiry(slot, register.latest().kill.clone());
        }
    }

    /// Applies, saves and gossips a key list if it is newer than the node's. Returns whether it was.
    pub(super) fn apply_keys(&mut self, slot: usize, list: KeyList) -> bool {
        let (Some(process), Some(machine)) = (&self.processes[slot], &mut self.machines[slot])
        else {
            return false;
        };
        let is_newer = list.place() > machine.keys.place();
        let (winner, loser) =
            if is_newer { (&list, &machine.keys) } else { (&machine.keys, &list) };
        let has_changed = machine.lost_revocations.observe(&winner.grants(), &loser.grants());
        if !is_newer {
            if has_changed {
                self.refresh_keys(slot);
                self.report(slot);
            }
            return false;
        }
        process.verifier.replace(list.clone());
        self.world.handle_gossip(slot, Input::Notice(list.notice()));
        machine.keys = list;
        self.world.handle_gossip(slot, Input::KeysChanged);
        self.refresh_keys(slot);
        self.recheck_watched(slot);
        self.report(slot);
        true
    }

    /// Updates the state that depends on the key list or on `controller.key`.
    pub(super) fn refresh_keys(&mut self, slot: usize) {
        let (key, is_unchecked) =
            (self.controller_key(slot), self.has(Bug::RevokedKeyCountsAsUsable));
        let (Some(process), Some(machine)) = (self.processes[slot].as_mut(), &self.machines[slot])
        else {
            return;
        };
        let list = process.verifier.list();
        process.host.reinstated_keys = machine.lost_revocations.reinstated(&list.grants());
        let is_valid = key == Some(list.key(Holder::Controller));
        process.host.has_controller_key = is_valid || (is_unchecked && key.is_some());
        process.host.keys = list.clone();
        let truth = Arc::make_mut(&mut process.truth);
        (truth.key_serial, truth.has_controller_key) = (list.serial, is_valid);
        let line =
            format!("{} has key list {}, controller.key: {is_valid}", truth.name, list.serial);
        self.log(line);
        CHANNELS.into_iter().for_each(|channel| self.refresh_record(slot, channel));
    }

    fn controller_key(&self, slot: usize) -> Option<Key> {
        self.machines[slot].as_ref()?.controller_key
    }

    pub(super) fn report(&mut self, slot: usize) {
        let Some(Node { process, core, now }) = self.node(slot) else { return };
        let effects = process.control.report(core, &process.host, now);
        self.perform(slot, effects);
    }

    /// Schedules a poll, unless an early enough one is scheduled.
    pub(super) fn arm_poll(&mut self, slot: usize) {
        let Some(Node { process, core, now }) = self.node(slot) else { return };
        let due = process.control.next_poll(core).max(now);
        if process.poll_at.is_none_or(|armed| due < armed) {
            process.poll_at = Some(due);
            self.schedule_on(due.since(now), slot, ProcessEvent::Poll);
        }
    }

    pub(super) fn poll(&mut self, slot: usize) {
        let Some(Node { process, core, now }) = self.node(slot) else { return };
        if process.poll_at.take_if(|armed| *armed <= now).is_some() {
            let effects = process.control.poll(core, &process.host, now);
            self.perform(slot, effects);
        }
    }

    /// Serves the watch, releases overdue activations, and proposes the controller's decisions.
    pub(super) fn tick(&mut self, slot: usize) {
        self.schedule_on(TICK, slot, ProcessEvent::Tick);
        self.watch(slot);
        let (key, replaces) = (self.controller_key(slot), !self.has(Bug::CanaryNotReplaced));
        let skips_frozen = self.has(Bug::FreezeKeepsCanary);
        let Some(Node { process, core, now }) = self.node(slot) else { return };
        let overdue = process.barrier.expire(now);
        let Agenda { mut decisions, to_load, to_store, to_measure, .. } =
            process.control.agenda(core, &process.host, now);
        decisions.retain(|decision| {
            (replaces || decision.action != Action::ReplaceCanary)
                && !(skips_frozen
                    && decision.action == Action::RollBack
                    && decision.directive.freeze)
                && process.truth.disk == Pace::Working
                && process.proposing.insert(decision.directive.channel.clone())
        });
        let writer = (Writer::Controller(process.id()), Purpose::Other);
        overdue.into_iter().for_each(|overdue| self.world.handle(slot, overdue));
        to_measure.into_iter().for_each(|query| self.measure(slot, query));
        self.sync_evidence(slot, to_load, to_store);
        for decision in decisions {
            match key.map(|key| key.sign_directive(&decision.directive)) {
                Some(Ok(signed)) => {
                    self.propose(slot, writer, Some(decision.action), signed, decision.expected);
                }
                other => {
                    self.world.violate("C3", format!("a decision cannot be signed: {other:?}"))
                }
            }
        }
    }

    /// A machine whose agent is down refuses connections. One that is lost, powered off or partitioned does not answer.
    fn port_state(&self, slot: usize, check: &PortCheck) -> PortState {
        let (to, network) = (index_of(&check.addr), &self.world.network);
        let answers = network.is_dialable(slot, to)
            && !network.is_separated(slot, to)
            && self.machines.get(to).is_some_and(Option::is_some)
            && self.absent != Some(to);
        match self.processes.get(to) {
            _ if !answers => PortState::Unknown,
            Some(Some(_)) => PortState::Open,
            _ => PortState::Refused,
        }
    }

    pub(super) fn check_identity(&mut self, slot: usize, check: &PortCheck) {
        if self.port_state(slot, check) == PortState::Open
            && let Some(Node { process, now, .. }) = self.node(slot)
        {
            process.control.record_identity(check, now);
        }
    }

    pub(super) fn check_port(&mut self, slot: usize, check: &PortCheck) {
        let state = self.port_state(slot, check);
        if let Some(Node { process, now, .. }) = self.node(slot) {
            process.control.record_port(check, state, now);
        }
    }

    pub(super) fn perform(&mut self, slot: usize, effects: Vec<Effect>) {
        for effect in effects {
            let Some(process) = self.processes[slot].as_mut() else { return };
            match effect {
                Effect::Gossip(input) => self.world.handle_gossip(slot, input),
                Effect::Watch(watches) => {
                    process.watch = watches.then(Watch::default);
                    self.etcd.resign(process.id());
                    self.schedule_on(CONNECT, slot, ProcessEvent::Watch);
                }
                Effect::Candidacy(candidacy) => {
                    let is_candidate = candidacy == Candidacy::Candidate;
                    process.watch.iter_mut().for_each(|watch| watch.set_candidate(is_candidate));
                    if !is_candidate {
                        self.etcd.resign(process.id());
                        self.leader_changed(slot);
                    }
                }
                Effect::FallBack(channel) => {
                    self.world.handle(slot, cairn_core::Input::Unavailable { channel });
                }
                Effect::Countersign(record) => self.countersign(slot, &record),
                Effect::Restore(digest) => {
                    let delay = self.millis(2, 60);
                    self.schedule_on(delay, slot, ProcessEvent::Restore(digest));
                }
                Effect::SaveCensus(census) => {
                    self.machines[slot]
                        .iter_mut()
                        .for_each(|one| one.host_list = Some(census.clone()));
                }
                Effect::CheckIdentity(check) => {
                    self.schedule_on(CONNECT, slot, ProcessEvent::CheckIdentity(check))
                }
                Effect::CheckPort(check) => {
                    self.schedule_on(CONNECT, slot, ProcessEvent::CheckPort(check))
                }
                Effect::SaveRuns(runs) => {
                    self.machines[slot].iter_mut().for_each(|machine| machine.runs = runs.clone());
                }
                Effect::SaveFloor(floor) => {
                    self.machines[slot].iter_mut().for_each(|one| one.floor = Some(floor));
                }
                Effect::CreateFleetId => self.create_fleet_id(),
                Effect::SignEpoch(epoch) => {
                    self.world.handle_gossip(slot, Input::Notice(sign_epoch(epoch)))
                }
                Effect::KillLapsed(_) => self.refresh_kills(slot),
                Effect::SignKill(expiry) => self.sign_expiry(slot, expiry),
            }
        }
    }

    /// Replaces the signatures of a revoked `controller.key` in a record that the node has applied.
    fn countersign(&mut self, slot: usize, record: &ChannelRecord) {
        let key = self.controller_key(slot).filter(|_| !self.has(Bug::NoCountersignature));
        let (Some(key), Some(process)) = (key, &self.processes[slot]) else { return };
        let sign = |body| key.sign_directive_body(body);
        if let Some(record) = authority::countersign(&*process.verifier.list(), record, sign) {
            self.observer.coverage.count("countersigned");
            self.world.handle_gossip(slot, Input::Propose { record, trace: None });
        }
    }

    fn sign_expiry(&mut self, slot: usize, kill: Kill) {
        let (Some(key), Some(process), Ok(body)) =
            (self.controller_key(slot), &self.processes[slot], kill.encode())
        else {
            return;
        };
        let ended = kill.ends.clone().map(|body| Notice { kind: Notice::KILL, body });
        let ended = ended.and_then(|notice| Register::decode(&notice).ok());
        let predecessor = ended.map(|one| Digest::of(&one.latest().signed.body));
        let record = Record { kill, signed: key.sign(body) };
        // The key, or the kill that it ends, may have been revoked.
        if authority::kill(&*process.verifier.list(), &record.notice()).is_ok() {
            self.observer.coverage.count("kill expired");
            self.submit_kill(slot, &record, predecessor);
        }
    }

    /// Passes a kill record, with its causal predecessors, to a node's core.
    pub(super) fn submit_kill(
        &mut self,
        slot: usize,
        record: &Record,
        predecessors: impl IntoIterator<Item = Digest>,
    ) {
        self.observer.record_kill(self.world.now, record, predecessors);
        self.world.handle_gossip(slot, Input::Notice(record.notice()));
    }
}
