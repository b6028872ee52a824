//! Argo CD's own controller and repository server, with a rule set's chart in Git.

use std::fs::File;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use super::fixture::{OBJECT, TestEnv};
use super::{Helm, charts, program};

/// Set once the test runs in its own network namespace. Argo CD's controller listens on every interface.
const ISOLATED: &str = "CAIRN_TEST_ISOLATED";
const NAMESPACE: &str = "--namespace=argocd";
const REDIS: &str = "--redis=127.0.0.1:6379";

struct ArgoCd<'a> {
    env: &'a TestEnv,
    repository: PathBuf,
    _processes: Vec<Child>,
}

impl<'a> ArgoCd<'a> {
    async fn start(env: &'a TestEnv) -> Result<ArgoCd<'a>> {
        let cluster = &env.cluster;
        // No package has Argo CD's definitions, so these have no schema.
        let definitions = ["Application", "AppProject", "ApplicationSet"].map(|kind| {
            let plural = format!("{}s", kind.to_lowercase());
            let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
            json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
                "metadata": {"name": format!("{plural}.argoproj.io")},
                "spec": {"group": "argoproj.io", "names": {"kind": kind, "plural": plural}, "scope": "Namespaced",
                    "versions": [{"name": "v1alpha1", "served": true, "storage": true,
                        "schema": {"openAPIV3Schema": schema}}]}})
        });
        create(env, &definitions).await?;
        cluster.kubectl_ok(&["wait", "crd", "--all", "--for=condition=Established"]).await?;
        let named = |name: &str| json!({"name": name, "namespace": "argocd", "labels": {"app.kubernetes.io/part-of": "argocd"}});
        let project =
            json!({"sourceRepos": ["*"], "destinations": [{"server": "*", "namespace": "*"}]});
        let settings = [
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "argocd"}}),
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": named("argocd-cm")}),
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": named("argocd-secret"),
                "stringData": {"server.secretkey": "of this test"}}),
            json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "AppProject", "metadata": named("default"),
                "spec": project}),
        ];
        create(env, &settings).await?;
        let check = format!("--patch-file={}", charts().join("gitops/argocd-cm.yaml").display());
        cluster
            .kubectl_ok(&["patch", "configmap/argocd-cm", NAMESPACE, "--type=merge", &check])
            .await?;

        let (bin, data) = (program("CAIRN_ARGOCD").join("bin"), cluster.path("argocd"));
        std::fs::create_dir(&data)?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path =
            std::env::join_paths([bin.clone()].into_iter().chain(std::env::split_paths(&path)))?;
        let spawn = |binary: &str, role: &str, arguments: &[&str]| {
            let log = File::options().create(true).append(true).open(cluster.path("argocd.log"))?;
            let mut command = cluster.command(bin.join(binary), arguments);
            command.current_dir(&data).env("PATH", &path).stdout(log.try_clone()?).stderr(log);
            command.env("ARGOCD_BINARY_NAME", role).env("ARGOCD_FAKE_IN_CLUSTER", "true");
            command
                .env("ARGOCD_GPG_ENABLED", "false")
                .env("ARGOCD_ASK_PASS_SOCK", data.join("ask"));
            let folders = [
                "TMPDIR",
                "ARGOCD_TLS_DATA_PATH",
                "ARGOCD_SSH_DATA_PATH",
                "ARGOCD_PLUGINSOCKFILEPATH",
            ];
            command.envs(folders.map(|name| (name, &data))).spawn()
        };
        let controller =
            [REDIS, NAMESPACE, "--repo-server=127.0.0.1:8081", "--commit-server=127.0.0.1:8086"];
        let processes = vec![
            spawn("redis-server", "", &["--bind", "127.0.0.1", "--save", ""])?,
            spawn("argocd", "argocd-repo-server", &[REDIS])?,
            spawn("argocd", "argocd-application-controller", &controller)?,
        ];
        for port in [6379, 8081] {
            let listens = async || Ok(std::net::TcpStream::connect(("127.0.0.1", port)).is_ok());
            env.until("Argo CD listens", listens).await?;
        }
        let argo = ArgoCd { env, repository: cluster.path("repository"), _processes: processes };
        std::fs::create_dir(&argo.repository)?;
        argo.git(&["init"]).await?;
        Ok(argo)
    }

    /// Creates the manual's `Application`, with the Git repository as its source.
    async fn create_application(&self) -> Result<()> {
        let file =
            format!("--filename={}", charts().join("gitops/argocd-application.yaml").display());
        let read = ["create", "--dry-run=client", "--output=json", &file];
        let mut application: Value =
            serde_json::from_str(&self.env.cluster.kubectl_ok(&read).await?)?;
        let url = format!("file://{}", self.repository.display());
        application["spec"]["source"] = json!({"repoURL": url, "path": "treasure_hunt"});
        application["spec"]["destination"]["namespace"] = "games".into();
        create(self.env, &[application]).await
    }

    async fn git(&self, arguments: &[&str]) -> Result<()> {
        let author = ["-c", "user.name=ci", "-c", "user.email=ci@example.com"];
        let mut git = self.env.cluster.command("git".into(), &[&author, arguments].concat());
        succeeds(git.current_dir(&self.repository)).await
    }

    /// Packages a version with these flags, and commits its chart.
    async fn commit(&self, version: &str, flags: &str) -> Result<()> {
        let out = self.env.cluster.path("charts").display().to_string();
        self.env
            .fleet
            .cli(0)?
            .args(&["chart", "package", version, "--out", &out])
            .json(flags)
            .await?;
        let mut unpack = Command::new("tar");
        succeeds(unpack.args(["xf", &self.env.chart(version)]).current_dir(&self.repository))
            .await?;
        self.git(&["add", "."]).await?;
        self.git(&["commit", "--message", version]).await
    }

    /// Waits until Argo CD has applied the last commit, and shows this health.
    async fn expect(&self, named: &str, health: &str) -> Result<()> {
        let cluster = &self.env.cluster;
        let refresh = "argocd.argoproj.io/refresh=normal";
        cluster
            .kubectl_ok(&["annotate", "application/rules", NAMESPACE, "--overwrite", refresh])
            .await?;
        let state = "--output=jsonpath={.metadata.annotations} {.status.sync.status} {.status.health.status}";
        let is_reached = async || {
            let is_applied = self.env.status("{.spec.version}").await? == named;
            let state = cluster.kubectl_ok(&["get", "application/rules", NAMESPACE, state]).await?;
            Ok(is_applied && state.trim() == format!("Synced {health}"))
        };
        let log = || std::fs::read_to_string(cluster.path("argocd.log")).unwrap_or_default();
        self.env.until(health, is_reached).await.with_context(log)
    }
}

