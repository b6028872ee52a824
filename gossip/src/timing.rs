//! The protocol's time constants, and the relations between them.
//!
//! Configurable times are documented in [`Config`](crate::Config). Their defaults are here if a relation involves them.

use std::time::Duration;

// Defaults.

pub(crate) const DEFAULT_PROBE_PERIOD: Duration = Duration::from_secs(2);
pub(crate) const DEFAULT_PROBE_RTT: Duration = Duration::from_millis(800);
pub(crate) const DEFAULT_SUSPECT_TIMEOUT: Duration = Duration::from_secs(7);
pub(crate) const DEFAULT_REDIAL_MAX: Duration = Duration::from_secs(3);
pub(crate) const DEFAULT_HEARTBEAT_PERIOD: Duration = Duration::from_secs(2);
pub(crate) const DEFAULT_GAP_WAIT: Duration = Duration::from_secs(3);

// Local health.

/// The lag that scores 1. Each doubling adds 1.
pub(crate) const LAG_MIN: Duration = Duration::from_millis(100);
/// The time in which the overload score falls by 1.
pub(crate) const OVERLOAD_DECAY: Duration = Duration::from_secs(4);
/// The lag from which the process counts as having been paused.
pub(crate) const PAUSE_MIN: Duration = Duration::from_secs(2);
/// The pause after which peers may have declared the process down.
pub(crate) const FREEZE_MIN: Duration = Duration::from_secs(6);

// Membership and links.

/// Time for which an ephemeral node remembers members that are down, and other nodes remember an ephemeral one.
pub(crate) const POD_RETENTION: Duration = Duration::from_secs(120);
/// Round-trip time below which a peer counts as being in the same region. It also exceeds a busy machine's
/// response delay.
pub(crate) const NEAR_RTT: Duration = Duration::from_millis(20);
/// Maximum backoff between announcements to a seed that is not a member.
pub(crate) const ANNOUNCE_BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Interval between full member list syncs, per member, so that they cost about 80 B/s at any cluster size.
/// The sync recovers lost membership updates.
pub(crate) const SYNC_INTERVAL_PER_MEMBER: Duration = Duration::from_millis(600);
/// Minimum steady-state sync interval.
pub(crate) const SYNC_INTERVAL_MIN: Duration = Duration::from_secs(30);
/// Initial sync interval, which grows each time. A starting node is the most likely to miss updates.
pub(crate) const SYNC_INTERVAL_INITIAL: Duration = Duration::from_secs(1);
/// Minimum interval between the syncs that a disagreement about a member causes.
pub(crate) const RESYNC_INTERVAL: Duration = Duration::from_secs(10);
/// Time before an anchor whose dial has failed is tried again, while another one works.
pub(crate) const ANCHOR_RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// An anchor that closes the link so soon after a request counts as refusing it, as one at its limit of links does.
pub(crate) const ANCHOR_REFUSAL_TIME: Duration = Duration::from_secs(1);
/// The time for which a request stands before it is weakened or withdrawn. Nodes that attach because of each other
/// would otherwise oscillate at the speed of the network.
pub(crate) const ATTACH_HOLD_TIME: Duration = Duration::from_secs(2);
/// An attachment is soft state, because either end may miss the end of a connection.
pub(crate) const ATTACH_REFRESH_INTERVAL: Duration = Duration::from_secs(20);
pub(crate) const DEPENDENT_TTL: Duration = Duration::from_secs(60);
/// Delay for batching changes, per attached peer, so that an anchor sends at most 5,000 packets a second.
pub(crate) const CHANGES_DELAY_PER_PEER: Duration = Duration::from_micros(200);
/// Minimum interval between rounds of gossip about joins in a large fleet, so that a node's packet rate does
/// not grow with the join rate. Failures do not wait for it.
pub(crate) const JOIN_GOSSIP_INTERVAL: Duration = Duration::from_millis(400);
/// Minimum interval between optional dials, per point of the overload score.
pub(crate) const DIAL_INTERVAL: Duration = Duration::from_secs(4);
/// Period after joining in which a first or a longer list is not gossiped, since it is new only to this node.
pub(crate) const JOIN_PERIOD: Duration = Duration::from_secs(30);
/// Interval between probes of a member that answers only indirectly. Its anchors watch it more closely, but may
/// fail together with it.
pub(crate) const INDIRECT_INTERVAL: Duration = Duration::from_secs(20);
/// Time for which further copies of a probe are dropped.
pub(crate) const DUPLICATE_WINDOW: Duration = Duration::from_millis(700);
/// Minimum interval between replacements of a distant peer.
pub(crate) const OPTIMIZE_INTERVAL: Duration = Duration::from_secs(5);
/// The silence after a request from which a connection may be dead, and the interval between dials until it ends.
pub(crate) const LINK_SILENCE_MIN: Duration = Duration::from_millis(1_500);
pub(crate) const LINK_REDIAL_INTERVAL: Duration = Duration::from_secs(5);
/// Factor by which the longest redial backoff grows once some member is known to be alive but not dialable.
pub(crate) const UNDIALABLE_FACTOR: u32 = 10;

