//! Rendered responses by URL, which local clients get without routing or encoding.
//!
//! A handler opts in for each response, and only if that follows from the URL and the [`Live`] version alone,
//! apart from `staleness_ms`, for as long as its [`Validity`] holds. An activation or a kill switch
//! replaces the `Live`, which invalidates its entries.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, Weak};

use axum::body::Body;
use axum::http::header::IF_NONE_MATCH;
use axum::http::{HeaderMap, Method, Request, Uri};
use axum::response::Response;
use cairn_agent::agent::AgentHandle;
use cairn_runtime::live::Live;
use cairn_sdk::report::Read;

use crate::targeting::Validity;

/// The cache is emptied when it would exceed this size. An entry of over a quarter of it is not stored.
const BYTES_MAX: usize = 512 << 10;
/// Estimated size of an entry without its URL and body.
const OVERHEAD_BYTES: usize = 1 << 10;
const STALENESS: &str = "\"staleness_ms\":";

#[derive(Default)]
pub(crate) struct ResponseCache(RwLock<Entries>);

#[derive(Default)]
struct Entries {
    by_url: BTreeMap<String, Entry>,
    /// The size of all entries since the cache was emptied, including replaced ones.
    bytes: usize,
}

struct Entry {
    channel: String,
    live: Weak<Live>,
    validity: Validity,
    /// What a hit counts as for health gates.
    read: Option<Read>,
    headers: HeaderMap,
    /// The body before and after the value of `staleness_ms`.
    body: [String; 2],
}

impl ResponseCache {
    /// Stores a successful response whose body begins with [`Live::served`].
    pub(crate) fn store(
        &self,
        uri: &Uri,
        live: &Arc<Live>,
        validity: Validity,
        read: Option<Read>,
        response: &Response<String>,
    ) {
        let (Some(url), Some(body)) = (uri.path_and_query(), split(response.body())) else {
            return;
        };
        let bytes = OVERHEAD_BYTES + url.as_str().len() + response.body().len();
        if bytes > BYTES_MAX / 4 {
            return;
        }
        let mut entries = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if entries.by_url.get(url.as_str()).is_some_and(|entry| entry.is_current(live)) {
            return;
        }
        if entries.bytes + bytes > BYTES_MAX {
            *entries = Entries::default();
        }
        let entry = Entry {
            channel: live.channel().to_owned(),
            live: Arc::downgrade(live),
            validity,
            read,
            headers: response.headers().clone(),
            body: body.map(str::to_owned),
        };
        entries.bytes += bytes;
        entries.by_url.insert(url.as_str().to_owned(), entry);
    }

    /// Answers a request that needs no authorization, unless it is conditional or traced. A hit takes the
    /// request's headers, to reuse their allocation.
    pub(crate) fn respond<B>(
        &self,
        agent: &AgentHandle,
        request: &mut Request<B>,
    ) -> Option<Response> {
        let mut names = request.headers().keys();
        if request.method() != Method::GET
            || names.any(|name| name == IF_NONE_MATCH || name.as_str() == "traceparent")
        {
            return None;
        }
        let entries = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let entry = entries.by_url.get(request.uri().path_and_query()?.as_str())?;
        let live = agent.live(&entry.channel).filter(|live| entry.is_current(live))?;
        crate::note_request(&live, request.headers());
        if let Some(read) = entry.read {
            live.count_read(read, "", Some(()));
            let name = request.uri().path().rsplit('/').next().unwrap_or_default();
            crate::note_read(&live, request.headers(), read, name);
        }
        let ([before, after], staleness) = (&entry.body, live.staleness_ms().to_string());
        let mut response = Response::new(Body::from([before.as_str(), &staleness, after].concat()));
        let headers = response.headers_mut();
        std::mem::swap(headers, request.headers_mut());
        headers.clear();
        for (name, value) in &entry.headers {
            headers.append(name, value.clone());
        }
        Some(response)
    }
}

impl Entry {
    fn is_current(&self, live: &Arc<Live>) -> bool {
        self.live.as_ptr() == Arc::as_ptr(live) && self.validity.holds()
    }
}

fn split(body: &str) -> Option<[&str; 2]> {
    let (before, rest) = body.split_at(body.find(STALENESS)? + STALENESS.len());
    Some([before, rest.trim_start_matches(|digit: char| digit.is_ascii_digit())])
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_staleness_of_the_version_is_cut_out() {
        let parts = [
            r#"{"version":"\"staleness_ms\":1","staleness_ms":"#,
            r#","params":{"staleness_ms":2}}"#,
        ];
        assert_eq!(super::split(&parts.join("1250")), Some(parts));
    }
}
