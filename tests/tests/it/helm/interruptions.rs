//! The manual's recovery from a Helm command that was killed during a revert, as when its CI runner dies.

use anyhow::{Result, ensure};
use cairn_harness::slot;
use tokio::process::Command;

use super::Helm;
use super::fixture::{NAMESPACE, TestEnv, VERSIONS};

const MANUAL: &str = include_str!("../../../../docs/kubernetes-reference.md");
const PENDING: &str = "owner=helm,name=rules,status in (pending-upgrade,pending-rollback)";

impl TestEnv {
    /// Adds a hook to a version's chart, for the `phase` `pre` or `post`. No pods run here, so Helm blocks on it.
    async fn chart_with_hook(&self, version: &str, phase: &str) -> Result<String> {
        let hook = format!(
            "apiVersion: batch/v1\nkind: Job\nmetadata:\n  name: slow\n  annotations:\n    \
             helm.sh/hook: {phase}-upgrade,{phase}-rollback\n\
             spec: {{template: {{spec: {{restartPolicy: Never, containers: [{{name: slow, image: slow}}]}}}}}}\n"
        );
        let dir = self.cluster.path(phase);
        std::fs::create_dir_all(&dir)?;
        let mut unpack = Command::new("tar");
        unpack.arg("-xzf").arg(self.chart(version)).arg("-C").arg(&dir);
        ensure!(unpack.status().await?.success(), "the chart does not unpack");
        let chart = dir.join("treasure_hunt");
        std::fs::write(chart.join("templates/hook.yaml"), hook)?;
        Ok(chart.display().to_string())
    }
}

async fn check_killed_reverts(helm: Helm) -> Result<()> {
    ensure!(MANUAL.contains(PENDING), "the manual has another selector");
    let env = TestEnv::start(helm, true).await?;
    let [good, _] = VERSIONS;
    let mut bad_versions = ["2.0.0", "3.0.0", "4.0.0", "5.0.0"].into_iter();
    env.publish(bad_versions.as_slice()).await?;
    let mut expected = vec![good];
    // Helm is killed before it has applied the object, and after.
    for phase in ["pre", "post"] {
        let chart = env.chart_with_hook(good, phase).await?;
        let install = ["upgrade", "--install", "rules", &chart, "--no-hooks"];
        env.apply("the good chart", env.helm(&install), good).await?;
        let reverts = [&["upgrade", "rules", &chart][..], &["rollback", "rules"]];
        for (revert, bad) in reverts.into_iter().zip(&mut bad_versions) {
            let applied = if phase == "pre" { bad } else { good };
            env.apply("the bad chart", env.release(bad), bad).await?;
            let mut killed = env.cluster.helm(helm, &[revert, &NAMESPACE].concat()).spawn()?;
            let is_pending =
                async || Ok(env.helm(&["status", "rules"]).await?.contains("STATUS: pending-"));
            env.until("the revert is pending", is_pending).await?;
            env.await_live(applied).await?;
            killed.kill().await?;
            ensure!(env.release(good).await.is_err(), "the pending revision did not block Helm");

            env.kubectl(&["delete", "secret", "--selector", PENDING]).await?;
            ensure!(env.status("{.spec.version}").await? == applied);
            env.apply("the rerun", env.helm(&[revert, &["--no-hooks"]].concat()), good).await?;
            expected.extend([bad, good]);
            let versions = env.versions().await?;
            ensure!(versions == expected, "{phase}-{}: {versions:?}", revert[0]);
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: repeats the test of Helm 4"]
async fn a_killed_revert_of_helm_3_completes_without_the_bad_version() -> Result<()> {
    let _slot = slot::take();
    check_killed_reverts(Helm::Three).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn a_killed_revert_of_helm_4_completes_without_the_bad_version() -> Result<()> {
    let _slot = slot::take();
    check_killed_reverts(Helm::Four).await
}
