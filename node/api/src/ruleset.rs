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
}

/// Returns the version, generation, digest, schema hash and disabled rules. With `If-None-Match`, responds
/// with 304 if nothing changed. With `?wait=30s`, first waits for the content or the kill switches to change.
///
/// # Errors
/// See [`Api::live`].
pub async fn read(
    State(api): State<Api>,
    Query(query): Query<RulesetQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let max_wait = wait::parse(query.wait.as_deref())?;
    let tag = |live: &Live| Ok(live.etag());
    let read = etag::poll(&api, query.channel.as_deref(), &headers, max_wait, tag).await?;
    Ok(match read {
        Read::Changed(live, tag) => {
            let schema = live.schema_hash().to_string();
            let off = live.kills().names().to_vec();
            let body = Json(Ruleset { served: live.served(), schema, off });
            etag::with_tag(body.into_response(), &tag)
        }
        Read::Unchanged(tag) => etag::not_modified(&tag),
    })
}

// Former names.
#[doc(hidden)]
pub use self::RulesetQuery as Which;
