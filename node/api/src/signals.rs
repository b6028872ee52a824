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

use crate::evaluate::Which;
use crate::{Api, body};

/// Most characters of a reason that count.
const REASON_CHARS_MAX: usize = 160;
/// The longest name of a game.
const GAME_BYTES_MAX: usize = 128;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Signal {
    /// False: the version is bad, and a release in steps goes back.
    ok: bool,
    /// Why; wanted when it is bad.
    #[serde(default)]
    reason: String,
    /// The version that it is about; refused when another one is live.
    version: Option<String>,
    /// Identifies the sender. Only a signal with the same name clears its failure.
    #[serde(default)]
    game: String,
}

/// Takes the signal of a game on this machine. It stays until the game says the opposite, or another
/// version is live.
///
/// # Errors
/// 400 for a bad signal without a reason, 409 when another version is live here.
pub async fn tell(
    State(api): State<Api>,
    Query(which): Query<Which>,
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
    let live = api.live(which.channel())?;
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
