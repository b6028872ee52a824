//! An unkill re-enables a rule only if it causally follows the kill, and no kill shortens another.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::fixture::{Cluster, PROD, assert_contains, eventually, find, items};

async fn assert_fired(cluster: &Cluster, agent: usize, expected: &[&str]) -> Result<()> {
    let fired = cluster.fired_rules(agent).await?;
    ensure!(fired == expected, "node-{agent} fires {fired:?}, not {expected:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_wins_over_concurrent_unkill() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(2).await?;
    cluster.publish_files("hunt", "1.0.0", &[("rewards", "pay"), ("chat", "greet")]).await?;
    cluster.release(PROD, "1.0.0").await?;

    // The two agents never run at the same time, and the side with the unkill writes more records.
    cluster.stop(1).await?;
    cluster.cli(0)?.ok("kill pay --reason suspected").await?;
    cluster.cli(0)?.ok("unkill pay --reason cleared").await?;
    cluster.stop(0).await?;
    cluster.clear_members(1)?;
    cluster.start(1).await?;
    cluster.await_version(1, PROD, "1.0.0").await?;
    cluster.cli(1)?.ok("kill pay --reason confirmed").await?;

    cluster.start(0).await?;
    cluster.await_convergence().await?;
    eventually(async || assert_fired(&cluster, 0, &["greet"]).await).await?;
    assert_fired(&cluster, 1, &["greet"]).await?;

    cluster.cli(0)?.ok("unkill pay --reason fixed").await?;
    assert_fired(&cluster, 0, &["greet", "pay"]).await?;
    assert_fired(&cluster, 1, &["greet", "pay"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_longer_kill_wins() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(2).await?;
    let rules = ["apart", "forever", "hour", "short"];
    cluster.publish_files("hunt", "1.0.0", &rules.map(|rule| (rule, rule))).await?;
    cluster.release(PROD, "1.0.0").await?;
    let listed = async |cluster: &Cluster, rule: &str| {
        anyhow::Ok(find(&cluster.get(0, "/v1/kills").await?["kills"], "rule", rule)?.clone())
    };

    // The two agents do not run at the same time, so these kills are concurrent.
    cluster.stop(1).await?;
    cluster.cli(0)?.ok("kill apart --for 1h --actor alice --reason dupes").await?;
    cluster.stop(0).await?;
    cluster.clear_members(1)?;
    cluster.start(1).await?;
    cluster.await_version(1, PROD, "1.0.0").await?;
    cluster.cli(1)?.ok("kill apart --for 1s --actor bob --reason peak").await?;
    cluster.start(0).await?;
    eventually(async || {
        let kill = listed(&cluster, "apart").await?;
        ensure!(items(&kill["signed"]).len() == 2 && kill["actor"] == "alice", "{kill}");
        Ok(())
    })
    .await?;

    let alice = cluster.cli(0)?.env("CAIRN_ACTOR", "alice");
    let bob = cluster.cli(1)?.env("CAIRN_ACTOR", "bob");
    alice.ok("kill forever --reason dupes").await?;
    let printed = bob.run("kill forever --for 1s --reason peak").await?;
    let until = "until `cairn unkill forever --channel hunt/prod --reason TEXT`";
    assert_contains(&printed.stderr, &[until, "alice: dupes"])?;
    ensure!(
        printed.stdout.contains("2/2") && !printed.stdout.contains(", for "),
        "{}",
        printed.stdout
    );
    alice.ok("kill hour --for 1h --reason dupes").await?;
    bob.ok("kill hour --for 1s --reason peak").await?;

    // A later kill that has expired shows that the leader would have ended the others. It may expire before
    // the command has confirmed it.
    bob.run("kill short --for 1s --reason peak").await?;
    eventually(async || {
        ensure!(listed(&cluster, "short").await?["off"] == false);
        assert_fired(&cluster, 1, &["short"]).await
    })
    .await?;

    // A record that has seen both concurrent kills ends with the longer.
    for rule in ["hour", "apart"] {
        let report = alice.json(&format!("kill {rule} --for 1s --reason again")).await?;
        let lasts_ms = report["lasts_ms"].as_u64().unwrap_or_default();
        ensure!((3_000_000..=3_600_000).contains(&lasts_ms), "{report}");
    }
    for rule in ["apart", "forever", "hour"] {
        alice.ok(&format!("unkill {rule} --reason fixed")).await?;
    }
    assert_fired(&cluster, 1, &rules).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_fragment_stays_disabled_when_its_file_is_renamed() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.publish_files("hunt", "1.0.0", &[("rewards", "pay"), ("chat", "greet")]).await?;
    cluster.publish_files("hunt", "2.0.0", &[("loot", "pay"), ("chat", "greet")]).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.cli(0)?.ok("kill rewards/hit --reason test").await?;
    assert_fired(&cluster, 0, &["greet"]).await?;

    cluster.release(PROD, "2.0.0").await?;
    assert_fired(&cluster, 0, &["greet"]).await?;
    let ruleset = cluster.ruleset(0, PROD).await?;
    ensure!(items(&ruleset["off"]).iter().any(|name| name == "pay"), "{ruleset}");

    // This agent has never served the version with the old file name.
    cluster.add_agent(&[PROD], &[]).await?;
    cluster.await_version(1, PROD, "2.0.0").await?;
    assert_fired(&cluster, 1, &["greet"]).await?;

    cluster.cli(0)?.ok("unkill rewards/hit --reason test").await?;
    assert_fired(&cluster, 0, &["greet", "pay"]).await?;
    assert_fired(&cluster, 1, &["greet", "pay"]).await
}
