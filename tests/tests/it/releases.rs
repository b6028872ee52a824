//! Staged rollouts on real agents: a bad version rolls back automatically, and a good one completes, also
//! across a leader failover.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::http::{self, Connection};
use cairn_harness::{exit, slot};
use cairn_tests::check::until;
use cairn_tests::fleet::{CHANNEL, Fleet};
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::BINARY;

const AGENTS: usize = 8;
/// Long enough that only a bug reaches it.
const TIMEOUT: Duration = Duration::from_secs(60);
const EVAL_INTERVAL: Duration = Duration::from_millis(20);

const RULES: &str = r#"
ruleset "treasure_hunt" {
  dialect = 1
  context = "treasure_hunt@1"
}

trigger "kill" {
  fields = { level = int(1, 100) }
}

rule "reward" {
  on = kill
  emit "coins" { amount = trigger.level + 1 }
}
"#;

/// One simulated game per agent. Each evaluates the `kill` trigger with only the `level` field.
struct Games {
    tasks: JoinSet<Result<()>>,
    successes: Arc<AtomicU64>,
}

impl Games {
    fn start(fleet: &Fleet) -> Result<Games> {
        let (mut tasks, successes) = (JoinSet::new(), Arc::new(AtomicU64::new(0)));
        for agent in &fleet.agents {
            tasks.spawn(play(agent.api()?, successes.clone()));
        }
        Ok(Games { tasks, successes })
    }

    async fn stop(mut self) -> Result<u64> {
        while let Some(result) = self.tasks.try_join_next() {
            result??;
        }
        self.tasks.shutdown().await;
        Ok(self.successes.load(Ordering::Relaxed))
    }
}

async fn play(agent: SocketAddr, successes: Arc<AtomicU64>) -> Result<()> {
    let mut connection = Connection::new(agent);
    let body = r#"{"requests":[{"trigger":"kill","context":{"level":7}}]}"#;
    loop {
        let response = connection.send("POST", "/v1/evaluate", &[], body).await?;
        successes.fetch_add(u64::from(response.status == 200), Ordering::Relaxed);
        sleep(EVAL_INTERVAL).await;
    }
}

fn rules(fleet: &Fleet, name: &str, change: (&str, &str)) -> Result<PathBuf> {
    let folder = fleet.path(name);
    std::fs::create_dir(&folder)?;
    let text = RULES.replace(change.0, change.1);
    std::fs::write(folder.join("game.rules.hcl"), text)?;
    Ok(folder)
}

async fn publish(fleet: &Fleet, rules: &Path, version: &str) -> Result<()> {
    let rules = rules.to_str().context("a path in UTF-8")?;
    fleet.cli(0)?.ok(&["publish", rules, "--version", version]).await?;
    Ok(())
}

/// Waits until all running agents serve `version` at the newest generation. The version alone is not enough,
/// because some agents may never have left it.
async fn await_live(fleet: &Fleet, version: &str) -> Result<()> {
    let served = |all: &[(usize, Value)]| {
        let channels = || all.iter().map(|(_, status)| &status["channels"][0]);
        let newest = channels().filter_map(|one| one["generation"].as_u64()).max();
        channels()
            .all(|one| one["active"] == version && one["active_generation"].as_u64() == newest)
    };
    fleet.until(&format!("{version} is everywhere"), served).await.map(drop)
}

/// Waits until every agent has the status of all others, since canaries are selected among known members.
async fn await_members(fleet: &Fleet) -> Result<()> {
    let has_reported =
        |member: &&Value| member["alive"] == true && member["channels"][0].is_object();
    let knows_all = |(_, status): &(usize, Value)| {
        let members = status["members"].as_array().into_iter().flatten();
        members.filter(has_reported).count() == fleet.agents.len() - 1
    };
    fleet.until("all agents know each other", |all| all.iter().all(knows_all)).await.map(drop)
}

/// Returns the agent that aggregates the status reports, which is the agent with the lowest id.
async fn aggregator(fleet: &Fleet) -> Result<usize> {
    let mut ids = Vec::new();
    for (index, agent) in fleet.agents.iter().enumerate() {
        ids.push((agent.status().await?["node"].as_str().context("no id")?.to_owned(), index));
    }
    Ok(ids.into_iter().min().context("no agents")?.1)
}

/// Returns the agents whose logs show that they activated `version`.
fn activated_by(fleet: &Fleet, version: &str) -> Result<Vec<usize>> {
    let mut found = Vec::new();
    for (index, agent) in fleet.agents.iter().enumerate() {
        let log = std::fs::read_to_string(agent.log())?;
        let is_activation =
            |line: &str| line.contains(": active ") && line.contains(&format!("\"{version}\""));
        found.extend(log.lines().any(is_activation).then_some(index));
    }
    Ok(found)
}

