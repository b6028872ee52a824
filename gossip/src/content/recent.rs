//! A cache of recent content, used as the base for encoding and applying deltas.
//!
//! Consecutive versions usually differ in a few numbers. Both ends of a link usually have the old
//! part in memory, so the new one is sent as a [`crate::wire::patch`]. A node that has just started, or is
//! missing the old part, receives it in full.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use cairn_merkle::Digest;

use crate::records::head::BlobRef;
use crate::wire::patch;

/// Cache capacity. The oldest entries are evicted first. For scale, the example's content is 64 KB.
const BYTES_MAX: usize = 256 * 1024;
/// Maximum size of an entry. Larger content is always fetched in full.
const ENTRY_BYTES_MAX: usize = 48 * 1024;

/// Maximum size of the patches piggybacked on an announcement, which reaches every node regardless of its
/// channels.
const DELTA_BYTES_MAX: usize = 4 * 1024;
/// Maximum number of bundles whose piggybacked patches are cached.
const DELTAS_MAX: usize = 8;

/// Target digest, base digest and patch.
type Part = (Digest, Digest, Bytes);

#[derive(Debug, Default)]
pub(crate) struct DeltaCache {
    contents: BTreeMap<Digest, Bytes>,
    /// The latest base and patch by target digest. The patch is `None` if it would save too little.
    patches: BTreeMap<Digest, (Digest, Option<Bytes>)>,
    order: VecDeque<Digest>,
    bytes: usize,
    /// The envelope digest and blobs of the most recently opened bundle.
    last: Option<(Digest, Vec<BlobRef>)>,
    /// The candidate base for each missing blob.
    bases: BTreeMap<Digest, Digest>,
    /// Piggybacked patches of the newest bundles. Patches from peers are unverified.
    deltas: VecDeque<(Digest, Vec<Part>)>,
}

impl DeltaCache {
    /// Caches verified content.
    pub(crate) fn insert(&mut self, digest: Digest, content: &Bytes) {
        if let Some(known) = self.contents.get_mut(&digest) {
            // An envelope's digest does not cover its signatures, which a later publisher may have replaced.
            if known.len() == content.len() && known != content {
                *known = Bytes::copy_from_slice(content);
            }
            return;
        }
        if content.len() > ENTRY_BYTES_MAX {
            return;
        }
        // Copy, because `content` may be a slice of a larger allocation.
        self.contents.insert(digest, Bytes::copy_from_slice(content));
        self.order.push_back(digest);
        self.bytes += content.len();
        while self.bytes > BYTES_MAX {
            let Some(oldest) = self.order.pop_front() else { break };
            self.bytes -= self.contents.remove(&oldest).map_or(0, |content| content.len());
        }
    }

    /// Selects bases for a newly opened bundle. An added blob is probably a small edit of a removed blob, so
    /// each is paired with the removed blob that is closest in length.
    pub(crate) fn on_opened(&mut self, envelope: Digest, blobs: &[BlobRef]) {
        let previous = self.last.replace((envelope, blobs.to_vec()));
        let previous = previous.map(|(_, blobs)| blobs).unwrap_or_default();
        let without = |all: &[BlobRef], others: &[BlobRef]| -> Vec<BlobRef> {
            let others: BTreeSet<&BlobRef> = others.iter().collect();
            all.iter().filter(|blob| !others.contains(blob)).copied().collect()
        };
        let (removed, new) = (without(&previous, blobs), without(blobs, &previous));
        self.bases.clear();
        for blob in new {
            let distance = |old: &&BlobRef| old.length_bytes.abs_diff(blob.length_bytes);
            if let Some(old) = removed.iter().min_by_key(distance) {
                self.bases.insert(blob.digest, old.digest);
            }
        }
        self.patches.retain(|digest, _| self.contents.contains_key(digest));
    }

    /// Prepares the patches for announcing a locally published bundle, if they are small.
    pub(crate) fn on_published(&mut self, bundle: Digest, blobs: &[BlobRef]) {
        let envelope = self.base(&bundle, true).map(|base| (bundle, base));
        let previous = self.last.iter().flat_map(|(_, blobs)| blobs);
        let previous = BTreeSet::from_iter(previous.map(|blob| blob.digest));
        self.on_opened(bundle, blobs);
        // Each part costs two digests, so many would not fit anyway.
        if parts_bytes(self.bases.len(), 0) > DELTA_BYTES_MAX {
            return;
        }
        let pairs = envelope.into_iter().chain(self.bases.clone());
        let patched =
            pairs.filter_map(|(digest, base)| Some((digest, base, self.patch(&base, &digest)?)));
        let mut parts = Vec::from_iter(patched);
        // A blob without a similar one is based on its envelope, which every receiver has opened by then.
        let added = blobs.iter().filter(|blob| !previous.contains(&blob.digest));
        let changed = envelope.into_iter().chain(added.map(|blob| (blob.digest, bundle)));
        let rest = envelope.and_then(|_| self.remaining_parts(&parts, changed));
        parts.extend(rest.unwrap_or_default());
        self.insert_delta(bundle, parts);
    }

    /// Returns the `changed` content that has no good patch, if all of it fits. Some of it would save no round trip.
    fn remaining_parts(
        &self,
        patched: &[Part],
        changed: impl Iterator<Item = (Digest, Digest)>,
    ) -> Option<Vec<Part>> {
        let mut bytes = delta_bytes(patched);
        let rest = changed.filter(|(digest, _)| patched.iter().all(|(done, ..)| done != digest));
        rest.map(|(digest, base)| {
            let content =
                self.contents.get(&digest).filter(|content| content.len() < DELTA_BYTES_MAX)?;
            let patch = patch::between(&[], content);
            bytes += parts_bytes(1, patch.len());
            (bytes <= DELTA_BYTES_MAX).then(|| (digest, base, patch.into()))
        })
        .collect()
    }

