//! The content of retained versions in the archive, within a budget.
//!
//! A version's entry is written before its chunks and deleted after them, so every chunk that Cairn wrote
//! belongs to an entry, and an interrupted write leaves no garbage. A version is stored once all its chunks
//! are. Versions share the chunks of equal fragments. The shell must apply a [`Plan`] only if no other
//! writer has changed the content since its [`Inventory`] was read.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cairn_gossip::head::ENVELOPE_BYTES_MAX;
use cairn_gossip::{BlobRef, BundleHead, BundleRef, Directive, Replica, Verify};
use cairn_merkle::Digest;
use cairn_types::durability::{ContentUsage, SkippedRecord};

use super::{Entry, Write, check_key, decode, encode, skipped};

/// The common prefix of the versions' entries.
pub const BUNDLES: &str = "bundle/";

/// The common prefix of the chunks.
pub const CHUNKS: &str = "chunk/";

/// Maximum size of a version's entry.
pub const ENTRY_BYTES_MAX: usize = ENVELOPE_BYTES_MAX as usize + 1_024;

/// The default budget.
pub const BUDGET_BYTES: u64 = 64 << 20;

/// Maximum size of a chunk: a third of etcd's default limit for a request.
const CHUNK_BYTES: usize = 512 << 10;

/// Number of versions per channel with priority in the budget: the desired one and the one before.
const PINNED_PER_CHANNEL: usize = 2;

/// The multiple of the budget up to which [`keep_recent`] keeps versions. Beyond it they are evicted.
const OVERDRAFT_FACTOR: u64 = 2;

/// Reads an envelope without verifying it. Returns its digest and its fragments.
pub type ReadEnvelope<'a> = &'a dyn Fn(&[u8]) -> Result<(Digest, Vec<BlobRef>), String>;

/// A version's entry.
#[derive(Clone, Debug)]
pub struct Bundle {
    pub head: BundleHead,
    /// The envelope, whose signatures are not verified yet.
    pub envelope: Bytes,
    pub blobs: Vec<BlobRef>,
}

pub fn key(digest: &Digest) -> String {
    format!("{BUNDLES}{digest}")
}

/// Returns a version's entry, to be written before its [`chunks`].
pub fn entry(head: &BundleHead, envelope: &Bytes) -> Write {
    (key(&head.bundle.digest), Some(encode(&(head, envelope))))
}

/// Returns the keys of a fragment's chunks, in order.
pub fn chunk_keys(blob: BlobRef) -> impl Iterator<Item = String> {
    let count = (blob.length_bytes as usize).div_ceil(CHUNK_BYTES);
    (0..count).map(move |index| format!("{CHUNKS}{}/{index}", blob.digest))
}

pub fn chunks(blob: BlobRef, mut bytes: Bytes) -> impl Iterator<Item = Write> {
    chunk_keys(blob).map(move |key| (key, Some(bytes.split_to(CHUNK_BYTES.min(bytes.len())))))
}

/// Joins the values of a fragment's [`chunk_keys`], and verifies the digest.
pub fn assemble(blob: BlobRef, chunks: &[Bytes]) -> Result<Bytes, SkippedRecord> {
    let bytes = chunks.concat();
    if Digest::of(&bytes) == blob.digest {
        return Ok(bytes.into());
    }
    let reason = "its content does not match its key; publishing the version again repairs it";
    Err(skipped(&format!("{CHUNKS}{}/", blob.digest), reason.to_owned()))
}

impl Bundle {
    /// Decodes an entry, if a publisher of this cluster signed its head.
    pub fn read(
        (stored_key, value): &Entry,
        historic: &dyn Verify,
        read: ReadEnvelope<'_>,
    ) -> Result<Bundle, SkippedRecord> {
        let verified = || {
            let (head, envelope): (BundleHead, Bytes) = decode(value, ENTRY_BYTES_MAX)?;
            historic.head(&head).map_err(|fault| fault.to_string())?;
            let (digest, blobs) = read(&envelope)?;
            if (digest, envelope.len()) != (head.bundle.digest, head.bundle.envelope_bytes as usize)
            {
                return Err("its envelope does not match its head".to_owned());
            }
            check_key(stored_key, &key(&digest)).map(|()| Bundle { head, envelope, blobs })
        };
        verified().map_err(|reason| skipped(stored_key, reason))
    }
}

