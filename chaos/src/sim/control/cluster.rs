//! The state of a control-plane run, and its event loop.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::sim::config::Faults;
use cairn_control::PortCheck;
use cairn_control::host::disk::Pace;
use cairn_control::rollout::Query;
use cairn_gossip::Time;
use cairn_merkle::Digest;

use super::archive::Pass;
use super::client::{Client, Publish, Request};
use super::embedded::{self, Embedded};
use super::etcd::Etcd;
use super::faults::{self, Fault};
use super::helm::{INCIDENT_SEED_MIN, Release};
use super::keys::KeyList;
use super::observer::Observer;
use super::process::{Machine, Process};
use super::proposal::InFlight;
use super::versions::Versions;
use super::workload::Workload;
use super::{Bug, Config, Report, search};
use crate::invariant::i16_no_crash;
use crate::sim::SimConfig;
use crate::sim::queue::Queue;
use crate::sim::rng::Rng;
use crate::sim::world::World;
use crate::timeline::{Measurement, ProcessId};

/// Duration of the final fault-free phase: long enough for membership to settle and a step to pass.
pub(super) const SETTLE_PERIOD: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) enum Event {
    /// The agent in a slot starts.
    Start(usize),
    /// An event for the process in a slot; ignored if that process has ended.
    At(usize, ProcessId, ProcessEvent),
    /// A proposal takes its next step.
    Proposal(Box<InFlight>),
    /// The command with this number polls its agent.
    Client(u32),
    /// A `publish` takes its next step.
    Publish(Box<Publish>),
    /// A client polls an agent for the durability of the decision at this timeline index.
    Confirm {
        agent: ProcessId,
        index: usize,
    },
    /// The workload runs a command.
    Work,
    /// A client retries the command with this number, using the same actor and reason.
    Repeat(u32, Box<Request>),
    /// A colleague runs a command that concerns the same change as an earlier one.
    FollowUp(Box<Request>),
    /// An operator rolls back and disables a rule at a controller.
    Emergency,
    /// An operator runs `helm`.
    Helm,
    /// The host in a slot returns, if it is still absent.
    PowerOn(usize),
    AnnounceSeeds,
    /// An operator runs `status --check`.
    Check,
    /// Stops the clock at the next frame of the simulated games.
    Frame,
    Fault(Fault),
    RepairEtcd,
    BackUp,
    InstallControllerKey,
    /// An operator sends the newest key list.
    SendKeys,
}

#[derive(Debug)]
pub(super) enum ProcessEvent {
    Poll,
    Tick,
    Bridge,
    /// The etcd watch has updates.
    Watch,
    /// A pass over the archive may be due.
    Pass(Pass),
    /// The process restores a version from the archive.
    Restore(Digest),
    /// A connection to a member's port has had time to succeed or fail.
    CheckPort(PortCheck),
    CheckIdentity(PortCheck),
    /// A metric gate has been measured.
    Measured(Box<Query>, Measurement),
    Staged {
        channel: String,
        generation: u64,
        digest: Digest,
    },
    /// A version starts to fail its gate.
    GateFails {
        channel: String,
        digest: Digest,
    },
    /// The gate has failed for long enough to be sampled.
    GateFailed {
        channel: String,
        digest: Digest,
    },
    /// The disk has completed no write for long enough to count as hung.
    DiskHung,
    /// The disk completes writes again.
    DiskRecovers,
    /// A graceful shutdown starts.
    Leave {
        restarts: bool,
    },
    /// A graceful shutdown completes.
    Exit {
        restarts: bool,
    },
}

/// A fleet with its control plane, etcd and clients.
pub(super) struct Cluster {
    /// The cores, the network and the disks.
    pub(super) world: World,
    pub(super) config: Config,
    pub(super) rng: Rng,
    queue: Queue<Event>,
    /// The machine in each slot (node index), if any. The last slot is for a host of another fleet.
    pub(super) machines: Vec<Option<Machine>>,
    /// The agent that runs in each slot.
    pub(super) processes: Vec<Option<Process>>,
    /// The slot of the host that is powered off.
    pub(super) absent: Option<usize>,
    /// End of the period in which controllers and agents are missing from each other's seeds.
    pub(super) unlisted_until: Time,
    pub(super) helm: Option<Release>,
    /// The coordinator, also if it is embedded.
    pub(super) etcd: Etcd,
    /// Set if the fleet has one embedded controller instead of etcd.
    pub(super) embedded: Option<Embedded>,
    /// The percentage of new machines that are controllers.
    pub(super) controllers_percent: u64,
    /// The archive's budget for content.
    pub(super) budget_bytes: u64,
    /// Number of newest versions retained per rule set.
    pub(super) newest_max: usize,
    /// The newest key list.
    pub(super) keys: KeyList,
    pub(super) versions: Versions,
    pub(super) workload: Workload,
    /// The running commands by number.
    pub(super) clients: BTreeMap<u32, Client>,
    pub(super) observer: Observer,
    /// The number of process events since the last self-check.
    #[cfg(debug_assertions)]
    unchecked_count: usize,
}

