//! The limits on requests, which each release must accept from the other.

use anyhow::Result;
use cairn_harness::slot;

use super::cluster::{Cluster, Release, Via};

/// The CLI and the agent check the controllers first, and take a missing field for an older release.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and the previous release"]
async fn limits_on_requests_are_accepted_in_a_mixed_fleet() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::start(Release::Old).await?;
    cluster.restart(1, Release::Current).await?;
    let limits = "--steps 1%,100% --bake 1h --min-requests 10 --max-slowdown 3x";
    for via in [Via { cli: Release::Current, host: 0 }, Via { cli: Release::Old, host: 1 }] {
        let version = cluster.publish(via).await?;
        cluster.change(via, &format!("rollout {version} {limits}")).await?;
        cluster.change(via, "rollback").await?;
        cluster.all_serve("1.0.1").await?;
    }
    Ok(())
}
