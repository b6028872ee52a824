//! Content transfer: envelopes and blobs are pulled in chunks from any peer that has them.
//!
//! Nothing is trusted before it is verified. A chunk must have been requested, and the complete content must
//! have the announced length and digest (the shell verifies envelopes). Only then is it written, used or
//! served. Verified content is relayed immediately, before the local fsync.
//!
//! Each source has a [window](super::path) that follows its throughput. Bundles are fetched by
//! [priority](super::bundles::Priority), and from [near sources](super::upstream) where there are any.

mod serving;
#[cfg(test)]
mod tests;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use cairn_merkle::Digest;

use crate::content::bundles::{Bundle, Bundles, Download};
use crate::content::fetch::Fetch;
use crate::content::path::{PING, Paths};
use crate::content::recent::DeltaCache;
use crate::content::referral::Recipients;
use crate::content::serve::Uploads;
use crate::content::source::{Source, Standing};
use crate::content::upstream;
use crate::interface::effects::{Done, Due, Effects};
use crate::interface::output::{Output, Write};
use crate::records::head::BlobRef;
use crate::timing::AVOID_PERIOD;
use crate::types::address::Address;
use crate::types::fault::Fault;
use crate::types::id::Peer;
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::frame::CHUNK_BYTES_MAX;

/// Maximum number of cached "not found" responses. The cache is cleared when full.
const REFUSED_MAX: usize = 8_192;

/// Write backlog at which no further fetch starts. It bounds memory when the disk is slower than the network,
/// and the time that a directive's write waits behind content.
const UNWRITTEN_BYTES_MAX: usize = 4 << 20;

/// Timeouts in multiples of `ContentConfig::chunk_timeout`: for a source that sends nothing of a large transfer, for
/// an upstream peer, which waits for a distant source itself, and for a source that sends only other blobs.
const SILENT_TIMEOUTS: u32 = 4;
const UPSTREAM_TIMEOUTS: u32 = 12;
const BUSY_TIMEOUTS: u32 = 40;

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
    recipients: Recipients,
    pub(crate) paths: Paths,
    nonce: u64,
    retry_armed: bool,
    retries: u32,
}

