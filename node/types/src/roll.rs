//! `POST /v1/roll`: one roll of a loot table.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::bits::{Player, Seed};
use crate::evaluate::{Dropped, PityMap, Unknown};
use crate::number::{Whole, Wholes};
use crate::served::Served;

/// A roll, as a client asks for it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The loot table.
    pub table: String,
    /// The random seed.
    #[serde(default)]
    pub seed: Seed,
    /// How often to roll.
    #[serde(default = "once")]
    pub count: Whole<u32>,
    /// With a trigger and its fields, conditional entries are judged; without, they are left out.
    pub trigger: Option<String>,
    /// The trigger's fields.
    #[serde(default)]
    pub context: BTreeMap<String, Box<RawValue>>,
    /// Whose roll it is, for `bucket`.
    #[serde(default)]
    pub player: Player,
    /// Milliseconds since the Unix epoch; the node's clock when left out.
    pub now_ms: Option<Whole<i64>>,
    /// Counts of the sliding windows; 0 when left out.
    #[serde(default)]
    pub counters: Wholes,
    /// Which timers count as active; by `now_ms` when left out.
    #[serde(default)]
    pub active: BTreeMap<String, bool>,
    /// Where it happened, for parameters with overrides: the node's own when left out, none for "".
    pub zone: Option<String>,
    /// The same for the shard.
    pub shard: Option<String>,
    /// What the player has missed so far: table, entry, misses.
    #[serde(default)]
    pub pity: BTreeMap<String, Wholes>,
}

fn once() -> Whole<u32> {
    Whole(1)
}

/// The response body.
#[derive(Debug, Serialize)]
pub struct Answer {
    /// The version that was rolled on.
    #[serde(flatten)]
    pub served: Served,
    /// The loot table.
    pub table: String,
    /// The seed that was used.
    pub seed: u64,
    /// The result.
    #[serde(flatten)]
    pub fallen: Fallen,
}

/// What a roll gives, as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct Fallen {
    /// What fell.
    pub loot: Vec<Dropped>,
    /// What the player has missed now.
    #[serde(default, skip_serializing_if = "PityMap::is_empty")]
    pub pity: PityMap,
    /// Misses that were given for what this version does not know; they are in `pity` as they were.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_pity: Vec<Unknown>,
    /// Conditional entries that could not fall.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<Absent>,
    /// Rules that roll the table and are switched off.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub off: Vec<String>,
}

/// An entry that could not fall, as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absent {
    /// Its table.
    pub table: String,
    /// Its name.
    pub entry: String,
    /// False when neither its table nor a rule that rolls it is on the given trigger, or none was given.
    pub judged: bool,
}
