//! HTTP bodies. Request bodies are size-limited while streaming, then parsed as JSON with errors that name
//! the field and line. Also encodes the bodies of frequent responses.

use std::time::Duration;

use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use cairn_types::problem::Problem;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use serde::Serialize;

/// How long a body may take to arrive. The largest bundle takes seconds; a client that stops in the
/// middle would keep its place, and a shutdown, for ever.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(300);

/// Reads a body of at most `limit_bytes`. A body that announces more is refused unread.
///
/// # Errors
/// 413 with the limit, 408 when it does not arrive in time, 400 when the connection broke.
pub async fn read(headers: &HeaderMap, body: Body, limit_bytes: usize) -> Result<Bytes, Problem> {
    read_within(ARRIVAL_TIMEOUT, headers, body, limit_bytes).await
}

async fn read_within(
    timeout: Duration,
    headers: &HeaderMap,
    body: Body,
    limit_bytes: usize,
) -> Result<Bytes, Problem> {
    let limit = limit_bytes as u64;
    let announced = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
    if let Some(announced) = announced.filter(|announced: &u64| *announced > limit) {
        return Err(Problem::too_large("the body", Some(announced), limit));
    }
    let arrived = tokio::time::timeout(timeout, Limited::new(body, limit_bytes).collect()).await;
    let Ok(arrived) = arrived else {
        let problem =
            Problem::of(StatusCode::REQUEST_TIMEOUT, "slow-body", "request body timed out");
        let limit = timeout.as_secs();
        return Err(problem
            .detail(format!("the body was incomplete after the limit of {limit} s"))
            .hint("send the complete body without pausing"));
    };
    match arrived {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.downcast_ref::<LengthLimitError>().is_some() => {
            Err(Problem::too_large("the body", None, limit))
        }
        Err(error) => Err(Problem::bad(
            "broken-body",
            "incomplete request body",
            format!("the connection ended early: {error}"),
        )),
    }
}

/// JSON for an answer that games wait for.
pub fn answer(value: &impl Serialize) -> Response {
    // Most answers fit, and memory of this size is at hand.
    let mut text = Vec::with_capacity(1_000);
    // What is written has names for keys, and a vector takes everything.
    let _ = serde_json::to_writer(&mut text, value);
    let mut response = Response::new(Body::from(text));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_that_does_not_end_is_given_up() {
        let headers = HeaderMap::new();
        let endless =
            Body::from_stream(futures::stream::pending::<Result<Bytes, std::io::Error>>());
        let problem = read_within(Duration::ZERO, &headers, endless, 10).await.unwrap_err();
        assert_eq!((problem.status, problem.code.as_str()), (408, "slow-body"));
        // What is there is taken, however little time there is.
        let whole = read_within(Duration::ZERO, &headers, Body::from("{}"), 10).await.unwrap();
        assert_eq!(whole, "{}");
    }
}
