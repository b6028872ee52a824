//! A cache of recent content, used as the base for encoding and applying deltas.
//!
//! Consecutive versions usually differ in a few numbers. Both ends of a link usually have the old
//! part in memory, so the new one is sent as a [`crate::patch`]. A node that has just started, or is
//! missing the old part, receives it in full.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use cairn_merkle::Digest;

use crate::head::BlobRef;
use crate::patch;

/// Most bytes that are remembered; beyond it the oldest are forgotten. The example's content is 64 KB.
const BYTES_MAX: usize = 256 * 1024;
/// Longer content is fetched whole.
const ONE_BYTES_MAX: usize = 48 * 1024;

/// Most bytes of patches that travel with an announcement. Every node gets them, whatever its channels are.
const DELTA_BYTES_MAX: usize = 4 * 1024;
/// Most bundles whose patches are kept until they are needed.
const DELTAS_MAX: usize = 8;

/// The digest of some content, that of its base, and the patch.
type Part = (Digest, Digest, Bytes);

/// What is remembered.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    contents: BTreeMap<Digest, Bytes>,
    /// By content, from which base it was made last, and how; without a patch nothing is saved by one.
    made: BTreeMap<Digest, (Digest, Option<Bytes>)>,
    order: VecDeque<Digest>,
    bytes: usize,
    /// The version that was opened last: its envelope, and what it consists of.
    last: Option<(Digest, Vec<BlobRef>)>,
    /// By content that is lacking, what it may be made from.
    bases: BTreeMap<Digest, Digest>,
    /// The patches that accompany the newest bundles. Nobody has verified those from peers.
    deltas: VecDeque<(Digest, Vec<Part>)>,
}

impl Recent {
    /// Content that was checked.
    pub(crate) fn keep(&mut self, digest: Digest, content: &Bytes) {
        if let Some(known) = self.contents.get_mut(&digest) {
            // An envelope's digest does not cover its signatures, which a later publisher may have replaced.
            if known.len() == content.len() && known != content {
                *known = Bytes::copy_from_slice(content);
            }
            return;
        }
        if content.len() > ONE_BYTES_MAX {
            return;
        }
        // Its own bytes alone: they may be a part of a larger piece of memory.
        self.contents.insert(digest, Bytes::copy_from_slice(content));
        self.order.push_back(digest);
        self.bytes += content.len();
        while self.bytes > BYTES_MAX {
            let Some(oldest) = self.order.pop_front() else { break };
            self.bytes -= self.contents.remove(&oldest).map_or(0, |content| content.len());
        }
    }

    /// A version was opened: a part that is new in it is likely one that went, but for a few bytes. Of
    /// several the ones of most equal length belong together.
    pub(crate) fn opened(&mut self, envelope: Digest, blobs: &[BlobRef]) {
        let before = self.last.replace((envelope, blobs.to_vec()));
        let before = before.map(|(_, blobs)| blobs).unwrap_or_default();
        let without = |all: &[BlobRef], others: &[BlobRef]| -> Vec<BlobRef> {
            let others: BTreeSet<&BlobRef> = others.iter().collect();
            all.iter().filter(|blob| !others.contains(blob)).copied().collect()
        };
        let (gone, new) = (without(&before, blobs), without(blobs, &before));
        self.bases.clear();
        for blob in new {
            let distance = |old: &&BlobRef| old.length_bytes.abs_diff(blob.length_bytes);
            if let Some(old) = gone.iter().min_by_key(distance) {
                self.bases.insert(blob.digest, old.digest);
            }
        }
        self.made.retain(|digest, _| self.contents.contains_key(digest));
    }

    /// A bundle was published here: prepares the patches for its announcement, if they are small.
    pub(crate) fn published(&mut self, bundle: Digest, blobs: &[BlobRef]) {
        let envelope = self.base(&bundle, true).map(|base| (bundle, base));
        self.opened(bundle, blobs);
        // Each part costs two digests, so many would not fit anyway.
        if parts_bytes(self.bases.len(), 0) > DELTA_BYTES_MAX {
            return;
        }
        let pairs = envelope.into_iter().chain(self.bases.clone());
        let parts =
            pairs.filter_map(|(digest, base)| Some((digest, base, self.patch(&base, &digest)?)));
        let parts = parts.collect();
        self.offered(bundle, parts);
    }

    /// Keeps the patches of a bundle that is about to be announced.
    pub(crate) fn offered(&mut self, bundle: Digest, parts: Vec<Part>) {
        let bytes = parts_bytes(parts.len(), parts.iter().map(|(.., patch)| patch.len()).sum());
        if !parts.is_empty() && bytes <= DELTA_BYTES_MAX && self.delta(&bundle).is_none() {
            self.deltas.truncate(DELTAS_MAX - 1);
            self.deltas.push_front((bundle, parts));
        }
    }