    /// Keeps the patches of a bundle that is about to be announced.
    pub(crate) fn insert_delta(&mut self, bundle: Digest, parts: Vec<Part>) {
        let bytes = delta_bytes(&parts);
        if !parts.is_empty() && bytes <= DELTA_BYTES_MAX && self.delta(&bundle).is_none() {
            self.deltas.truncate(DELTAS_MAX - 1);
            self.deltas.push_front((bundle, parts));
        }
    }

    /// Returns the patches to send before a bundle's head.
    pub(crate) fn delta(&self, bundle: &Digest) -> Option<&[Part]> {
        self.deltas.iter().find(|(known, _)| known == bundle).map(|(_, parts)| &parts[..])
    }

    /// Consumes and applies the piggybacked patch for `blob`. The caller verifies the result.
    pub(crate) fn apply_piggybacked(&mut self, bundle: &Digest, blob: BlobRef) -> Option<Bytes> {
        let (_, parts) = self.deltas.iter_mut().find(|(known, _)| known == bundle)?;
        let (_, base, patch) =
            parts.remove(parts.iter().position(|(digest, ..)| *digest == blob.digest)?);
        self.apply(&base, &patch, blob.length_bytes)
    }

    /// Returns a cached base for `target`.
    pub(crate) fn base(&self, target: &Digest, is_envelope: bool) -> Option<Digest> {
        let last = self.last.as_ref().map(|(envelope, _)| envelope);
        let base = if is_envelope { last } else { self.bases.get(target) };
        base.filter(|base| self.contents.contains_key(*base)).copied()
    }

    /// Returns a patch from `base` to `digest`, if both are cached and it is under half the content's size.
    pub(crate) fn patch(&mut self, base: &Digest, digest: &Digest) -> Option<Bytes> {
        if let Some((from, patch)) = self.patches.get(digest)
            && from == base
        {
            return patch.clone();
        }
        let content = self.contents.get(digest)?;
        let patch = patch::between(self.contents.get(base)?, content);
        let patch = (patch.len() < content.len() / 2).then(|| Bytes::from(patch));
        self.cache_patch(digest, *base, patch.clone());
        patch
    }

    pub(crate) fn cache_patch(&mut self, digest: &Digest, base: Digest, patch: Option<Bytes>) {
        self.patches.insert(*digest, (base, patch));
    }

    /// Evicts a patch whose result failed verification.
    pub(crate) fn invalidate_patch(&mut self, digest: &Digest) {
        self.patches.remove(digest);
    }

    /// Applies `patch` to a cached base. The result must be exactly `length` bytes.
    pub(crate) fn apply(&self, base: &Digest, patch: &[u8], length: u32) -> Option<Bytes> {
        let length = usize::try_from(length).ok()?;
        let content = patch::apply(self.contents.get(base)?, patch, length)?;
        (content.len() == length).then(|| Bytes::from(content))
    }

    pub(crate) fn get(&self, digest: &Digest) -> Option<&Bytes> {
        self.contents.get(digest)
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self) {
        let bytes: usize = self.contents.values().map(Bytes::len).sum();
        assert_eq!(self.bytes, bytes, "bytes in the cache");
        assert_eq!(self.order.len(), self.contents.len(), "entries in the eviction order");
        assert!(bytes <= BYTES_MAX && self.deltas.len() <= DELTAS_MAX);
    }
}

fn delta_bytes(parts: &[Part]) -> usize {
    parts_bytes(parts.len(), parts.iter().map(|(.., patch)| patch.len()).sum())
}

fn parts_bytes(count: usize, patch_bytes: usize) -> usize {
    count * 2 * size_of::<Digest>() + patch_bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patches_against_previous_version_with_bounded_memory() {
        let mut recent = DeltaCache::default();
        let blob = |content: &Bytes| BlobRef {
            digest: Digest::of(content),
            length_bytes: u32::try_from(content.len()).unwrap(),
        };
        let text =
            |n: u32| Bytes::from((0..2_000 + n).flat_map(u32::to_le_bytes).collect::<Vec<u8>>());
        let (same, old, new) = (text(9), text(0), text(1));
        [&same, &old].into_iter().for_each(|content| recent.insert(Digest::of(content), content));
        recent.on_opened(Digest::of(b"1"), &[blob(&same), blob(&old)]);
        recent.on_opened(Digest::of(b"2"), &[blob(&same), blob(&new)]);
        assert_eq!(recent.base(&Digest::of(&same), false), None);
        let base = recent.base(&Digest::of(&new), false).unwrap();
        assert_eq!(base, Digest::of(&old));
        assert_eq!(recent.patch(&base, &Digest::of(&new)), None, "not cached yet");
        recent.insert(Digest::of(&new), &new);
        let patch = recent.patch(&base, &Digest::of(&new)).unwrap();
        assert!(patch.len() < 20, "{} bytes", patch.len());
        assert_eq!(recent.apply(&base, &patch, blob(&new).length_bytes), Some(new.clone()));
        assert_eq!(recent.apply(&base, &patch, 10), None, "more than announced");
        let other = Bytes::from(vec![7; 500]);
        recent.insert(Digest::of(&other), &other);
        assert_eq!(recent.patch(&base, &Digest::of(&other)), None, "nothing in common");
        for n in 0..200 {
            let other = text(100 + n);
            recent.insert(Digest::of(&other), &other);
        }
        assert!(recent.bytes <= BYTES_MAX && recent.contents.len() == recent.order.len());
        assert!(recent.get(&base).is_none(), "evicted");
    }
}
