//! Bundle retention: which bundles this node keeps, which parts it has, and where to fetch the
//! rest.
//!
//! A node retains the bundles that channels reference and the newest ones of each rule set. That set is a
//! pure function of the merged state, so every node retains the same heads. A node with
//! `ContentConfig::fetch_only` fetches the content of only some of them. The others count as held in its content
//! root, so that its root equals that of a node which holds everything.
//!
//! The bundle of a revoked publisher is retained only while a channel references it, or while it is among the
//! newest and a channel can roll back to it.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::Config;
use cairn_merkle::Digest;

use crate::content::root::{Content, ContentKey};
use crate::content::upstream::Upstream;
use crate::interface::effects::{Done, Effects};
use crate::interface::output::{Output, Write};
use crate::interface::recovered::StoredBundle;
use crate::records::head::{
    BUNDLE_BLOBS_MAX, BUNDLE_BYTES_MAX, BlobRef, BundleHead, BundleRef, ENVELOPE_BYTES_MAX,
    NAME_BYTES_MAX,
};
use crate::records::verify::Verify;
use crate::types::fault::Fault;
use crate::types::id::Peer;
use crate::types::time::Time;
use crate::wire::frame::Record;

/// Maximum number of doublings of a bad source's ban: from half a second to two minutes with the default
/// `ContentConfig::retry_period`. An unavailable bundle thus costs almost nothing, and a corrupted transfer
/// is retried soon.
const BAN_DOUBLINGS_MAX: u32 = 8;

/// Threshold of missing bytes for [`Bundle::is_large`]. Such a transfer takes many round trips.
const LARGE_BYTES: u64 = 1 << 20;

/// The order in which a node fetches the bundles that it wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// A channel assigns it to this node.
    Desired,
    /// The next step or a rollback would.
    Standby,
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BundleProgress {
    /// The envelope is durable.
    pub envelope: bool,
    /// Number of durable blobs.
    pub blobs_held: usize,
    /// Total number of blobs; 0 until the envelope is opened.
    pub blobs_total: usize,
    /// Everything is durable: the bundle counts in the content root.
    pub complete: bool,
    /// The reason for the last failure.
    pub rejected: Option<String>,
    /// Whether this node fetches the bundle's content.
    pub wanted: bool,
    /// No source is known, or the last request failed.
    pub lacks_source: bool,
}

/// A download that is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Download {
    pub received_bytes: u64,
    /// The size of the blobs that this node lacked.
    pub total_bytes: u64,
    pub first_chunk_at: Time,
    pub last_chunk_at: Time,
}

#[derive(Debug)]
pub(crate) struct Bundle {
    pub(crate) reference: BundleRef,
    pub(crate) envelope_durable: bool,
    /// The bundle's blobs, known once the envelope is opened.
    pub(crate) blobs: Option<Vec<BlobRef>>,
    /// Blobs that are not durable here.
    pub(crate) missing: BTreeSet<BlobRef>,
    /// At least [`LARGE_BYTES`] were missing initially. Such a transfer follows referrals, waits longer for a
    /// busy source, and yields to other bundles.
    pub(crate) is_large: bool,
    /// The size of the blobs that were missing initially.
    pub(crate) download_bytes: u64,
    /// The times of the first and the latest chunk of the download.
    pub(crate) chunks_at: Option<(Time, Time)>,
    pub(crate) upstream: Option<Upstream>,
    pub(crate) priority: Priority,
    /// Peers that failed a large transfer, which are only a last resort until the given time. Otherwise each
    /// further blob would wait for the same timeout.
    pub(crate) avoided_until: BTreeMap<Peer, Time>,
    pub(crate) complete: bool,
    pub(crate) rejected: Option<String>,
    pub(crate) wanted: bool,
    pub(crate) lacks_source: bool,
    /// Peers that have confirmed their copy since the bundle became complete here.
    copies: BTreeSet<Peer>,
    /// Peers that have the bundle or are fetching it, in announcement order.
    pub(crate) sources: Vec<Peer>,
    /// The sources that reported a complete copy.
    pub(crate) holders: BTreeSet<Peer>,
    /// Sources that served invalid content.
    pub(crate) banned: BTreeSet<Peer>,
    /// End of the ban. It is temporary because content can be corrupted in transit, and the bundle must
    /// arrive even if every source has failed once.
    banned_until: Time,
    /// Number of expired bans. Each doubles the length of the next.
    ban_count: u32,
    pub(crate) trace: Option<String>,
}

