//! Kill switches reach every node, and a rejoining node receives them before a new version goes live.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_harness::deadline;
use cairn_tests::fleet::{CHANNEL, Fleet};
use cairn_tests::http;
use serde_json::Value;

/// One rule that is bad, and another one to tell the versions apart.
fn rules(number: usize) -> String {
    format!(
        "ruleset \"treasure_hunt\" {{\n  dialect = 1\n  context = \"hunt@1\"\n}}\n\
         trigger \"kill\" {{ fields = {{}} }}\n\
         rule \"drop\" {{\n  on = kill\n  emit \"a\" {{}}\n}}\n\
         rule \"drop_{number}\" {{\n  on = kill\n  emit \"b\" {{}}\n}}\n"
    )
}

/// Waits until an agent has written this to its log, after so many bytes of it.
async fn logged(log: &Path, after: usize, text: &str) -> Result<()> {
    let written = async {
        while !tail(log, after)?.contains(text) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(Duration::from_secs(60), written).await.context(text.to_owned())?
}

fn tail(log: &Path, after: usize) -> Result<String> {
    let text = std::fs::read(log)?;
    Ok(String::from_utf8_lossy(text.get(after..).unwrap_or_default()).into_owned())
}

/// Waits until an agent has heard that all three obey so many kills. Nothing tells when it has.
async fn obeyed(fleet: &Fleet, agent: usize, kills: usize) -> Result<()> {
    let obeyed = async {
        while fleet.cairn_ok(agent, &["kill"]).await?.matches("3/3").count() != kills {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    };
    tokio::time::timeout(Duration::from_secs(60), obeyed)
        .await
        .context("not all are said to obey")?
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn an_agent_that_was_away_obeys_before_it_follows() -> Result<()> {
    let _serial = deadline::lock();
    let binary = PathBuf::from(env!("CARGO_BIN_EXE_cairn-under-test"));
    let mut fleet = Fleet::start(&binary, 3, 18, &[("RUST_LOG", "info")]).await?;
    let folder = fleet.directory().join("rules");
    std::fs::create_dir(&folder)?;
    for number in 0..=1 {
        std::fs::write(folder.join("hunt.rules.hcl"), rules(number))?;
        let rules = folder.to_str().context("a path in UTF-8")?;
        fleet.cairn_ok(0, &["publish", rules, "--version", &format!("1.0.{number}")]).await?;
    }
    fleet.cairn_ok(0, &["rollout", "1.0.0", "--reason", "first"]).await?;

    // To a version that the agent lacks, and back to the one that it has: then etcd alone could make
    // it live, and is faster than the peers.
    for (generation, number) in [(2, 1), (3, 0)] {
        fleet.agents[2].kill().await?;
        let (rule, version) = (format!("drop_{number}"), format!("1.0.{number}"));
        let kill = ["kill", &rule, "--unchecked", "--reason", "bad", "-o", "json"];
        let said: Value = serde_json::from_str(&fleet.cairn_ok(0, &kill).await?)?;
        ensure!(said["confirmed"] == 2 && said["off"] == true, "{said}");
        let rollout = ["rollout", &version, "--reason", "next"];
        fleet.cairn_ok(0, &rollout).await?;

        let log = fleet.agents[2].log();
        let before = std::fs::read(&log)?.len();
        let late = number == 0;
        fleet.agents.iter().filter(|_| late).for_each(|agent| agent.proxy().pause());
        fleet.agents[2].start().await?;
        // Until the directive is accepted, a rollout through this agent is a conflict.
        logged(&log, before, &format!("generation={generation} version=")).await?;
        fleet.agents.iter().for_each(|agent| agent.proxy().resume());
        // It is live already: this waits until it is so everywhere.
        fleet.cairn_ok(2, &rollout).await?;
        let text = tail(&log, before)?;
        let line = |parts: &[&str]| {
            let mut lines = text.lines();
            lines.position(|line| parts.iter().all(|part| line.contains(part)))
        };
        let switched = line(&["kill switch changed"]).context("the kill is not in the log")?;
        let active = line(&[" active ", &format!("generation={generation}")]);
        let active = active.context("no activation is in the log")?;
        ensure!(switched < active, "{version} was live first:\n{text}");

        let body = r#"{"requests":[{"trigger":"kill","context":{}}]}"#;
        for agent in &fleet.agents {
            let path = format!("/v1/evaluate?channel={CHANNEL}");
            let answer = http::send(agent.api()?, "POST", &path, &[], body).await?.ok()?;
            let result = &answer["results"][0];
            ensure!(result["fired"] == serde_json::json!(["drop"]), "{}: {answer}", agent.name());
            ensure!(result["off"] == serde_json::json!([rule]), "{}: {answer}", agent.name());
        }
    }
    obeyed(&fleet, 1, 2).await?;
    // Nobody waits for etcd.
    fleet.etcd.stop().await?;
    fleet.cairn_ok(1, &["unkill", "drop_1", "--reason", "fixed"]).await?;
    obeyed(&fleet, 0, 1).await
}
