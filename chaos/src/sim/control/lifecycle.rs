//! Provisioning, starting and stopping agents.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cairn_control::kill::Barrier;
use cairn_control::{Control, NodeRole, Profile, authority, election};
use cairn_core::Agent;
use cairn_gossip::{Input, NodeId, Peer};

use super::cluster::{Cluster, Event, Local};
use super::keys::{Holder, KeyList, Verifier};
use super::process::{Machine, Process, SimHost};
use super::{CHANNELS, bugs};
use crate::sim::disk::Disk;
use crate::sim::node::address;
use crate::sim::trust::{Signer, node_key};
use crate::timeline::{ChannelState, NodeState, ProcessId};

/// The zones of the fleet.
pub(super) const ZONES: [&str; 2] = ["east", "west"];
/// The label that some nodes have.
pub(super) const LABEL: &str = "canary";
/// How long a stopping agent keeps its connections, so that its last report is sent.
const DRAIN: Duration = Duration::from_millis(300);

impl Cluster {
    /// Puts a machine with a new identity and an empty disk into a vacant slot.
    pub(super) fn provision(&mut self, slot: usize) {
        let chance = &mut self.chance;
        let always = CHANNELS[chance.below(CHANNELS.len())];
        let channels = CHANNELS.into_iter().filter(|name| *name == always || chance.percent(75));
        let channels = channels.map(str::to_owned).collect();
        self.machines[slot] = Some(Machine {
            channels,
            zone: ZONES[chance.below(ZONES.len())],
            labels: chance.percent(30).then(|| LABEL.to_owned()).into_iter().collect(),
            has_games: chance.percent(85),
            controller_key: chance.percent(60).then(|| self.keys.key(Holder::Controller)),
            has_newest_keys: chance.percent(50),
            has_failed: BTreeSet::new(),
            kills_seen: BTreeSet::new(),
        });
        self.world.hosts += 1;
        let disk = Disk::new(node_key(self.world.seed, self.world.hosts));
        self.world.nodes[slot].take_disk(disk, self.world.hosts);
        let delay = self.millis(0, 1_000);
        self.after(delay, Event::Start(slot));
    }

    /// Starts the agent in a slot from what its disk holds.
    pub(super) fn start(&mut self, slot: usize) {
        let Some(machine) = &self.machines[slot] else { return };
        let now = self.world.now;
        let mut gossip = cairn_gossip::Config::new(address(slot));
        gossip.active_view_max = self.world.faults.view_max;
        let config = cairn_core::Config {
            channels: machine.channels.clone(),
            zone: Some(machine.zone.to_owned()),
            labels: machine.labels.clone(),
            has_games: machine.has_games,
            ..cairn_core::Config::new(gossip)
        };

        let node = &mut self.world.nodes[slot];
        node.life += 1;
        node.clock_offset = Duration::from_millis(self.chance.between(0, 3_600_000));
        (node.disk_free, node.busy_until, node.sent_until) = (now, now, now);
        let recovered = node.disk.recover(self.chance.next() as u32);
        node.own = Peer { node: recovered.replica.node, boot: recovered.replica.boot };
        let notices = &recovered.replica.notices;
        let provisioned = machine.has_newest_keys.then(|| self.keys.clone());
        let keys = notices.iter().find_map(KeyList::of).or(provisioned).unwrap_or_default();
        let kills = notices.iter().filter_map(|notice| authority::valid_kills(&keys, notice));
        let kills = kills.filter_map(|notice| authority::kill(&keys, &notice).ok());

        let (id, name) = (node.own.node, format!("n{}", node.host));
        let (channels, defects) = (machine.channels.clone(), bugs::defects(self.config.bug));
        let profile = Profile {
            node: id,
            name: name.clone(),
            channels,
            role: NodeRole::Embedded,
            api: None,
            defects,
        };
        let control = Control::new(profile, kills, node.clock(now));
        let verifier = Verifier::new(keys.clone());
        let (verify, sign) = (Box::new(verifier.clone()), Box::new(Signer(node.disk.key)));
        node.agent = Some(Agent::new(config, verify, sign, recovered, self.chance.next()));
        let truth = initial_truth(machine, self.observer.next_process(), id, name);
        let line =
            format!("{} starts in slot {slot} as {id:?}: {:?}", truth.name, machine.channels);
        self.processes[slot] = Some(Process {
            control,
            host: SimHost::default(),
            verifier,
            barrier: Barrier::default(),
            watch: None,
            proposing: BTreeSet::new(),
            poll_at: None,
            truth: Arc::new(truth),
        });
        self.log(line);
        self.world.tell(slot, Input::Start);
        self.world.tell(slot, Input::Notice(keys.notice()));
        self.announce_seeds();
        self.refresh_keys(slot);
        self.refresh_kills(slot);
        if self.running() == [slot] && self.etcd.answers(self.world.network.side[slot]) {
            self.coordinator(slot, election::Event::Alone);
        }
        self.after_at(Duration::ZERO, slot, Local::Tick);
    }

    /// Gives every agent the addresses of the running ones, as a registry or a headless service would.
    fn announce_seeds(&mut self) {
        let running = self.running();
        for slot in &running {
            self.world.tell(*slot, Input::Seeds(running.iter().copied().map(address).collect()));
        }
    }

    /// Cuts the power. The agent starts again later, unless the machine is lost.
    pub(super) fn crash(&mut self, slot: usize, is_lost: bool) {
        self.observer.timeline.crashes.push(self.world.now);
        let downtime = (!is_lost).then(|| self.millis(200, 25_000));
        self.stop(slot, downtime);
    }

    /// Announces a graceful stop.
    pub(super) fn leave(&mut self, slot: usize, restarts: bool) {
        let process = self.processes[slot].as_mut();
        let Some(process) = process.filter(|process| !process.host.is_leaving) else { return };
        process.host.is_leaving = true;
        self.etcd.resign(process.id());
        self.report(slot);
        self.world.tell(slot, Input::Leaving);
        self.after_at(DRAIN, slot, Local::Exit { restarts });
    }

    /// Completes a graceful stop.
    pub(super) fn exit(&mut self, slot: usize, restarts: bool) {
        let downtime = restarts.then(|| self.millis(100, 2_000));
        self.stop(slot, downtime);
    }

    fn stop(&mut self, slot: usize, downtime: Option<Duration>) {
        let Some(process) = self.processes[slot].take() else { return };
        self.log(format!("{} stops for {downtime:?}", process.truth.name));
        self.world.fail(slot);
        self.announce_seeds();
        match downtime {
            Some(downtime) => self.after(downtime, Event::Start(slot)),
            None => self.machines[slot] = None,
        }
    }
}

/// The ground truth of an agent that has not loaded anything yet.
fn initial_truth(machine: &Machine, process: ProcessId, id: NodeId, name: String) -> NodeState {
    let channel = |name: &'static str| {
        let is_served = machine.channels.iter().any(|served| served == name);
        (name, ChannelState { is_served, ..ChannelState::default() })
    };
    NodeState {
        process,
        id,
        name,
        zone: machine.zone,
        labels: machine.labels.clone(),
        has_games: machine.has_games,
        side: 0,
        reaches_etcd: false,
        key_serial: 0,
        has_controller_key: false,
        channels: CHANNELS.into_iter().map(channel).collect(),
    }
}
