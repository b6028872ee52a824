//! Broadcasts records along the tree of their originating node. A directive is sent as a delta against its
//! predecessor.
//!
//! A directive uses only its proposer's tree. A node that learns it from etcd applies it at once but relays
//! it only when that tree reaches it, because several trees would stop where they meet.
//!
//! After a change every node sends a heartbeat to two peers. A node that learns of a directive from a
//! heartbeat, and from no tree within 100 ms, floods it. A hung host or a dead proposer
//! thus delays the nodes downstream by about 0.3 s in an idle fleet, and by up to the 2 s heartbeat period in
//! a busy one.
//!
//! A rollback must not wait for that, so its proposer floods it, like a kill switch. It names the
//! [`flood_origin`] instead of itself, and the trees stay as they are.

use std::collections::VecDeque;

use bytes::Bytes;
use cairn_merkle::{Digest, decode};

use super::Core;
use crate::interface::effects::Effects;
use crate::interface::output::Class;
use crate::records::directive::{
    ChannelRecord, DIRECTIVE_BYTES_MAX, Directive, Kind, SignedDirective,
};
use crate::records::notice::Notice;
use crate::types::id::{NodeId, Peer};
use crate::wire::frame::{Body, Record};
use crate::wire::patch;

/// Number of recent records whose origin is remembered.
const RECENT_MAX: usize = 64;
/// Maximum size of an encoded, signed directive.
const SIGNED_BYTES_MAX: usize = DIRECTIVE_BYTES_MAX + 128;

/// The route by which a channel record arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// The broadcast of this origin: the proposing node, or a [`flood_origin`].
    Tree(NodeId),
    /// Anti-entropy.
    Repair,
    /// A flood of the whole record, because a tree failed. It ends at the nodes that have the record.
    Flood,
}

/// The origin whose tree first delivered each recent record. Several origins may broadcast the same record.
#[derive(Debug, Default)]
pub(crate) struct RecentOrigins(VecDeque<(Digest, NodeId)>);

impl RecentOrigins {
    fn insert(&mut self, record: Digest, origin: NodeId) {
        if self.0.len() >= RECENT_MAX {
            self.0.pop_front();
        }
        self.0.push_back((record, origin));
    }

    fn origin(&self, record: &Digest) -> Option<NodeId> {
        self.0.iter().rfind(|(known, _)| known == record).map(|(_, origin)| *origin)
    }
}

/// Returns the origin under which a record is flooded. It is new for each record, and no node's id. So no link is
/// pruned for it, and a node that takes it for a tree's root also pushes the record to its whole view.
fn flood_origin(record: &Digest) -> NodeId {
    NodeId(std::array::from_fn(|at| record.0[at]))
}

impl Core {
    /// Returns the origin under which this node broadcasts a record that was proposed here.
    pub(crate) fn origin_of_proposal(&self, digest: &Digest, record: &ChannelRecord) -> NodeId {
        let mut chain = record.chain.iter().map_while(|one| Directive::decode(&one.body).ok());
        let kind = chain.next().and_then(|newest| Kind::of(&newest, chain.next().as_ref()));
        if kind.is_some_and(Kind::is_rollback) { flood_origin(digest) } else { self.own.node }
    }

    /// Sends a frame to every connected peer in the view except `from`.
    ///
    /// A kill switch or a rollback also goes to the connected peers outside the view. A node that joined late is in
    /// few views beyond its two ring neighbors', so the loss of those could cut it off. Both use the same links,
    /// so that a rollback cannot overtake a kill switch.
    pub(crate) fn flood(
        &self,
        body: &Body,
        from: Option<Peer>,
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        let is_urgent = match body {
            Body::Notice(notice) => notice.kind == Notice::KILL,
            Body::DirectiveDelta { .. } | Body::Broadcast { .. } => true,
            _ => false,
        };
        let view = &self.overlay.view;
        let peers = view.up().chain(view.outside().filter(|_| is_urgent));
        for to in peers.filter(|to| from != Some(*to)) {
            fx.send_traced(to, body.clone(), Class::Directive, trace);
        }
    }

    /// Returns the candidates for an eager push: the view, and peers outside it that sent a graft.
    pub(crate) fn push_candidates(&self) -> impl Iterator<Item = Peer> {
        let others =
            self.overlay.trees.grafted_peers().filter(|peer| !self.overlay.view.contains(peer));
        self.overlay.view.up().chain(others)
    }

    pub(crate) fn is_eager(&self, peer: &Peer, origin: &NodeId) -> bool {
        match self.overlay.view.contains(peer) {
            true => self.overlay.trees.is_eager(peer, origin),
            false => self.overlay.trees.is_grafted(peer, origin),
        }
    }

    /// Makes `from` the parent for `origin`. If the first parent is in another region, a near peer is grafted to
    /// compete with it: views are not symmetric, so there may be no near node that pushes to this one.
    pub(crate) fn on_first_delivery(&mut self, origin: NodeId, from: Peer) {
        if self.overlay.trees.parent(&origin).is_none()
            && let Some(near) = self.overlay.view.near_alternative(&from)
        {
            self.overlay.trees.graft(origin, near);
        }
        self.overlay.trees.on_first_delivery(origin, from);
    }

