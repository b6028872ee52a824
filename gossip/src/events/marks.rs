//! The starting position of a new consumer that has waited for the join point, and whether it has missed events.
//!
//! The join point skips everything that was published during the wait. That is a gap, unless every skipped event is
//! known to be older than the consumer's first request: this node had it then, or a peer's vector has it and has not
//! advanced since.
//!
//! A restarted controller's wait for its hosts is too long to skip. An earlier vector would not do: a peer's may lack the
//! backlog of a site that is still away, which the consumer would then get as if it were new. But every node knows its own
//! streams. So a comparison with a node *marks* its position, and its later events are new.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::Time;
use crate::causality::vector::VersionVector;
use crate::types::id::{NodeId, Peer, Stream};

/// Maximum number of members that are asked for a comparison, because each may need a handshake. If others publish
/// during the wait, the consumer gets a gap.
const ASKED_MAX: usize = 32;
/// Maximum number of peers' vectors that are kept as proof of their events' age. A quiet fleet has only a few different
/// ones. Beyond it the oldest is dropped, so the consumer may get a gap.
const UNCHANGED_MAX: usize = 16;

/// The first request of a new consumer that has to wait.
#[derive(Clone, Debug)]
pub struct FirstRequest {
    pub at: Time,
    /// The [`Replica::fleet_vector`](crate::Replica::fleet_vector) at that time. While the log is read, that is its end.
    pub vector: Arc<VersionVector>,
}

#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// Whether a consumer has had to wait.
    pub(crate) is_wanted: bool,
    /// The fleet's events as of the first comparison during the wait.
    first_view: Option<VersionVector>,
    /// The nodes that have shown their own position, and those positions.
    marked: BTreeSet<NodeId>,
    positions: VersionVector,
    asked: BTreeSet<NodeId>,
    /// Peers' vectors during the wait, each with the time since which it had not advanced.
    unchanged: Vec<(Time, VersionVector)>,
}

impl Marks {
    /// Records a comparison with `node`, after which the fleet is known to have `view`.
    pub(crate) fn record(&mut self, node: NodeId, view: VersionVector) {
        if self.marked.insert(node) {
            view.by_origin(node).for_each(|(stream, seq)| self.positions.advance(*stream, *seq));
        }
        self.first_view.get_or_insert(view);
    }

    /// Records that all events in `vector` existed at the time `since`.
    pub(crate) fn record_unchanged(&mut self, since: Time, vector: &VersionVector) {
        let is_implied =
            |(at, known): &(Time, VersionVector)| *at <= since && known.dominates(vector);
        if self.unchanged.iter().any(is_implied) {
            return;
        }
        self.unchanged.retain(|(at, known)| *at < since || !vector.dominates(known));
        if self.unchanged.len() == UNCHANGED_MAX {
            self.unchanged.remove(0);
        }
        self.unchanged.push((since, vector.clone()));
    }

    /// Frees the peers' vectors if no consumer has waited for the join point.
    pub(crate) fn drop_unwanted(&mut self) {
        if !self.is_wanted {
            self.unchanged = Vec::new();
        }
    }

    pub(crate) fn may_ask(&self) -> bool {
        self.is_wanted && self.first_view.is_some() && self.asked.len() < ASKED_MAX
    }

    /// Returns the `members` to ask now. Those that are known to publish come first.
    pub(crate) fn next_round(&mut self, members: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
        let is_new = |node: &NodeId| !self.marked.contains(node) && !self.asked.contains(node);
        let mut round = Vec::from_iter(members.filter(is_new));
        let view = self.first_view.iter();
        round.sort_by_key(|node| view.clone().all(|view| view.by_origin(*node).next().is_none()));
        round.truncate(ASKED_MAX - self.asked.len());
        self.asked.extend(&round);
        round
    }

    /// See [`Replica::start_after_wait`](crate::Replica::start_after_wait). `present` is the fleet's vector.
    pub(crate) fn start(
        &self,
        own: Peer,
        request: &FirstRequest,
        present: VersionVector,
    ) -> (VersionVector, bool) {
        let requested = request.vector.as_ref();
        // A restored disk may lack events of earlier boots.
        let is_marked = |stream: &Stream| {
            (stream.origin, stream.incarnation.boot) == (own.node, own.boot)
                || self.marked.contains(&stream.origin)
        };
        let marked =
            requested.iter().chain(self.positions.iter()).filter(|(stream, _)| is_marked(stream));
        let others = present.iter().filter(|(stream, _)| !is_marked(stream));
        let mut start = VersionVector::new();
        start.raise_horizon(present.horizon());
        marked.chain(others).for_each(|(stream, seq)| start.advance(*stream, *seq));

        // A peer's vector may name only the newest incarnation of each origin.
        let is_older = |stream: &Stream, seq: u64| {
            let unchanged = self.unchanged.iter().filter(|(since, _)| *since <= request.at);
            let views = [requested].into_iter().chain(unchanged.map(|(_, vector)| vector));
            let mut known = views.flat_map(|view| view.by_origin(stream.origin));
            known.any(|(known, last)| (known.incarnation, *last) >= (stream.incarnation, seq))
        };
        let has_gap = start.iter().any(|(stream, seq)| !is_older(stream, *seq));
        (start, has_gap)
    }
}
