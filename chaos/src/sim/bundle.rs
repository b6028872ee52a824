//! Simulated bundles: an envelope (manifest) that lists blobs and specifies whether staging succeeds.

use bytes::Bytes;
use cairn_gossip::{BlobRef, BundleHead, BundleRef, Signature};
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use super::disk::Disk;
use super::rng::Rng;
use super::trust::{OPERATOR, sign};

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Envelope {
    blobs: Vec<BlobRef>,
    /// Whether staging succeeds. A complete, signed bundle may still fail.
    is_stageable: bool,
    serial: u64,
}

/// A bundle with all its content.
#[derive(Clone, Debug)]
pub(crate) struct Bundle {
    pub(crate) head: BundleHead,
    pub(crate) envelope: Bytes,
    pub(crate) blobs: Vec<(BlobRef, Bytes)>,
    pub(crate) is_stageable: bool,
}

impl Bundle {
    /// Generates version `serial`. It shares some blobs with `previous`, like a hotfix.
    pub(crate) fn generate(
        serial: u64,
        is_stageable: bool,
        previous: Option<&Bundle>,
        rng: &mut Rng,
    ) -> Bundle {
        let mut blobs: Vec<(BlobRef, Bytes)> = previous
            .map(|previous| previous.blobs.iter().take(rng.below(3)).cloned().collect())
            .unwrap_or_default();
        for _ in 0..rng.between(1, 3) {
            // Mostly small, sometimes several chunks.
            let length = if rng.percent(15) {
                rng.between(40_000, 120_000)
            } else {
                rng.between(100, 4_000)
            };
            let bytes = Bytes::from(rng.bytes(length as usize));
            blobs.push(with_ref(bytes));
        }
        Bundle::from_blobs(serial, is_stageable, blobs)
    }

    /// Builds and signs a version from `blobs`.
    pub(crate) fn from_blobs(
        serial: u64,
        is_stageable: bool,
        blobs: Vec<(BlobRef, Bytes)>,
    ) -> Bundle {
        let envelope =
            Envelope { blobs: blobs.iter().map(|(blob, _)| *blob).collect(), is_stageable, serial };
        let envelope = Bytes::from(postcard::to_vec(&envelope).unwrap_or_default());
        let mut head = BundleHead {
            bundle: BundleRef {
                digest: digest(&envelope),
                version: format!("1.{serial}.0"),
                envelope_bytes: envelope.len() as u32,
            },
            ruleset: "simulated".to_owned(),
            published_ms: serial,
            key: OPERATOR,
            signature: Signature::default(),
        };
        head.signature = sign(&OPERATOR, &head.signed_bytes());
        Bundle { head, envelope, blobs, is_stageable }
    }
}

/// Pairs `bytes` with their content reference.
pub(crate) fn with_ref(bytes: Bytes) -> (BlobRef, Bytes) {
    (BlobRef { digest: Digest::of(&bytes), length_bytes: bytes.len() as u32 }, bytes)
}

fn digest(envelope: &[u8]) -> Digest {
    Digest::derive("cairn 2026 simulated bundle", &[envelope])
}

/// Checks an envelope against the bundle's digest, as a signature check would.
pub(crate) fn open(expected: &Digest, envelope: &[u8]) -> Result<Vec<BlobRef>, String> {
    if digest(envelope) != *expected {
        return Err("envelope digest mismatch".to_owned());
    }
    postcard::from_bytes::<Envelope>(envelope)
        .map(|envelope| envelope.blobs)
        .map_err(|error| error.to_string())
}

/// Returns an envelope's digest and its fragments.
pub(crate) fn read(envelope: &[u8]) -> Result<(Digest, Vec<BlobRef>), String> {
    let digest = digest(envelope);
    Ok((digest, open(&digest, envelope)?))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StageError {
    /// These files are missing or corrupt.
    Lost(Vec<Digest>),
    /// The bundle fails on every node.
    Invalid(String),
}

/// Checks, from the disk alone, that a bundle is complete, intact and stageable.
pub(crate) fn stage(disk: &Disk, bundle: &Digest) -> Result<(), StageError> {
    let envelope = disk.content(bundle).filter(|envelope| digest(envelope) == *bundle);
    let Some(envelope) = envelope else {
        return Err(StageError::Lost(vec![*bundle]));
    };
    let envelope: Envelope =
        postcard::from_bytes(envelope).map_err(|error| StageError::Invalid(error.to_string()))?;
    let is_intact = |blob: &&BlobRef| {
        let bytes = disk.content(&blob.digest);
        bytes.is_some_and(|bytes| {
            bytes.len() == blob.length_bytes as usize && Digest::of(bytes) == blob.digest
        })
    };
    let lost = envelope.blobs.iter().filter(|blob| !is_intact(blob)).map(|blob| blob.digest);
    let lost: Vec<Digest> = lost.collect();
    match envelope.is_stageable {
        _ if !lost.is_empty() => Err(StageError::Lost(lost)),
        true => Ok(()),
        false => Err(StageError::Invalid("the smoke evaluation fails".to_owned())),
    }
}
