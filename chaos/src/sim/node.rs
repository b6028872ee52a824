//! A simulated machine and its process: configuration, startup and crashes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use cairn_core::Agent;
use cairn_gossip::cursor::Implies;
use cairn_gossip::{
    Address, Batch, BatchHeader, Cursor, Dot, Epoch, NodeId, Peer, Time, VersionVector,
};
use cairn_merkle::Digest;

use super::bugs::Bug;
use super::config::Faults;
use super::disaster::CONTROLLER;
use super::disk::Disk;
use super::network::Link;
use super::traffic::Inbound;
use super::trust::{Signer, Verifier, node_key, read_kill};
use super::world::{SimEvent, World};
use crate::history::Observation;

/// Port of node 0. A port identifies its node.
const PORT_FIRST: u16 = 7_000;

/// A machine. Only its disk survives a crash.
pub(crate) struct Node {
    pub(crate) index: usize,
    /// The host's number in the history, which changes when the host is replaced.
    pub(crate) host: u32,
    pub(crate) agent: Option<Agent>,
    /// Number of the current process, counted from 1.
    pub(crate) boot: u32,
    /// The identity of the current process, as peers see it.
    pub(crate) own: Peer,
    pub(crate) links: BTreeMap<Peer, Link>,
    /// Inputs queued while the process is busy.
    pub(crate) inbox: VecDeque<Inbound>,
    pub(crate) busy_until: Time,
    pub(crate) paused_until: Time,
    /// The end of the latest long outage.
    pub(crate) offline_until: Time,
    /// Time at which the last outgoing byte will have been transmitted.
    pub(crate) sent_until: Time,
    /// Peak outbox size in bytes since the last measurement.
    pub(crate) outbox_peak: usize,
    pub(crate) disk: Disk,
    pub(crate) snapshot: Option<Box<Disk>>,
    /// Time at which the last in-flight transaction becomes durable.
    pub(crate) disk_busy_until: Time,
    /// Number of transactions waiting for free disk space.
    pub(crate) waiting_syncs: u32,
    /// Time at which the last transaction delayed by a full disk becomes durable.
    pub(crate) backlog_synced_at: Time,
    pub(crate) next_sync_fails: bool,
    /// Offset of the process's monotonic clock from simulation time.
    pub(crate) clock_offset: Duration,
    /// Forward skew of the wall clock.
    pub(crate) wall_ahead_ms: u64,
    /// Delivered batches in the page cache, by log offset.
    pub(crate) batches: BTreeMap<u64, Arc<Batch>>,
    /// Whether the power fails during the next write.
    pub(crate) crash_on_write: bool,
    /// Restricts `crash_on_write` to file writes, whose partial results survive the crash.
    pub(crate) crash_on_file: bool,
    /// Whether staging fails for lack of memory.
    pub(crate) is_out_of_memory: bool,
    /// Number of consecutive transient staging failures.
    pub(crate) staging_failures: u32,
    /// The images staged here, and whether each is intact.
    pub(crate) images: BTreeMap<Digest, bool>,
    /// Live generation and bundle, by channel.
    pub(crate) live: BTreeMap<String, (u64, Digest)>,
    /// The image that games map, by channel.
    pub(crate) mapped: BTreeMap<String, Digest>,
    /// The latest kill record of each rule: its order, and whether the rule is disabled.
    pub(crate) kills: BTreeMap<String, (u64, bool)>,
    /// Batches marked as sent, for [`Bug::UnreadCountsAsSent`].
    pub(crate) marked_sent: BTreeSet<(Peer, u64)>,
    /// Triggers the panic of [`Bug::ForgeryPanics`].
    pub(crate) got_forgery: bool,
}

pub(crate) fn address(node: usize) -> Address {
    SocketAddr::from((Ipv4Addr::LOCALHOST, PORT_FIRST + node as u16)).into()
}

pub(crate) fn index_of(address: &Address) -> usize {
    usize::from(address.parts().1.saturating_sub(PORT_FIRST))
}

