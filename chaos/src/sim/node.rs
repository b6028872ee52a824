//! One machine and its process: the state at each start, and what a crash loses.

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
use super::disk::Disk;
use super::network::Link;
use super::traffic::Letter;
use super::trust::{Signer, Verifier, node_key, read_kill};
use super::world::{Happening, World};
use crate::history::Happened;

/// Ports count from here, so that an address names a node.
const PORT_FIRST: u16 = 7_000;

/// One machine: its disk survives, the rest does not.
pub(crate) struct Node {
    pub(crate) index: usize,
    /// The host's number in the history: another one after it was replaced.
    pub(crate) host: u32,
    pub(crate) agent: Option<Agent>,
    /// Which process this is, counted from 1.
    pub(crate) life: u32,
    /// The same as peers call it.
    pub(crate) own: Peer,
    /// What it knows of its peers.
    pub(crate) links: BTreeMap<Peer, Link>,
    /// What it has not had time for.
    pub(crate) inbox: VecDeque<Letter>,
    pub(crate) busy_until: Time,
    /// When the last byte that it sends will have left.
    pub(crate) sent_until: Time,
    /// The most that waited for one peer since somebody looked.
    pub(crate) most_waiting: usize,
    pub(crate) disk: Disk,
    /// A copy that somebody took of the disk.
    pub(crate) snapshot: Option<Box<Disk>>,
    /// When the last transaction in flight will be durable.
    pub(crate) disk_free: Time,
    /// Transactions that wait for room.
    pub(crate) waiting_syncs: u32,
    /// When the last of them will be durable, once there is room.
    pub(crate) caught_up: Time,
    pub(crate) next_sync_fails: bool,
    /// What this process's clock shows at the start of the simulation.
    pub(crate) clock_offset: Duration,
    /// How far its wall clock is ahead.
    pub(crate) wall_ahead_ms: u64,
    /// Delivered batches in the page cache, by place.
    pub(crate) batches: BTreeMap<u64, Arc<Batch>>,
    /// The power fails in the middle of its next write.
    pub(crate) ambushed: bool,
    /// With it, the write must be one of files: what is torn there survives the crash.
    pub(crate) ambushed_files: bool,
    /// There is no memory to stage anything.
    pub(crate) is_starved: bool,
    /// Attempts to stage that failed in a row because of the machine.
    pub(crate) failures: u32,
    /// Images of versions that were staged here, and whether they are whole.
    pub(crate) images: BTreeMap<Digest, bool>,
    /// What the live records say.
    pub(crate) live: BTreeMap<String, (u64, Digest)>,
    /// What games map.
    pub(crate) mapped: BTreeMap<String, Digest>,
    /// The last word on every rule that was ever switched off.
    pub(crate) kills: BTreeMap<String, (u64, bool)>,
    /// Of [`Bug::UnreadCountsAsSent`].
    pub(crate) booked: BTreeSet<(Peer, u64)>,
    /// Of [`Bug::LiePanics`].
    pub(crate) believes_a_lie: bool,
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
            life: 0,
            own: Peer { node: NodeId::of_key(&key), boot: 0 },
            links: BTreeMap::new(),
            inbox: VecDeque::new(),
            busy_until: Time::ZERO,
            sent_until: Time::ZERO,
            most_waiting: 0,
            disk: Disk::new(key),
            snapshot: None,
            disk_free: Time::ZERO,
            waiting_syncs: 0,
            caught_up: Time::ZERO,
            next_sync_fails: false,
            clock_offset: Duration::ZERO,
            wall_ahead_ms: 0,
            batches: BTreeMap::new(),
            ambushed: false,
            ambushed_files: false,
            is_starved: false,
            failures: 0,
            images: BTreeMap::new(),
            live: BTreeMap::new(),
            mapped: BTreeMap::new(),
            kills: BTreeMap::new(),
            booked: BTreeSet::new(),
            believes_a_lie: false,
        }
    }

    /// Another disk is in this place, and with it another host.
    pub(crate) fn take_disk(&mut self, disk: Disk, host: u32) {
        self.disk = disk;
        self.host = host;
        self.images.clear();
    }

    pub(crate) fn is_up(&self) -> bool {
        self.agent.is_some()
    }

    pub(crate) fn lives(&self, life: u32) -> bool {
        self.life == life && self.agent.is_some()
    }

    /// What a full disk did not take is in force all the same. Who loses it then hears of it from the peers,
    /// which is no promise that a history can be judged by: so nothing else happens to the machine.
    pub(crate) fn owes_writes(&self, now: Time) -> bool {
        self.disk.is_full || now <= self.caught_up
    }

    /// What its monotonic clock shows.
    pub(crate) fn clock(&self, now: Time) -> Time {
        now.plus(self.clock_offset)
    }

    /// The epoch in force here, and how long it has lasted.
    pub(crate) fn epoch(&self, now: Time) -> Option<(Epoch, Duration)> {
        Some(self.agent.as_ref()?.replica().epoch(self.clock(now)))
    }

    /// The events that a cursor covers, as far as this node can tell.
    pub(crate) fn seen(&self, cursor: &Cursor) -> Option<VersionVector> {
        let agent = self.agent.as_ref()?;
        Some(agent.replica().incarnations().seen(cursor, agent.delivered().horizon()))
    }

    /// Whether a gap has a cause to skip an event: it is evicted, or a timer's, or of a publisher whose
    /// incarnation in the cursor is unknown here.
    pub(crate) fn may_skip(&self, dot: &Dot, cursor: &Cursor) -> bool {
        let Some(replica) = self.agent.as_ref().map(Agent::replica) else { return false };
        let Some(found) = replica.locate(dot) else { return true };
        let batch = self.disk.batch(found.position).and_then(|signed| signed.batch().ok());
        let unresolved = replica.incarnations().unresolved(cursor, 0);
        batch.is_some_and(|batch| {
            batch.events[(dot.seq - found.first_seq) as usize].routing.channel.is_some()
        }) || unresolved
            .iter()
            .any(|(_, entry)| entry.implies == Implies::publisher(&dot.stream.origin))
    }

    /// The batch at a place in the local order, from memory or from the log.
    pub(crate) fn batch(&mut self, local: u64) -> Option<Arc<Batch>> {
        if let Some(batch) = self.batches.get(&local) {
            return Some(Arc::clone(batch));
        }
        let batch = Arc::new(self.disk.batch(local)?.batch().ok()?);
        self.batches.insert(local, Arc::clone(&batch));
        Some(batch)
    }

    /// Everything that lives as long as the process.
    fn end(&mut self) {
        self.agent = None;
        self.batches.clear();
        self.inbox.clear();
        self.ambushed = false;
        self.next_sync_fails = false;
        self.is_starved = false;
        self.waiting_syncs = 0;
        self.live.clear();
        self.mapped.clear();
        self.kills.clear();
        self.booked.clear();
    }
}