impl Bundle {
    fn new(reference: BundleRef) -> Bundle {
        Bundle {
            reference,
            envelope_durable: false,
            blobs: None,
            missing: BTreeSet::new(),
            is_large: false,
            download_bytes: 0,
            chunks_at: None,
            upstream: None,
            priority: Priority::Other,
            avoided_until: BTreeMap::new(),
            complete: false,
            rejected: None,
            wanted: true,
            lacks_source: false,
            copies: BTreeSet::new(),
            sources: Vec::new(),
            holders: BTreeSet::new(),
            banned: BTreeSet::new(),
            banned_until: Time::ZERO,
            ban_count: 0,
            trace: None,
        }
    }

    /// Records the bundle's blobs, and marks those not in `held` as missing.
    fn set_blobs(&mut self, blobs: Vec<BlobRef>, held: &BTreeMap<Digest, u32>) {
        let is_missing = |blob: &&BlobRef| held.get(&blob.digest) != Some(&blob.length_bytes);
        self.missing = blobs.iter().filter(is_missing).copied().collect();
        self.download_bytes = self.missing_bytes();
        self.is_large = self.download_bytes >= LARGE_BYTES;
        self.blobs = Some(blobs);
    }

    pub(crate) fn missing_bytes(&self) -> u64 {
        self.missing.iter().map(|blob| u64::from(blob.length_bytes)).sum()
    }

    pub(crate) fn upstream_peer(&self) -> Option<Peer> {
        self.upstream?.peer
    }

    pub(crate) fn avoids(&self, peer: &Peer, now: Time) -> bool {
        self.avoided_until.get(peer).is_some_and(|until| now < *until)
    }

    /// Bans sources that served invalid content, with exponential backoff.
    pub(crate) fn ban(&mut self, sources: impl IntoIterator<Item = Peer>, fx: &Effects<'_>) {
        self.banned.extend(sources);
        let factor = 2_u32.saturating_pow(self.ban_count.min(BAN_DOUBLINGS_MAX));
        self.banned_until = fx.now.plus(fx.config.content.retry_period.saturating_mul(factor));
    }

    pub(crate) fn expire_ban(&mut self, now: Time) {
        if !self.complete && !self.banned.is_empty() && self.banned_until <= now {
            self.banned.clear();
            self.ban_count = self.ban_count.saturating_add(1);
        }
    }
}

/// The state of the key that signed a head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Publisher {
    Valid,
    Revoked,
}

