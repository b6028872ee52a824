//! Benchmarks how long a new node takes to catch up on 100,000 events, and the latency of its main loop,
//! on which games and consumers wait, during that time.
//!
//! `cargo xtask bench catching_up`. Four agents have the events and a fifth one joins; all share this
//! process, this machine's cores and one disk.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock")]

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use cairn_agent::agent::{self, AgentConfig, AgentHandle, PublishEvent};
use cairn_coordinator::embedded::Embedded;
use cairn_gossip::Level;
use cairn_ruleset::trust::Keyring;
use cairn_tests::fleet::CHANNEL;
use cairn_trust::directory;
use futures::{StreamExt, TryStreamExt, stream};

const AGENTS: usize = 4;
const EVENTS: usize = 100_000;
const PAYLOAD_BYTES: usize = 500;
/// Number of concurrent publishes.
const IN_FLIGHT: usize = 2_000;
const POLL_PERIOD: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    let memory_disk = Path::new("/dev/shm");
    let parent = if memory_disk.is_dir() { memory_disk.to_owned() } else { std::env::temp_dir() };
    let directory = tempfile::Builder::new().prefix("cairn-bench").tempdir_in(&parent)?;
    println!(
        "{AGENTS} agents with {EVENTS} events of {PAYLOAD_BYTES} bytes, state in {}",
        parent.display()
    );
    let trust = directory::create(&directory.path().join("keys"))?;
    let mut agents = Vec::new();
    for _ in 0..AGENTS {
        agents.push(start(directory.path(), &trust, &agents).await?);
    }
    let started = Instant::now();
    let published = stream::iter(0..EVENTS).map(|n| agents[n % AGENTS].publish_event(event()));
    published.buffer_unordered(IN_FLIGHT).try_for_each(|_| async { Ok(()) }).await?;
    println!("published in {:.1} s", started.elapsed().as_secs_f64());
    for agent in &agents {
        wait_for_events(agent).await?;
    }
    let joiner = start(directory.path(), &trust, &agents).await?;
    let joined = Instant::now();
    let longest = wait_for_events(&joiner).await?;
    println!(
        "figure: a new agent catches up on {EVENTS} events | {:.2} s, longest stall {:.1} ms",
        joined.elapsed().as_secs_f64(),
        longest.as_secs_f64() * 1e3
    );
    for agent in agents.into_iter().chain([joiner]) {
        agent.shutdown().await;
    }
    Ok(())
}

async fn start(directory: &Path, trust: &Keyring, peers: &[AgentHandle]) -> Result<AgentHandle> {
    let name = format!("node-{}", peers.len());
    let coordinator = Embedded::in_memory();
    let state = directory.join(&name);
    let channels = vec![CHANNEL.to_owned()];
    let mut config = AgentConfig::new(state, name, trust.clone(), coordinator, channels);
    config.seeds = peers.iter().take(3).map(|peer| peer.gossip_addr().into()).collect();
    agent::start(config).await.context("failed to start an agent")
}

fn event() -> PublishEvent {
    PublishEvent {
        channel: None,
        topic: "spawn".to_owned(),
        payload: Bytes::from(vec![b'7'; PAYLOAD_BYTES]),
        key: None,
        idempotency: None,
        has_fleet_key: false,
        names: None,
        may_repeat: false,
        context: None,
        level: Level::Local,
        timeout: TIMEOUT,
    }
}

/// Waits until an agent has every event. Returns the longest response time of its main loop.
async fn wait_for_events(agent: &AgentHandle) -> Result<Duration> {
    let (started, mut longest) = (Instant::now(), Duration::ZERO);
    loop {
        let requested = Instant::now();
        agent.known_keys(Vec::new()).await?;
        longest = longest.max(requested.elapsed());
        if agent.status().await?.log.events >= EVENTS as u64 {
            return Ok(longest);
        }
        ensure!(
            started.elapsed() < TIMEOUT,
            "{} is missing events after {TIMEOUT:?}",
            agent.name()
        );
        tokio::time::sleep(POLL_PERIOD).await;
    }
}
