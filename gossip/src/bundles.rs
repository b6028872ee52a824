//! Bundle retention: which bundles this node keeps, which parts it has, and where to fetch the
//! rest.
//!
//! A node retains the bundles that channels reference and the newest ones of each rule set. That set is a
//! pure function of the merged state, so every node retains the same heads. A node with
//! [`Config::fetch_only`] fetches the content of only some of them. The others count as held in its content
//! root, so that its root equals that of a node which holds everything.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::Config;
use cairn_merkle::Digest;

use crate::content::{Content, ContentKey};
use crate::fault::Fault;
use crate::frame::Record;
use crate::fx::{Done, Fx};
use crate::head::{
    BUNDLE_BLOBS_MAX, BUNDLE_BYTES_MAX, BlobRef, BundleHead, BundleRef, ENVELOPE_BYTES_MAX,
    NAME_BYTES_MAX,
};
use crate::id::Peer;
use crate::output::{Output, Write};
use crate::recovered::HeldBundle;
use crate::time::Time;

/// How often the pause before bad sources are asked again doubles: from half a second to two
/// minutes with the default [`crate::Config::retry_period`]. So a bundle that nobody can serve
/// costs next to nothing, and a damaged transfer is soon repaired.
const FORGIVEN_DOUBLINGS_MAX: u32 = 8;

/// A bundle of which so much is missing takes many round trips: see [`Bundle::is_large`].
const LARGE_BYTES: u64 = 1 << 20;

/// How far a bundle has come at this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BundleProgress {
    /// The envelope is durable.
    pub envelope: bool,
    /// Blobs that are durable.
    pub blobs_held: usize,
    /// Blobs there are; 0 until the envelope was opened.
    pub blobs_total: usize,
    /// Everything is durable: the bundle counts in the content root.
    pub complete: bool,
    /// Why it could not be had so far.
    pub rejected: Option<String>,
    /// This node fetches it.
    pub wanted: bool,
    /// No source is known, or the last one that was asked did not deliver.
    pub starved: bool,
}

/// One kept bundle.
#[derive(Debug)]
pub(crate) struct Bundle {
    pub(crate) named: BundleRef,
    pub(crate) envelope_durable: bool,
    /// What it consists of, once its envelope was opened.
    pub(crate) blobs: Option<Vec<BlobRef>>,
    /// Blobs that are not durable here.
    pub(crate) missing: BTreeSet<BlobRef>,
    /// Whether much was missing at first. Such a transfer follows referrals, waits longer for a busy source,
    /// and lets other bundles go first.
    pub(crate) is_large: bool,
    /// When each peer last delivered a piece of a large transfer.
    pub(crate) delivered: BTreeMap<Peer, Time>,
    /// Peers that failed a large transfer, and until when they are asked only as a last resort. Otherwise
    /// each further blob would wait for the same timeout.
    pub(crate) avoided: BTreeMap<Peer, Time>,
    pub(crate) complete: bool,
    pub(crate) rejected: Option<String>,
    pub(crate) wanted: bool,
    pub(crate) starved: bool,
    /// Peers that have confirmed their copy since it became complete here.
    copies: BTreeSet<Peer>,
    /// Peers that hold it or are about to, in the order they said so.
    pub(crate) sources: Vec<Peer>,
    /// Those of them that said they hold it in full.
    pub(crate) holders: BTreeSet<Peer>,
    /// Sources that served something else, until they are forgiven.
    pub(crate) bad: BTreeSet<Peer>,
    /// When the bad sources are asked once more. What damaged their content may have been on the
    /// way, and a bundle that every source served wrongly once must still arrive in the end.
    forgive_at: Time,
    /// How often they were; each time takes twice as long.
    forgiven: u32,
    pub(crate) trace: Option<String>,
}