impl Publisher {
    pub(crate) fn of(head: &BundleHead, verify: &dyn Verify) -> Result<Publisher, Fault> {
        match verify.head(head) {
            Ok(()) => Ok(Publisher::Valid),
            Err(Fault::KeyNotAllowed { .. }) if verify.is_revoked_head(head) => {
                Ok(Publisher::Revoked)
            }
            Err(fault) => Err(fault),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Bundles {
    heads: BTreeMap<Digest, BundleHead>,
    /// The bundles whose head a revoked key has signed.
    revoked: BTreeSet<Digest>,
    /// The versions to which some channel can roll back.
    pub(crate) rollback_targets: BTreeSet<Digest>,
    /// Bundles whose head has changed since the content root was last updated.
    new_heads: BTreeSet<Digest>,
    pub(crate) retained: BTreeMap<Digest, Bundle>,
    /// Durable blobs and their lengths.
    held: BTreeMap<Digest, u32>,
    /// Bundles on disk that the retention pass has not yet retained or removed.
    unclaimed: BTreeMap<Digest, StoredBundle>,
}

impl Bundles {
    pub(crate) fn recover(
        heads: Vec<BundleHead>,
        bundles: Vec<StoredBundle>,
        blobs: BTreeMap<Digest, u32>,
        verify: &dyn Verify,
    ) -> Bundles {
        let mut recovered = Bundles {
            revoked: BTreeSet::new(),
            rollback_targets: BTreeSet::new(),
            heads: heads.into_iter().map(|head| (head.bundle.digest, head)).collect(),
            new_heads: BTreeSet::new(),
            retained: BTreeMap::new(),
            held: blobs,
            unclaimed: bundles.into_iter().map(|bundle| (bundle.digest, bundle)).collect(),
        };
        recovered.recheck(verify);
        recovered
    }

    /// Verifies every head against a new key list. [`Bundles::retain`] must follow.
    pub(crate) fn recheck(&mut self, verify: &dyn Verify) {
        self.revoked.clear();
        self.heads.retain(|digest, head| match Publisher::of(head, verify) {
            Ok(publisher) => {
                self.revoked.extend((publisher == Publisher::Revoked).then_some(*digest));
                true
            }
            Err(_) => {
                self.new_heads.insert(*digest);
                false
            }
        });
    }

    /// Persists a verified head; `done` completes once it is durable. Returns whether the head is new and
    /// should be relayed.
    pub(crate) fn insert_head(
        &mut self,
        (head, publisher): (BundleHead, Publisher),
        done: Done,
        fx: &mut Effects<'_>,
    ) -> bool {
        let (digest, is_revoked) = (head.bundle.digest, publisher == Publisher::Revoked);
        // A valid head replaces a revoked one, so publishing a version again makes it valid.
        let wins_over = |known| match self.revoked.contains(&digest) {
            was_revoked if was_revoked == is_revoked => head.wins_over(known),
            was_revoked => was_revoked,
        };
        if !self.heads.get(&digest).is_none_or(wins_over) || !self.is_newest(&head, fx) {
            return false;
        }
        fx.persist(vec![Write::Head(head.clone())], done);
        self.new_heads.insert(digest);
        self.heads.insert(digest, head);
        self.revoked.remove(&digest);
        self.revoked.extend(is_revoked.then_some(digest));
        true
    }

    fn eligible_heads(&self) -> impl Iterator<Item = &BundleHead> {
        let is_eligible = |digest: &Digest| {
            !self.revoked.contains(digest) || self.rollback_targets.contains(digest)
        };
        self.heads.values().filter(move |head| is_eligible(&head.bundle.digest))
    }

    /// Returns whether a head is among the newest, or its bundle is already retained.
    fn is_newest(&self, head: &BundleHead, fx: &Effects<'_>) -> bool {
        if self.retained.contains_key(&head.bundle.digest) {
            return true;
        }
        let others =
            self.eligible_heads().filter(|other| other.bundle.digest != head.bundle.digest);
        newest(others.chain([head]), fx.config).contains(&head)
    }

    /// Recomputes the retained set from the bundles that channels reference and the known heads. A bundle
    /// without a `priority` is not fetched. O(bundles).
    pub(crate) fn retain(
        &mut self,
        referenced: &BTreeMap<Digest, BundleRef>,
        priority: impl Fn(&Digest) -> Option<Priority>,
        content: &mut Content,
        fx: &mut Effects<'_>,
    ) {
        let mut retained: BTreeMap<Digest, BundleRef> = referenced.clone();
        for head in newest(self.eligible_heads(), fx.config) {
            retained.entry(head.bundle.digest).or_insert_with(|| head.bundle.clone());
        }
        let new_heads = std::mem::take(&mut self.new_heads);
        for (digest, referenced) in &retained {
            let is_new = !self.retained.contains_key(digest);
            if is_new {
                self.keep(referenced.clone(), content, fx);
            }
            let priority = priority(digest);
            let wanted = priority.is_some();
            let was_wanted = self.retained.get_mut(digest).map(|bundle| {
                bundle.priority = priority.unwrap_or(Priority::Other);
                std::mem::replace(&mut bundle.wanted, wanted)
            });
            if is_new || new_heads.contains(digest) || was_wanted != Some(wanted) {
                self.advertise(digest, content);
            }
        }
        let dropped: BTreeSet<Digest> = (self.retained.keys().chain(self.unclaimed.keys()))
            .chain(self.heads.keys())
            .filter(|digest| !retained.contains_key(digest))
            .copied()
            .collect();
        for digest in dropped {
            self.drop_bundle(digest, content, fx);
        }
    }

    fn keep(&mut self, reference: BundleRef, content: &mut Content, fx: &mut Effects<'_>) {
        let digest = reference.digest;
        let mut bundle = Bundle::new(reference);
        if let Some(found) = self.unclaimed.remove(&digest) {
            bundle.envelope_durable = true;
            bundle.set_blobs(found.blobs, &self.held);
        }
        let is_complete = bundle.envelope_durable && bundle.missing.is_empty();
        self.retained.insert(digest, bundle);
        if is_complete {
            self.complete(digest, content, fx);
        }
    }

    /// Marks a fully durable bundle as complete and adds it to the content root.
    fn complete(&mut self, digest: Digest, content: &mut Content, fx: &mut Effects<'_>) {
        let Some(bundle) = self.retained.get_mut(&digest) else { return };
        bundle.complete = true;
        bundle.rejected = None;
        bundle.lacks_source = false;
        bundle.sources.clear();
        bundle.holders.clear();
        (bundle.chunks_at, bundle.upstream) = (None, None);
        bundle.avoided_until.clear();
        let trace = bundle.trace.clone();
        self.advertise(&digest, content);
        fx.out.push(Output::BundleStored { digest, trace });
    }

    fn advertise(&self, digest: &Digest, content: &mut Content) {
        match self.heads.get(digest) {
            Some(head) => content.set(ContentKey::Head(*digest), head.digest()),
            None => content.remove(&ContentKey::Head(*digest)),
        }
        if self.retained.get(digest).is_some_and(|bundle| bundle.complete || !bundle.wanted) {
            let value = Digest::derive("cairn 2026 bundle held v1", &[&digest.0]);
            content.set(ContentKey::Bundle(*digest), value);
        } else {
            content.remove(&ContentKey::Bundle(*digest));
        }
    }

    fn drop_bundle(&mut self, digest: Digest, content: &mut Content, fx: &mut Effects<'_>) {
        self.heads.remove(&digest);
        self.revoked.remove(&digest);
        content.remove(&ContentKey::Bundle(digest));
        content.remove(&ContentKey::Head(digest));
        let retained = self.retained.remove(&digest).and_then(|bundle| bundle.blobs);
        let found = self.unclaimed.remove(&digest).map(|found| found.blobs);
        let mut blobs: BTreeSet<Digest> =
            retained.or(found).unwrap_or_default().iter().map(|blob| blob.digest).collect();
        for other in self.retained.values().filter_map(|bundle| bundle.blobs.as_ref()) {
            other.iter().for_each(|blob| {
                blobs.remove(&blob.digest);
            });
        }
        for other in self.unclaimed.values() {
            other.blobs.iter().for_each(|blob| {
                blobs.remove(&blob.digest);
            });
        }
        blobs.retain(|blob| self.held.remove(blob).is_some());
        let blobs = blobs.into_iter().collect();
        fx.persist(vec![Write::RemoveBundle { digest, blobs }], Done::Nothing);
    }

    /// Registers a locally added bundle, which is already durable.
    pub(crate) fn add_local(&mut self, head: &BundleHead, blobs: Vec<BlobRef>) {
        let digest = head.bundle.digest;
        self.held.extend(blobs.iter().map(|blob| (blob.digest, blob.length_bytes)));
        let envelope_bytes = head.bundle.envelope_bytes;
        self.unclaimed.insert(digest, StoredBundle { digest, envelope_bytes, blobs });
        // Discard an unfinished download, so that the next retention pass picks up the local copy.
        if self.retained.get(&digest).is_some_and(|bundle| !bundle.complete) {
            self.retained.remove(&digest);
        }
    }

    /// Records the blobs that a bundle's envelope lists.
    ///
    /// # Errors
    /// The bundle exceeds a size limit, so trying another source would not help.
    pub(crate) fn on_opened(&mut self, digest: Digest, blobs: Vec<BlobRef>) -> Result<(), String> {
        let total: u64 = blobs.iter().map(|blob| u64::from(blob.length_bytes)).sum();
        if total > BUNDLE_BYTES_MAX {
            return Err(format!("bundle is {total} bytes, limit {BUNDLE_BYTES_MAX}"));
        }
        if blobs.len() > BUNDLE_BLOBS_MAX {
            return Err(format!("bundle has {} blobs, limit {BUNDLE_BLOBS_MAX}", blobs.len()));
        }
        if let Some(bundle) = self.retained.get_mut(&digest) {
            bundle.set_blobs(blobs, &self.held);
        }
        Ok(())
    }

    /// Marks an envelope or a blob as durable. Returns whether this completed a bundle.
    pub(crate) fn mark_durable(
        &mut self,
        envelope: Option<Digest>,
        blob: Option<BlobRef>,
        content: &mut Content,
        fx: &mut Effects<'_>,
    ) -> bool {
        if let Some(bundle) = envelope.and_then(|digest| self.retained.get_mut(&digest)) {
            bundle.envelope_durable = true;
        }
        if let Some(blob) = blob {
            self.held.insert(blob.digest, blob.length_bytes);
            for bundle in self.retained.values_mut() {
                bundle.missing.remove(&blob);
            }
        }
        let is_complete = |bundle: &Bundle| {
            !bundle.complete
                && bundle.envelope_durable
                && bundle.blobs.is_some()
                && bundle.missing.is_empty()
        };
        let completed: Vec<Digest> = self
            .retained
            .iter()
            .filter(|(_, b)| is_complete(b))
            .map(|(digest, _)| *digest)
            .collect();
        for digest in &completed {
            self.complete(*digest, content, fx);
        }
        !completed.is_empty()
    }

    /// Marks an envelope or a blob as lost. Affected bundles leave the content root, so that anti-entropy
    /// finds sources for them. Returns whether the root changed.
    pub(crate) fn mark_lost(&mut self, digest: &Digest, content: &mut Content) -> bool {
        self.held.remove(digest);
        let mut changed = false;
        for (id, bundle) in &mut self.retained {
            let is_lost = |blob: &&BlobRef| blob.digest == *digest;
            let blob = bundle.blobs.as_ref().and_then(|blobs| blobs.iter().find(is_lost)).copied();
            if id == digest {
                bundle.envelope_durable = false;
                bundle.blobs = None;
            } else if let Some(blob) = blob {
                bundle.missing.insert(blob);
            } else {
                continue;
            }
            if std::mem::take(&mut bundle.complete) && bundle.wanted {
                content.remove(&ContentKey::Bundle(*id));
                changed = true;
            }
        }
        changed
    }

    /// Adds a peer as a source of an incomplete bundle. Returns whether it was added.
    pub(crate) fn add_source(
        &mut self,
        digest: &Digest,
        peer: Peer,
        trace: Option<&str>,
        sources_max: usize,
    ) -> bool {
        let Some(bundle) = self.retained.get_mut(digest).filter(|bundle| !bundle.complete) else {
            return false;
        };
        if bundle.trace.is_none() {
            bundle.trace = trace.map(str::to_owned);
        }
        if bundle.sources.contains(&peer) || bundle.sources.len() >= sources_max {
            return false;
        }
        bundle.sources.push(peer);
        true
    }

    /// Records that a peer has the complete bundle. In a full list, it replaces an incomplete source.
    pub(crate) fn add_holder(&mut self, digest: &Digest, peer: Peer, sources_max: usize) {
        let Some(bundle) = self.retained.get_mut(digest) else { return };
        if bundle.complete {
            if bundle.copies.len() >= sources_max {
                bundle.copies.pop_first();
            }
            bundle.copies.insert(peer);
            return;
        }
        if !bundle.sources.contains(&peer) {
            let Some(at) = bundle.sources.iter().rposition(|one| !bundle.holders.contains(one))
            else {
                return;
            };
            bundle.sources[at] = peer;
        }
        bundle.holders.insert(peer);
    }

    /// The peers that have confirmed their copy of a complete bundle.
    pub(crate) fn copies(&self, digest: &Digest) -> impl Iterator<Item = &Peer> + use<'_> {
        self.retained.get(digest).into_iter().flat_map(|bundle| &bundle.copies)
    }

    /// Returns the anti-entropy record of a complete bundle.
    pub(crate) fn record(&self, digest: &Digest) -> Option<Record> {
        let bundle = self.retained.get(digest).filter(|bundle| bundle.complete)?;
        Some(match self.heads.get(digest) {
            Some(head) => Record::Bundle(head.clone()),
            None => Record::Referenced(bundle.reference.clone()),
        })
    }

    /// Returns `Some(true)` if the content is durable here, `Some(false)` if it is being fetched.
    pub(crate) fn holds(&self, digest: &Digest) -> Option<bool> {
        if self.held.contains_key(digest) {
            return Some(true);
        }
        if let Some(bundle) = self.retained.get(digest) {
            return (bundle.wanted || bundle.envelope_durable).then_some(bundle.envelope_durable);
        }
        let is_pending = |bundle: &Bundle| {
            let blobs = bundle.blobs.as_ref().filter(|_| bundle.wanted);
            blobs.is_some_and(|blobs| blobs.iter().any(|blob| blob.digest == *digest))
        };
        self.retained.values().any(is_pending).then_some(false)
    }

    pub(crate) fn head_of(&self, digest: &Digest) -> Option<&BundleHead> {
        self.heads.get(digest)
    }

    /// Whether exactly this head is known.
    pub(crate) fn knows(&self, head: &BundleHead) -> bool {
        self.heads.get(&head.bundle.digest) == Some(head)
    }

    /// Returns whether a bundle is unknown or incomplete.
    pub(crate) fn is_missing(&self, digest: &Digest) -> bool {
        !self.retained.get(digest).is_some_and(|bundle| bundle.complete)
    }

    pub(crate) fn progress(&self, digest: &Digest) -> Option<BundleProgress> {
        let bundle = self.retained.get(digest)?;
        let blobs_total = bundle.blobs.as_ref().map_or(0, Vec::len);
        let distinct = bundle.missing.len();
        Some(BundleProgress {
            envelope: bundle.envelope_durable,
            blobs_held: blobs_total.saturating_sub(distinct),
            blobs_total,
            complete: bundle.complete,
            rejected: bundle.rejected.clone(),
            wanted: bundle.wanted,
            lacks_source: bundle.lacks_source,
        })
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self) {
        for digest in &self.revoked {
            assert!(self.heads.contains_key(digest), "{digest} is revoked without a head");
        }
        for (digest, bundle) in &self.retained {
            let is_durable = bundle.envelope_durable && bundle.missing.is_empty();
            assert!(!bundle.complete || is_durable, "{digest} is complete, but not durable");
            for blob in bundle.blobs.iter().flatten() {
                let is_tracked =
                    self.held.contains_key(&blob.digest) || bundle.missing.contains(blob);
                assert!(is_tracked, "{blob:?} of {digest} is neither held nor missing");
            }
        }
    }
}

/// The newest heads of each rule set, for the rule sets that were published to most recently.
fn newest<'a>(heads: impl Iterator<Item = &'a BundleHead>, config: &Config) -> Vec<&'a BundleHead> {
    let mut heads: Vec<&BundleHead> = heads.collect();
    heads.sort_unstable_by_key(|head| std::cmp::Reverse((head.published_ms, head.bundle.digest)));
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    heads.retain(|&head| {
        if counts.len() >= config.content.channels_max
            && !counts.contains_key(head.ruleset.as_str())
        {
            return false;
        }
        let count = counts.entry(&head.ruleset).or_default();
        *count += 1;
        *count <= config.content.bundles_newest_max
    });
    heads
}

/// Checks the lengths that a head or a directive announces, before anything is fetched.
pub(crate) fn check_lengths(reference: &BundleRef, ruleset: &str) -> Result<(), Fault> {
    let limits = [
        ("envelope bytes", u64::from(reference.envelope_bytes), u64::from(ENVELOPE_BYTES_MAX)),
        ("version bytes", reference.version.len() as u64, NAME_BYTES_MAX as u64),
        ("rule set name bytes", ruleset.len() as u64, NAME_BYTES_MAX as u64),
    ];
    match limits.into_iter().find(|(_, actual, max)| actual > max) {
        Some((subject, actual, max)) => Err(Fault::OverLimit { subject, actual, max }),
        None => Ok(()),
    }
}