/// The content that is in the archive.
#[derive(Debug, Default)]
pub struct Inventory {
    /// The versions that have an entry.
    pub bundles: BTreeMap<Digest, Bundle>,
    /// The keys under [`CHUNKS`].
    pub chunks: BTreeSet<String>,
    /// The versions that a valid key has published again, and whose entries a revoked key has signed.
    pub republished: BTreeSet<Digest>,
    /// The entries that are not this cluster's.
    pub skipped: Vec<SkippedRecord>,
}

impl Inventory {
    /// Reads the entries under [`BUNDLES`], and the keys under [`CHUNKS`].
    pub fn read(
        entries: &[Entry],
        chunks: Vec<String>,
        historic: &dyn Verify,
        read: ReadEnvelope<'_>,
    ) -> Inventory {
        let mut inventory =
            Inventory { chunks: chunks.into_iter().collect(), ..Inventory::default() };
        for entry in entries {
            match Bundle::read(entry, historic, read) {
                Ok(bundle) => drop(inventory.bundles.insert(bundle.head.bundle.digest, bundle)),
                Err(skipped) => inventory.skipped.push(skipped),
            }
        }
        inventory
    }

    fn has(&self, blob: &BlobRef) -> bool {
        chunk_keys(*blob).all(|key| self.chunks.contains(&key))
    }

    /// Returns the complete versions' heads. Announce them to the replica before calling [`retained`].
    pub fn heads(&self) -> Vec<BundleHead> {
        let restorable = self.bundles.keys().filter_map(|digest| self.restorable(digest));
        restorable.map(|bundle| bundle.head.clone()).collect()
    }

    fn restorable(&self, digest: &Digest) -> Option<&Bundle> {
        let bundle = self.bundles.get(digest)?;
        bundle.blobs.iter().all(|blob| self.has(blob)).then_some(bundle)
    }
}

/// A version that the fleet retains.
#[derive(Clone, Debug)]
pub struct Retained {
    pub version: BundleRef,
    pub ruleset: String,
    /// The signed head, if the replica has it.
    pub head: Option<BundleHead>,
    /// The fragments, if this node has them all.
    pub blobs: Option<Vec<BlobRef>>,
    /// Whether this is the desired version of a channel.
    pub is_desired: bool,
    /// Whether a channel serves this version or just did, and so may switch back to it.
    pub is_recent: bool,
}

/// Returns the retained versions in the order in which they get a share of the budget: the desired version of
/// each channel, then the one before it, then all others, newest first.
pub fn retained(replica: &Replica) -> Vec<Retained> {
    let mut ranks: BTreeMap<Digest, (usize, &str)> = BTreeMap::new();
    for channel in replica.channels() {
        let ruleset = channel.split_once('/').map_or(channel, |(ruleset, _)| ruleset);
        let versions = replica.channel(channel).map(|record| record.versions()).unwrap_or_default();
        for (rank, version) in versions.iter().enumerate() {
            let best = ranks.entry(version.digest).or_insert((rank, ruleset));
            *best = (*best).min((rank, ruleset));
        }
    }
    // These include the version of an aborted rollout, which has no rank.
    let chains =
        replica.channels().filter_map(|name| replica.channel(name)).flat_map(|one| &one.chain);
    let targets: BTreeSet<Digest> = chains
        .filter_map(|signed| Some(Directive::decode(&signed.body).ok()?.target.digest))
        .collect();
    let one = |digest: &Digest| {
        let ((version, blobs), head) = (replica.retained(digest)?, replica.head(digest));
        let ruleset = head
            .map(|head| head.ruleset.as_str())
            .or(ranks.get(digest).map(|(_, ruleset)| *ruleset))?;
        let (version, ruleset) = (version.clone(), ruleset.to_owned());
        let is_desired = ranks.get(digest).is_some_and(|(rank, _)| *rank == 0);
        Some(Retained {
            version,
            ruleset,
            is_desired,
            is_recent: targets.contains(digest)
                || ranks.get(digest).is_some_and(|(rank, _)| *rank < PINNED_PER_CHANNEL),
            head: head.cloned(),
            blobs: blobs.map(<[_]>::to_vec),
        })
    };
    let mut all: Vec<Retained> = replica.bundles().filter_map(one).collect();
    all.sort_by_key(|one| {
        let rank = ranks.get(&one.version.digest).map_or(usize::MAX, |(rank, _)| *rank);
        (rank.min(PINNED_PER_CHANNEL), Reverse(one.head.as_ref().map(|head| head.published_ms)))
    });
    all
}

