//! `/ofrep/v1/evaluate/flags`: parameters and rules as feature flags, for standard OpenFeature providers
//! that use the OpenFeature Remote Evaluation Protocol (OFREP).
//!
//! A flag key is a parameter name, a rule name (whether the rule fires), or `RULE.outcomes` (all of its
//! outcomes). The context supplies the trigger's fields; its `cairn.…` attributes supply the other inputs.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_bundle::ir::On;
use cairn_bundle::targeting::{Query, player_id};
use cairn_merkle::Digest;
use cairn_runtime::live::json::fields;
use cairn_runtime::live::{
    EvalError, EvalRequest, Evaluated, Live, Location, Omitted, ParamInfo, wall_ms,
};
use cairn_sdk::report::Read;
use cairn_sdk::{Scope, fresh_seed};
use cairn_types::bits::{Player, Seed};
use cairn_types::body::{BODY_BYTES_MAX, from_json};
use cairn_types::evaluate::{Outcome, pity_map};
use cairn_types::number::{JsonInt, int_map};
use cairn_types::problem::Problem;
use cairn_types::query::Path;
use cairn_types::suggest;
use cairn_types::value::ParamValue;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::caller::Caller;
use crate::{Api, body, etag, targeting};

/// Key suffix that selects a rule's outcomes instead of whether it fires.
const OUTCOMES: &str = ".outcomes";

/// The body of both requests. Providers send their SDK's merged context, which may have unrelated attributes.
#[derive(Debug, Default, Deserialize)]
struct FlagRequest {
    #[serde(default)]
    context: BTreeMap<String, Box<RawValue>>,
}

#[derive(Debug, Serialize)]
struct Flag {
    key: String,
    value: FlagValue,
    reason: &'static str,
    variant: String,
    metadata: Metadata,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum FlagValue {
    Param(ParamValue),
    /// OFREP has no array type.
    List {
        items: ParamValue,
    },
    Fired(bool),
    Outcomes(Box<Outcome>),
}

#[derive(Clone, Debug, Serialize)]
struct Metadata {
    channel: String,
    version: String,
    generation: u64,
}

#[derive(Debug, Serialize)]
struct Flags {
    flags: Vec<Entry>,
}

/// One flag of a bulk response.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Entry {
    Flag(Flag),
    Failure(Failure),
}

/// An OFREP error response.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Failure {
    #[serde(skip_serializing_if = "String::is_empty")]
    key: String,
    error_code: &'static str,
    error_details: String,
    #[serde(skip)]
    status: StatusCode,
}

impl Failure {
    fn context(details: String) -> Failure {
        let (key, status) = (String::new(), StatusCode::BAD_REQUEST);
        Failure { key, error_code: "INVALID_CONTEXT", error_details: details, status }
    }

    fn from_eval(error: &EvalError) -> Failure {
        let hint = error.hint().map(|hint| format!("; {hint}")).unwrap_or_default();
        let failure = |hint: &str| Failure::context(format!("{error}{hint}"));
        match error.field().filter(|_| error.code() == "missing-input").as_deref() {
            None => failure(&hint),
            Some(".player") => {
                Failure { error_code: "TARGETING_KEY_MISSING", ..failure("; set `targetingKey`") }
            }
            Some(".pity") => failure("; set `cairn.pity`"),
            Some(_) => failure("; set it in `cairn.counters`"),
        }
    }

    fn from_problem(problem: &Problem) -> Failure {
        let hint = problem.hint.iter().map(|hint| format!("; {hint}"));
        let error_details = hint.fold(problem.to_string(), |all, hint| all + &hint);
        let (error_code, status) = match problem.status {
            403 => ("GENERAL", StatusCode::FORBIDDEN),
            503 => ("GENERAL", StatusCode::INTERNAL_SERVER_ERROR),
            _ => ("PARSE_ERROR", StatusCode::BAD_REQUEST),
        };
        Failure { key: String::new(), error_code, error_details, status }
    }

    fn respond(self, key: &str) -> Response {
        let status = self.status;
        (status, Json(Failure { key: key.to_owned(), ..self })).into_response()
    }
}

