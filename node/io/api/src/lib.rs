//! The API: HTTP/1.1 over TCP and over a Unix socket, for game services, operators and the command line.
//! [`routes`] lists every route; each resource has one module.
//!
//! Local clients are not authenticated, but a local request over TCP must name a loopback host, which
//! prevents DNS rebinding attacks from web pages. Remote clients need TLS and a token or key; see [`access`].
//! Errors are problem documents; see [`Problem`]. Every response about a channel carries its version,
//! generation, digest and staleness.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

pub mod access;
pub mod body;
pub mod bundle;
pub mod bundles;
mod cache;
mod caller;
pub mod channels;
mod connections;
pub mod consumers;
pub mod content;
pub mod cursor;
pub mod dead_letters;
pub mod etag;
pub mod evaluate;
pub mod events;
pub mod files;
pub mod heads;
pub mod health;
mod idle;
mod key_access;
pub mod keys;
pub mod kills;
mod limits;
pub mod metrics;
pub mod ofrep;
pub mod openapi;
mod outdated;
pub mod params;
pub mod publish;
pub mod receipts;
mod refusals;
mod remote;
mod repair;
pub mod roll;
pub mod routes;
pub mod ruleset;
pub mod served;
pub mod server;
pub mod signals;
pub mod socket;
pub mod status;
mod stored;
pub mod surveys;
pub mod tables;
mod targeting;
mod trace;
mod upload_body;
pub mod versions;
pub mod wait;

use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode};
use cairn_agent::agent::AgentHandle;
use cairn_gossip::channel_names::ALL_CHANNELS;
use cairn_runtime::live::{Caller, Live};
use cairn_sdk::report::Read;
use cairn_types::channels::Channel;
use cairn_types::problem::Problem;
use cairn_types::suggest;
use tokio::sync::watch;

pub use routes::{probes, router};
pub use server::{ApiConfig, ApiError, ApiServer};

/// A handle to the [`ApiState`]. The router clones it several times for each request.
#[derive(Clone)]
pub struct Api(Arc<ApiState>);

impl std::ops::Deref for Api {
    type Target = ApiState;

    fn deref(&self) -> &ApiState {
        &self.0
    }
}

/// The state shared by all handlers.
pub struct ApiState {
    pub agent: AgentHandle,
    /// Becomes true at shutdown, so that long polls respond immediately.
    pub stopping: watch::Receiver<bool>,
    kill_targets: Arc<stored::KillTargets>,
    cache: cache::ResponseCache,
}

/// Counts a request as a sign of a running game, unless one of Cairn's commands has sent it.
fn note_request(live: &Live, headers: &HeaderMap) {
    if caller(headers) == Caller::Game {
        live.note_request();
    }
}

/// Tells games from Cairn's own programs.
fn caller(headers: &HeaderMap) -> Caller {
    if outdated::client_release(headers).is_none() { Caller::Game } else { Caller::Unguarded }
}

/// Notes a game's read by name, so that a release does not remove the parameter or table.
fn note_read(live: &Live, headers: &HeaderMap, kind: Read, name: &str) {
    if caller(headers) == Caller::Game {
        live.note_read(kind, name);
    }
}

impl Api {
    /// Resolves a request's channel, which defaults to the only served channel.
    ///
    /// # Errors
    /// 400 if the request names no channel and there are several, 404 if the channel is not served here.
    pub fn channel<'a>(&'a self, requested: Option<&'a str>) -> Result<&'a str, Problem> {
        let channels = self.agent.channels();
        let known = || channels.iter().map(String::as_str);
        match (requested, channels) {
            (_, []) => Err(Problem::not_found(
                "unknown-channel",
                "this agent does not serve the channel",
                "it is a controller without a channel of its own",
            )
            .hint("send the request to an agent that serves the channel")),
            (Some(name), _) if channels.iter().any(|channel| channel == name) => Ok(name),
            (Some(name), _) => Err(Problem::not_found(
                "unknown-channel",
                "this agent does not serve the channel",
                format!("channel `{name}`"),
            )
            .hint(suggest::hint(name, known()))),
            (None, [only]) => Ok(only),
            (None, _) => Err(Problem::bad(
                "channel-missing",
                "a channel name is required",
                format!("this agent serves {} channels", channels.len()),
            )
            .hint(format!("add ?channel=; {}", suggest::hint("", known())))),
        }
    }

