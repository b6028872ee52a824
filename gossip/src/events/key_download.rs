//! Fetches the keys and topics of evicted events from a peer, page by page.

use std::collections::BTreeMap;

use crate::causality::vector::VersionVector;
use crate::interface::effects::Effects;
use crate::interface::output::Class;
use crate::records::channel_names::KeyNames;
use crate::records::evicted::{Evicted, EvictedPage, REQUEST_STREAMS_MAX};
use crate::records::keys::{KeyDigest, KeyKind};
use crate::timing::KEY_DOWNLOAD_TIMEOUT;
use crate::types::id::{Dot, Peer, Stream};
use crate::types::paged::{Paging, Swapped};
use crate::types::time::Time;
use crate::wire::frame::Body;

/// The keys of one [`EvictedPage`], with their channel names.
pub(crate) type PageKeys = (Vec<(u64, KeyKind, KeyDigest)>, KeyNames);

/// The keys of one stream that have arrived, in order.
#[derive(Debug, Default)]
pub(crate) struct Received {
    /// The last event that `pages` cover.
    pub(crate) through: u64,
    pub(crate) pages: Vec<Swapped<PageKeys>>,
    pub(crate) summary: Evicted,
    keys_count: usize,
}

/// The pages received for gaps that are not accepted yet. One request is outstanding at a time.
#[derive(Debug, Default)]
pub(crate) struct KeyDownload {
    received: BTreeMap<Stream, Received>,
    outstanding: Option<(Peer, Time, Vec<Dot>)>,
}

impl KeyDownload {
    /// Returns the sequence number up to which a stream's keys are available, at least `known`.
    pub(crate) fn fetched_through(&self, stream: &Stream, known: u64) -> u64 {
        self.received.get(stream).map_or(known, |page| page.through.max(known))
    }

    pub(crate) fn request(&mut self, peer: Peer, mut after: Vec<Dot>, fx: &mut Effects<'_>) {
        let is_idle = self
            .outstanding
            .as_ref()
            .is_none_or(|(_, at, _)| fx.now.since(*at) >= KEY_DOWNLOAD_TIMEOUT);
        if is_idle && !after.is_empty() {
            after.truncate(REQUEST_STREAMS_MAX);
            fx.send(peer, Body::EvictedRequest(after.clone()), Class::Event);
            self.outstanding = Some((peer, fx.now, after));
        }
    }

    /// Stores a response, even a late one. Returns whether it made progress.
    pub(crate) fn receive(
        &mut self,
        pages: Vec<EvictedPage>,
        keys_max: usize,
        paging: &Paging,
    ) -> bool {
        let Some((.., requested)) = &mut self.outstanding else { return false };
        let key_count: usize = self.received.values().map(|one| one.keys_count).sum();
        let requested_count = requested.len();
        for mut page in pages {
            page.summary.by_name = page.names.summary;
            let is_valid = page.through > page.after.seq && page.summary.is_valid();
            if !is_valid || requested.extract_if(.., |after| *after == page.after).count() == 0 {
                continue;
            }
            // No correct peer has this many keys.
            if key_count > keys_max.saturating_mul(KeyKind::ALL.len()) {
                (page.keys, page.summary.keys_missing) = (Vec::new(), true);
            }
            // The index would need memory for each key that is out of order.
            page.keys.retain(|(seq, ..)| (page.after.seq + 1..=page.through).contains(seq));
            page.keys.sort_by_key(|(seq, ..)| *seq);
            let received = self.received.entry(page.after.stream).or_default();
            page.summary.keys_missing |= received.summary.keys_missing;
            (received.through, received.summary) = (page.through, page.summary);
            received.keys_count += page.keys.len();
            if !page.keys.is_empty() {
                received.pages.push(paging.store(&(page.keys, page.names.keys)));
            }
        }
        self.outstanding.take_if(|(.., requested)| requested.len() < requested_count).is_some()
    }

    /// Removes a stream's pages and cancels its outstanding request, whose response would no longer be
    /// contiguous.
    pub(crate) fn take(&mut self, stream: &Stream) -> Option<Received> {
        if let Some((.., requested)) = &mut self.outstanding {
            requested.retain(|after| after.stream != *stream);
        }
        self.outstanding.take_if(|(.., requested)| requested.is_empty());
        self.received.remove(stream)
    }

    pub(crate) fn disconnected(&mut self, peer: Peer) {
        self.outstanding.take_if(|(requested, ..)| *requested == peer);
    }

    /// Drops the pages of events that have arrived after all, or have expired.
    pub(crate) fn prune(&mut self, log: &VersionVector) {
        self.received.retain(|stream, page| page.through > log.get(stream));
    }
}
