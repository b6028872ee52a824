//! `/v1/channels/RULESET/NAME`: a channel's desired state, and the signed directives that change it.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{ETAG, IF_MATCH};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_agent::agent::{NoCoordinator, ProposeError};
use cairn_bundle::trust::Role;
use cairn_control::admission::ChannelView;
use cairn_control::records::kill::{Kill, Record};
use cairn_gossip::directive::DIRECTIVE_BYTES_MAX;
use cairn_gossip::{Directive, SignedDirective};
use cairn_merkle::{Digest, decode};
use cairn_types::channels::{Channel, Channels, History, Proposed, Step};
use cairn_types::kills::KillEvent;
use cairn_types::problem::Problem;
use cairn_types::query::{Path, Query};
use cairn_types::signers::KeyNames;
use cairn_types::signers::Signer;
use cairn_types::timeline::Timeline;

use crate::{Api, body, stored, versions};

const IF_MATCH_HINT: &str =
    "send If-Match: \"N\" with the generation that a GET of this path returns";

/// Maximum size of a proposal: a directive, its key and its signature.
const PROPOSAL_BYTES_MAX: usize = DIRECTIVE_BYTES_MAX + 256;

/// `GET …/history`: lists each generation with its version, time, author and reason.
///
/// # Errors
/// 404 for a channel that this agent does not serve.
pub async fn history(
    State(api): State<Api>,
    Path((ruleset, name)): Path<(String, String)>,
) -> Result<Json<History>, Problem> {
    let channel = api.managed_channel(Some(&format!("{ruleset}/{name}"))).await?.to_owned();
    api.agent.restore_history(&channel).await;
    read_history(&api, ruleset, channel).await.map(Json)
}

/// `GET …/timeline`: merges the history, the schedules and the findings of the last day and the next.
///
/// # Errors
/// 404 for a channel that this agent does not serve.
pub async fn timeline(
    State(api): State<Api>,
    Path((ruleset, name)): Path<(String, String)>,
) -> Result<Json<Timeline>, Problem> {
    let channel = api.managed_channel(Some(&format!("{ruleset}/{name}"))).await?.to_owned();
    // Consoles poll this, so it reads no etcd. A controller's watch keeps its own history current.
    let history = read_history(&api, ruleset, channel).await?;
    let build = api.agent.timeline().await.map_err(Problem::stopped)?;
    tokio::task::spawn_blocking(move || build(&history)).await.map(Json).map_err(Problem::stopped)
}

async fn read_history(api: &Api, ruleset: String, channel: String) -> Result<History, Problem> {
    let record = api.agent.channel_record(&channel).await.map_err(Problem::stopped)?;
    let chain = record.map(|record| record.chain).unwrap_or_default();
    let (store, key) = (api.agent.store().clone(), channel.clone());
    let stored = tokio::task::spawn_blocking(move || store.history(&key));
    let stored = stored.await.map_err(Problem::stopped)?.map_err(|error| {
        Problem::of(StatusCode::INTERNAL_SERVER_ERROR, "corrupt", "cannot read the channel history")
            .detail(error.to_string())
    })?;
    // The record covers the latest generations, even those that an older release kept no history of.
    let generation = |signed: &SignedDirective| Directive::peek(&signed.body).map(|(_, one)| one);
    let oldest = chain.last().and_then(generation).unwrap_or(u64::MAX);
    let older = stored.iter().filter(|signed| generation(signed) < Some(oldest));
    let mut generations = Step::list(chain.iter().chain(older))?;
    // Omit the leader's confirmations of immediate releases, which are not separate changes.
    let immediate =
        |step: &&Step| step.policy.is_some() && step.plan.is_none() && step.step.is_none();
    let immediate: BTreeSet<Digest> =
        generations.iter().filter(immediate).map(|step| step.directive).collect();
    generations.retain(|step| step.plan.is_none_or(|plan| !immediate.contains(&plan)));
    let (store, names) = (api.agent.store().clone(), KeyNames::of(&api.agent.verifier().keyring()));
    name_signers(&names, &mut generations);
    let kills =
        api.agent.kill_history().await.into_iter().filter(|one| one.kill.channel == channel);
    let kills = kills.map(|record| kill_event(&names, record)).collect();
    let read = tokio::task::spawn_blocking(move || {
        let mut known = BTreeMap::new();
        // Oldest first, because a release records its version's revision for the steps after it.
        for step in generations.iter_mut().rev() {
            let read = || stored::authorship(&store, &names, &ruleset, &step.version, step.digest);
            let authorship = known.entry(step.digest).or_insert_with(read);
            authorship.revision = authorship.revision.take().or(step.authorship.revision.take());
            step.authorship = authorship.clone();
        }
        History { channel, generations, kills }
    });
    read.await.map_err(Problem::stopped)
}

