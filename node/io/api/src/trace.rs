//! Continues the caller's trace: a request with a W3C `traceparent` header gets a server span.
//!
//! Other requests get none, so that evaluations, probes and scrapes do not flood the collector.

use axum::extract::{MatchedPath, Request};
use axum::middleware::Next;
use axum::response::Response;
use cairn_agent::telemetry::set_remote_parent;
use tracing::Instrument as _;
use tracing::field::Empty;

pub(crate) async fn continue_trace(request: Request, next: Next) -> Response {
    let parent = request.headers().get("traceparent").and_then(|value| value.to_str().ok());
    let route = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
    let Some((parent, route)) = parent.zip(route) else { return next.run(request).await };
    let method = request.method().as_str();
    // The fields follow OpenTelemetry's conventions for HTTP. At DEBUG, the span stays out of the log.
    let span = tracing::debug_span!(
        "request",
        otel.name = format!("{method} {route}"),
        otel.kind = "server",
        otel.status_code = Empty,
        http.request.method = method,
        http.route = route,
        http.response.status_code = Empty,
    );
    set_remote_parent(&span, Some(parent));
    let response = next.run(request).instrument(span.clone()).await;
    span.record("http.response.status_code", i64::from(response.status().as_u16()));
    if response.status().is_server_error() {
        span.record("otel.status_code", "error");
    }
    response
}
