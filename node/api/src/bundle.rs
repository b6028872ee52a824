//! `GET /v1/bundle`: the complete bundle of the live or an older version, for tools that compare versions.

use std::collections::VecDeque;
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

use crate::{Api, etag};

/// The type of an answer: the bytes of [`cairn_bundle::upload`].
pub const MEDIA_TYPE: &str = "application/vnd.cairn.bundle";

/// Query of a bundle.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Which {
    channel: Option<String>,
    /// Another version than the live one.
    digest: Option<Digest>,
    /// Leave out files, data tables, and text and list parameters. The result is not signed.
    #[serde(default)]
    rules_only: bool,
}

/// Bytes read from disk at a time: what a slow client makes us hold.
const PIECE_BYTES: u32 = 64 << 10;

/// A fragment that is still to be sent, from an offset on.
struct Rest {
    digest: Digest,
    offset: u32,
    length: u32,
}

/// The bundle that was live when the answer began. The reader checks it: every byte of it is
/// covered by a digest that the signed manifest names.
///
/// # Errors
/// See [`Api::live`]; 404 for a version that this agent does not hold, 500 when the disk no longer has what is live, which the log tells, too.
pub async fn read(
    State(api): State<Api>,
    Query(which): Query<Which>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let digest = match which.digest {
        Some(digest) => digest,
        None => live_digest(&api, which.channel.as_deref()).await?,
    };
    let tag = format!("\"{digest}{}\"", if which.rules_only { "-rules" } else { "" });
    if etag::matches(&headers, &tag) {
        return Ok((StatusCode::NOT_MODIFIED, [(ETAG, tag)]).into_response());
    }
    let store = api.agent.store().clone();
    let opened = tokio::task::spawn_blocking({
        let store = store.clone();
        move || open(&store, digest, which.rules_only)
    });
    let opened = opened.await.map_err(Problem::stopped)?;
    let (head, fragments) = opened.map_err(|reason| match which.digest {
        Some(_) => Problem::missing("unknown-version", "version not stored on this agent", reason)
            .hint(
                "agents retain the versions that their channels name; controllers also retain the \
                 newest published versions",
            ),
        None => lost(digest, &reason),
    })?;
    let length: u64 =
        head.len() as u64 + fragments.iter().map(|rest| u64::from(rest.length)).sum::<u64>();
    let body = Body::from_stream(stream::try_unfold(
        (store, Some(head), fragments),
        |(store, head, mut rest)| async move {
            if let Some(head) = head {
                return Ok::<_, io::Error>(Some((head, (store, None, rest))));
            }
            let Some(next) = rest.pop_front() else { return Ok(None) };
            let reading = tokio::task::spawn_blocking({
                let store = store.clone();
                move || piece(&store, next)
            });
            // An error ends the connection before the announced length: the client sees a bundle
            // that is cut short, never a wrong one.
            let (bytes, left) = reading.await.map_err(io::Error::other)??;
            if let Some(left) = left {
                rest.push_front(left);
            }
            Ok(Some((bytes, (store, None, rest))))
        },
    ));
    let mut response = body.into_response();
    let answer = response.headers_mut();
    answer.insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    answer.insert(CONTENT_LENGTH, HeaderValue::from(length));
    answer.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    if let Ok(tag) = HeaderValue::from_str(&tag) {
        answer.insert(ETAG, tag);
    }
    Ok(response)
}

/// The version that this agent serves. For a controller's other channels, the one that nodes outside a canary serve.
async fn live_digest(api: &Api, named: Option<&str>) -> Result<Digest, Problem> {
    let channel = api.operated_or_only(named).await?;
    if api.agent.channels().contains(&channel) {
        return Ok(api.live(Some(&channel))?.digest());
    }
    let standing = api.recorded(&channel).await?.stable_versions();
    standing.first().map(|version| version.digest).ok_or_else(|| {
        Problem::of(StatusCode::SERVICE_UNAVAILABLE, "nothing-live", "no version is live yet")
            .detail(format!("channel `{channel}` has no version"))
            .hint("publish a version and roll it out")
    })
}

fn open(
    store: &Store,
    digest: Digest,
    rules_only: bool,
) -> Result<(Bytes, VecDeque<Rest>), String> {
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
    let rest = upload::distinct(&manifest).map(|entry| Rest {
        digest: entry.digest,
        offset: 0,
        length: entry.length_bytes,
    });
    Ok((Bytes::from(upload::head(&bytes)), rest.collect()))
}

fn piece(store: &Store, next: Rest) -> io::Result<(Bytes, Option<Rest>)> {
    let Rest { digest, offset, length } = next;
    let read = store.piece(&digest, offset, PIECE_BYTES).map_err(io::Error::other)?;
    let Some((total, bytes)) = read.filter(|(total, _)| *total == length) else {
        return Err(io::Error::other(format!("fragment {digest} is missing or corrupt")));
    };
    // A fragment without bytes has no piece after its first, either.
    let offset = offset.saturating_add(bytes.len() as u32);
    let left = (offset < total && !bytes.is_empty()).then_some(Rest { digest, offset, length });
    Ok((bytes, left))
}

fn lost(digest: Digest, reason: &str) -> Problem {
    tracing::error!(%digest, reason, "cannot read the live bundle");
    Problem::of(StatusCode::INTERNAL_SERVER_ERROR, "bundle-lost", "cannot read the live bundle")
        .detail(format!("{digest}: {reason}"))
        .hint(
            "the live version keeps serving; publish the same version again to restore its \
             content",
        )
}