impl Cluster {
    /// Creates a fleet with its workload and faults. `focus` restricts them to those that expose that defect.
    pub(super) fn new(seed: u64, config: &Config, focus: Option<Bug>) -> Cluster {
        let mut rng = Rng::new(seed, 31);
        let mut cluster = Cluster::vacant(seed, config, faults::environment(&mut rng), rng);
        (cluster.workload.has_retries, cluster.workload.follow_ups_percent) = (true, 30);
        if cluster.rng.percent(50) {
            cluster.helm = Some(Release::draw(&mut cluster.rng));
        }
        cluster.workload.has_strict_versions = focus.is_some() || seed % 4 != 1;
        focus.into_iter().for_each(|bug| cluster.focus_on(bug));
        if focus.is_none() && seed >= INCIDENT_SEED_MIN && seed % 4 == 2 {
            cluster.helm = Some(Release::with_incidents(&mut cluster.rng));
        }
        cluster.scale_out(embedded::CONTROLLER);
        // Most seeded defects need etcd to show.
        if focus.is_none() && embedded::is_embedded(seed) {
            cluster.embed_coordinator();
        }
        (1..(cluster.slots().len() * 3).div_ceil(4)).for_each(|slot| cluster.scale_out(slot));
        cluster.schedule_faults(focus.map(search::faults));
        cluster.after(Duration::from_secs(3), Event::Helm);
        cluster.after(Duration::from_secs(3), Event::Work);
        cluster.after(Duration::from_secs(3), Event::Check);
        cluster
    }

    /// Creates a cluster without machines, faults or workload.
    pub(super) fn vacant(seed: u64, config: &Config, environment: Faults, mut rng: Rng) -> Cluster {
        let nodes = config.nodes_max.max(1) + 1;
        let sizes =
            SimConfig { nodes, dial_out_from: config.dial_out_from, ..SimConfig::default() };
        let mut world = World::with_stopped_nodes(seed, &sizes, environment, Rng::new(seed, 1));
        world.tap = Some(Default::default());
        world.ignores_fleets = config.bug == Some(Bug::HandshakeIgnoresFleet);
        if config.bug == Some(Bug::BelieveVerdicts) {
            world.config.bug = Some(crate::sim::Bug::BelieveVerdicts);
        }
        Cluster {
            world,
            config: config.clone(),
            queue: Queue::new(),
            machines: (0..nodes).map(|_| None).collect(),
            processes: (0..nodes).map(|_| None).collect(),
            absent: None,
            unlisted_until: Time::ZERO,
            helm: None,
            etcd: Etcd::default(),
            embedded: None,
            controllers_percent: [30, 60, 100][rng.below(3)],
            // For 2, 7 and 20 versions.
            budget_bytes: [700, 2_100, 2_100, 6_000][rng.below(4)],
            newest_max: [3, 6, 16][rng.below(3)],
            keys: KeyList::default(),
            versions: Versions::default(),
            workload: Workload::draw(&mut rng),
            clients: BTreeMap::new(),
            observer: Observer::new(seed, config.verbose),
            #[cfg(debug_assertions)]
            unchecked_count: 0,
            rng,
        }
    }

    pub(super) fn run_to(&mut self, end: Time) {
        while !self.world.done && self.world.now < end && self.step() {
            self.observe();
        }
    }

    pub(super) fn into_report(self) -> Report {
        let mut violations = self.world.violations;
        i16_no_crash::check(&self.world.history, &mut violations);
        let Observer { timeline, mut coverage, trace, .. } = self.observer;
        (0..self.world.refused_handshakes).for_each(|_| coverage.count("foreign peer refused"));
        let trace_hash = trace.hash() ^ self.world.trace.hash().rotate_left(1);
        Report {
            seed: self.world.seed,
            ended: self.world.now,
            violations,
            trace_hash,
            coverage,
            timeline,
        }
    }

    /// Runs the next world or control-plane event and its effects. Returns false if there is none.
    pub(super) fn step(&mut self) -> bool {
        let has_run = self.next_event();
        while let Some((slot, tapped)) = self.world.tap.as_mut().and_then(|tap| tap.pop_front()) {
            self.handle_tapped(slot, tapped);
        }
        has_run
    }