/// An OFREP evaluation context: the parsed `cairn.…` inputs, and the raw attributes.
struct FlagContext {
    request: EvalRequest,
    attributes: BTreeMap<String, Box<RawValue>>,
}

impl FlagContext {
    fn read(api: &Api, caller: &Caller, bytes: &[u8]) -> Result<(FlagContext, Arc<Live>), Failure> {
        let parsed = match bytes.trim_ascii() {
            [] => FlagRequest::default(),
            some => from_json(some).map_err(|problem| Failure::from_problem(&problem))?,
        };
        let attributes = parsed.context;
        let text = |name: &str| match attributes.get(name) {
            None => Ok(None),
            Some(raw) => serde_json::from_str::<Option<String>>(raw.get())
                .map_err(|_| Failure::context(format!("`{name}` is {}, not a string", raw.get()))),
        };
        let requested = text("cairn.channel")?;
        let live = api
            .channel(requested.as_deref())
            .map_err(|problem| problem.hint("set `cairn.channel` in the context"))
            .and_then(|channel| caller.check(channel).and_then(|()| api.live(Some(channel))))
            .map_err(|problem| Failure::from_problem(&problem))?;
        let key = text("targetingKey")?.filter(|key| !key.is_empty());
        let player = attribute(&attributes, "cairn.player")?.map(|Player(player)| player);
        let player = player.or(key.as_deref().map(player_id));
        let seed = attribute(&attributes, "cairn.seed")?.map(|Seed(seed)| seed);
        let pity = attribute(&attributes, "cairn.pity")?.map(pity_map);
        let now_ms: Option<JsonInt<u64>> = attribute(&attributes, "cairn.now_ms")?;
        let mut now_ms = now_ms.map(|JsonInt(now)| i64::try_from(now).unwrap_or(i64::MAX));
        if !live.image().targeting().is_empty() {
            now_ms =
                targeting::time(now_ms).map_err(|problem| Failure::context(problem.to_string()))?;
        }
        let request = EvalRequest {
            omitted: Omitted {
                seed: seed.is_none(),
                player: player.is_none(),
                pity: pity.is_none(),
                counters: true,
            },
            player: player.unwrap_or(0),
            // Seeding with the player varies random draws between players, but keeps each flag stable.
            seed: seed.or(player).unwrap_or_else(fresh_seed),
            loot_seed: (seed.is_none() && player.is_some()).then(fresh_seed),
            counters: attribute(&attributes, "cairn.counters")?.map(int_map).unwrap_or_default(),
            pity: pity.unwrap_or_default(),
            // One time for all flags of a response.
            now_ms: Some(now_ms.unwrap_or_else(wall_ms)),
            location: Location { zone: text("cairn.zone")?, shard: text("cairn.shard")? },
            ..EvalRequest::default()
        };
        Ok((FlagContext { request, attributes }, live))
    }

    fn query<'a>(&self, scope: &'a Scope) -> Query<'a> {
        let EvalRequest { player, now_ms, .. } = self.request;
        Query { scope, player, now_ms: now_ms.unwrap_or_else(wall_ms) }
    }

    /// Returns the attributes that are fields of the trigger.
    fn trigger_fields(&self, live: &Live, on: On) -> BTreeMap<String, Box<RawValue>> {
        let On::Trigger(trigger) = on else { return BTreeMap::new() };
        let lookup = |name: &str| Some((name.to_owned(), self.attributes.get(name)?.clone()));
        live.image().fields(trigger).filter_map(|field| lookup(field.name)).collect()
    }

    /// Builds the request for a trigger. Without `has_loot`, the flag is only whether a rule fires.
    fn request(&self, live: &Live, on: On, has_loot: bool) -> Result<EvalRequest, Failure> {
        let context = fields("context", &self.trigger_fields(live, on))
            .map_err(|(field, reason)| Failure::context(format!("{field}: {reason}")))?;
        let mut request = EvalRequest { context, ..self.request.clone() };
        request.omitted.pity &= has_loot;
        Ok(request)
    }
}

