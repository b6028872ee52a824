//! The route table. Routing, the role that a remote client needs, and the hint for an unknown path all
//! follow from it; a test compares `openapi.json` with it.

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{MethodFilter, MethodRouter, get, on};
use cairn_bundle::trust::Role;
use cairn_trust::token::TokenRole;
use cairn_types::problem::Problem;
use cairn_types::suggest;

use self::Method::{Delete, Get, Post, Put};
use self::Subject::{
    AllChannels, Channel, ChannelOrFleet, DigestOrChannel, ExactChannel, Fleet, Handler, Path,
    RulesetOrChannel, SignedBody,
};
use crate::caller::Subject;
use crate::{
    Api, bundle, bundles, channels, consumers, dead_letters, evaluate, events, files, heads,
    health, keys, kills, metrics, ofrep, openapi, params, publish, receipts, refusals, repair,
    roll, ruleset, signals, socket, status, surveys, tables, trace, versions,
};

/// One method on one path.
pub struct Route {
    /// `GET` routes also serve `HEAD`.
    pub method: Method,
    /// The path, with parameters in braces.
    pub path: &'static str,
    /// The lowest role that a remote client's token must have; `None` if it needs no token.
    pub role: Option<TokenRole>,
    /// The roles of the signing keys that may call it.
    pub(crate) keys: &'static [Role],
    pub(crate) subject: Subject,
    handler: fn(MethodFilter) -> MethodRouter<Api>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Get,
    Post,
    Put,
    Delete,
}

const ANYONE: Option<TokenRole> = None;
const READER: Option<TokenRole> = Some(TokenRole::Reader);
const PUBLISHER: Option<TokenRole> = Some(TokenRole::Publisher);

const SIGNERS: &[Role] = &[Role::Publisher, Role::Operator, Role::Bridge];
const RELEASERS: &[Role] = &[Role::Operator, Role::Bridge];
const OPERATORS: &[Role] = &[Role::Operator];
const PUBLISHERS: &[Role] = &[Role::Publisher];
const NO_KEY: &[Role] = &[];

