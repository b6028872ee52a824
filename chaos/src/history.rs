//! The ordered history of one run, which is the only input of the invariants.
//!
//! Both the simulation and real-process tests can record one, because it needs no access to a
//! node's internals. The recorder numbers the nodes, publishers and consumers.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{Dot, DotRange, EventKey, NodeId, Time, VersionVector};
use cairn_merkle::Digest;

/// A node's number in this history.
pub type NodeIndex = u32;
/// A consumer's number in this history.
pub type ConsumerIndex = u32;
/// A session's number in this history; never used twice.
pub type SessionIndex = u64;

/// How a consumer keeps its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeping {
    /// The node keeps the cursor. Deliveries after the last answered ack come again after a
    /// broken session; none at or before it does.
    ByNode,
    /// The consumer commits the cursor together with its effect and presents it: each event
    /// exactly once over its whole life, at whichever node.
    WithEffect,
}

/// What a node keeps of something that could grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantity {
    /// Names in vectors and cursors: the more, the more is said on every connection.
    Names(&'static str),
    /// Bytes in memory, queues and logs.
    Bytes(&'static str),
}

/// One thing that happened.
#[derive(Clone, Debug)]
pub enum Happened {
    /// A publisher was told that its event is accepted under `dot`.
    Published {
        /// Where.
        node: NodeIndex,
        /// The publisher's idempotency key: one attempt and all of its retries share it.
        attempt: u128,
        /// The event's position in the log.
        dot: Dot,
        /// The id that was answered. It differs from `dot` for an event of an ephemeral node.
        id: Dot,
        /// A hash of the payload that was handed over.
        payload: u64,
        /// The topic.
        topic: String,
        /// The cluster-wide key, if any.
        key: Option<EventKey>,
        /// What the publisher had seen: deliveries must respect it.
        context: VersionVector,
    },
    /// A node began to write an event of its own stream, whether or not it answered the publisher.
    Written {
        /// Its position.
        dot: Dot,
        /// Its topic.
        topic: String,
        /// Its key.
        key: Option<EventKey>,
    },
    /// The last disks that had these events were lost.
    Destroyed {
        /// The events.
        events: Vec<DotRange>,
    },
    /// A session began with a gap.
    Gap {
        /// The consumer.
        consumer: ConsumerIndex,
        /// The events by which its cursor advanced, as far as the node had a cause to skip them.
        skipped: Vec<Dot>,
        /// Whether the gap had a count, which claims that the consumer missed something.
        is_counted: bool,
    },
    /// A new consumer replaces games that lost their cursors. It must not receive any event that a
    /// consumer has received so far.
    Succeeds {
        /// The new consumer.
        consumer: ConsumerIndex,
    },
    /// A timer came due: whoever subscribes by now is owed an event under this key.
    Due {
        /// The key.
        key: EventKey,
        /// Its topic.
        topic: String,
    },
    /// What was due is not told any more, as its declaration says for one that is late.
    Skipped {
        /// The key.
        key: EventKey,
    },
    /// A session started.
    SessionOpened {
        /// Who.
        consumer: ConsumerIndex,
        /// Its number.
        session: SessionIndex,
        /// Where.
        node: NodeIndex,
        /// How this consumer keeps its place; the same in all of its sessions.
        keeping: Keeping,
        /// What was before a new consumer's time: it is owed all the rest. Only in its first
        /// session.
        from: Option<VersionVector>,
        /// Topics asked for; empty means all.
        topics: Vec<String>,
    },
    /// An event reached a consumer.
    Delivered {
        /// Who.
        consumer: ConsumerIndex,
        /// In which session.
        session: SessionIndex,
        /// Which event.
        dot: Dot,
        /// A hash of its payload.
        payload: u64,
        /// Its topic.
        topic: String,
        /// Its cluster-wide key.
        key: Option<EventKey>,
    },
    /// A poll ended without an event, a gap or an error.
    EmptyPage {
        /// Who.
        consumer: ConsumerIndex,
        /// Whether its node had events that the consumer has not received.
        has_backlog: bool,
    },
    /// A session was refused or ended with an error.
    SessionFailed {
        /// Whose.
        consumer: ConsumerIndex,
    },
    /// A node answered an ack: it will never deliver below `cursor` to this consumer again. Only
    /// of consumers whose place the node keeps.
    Acked {
        /// Who.
        consumer: ConsumerIndex,
        /// Where: the promise is this node's.
        node: NodeIndex,
        /// Up to where.
        cursor: VersionVector,
    },
    /// A node took a directive as the newest of its channel.
    Accepted {
        /// Where.
        node: NodeIndex,
        /// The channel.
        channel: String,
        /// The directive's place in the channel's history.
        generation: u64,
        /// Its target.
        target: Digest,
    },
    /// A node made a version live.
    Activated {
        /// Where.
        node: NodeIndex,
        /// The channel.
        channel: String,
        /// The directive's generation.
        generation: u64,
        /// The bundle.
        target: Digest,
        /// Whether everything that the bundle names was there, intact and stageable, when an
        /// observer outside the node looked at its durable state at this instant.
        intact: bool,
    },
    /// A candidate failed at a node, for good.
    Rejected {
        /// Where.
        node: NodeIndex,
        /// The channel.
        channel: String,
        /// The directive's generation.
        generation: u64,
        /// The bundle.
        target: Digest,
        /// Whether an observer finds nothing wrong with the bundle.
        sound: bool,
    },
    /// A rule is switched off at a node, or on again: from here on its games go by that.
    Switched {
        /// Where.
        node: NodeIndex,
        /// Which rule.
        rule: String,
        /// The record's place in the rule's history: the highest wins.
        order: u64,
        /// Off, or on again.
        off: bool,
    },
    /// A game on a node's machine read its rules.
    Read {
        /// Where.
        node: NodeIndex,
        /// The channel.
        channel: String,
        /// The versions that the parts of what it saw are from; none when it got nothing.
        parts: Vec<Digest>,
        /// The rules that were off for it.
        off: Vec<String>,
    },
    /// Something was tried again that had been done before, or had failed.
    Retried {
        /// Where.
        node: NodeIndex,
        /// What.
        what: String,
        /// Durable writes that this caused.
        writes: u64,
    },
    /// A node was measured.
    Kept {
        /// Which.
        node: NodeIndex,
        /// What.
        what: Quantity,
        /// How much there is.
        amount: u64,
        /// How much there may be.
        limit: u64,
    },
    /// A node broke down over what it was given, or answers nobody any more.
    Broke {
        /// Which.
        node: NodeIndex,
        /// How that showed.
        how: String,
    },
    /// A node lost everything that was not synced.
    Crashed {
        /// Which.
        node: NodeIndex,
    },
    /// A host is gone for good, with whatever only it had.
    Replaced {
        /// As the origin of events.
        host: NodeId,
    },
    /// Faults are over; from here on the fleet has a bounded time to agree.
    FaultsEnded,
    /// The state of a node at the end.
    Settled {
        /// Which.
        node: NodeIndex,
        /// Its content root.
        root: Digest,
        /// Its events.
        vector: VersionVector,
        /// Its live generation and bundle per channel.
        live: BTreeMap<String, (u64, Digest)>,
    },
}

/// The events of a range.
pub(crate) fn dots(&DotRange { stream, first, last }: &DotRange) -> impl Iterator<Item = Dot> {
    (first..=last).map(move |seq| Dot { stream, seq })
}

/// One line of a history.
#[derive(Clone, Debug)]
pub struct Entry {
    /// When, since the start.
    pub at: Time,
    /// What.
    pub happened: Happened,
}

/// Everything that an observer outside the nodes saw, in order.
#[derive(Clone, Debug, Default)]
pub struct History {
    entries: Vec<Entry>,
}

impl History {
    /// An empty history.
    #[must_use]
    pub fn new() -> History {
        History::default()
    }

    /// Adds one line; `at` never goes back.
    pub fn record(&mut self, at: Time, happened: Happened) {
        self.entries.push(Entry { at, happened });
    }

    /// All lines in order.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The events of which every copy was lost.
    #[must_use]
    pub fn destroyed(&self) -> BTreeSet<Dot> {
        let ranges = self.entries.iter().flat_map(|entry| match &entry.happened {
            Happened::Destroyed { events } => events.as_slice(),
            _ => &[],
        });
        ranges.flat_map(dots).collect()
    }

    /// The last state of each node, as recorded at the end.
    #[must_use]
    pub fn settled(&self) -> BTreeMap<NodeIndex, &Entry> {
        self.entries
            .iter()
            .filter_map(|entry| match &entry.happened {
                Happened::Settled { node, .. } => Some((*node, entry)),
                _ => None,
            })
            .collect()
    }
}
