//! Content transfer: envelopes and blobs are pulled in chunks from any peer that has them.
//!
//! Nothing is trusted before it is verified. A chunk must have been requested, and the complete content must
//! have the announced length and digest (the shell verifies envelopes). Only then is it written, used or
//! served. Verified content is relayed immediately, before the local fsync.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use cairn_merkle::Digest;

use crate::content::bundles::{Bundle, Bundles};
use crate::content::fetch::Fetch;
use crate::content::recent::DeltaCache;
use crate::content::referral::Recipients;
use crate::content::serve::{Uploads, Waiter, send_chunk};
use crate::interface::effects::{Done, Due, Effects};
use crate::interface::output::{Class, Output, Write};
use crate::records::head::BlobRef;
use crate::types::address::Address;
use crate::types::fault::Fault;
use crate::types::id::Peer;
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::frame::{Body, CHUNK_BYTES_MAX};

/// Maximum number of cached "not found" responses. The cache is cleared when full.
const REFUSED_MAX: usize = 8_192;

/// Write backlog at which no further fetch starts. It bounds memory when the disk is slower than the network,
/// and the time that a directive's write waits behind content.
const UNWRITTEN_BYTES_MAX: usize = 4 << 20;

/// The timeouts of a large transfer, in multiples of `ContentConfig::chunk_timeout`: for a source that sends
/// nothing, and for a source that sends only other blobs. On a slow link a chunk queues behind all earlier
/// requests, and a retry would only lengthen that queue.
const SILENT_TIMEOUTS: u32 = 4;
const BUSY_TIMEOUTS: u32 = 40;

/// Time for which a peer is deprioritized after failing a large transfer.
const AVOID_PERIOD: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct Transfer {
    fetches: BTreeMap<Digest, Fetch>,
    /// Envelopes that the shell is verifying, with the peers that served them.
    opening: BTreeMap<Digest, (Bytes, BTreeSet<Peer>)>,
    /// Verified content that is not yet durable. Envelopes are keyed by bundle digest.
    verified: BTreeMap<Digest, Bytes>,
    /// Total size of `verified`.
    unwritten_bytes: usize,
    /// Backoff deadlines for peers that failed to serve a digest.
    refused: BTreeMap<(Digest, Peer), Time>,
    /// Content that was corrupt when assembled from several peers, and is now fetched from one peer at a
    /// time.
    single_source: BTreeSet<Digest>,
    pub(crate) uploads: Uploads,
    pub(crate) cache: DeltaCache,
    pub(crate) recipients: Recipients,
    nonce: u64,
    retry_armed: bool,
    retries: u32,
}

impl Transfer {
    /// Starts as many fetches as the limits allow.
    pub(crate) fn pump(&mut self, bundles: &mut Bundles, fx: &mut Effects<'_>) {
        self.fetches
            .retain(|_, fetch| bundles.retained.get(&fetch.bundle).is_some_and(|one| one.wanted));
        let mut blocked = false;
        let mut incomplete: Vec<_> =
            bundles.retained.iter_mut().filter(|(_, one)| one.wanted && !one.complete).collect();
        incomplete.sort_by_key(|(_, one)| one.is_large);
        for (digest, bundle) in incomplete {
            if !self.has_capacity(fx) {
                break;
            }
            if bundle.blobs.is_none() && !self.opening.contains_key(digest) {
                let length_bytes = bundle.reference.envelope_bytes;
                let envelope = BlobRef { digest: *digest, length_bytes };
                blocked |= !self.start(bundle, envelope, true, fx);
                continue;
            }
            let needed = |blob: &&BlobRef| {
                !self.fetches.contains_key(&blob.digest)
                    && !self.verified.contains_key(&blob.digest)
            };
            // Fetch the blobs that peers are waiting for first, or their requests would time out.
            let is_urgent =
                |blob: &BlobRef| bundle.is_large && self.uploads.is_awaited(&blob.digest);
            let (urgent, rest): (Vec<BlobRef>, _) =
                bundle.missing.iter().filter(needed).copied().partition(is_urgent);
            for mut needed in [urgent, rest] {
                // Random order lets nodes quickly serve different blobs to each other.
                while !needed.is_empty() && self.has_capacity(fx) {
                    let blob = needed.swap_remove(fx.pick(needed.len()));
                    blocked |= !self.start(bundle, blob, false, fx);
                }
            }
        }
        if blocked && !self.retry_armed {
            self.retry_armed = true;
            let factor = 2_u32.saturating_pow(self.retries.min(4));
            self.retries = self.retries.saturating_add(1);
            let after = fx.jitter(fx.config.content.retry_period.saturating_mul(factor), 4);
            fx.arm(after, Due::Retry);
        }
    }

