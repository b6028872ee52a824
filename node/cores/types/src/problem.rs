//! RFC 9457 problem documents: every error of the API.

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderValue, Response, StatusCode};
use axum::response::IntoResponse;
use serde::{Deserialize, Serialize};

/// One error, as `application/problem+json`. Its `type` is `urn:cairn:problem:` and the code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{title}: {detail}")]
pub struct Problem {
    /// A human-readable summary of the kind of error.
    pub title: String,
    pub status: u16,
    /// A description of this occurrence, with the values.
    pub detail: String,
    /// A stable, machine-readable code.
    pub code: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// Whether a second operator could make the refused change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_approval: bool,
    /// Set only if a change failed before anything was written, for a cause that another controller may not have.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_written: bool,
    /// The error's location in the request. Boxed to keep `Result`s small.
    #[serde(flatten)]
    pub location: Box<Location>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    /// The path in the body or query, such as `requests[3].context.level`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// Line of the body, from 1, when it is not JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<usize>,
    /// Column in that line, from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<usize>,
}

/// The wire form of a [`Problem`].
#[derive(Serialize)]
struct Document<'a> {
    #[serde(rename = "type")]
    kind: String,
    #[serde(flatten)]
    problem: &'a Problem,
}

impl Problem {
    pub fn of(status: StatusCode, code: &str, title: &str) -> Problem {
        Problem {
            title: title.to_owned(),
            status: status.as_u16(),
            detail: String::new(),
            code: code.to_owned(),
            hint: None,
            needs_approval: false,
            not_written: false,
            location: Box::default(),
        }
    }

    /// Creates a 400 for an invalid request.
    pub fn bad(code: &str, title: &str, detail: impl Into<String>) -> Problem {
        Problem::of(StatusCode::BAD_REQUEST, code, title).detail(detail)
    }

    pub fn not_found(code: &str, title: &str, detail: impl Into<String>) -> Problem {
        Problem::of(StatusCode::NOT_FOUND, code, title).detail(detail)
    }

    /// Creates a 413 for an exceeded size limit.
    pub fn too_large(subject: &str, actual_bytes: Option<u64>, limit_bytes: u64) -> Problem {
        let detail = match actual_bytes {
            Some(actual) => format!("{subject} is {actual} bytes, limit {limit_bytes}"),
            None => format!("{subject} is more than {limit_bytes} bytes"),
        };
        Problem::of(StatusCode::PAYLOAD_TOO_LARGE, "too-large", "the request is too large")
            .detail(detail)
            .hint("send less data per request")
    }

    /// Creates a 503 for an agent that is shutting down or has stopped itself.
    pub fn stopped(reason: impl std::fmt::Display) -> Problem {
        Problem::of(StatusCode::SERVICE_UNAVAILABLE, "stopped", "the agent is stopping")
            .detail(reason.to_string())
            .hint("retry after it restarts, or use another agent")
    }

    #[must_use]
    pub fn detail(mut self, detail: impl Into<String>) -> Problem {
        self.detail = detail.into();
        self
    }

    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Problem {
        self.hint = Some(hint.into());
        self
    }

    /// Sets the path of the offending field.
    #[must_use]
    pub fn field(mut self, field: impl Into<String>) -> Problem {
        self.location.field = Some(field.into());
        self
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response<Body> {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let kind = format!("urn:cairn:problem:{}", self.code);
        let document = Document { kind, problem: &self };
        let text = serde_json::to_string(&document).unwrap_or_default();
        let mut response = Response::new(Body::from(text));
        *response.status_mut() = status;
        response
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        if status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}
