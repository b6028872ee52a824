//! The documented backup and restore procedures: an etcd snapshot, and an embedded controller's state directory.

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;
use tokio::process::Command;

use super::decisions::{self, Decisions};
use crate::control::fixture::{Cluster, PROD, Role, eventually, items};

/// Runs the `etcdctl` that is beside the etcd binary, in the cluster's directory.
async fn etcdctl(cluster: &Cluster, line: &str) -> Result<()> {
    let program = cairn_tests::etcd::program()?.with_file_name("etcdctl");
    let mut command = Command::new(&program);
    command.args(["--endpoints", &cluster.etcd_server()?.endpoint()]).args(line.split(' '));
    let output = command.env_clear().current_dir(cluster.path(".")).kill_on_drop(true).output();
    let output = output.await.with_context(|| format!("run {}", program.display()))?;
    ensure!(output.status.success(), "etcdctl {line}: {output:?}");
    Ok(())
}

async fn restore_snapshot(cluster: &mut Cluster) -> Result<()> {
    etcdctl(cluster, "snapshot restore snapshot.db --data-dir restored").await?;
    let data = cluster.path("restored");
    cluster.etcd()?.restart_from(&data).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and etcdctl"]
async fn etcd_snapshot_restores_a_fleet_and_survivors_add_what_is_newer() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::with_etcd(&[]).await?, 1, 1).await?;
    let backed_up = Decisions::make(&cluster).await?;
    etcdctl(&cluster, "snapshot save snapshot.db").await?;
    decisions::release(&cluster, "7.0.0").await?;
    let newer = Decisions::read_when_durable(&cluster).await?;
    let record = cluster.etcd_entries("/cairn/v1/channel/").await?;

    restore_snapshot(&mut cluster).await?;
    eventually(async || {
        ensure!(cluster.etcd_entries("/cairn/v1/channel/").await? == record, "the record is old");
        for part in ["bundle", "history"] {
            let count = cluster.etcd_entries(&format!("/cairn/v2/{part}/")).await?.len();
            ensure!(count == 7, "etcd has {count} entries under {part}");
        }
        Ok(())
    })
    .await?;
    cluster.lose_all_disks().await?;
    newer.await_restored(&cluster).await?;

    // Now nothing survives but the snapshot and the keys.
    cluster.destroy_all().await?;
    restore_snapshot(&mut cluster).await?;
    cluster.start_together().await?;
    backed_up.await_restored(&cluster).await?;
    decisions::roll_back(&cluster, "5.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_of_an_embedded_controller_restores_a_fleet() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::embedded().await?, 1, 2).await?;
    let backed_up = Decisions::make(&cluster).await?;
    cluster.stop(0).await?;
    cluster.copy(cluster.state(0), "backup").await?;
    cluster.start(0).await?;
    decisions::release(&cluster, "7.0.0").await?;
    let newer = Decisions::read_when_durable(&cluster).await?;

    // The agents have survived, and bring the restored controller up to date.
    cluster.stop(0).await?;
    cluster.copy(&cluster.path("backup"), "node-0").await?;
    cluster.start(0).await?;
    newer.await_restored(&cluster).await?;
    decisions::roll_back(&cluster, "6.0.0").await?;

    cluster.destroy_all().await?;
    cluster.copy(&cluster.path("backup"), "node-0").await?;
    cluster.start_together().await?;
    backed_up.await_restored(&cluster).await?;
    decisions::roll_back(&cluster, "5.0.0").await?;
    cluster.cli(0)?.channel(PROD).ok("rollout 2.0.0 --from 5.0.0 --reason test").await.map(drop)
}

/// Stops a node, and starts it with a copy of `backup` or with an empty disk.
async fn replace_disk(cluster: &mut Cluster, node: usize, backup: Option<&str>) -> Result<()> {
    cluster.stop(node).await?;
    match backup {
        Some(backup) => cluster.copy(&cluster.path(backup), &format!("node-{node}")).await?,
        None => std::fs::remove_dir_all(cluster.state(node))?,
    }
    cluster.start(node).await
}

/// Restores a backup of 1.0.0 three times while node 1 is offline, with a new release after the first two.
/// The returning node must not undo a release.
async fn check_returning_host(
    cluster: &mut Cluster,
    restore: impl AsyncFn(&mut Cluster) -> Result<()>,
) -> Result<()> {
    decisions::release(cluster, "2.0.0").await?;
    decisions::release(cluster, "3.0.0").await?;
    let record = cluster.record(PROD).await?;
    ensure!(record["generation"] == 3, "generations were skipped without a restore: {record}");
    cluster.cli(0)?.ok("rollback --break-glass --reason test").await?;
    for fix in [Some("4.0.0"), Some("5.0.0"), None] {
        cluster.stop(1).await?;
        restore(cluster).await?;
        cluster.await_version(0, PROD, "1.0.0").await?;
        cluster.stop(0).await?;
        cluster.start(0).await?;
        if let Some(fix) = fix {
            decisions::release(cluster, fix).await?;
        }
        cluster.start(1).await?;
        let expected = fix.unwrap_or("5.0.0");
        cluster.await_live(PROD, expected).await?;
        // Even a brief switch would be in the history.
        let history = cluster.cli(0)?.json("history").await?;
        let versions = items(&history["generations"]).iter().map(|one| &one["version"]);
        ensure!(versions.collect::<Vec<_>>() == [expected, "1.0.0"], "{history}");
    }
    cluster.await_unblocked(0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and etcdctl"]
async fn returning_host_undoes_no_release_after_an_etcd_restore() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::with_etcd(&[]).await?, 1, 0).await?;
    decisions::release(&cluster, "1.0.0").await?;
    cluster.await_durable().await?;
    etcdctl(&cluster, "snapshot save snapshot.db").await?;
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    cluster.await_durable().await?;
    replace_disk(&mut cluster, 0, None).await?;
    check_returning_host(&mut cluster, async |cluster| {
        cluster.stop(0).await?;
        std::fs::remove_dir_all(cluster.state(0))?;
        restore_snapshot(cluster).await?;
        cluster.start(0).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_host_undoes_no_release_after_an_embedded_restore() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::embedded().await?, 1, 0).await?;
    decisions::release(&cluster, "1.0.0").await?;
    cluster.stop(0).await?;
    cluster.copy(cluster.state(0), "backup").await?;
    cluster.start(0).await?;
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    check_returning_host(&mut cluster, async |cluster| {
        replace_disk(cluster, 0, Some("backup")).await
    })
    .await
}
