//! Canary selection, and the handling of canaries that are scaled down or crash.

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;

use super::fixture::{
    Cluster, NO_GAMES, PROD, Role, assert_contains, eventually, exit, find, items,
};

/// A second channel, whose rollout shows that the leader has been active for some time.
const REFERENCE: &str = "hunt/reference";
const REFERENCE_BAKE_MS: u64 = 2_000;

/// Returns after the leader has evaluated all rollouts for at least [`REFERENCE_BAKE_MS`].
async fn complete_reference_rollout(cluster: &Cluster) -> Result<()> {
    cluster.release(REFERENCE, "1.0.0").await?;
    let rollout =
        format!("rollout 2.0.0 --steps 100% --bake {REFERENCE_BAKE_MS}ms --watch --reason test");
    cluster.cli(0)?.channel(REFERENCE).ok(&rollout).await.map(drop)
}

/// Starts a rollout of 2.0.0 whose first step has one node. The leader has no games, so agent 1 or
/// 2 is the canary. Returns the cluster, the canary and the other of the two.
async fn start_single_canary() -> Result<(Cluster, usize, usize)> {
    start_single_canary_in(Cluster::embedded().await?).await
}

async fn start_single_canary_in(mut cluster: Cluster) -> Result<(Cluster, usize, usize)> {
    for settings in [&[NO_GAMES][..], &[], &[]] {
        cluster.add_agent(&[PROD, REFERENCE], settings).await?;
    }
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    let cli = cluster.cli(0)?.channel(PROD);
    cli.ok("rollout 2.0.0 --steps 1%,100% --bake 10m --reason test").await?;

    cluster
        .assert_serves(0, PROD, "1.0.0")
        .await
        .context("an agent without games is the canary")?;
    let is_first = cluster.ruleset(1, PROD).await?["version"] == "2.0.0";
    let (canary, spare) = if is_first { (1, 2) } else { (2, 1) };
    cluster.assert_serves(canary, PROD, "2.0.0").await?;
    cluster.assert_serves(spare, PROD, "1.0.0").await?;
    Ok((cluster, canary, spare))
}

