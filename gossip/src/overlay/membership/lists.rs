//! Member list exchange in large fleets.
//!
//! foca scans all members for each entry of a packet, retransmits every new entry, and answers an
//! announcement with one packet, which holds about 1,300 members. In a large fleet this module therefore
//! drops the entries that change nothing, keeps a joining node from gossiping the whole list back, and
//! fetches the rest of the list in pages.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::{Bound, RangeBounds as _};

use bytes::Bytes;
use foca::{Codec as _, Message, PostcardCodec, State};

use super::{LARGE_FLEET, Membership};
use crate::config::SWIM_PACKET_BYTES_MAX;
use crate::interface::effects::Effects;
use crate::interface::output::Class;
use crate::timing::JOIN_PERIOD;
use crate::types::id::{NodeId, Peer};
use crate::types::identity::Identity;
use crate::wire::frame::Body;

/// A list that needs this much of its packet may have been truncated.
const FULL_BYTES: usize = SWIM_PACKET_BYTES_MAX * 9 / 10;
/// Minimum list size at which redundant updates are filtered out.
const FILTERED_BYTES: usize = 512;
/// Target size of a page.
const PAGE_BYTES: usize = 48 * 1024;
/// Maximum number of new entries in a list that a joining node gossips.
const MERGED_MAX: usize = 512;

pub(super) type Entry = foca::Member<Identity>;

/// Decodes a member list, yielding each entry with its encoded bytes.
fn entries(mut list: &[u8]) -> impl Iterator<Item = (Entry, &[u8])> {
    std::iter::from_fn(move || {
        let before = list;
        let entry = PostcardCodec.decode_member(&mut list).ok()?;
        Some((entry, &before[..before.len() - list.len()]))
    })
}

/// Encodes entries as the updates of as few packets as possible: each a 16-bit count and the entries.
pub(super) fn pack<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<Vec<u8>> {
    let mut packets: Vec<(u16, Vec<u8>)> = Vec::new();
    for entry in entries {
        if packets.last().is_none_or(|(_, list)| list.len() >= PAGE_BYTES) {
            packets.push((0, Vec::new()));
        }
        if let Some((count, list)) = packets.last_mut() {
            *count += u16::from(PostcardCodec.encode_member(entry, list).is_ok());
        }
    }
    packets.into_iter().map(|(count, list)| [&count.to_be_bytes(), &list[..]].concat()).collect()
}

impl Membership {
    /// Passes a packet to foca. `rest` is the part after the header: a count and the entries.
    pub(super) fn handle_packet(
        &mut self,
        peer: Peer,
        packet: &[u8],
        (message, rest): (&Message<Identity>, &[u8]),
        fx: &mut Effects<'_>,
    ) {
        let (header, list) =
            (&packet[..packet.len() - rest.len()], rest.get(2..).unwrap_or_default());
        let count = rest.first_chunk().map_or(0, |count| usize::from(u16::from_be_bytes(*count)));
        let is_long = *message == Message::Feed && count > LARGE_FLEET;
        // foca reserves half of the header's size for each entry.
        let is_truncated = is_long && list.len().max(count * (header.len() / 2 + 1)) >= FULL_BYTES;
        if *message == Message::Feed && !is_truncated {
            self.compare_lists(
                peer,
                (Unbounded, Unbounded),
                entries(list).map(|(one, _)| one.id().peer),
            );
            self.dispute(peer, list, true, fx);
        }
        let filtered = (list.len() >= FILTERED_BYTES).then(|| {
            let updates =
                entries(list).take_while(|_| !is_long).filter(|(entry, _)| self.is_update(entry));
            let updates: Vec<&[u8]> = updates.map(|(_, bytes)| bytes).collect();
            [header, &(updates.len() as u16).to_be_bytes(), &updates.concat()].concat()
        });
        // Routine errors, such as invalid members or a packet for this node's old identity.
        if let Err(error) =
            self.foca.handle_data(filtered.as_deref().unwrap_or(packet), &mut self.runtime)
        {
            tracing::debug!(from = %peer, %error, "membership packet");
        }
        if is_long {
            self.apply(list, fx);
        }
        if is_truncated
            && self.pages.spend(fx.stretch(fx.config.membership.suspect_timeout), fx.now)
        {
            fx.send(peer, Body::MembersRequest, Class::Member);
        }
    }

