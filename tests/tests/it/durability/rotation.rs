//! Rotating `controller.key` while agents run. The agent's own tests cover forged epochs.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use crate::control::fixture::{Cluster, NO_GAMES, Node, PROD, Role, eventually};

/// Waits until the newest directive of a channel is signed by `key`, and is valid.
async fn await_signer(cluster: &Cluster, channel: &str, key: &str) -> Result<()> {
    eventually(async || {
        let history = cluster.cli(0)?.channel(channel).json("history").await?;
        let newest = &history["generations"][0];
        ensure!(newest["signer"]["name"] == key, "{channel} is not signed by {key}: {newest}");
        let record = cluster.record(channel).await?;
        ensure!(record["revoked"] != true, "{record}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn controller_key_is_rotated_in_the_middle_of_a_rollout() -> Result<()> {
    let _slot = slot::take();
    /// A channel whose rollout was completed with the old key.
    const DONE: &str = "hunt/done";
    let mut cluster = Cluster::with_etcd(&[]).await?;
    for _ in 0..2 {
        cluster.prepare(Node::new(Role::Controller, &[PROD, DONE]).settings(&[NO_GAMES])).await?;
    }
    for _ in 0..3 {
        cluster.prepare(Node::new(Role::SeedsOnly, &[PROD, DONE])).await?;
    }
    cluster.start_together().await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.release(DONE, "1.0.0").await?;
    let (prod, done) = (cluster.cli(0)?.channel(PROD), cluster.cli(0)?.channel(DONE));
    let rollout = "rollout 2.0.0 --reason test --steps label=node-2,label=node-3,100%";
    done.ok(&format!("{rollout} --bake 200ms --watch")).await?;
    await_signer(&cluster, DONE, "controller").await?;
    cluster.add_key("controller-2", "controller", "").await?;
    prod.ok("keys send keys").await?;

    prod.ok(&format!("{rollout} --bake 4s")).await?;
    await_signer(&cluster, PROD, "controller").await?;
    let new_key = cluster.path("controller-2/controller.key");
    std::fs::rename(new_key, cluster.path("trust-controller/controller.key"))?;
    cluster.revoke(0, "controller", "--discard").await?;

    cluster.await_live(PROD, "2.0.0").await?;
    cluster.add(Role::SeedsOnly, &[PROD, DONE], &[]).await?;
    for channel in [PROD, DONE] {
        await_signer(&cluster, channel, "controller-2").await?;
        cluster.await_live(channel, "2.0.0").await?;
    }
    cluster.await_unblocked(0).await?;

    // The new key is only in etcd's key list, not in the original trust files.
    cluster.await_durable().await?;
    cluster.lose_all_disks().await?;
    cluster.await_live(PROD, "2.0.0").await?;
    cluster.await_live(DONE, "2.0.0").await
}