// Event replication.

/// Duration of a peer's exclusive lease on repairing this node. Concurrent repairs would send duplicates.
pub(crate) const REPAIR_LEASE: Duration = Duration::from_millis(300);
/// Idle time after which the state of a peer outside the view is dropped.
pub(crate) const PEER_IDLE_MAX: Duration = Duration::from_secs(60);
/// Minimum interval between two heartbeats to one peer.
pub(crate) const HEARTBEAT_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Interval at which a draining node asks for its peers' vectors.
pub(crate) const HANDOVER_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time that a draining node waits for a peer to repeat a confirmation.
pub(crate) const HANDOVER_ANSWER_WAIT: Duration = Duration::from_secs(1);
/// Interval for checking pending publishes. The backoff after a failure is half of it.
pub(crate) const FORWARD_TICK: Duration = Duration::from_millis(250);
/// Failover timeout for a host that does not respond, although it is pinged at every tick.
pub(crate) const HOST_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a publish that no host has received. It allows for startup and one unresponsive host.
pub(crate) const UNSENT_TIMEOUT: Duration = Duration::from_secs(3);
/// A write that takes this long delays events by more than gossip does.
pub(crate) const SLOW_WRITE: Duration = Duration::from_millis(500);

// Freshness of the event log.

/// A log of this age without an era belongs to a fleet that was founded before release 0.6.
pub(crate) const ESTABLISHED_AFTER: Duration = Duration::from_secs(3_600);
/// Time to wait for a current peer when all seeds and peers are joining.
pub(crate) const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
/// A node with peers hears from one several times in this period.
pub(crate) const SILENCE_MIN: Duration = Duration::from_secs(8);
/// Time that former peers get to dial a restarted or returning node.
pub(crate) const FORMER_PEERS_WAIT: Duration = Duration::from_secs(15);
/// Interval between a restarted controller's rounds of requests to its former members, and between those to one member.
pub(crate) const COMPARISON_ROUND_INTERVAL: Duration = Duration::from_millis(200);
pub(crate) const COMPARISON_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Interval at which a node that is reading its log compares its records. Each answer includes a version vector.
pub(crate) const LOADING_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Replaces [`SETTLE_TIMEOUT`] while a seed or peer is unresponsive.
pub(crate) const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(45);
/// Time without progress after which missing events are presumed lost with their hosts.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(120);

// Event retention and gaps.

