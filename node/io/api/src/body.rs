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

/// Timeout for reading a body. The largest bundle takes seconds; without a timeout, a stalled client would
/// hold its connection slot and block shutdown forever.
const READ_TIMEOUT: Duration = Duration::from_secs(300);
/// Timeout for draining the body of a refused request.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Drains the body of a refused request. A client that is still sending would otherwise see a connection reset
/// instead of the error.
pub(crate) async fn discard(mut body: Body) {
    let drain = async { while let Some(Ok(_)) = body.frame().await {} };
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, drain).await;
}

/// Reads a body of at most `limit_bytes`. A larger `Content-Length` is rejected without reading.
///
/// # Errors
/// 413 if the body exceeds the limit, 408 on timeout, 400 if the connection breaks.
pub async fn read(headers: &HeaderMap, body: Body, limit_bytes: usize) -> Result<Bytes, Problem> {
    read_within(READ_TIMEOUT, headers, body, limit_bytes).await
}

async fn read_within(
    timeout: Duration,
    headers: &HeaderMap,
    body: Body,
    limit_bytes: usize,
) -> Result<Bytes, Problem> {
    let limit = limit_bytes as u64;
    let declared = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
    if let Some(declared) = declared.filter(|declared: &u64| *declared > limit) {
        return Err(Problem::too_large("the body", Some(declared), limit));
    }
    let result = tokio::time::timeout(timeout, Limited::new(body, limit_bytes).collect()).await;
    let Ok(result) = result else {
        let problem =
            Problem::of(StatusCode::REQUEST_TIMEOUT, "slow-body", "request body timed out");
        let limit = timeout.as_secs();
        return Err(problem
            .detail(format!("the body was incomplete after the limit of {limit} s"))
            .hint("send the complete body without pausing"));
    };
    match result {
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

/// Encodes a JSON response on a latency-sensitive route.
pub fn json_response(value: &impl Serialize) -> Response {
    json_text(value).map(Body::from)
}

/// [`json_response`] with a readable body.
pub(crate) fn json_text(value: &impl Serialize) -> Response<String> {
    // Large enough for most responses, and small enough to allocate cheaply.
    let mut text = Vec::with_capacity(1_000);
    // This cannot fail: all map keys are strings, and the writer is a `Vec`.
    let _ = serde_json::to_writer(&mut text, value);
    let mut response = Response::new(String::from_utf8(text).unwrap_or_default());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn endless_body_times_out() {
        let headers = HeaderMap::new();
        let endless =
            Body::from_stream(futures::stream::pending::<Result<Bytes, std::io::Error>>());
        let problem = read_within(Duration::ZERO, &headers, endless, 10).await.unwrap_err();
        assert_eq!((problem.status, problem.code.as_str()), (408, "slow-body"));
        // A body that is already buffered is read even with a zero timeout.
        let complete = read_within(Duration::ZERO, &headers, Body::from("{}"), 10).await.unwrap();
        assert_eq!(complete, "{}");
    }
}
