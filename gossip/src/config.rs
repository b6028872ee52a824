//! Tuning parameters and limits.

use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use crate::records::directive::rollout::Selector;
use crate::timing::{
    DEFAULT_GAP_WAIT, DEFAULT_HEARTBEAT_PERIOD, DEFAULT_PROBE_PERIOD, DEFAULT_PROBE_RTT,
    DEFAULT_REDIAL_MAX, DEFAULT_SUSPECT_TIMEOUT, POD_RETENTION,
};
use crate::types::address::Address;
use crate::types::defect::Defect;
use crate::types::id::NodeId;
use crate::wire::log_limits::LogLimits;

/// The configuration of a replica. Start from [`Config::new`].
#[derive(Clone, Debug)]
pub struct Config {
    /// The address advertised to peers.
    pub addr: Address,
    /// Peers to join through. The node keeps announcing itself to every seed that is not a member, which also
    /// rejoins the sides of a long partition.
    pub seeds: Vec<Address>,
    pub membership: MembershipConfig,
    pub anti_entropy: AntiEntropyConfig,
    pub buffers: BufferConfig,
    pub retention: RetentionConfig,
    pub publish: PublishConfig,
    /// Whether seeds may become known after the start, by [`Input::Seeds`](crate::Input::Seeds).
    pub expects_seeds: bool,
    /// Whether this node stores no cursor, and so may skip the events that it would not retain.
    pub may_skip_history: bool,
    /// Whether this node's disk is discarded when it stops. Such a node opens no event stream, but forwards
    /// its publishes to one of [`Input::Hosts`](crate::Input::Hosts). See [`Config::ephemeral`].
    pub is_ephemeral: bool,
    /// The wall clock at this start, in milliseconds since the Unix epoch. It only numbers an
    /// [era](crate::causality::era).
    pub started_ms: u64,
    pub content: ContentConfig,
    pub placement: Placement,
    /// Never set outside tests.
    #[doc(hidden)]
    pub defects: Defects,
}

/// The attributes by which rollouts select this node. They decide which version it fetches first.
#[derive(Clone, Debug, Default)]
pub struct Placement {
    pub zone: Option<String>,
    pub labels: Vec<String>,
    pub has_games: bool,
}

impl Placement {
    pub(crate) fn selector<'a>(&'a self, node: &'a NodeId) -> Selector<'a> {
        Selector {
            node,
            zone: self.zone.as_deref(),
            labels: &self.labels,
            has_games: self.has_games,
        }
    }
}

/// SWIM and the active view.
#[derive(Clone, Debug)]
pub struct MembershipConfig {
    /// SWIM protocol period: one member is probed per period.
    ///
    /// A shorter period detects failures sooner. The default, 2 s, costs about 100 B/s at any cluster size.
    pub probe_period: Duration,
    /// Timeout for a direct probe, after which indirect probes start. Must be under half of `probe_period`.
    /// The default, 800 ms, allows for opening a connection.
    pub probe_rtt: Duration,
    /// Time after which a suspected member is declared down.
    ///
    /// A longer timeout tolerates slow links; a shorter one detects failures sooner. Keep above three
    /// `probe_period`s. The default is 7 s, counted from the end of the probe's period.
    pub suspect_timeout: Duration,
    /// Time for which a down member is remembered and redialed. The default is an hour; a node that is
    /// offline for longer rejoins through its seeds.
    pub down_retention: Duration,
    /// Interval for gossiping membership updates to two random members and announcing to two down members.
    /// The default is 4 s.
    pub swim_gossip_period: Duration,
    /// Delay before a membership update is gossiped, so that simultaneous updates are batched.
    pub swim_update_delay: Duration,
    /// Initial backoff between announcements to a seed that is not a member; doubles up to 5 s.
    pub announce_period: Duration,
    /// Maximum number of members. Further nodes raise an alarm and get only inbound links.
    pub members_max: usize,
    /// Maximum size of the active view: both neighbors on the ring of node ids, which keep the overlay
    /// connected, plus random members. A larger view is faster but sends more duplicates. The default, 8, is
    /// 2 ring neighbors and ln(500) random members.
    pub active_view_max: usize,
    /// Initial reconnect backoff; doubles up to `redial_max`, with up to 50% jitter.
    pub redial_min: Duration,
    /// Maximum reconnect backoff. The default, 3 s, bounds the time to detect a healed partition.
    pub redial_max: Duration,
}