impl Node {
    pub(crate) fn new(seed: u64, index: usize) -> Node {
        let key = node_key(seed, index as u32);
        Node {
            index,
            host: index as u32,
            agent: None,
            boot: 0,
            own: Peer { node: NodeId::of_key(&key), boot: 0 },
            links: BTreeMap::new(),
            inbox: VecDeque::new(),
            busy_until: Time::ZERO,
            paused_until: Time::ZERO,
            offline_until: Time::ZERO,
            sent_until: Time::ZERO,
            outbox_peak: 0,
            disk: Disk::new(key),
            snapshot: None,
            disk_busy_until: Time::ZERO,
            waiting_syncs: 0,
            backlog_synced_at: Time::ZERO,
            next_sync_fails: false,
            clock_offset: Duration::ZERO,
            wall_ahead_ms: 0,
            batches: BTreeMap::new(),
            crash_on_write: false,
            crash_on_file: false,
            is_out_of_memory: false,
            staging_failures: 0,
            images: BTreeMap::new(),
            live: BTreeMap::new(),
            mapped: BTreeMap::new(),
            kills: BTreeMap::new(),
            marked_sent: BTreeSet::new(),
            got_forgery: false,
        }
    }

    /// Replaces the disk, which makes this a different host.
    pub(crate) fn replace_disk(&mut self, disk: Disk, host: u32) {
        self.disk = disk;
        self.host = host;
        self.images.clear();
    }

    pub(crate) fn is_up(&self) -> bool {
        self.agent.is_some()
    }

    pub(crate) fn is_running(&self, boot: u32) -> bool {
        self.boot == boot && self.agent.is_some()
    }

    /// Whether writes delayed by a full disk are pending. Some are already in effect and would be recovered
    /// from peers after a crash, which the invariants cannot model, so the machine is exempt from crashes
    /// meanwhile.
    pub(crate) fn has_blocked_writes(&self, now: Time) -> bool {
        self.disk.is_full || now <= self.backlog_synced_at
    }

    /// Returns the process's monotonic time.
    pub(crate) fn clock(&self, now: Time) -> Time {
        now.plus(self.clock_offset)
    }

    /// Returns the node's current epoch and its age.
    pub(crate) fn epoch(&self, now: Time) -> Option<(Epoch, Duration)> {
        Some(self.agent.as_ref()?.replica().epoch(self.clock(now)))
    }

    /// Returns the events that a cursor covers, as far as this node can resolve it.
    pub(crate) fn seen(&self, cursor: &Cursor) -> Option<VersionVector> {
        let agent = self.agent.as_ref()?;
        Some(agent.replica().incarnations().seen(cursor, agent.delivered().horizon()))
    }

    /// Whether a gap may skip an event: it was evicted, is a timer event, or comes from a publisher whose
    /// incarnation in the cursor is unknown here.
    pub(crate) fn may_skip(&self, dot: &Dot, cursor: &Cursor) -> bool {
        let Some(replica) = self.agent.as_ref().map(Agent::replica) else { return false };
        let Some(found) = replica.locate(dot) else { return true };
        // Streams are evicted from their start, so the peers that evicted a later event evicted this one too.
        let mut later = dot.seq..=replica.vector().get(&dot.stream);
        if later.any(|seq| replica.locate(&Dot { seq, ..*dot }).is_none()) {
            return true;
        }
        let batch = self.disk.batch(found.position).and_then(|signed| signed.batch().ok());
        let unresolved = replica.incarnations().unresolved(cursor, 0);
        batch.is_some_and(|batch| {
            batch.events[(dot.seq - found.first_seq) as usize].routing.channel.is_some()
        }) || unresolved
            .iter()
            .any(|(_, entry)| entry.implies == Implies::publisher(&dot.stream.origin))
    }

    /// Returns the batch at a log offset, from the cache or from disk.
    pub(crate) fn batch(&mut self, position: u64) -> Option<Arc<Batch>> {
        if let Some(batch) = self.batches.get(&position) {
            return Some(Arc::clone(batch));
        }
        let batch = Arc::new(self.disk.batch(position)?.batch().ok()?);
        self.batches.insert(position, Arc::clone(&batch));
        Some(batch)
    }

