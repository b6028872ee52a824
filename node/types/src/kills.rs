//! `/v1/kills`: kill switches.

use std::collections::BTreeMap;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

/// What was ever switched off, and what can be.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Kills {
    /// The last word on each rule and fragment.
    pub kills: Vec<KillStatus>,
    /// Rules and fragments of the version that is live on the channel that was named.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// The rules of each of those fragments.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fragments: BTreeMap<String, Vec<String>>,
}

/// What a signed word led to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switched {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The rule or fragment.
    pub rule: String,
    /// Switched off, or on again.
    pub off: bool,
    /// Of the record that is in force now.
    pub counter: u32,
}

/// The last word on a rule or a fragment, and how far it got.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillStatus {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Name of the rule or of the fragment.
    pub rule: String,
    /// Switched off, or on again.
    pub off: bool,
    /// Who.
    pub actor: String,
    /// Why.
    pub reason: String,
    /// When, by the clock of whoever signed it, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// After how long whoever leads switches it on again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasts_ms: Option<u64>,
    /// What the next word on it has one more of.
    pub counter: u32,
    /// Live nodes that serve the channel and have it in force.
    pub confirmed: usize,
    /// Live nodes that serve the channel, and those that have not said so far.
    pub nodes: usize,
    /// The others, by name.
    pub behind: Vec<String>,
    /// What was signed for it, to be named when the key is revoked.
    pub signed: Vec<Digest>,
    /// The kills that the next record has seen; absent if the agent is too old to report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<Seen>,
    /// The rules that a killed fragment had. They stay disabled when they move to another fragment.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<String>,
}

/// The kills that a record supersedes. Also part of the signed record, so its layout is frozen.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// All kills with a counter below this.
    pub below: u32,
    /// Later kills, each by its counter and the first four bytes of its digest, in ascending order.
    pub kills: Vec<(u32, u32)>,
}
