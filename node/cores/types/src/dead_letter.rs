//! `/v1/events/aside`: dead-lettered events.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// The response that lists dead-lettered events.
#[derive(Debug, Serialize, Deserialize)]
pub struct DeadLetters {
    pub count: usize,
    /// The oldest events, at most 256.
    pub events: Vec<DeadLetter>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct DeadLetter {
    /// The id that was returned to the publisher.
    pub id: String,
    pub topic: String,
    /// The payload, if it is JSON.
    pub payload: Option<Box<RawValue>>,
    /// Any other payload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_base64url: Option<String>,
    /// The publication time, by the publisher's clock.
    pub time_ms: u64,
}

/// The action to apply to all dead-lettered events.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Decision {
    /// Publish them again, under new ids.
    Publish,
    /// Discard them.
    Drop,
}

/// The request to republish or discard the events.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResolveRequest {
    pub action: Decision,
}

/// The number of events that were republished or discarded.
#[derive(Debug, Serialize, Deserialize)]
pub struct ResolveResponse {
    pub count: u64,
}