    fn next_event(&mut self) -> bool {
        if self.world.queue.next_at().is_some_and(|at| Some(at) <= self.queue.next_at()) {
            return self.world.step();
        }
        let Some((at, event)) = self.queue.pop() else { return false };
        self.world.now = at;
        match event {
            Event::Start(slot) => self.start(slot),
            Event::At(slot, process, event) => {
                if self.processes[slot].as_ref().is_some_and(|one| one.id() == process) {
                    self.handle_process_event(slot, event);
                    #[cfg(debug_assertions)]
                    self.check_invariants(slot);
                }
            }
            Event::Proposal(proposal) => self.advance(*proposal),
            Event::Client(number) => self.poll_client(number),
            Event::Publish(publish) => self.poll_publish(*publish),
            Event::Confirm { agent, index } => self.confirm(agent, index),
            Event::Frame => {}
            Event::Work => self.run_workload(),
            Event::Repeat(series, request) => self.repeat(series, *request),
            Event::FollowUp(request) => self.follow_up(*request),
            Event::Emergency => self.emergency(),
            Event::Helm => self.run_helm(),
            Event::PowerOn(slot) => self.power_on(slot),
            Event::AnnounceSeeds => self.announce_seeds(),
            Event::Check => self.check_status(),
            Event::Fault(fault) => self.inject(fault),
            Event::RepairEtcd => self.repair_etcd(),
            Event::BackUp => self.back_up(),
            Event::InstallControllerKey => self.install_controller_key(),
            Event::SendKeys => {
                self.pick(&self.running()).into_iter().for_each(|slot| self.send_keys(slot))
            }
        }
        true
    }

    /// Runs a process's self-check. Its cost grows with the fleet, and so does the interval.
    #[cfg(debug_assertions)]
    fn check_invariants(&mut self, slot: usize) {
        use std::panic::{AssertUnwindSafe, catch_unwind};

        self.unchecked_count += 1;
        if self.unchecked_count <= self.processes.len() {
            return;
        }
        self.unchecked_count = 0;
        let Some(node) = self.node(slot) else { return };
        let check = AssertUnwindSafe(|| node.process.control.check_invariants(node.core));
        if let Err(panic) = catch_unwind(check) {
            self.world.record_panic(slot, panic.as_ref());
        }
    }

    fn handle_process_event(&mut self, slot: usize, event: ProcessEvent) {
        match event {
            ProcessEvent::Poll => self.poll(slot),
            ProcessEvent::Tick => self.tick(slot),
            ProcessEvent::Bridge => self.tick_bridge(slot),
            ProcessEvent::Watch => self.watch(slot),
            ProcessEvent::Pass(pass) => self.run_pass(slot, pass),
            ProcessEvent::Measured(query, result) => self.on_measured(slot, &query, result),
            ProcessEvent::CheckIdentity(check) => self.check_identity(slot, &check),
            ProcessEvent::CheckPort(check) => self.check_port(slot, &check),
            ProcessEvent::Restore(digest) => self.restore_content(slot, digest),
            ProcessEvent::Staged { channel, generation, digest } => {
                self.on_staged(slot, channel, generation, digest)
            }
            ProcessEvent::GateFails { channel, digest } => {
                self.start_gate_failure(slot, channel, digest)
            }
            ProcessEvent::GateFailed { channel, digest } => {
                self.sample_gate_failure(slot, &channel, digest)
            }
            ProcessEvent::DiskHung => self.set_disk(slot, Pace::Hung),
            ProcessEvent::DiskRecovers => self.set_disk(slot, Pace::Working),
            ProcessEvent::Leave { restarts } => self.leave(slot, restarts),
            ProcessEvent::Exit { restarts } => self.exit(slot, restarts),
        }
        self.arm_poll(slot);
    }

    pub(super) fn after(&mut self, delay: Duration, event: Event) {
        self.queue.add(self.world.now.plus(delay), event);
    }

    pub(super) fn schedule_on(&mut self, delay: Duration, slot: usize, event: ProcessEvent) {
        if let Some(process) = self.processes[slot].as_ref().map(Process::id) {
            self.after(delay, Event::At(slot, process, event));
        }
    }

    pub(super) fn slot_of(&self, id: ProcessId) -> Option<usize> {
        self.processes.iter().position(|process| process.as_ref().is_some_and(|one| one.id() == id))
    }

    pub(super) fn slots(&self) -> Range<usize> {
        0..self.machines.len() - 1
    }

    pub(super) fn vacant_slot(&self) -> Option<usize> {
        self.slots().find(|slot| self.machines[*slot].is_none())
    }

    pub(super) fn name(&self, slot: usize) -> String {
        format!("n{}", self.world.nodes[slot].host)
    }

    pub(super) fn is_controller(&self, slot: usize) -> bool {
        self.machines[slot].as_ref().is_some_and(|machine| machine.is_controller)
    }

    /// Returns the slots of the running controllers.
    pub(super) fn controllers(&self) -> Vec<usize> {
        self.running().into_iter().filter(|slot| self.is_controller(*slot)).collect()
    }

    /// Returns the fleet's slots whose agents run and are not shutting down.
    pub(super) fn running(&self) -> Vec<usize> {
        let is_running =
            |slot: &usize| self.processes[*slot].as_ref().is_some_and(|one| !one.host.is_leaving);
        self.slots().filter(is_running).collect()
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        items.get(self.rng.below(items.len())).cloned()
    }

    /// Returns a random duration in a range of milliseconds.
    pub(super) fn millis(&mut self, low: u64, high: u64) -> Duration {
        Duration::from_millis(self.rng.between(low, high))
    }

    pub(super) fn has(&self, bug: Bug) -> bool {
        self.config.bug == Some(bug)
    }

    pub(super) fn log(&mut self, line: String) {
        self.observer.log(self.world.now, line);
    }
}