    /// Like [`Api::channel`], for operator requests. A controller also accepts a channel that it does not
    /// serve, if the channel has a record or another node serves it.
    pub async fn managed_channel<'a>(
        &'a self,
        requested: Option<&'a str>,
    ) -> Result<&'a str, Problem> {
        let served = self.channel(requested);
        let Some(name) = requested.filter(|_| served.is_err() && self.agent.is_controller()) else {
            return served;
        };
        let status = self.agent.status().await.map_err(Problem::stopped)?;
        let has_record = self.agent.channel_record(name).await.map_err(Problem::stopped)?.is_some();
        let names = status.fleet_channels();
        if has_record || names.contains(name) {
            return Ok(name);
        }
        served.map_err(|problem| {
            problem
                .detail(format!("channel `{name}`"))
                .hint(suggest::hint(name, names.iter().copied()))
        })
    }

    /// Like [`Api::managed_channel`], but a controller that serves no channel defaults to the fleet's only channel.
    async fn managed_or_default(&self, requested: Option<&str>) -> Result<String, Problem> {
        if requested.is_some() || !self.agent.channels().is_empty() {
            return self.managed_channel(requested).await.map(str::to_owned);
        }
        let status = self.agent.status().await.map_err(Problem::stopped)?;
        let known = self.agent.channel_views().await.map_err(Problem::stopped)?;
        let recorded = known.iter().map(|one| one.view()).collect::<Result<Vec<_>, _>>()?;
        match &cairn_control::command::fleet_channels(&status, &recorded)[..] {
            [only] => Ok(only.clone()),
            names => Err(Problem::bad(
                "channel-missing",
                "a channel name is required",
                format!("the fleet has {} channels", names.len()),
            )
            .hint(format!(
                "add ?channel=; {}",
                suggest::hint("", names.iter().map(String::as_str))
            ))),
        }
    }

    /// Returns the recorded state of a channel, which this agent need not serve.
    async fn channel_state(&self, channel: &str) -> Result<Channel, Problem> {
        let record = self.agent.channel_record(channel).await.map_err(Problem::stopped)?;
        Channel::of(channel, record.as_ref())
    }

    /// Checks that an event's channel is `*`, that this agent serves it, or that the fleet has a record of it.
    ///
    /// # Errors
    /// 404 otherwise, because a mistyped channel would reach no consumer. 503 until the agent has
    /// synchronized.
    pub async fn check_event_channel(&self, name: &str) -> Result<(), Problem> {
        let served = self.agent.channels();
        if name == ALL_CHANNELS || served.iter().any(|channel| channel == name) {
            return Ok(());
        }
        let known = self.agent.event_channel(name).await.map_err(Problem::stopped)?;
        if known.has_record {
            return Ok(());
        }
        if !known.is_synchronized {
            let title = "this agent does not know the fleet's channels yet";
            return Err(Problem::of(StatusCode::SERVICE_UNAVAILABLE, "unavailable", title)
                .hint("retry; if this persists, check the agent's seeds"));
        }
        let truncated: String = name.chars().take(128).collect();
        Err(Problem::not_found(
            "unknown-channel",
            "this agent does not know the channel",
            format!("channel `{truncated}`"),
        )
        .hint(suggest::hint(name, served.iter().map(String::as_str))))
    }

    /// Returns a channel's live version.
    ///
    /// # Errors
    /// As [`Api::channel`]; 503 before the first activation.
    pub fn live(&self, requested: Option<&str>) -> Result<Arc<Live>, Problem> {
        let channel = self.channel(requested)?;
        self.agent.live(channel).ok_or_else(|| {
            Problem::of(StatusCode::SERVICE_UNAVAILABLE, "nothing-live", "no version is live yet")
                .detail(format!("channel `{channel}` has never been activated on this node"))
                .hint("publish a version and roll it out; GET /v1/status reports the progress")
        })
    }

    /// Counts a request that uses a channel's rules as a sign of a running game.
    pub(crate) fn note_request(&self, requested: Option<&str>, headers: &HeaderMap) {
        if let Some(live) = self.channel(requested).ok().and_then(|name| self.agent.live(name)) {
            note_request(&live, headers);
        }
    }

    /// Like [`note_read`], for the live version of a request's channel. A conditional request counts too.
    pub(crate) fn note_read(
        &self,
        requested: Option<&str>,
        headers: &HeaderMap,
        kind: Read,
        name: &str,
    ) {
        if let Some(live) = self.channel(requested).ok().and_then(|name| self.agent.live(name)) {
            note_read(&live, headers, kind, name);
        }
    }

    pub async fn stopped(&self) {
        let mut stopping = self.stopping.clone();
        // An error means that the server has already stopped.
        let _ = stopping.wait_for(|stopping| *stopping).await;
    }
}
