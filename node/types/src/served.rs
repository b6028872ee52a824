//! The version that a response was computed from.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

/// The version that an answer is of. One answer is of one version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Served {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Name of the rule set.
    pub ruleset: String,
    /// Its version.
    pub version: String,
    /// Position in the channel's history.
    pub generation: u64,
    /// Digest of the bundle.
    pub digest: Digest,
    /// Milliseconds since coordinator or peers last spoke about the channel.
    pub staleness_ms: u64,
}
