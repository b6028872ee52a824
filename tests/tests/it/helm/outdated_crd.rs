//! Bridges under a CRD that stores no ledger. An outdated one is what `helm upgrade` leaves in place.

use anyhow::{Result, ensure};
use cairn_harness::slot;
use serde_json::json;

use super::fixture::{OBJECT, TestEnv};
use super::returns::WAIT;
use super::{Helm, charts};

const STATUS: &str = "/spec/versions/0/schema/openAPIV3Schema/properties/status";
const OUTDATED: &str = "the CRD is outdated";
const PROBE: &str = "rulesetrelease/probe";

impl TestEnv {
    pub(super) async fn remove_ledger_from_crd(&self) -> Result<()> {
        let fields = ["properties/specs", "x-kubernetes-preserve-unknown-fields"];
        let patch =
            json!(fields.map(|field| json!({"op": "remove", "path": format!("{STATUS}/{field}")})));
        let patch = format!("--patch={patch}");
        self.kubectl(&["patch", "crd/rulesetreleases.cairn.rules", "--type=json", &patch])
            .await
            .map(drop)
    }

    async fn ready_message(&self, object: &str) -> Result<String> {
        let path = r#"jsonpath={.status.conditions[?(@.type=="Ready")].message}"#;
        self.kubectl(&["get", object, "-o", path]).await
    }

    async fn names_pruning(&self, object: &str) -> Result<bool> {
        let message = self.ready_message(object).await?;
        Ok(message.contains(OUTDATED) && message.contains("status.specs"))
    }

    async fn is_bridge_broken(&self) -> Result<bool> {
        let status = self.fleet.cli(1)?.json("status").await?;
        let mut findings = status["findings"].as_array().into_iter().flatten();
        Ok(findings.any(|one| one["code"] == "bridge_broken"))
    }

    /// Waits for the warning in the object's message and in the findings. The channel must keep its `versions`.
    async fn expect_warning(&self, versions: &[&str]) -> Result<()> {
        let has_ended = async || {
            let is_warned = self.names_pruning(OBJECT).await? && self.is_bridge_broken().await?;
            Ok(is_warned || self.versions().await? != versions)
        };
        self.until("the warning", has_ended).await?;
        let actual = self.versions().await?;
        ensure!(actual == versions, "{actual:?}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: combines two faults that CI tests separately"]
async fn a_failed_rollback_stays_rolled_back_under_an_outdated_crd() -> Result<()> {
    let _slot = slot::take();
    let mut env = TestEnv::without_bridge(Helm::Four, true).await?;
    env.remove_ledger_from_crd().await?;
    env.start_bridge(0)?;
    env.start_bridge(1)?;
    let [good, bad] = ["2.0.0", "3.0.0"];
    let marker = env.start_host("broken", 1).await?;
    env.publish_with_file(&[good, bad]).await?;
    env.upgrade(good, &WAIT).await?;
    env.upgrade(bad, &WAIT).await?;

    // The rollback fails on the crashed server, so Helm restores the bad revision.
    std::fs::write(&marker, "")?;
    ensure!(env.upgrade(good, &[&WAIT[..], &["--rollback-on-failure"]].concat()).await.is_err());
    ensure!(env.status("{.spec.version}").await? == bad);
    env.await_handled().await?;
    let versions = [good, bad, good];
    env.expect_warning(&versions).await?;

    // The message is overwritten, so that its return shows that a new bridge has examined the object.
    env.kill_bridges().await?;
    let patch = r#"--patch=[{"op":"replace","path":"/status/conditions/0/message","value":"old"}]"#;
    env.kubectl(&["patch", OBJECT, "--subresource=status", "--type=json", patch]).await?;
    env.start_bridge(0)?;
    env.start_bridge(2)?;
    env.expect_warning(&versions).await?;

    // An object that Helm has never restored has the warning too.
    let probe = "apiVersion: cairn.rules/v1\nkind: RulesetRelease\nmetadata: {name: probe}\n\
                 spec: {channel: treasure_hunt/prod, version: 9.0.0}\n";
    let file = env.cluster.path("probe.yaml");
    std::fs::write(&file, probe)?;
    env.kubectl(&["create", "--filename", &file.display().to_string()]).await?;
    env.until("the second object's warning", async || env.names_pruning(PROBE).await).await?;

    let crds = charts().join("cairn/crds").display().to_string();
    env.kubectl(&["apply", "--server-side", "--force-conflicts", "--filename", &crds]).await?;
    for object in [OBJECT, PROBE] {
        let has_ended = async || Ok(!env.ready_message(object).await?.contains(OUTDATED));
        env.until("the message ends", has_ended).await?;
    }
    env.kubectl(&["delete", PROBE]).await?;
    env.until("the finding ends", async || Ok(!env.is_bridge_broken().await?)).await?;
    let actual = env.versions().await?;
    ensure!(actual == versions, "{actual:?}");
    Ok(())
}
