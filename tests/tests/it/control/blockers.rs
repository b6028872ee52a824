//! Every blocker of a release or a rollback is visible to monitoring until it is fixed.
//!
//! `progress` covers the stalled rollout.
#![allow(clippy::disallowed_methods, reason = "certificates expire by the real clock")]

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use cairn_harness::slot;
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};

use super::fixture::{Cluster, PROD};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Starts the first agent and releases 1.0.0, then 2.0.0.
async fn start(cluster: &mut Cluster, settings: &[&str]) -> Result<()> {
    cluster.add_agent(&[PROD], settings).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.release(PROD, "2.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn unreachable_etcd_is_a_blocker() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    start(&mut cluster, &[]).await?;

    cluster.etcd()?.stop().await?;
    cluster.await_blocker("coordinator_unreachable").await?;

    cluster.etcd()?.start_again().await?;
    cluster.await_unblocked(0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn full_etcd_is_a_blocker_and_break_glass_still_works() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&["--quota-backend-bytes", "1000000"]).await?;
    start(&mut cluster, &[]).await?;

    // Another tenant of the same etcd uses up the quota.
    let mut tenant = cluster.etcd()?.client().await?;
    let refusal = loop {
        if let Err(error) = tenant.put("/tenant/data", vec![0; 200_000], None).await {
            break error.to_string();
        }
    };
    ensure!(refusal.contains("database space exceeded"), "{refusal}");

    let blocker = cluster.await_blocker("coordinator_read_only").await?;
    ensure!(blocker["fix"].to_string().contains("--break-glass"), "{blocker}");
    cluster.cli(0)?.ok("rollback --break-glass --reason test").await?;
    cluster.assert_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_controller_key_is_a_blocker_only_when_no_agent_has_one() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    let (installed, removed) = (cluster.path("keys/controller.key"), cluster.path("removed.key"));
    std::fs::rename(&installed, &removed)?;
    start(&mut cluster, &[]).await?;
    cluster.await_blocker("no_controller_key").await?;

    // Agents read the key when they start: agent 0 gets it, agent 1 does not.
    cluster.stop(0).await?;
    std::fs::rename(&removed, &installed)?;
    cluster.start(0).await?;
    cluster.await_unblocked(0).await?;
    std::fs::rename(&installed, &removed)?;
    cluster.add_agent(&[PROD], &[]).await?;
    // Agent 1 has no etcd, which is its only blocker.
    super::fixture::eventually(async || {
        let blockers = cluster.status(1).await?["blockers"].clone();
        let cause = blockers[0]["cause"].as_str().unwrap_or_default();
        ensure!(cause.contains("though others do") && blockers[1].is_null(), "{blockers}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_controller_key_is_a_blocker() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    start(&mut cluster, &[]).await?;
    cluster.revoke(0, "controller", "--keep-live").await?;
    cluster.await_blocker("no_controller_key").await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_record_is_a_blocker_until_it_is_superseded() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    cluster.add_key("leaked", "operator", "").await?;
    start(&mut cluster, &[]).await?;
    cluster.cli(0)?.keys("leaked").ok("rollout 1.0.0 --from 2.0.0 --reason test").await?;

    cluster.revoke(0, "leaked", "--discard").await?;
    let blocker = cluster.await_blocker("revoked_record").await?;
    ensure!(blocker["channel"] == PROD, "{blocker}");

    cluster.cli(0)?.ok("rollout 2.0.0 --from 1.0.0 --reason test").await?;
    cluster.await_unblocked(0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expiring_certificate_is_a_blocker_until_it_is_renewed() -> Result<()> {
    let _slot = slot::take();
    const EXPIRY: &str = "cairn_certificate_expiry_timestamp_seconds";
    let mut cluster = Cluster::embedded().await?;
    let file = |variable: &str, name: &str| format!("{variable}={}", cluster.path(name).display());
    let settings = [
        file("CAIRN_TLS_CERT", "node.pem"),
        file("CAIRN_TLS_KEY", "node.key"),
        file("CAIRN_TLS_CA", "ca.pem"),
        "CAIRN_TLS_NAMES=*.cairn.example".to_owned(),
    ];
    let expiry = issue_certificate(&cluster, Duration::from_secs(10 * 60))?;
    start(&mut cluster, &settings.each_ref().map(String::as_str)).await?;
    cluster.await_blocker("certificate_expiring").await?;
    let reported = cluster.metric(0, EXPIRY).await?;
    ensure!(reported == expiry, "{EXPIRY} is {reported}, not {expiry}");

    cluster.stop(0).await?;
    let expiry = issue_certificate(&cluster, 365 * DAY)?;
    cluster.start(0).await?;
    cluster.await_unblocked(0).await?;
    let reported = cluster.metric(0, EXPIRY).await?;
    ensure!(reported == expiry, "{EXPIRY} is {reported}, not {expiry}");
    Ok(())
}

/// Writes a CA and a 30-day-old node certificate that expires in `remaining`. Returns the expiry.
fn issue_certificate(cluster: &Cluster, remaining: Duration) -> Result<f64> {
    let (ca_key, key) = (KeyPair::generate()?, KeyPair::generate()?);
    let mut ca = CertificateParams::new(Vec::new())?;
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    std::fs::write(cluster.path("ca.pem"), ca.self_signed(&ca_key)?.pem())?;

    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let now =
        Duration::from_secs(SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_secs());
    let mut node = CertificateParams::new(["node-0.cairn.example".to_owned()])?;
    (node.not_before, node.not_after) = (epoch + now - 30 * DAY, epoch + now + remaining);
    node.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let certificate = node.signed_by(&key, &Issuer::new(ca, ca_key))?;
    std::fs::write(cluster.path("node.pem"), certificate.pem())?;
    std::fs::write(cluster.path("node.key"), key.serialize_pem())?;
    std::fs::set_permissions(cluster.path("node.key"), Permissions::from_mode(0o600))?;
    Ok((now + remaining).as_secs_f64())
}
