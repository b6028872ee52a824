//! Behavior during an etcd outage. Only changes need etcd; serving games never waits for it.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_agent::agent::WATCHERS;
use cairn_coordinator::etcd::{Etcd, EtcdConfig};
use cairn_coordinator::{Coordinator, WatchEvent};
use cairn_gossip::Directive;
use cairn_harness::{exit, http, slot};
use cairn_tests::conformance::until;
use cairn_tests::consumer::Consumer;
use cairn_tests::fleet::{CHANNEL, Fleet, small_rules};
use cairn_tests::recorder::Recorder;
use serde_json::Value;
use tokio::time::timeout;

use crate::BINARY;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn agent_restarted_without_etcd_serves_and_gossips() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(6).start(3).await?;
    // The rollback target.
    fleet.deploy(&small_rules(), "0.9.0").await?;
    fleet.deploy(&small_rules(), "1.0.0").await?;
    let digest = fleet.ruleset(1, CHANNEL).await?["digest"].clone();

    fleet.etcd()?.stop().await?;
    fleet.agents[1].kill().await?;
    fleet.agents[1].start().await?;

    // Readiness means that the last good rule set is loaded, so the first request must succeed.
    let ready = http::send(fleet.agents[1].api()?, "GET", "/readyz?verbose", &[], "").await?;
    let text = String::from_utf8_lossy(&ready.body).into_owned();
    ensure!(ready.status == 200, "readyz: {} {text}", ready.status);
    ensure!(text.contains("1.0.0"), "readyz does not name the version that it serves: {text}");
    ensure!(
        text.contains("unreachable"),
        "readyz does not report that etcd is unreachable: {text}"
    );
    let served = fleet.ruleset(1, CHANNEL).await?;
    ensure!(served["version"] == "1.0.0" && served["digest"] == digest, "serves {served}");

    // Publishing a bundle needs the coordinator, and fails with a clear message and a distinct exit code.
    let rules = small_rules();
    let publish = fleet.cli(1)?.arg("publish").arg(&rules);
    let message = publish.stderr(exit::UNAVAILABLE, "--version 1.0.1").await?;
    ensure!(
        message.contains(&fleet.etcd_server()?.endpoint()),
        "the message does not name etcd's address: {message}"
    );

    // Even with a short timeout, the error gives the cause and the workaround.
    let rollback = ["rollback", "--reason", "hurry", "--timeout", "200ms"];
    let message = fleet.cli(1)?.stderr(exit::UNAVAILABLE, &rollback).await?;
    for part in ["coordinator is unreachable", "--break-glass --reason"] {
        ensure!(message.contains(part), "no {part:?} in: {message}");
    }

    // Publishing an event does not need the coordinator.
    let mut consumer = Consumer::start(2, fleet.agents[2].api_watch(), Recorder::default());
    let response = http::send(
        fleet.agents[1].api()?,
        "POST",
        "/v1/events",
        &[("idempotency-key", "while-etcd-is-gone")],
        r#"{"topic":"test.event","payload":{"n":1}}"#,
    )
    .await?
    .ok()?;
    consumer.await_event(&response["id"].as_str().context("an ack without id")?.parse()?).await?;

    // Once etcd is back, the refused bundle can be published.
    fleet.etcd()?.start_again().await?;
    fleet.deploy(&rules, "1.0.1").await?;
    ensure!(fleet.ruleset(1, CHANNEL).await?["version"] == "1.0.1", "1.0.1 is not live");

    // After etcd loses its data, the fleet restores the version records.
    fleet.etcd()?.restart_empty().await?;
    let etcd = Etcd::new(EtcdConfig::new(vec![fleet.etcd_server()?.endpoint()]))?;
    let mut watch = etcd.watch();
    until(&mut watch, "an old version in etcd", |event| match event {
        WatchEvent::Version(record) if record.version == "0.9.0" => Some(()),
        _ => None,
    })
    .await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn break_glass_rollback_at_non_watcher_reaches_etcd_later() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(60).start(WATCHERS + 2).await?;
    fleet.deploy(&small_rules(), "0.9.0").await?;
    fleet.deploy(&small_rules(), "1.0.0").await?;
    let agent = non_watcher(&fleet).await?;

    fleet.etcd()?.stop().await?;
    let break_glass =
        ["rollback", "--break-glass", "--reason", "drops too high", "--channel", CHANNEL];
    fleet.cli(agent)?.ok(&break_glass).await?;
    for index in 0..fleet.agents.len() {
        let live = fleet.ruleset(index, CHANNEL).await?;
        ensure!(
            live["version"] == "0.9.0" && live["generation"] == 3,
            "node-{index} serves {live}"
        );
    }

    // A watcher writes the rollback to etcd, where the next release finds it.
    fleet.etcd()?.start_again().await?;
    let etcd = Etcd::new(EtcdConfig::new(vec![fleet.etcd_server()?.endpoint()]))?;
    let mut watch = etcd.watch();
    until(&mut watch, "the rollback in etcd", |event| match event {
        WatchEvent::Channel { record, .. } => {
            let newest = Directive::decode(&record.newest()?.body).ok()?;
            (newest.generation == 3 && newest.break_glass).then_some(())
        }
        _ => None,
    })
    .await;
    // A break-glass rollback freezes the channel, so that automation cannot redeploy the bad version.
    let unfreeze = ["rollout", "unfreeze", "--reason", "fixed", "--channel", CHANNEL];
    fleet.cli(agent)?.ok(&unfreeze).await?;
    fleet.deploy(&small_rules(), "1.0.1").await?;
    ensure!(fleet.ruleset(agent, CHANNEL).await?["version"] == "1.0.1", "1.0.1 is not live");
    Ok(())
}

/// Waits until five agents watch etcd, and returns an agent that does not.
async fn non_watcher(fleet: &Fleet) -> Result<usize> {
    let is_non_watcher = |(_, status): &&(usize, Value)| status["coordinator"]["watches"] == false;
    let settled =
        fleet.until("etcd has five watchers", |all| all.iter().filter(is_non_watcher).count() == 2);
    let statuses =
        timeout(Duration::from_secs(30), settled).await.context("expected five watchers")??;
    Ok(statuses.iter().find(is_non_watcher).context("every agent watches")?.0)
}
