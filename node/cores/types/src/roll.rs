//! `POST /v1/roll`: one roll of a loot table.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::bits::{Player, Seed};
use crate::evaluate::{Dropped, PityMap, UnknownCounter};
use crate::number::{JsonInt, JsonInts};
use crate::served::Served;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    pub table: String,
    /// Defaults to a fresh one.
    pub seed: Option<Seed>,
    /// Number of rolls.
    #[serde(default = "once")]
    pub count: JsonInt<u32>,
    /// The trigger against which conditional entries are evaluated.
    pub trigger: Option<String>,
    /// The trigger's fields.
    #[serde(default)]
    pub context: BTreeMap<String, Box<RawValue>>,
    /// The player id, from which the rule function `bucket` derives the player's cohort.
    pub player: Option<Player>,
    /// Milliseconds since the Unix epoch. Defaults to the node's clock.
    pub now_ms: Option<JsonInt<i64>>,
    /// Sliding-window counts. A condition needs each one that it reads.
    #[serde(default)]
    pub counters: JsonInts,
    /// The timers' active states. Derived from `now_ms` by default.
    #[serde(default)]
    pub active: BTreeMap<String, bool>,
    /// The zone for parameter overrides. Defaults to the node's; "" means none.
    pub zone: Option<String>,
    /// The shard for parameter overrides, with the same defaults as `zone`.
    pub shard: Option<String>,
    /// The player's pity counters: misses by table and entry.
    pub pity: Option<BTreeMap<String, JsonInts>>,
}

fn once() -> JsonInt<u32> {
    JsonInt(1)
}

#[derive(Debug, Serialize)]
pub struct RollResponse {
    /// The version used for the roll.
    #[serde(flatten)]
    pub served: Served,
    pub table: String,
    pub seed: u64,
    #[serde(flatten)]
    pub result: RollResult,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct RollResult {
    pub loot: Vec<Dropped>,
    /// The player's updated pity counters.
    #[serde(default, skip_serializing_if = "PityMap::is_empty")]
    pub pity: PityMap,
    /// Supplied pity counters that this version does not define. They are returned unchanged in `pity`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_pity: Vec<UnknownCounter>,
    /// Conditional entries that were excluded from the roll.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<ExcludedEntry>,
    /// Rules that roll the table and are disabled by a kill switch.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub off: Vec<String>,
}

/// A conditional entry that was excluded from a roll.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExcludedEntry {
    pub table: String,
    pub entry: String,
    /// Whether the condition was evaluated. False without a trigger, or if neither the table nor a rule that
    /// rolls it uses that trigger.
    pub judged: bool,
}
