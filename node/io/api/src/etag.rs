//! Conditional requests and long polling for the live version.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use axum::http::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_bundle::targeting::Query;
use cairn_runtime::live::{Live, wall_ms};
use cairn_sdk::Scope;
use cairn_types::problem::Problem;

use crate::Api;
use crate::targeting::{self, Validity};

/// Returns whether `If-None-Match` matches `etag`.
pub fn matches(headers: &HeaderMap, etag: &str) -> bool {
    headers.get_all(IF_NONE_MATCH).iter().filter_map(|value| value.to_str().ok()).any(|value| {
        value.split(',').any(|tag| {
            let tag = tag.trim().trim_start_matches("W/");
            tag == "*" || tag.trim_matches('"') == etag.trim_matches('"')
        })
    })
}

/// The result of a conditional read.
pub enum Read {
    /// The client's tag is stale or absent. Holds the live version and its tag.
    Changed(Arc<Live>, String),
    /// The client's tag is current.
    Unchanged(String),
}

impl Read {
    fn of(live: Arc<Live>, tag: String, headers: &HeaderMap) -> Read {
        if matches(headers, &tag) { Read::Unchanged(tag) } else { Read::Changed(live, tag) }
    }
}

/// Adds the `ETag` and `Cache-Control` headers to a response.
pub fn with_tag<B>(mut response: Response<B>, tag: &str) -> Response<B> {
    if let Ok(tag) = HeaderValue::try_from(["\"", tag, "\""].concat()) {
        response.headers_mut().insert(ETAG, tag);
    }
    response.headers_mut().insert(CACHE_CONTROL, const { HeaderValue::from_static("no-cache") });
    response
}

pub fn not_modified(tag: &str) -> Response {
    with_tag(StatusCode::NOT_MODIFIED.into_response(), tag)
}

/// Waits up to `wait` for the live version's tag, as computed by `tag`, to differ from the client's.
///
/// The response, even a 304, must carry the tag of the version that was compared. With a newer version's tag,
/// the client would treat its stale body as current forever.
///
/// # Errors
/// As [`Api::live`], except that a channel without a version first waits up to `wait` for an activation.
pub async fn poll(
    api: &Api,
    channel: Option<&str>,
    headers: &HeaderMap,
    wait: Duration,
    tag: impl Fn(&Live) -> Result<String, Problem>,
) -> Result<Read, Problem> {
    if wait.is_zero() {
        let live = api.live(channel)?;
        return tag(&live).map(|tag| Read::of(live, tag, headers));
    }
    // Boxed, so that plain reads do not pay for the size of this future.
    Box::pin(poll_async(api, channel, headers, wait, move |live| std::future::ready(tag(&live))))
        .await
}

/// [`poll`] for values that depend on a player and a time, which defaults to the clock. `version_tag` also
/// selects the scope. Returns the time for which the tag was computed; the body must use the same.
pub(crate) async fn poll_values(
    api: &Api,
    channel: Option<&str>,
    headers: &HeaderMap,
    wait: Duration,
    (player, time): (u64, Option<i64>),
    version_tag: impl Fn(&Live) -> Result<(String, Scope), Problem>,
) -> Result<(Read, i64), Problem> {
    let read_ms = AtomicI64::new(0);
    let tag = |live: &Live| {
        let ((tag, scope), now_ms) = (version_tag(live)?, time.unwrap_or_else(wall_ms));
        read_ms.store(now_ms, Ordering::Relaxed);
        Ok(targeting::tag(live, tag, Query { scope: &scope, player, now_ms }))
    };
    let read = if wait.is_zero() || time.is_some() {
        poll(api, channel, headers, wait, tag).await
    } else {
        let validity = |live: &Live| Ok(Validity::of(live, &version_tag(live)?.1, wall_ms()));
        let tag = |live: Arc<Live>| std::future::ready(tag(&live));
        Box::pin(watch(api, channel, headers, wait, tag, validity)).await
    };
    Ok((read?, read_ms.load(Ordering::Relaxed)))
}

/// [`poll`] for a tag that is computed asynchronously.
pub async fn poll_async<F: Future<Output = Result<String, Problem>>>(
    api: &Api,
    channel: Option<&str>,
    headers: &HeaderMap,
    wait: Duration,
    tag: impl Fn(Arc<Live>) -> F,
) -> Result<Read, Problem> {
    watch(api, channel, headers, wait, tag, |_| Ok(Validity::default())).await
}

async fn watch<F: Future<Output = Result<String, Problem>>>(
    api: &Api,
    channel: Option<&str>,
    headers: &HeaderMap,
    wait: Duration,
    tag: impl Fn(Arc<Live>) -> F,
    validity: impl Fn(&Live) -> Result<Validity, Problem>,
) -> Result<Read, Problem> {
    let deadline = tokio::time::Instant::now() + wait;
    let mut changes = api.agent.live_changes();
    loop {
        // Mark before reading, so that a concurrent activation is not missed.
        changes.mark_unchanged();
        let live = api.live(channel);
        // Likewise before the tag, so that a scheduled change between the two is not missed.
        let validity = live.as_deref().map_or(Ok(Validity::default()), &validity)?;
        let outcome = match live {
            Ok(live) => tag(live.clone()).await.map(|tag| Read::of(live, tag, headers)),
            Err(problem) => Err(problem),
        };
        match outcome {
            Ok(Read::Changed(live, tag)) => return Ok(Read::Changed(live, tag)),
            Err(problem) if problem.code != "nothing-live" => return Err(problem),
            Ok(Read::Unchanged(_)) | Err(_) => {}
        }
        let woken = tokio::select! {
            changed = changes.changed() => changed.is_ok(),
            () = validity.ended() => true,
            () = tokio::time::sleep_until(deadline) => false,
            () = api.stopped() => false,
        };
        if !woken {
            return outcome;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_compare_weakly_and_in_lists() {
        let mut headers = HeaderMap::new();
        assert!(!matches(&headers, "\"a\""));
        headers.insert(IF_NONE_MATCH, "\"b\", W/\"a\"".parse().unwrap());
        assert!(matches(&headers, "\"a\""));
        assert!(!matches(&headers, "\"c\""));
        headers.insert(IF_NONE_MATCH, "*".parse().unwrap());
        assert!(matches(&headers, "\"c\""));
    }
}
