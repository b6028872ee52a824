//! `GET /v1/versions` and `PUT /v1/bundles`: published versions.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::durability::Storage;

/// Largest upload: a bundle of 64 MiB, its manifest and signatures.
pub const UPLOAD_BYTES_MAX: usize = (64 << 20) + (2 << 20);

/// All versions of one rule set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// The rule set.
    pub ruleset: String,
    /// Oldest publication first.
    pub versions: Vec<Version>,
}

/// One published version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// As published.
    pub version: String,
    /// Digest of the bundle.
    pub digest: Digest,
    /// Bytes of its envelope: part of what a directive names.
    pub envelope_bytes: u32,
    /// When, by the publisher's clock, in milliseconds since the Unix epoch.
    pub published_ms: u64,
    /// With `?content=true`, if the controller stores the bundle: a digest that is equal for versions that differ
    /// only in number and provenance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<Digest>,
}

/// A bundle that is verified, durable and announced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    /// The rule set's name.
    pub ruleset: String,
    /// Its version, create-only.
    pub version: String,
    /// The bundle's digest.
    pub digest: Digest,
    /// Bytes of the envelope.
    pub envelope_bytes: u32,
    /// Whether the very same bundle was there before; publishing it again changes nothing.
    pub already: bool,
    /// The node that stored it.
    pub node: String,
    /// Where it is stored; absent if the agent is too old to report it.
    pub storage: Option<Storage>,
}

/// The response to an upload that leaves out fragments which the controller lacks. Nothing was stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    /// Their positions among the bundle's distinct fragments, which are sorted by digest.
    pub missing: Vec<u16>,
}