/// `GET …/rollout`: returns the progress of the running staged rollout.
///
/// # Errors
/// 404 for a channel that this agent does not serve.
pub async fn rollout(
    State(api): State<Api>,
    Path((ruleset, name)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let full_name = format!("{ruleset}/{name}");
    let channel = api.managed_channel(Some(&full_name)).await?.to_owned();
    Ok(Json(api.agent.progress(&channel).await.map_err(Problem::stopped)?).into_response())
}

/// Returns this agent's state of a channel that it serves or that has a record.
async fn channel_view(api: &Api, channel: &str) -> Result<ChannelView, Problem> {
    let known = api.agent.channel_view(channel).await.map_err(Problem::stopped)?;
    if known.record.is_none() {
        api.managed_channel(Some(channel)).await?;
    }
    Ok(known)
}

fn render_channel(api: &Api, known: &ChannelView) -> Result<Channel, Problem> {
    let keyring = api.agent.verifier().keyring();
    let has_bridge = keyring.list().entries.iter().any(|key| key.roles.contains(&Role::Bridge));
    let needs_approval = keyring.approvals().rule(&known.channel).is_some();
    let mut channel = Channel { has_bridge, needs_approval, ..known.view()? };
    name_signers(&KeyNames::of(&keyring), &mut channel.chain);
    let revoked = known.publishers.iter().filter_map(|(version, key)| {
        let revoked = keyring.revoked().iter().find(|one| one.entry.key.to_bytes() == *key)?;
        Some((version.clone(), revoked.entry.name.clone()))
    });
    channel.revoked_publishers = revoked.collect();
    Ok(channel)
}

fn kill_event(names: &KeyNames, Record { kill, signed }: Record) -> KillEvent {
    let mut signer = Signer::of(&signed.key);
    signer.iter_mut().for_each(|signer| names.identify(signer));
    let Kill { rule, off, actor, reason, time_ms, duration_ms, .. } = kill;
    KillEvent { rule, off, actor, reason, time_ms, lasts_ms: duration_ms, signer }
}

/// Fills in the names that the key list has for the signers, revoked ones included.
fn name_signers(names: &KeyNames, steps: &mut [Step]) {
    for step in steps {
        step.signer.iter_mut().chain(&mut step.plan_signer).for_each(|one| names.identify(one));
    }
}

#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListQuery {
    #[serde(default)]
    deleted: bool,
}

/// `GET /v1/channels`: lists every channel of the cluster that has a version, served locally or not.
pub async fn list(
    State(api): State<Api>,
    Query(query): Query<ListQuery>,
) -> Result<Response, Problem> {
    let known = api.agent.channel_views().await.map_err(Problem::stopped)?;
    let mut channels =
        known.iter().map(|known| render_channel(&api, known)).collect::<Result<Vec<_>, _>>()?;
    channels.retain(|channel| query.deleted || !channel.deleted);
    Ok(Json(Channels { channels }).into_response())
}