/// Every route of the API. The routes that change channels, kill switches and keys need only a reader's
/// token, because their bodies must be signed. Among keys, only operators may evaluate, because
/// evaluations count towards health gates.
#[rustfmt::skip]
pub static ROUTES: &[Route] = &[
    route(Get, "/v1/ruleset", READER, SIGNERS, Channel, |method| on(method, ruleset::read)),
    route(Get, "/v1/params", READER, SIGNERS, Channel, |method| on(method, params::list)),
    route(Get, "/v1/params/{name}", READER, SIGNERS, Channel, |method| on(method, params::read)),
    route(Get, "/v1/tables", READER, SIGNERS, Channel, |method| on(method, tables::list)),
    route(Get, "/v1/tables/{name}", READER, SIGNERS, Channel, |method| on(method, tables::page)),
    route(Get, "/v1/tables/{name}/{*key}", READER, SIGNERS, Channel, |method| on(method, tables::row)),
    route(Get, "/v1/files", READER, SIGNERS, Channel, |method| on(method, files::list)),
    route(Get, "/v1/files/{*path}", READER, SIGNERS, Channel, |method| on(method, files::read)),
    route(Post, "/v1/evaluate", READER, OPERATORS, ExactChannel, |method| on(method, evaluate::evaluate)),
    route(Get, "/v1/socket", READER, NO_KEY, ExactChannel, |method| on(method, socket::open)),
    route(Post, "/v1/roll", READER, SIGNERS, Channel, |method| on(method, roll::roll)),
    route(Get, "/v1/events", READER, NO_KEY, Handler, |method| on(method, events::consume)),
    route(Post, "/v1/events", PUBLISHER, NO_KEY, Handler, |method| on(method, publish::single)),
    route(Post, "/v1/events/batch", PUBLISHER, NO_KEY, Handler, |method| on(method, publish::batch)),
    route(Get, "/v1/events/aside", READER, NO_KEY, AllChannels, |method| on(method, dead_letters::list)),
    route(Post, "/v1/events/aside", PUBLISHER, NO_KEY, AllChannels, |method| on(method, dead_letters::resolve)),
    route(Get, "/v1/consumers", READER, NO_KEY, Handler, |method| on(method, consumers::list)),
    route(Delete, "/v1/consumers/{name}", READER, NO_KEY, Handler, |method| on(method, consumers::delete)),
    route(Post, "/v1/consumers/{name}/ack", READER, NO_KEY, Handler, |method| on(method, consumers::ack)),
    route(Get, "/v1/bundle", READER, SIGNERS, DigestOrChannel, |method| on(method, bundle::read)),
    route(Put, "/v1/bundles", PUBLISHER, PUBLISHERS, SignedBody, |method| on(method, bundles::upload)),
    route(Get, "/v1/channels", READER, SIGNERS, Fleet, |method| on(method, channels::list)),
    route(Get, "/v1/channels/{ruleset}/{name}", READER, SIGNERS, Path, |method| on(method, channels::read)),
    route(Post, "/v1/channels/{ruleset}/{name}", READER, RELEASERS, Path, |method| on(method, channels::propose)),
    route(Get, "/v1/channels/{ruleset}/{name}/history", READER, SIGNERS, Path, |method| on(method, channels::history)),
    route(Get, "/v1/channels/{ruleset}/{name}/timeline", READER, SIGNERS, Path, |method| on(method, channels::timeline)),
    route(Get, "/v1/channels/{ruleset}/{name}/rollout", READER, SIGNERS, Path, |method| on(method, channels::rollout)),
    route(Get, "/v1/channels/{ruleset}/{name}/traffic", READER, SIGNERS, Path, |method| on(method, surveys::traffic)),
    route(Post, "/v1/channels/{ruleset}/{name}/preview", READER, SIGNERS, Path, |method| on(method, surveys::preview)),
    route(Post, "/v1/channels/{ruleset}/{name}/uses", READER, SIGNERS, Path, |method| on(method, surveys::uses)),
    route(Post, "/v1/signals", PUBLISHER, NO_KEY, ExactChannel, |method| on(method, signals::report)),
    route(Get, "/v1/versions", READER, SIGNERS, RulesetOrChannel, |method| on(method, versions::list)),
    route(Get, "/v1/heads/{digest}", READER, SIGNERS, Fleet, |method| on(method, heads::read)),
    route(Get, "/v1/kills", READER, SIGNERS, ChannelOrFleet, |method| on(method, kills::list)),
    route(Post, "/v1/kills", READER, OPERATORS, SignedBody, |method| on(method, kills::submit)),
    route(Post, "/v1/receipts", READER, RELEASERS, SignedBody, |method| on(method, receipts::store)),
    route(Post, "/v1/refusals", PUBLISHER, RELEASERS, Handler, |method| on(method, refusals::report)),
    route(Post, "/v1/repair", PUBLISHER, OPERATORS, Handler, |method| on(method, repair::run)),
    route(Get, "/v1/keys", READER, SIGNERS, Fleet, |method| on(method, keys::read)),
    route(Post, "/v1/keys", READER, SIGNERS, SignedBody, |method| on(method, keys::install)),
    route(Get, "/v1/status", READER, SIGNERS, Fleet, |method| on(method, status::read)),
    route(Post, "/ofrep/v1/evaluate/flags", READER, NO_KEY, Handler, |method| on(method, ofrep::bulk)),
    route(Post, "/ofrep/v1/evaluate/flags/{*key}", READER, NO_KEY, Handler, |method| on(method, ofrep::single)),
    route(Get, "/openapi.json", READER, NO_KEY, Fleet, |method| on(method, openapi::read)),
    route(Get, "/livez", ANYONE, SIGNERS, Fleet, |method| on(method, health::live)),
    route(Get, "/readyz", ANYONE, SIGNERS, Fleet, |method| on(method, health::ready)),
    route(Get, "/metrics", READER, NO_KEY, Fleet, |method| on(method, metrics::read)),
];

const fn route(
    method: Method,
    path: &'static str,
    role: Option<TokenRole>,
    keys: &'static [Role],
    subject: Subject,
    handler: fn(MethodFilter) -> MethodRouter<Api>,
) -> Route {
    assert!(
        matches!(method, Get) || !matches!(subject, Fleet),
        "a route that changes or evaluates something must apply the client's scope"
    );
    Route { method, path, role, keys, subject, handler }
}