/// Interval for persisting ages, which bounds the error that a restart introduces.
pub(crate) const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(600);
/// Minimum retention regardless of log size, so that peers can replicate an event and publishers can receive
/// the acknowledgments.
pub(crate) const RETENTION_MIN: Duration = Duration::from_secs(10);
/// Time for which a gap waits for a keeper to return. Consumers must get events or a gap within five minutes (I19).
pub(crate) const KEEPER_WAIT: Duration = Duration::from_secs(240);
/// Multiplier for the gap timeout while a peer that may fill the gap is unreachable. Long enough for a host
/// to restart.
pub(crate) const UNREACHABLE_FACTOR: u32 = 10;
/// Minimum interval between two queries about a gap.
pub(crate) const GAP_QUERY_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout after which a request for keys goes to the next peer that reports a gap.
pub(crate) const KEY_DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(2);

// Directives and content.

/// Time that a tree gets to deliver a directive which anti-entropy found first; about one cross-region hop.
/// In every rollout some heartbeat races with the broadcast.
pub(crate) const TREE_GRACE: Duration = Duration::from_millis(100);
/// The time for which content may queue ahead of other frames.
pub(crate) const QUEUE_DELAY: Duration = Duration::from_millis(250);
/// Minimum interval between two measurements of a path's round trip during downloads.
pub(crate) const PATH_PING_INTERVAL: Duration = Duration::from_secs(5);
/// A round trip that has grown beyond this, more than a satellite's, is taken for the queue of other hosts.
pub(crate) const BASE_RTT_MAX: Duration = Duration::from_millis(700);
/// Measurements older than this say nothing about the path.
pub(crate) const PATH_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Idle time after which a blob's recorded recipients expire, because they may have dropped the content.
pub(crate) const REFERRAL_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Minimum time between two reports of repairs. A divergence is always reported.
pub(crate) const REPAIR_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// A difference is forgotten after this time without a comparison.
pub(crate) const COMPARISON_TTL: Duration = Duration::from_secs(60);
/// Maximum time that one comparison adds to the age of a difference. Heartbeats go to random peers, and a peer
/// that was unreachable in between could not be repaired.
pub(crate) const AGE_STEP_MAX: Duration = Duration::from_secs(10);
/// Time for which a peer is deprioritized after failing a large transfer.
pub(crate) const AVOID_PERIOD: Duration = Duration::from_secs(10);

// Statuses.

/// Retention of a down node's status, so that operators can see which nodes are missing. Replaced nodes stay
/// listed just as long. One hour is a guess that balances outage visibility against stale entries.
pub const DOWN_RETENTION: Duration = Duration::from_secs(3_600);
/// Retention of the status of a down ephemeral node, which is not expected to return.
pub const EPHEMERAL_DOWN_RETENTION: Duration = Duration::from_secs(60);
/// Minimum interval between refutations. Two nodes that run on copies of one state directory would otherwise
/// refute each other in a tight loop.
pub(crate) const REFUTE_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Typical round-trip time of an update through the aggregator.
pub(crate) const PROPAGATION_TIME: Duration = Duration::from_millis(500);
/// Timeout for a status request, after which another peer may be tried.
pub(crate) const STATUS_REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Delay for coalescing details at each hop.
pub(crate) const DETAILS_HOP_DELAY: Duration = Duration::from_millis(10);
/// Interval at which unchanged details are repeated: a minimum, and a share for each node of the fleet.
pub(crate) const REPEAT_INTERVAL_MIN: Duration = Duration::from_secs(2);
pub(crate) const REPEAT_INTERVAL_PER_NODE: Duration = Duration::from_millis(20);
/// Delay for coalescing local updates, so that a version's arrival and activation are sent as one update.
pub(crate) const BATCH_DELAY: Duration = Duration::from_millis(60);
/// Delay for coalescing relayed updates at each hop toward the aggregator.
pub(crate) const RELAY_DELAY: Duration = Duration::from_millis(20);
/// Time for which updates are expedited.
pub(crate) const EXPEDITE_WINDOW: Duration = Duration::from_secs(2);
/// Delay of an expedited update at each hop, per node of the fleet. Nothing is expedited in a fleet so large
/// that this exceeds [`RELAY_DELAY`] (250 nodes), because every additional batch reaches every node.
pub(crate) const HOP_DELAY_PER_NODE: Duration = Duration::from_micros(80);
pub(crate) const HOP_DELAY_MIN: Duration = Duration::from_millis(1);
/// Grace period before a non-member with a status counts as down. Statuses propagate faster than membership,
/// so the node may have just joined.
pub(crate) const JOIN_GRACE: Duration = Duration::from_secs(5);

