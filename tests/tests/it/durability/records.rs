//! Decisions made while etcd is down, and records in etcd that are not the fleet's.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use cairn_harness::{Output, slot};
use serde_json::{Value, json};

use super::decisions::{self, Decisions};
use crate::control::fixture::{
    Cluster, PROD, Role, assert_contains, eventually, exit, find, items,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn decisions_at_an_agent_during_an_etcd_outage_are_stored_when_it_ends() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::with_etcd(&[]).await?, 1, 1).await?;
    decisions::release(&cluster, "1.0.0").await?;
    decisions::release(&cluster, "2.0.0").await?;
    cluster.await_durable().await?;

    cluster.etcd()?.stop().await?;
    let cli = cluster.cli(1)?;
    cli.ok("keys revoke keys leaked").await?;
    for command in
        ["kill pay --reason test", "keys send keys", "rollback --break-glass --reason test"]
    {
        let Output { stdout: report, stderr: warning, .. } =
            cli.run(&format!("{command} -o json")).await?.try_exits(exit::OK)?;
        let report: Value = serde_json::from_str(&report)?;
        ensure!(report["durable"] == false, "{command}: {report}");
        assert_contains(&warning, &["warning: not durable yet"])?;
    }
    cluster.assert_live(PROD, "1.0.0").await?;
    eventually(async || {
        let status = cluster.status(1).await?;
        let pending = &status["durability"]["pending"];
        ensure!(*pending == json!(["channels", "kills", "keys"]), "pending: {pending}");
        ensure!(cluster.metric(1, "cairn_not_durable").await? > 0.0, "the metric is 0");
        assert_contains(&status["problems"].to_string(), &["not durable yet"])
    })
    .await?;

    cluster.etcd()?.start_again().await?;
    let decided = Decisions::read_when_durable(&cluster).await?;
    cluster.await_unblocked(1).await?;
    cluster.lose_all_disks().await?;
    decided.await_restored(&cluster).await?;
    cluster.assert_live(PROD, "1.0.0").await
}

/// Returns one of the other cluster's records under `part`, with its key moved to this cluster's prefix.
async fn foreign_record(cluster: &Cluster, part: &str) -> Result<(String, Vec<u8>)> {
    let entry = cluster.etcd_entries(&format!("/other/v2/{part}/")).await?.pop_last();
    let (key, value) = entry.with_context(|| format!("the other cluster has no {part}"))?;
    Ok((key.replacen("/other/", "/cairn/", 1), value))
}

/// Waits until an agent reports exactly these records, in `durability` and in `problems`.
async fn await_skipped(
    cluster: &Cluster,
    agent: usize,
    records: &BTreeMap<String, Vec<u8>>,
) -> Result<()> {
    eventually(async || {
        let status = cluster.status(agent).await?;
        let skipped = &status["durability"]["skipped"];
        ensure!(items(skipped).len() == records.len(), "node-{agent} skips {skipped}");
        for key in records.keys().map(|key| key.trim_start_matches("/cairn/")) {
            find(skipped, "key", key)?;
            assert_contains(&status["problems"].to_string(), &[key])?;
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn junk_oversized_and_foreign_records_are_skipped_reported_and_kept() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::with_etcd(&[]).await?, 1, 1).await?;
    let mut other = cluster.neighbour("/other").await?;
    other.add(Role::Controller, &[PROD], &[]).await?;
    decisions::release(&other, "9.0.0").await?;
    other.cli(0)?.ok("kill greet --reason foreign").await?;
    other.await_durable().await?;
    other.stop(0).await?;

    // A status lists three records at most, so there are two rounds.
    let notices = BTreeMap::from([
        ("/cairn/v2/notice/kill/junk".to_owned(), b"junk".to_vec()),
        ("/cairn/v2/notice/keys/oversized".to_owned(), vec![1; 1 << 20]),
        foreign_record(&cluster, "notice/kill").await?,
    ]);
    let others = BTreeMap::from([
        foreign_record(&cluster, "notice/keys").await?,
        foreign_record(&cluster, "history").await?,
        foreign_record(&cluster, "bundle").await?,
    ]);
    for (key, value) in &notices {
        cluster.etcd_put(key, value).await?;
    }
    await_skipped(&cluster, 1, &notices).await?;
    cluster.cli(1)?.exits(exit::FINDINGS, "status --check").await?;
    for (key, value) in &others {
        cluster.etcd_put(key, value).await?;
    }

    // The invalid records block neither storing nor restoring, and none is applied.
    let decided = Decisions::make(&cluster).await?;
    cluster.lose_all_disks().await?;
    decided.await_restored(&cluster).await?;
    let stored = cluster.etcd_entries("/cairn/v2/").await?;
    for (key, value) in notices.iter().chain(&others) {
        ensure!(stored.get(key) == Some(value), "{key} was changed or deleted");
    }

    for key in notices.keys() {
        cluster.etcd_delete(key).await?;
    }
    await_skipped(&cluster, 0, &others).await
}
