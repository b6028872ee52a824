//! `POST /v1/signals`: a game reports the health of the version that is live on this node.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_runtime::live::SignalSource;
use cairn_types::body::{BODY_BYTES_MAX, from_json};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use serde::Deserialize;

use crate::evaluate::ChannelQuery;
use crate::{Api, body};

/// Longer reasons are truncated.
const REASON_CHARS_MAX: usize = 160;
/// Maximum size of a game's name.
const GAME_BYTES_MAX: usize = 128;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Signal {
    /// False reports the version as unhealthy, which rolls back a staged rollout.
    ok: bool,
    /// Required if `ok` is false.
    #[serde(default)]
    reason: String,
    /// If set, the signal is rejected unless this version is live.
    version: Option<String>,
    /// Identifies the sender. Only a signal with the same name clears its failure.
    #[serde(default)]
    game: String,
}

/// Records a game's health signal, which lasts until the game reverses it or another version goes live.
///
/// # Errors
/// 400 for a failure signal without a reason, 409 if another version is live on this node.
pub async fn report(
    State(api): State<Api>,
    Query(query): Query<ChannelQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let bytes = body::read(&headers, body, BODY_BYTES_MAX).await?;
    let signal: Signal = from_json(&bytes)?;
    let reason = signal.reason.trim();
    if !signal.ok && reason.is_empty() {
        return Err(Problem::bad(
            "reason-missing",
            "a failure signal requires a reason",
            "the reason is missing or empty",
        )
        .hint("describe the failure, as in {\"ok\": false, \"reason\": \"players leave\"}")
        .field("reason"));
    }
    if signal.game.len() > GAME_BYTES_MAX {
        let detail = format!("{} bytes, limit {GAME_BYTES_MAX}", signal.game.len());
        let problem = Problem::bad("bad-value", "the game's name is too long", detail);
        return Err(problem
            .hint("use a short id, such as the match's or the pod's name")
            .field("game"));
    }
    let live = api.live(query.channel())?;
    if let Some(version) = signal.version.filter(|version| version != live.version()) {
        let title = "another version is live on this node";
        return Err(Problem::of(StatusCode::CONFLICT, "version-elsewhere", title)
            .detail(format!("the signal is for {version}, but {} is live", live.version()))
            .field("version"));
    }
    let reason = (!signal.ok).then(|| reason.chars().take(REASON_CHARS_MAX).collect());
    live.gate_metrics().signal(SignalSource::Client(signal.game), reason);
    Ok(Json(live.served()).into_response())
}
