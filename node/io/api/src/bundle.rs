//! `GET /v1/bundle`: the complete bundle of the live or an older version, for tools that compare versions.

use std::collections::{BTreeSet, VecDeque};
use std::io;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use cairn_bundle::content::chunk;
use cairn_bundle::envelope::Envelope;
use cairn_bundle::manifest::Manifest;
use cairn_bundle::upload;
use cairn_merkle::Digest;
use cairn_store::Store;
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use futures::stream;
use serde::Deserialize;

use crate::{Api, etag, stored};

/// Media type of the response, whose format is [`cairn_bundle::upload`].
pub const MEDIA_TYPE: &str = "application/vnd.cairn.bundle";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BundleQuery {
    channel: Option<String>,
    /// Selects a version other than the live version.
    digest: Option<Digest>,
    /// Leave out files, data tables, and text and list parameters. The result is not signed.
    #[serde(default)]
    rules_only: bool,
    /// Leave out the fragments of this version, which the client has.
    without: Option<Digest>,
}

/// Size of each disk read, which bounds the memory held for a slow client.
const CHUNK_BYTES: u32 = 64 << 10;

/// The unsent remainder of a fragment.
struct Unsent {
    digest: Digest,
    offset: u32,
    length: u32,
}

/// Streams the requested bundle, by default the version that is live when the response starts. The client can
/// verify every byte against the digests in the signed manifest.
///
/// # Errors
/// See [`Api::live`]. 404 if the version is not stored, 500 (logged) if the live one is missing from disk.
pub async fn read(
    State(api): State<Api>,
    Query(query): Query<BundleQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let digest = match query.digest {
        Some(digest) => digest,
        None => live_digest(&api, query.channel.as_deref()).await?,
    };
    let without = query.without.map(|known| format!("-{known}")).unwrap_or_default();
    let tag = format!("\"{digest}{}{without}\"", if query.rules_only { "-rules" } else { "" });
    if etag::matches(&headers, &tag) {
        return Ok((StatusCode::NOT_MODIFIED, [(ETAG, tag)]).into_response());
    }
    let store = api.agent.store().clone();
    let opened = tokio::task::spawn_blocking({
        let store = store.clone();
        move || {
            let open = |digest| open(&store, digest, query.rules_only);
            (
                open(digest).and_then(|bundle| check_complete(&store, &bundle.1).map(|()| bundle)),
                query.without.map(open).transpose(),
            )
        }
    });
    let (opened, known) = opened.await.map_err(Problem::stopped)?;
    let (head, mut fragments) = opened.map_err(|reason| match query.digest {
        Some(_) => stored::unknown_version(reason),
        None => bundle_lost(digest, &reason),
    })?;
    if let Some((_, known)) = known.map_err(stored::unknown_version)? {
        let known: BTreeSet<Digest> = known.iter().map(|one| one.digest).collect();
        fragments.retain(|one| !known.contains(&one.digest));
    }
    let length: u64 =
        head.len() as u64 + fragments.iter().map(|rest| u64::from(rest.length)).sum::<u64>();
    let body = Body::from_stream(stream::try_unfold(
        (store, Some(head), fragments),
        |(store, head, mut rest)| async move {
            if let Some(head) = head {
                return Ok::<_, io::Error>(Some((head, (store, None, rest))));
            }
            if rest.is_empty() {
                return Ok(None);
            }
            let reading = tokio::task::spawn_blocking(move || {
                Ok(Some((read_chunk(&store, &mut rest)?, (store, None, rest))))
            });
            // An error closes the connection before `Content-Length` is reached, so the client sees a
            // truncated bundle, never a wrong one.
            reading.await.map_err(io::Error::other)?
        },
    ));
    let mut response = body.into_response();
    let out = response.headers_mut();
    out.insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    out.insert(CONTENT_LENGTH, HeaderValue::from(length));
    out.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    if let Ok(tag) = HeaderValue::from_str(&tag) {
        out.insert(ETAG, tag);
    }
    Ok(response)
}

/// Returns the served version's digest, or the baseline's if this controller does not serve the channel.
async fn live_digest(api: &Api, requested: Option<&str>) -> Result<Digest, Problem> {
    let channel = api.managed_or_default(requested).await?;
    if api.agent.channels().contains(&channel) {
        return Ok(api.live(Some(&channel))?.digest());
    }
    let current = api.channel_state(&channel).await?.stable_versions();
    current.first().map(|version| version.digest).ok_or_else(|| {
        Problem::of(StatusCode::SERVICE_UNAVAILABLE, "nothing-live", "no version is live yet")
            .detail(format!("channel `{channel}` has no version"))
            .hint("publish a version and roll it out")
    })
}

fn open(
    store: &Store,
    digest: Digest,
    rules_only: bool,
) -> Result<(Bytes, VecDeque<Unsent>), String> {
    let mut bytes = store
        .envelope(&digest)
        .map_err(|error| error.to_string())?
        .ok_or_else(|| "its manifest is missing".to_owned())?;
    let envelope = Envelope::decode(&bytes).map_err(|error| error.to_string())?;
    if envelope.digest() != digest {
        return Err(format!("the stored envelope has digest {}", envelope.digest()));
    }
    let mut manifest = Manifest::decode(&envelope.manifest).map_err(|error| error.to_string())?;
    if rules_only {
        chunk::detach(&mut manifest);
        bytes = Envelope::seal(&manifest, &[]).map_err(|error| error.to_string())?.encode().into();
    }
    let rest = upload::distinct(&manifest).map(|entry| Unsent {
        digest: entry.digest,
        offset: 0,
        length: entry.length_bytes,
    });
    Ok((Bytes::from(upload::head(&bytes)), rest.collect()))
}

/// A node can have a manifest without its content. Once the response has begun, it could only be cut off.
fn check_complete(store: &Store, fragments: &VecDeque<Unsent>) -> Result<(), String> {
    match fragments.iter().find(|one| !store.dir().fragment_path(&one.digest).exists()) {
        Some(missing) => Err(format!("its fragment {} is missing", missing.digest)),
        None => Ok(()),
    }
}

/// Reads the next [`CHUNK_BYTES`]. They usually span many fragments, since most have a few hundred bytes.
fn read_chunk(store: &Store, rest: &mut VecDeque<Unsent>) -> io::Result<Bytes> {
    let mut chunk = Vec::new();
    while let room @ 1.. = CHUNK_BYTES - chunk.len() as u32
        && let Some(Unsent { digest, offset, length }) = rest.pop_front()
    {
        let read = store.read_range(&digest, offset, room).map_err(io::Error::other)?;
        let Some((_, bytes)) = read.filter(|(total, _)| *total == length) else {
            return Err(io::Error::other(format!("fragment {digest} is missing or corrupt")));
        };
        chunk.extend_from_slice(&bytes);
        let offset = offset + bytes.len() as u32;
        if offset < length {
            rest.push_front(Unsent { digest, offset, length });
        }
    }
    Ok(chunk.into())
}

fn bundle_lost(digest: Digest, reason: &str) -> Problem {
    tracing::error!(%digest, reason, "cannot read the live bundle");
    Problem::of(StatusCode::INTERNAL_SERVER_ERROR, "bundle-lost", "cannot read the live bundle")
        .detail(format!("{digest}: {reason}"))
        .hint(
            "the live version keeps serving; publish the same version again to restore its \
             content",
        )
}
