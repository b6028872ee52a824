//! `keys approval`: a version's publisher cannot release it.

use anyhow::{Result, ensure};
use cairn_harness::slot;
use serde_json::json;

use super::fixture::{Cli, Cluster, PROD, exit, items};

const STAGING: &str = "hunt/staging";

/// Alice holds the default keys, and has published three versions and released the first before the rule.
async fn start() -> Result<Cluster> {
    let mut cluster = Cluster::embedded().await?;
    cluster.add_key("bob", "operator", "--role publisher --holder bob").await?;
    cluster.add_key("shared", "operator", "").await?;
    cluster.add_bridge_key("bridge", "--holder argo").await?;
    cluster.add_agent(&[PROD, STAGING], &[]).await?;
    cluster.publish(3).await?;
    cluster.release(PROD, "1.0.0").await?;
    change_keys(&cluster, "holder keys alice publisher operator").await?;
    change_keys(&cluster, "approval keys --channel hunt/prod").await?;
    Ok(cluster)
}

async fn change_keys(cluster: &Cluster, command: &str) -> Result<()> {
    cluster.offline_cli().ok(&format!("keys {command}")).await?;
    cluster.cli(0)?.ok("keys send keys").await.map(drop)
}

async fn refused(cli: &Cli, command: &str, reason: &str) -> Result<()> {
    let error = cli.stderr(exit::USAGE, &format!("{command} --reason test")).await?;
    ensure!(error.contains(&format!("requires a second person: {reason}")), "{command}: {error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publisher_can_stop_and_roll_back_but_not_release() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = start().await?;
    // What was released before the rule stays valid for a new node.
    cluster.add_agent(&[PROD], &[]).await?;
    cluster.await_live(PROD, "1.0.0").await?;
    let alice = cluster.cli(0)?.channel(PROD);
    let bob = alice.keys("bob");

    cluster.release(STAGING, "2.0.0").await?;
    let pending = bob.json("pending").await?;
    ensure!(
        pending["needs_approval"] == true && items(&pending["versions"]).len() == 2,
        "{pending}"
    );
    let second = &pending["versions"][1];
    ensure!(second["version"] == "2.0.0" && second["publisher"]["holder"] == "alice", "{second}");
    ensure!(second["elsewhere"] == json!([{"channel": STAGING, "state": "live"}]), "{second}");

    // Publishing the same version again adds a publisher.
    cluster.publish_files("hunt", "4.0.0", &[("rewards", "pay")]).await?;
    bob.ok("publish hunt-4.0.0 --version 4.0.0").await?;
    refused(&alice, "rollout 4.0.0", "alice published 4.0.0").await?;
    refused(&bob, "rollout 4.0.0", "bob published 4.0.0").await?;

    let staged = "rollout 2.0.0 --steps label=node-1,100% --bake 10m";
    for command in [
        "rollout 2.0.0 --override --allow-breaking --actor bob",
        staged,
        "rollback --to 2.0.0",
        "rollback --to 2.0.0 --break-glass",
    ] {
        refused(&alice, command, "alice published 2.0.0").await?;
    }
    refused(&alice.keys("shared"), "rollout 2.0.0", "the key `shared` has no recorded holder")
        .await?;
    cluster.assert_live(PROD, "1.0.0").await?;

    bob.ok(&format!("{staged} --reason test")).await?;
    alice.ok("rollout pause --reason test").await?;
    for command in ["rollout resume", "rollout promote", "rollout promote --all"] {
        refused(&alice, command, "alice published 2.0.0").await?;
    }
    alice.exits(exit::CONFLICT, "rollout 2.0.0 --reason test").await?;
    bob.ok("rollout promote --all --reason test").await?;
    cluster.assert_live(PROD, "2.0.0").await?;
    for command in ["kill pay", "rollback --break-glass", "rollout unfreeze"] {
        alice.ok(&format!("{command} --reason test")).await?;
    }
    // An agent that is not a controller enforces the rule too. `unfreeze` has not waited for it.
    cluster.await_convergence().await?;
    let local = cluster.cli(1)?.channel(PROD);
    refused(&local, "rollback --to 2.0.0 --break-glass", "alice published 2.0.0").await?;
    cluster.assert_live(PROD, "1.0.0").await?;

    // The leader completes an approved rollout.
    bob.ok("rollout 3.0.0 --steps label=node-1,100% --bake 1s --watch --reason test").await?;
    cluster.assert_live(PROD, "3.0.0").await?;

    // An aborted staged rollback does not block an emergency rollback to its target.
    let steps = "--steps label=node-1,100% --manual --reason staged";
    alice.ok(&format!("rollback {steps}")).await?;
    alice.ok("rollout abort --reason test").await?;
    alice.ok("rollback --to 1.0.0 --break-glass --reason test").await?;
    alice.ok("rollout unfreeze --reason test").await?;

    // A rollout that interrupts a staged rollback is still a release.
    bob.ok("rollout 2.0.0 --from 1.0.0 --override --reason test").await?;
    alice.ok(&format!("rollback {steps}")).await?;
    bob.ok(&format!("rollout 3.0.0 --from 1.0.0 --override {steps}")).await?;
    refused(&alice, "rollout promote --all", "alice published 3.0.0").await?;
    bob.ok("rollout promote --all --reason test").await?;
    let reason = "alice published 2.0.0, and cannot also release it; \
                  no approval is needed for `cairn rollback --to 1.0.0`";
    refused(&alice, "rollback --to 2.0.0 --override", reason).await?;
    alice.ok("rollback --to 1.0.0 --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rule_outlasts_key_rotation_and_exempts_only_named_bridges() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = start().await?;
    let bridge = cluster.cli(0)?.channel(PROD).keys("bridge");
    refused(&bridge, "rollout 2.0.0", "the bridge `bridge` is not exempt").await?;
    let exempt = "approval keys --channel hunt/prod --exempt-bridge";
    cluster.offline_cli().exits(exit::USAGE, &format!("keys {exempt} operator")).await?;
    change_keys(&cluster, &format!("{exempt} bridge")).await?;
    bridge.ok("rollout 2.0.0 --reason test").await?;

    cluster.release(STAGING, "3.0.0").await?;
    cluster.add_key("laptop", "operator", "--holder alice").await?;
    cluster.revoke(0, "publisher", "").await?;
    cluster.revoke(0, "operator", "--discard").await?;
    cluster.stop(0).await?;
    cluster.start(0).await?;
    let alice = cluster.cli(0)?.channel(PROD).keys("laptop");
    refused(&alice, "rollout 3.0.0", "alice published 3.0.0").await?;
    // This replaces the revoked record.
    alice.ok("rollback --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await?;

    change_keys(&cluster, "approval keys --channel hunt/prod --off").await?;
    alice.ok("rollout 3.0.0 --reason test").await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mistyped_or_missing_rule_is_reported() -> Result<()> {
    let _slot = slot::take();
    let cluster = start().await?;
    let alice = cluster.cli(0)?.channel(STAGING);
    cluster.offline_cli().ok("keys approval keys --channel hunt/stagin").await?;
    let warnings = cluster.cli(0)?.stderr(0, "keys send keys").await?;
    ensure!(warnings.matches("no node serves").count() == 1, "{warnings}");
    ensure!(warnings.contains("hunt/stagin; did you mean `hunt/staging`"), "{warnings}");
    let status = cluster.cli(0)?.json("status").await?;
    ensure!(status["keys"]["approval"] == json!([PROD, "hunt/stagin"]), "{status}");
    cluster.release(STAGING, "1.0.0").await?;
    cluster.release(STAGING, "2.0.0").await?;

    // The controller's list is now older than Alice's, as after a restore.
    cluster.offline_cli().ok("keys approval keys --channel hunt/*").await?;
    let error = alice.stderr(exit::USAGE, "rollout 3.0.0 --reason test").await?;
    ensure!(error.contains("cairn keys send"), "{error}");
    alice.ok("rollback --reason test").await?;
    let warnings = cluster.cli(0)?.stderr(0, "keys send keys").await?;
    ensure!(!warnings.contains("hunt/*"), "{warnings}");
    refused(&alice, "rollout 3.0.0", "alice published 3.0.0").await
}
