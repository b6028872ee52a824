//! The answers to peers' requests for content.

use bytes::Bytes;
use cairn_merkle::Digest;

use super::Transfer;
use crate::content::bundles::{Bundle, Bundles};
use crate::content::serve::{Waiter, send_chunk};
use crate::interface::effects::Effects;
use crate::interface::output::{Class, Output};
use crate::types::id::Peer;
use crate::wire::frame::Body;

impl Transfer {
    /// Refers `requester` to another peer if the blob was served often enough. Returns whether it did.
    pub(crate) fn refer(
        &mut self,
        requester: Peer,
        digest: Digest,
        bundles: &Bundles,
        fx: &mut Effects<'_>,
    ) -> bool {
        let is_local = self.verified.contains_key(&digest) || bundles.holds(&digest) == Some(true);
        let Some(peer) = is_local.then(|| self.recipients.refer(requester, digest, fx)).flatten()
        else {
            return false;
        };
        fx.send(requester, Body::Referral { digest, peer }, Class::Bulk);
        true
    }

    /// Buffers verified content until it is durable, and responds to the parked requests for it.
    pub(super) fn serve(&mut self, digest: Digest, bytes: &Bytes, fx: &mut Effects<'_>) {
        self.unwritten_bytes += bytes.len();
        self.unwritten_bytes -=
            self.verified.insert(digest, bytes.clone()).map_or(0, |old| old.len());
        for waiter in self.uploads.take(&digest) {
            self.respond(&waiter, digest, bytes, fx);
        }
    }

    fn respond(&mut self, waiter: &Waiter, digest: Digest, bytes: &Bytes, fx: &mut Effects<'_>) {
        let Waiter { to, chunk, base, trace } = waiter;
        match base.and_then(|base| self.cache.patch(&base, &digest)) {
            Some(patch) => {
                fx.stats.chunks_served += 1;
                fx.send_traced(*to, Body::Patch { digest, patch }, Class::Bulk, trace.as_deref());
            }
            None => send_chunk(*to, digest, bytes, *chunk, trace.as_deref(), fx),
        }
    }

    /// Handles a request for a chunk, or for a patch against `base`.
    pub(crate) fn on_request(
        &mut self,
        from: Peer,
        ((digest, offset, length), base): ((Digest, u32, u32), Option<Digest>),
        trace: Option<&str>,
        bundles: &Bundles,
        fx: &mut Effects<'_>,
    ) {
        if let Err(fault) = crate::content::fetch::check_length(length) {
            fx.fault(from, fault);
            return;
        }
        if let Some(bytes) = self.verified.get(&digest).or_else(|| self.cache.get(&digest)).cloned()
        {
            let (chunk, trace) = ((offset, length), trace.map(str::to_owned));
            return self.respond(&Waiter { to: from, chunk, base, trace }, digest, &bytes, fx);
        }
        match bundles.holds(&digest) {
            Some(true) => {
                fx.stats.chunks_served += 1;
                let trace = trace.map(str::to_owned);
                fx.out.push(Output::SendBlob { to: from, digest, offset, length, trace });
            }
            // Park the request if the content may arrive from another peer.
            Some(false) if self.expects_from_other_peer(&digest, from, bundles) => {
                self.uploads.park(from, digest, ((offset, length), base), trace, fx);
            }
            _ => fx.send(from, Body::BlobNotFound { digest }, Class::Bulk),
        }
    }

    /// Refuses the parked requests for the content of dropped bundles.
    pub(crate) fn refuse_unwanted(&mut self, bundles: &Bundles, fx: &mut Effects<'_>) {
        self.uploads.refuse_all(|digest| bundles.holds(digest).is_none(), fx);
        self.single_source.retain(|digest| bundles.holds(digest).is_some());
    }

    fn expects_from_other_peer(&self, digest: &Digest, requester: Peer, bundles: &Bundles) -> bool {
        if self.opening.contains_key(digest) {
            return true;
        }
        if let Some(fetch) = self.fetches.get(digest) {
            return fetch.source != requester;
        }
        let has_other_source = |bundle: &Bundle| {
            let is_needed = bundle.reference.digest == *digest
                || bundle.missing.iter().any(|blob| blob.digest == *digest);
            is_needed
                && bundle.rejected.is_none()
                && bundle.sources.iter().any(|a| *a != requester && !bundle.banned.contains(a))
        };
        bundles.retained.values().any(has_other_source)
    }
}