async fn create(env: &TestEnv, items: &[Value]) -> Result<()> {
    let file = env.cluster.path("items.json");
    std::fs::write(&file, json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())?;
    env.cluster.kubectl_ok(&["create", &format!("--filename={}", file.display())]).await.map(drop)
}

async fn succeeds(command: &mut Command) -> Result<()> {
    let output = command.kill_on_drop(true).output().await?;
    let [stdout, stderr] =
        [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    ensure!(output.status.success(), "{command:?}: {stdout}{stderr}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs root, Argo CD, helm, kubectl, kube-apiserver and etcd"]
async fn argo_cd_takes_over_from_helm_and_follows_an_incident() -> Result<()> {
    if std::env::var_os(ISOLATED).is_none() {
        let name = std::thread::current().name().context("the test has no name")?.to_owned();
        ensure!(name.starts_with("helm::argocd::"), "{name} selects no test");
        let mut again = Command::new("unshare");
        again.args(["--net", "sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"]);
        again.arg(std::env::current_exe()?).args(["--ignored", "--exact", &name]);
        return succeeds(again.env(ISOLATED, "1")).await;
    }
    let _slot = slot::take();
    let env = TestEnv::start(Helm::Three, true).await?;
    let [first, second, released, failing, fix] = ["1.0.0", "1.1.0", "2.0.0", "3.0.0", "4.0.0"];
    env.publish(&[released, failing, fix]).await?;
    for version in [first, second] {
        env.apply("helm upgrade", env.release(version), version).await?;
    }

    let argo = ArgoCd::start(&env).await?;
    argo.commit(released, "--steps 50% --bake 1s").await?;
    argo.create_application().await?;
    argo.expect(released, "Healthy").await?;
    env.await_live(released).await?;

    argo.commit(failing, "--steps 50% --bake 1h --gate breached").await?;
    argo.expect(failing, "Degraded").await?;
    argo.git(&["revert", "--no-edit", "HEAD"]).await?;
    argo.expect(released, "Healthy").await?;

    // The patch is not in Git, so it outlasts the next commit.
    let pin = r#"{"spec":{"override":{"version":"1.1.0","reason":"drops twice"}}}"#;
    env.apply("kubectl patch", env.patch(pin), second).await?;
    argo.expect(released, "Healthy").await?;
    argo.commit(fix, "--steps 50% --bake 1s").await?;
    argo.expect(fix, "Degraded").await?;
    env.patch(r#"{"spec":{"override":null}}"#).await?;
    env.await_reason(OBJECT, "Live").await?;
    argo.expect(fix, "Healthy").await?;

    // Self-heal restores the version in Git, but not on the hosts.
    env.apply("kubectl patch", env.patch(r#"{"spec":{"version":"1.1.0"}}"#), second).await?;
    let heals = r#"--patch={"spec":{"syncPolicy":{"automated":{"selfHeal":true}}}}"#;
    env.cluster
        .kubectl_ok(&["patch", "application/rules", NAMESPACE, "--type=merge", heals])
        .await?;
    argo.expect(fix, "Degraded").await?;
    env.await_reason(OBJECT, "WentBack").await?;

    let versions = env.versions().await?;
    let expected = [first, second, released, failing, released, second, fix, second];
    ensure!(versions == expected, "{versions:?}");
    Ok(())
}
