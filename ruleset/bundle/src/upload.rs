//! A whole bundle in one piece: the body of an upload and the content of a `.cairn` file.
//!
//! | bytes | content |
//! |---|---|
//! | 6 | `cairn` and a zero byte |
//! | 1 | format version |
//! | 4 | length of the envelope, little-endian |
//! | that many | the envelope |
//! | the rest | the fragments one after the other, in the manifest's order, each digest once |
//!
//! The format has no redundancy. Fragment boundaries follow from the signed manifest, so the total
//! length is known before any fragment is read, and everything except the eleven header bytes is
//! covered by a digest or a signature.

use std::collections::{BTreeMap, BTreeSet};

use cairn_merkle::Digest;

use crate::bundle_error::BundleError;
use crate::envelope::{ENVELOPE_BYTES_MAX, Envelope};
use crate::limits::BUNDLE_BYTES_MAX;
use crate::manifest::{FragmentEntry, Manifest};
use crate::trust::Trust;

/// The upload format that this build writes, and the only one it reads.
pub const UPLOAD_FORMAT: u8 = 1;

/// Maximum size of an upload.
pub const UPLOAD_BYTES_MAX: usize = HEADER_BYTES + ENVELOPE_BYTES_MAX + BUNDLE_BYTES_MAX;

const MAGIC: &[u8; 6] = b"cairn\0";
const HEADER_BYTES: usize = MAGIC.len() + 1 + 4;
const SUBJECT: &str = "the bundle file";

/// A complete bundle: its envelope and all its fragments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upload {
    /// The manifest's bytes and their signatures.
    pub envelope: Envelope,
    /// The decoded manifest.
    pub manifest: Manifest,
    /// Every fragment, by digest.
    pub blobs: BTreeMap<Digest, Vec<u8>>,
}

impl Upload {
    /// Assembles a bundle and checks `blobs` against its manifest.
    ///
    /// # Errors
    /// Any error of [`Manifest::decode`], or `MissingBlob`, `ExtraBlob`, `WrongLength` or `WrongDigest`.
    pub fn new(
        envelope: Envelope,
        blobs: BTreeMap<Digest, Vec<u8>>,
    ) -> Result<Upload, BundleError> {
        let manifest = Manifest::decode(&envelope.manifest)?;
        for entry in distinct(&manifest) {
            let Some(bytes) = blobs.get(&entry.digest) else {
                return Err(missing(entry));
            };
            entry.verify(bytes)?;
        }
        let listed: BTreeSet<_> = manifest.fragments.iter().map(|entry| entry.digest).collect();
        if let Some(digest) = blobs.keys().find(|digest| !listed.contains(digest)) {
            return Err(BundleError::ExtraBlob { digest: *digest });
        }
        Ok(Upload { envelope, manifest, blobs })
    }

