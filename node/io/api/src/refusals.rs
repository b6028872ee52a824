//! `POST /v1/refusals`: a bridge reports an object whose version does not go live, or its own fault.

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use cairn_types::body::{BODY_BYTES_MAX, from_json};
use cairn_types::health::Refusal;
use cairn_types::problem::Problem;

use crate::caller::Caller;
use crate::{Api, body};

/// Lists the refusal among the findings for 30 s, or ends it.
///
/// # Errors
/// 400 for a malformed body, 403 for a channel outside the caller's scope.
pub(crate) async fn report(
    State(api): State<Api>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, Problem> {
    let refusal: Refusal = from_json(&body::read(&headers, body, BODY_BYTES_MAX).await?)?;
    let is_about_bridge = refusal.channel == "*" && refusal.bridge_namespace().is_some();
    if !is_about_bridge {
        caller.check(&refusal.channel)?;
    }
    api.agent.report_refusal(refusal).await.map_err(Problem::stopped)?;
    Ok(StatusCode::NO_CONTENT)
}
