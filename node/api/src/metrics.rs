//! `GET /metrics`: the agent's metrics in the OpenMetrics text format, for Prometheus.

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;

use crate::Api;

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// All figures.
pub async fn read(State(api): State<Api>) -> impl IntoResponse {
    ([(CONTENT_TYPE, OPENMETRICS)], api.agent.metrics().encode())
}