    /// Compares the members in `range` with a peer's list, and marks unlisted members for probing. This node
    /// may have missed their failure, which is not gossiped again.
    fn compare_lists(
        &mut self,
        peer: Peer,
        range: (Bound<NodeId>, Bound<NodeId>),
        listed: impl Iterator<Item = Peer>,
    ) {
        self.unlisted.retain(|earlier| !range.contains(&earlier.node));
        self.unlisted.extend(self.roster.members.range(range).map(|(_, one)| one.peer));
        let recent = self.arrivals.keys().copied();
        listed.chain([peer]).chain(recent).for_each(|peer| _ = self.unlisted.remove(&peer));
    }

    /// Sends the peer of a [resync](Self::resync) the verdicts on members that its `list` has as alive. Such a
    /// member returns here only by rejoining, and this node may be unable to dial it.
    fn dispute(&mut self, peer: Peer, list: &[u8], is_last: bool, fx: &mut Effects<'_>) {
        if self.disputed != Some(peer) {
            return;
        }
        self.disputed.take_if(|_| is_last);
        let alive: BTreeSet<_> =
            entries(list).map(|(one, _)| (one.id().peer, one.id().rejoins)).collect();
        let down = self.foca.iter_membership_state().filter(|entry| {
            entry.state() == State::Down && alive.contains(&(entry.id().peer, entry.id().rejoins))
        });
        for updates in pack(down) {
            self.send_message(peer, Message::Gossip, &updates, fx);
        }
    }

    /// Returns `false` for an entry that only reports a known member as alive at incarnation 0.
    fn is_update(&self, entry: &Entry) -> bool {
        (entry.state(), entry.incarnation()) != (State::Alive, 0)
            || self.roster.identity(&entry.id().peer).as_ref() != Some(entry.id())
    }

    fn apply(&mut self, list: &[u8], fx: &Effects<'_>) {
        let updates: Vec<Entry> =
            entries(list).map(|(entry, _)| entry).filter(|entry| self.is_update(entry)).collect();
        let has_joined =
            self.joined_at.is_some_and(|joined_at| fx.now.since(joined_at) >= JOIN_PERIOD);
        // Nodes that start together form groups, and the rest of this node's group needs the entries too.
        let is_merge = !self.roster.members.is_empty() && updates.len() <= MERGED_MAX;
        self.apply_entries(updates, has_joined || is_merge);
    }

    pub(super) fn apply_entries(&mut self, updates: Vec<Entry>, gossips: bool) {
        self.changes.is_stale = true;
        if let Err(error) = self.foca.apply_many(updates.into_iter(), gossips, &mut self.runtime) {
            tracing::debug!(%error, "list of members");
        }
    }

    /// Responds to [`Body::MembersRequest`].
    pub(crate) fn send_pages(&self, to: Peer, fx: &mut Effects<'_>) {
        let mut all: Vec<&Entry> =
            self.foca.iter_members().filter(|one| one.id().peer != to).collect();
        all.sort_unstable_by_key(|one| one.id().peer);
        let (mut after, mut list) = (None, Vec::new());
        for boots in all.chunk_by(|one, other| one.id().peer.node == other.id().peer.node) {
            for entry in boots {
                if let Err(error) = PostcardCodec.encode_member(entry, &mut list) {
                    tracing::debug!(%error, "list of members");
                }
            }
            if list.len() >= PAGE_BYTES {
                let through = boots.first().map(|entry| entry.id().peer.node);
                let list = Bytes::from(std::mem::take(&mut list));
                fx.send(to, Body::Members { after, through, list }, Class::Member);
                after = through;
            }
        }
        fx.send(to, Body::Members { after, through: None, list: list.into() }, Class::Member);
    }

    /// Handles a [`Body::Members`]. Returns whether the membership changed.
    pub(crate) fn on_page(
        &mut self,
        from: Peer,
        (after, through): (Option<NodeId>, Option<NodeId>),
        list: &[u8],
        fx: &mut Effects<'_>,
    ) -> bool {
        if after.zip(through).is_some_and(|(after, through)| after >= through) {
            return false;
        }
        let range = (after.map_or(Unbounded, Excluded), through.map_or(Unbounded, Included));
        self.compare_lists(from, range, entries(list).map(|(one, _)| one.id().peer));
        self.dispute(from, list, through.is_none(), fx);
        self.apply(list, fx);
        self.drain(fx)
    }
}
