//! Kill switches reach every node, and a rejoining node receives them before a new version goes live.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::path::Path;

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;
use cairn_tests::check::until;
use cairn_tests::fleet::{CHANNEL, Fleet};
use serde_json::Value;

use crate::BINARY;

/// Returns a rule set with one common rule and one rule that is specific to version `number`.
fn rules(number: usize) -> String {
    format!(
        "ruleset \"treasure_hunt\" {{\n  dialect = 1\n  context = \"hunt@1\"\n}}\n\
         trigger \"kill\" {{ fields = {{}} }}\n\
         rule \"drop\" {{\n  on = kill\n  emit \"a\" {{}}\n}}\n\
         rule \"drop_{number}\" {{\n  on = kill\n  emit \"b\" {{}}\n}}\n"
    )
}

fn tail(log: &Path, after: usize) -> Result<String> {
    let text = std::fs::read(log)?;
    Ok(String::from_utf8_lossy(text.get(after..).unwrap_or_default()).into_owned())
}

/// Polls until an agent reports `kills` kill switches as confirmed by all three nodes.
async fn await_confirmed(fleet: &Fleet, agent: usize, kills: usize) -> Result<()> {
    let cli = fleet.cli(agent)?;
    until("confirmed", async || Ok(cli.ok("kill").await?.matches("3/3").count() == kills)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn rejoining_agent_applies_kill_switches_before_new_version() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(18).start(3).await?;
    let folder = fleet.path("rules");
    std::fs::create_dir(&folder)?;
    for number in 0..=1 {
        std::fs::write(folder.join("hunt.rules.hcl"), rules(number))?;
        let rules = folder.to_str().context("a path in UTF-8")?;
        fleet.cli(0)?.ok(&["publish", rules, "--version", &format!("1.0.{number}")]).await?;
    }
    fleet.cli(0)?.ok("rollout 1.0.0 --reason first").await?;

    // Roll out a version that the agent must fetch, then a cached one, which the agent could activate from
    // etcd before gossip delivers the kill switch.
    for (generation, number) in [(2, 1), (3, 0)] {
        fleet.agents[2].kill().await?;
        let (rule, version) = (format!("drop_{number}"), format!("1.0.{number}"));
        let kill = ["kill", &rule, "--unchecked", "--reason", "bad", "-o", "json"];
        let report: Value = serde_json::from_str(&fleet.cli(0)?.ok(&kill).await?)?;
        ensure!(report["confirmed"] == 2 && report["off"] == true, "{report}");
        let live = format!("1.0.{}", 1 - number);
        let rollout = ["rollout", &version, "--from", &live, "--reason", "next"];
        fleet.cli(0)?.ok(&rollout).await?;

        let log = fleet.agents[2].log();
        let before = std::fs::read(&log)?.len();
        let delays_gossip = number == 0;
        fleet.agents.iter().filter(|_| delays_gossip).for_each(|agent| agent.proxy().pause());
        fleet.agents[2].start().await?;
        // Until the directive is accepted, a rollout through this agent is a conflict.
        let accepted = format!("generation={generation} version=");
        until("the directive is logged", async || Ok(tail(&log, before)?.contains(&accepted)))
            .await?;
        fleet.agents.iter().for_each(|agent| agent.proxy().resume());
        // Repeating the rollout only waits until the version is live everywhere.
        fleet.cli(2)?.ok(&rollout).await?;
        let text = tail(&log, before)?;
        let line = |parts: &[&str]| {
            let mut lines = text.lines();
            lines.position(|line| parts.iter().all(|part| line.contains(part)))
        };
        let killed = line(&["kill switch changed"]).context("the kill is not in the log")?;
        let active = line(&[" active ", &format!("generation={generation}")]);
        let active = active.context("no activation is in the log")?;
        ensure!(killed < active, "{version} was live first:\n{text}");

        let body = r#"{"requests":[{"trigger":"kill","context":{}}]}"#;
        for agent in &fleet.agents {
            let path = format!("/v1/evaluate?channel={CHANNEL}");
            let response = agent.post(&path, body).await?;
            let result = &response["results"][0];
            ensure!(result["fired"] == serde_json::json!(["drop"]), "{}: {response}", agent.name());
            ensure!(result["off"] == serde_json::json!([rule]), "{}: {response}", agent.name());
        }
    }
    await_confirmed(&fleet, 1, 2).await?;
    // Kill switches do not depend on etcd.
    fleet.etcd()?.stop().await?;
    fleet.cli(1)?.ok("unkill drop_1 --reason fixed").await?;
    await_confirmed(&fleet, 0, 1).await
}
