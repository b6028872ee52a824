//! `/v1/receipts`: accepts a 0.11 CLI's signed record that it has reported a rollback as done.

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use cairn_control::records::receipt::BYTES_MAX;
use cairn_gossip::{Fault, Notice, Verify as _};
use cairn_types::problem::Problem;

use crate::{Api, body};

/// Timeout for the disk write.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Responds with 204 once the receipt is on this node's disk and is being gossiped.
///
/// # Errors
/// 400 for a malformed receipt, 403 for a wrong signature, 409 if it was not stored.
pub async fn store(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, Problem> {
    let notice =
        Notice { kind: Notice::RECEIPT, body: body::read(&headers, body, BYTES_MAX).await? };
    let refused = |status, code| Problem::of(status, code, "the receipt was not stored");
    api.agent.verifier().notice(&notice).map_err(|fault| {
        let problem = match fault {
            Fault::KeyNotAllowed { .. } | Fault::BadSignature { .. } => {
                refused(StatusCode::FORBIDDEN, "directive-refused")
            }
            _ => refused(StatusCode::BAD_REQUEST, "bad-directive"),
        };
        problem
            .detail(fault.to_string())
            .hint("only `cairn rollback` of release 0.11 sends receipts")
    })?;
    match tokio::time::timeout(TIMEOUT, api.agent.store_receipt(notice)).await {
        Ok(stored) => stored.map(|()| StatusCode::NO_CONTENT).map_err(Problem::stopped),
        Err(_) => Err(refused(StatusCode::CONFLICT, "conflict")
            .detail("a later receipt has replaced it, or the disk does not respond")),
    }
}
