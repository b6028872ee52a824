//! Conversions between evaluations and the JSON bodies of the API.
//!
//! The server and the commands that evaluate locally (`--rules`) both use these, so they accept and
//! print the same JSON.

use std::borrow::Cow;
use std::collections::BTreeMap;

use cairn_bundle::ir::Audience;
use cairn_sdk::fresh_seed;
use cairn_types::evaluate::{
    self, Dropped, Emitted, FieldName, Fields, Outcome, UnknownCounter, pity_map,
};
use cairn_types::number;
use cairn_types::problem::Problem;
use cairn_types::roll::{self, ExcludedEntry, RollResult};
use cairn_types::served::Served;
use cairn_types::value::JsonValue;
use serde_json::value::RawValue;

use super::input_value::{borrow_input, parse_input};
use super::{
    EvalError, EvalRequest, Evaluated, Exclusion, InputValue, Live, Location, Omitted, RollOutput,
    RollRequest, UnknownPity,
};

/// A field of a request whose value is invalid, and the reason.
pub type BadValue = (String, String);

impl Live {
    /// Returns the version metadata for responses.
    pub fn served(&self) -> Served {
        Served {
            channel: self.channel().to_owned(),
            ruleset: self.ruleset().to_owned(),
            version: self.version().to_owned(),
            generation: self.generation(),
            digest: self.digest(),
            staleness_ms: self.staleness_ms(),
        }
    }
}

impl TryFrom<evaluate::Request> for EvalRequest {
    type Error = BadValue;

    fn try_from(body: evaluate::Request) -> Result<EvalRequest, BadValue> {
        Ok(request(fields("context", &body.context)?, body))
    }
}

/// Converts one request of a batch. Its context borrows from the body.
pub fn borrow_request(
    mut body: evaluate::Request<Fields<'_>>,
) -> Result<EvalRequest<Cow<'_, str>>, BadValue> {
    let mut context = Vec::with_capacity(body.context.len());
    for (FieldName(name), raw) in std::mem::take(&mut body.context) {
        let value = borrow_input(raw).map_err(|reason| (format!("context.{name}"), reason))?;
        context.push((name, value));
    }
    Ok(request(context.into_iter().collect(), body))
}

fn request<S, C>(
    context: BTreeMap<S, InputValue<S>>,
    body: evaluate::Request<C>,
) -> EvalRequest<S> {
    EvalRequest {
        trigger: body.trigger,
        rule: body.rule,
        context,
        seed: body.seed.map_or_else(fresh_seed, |seed| seed.0),
        loot_seed: None,
        player: body.player.map_or(0, |player| player.0),
        omitted: Omitted {
            seed: body.seed.is_none(),
            player: body.player.is_none(),
            pity: body.pity.is_none(),
            counters: true,
        },
        location: Location { zone: body.zone, shard: body.shard },
        now_ms: body.now_ms.map(|now_ms| now_ms.0),
        counters: number::int_map(body.counters),
        active: body.active,
        pity: body.pity.map(pity_map).unwrap_or_default(),
    }
}

impl From<Evaluated<'_>> for Outcome {
    fn from(evaluated: Evaluated<'_>) -> Outcome {
        evaluated.into_body()
    }
}

impl<'a> Evaluated<'a> {
    /// The outcome in a response, with payloads of type `P` and names of type `S`.
    pub fn into_body<P: FromIterator<(S, JsonValue)>, S: From<&'a str>>(self) -> Outcome<P, S> {
        let outcomes = self.outcomes.into_iter().map(|outcome| Emitted {
            rule: outcome.rule.into(),
            name: outcome.name.into(),
            audience: match outcome.audience {
                Audience::Caller => "caller".into(),
                Audience::Cluster => "cluster".into(),
            },
            loot: outcome
                .loot
                .into_iter()
                .map(|drop| Dropped { item: drop.item, count: drop.count })
                .collect(),
            payload: outcome
                .payload
                .into_iter()
                .map(|(name, value)| (name.into(), JsonValue(value)))
                .collect(),
        });
        let unknown_pity = self.unknown_pity.into_iter().map(UnknownCounter::from).collect();
        let [fired, off] =
            [self.fired, self.disabled].map(|names| names.into_iter().map(S::from).collect());
        let (pity, seed) = (self.pity, self.seed);
        Outcome { fired, off, outcomes: outcomes.collect(), pity, unknown_pity, seed }
    }
}

/// Parses the fields of a context. On failure, returns the field's path and the reason.
pub fn fields(
    prefix: &str,
    raw: &BTreeMap<String, Box<RawValue>>,
) -> Result<BTreeMap<String, InputValue>, BadValue> {
    raw.iter()
        .map(|(name, raw)| match parse_input(raw) {
            Ok(value) => Ok((name.clone(), value)),
            Err(reason) => Err((format!("{prefix}.{name}"), reason)),
        })
        .collect()
}

/// Converts an evaluation error to a problem whose field is relative to the request.
pub fn eval_problem(error: &EvalError) -> Problem {
    let mut problem =
        Problem::bad(error.code(), "the request does not match the rule set", error.to_string());
    problem.hint = error.hint();
    problem.location.field = error.field();
    problem
}

impl From<Exclusion> for ExcludedEntry {
    fn from(excluded: Exclusion) -> ExcludedEntry {
        ExcludedEntry { table: excluded.table, entry: excluded.entry, judged: excluded.evaluated }
    }
}

impl From<RollOutput> for RollResult {
    fn from(result: RollOutput) -> RollResult {
        let loot = result.loot.into_iter();
        RollResult {
            loot: loot.map(|drop| Dropped { item: drop.item, count: drop.count }).collect(),
            pity: result.pity,
            unknown_pity: result.unknown_pity.into_iter().map(UnknownCounter::from).collect(),
            left_out: result.excluded.into_iter().map(ExcludedEntry::from).collect(),
            off: result.disabled,
        }
    }
}

impl TryFrom<roll::Request> for RollRequest {
    type Error = BadValue;

    fn try_from(body: roll::Request) -> Result<RollRequest, BadValue> {
        let inputs = EvalRequest::try_from(evaluate::Request {
            trigger: body.trigger,
            rule: None,
            context: body.context,
            seed: body.seed,
            player: body.player,
            zone: body.zone,
            shard: body.shard,
            now_ms: body.now_ms,
            counters: body.counters,
            active: body.active,
            pity: body.pity,
        })?;
        Ok(RollRequest { table: body.table, count: body.count.0, inputs })
    }
}

impl From<UnknownPity> for UnknownCounter {
    fn from(UnknownPity { table, entry, hint }: UnknownPity) -> UnknownCounter {
        UnknownCounter { table, entry, hint }
    }
}
