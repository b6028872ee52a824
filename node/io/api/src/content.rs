//! The query, version check and suggestions that `/v1/files` and `/v1/tables` share.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use cairn_merkle::Digest;
use cairn_runtime::live::Live;
use cairn_types::problem::Problem;
use cairn_types::suggest;
use serde::Deserialize;

use crate::etag::{self, Read};
use crate::{Api, wait};

/// Number of sorted names on each side of an unknown name that are considered for a suggestion.
const NEIGHBOURS_COUNT: usize = 128;
/// Maximum length of a name that is suggested or echoed in full.
const NAME_BYTES_MAX: usize = 256;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContentQuery {
    pub(crate) channel: Option<String>,
    pub(crate) wait: Option<String>,
    /// The version that the client expects, so that several reads are consistent.
    pub(crate) digest: Option<Digest>,
}

impl ContentQuery {
    pub(crate) fn channel(&self) -> Option<&str> {
        self.channel.as_deref()
    }

    pub(crate) fn wait(&self) -> Result<Duration, Problem> {
        wait::parse(self.wait.as_deref())
    }

    /// Fails unless the expected version, if any, is the live one.
    pub(crate) fn check(&self, live: &Live) -> Result<(), Problem> {
        let Some(expected) = self.digest.filter(|digest| *digest != live.digest()) else {
            return Ok(());
        };
        let (version, digest) = (live.version(), live.digest());
        Err(Problem::of(StatusCode::CONFLICT, "version-changed", "another version is live")
            .detail(format!("the request expects {expected}, but {version} is {digest}"))
            .hint("discard the earlier responses, and start again without `cursor` or `digest`"))
    }
}

/// Renders a response with the live version's entity tag, supporting `If-None-Match` and long polling.
///
/// # Errors
/// 409 if the expected version is not the live one; see [`Api::live`].
pub async fn conditional<F: Future<Output = Result<Response, Problem>>>(
    api: &Api,
    query: &ContentQuery,
    headers: &HeaderMap,
    render: impl FnOnce(Arc<Live>) -> F,
) -> Result<Response, Problem> {
    api.note_request(query.channel(), headers);
    let tag = |live: &Live| query.check(live).map(|()| live.etag());
    Ok(match etag::poll(api, query.channel(), headers, query.wait()?, tag).await? {
        Read::Changed(live, tag) => etag::with_tag(render(live).await?, &tag),
        Read::Unchanged(tag) => etag::not_modified(&tag),
    })
}

/// The 404 for a `file`, a `table` or a `key`.
pub(crate) fn not_found(live: &Live, kind: &str, name: &str) -> Problem {
    let name: String = name.chars().take(NAME_BYTES_MAX).collect();
    let detail = format!("`{name}` in {} {}", live.ruleset(), live.version());
    Problem::not_found(&format!("unknown-{kind}"), &format!("unknown {kind}"), detail)
}

/// Returns the most similar of `count` sorted names. Only the neighbors of `name` in sort order are compared,
/// so a miss in a large table stays cheap.
pub(crate) fn nearest<'a>(
    name: &str,
    count: usize,
    name_at: impl Fn(usize) -> &'a str,
) -> Option<&'a str> {
    let (mut low, mut high) = (0, count);
    while low < high {
        let middle = low.midpoint(high);
        if name_at(middle) < name { low = middle + 1 } else { high = middle }
    }
    let near = low.saturating_sub(NEIGHBOURS_COUNT)..count.min(low + NEIGHBOURS_COUNT);
    suggest::nearest_by_edits(name, near.map(name_at).filter(|known| known.len() <= NAME_BYTES_MAX))
}
