//! The starting position of a new consumer that waits while a restarted controller waits for its hosts.
//!
//! The join point is known only at the end of that wait, and would skip everything that was published during it. An
//! earlier vector would not do either: a peer's may lack the backlog of a site that is still away, which the consumer
//! would then get as if it were new. But every node knows its own streams. So a comparison with a node *marks* its
//! position, and its later events are new. The events of other nodes are skipped, with a gap.

use std::collections::BTreeSet;

use crate::Time;
use crate::causality::vector::VersionVector;
use crate::timing::PROMPT_COMPARISON;
use crate::types::id::{NodeId, Peer, Stream};

/// Maximum number of members that are asked for a comparison, because each may need a handshake. If others publish
/// during the wait, the consumer gets a gap.
const ASKED_MAX: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// The time at which a consumer first had to wait.
    pub(crate) wanted_at: Option<Time>,
    /// The time of the first comparison with any peer.
    pub(crate) compared_at: Option<Time>,
    /// The fleet's events as of the first comparison during the wait.
    first_view: Option<VersionVector>,
    /// The nodes that have shown their own position, and those positions.
    marked: BTreeSet<NodeId>,
    positions: VersionVector,
    asked: BTreeSet<NodeId>,
}

impl Marks {
    /// Records a comparison with `node`, after which the fleet is known to have `view`.
    pub(crate) fn record(&mut self, node: NodeId, view: VersionVector) {
        if self.marked.insert(node) {
            view.by_origin(node).for_each(|(stream, seq)| self.positions.advance(*stream, *seq));
        }
        self.first_view.get_or_insert(view);
    }

    pub(crate) fn may_ask(&self) -> bool {
        self.wanted_at.is_some() && self.first_view.is_some() && self.asked.len() < ASKED_MAX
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
        requested: &VersionVector,
        present: VersionVector,
    ) -> (VersionVector, bool) {
        // A later view may include events from after the request.
        let is_prompt = (self.compared_at.zip(self.wanted_at))
            .is_some_and(|(compared, wanted)| compared.since(wanted) <= PROMPT_COMPARISON);
        if is_prompt && self.first_view.is_none() {
            return (present, false);
        }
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
            let views = [requested].into_iter().chain(self.first_view.iter().filter(|_| is_prompt));
            let mut known = views.flat_map(|view| view.by_origin(stream.origin));
            known.any(|(known, last)| (known.incarnation, *last) >= (stream.incarnation, seq))
        };
        let has_gap = start.iter().any(|(stream, seq)| !is_older(stream, *seq));
        (start, has_gap)
    }
}