    /// Retries source selection after the backoff.
    pub(crate) fn retry(&mut self, bundles: &mut Bundles, fx: &mut Effects<'_>) {
        self.retry_armed = false;
        let now = fx.now;
        self.refused.retain(|_, until| *until > now);
        bundles.retained.values_mut().for_each(|bundle| bundle.expire_ban(now));
        self.pump(bundles, fx);
    }

    fn has_capacity(&self, fx: &Effects<'_>) -> bool {
        self.in_flight() < fx.config.content.chunk_requests_max
            && (self.fetches.is_empty()
                || self.assembly_bytes() < fx.config.content.assembly_bytes_max)
            && self.unwritten_bytes < UNWRITTEN_BYTES_MAX
    }

    fn in_flight(&self) -> usize {
        self.fetches.values().map(Fetch::in_flight).sum()
    }

    pub(crate) fn assembly_bytes(&self) -> u64 {
        self.fetches.values().map(|fetch| u64::from(fetch.total)).sum()
    }

    /// Starts one fetch. Returns false if no source is eligible.
    fn start(
        &mut self,
        bundle: &mut Bundle,
        blob: BlobRef,
        envelope: bool,
        fx: &mut Effects<'_>,
    ) -> bool {
        if self.fetches.contains_key(&blob.digest) || !self.has_capacity(fx) {
            return true;
        }
        if self.apply_piggybacked(bundle.reference.digest, blob, envelope, fx) {
            return true;
        }
        let Some(source) = self.select_source(bundle, &blob.digest, fx) else {
            bundle.lacks_source = true;
            // Some peers served corrupt content and the rest served none. Reported once.
            if !bundle.banned.is_empty() {
                self.reject(bundle, "no remaining peer serves the signed content", fx);
            }
            return false;
        };
        self.nonce += 1;
        let base = self.cache.base(&blob.digest, envelope);
        let mut fetch = Fetch::new(
            bundle.reference.digest,
            envelope,
            blob,
            source,
            bundle.trace.clone(),
            (self.nonce, fx.now),
        )
        .with_base(base);
        fetch.is_referable = bundle.is_large && !envelope;
        fetch.request(fx.config.content.chunk_requests_max.saturating_sub(self.in_flight()), fx);
        fx.arm(fx.config.content.chunk_timeout, Due::Fetch(blob.digest, self.nonce));
        let is_complete = fetch.is_complete();
        self.fetches.insert(blob.digest, fetch);
        debug_assert!(!is_complete || blob.length_bytes == 0, "only empty blobs start complete");
        true
    }

    /// Reconstructs content from a piggybacked patch. Relays cannot verify a patch, so an invalid patch bans
    /// no peer. The content is then fetched as usual.
    fn apply_piggybacked(
        &mut self,
        bundle: Digest,
        blob: BlobRef,
        envelope: bool,
        fx: &mut Effects<'_>,
    ) -> bool {
        let digest = blob.digest;
        match self.cache.apply_piggybacked(&bundle, blob) {
            Some(bytes) if envelope => {
                self.opening.insert(digest, (bytes.clone(), BTreeSet::new()));
                fx.out.push(Output::OpenEnvelope { digest, bytes });
            }
            Some(bytes) if Digest::of(&bytes) == digest => {
                self.cache.insert(digest, &bytes);
                self.serve(digest, &bytes, fx);
                fx.persist(vec![Write::Blob { digest, bytes }], Done::Blob(digest));
            }
            _ => return false,
        }
        true
    }

