//! Hosts that still answer: a wrong clock, an expiring certificate, and a controller without etcd.

use anyhow::{Context, Result, ensure};
use cairn_fixtures::proxy::Proxy;
use cairn_harness::{Cli, slot};
use cairn_tests::fleet::{Node, Role};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};

use crate::control::fixture::{Cluster, PROD, assert_contains, eventually, exit, items};

/// Waits until the messages of the first agent's findings contain `parts` or, without parts, until there are none.
async fn await_findings(cluster: &Cluster, parts: &[&str]) -> Result<()> {
    eventually(async || {
        let findings = &cluster.status(0).await?["findings"];
        ensure!(items(findings).len() == parts.len().min(1), "{findings}");
        assert_contains(&findings.to_string(), parts)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs libfaketime"]
async fn a_wrong_clock_is_a_problem_of_that_host_until_it_is_repaired() -> Result<()> {
    let _slot = slot::take();
    let script = std::env::var_os("CAIRN_FAKETIME")
        .context("CAIRN_FAKETIME is not set: `cargo xtask tools` prints its value")?;
    let mut cluster = Cluster::with_agents(1).await?;
    let offset = cluster.path("offset");
    let set = |text: &str| {
        std::fs::write(offset.with_extension("new"), text)?;
        std::fs::rename(offset.with_extension("new"), &offset)
    };
    set("+0")?;
    let library = format!("LD_PRELOAD={}", Cli::new(script).ok("").await?.trim());
    let file = format!("FAKETIME_TIMESTAMP_FILE={}", offset.display());
    let faked = [&library, &file, "FAKETIME_NO_CACHE=1", "DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"];
    for settings in [&[][..], &faked] {
        cluster.add(Role::SeedsOnly, &[PROD], settings).await?;
    }
    cluster.publish(1).await?;
    cluster.release(PROD, "1.0.0").await?;
    await_findings(&cluster, &[]).await?;

    for (text, words, seconds) in [("+2h", "2h ahead", 7_200.0), ("-5m", "5m behind", -300.0)] {
        set(text)?;
        await_findings(&cluster, &["clock_offset", &format!("the clock of node-2 is {words}")])
            .await?;
        let gauge = cluster.metric(2, "cairn_clock_offset_seconds ").await?;
        ensure!((gauge - seconds).abs() < 10.0, "{gauge}");
        cluster.cli(0)?.exits(exit::FINDINGS, "status --check").await?;
        set("+0")?;
        await_findings(&cluster, &[]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_authority_is_a_warning_unless_its_file_has_a_valid_one() -> Result<()> {
    let _slot = slot::take();
    let authority = |name: &str, year| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params.not_after = date_time_ymd(year, 1, 1);
        anyhow::Ok(params.self_signed(&KeyPair::generate()?)?.pem())
    };
    let mut cluster = Cluster::embedded().await?;
    std::fs::write(cluster.path("old.pem"), authority("old", 2020)?)?;
    std::fs::write(cluster.path("both.pem"), authority("old", 2020)? + &authority("new", 4000)?)?;
    let gate = |name: &str| {
        let file = cluster.path(format!("{name}.pem"));
        format!(
            "[gates.{name}]\nurl = 'https://gate.invalid'\nquery = 'up'\nmax = 1\nca_file = '{}'\n",
            file.display()
        )
    };
    std::fs::write(cluster.path("cairn.toml"), gate("old") + &gate("both"))?;
    let config = format!("CAIRN_CONFIG={}", cluster.path("cairn.toml").display());
    cluster.add_agent(&[PROD], &[&config]).await?;
    cluster.publish(1).await?;
    cluster.release(PROD, "1.0.0").await?;
    await_findings(
        &cluster,
        &["certificate_renewal", "gates.old.ca_file on node-0 expired at 2020"],
    )
    .await?;
    cluster.cli(0)?.ok("status --check --strict").await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_rollback_passes_over_a_controller_that_has_lost_etcd() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add(Role::Controller, &[PROD], &[]).await?;
    let route = Proxy::start(cluster.etcd_server()?.address(), 0).await?;
    let etcd = ["--etcd", &format!("http://{}", route.address())];
    let cut_off = Node::new(Role::SeedsOnly, &[PROD]).trust("trust-controller").settings(&etcd);
    let cut_off = cluster.prepare(cut_off).await?;
    cluster.start(cut_off).await?;
    cluster.publish(2).await?;
    for version in ["1.0.0", "2.0.0"] {
        cluster.release(PROD, version).await?;
    }
    route.retarget(None);
    route.cut_all();
    let rollback = "rollback --from 2.0.0 --reason test";
    let alone = cluster.cli(cut_off)?.stderr(exit::UNAVAILABLE, rollback).await?;
    ensure!(!alone.contains("may have been"), "{alone}");
    let both = format!("http://{},http://{}", cluster.api(cut_off)?, cluster.api(0)?);
    cluster.cli(cut_off)?.agent(both).ok(rollback).await?;
    cluster.assert_live(PROD, "1.0.0").await
}