    fn clear_process_state(&mut self) {
        self.agent = None;
        self.batches.clear();
        self.inbox.clear();
        self.crash_on_write = false;
        self.next_sync_fails = false;
        self.is_out_of_memory = false;
        self.waiting_syncs = 0;
        self.live.clear();
        self.mapped.clear();
        self.kills.clear();
        self.marked_sent.clear();
    }
}

/// Returns the core's configuration: production defaults, with limits lowered so that short runs reach them.
fn config(index: usize, count: usize, faults: &Faults, bug: Option<Bug>) -> cairn_core::Config {
    let mut gossip = cairn_gossip::Config::new(address(index));
    // Each node has two seeds, as if from a seed list or a registry.
    let seeds = [index + 1, index + 2].into_iter().map(|seed| seed % count);
    gossip.seeds = seeds.filter(|seed| *seed != index).map(address).collect();
    gossip.membership.active_view_max = faults.view_max;
    gossip.defects = Bug::gossip_defects(bug);
    if index >= faults.ephemeral_from {
        gossip = gossip.ephemeral();
    }
    if faults.regions && faults.ephemeral_from < count {
        gossip.seeds =
            (0..faults.ephemeral_from).filter(|seed| *seed != index).map(address).collect();
        // The defaults would dominate a simulated day: every new node fetches the retained log, and every
        // change is gossiped separately.
        gossip.retention.log_events_max = 100;
        gossip.membership.swim_update_delay = Duration::from_secs(2);
        gossip.anti_entropy.heartbeat_delay = Duration::from_secs(2);
    }
    let own_limit = faults.sidecar_events_max.filter(|_| index + 1 == count);
    gossip.retention.log_events_max =
        own_limit.or(faults.log_events_max).unwrap_or(gossip.retention.log_events_max);
    let periods = faults.periods;
    gossip.membership.probe_period *= periods.membership;
    gossip.membership.probe_rtt *= periods.membership;
    gossip.membership.suspect_timeout *= periods.membership;
    gossip.membership.swim_gossip_period *= periods.membership;
    gossip.anti_entropy.heartbeat_period *= periods.heartbeat;
    gossip.membership.redial_max *= periods.redial;
    if faults.regions {
        return cairn_core::Config::new(gossip);
    }
    // The timeout must outlast any partition, and a crash with the redial after it, or an event would look lost.
    // Events are only really lost with disks, and those runs are too short for the default timeout.
    let crash = (faults.down_for + gossip.membership.redial_max) * 3 / 2;
    gossip.publish.context_wait_max = match faults.loses_disks {
        true => (faults.partition_for * 2).max(crash).max(Duration::from_secs(10)),
        false => gossip.publish.context_wait_max,
    };
    gossip.publish.publish_waiting_max = 128;
    let cursor_lost_after = gossip.publish.context_wait_max;
    let mut config = cairn_core::Config::new(gossip);
    config.unacked_max = 8;
    config.cursor_wait_max = Duration::from_secs(10);
    if faults.loses_disks {
        config.cursor_lost_after = config.cursor_lost_after.min(cursor_lost_after);
    }
    config.defects = Bug::core_defects(bug);
    config
}

