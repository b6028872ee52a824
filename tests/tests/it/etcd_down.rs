//! etcd decides, and nothing that serves a game waits for it: what works while it is gone.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn::agent::WATCHERS;
use cairn::coordinator::conformance::until;
use cairn::coordinator::etcd::{Etcd, EtcdConfig};
use cairn::coordinator::{Coordinator, WatchEvent};
use cairn_gossip::Directive;
use cairn_harness::{deadline, exit, http};
use cairn_tests::consumer::Consumer;
use cairn_tests::fleet::{CHANNEL, Fleet, example};
use cairn_tests::recorder::Recorder;
use serde_json::Value;
use tokio::time::timeout;

use crate::BINARY;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn an_agent_that_restarts_without_etcd_serves_and_gossips() -> Result<()> {
    let _serial = deadline::lock();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(6).start(3).await?;
    // Something to go back to.
    fleet.deploy(&example(), "0.9.0").await?;
    fleet.deploy(&example(), "1.0.0").await?;
    let digest = fleet.ruleset(1, CHANNEL).await?["digest"].clone();

    fleet.etcd()?.stop().await?;
    fleet.agents[1].kill().await?;
    fleet.agents[1].start().await?;

    // Ready means that a last-good rule set is loaded; the first question is answered from it.
    let ready = http::send(fleet.agents[1].api()?, "GET", "/readyz?verbose", &[], "").await?;
    let text = String::from_utf8_lossy(&ready.body).into_owned();
    ensure!(ready.status == 200, "readyz: {} {text}", ready.status);
    ensure!(text.contains("1.0.0"), "readyz does not name the version that it serves: {text}");
    ensure!(text.contains("unreachable"), "readyz does not say that etcd is unreachable: {text}");
    let served = fleet.ruleset(1, CHANNEL).await?;
    ensure!(served["version"] == "1.0.0" && served["digest"] == digest, "serves {served}");

    // Publishing a bundle needs the one who decides: refused, in words, with its own exit code.
    let rules = example();
    let publish = fleet.cli(1)?.arg("publish").arg(&rules);
    let message = publish.stderr(exit::UNAVAILABLE, "--version 1.0.1").await?;
    ensure!(
        message.contains(&fleet.etcd_server()?.endpoint()),
        "the message does not name etcd's address: {message}"
    );

    // Somebody in a hurry hears the reason too, not only that time ran out, and what works now.
    let hasty = ["rollback", "--reason", "hurry", "--timeout", "200ms"];
    let message = fleet.cli(1)?.stderr(exit::UNAVAILABLE, &hasty).await?;
    for part in ["coordinator is unreachable", "--break-glass --reason"] {
        ensure!(message.contains(part), "no {part:?} in: {message}");
    }

    // Publishing an event does not.
    let mut consumer = Consumer::start(2, fleet.agents[2].api_watch(), Recorder::default());
    let answer = http::send(
        fleet.agents[1].api()?,
        "POST",
        "/v1/events",
        &[("idempotency-key", "while-etcd-is-gone")],
        r#"{"topic":"test.event","payload":{"n":1}}"#,
    )
    .await?
    .ok()?;
    consumer.has(&answer["id"].as_str().context("an ack without id")?.parse()?).await?;

    // Back again: the refused bundle can be published now.
    fleet.etcd()?.start_again().await?;
    fleet.deploy(&rules, "1.0.1").await?;
    ensure!(fleet.ruleset(1, CHANNEL).await?["version"] == "1.0.1", "1.0.1 is not live");

    // It lost everything: the fleet tells it which content its version numbers have.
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
async fn an_agent_that_never_watched_etcd_breaks_the_glass_and_etcd_is_told_later() -> Result<()> {
    let _serial = deadline::lock();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(60).start(WATCHERS + 2).await?;
    fleet.deploy(&example(), "0.9.0").await?;
    fleet.deploy(&example(), "1.0.0").await?;
    let through = bystander(&fleet).await?;

    fleet.etcd()?.stop().await?;
    let broken = ["rollback", "--break-glass", "--reason", "drops too high", "--channel", CHANNEL];
    fleet.cli(through)?.ok(&broken).await?;
    for index in 0..fleet.agents.len() {
        let live = fleet.ruleset(index, CHANNEL).await?;
        ensure!(
            live["version"] == "0.9.0" && live["generation"] == 3,
            "node-{index} serves {live}"
        );
    }

    // Whoever watches by then writes it to etcd, where the next release finds it.
    fleet.etcd()?.start_again().await?;
    let etcd = Etcd::new(EtcdConfig::new(vec![fleet.etcd_server()?.endpoint()]))?;
    let mut watch = etcd.watch();
    until(&mut watch, "the broken glass in etcd", |event| match event {
        WatchEvent::Channel { record, .. } => {
            let newest = Directive::decode(&record.newest()?.body).ok()?;
            (newest.generation == 3 && newest.break_glass).then_some(())
        }
        _ => None,
    })
    .await;
    // Whatever brought the bad version must not bring it again.
    let frozen = ["rollout", "unfreeze", "--reason", "mended", "--channel", CHANNEL];
    fleet.cli(through)?.ok(&frozen).await?;
    fleet.deploy(&example(), "1.0.1").await?;
    ensure!(fleet.ruleset(through, CHANNEL).await?["version"] == "1.0.1", "1.0.1 is not live");
    Ok(())
}

/// An agent that leaves etcd to others, once five watch it.
async fn bystander(fleet: &Fleet) -> Result<usize> {
    let is_bystander = |(_, status): &&(usize, Value)| status["coordinator"]["watches"] == false;
    let settled =
        fleet.until("five watch etcd", |all| all.iter().filter(is_bystander).count() == 2);
    let statuses =
        timeout(Duration::from_secs(30), settled).await.context("not five watch etcd")??;
    Ok(statuses.iter().find(is_bystander).context("every agent watches")?.0)
}
