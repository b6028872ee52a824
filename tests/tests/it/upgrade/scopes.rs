//! Publishers that are limited to rule sets, and approval rules, which releases before 0.6 do not know.

use anyhow::{Result, ensure};
use cairn_harness::{eventually, exit, slot};

use super::cluster::{Cluster, Release, Via};
use super::release::BEFORE_0_6;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and release 0.5.1"]
async fn older_releases_neither_drop_nor_ignore_a_publishers_scope() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::start(BEFORE_0_6).await?;
    cluster.restart(1, Release::Current).await?;
    let via = Via { cli: Release::Current, host: 1 };
    let (old, new) = (cluster.cli(Via { cli: Release::Old, host: 0 })?, cluster.cli(via)?);
    let roles = "--role publisher --ruleset treasure_hunt";
    new.ok(&format!("keys add keys team {roles} --out team/publisher.key")).await?;
    let error = old.stderr(exit::FINDINGS, "keys revoke keys operator").await?;
    ensure!(error.contains("fields from a newer Cairn"), "{error}");
    old.ok("keys send keys").await?;
    new.ok("keys send keys").await?;

    // Other keys keep working.
    let version = cluster.release(via).await?;
    let publish = format!("publish {} --version 2.0.0", cluster.fleet.path(&version).display());
    let error = old.keys("team").stderr(exit::FINDINGS, &publish).await?;
    ensure!(error.contains("does not have the role"), "{error}");
    let error = new.keys("team").stderr(exit::FINDINGS, &publish).await?;
    ensure!(error.contains("needs Cairn 0.6") && error.contains(cluster.name(0)), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and release 0.5.1"]
async fn older_releases_neither_drop_nor_ignore_an_approval_rule() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::start(BEFORE_0_6).await?;
    cluster.restart(1, Release::Current).await?;
    let via = Via { cli: Release::Current, host: 1 };
    let version = cluster.release(via).await?;
    let (old, new) = (cluster.cli(Via { cli: Release::Old, host: 0 })?, cluster.cli(via)?);
    old.ok(&format!("publish {} --version 2.0.0", cluster.fleet.path(&version).display())).await?;
    new.ok("keys approval keys --channel treasure_hunt/*").await?;
    let error = old.stderr(exit::FINDINGS, "keys revoke keys operator").await?;
    ensure!(error.contains("fields from a newer Cairn"), "{error}");
    for host in [0, 1] {
        let cli = cluster.cli(Via { cli: Release::Current, host })?;
        let error = cli.stderr(exit::FINDINGS, "keys send keys").await?;
        ensure!(error.contains("an approval rule needs Cairn 0.6"), "{error}");
    }

    // An older agent that gets the list anyway admits nothing, and reports that.
    old.ok("keys send keys").await?;
    let error = old.stderr(exit::USAGE, "rollout 2.0.0 --reason test").await?;
    ensure!(error.contains("does not have the role"), "{error}");
    old.exits(exit::FINDINGS, "status --check").await?;

    // An upgraded agent names the older ones, running or not.
    cluster.fleet.agents[3].stop().await?;
    eventually(async || -> Result<()> {
        let warnings = new.stderr(0, "keys send keys").await?;
        for (host, advice) in [(0, "upgrade these:"), (3, "before they start again")] {
            let line = warnings.lines().find(|line| line.contains(advice));
            ensure!(line.is_some_and(|line| line.contains(cluster.name(host))), "{warnings}");
        }
        Ok(())
    })
    .await
}
