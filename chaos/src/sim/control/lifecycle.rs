//! Provisioning, starting and stopping agents.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cairn_control::fleet::election;
use cairn_control::records::authority;
use cairn_control::records::kill::Barrier;
use cairn_control::startup::recovery::Start;
use cairn_control::{Control, NodeRole, Profile};
use cairn_core::Agent;
use cairn_core::files::Edits;
use cairn_gossip::{Input, NodeId, Peer};

use super::archive::Archiver;
use super::cluster::{Cluster, Event, ProcessEvent};
use super::helm::Bridge;
use super::keys::{Holder, KeyList, Verifier};
use super::metric_gates;
use super::process::{Machine, Process, SimHost};
use super::{CHANNELS, bugs};
use crate::sim::disk::Disk;
use crate::sim::node::address;
use crate::sim::trust::{Signer, node_key};
use crate::timeline::{ChannelState, NodeState, ProcessId};

pub(super) const ZONES: [&str; 2] = ["east", "west"];
/// The label that some nodes have.
pub(super) const LABEL: &str = "canary";
/// Time that a stopping agent keeps its connections, so that its last report is sent.
const DRAIN: Duration = Duration::from_millis(300);
/// Maximum time that a foreign host's dial stays in flight after its seed is gone.
const DIAL_MAX: Duration = Duration::from_secs(3);

impl Cluster {
    /// Adds a machine. A fleet without a controller gets one, and only a fleet with etcd gets more.
    pub(super) fn scale_out(&mut self, slot: usize) {
        let has_controller = self.slots().any(|slot| self.is_controller(slot));
        let is_controller = !has_controller
            || (self.embedded.is_none() && self.rng.percent(self.controllers_percent));
        self.provision(slot, is_controller);
    }

    /// Puts a machine with a new identity and an empty disk into a vacant slot.
    pub(super) fn provision(&mut self, slot: usize, is_controller: bool) {
        self.machines[slot] = Some(self.draw_machine(is_controller));
        self.start_on_new_disk(slot);
    }

    pub(super) fn draw_machine(&mut self, is_controller: bool) -> Machine {
        let rng = &mut self.rng;
        let always = CHANNELS[rng.below(CHANNELS.len())];
        let channels = CHANNELS.into_iter().filter(|name| *name == always || rng.percent(75));
        let channels = channels.map(str::to_owned).collect();
        Machine {
            channels,
            zone: ZONES[rng.below(ZONES.len())],
            labels: rng.percent(30).then(|| LABEL.to_owned()).into_iter().collect(),
            has_games: rng.percent(85),
            is_controller,
            controller_key: (is_controller && rng.percent(75))
                .then(|| self.keys.key(Holder::Controller)),
            keys: if rng.percent(50) { self.keys.clone() } else { KeyList::default() },
            lost_revocations: Default::default(),
            history: BTreeMap::new(),
            host_list: None,
            runs: Default::default(),
            floor: None,
            has_crashed: false,
            edits: Edits::default(),
            canary_crashes: BTreeSet::new(),
            failed_versions: BTreeSet::new(),
            kills_seen: BTreeSet::new(),
        }
    }

    /// Creates a machine for one channel: a controller with its key and without games, or a game host.
    pub(super) fn dedicated_machine(&mut self, channel: &str, is_controller: bool) -> Machine {
        let mut machine = self.draw_machine(is_controller);
        (machine.channels, machine.has_games) = (vec![channel.to_owned()], !is_controller);
        machine.controller_key = is_controller.then(|| self.keys.key(Holder::Controller));
        machine
    }

    /// Gives the machine in a slot an empty disk, and starts its agent soon.
    pub(super) fn start_on_new_disk(&mut self, slot: usize) {
        if let Some(machine) = &mut self.machines[slot] {
            machine.history.clear();
            machine.kills_seen.clear();
            (machine.host_list, machine.floor) = (None, None);
            machine.runs.clear();
        }
        self.absent.take_if(|absent| *absent == slot);
        self.world.last_host += 1;
        let disk = Disk::new(node_key(self.world.seed, self.world.last_host));
        self.world.nodes[slot].replace_disk(disk, self.world.last_host);
        let delay =
            self.millis(0, 1_000) + if self.has_foreign_host() { DIAL_MAX } else { Duration::ZERO };
        self.after(delay, Event::Start(slot));
    }

