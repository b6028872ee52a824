//! The leader's rollback of a frozen channel, which the previous release would reject.

use anyhow::{Result, ensure};
use cairn_harness::slot;
use serde_json::Value;

use super::cluster::{Cluster, Release, Via};
use crate::control::fixture::{assert_contains, exit};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and the previous release"]
async fn a_frozen_channel_is_rolled_back_once_the_last_host_has_upgraded() -> Result<()> {
    let _slot = slot::take();
    let (canary, old) = (1, 3);
    let mut cluster = Cluster::start(Release::Current).await?;
    cluster.restart(old, Release::Old).await?;
    let via = Via { cli: Release::Current, host: 0 };
    let version = cluster.publish(via).await?;
    let steps = format!("--steps label={},100% --bake 1h", cluster.name(canary));
    cluster.change(via, &format!("rollout {version} {steps}")).await?;
    cluster.change(via, "rollout freeze").await?;

    let signal = r#"{"ok":false,"reason":"players disconnect"}"#;
    cluster.fleet.agents[canary].post("/v1/signals", signal).await?;
    let is_blocked = |all: &[(usize, Value)]| {
        all.iter().all(|(_, status)| status["blockers"][0]["kind"] == "rollout_stalled")
    };
    cluster.fleet.until("every agent reports the failed rollout", is_blocked).await?;
    let check = cluster.cli(via)?.exits(exit::FINDINGS, "status --check").await?;
    let obstacle = format!("until 0.12 runs on {}", cluster.name(old));
    assert_contains(&check, &["has failed", "players disconnect", &obstacle])?;
    ensure!(cluster.live_version(canary).await? == version, "the canary left {version}");

    cluster.restart(old, Release::Current).await?;
    let is_rolled_back = |all: &[(usize, Value)]| {
        let mut channels = all.iter().map(|(_, status)| &status["channels"][0]);
        channels.all(|channel| channel["active"] == "1.0.1" && channel["frozen"] == true)
    };
    cluster.fleet.until("every agent is back, and frozen", is_rolled_back).await?;
    let old_cli = cluster.cli(Via { cli: Release::Old, host: 0 })?;
    assert_contains(&old_cli.ok("history").await?, &["players disconnect"])
}