/// Heartbeats, event repair and trie comparison.
#[derive(Clone, Debug)]
pub struct AntiEntropyConfig {
    /// Steady-state interval between heartbeats (two digests, about 80 bytes), each sent to one peer of the
    /// view, at the nearest probe. The default, 2 s, costs 40 B/s.
    pub heartbeat_period: Duration,
    /// Delay between a change and the heartbeat to `heartbeat_fanout` peers; changes in between are
    /// coalesced. This heartbeat repairs lost eager pushes, so the delay bounds the latency that a lost frame
    /// adds.
    pub heartbeat_delay: Duration,
    /// Number of peers that get a heartbeat after a change: ring neighbors first, then random peers.
    pub heartbeat_fanout: usize,
    /// Maximum number of streams in a summary page. 1,024 keeps a page under 30 KiB.
    pub summary_streams_max: usize,
    /// Repair window: maximum unacknowledged bytes per peer. A larger window is faster on high-latency links
    /// but queues more data.
    pub repair_bytes_max: u64,
    /// Retransmission timeout for repair.
    pub repair_timeout: Duration,
    /// Minimum age of a batch before it is repaired, which gives the eager push time to arrive. A higher
    /// value sends fewer duplicates; a lower one recovers a lost frame sooner.
    pub repair_age_min: Duration,
    /// Maximum number of peers whose vectors are tracked. Further peers are left to other nodes to repair.
    pub peers_max: usize,
    /// Maximum number of concurrent trie comparisons; one under overload. Further ones wait for the next heartbeat.
    pub diffs_max: usize,
    /// Idle timeout of a trie comparison; the next heartbeat starts another.
    pub diff_timeout: Duration,
    /// Maximum number of records requested in one frame. Requesting more is a protocol violation.
    pub record_requests_max: usize,
    /// Time after which a root divergence from one peer raises an alarm.
    pub diverged_after: Duration,
}

/// Limits on batches that are not yet in the log.
#[derive(Clone, Debug)]
pub struct BufferConfig {
    /// Maximum number of batches waiting for their causal dependencies. Further batches are dropped, and
    /// anti-entropy resends them in order.
    pub window_batches_max: usize,
    /// Byte limit that corresponds to `window_batches_max`.
    pub window_bytes_max: usize,
    /// Maximum number of batches queued behind the current log write. When full, batches from peers are
    /// dropped (anti-entropy resends them), and publishes queue up to `publish_waiting_max`.
    pub journal_batches_max: usize,
    /// Byte limit that corresponds to `journal_batches_max`.
    pub journal_bytes_max: usize,
    /// Maximum size of one log write.
    pub journal_write_bytes_max: usize,
}

/// Retention of events and their keys.
#[derive(Clone, Debug)]
pub struct RetentionConfig {
    /// Event retention. A node or consumer that was offline for longer sees a gap. Events also expire with
    /// their epoch, which caps the effective value.
    pub log_age_max: Duration,
    /// Time for which an isolated node retains its unreplicated events regardless of their age. Afterwards
    /// they are dead-lettered as they expire.
    pub isolation_max: Duration,
    /// Time to wait for another source of events that a peer has evicted, before skipping them; ten times as
    /// long while a possible source is unreachable. A longer wait finds them more reliably in large clusters,
    /// but delays subsequent events.
    pub gap_wait: Duration,
    /// The number of keys that are kept of each [`KeyKind`](crate::KeyKind), at about 100 bytes each.
    /// Further keys displace the oldest.
    pub keys_max: usize,
    /// Maximum number of events in the log. When full, the oldest are evicted. Publishes are rejected while
    /// all events are under ten seconds old, or the oldest are local and unreplicated. Events from peers are
    /// always accepted, because rejecting them would lose them.
    pub log_events_max: u64,
    /// Byte limit that corresponds to `log_events_max`.
    pub log_bytes_max: u64,
}

impl RetentionConfig {
    pub(crate) fn log_limits(&self) -> LogLimits {
        LogLimits { bytes: self.log_bytes_max, events: self.log_events_max, age: self.log_age_max }
    }
}