    /// Starts the agent in a slot from its on-disk state.
    pub(super) fn start(&mut self, slot: usize) {
        let (Some(machine), None) = (&self.machines[slot], &self.processes[slot]) else { return };
        self.absent.take_if(|absent| *absent == slot);
        let has_bridge = self.has_bridge(slot);
        let (now, name) = (self.world.now, self.name(slot));
        let mut gossip = cairn_gossip::Config::new(address(slot));
        gossip.defects = crate::sim::Bug::gossip_defects(self.world.config.bug);
        if self.world.is_ephemeral(slot) {
            gossip = gossip.ephemeral();
        }
        gossip.membership.active_view_max = self.world.faults.view_max;
        gossip.content.bundles_newest_max = self.newest_max;
        gossip.content.fetch_only = (!machine.is_controller).then(|| machine.channels.clone());
        let config = cairn_core::Config {
            channels: machine.channels.clone(),
            zone: Some(machine.zone.to_owned()),
            labels: machine.labels.clone(),
            has_games: machine.has_games,
            ..cairn_core::Config::new(gossip)
        };

        let node = &mut self.world.nodes[slot];
        node.boot += 1;
        node.clock_offset = Duration::from_millis(self.rng.between(0, 3_600_000));
        (node.disk_busy_until, node.busy_until, node.sent_until) = (now, now, now);
        let recovered = node.disk.recover(self.rng.next() as u32);
        node.own = Peer { node: recovered.replica.node, boot: recovered.replica.boot };
        let notices = &recovered.replica.notices;
        let keys = machine.keys.clone();
        let kills = notices.iter().filter_map(|notice| authority::valid_kills(&keys, notice));
        let kills = kills.filter_map(|notice| authority::kill(&keys, &notice).ok());

        let id = node.own.node;
        let (channels, defects) = (machine.channels.clone(), bugs::defects(self.config.bug));
        let (role, first_start) = match &self.embedded {
            _ if !machine.is_controller => (NodeRole::Agent, Start::Blank),
            Some(embedded) => (NodeRole::Embedded, embedded.start),
            None => (NodeRole::Controller, Start::Blank),
        };
        let profile = Profile {
            expects_hosts: true,
            node: id,
            name: name.clone(),
            channels,
            role,
            api: None,
            metric_gates: [(metric_gates::NAME.to_owned(), metric_gates::GATE)].into(),
            follows_crash: machine.has_crashed,
            start: machine.floor.map_or(first_start, |floor| Start::Resumed { floor }),
            defects,
        };
        let started = node.clock(now);
        let mut control = Control::new(profile, kills, started);
        control.load_runs(&machine.runs);
        machine.host_list.iter().for_each(|hosts| control.load_census(hosts, false, started));
        if role == NodeRole::Embedded && machine.host_list.is_none() {
            control.load_census(&[], false, started);
        }
        let verifier = Verifier::new(keys.clone());
        let (verify, sign) = (Box::new(verifier.clone()), Box::new(Signer(node.disk.key)));
        node.agent = Some(Agent::new(config, verify, sign, recovered, self.rng.next()));
        let truth = initial_truth(machine, self.observer.next_process(), id, name);
        let line = format!(
            "{} starts in slot {slot} as {id:?}: {:?}, controller: {}",
            truth.name, machine.channels, machine.is_controller
        );
        self.processes[slot] = Some(Process {
            control,
            host: SimHost { edits: machine.edits.clone(), ..SimHost::default() },
            verifier,
            barrier: Barrier::default(),
            watch: None,
            archiver: Archiver::default(),
            bridge: has_bridge.then(Bridge::new),
            started,
            views: BTreeMap::new(),
            proposing: BTreeSet::new(),
            poll_at: None,
            truth: Arc::new(NodeState { has_bridge, ..truth }),
        });
        self.log(line);
        self.boot(slot, &keys);
    }

    /// Sends a new process its initial inputs.
    fn boot(&mut self, slot: usize, keys: &KeyList) {
        self.world.handle_gossip(slot, Input::Start);
        self.world.handle_gossip(slot, Input::Notice(keys.notice()));
        match self.world.faults.ephemeral_from {
            usize::MAX => self.announce_seeds(),
            controllers => self
                .world
                .handle_gossip(slot, Input::Seeds((0..controllers).map(address).collect())),
        }
        self.refresh_keys(slot);
        self.refresh_kills(slot);
        let reads_registry = self.is_controller(slot) && self.identify(slot, false).is_ok();
        if reads_registry && self.seeds_of(slot) == [slot] {
            self.notify_coordinator(slot, election::Event::Alone);
        }
        self.schedule_on(Duration::ZERO, slot, ProcessEvent::Tick);
        self.schedule_on(Duration::ZERO, slot, ProcessEvent::Bridge);
    }