/// The entries that may be removed from the archive.
#[derive(Clone, Copy)]
pub enum Eviction<'a> {
    /// Evict nothing: this node may be missing a channel's record, and so not know what is needed.
    Nothing,
    /// Content that does not fit the budget, and these versions unless they are retained.
    Expired(&'a BTreeSet<Digest>),
}

/// A version to add to the archive, or to complete.
#[derive(Debug)]
pub struct Upload<'a> {
    pub retained: &'a Retained,
    /// Whether the version's [`entry`] must be written.
    pub is_new: bool,
    /// The fragments whose [`chunks`] are missing.
    pub blobs: Vec<BlobRef>,
}

/// The writes that bring the archive's content up to date.
#[derive(Debug, Default)]
pub struct Plan<'a> {
    /// Applied before `uploads`.
    pub deletes: Vec<Write>,
    pub uploads: Vec<Upload<'a>>,
    /// The versions that are complete once the plan is applied.
    pub stored: BTreeSet<Digest>,
    /// The usage once the plan is applied.
    pub usage: ContentUsage,
}

/// The versions that have a share of the budget.
#[derive(Default)]
struct Selection<'a> {
    bundles: BTreeMap<Digest, &'a [BlobRef]>,
    blobs: BTreeSet<BlobRef>,
    bytes: u64,
}

impl<'a> Selection<'a> {
    fn add(&mut self, version: &BundleRef, blobs: &'a [BlobRef], budget_bytes: u64) -> bool {
        if self.bundles.contains_key(&version.digest) {
            return true;
        }
        let new = blobs.iter().filter(|blob| !self.blobs.contains(blob));
        let cost = new.map(|blob| blob.length_bytes).chain([version.envelope_bytes]);
        let bytes = self.bytes + cost.map(u64::from).sum::<u64>();
        if bytes <= budget_bytes {
            self.bytes = bytes;
            self.blobs.extend(blobs);
            self.bundles.insert(version.digest, blobs);
        }
        bytes <= budget_bytes
    }
}

/// Keeps the stored versions that were live until recently, unless a newer release needs the space. Deleting
/// frees no quota until etcd compacts, so two versions that evicted each other would use more quota at every
/// switch.
fn keep_recent<'a>(
    over_budget: &mut Vec<&Retained>,
    uploads: &[Upload<'_>],
    inventory: &'a Inventory,
    selection: &mut Selection<'a>,
    budget_bytes: u64,
) {
    let desired = uploads.iter().map(|upload| upload.retained).filter(|one| one.is_desired);
    let released_ms = desired.filter_map(|one| Some(one.head.as_ref()?.published_ms)).max();
    let bytes_max = budget_bytes.saturating_mul(OVERDRAFT_FACTOR);
    over_budget.retain(|one| {
        !inventory.restorable(&one.version.digest).is_some_and(|stored| {
            one.is_recent
                && released_ms <= Some(stored.head.published_ms)
                && selection.add(&one.version, &stored.blobs, bytes_max)
        })
    });
}