/// Waits until `spare` is the canary of the first step.
async fn await_replacement(cluster: &Cluster, spare: usize) -> Result<()> {
    cluster.await_version(spare, PROD, "2.0.0").await.context("the canary was not replaced")?;
    cluster.await_log(0, "INFO", "canary replaced").await?;
    let record = cluster.record(PROD).await?;
    ensure!(record["rollout"]["step"] == 1, "the rollout left its first step: {record}");
    cluster.assert_serves(0, PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_replaces_a_canary_that_stops_gracefully() -> Result<()> {
    let _slot = slot::take();
    let (mut cluster, canary, spare) = start_single_canary().await?;
    cluster.stop(canary).await?;
    await_replacement(&cluster, spare).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn canary_is_not_replaced_until_a_paused_rollout_resumes() -> Result<()> {
    let _slot = slot::take();
    let (mut cluster, canary, spare) = start_single_canary().await?;
    let cli = cluster.cli(0)?.channel(PROD);
    cli.ok("rollout pause --reason test").await?;
    let paused = cluster.generation(PROD).await?;

    cluster.stop(canary).await?;
    complete_reference_rollout(&cluster).await?;
    ensure!(cluster.generation(PROD).await? == paused, "the leader changed a paused rollout");
    cluster.assert_serves(spare, PROD, "1.0.0").await?;

    cli.ok("rollout resume --reason test").await?;
    await_replacement(&cluster, spare).await
}

/// Restarts a canary, and waits until the leader has a report from the new process.
async fn rejoin(cluster: &mut Cluster, canary: usize) -> Result<()> {
    cluster.start(canary).await?;
    eventually(async || {
        let status = cluster.status(0).await?;
        let member = find(&status["members"], "name", &format!("node-{canary}"))?;
        // The leader has no connection to the previous process.
        ensure!(member["connected"] == true && member["trials"][0]["included"] == true, "{member}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn canary_survives_graceful_restarts_and_one_crash_but_not_a_second() -> Result<()> {
    let _slot = slot::take();
    let (mut cluster, canary, _) = start_single_canary().await?;
    for _ in 0..2 {
        cluster.agents[canary].stop().await?;
        ensure!(!cluster.state(canary).join("running").exists(), "the stop is not recorded");
        rejoin(&mut cluster, canary).await?;
    }
    cluster.agents[canary].kill().await?;
    rejoin(&mut cluster, canary).await?;
    let progress = cluster.get(0, &format!("/v1/channels/{PROD}/rollout")).await?;
    ensure!(progress["state"] == "holds" || progress["state"] == "waits", "{progress}");

    cluster.agents[canary].kill().await?;
    cluster.start(canary).await?;
    let cli = cluster.cli(0)?.channel(PROD);
    let message = cli.stderr(exit::ROLLED_BACK, "rollout status --watch").await?;
    assert_contains(&message, &[&format!("node-{canary}: its agent crashed twice")])?;
    cluster.await_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_counts_if_the_canary_is_back_before_the_leader_can_act() -> Result<()> {
    let _slot = slot::take();
    let cluster = Cluster::embedded().await?;
    let (installed, removed) = (cluster.path("keys/controller.key"), cluster.path("removed.key"));
    std::fs::rename(&installed, &removed)?;
    let (mut cluster, canary, _) = start_single_canary_in(cluster).await?;
    cluster.agents[canary].kill().await?;
    cluster.await_membership().await?;
    cluster.start(canary).await?;
    let progress = cluster.get(0, &format!("/v1/channels/{PROD}/rollout")).await?;
    let node = find(&progress["nodes"], "name", cluster.agents[canary].name())?;
    ensure!(node["reason"] == "it went down and restarted (node.down)", "{progress}");

    std::fs::rename(&removed, &installed)?;
    cluster.await_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_gate_survives_restarts_of_the_canary_and_the_only_controller() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    for _ in 0..2 {
        cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    }
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.start_canary(1, "2.0.0").await?;

    cluster.stop(0).await?;
    cluster.signal_failure(1, PROD).await?;
    eventually(async || {
        let progress = cluster.get(2, &format!("/v1/channels/{PROD}/rollout")).await?;
        ensure!(progress["state"] == "fails", "{progress}");
        Ok(())
    })
    .await?;
    cluster.stop(1).await?;
    cluster.start(1).await?;
    cluster.start(0).await?;
    cluster.await_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bake_time_counts_only_while_a_canary_serves() -> Result<()> {
    let _slot = slot::take();
    const BAKE_MS: u64 = 5_000;
    let mut cluster = Cluster::embedded().await?;
    cluster.add_agent(&[PROD, REFERENCE], &[]).await?;
    cluster.add_agent(&[PROD], &[]).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    let cli = cluster.cli(0)?.channel(PROD);
    let steps = format!("--steps label=node-1,100% --bake {BAKE_MS}ms");
    cli.ok(&format!("rollout 2.0.0 {steps} --reason test")).await?;
    let started = cluster.generation(PROD).await?;

    cluster.stop(1).await?;
    complete_reference_rollout(&cluster).await?;
    ensure!(cluster.generation(PROD).await? == started, "the step ended without its canary");
    cluster.start(1).await?;
    cluster.await_version(0, PROD, "2.0.0").await?;

    // A lower bound on the recorded times: a slow machine only makes the step longer.
    let history = cli.json("history").await?;
    let since = items(&history["generations"]).iter().rev();
    let since = since.filter(|entry| entry["generation"].as_u64() >= Some(started));
    let times: Vec<_> = since.filter_map(|entry| entry["time_ms"].as_u64()).collect();
    let [first, second, ..] = times[..] else { anyhow::bail!("no second step in {history}") };
    let lasted = second.saturating_sub(first);
    ensure!(lasted >= BAKE_MS + REFERENCE_BAKE_MS, "the first step lasted only {lasted} ms");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agent_without_games_stays_on_the_baseline_until_the_rollout_completes() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_agent(&[PROD], &["--no-games"]).await?;
    cluster.add_agent(&[PROD], &[]).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    let cli = cluster.cli(0)?;

    // Agent 0 is in neither the first step nor the last, which has all other nodes.
    for command in ["rollout 2.0.0 --steps 1%,100% --manual", "rollout promote"] {
        cli.ok(&format!("{command} --reason test")).await?;
        cluster.assert_serves(1, PROD, "2.0.0").await?;
        let generation = cluster.generation(PROD).await?;
        eventually(async || {
            let ruleset = cluster.ruleset(0, PROD).await?;
            ensure!(ruleset["generation"] == generation, "{generation} is not applied: {ruleset}");
            Ok(())
        })
        .await?;
        cluster.assert_serves(0, PROD, "1.0.0").await?;
    }

    cli.ok("rollout promote --reason test").await?;
    cluster.assert_live(PROD, "2.0.0").await
}