    /// Returns the running agents whose addresses a node knows.
    fn seeds_of(&self, slot: usize) -> Vec<usize> {
        let mut seeds = self.running();
        seeds.retain(|seed| self.world.network.is_dialable(slot, *seed));
        if self.world.now < self.unlisted_until {
            seeds.retain(|seed| self.is_controller(*seed) == self.is_controller(slot));
        }
        seeds
    }

    /// Gives every agent the addresses of the running ones, as a registry or a headless service would.
    pub(super) fn announce_seeds(&mut self) {
        let running = self.running();
        for slot in &running {
            let seeds = self.seeds_of(*slot).into_iter().map(address).collect();
            self.world.handle_gossip(*slot, Input::Seeds(seeds));
        }
        let members =
            running.into_iter().filter(|slot| self.world.nodes[*slot].disk.fleet.is_some());
        let seeds = members.map(address).collect();
        self.world.handle_gossip(self.foreign_slot(), Input::Seeds(seeds));
    }

    /// Cuts the power. The agent starts again later, unless the machine is lost.
    pub(super) fn crash(&mut self, slot: usize, is_lost: bool) {
        self.observer.timeline.crashes.push(self.world.now);
        let downtime = (!is_lost).then(|| self.millis(200, 25_000));
        self.record_crash(slot, downtime);
        self.stop(slot, downtime);
    }

    /// Cuts the power for a long time, in which the fleet may be rebuilt.
    pub(super) fn power_off(&mut self, slot: usize) {
        self.observer.timeline.crashes.push(self.world.now);
        self.absent = Some(slot);
        let absence = self.millis(40_000, 80_000);
        self.record_crash(slot, Some(absence));
        self.end_process(slot);
        self.log(format!("{} is powered off for {absence:?}", self.name(slot)));
        self.after(absence, Event::PowerOn(slot));
    }

    pub(super) fn power_on(&mut self, slot: usize) {
        if self.absent == Some(slot) {
            self.observer.coverage.count("absent host returned");
            self.start(slot);
        }
    }

    /// Announces a graceful stop.
    pub(super) fn leave(&mut self, slot: usize, restarts: bool) {
        let process = self.processes[slot].as_mut();
        let Some(process) = process.filter(|process| !process.host.is_leaving) else { return };
        process.host.is_leaving = true;
        process.host.games.probes.iter_mut().for_each(|probe| probe.stop());
        self.etcd.resign(process.id());
        self.report(slot);
        let departure = self.processes[slot].as_ref().map(|process| process.control.departure());
        for input in departure.into_iter().flatten() {
            self.world.handle_gossip(slot, input);
        }
        self.schedule_on(DRAIN, slot, ProcessEvent::Exit { restarts });
    }

    /// Completes a graceful stop.
    pub(super) fn exit(&mut self, slot: usize, restarts: bool) {
        let downtime = restarts.then(|| self.millis(100, 2_000));
        self.stop(slot, downtime);
    }

    /// Ends the process in a slot at once, and returns its name if there was one.
    pub(super) fn end_process(&mut self, slot: usize) -> Option<String> {
        let process = self.processes[slot].take()?;
        if let Some(machine) = &mut self.machines[slot] {
            machine.has_crashed = !process.host.is_leaving;
        }
        // An embedded coordinator's election has no lease, and ends with the process.
        if self.embedded.is_some() {
            self.etcd.resign(process.id());
        }
        self.world.fail(slot);
        self.announce_seeds();
        Some(process.truth.name.clone())
    }

    /// Ends the process in a slot. Without a downtime, its machine is lost.
    pub(super) fn stop(&mut self, slot: usize, downtime: Option<Duration>) {
        let Some(name) = self.end_process(slot) else { return };
        self.log(format!("{name} stops for {downtime:?}"));
        match downtime {
            Some(downtime) => self.after(downtime, Event::Start(slot)),
            None => self.machines[slot] = None,
        }
    }
}

/// Returns the ground truth of an agent that has not loaded anything yet.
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
        disk: Default::default(),
        is_disk_full: false,
        fleet: None,
        is_controller: machine.is_controller,
        has_bridge: false,
        reaches_etcd: false,
        key_serial: 0,
        has_controller_key: false,
        kills: BTreeSet::new(),
        channels: CHANNELS.into_iter().map(channel).collect(),
    }
}