/// The knobs of an agent's core: as it ships, but for what must be reached in a few minutes.
fn config(index: usize, count: usize, faults: &Faults, bug: Option<Bug>) -> cairn_core::Config {
    let mut gossip = cairn_gossip::Config::new(address(index));
    // Everybody knows two others, as a seed list or a registry would say.
    let seeds = [index + 1, index + 2].into_iter().map(|seed| seed % count);
    gossip.seeds = seeds.filter(|seed| *seed != index).map(address).collect();
    gossip.active_view_max = faults.view_max;
    gossip.defects = Bug::in_gossip(bug);
    if index >= faults.ephemeral_from {
        gossip = gossip.ephemeral();
    }
    if faults.regions && faults.ephemeral_from < count {
        gossip.seeds =
            (0..faults.ephemeral_from).filter(|seed| *seed != index).map(address).collect();
        // These would be most of the work of a simulated day: every new node fetches the retained log, and every
        // change is gossiped by itself.
        gossip.log_events_max = 100;
        gossip.swim_update_delay = Duration::from_secs(2);
        gossip.heartbeat_delay = Duration::from_secs(2);
    }
    gossip.log_events_max = faults.log_events_max.unwrap_or(gossip.log_events_max);
    let periods = faults.periods;
    gossip.probe_period *= periods.membership;
    gossip.probe_rtt *= periods.membership;
    gossip.suspect_timeout *= periods.membership;
    gossip.swim_gossip_period *= periods.membership;
    gossip.heartbeat_period *= periods.pulse;
    gossip.redial_max *= periods.redial;
    if faults.regions {
        return cairn_core::Config::new(gossip);
    }
    // No partition may make an event look lost. Only where disks are lost it may be, and then a run does
    // not last long enough for the usual patience.
    gossip.context_wait_max = match faults.loses_disks {
        true => (faults.partition_for * 2).max(Duration::from_secs(10)),
        false => gossip.context_wait_max,
    };
    gossip.publish_waiting_max = 128;
    let cursor_lost_after = gossip.context_wait_max;
    let mut config = cairn_core::Config::new(gossip);
    config.unacked_max = 8;
    config.cursor_wait_max = Duration::from_secs(10);
    if faults.loses_disks {
        config.cursor_lost_after = config.cursor_lost_after.min(cursor_lost_after);
    }
    config.defects = Bug::in_core(bug);
    config
}

