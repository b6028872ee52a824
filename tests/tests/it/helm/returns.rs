//! `helm rollback --wait` after histories in which the preceding revision's version is not the one to return to.

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;

use super::Helm;
use super::fixture::{BUSY_EXIT_CODE, OBJECT, TestEnv, condition};
use super::gitops::{health, health_check};

pub(super) const WAIT: [&str; 2] = ["--wait", "--timeout=2m"];
const BAKES: &str = "--set=steps={50%,100%},bake=1h";
const FAILS: &str = "--set=steps={50%,100%},bake=1h,gates={breached}";

impl TestEnv {
    pub(super) async fn upgrade(&self, version: &str, flags: &[&str]) -> Result<String> {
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

    /// Waits until the bridge has applied or dropped the current spec.
    pub(super) async fn await_handled(&self) -> Result<()> {
        let path = "{.metadata.uid} {.metadata.generation}={.status.observedUid} {.status.observedGeneration}";
        let is_handled =
            async || Ok(self.status(path).await?.split_once('=').is_some_and(|(a, b)| a == b));
        self.until("the spec is handled", is_handled).await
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
    env.publish(&[untried, fix, second_fix]).await?;
    env.upgrade(first, &WAIT).await?;

    // The freeze refuses an upgrade, and Helm restores a spec from before the hotfix.
    cli.ok(&["rollout", hotfix, "--reason", "incident"]).await?;
    cli.ok(&["rollout", "freeze", "--reason", "incident"]).await?;
    ensure!(env.upgrade(untried, &["--wait", "--rollback-on-failure"]).await.is_err());
    env.expect_stalled("Superseded", "changed the channel to 1.1.0").await?;
    cli.ok(&["rollout", "unfreeze", "--reason", "resolved"]).await?;

    // The preceding version never left its canary.
    env.upgrade(untried, &["--set=steps={1%,100%},bake=1h"]).await?;
    env.await_reason(OBJECT, "InSteps").await?;
    env.upgrade(fix, &WAIT).await?;
    ensure!(env.roll_back().await.is_err(), "the named version is not live");
    env.expect_stalled("WentBack", "have left 3.0.0 and are back on 1.1.0").await?;
    ensure!(env.roll_back().await.is_err());
    env.expect_stalled("WentBack", "the hosts have left 3.0.0").await?;

    // The preceding version is quarantined.
    cli.ok(&["rollback", "--from", fix, "--reason", "drops twice"]).await?;
    env.upgrade(second_fix, &WAIT).await?;
    ensure!(env.roll_back().await.is_err(), "the named version is not live");
    env.expect_stalled("WentBack", "have left 4.0.0 and are back on 1.1.0").await?;

    // Neither an upgrade nor an unfreeze releases it again, but the command in the status does.
    env.upgrade(hotfix, &WAIT).await?;
    cli.ok(&["rollout", "freeze", "--reason", "incident"]).await?;
    ensure!(env.upgrade(second_fix, &WAIT).await.is_err());
    cli.ok(&["rollout", "unfreeze", "--reason", "resolved"]).await?;
    let remedy = async || env.status("{.status.conditions[0].message}").await;
    env.until("the unfreeze", async || Ok(!remedy().await?.contains("unfreeze the"))).await?;
    let mut expected = vec![first, hotfix, untried, fix, hotfix, second_fix, hotfix];
    ensure!(env.versions().await? == expected, "{:?}", env.versions().await?);
    let message = remedy().await?;
    let (_, rest) =
        message.split_once("new version number, or run `cairn ").context(message.clone())?;
    cli.ok(rest.split('`').next().unwrap_or_default()).await?;
    env.await_reason(OBJECT, "Live").await?;
    expected.push(second_fix);
    ensure!(env.versions().await? == expected, "{:?}", env.versions().await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver, etcd and lua"]
async fn helm_never_brings_back_what_on_call_removed() -> Result<()> {
    let _slot = slot::take();
    let env = TestEnv::start(Helm::Four, true).await?;
    let [first, failing, bad, failing_fix] = ["1.0.0", "1.1.0", "2.0.0", "3.0.0"];
    let [pinned_away, fix, hotfix] = ["4.0.0", "5.0.0", "6.0.0"];
    env.publish(&[bad, failing_fix, pinned_away, fix, hotfix]).await?;
    let (cli, guarded) = (env.fleet.cli(0)?, ["--wait", "--rollback-on-failure"]);
    env.upgrade(first, &WAIT).await?;

    // Helm's last successful revision names the version that a rollback has removed.
    ensure!(env.upgrade(failing, &[FAILS, "--wait"]).await.is_err());
    env.upgrade(bad, &[&WAIT[..], &["--set=steps={100%},bake=1s"]].concat()).await?;
    ensure!(env.roll_back().await.is_err(), "the named version is quarantined");
    env.expect_stalled("WentBack", "are back on 1.0.0").await?;
    ensure!(env.upgrade(failing_fix, &[&guarded[..], &[FAILS]].concat()).await.is_err());
    env.expect_stalled("WentBack", "the hosts have left 2.0.0").await?;
    let message = env.status("{.status.conditions[0].message}").await?;
    let command = "`cairn rollout 2.0.0 --channel=treasure_hunt/prod --steps='100%' --bake=1s";
    ensure!(message.contains(command), "{message}");

    // An override hides the fix, whose release begins when the override is removed.
    env.upgrade(pinned_away, &WAIT).await?;
    let pin = r#"{"spec":{"override":{"version":"1.0.0","reason":"drops twice"}}}"#;
    env.apply("override", env.patch(pin), first).await?;
    let check = health_check(&env).await?;
    ensure!(health(&check, &env.await_reason(OBJECT, "Live").await?).await?.starts_with("Healthy"));
    ensure!(env.upgrade(fix, &[&WAIT[..], &[BAKES]].concat()).await.is_err(), "it is not live");
    env.await_warning("version_hidden").await?;
    let shown = health(&check, &env.await_reason(OBJECT, "VersionHidden").await?).await?;
    ensure!(shown.starts_with("Degraded VersionHidden: it names 5.0.0"), "{shown}");
    env.patch(r#"{"spec":{"override":null}}"#).await?;
    env.await_reason(OBJECT, "InSteps").await?;
    ensure!(env.roll_back().await.is_err(), "the named version is not live");
    env.expect_stalled("WentBack", "have left 5.0.0 and are back on 1.0.0").await?;

    // Nothing that the pipeline does without a new release removes a hotfix.
    env.upgrade(first, &WAIT).await?;
    cli.ok(&["rollout", hotfix, "--reason", "incident"]).await?;
    cli.ok(&["rollout", "freeze", "--reason", "incident"]).await?;
    env.upgrade(first, &[BAKES]).await?;
    env.await_handled().await?;
    ensure!(env.upgrade(bad, &WAIT).await.is_err());
    ensure!(env.upgrade(fix, &guarded).await.is_err());
    env.await_handled().await?;
    ensure!(env.status("{.spec.version}").await? == first);
    env.kubectl(&["delete", OBJECT]).await?;
    env.upgrade(first, &[]).await?;
    env.await_handled().await?;

    let expected = [failing, bad, failing_fix, pinned_away, fix].map(|version| [first, version]);
    let versions = env.versions().await?;
    ensure!(versions == [expected.as_flattened(), &[first, hotfix]].concat(), "{versions:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn a_broken_host_reverses_neither_a_rollback_nor_a_tolerant_rollout() -> Result<()> {
    let _slot = slot::take();
    let mut env = TestEnv::start(Helm::Four, true).await?;
    let [good, bad, fix] = ["2.0.0", "3.0.0", "4.0.0"];
    let marker = env.start_host("broken", 1).await?;
    env.publish_with_file(&[good, bad, fix]).await?;
    let guarded = [&WAIT[..], &["--rollback-on-failure"]].concat();
    env.upgrade(good, &WAIT).await?;
    env.upgrade(bad, &guarded).await?;

    // The rollback fails on the crashed server, so Helm restores the bad revision.
    std::fs::write(&marker, "")?;
    ensure!(env.upgrade(good, &guarded).await.is_err());
    ensure!(env.status("{.spec.version}").await? == bad);
    env.expect_stalled("WentBack", "the hosts have left 3.0.0").await?;
    let message = env.status("{.status.conditions[0].message}").await?;
    let parts = ["broken rejected 2.0.0", "`cairn rollout 3.0.0"];
    ensure!(parts.iter().all(|part| message.contains(part)), "{message}");
    ensure!(!message.contains("2.0.0 is live"), "{message}");
    env.upgrade(bad, &[BAKES]).await?;
    env.await_handled().await?;
    let message = env.status("{.status.conditions[0].message}").await?;
    ensure!(message.contains("or run `cairn rollout 3.0.0"), "{message}");

    let tolerant = "--set=steps={100%},bake=1s,maxFailing=1";
    env.upgrade(fix, &[&guarded[..], &[tolerant]].concat()).await?;
    let message = env.status("{.status.conditions[0].message}").await?;
    ensure!(message.contains("failed within maxFailing: broken"), "{message}");
    let versions = env.versions().await?;
    ensure!(versions == [good, bad, good, fix], "{versions:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs helm, kubectl, kube-apiserver and etcd"]
async fn a_stuck_helm_rollback_is_neither_undone_nor_corrected() -> Result<()> {
    let _slot = slot::take();
    let mut env = TestEnv::start(Helm::Four, true).await?;
    let [too_old, good, bad] = ["2.0.0", "3.0.0", "4.0.0"];
    let players = env.start_host("busy", BUSY_EXIT_CODE).await?;
    env.publish_with_file(&[too_old, good, bad]).await?;
    let roll_back = async |revision: &[&str]| {
        env.helm(&[&["rollback", "rules"], revision].concat()).await?;
        env.await_handled().await
    };
    let expect_stuck_on = async |version: &str| {
        let is_desired = async || Ok(env.history("version").await?[0] == version);
        env.until(version, is_desired).await?;
        let ready = env.status(r#"{.status.conditions[?(@.type=="Ready")].status}"#).await?;
        ensure!(ready == "False", "the busy server does not hold the rollback to {version}");
        Ok(())
    };
    for version in [too_old, good, bad] {
        env.upgrade(version, &WAIT).await?;
    }

    // A plain second rollback names the version that the hosts have just left.
    std::fs::write(&players, "")?;
    roll_back(&[]).await?;
    expect_stuck_on(good).await?;
    roll_back(&[]).await?;
    env.expect_stalled("WentBack", "the hosts have left 4.0.0").await?;

    // On call goes further. After a failed hook, Helm would restore a revision that it passed over.
    roll_back(&["1"]).await?;
    expect_stuck_on(too_old).await?;
    roll_back(&["2"]).await?;
    env.expect_stalled("WentBack", "the hosts have left 3.0.0").await?;
    let versions = env.versions().await?;
    ensure!(versions == [too_old, good, bad, good, too_old], "{versions:?}");
    Ok(())
}
