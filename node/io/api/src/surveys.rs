//! `/v1/channels/RULESET/NAME/traffic`, `/preview` and `/uses`: totals about a channel's games, from the whole fleet.

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use cairn_agent::agent::SurveyError;
use cairn_types::body::{BODY_BYTES_MAX, from_json};
use cairn_types::preview::{Preview, Request};
use cairn_types::problem::Problem;
use cairn_types::query::Path;
use cairn_types::traffic::Traffic;
use cairn_types::uses::{self, SUBJECTS_BYTES_MAX, Uses};

use crate::{Api, body, stored};

/// `GET …/traffic`: returns the current generation's evaluation, rule and drop counts, by version.
///
/// # Errors
/// 404 for an unknown channel, 503 while too many surveys are running.
pub async fn traffic(
    State(api): State<Api>,
    Path((ruleset, name)): Path<(String, String)>,
) -> Result<Json<Traffic>, Problem> {
    let full_name = format!("{ruleset}/{name}");
    let channel = api.managed_channel(Some(&full_name)).await?;
    api.agent.traffic(channel).await.map(Json).map_err(to_problem)
}

/// `POST …/preview`: evaluates a published version against recent inputs. Fails like [`traffic`].
pub async fn preview(
    State(api): State<Api>,
    Path((ruleset, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Preview>, Problem> {
    let Request { digest, timeout_ms, amounts } =
        from_json(&body::read(&headers, body, BODY_BYTES_MAX).await?)?;
    let full_name = format!("{ruleset}/{name}");
    let channel = api.managed_channel(Some(&full_name)).await?;
    // A key's scope was checked only for the rule set in the path.
    let store = api.agent.store().clone();
    let manifest = tokio::task::spawn_blocking(move || stored::manifest(&store, digest)).await;
    if manifest.map_err(Problem::stopped)?.is_some_and(|manifest| manifest.ruleset != ruleset) {
        let detail = format!("{digest} is not a version of {ruleset}");
        return Err(Problem::bad("bad-request", "the version is of another rule set", detail));
    }
    let timeout = Duration::from_millis(timeout_ms.into());
    let mut preview = api.agent.preview(channel, digest, timeout).await.map_err(to_problem)?;
    if amounts {
        // A busy agent leaves them out, and still has the totals.
        preview.amounts =
            api.agent.amounts(channel, digest, timeout, &preview.coverage.missing).await.ok();
    }
    Ok(Json(preview))
}

/// `POST …/uses`: returns the names that games read and the inputs that they supply. Fails like [`traffic`].
pub async fn uses(
    State(api): State<Api>,
    Path((ruleset, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Uses>, Problem> {
    let request: uses::Request = from_json(&body::read(&headers, body, BODY_BYTES_MAX).await?)?;
    if request.bytes() > SUBJECTS_BYTES_MAX {
        let detail = format!("they have {} bytes, limit {SUBJECTS_BYTES_MAX}", request.bytes());
        return Err(Problem::bad("bad-request", "too many subjects", detail)
            .hint("send several requests")
            .field("subjects"));
    }
    let full_name = format!("{ruleset}/{name}");
    let channel = api.managed_channel(Some(&full_name)).await?;
    api.agent.uses(channel, request).await.map(Json).map_err(to_problem)
}

fn to_problem(error: SurveyError) -> Problem {
    match error {
        SurveyError::Stopped(stopped) => Problem::stopped(stopped),
        SurveyError::Busy => {
            Problem::of(StatusCode::SERVICE_UNAVAILABLE, "busy", "the agent is busy")
                .detail(error.to_string())
                .hint("try again in a few seconds")
        }
    }
}
