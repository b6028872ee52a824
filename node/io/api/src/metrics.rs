//! `GET /metrics`: the agent's metrics, in the Prometheus text format or, on request, in OpenMetrics.

use axum::extract::State;
use axum::http::HeaderMap;
use axum::http::header::{ACCEPT, CONTENT_TYPE, VARY};
use axum::response::IntoResponse;

use crate::Api;

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Returns all metrics. As with Prometheus' own client libraries, OpenMetrics needs an `Accept` header that
/// names it, because tools such as `promtool` read only the older format.
pub async fn read(State(api): State<Api>, headers: HeaderMap) -> impl IntoResponse {
    let mut accepted = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let metrics = api.agent.scrape().await;
    let (media, text) = match accepted.any(|value| value.contains("application/openmetrics-text")) {
        true => (OPENMETRICS, metrics.encode()),
        false => (PROMETHEUS, metrics.encode_prometheus()),
    };
    ([(CONTENT_TYPE, media), (VARY, "accept")], text)
}