impl Route {
    /// The path as hints show it: `/v1/params/NAME`.
    fn usage(&self) -> String {
        let parts = self.path.split('/').map(|part| match part.strip_prefix('{') {
            Some(parameter) => parameter.trim_matches(['*', '}']).to_uppercase(),
            None => part.to_owned(),
        });
        parts.collect::<Vec<_>>().join("/")
    }
}

impl Method {
    pub fn as_str(self) -> &'static str {
        match self {
            Get => "GET",
            Post => "POST",
            Put => "PUT",
            Delete => "DELETE",
        }
    }

    fn filter(self) -> MethodFilter {
        match self {
            Get => MethodFilter::GET,
            Post => MethodFilter::POST,
            Put => MethodFilter::PUT,
            Delete => MethodFilter::DELETE,
        }
    }
}

/// The routes that use only the live versions, and so are served while the agent reads its event log.
const EARLY: [&str; 9] = [
    "/v1/ruleset",
    "/v1/params",
    "/v1/tables",
    "/v1/files",
    "/v1/evaluate",
    "/v1/socket",
    "/v1/roll",
    "/v1/signals",
    "/ofrep/",
];

/// Holds a request until the agent has started. An upgrade of the chart replaces the next pod once the probes answer.
async fn started(
    State(api): State<Api>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    api.agent.started().await.map_err(Problem::stopped)?;
    Ok(next.run(request).await)
}

/// All routes, without authorization: [`crate::server`] adds a guard for each listener.
pub fn router(api: Api) -> Router {
    let add = |router: Router<Api>, route: &Route| {
        let handler = (route.handler)(route.method.filter());
        // That handler waits itself, once it has recorded the consumer's arrival.
        let is_consume = (route.method, route.path) == (Get, "/v1/events");
        match is_consume || EARLY.iter().any(|prefix| route.path.starts_with(prefix)) {
            true => router.route(route.path, handler),
            false => {
                router.route(route.path, handler.layer(from_fn_with_state(api.clone(), started)))
            }
        }
    };
    let mut routes = ROUTES.iter().fold(Router::new(), add);
    // Added only when needed, because a layer costs every evaluation an allocation.
    if cairn_agent::telemetry::exports_spans() {
        routes = routes.layer(axum::middleware::from_fn(trace::continue_trace));
    }
    routes.fallback(unknown_path).method_not_allowed_fallback(unknown_method).with_state(api)
}

/// The routes of the unauthenticated listener: health and metrics. Read-only, and without rule content.
pub fn probes(api: Api) -> Router {
    Router::new()
        .route("/livez", get(health::live))
        .route("/readyz", get(health::ready_plain))
        .route("/metrics", get(metrics::read))
        .layer(from_fn_with_state(api.clone(), started))
        .fallback(async || {
            Problem::not_found(
                "unknown-path",
                "this address serves only health probes and metrics",
                "",
            )
            .hint("GET /metrics, /livez or /readyz; the API listens on a separate address")
        })
        .with_state(api)
}

async fn unknown_path(uri: axum::http::Uri) -> Problem {
    let mut paths: Vec<String> = ROUTES.iter().map(Route::usage).collect();
    paths.dedup();
    Problem::not_found("unknown-path", "unknown path", uri.path())
        .hint(suggest::hint(uri.path(), paths.iter().map(String::as_str)))
}

async fn unknown_method(method: axum::http::Method, uri: axum::http::Uri) -> Problem {
    Problem::of(
        StatusCode::METHOD_NOT_ALLOWED,
        "unknown-method",
        "method not allowed for this path",
    )
    .detail(format!("{method} {}", uri.path()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unknown_path_suggests_nearest_route() {
        for (path, expected) in [
            ("/v1/statsu", "/v1/status"),
            ("/v1/head/DIGEST", "/v1/heads/DIGEST"),
            ("/ofrep/v1/evaluate/flag/KEY", "/ofrep/v1/evaluate/flags/KEY"),
        ] {
            let problem = unknown_path(path.parse().unwrap()).await;
            assert_eq!(problem.hint, Some(format!("did you mean `{expected}`?")));
        }
    }
}
