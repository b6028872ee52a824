//! Fetches the keys and topics of evicted events from a peer, page by page.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::evicted::{ASKED_MAX, EvictedPage};
use crate::frame::Body;
use crate::fx::Fx;
use crate::id::{Dot, Peer, Stream};
use crate::keys::KeyKind;
use crate::output::Class;
use crate::time::Time;
use crate::vector::VersionVector;

/// After this time without a response, the next peer that reports a gap is asked.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The pages received for gaps that are not accepted yet. One request is outstanding at a time.
#[derive(Debug, Default)]
pub(crate) struct Download {
    received: BTreeMap<Stream, EvictedPage>,
    asked: Option<(Peer, Time, Vec<Dot>)>,
}

impl Download {
    /// The last event of a stream whose key is here, if the log has those up to `known`.
    pub(crate) fn reaches(&self, stream: &Stream, known: u64) -> u64 {
        self.received.get(stream).map_or(known, |page| page.through.max(known))
    }

    pub(crate) fn ask(&mut self, peer: Peer, mut after: Vec<Dot>, fx: &mut Fx<'_>) {
        let is_idle = self.asked.as_ref().is_none_or(|(_, at, _)| fx.now.since(*at) >= TIMEOUT);
        if is_idle && !after.is_empty() {
            after.truncate(ASKED_MAX);
            fx.send(peer, Body::EvictedAsk(after.clone()), Class::Event);
            self.asked = Some((peer, fx.now, after));
        }
    }

    /// Takes a response, also a late one from a peer that was asked for the same. Returns whether it
    /// was progress.
    pub(crate) fn receive(&mut self, pages: Vec<EvictedPage>, keys_max: usize) -> bool {
        let Some((.., asked)) = &mut self.asked else { return false };
        let held: usize = self.received.values().map(|page| page.keys.len()).sum();
        let asked_count = asked.len();
        for mut page in pages {
            let is_valid = page.through > page.after.seq && page.summary.is_valid();
            if !is_valid || asked.extract_if(.., |after| *after == page.after).count() == 0 {
                continue;
            }
            // No correct peer has so many.
            if held > keys_max.saturating_mul(KeyKind::ALL.len()) {
                (page.keys, page.summary.lacks_keys) = (Vec::new(), true);
            }
            if let Some(mut earlier) = self.received.remove(&page.after.stream) {
                earlier.keys.append(&mut page.keys);
                page.keys = earlier.keys;
                page.summary.lacks_keys |= earlier.summary.lacks_keys;
            }
            self.received.insert(page.after.stream, page);
        }
        self.asked.take_if(|(.., asked)| asked.len() < asked_count).is_some()
    }

    /// Removes what was received of a stream. An outstanding request would not continue it.
    pub(crate) fn take(&mut self, stream: &Stream) -> Option<EvictedPage> {
        if let Some((.., asked)) = &mut self.asked {
            asked.retain(|after| after.stream != *stream);
        }
        self.asked.take_if(|(.., asked)| asked.is_empty());
        self.received.remove(stream)
    }

    pub(crate) fn disconnected(&mut self, peer: Peer) {
        self.asked.take_if(|(asked, ..)| *asked == peer);
    }

    /// Drops the pages of events that have arrived after all, or have expired.
    pub(crate) fn prune(&mut self, log: &VersionVector) {
        self.received.retain(|stream, page| page.through > log.get(stream));
    }
}