/// `GET`: returns the channel's state on this node. The `ETag` is the generation, for `If-Match`.
///
/// # Errors
/// 404 for a channel that this agent does not serve.
pub async fn read(
    State(api): State<Api>,
    Path((ruleset, name)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let full_name = format!("{ruleset}/{name}");
    let channel = render_channel(&api, &channel_view(&api, &full_name).await?)?;
    let tag = HeaderValue::from_str(&format!("\"{}\"", channel.generation));
    let mut response = Json(channel).into_response();
    if let Ok(tag) = tag {
        response.headers_mut().insert(ETAG, tag);
    }
    Ok(response)
}

/// `POST`: proposes a postcard-encoded [`SignedDirective`], with `If-Match: "generation"`.
///
/// # Errors
/// 428 without `If-Match`, 400 if it is not a number, 412 if the generation differs, 403 if the signature or
/// chain is invalid, 503 `coordinator-unreachable`.
pub async fn propose(
    State(api): State<Api>,
    Path((ruleset, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let full_name = format!("{ruleset}/{name}");
    channel_view(&api, &full_name).await?;
    let channel = full_name.as_str();
    let expected = headers
        .get(IF_MATCH)
        .ok_or_else(|| {
            Problem::of(
                StatusCode::PRECONDITION_REQUIRED,
                "generation-missing",
                "the expected generation is required",
            )
            .hint(IF_MATCH_HINT)
        })
        .and_then(|value| {
            let text = String::from_utf8_lossy(value.as_bytes());
            text.trim_matches('"').parse::<u64>().map_err(|_| {
                let truncated: String = text.chars().take(64).collect();
                let detail = format!("If-Match is `{truncated}`");
                Problem::bad("bad-generation", "the expected generation is not a number", detail)
                    .hint(IF_MATCH_HINT)
            })
        })?;
    let bytes = body::read(&headers, body, PROPOSAL_BYTES_MAX).await?;
    let malformed = |reason: String| {
        Problem::bad("bad-directive", "the body is not a signed directive", reason).hint(
            "use `cairn rollout` or `cairn rollback` from the same Cairn version as the agent",
        )
    };
    let signed = match decode::take_from_bytes::<SignedDirective>(&bytes) {
        Ok((signed, [])) => signed,
        Ok((_, rest)) => return Err(malformed(format!("{} trailing bytes", rest.len()))),
        Err(error) => return Err(malformed(error.to_string())),
    };
    let directive =
        Directive::decode(&signed.body).map_err(|fault| malformed(fault.to_string()))?;
    if directive.channel != channel {
        let detail =
            format!("the directive is for `{}`, but the path names `{channel}`", directive.channel);
        return Err(malformed(detail));
    }
    if !directive.deleted {
        api.managed_channel(Some(channel)).await?;
    }
    let generation =
        api.agent.propose(signed, expected).await.map_err(|error| to_problem(&error))?;
    Ok(Json(Proposed { channel: channel.to_owned(), generation }).into_response())
}

fn to_problem(error: &ProposeError) -> Problem {
    let (status, code) = match error {
        ProposeError::Conflict { .. } => (StatusCode::PRECONDITION_FAILED, "conflict"),
        ProposeError::NoCoordinator(error) => {
            let not_written = matches!(error, NoCoordinator::Unreachable(_));
            return Problem { not_written, ..versions::no_coordinator(error) };
        }
        ProposeError::Unconfirmed(cause) => {
            let title = "the channel may have been changed".to_owned();
            let hint = error.hint().map(str::to_owned);
            return Problem { title, hint, not_written: false, ..to_problem(cause) };
        }
        ProposeError::DiskFull { .. } => (StatusCode::INSUFFICIENT_STORAGE, "disk-full"),
        ProposeError::NoContent(_) => (StatusCode::GONE, "content-missing"),
        ProposeError::InUse(_) => (StatusCode::CONFLICT, "conflict"),
        ProposeError::Refused { .. }
        | ProposeError::Behind(_)
        | ProposeError::RevokedPublisher(_)
        | ProposeError::UnknownGate(_)
        | ProposeError::Unapproved(_)
        | ProposeError::ReadOnly { .. } => (StatusCode::FORBIDDEN, "directive-refused"),
        ProposeError::Unreachable { .. } => {
            (StatusCode::SERVICE_UNAVAILABLE, "coordinator-unreachable")
        }
        ProposeError::Stopped(_) => (StatusCode::SERVICE_UNAVAILABLE, "stopped"),
    };
    let mut problem = Problem::of(status, code, "the channel was not changed");
    problem.hint = error.hint().map(str::to_owned);
    problem.needs_approval = matches!(error, ProposeError::Unapproved(_));
    problem.not_written = matches!(
        error,
        ProposeError::Unreachable { .. } | ProposeError::DiskFull { .. } | ProposeError::Stopped(_)
    );
    problem.detail(error.to_string())
}
