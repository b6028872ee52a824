//! Authentication and authorization of remote clients. Loopback and Unix socket clients need no token.
//!
//! | role | credential | permissions |
//! |---|---|---|
//! | reader | a token | read, evaluate, consume events |
//! | publisher | a token | the same, plus publish events, send health signals, and upload versions signed by a publisher key |
//! | operator | any token | change live state with requests signed by an operator key: see [`crate::channels`] |
//! | agent | its certificate, on the gossip port | none in this API |
//!
//! An agent that receives a token therefore cannot use it to change which version is live, except that a
//! publisher token's health signals can fail a canary.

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

/// Timeout for draining the body of a rejected request.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Middleware that rejects a request unless its token authorizes it.
pub async fn guard(State(api): State<Api>, request: Request, next: Next) -> Response {
    let Err(problem) = authorize(&api, &request) else { return next.run(request).await };
    api.agent.metrics().api_refused(&problem.code);
    tracing::debug!(code = problem.code, detail = problem.detail, "API request refused");
    // A client that is still sending would otherwise see a connection reset instead of the error.
    let mut body = request.into_body();
    let drain = async { while let Some(Ok(_)) = body.frame().await {} };
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, drain).await;
    let is_unauthorized = problem.status == StatusCode::UNAUTHORIZED.as_u16();
    let mut response = problem.into_response();
    if is_unauthorized {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

fn authorize(api: &Api, request: &Request) -> Result<(), Problem> {
    let method = match request.method().as_str() {
        "HEAD" => "GET",
        method => method,
    };
    let path = request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str);
    let route = ROUTES.iter().find(|route| route.method.as_str() == method && route.path == path);
    // Plain health probes need no token. Their details require the reader role.
    if route.is_some_and(|route| route.role.is_none()) && request.uri().query().is_none() {
        return Ok(());
    }
    let unauthorized = |code, detail: &str| {
        Problem::of(StatusCode::UNAUTHORIZED, code, "authentication required")
            .detail(detail)
            .hint("create a token with `cairn token` and pass it with --token or CAIRN_TOKEN")
    };
    let header = request.headers().get(AUTHORIZATION);
    let header =
        header.ok_or_else(|| unauthorized("token-missing", "the request has no bearer token"))?;
    let parts = header.to_str().ok().and_then(|text| text.split_once(' '));
    let token = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map(|(_, t)| t);
    let role = token::check(token.unwrap_or_default(), api.agent.verifier(), SystemTime::now())
        .map_err(|error| unauthorized(error.code(), &error.to_string()))?;
    let Some(route) = route else {
        return match path {
            // An unknown path falls through to the usual 404.
            "" => Ok(()),
            _ => Err(Problem::of(
                StatusCode::FORBIDDEN,
                "role-missing",
                "no role has access to this route",
            )
            .detail(format!("{method} {path}"))),
        };
    };
    match route.role {
        Some(needed) if role < needed => {
            let title = "the token's role is not authorized for this request";
            Err(Problem::of(StatusCode::FORBIDDEN, "role-missing", title)
                .detail(format!(
                    "{method} {path} requires the {needed} role, but the token has the {role} \
                     role"
                ))
                .hint(format!("create a token with `cairn token --role {needed}`")))
        }
        _ => Ok(()),
    }
}
