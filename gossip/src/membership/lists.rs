//! Long lists of members.
//!
//! foca searches all members for each entry of a packet, retransmits every entry that is news, and answers an
//! announcement with one packet, which holds about 1,300 members. In a large fleet this module therefore drops the
//! entries that change nothing, keeps a joining node from gossiping the whole list back, and fetches the rest of
//! the list in pages.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::time::Duration;

use bytes::Bytes;
use foca::{Codec as _, Message, PostcardCodec, State};

use super::Membership;
use crate::frame::Body;
use crate::fx::Fx;
use crate::id::{NodeId, Peer};
use crate::identity::Identity;
use crate::output::Class;

/// A list of this length may have been cut to fit its packet. It holds some hundred members.
const LONG_LIST_BYTES: usize = 16 * 1024;
/// From this length on, the updates of a packet are filtered.
const FILTERED_BYTES: usize = 512;
/// The length at which a page ends.
const PAGE_BYTES: usize = 48 * 1024;
/// For how long after it has met the fleet a node is the only one to whom a list is news.
const JOINING_FOR: Duration = Duration::from_secs(30);

type Entry = foca::Member<Identity>;

/// The entries of a list, each with its bytes.
fn entries(mut list: &[u8]) -> impl Iterator<Item = (Entry, &[u8])> {
    std::iter::from_fn(move || {
        let before = list;
        let entry = PostcardCodec.decode_member(&mut list).ok()?;
        Some((entry, &before[..before.len() - list.len()]))
    })
}

impl Membership {
    /// Passes a packet to foca. `rest` is what follows its header: a count, and the entries.
    pub(super) fn take_packet(
        &mut self,
        peer: Peer,
        packet: &[u8],
        (message, rest): (&Message<Identity>, &[u8]),
        fx: &mut Fx<'_>,
    ) {
        let (header, list) =
            (&packet[..packet.len() - rest.len()], rest.get(2..).unwrap_or_default());
        let is_cut = *message == Message::Feed && list.len() >= LONG_LIST_BYTES;
        if *message == Message::Feed && !is_cut {
            self.compare_lists(
                peer,
                (Unbounded, Unbounded),
                entries(list).map(|(one, _)| one.id().peer),
            );
        }
        let filtered = (list.len() >= FILTERED_BYTES).then(|| {
            let news =
                entries(list).take_while(|_| !is_cut).filter(|(entry, _)| self.is_news(entry));
            let news: Vec<&[u8]> = news.map(|(_, bytes)| bytes).collect();
            [header, &(news.len() as u16).to_be_bytes(), &news.concat()].concat()
        });
        // foca's own errors are everyday: a packet for an earlier life of ours, junk members.
        if let Err(error) =
            self.foca.handle_data(filtered.as_deref().unwrap_or(packet), &mut self.runtime)
        {
            tracing::debug!(from = %peer, %error, "membership packet");
        }
        if is_cut {
            // The peer may run a release without pages.
            self.apply(list, fx);
            if self.paged.is_none_or(|at| fx.now.since(at) >= fx.config.suspect_timeout) {
                self.paged = Some(fx.now);
                fx.send(peer, Body::MembersAsk, Class::Member);
            }
        }
    }

    /// Whether an entry says more than that a known member has always been alive.
    fn is_news(&self, entry: &Entry) -> bool {
        (entry.state(), entry.incarnation()) != (State::Alive, 0)
            || self.roster.identity(&entry.id().peer).as_ref() != Some(entry.id())
    }

    fn apply(&mut self, list: &[u8], fx: &Fx<'_>) {
        let news: Vec<Entry> =
            entries(list).map(|(entry, _)| entry).filter(|entry| self.is_news(entry)).collect();
        let has_joined = self.met.is_some_and(|met| fx.now.since(met) >= JOINING_FOR);
        if let Err(error) = self.foca.apply_many(news.into_iter(), has_joined, &mut self.runtime) {
            tracing::debug!(%error, "list of members");
        }
    }

    /// Answers [`Body::MembersAsk`].
    pub(crate) fn send_pages(&self, to: Peer, fx: &mut Fx<'_>) {
        let mut all: Vec<&Entry> =
            self.foca.iter_members().filter(|one| one.id().peer != to).collect();
        all.sort_unstable_by_key(|one| one.id().peer);
        let (mut after, mut list) = (None, Vec::new());
        for runs in all.chunk_by(|one, other| one.id().peer.node == other.id().peer.node) {
            for run in runs {
                if let Err(error) = PostcardCodec.encode_member(run, &mut list) {
                    tracing::debug!(%error, "list of members");
                }
            }
            if list.len() >= PAGE_BYTES {
                let through = runs.first().map(|run| run.id().peer.node);
                let list = Bytes::from(std::mem::take(&mut list));
                fx.send(to, Body::Members { after, through, list }, Class::Member);
                after = through;
            }
        }
        fx.send(to, Body::Members { after, through: None, list: list.into() }, Class::Member);
    }

    /// Takes a [`Body::Members`]. Returns whether the members changed.
    pub(crate) fn page(
        &mut self,
        from: Peer,
        (after, through): (Option<NodeId>, Option<NodeId>),
        list: &[u8],
        fx: &mut Fx<'_>,
    ) -> bool {
        if after.zip(through).is_some_and(|(after, through)| after >= through) {
            return false;
        }
        let range = (after.map_or(Unbounded, Excluded), through.map_or(Unbounded, Included));
        self.compare_lists(from, range, entries(list).map(|(one, _)| one.id().peer));
        self.apply(list, fx);
        self.drain(fx)
    }
}
