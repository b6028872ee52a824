//! `POST /v1/evaluate`: a batch of evaluations on one version.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::bits::{Player, Seed};
use crate::bounded::Bounded;
use crate::number::{Whole, Wholes, by_name};
use crate::problem::Problem;
use crate::served::Served;
use crate::value::Shown;

/// Most evaluations in one request. One more is refused with the limit.
pub const REQUESTS_COUNT_MAX: usize = 1_024;

/// The request body.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Batch<'a> {
    /// The evaluations.
    #[serde(borrow)]
    pub requests: Bounded<Request<Fields<'a>>, REQUESTS_COUNT_MAX>,
}

/// A context that borrows from the body. Copying its names and values costs more than evaluating it.
pub type Fields<'a> = BTreeMap<FieldName<'a>, &'a RawValue>;

/// A field's name, which is copied only if it has escapes.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(transparent)]
pub struct FieldName<'a>(#[serde(borrow)] pub Cow<'a, str>);

/// One evaluation, as a client asks for it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request<C = BTreeMap<String, Box<RawValue>>> {
    /// What happened. May be left out when a rule is named.
    pub trigger: Option<String>,
    /// Only this rule.
    pub rule: Option<String>,
    /// The trigger's fields.
    #[serde(default)]
    pub context: C,
    /// What chance is drawn from.
    #[serde(default)]
    pub seed: Seed,
    /// Whose evaluation it is, for `bucket`.
    #[serde(default)]
    pub player: Player,
    /// Where it happened, for parameters with overrides: the node's own when left out, none for "".
    pub zone: Option<String>,
    /// The same for the shard.
    pub shard: Option<String>,
    /// Milliseconds since the Unix epoch; the node's clock when left out.
    pub now_ms: Option<Whole<i64>>,
    /// Counts of the sliding windows; 0 when left out.
    #[serde(default)]
    pub counters: Wholes,
    /// Which timers count as active; by `now_ms` when left out.
    #[serde(default)]
    pub active: BTreeMap<String, bool>,
    /// What the player has missed so far: table, entry, misses.
    #[serde(default)]
    pub pity: BTreeMap<String, Wholes>,
}

/// The response body.
#[derive(Debug, Serialize, Deserialize)]
pub struct Answer<R = Answered> {
    /// The version that evaluated the whole batch.
    #[serde(flatten)]
    pub served: Served,
    /// One result per request, in order.
    pub results: Vec<R>,
}

/// What becomes of one evaluation of several.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Answered<O = Outcome> {
    /// It was made.
    Outcome(O),
    /// It was refused.
    Refused(Refusal),
}

/// An evaluation that was refused.
#[derive(Debug, Serialize, Deserialize)]
pub struct Refusal {
    /// Why; its field names the request.
    pub error: Problem,
}

/// The results of a batch, in order.
///
/// # Errors
/// The first problem where every request has one, as has the only request of most batches: then there
/// is nothing to answer.
pub fn answered<O>(all: Vec<Result<O, Problem>>) -> Result<Vec<Answered<O>>, Problem> {
    if all.iter().all(Result::is_err)
        && let Some(Err(first)) = all.first()
    {
        return Err(first.clone());
    }
    let each = all.into_iter().map(|one| match one {
        Ok(outcome) => Answered::Outcome(outcome),
        Err(error) => Answered::Refused(Refusal { error }),
    });
    Ok(each.collect())
}

/// The outcome of one evaluation. A client reads payloads (`P`) as raw JSON, which keeps every digit.
/// The agent borrows the names (`S`) from the version.
#[derive(Debug, Serialize, Deserialize)]
pub struct Outcome<P = BTreeMap<String, Shown>, S = String> {
    /// Names of the rules that fired, in declared order.
    pub fired: Vec<S>,
    /// Names of the rules that were asked for and are switched off.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    pub off: Vec<S>,
    /// What those that fired emit.
    pub outcomes: Vec<Emitted<P, S>>,
    /// What the player has missed now.
    #[serde(default, skip_serializing_if = "PityMap::is_empty")]
    pub pity: PityMap,
    /// Misses that were given for what this version does not know; they are in `pity` as they were.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_pity: Vec<Unknown>,
}

/// One outcome of a rule that fired.
#[derive(Debug, Serialize, Deserialize)]
pub struct Emitted<P, S = String> {
    /// The rule.
    pub rule: S,
    /// The name of its `emit` block.
    pub name: S,
    /// `caller` or `cluster`.
    pub audience: Cow<'static, str>,
    /// The items that dropped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub loot: Vec<Dropped>,
    /// Its fields.
    pub payload: P,
}

/// A payload that is only written. It is ordered by name like a map, and cheaper to build.
#[derive(Debug)]
pub struct Payload<'a>(Vec<(&'a str, Shown)>);

impl<'a> FromIterator<(&'a str, Shown)> for Payload<'a> {
    fn from_iter<I: IntoIterator<Item = (&'a str, Shown)>>(fields: I) -> Self {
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
    /// Its name.
    pub item: String,
    /// How many.
    pub count: u32,
}

/// A count that changed nothing and was handed back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unknown {
    /// The loot table that was named.
    pub table: String,
    /// The entry that was named.
    pub entry: String,
    /// The nearest name that is known.
    pub hint: String,
}

/// Loot table → entry → misses: what a host keeps with each player.
pub type PityMap = BTreeMap<String, BTreeMap<String, u64>>;

/// A player's misses, as they are meant.
pub fn misses(given: BTreeMap<String, Wholes>) -> PityMap {
    given.into_iter().map(|(table, entries)| (table, by_name(entries))).collect()
}
