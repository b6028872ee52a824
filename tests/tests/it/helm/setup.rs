//! Installs the chart with the output of `cairn setup --kubernetes`.

use anyhow::{Result, ensure};
use cairn_harness::{Cli, slot};

use super::cluster::Cluster;
use super::{Helm, charts};
use crate::BINARY;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn chart_accepts_the_secrets_and_values_of_setup() -> Result<()> {
    let _slot = slot::take();
    let cluster = Cluster::start().await?;
    let path = |name: &str| cluster.path(name).display().to_string();
    let chart = charts().join("cairn").display().to_string();
    let setup =
        Cli::new(BINARY).dir(cluster.path("")).args("setup --channel hunt/prod --kubernetes");
    setup.ok("embedded --image registry.example/cairn").await?;
    setup.ok("with-etcd --keys other --etcd https://etcd.example:2379").await?;
    let secrets = path("embedded/secrets.yaml");

    cluster.kubectl_ok(&["create", "namespace", "cairn"]).await?;
    cluster.kubectl_ok(&["apply", "--server-side", "-n", "cairn", "-f", &secrets]).await?;
    let values = path("embedded/values.yaml");
    cluster
        .helm_ok(Helm::Four, &["install", "cairn", &chart, "-n", "cairn", "-f", &values])
        .await?;

    let patch = r#"{"spec":{"updateStrategy":{"rollingUpdate":{"maxUnavailable":2}}}}"#;
    cluster.kubectl_ok(&["patch", "daemonset/cairn-agents", "-n", "cairn", "-p", patch]).await?;
    let upgrade = ["upgrade", "cairn", &chart, "-n", "cairn", "-f", &values];
    let refused = cluster.helm_ok(Helm::Four, &upgrade).await;
    ensure!(refused.is_err_and(|error| error.to_string().contains("conflict")));
    let forced = [&upgrade[..], &["--server-side=true", "--force-conflicts"]].concat();
    cluster.helm_ok(Helm::Four, &forced).await?;

    let values = path("with-etcd/values.yaml");
    let rendered = cluster.helm_ok(Helm::Three, &["template", &chart, "-f", &values]).await?;
    ensure!(rendered.contains("https://etcd.example:2379"), "{rendered}");
    ensure!(rendered.contains("volumeClaimTemplates"), "{rendered}");

    // Controllers that were installed without volumes stay upgradable.
    let upgrade = ["upgrade", "--install", "old", &chart, "-n", "cairn", "-f", &values, "--set"];
    let upgrade = [&upgrade[..], &["etcd.endpoints={http://etcd:2379},etcd.secret="]].concat();
    let without = [&upgrade[..], &["--set", "controllers.persistence.enabled=false"]].concat();
    cluster.helm_ok(Helm::Four, &without).await?;
    cluster.helm_ok(Helm::Four, &without).await?;
    let refusal = cluster.helm_ok(Helm::Four, &upgrade).await.unwrap_err().to_string();
    ensure!(refusal.contains("delete statefulset/old-controllers"), "{refusal}");
    Ok(())
}