impl World {
    /// Starts a process from its on-disk state.
    pub(super) fn start(&mut self, index: usize) {
        if self.nodes[index].is_up() {
            return;
        }
        let mut config = config(index, self.nodes.len(), &self.faults, self.config.bug);
        if let Some(first) = self.config.dial_out_from {
            let seeds = (0..self.nodes.len()).take(first as usize);
            config.gossip.seeds = seeds.filter(|seed| *seed != index).map(address).collect();
        }
        config.gossip.started_ms = if self.has(Bug::NoEras) { 0 } else { self.wall_ms(index) };
        if self.config.has_disasters {
            // Like an embedded controller, it depends on its former peers.
            if index == CONTROLLER && self.nodes[index].disk.had_peers && !self.faults.has_outages {
                config.gossip.seeds.clear();
            }
            config.cursor_lost_after = Duration::from_secs(90);
            config.gossip.publish.context_wait_max = config.cursor_lost_after;
        }
        let clock_offset = Duration::from_millis(self.rng.between(0, 3_600_000));
        let (seed, mut nonce) = (self.rng.next(), self.rng.next() as u32);
        if self.has(Bug::SnapshotReusesIds) {
            nonce = 0;
        }
        let (now, loses_kills) = (self.now, self.has(Bug::KillsInMemory));
        let node = &mut self.nodes[index];
        node.boot += 1;
        node.clock_offset = clock_offset;
        node.disk_busy_until = now;
        node.busy_until = now;
        node.sent_until = now;
        let recovered = node.disk.recover(nonce);
        if !loses_kills {
            let notices = recovered.replica.notices.iter();
            node.kills = notices.filter_map(read_kill).collect();
        }
        node.own = Peer { node: recovered.replica.node, boot: recovered.replica.boot };
        // Recover the node's own streams, including those of its former ids: a crash may fall between a write
        // and its completion.
        let cairn_gossip::Recovered { node: own, former_ids, log, .. } = &recovered.replica;
        let first = |header: &BatchHeader| {
            let origin = header.stream.origin;
            header.first_seq == 1 && (origin == *own || former_ids.contains(&origin))
        };
        for BatchHeader { stream, .. } in log.iter().filter(first) {
            self.streams.entry(stream.incarnation.epoch).or_default().insert(stream);
        }
        let (verify, sign) = (Box::new(Verifier), Box::new(Signer(node.disk.key)));
        node.agent = Some(Agent::new(config, verify, sign, recovered, seed));
        let (boot, host, kills) = (node.boot, node.host, node.kills.clone());
        self.trace.fold(now, 3, index as u64, u64::from(boot));
        self.trace.log(now, || format!("node {index} starts, boot {boot}"));
        for (rule, (order, off)) in kills {
            self.record(Observation::KillApplied { node: host, rule, order, off });
        }
        self.handle_gossip(index, cairn_gossip::Input::Start);
        if self.config.has_disasters || self.has_backups() {
            // A status tells peers the node's boot, and whether it is ephemeral.
            self.handle_gossip(index, cairn_gossip::Input::SetStatus(vec![0].into()));
        }
        self.restore_epoch(index);
        self.announce_hosts(index);
        // Publish soon, because an incarnation without events leaves no state to test.
        let delay = self.rng.around(Duration::from_secs(5));
        self.wake_publisher_in(index, delay);
        self.add_newcomer(index);
    }

    /// Crashes a node and schedules its restart.
    pub(super) fn crash(&mut self, index: usize) {
        self.fail(index);
        let down = match self.rng.below(self.faults.long_outage_one_in) {
            _ if self.faults_ended => Duration::from_millis(100),
            1 if self.victims().len() > 1 => {
                let outage = self.rng.duration((self.faults.down_for, self.faults.long_outage_max));
                self.nodes[index].offline_until = self.now.plus(outage);
                outage
            }
            _ => self.rng.around(self.faults.down_for),
        };
        self.after(down, SimEvent::Restart { node: index });
    }

    /// Kills the process, and drops its connections and unsynced writes.
    pub(super) fn fail(&mut self, index: usize) {
        self.count_stats(index);
        let (now, rng) = (self.now, &mut self.rng);
        let node = &mut self.nodes[index];
        node.clear_process_state();
        // Images are a cache and are never synced.
        for is_intact in node.images.values_mut() {
            *is_intact &= !rng.percent(15);
        }
        let lost = node.disk.crash(rng);
        self.counts.lost_writes += lost.writes;
        self.counts.torn_writes += u64::from(lost.is_torn);
        self.trace.fold(now, 4, index as u64, 0);
        self.counts.crashes += 1;
        self.record(Observation::Crashed { node: self.nodes[index].host });
        self.drop_links_of(index);
        self.drop_sessions_of(index);
    }

    /// Restarts a node under a new key, after it detected that its key was copied.
    pub(super) fn rotate_key(&mut self, index: usize) {
        self.crash(index);
        self.last_host += 1;
        let key = node_key(self.seed, self.last_host);
        self.nodes[index].disk.retire_key(key);
        self.end_game(index);
    }
}
