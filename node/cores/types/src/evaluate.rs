//! `POST /v1/evaluate`: a batch of evaluations on one version.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::bits::{Player, Seed};
use crate::bounded::Bounded;
use crate::number::{JsonInt, JsonInts, int_map};
use crate::problem::Problem;
use crate::served::Served;
use crate::value::JsonValue;

/// Maximum number of evaluations in one request. A larger batch is rejected.
pub const REQUESTS_COUNT_MAX: usize = 1_024;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Batch<'a> {
    #[serde(borrow)]
    pub requests: Bounded<Request<Fields<'a>>, REQUESTS_COUNT_MAX>,
}

/// A context that borrows from the body. Copying its names and values costs more than evaluating it.
pub type Fields<'a> = BTreeMap<FieldName<'a>, &'a RawValue>;

/// A field's name, which is copied only if it has escapes.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(transparent)]
pub struct FieldName<'a>(#[serde(borrow)] pub Cow<'a, str>);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request<C = BTreeMap<String, Box<RawValue>>> {
    /// The trigger to evaluate. Optional if `rule` is set.
    pub trigger: Option<String>,
    /// Restricts the evaluation to this rule.
    pub rule: Option<String>,
    /// The trigger's fields.
    #[serde(default)]
    pub context: C,
    /// Defaults to a fresh one.
    pub seed: Option<Seed>,
    /// The player id, from which the rule function `bucket` derives the player's cohort.
    pub player: Option<Player>,
    /// The zone for parameter overrides. Defaults to the node's; "" means none.
    pub zone: Option<String>,
    /// The shard for parameter overrides, with the same defaults as `zone`.
    pub shard: Option<String>,
    /// Milliseconds since the Unix epoch. Defaults to the node's clock.
    pub now_ms: Option<JsonInt<i64>>,
    /// Sliding-window counts. A rule needs each one that it reads.
    #[serde(default)]
    pub counters: JsonInts,
    /// The timers' active states. Derived from `now_ms` by default.
    #[serde(default)]
    pub active: BTreeMap<String, bool>,
    /// The player's pity counters: misses by table and entry.
    pub pity: Option<BTreeMap<String, JsonInts>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct BatchResponse<R = BatchItem> {
    /// The version that evaluated the whole batch.
    #[serde(flatten)]
    pub served: Served,
    /// One result per request, in order.
    pub results: Vec<R>,
}

/// The result of one evaluation in a batch.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum BatchItem<O = Outcome> {
    Outcome(O),
    Refused(Refusal),
}

/// A failed evaluation.
#[derive(Debug, Serialize, Deserialize)]
pub struct Refusal {
    /// The error, whose `field` identifies the request.
    pub error: Problem,
}

/// Returns the results of a batch, in order.
///
/// # Errors
/// The first problem, if every request failed. Most batches have only one request.
pub fn batch_items<O>(all: Vec<Result<O, Problem>>) -> Result<Vec<BatchItem<O>>, Problem> {
    if all.iter().all(Result::is_err)
        && let Some(Err(first)) = all.first()
    {
        return Err(first.clone());
    }
    let each = all.into_iter().map(|one| match one {
        Ok(outcome) => BatchItem::Outcome(outcome),
        Err(error) => BatchItem::Refused(Refusal { error }),
    });
    Ok(each.collect())
}

/// The outcome of one evaluation. A client reads payloads (`P`) as raw JSON, which keeps every digit.
/// The agent borrows the names (`S`) from the version.
#[derive(Debug, Serialize, Deserialize)]
pub struct Outcome<P = BTreeMap<String, JsonValue>, S = String> {
    /// Names of the rules that fired, in declared order.
    pub fired: Vec<S>,
    /// Names of the requested rules that a kill switch disables.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    pub off: Vec<S>,
    /// The outcomes that the fired rules emit.
    pub outcomes: Vec<Emitted<P, S>>,
    /// The player's updated pity counters.
    #[serde(default, skip_serializing_if = "PityMap::is_empty")]
    pub pity: PityMap,
    /// Supplied pity counters that this version does not define. They are returned unchanged in `pity`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_pity: Vec<UnknownCounter>,
    /// The seed that was drawn for a request without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
}

/// One outcome of a rule that fired.
#[derive(Debug, Serialize, Deserialize)]
pub struct Emitted<P, S = String> {
    pub rule: S,
    /// The name of the `emit` block.
    pub name: S,
    /// `caller` or `cluster`.
    pub audience: Cow<'static, str>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub loot: Vec<Dropped>,
    pub payload: P,
}

/// A payload that is only serialized. It is ordered by name like a map, and cheaper to build.
#[derive(Debug)]
pub struct Payload<'a>(Vec<(&'a str, JsonValue)>);

impl<'a> FromIterator<(&'a str, JsonValue)> for Payload<'a> {
    fn from_iter<I: IntoIterator<Item = (&'a str, JsonValue)>>(fields: I) -> Self {
        let mut fields = Vec::from_iter(fields);
        fields.sort_unstable_by_key(|(name, _)| *name);
        Payload(fields)
    }
}

impl Serialize for Payload<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// An item of a loot roll.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dropped {
    pub item: String,
    pub count: u32,
}

/// A pity counter for an unknown table or entry, which is returned unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnknownCounter {
    pub table: String,
    pub entry: String,
    /// A suggestion of the closest known name.
    pub hint: String,
}

/// Pity counters (loot table → entry → misses), which a game stores with each player.
pub type PityMap = BTreeMap<String, BTreeMap<String, u64>>;

/// Converts a request's pity counters to plain integers.
pub fn pity_map(counters: BTreeMap<String, JsonInts>) -> PityMap {
    counters.into_iter().map(|(table, entries)| (table, int_map(entries))).collect()
}