async fn history(fleet: &Fleet) -> Result<Value> {
    fleet.cli(1)?.json("history").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn incompatible_version_rolls_back_in_first_step() -> Result<()> {
    let _slot = slot::take();
    let fleet = Fleet::builder(BINARY).etcd(&[]).seed(18).start(AGENTS).await?;
    fleet.deploy(&rules(&fleet, "first", ("", ""))?, "1.0.0").await?;
    await_live(&fleet, "1.0.0").await?;
    await_members(&fleet).await?;
    let games = Games::start(&fleet)?;

    // This version requires a field that no game sends yet.
    let luck =
        rules(&fleet, "luck", ("level = int(1, 100)", "level = int(1, 100), luck = int(0, 9)"))?;
    let text = std::fs::read_to_string(luck.join("game.rules.hcl"))?;
    std::fs::write(
        luck.join("game.rules.hcl"),
        text.replace("trigger.level + 1", "trigger.level + trigger.luck"),
    )?;
    publish(&fleet, &luck, "2.0.0").await?;
    let rollout =
        "rollout 2.0.0 --steps 10%,50%,100% --bake 30s --watch --reason luck --allow-breaking";
    let stderr = fleet.cli(2)?.timeout(TIMEOUT).stderr(exit::ROLLED_BACK, rollout).await?;
    for part in ["2.0.0 was rolled back to 1.0.0", "`luck` is missing", "step 1 of 3 (10%)"] {
        ensure!(stderr.contains(part), "no {part:?} in: {stderr}");
    }
    await_live(&fleet, "1.0.0").await?;
    let canaries = activated_by(&fleet, "2.0.0")?;
    ensure!(canaries.len() == 1, "expected one canary, got {canaries:?}");

    // The version is quarantined, and the history records the automatic rollback.
    let stderr = fleet.cli(3)?.stderr(exit::USAGE, "rollout 2.0.0 --reason again").await?;
    ensure!(stderr.contains("--override"), "{stderr}");
    let newest = history(&fleet).await?["generations"][0].clone();
    ensure!(newest["version"] == "1.0.0" && newest["writer"] == "controller", "{newest}");

    // A game's failure signal also causes a rollback.
    publish(&fleet, &rules(&fleet, "dull", ("+ 1", "+ 0"))?, "1.1.0").await?;
    fleet.cli(0)?.ok("rollout 1.1.0 --steps 10%,100% --reason dull").await?;
    let mut signalled = false;
    for agent in &fleet.agents {
        let signal = r#"{"ok":false,"reason":"players leave","version":"1.1.0"}"#;
        let response = http::send(agent.api()?, "POST", "/v1/signals", &[], signal).await?;
        match response.status {
            200 => signalled = true,
            409 => {}
            status => bail!("{status}: {}", String::from_utf8_lossy(&response.body)),
        }
    }
    ensure!(signalled, "no agent is in the first step");
    let is_rolled_back =
        async || Ok(history(&fleet).await?["generations"][0]["version"] == "1.0.0");
    until("the signal causes a rollback", is_rolled_back).await?;
    let reason = history(&fleet).await?["generations"][0]["reason"].to_string();
    ensure!(reason.contains("players leave"), "{reason}");
    ensure!(activated_by(&fleet, "1.1.0")?.len() == 1, "expected one canary");
    ensure!(games.stop().await? > 0, "no evaluation succeeded");
    Ok(())
}

/// The progress deadline, until which a dead canary holds its step. Its proxy still accepts connections, so it is
/// only silent.
const DEADLINE: [&str; 2] = ["--progress-deadline", "30s"];

/// The worst case: the canary is also the status aggregator, and dies before its first report.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn dead_canary_triggers_rollback() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(20).start(3).await?;
    fleet.deploy(&rules(&fleet, "first", ("", ""))?, "1.0.0").await?;
    await_live(&fleet, "1.0.0").await?;
    publish(&fleet, &rules(&fleet, "next", ("+ 1", "+ 2"))?, "1.1.0").await?;
    await_members(&fleet).await?;
    let canary = aggregator(&fleet).await?;
    let steps = format!("label={},100%", fleet.agents[canary].name());
    let steps = ["--steps", &steps, "--bake", "10m", "--reason", "more"];
    fleet.cli(canary)?.ok(&[&["rollout", "1.1.0"][..], &steps, &DEADLINE].concat()).await?;
    fleet.agents[canary].kill().await?;
    let canaries = activated_by(&fleet, "1.1.0")?;
    ensure!(canaries == [canary], "expected canary {canary}, got {canaries:?}");
    let other = usize::from(canary == 0);
    let cli = fleet.cli(other)?.timeout(TIMEOUT * 2);
    let stderr = cli.stderr(exit::ROLLED_BACK, "rollout status --watch").await?;
    ensure!(stderr.contains("has been silent"), "{stderr}");
    // A later query reports the same result.
    let stderr = cli.stderr(exit::ROLLED_BACK, "rollout status --watch").await?;
    ensure!(stderr.contains("has been silent"), "{stderr}");
    await_live(&fleet, "1.0.0").await
}