    /// Selects the least busy source among the bundle's holders and its first announcer. Other peers are a
    /// fallback.
    ///
    /// The first announcer learned of the bundle before this node, so waiting for it cannot form a cycle. Two
    /// peers that waited for each other would both time out.
    fn select_source(&self, bundle: &Bundle, blob: &Digest, fx: &mut Effects<'_>) -> Option<Peer> {
        let now = fx.now;
        let eligible = |peer: &&Peer| {
            !bundle.banned.contains(peer)
                && self.refused.get(&(*blob, **peer)).is_none_or(|until| *until <= now)
        };
        let first = bundle.sources.first();
        let order = |peer: &Peer| {
            let is_fallback = Some(peer) != first && !bundle.holders.contains(peer);
            let busy = self.fetches.values().filter(|fetch| fetch.source == *peer).count();
            (bundle.avoids(peer, now), is_fallback, busy)
        };
        let eligible: Vec<_> =
            bundle.sources.iter().filter(eligible).map(|a| (order(a), *a)).collect();
        let least = eligible.iter().map(|(order, _)| *order).min()?;
        let least: Vec<_> = eligible.iter().filter(|(order, _)| *order == least).collect();
        least.get(fx.pick(least.len())).map(|(_, peer)| *peer)
    }

    pub(crate) fn on_chunk(
        &mut self,
        from: Peer,
        digest: Digest,
        total: u32,
        (offset, bytes): (u32, Bytes),
        bundles: &mut Bundles,
        fx: &mut Effects<'_>,
    ) {
        let Some(fetch) = self.fetches.get_mut(&digest) else { return };
        let Some(bundle) = bundles.retained.get_mut(&fetch.bundle) else { return };
        // Accept late chunks from known sources, unless the peer is banned or the content is in single-source
        // mode. Otherwise one peer could corrupt every attempt without being identified.
        let is_late = bundle.sources.contains(&from)
            && !bundle.banned.contains(&from)
            && !self.single_source.contains(&digest);
        if fetch.source != from && !is_late {
            return;
        }
        if let Err(fault) = fetch.put(from, total, offset, bytes, fx.now) {
            bundle.ban([from], fx);
            fx.fault(from, fault);
            self.failover(digest, bundles, fx);
            return;
        }
        bundle.lacks_source = false;
        if bundle.is_large {
            bundle.last_chunk_at.insert(from, fx.now);
            bundle.avoided_until.remove(&from);
        }
        fx.stats.chunks_received += 1;
        self.retries = 0;
        if fetch.is_complete() {
            self.finish(digest, bundles, fx);
        }
        self.request_more(bundles, fx);
    }

    /// Requests further chunks, up to the in-flight limit.
    fn request_more(&mut self, bundles: &mut Bundles, fx: &mut Effects<'_>) {
        let mut budget = fx.config.content.chunk_requests_max.saturating_sub(self.in_flight());
        for fetch in self.fetches.values_mut() {
            budget -= fetch.request(budget, fx).min(budget);
        }
        self.pump(bundles, fx);
    }

    /// Applies a peer's patch. Falls back to requesting the full content if the patch does not apply.
    pub(crate) fn on_patch(
        &mut self,
        from: Peer,
        digest: Digest,
        patch: Bytes,
        bundles: &mut Bundles,
        fx: &mut Effects<'_>,
    ) {
        let Some(fetch) = self.fetches.get_mut(&digest).filter(|f| f.source == from) else {
            return;
        };
        let Some(base) = fetch.base() else { return };
        let content = self.cache.apply(&base, &patch, fetch.total);
        let is_complete = content.is_some();
        fetch.on_patched(from, content, fx.now);
        if is_complete {
            fx.stats.chunks_received += 1;
            self.retries = 0;
            self.cache.cache_patch(&digest, base, Some(patch));
            self.finish(digest, bundles, fx);
        }
        self.request_more(bundles, fx);
    }

