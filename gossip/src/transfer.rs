//! Want-lists: envelopes and blobs are pulled in pieces from any peer that has them.
//!
//! Nothing is trusted before it is verified. A piece must have been requested, and the complete
//! content must have the announced length and digest (the shell verifies envelopes). Only then is
//! it written, used or served. Verified content is relayed immediately, before the local fsync.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use cairn_merkle::Digest;

use crate::address::Address;
use crate::bundles::{Bundle, Bundles};
use crate::fault::Fault;
use crate::fetch::Fetch;
use crate::frame::{Body, CHUNK_BYTES_MAX};
use crate::fx::{Done, Due, Fx};
use crate::head::BlobRef;
use crate::id::Peer;
use crate::member::Member;
use crate::output::{Class, Output, Write};
use crate::recent::Recent;
use crate::referral::Recipients;
use crate::serve::{Uploads, Waiter, tell};
use crate::time::Time;

/// Most "not here" answers that are remembered. When full all are forgotten.
const REFUSED_MAX: usize = 8_192;

/// Most bytes that wait for the disk before a further fetch starts. It bounds memory when the disk is slower
/// than the network, and how long a directive's write waits behind content.
const UNWRITTEN_BYTES_MAX: usize = 4 << 20;

/// The timeouts of a large transfer, in multiples of [`crate::Config::ask_timeout`]: for a source that sends
/// nothing, and for one that sends only other blobs. On a slow link a piece waits behind all that were
/// requested before it, and asking again would only lengthen that queue.
const SILENT_TIMEOUTS: u32 = 4;
const BUSY_TIMEOUTS: u32 = 40;

/// How long a peer that failed a large transfer is avoided.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// Everything on its way to this node.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    fetches: BTreeMap<Digest, Fetch>,
    /// Envelopes that the shell is checking, and who served them.
    opening: BTreeMap<Digest, (Bytes, BTreeSet<Peer>)>,
    /// Checked, on its way to disk; envelopes by bundle digest.
    checked: BTreeMap<Digest, Bytes>,
    /// The bytes of `checked`.
    unwritten_bytes: usize,
    /// Peers that said they do not have it, and until when they are not asked again.
    refused: BTreeMap<(Digest, Peer), Time>,
    /// Content that was damaged by one of several peers: from now on from one at a time.
    single: BTreeSet<Digest>,
    pub(crate) uploads: Uploads,
    pub(crate) recent: Recent,
    pub(crate) recipients: Recipients,
    nonce: u64,
    retry_armed: bool,
    retries: u32,
}

impl Transfer {
    /// Starts whatever can be started.
    pub(crate) fn pump(&mut self, bundles: &mut Bundles, fx: &mut Fx<'_>) {
        self.fetches
            .retain(|_, fetch| bundles.kept.get(&fetch.bundle).is_some_and(|one| one.wanted));
        let mut blocked = false;
        let mut lacking: Vec<_> =
            bundles.kept.iter_mut().filter(|(_, one)| one.wanted && !one.complete).collect();
        lacking.sort_by_key(|(_, one)| one.is_large);
        for (digest, bundle) in lacking {
            if !self.has_room(fx) {
                break;
            }
            if bundle.blobs.is_none() && !self.opening.contains_key(digest) {
                let length_bytes = bundle.named.envelope_bytes;
                let envelope = BlobRef { digest: *digest, length_bytes };
                blocked |= !self.start(bundle, envelope, true, fx);
                continue;
            }
            let wanted = |blob: &&BlobRef| {
                !self.fetches.contains_key(&blob.digest) && !self.checked.contains_key(&blob.digest)
            };
            // In a large transfer, a peer that waits for a blob would time out before its turn came.
            let is_urgent =
                |blob: &BlobRef| bundle.is_large && self.uploads.is_awaited(&blob.digest);
            let (urgent, rest): (Vec<BlobRef>, _) =
                bundle.missing.iter().filter(wanted).copied().partition(is_urgent);
            for mut wanted in [urgent, rest] {
                // Everybody in another order, so that everybody soon has something for others.
                while !wanted.is_empty() && self.has_room(fx) {
                    let blob = wanted.swap_remove(fx.pick(wanted.len()));
                    blocked |= !self.start(bundle, blob, false, fx);
                }
            }
        }
        if blocked && !self.retry_armed {
            self.retry_armed = true;
            let doubled = 2_u32.saturating_pow(self.retries.min(4));
            self.retries = self.retries.saturating_add(1);
            let after = fx.jitter(fx.config.retry_period.saturating_mul(doubled), 4);
            fx.arm(after, Due::Retry);
        }
    }

