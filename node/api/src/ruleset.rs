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

/// Query of the read.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Which {
    channel: Option<String>,
    wait: Option<String>,
}

/// What answers reads.
#[derive(Debug, Serialize)]
struct Ruleset {
    #[serde(flatten)]
    served: Served,
    /// Equal to the constant in code that `cairn codegen` made for the same schema.
    schema: String,
    /// Rules and fragments that are switched off, of any version.
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    off: Vec<String>,
}

/// Version, generation, digest, hash of the schema, what is switched off. With `If-None-Match` 304 when nothing changed; with `?wait=30s`
/// held back until it does. Only a change of what answers reads ends the wait.
///
/// # Errors
/// See [`Api::live`].
pub async fn read(
    State(api): State<Api>,
    Query(which): Query<Which>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let hold = wait::parse(which.wait.as_deref())?;
    let tag = |live: &Live| Ok(live.etag());
    let read = etag::changed(&api, which.channel.as_deref(), &headers, hold, tag).await?;
    Ok(match read {
        Read::Changed(live, tag) => {
            let schema = live.schema_hash().to_string();
            let off = live.kills().names().to_vec();
            let body = Json(Ruleset { served: live.served(), schema, off });
            etag::tagged(body.into_response(), &tag)
        }
        Read::Unchanged(tag) => etag::not_modified(&tag),
    })
}
