//! The revocation of a publisher in a fleet of two releases.

use anyhow::Result;
use cairn_harness::slot;

use super::release::BEFORE_0_7;
use crate::control::fixture::{Cluster, Node, PROD, Role, assert_contains};

/// Release 0.6 rejects a chain in which a bridge has released the version of a revoked publisher.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs release 0.6.0"]
async fn a_rollback_reaches_older_agents_after_a_publisher_is_revoked() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_key("leaver", "publisher", "").await?;
    cluster.add_bridge_key("bridge", "").await?;
    cluster.add(Role::Controller, &[PROD], &[]).await?;
    let old = cluster.prepare(Node::new(Role::SeedsOnly, &[PROD])).await?;
    cluster.agents[old].set_binary(BEFORE_0_7.binary().await?);
    cluster.start(old).await?;
    cluster.publish(1).await?;
    cluster.release(PROD, "1.0.0").await?;
    for version in ["2.0.0", "3.0.0"] {
        let folder = cluster.write_rules("hunt", version, &[("rewards", "pay")])?;
        cluster.cli(0)?.keys("leaver").ok(&format!("publish {folder} --version {version}")).await?;
        cluster.cli(0)?.keys("bridge").ok(&format!("rollout {version} --reason test")).await?;
    }
    cluster.revoke(0, "leaver", "").await?;

    let refusal = cluster.cli(0)?.keys("bridge").stderr(2, "rollback --reason test").await?;
    assert_contains(&refusal, &["needs Cairn 0.7 on every agent"])?;
    cluster.cli(0)?.ok("rollback --to 1.0.0 --reason test").await?;
    cluster.await_version(old, PROD, "1.0.0").await
}