impl Transfer {
    /// Sends as many requests as the limits allow.
    pub(crate) fn pump(&mut self, bundles: &mut Bundles, fx: &mut Effects<'_>) {
        self.fetches.retain(|_, fetch| {
            bundles.retained.get(&fetch.bundle).is_some_and(|one| one.wanted && !one.complete)
        });
        self.paths.poll_drain(self.in_flight() == 0, fx);
        let mut incomplete: Vec<_> =
            bundles.retained.values_mut().filter(|one| one.wanted && !one.complete).collect();
        incomplete.sort_by_key(|one| (one.priority, one.is_large));
        let (mut blocked, mut active) = (false, None);
        for bundle in incomplete {
            let of_bundle =
                self.fetches.iter().filter(|(_, fetch)| fetch.bundle == bundle.reference.digest);
            for digest in Vec::from_iter(of_bundle.map(|(digest, _)| *digest)) {
                self.request(&digest, fx);
            }
            if active.is_none_or(|priority| bundle.priority == priority) {
                blocked |= !self.start_bundle(bundle, fx);
                // A bundle that nobody supplies must not hold up the versions that could replace it.
                active = active.or((!bundle.lacks_source).then_some(bundle.priority));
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

    /// Returns the progress of a bundle's download, once a chunk has arrived.
    pub(crate) fn download(&self, bundle: &Bundle) -> Option<Download> {
        let (first_chunk_at, last_chunk_at) = bundle.chunks_at?;
        let received = |blob: &BlobRef| match self.fetches.get(&blob.digest) {
            Some(fetch) => fetch.received_bytes(),
            None => self.verified.get(&blob.digest).map_or(0, |bytes| bytes.len() as u64),
        };
        let outstanding =
            bundle.missing_bytes().saturating_sub(bundle.missing.iter().map(received).sum());
        let total_bytes = bundle.download_bytes.max(outstanding);
        Some(Download {
            received_bytes: total_bytes - outstanding,
            total_bytes,
            first_chunk_at,
            last_chunk_at,
        })
    }

    fn outstanding_bytes(&self, source: &Peer) -> u32 {
        self.fetches
            .values()
            .filter(|fetch| fetch.source == *source)
            .map(Fetch::in_flight_bytes)
            .sum()
    }

    /// Requests further chunks of a fetch, up to the limit on requests and its source's window.
    fn request(&mut self, digest: &Digest, fx: &mut Effects<'_>) {
        let Some(fetch) = self.fetches.get(digest).filter(|_| !self.paths.is_draining()) else {
            return;
        };
        let source = fetch.source;
        if fetch.total > CHUNK_BYTES_MAX && self.in_flight() == 0 {
            self.paths.ping(source, fx);
        }
        let count_max = fx.config.content.chunk_requests_max.saturating_sub(self.in_flight());
        let (path, outstanding_bytes) =
            (self.paths.get(&source, fx.now), self.outstanding_bytes(&source));
        if let Some(fetch) = self.fetches.get_mut(digest) {
            fetch.request(count_max, &path, outstanding_bytes, fx);
        }
    }

    /// Starts fetches of a bundle's missing parts. Returns false if some part has no eligible source.
    fn start_bundle(&mut self, bundle: &mut Bundle, fx: &mut Effects<'_>) -> bool {
        let digest = bundle.reference.digest;
        if bundle.blobs.is_none() {
            let envelope = BlobRef { digest, length_bytes: bundle.reference.envelope_bytes };
            let is_started =
                self.opening.contains_key(&digest) || self.fetches.contains_key(&digest);
            return is_started
                || !self.has_capacity(fx)
                || self.start(bundle, envelope, true, fx) != Some(Source::None);
        }
        let source = (bundle.is_large && bundle.upstream.is_none())
            .then(|| self.select_source(bundle, &digest, fx));
        upstream::offer(bundle, source.and_then(Source::peer), &self.paths, fx);
        if !self.has_capacity(fx) {
            return true;
        }
        let needed = |blob: &&BlobRef| {
            !self.fetches.contains_key(&blob.digest) && !self.verified.contains_key(&blob.digest)
        };
        // Fetch the blobs that peers are waiting for first, or their requests would time out.
        let is_urgent = |blob: &BlobRef| bundle.is_large && self.uploads.is_awaited(&blob.digest);
        let (urgent, rest): (Vec<BlobRef>, _) =
            bundle.missing.iter().filter(needed).copied().partition(is_urgent);
        let mut has_sources = true;
        for mut needed in [urgent, rest] {
            while !needed.is_empty() && self.has_capacity(fx) {
                // Random order lets nodes serve different blobs to each other. A region's tree is a pipeline instead.
                let index = if bundle.upstream.is_some() {
                    needed.len() - 1
                } else {
                    fx.pick(needed.len())
                };
                match self.start(bundle, needed.swap_remove(index), false, fx) {
                    Some(Source::Busy(_)) => return has_sources,
                    source => has_sources &= source != Some(Source::None),
                }
            }
        }
        has_sources
    }

    /// Starts one fetch, if a source is ready. Returns `None` if a patch has supplied the content.
    fn start(
        &mut self,
        bundle: &mut Bundle,
        blob: BlobRef,
        envelope: bool,
        fx: &mut Effects<'_>,
    ) -> Option<Source> {
        if self.apply_piggybacked(bundle.reference.digest, blob, envelope, fx) {
            return None;
        }
        let selected = self.select_source(bundle, &blob.digest, fx);
        if selected == Source::None {
            bundle.lacks_source = true;
            // Some peers served corrupt content and the rest served none. Reported once.
            if !bundle.banned.is_empty() {
                self.reject(bundle, "no remaining peer serves the signed content", fx);
            }
        }
        let Source::Ready(source) = selected else { return Some(selected) };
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
        fetch.is_referable = bundle.is_large && !envelope && bundle.upstream.is_none();
        self.fetches.insert(blob.digest, fetch);
        self.request(&blob.digest, fx);
        fx.arm(fx.config.content.chunk_timeout, Due::Fetch(blob.digest, self.nonce));
        Some(selected)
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

    /// Selects the least busy of the sources with the best [`Standing`].
    fn select_source(&self, bundle: &Bundle, blob: &Digest, fx: &mut Effects<'_>) -> Source {
        let now = fx.now;
        let eligible = |peer: &Peer| {
            !bundle.banned.contains(peer)
                && self.refused.get(&(*blob, *peer)).is_none_or(|until| *until <= now)
        };
        let order = |peer: &Peer| {
            let path = self.paths.get(peer, now);
            let is_full =
                self.paths.is_draining() || self.outstanding_bytes(peer) >= path.window_bytes;
            let busy = self.fetches.values().filter(|fetch| fetch.source == *peer).count();
            ((!self.paths.is_open(peer), Standing::of(peer, &path, bundle, now)), is_full, busy)
        };
        let upstream = bundle.upstream_peer().filter(|peer| !bundle.sources.contains(peer));
        let all = bundle.sources.iter().copied().chain(upstream);
        let mut best: Vec<_> = all.filter(eligible).map(|peer| (order(&peer), peer)).collect();
        let least = best.iter().map(|(order, _)| *order).min();
        best.retain(|(order, _)| Some(*order) == least);
        match best.get(fx.pick(best.len())) {
            Some(((_, false, _), peer)) => Source::Ready(*peer),
            Some((_, peer)) => Source::Busy(*peer),
            None => Source::None,
        }
    }

    /// Handles a [`Body::Upstream`](crate::Body::Upstream).
    pub(crate) fn on_upstream(
        &mut self,
        from: Peer,
        digest: Digest,
        rank: u32,
        bundles: &mut Bundles,
        fx: &mut Effects<'_>,
    ) {
        let bundle = bundles
            .retained
            .get_mut(&digest)
            .filter(|_| !self.paths.get(&from, fx.now).is_distant());
        if bundle.is_some_and(|bundle| upstream::on_offer(bundle, from, rank, fx)) {
            self.pump(bundles, fx);
        }
    }

    /// Fails over from a source whose connection has ended, or could not be opened.
    pub(crate) fn disconnected(&mut self, peer: Peer, bundles: &mut Bundles, fx: &mut Effects<'_>) {
        self.paths.disconnected(&peer);
        self.recipients.disconnected(&peer);
        // The node becomes a root. With a new rank it could adopt its own child.
        for upstream in bundles.retained.values_mut().filter_map(|bundle| bundle.upstream.as_mut())
        {
            upstream.peer.take_if(|upstream| *upstream == peer);
        }
        let affected = self.fetches.iter().filter(|(_, fetch)| fetch.source == peer);
        for digest in Vec::from_iter(affected.map(|(digest, _)| *digest)) {
            self.failover(digest, true, bundles, fx);
        }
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
        match fetch.put(from, total, offset, bytes, fx.now) {
            Ok(sample) => self.paths.on_chunk(from, sample, fx),
            Err(fault) => {
                bundle.ban([from], fx);
                fx.fault(from, fault);
                return self.failover(digest, false, bundles, fx);
            }
        }
        bundle.lacks_source = false;
        bundle.avoided_until.remove(&from);
        bundle.chunks_at.get_or_insert((fx.now, fx.now)).1 = fx.now;
        fx.stats.chunks_received += 1;
        self.retries = 0;
        if fetch.is_complete() {
            self.finish(digest, bundles, fx);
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
        self.pump(bundles, fx);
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
        if self.select_source(bundle, &digest, fx) == Source::None {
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
        if digest == PING {
            return self.paths.on_pong(&from, fx.now);
        }
        let is_source = self.fetches.get(&digest).is_some_and(|fetch| fetch.source == from);
        if is_source {
            self.failover(digest, false, bundles, fx);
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
        let base = fx.stretch(fx.config.content.chunk_timeout);
        let count = match bundles.retained.get(&fetch.bundle) {
            Some(bundle) if bundle.upstream_peer() == Some(fetch.source) => UPSTREAM_TIMEOUTS,
            Some(bundle) if bundle.is_large => SILENT_TIMEOUTS,
            _ => 1,
        };
        let path = self.paths.get(&fetch.source, fx.now);
        // A fetch without requests is waiting for room in the window.
        let since = if fetch.in_flight() == 0 { fx.now } else { fetch.last_progress };
        let silent_at = since.max(path.last_chunk_at).plus(path.timeout(base * count));
        let deadline = silent_at.min(since.plus(base * BUSY_TIMEOUTS));
        if fx.now < deadline {
            let rest = deadline.since(fx.now).max(Duration::from_millis(1));
            fx.arm(rest, Due::Fetch(digest, nonce));
            return;
        }
        fx.stats.chunk_timeouts += 1;
        self.paths.on_timeout(fetch.source, fx.now);
        // A source that sends nothing has failed every part of the bundle, also those that wait for its window.
        let is_affected = |other: &Fetch| {
            other.nonce == nonce
                || fx.now >= silent_at
                    && (other.source, other.bundle) == (fetch.source, fetch.bundle)
        };
        let affected = self.fetches.iter().filter(|(_, other)| is_affected(other));
        for digest in Vec::from_iter(affected.map(|(digest, _)| *digest)) {
            self.failover(digest, true, bundles, fx);
        }
    }

    /// Resumes a fetch from another source. Without one, a fetch that `may_resume` keeps its source and its chunks.
    fn failover(
        &mut self,
        digest: Digest,
        may_resume: bool,
        bundles: &mut Bundles,
        fx: &mut Effects<'_>,
    ) {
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
        let other = bundle.and_then(|bundle| self.select_source(bundle, &digest, fx).peer());
        if let Some(source) =
            other.or((may_resume && fetch.received_bytes() > 0).then_some(fetch.source))
        {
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
        self.fetches.insert(digest, fetch);
        self.request(&digest, fx);
        fx.arm(fx.config.content.chunk_timeout, Due::Fetch(digest, self.nonce));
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
}