/// Compares the [`retained`] versions with the archive.
pub fn plan<'a>(
    retained: &'a [Retained],
    inventory: &Inventory,
    budget_bytes: u64,
    eviction: Eviction<'_>,
) -> Plan<'a> {
    let (mut plan, mut selection) = (Plan::default(), Selection::default());
    if matches!(eviction, Eviction::Nothing) {
        for bundle in inventory.bundles.values() {
            selection.add(&bundle.head.bundle, &bundle.blobs, u64::MAX);
        }
    }
    // A reduced budget must evict neither a desired version nor one that is not restored yet.
    for one in retained.iter().filter(|one| one.is_desired || one.blobs.is_none()) {
        if let Some(stored) = inventory.restorable(&one.version.digest) {
            selection.add(&one.version, &stored.blobs, u64::MAX);
        }
    }
    let (mut uploaded, mut over_budget) = (BTreeSet::new(), Vec::new());
    for one in retained {
        let stored = inventory.bundles.get(&one.version.digest);
        let Some(blobs) = one.blobs.as_ref().or(stored.map(|stored| &stored.blobs)) else {
            continue;
        };
        if !selection.add(&one.version, blobs, budget_bytes) {
            over_budget.push(one);
        } else if one.blobs.is_some() {
            let missing =
                blobs.iter().filter(|blob| !inventory.has(blob) && uploaded.insert(**blob));
            let upload = Upload {
                retained: one,
                is_new: stored.is_none() || inventory.republished.contains(&one.version.digest),
                blobs: missing.copied().collect(),
            };
            plan.uploads.extend((upload.is_new || !upload.blobs.is_empty()).then_some(upload));
        }
    }
    if let Eviction::Expired(expired) = eviction {
        for bundle in
            inventory.bundles.values().filter(|one| !expired.contains(&one.head.bundle.digest))
        {
            selection.add(&bundle.head.bundle, &bundle.blobs, budget_bytes);
        }
    }
    keep_recent(&mut over_budget, &plan.uploads, inventory, &mut selection, budget_bytes);
    let evicted =
        inventory.bundles.iter().filter(|(digest, _)| !selection.bundles.contains_key(digest));
    let unused = evicted
        .clone()
        .flat_map(|(_, bundle)| &bundle.blobs)
        .filter(|blob| !selection.blobs.contains(blob));
    let chunks: BTreeSet<String> = unused.flat_map(|blob| chunk_keys(*blob)).collect();
    plan.deletes = chunks
        .into_iter()
        .chain(evicted.map(|(digest, _)| key(digest)))
        .map(|key| (key, None))
        .collect();

    let is_complete =
        |blobs: &[BlobRef]| blobs.iter().all(|blob| inventory.has(blob) || uploaded.contains(blob));
    plan.stored = selection
        .bundles
        .iter()
        .filter(|(_, blobs)| is_complete(blobs))
        .map(|(digest, _)| *digest)
        .collect();
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let unstored =
        retained.iter().filter(|one| one.is_desired && !plan.stored.contains(&one.version.digest));
    let (versions, desired_unstored) = (count(plan.stored.len()), count(unstored.count()));
    plan.usage = ContentUsage {
        bytes: selection.bytes,
        budget_bytes,
        versions,
        desired_unstored,
        over_budget: count(over_budget.len()),
    };
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a version with an envelope of 10 bytes, and fragments of 100 bytes each.
    fn version(number: u8, fragments: &[u8]) -> Retained {
        let blob = |id: &u8| BlobRef { digest: Digest::of(&[*id; 100]), length_bytes: 100 };
        let version = BundleRef {
            digest: Digest::of(&[number]),
            version: number.to_string(),
            envelope_bytes: 10,
        };
        let (ruleset, signature) = ("hunt".to_owned(), Default::default());
        let head = BundleHead {
            bundle: version.clone(),
            ruleset: ruleset.clone(),
            published_ms: number.into(),
            key: [0; 32],
            signature,
        };
        Retained {
            version,
            ruleset,
            is_desired: false,
            is_recent: false,
            head: Some(head),
            blobs: Some(fragments.iter().map(blob).collect()),
        }
    }

    fn inventory_of(versions: &[&Retained]) -> Inventory {
        let mut inventory = Inventory::default();
        for one in versions {
            let (head, blobs) = (one.head.clone().unwrap(), one.blobs.clone().unwrap());
            inventory.chunks.extend(blobs.iter().flat_map(|blob| chunk_keys(*blob)));
            inventory
                .bundles
                .insert(one.version.digest, Bundle { head, envelope: Bytes::new(), blobs });
        }
        inventory
    }

    #[test]
    fn a_shared_fragment_is_uploaded_and_counted_once() {
        let retained = [version(1, &[1, 2]), version(2, &[2, 3]), version(3, &[4])];
        let plan = plan(&retained, &Inventory::default(), 400, Eviction::Nothing);
        assert_eq!(plan.uploads.iter().map(|one| one.blobs.len()).collect::<Vec<_>>(), [2, 1]);
        assert_eq!(
            plan.usage,
            ContentUsage {
                bytes: 320,
                budget_bytes: 400,
                versions: 2,
                over_budget: 1,
                desired_unstored: 0
            }
        );
    }

    #[test]
    fn eviction_spares_shared_chunks_and_deletes_the_entry_last() {
        let (old, new) = (version(1, &[1, 2]), [version(2, &[2, 3])]);
        let plan = plan(&new, &inventory_of(&[&old]), 250, Eviction::Expired(&BTreeSet::new()));
        let only_old = chunk_keys(old.blobs.unwrap()[0]).chain([key(&old.version.digest)]);
        assert_eq!(plan.deletes, only_old.map(|key| (key, None)).collect::<Vec<_>>());
        assert_eq!(plan.stored, BTreeSet::from([new[0].version.digest]));
    }

    #[test]
    fn alternating_between_versions_over_budget_uploads_each_once() {
        let all = [1, 2, 3].map(|id| Retained { is_recent: true, ..version(id, &[id]) });
        let mut inventory = inventory_of(&[&all[0]]);
        let mut switch = |from: usize, to: usize| {
            let retained = [Retained { is_desired: true, ..all[to].clone() }, all[from].clone()];
            let plan = plan(&retained, &inventory, 150, Eviction::Expired(&BTreeSet::new()));
            assert_eq!(plan.usage.desired_unstored, 0);
            let stored = all.iter().filter(|one| plan.stored.contains(&one.version.digest));
            inventory = inventory_of(&stored.collect::<Vec<_>>());
            (plan.uploads.len(), plan.usage.bytes)
        };
        assert_eq!([switch(0, 1), switch(1, 0)], [(1, 110), (1, 220)]);
        assert_eq!([switch(1, 0), switch(0, 1), switch(1, 0)], [(0, 220); 3]);
        assert_eq!(switch(0, 2), (1, 110), "a new release returns to the budget");
    }

    #[test]
    fn a_node_that_may_be_behind_evicts_nothing() {
        let (old, new) = (version(1, &[1, 2]), [version(2, &[3])]);
        let plan = plan(&new, &inventory_of(&[&old]), 250, Eviction::Nothing);
        assert!(plan.deletes.is_empty() && plan.uploads.is_empty());
        assert_eq!(plan.usage.over_budget, 1);
    }

    #[test]
    fn a_smaller_budget_evicts_neither_a_desired_version_nor_the_only_copy() {
        let all = [version(1, &[1]), version(2, &[2]), version(3, &[3])];
        let inventory = inventory_of(&all.each_ref());
        let [desired, lost, other] = all;
        let retained =
            [Retained { is_desired: true, ..desired }, Retained { blobs: None, ..lost }, other];
        let plan = plan(&retained, &inventory, 0, Eviction::Expired(&BTreeSet::new()));
        assert_eq!(plan.stored, retained[..2].iter().map(|one| one.version.digest).collect());
    }

    #[test]
    fn an_entry_of_a_revoked_publisher_is_replaced_by_a_valid_one() {
        let held = [Retained { is_desired: true, ..version(1, &[1]) }];
        let inventory = Inventory {
            republished: BTreeSet::from([held[0].version.digest]),
            ..inventory_of(&[&held[0]])
        };
        let plan = plan(&held, &inventory, 250, Eviction::Nothing);
        assert!(plan.uploads[0].is_new && plan.stored.len() == 1);
    }

    #[test]
    fn an_unretained_version_stays_until_it_expires() {
        let old = version(1, &[1]);
        let (inventory, expired) = (inventory_of(&[&old]), BTreeSet::from([old.version.digest]));
        assert!(plan(&[], &inventory, 250, Eviction::Expired(&BTreeSet::new())).deletes.is_empty());
        assert_eq!(plan(&[], &inventory, 250, Eviction::Expired(&expired)).deletes.len(), 2);
    }

    #[test]
    fn an_interrupted_upload_is_completed() {
        let retained = [version(1, &[1, 2])];
        let mut inventory = inventory_of(&[&retained[0]]);
        inventory.chunks.pop_first();
        assert!(inventory.heads().is_empty());
        let plan = plan(&retained, &inventory, 250, Eviction::Nothing);
        assert!(
            matches!(&plan.uploads[..], [Upload { is_new: false, blobs, .. }] if blobs.len() == 1)
        );
    }

    #[test]
    fn a_large_fragment_is_split_and_verified_when_joined() {
        let bytes = Bytes::from(vec![7; 2 * CHUNK_BYTES + 1]);
        let blob = BlobRef { digest: Digest::of(&bytes), length_bytes: bytes.len() as u32 };
        let values: Vec<Bytes> =
            chunks(blob, bytes.clone()).filter_map(|(_, value)| value).collect();
        assert_eq!((values.len(), assemble(blob, &values)), (3, Ok(bytes)));
        assert!(assemble(blob, &values[1..]).is_err());
    }
}