/// An isolated agent makes a break-glass rollback, and the other agent releases without having seen it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn superseded_break_glass_is_reapplied_and_freezes_channel() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(21).start(2).await?;
    for (amount, version) in [("+ 2", "1.0.0"), ("+ 3", "1.1.0")] {
        fleet.deploy(&rules(&fleet, version, ("+ 1", amount))?, version).await?;
    }
    await_live(&fleet, "1.1.0").await?;
    fleet.agents[0].kill().await?;
    fleet.etcd()?.stop().await?;
    fleet.cli(1)?.ok(&["rollback", "--break-glass", "--reason", "drops twice"]).await?;
    let table = fleet.cli(1)?.ok("history").await?;
    ensure!(table.contains("1.0.0, break-glass, frozen"), "{table}");
    fleet.agents[1].kill().await?;

    fleet.etcd()?.start_again().await?;
    fleet.etcd_delete("/cairn/v2/census").await?;
    fleet.clear_members(0)?;
    fleet.agents[0].start().await?;
    for (amount, version) in [("+ 4", "1.2.0"), ("+ 5", "1.3.0")] {
        fleet.deploy(&rules(&fleet, version, ("+ 1", amount))?, version).await?;
    }
    fleet.agents[1].start().await?;
    await_live(&fleet, "1.0.0").await?;
    let newest = history(&fleet).await?["generations"][0].clone();
    let is_reapplied = newest["writer"] == "controller" && newest["reason"] == "drops twice";
    ensure!(is_reapplied && newest["plan"].is_string(), "{newest}");
    fleet.cli(0)?.exits(exit::CONFLICT, "rollout 1.2.0 --override --reason no").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn rollout_continues_after_leader_dies() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(19).start(4).await?;
    fleet.deploy(&rules(&fleet, "first", ("", ""))?, "1.0.0").await?;
    await_live(&fleet, "1.0.0").await?;
    publish(&fleet, &rules(&fleet, "next", ("+ 1", "+ 2"))?, "1.1.0").await?;
    await_members(&fleet).await?;
    // The leader may be in the current step. Its death then counts as one failure, and one canary remains.
    let steps = ["--steps", "50%,75%,100%", "--max-failing", "1", "--bake", "2s"];
    fleet
        .cli(0)?
        .ok(&[&["rollout", "1.1.0", "--reason", "more"][..], &steps, &DEADLINE].concat())
        .await?;

    let leader = fleet.leader().await?;
    fleet.agents[leader].kill().await?;
    let other = usize::from(leader == 0);
    fleet.cli(other)?.timeout(TIMEOUT * 2).ok("rollout status --watch").await?;
    await_live(&fleet, "1.1.0").await?;
    fleet.agents[leader].start().await?;
    await_live(&fleet, "1.1.0").await?;
    await_members(&fleet).await?;

    // A manual rollout starts paused, is promoted and is aborted. Then the channel is frozen.
    publish(&fleet, &rules(&fleet, "third", ("+ 1", "+ 3"))?, "1.2.0").await?;
    let manual = ["--steps", "25%,50%,100%", "--manual", "--bake", "1ms", "--reason", "by hand"];
    fleet.cli(0)?.ok(&[&["rollout", "1.2.0"][..], &manual].concat()).await?;
    fleet.cli(1)?.ok("rollout promote --reason fine").await?;
    let progress = fleet.cli(2)?.json("rollout status").await?;
    ensure!(
        progress["rollout"]["step"] == 2 && progress["rollout"]["paused"] == true,
        "{progress}"
    );
    fleet.cli(1)?.ok("rollout abort --reason no").await?;
    await_live(&fleet, "1.1.0").await?;
    ensure!(activated_by(&fleet, "1.2.0")?.len() == 2, "expected two canaries");
    fleet.cli(1)?.ok("rollout freeze --reason tournament").await?;
    let status = fleet.cli(1)?.ok("status").await?;
    ensure!(status.contains(&format!("{CHANNEL} is frozen")), "{status}");
    fleet.cli(0)?.exits(exit::CONFLICT, "rollout 1.2.0 --override --reason no").await?;
    fleet.cli(1)?.ok(&["rollback", "--from", "1.1.0", "--reason", "still works"]).await?;
    await_live(&fleet, "1.0.0").await?;
    let history = history(&fleet).await?;
    let generations = history["generations"].as_array().context("generations")?;
    ensure!(generations.len() > 8, "{CHANNEL} has too few generations: {history}");
    Ok(())
}