    /// Assembles and verifies a completed fetch.
    fn finish(&mut self, digest: Digest, bundles: &mut Bundles, fx: &mut Effects<'_>) {
        let Some(fetch) = self.fetches.remove(&digest) else { return };
        let bytes = fetch.assemble();
        if fetch.envelope {
            self.opening.insert(digest, (bytes.clone(), fetch.contributors));
            fx.out.push(Output::OpenEnvelope { digest, bytes });
            return;
        }
        let actual = Digest::of(&bytes);
        if actual == digest {
            // The bulk of a large transfer would only push the envelope and the rules out of the cache.
            let is_large =
                bundles.retained.get(&fetch.bundle).is_some_and(|bundle| bundle.is_large);
            if !is_large || fetch.total < CHUNK_BYTES_MAX {
                self.cache.insert(digest, &bytes);
            }
            self.serve(digest, &bytes, fx);
            fx.persist(vec![Write::Blob { digest, bytes }], Done::Blob(digest));
        } else if let Some(bundle) = bundles.retained.get_mut(&fetch.bundle) {
            let reason = Fault::WrongDigest { expected: digest, actual }.to_string();
            self.on_corrupt(bundle, digest, &fetch.contributors, &reason, fx);
        }
    }

    /// Handles content that failed verification. Bans a sole contributor; otherwise refetches from a single
    /// source.
    fn on_corrupt(
        &mut self,
        bundle: &mut Bundle,
        digest: Digest,
        contributors: &BTreeSet<Peer>,
        reason: &str,
        fx: &mut Effects<'_>,
    ) {
        // Do not serve the invalid patch to other peers.
        self.cache.invalidate_patch(&digest);
        if contributors.len() != 1 {
            self.single_source.insert(digest);
            return;
        }
        bundle.ban(contributors.iter().copied(), fx);
        tracing::warn!(%digest, contributed = ?contributors, reason, "content rejected");
        if self.select_source(bundle, &digest, fx).is_none() {
            self.reject(bundle, reason, fx);
        }
    }

    fn reject(&mut self, bundle: &mut Bundle, reason: &str, fx: &mut Effects<'_>) {
        let digest = bundle.reference.digest;
        self.uploads.refuse(&digest, fx);
        for blob in bundle.blobs.iter().flatten() {
            if bundle.missing.contains(blob) {
                self.uploads.refuse(&blob.digest, fx);
            }
        }
        if bundle.rejected.is_none() {
            let reason = reason.to_owned();
            bundle.rejected = Some(reason.clone());
            fx.out.push(Output::BundleRejected { digest, reason });
        }
    }

    /// Handles the result of the shell's envelope verification.
    pub(crate) fn on_opened(
        &mut self,
        digest: Digest,
        result: Result<Vec<BlobRef>, String>,
        bundles: &mut Bundles,
        fx: &mut Effects<'_>,
    ) {
        let Some((bytes, contributors)) = self.opening.remove(&digest) else { return };
        let result = result.and_then(|blobs| {
            self.cache.insert(digest, &bytes);
            self.cache.on_opened(digest, &blobs);
            bundles.on_opened(digest, blobs)
        });
        match result {
            Ok(()) => {
                self.serve(digest, &bytes, fx);
                fx.persist(vec![Write::Envelope { digest, bytes }], Done::Envelope(digest));
            }
            Err(reason) => {
                if let Some(bundle) = bundles.retained.get_mut(&digest) {
                    self.on_corrupt(bundle, digest, &contributors, &reason, fx);
                }
            }
        }
        self.pump(bundles, fx);
    }

    /// Releases content that is now durable. Returns its length if the write was pending.
    pub(crate) fn on_persisted(&mut self, digest: &Digest) -> Option<u32> {
        let bytes = self.verified.remove(digest)?;
        self.unwritten_bytes -= bytes.len();
        self.single_source.remove(digest);
        u32::try_from(bytes.len()).ok()
    }

    /// Fails over if the current source does not have the content.
    pub(crate) fn on_not_found(
        &mut self,
        from: Peer,
        digest: Digest,
        bundles: &mut Bundles,
        fx: &mut Effects<'_>,
    ) {
        let is_source = self.fetches.get(&digest).is_some_and(|fetch| fetch.source == from);
        if is_source {
            self.failover(digest, bundles, fx);
        }
    }