    /// The pause is over: look again for sources.
    pub(crate) fn retry(&mut self, bundles: &mut Bundles, fx: &mut Fx<'_>) {
        self.retry_armed = false;
        let now = fx.now;
        self.refused.retain(|_, until| *until > now);
        bundles.kept.values_mut().for_each(|bundle| bundle.forgive(now));
        self.pump(bundles, fx);
    }

    fn has_room(&self, fx: &Fx<'_>) -> bool {
        self.asked() < fx.config.asks_max
            && (self.fetches.is_empty() || self.assembly_bytes() < fx.config.assembly_bytes_max)
            && self.unwritten_bytes < UNWRITTEN_BYTES_MAX
    }

    fn asked(&self) -> usize {
        self.fetches.values().map(Fetch::asked).sum()
    }

    /// Bytes of content being put together.
    pub(crate) fn assembly_bytes(&self) -> u64 {
        self.fetches.values().map(|fetch| u64::from(fetch.total)).sum()
    }

    /// Starts one fetch. False when no source is willing.
    fn start(
        &mut self,
        bundle: &mut Bundle,
        blob: BlobRef,
        envelope: bool,
        fx: &mut Fx<'_>,
    ) -> bool {
        if self.fetches.contains_key(&blob.digest) || !self.has_room(fx) {
            return true;
        }
        if self.take_offered(bundle.named.digest, blob, envelope, fx) {
            return true;
        }
        let Some(source) = self.source(bundle, &blob.digest, fx) else {
            bundle.starved = true;
            // Served wrongly by some, not at all by the rest: said once.
            if !bundle.bad.is_empty() {
                self.reject(bundle, "no remaining peer serves the signed content", fx);
            }
            return false;
        };
        self.nonce += 1;
        let base = self.recent.base(&blob.digest, envelope);
        let mut fetch = Fetch::new(
            bundle.named.digest,
            envelope,
            blob,
            source,
            bundle.trace.clone(),
            (self.nonce, fx.now),
        )
        .made_from(base);
        fetch.is_referable = bundle.is_large && !envelope;
        fetch.ask(fx.config.asks_max.saturating_sub(self.asked()), fx);
        fx.arm(fx.config.ask_timeout, Due::Fetch(blob.digest, self.nonce));
        let whole = fetch.is_whole();
        self.fetches.insert(blob.digest, fetch);
        debug_assert!(!whole || blob.length_bytes == 0, "only nothing is whole at once");
        true
    }

    /// Makes content from a patch that came with its announcement. Relays cannot verify a patch, so nobody is
    /// blamed for a wrong one: the content is then fetched as usual.
    fn take_offered(
        &mut self,
        bundle: Digest,
        blob: BlobRef,
        envelope: bool,
        fx: &mut Fx<'_>,
    ) -> bool {
        let digest = blob.digest;
        match self.recent.take_offered(&bundle, blob) {
            Some(bytes) if envelope => {
                self.opening.insert(digest, (bytes.clone(), BTreeSet::new()));
                fx.out.push(Output::OpenEnvelope { digest, bytes });
            }
            Some(bytes) if Digest::of(&bytes) == digest => {
                self.recent.keep(digest, &bytes);
                self.serve(digest, &bytes, fx);
                fx.persist(vec![Write::Blob { digest, bytes }], Done::Blob(digest));
            }
            _ => return false,
        }
        true
    }

