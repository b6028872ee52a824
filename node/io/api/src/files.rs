//! `/v1/files`: the plain files of the live version.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_LENGTH;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse as _, Response};
use cairn_merkle::Digest;
use cairn_runtime::live::{Live, Part};
use cairn_sdk::report;
use cairn_types::problem::Problem;
use cairn_types::query::{Path, Query};
use cairn_types::served::Served;
use serde::Serialize;

use crate::Api;
use crate::content::{self, ContentQuery};
use crate::etag::{self, Read};

/// Size of each body chunk, which bounds the data copied for a slow client.
const CHUNK_BYTES: usize = 64 << 10;

/// A file comes from a rule set's author, and a page of the agent's origin could use the whole local API. These
/// headers keep a browser from rendering or running it, and other sites from embedding it.
const SECURITY_HEADERS: [(&str, &str); 5] = [
    ("content-type", "application/octet-stream"),
    ("x-content-type-options", "nosniff"),
    ("content-disposition", "attachment"),
    ("content-security-policy", "sandbox; default-src 'none'"),
    ("cross-origin-resource-policy", "same-origin"),
];

#[derive(Serialize)]
struct List<'a> {
    #[serde(flatten)]
    served: Served,
    files: Vec<Entry<'a>>,
}

#[derive(Serialize)]
struct Entry<'a> {
    path: &'a str,
    bytes: usize,
    etag: Digest,
}

/// Lists every file's path, size and entity tag.
pub async fn list(
    State(api): State<Api>,
    Query(query): Query<ContentQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let render = |live: Arc<Live>| async move {
        let mut files = Vec::new();
        for file in live.content().files().collect::<Vec<_>>() {
            let etag = live.file_part(file).digest().await.map_err(Problem::stopped)?;
            files.push(Entry { path: file.path, bytes: file.bytes.len(), etag });
        }
        Ok(Json(List { served: live.served(), files }).into_response())
    };
    content::conditional(&api, &query, &headers, render).await
}

/// Returns a file's raw bytes. The entity tag is their hash, so a long poll keeps waiting across versions
/// that leave the file unchanged.
///
/// # Errors
/// 404 with the nearest path, also during a long poll if a new version removes the file; 409 if `digest` is
/// not the live version's; see [`Api::live`].
pub async fn read(
    State(api): State<Api>,
    Path(path): Path<String>,
    Query(query): Query<ContentQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let tag = |live: Arc<Live>| {
        let part = query.check(&live).and_then(|()| find(&live, &path));
        async move { Ok(part?.digest().await.map_err(Problem::stopped)?.to_string()) }
    };
    api.note_request(query.channel(), &headers);
    let read = etag::poll_async(&api, query.channel(), &headers, query.wait()?, tag).await?;
    Ok(match read {
        Read::Changed(live, tag) => etag::with_tag(download(&live, &find(&live, &path)?), &tag),
        Read::Unchanged(tag) => etag::not_modified(&tag),
    })
}

fn find(live: &Arc<Live>, path: &str) -> Result<Part, Problem> {
    if let Some(file) = live.count_read(report::Read::File, path, live.content().file(path)) {
        return Ok(live.file_part(file));
    }
    let paths: Vec<&str> = live.content().files().map(|file| file.path).collect();
    // Callers often omit the name of the `files` block.
    let has_suffix =
        |known: &&str| known.strip_suffix(path).is_some_and(|start| start.ends_with('/'));
    let nearest = paths.iter().copied().find(has_suffix);
    let nearest = nearest.or_else(|| content::nearest(path, paths.len(), |at| paths[at]));
    Err(content::not_found(live, "file", path).hint(match nearest {
        Some(nearest) => format!("did you mean `{nearest}`?"),
        None => "GET /v1/files lists the files".to_owned(),
    }))
}

fn download(live: &Live, part: &Part) -> Response {
    let bytes = part.bytes();
    let length = bytes.len();
    let chunk = move |at| Ok::<_, Infallible>(bytes.slice(at..length.min(at + CHUNK_BYTES)));
    let body =
        Body::from_stream(futures::stream::iter((0..length).step_by(CHUNK_BYTES).map(chunk)));
    let version = [
        ("cairn-channel", live.channel().to_owned()),
        ("cairn-version", live.version().to_owned()),
        ("cairn-generation", live.generation().to_string()),
        ("cairn-digest", live.digest().to_string()),
        ("cairn-staleness-ms", live.staleness_ms().to_string()),
    ];
    (SECURITY_HEADERS, version, [(CONTENT_LENGTH, HeaderValue::from(length))], body).into_response()
}