fn attribute<T: DeserializeOwned>(
    attributes: &BTreeMap<String, Box<RawValue>>,
    name: &str,
) -> Result<Option<T>, Failure> {
    let value = attributes.get(name).map(|raw| serde_json::from_str(raw.get())).transpose();
    value.map_err(|error| Failure::context(format!("`{name}`: {error}")))
}

/// Evaluates one flag.
pub async fn single(
    State(api): State<Api>,
    Path(key): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let result = async {
        let bytes = body::read(&headers, body, BODY_BYTES_MAX).await;
        let bytes = bytes.map_err(|problem| Failure::from_problem(&problem))?;
        let (ctx, live) = FlagContext::read(&api, &caller, &bytes)?;
        crate::note_request(&live, &headers);
        let scope = live.scope(&ctx.request.location);
        let scope = scope.map_err(|error| Failure::from_eval(&error))?;
        let flag = match live.param_for(&key, ctx.query(&scope)) {
            Some(param) => Ok(param_flag(param, metadata(&live))),
            None => rule_flag(&live, &key, &ctx),
        };
        // A missing key may have been a parameter or a rule, so both share one error rate.
        let is_missing = matches!(&flag, Err(failure) if failure.status == StatusCode::NOT_FOUND);
        let name = key.strip_suffix(OUTCOMES).unwrap_or(&key);
        live.count_read(Read::Param, name, (!is_missing).then_some(()));
        crate::note_read(&live, &headers, Read::Param, &key);
        flag
    };
    match result.await {
        Ok(flag) => Json(flag).into_response(),
        Err(failure) => failure.respond(&key),
    }
}

/// Evaluates every parameter, and every rule whose trigger fields are all in the context. The `ETag` hashes
/// the response, which also depends on the time and the context.
pub async fn bulk(
    State(api): State<Api>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let result = async {
        let bytes = body::read(&headers, body, BODY_BYTES_MAX).await;
        let bytes = bytes.map_err(|problem| Failure::from_problem(&problem))?;
        let (ctx, live) = FlagContext::read(&api, &caller, &bytes)?;
        crate::note_request(&live, &headers);
        let scope = live.scope(&ctx.request.location);
        let scope = scope.map_err(|error| Failure::from_eval(&error))?;
        Ok::<_, Failure>(flags(&live, &scope, &ctx))
    };
    let flags = match result.await {
        Ok(flags) => serde_json::to_vec(&Flags { flags }).unwrap_or_default(),
        Err(failure) => return (failure.status, Json(failure)).into_response(),
    };
    let tag = Digest::derive("cairn 2026 ofrep etag v1", &[&flags]).to_string();
    let response = match etag::matches(&headers, &tag) {
        true => StatusCode::NOT_MODIFIED.into_response(),
        false => ([("content-type", "application/json")], flags).into_response(),
    };
    etag::with_tag(response, &tag)
}

fn metadata(live: &Live) -> Metadata {
    let (channel, version) = (live.channel().to_owned(), live.version().to_owned());
    Metadata { channel, version, generation: live.generation() }
}

fn param_flag(param: ParamInfo, metadata: Metadata) -> Flag {
    // `STATIC` lets a client keep the value for every context.
    let reason = match param.overrides.is_empty() && param.targeted.is_empty() {
        true => "STATIC",
        false if param.is_split => "SPLIT",
        false => "TARGETING_MATCH",
    };
    let value = match param.value {
        one @ ParamValue::One(_) => FlagValue::Param(one),
        items @ ParamValue::List(_) => FlagValue::List { items },
    };
    Flag { key: param.name, value, reason, variant: param.variant, metadata }
}