    /// Fails over if a fetch has timed out, and otherwise rearms its timer.
    pub(crate) fn on_timer(
        &mut self,
        digest: Digest,
        nonce: u64,
        bundles: &mut Bundles,
        fx: &mut Effects<'_>,
    ) {
        let Some(fetch) = self.fetches.get(&digest).filter(|fetch| fetch.nonce == nonce) else {
            return;
        };
        let timeout = fx.stretch(fx.config.content.chunk_timeout);
        let after = |since: Time, count| since.plus(timeout.saturating_mul(count));
        let deadline = match bundles.retained.get(&fetch.bundle).filter(|bundle| bundle.is_large) {
            Some(bundle) => {
                let delivered =
                    bundle.last_chunk_at.get(&fetch.source).copied().unwrap_or_default();
                let silent = after(delivered.max(fetch.last_progress), SILENT_TIMEOUTS);
                silent.min(after(fetch.last_progress, BUSY_TIMEOUTS))
            }
            None => after(fetch.last_progress, 1),
        };
        if fx.now < deadline {
            let rest = deadline.since(fx.now).max(Duration::from_millis(1));
            fx.arm(rest, Due::Fetch(digest, nonce));
            return;
        }
        fx.stats.chunk_timeouts += 1;
        self.failover(digest, bundles, fx);
    }

    /// Resumes a fetch from another source.
    fn failover(&mut self, digest: Digest, bundles: &mut Bundles, fx: &mut Effects<'_>) {
        let Some(fetch) = self.fetches.remove(&digest) else { return };
        if self.refused.len() >= REFUSED_MAX {
            self.refused.clear();
        }
        let until = fx.now.plus(fx.config.content.retry_period);
        self.refused.insert((digest, fetch.source), until);
        if let Some(bundle) = bundles.retained.get_mut(&fetch.bundle) {
            bundle.holders.remove(&fetch.source);
            bundle.lacks_source = true;
            if bundle.is_large {
                bundle.avoided_until.insert(fetch.source, fx.now.plus(AVOID_PERIOD));
            }
        }
        let bundle = bundles.retained.get(&fetch.bundle);
        if let Some(source) = bundle.and_then(|bundle| self.select_source(bundle, &digest, fx)) {
            self.switch(digest, fetch, (source, None), fx);
        }
        self.pump(bundles, fx);
    }

    fn switch(
        &mut self,
        digest: Digest,
        mut fetch: Fetch,
        (source, addr): (Peer, Option<Address>),
        fx: &mut Effects<'_>,
    ) {
        self.nonce += 1;
        fetch.switch(source, !self.single_source.contains(&digest), self.nonce, fx.now);
        fetch.source_addr = addr;
        fetch.request(fx.config.content.chunk_requests_max.saturating_sub(self.in_flight()), fx);
        fx.arm(fx.config.content.chunk_timeout, Due::Fetch(digest, self.nonce));
        self.fetches.insert(digest, fetch);
    }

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

    /// Follows a referral. `to` is the referred peer, if it is a member. If that peer is unusable, repeats
    /// the request to the original source.
    pub(crate) fn on_referral(
        &mut self,
        from: Peer,
        digest: Digest,
        to: Option<&Member>,
        bundles: &Bundles,
        fx: &mut Effects<'_>,
    ) {
        let Entry::Occupied(fetch) = self.fetches.entry(digest) else { return };
        if fetch.get().source != from || !fetch.get().is_referable {
            return;
        }
        let fetch = fetch.remove();
        let Some(bundle) = bundles.retained.get(&fetch.bundle) else { return };
        let to =
            to.filter(|to| !bundle.banned.contains(&to.peer) && !bundle.avoids(&to.peer, fx.now));
        let source = to.map_or((from, None), |to| (to.peer, Some(to.addr.clone())));
        self.switch(digest, fetch, source, fx);
    }

    /// Clears the backoff of a peer that has announced a complete bundle.
    pub(crate) fn clear_backoff(&mut self, peer: Peer) {
        self.refused.retain(|(_, refuser), _| *refuser != peer);
        self.retries = 0;
    }

