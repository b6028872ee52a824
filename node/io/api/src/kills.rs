//! `/v1/kills`: lists kill switches, and accepts the signed records that disable or enable a rule.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::KillError;
use cairn_control::records::kill::KILL_BYTES_MAX;
use cairn_gossip::{Fault, Notice};
use cairn_types::kills::{KillResponse, Kills};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use serde::Deserialize;

use crate::stored::Targets;
use crate::{Api, body};

/// Maximum body size: a record that embeds the record it ends, with both signatures.
const BODY_BYTES_MAX: usize = 2 * KILL_BYTES_MAX + 512;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KillsQuery {
    channel: Option<String>,
}

/// Lists the kill switches of the cluster, or of one channel.
///
/// # Errors
/// 404 for a channel that this agent does not serve.
pub async fn list(
    State(api): State<Api>,
    Query(query): Query<KillsQuery>,
) -> Result<Response, Problem> {
    let channel = match query.channel.as_deref() {
        None => None,
        requested => Some(api.managed_channel(requested).await?),
    };
    let kills = api.agent.kills(channel).await.map_err(Problem::stopped)?;
    let Targets { fragments, params } = match channel {
        Some(channel) => targets(&api, channel).await?,
        None => Targets::default(),
    };
    let names = fragments.iter().flat_map(|(name, rules)| std::iter::once(name).chain(rules));
    let names = names.cloned().collect();
    Ok(Json(Kills { kills, names, fragments, params }).into_response())
}

/// Returns the targets in the version that this agent serves. If it serves none, uses the channel's recorded
/// version and, during a rollout, also its baseline.
async fn targets(api: &Api, channel: &str) -> Result<Targets, Problem> {
    if let Some(live) = api.agent.live(channel) {
        let fragments = live.rules_by_fragment().collect();
        return Ok(Targets { fragments, params: live.targeted_params() });
    }
    let state = api.channel_state(channel).await?;
    let versions = state.digest.into_iter().chain(state.rollout.map(|rollout| rollout.from.digest));
    let (store, names) = (api.agent.store().clone(), api.kill_targets.clone());
    let read = tokio::task::spawn_blocking(move || {
        let add = |known: &mut Vec<String>, mut more: Vec<String>| {
            more.retain(|name| !known.contains(name));
            known.extend(more);
        };
        let mut all = Targets::default();
        for Targets { fragments, params } in versions.filter_map(|one| names.get(&store, one)) {
            for (fragment, rules) in fragments {
                add(all.fragments.entry(fragment).or_default(), rules);
            }
            add(&mut all.params, params);
        }
        all
    });
    read.await.map_err(Problem::stopped)
}

/// Accepts an operator-signed kill switch record. Responds with 200 once it is applied and being gossiped.
///
/// # Errors
/// 400 if it is malformed, 403 if verification fails, 404 for an unknown channel, 409 on a conflict.
pub async fn submit(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let body = body::read(&headers, body, BODY_BYTES_MAX).await?;
    let signed = Notice { kind: Notice::KILL, body };
    let register = api.agent.verifier().kill(&signed).map_err(|fault| match fault {
        Fault::KeyNotAllowed { .. } | Fault::BadSignature { .. } => {
            to_problem(&KillError::Refused { reason: fault.to_string() })
        }
        _ => Problem::bad(
            "bad-kill",
            "the body is not a signed kill switch record",
            fault.to_string(),
        )
        .hint("use `cairn kill` or `cairn unkill` from the same Cairn version as the agent"),
    })?;
    api.managed_channel(Some(&register.effective().channel)).await?;
    let kill = api.agent.kill(signed).await.map_err(|error| to_problem(&error))?;
    let (channel, rule, off, counter) = (kill.channel, kill.rule, kill.off, kill.counter);
    Ok(Json(KillResponse { channel, rule, off, counter }).into_response())
}

fn to_problem(error: &KillError) -> Problem {
    let (status, code) = match error {
        KillError::Refused { .. } | KillError::TooManyNames => {
            (StatusCode::FORBIDDEN, "kill-refused")
        }
        KillError::DiskFull { .. } => (StatusCode::INSUFFICIENT_STORAGE, "disk-full"),
        KillError::Superseded { .. } => (StatusCode::CONFLICT, "conflict"),
        KillError::Stopped(stopped) => return Problem::stopped(stopped),
    };
    let not_written = matches!(error, KillError::DiskFull { .. });
    Problem { not_written, ..Problem::of(status, code, "the kill switch was not changed") }
        .detail(error.to_string())
        .hint(error.hint())
}