fn rule_flag(live: &Live, key: &str, ctx: &FlagContext) -> Result<Flag, Failure> {
    let name = key.strip_suffix(OUTCOMES).unwrap_or(key);
    let rules = live.fragments().iter().flat_map(|meta| meta.rules.iter().map(move |r| (meta, r)));
    let Some((fragment, _)) = rules.clone().find(|(_, rule)| rule.name == name) else {
        let params = live.param_names().into_iter();
        let known: Vec<_> = params.chain(rules.map(|(_, rule)| rule.name.as_str())).collect();
        let hint = suggest::hint(name, known);
        let error_details = format!("no parameter or rule is named `{name}`; {hint}");
        let (key, status) = (String::new(), StatusCode::NOT_FOUND);
        return Err(Failure { key, error_code: "FLAG_NOT_FOUND", error_details, status });
    };
    // A disabled rule has a result even if the context is invalid.
    let is_disabled =
        [fragment.name.as_str(), name].into_iter().any(|name| live.kills().contains(name));
    let evaluated = match is_disabled {
        true => Evaluated {
            seed: None,
            fired: Vec::new(),
            disabled: vec![name],
            outcomes: Vec::new(),
            pity: ctx.request.pity.clone(),
            unknown_pity: Vec::new(),
        },
        false => {
            let request = ctx.request(live, fragment.on, name != key)?;
            let request = EvalRequest { rule: Some(name.to_owned()), ..request };
            let result = live.evaluate(&[request]).into_iter().next();
            let result = result
                .ok_or_else(|| Failure::context("the evaluation returned no result".to_owned()))?;
            result.map_err(|error| Failure::from_eval(&error))?
        }
    };
    let (reason, variant) = reason(is_disabled, !evaluated.fired.is_empty());
    let value = match name == key {
        true => FlagValue::Fired(!evaluated.fired.is_empty()),
        false => FlagValue::Outcomes(Box::new(Outcome::from(evaluated))),
    };
    Ok(Flag { key: key.to_owned(), value, reason, variant, metadata: metadata(live) })
}

fn reason(is_disabled: bool, fires: bool) -> (&'static str, String) {
    match (is_disabled, fires) {
        // On `DISABLED` the Go and Ruby providers return the caller's default, which may be true. The Python
        // provider rejects custom reasons.
        (true, _) => ("STATIC", "off".to_owned()),
        (false, true) => ("TARGETING_MATCH", "fires".to_owned()),
        (false, false) => ("TARGETING_MATCH", "rests".to_owned()),
    }
}

fn flags(live: &Live, scope: &Scope, ctx: &FlagContext) -> Vec<Entry> {
    let metadata = metadata(live);
    let mut flags: Vec<Entry> = live
        .params_for(ctx.query(scope))
        .into_iter()
        .map(|param| Entry::Flag(param_flag(param, metadata.clone())))
        .collect();
    let image = live.image();
    for trigger in 0..u16::try_from(image.trigger_count()).unwrap_or(u16::MAX) {
        let on = On::Trigger(trigger);
        let Some(info) = image.trigger(trigger) else { continue };
        let matching = live.fragments().iter().filter(|meta| meta.on == on);
        let rules: Vec<&str> =
            matching.flat_map(|meta| &meta.rules).map(|rule| rule.name.as_str()).collect();
        if rules.is_empty() || ctx.trigger_fields(live, on).len() < info.field_count {
            continue;
        }
        // An attribute with a field's name may be unrelated, or meant for another trigger.
        let Ok(request) = ctx.request(live, on, false) else { continue };
        let request = EvalRequest { trigger: Some(info.name.to_owned()), ..request };
        let Some(Ok((evaluated, errors))) = live.evaluate_partial(request) else { continue };
        for name in rules {
            if image.param_index(name).is_some() || live.content().param(name).is_some() {
                continue;
            }
            if let Some(error) = errors.get(name) {
                flags.push(Entry::Failure(Failure {
                    key: name.to_owned(),
                    ..Failure::from_eval(error)
                }));
                continue;
            }
            let has = |names: &[&str]| names.contains(&name);
            let fires = has(&evaluated.fired);
            let (reason, variant) = reason(has(&evaluated.disabled), fires);
            let (key, value) = (name.to_owned(), FlagValue::Fired(fires));
            flags.push(Entry::Flag(Flag {
                key,
                value,
                reason,
                variant,
                metadata: metadata.clone(),
            }));
        }
    }
    flags
}
