//! `/v1/kills`: kill switches.

use std::collections::BTreeMap;
use std::time::Duration;

pub use cairn_bundle::targeting::KILL_PREFIX;
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::duration;
use crate::signers::{SignedBy, Signer};

/// All kill switches, and the names that can be disabled.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Kills {
    /// The latest record for each rule and fragment.
    pub kills: Vec<KillStatus>,
    /// The rules and fragments of the requested channel's live version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// The rules of each fragment in `names`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fragments: BTreeMap<String, Vec<String>>,
    /// The parameters of that version that have targeted overrides.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub params: Vec<String>,
}

/// A kill or an unkill in the audit history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillEvent {
    /// Name of the rule or of the fragment, or `overrides:` and that of a parameter.
    pub rule: String,
    /// Whether it disabled the rule.
    pub off: bool,
    pub actor: String,
    pub reason: String,
    /// The signer's wall clock, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The duration of a kill that was to expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasts_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signer: Option<Signer>,
}

impl KillEvent {
    /// Returns `disabled RULE for 2h`, or `enabled RULE`.
    pub fn action(&self) -> String {
        let lasts = self
            .lasts_ms
            .map(|ms| format!(" for {}", duration::format_exact(Duration::from_millis(ms))));
        format!(
            "{} {}{}",
            if self.off { "disabled" } else { "enabled" },
            self.rule,
            lasts.unwrap_or_default()
        )
    }
}

/// The response to a signed request that sets or clears a kill switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillResponse {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The rule or fragment.
    pub rule: String,
    /// Whether the rule is disabled.
    pub off: bool,
    /// The counter of the record now in effect.
    pub counter: u32,
}

/// The latest record for a rule or fragment, and its propagation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillStatus {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Name of the rule or of the fragment, or `overrides:` and that of a parameter.
    pub rule: String,
    /// Whether the rule is disabled.
    pub off: bool,
    pub actor: String,
    pub reason: String,
    /// The signer's wall clock, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The duration after which the leader enables the rule again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasts_ms: Option<u64>,
    /// The time left of the longest duration, counted from when this node received the kill or started. Absent if
    /// a kill has no duration. Concurrent kills have it without `lasts_ms`, and do not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_ms: Option<u64>,
    /// The record's sequence number, which the next record increments.
    pub counter: u32,
    /// Number of live nodes that serve the channel and have applied the record.
    pub confirmed: usize,
    /// Number of live nodes that serve the channel or have not reported yet.
    pub nodes: usize,
    /// Names of nodes that have not confirmed the record. Games that cannot load it follow in parentheses.
    pub behind: Vec<String>,
    /// Digests of the signed records, which a key revocation can list to keep them valid.
    pub signed: Vec<Digest>,
    /// The signers of those records.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub signed_by: SignedBy,
    /// The kill switch records that the next one supersedes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<Seen>,
    /// The rules in the fragment when it was disabled. They stay disabled when they move to another fragment.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<String>,
    /// Empty for a parameter, and otherwise absent. A 0.11 client takes a parameter without it for an old agent's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ignored_by: Option<Vec<String>>,
}

impl KillStatus {
    /// Returns the parameter whose overrides the record concerns, if it does.
    pub fn param(&self) -> Option<&str> {
        self.rule.strip_prefix(KILL_PREFIX)
    }
}

/// The kills that a record supersedes. Also part of the signed record, so its encoding must not change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// All kills with a counter below this.
    pub below: u32,
    /// Later kills, each by its counter and the first four bytes of its digest, in ascending order.
    pub kills: Vec<(u32, u32)>,
}
