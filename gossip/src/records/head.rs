//! Bundle heads: the announcement that a version exists.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::types::element::Element;
use crate::types::signature::Signature;

/// Maximum size of a bundle's envelope: a 1 MiB manifest and its signatures. Checked before fetching.
pub const ENVELOPE_BYTES_MAX: u32 = 1024 * 1024 + 64 * 1024;
/// Maximum total size of a bundle's blobs. Checked before fetching.
pub const BUNDLE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Maximum number of blobs in a bundle. Checked before fetching.
pub const BUNDLE_BLOBS_MAX: usize = 16_384;
/// Maximum length of a version or a rule set name.
pub const NAME_BYTES_MAX: usize = 128;

/// A reference to a bundle, with the size of its envelope.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BundleRef {
    /// Digest of the manifest; the envelope is fetched by it.
    pub digest: Digest,
    /// The human-readable version.
    pub version: String,
    /// Exact length of the encoded envelope, at most [`ENVELOPE_BYTES_MAX`].
    pub envelope_bytes: u32,
}

impl Element for BundleRef {
    const NAME: &'static str = "version";
}

/// A reference to a blob, with its exact length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BlobRef {
    /// Plain BLAKE3 of the content.
    pub digest: Digest,
    pub length_bytes: u32,
}

/// A publisher's statement that a bundle exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleHead {
    pub bundle: BundleRef,
    pub ruleset: String,
    /// Publication time in milliseconds since the Unix epoch. Nodes retain the newest bundles by this time.
    pub published_ms: u64,
    /// Identifies the signing key. Only the verifier interprets these bytes.
    pub key: [u8; 32],
    /// Covers [`BundleHead::signed_bytes`].
    pub signature: Signature,
}

impl BundleHead {
    /// Returns the bytes to sign: every field except the key and the signature, with length-prefixed strings.
    pub fn signed_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(32 + 4 + 8 + 16 + 2 * NAME_BYTES_MAX);
        bytes.extend_from_slice(&self.bundle.digest.0);
        bytes.extend_from_slice(&self.bundle.envelope_bytes.to_le_bytes());
        bytes.extend_from_slice(&self.published_ms.to_le_bytes());
        for name in [&self.bundle.version, &self.ruleset] {
            bytes.extend_from_slice(&(name.len() as u64).to_le_bytes());
            bytes.extend_from_slice(name.as_bytes());
        }
        bytes
    }

    /// Returns a digest of all fields, including the signature.
    pub fn digest(&self) -> Digest {
        let parts: [&[u8]; 3] = [&self.signed_bytes(), &self.key, &self.signature.0];
        Digest::derive("cairn 2026 bundle head v1", &parts)
    }

    /// Resolves a conflict between two heads of one bundle deterministically: the earlier publication wins,
    /// then the lower digest.
    pub(crate) fn wins_over(&self, other: &BundleHead) -> bool {
        (self.published_ms, self.digest()) < (other.published_ms, other.digest())
    }
}
