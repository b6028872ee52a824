//! `GET /openapi.json`: the OpenAPI description of every route, for client generators and for reference.

use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};

/// The OpenAPI 3.1 document. Tests validate every response against it.
pub const DOCUMENT: &str = include_str!("openapi.json");

pub async fn read() -> Response {
    let mut response = DOCUMENT.into_response();
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
