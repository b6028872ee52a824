//! A small game server that uses the treasure hunt's rules, and a load generator for it.
//!
//! One thread runs the game loop at 60 frames per second and evaluates the rules in process ([`world`]).
//! Player connections ([`protocol`]) and the agent's events ([`fleet`]) are handled on a separate thread, so
//! the game loop never waits for I/O.
#![expect(clippy::disallowed_methods, reason = "a game runs on the real clock")]

pub mod fleet;
pub mod players;
pub mod protocol;
pub mod world;

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use cairn_sdk::{Reader, Scope, Version};

/// An example game server for the treasure hunt.
#[derive(Clone, Debug, clap::Parser)]
#[command(name = "hunt-server")]
pub struct Settings {
    /// Address to listen on for players
    #[arg(long, default_value = "127.0.0.1:7777")]
    pub listen: SocketAddr,
    /// The agent's games directory, as printed by `cairn dev`
    #[arg(long, env = "CAIRN_GAMES", default_value = "/run/cairn/games")]
    pub games: PathBuf,
    /// The agent's API address; without it, fleet-wide events are disabled
    #[arg(long, env = "CAIRN_ADDR")]
    pub agent: Option<String>,
    /// Channel to read the rules from
    #[arg(long, default_value = "treasure_hunt/dev")]
    pub channel: String,
    /// Consumer name, unique among the servers that use the same agent
    #[arg(long, default_value = "hunt-server")]
    pub name: String,
    /// Zone that selects parameter overrides; by default the agent's
    #[arg(long, env = "CAIRN_ZONE")]
    pub zone: Option<String>,
    /// Fallback bundle from `cairn build --out`, used until the agent activates a version
    #[arg(long)]
    pub bundle: Option<PathBuf>,
}

/// Runs the server until `stop` completes, and calls `ready` with the listening address.
///
/// # Errors
/// If startup fails. Later errors do not stop the server.
pub fn run(
    settings: &Settings,
    ready: impl FnOnce(SocketAddr),
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<()> {
    let scope = Scope::new(settings.zone.as_deref(), None)?;
    let rules = match &settings.bundle {
        None => Reader::open_at(&settings.games, &settings.channel, scope)?,
        Some(file) => Reader::starting_with(
            Version::shipped(file, scope)?,
            &settings.games,
            &settings.channel,
        )?,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("cannot start the I/O runtime")?;
    let stop = runtime.spawn(stop);
    let (inputs, inbox) = tokio::sync::mpsc::channel(protocol::INPUTS_MAX);
    let listener = runtime.block_on(tokio::net::TcpListener::bind(settings.listen));
    let listener = listener.with_context(|| format!("cannot listen on {}", settings.listen))?;
    ready(listener.local_addr()?);
    runtime.spawn(protocol::accept(listener, inputs.clone()));
    let events = settings.agent.as_deref().map(|agent| {
        let (events, outbox) = tokio::sync::mpsc::channel(fleet::EVENTS_MAX);
        let agent = agent.trim_start_matches("http://").to_owned();
        runtime.spawn(fleet::publish(agent.clone(), outbox));
        runtime.spawn(fleet::consume(agent, settings.name.clone(), inputs));
        events
    });
    world::World::new(rules, &settings.name, events).run(inbox, || stop.is_finished());
    Ok(())
}