/// Limits and timeouts for publishing events.
#[derive(Clone, Debug)]
pub struct PublishConfig {
    /// Maximum number of publishes waiting for the log, their causal context or replicas. Further publishes
    /// are rejected.
    pub publish_waiting_max: usize,
    /// Upper bound to which the timeout of a publish is clamped.
    pub publish_timeout_max: Duration,
    /// Maximum number of remote replicas that a publish may wait for. Must not exceed the view size.
    pub replicas_max: u8,
    /// Maximum number of entries in a batch's causal context. 960 take at most 30 KiB, so that the largest
    /// event still fits. The newest entries have priority, because they imply most others; the rest is
    /// deferred to the stream's next batch.
    pub context_streams_max: usize,
    /// Time for which publishes with missing causal dependencies are rejected, once one has timed out. The
    /// dependencies then count as lost. A longer wait preserves causal order through longer partitions; a
    /// shorter one lets a client that saw a lost event publish again sooner.
    pub context_wait_max: Duration,
    /// Time that a starting node waits to learn the current epoch before it writes events, because all peers
    /// reject events of an expired epoch. A longer wait tolerates slow network startup, but delays publishing
    /// after each start when all peers are offline. A node that has no epoch, and neither has nor expects
    /// seeds, does not wait.
    pub epoch_wait: Duration,
}

/// Retention and transfer of channels and bundles.
#[derive(Clone, Debug)]
pub struct ContentConfig {
    /// Maximum number of channels. Further channels are rejected, with an alarm if a peer sent them.
    pub channels_max: usize,
    /// Number of recent bundles retained per rule set, in addition to those that channels reference.
    pub bundles_newest_max: usize,
    /// Fetch only the content that these channels reference. `None` fetches every retained bundle.
    pub fetch_only: Option<Vec<String>>,
    /// Maximum total size of the blobs being reassembled. Further blobs wait.
    pub assembly_bytes_max: u64,
    /// Maximum number of outstanding chunk requests. Each source's window may allow fewer.
    pub chunk_requests_max: usize,
    /// Shortest timeout after which a chunk is requested from another peer.
    pub chunk_timeout: Duration,
    /// Initial backoff for a bundle without an available source; doubles up to 16 times this value.
    pub retry_period: Duration,
    /// Maximum number of sources tracked per bundle. Further sources are ignored.
    pub sources_max: usize,
    /// Maximum number of peer requests parked until their content arrives here. Further requests get a
    /// not-found response, so that the peer tries another source.
    pub waiters_max: usize,
}

/// Seeded defects for mutation testing: an invariant checker must detect each of them.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Defects {
    /// Deduplicate events only per connection. Reproduces the production bug in which reconnects replayed
    /// spawn events.
    pub dedupe_per_connection: Defect,
    /// Mark events as seen, deliver and acknowledge them before the fsync, so that a crash loses acknowledged
    /// events.
    pub seen_before_fsync: Defect,
    /// Accept a directive even if its generation is lower than the current one.
    pub accept_lower_generation: Defect,
    /// Forward events without an event key, so that a retry at another host is delivered again.
    pub forward_without_key: Defect,
    /// Accept a gap without fetching the keys of its events.
    pub gap_without_keys: Defect,
    /// Scope every idempotency key to one node, so that a retry at its replacement is a new event.
    pub retry_keys_per_node: Defect,
    /// Forward the first events after a start without ordering them after earlier ones.
    pub forward_unordered: Defect,
    /// Ignore late timers, so that a slow node declares live peers down.
    pub ignore_local_health: Defect,
    /// Remove a member as soon as any node declares it down, even one that was itself cut off.
    pub believe_verdicts: Defect,
    /// Do not wait for former peers after a restart, so that a new sidecar passes for the whole fleet.
    pub trust_joining_peers: Defect,
}

