//! The scope metadata in responses about a channel.

use serde::Serialize;

/// The zone and shard that a response applies to.
#[derive(Clone, Debug, Serialize)]
pub struct Scope {
    #[serde(skip_serializing_if = "Option::is_none")]
    zone: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<String>,
}

impl Scope {
    pub fn of(scope: &cairn_sdk::Scope) -> Scope {
        Scope { zone: scope.zone.clone(), shard: scope.shard.clone() }
    }
}