impl World {
    /// A process starts on what its disk holds.
    pub(super) fn start(&mut self, index: usize) {
        if self.nodes[index].is_up() {
            return;
        }
        let mut config = config(index, self.nodes.len(), &self.faults, self.config.bug);
        config.gossip.started_ms = if self.has(Bug::NoEras) { 0 } else { self.wall_ms(index) };
        if self.config.has_disasters {
            config.cursor_lost_after = Duration::from_secs(90);
            config.gossip.context_wait_max = config.cursor_lost_after;
        }
        let clock_offset = Duration::from_millis(self.chance.between(0, 3_600_000));
        let (seed, mut chance) = (self.chance.next(), self.chance.next() as u32);
        if self.has(Bug::SnapshotReusesIds) {
            chance = 0;
        }
        let (now, forgets_kills) = (self.now, self.has(Bug::KillsInMemory));
        let node = &mut self.nodes[index];
        node.life += 1;
        node.clock_offset = clock_offset;
        node.disk_free = now;
        node.busy_until = now;
        node.sent_until = now;
        let recovered = node.disk.recover(chance);
        if !forgets_kills {
            let notices = recovered.replica.notices.iter();
            node.kills = notices.filter_map(read_kill).collect();
        }
        node.own = Peer { node: recovered.replica.node, boot: recovered.replica.boot };
        // A crash may come between a write and the moment when the node hears that it is done, maybe under
        // the name that it had then.
        let cairn_gossip::Recovered { node: own, former, log, .. } = &recovered.replica;
        let first = |header: &BatchHeader| {
            let origin = header.stream.origin;
            header.first_seq == 1 && (origin == *own || former.contains(&origin))
        };
        for BatchHeader { stream, .. } in log.iter().filter(first) {
            self.begun.entry(stream.incarnation.epoch).or_default().insert(stream);
        }
        let (verify, sign) = (Box::new(Verifier), Box::new(Signer(node.disk.key)));
        node.agent = Some(Agent::new(config, verify, sign, recovered, seed));
        let (life, host, kills) = (node.life, node.host, node.kills.clone());
        self.trace.fold(now, 3, index as u64, u64::from(life));
        self.trace.say(now, || format!("node {index} starts, life {life}"));
        for (rule, (order, off)) in kills {
            self.record(Happened::Switched { node: host, rule, order, off });
        }
        self.tell(index, cairn_gossip::Input::Start);
        self.restore_epoch(index);
        self.announce_hosts(index);
        // A life without an event leaves no trace.
        let soon = self.chance.around(Duration::from_secs(5));
        self.wake_publisher_in(index, soon);
    }

    /// The power fails for a while.
    pub(super) fn crash(&mut self, index: usize) {
        self.fail(index);
        let down = match self.chance.below(self.faults.away_one_in) {
            _ if self.calm => Duration::from_millis(100),
            1 => self.chance.duration((self.faults.down_for, self.faults.away_max)),
            _ => self.chance.around(self.faults.down_for),
        };
        self.after(down, Happening::Restart { node: index });
    }

    /// The process, its connections and its unsynced writes are gone.
    pub(super) fn fail(&mut self, index: usize) {
        self.count_stats(index);
        let (now, chance) = (self.now, &mut self.chance);
        let node = &mut self.nodes[index];
        node.end();
        // Images are a cache: nobody syncs them.
        for is_whole in node.images.values_mut() {
            *is_whole &= !chance.percent(15);
        }
        let lost = node.disk.crash(chance);
        self.counts.lost_writes += lost.writes;
        self.counts.torn_writes += u64::from(lost.is_torn);
        self.trace.fold(now, 4, index as u64, 0);
        self.counts.crashes += 1;
        self.record(Happened::Crashed { node: self.nodes[index].host });
        self.drop_links_of(index);
        self.drop_sessions_of(index);
    }

    /// The node runs with another one's key: it takes a new one and begins again.
    pub(super) fn take_new_key(&mut self, index: usize) {
        self.crash(index);
        self.hosts += 1;
        let key = node_key(self.seed, self.hosts);
        self.nodes[index].disk.retire_key(key);
        self.end_game(index);
    }
}
