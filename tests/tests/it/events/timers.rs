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
    let marker = json!({"topic": "t", "channel": "*", "payload": "last"});
    cluster.post(0, "/v1/events", None, &marker).await?.ok()?;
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
async fn after_a_pause_or_a_restart_only_the_latest_missed_instant_fires() -> Result<()> {
    const OUTAGE: Duration = Duration::from_secs(9);
    const SKIPPING: &str = "timer \"calm\" {\n  every = \"1s\"\n  missed = \"skip\"\n}
rule \"tock\" {\n  on = timer.calm\n  broadcast \"tock\" {}\n}\n";
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.subscribe(0, "game").await?;
    release_timer(&cluster, PROD, SKIPPING).await?;
    let until_now = async |cluster: &Cluster| {
        let now_ms = cairn_types::clock::wall_ms();
        cluster
            .receive(0, "game", |event| event["topic"] == "tock" && instant_ms(event) > now_ms)
            .await
    };
    until_now(&cluster).await?;

    // The length of each outage is the test's input.
    let process = cluster.agents[0].process().context("the agent runs")?;
    signal::send(process, Signal::STOP)?;
    tokio::time::sleep(OUTAGE).await;
    signal::send(process, Signal::CONT)?;
    until_now(&cluster).await?;
    cluster.stop(0).await?;
    tokio::time::sleep(OUTAGE).await;
    cluster.start(0).await?;

    let events = until_now(&cluster).await?;
    let [ticks, tocks] = ["tick", "tock"].map(|topic| {
        Vec::from_iter(events.iter().filter(|event| event["topic"] == topic).map(instant_ms))
    });
    assert!(ticks.is_sorted_by(|a, b| a < b), "{ticks:?}");
    let outages = Vec::from_iter(tocks.array_windows().filter(|[last, next]| next - last >= 4_000));
    assert!(outages.len() >= 2, "{tocks:?}");
    for [last, next] in outages {
        // The outage may have begun between the two timers' events.
        let late = ticks.iter().filter(|at_ms| (last + 2_000..*next).contains(*at_ms));
        assert_eq!(Vec::from_iter(late), [&(next - 1_000)], "{ticks:?} and {tocks:?}");
    }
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