    /// Encodes the bundle in the [upload format](self).
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = head(&self.envelope.encode());
        bytes.reserve_exact(self.blobs.values().map(Vec::len).sum());
        for entry in distinct(&self.manifest) {
            bytes.extend(self.blobs.get(&entry.digest).into_iter().flatten());
        }
        bytes
    }

    /// Decodes a bundle without verifying its signatures. Checks all limits, the manifest, and each
    /// fragment's length and digest. Nodes use [`Upload::open`] instead.
    ///
    /// # Errors
    /// Any [`BundleError`] but `Untrusted`.
    pub fn decode(bytes: &[u8]) -> Result<Upload, BundleError> {
        let (envelope, rest) = split(bytes)?;
        let manifest = Manifest::decode(&envelope.manifest)?;
        Upload::read(envelope, manifest, rest)
    }

    /// Decodes and verifies a bundle. Checks limits and publisher signatures before parsing its contents.
    ///
    /// # Errors
    /// Any [`BundleError`].
    pub fn open(bytes: &[u8], trust: &Trust) -> Result<Upload, BundleError> {
        let (envelope, rest) = split(bytes)?;
        let manifest = envelope.open(trust)?;
        Upload::read(envelope, manifest, rest)
    }

    fn read(envelope: Envelope, manifest: Manifest, rest: &[u8]) -> Result<Upload, BundleError> {
        let expected: u64 = distinct(&manifest).map(|entry| u64::from(entry.length_bytes)).sum();
        // The manifest limits the sum to 64 MiB.
        let expected = expected as usize;
        if rest.len() > expected {
            return Err(BundleError::TrailingBytes { what: SUBJECT, extra: rest.len() - expected });
        }
        if rest.len() < expected {
            let before = HEADER_BYTES + envelope.encode().len();
            return Err(BundleError::Truncated {
                what: SUBJECT,
                actual: before + rest.len(),
                expected: before + expected,
            });
        }
        let mut blobs = BTreeMap::new();
        let mut rest = rest;
        for entry in distinct(&manifest) {
            let Some((bytes, after)) = rest.split_at_checked(entry.length_bytes as usize) else {
                return Err(missing(entry));
            };
            entry.verify(bytes)?;
            blobs.insert(entry.digest, bytes.to_vec());
            rest = after;
        }
        // Entries that share a digest must also agree on the length.
        for entry in &manifest.fragments {
            match blobs.get(&entry.digest) {
                Some(bytes) => entry.verify(bytes)?,
                None => return Err(missing(entry)),
            }
        }
        Ok(Upload { envelope, manifest, blobs })
    }
}

/// Returns the header and envelope of an upload, for callers that stream the fragments themselves.
#[must_use]
pub fn head(envelope: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_BYTES + envelope.len());
    bytes.extend_from_slice(MAGIC);
    bytes.push(UPLOAD_FORMAT);
    // An envelope is at most ENVELOPE_BYTES_MAX, about 1 MiB.
    bytes.extend_from_slice(&(envelope.len() as u32).to_le_bytes());
    bytes.extend_from_slice(envelope);
    bytes
}

/// Returns the fragments in upload order: manifest order without duplicate digests.
pub fn distinct(manifest: &Manifest) -> impl Iterator<Item = &FragmentEntry> {
    let mut seen = BTreeSet::new();
    manifest.fragments.iter().filter(move |entry| seen.insert(entry.digest))
}

fn missing(entry: &FragmentEntry) -> BundleError {
    BundleError::MissingBlob { name: entry.name.clone(), digest: entry.digest }
}

/// Validates the header, and returns the envelope and the remaining bytes.
fn split(bytes: &[u8]) -> Result<(Envelope, &[u8]), BundleError> {
    if bytes.len() > UPLOAD_BYTES_MAX {
        return Err(BundleError::TooLarge {
            what: SUBJECT,
            actual: bytes.len() as u64,
            max: UPLOAD_BYTES_MAX as u64,
        });
    }
    let truncated =
        |expected| BundleError::Truncated { what: SUBJECT, actual: bytes.len(), expected };
    let Some((magic, rest)) = bytes.split_first_chunk::<6>() else {
        return Err(truncated(HEADER_BYTES));
    };
    if magic != MAGIC {
        return Err(BundleError::Malformed {
            what: SUBJECT,
            reason: "it does not begin with the bytes of a Cairn bundle".to_owned(),
        });
    }
    let Some((&format, rest)) = rest.split_first() else { return Err(truncated(HEADER_BYTES)) };
    if format != UPLOAD_FORMAT {
        return Err(BundleError::UnknownFormat {
            what: SUBJECT,
            found: u64::from(format),
            known: u16::from(UPLOAD_FORMAT),
        });
    }
    let Some((length, rest)) = rest.split_first_chunk::<4>() else {
        return Err(truncated(HEADER_BYTES));
    };
    let length = u32::from_le_bytes(*length) as usize;
    if length > ENVELOPE_BYTES_MAX {
        return Err(BundleError::TooLarge {
            what: "the envelope",
            actual: length as u64,
            max: ENVELOPE_BYTES_MAX as u64,
        });
    }
    let Some((envelope, rest)) = rest.split_at_checked(length) else {
        return Err(truncated(HEADER_BYTES + length));
    };
    Ok((Envelope::decode(envelope)?, rest))
}
