//! Content in a bundle: the stream is cut into chunks, each of which is a fragment.
//!
//! Boundaries depend on the bytes near them, so an edit changes few chunks and the rest are shared between
//! versions. Chunks are not compressed: a version's digest must not depend on a compressor's release. The
//! boundaries are part of the digest too, so the constants here can never change.

use std::collections::BTreeMap;

use cairn_merkle::Digest;

use super::catalog::Catalog;
use super::{TARGETING_FILE, TEMPLATE_LIST};
use crate::bundle_error::BundleError;
use crate::inclusion;
use crate::manifest::{FragmentEntry, FragmentKind, Manifest};

/// Added to [`Manifest::language`] in a bundle with content.
pub const LANGUAGE_OFFSET: u32 = 1_000;
/// Feature bits, which add that multiple of [`LANGUAGE_OFFSET`] again, so that agents without the feature
/// reject the bundle. Images have no offset: their format decides which SDKs load them.
const TEMPLATES: u32 = 1;
const TARGETING: u32 = 2;

/// A chunk's name is this prefix and its position. No other fragment's name contains this character.
const PREFIX: char = '@';

const BYTES_MIN: usize = 32 << 10;
/// Maximum size of a chunk.
pub const BYTES_MAX: usize = 256 << 10;
/// Number of leading zero bits in the rolling hash that marks a boundary: on average every 64 KiB.
const ZERO_BITS: u32 = 16;

/// The gear hash's value for each byte: the first outputs of SplitMix64 from the seed 0.
const GEAR: [u64; 256] = {
    let (mut table, mut byte) = ([0; 256], 0);
    while byte < 256 {
        let mut z = (byte as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        z = (z ^ z >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ z >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        table[byte] = z ^ z >> 31;
        byte += 1;
    }
    table
};

pub(super) fn split(mut stream: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (mut hash, mut length) = (0_u64, stream.len().min(BYTES_MIN));
        let longest = stream.len().min(BYTES_MAX);
        while length < longest {
            hash = (hash << 1).wrapping_add(GEAR[usize::from(stream[length])]);
            length += 1;
            if hash >> (64 - ZERO_BITS) == 0 {
                break;
            }
        }
        stream.split_off(..length).filter(|chunk| !chunk.is_empty())
    })
}

/// Whether a fragment is a chunk, in which case its [`FragmentKind`] is meaningless.
#[must_use]
pub fn is_chunk(entry: &FragmentEntry) -> bool {
    entry.name.starts_with(PREFIX)
}

/// A bundle's chunks, in the order in which they form the stream.
pub fn entries(manifest: &Manifest) -> impl Iterator<Item = &FragmentEntry> {
    manifest.fragments.iter().filter(|entry| is_chunk(entry))
}

/// Whether a bundle has content.
#[must_use]
pub fn has_content(manifest: &Manifest) -> bool {
    entries(manifest).next().is_some()
}

/// Whether a bundle has templates.
#[must_use]
pub fn has_templates(manifest: &Manifest) -> bool {
    has_content(manifest) && features(manifest) & TEMPLATES != 0
}

/// Whether a bundle has [targeting](super::targeting).
#[must_use]
pub fn has_targeting(manifest: &Manifest) -> bool {
    has_content(manifest) && features(manifest) & TARGETING != 0
}

/// The feature bits of a bundle with content. Unknown bits stay in the dialect, which is then too new.
fn features(manifest: &Manifest) -> u32 {
    (manifest.language / LANGUAGE_OFFSET).saturating_sub(1) & (TEMPLATES | TARGETING)
}

/// The dialect of a bundle's rules.
pub(crate) fn dialect(manifest: &Manifest) -> u32 {
    match has_content(manifest) {
        true => manifest.language.saturating_sub((1 + features(manifest)) * LANGUAGE_OFFSET),
        false => manifest.language,
    }
}

/// Removes a bundle's content chunks from its manifest, leaving only the rules.
pub fn detach(manifest: &mut Manifest) {
    manifest.language = dialect(manifest);
    manifest.fragments.retain(|entry| !is_chunk(entry));
    manifest.root = inclusion::root(&manifest.fragments);
}

/// Adds a content stream to a bundle that has none. An empty stream changes nothing.
///
/// # Errors
/// If the bundle is then over a limit.
pub fn attach(
    stream: &[u8],
    manifest: &mut Manifest,
    blobs: &mut BTreeMap<Digest, Vec<u8>>,
) -> Result<(), BundleError> {
    if stream.is_empty() {
        return Ok(());
    }
    for (position, chunk) in split(stream).enumerate() {
        let digest = Digest::of(chunk);
        manifest.fragments.push(FragmentEntry {
            name: format!("{PREFIX}{position:04}"),
            kind: FragmentKind::Schema,
            digest,
            length_bytes: chunk.len() as u32,
        });
        blobs.insert(digest, chunk.to_vec());
    }
    manifest.fragments.sort_by(|a, b| a.name.cmp(&b.name));
    manifest.root = inclusion::root(&manifest.fragments);
    let (catalog, _) = Catalog::read(stream).unwrap_or_default();
    let bit = |path, bit| catalog.file(path).map_or(0, |_| bit);
    let features = bit(TEMPLATE_LIST, TEMPLATES) | bit(TARGETING_FILE, TARGETING);
    manifest.language += (1 + features) * LANGUAGE_OFFSET;
    manifest.check()
}
