//! `POST /v1/roll`: roll a loot table.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use cairn_runtime::live::json::eval_problem;
use cairn_runtime::live::{Caller, RollRequest};
use cairn_types::body::{BODY_BYTES_MAX, from_json};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use cairn_types::roll::{Request, RollResponse};

use crate::evaluate::ChannelQuery;
use crate::{Api, body};

/// Rolls a loot table. The same seed on the same version gives the same loot on every node.
///
/// # Errors
/// 400 with the invalid field, and a suggestion for an unknown table.
pub async fn roll(
    State(api): State<Api>,
    Query(query): Query<ChannelQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let bytes = body::read(&headers, body, BODY_BYTES_MAX).await?;
    let request: Request = from_json(&bytes)?;
    let live = api.live(query.channel())?;
    crate::note_request(&live, &headers);
    let mut request = RollRequest::try_from(request).map_err(|(field, reason)| {
        Problem::bad("bad-value", "invalid value", reason).field(field)
    })?;
    let caller = crate::caller(&headers);
    if caller == Caller::Unguarded {
        request.inputs.omitted.supply_state();
    }
    let result = live.roll(caller, &request).map_err(|error| eval_problem(&error))?.into();
    let (table, seed) = (request.table, request.inputs.seed);
    Ok(Json(RollResponse { served: live.served(), table, seed, result }).into_response())
}
