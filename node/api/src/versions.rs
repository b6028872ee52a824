//! `GET /v1/versions`: the published versions.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::NoCoordinator;
use cairn_coordinator::CoordinatorError;
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use cairn_types::versions::{Version, Versions};
use serde::Deserialize;

use crate::{Api, stored};

/// Query of the list.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Which {
    ruleset: Option<String>,
    channel: Option<String>,
    /// Include the content digests.
    #[serde(default)]
    content: bool,
}

/// The versions of the rule set of the only channel, of `?channel=` or of `?ruleset=`.
///
/// # Errors
/// 503 `coordinator-unreachable`: which versions exist is the coordinator's to say.
pub async fn list(State(api): State<Api>, Query(which): Query<Which>) -> Result<Response, Problem> {
    let ruleset = match &which.ruleset {
        Some(ruleset) => ruleset.clone(),
        None => {
            let channel = api.operated_or_only(which.channel.as_deref()).await?;
            channel.split('/').next().unwrap_or(&channel).to_owned()
        }
    };
    let source = api.agent.coordinator().await.map_err(|error| no_coordinator(&error))?;
    let records = api.agent.versions(source, &ruleset).await;
    let mut versions: Vec<Version> = records
        .map_err(|error| coordinator(&error))?
        .into_iter()
        .map(|record| Version {
            version: record.version,
            digest: record.digest,
            envelope_bytes: record.envelope_bytes,
            published_ms: record.published_ms,
            content: None,
        })
        .collect();
    versions.sort_by(|a, b| (a.published_ms, &a.version).cmp(&(b.published_ms, &b.version)));
    if which.content {
        let store = api.agent.store().clone();
        let read = tokio::task::spawn_blocking(move || {
            versions.iter_mut().for_each(|one| one.content = stored::content(&store, one.digest));
            versions
        });
        versions = read.await.map_err(Problem::stopped)?;
    }
    Ok(Json(Versions { ruleset, versions }).into_response())
}

/// The answer of a node that cannot use a coordinator.
pub fn no_coordinator(error: &NoCoordinator) -> Problem {
    let (status, code) = match error {
        NoCoordinator::NotController { .. } => {
            (StatusCode::MISDIRECTED_REQUEST, "not-a-controller")
        }
        NoCoordinator::Foreign(_) => (StatusCode::SERVICE_UNAVAILABLE, "foreign-fleet"),
        NoCoordinator::Unreachable(_) | NoCoordinator::Unidentified(_) => {
            (StatusCode::SERVICE_UNAVAILABLE, "coordinator-unreachable")
        }
    };
    Problem::of(status, code, "nothing was changed").detail(error.to_string()).hint(error.hint())
}

/// A coordinator's error as a problem.
pub fn coordinator(error: &CoordinatorError) -> Problem {
    let (status, code) = match error {
        CoordinatorError::Unreachable { .. } => {
            (StatusCode::SERVICE_UNAVAILABLE, "coordinator-unreachable")
        }
        CoordinatorError::Conflict { .. } => (StatusCode::CONFLICT, "conflict"),
        CoordinatorError::Name { .. } | CoordinatorError::TooLarge { .. } => {
            (StatusCode::BAD_REQUEST, "bad-request")
        }
        _ => (StatusCode::BAD_GATEWAY, "coordinator-failed"),
    };
    Problem::of(status, code, "coordinator request failed")
        .detail(error.to_string())
        .hint(error.hint())
}
