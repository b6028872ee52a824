//! The ordered history of one run, which is the only input of the invariants.
//!
//! Both the simulation and real-process tests can record one, because it needs no access to a
//! node's internals. The recorder numbers the nodes, publishers and consumers.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{ChannelNames, Dot, DotRange, EventKey, NodeId, Time, VersionVector};
use cairn_merkle::Digest;

/// A node's number in this history.
pub type NodeIndex = u32;
/// A consumer's number in this history.
pub type ConsumerIndex = u32;
/// A session's number in this history; never used twice.
pub type SessionIndex = u64;

/// The owner of a consumer's cursor, which determines the delivery guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CursorMode {
    /// The node stores the cursor. After a broken session, events past the last confirmed ack are
    /// redelivered; earlier ones never are.
    ByNode,
    /// The consumer commits the cursor atomically with its side effects and presents it on reconnect:
    /// exactly-once delivery across all sessions and nodes.
    WithEffect,
}

/// A resource of a node that must stay bounded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantity {
    /// Number of entries in version vectors and cursors, which add overhead to every connection.
    Entries(&'static str),
    /// Bytes in memory, queues and logs.
    Bytes(&'static str),
}

/// An externally observable event. Its `Debug` form appears in simulation traces.
#[derive(Clone, Debug)]
pub enum Observation {
    /// A node acknowledged a published event.
    Published {
        node: NodeIndex,
        /// The publisher's idempotency key: one attempt and all of its retries share it.
        attempt: u128,
        /// The event's position in the log.
        dot: Dot,
        /// The id returned to the publisher. It differs from `dot` for an event of an ephemeral node.
        id: Dot,
        /// Hash of the submitted payload.
        payload: u64,
        topic: String,
        /// The cluster-wide key, if any.
        key: Option<EventKey>,
        /// The publisher's causal context, which delivery order must respect.
        context: VersionVector,
    },
    /// A node began writing an event to its own stream, whether or not it acknowledged the publish.
    Written { dot: Dot, topic: String, key: Option<EventKey>, names: ChannelNames },
    /// A consumer's channels have these names in all its sessions. Other consumers get all names.
    NamesSelected { consumer: ConsumerIndex, names: Vec<String> },
    /// The last disks that had these events were lost.
    Destroyed { events: Vec<DotRange> },
    /// A session began with a gap: a notification that events were skipped.
    Gap {
        consumer: ConsumerIndex,
        /// The events that the cursor skipped, limited to those the node had a valid reason to skip.
        skipped: Vec<Dot>,
        /// The gap's count, if known. It claims that the consumer missed something.
        count: Option<u64>,
    },
    /// A new consumer replaces games that lost their cursors. It must not receive any event that a
    /// consumer has received so far. While events are in transit, `within` has those that are not.
    SuccessorAdded { consumer: ConsumerIndex, within: Option<VersionVector> },
    /// A timer came due: every current subscriber must receive an event with this key.
    Due { key: EventKey, topic: String },
    /// A late timer firing was skipped, as the timer's declaration specifies.
    Skipped { key: EventKey },
    /// A new consumer made its first request to a node's process. Its first session must not start after a later event,
    /// unless a [`Observation::Gap`] comes first.
    Subscribed { consumer: ConsumerIndex },
    /// A session started.
    SessionOpened {
        consumer: ConsumerIndex,
        session: SessionIndex,
        node: NodeIndex,
        /// The cursor mode, which is the same in all sessions of a consumer.
        keeping: CursorMode,
        /// The consumer's join point: it must receive every later event. Only set in its first session.
        from: Option<VersionVector>,
        /// Subscribed topics; empty means all.
        topics: Vec<String>,
    },
    /// An event reached a consumer.
    Delivered {
        consumer: ConsumerIndex,
        session: SessionIndex,
        dot: Dot,
        /// Hash of the payload.
        payload: u64,
        topic: String,
        /// The cluster-wide key, if any.
        key: Option<EventKey>,
    },
    /// A poll ended without an event, a gap or an error.
    EmptyPage {
        consumer: ConsumerIndex,
        /// Whether the node had events that the consumer has not received.
        has_backlog: bool,
    },
    /// A session was refused or ended with an error.
    SessionFailed { consumer: ConsumerIndex },
    /// A node confirmed an ack, and will never again deliver events below `cursor` to this consumer. Only
    /// recorded for cursors that the node stores.
    Acked {
        consumer: ConsumerIndex,
        /// The only node bound by this guarantee.
        node: NodeIndex,
        cursor: VersionVector,
    },
    /// A node accepted a directive as the newest of its channel.
    Accepted {
        node: NodeIndex,
        channel: String,
        generation: u64,
        /// Digest of the target bundle.
        target: Digest,
    },
    /// A node made a version live.
    Activated {
        node: NodeIndex,
        channel: String,
        generation: u64,
        /// Digest of the bundle.
        target: Digest,
        /// Whether the node's durable state held the complete, uncorrupted and stageable bundle at this
        /// instant, checked from outside the node.
        intact: bool,
    },
    /// A node permanently rejected a version.
    Rejected {
        node: NodeIndex,
        channel: String,
        generation: u64,
        /// Digest of the bundle.
        target: Digest,
        /// Whether the bundle is actually valid.
        is_valid: bool,
    },
    /// A node applied a kill switch record, which its games must observe from now on.
    KillApplied {
        node: NodeIndex,
        rule: String,
        /// The record's position in the rule's history; the highest wins.
        order: u64,
        /// Whether the rule is now disabled.
        off: bool,
    },
    /// A game on a node's machine read its rules.
    Read {
        node: NodeIndex,
        channel: String,
        /// The version that each part of the read came from. Empty if nothing was live.
        parts: Vec<Digest>,
        /// The rules that the game saw as disabled.
        off: Vec<String>,
    },
    /// A completed or failed operation was retried.
    Retried {
        node: NodeIndex,
        /// Description of the operation.
        operation: String,
        /// Number of durable writes caused by the retry.
        writes: u64,
    },
    /// A sample of a node's resource usage.
    Usage { node: NodeIndex, resource: Quantity, amount: u64, limit: u64 },
    /// A node failed on its input or became unresponsive.
    Failed {
        node: NodeIndex,
        /// Description of the symptom.
        symptom: String,
    },
    /// A node crashed and lost all unsynced writes.
    Crashed { node: NodeIndex },
    /// A host was permanently lost, with any data that only it stored.
    Replaced {
        /// The host's id as an event origin.
        host: NodeId,
    },
    /// Fault injection ended. The fleet must now converge within a bounded time.
    FaultsEnded,
    /// The final state of a node.
    Settled {
        node: NodeIndex,
        /// Merkle root of the node's content.
        root: Digest,
        /// Version vector of the node's events.
        vector: VersionVector,
        /// Live generation and bundle per channel.
        live: BTreeMap<String, (u64, Digest)>,
    },
}

pub(crate) fn dots(&DotRange { stream, first, last }: &DotRange) -> impl Iterator<Item = Dot> {
    (first..=last).map(move |seq| Dot { stream, seq })
}

#[derive(Clone, Debug)]
pub struct Entry {
    /// Time since the start of the run.
    pub at: Time,
    pub observation: Observation,
}

/// All observations of a run, in order.
#[derive(Clone, Debug, Default)]
pub struct History {
    entries: Vec<Entry>,
}

impl History {
    #[must_use]
    pub fn new() -> History {
        History::default()
    }

    /// Appends an entry. `at` must not decrease.
    pub fn record(&mut self, at: Time, observation: Observation) {
        self.entries.push(Entry { at, observation });
    }

    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Returns the events of which every copy was lost.
    #[must_use]
    pub fn destroyed(&self) -> BTreeSet<Dot> {
        let ranges = self.entries.iter().flat_map(|entry| match &entry.observation {
            Observation::Destroyed { events } => events.as_slice(),
            _ => &[],
        });
        ranges.flat_map(dots).collect()
    }

    #[must_use]
    pub fn final_states(&self) -> BTreeMap<NodeIndex, &Entry> {
        self.entries
            .iter()
            .filter_map(|entry| match &entry.observation {
                Observation::Settled { node, .. } => Some((*node, entry)),
                _ => None,
            })
            .collect()
    }
}