    /// Buffers verified content until it is durable, and responds to the parked requests for it.
    fn serve(&mut self, digest: Digest, bytes: &Bytes, fx: &mut Effects<'_>) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::content::root::Content;
    use crate::interface::effects::TestEnv;
    use crate::records::head::BundleRef;
    use crate::types::id::NodeId;
    use crate::wire::frame::Frame;

    fn peer(n: u8) -> Peer {
        Peer { node: NodeId([n; 16]), boot: 1 }
    }

    /// Starts fetching a bundle with one two-chunk blob that two peers offer. The envelope is already open.
    fn setup(content: &Bytes, env: &mut TestEnv) -> (Transfer, Bundles, Digest) {
        let bundle = Digest::of(b"bundle");
        let reference = BundleRef { digest: bundle, version: "1.0.0".into(), envelope_bytes: 10 };
        let mut bundles = Bundles::default();
        let mut fx = env.fx(Time::ZERO);
        bundles.retain(
            &BTreeMap::from([(bundle, reference)]),
            |_| true,
            &mut Content::new(),
            &mut fx,
        );
        for n in [1, 2] {
            bundles.add_source(&bundle, peer(n), None, 16);
        }
        let length_bytes = u32::try_from(content.len()).unwrap();
        let blob = BlobRef { digest: Digest::of(content), length_bytes };
        bundles.on_opened(bundle, vec![blob]).unwrap();
        let mut transfer = Transfer::default();
        transfer.pump(&mut bundles, &mut fx);
        (transfer, bundles, blob.digest)
    }

    #[test]
    fn corrupt_peer_cannot_block_transfer() {
        let content = Bytes::from(vec![7; 40_000]);
        let mut env = TestEnv::new();
        let (mut transfer, mut bundles, digest) = setup(&content, &mut env);
        let total = u32::try_from(content.len()).unwrap();
        for round in 0..50_u64 {
            let now = Time::from_millis(round * 600);
            let requests: Vec<(Peer, u32)> = (env.out.drain(..))
                .filter_map(|output| match output {
                    Output::Send { to, frame: Frame { body, .. }, .. } => Some((to, body)),
                    _ => None,
                })
                .filter_map(|(to, body)| match body {
                    Body::BlobRequest { offset, .. } => Some((to, offset)),
                    _ => None,
                })
                .collect();
            let mut fx = env.fx(now);
            for (to, offset) in requests {
                let end = (offset + 32 * 1024).min(total);
                let good = content.slice(offset as usize..end as usize);
                let bad = Bytes::from(vec![8; good.len()]);
                // Peer 2 always responds first, even to requests sent to peer 1.
                transfer.on_chunk(peer(2), digest, total, (offset, bad), &mut bundles, &mut fx);
                if to == peer(1) {
                    transfer.on_chunk(
                        peer(1),
                        digest,
                        total,
                        (offset, good),
                        &mut bundles,
                        &mut fx,
                    );
                }
            }
            transfer.retry(&mut bundles, &mut fx);
            if transfer.verified.contains_key(&digest) {
                return;
            }
        }
        panic!("the transfer never completed");
    }

    #[test]
    fn dropping_bundle_refuses_parked_requests() {
        let content = Bytes::from(vec![7; 40_000]);
        let mut env = TestEnv::new();
        let (mut transfer, mut bundles, digest) = setup(&content, &mut env);
        env.out.clear();
        let mut fx = env.fx(Time::ZERO);
        let requester = peer(3);
        transfer.on_request(requester, ((digest, 0, 1_000), None), None, &bundles, &mut fx);
        assert!(fx.out.is_empty(), "the request is parked");
        bundles.retain(&BTreeMap::new(), |_| true, &mut Content::new(), &mut fx);
        transfer.refuse_unwanted(&bundles, &mut fx);
        let refused = env.out.iter().any(|output| {
            matches!(output, Output::Send { to, frame: Frame { body: Body::BlobNotFound { .. }, .. }, .. } if *to == requester)
        });
        assert!(refused, "{:?}", env.out);
        assert!(transfer.single_source.is_empty());
    }
}
