//! `/v1/kills`: lists kill switches, and accepts the signed records that disable or enable a rule.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::KillError;
use cairn_control::kill::KILL_BYTES_MAX;
use cairn_gossip::{Fault, Notice};
use cairn_types::kills::{KillResponse, Kills};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use serde::Deserialize;

use crate::stored::Rules;
use crate::{Api, body};

/// Largest body: a record that shows the one which it ends, with both signatures.
const BODY_BYTES_MAX: usize = 2 * KILL_BYTES_MAX + 512;

/// Query of the read.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Which {
    channel: Option<String>,
}

/// Every record of the cluster, or those of one channel.
///
/// # Errors
/// 404 for a channel that this agent does not serve.
pub async fn list(State(api): State<Api>, Query(which): Query<Which>) -> Result<Response, Problem> {
    let channel = match which.channel.as_deref() {
        None => None,
        named => Some(api.operated(named).await?),
    };
    let kills = api.agent.kills(channel).await.map_err(Problem::stopped)?;
    let fragments = match channel {
        Some(channel) => rules(&api, channel).await?,
        None => Rules::new(),
    };
    let names = fragments.iter().flat_map(|(name, rules)| std::iter::once(name).chain(rules));
    let names = names.cloned().collect();
    Ok(Json(Kills { kills, names, fragments }).into_response())
}

/// The rules of the version that this agent serves. Without one, those of the channel's recorded version, and
/// during a rollout also of its baseline.
async fn rules(api: &Api, channel: &str) -> Result<Rules, Problem> {
    if let Some(live) = api.agent.live(channel) {
        return Ok(live.rules_by_fragment().collect());
    }
    let now = api.recorded(channel).await?;
    let versions = now.digest.into_iter().chain(now.rollout.map(|rollout| rollout.from.digest));
    let (store, names) = (api.agent.store().clone(), api.rule_names.clone());
    let read = tokio::task::spawn_blocking(move || {
        let mut all = Rules::new();
        for (fragment, mut rules) in versions.filter_map(|one| names.of(&store, one)).flatten() {
            let known = all.entry(fragment).or_default();
            rules.retain(|rule| !known.contains(rule));
            known.extend(rules);
        }
        all
    });
    read.await.map_err(Problem::stopped)
}

/// Body: the record as an operator signed it. 200 once it is in force here and on its way to all.
///
/// # Errors
/// 400 for what is no record, 403 when it is not to be believed, 404 for a channel that this agent does not serve, 409 when
/// somebody else was faster.
pub async fn switch(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let body = body::read(&headers, body, BODY_BYTES_MAX).await?;
    let signed = Notice { kind: Notice::KILL, body };
    let register = api.agent.verifier().kill(&signed).map_err(|fault| match fault {
        Fault::KeyNotAllowed { .. } | Fault::BadSignature { .. } => {
            refused(&KillError::Refused { reason: fault.to_string() })
        }
        _ => Problem::bad(
            "bad-kill",
            "the body is not a signed kill switch record",
            fault.to_string(),
        )
        .hint("use `cairn kill` or `cairn unkill` from the same Cairn version as the agent"),
    })?;
    api.operated(Some(&register.effective().channel)).await?;
    let kill = api.agent.kill(signed).await.map_err(|error| refused(&error))?;
    let (channel, rule, off, counter) = (kill.channel, kill.rule, kill.off, kill.counter);
    Ok(Json(KillResponse { channel, rule, off, counter }).into_response())
}

fn refused(error: &KillError) -> Problem {
    let (status, code) = match error {
        KillError::Refused { .. } => (StatusCode::FORBIDDEN, "kill-refused"),
        KillError::Superseded { .. } => (StatusCode::CONFLICT, "conflict"),
        KillError::Stopped(stopped) => return Problem::stopped(stopped),
    };
    Problem::of(status, code, "the kill switch was not changed")
        .detail(error.to_string())
        .hint(error.hint())
}
