//! Host validation: a request must be addressed to this machine.
//!
//! A web page can make a browser resolve the page's own name to 127.0.0.1 and so reach services on loopback
//! (DNS rebinding). Such a request still carries the page's name in `Host`.

use axum::extract::Request;
use axum::http::header::{HOST, HeaderName, ORIGIN};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use crate::problem::Problem;

/// Accepts a request only if its `Host` and any `Origin` header name a loopback host.
pub async fn guard(request: Request, next: Next) -> Response {
    match rejection(&request, &[]) {
        Some(response) => response,
        None => next.run(request).await,
    }
}

/// Returns the response to a request that [`guard`] does not accept. Other sites may link to the paths in
/// `pages`, which must have no side effects: they can neither read nor embed such a page.
pub fn rejection<B>(request: &Request<B>, pages: &[&str]) -> Option<Response> {
    let (name, value) = foreign_header(request.headers())?;
    let has = |name: &str, value: &str| request.headers().get(name).is_some_and(|one| one == value);
    // `foreign_header` checks this header last, so the host and the origin are local.
    if name == "sec-fetch-site"
        && request.method() == Method::GET
        && pages.contains(&request.uri().path())
        && has("sec-fetch-mode", "navigate")
        && has("sec-fetch-dest", "document")
    {
        return None;
    }
    let title = "this API accepts only requests for localhost";
    let problem = Problem::of(StatusCode::FORBIDDEN, "foreign-host", title)
        .detail(format!("the request's {name} is `{}`", truncate(&value)))
        .hint("use http://127.0.0.1:PORT, http://localhost:PORT or the Unix socket");
    Some(problem.into_response())
}

/// Returns the first header that identifies a request as non-local or cross-site.
///
/// A plain link or image carries no `Origin`, but modern browsers mark it as cross-site in `Sec-Fetch-Site`.
/// Without this check, such a GET of `/v1/events` would end the session of a real consumer.
fn foreign_header(headers: &HeaderMap) -> Option<(HeaderName, String)> {
    let refused = |name: HeaderName, passes: fn(&str) -> bool| {
        let texts = headers.get_all(&name).iter();
        let mut texts = texts.map(|value| String::from_utf8_lossy(value.as_bytes()));
        let text = texts.find(|text| !passes(text))?.into_owned();
        Some((name, text))
    };
    refused(HOST, is_local)
        .or_else(|| refused(ORIGIN, is_local))
        .or_else(|| refused(const { HeaderName::from_static("sec-fetch-site") }, is_same_origin))
}

fn is_same_origin(text: &str) -> bool {
    matches!(text, "same-origin" | "none")
}

fn is_local(text: &str) -> bool {
    let text = text.strip_prefix("http://").unwrap_or(text);
    let host = match text.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => text.split(':').next().unwrap_or_default(),
    };
    if host == "127.0.0.1" || host.eq_ignore_ascii_case("localhost") {
        return true;
    }
    host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

fn truncate(text: &str) -> String {
    text.chars().take(100).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_of_every_header_counts() {
        let check = |pairs: &[(&'static str, &'static str)], refused: Option<&str>| {
            let mut headers = HeaderMap::new();
            for (name, value) in pairs {
                headers.append(*name, value.parse().unwrap());
            }
            let found = foreign_header(&headers).map(|(_, value)| value);
            assert_eq!(found.as_deref(), refused, "{pairs:?}");
        };
        check(&[("host", "localhost:1")], None);
        check(&[("host", "localhost:1"), ("host", "evil.example")], Some("evil.example"));
        check(&[("host", "localhost:1"), ("sec-fetch-site", "none")], None);
        check(&[("host", "localhost:1"), ("sec-fetch-site", "same-origin")], None);
        check(&[("host", "localhost:1"), ("sec-fetch-site", "cross-site")], Some("cross-site"));
        check(&[("host", "localhost:1"), ("origin", "null")], Some("null"));
    }

    #[test]
    fn other_sites_may_only_navigate_to_the_named_pages() {
        for (method, path, host, mode, destination, passes) in [
            ("GET", "/console?channel=a/b", "localhost", "navigate", "document", true),
            ("POST", "/console", "localhost", "navigate", "document", false),
            ("GET", "/console/live", "localhost", "navigate", "document", false),
            ("GET", "/v1/events", "localhost", "navigate", "document", false),
            ("GET", "/console", "chat.example", "navigate", "document", false),
            ("GET", "/console", "localhost", "navigate", "iframe", false),
            ("GET", "/console", "localhost", "no-cors", "document", false),
        ] {
            let request = Request::builder()
                .method(method)
                .uri(path)
                .header(HOST, host)
                .header("sec-fetch-site", "cross-site")
                .header("sec-fetch-mode", mode)
                .header("sec-fetch-dest", destination)
                .body(())
                .unwrap();
            assert_eq!(rejection(&request, &["/console"]).is_none(), passes, "{request:?}");
            assert!(rejection(&request, &[]).is_some());
        }
    }

    #[test]
    fn only_loopback_names_pass() {
        for host in
            ["127.0.0.1:7600", "localhost", "LOCALHOST:1", "[::1]:7600", "http://127.0.0.1:1"]
        {
            assert!(is_local(host), "{host}");
        }
        for host in ["", "evil.example:7600", "127.0.0.1.evil.example", "10.0.0.1", "null", "[::2]"]
        {
            assert!(!is_local(host), "{host}");
        }
    }
}