    /// The patches to send ahead of a bundle's head.
    pub(crate) fn delta(&self, bundle: &Digest) -> Option<&[Part]> {
        self.deltas.iter().find(|(known, _)| known == bundle).map(|(_, parts)| &parts[..])
    }

    /// Applies the patch that was offered for some content of a bundle, once. The caller verifies the result.
    pub(crate) fn take_offered(&mut self, bundle: &Digest, blob: BlobRef) -> Option<Bytes> {
        let (_, parts) = self.deltas.iter_mut().find(|(known, _)| known == bundle)?;
        let (_, base, patch) =
            parts.remove(parts.iter().position(|(digest, ..)| *digest == blob.digest)?);
        self.apply(&base, &patch, blob.length_bytes)
    }

    /// What content that is lacking may be made from, if that is here.
    pub(crate) fn base(&self, lacking: &Digest, is_envelope: bool) -> Option<Digest> {
        let last = self.last.as_ref().map(|(envelope, _)| envelope);
        let base = if is_envelope { last } else { self.bases.get(lacking) };
        base.filter(|base| self.contents.contains_key(*base)).copied()
    }

    /// How content is made from a base, if both are here and it saves something.
    pub(crate) fn patch(&mut self, base: &Digest, digest: &Digest) -> Option<Bytes> {
        if let Some((from, patch)) = self.made.get(digest)
            && from == base
        {
            return patch.clone();
        }
        let content = self.contents.get(digest)?;
        let patch = patch::between(self.contents.get(base)?, content);
        let patch = (patch.len() < content.len() / 2).then(|| Bytes::from(patch));
        self.made(digest, *base, patch.clone());
        patch
    }

    /// How content was made: whoever asks next is told the same.
    pub(crate) fn made(&mut self, digest: &Digest, base: Digest, patch: Option<Bytes>) {
        self.made.insert(*digest, (base, patch));
    }

    /// What was made that way is not what it should be.
    pub(crate) fn unmade(&mut self, digest: &Digest) {
        self.made.remove(digest);
    }

    /// Content of this length, made from a base.
    pub(crate) fn apply(&self, base: &Digest, patch: &[u8], length: u32) -> Option<Bytes> {
        let length = usize::try_from(length).ok()?;
        let content = patch::apply(self.contents.get(base)?, patch, length)?;
        (content.len() == length).then(|| Bytes::from(content))
    }

    /// Content that is in memory.
    pub(crate) fn get(&self, digest: &Digest) -> Option<&Bytes> {
        self.contents.get(digest)
    }
}

fn parts_bytes(count: usize, patch_bytes: usize) -> usize {
    count * 2 * size_of::<Digest>() + patch_bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_version_is_made_from_the_last_one_and_memory_is_bounded() {
        let mut recent = Recent::default();
        let blob = |content: &Bytes| BlobRef {
            digest: Digest::of(content),
            length_bytes: u32::try_from(content.len()).unwrap(),
        };
        let text =
            |n: u32| Bytes::from((0..2_000 + n).flat_map(u32::to_le_bytes).collect::<Vec<u8>>());
        let (same, old, new) = (text(9), text(0), text(1));
        [&same, &old].into_iter().for_each(|content| recent.keep(Digest::of(content), content));
        recent.opened(Digest::of(b"1"), &[blob(&same), blob(&old)]);
        recent.opened(Digest::of(b"2"), &[blob(&same), blob(&new)]);
        assert_eq!(recent.base(&Digest::of(&same), false), None);
        let base = recent.base(&Digest::of(&new), false).unwrap();
        assert_eq!(base, Digest::of(&old));
        assert_eq!(recent.patch(&base, &Digest::of(&new)), None, "it is not here yet");
        recent.keep(Digest::of(&new), &new);
        let patch = recent.patch(&base, &Digest::of(&new)).unwrap();
        assert!(patch.len() < 20, "{} bytes", patch.len());
        assert_eq!(recent.apply(&base, &patch, blob(&new).length_bytes), Some(new.clone()));
        assert_eq!(recent.apply(&base, &patch, 10), None, "more than announced");
        let other = Bytes::from(vec![7; 500]);
        recent.keep(Digest::of(&other), &other);
        assert_eq!(recent.patch(&base, &Digest::of(&other)), None, "nothing in common");
        for n in 0..200 {
            let other = text(100 + n);
            recent.keep(Digest::of(&other), &other);
        }
        assert!(recent.bytes <= BYTES_MAX && recent.contents.len() == recent.order.len());
        assert!(recent.get(&base).is_none(), "forgotten");
    }
}
