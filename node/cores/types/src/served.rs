//! The version that a response was computed from.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

/// The single version from which a whole response was computed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Served {
    /// `<ruleset>/<name>`.
    pub channel: String,
    pub ruleset: String,
    pub version: String,
    /// Position in the channel's history.
    pub generation: u64,
    pub digest: Digest,
    /// Milliseconds since the last update about the channel from the coordinator or a peer.
    pub staleness_ms: u64,
}
