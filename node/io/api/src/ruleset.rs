//! `GET /v1/ruleset`: the version that is live on this node.

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use cairn_runtime::live::Live;
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use cairn_types::served::Served;
use serde::{Deserialize, Serialize};

use crate::etag::{self, Read};
use crate::{Api, wait};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RulesetQuery {
    channel: Option<String>,
    wait: Option<String>,
}

/// The description of the live version.
#[derive(Debug, Serialize)]
struct Ruleset {
    #[serde(flatten)]
    served: Served,
    /// The schema hash, which equals the constant that `cairn codegen` generates for the same schema.
    schema: String,
    /// Rules and fragments disabled by a kill switch, including names from other versions.
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    off: Vec<String>,
    /// When a parameter may next change in the agent's zone and shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_change_ms: Option<i64>,
}

/// Returns the version, generation, digest, schema hash and disabled rules. With `If-None-Match`, responds
/// with 304 if nothing changed. With `?wait=30s`, first waits for new content, a kill switch or a scheduled change.
///
/// # Errors
/// See [`Api::live`].
pub async fn read(
    State(api): State<Api>,
    Query(query): Query<RulesetQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let max_wait = wait::parse(query.wait.as_deref())?;
    let tag = |live: &Live| Ok((live.etag(), live.default_scope().clone()));
    let channel = query.channel.as_deref();
    let (read, now_ms) =
        etag::poll_values(&api, channel, &headers, max_wait, (0, None), tag).await?;
    Ok(match read {
        Read::Changed(live, tag) => {
            let schema = live.schema_hash().to_string();
            let off = live.kills().names().to_vec();
            let next_change_ms = live.image().next_change(live.default_scope(), now_ms);
            let body = Json(Ruleset { served: live.served(), schema, off, next_change_ms });
            etag::with_tag(body.into_response(), &tag)
        }
        Read::Unchanged(tag) => etag::not_modified(&tag),
    })
}