impl Bundle {
    fn new(named: BundleRef) -> Bundle {
        Bundle {
            named,
            envelope_durable: false,
            blobs: None,
            missing: BTreeSet::new(),
            is_large: false,
            delivered: BTreeMap::new(),
            avoided: BTreeMap::new(),
            complete: false,
            rejected: None,
            wanted: true,
            starved: false,
            copies: BTreeSet::new(),
            sources: Vec::new(),
            holders: BTreeSet::new(),
            bad: BTreeSet::new(),
            forgive_at: Time::ZERO,
            forgiven: 0,
            trace: None,
        }
    }

    /// Records its blobs, and which of them are not `held`.
    fn consists_of(&mut self, blobs: Vec<BlobRef>, held: &BTreeMap<Digest, u32>) {
        let lacks = |blob: &&BlobRef| held.get(&blob.digest) != Some(&blob.length_bytes);
        self.missing = blobs.iter().filter(lacks).copied().collect();
        let missing = self.missing.iter().map(|blob| u64::from(blob.length_bytes));
        self.is_large = missing.sum::<u64>() >= LARGE_BYTES;
        self.blobs = Some(blobs);
    }

    pub(crate) fn avoids(&self, peer: &Peer, now: Time) -> bool {
        self.avoided.get(peer).is_some_and(|until| now < *until)
    }

    /// These sources served something else and are not asked for a while.
    pub(crate) fn blame(&mut self, sources: impl IntoIterator<Item = Peer>, fx: &Fx<'_>) {
        self.bad.extend(sources);
        let doubled = 2_u32.saturating_pow(self.forgiven.min(FORGIVEN_DOUBLINGS_MAX));
        self.forgive_at = fx.now.plus(fx.config.retry_period.saturating_mul(doubled));
    }

    /// Gives bad sources another chance once their time is over.
    pub(crate) fn forgive(&mut self, now: Time) {
        if !self.complete && !self.bad.is_empty() && self.forgive_at <= now {
            self.bad.clear();
            self.forgiven = self.forgiven.saturating_add(1);
        }
    }
}

/// The catalogue.
#[derive(Debug, Default)]
pub(crate) struct Bundles {
    heads: BTreeMap<Digest, BundleHead>,
    /// Bundles whose head came since the content root was last fitted to them.
    news: BTreeSet<Digest>,
    pub(crate) kept: BTreeMap<Digest, Bundle>,
    /// Durable blobs and their lengths.
    held: BTreeMap<Digest, u32>,
    /// Bundles found on disk that nothing has claimed yet.
    found: BTreeMap<Digest, HeldBundle>,
}

impl Bundles {
    pub(crate) fn recover(
        heads: Vec<BundleHead>,
        bundles: Vec<HeldBundle>,
        blobs: BTreeMap<Digest, u32>,
    ) -> Bundles {
        Bundles {
            heads: heads.into_iter().map(|head| (head.bundle.digest, head)).collect(),
            news: BTreeSet::new(),
            kept: BTreeMap::new(),
            held: blobs,
            found: bundles.into_iter().map(|bundle| (bundle.digest, bundle)).collect(),
        }
    }

    /// Takes a verified head; `done` follows once it is durable. Returns whether it is news that
    /// should be passed on.
    pub(crate) fn head(&mut self, head: BundleHead, done: Done, fx: &mut Fx<'_>) -> bool {
        let known = self.heads.get(&head.bundle.digest);
        if known.is_some_and(|known| !head.wins_over(known)) || !self.is_newest(&head, fx) {
            return false;
        }
        fx.persist(vec![Write::Head(head.clone())], done);
        self.news.insert(head.bundle.digest);
        self.heads.insert(head.bundle.digest, head);
        true
    }

    /// Whether a head would be kept: it is among the newest, or its bundle is kept anyway.
    fn is_newest(&self, head: &BundleHead, fx: &Fx<'_>) -> bool {
        if self.kept.contains_key(&head.bundle.digest) {
            return true;
        }
        let others = self.heads.values().filter(|other| other.bundle.digest != head.bundle.digest);
        newest(others.chain([head]), fx.config).contains(&head)
    }

