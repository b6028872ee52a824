//! `/v1/events/aside`: dead-lettered events.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// What is there.
#[derive(Debug, Serialize, Deserialize)]
pub struct Aside {
    /// How many events.
    pub count: usize,
    /// The oldest of them, at most 256.
    pub events: Vec<Shown>,
}

/// One event.
#[derive(Debug, Serialize, Deserialize)]
pub struct Shown {
    /// The id that its publisher was given.
    pub id: String,
    /// Its topic.
    pub topic: String,
    /// Its payload, if that is JSON.
    pub payload: Option<Box<RawValue>>,
    /// Any other payload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_base64url: Option<String>,
    /// When it was published, by the publisher's clock.
    pub time_ms: u64,
}

/// What is to become of them.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Decision {
    /// All are published again, under new ids.
    Publish,
    /// All are forgotten.
    Drop,
}

/// Body of the decision.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Decided {
    /// What to do.
    pub action: Decision,
}

/// How many it was about.
#[derive(Debug, Serialize, Deserialize)]
pub struct Done {
    /// Events.
    pub count: u64,
}