// Relations.

const _: () = {
    const fn ms(duration: Duration) -> u128 {
        duration.as_millis()
    }

    // A period has room for a direct and an indirect probe, and a suspect gets several periods to refute.
    assert!(2 * ms(DEFAULT_PROBE_RTT) < ms(DEFAULT_PROBE_PERIOD));
    assert!(3 * ms(DEFAULT_PROBE_PERIOD) < ms(DEFAULT_SUSPECT_TIMEOUT));
    // The next period's probe is not taken for a copy.
    assert!(ms(DUPLICATE_WINDOW) < ms(DEFAULT_PROBE_PERIOD));
    // A process notices every pause in which its peers can declare it down.
    assert!(ms(LAG_MIN) < ms(PAUSE_MIN) && ms(PAUSE_MIN) <= ms(FREEZE_MIN));
    assert!(ms(FREEZE_MIN) <= ms(DEFAULT_SUSPECT_TIMEOUT));
    // A silent connection is noticed in the period after its ping, and dialed twice before the verdict.
    assert!(
        ms(DEFAULT_PROBE_RTT) < ms(LINK_SILENCE_MIN)
            && ms(LINK_SILENCE_MIN) < ms(DEFAULT_PROBE_PERIOD)
    );
    assert!(ms(LINK_REDIAL_INTERVAL) < ms(DEFAULT_SUSPECT_TIMEOUT));
    // An attachment survives a lost refresh.
    assert!(2 * ms(ATTACH_REFRESH_INTERVAL) < ms(DEPENDENT_TTL));

    // A host is pinged repeatedly before the failover, and a publish outlasts one unresponsive host.
    assert!(2 * ms(FORWARD_TICK) < ms(HOST_TIMEOUT));
    assert!(ms(HOST_TIMEOUT) + ms(FORWARD_TICK) < ms(UNSENT_TIMEOUT));

    // An idle fleet is not taken for a silent one.
    assert!(3 * ms(DEFAULT_PROBE_PERIOD) <= ms(SILENCE_MIN));
    assert!(3 * ms(DEFAULT_HEARTBEAT_PERIOD) <= ms(SILENCE_MIN));
    // Former peers redial, or announce themselves to a seed, within the wait, including jitter. Redials that
    // overload or `UNDIALABLE_FACTOR` has slowed may come later.
    assert!(ms(DEFAULT_REDIAL_MAX) * 3 / 2 < ms(FORMER_PEERS_WAIT));
    assert!(ms(ANNOUNCE_BACKOFF_MAX) * 5 / 4 < ms(FORMER_PEERS_WAIT));
    // A joining node outwaits the gap timeout of an unreachable peer.
    assert!(ms(DEFAULT_GAP_WAIT.saturating_mul(UNREACHABLE_FACTOR)) < ms(UNRESPONSIVE_TIMEOUT));
    assert!(ms(SETTLE_TIMEOUT) < ms(UNRESPONSIVE_TIMEOUT));
    // Consumers get events or a gap within five minutes (I19).
    assert!(ms(KEEPER_WAIT) + ms(DEFAULT_GAP_WAIT.saturating_mul(UNREACHABLE_FACTOR)) < 300_000);

    // Statuses are expedited in fleets of up to 250 nodes.
    assert!(ms(HOP_DELAY_MIN) < ms(RELAY_DELAY));
    assert!(ms(HOP_DELAY_PER_NODE.saturating_mul(250)) == ms(RELAY_DELAY));
};