    /// The source to ask: the least busy one among those that hold the bundle and the one that
    /// told us first; others only when none of these is willing.
    ///
    /// A peer that told us first heard of the bundle before us, so waiting for it never closes a
    /// circle; two peers that wait for each other would both run into the timeout.
    fn source(&self, bundle: &Bundle, blob: &Digest, fx: &mut Fx<'_>) -> Option<Peer> {
        let now = fx.now;
        let willing = |addr: &&Peer| {
            !bundle.bad.contains(addr)
                && self.refused.get(&(*blob, **addr)).is_none_or(|until| *until <= now)
        };
        let first = bundle.sources.first();
        let order = |addr: &Peer| {
            let later = Some(addr) != first && !bundle.holders.contains(addr);
            let busy = self.fetches.values().filter(|fetch| fetch.source == *addr).count();
            (bundle.avoids(addr, now), later, busy)
        };
        let willing: Vec<_> =
            bundle.sources.iter().filter(willing).map(|a| (order(a), *a)).collect();
        let least = willing.iter().map(|(order, _)| *order).min()?;
        let least: Vec<_> = willing.iter().filter(|(order, _)| *order == least).collect();
        least.get(fx.pick(least.len())).map(|(_, addr)| *addr)
    }

    /// A piece arrived.
    pub(crate) fn told(
        &mut self,
        from: Peer,
        digest: Digest,
        total: u32,
        (offset, bytes): (u32, Bytes),
        bundles: &mut Bundles,
        fx: &mut Fx<'_>,
    ) {
        let Some(fetch) = self.fetches.get_mut(&digest) else { return };
        let Some(bundle) = bundles.kept.get_mut(&fetch.bundle) else { return };
        // A peer that answers late is welcome. One that was never asked is not, nor one that
        // served something else before, nor anybody but the source while it is to be found out
        // who damages this content: otherwise one peer could spoil every attempt unblamed.
        let is_late = bundle.sources.contains(&from)
            && !bundle.bad.contains(&from)
            && !self.single.contains(&digest);
        if fetch.source != from && !is_late {
            return;
        }
        if let Err(fault) = fetch.put(from, total, offset, bytes, fx.now) {
            bundle.blame([from], fx);
            fx.fault(from, fault);
            self.failover(digest, bundles, fx);
            return;
        }
        bundle.starved = false;
        if bundle.is_large {
            bundle.delivered.insert(from, fx.now);
            bundle.avoided.remove(&from);
        }
        fx.stats.chunks_received += 1;
        self.retries = 0;
        if fetch.is_whole() {
            self.finish(digest, bundles, fx);
        }
        self.ask_on(bundles, fx);
    }

    /// Asks for what there is room for.
    fn ask_on(&mut self, bundles: &mut Bundles, fx: &mut Fx<'_>) {
        let mut room = fx.config.asks_max.saturating_sub(self.asked());
        for fetch in self.fetches.values_mut() {
            room -= fetch.ask(room, fx).min(room);
        }
        self.pump(bundles, fx);
    }

    /// A peer tells how content is made from what we have. When that leads nowhere it is asked for the
    /// content itself.
    pub(crate) fn made(
        &mut self,
        from: Peer,
        digest: Digest,
        patch: Bytes,
        bundles: &mut Bundles,
        fx: &mut Fx<'_>,
    ) {
        let Some(fetch) = self.fetches.get_mut(&digest).filter(|f| f.source == from) else {
            return;
        };
        let Some(base) = fetch.base() else { return };
        let content = self.recent.apply(&base, &patch, fetch.total);
        let is_whole = content.is_some();
        fetch.made(from, content, fx.now);
        if is_whole {
            fx.stats.chunks_received += 1;
            self.retries = 0;
            self.recent.made(&digest, base, Some(patch));
            self.finish(digest, bundles, fx);
        }
        self.ask_on(bundles, fx);
    }

