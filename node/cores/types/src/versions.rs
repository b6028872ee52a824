//! `GET /v1/versions` and `PUT /v1/bundles`: published versions.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::durability::Storage;
use crate::signers::Authorship;

/// Largest upload: a bundle of 64 MiB, its manifest and signatures.
pub const UPLOAD_BYTES_MAX: usize = (64 << 20) + (2 << 20);

/// All versions of one rule set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    pub ruleset: String,
    /// Oldest publication first.
    pub versions: Vec<Version>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub version: String,
    pub digest: Digest,
    /// Size of the envelope (the signed manifest), which a directive includes in its reference to the bundle.
    pub envelope_bytes: u32,
    /// The publication time by the publisher's clock, in milliseconds since the Unix epoch.
    pub published_ms: u64,
    /// With `?content=true`, if the controller stores the bundle: a digest that is equal for versions that differ
    /// only in number and provenance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<Digest>,
    /// The other rule sets that retain a version with this number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also_in: Vec<String>,
    #[serde(flatten)]
    pub authorship: Authorship,
}

/// A bundle that is verified, durable and announced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    pub ruleset: String,
    /// The version number, which is permanently bound to the content.
    pub version: String,
    pub digest: Digest,
    pub envelope_bytes: u32,
    /// Whether the identical bundle was already stored; publishing is idempotent.
    pub already: bool,
    /// The node that stored the bundle.
    pub node: String,
    /// The storage locations.
    pub storage: Option<Storage>,
}

/// The response to an upload that omits fragments which the controller does not have. Nothing was stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    /// Indexes among the bundle's distinct fragments, which are sorted by digest.
    pub missing: Vec<u16>,
}
