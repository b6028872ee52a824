//! Who may do what over the network. On loopback and on the Unix socket nobody is asked.
//!
//! | role | shows | may |
//! |---|---|---|
//! | reader | a token | read, evaluate, consume events |
//! | publisher | a token | the same, publish events, signal how a version does, and upload versions signed by a publisher's key |
//! | operator | any token | change what is live by what an operator's key signed: see [`crate::channels`] |
//! | agent | its certificate, to the gossip port | nothing here |
//!
//! So an agent that is shown a token can read with it, and change nothing that is live.

use std::time::{Duration, SystemTime};

use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use cairn_trust::token::{self, TokenRole};
use cairn_types::problem::Problem;
use http_body_util::BodyExt as _;

use crate::Api;

/// How long a refused client may go on sending its request.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Which token a route wants, none where nobody is asked. What is not here is denied.
pub const ROUTES: [(&str, &str, Option<TokenRole>); 30] = [
    ("GET", "/livez", None),
    ("GET", "/readyz", None),
    ("GET", "/metrics", Some(TokenRole::Reader)),
    ("GET", "/v1/ruleset", Some(TokenRole::Reader)),
    ("GET", "/v1/params", Some(TokenRole::Reader)),
    ("GET", "/v1/params/{name}", Some(TokenRole::Reader)),
    ("POST", "/v1/evaluate", Some(TokenRole::Reader)),
    ("POST", "/v1/roll", Some(TokenRole::Reader)),
    ("GET", "/v1/socket", Some(TokenRole::Reader)),
    ("POST", "/ofrep/v1/evaluate/flags", Some(TokenRole::Reader)),
    ("POST", "/ofrep/v1/evaluate/flags/{*key}", Some(TokenRole::Reader)),
    ("GET", "/openapi.json", Some(TokenRole::Reader)),
    ("GET", "/v1/events", Some(TokenRole::Reader)),
    ("POST", "/v1/events", Some(TokenRole::Publisher)),
    ("GET", "/v1/events/aside", Some(TokenRole::Reader)),
    ("POST", "/v1/events/aside", Some(TokenRole::Publisher)),
    ("POST", "/v1/consumers/{name}/ack", Some(TokenRole::Reader)),
    ("GET", "/v1/bundle", Some(TokenRole::Reader)),
    ("PUT", "/v1/bundles", Some(TokenRole::Publisher)),
    ("GET", "/v1/channels/{ruleset}/{name}", Some(TokenRole::Reader)),
    ("POST", "/v1/channels/{ruleset}/{name}", Some(TokenRole::Reader)),
    ("GET", "/v1/channels/{ruleset}/{name}/history", Some(TokenRole::Reader)),
    ("GET", "/v1/channels/{ruleset}/{name}/rollout", Some(TokenRole::Reader)),
    ("POST", "/v1/signals", Some(TokenRole::Publisher)),
    ("GET", "/v1/kills", Some(TokenRole::Reader)),
    ("POST", "/v1/kills", Some(TokenRole::Reader)),
    ("POST", "/v1/keys", Some(TokenRole::Reader)),
    ("GET", "/v1/versions", Some(TokenRole::Reader)),
    ("GET", "/v1/heads/{digest}", Some(TokenRole::Reader)),
    ("GET", "/v1/status", Some(TokenRole::Reader)),
];

/// Lets a request through if its token may do what it asks for.
pub async fn guard(State(api): State<Api>, request: Request, next: Next) -> Response {
    let Err(problem) = permit(&api, &request) else { return next.run(request).await };
    api.agent.metrics().api_refused(&problem.code);
    tracing::debug!(code = problem.code, detail = problem.detail, "a request is refused");
    // A client that is still sending would see a broken connection in place of the reason.
    let mut body = request.into_body();
    let drain = async { while let Some(Ok(_)) = body.frame().await {} };
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, drain).await;
    let unknown = problem.status == StatusCode::UNAUTHORIZED.as_u16();
    let mut response = problem.into_response();
    if unknown {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

fn permit(api: &Api, request: &Request) -> Result<(), Problem> {
    let method = match request.method().as_str() {
        "HEAD" => "GET",
        method => method,
    };
    let path = request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str);
    let route = ROUTES.iter().find(|(verb, route, _)| *verb == method && *route == path);
    // Whether it lives and is ready: yes or no. Details are for readers.
    if matches!(route, Some((.., None))) && request.uri().query().is_none() {
        return Ok(());
    }
    let unauthorized = |code, detail: &str| {
        Problem::of(StatusCode::UNAUTHORIZED, code, "this agent wants a token")
            .detail(detail)
            .hint("make one with `cairn token` and give it as --token or CAIRN_TOKEN")
    };
    let header = request.headers().get(AUTHORIZATION);
    let header = header.ok_or_else(|| unauthorized("token-missing", "there is none"))?;
    let parts = header.to_str().ok().and_then(|text| text.split_once(' '));
    let token = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map(|(_, t)| t);
    let role = token::check(token.unwrap_or_default(), api.agent.verifier(), SystemTime::now())
        .map_err(|error| unauthorized(error.code(), &error.to_string()))?;
    let Some((.., needed)) = route else {
        return match path {
            // Nothing is there: the answer of every agent.
            "" => Ok(()),
            _ => Err(Problem::of(StatusCode::FORBIDDEN, "role-missing", "no token opens this")
                .detail(format!("{method} {path}"))),
        };
    };
    match needed {
        Some(needed) if role < *needed => {
            let title = "the token's role may not do this";
            Err(Problem::of(StatusCode::FORBIDDEN, "role-missing", title)
                .detail(format!("{method} {path} wants a {needed}'s token, this is a {role}'s"))
                .hint(format!("make one with `cairn token --role {needed}`")))
        }
        _ => Ok(()),
    }
}