impl Config {
    /// Defaults for a node that can be dialled at `addr`.
    pub fn new(addr: Address) -> Config {
        Config {
            addr,
            seeds: Vec::new(),
            membership: MembershipConfig {
                probe_period: DEFAULT_PROBE_PERIOD,
                probe_rtt: DEFAULT_PROBE_RTT,
                suspect_timeout: DEFAULT_SUSPECT_TIMEOUT,
                down_retention: Duration::from_secs(3600),
                swim_gossip_period: Duration::from_secs(4),
                swim_update_delay: Duration::from_millis(20),
                announce_period: Duration::from_millis(300),
                members_max: 16_384,
                active_view_max: 8,
                redial_min: Duration::from_millis(30),
                redial_max: DEFAULT_REDIAL_MAX,
            },
            anti_entropy: AntiEntropyConfig {
                heartbeat_period: DEFAULT_HEARTBEAT_PERIOD,
                heartbeat_delay: Duration::from_millis(200),
                heartbeat_fanout: 2,
                summary_streams_max: 1_024,
                repair_bytes_max: 512 * 1024,
                repair_timeout: Duration::from_secs(1),
                repair_age_min: Duration::from_millis(150),
                peers_max: 4_096,
                diffs_max: 4,
                diff_timeout: Duration::from_secs(2),
                record_requests_max: 64,
                diverged_after: Duration::from_secs(30),
            },
            buffers: BufferConfig {
                window_batches_max: 4_096,
                window_bytes_max: 8 * 1024 * 1024,
                journal_batches_max: 4_096,
                journal_bytes_max: 16 * 1024 * 1024,
                journal_write_bytes_max: 4 * 1024 * 1024,
            },
            retention: RetentionConfig {
                log_age_max: LogLimits::DEFAULT.age,
                isolation_max: Duration::from_secs(5 * 24 * 3_600),
                gap_wait: DEFAULT_GAP_WAIT,
                keys_max: 1_000_000,
                log_events_max: LogLimits::DEFAULT.events,
                log_bytes_max: LogLimits::DEFAULT.bytes,
            },
            publish: PublishConfig {
                publish_waiting_max: 8_192,
                publish_timeout_max: Duration::from_secs(30),
                replicas_max: 7,
                context_streams_max: 960,
                context_wait_max: Duration::from_secs(120),
                epoch_wait: Duration::from_secs(1),
            },
            expects_seeds: false,
            may_skip_history: false,
            is_ephemeral: false,
            started_ms: 0,
            content: ContentConfig {
                channels_max: 256,
                bundles_newest_max: 16,
                fetch_only: None,
                assembly_bytes_max: 16 * 1024 * 1024,
                chunk_requests_max: 16,
                chunk_timeout: Duration::from_millis(750),
                retry_period: Duration::from_millis(500),
                sources_max: 16,
                waiters_max: 256,
            },
            placement: Placement::default(),
            defects: Defects::default(),
        }
    }

    /// Adapts the configuration to an ephemeral node. It redials down members for only two minutes, because
    /// in an elastic fleet almost none of them return.
    #[must_use]
    pub fn ephemeral(mut self) -> Config {
        self.membership.down_retention = POD_RETENTION;
        Config { is_ephemeral: true, ..self }
    }

    /// Builds foca's configuration. A packet may fill a frame: with 60,000 bytes, 1,000 nodes converged in
    /// 3.2 s; with 1,400 bytes, members were still missing after ten minutes.
    pub(crate) fn swim(&self) -> foca::Config {
        let two = NonZeroUsize::MIN.saturating_add(1);
        let periodic = |frequency| Some(foca::PeriodicParams { frequency, num_members: two });
        let mut config = foca::Config::simple();
        config.probe_period = self.membership.probe_period;
        config.probe_rtt = self.membership.probe_rtt;
        config.num_indirect_probes = two.saturating_add(1);
        config.max_transmissions = NonZeroU8::MIN.saturating_add(11);
        config.suspect_to_down_after = self.membership.suspect_timeout;
        config.remove_down_after = Some(self.membership.down_retention);
        config.max_packet_size = NonZeroUsize::MIN.saturating_add(SWIM_PACKET_BYTES_MAX - 1);
        config.notify_down_members = true;
        // `Membership` requests the member list itself, over open links and less often in a large cluster.
        config.periodic_announce = None;
        config.periodic_announce_to_down_members = periodic(self.membership.swim_gossip_period);
        config.periodic_gossip = periodic(self.membership.swim_gossip_period);
        config
    }
}

/// Maximum number of seeds learned at run time. A few members suffice to discover the rest.
pub const LEARNED_SEEDS_MAX: usize = 32;

/// Maximum size of a membership packet.
pub const SWIM_PACKET_BYTES_MAX: usize = 60_000;