    /// Fits what is kept to what channels name and which heads are known. O(bundles).
    pub(crate) fn retain(
        &mut self,
        named: &BTreeMap<Digest, BundleRef>,
        is_wanted: impl Fn(&Digest) -> bool,
        content: &mut Content,
        fx: &mut Fx<'_>,
    ) {
        let mut kept: BTreeMap<Digest, BundleRef> = named.clone();
        for head in newest(self.heads.values(), fx.config) {
            kept.entry(head.bundle.digest).or_insert_with(|| head.bundle.clone());
        }
        let news = std::mem::take(&mut self.news);
        for (digest, named) in &kept {
            let is_new = !self.kept.contains_key(digest);
            if is_new {
                self.keep(named.clone(), content, fx);
            }
            let wanted = is_wanted(digest);
            let bundle = self.kept.get_mut(digest);
            let was_wanted = bundle.map(|bundle| std::mem::replace(&mut bundle.wanted, wanted));
            if is_new || news.contains(digest) || was_wanted != Some(wanted) {
                self.publish_value(digest, content);
            }
        }
        let dropped: BTreeSet<Digest> = (self.kept.keys().chain(self.found.keys()))
            .chain(self.heads.keys())
            .filter(|digest| !kept.contains_key(digest))
            .copied()
            .collect();
        for digest in dropped {
            self.drop_bundle(digest, content, fx);
        }
    }

    fn keep(&mut self, named: BundleRef, content: &mut Content, fx: &mut Fx<'_>) {
        let digest = named.digest;
        let mut bundle = Bundle::new(named);
        if let Some(found) = self.found.remove(&digest) {
            bundle.envelope_durable = true;
            bundle.consists_of(found.blobs, &self.held);
        }
        let whole = bundle.envelope_durable && bundle.missing.is_empty();
        self.kept.insert(digest, bundle);
        if whole {
            self.complete(digest, content, fx);
        }
    }

    /// Everything of a bundle is durable: it counts.
    fn complete(&mut self, digest: Digest, content: &mut Content, fx: &mut Fx<'_>) {
        let Some(bundle) = self.kept.get_mut(&digest) else { return };
        bundle.complete = true;
        bundle.rejected = None;
        bundle.starved = false;
        bundle.sources.clear();
        bundle.holders.clear();
        bundle.delivered.clear();
        bundle.avoided.clear();
        let trace = bundle.trace.clone();
        self.publish_value(&digest, content);
        fx.out.push(Output::BundleStored { digest, trace });
    }

    fn publish_value(&self, digest: &Digest, content: &mut Content) {
        if let Some(head) = self.heads.get(digest) {
            content.set(ContentKey::Head(*digest), head.digest());
        }
        if self.kept.get(digest).is_some_and(|bundle| bundle.complete || !bundle.wanted) {
            let value = Digest::derive("cairn 2026 bundle held v1", &[&digest.0]);
            content.set(ContentKey::Bundle(*digest), value);
        } else {
            content.remove(&ContentKey::Bundle(*digest));
        }
    }

    fn drop_bundle(&mut self, digest: Digest, content: &mut Content, fx: &mut Fx<'_>) {
        self.heads.remove(&digest);
        content.remove(&ContentKey::Bundle(digest));
        content.remove(&ContentKey::Head(digest));
        let kept = self.kept.remove(&digest).and_then(|bundle| bundle.blobs);
        let found = self.found.remove(&digest).map(|found| found.blobs);
        let mut blobs: BTreeSet<Digest> =
            kept.or(found).unwrap_or_default().iter().map(|blob| blob.digest).collect();
        for other in self.kept.values().filter_map(|bundle| bundle.blobs.as_ref()) {
            other.iter().for_each(|blob| {
                blobs.remove(&blob.digest);
            });
        }
        for other in self.found.values() {
            other.blobs.iter().for_each(|blob| {
                blobs.remove(&blob.digest);
            });
        }
        blobs.retain(|blob| self.held.remove(blob).is_some());
        let blobs = blobs.into_iter().collect();
        fx.persist(vec![Write::RemoveBundle { digest, blobs }], Done::Nothing);
    }

