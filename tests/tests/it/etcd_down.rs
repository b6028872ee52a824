//! etcd decides, and nothing that serves a game waits for it: what works while it is gone.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn::agent::WATCHERS;
use cairn::coordinator::conformance::until;
use cairn::coordinator::etcd::{Etcd, EtcdConfig};
use cairn::coordinator::{Coordinator, WatchEvent};
use cairn_gossip::Directive;
use cairn_harness::deadline;
use cairn_tests::consumer::Consumer;
use cairn_tests::fleet::{CHANNEL, Fleet, example};
use cairn_tests::http;
use cairn_tests::recorder::Recorder;
use tokio::time::timeout;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn an_agent_that_restarts_without_etcd_serves_and_gossips() -> Result<()> {
    let _serial = deadline::lock();
    let binary = PathBuf::from(env!("CARGO_BIN_EXE_cairn-under-test"));
    let mut fleet = Fleet::start(&binary, 3, 6, &[]).await?;
    // Something to go back to.
    fleet.release(&example(), "0.9.0").await?;
    fleet.release(&example(), "1.0.0").await?;
    let digest = ruleset(&fleet, 1).await?["digest"].clone();

    fleet.etcd.stop().await?;
    fleet.agents[1].kill().await?;
    fleet.agents[1].start().await?;

    // Ready means that a last-good rule set is loaded; the first question is answered from it.
    let ready = http::send(fleet.agents[1].api()?, "GET", "/readyz?verbose", &[], "").await?;
    let text = String::from_utf8_lossy(&ready.body).into_owned();
    ensure!(ready.status == 200, "readyz: {} {text}", ready.status);
    ensure!(text.contains("1.0.0"), "readyz does not name the version that it serves: {text}");
    ensure!(text.contains("unreachable"), "readyz does not say that etcd is unreachable: {text}");
    let served = ruleset(&fleet, 1).await?;
    ensure!(served["version"] == "1.0.0" && served["digest"] == digest, "serves {served}");

    // Publishing a bundle needs the one who decides: refused, in words, with its own exit code.
    let rules = example();
    let refused = fleet
        .cairn(1, &["publish", rules.to_str().context("a path in UTF-8")?, "--version", "1.0.1"])
        .await?;
    let message = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(refused.status.code() == Some(6), "publish ended with {}: {message}", refused.status);
    ensure!(
        message.contains(&fleet.etcd.endpoint()),
        "the message does not name etcd's address: {message}"
    );

    // Somebody in a hurry hears the reason too, not only that time ran out, and what works now.
    let hasty = ["rollback", "--reason", "hurry", "--timeout", "200ms"];
    let refused = fleet.cairn(1, &hasty).await?;
    let message = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(refused.status.code() == Some(6), "rollback ended with {}: {message}", refused.status);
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
    fleet.etcd.start_again().await?;
    fleet.release(&rules, "1.0.1").await?;
    ensure!(ruleset(&fleet, 1).await?["version"] == "1.0.1", "1.0.1 is not live");

    // It lost everything: the fleet tells it which content its version numbers have.
    fleet.etcd.restart_empty().await?;
    let etcd = Etcd::new(EtcdConfig::new(vec![fleet.etcd.endpoint()]))?;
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
    let binary = PathBuf::from(env!("CARGO_BIN_EXE_cairn-under-test"));
    let mut fleet = Fleet::start(&binary, WATCHERS + 2, 60, &[]).await?;
    fleet.release(&example(), "0.9.0").await?;
    fleet.release(&example(), "1.0.0").await?;
    let through = bystander(&fleet).await?;

    fleet.etcd.stop().await?;
    let broken = ["rollback", "--break-glass", "--reason", "drops too high", "--channel", CHANNEL];
    fleet.cairn_ok(through, &broken).await?;
    for index in 0..fleet.agents.len() {
        let live = ruleset(&fleet, index).await?;
        ensure!(
            live["version"] == "0.9.0" && live["generation"] == 3,
            "node-{index} serves {live}"
        );
    }

    // Whoever watches by then writes it to etcd, where the next release finds it.
    fleet.etcd.start_again().await?;
    let etcd = Etcd::new(EtcdConfig::new(vec![fleet.etcd.endpoint()]))?;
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
    fleet.cairn_ok(through, &frozen).await?;
    fleet.release(&example(), "1.0.1").await?;
    ensure!(ruleset(&fleet, through).await?["version"] == "1.0.1", "1.0.1 is not live");
    Ok(())
}

/// An agent that leaves etcd to others, once five watch it.
async fn bystander(fleet: &Fleet) -> Result<usize> {
    let found = async {
        loop {
            let mut others = Vec::new();
            for (index, agent) in fleet.agents.iter().enumerate() {
                if agent.status().await?["coordinator"]["watches"] == false {
                    others.push(index);
                }
            }
            if let [first, _] = others[..] {
                return Ok(first);
            }
            // Nothing tells when another process has decided.
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(Duration::from_secs(30), found).await.context("not five watch etcd")?
}

async fn ruleset(fleet: &Fleet, index: usize) -> Result<serde_json::Value> {
    let path = format!("/v1/ruleset?channel={CHANNEL}");
    http::send(fleet.agents[index].api()?, "GET", &path, &[], "").await?.ok()
}
