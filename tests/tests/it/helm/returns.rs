//! `helm rollback --wait` after histories in which the preceding revision's version is not the one to return to.

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;
use cairn_tests::fleet::small_rules;

use super::Helm;
use super::fixture::{OBJECT, TestEnv, condition};

const WAIT: [&str; 2] = ["--wait", "--timeout=2m"];

impl TestEnv {
    async fn upgrade(&self, version: &str, flags: &[&str]) -> Result<String> {
        let upgrade = ["upgrade", "--install", "rules", &self.chart(version), "--reset-values"];
        self.helm(&[&upgrade, flags].concat()).await
    }

    async fn roll_back(&self) -> Result<String> {
        self.helm(&[["rollback", "rules"], WAIT].concat()).await
    }

    /// Expects the object's reason, and a text both in its message and among the findings.
    async fn expect_stalled(&self, reason: &str, text: &str) -> Result<()> {
        let object = self.await_reason(OBJECT, reason).await?;
        let message = condition(&object, "Stalled").context("not stalled")?["message"].to_string();
        ensure!(message.contains(text) && message.contains("`helm upgrade rules"), "{message}");
        self.await_warning(text).await
    }

    async fn await_warning(&self, text: &str) -> Result<()> {
        let is_listed = async || {
            Ok(self.fleet.cli(1)?.json("status").await?["findings"].to_string().contains(text))
        };
        self.until(text, is_listed).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn a_helm_rollback_undoes_exactly_what_the_upgrade_did() -> Result<()> {
    let _slot = slot::take();
    let env = TestEnv::start(Helm::Four, true).await?;
    let [first, hotfix, untried, fix, second_fix] = ["1.0.0", "1.1.0", "2.0.0", "3.0.0", "4.0.0"];
    let cli = env.fleet.cli(0)?;
    let [rules, out] =
        [small_rules(), env.cluster.path("charts")].map(|one| one.display().to_string());
    for version in [untried, fix, second_fix] {
        cli.ok(&["publish", &rules, "--version", version]).await?;
        cli.ok(&["chart", "package", version, "--out", &out]).await?;
    }
    env.upgrade(first, &WAIT).await?;

    // The freeze refuses an upgrade, and Helm restores a spec from before the hotfix.
    cli.ok(&["rollout", hotfix, "--reason", "incident"]).await?;
    cli.ok(&["rollout", "freeze", "--reason", "incident"]).await?;
    ensure!(env.upgrade(untried, &["--wait", "--rollback-on-failure"]).await.is_err());
    env.expect_stalled("Superseded", "stays on 1.1.0").await?;
    cli.ok(&["rollout", "unfreeze", "--reason", "resolved"]).await?;

    // The preceding version never left its canary.
    env.upgrade(untried, &["--set=steps={1%,100%},bake=1h"]).await?;
    env.await_reason(OBJECT, "InSteps").await?;
    env.upgrade(fix, &WAIT).await?;
    ensure!(env.roll_back().await.is_err(), "the named version is not live");
    env.expect_stalled("Superseded", "have left 3.0.0 and are back on 1.1.0").await?;
    ensure!(env.roll_back().await.is_err());
    env.expect_stalled("Superseded", "moved nothing").await?;

    // The preceding version is quarantined.
    cli.ok(&["rollback", "--from", fix, "--reason", "drops twice"]).await?;
    env.upgrade(second_fix, &WAIT).await?;
    ensure!(env.roll_back().await.is_err(), "the named version is not live");
    env.expect_stalled("WentBack", "have left 4.0.0 and are back on 1.1.0").await?;
    ensure!(env.roll_back().await.is_err());
    env.expect_stalled("Superseded", "moved nothing").await?;

    // An upgrade releases it all the same, and a second plain rollback brings it back.
    env.upgrade(hotfix, &WAIT).await?;
    env.upgrade(second_fix, &WAIT).await?;
    env.roll_back().await?;
    env.roll_back().await?;
    env.await_warning("has brought back 4.0.0").await?;

    // After a rerun, the preceding revision has the same spec.
    env.upgrade(second_fix, &WAIT).await?;
    let revision = env.status(r"{.metadata.annotations.cairn\.rules/helm-revision}").await?;
    let is_seen = async || Ok(env.status("{.status.helmRevision}").await? == revision);
    env.until("the bridge sees the rerun", is_seen).await?;
    env.roll_back().await?;
    env.await_warning("both revisions name 4.0.0").await?;

    let mut versions = env.history("version").await?;
    versions.reverse();
    versions.dedup();
    let expected = [[first, hotfix], [untried, fix], [hotfix, second_fix]];
    let expected = [expected.concat(), [hotfix, second_fix].repeat(2)].concat();
    ensure!(versions == expected, "{versions:?}");
    Ok(())
}
