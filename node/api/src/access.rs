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
use cairn_trust::token;
use cairn_types::problem::Problem;
use http_body_util::BodyExt as _;

use crate::Api;
use crate::routes::ROUTES;

/// How long a refused client may go on sending its request.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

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
    let route = ROUTES.iter().find(|route| route.method.as_str() == method && route.path == path);
    // Whether it lives and is ready: yes or no. Details are for readers.
    if route.is_some_and(|route| route.role.is_none()) && request.uri().query().is_none() {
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
    let Some(route) = route else {
        return match path {
            // Nothing is there: the answer of every agent.
            "" => Ok(()),
            _ => Err(Problem::of(StatusCode::FORBIDDEN, "role-missing", "no token opens this")
                .detail(format!("{method} {path}"))),
        };
    };
    match route.role {
        Some(needed) if role < needed => {
            let title = "the token's role may not do this";
            Err(Problem::of(StatusCode::FORBIDDEN, "role-missing", title)
                .detail(format!("{method} {path} wants a {needed}'s token, this is a {role}'s"))
                .hint(format!("make one with `cairn token --role {needed}`")))
        }
        _ => Ok(()),
    }
}
