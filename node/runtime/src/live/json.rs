//! Conversions between evaluations and the JSON bodies of the API.
//!
//! The server and the commands that evaluate locally (`--rules`) both use these, so they accept and
//! print the same JSON.

use std::borrow::Cow;
use std::collections::BTreeMap;

use cairn_bundle::ir::Audience;
use cairn_types::evaluate::{
    self, Dropped, Emitted, FieldName, Fields, Outcome, UnknownCounter, pity_map,
};
use cairn_types::number;
use cairn_types::problem::Problem;
use cairn_types::roll::{self, ExcludedEntry, RollResult};
use cairn_types::served::Served;
use cairn_types::value::JsonValue;
use serde_json::value::RawValue;

use super::given::{borrow_given, given};
use super::{
    EvalError, EvalRequest, Evaluated, Given, LeftOut, Live, Place, RollRequest, Spoils,
    UnknownPity,
};

/// A field of a request whose value is invalid, and the reason.
pub type BadValue = (String, String);

impl Live {
    /// The version and channel that responses name.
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

/// A request of a batch, whose context still borrows from the body.
///
/// # Errors
/// As [`fields`].
pub fn borrowed(
    mut body: evaluate::Request<Fields<'_>>,
) -> Result<EvalRequest<Cow<'_, str>>, BadValue> {
    let mut context = Vec::with_capacity(body.context.len());
    for (FieldName(name), raw) in std::mem::take(&mut body.context) {
        let value = borrow_given(raw).map_err(|reason| (format!("context.{name}"), reason))?;
        context.push((name, value));
    }
    Ok(request(context.into_iter().collect(), body))
}

fn request<S, C>(context: BTreeMap<S, Given<S>>, body: evaluate::Request<C>) -> EvalRequest<S> {
    EvalRequest {
        trigger: body.trigger,
        rule: body.rule,
        context,
        seed: body.seed.0,
        player: body.player.0,
        place: Place { zone: body.zone, shard: body.shard },
        now_ms: body.now_ms.map(|now_ms| now_ms.0),
        counters: number::int_map(body.counters),
        active: body.active,
        pity: pity_map(body.pity),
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
            [self.fired, self.off].map(|names| names.into_iter().map(S::from).collect());
        let pity = self.pity;
        Outcome { fired, off, outcomes: outcomes.collect(), pity, unknown_pity }
    }
}

/// Fields of a context without JSON.
///
/// # Errors
/// The field, and what is wrong with it.
pub fn fields(
    of: &str,
    raw: &BTreeMap<String, Box<RawValue>>,
) -> Result<BTreeMap<String, Given>, BadValue> {
    raw.iter()
        .map(|(name, raw)| match given(raw) {
            Ok(value) => Ok((name.clone(), value)),
            Err(reason) => Err((format!("{of}.{name}"), reason)),
        })
        .collect()
}

/// An evaluation's error as a problem; its field is relative to the request.
pub fn refused(error: &EvalError) -> Problem {
    let mut problem =
        Problem::bad(error.code(), "the request does not match the rule set", error.to_string());
    problem.hint = error.hint();
    problem.location.field = error.field();
    problem
}

impl From<LeftOut> for ExcludedEntry {
    fn from(out: LeftOut) -> ExcludedEntry {
        ExcludedEntry { table: out.table, entry: out.entry, judged: out.judged }
    }
}

impl From<Spoils> for RollResult {
    fn from(spoils: Spoils) -> RollResult {
        let loot = spoils.loot.into_iter();
        RollResult {
            loot: loot.map(|drop| Dropped { item: drop.item, count: drop.count }).collect(),
            pity: spoils.pity,
            unknown_pity: spoils.unknown_pity.into_iter().map(UnknownCounter::from).collect(),
            left_out: spoils.left_out.into_iter().map(ExcludedEntry::from).collect(),
            off: spoils.off,
        }
    }
}

impl TryFrom<roll::Request> for RollRequest {
    type Error = BadValue;

    fn try_from(body: roll::Request) -> Result<RollRequest, BadValue> {
        Ok(RollRequest {
            table: body.table,
            seed: body.seed.0,
            count: body.count.0,
            trigger: body.trigger,
            context: fields("context", &body.context)?,
            player: body.player.0,
            now_ms: body.now_ms.map(|now_ms| now_ms.0),
            counters: number::int_map(body.counters),
            active: body.active,
            pity: pity_map(body.pity),
            place: Place { zone: body.zone, shard: body.shard },
        })
    }
}

impl From<UnknownPity> for UnknownCounter {
    fn from(UnknownPity { table, entry, hint }: UnknownPity) -> UnknownCounter {
        UnknownCounter { table, entry, hint }
    }
}