    /// All pieces are here: check the whole.
    fn finish(&mut self, digest: Digest, bundles: &mut Bundles, fx: &mut Fx<'_>) {
        let Some(fetch) = self.fetches.remove(&digest) else { return };
        let bytes = fetch.assemble();
        if fetch.envelope {
            self.opening.insert(digest, (bytes.clone(), fetch.contributed));
            fx.out.push(Output::OpenEnvelope { digest, bytes });
            return;
        }
        let actual = Digest::of(&bytes);
        if actual == digest {
            // The bulk of a large transfer would only push the envelope and the rules out of the cache.
            let is_large = bundles.kept.get(&fetch.bundle).is_some_and(|bundle| bundle.is_large);
            if !is_large || fetch.total < CHUNK_BYTES_MAX {
                self.recent.keep(digest, &bytes);
            }
            self.serve(digest, &bytes, fx);
            fx.persist(vec![Write::Blob { digest, bytes }], Done::Blob(digest));
        } else if let Some(bundle) = bundles.kept.get_mut(&fetch.bundle) {
            let reason = Fault::WrongDigest { expected: digest, actual }.to_string();
            self.blame(bundle, digest, &fetch.contributed, &reason, fx);
        }
    }

    /// Content was not what it should be. Whoever served it alone is at fault; otherwise
    /// it is fetched again from one.
    fn blame(
        &mut self,
        bundle: &mut Bundle,
        digest: Digest,
        contributed: &BTreeSet<Peer>,
        reason: &str,
        fx: &mut Fx<'_>,
    ) {
        // Nobody else is told the same.
        self.recent.unmade(&digest);
        if contributed.len() != 1 {
            self.single.insert(digest);
            return;
        }
        bundle.blame(contributed.iter().copied(), fx);
        tracing::warn!(%digest, ?contributed, reason, "content rejected");
        if self.source(bundle, &digest, fx).is_none() {
            self.reject(bundle, reason, fx);
        }
    }

