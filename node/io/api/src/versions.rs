//! `GET /v1/versions`: the published versions.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::NoCoordinator;
use cairn_coordinator::CoordinatorError;
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use cairn_types::signers::{Authorship, KeyNames};
use cairn_types::versions::{Version, Versions};
use serde::Deserialize;

use crate::{Api, stored};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VersionsQuery {
    ruleset: Option<String>,
    channel: Option<String>,
    /// Include the content digests.
    #[serde(default)]
    content: bool,
}

/// Lists the versions of a rule set, selected by `?ruleset=`, by `?channel=`, or by the only channel.
///
/// # Errors
/// 503 `coordinator-unreachable`, because the coordinator is authoritative for the list.
pub async fn list(
    State(api): State<Api>,
    Query(query): Query<VersionsQuery>,
) -> Result<Response, Problem> {
    let ruleset = match &query.ruleset {
        Some(ruleset) => ruleset.clone(),
        None => {
            let channel = api.managed_or_default(query.channel.as_deref()).await?;
            channel.split('/').next().unwrap_or(&channel).to_owned()
        }
    };
    let source = api.agent.coordinator().await.map_err(|error| no_coordinator(&error))?;
    let records = api.agent.versions(source, &ruleset).await;
    let mut versions: Vec<Version> = records
        .map_err(|error| coordinator_problem(&error))?
        .into_iter()
        .map(|record| Version {
            version: record.version,
            digest: record.digest,
            envelope_bytes: record.envelope_bytes,
            published_ms: record.published_ms,
            content: None,
            also_in: Vec::new(),
            authorship: Authorship::default(),
        })
        .collect();
    versions.sort_by(|a, b| (a.published_ms, &a.version).cmp(&(b.published_ms, &b.version)));
    let (store, names) = (api.agent.store().clone(), KeyNames::of(&api.agent.verifier().keyring()));
    let read = tokio::task::spawn_blocking(move || {
        let heads = store
            .heads()
            .inspect_err(|error| tracing::warn!(%error, "cannot read the retained versions"));
        for one in &mut versions {
            let others = heads
                .iter()
                .flatten()
                .filter(|head| head.ruleset != ruleset && head.bundle.version == one.version);
            one.also_in = others.map(|head| head.ruleset.clone()).collect();
            one.authorship = stored::authorship(&store, &names, &ruleset, &one.version, one.digest);
            if query.content {
                one.content = stored::content_digest(&store, one.digest);
            }
        }
        Versions { ruleset, versions }
    });
    Ok(Json(read.await.map_err(Problem::stopped)?).into_response())
}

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

pub fn coordinator_problem(error: &CoordinatorError) -> Problem {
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
