//! Broadcasts records along the tree of their originating node. A directive is sent as a delta against its
//! predecessor.
//!
//! A directive uses only its proposer's tree. A node that learns it from etcd applies it at once but relays
//! it only when that tree reaches it, because several trees would stop where they meet.
//!
//! After a change every node sends a pulse to two peers. A node that learns of a directive from a pulse,
//! and from no tree within 100 ms, floods it. A hung host, a dead proposer or a protocol 2 watcher thus
//! delays the nodes behind it by about 0.3 s in an idle fleet, and by up to the 2 s pulse period in a busy
//! one.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use cairn_merkle::Digest;

use super::Core;
use crate::directive::{ChannelRecord, DIRECTIVE_BYTES_MAX, Directive, SignedDirective};
use crate::frame::{Body, Record};
use crate::fx::Fx;
use crate::id::{NodeId, Peer};
use crate::output::Class;
use crate::patch;

/// Records of which is remembered along whose tree they came first.
const HEARD_MAX: usize = 64;
/// Most bytes of a signed directive, encoded.
const SIGNED_BYTES_MAX: usize = DIRECTIVE_BYTES_MAX + 128;

/// How long a tree may still take with a directive that a comparison found: in every release some pulse meets
/// it on its way. About one hop between regions.
pub(crate) const TREE_GRACE: Duration = Duration::from_millis(100);

/// The way by which a channel's record came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// Along the tree of the node that proposed it.
    Tree(NodeId),
    /// By a comparison of content.
    Repair,
    /// Over every link, because a tree failed. A flood ends at the nodes that have the record.
    Flood,
}

/// Along whose trees the newest records came first. Several nodes may tell the same one, each along its own.
#[derive(Debug, Default)]
pub(crate) struct Heard(VecDeque<(Digest, NodeId)>);

impl Heard {
    fn note(&mut self, record: Digest, origin: NodeId) {
        if self.0.len() >= HEARD_MAX {
            self.0.pop_front();
        }
        self.0.push_back((record, origin));
    }

    fn origin(&self, record: &Digest) -> Option<NodeId> {
        self.0.iter().rfind(|(known, _)| known == record).map(|(_, origin)| *origin)
    }
}

impl Core {
    /// Who may want news from here: the view, and who asked for somebody's.
    pub(crate) fn listeners(&self) -> impl Iterator<Item = Peer> {
        let others = self.trees.asking().filter(|peer| !self.view.contains(peer));
        self.view.up().chain(others)
    }

    /// Whether one of them wants the news of `origin`.
    pub(crate) fn wants(&self, peer: &Peer, origin: &NodeId) -> bool {
        match self.view.contains(peer) {
            true => self.trees.wants(peer, origin),
            false => self.trees.asks(peer, origin),
        }
    }

    /// A record is news here: it goes on to every peer of the view that wants it from us, but not to the one
    /// that it came from.
    pub(crate) fn spread(
        &mut self,
        origin: NodeId,
        (digest, record): (Digest, &Record),
        from: Option<Peer>,
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) {
        self.heard.note(digest, origin);
        if let Some(from) = from {
            self.trees.first(origin, from);
        }
        let delta = match record {
            Record::Head(head) => self
                .transfer
                .recent
                .delta(&head.bundle.digest)
                .map(|parts| (head.bundle.digest, parts)),
            _ => None,
        };
        let mut news = None;
        for to in self.listeners().filter(|to| from != Some(*to)) {
            if self.wants(&to, &origin) {
                if let Some((bundle, parts)) = delta {
                    fx.send(to, Body::Delta { bundle, parts: parts.to_vec() }, Class::Directive);
                }
                let body = news.get_or_insert_with(|| news_of(origin, record)).clone();
                fx.send_traced(to, body, Class::Directive, trace);
            }
        }
    }

    /// A channel's highest record came along a tree. It goes on the first time, even where the coordinator was
    /// faster: the nodes behind this one wait for it.
    pub(crate) fn relay(
        &mut self,
        origin: NodeId,
        digest: Digest,
        channel: &str,
        from: Peer,
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) {
        if self.heard.origin(&digest).is_some() {
            return self.heard_again(origin, &digest, from);
        }
        // Our copy: of a record that is known, nobody checked the rest of the peer's chain.
        if let Some(record) = self.channels.highest(channel).cloned() {
            self.spread(origin, (digest, &Record::Channel(record)), Some(from), trace, fx);
        }
    }

    /// Floods a channel's record unless a tree has brought it by now: the rest of a broken branch lacks it too.
    pub(crate) fn flood_if_missed(&self, channel: &str, fx: &mut Fx<'_>) {
        let Some(record) = self.channels.highest(channel) else { return };
        if record.newest().is_some_and(|newest| self.heard.origin(&newest.digest()).is_none()) {
            self.tell_all(&Body::Channel(record.clone()), None, None, fx);
        }
    }

    /// A record came that is known here.
    pub(crate) fn heard_again(&mut self, origin: NodeId, digest: &Digest, from: Peer) {
        if self.heard.origin(digest) == Some(origin) {
            self.trees.again(origin, from);
        }
    }

    /// The directive after one that we are thought to have.
    pub(crate) fn next(
        &mut self,
        peer: Peer,
        (origin, channel): (NodeId, String),
        (before, patch): ([u8; 8], &[u8]),
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) {
        let chain = self.channels.highest(&channel).map_or(&[][..], |record| &record.chain);
        // Further down the chain would be too short.
        let near = chain.iter().take(2);
        let place = near.into_iter().position(|signed| signed.digest().0.starts_with(&before));
        let record = place.and_then(|place| {
            let record = ChannelRecord { chain: chain[place..].to_vec() };
            let base = encoded(record.newest()?);
            let next = patch::apply(&base, patch, SIGNED_BYTES_MAX)?;
            let (next, _) = postcard::take_from_bytes::<SignedDirective>(&next).ok()?;
            Some(ChannelRecord::following(Some(&record), next))
        });
        match record {
            Some(record) => self.offered(peer, record, trace, Route::Tree(origin), fx),
            None => fx.send(peer, Body::ChannelAsk { channel }, Class::Directive),
        }
    }

    /// A peer wants a channel's whole register.
    pub(crate) fn channel_asked(&self, peer: Peer, channel: &str, fx: &mut Fx<'_>) {
        if let Some(record) = self.channels.highest(channel) {
            fx.send(peer, Body::Channel(record.clone()), Class::Directive);
        }
    }
}

fn news_of(origin: NodeId, record: &Record) -> Body {
    let whole = || Body::News { origin, records: vec![record.clone()] };
    let Record::Channel(ChannelRecord { chain }) = record else { return whole() };
    let [newest, before, ..] = &chain[..] else { return whole() };
    let Some((channel, _)) = Directive::peek(&newest.body) else { return whole() };
    let patch = Bytes::from(patch::between(&encoded(before), &encoded(newest)));
    let digest = before.digest().0;
    let before = std::array::from_fn(|at| digest[at]);
    Body::Next { origin, channel: channel.to_owned(), before, patch }
}

fn encoded(signed: &SignedDirective) -> Vec<u8> {
    // Writing to memory cannot fail.
    postcard::to_stdvec(signed).unwrap_or_default()
}
