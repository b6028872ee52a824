//! Authentication and authorization of remote clients. Loopback and Unix socket clients need no token.
//!
//! | role | credential | permissions |
//! |---|---|---|
//! | reader | a token | read, evaluate, consume events |
//! | publisher | a token | the same, plus publish events, send health signals, and upload versions signed by a publisher key |
//! | operator | any token | change live state with requests signed by an operator key: see [`crate::channels`] |
//! | publisher, operator, bridge | the signing key, on a controller | the calls of its role and scope in [`crate::routes`]; never events or signals |
//! | agent | its certificate, on the gossip port | none in this API |
//!
//! A token has the scope of the key that signed it, according to the current key list.
//!
//! An agent that receives a token therefore cannot use it to change which version is live, except that a
//! publisher token's health signals can fail a canary.

use std::time::SystemTime;

use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use cairn_core::Privilege;
use cairn_trust::token::{self, Grant, TokenRole};
use cairn_types::problem::Problem;

use crate::caller::Caller;
use crate::key_access::ClientKeys;
use crate::routes::{ROUTES, Route};
use crate::{Api, body};

/// Middleware that rejects a request unless its token or key authorizes it.
pub async fn guard(State(api): State<Api>, request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    let keys = head.extensions.get::<ClientKeys>().cloned();
    let authorized = match &keys {
        Some(keys) => {
            let (_, _, route) = find_route(&head);
            keys.authorize(&api, route, &mut head).await
        }
        None => authorize_token(&api, &mut head).await,
    };
    if let Err(problem) = authorized {
        return refuse(&api, problem, body).await;
    }
    let reader = keys.filter(|_| head.method.is_safe());
    let response = next.run(Request::from_parts(head, body)).await;
    // A key may be revoked during a long poll.
    let revoked = reader.and_then(|keys| keys.listed(&api.agent.verifier().keyring()).err());
    match revoked {
        Some(problem) => refuse(&api, problem, Body::empty()).await,
        None => response,
    }
}

async fn refuse(api: &Api, problem: Problem, body: Body) -> Response {
    api.agent.metrics().api_refused(&problem.code);
    tracing::debug!(code = problem.code, detail = problem.detail, "API request refused");
    body::discard(body).await;
    let is_unauthorized = problem.status == StatusCode::UNAUTHORIZED.as_u16();
    let mut response = problem.into_response();
    if is_unauthorized {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// Returns a request's method, the pattern of its path, and its route.
fn find_route(request: &Parts) -> (&str, &str, Option<&'static Route>) {
    let method = match request.method.as_str() {
        "HEAD" => "GET",
        method => method,
    };
    let path = request.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
    let route = ROUTES.iter().find(|route| route.method.as_str() == method && route.path == path);
    (method, path, route)
}

async fn authorize_token(api: &Api, request: &mut Parts) -> Result<(), Problem> {
    let (method, path, route) = find_route(request);
    // Plain health probes need no token. Their details require the reader role.
    if route.is_some_and(|route| route.role.is_none()) && request.uri.query().is_none() {
        return Ok(());
    }
    let unauthorized = |code, detail: &str| {
        Problem::of(StatusCode::UNAUTHORIZED, code, "authentication required")
            .detail(detail)
            .hint("create a token with `cairn token` and pass it with --token or CAIRN_TOKEN")
    };
    let header = request.headers.get(AUTHORIZATION);
    let header =
        header.ok_or_else(|| unauthorized("token-missing", "the request has no bearer token"))?;
    let parts = header.to_str().ok().and_then(|text| text.split_once(' '));
    let token = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map(|(_, t)| t);
    let Grant { role, scope } =
        token::check(token.unwrap_or_default(), api.agent.verifier(), SystemTime::now())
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
        _ => {
            let privilege = Privilege { is_reader: role == TokenRole::Reader, scope };
            Caller { privilege, has_token: true }.admit(api, route.subject, request).await
        }
    }
}