    /// Pushes a new record to the eager peers of `origin` except `from`, or floods it.
    pub(crate) fn broadcast(
        &mut self,
        origin: NodeId,
        (digest, record): (Digest, &Record),
        from: Option<Peer>,
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        self.overlay.recent_origins.insert(digest, origin);
        if origin == flood_origin(&digest) {
            return self.flood(&broadcast_body(origin, record), from, trace, fx);
        }
        if let Some(from) = from {
            self.on_first_delivery(origin, from);
        }
        let delta = match record {
            Record::Head(head) => self
                .records
                .transfer
                .cache
                .delta(&head.bundle.digest)
                .map(|parts| (head.bundle.digest, parts)),
            _ => None,
        };
        let mut cached = None;
        for to in self.push_candidates().filter(|to| from != Some(*to)) {
            if self.is_eager(&to, &origin) {
                if let Some((bundle, parts)) = delta {
                    fx.send(to, Body::Delta { bundle, parts: parts.to_vec() }, Class::Directive);
                }
                let body = cached.get_or_insert_with(|| broadcast_body(origin, record)).clone();
                fx.send_traced(to, body, Class::Directive, trace);
            }
        }
    }

    /// Relays a channel's highest record when it first arrives over a tree, even if the coordinator delivered
    /// it earlier: downstream nodes are waiting for it.
    pub(crate) fn relay(
        &mut self,
        origin: NodeId,
        digest: Digest,
        channel: &str,
        from: Peer,
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        if self.overlay.recent_origins.origin(&digest).is_some() {
            return self.on_duplicate(origin, &digest, from);
        }
        // Relay the local copy, because the chain of a duplicate record is not verified.
        if let Some(record) = self.records.channels.highest(channel).cloned() {
            self.broadcast(origin, (digest, &Record::Channel(record)), Some(from), trace, fx);
        }
    }

    /// Floods a channel's record unless a tree has delivered it by now. The rest of a broken branch is
    /// missing it too.
    pub(crate) fn flood_if_missed(&self, channel: &str, fx: &mut Effects<'_>) {
        let Some(record) = self.records.channels.highest(channel) else { return };
        if record
            .newest()
            .is_some_and(|newest| self.overlay.recent_origins.origin(&newest.digest()).is_none())
        {
            self.flood(&Body::Channel(record.clone()), None, None, fx);
        }
    }

    /// Prunes the sender of a duplicate if the same origin's tree delivered the record first.
    pub(crate) fn on_duplicate(&mut self, origin: NodeId, digest: &Digest, from: Peer) {
        let first = self.overlay.recent_origins.origin(digest);
        if first == Some(origin) && origin != flood_origin(digest) {
            self.overlay.trees.on_duplicate(origin, from);
        }
    }

    /// Applies a directive delta, or requests the full record if the base is unknown.
    pub(crate) fn on_directive_delta(
        &mut self,
        peer: Peer,
        (origin, channel): (NodeId, String),
        (base_prefix, patch): ([u8; 8], &[u8]),
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        let chain = self.records.channels.highest(&channel).map_or(&[][..], |record| &record.chain);
        // An older base would yield a chain that is too short.
        let bases = chain.iter().take(2);
        let index =
            bases.into_iter().position(|signed| signed.digest().0.starts_with(&base_prefix));
        let record = index.and_then(|index| {
            let record = ChannelRecord { chain: chain[index..].to_vec() };
            let base = encoded(record.newest()?);
            let next = patch::apply(&base, patch, SIGNED_BYTES_MAX)?;
            let (next, _) = decode::take_from_bytes::<SignedDirective>(&next).ok()?;
            Some(ChannelRecord::following(Some(&record), next))
        });
        match record {
            Some(record) => self.on_channel_record(peer, record, trace, Route::Tree(origin), fx),
            None => fx.send(peer, Body::ChannelRequest { channel }, Class::Directive),
        }
    }

    pub(crate) fn on_channel_request(&self, peer: Peer, channel: &str, fx: &mut Effects<'_>) {
        if let Some(record) = self.records.channels.highest(channel) {
            fx.send(peer, Body::Channel(record.clone()), Class::Directive);
        }
    }
}

fn broadcast_body(origin: NodeId, record: &Record) -> Body {
    let full = || Body::Broadcast { origin, records: vec![record.clone()] };
    let Record::Channel(ChannelRecord { chain }) = record else { return full() };
    let [newest, base, ..] = &chain[..] else { return full() };
    let Some((channel, _)) = Directive::peek(&newest.body) else { return full() };
    let patch = Bytes::from(patch::between(&encoded(base), &encoded(newest)));
    let digest = base.digest().0;
    let base = std::array::from_fn(|at| digest[at]);
    Body::DirectiveDelta { origin, channel: channel.to_owned(), base, patch }
}

fn encoded(signed: &SignedDirective) -> Vec<u8> {
    // Writing to memory cannot fail.
    postcard::to_vec(signed).unwrap_or_default()
}