    fn reject(&mut self, bundle: &mut Bundle, reason: &str, fx: &mut Fx<'_>) {
        let digest = bundle.named.digest;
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

    /// The shell has checked an envelope.
    pub(crate) fn opened(
        &mut self,
        digest: Digest,
        result: Result<Vec<BlobRef>, String>,
        bundles: &mut Bundles,
        fx: &mut Fx<'_>,
    ) {
        let Some((bytes, contributed)) = self.opening.remove(&digest) else { return };
        let result = result.and_then(|blobs| {
            self.recent.keep(digest, &bytes);
            self.recent.opened(digest, &blobs);
            bundles.opened(digest, blobs)
        });
        match result {
            Ok(()) => {
                self.serve(digest, &bytes, fx);
                fx.persist(vec![Write::Envelope { digest, bytes }], Done::Envelope(digest));
            }
            Err(reason) => {
                if let Some(bundle) = bundles.kept.get_mut(&digest) {
                    self.blame(bundle, digest, &contributed, &reason, fx);
                }
            }
        }
        self.pump(bundles, fx);
    }

    /// Content is durable. Returns its length when it was on its way.
    pub(crate) fn written(&mut self, digest: &Digest) -> Option<u32> {
        let bytes = self.checked.remove(digest)?;
        self.unwritten_bytes -= bytes.len();
        self.single.remove(digest);
        u32::try_from(bytes.len()).ok()
    }

    /// A peer does not have it: ask another one.
    pub(crate) fn none(
        &mut self,
        from: Peer,
        digest: Digest,
        bundles: &mut Bundles,
        fx: &mut Fx<'_>,
    ) {
        let asked = self.fetches.get(&digest).is_some_and(|fetch| fetch.source == from);
        if asked {
            self.failover(digest, bundles, fx);
        }
    }

    /// A fetch's timer fired.
    pub(crate) fn timer(
        &mut self,
        digest: Digest,
        nonce: u64,
        bundles: &mut Bundles,
        fx: &mut Fx<'_>,
    ) {
        let Some(fetch) = self.fetches.get(&digest).filter(|fetch| fetch.nonce == nonce) else {
            return;
        };
        let after = |since: Time, count| since.plus(fx.config.ask_timeout.saturating_mul(count));
        let deadline = match bundles.kept.get(&fetch.bundle).filter(|bundle| bundle.is_large) {
            Some(bundle) => {
                let delivered = bundle.delivered.get(&fetch.source).copied().unwrap_or_default();
                let silent = after(delivered.max(fetch.progress), SILENT_TIMEOUTS);
                silent.min(after(fetch.progress, BUSY_TIMEOUTS))
            }
            None => after(fetch.progress, 1),
        };
        if fx.now < deadline {
            let rest = deadline.since(fx.now).max(Duration::from_millis(1));
            fx.arm(rest, Due::Fetch(digest, nonce));
            return;
        }
        fx.stats.ask_timeouts += 1;
        self.failover(digest, bundles, fx);
    }

    /// Goes on with another source, from where the last one stopped.
    fn failover(&mut self, digest: Digest, bundles: &mut Bundles, fx: &mut Fx<'_>) {
        let Some(fetch) = self.fetches.remove(&digest) else { return };
        if self.refused.len() >= REFUSED_MAX {
            self.refused.clear();
        }
        let until = fx.now.plus(fx.config.retry_period);
        self.refused.insert((digest, fetch.source), until);
        if let Some(bundle) = bundles.kept.get_mut(&fetch.bundle) {
            bundle.holders.remove(&fetch.source);
            bundle.starved = true;
            if bundle.is_large {
                bundle.avoided.insert(fetch.source, fx.now.plus(AVOIDED_FOR));
            }
        }
        let bundle = bundles.kept.get(&fetch.bundle);
        if let Some(source) = bundle.and_then(|bundle| self.source(bundle, &digest, fx)) {
            self.switch(digest, fetch, (source, None), fx);
        }
        self.pump(bundles, fx);
    }

    fn switch(
        &mut self,
        digest: Digest,
        mut fetch: Fetch,
        (source, addr): (Peer, Option<Address>),
        fx: &mut Fx<'_>,
    ) {
        self.nonce += 1;
        fetch.switch(source, !self.single.contains(&digest), self.nonce, fx.now);
        fetch.source_addr = addr;
        fetch.ask(fx.config.asks_max.saturating_sub(self.asked()), fx);
        fx.arm(fx.config.ask_timeout, Due::Fetch(digest, self.nonce));
        self.fetches.insert(digest, fetch);
    }

    /// Refers a peer to another one for a blob, if enough have got it from here. Returns whether it did.
    pub(crate) fn refer(
        &mut self,
        asker: Peer,
        digest: Digest,
        bundles: &Bundles,
        fx: &mut Fx<'_>,
    ) -> bool {
        let is_here = self.checked.contains_key(&digest) || bundles.holds(&digest) == Some(true);
        let Some(peer) = is_here.then(|| self.recipients.refer(asker, digest, fx)).flatten() else {
            return false;
        };
        fx.send(asker, Body::Referral { digest, peer }, Class::Bulk);
        true
    }

    /// The source refers this node to another peer; `to` is that peer if it is a member. Without a usable
    /// one, the source is asked again.
    pub(crate) fn referred(
        &mut self,
        from: Peer,
        digest: Digest,
        to: Option<&Member>,
        bundles: &Bundles,
        fx: &mut Fx<'_>,
    ) {
        let Entry::Occupied(fetch) = self.fetches.entry(digest) else { return };
        if fetch.get().source != from || !fetch.get().is_referable {
            return;
        }
        let fetch = fetch.remove();
        let Some(bundle) = bundles.kept.get(&fetch.bundle) else { return };
        let to = to.filter(|to| !bundle.bad.contains(&to.peer) && !bundle.avoids(&to.peer, fx.now));
        let source = to.map_or((from, None), |to| (to.peer, Some(to.addr.clone())));
        self.switch(digest, fetch, source, fx);
    }

    /// A peer announced that it holds a bundle: what it lacked before it has now.
    pub(crate) fn willing(&mut self, addr: Peer) {
        self.refused.retain(|(_, refuser), _| *refuser != addr);
        self.retries = 0;
    }

    /// Content is here and checked: keeps it until it is durable, and answers everybody who waits for it.
    fn serve(&mut self, digest: Digest, bytes: &Bytes, fx: &mut Fx<'_>) {
        self.unwritten_bytes += bytes.len();
        self.unwritten_bytes -=
            self.checked.insert(digest, bytes.clone()).map_or(0, |old| old.len());
        for waiter in self.uploads.take(&digest) {
            self.answer(&waiter, digest, bytes, fx);
        }
    }

    fn answer(&mut self, waiter: &Waiter, digest: Digest, bytes: &Bytes, fx: &mut Fx<'_>) {
        let Waiter { to, piece, base, trace } = waiter;
        match base.and_then(|base| self.recent.patch(&base, &digest)) {
            Some(patch) => {
                fx.stats.chunks_served += 1;
                fx.send_traced(*to, Body::Patch { digest, patch }, Class::Bulk, trace.as_deref());
            }
            None => tell(*to, digest, bytes, *piece, trace.as_deref(), fx),
        }
    }

    /// A peer asks for a piece, or how the whole is made from what it has.
    pub(crate) fn asked_for(
        &mut self,
        from: Peer,
        ((digest, offset, length), base): ((Digest, u32, u32), Option<Digest>),
        trace: Option<&str>,
        bundles: &Bundles,
        fx: &mut Fx<'_>,
    ) {
        if let Err(fault) = crate::fetch::check_length(length) {
            fx.fault(from, fault);
            return;
        }
        if let Some(bytes) = self.checked.get(&digest).or_else(|| self.recent.get(&digest)).cloned()
        {
            let (piece, trace) = ((offset, length), trace.map(str::to_owned));
            return self.answer(&Waiter { to: from, piece, base, trace }, digest, &bytes, fx);
        }
        match bundles.holds(&digest) {
            Some(true) => {
                fx.stats.chunks_served += 1;
                let trace = trace.map(str::to_owned);
                fx.out.push(Output::SendBlob { to: from, digest, offset, length, trace });
            }
            // Kept until we have it, if we may get it from somebody else.
            Some(false) if self.expects(&digest, from, bundles) => {
                self.uploads.wait(from, digest, ((offset, length), base), trace, fx);
            }
            _ => fx.send(from, Body::BlobNone { digest }, Class::Bulk),
        }
    }

    /// Bundles were dropped: whoever waits for their content hears that it will not come.
    pub(crate) fn refuse_unwanted(&mut self, bundles: &Bundles, fx: &mut Fx<'_>) {
        self.uploads.refuse_all(|digest| bundles.holds(digest).is_none(), fx);
        self.single.retain(|digest| bundles.holds(digest).is_some());
    }

    fn expects(&self, digest: &Digest, asker: Peer, bundles: &Bundles) -> bool {
        if self.opening.contains_key(digest) {
            return true;
        }
        if let Some(fetch) = self.fetches.get(digest) {
            return fetch.source != asker;
        }
        let other = |bundle: &Bundle| {
            let wanted = bundle.named.digest == *digest
                || bundle.missing.iter().any(|blob| blob.digest == *digest);
            wanted
                && bundle.rejected.is_none()
                && bundle.sources.iter().any(|a| *a != asker && !bundle.bad.contains(a))
        };
        bundles.kept.values().any(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::content::Content;
    use crate::frame::Frame;
    use crate::fx::Surroundings;
    use crate::head::BundleRef;
    use crate::id::NodeId;

    fn peer(n: u8) -> Peer {
        Peer { node: NodeId([n; 16]), boot: 1 }
    }

    /// A bundle of one blob of two pieces that both peers offer; its envelope is here.
    fn wanted(content: &Bytes, world: &mut Surroundings) -> (Transfer, Bundles, Digest) {
        let bundle = Digest::of(b"bundle");
        let named = BundleRef { digest: bundle, version: "1.0.0".into(), envelope_bytes: 10 };
        let mut bundles = Bundles::default();
        let mut fx = world.fx(Time::ZERO);
        bundles.retain(&BTreeMap::from([(bundle, named)]), |_| true, &mut Content::new(), &mut fx);
        for n in [1, 2] {
            bundles.source(&bundle, peer(n), None, 16);
        }
        let length_bytes = u32::try_from(content.len()).unwrap();
        let blob = BlobRef { digest: Digest::of(content), length_bytes };
        bundles.opened(bundle, vec![blob]).unwrap();
        let mut transfer = Transfer::default();
        transfer.pump(&mut bundles, &mut fx);
        (transfer, bundles, blob.digest)
    }

    #[test]
    fn one_peer_cannot_spoil_what_others_serve() {
        let content = Bytes::from(vec![7; 40_000]);
        let mut world = Surroundings::new();
        let (mut transfer, mut bundles, digest) = wanted(&content, &mut world);
        let total = u32::try_from(content.len()).unwrap();
        for round in 0..50_u64 {
            let now = Time::from_millis(round * 600);
            let asked: Vec<(Peer, u32)> = (world.out.drain(..))
                .filter_map(|output| match output {
                    Output::Send { to, frame: Frame { body, .. }, .. } => Some((to, body)),
                    _ => None,
                })
                .filter_map(|(to, body)| match body {
                    Body::BlobAsk { offset, .. } => Some((to, offset)),
                    _ => None,
                })
                .collect();
            let mut fx = world.fx(now);
            for (to, offset) in asked {
                let end = (offset + 32 * 1024).min(total);
                let good = content.slice(offset as usize..end as usize);
                let bad = Bytes::from(vec![8; good.len()]);
                // The second peer is first, whoever was asked.
                transfer.told(peer(2), digest, total, (offset, bad), &mut bundles, &mut fx);
                if to == peer(1) {
                    transfer.told(peer(1), digest, total, (offset, good), &mut bundles, &mut fx);
                }
            }
            transfer.retry(&mut bundles, &mut fx);
            if transfer.checked.contains_key(&digest) {
                return;
            }
        }
        panic!("the content never came");
    }

    #[test]
    fn nobody_waits_for_the_content_of_a_dropped_bundle() {
        let content = Bytes::from(vec![7; 40_000]);
        let mut world = Surroundings::new();
        let (mut transfer, mut bundles, digest) = wanted(&content, &mut world);
        world.out.clear();
        let mut fx = world.fx(Time::ZERO);
        let asker = peer(3);
        transfer.asked_for(asker, ((digest, 0, 1_000), None), None, &bundles, &mut fx);
        assert!(fx.out.is_empty(), "it is on its way here");
        bundles.retain(&BTreeMap::new(), |_| true, &mut Content::new(), &mut fx);
        transfer.refuse_unwanted(&bundles, &mut fx);
        let refused = world.out.iter().any(|output| {
            matches!(output, Output::Send { to, frame: Frame { body: Body::BlobNone { .. }, .. }, .. } if *to == asker)
        });
        assert!(refused, "{:?}", world.out);
        assert!(transfer.single.is_empty());
    }
}
