//! The API: HTTP/1.1 over TCP and over a Unix socket, for game services, people and the command
//! line. One file per noun.
//!
//! On this machine nobody is asked who they are, but a request over TCP must name a loopback host,
//! so that a web page cannot reach it by DNS tricks. From elsewhere it takes TLS and a token, see
//! [`access`]. Errors are problem documents, see [`problem`]. Every answer about a channel carries
//! version, generation, digest and staleness.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

pub mod access;
pub mod aside;
pub mod body;
pub mod bundle;
pub mod bundles;
pub mod channels;
mod connections;
pub mod consumers;
pub mod cursor;
pub mod etag;
pub mod evaluate;
pub mod events;
pub mod heads;
pub mod health;
mod idle;
pub mod keys;
pub mod kills;
pub mod metrics;
pub mod ofrep;
pub mod openapi;
pub mod params;
mod remote;
pub mod roll;
pub mod ruleset;
pub mod served;
pub mod server;
pub mod signals;
pub mod socket;
pub mod status;
pub mod versions;
pub mod wait;

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::StatusCode;
use axum::routing::{get, post, put};
use cairn_agent::agent::AgentHandle;
use cairn_runtime::live::Live;
use cairn_types::body::BODY_BYTES_MAX;
use cairn_types::problem::Problem;
use cairn_types::suggest;
use tokio::sync::watch;

pub use server::{ApiConfig, ApiError, ApiServer};

/// What every handler sees.
#[derive(Clone)]
pub struct Api {
    /// The agent that answers.
    pub agent: AgentHandle,
    /// Turns true when the server stops: whoever holds an answer back gives it now.
    pub stopping: watch::Receiver<bool>,
}

impl Api {
    /// The name of the channel that a request means: the one it names, else the only one.
    ///
    /// # Errors
    /// 400 when there are several and none is named, 404 when this agent does not serve it.
    pub fn channel<'a>(&'a self, named: Option<&'a str>) -> Result<&'a str, Problem> {
        let channels = self.agent.channels();
        let known = || channels.iter().map(String::as_str);
        match (named, channels) {
            (Some(name), _) if channels.iter().any(|channel| channel == name) => Ok(name),
            (Some(name), _) => Err(Problem::missing(
                "unknown-channel",
                "this agent does not serve the channel",
                format!("channel `{name}`"),
            )
            .hint(suggest::hint(name, known()))),
            (None, [only]) => Ok(only),
            (None, _) => Err(Problem::bad(
                "channel-missing",
                "the channel must be named",
                format!("this agent serves {} channels", channels.len()),
            )
            .hint(format!("add ?channel=; {}", suggest::hint("", known())))),
        }
    }

    /// What answers reads on a channel.
    ///
    /// # Errors
    /// As [`Api::channel`]; 503 before the first activation.
    pub fn live(&self, named: Option<&str>) -> Result<Arc<Live>, Problem> {
        let channel = self.channel(named)?;
        self.agent.live(channel).ok_or_else(|| {
            Problem::of(StatusCode::SERVICE_UNAVAILABLE, "nothing-live", "no version is live yet")
                .detail(format!("channel `{channel}` has never been activated on this node"))
                .hint("publish a version and roll it out; GET /v1/status says how far it is")
        })
    }

    /// Completes when the server stops.
    pub async fn stopped(&self) {
        let mut stopping = self.stopping.clone();
        // An error means that the server is gone already.
        let _ = stopping.wait_for(|stopping| *stopping).await;
    }
}

/// All routes, open to everybody: [`server`] puts a guard before them.
pub fn router(api: Api) -> Router {
    Router::new()
        .route("/v1/ruleset", get(ruleset::read))
        .route("/v1/params", get(params::list))
        .route("/v1/params/{name}", get(params::read))
        .route("/v1/evaluate", post(evaluate::evaluate))
        .route("/v1/socket", get(socket::open))
        .route("/v1/roll", post(roll::roll))
        .route("/v1/events", get(events::consume).post(events::publish))
        .route("/v1/events/aside", get(aside::list).post(aside::decide))
        .route("/v1/consumers/{name}/ack", post(consumers::ack))
        .route("/v1/bundle", get(bundle::read))
        .route("/v1/bundles", put(bundles::upload))
        .route("/v1/channels/{ruleset}/{name}", get(channels::read).post(channels::propose))
        .route("/v1/channels/{ruleset}/{name}/history", get(channels::history))
        .route("/v1/channels/{ruleset}/{name}/rollout", get(channels::rollout))
        .route("/v1/signals", post(signals::tell))
        .route("/v1/versions", get(versions::list))
        .route("/v1/heads/{digest}", get(heads::read))
        .route("/v1/kills", get(kills::list).post(kills::switch))
        .route("/v1/keys", post(keys::renew))
        .route("/v1/status", get(status::read))
        .route("/ofrep/v1/evaluate/flags", post(ofrep::all))
        .route("/ofrep/v1/evaluate/flags/{*key}", post(ofrep::one))
        .route("/openapi.json", get(openapi::read))
        .route("/livez", get(health::live))
        .route("/readyz", get(health::ready))
        .route("/metrics", get(metrics::read))
        .fallback(unknown_path)
        .method_not_allowed_fallback(unknown_method)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(api)
}

/// What a supervisor and a collector of figures need, for a listener that asks nobody who they are. It
/// changes nothing and tells no content of rules.
pub fn probes(api: Api) -> Router {
    Router::new()
        .route("/livez", get(health::live))
        .route("/readyz", get(health::ready_briefly))
        .route("/metrics", get(metrics::read))
        .fallback(async || {
            Problem::missing("unknown-path", "only probes and metrics are answered here", "")
                .hint("GET /metrics, /livez or /readyz; the API has an address of its own")
        })
        .with_state(api)
}

const PATHS: [&str; 24] = [
    "/v1/ruleset",
    "/v1/params",
    "/v1/evaluate",
    "/v1/socket",
    "/v1/roll",
    "/v1/events",
    "/v1/events/aside",
    "/v1/consumers/NAME/ack",
    "/v1/bundle",
    "/v1/bundles",
    "/v1/channels/RULESET/NAME",
    "/v1/channels/RULESET/NAME/history",
    "/v1/channels/RULESET/NAME/rollout",
    "/v1/signals",
    "/v1/versions",
    "/v1/kills",
    "/v1/keys",
    "/v1/status",
    "/ofrep/v1/evaluate/flags/KEY",
    "/openapi.json",
    "/livez",
    "/readyz",
    "/metrics",
    "/v1/params/NAME",
];

async fn unknown_path(uri: axum::http::Uri) -> Problem {
    Problem::missing("unknown-path", "there is nothing at this path", uri.path())
        .hint(suggest::hint(uri.path(), PATHS))
}

async fn unknown_method(method: axum::http::Method, uri: axum::http::Uri) -> Problem {
    Problem::of(StatusCode::METHOD_NOT_ALLOWED, "unknown-method", "the path has no such method")
        .detail(format!("{method} {}", uri.path()))
}
