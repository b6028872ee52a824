//! A fleet with two games.

use anyhow::{Context as _, Result, ensure};
use cairn_coordinator::Coordinator as _;
use cairn_coordinator::etcd::{Etcd, EtcdConfig};
use cairn_gossip::{BundleRef, ChannelRecord, Directive};
use cairn_harness::http::Request;
use cairn_harness::slot;
use cairn_ruleset::trust::Role;
use cairn_trust::{directory, identity};

use super::fixture::{Cluster, PROD, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_version_number_of_two_rule_sets_needs_a_channel() -> Result<()> {
    let _slot = slot::take();
    let cluster = Cluster::with_agents(1).await?;
    let cli = cluster.cli(0)?;
    for (ruleset, channel) in [("hunt", "hunt/prod --reason"), ("arena", "arena/NAME --reason")] {
        let folder = cluster.write_rules(ruleset, "1.0.0", &[("rewards", "pay")])?;
        let printed = cli.stderr(0, &format!("publish {folder} --version 1.0.0")).await?;
        ensure!(printed.contains(&format!("cairn rollout 1.0.0 --channel {channel}")), "{printed}");
    }
    let line =
        format!("echo n | script -qec '{} rollout 1.0.0 --reason test' /dev/null", crate::BINARY);
    let asked = cli.program("sh").exits(7, &["-c", &line]).await?;
    ensure!(
        asked.contains("on hunt/prod? [y/N]") && cluster.generation(PROD).await? == 0,
        "{asked}"
    );
    let warned = cli.stderr(0, "rollout 1.0.0 --reason test").await?;
    ensure!(warned.contains("also a version of arena"), "{warned}");
    let cli = cli.env("CAIRN_CONTEXTS", cluster.path("contexts.toml"));
    cli.ok(&format!("context set game --addr http://{} --channel {PROD}", cluster.api(0)?)).await?;
    let warned = cli.stderr(0, "rollout 1.0.0 --reason test --in game").await?;
    ensure!(warned.contains("also a version of arena"), "{warned}");
    let named = cli.channel(PROD).stderr(0, "rollout 1.0.0 --reason test").await?;
    ensure!(!named.contains("arena"), "{named}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn no_node_serves_the_version_of_another_rule_set() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add_agent(&[PROD], &[]).await?;
    cluster.publish(1).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.publish_files("arena", "2.0.0", &[("rewards", "pay")]).await?;
    let versions = cluster.get(0, "/v1/versions?ruleset=arena").await?;
    let target: BundleRef = serde_json::from_value(versions["versions"][0].clone())?;

    let etcd = Etcd::new(EtcdConfig::new(vec![cluster.etcd_server()?.endpoint()]))?;
    let (record, revision) = etcd.channel(PROD).await?.context("no record")?;
    let newest = record.newest().context("an empty record")?;
    let before = Directive::decode(&newest.body)?;
    let expected = format!("\"{}\"", before.generation);
    let directive = Directive {
        generation: before.generation + 1,
        previous: Some(newest.digest()),
        prior: record.prior_versions(&target.digest),
        target,
        ..before
    };
    let signed = identity::sign_directive(
        &directive,
        &directory::secret(&cluster.path("keys"), Role::Operator)?,
    )?;
    let request =
        Request::new(&format!("http://{}", cluster.api(0)?), &format!("POST /v1/channels/{PROD}"));
    let refusal =
        request.header("if-match", &expected).body(postcard::to_vec(&signed)?).send().await?.text();
    ensure!(refusal.contains("does not belong to the rule set of hunt/prod"), "{refusal}");

    // An older controller admits it.
    etcd.propose(PROD, Some(revision), ChannelRecord::following(Some(&record), signed)).await?;
    eventually(async || {
        let channel = &cluster.status(0).await?["channels"][0];
        ensure!(
            channel["rejected"]["code"] == "stage.ruleset" && channel["active"] == "1.0.0",
            "{channel}"
        );
        Ok(())
    })
    .await?;
    cluster.cli(0)?.ok("rollback --reason test").await.map(drop)
}
