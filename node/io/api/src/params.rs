//! `/v1/params`: the parameters of the live version.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::response::Response;
use cairn_bundle::targeting::Query as Target;
use cairn_runtime::live::json::eval_problem;
use cairn_runtime::live::{Live, Location, ParamInfo};
use cairn_sdk::report;
use cairn_sdk::socket::Assignment;
use cairn_types::problem::Problem;
use cairn_types::query::{Path, Query};
use cairn_types::served::Served;
use cairn_types::suggest;
use cairn_types::value::{JsonType, ParamValue, Targeted};
use serde::{Deserialize, Serialize};

use crate::etag::{self, Read};
use crate::served::Scope;
use crate::targeting::{self, Validity};
use crate::{Api, body, wait};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ParamsQuery {
    channel: Option<String>,
    wait: Option<String>,
    zone: Option<String>,
    shard: Option<String>,
    player: Option<String>,
    now_ms: Option<i64>,
}

#[derive(Debug, Serialize)]
struct Param {
    #[serde(flatten)]
    ty: JsonType,
    value: ParamValue,
    /// Source of the value: `default`, `zone`, `shard` or `zone and shard`.
    origin: &'static str,
    /// Present if the request has a player or the version has targeting.
    #[serde(skip_serializing_if = "Option::is_none")]
    variant: Option<String>,
    default: ParamValue,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    overrides: Vec<Override>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    targeted: Vec<Targeted>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unit: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    doc: String,
}

#[derive(Debug, Serialize)]
struct Override {
    #[serde(flatten)]
    scope: Scope,
    value: ParamValue,
}

#[derive(Debug, Serialize)]
struct List<'a> {
    #[serde(flatten)]
    served: Served,
    #[serde(flatten)]
    scope: Scope,
    #[serde(flatten)]
    assignment: Assignment<'a>,
    params: BTreeMap<String, Param>,
}

#[derive(Debug, Serialize)]
struct ParamResponse<'a> {
    #[serde(flatten)]
    served: Served,
    #[serde(flatten)]
    scope: Scope,
    #[serde(flatten)]
    assignment: Assignment<'a>,
    name: String,
    #[serde(flatten)]
    param: Param,
}

impl Param {
    fn of(info: ParamInfo, live: &Live, player: u64) -> Param {
        let has_variant = player != 0 || !live.image().targeting().is_empty();
        Param {
            ty: info.ty,
            value: info.value,
            origin: info.origin.word(),
            variant: has_variant.then_some(info.variant),
            targeted: info.targeted,
            default: info.default,
            overrides: info
                .overrides
                .into_iter()
                .map(|(scope, value)| Override { scope: Scope::of(&scope), value })
                .collect(),
            unit: info.unit,
            doc: info.doc,
        }
    }
}

/// Lists all parameters. Supports conditional requests and long polling like `/v1/ruleset`.
///
/// # Errors
/// See [`Api::live`].
pub async fn list(
    State(api): State<Api>,
    Query(query): Query<ParamsQuery>,
    request: Request,
) -> Result<Response, Problem> {
    let render = |live: &Live, target: Target<'_>| {
        let params = live.params_for(target).into_iter();
        let params =
            params.map(|info| (info.name.clone(), Param::of(info, live, target.player))).collect();
        let (served, scope) = (live.served(), Scope::of(target.scope));
        Ok(body::json_text(&List {
            served,
            scope,
            assignment: Assignment::of(live.served_version(), target),
            params,
        }))
    };
    respond(&api, query, request.into_parts().0, None, render).await
}

/// Returns one parameter.
///
/// # Errors
/// 404 with the nearest name.
pub async fn read(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(query): Query<ParamsQuery>,
    request: Request,
) -> Result<Response, Problem> {
    api.note_read(query.channel.as_deref(), request.headers(), report::Read::Param, &name);
    let render = |live: &Live, target: Target<'_>| {
        let Some(info) = live.count_read(report::Read::Param, &name, live.param_for(&name, target))
        else {
            return Err(Problem::not_found(
                "unknown-param",
                "unknown parameter",
                format!("`{name}` in {} {}", live.ruleset(), live.version()),
            )
            .hint(suggest::hint(&name, live.param_names())));
        };
        let (served, scope) = (live.served(), Scope::of(target.scope));
        let (name, assignment) = (info.name.clone(), Assignment::of(live.served_version(), target));
        let param = Param::of(info, live, target.player);
        Ok(body::json_text(&ParamResponse { served, scope, assignment, name, param }))
    };
    respond(&api, query, request.into_parts().0, Some(report::Read::Param), render).await
}

async fn respond(
    api: &Api,
    query: ParamsQuery,
    request: Parts,
    counted: Option<report::Read>,
    render: impl Fn(&Live, Target<'_>) -> Result<Response<String>, Problem>,
) -> Result<Response, Problem> {
    let max_wait = wait::parse(query.wait.as_deref())?;
    let channel = query.channel.as_deref();
    let location = Location { zone: query.zone, shard: query.shard };
    let scope = |live: &Live| match live.scope(&location) {
        Ok(scope) => Ok(scope.into_owned()),
        Err(error) => {
            let mut problem = eval_problem(&error);
            // A query parameter is not nested in a request, so strip the leading dot.
            problem.location.field = error.field().map(|field| field.replacen('.', "", 1));
            Err(problem)
        }
    };
    // The tag includes the scope, so that caches and clients never confuse two zones.
    let tag = |live: &Live| scope(live).map(|scope| (live.etag_at(&scope), scope));
    let player = targeting::player(query.player.as_deref().unwrap_or_default())?;
    let time = targeting::time(query.now_ms)?;
    api.note_request(channel, &request.headers);
    let (read, now_ms) =
        etag::poll_values(api, channel, &request.headers, max_wait, (player, time), tag).await?;
    Ok(match read {
        Read::Changed(live, tag) => {
            let scope = &scope(&live)?;
            let response = etag::with_tag(render(&live, Target { scope, player, now_ms })?, &tag);
            // URLs with a player or a time rarely repeat, and would evict the others.
            if player == 0 && time.is_none() {
                let validity = Validity::of(&live, scope, now_ms);
                api.cache.store(&request.uri, &live, validity, counted, &response);
            }
            response.map(Body::from)
        }
        Read::Unchanged(tag) => etag::not_modified(&tag),
    })
}
