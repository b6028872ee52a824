//! Timer broadcasts, and the leader's memory usage.

use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use cairn_harness::signal::{self, Signal};
use cairn_harness::{TIMEOUT, slot};
use serde_json::{Value, json};

use crate::control::fixture::{Cluster, PROD, Role};

const STAGING: &str = "hunt/staging";
const TIMER: &str = "timer \"beat\" { every = \"1s\" }
rule \"tick\" {\n  on = timer.beat\n  broadcast \"tick\" {}\n}\n";

/// Releases a version with a timer that fires every second, and with the rules in `more`.
async fn release_timer(cluster: &Cluster, channel: &str, more: &str) -> Result<()> {
    let folder = cluster.write_rules("hunt", "1.0.0", &[])?;
    fs::write(cluster.path(&folder).join("timer.rules.hcl"), [TIMER, more].concat())?;
    // On a busy machine, an unoptimised agent takes over 30 s to compile hundreds of fragments.
    let cli = cluster.cli(0)?.channel(channel).timeout(TIMEOUT);
    let timeout = format!("--timeout {}s", TIMEOUT.as_secs());
    cli.ok(&format!("publish {folder} --version 1.0.0 {timeout}")).await?;
    cli.ok(&format!("rollout 1.0.0 --reason test {timeout}")).await.map(drop)
}

pub(super) fn instant_ms(event: &Value) -> u64 {
    event["payload"]["instant_ms"].as_u64().expect("a broadcast has its instant")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn staging_timer_does_not_reach_production() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_agent(&[STAGING], &[]).await?;
    cluster.add_agent(&[PROD], &[]).await?;
    for agent in 0..2 {
        cluster.subscribe(agent, "game").await?;
    }
    release_timer(&cluster, STAGING, "").await?;
    assert_eq!(cluster.receive(0, "game", |_| true).await?[0]["channel"], STAGING);
    cluster.publish_event(0, "last").await?;
    assert_eq!(cluster.payloads(1, "game").await?, json!(["last"]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_controller_the_long_lived_agent_fires_the_timers() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    for _ in 0..3 {
        cluster.add(Role::SeedsOnly, &[PROD], &["--ephemeral"]).await?;
    }
    cluster.subscribe(2, "game").await?;
    release_timer(&cluster, PROD, "").await?;
    cluster.stop(0).await?;
    let fallback = cluster.status(1).await?["node"].clone();
    let fallback = fallback.as_str().context("a status has the node's id")?;
    cluster.receive(2, "game", |event| event["id"].to_string().contains(&fallback[..8])).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn instants_that_pass_during_a_pause_are_skipped() -> Result<()> {
    const PAUSE: Duration = Duration::from_secs(8);
    let _slot = slot::take();
    let cluster = Cluster::with_agents(1).await?;
    cluster.subscribe(0, "game").await?;
    release_timer(&cluster, PROD, "").await?;
    let first_ms = instant_ms(&cluster.receive(0, "game", |_| true).await?[0]);

    let process = cluster.agents[0].process().context("the agent runs")?;
    signal::send(process, Signal::STOP)?;
    // The length of the pause is the test's input.
    tokio::time::sleep(PAUSE).await;
    signal::send(process, Signal::CONT)?;

    let resumed_ms = first_ms + PAUSE.as_secs() * 1_000;
    let events = cluster.receive(0, "game", |event| instant_ms(event) > resumed_ms).await?;
    let instants: Vec<u64> = events.iter().map(instant_ms).collect();
    assert!(instants.windows(2).any(|pair| pair[1] - pair[0] >= 4_000), "{instants:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_memory_per_fragment_is_bounded() -> Result<()> {
    const FRAGMENTS: u64 = 300;
    let _slot = slot::take();
    let cluster = Cluster::with_agents(1).await?;
    cluster.subscribe(0, "game").await?;
    let status = format!("/proc/{}/status", cluster.agents[0].process().context("the agent runs")?);
    let anonymous_mib = || -> Result<u64> {
        let text = fs::read_to_string(&status)?;
        let line = text.lines().find(|line| line.starts_with("RssAnon:")).context("no RssAnon")?;
        Ok(line.split_whitespace().nth(1).context("no size")?.parse::<u64>()? / 1024)
    };
    let (before, mut rules) = (anonymous_mib()?, String::new());
    // Each trigger's rules are one fragment.
    for n in 0..FRAGMENTS {
        writeln!(
            rules,
            "trigger \"t{n}\" {{ fields = {{}} }}\nrule \"r{n}\" {{\n  on = t{n}\n  emit \"e\" {{}}\n}}"
        )?;
    }
    release_timer(&cluster, PROD, &rules).await?;
    cluster.receive(0, "game", |_| true).await?;
    let grown = anonymous_mib()?.saturating_sub(before);
    assert!(grown < FRAGMENTS / 2, "{FRAGMENTS} fragments took {grown} MiB");
    Ok(())
}
