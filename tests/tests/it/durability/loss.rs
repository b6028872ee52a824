//! Three controllers and five seeds-only agents lose all their disks, or etcd's data.

use anyhow::{Result, ensure};
use cairn_harness::slot;

use super::decisions::{self, Decisions};
use crate::control::fixture::{Cluster, PROD, Role, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn fleet_survives_the_loss_of_every_disk() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::with_etcd(&[]).await?, 3, 5).await?;
    let decided = Decisions::make(&cluster).await?;

    cluster.lose_all_disks().await?;
    decided.await_restored(&cluster).await?;
    decisions::roll_back(&cluster, "5.0.0").await?;
    cluster.await_unblocked(0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn rollback_works_as_soon_as_a_controller_with_an_empty_disk_listens() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add(Role::Controller, &[PROD], &[]).await?;
    decisions::release(&cluster, "1.0.0").await?;
    decisions::release(&cluster, "2.0.0").await?;
    cluster.await_durable().await?;

    cluster.destroy_all().await?;
    cluster.launch(0).await?;
    cluster.cli(0)?.ok("rollback --reason test").await?;
    cluster.assert_serves(0, PROD, "1.0.0").await
}

/// Returns the etcd keys of a fleet's persistent data, without those tied to running processes.
async fn stored_keys(cluster: &Cluster) -> Result<Vec<String>> {
    let mut keys = Vec::new();
    for part in [
        "v1/channel",
        "v1/version",
        "v2/identity",
        "v2/notice",
        "v2/history",
        "v2/bundle",
        "v2/chunk",
    ] {
        let entries = cluster.etcd_entries(&format!("/cairn/{part}/")).await?;
        ensure!(!entries.is_empty(), "etcd has nothing under {part}");
        keys.extend(entries.into_keys());
    }
    Ok(keys)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn fleet_refills_an_emptied_etcd_and_then_survives_the_loss_of_every_disk() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::with_etcd(&[]).await?, 3, 5).await?;
    let decided = Decisions::make(&cluster).await?;
    let before = stored_keys(&cluster).await?;

    cluster.etcd()?.restart_empty().await?;
    eventually(async || {
        let after = stored_keys(&cluster).await?;
        ensure!(after == before, "etcd has {after:#?}, and had {before:#?}");
        Ok(())
    })
    .await?;
    decided.await_restored(&cluster).await?;
    decisions::roll_back(&cluster, "5.0.0").await?;
    let decided = Decisions::read_when_durable(&cluster).await?;

    cluster.lose_all_disks().await?;
    decided.await_restored(&cluster).await?;
    decisions::roll_back(&cluster, "4.0.0").await
}