    /// A bundle was added at this node, durable already.
    pub(crate) fn added(&mut self, head: &BundleHead, blobs: Vec<BlobRef>) {
        let digest = head.bundle.digest;
        self.held.extend(blobs.iter().map(|blob| (blob.digest, blob.length_bytes)));
        let envelope_bytes = head.bundle.envelope_bytes;
        self.found.insert(digest, HeldBundle { digest, envelope_bytes, blobs });
        // A bundle that was wanted before is decided anew by what was found.
        if self.kept.get(&digest).is_some_and(|bundle| !bundle.complete) {
            self.kept.remove(&digest);
        }
    }

    /// The envelope of a bundle says what it consists of.
    ///
    /// # Errors
    /// Why the bundle is refused whoever serves it.
    pub(crate) fn opened(&mut self, digest: Digest, blobs: Vec<BlobRef>) -> Result<(), String> {
        let total: u64 = blobs.iter().map(|blob| u64::from(blob.length_bytes)).sum();
        if total > BUNDLE_BYTES_MAX {
            return Err(format!("bundle is {total} bytes, limit {BUNDLE_BYTES_MAX}"));
        }
        if blobs.len() > BUNDLE_BLOBS_MAX {
            return Err(format!("bundle has {} blobs, limit {BUNDLE_BLOBS_MAX}", blobs.len()));
        }
        if let Some(bundle) = self.kept.get_mut(&digest) {
            bundle.consists_of(blobs, &self.held);
        }
        Ok(())
    }

    /// An envelope or a blob is durable. Returns whether this completed a bundle.
    pub(crate) fn durable(
        &mut self,
        envelope: Option<Digest>,
        blob: Option<BlobRef>,
        content: &mut Content,
        fx: &mut Fx<'_>,
    ) -> bool {
        if let Some(bundle) = envelope.and_then(|digest| self.kept.get_mut(&digest)) {
            bundle.envelope_durable = true;
        }
        if let Some(blob) = blob {
            self.held.insert(blob.digest, blob.length_bytes);
            for bundle in self.kept.values_mut() {
                bundle.missing.remove(&blob);
            }
        }
        let whole = |bundle: &Bundle| {
            !bundle.complete
                && bundle.envelope_durable
                && bundle.blobs.is_some()
                && bundle.missing.is_empty()
        };
        let completed: Vec<Digest> =
            self.kept.iter().filter(|(_, b)| whole(b)).map(|(digest, _)| *digest).collect();
        for digest in &completed {
            self.complete(*digest, content, fx);
        }
        !completed.is_empty()
    }

    /// An envelope or a blob is not here any more. Bundles that lack it now no longer count, so the
    /// content root differs from the peers', who say that they hold them. Returns whether one does.
    pub(crate) fn lost(&mut self, digest: &Digest, content: &mut Content) -> bool {
        self.held.remove(digest);
        let mut is_news = false;
        for (id, bundle) in &mut self.kept {
            let lacks = |blob: &&BlobRef| blob.digest == *digest;
            let blob = bundle.blobs.as_ref().and_then(|blobs| blobs.iter().find(lacks)).copied();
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
                is_news = true;
            }
        }
        is_news
    }

    /// A peer holds a bundle or is about to. Returns whether that is news about one we lack.
    pub(crate) fn source(
        &mut self,
        digest: &Digest,
        peer: Peer,
        trace: Option<&str>,
        sources_max: usize,
    ) -> bool {
        let Some(bundle) = self.kept.get_mut(digest).filter(|bundle| !bundle.complete) else {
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

    /// A peer holds a bundle in full. It displaces another source if there are too many.
    pub(crate) fn holder(&mut self, digest: &Digest, peer: Peer, sources_max: usize) {
        let Some(bundle) = self.kept.get_mut(digest) else { return };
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
        self.kept.get(digest).into_iter().flat_map(|bundle| &bundle.copies)
    }

    /// What a peer is told about a bundle that we hold.
    pub(crate) fn record(&self, digest: &Digest) -> Option<Record> {
        let bundle = self.kept.get(digest).filter(|bundle| bundle.complete)?;
        Some(match self.heads.get(digest) {
            Some(head) => Record::Bundle(head.clone()),
            None => Record::Named(bundle.named.clone()),
        })
    }

    /// Whether an envelope or a blob is durable here, or how long it will be once it is.
    pub(crate) fn holds(&self, digest: &Digest) -> Option<bool> {
        if self.held.contains_key(digest) {
            return Some(true);
        }
        if let Some(bundle) = self.kept.get(digest) {
            return (bundle.wanted || bundle.envelope_durable).then_some(bundle.envelope_durable);
        }
        let coming = |bundle: &Bundle| {
            let blobs = bundle.blobs.as_ref().filter(|_| bundle.wanted);
            blobs.is_some_and(|blobs| blobs.iter().any(|blob| blob.digest == *digest))
        };
        self.kept.values().any(coming).then_some(false)
    }

    /// The head of a bundle that is kept.
    pub(crate) fn head_of(&self, digest: &Digest) -> Option<&BundleHead> {
        self.heads.get(digest)
    }

    /// Whether exactly this head is known.
    pub(crate) fn knows(&self, head: &BundleHead) -> bool {
        self.heads.get(&head.bundle.digest) == Some(head)
    }

    /// Whether a bundle is wanted and not held in full.
    pub(crate) fn lacks(&self, digest: &Digest) -> bool {
        !self.kept.get(digest).is_some_and(|bundle| bundle.complete)
    }

    pub(crate) fn progress(&self, digest: &Digest) -> Option<BundleProgress> {
        let bundle = self.kept.get(digest)?;
        let blobs_total = bundle.blobs.as_ref().map_or(0, Vec::len);
        let distinct = bundle.missing.len();
        Some(BundleProgress {
            envelope: bundle.envelope_durable,
            blobs_held: blobs_total.saturating_sub(distinct),
            blobs_total,
            complete: bundle.complete,
            rejected: bundle.rejected.clone(),
            wanted: bundle.wanted,
            starved: bundle.starved,
        })
    }
}

/// The newest heads of each rule set, for the rule sets that were published to most recently.
fn newest<'a>(heads: impl Iterator<Item = &'a BundleHead>, config: &Config) -> Vec<&'a BundleHead> {
    let mut heads: Vec<&BundleHead> = heads.collect();
    heads.sort_unstable_by_key(|head| std::cmp::Reverse((head.published_ms, head.bundle.digest)));
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    heads.retain(|&head| {
        if counts.len() >= config.channels_max && !counts.contains_key(head.ruleset.as_str()) {
            return false;
        }
        let count = counts.entry(&head.ruleset).or_default();
        *count += 1;
        *count <= config.bundles_newest_max
    });
    heads
}

/// Checks the lengths that a head or a directive announces, before anything is fetched.
pub(crate) fn check_named(named: &BundleRef, ruleset: &str) -> Result<(), Fault> {
    let measures = [
        ("envelope bytes", u64::from(named.envelope_bytes), u64::from(ENVELOPE_BYTES_MAX)),
        ("version bytes", named.version.len() as u64, NAME_BYTES_MAX as u64),
        ("rule set name bytes", ruleset.len() as u64, NAME_BYTES_MAX as u64),
    ];
    match measures.into_iter().find(|(_, actual, max)| actual > max) {
        Some((what, actual, max)) => Err(Fault::OverLimit { what, actual, max }),
        None => Ok(()),
    }
}
