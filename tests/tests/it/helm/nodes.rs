//! A Kubernetes cluster with real kubelets, from `tests/kubernetes/cluster.sh`, and an operator's shell beside it.
#![expect(clippy::disallowed_methods, reason = "a cluster is polled in real time")]

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tempfile::TempDir;

use super::{Helm, charts, program};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/kubernetes/cluster.sh");
const CAIRN: &str = env!("CARGO_BIN_EXE_cairn-under-test");
/// Long enough that only a bug reaches it.
const TIMEOUT: Duration = Duration::from_secs(240);
/// Each poll starts two shells and `kubectl`, so a long wait backs off.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// A running cluster, which is removed on drop.
pub(super) struct KubeCluster {
    /// Removes the cluster when its input closes, so also when the test is killed.
    guard: Child,
    dir: TempDir,
}

impl KubeCluster {
    /// Starts three nodes that have the images of `docs/kubernetes.md`. The shell's directory has the
    /// charts and examples of the checkout.
    pub(super) fn start() -> Result<KubeCluster> {
        let dir = TempDir::with_prefix("cairn-pods-")?;
        let mut guard = Command::new("sh");
        guard.args(["-c", r#"trap "" TERM; read -r _; exec "$0" down"#, SCRIPT]).process_group(0);
        let guard = guard.env("CLUSTER_DIR", dir.path().join("cluster")).stdin(Stdio::piped());
        let nodes = KubeCluster { guard: guard.spawn()?, dir };
        nodes.cluster(&["up", "3"])?;

        let cairn = format!("registry.example/cairn:{}", env!("CARGO_PKG_VERSION"));
        nodes.cluster(&["load-cairn", &nodes.stripped_copy(CAIRN)?, &cairn])?;
        let game = nodes.stripped_copy(env!("CARGO_BIN_EXE_game-in-pod"))?;
        nodes.cluster(&["load-program", &game, "registry.example/game:1"])?;

        fs::create_dir(nodes.path("bin"))?;
        symlink(CAIRN, nodes.path("bin/cairn"))?;
        symlink(Helm::Four.program(), nodes.path("bin/helm"))?;
        symlink(program("CAIRN_KUBECTL"), nodes.path("bin/kubectl"))?;
        symlink(charts().join("../examples"), nodes.path("examples"))?;
        fs::write(nodes.path("exports"), "")?;
        // A copy, because Helm writes a chart's dependencies into it.
        checked_stdout(
            "cp",
            &Command::new("cp").arg("-r").arg(charts()).arg(nodes.path("")).output()?,
        )?;
        Ok(nodes)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// A copy without debug information, which every node would otherwise unpack.
    fn stripped_copy(&self, binary: &str) -> Result<String> {
        let copy = self.path("stripped").display().to_string();
        checked_stdout("strip", &Command::new("strip").args([binary, "-o", &copy]).output()?)?;
        Ok(copy)
    }

    fn script(&self) -> Command {
        let mut command = Command::new(SCRIPT);
        command.env("CLUSTER_DIR", self.path("cluster")).stdin(Stdio::null());
        command
    }

    /// Runs a subcommand of the script, which must succeed.
    pub(super) fn cluster(&self, arguments: &[&str]) -> Result<String> {
        checked_stdout(&arguments.join(" "), &self.script().args(arguments).output()?)
    }

    /// Returns a shell that stops at the first failure and inherits the exports of earlier shells.
    pub(super) fn shell(&self, lines: &str) -> Command {
        let path = format!("{}:/usr/bin:/bin", self.path("bin").display());
        let lines = format!(". ./exports\n{lines}\nexport -p > exports");
        let mut command = self.script();
        command.args(["exec", "env", "-i", &format!("PATH={path}")]);
        command.arg(format!("HOME={}", self.dir.path().display()));
        command.arg(format!("KUBECONFIG={}", self.path("cluster/kubeconfig").display()));
        command.args(["timeout", &TIMEOUT.as_secs().to_string()]);
        command.args(["bash", "-euo", "pipefail", "-c", &lines]).current_dir(self.dir.path());
        command
    }

    /// Runs shell lines, which must succeed, and returns their output.
    pub(super) fn run(&self, lines: &str) -> Result<String> {
        checked_stdout(lines, &self.shell(lines).output()?)
    }

    /// Repeats a query until it prints `expected`.
    pub(super) fn until(&self, query: &str, expected: &str) -> Result<()> {
        let started = Instant::now();
        loop {
            let found = self.run(query);
            if found.as_ref().is_ok_and(|found| found == expected) {
                return Ok(());
            } else if started.elapsed() > TIMEOUT {
                bail!("`{query}` never printed {expected:?}; last result: {found:?}");
            }
            std::thread::sleep((started.elapsed() / 3).clamp(PAUSE_MIN, PAUSE_MAX));
        }
    }

    /// Creates a directory on a node, and a persistent volume for it.
    pub(super) fn add_volume(&self, node: u8) -> Result<()> {
        let path = "/var/lib/volume";
        self.cluster(&["node", &node.to_string(), "mkdir", path])?;
        let volume = serde_json::json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": format!("node{node}")},
            "spec": {
                "capacity": {"storage": "4Gi"}, "accessModes": ["ReadWriteOnce"],
                "local": {"path": path},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
                    {"key": "kubernetes.io/hostname", "operator": "In", "values": [format!("node{node}")]}
                ]}]}}
            }
        });
        self.run(&format!("echo '{volume}' | kubectl create --filename -")).map(drop)
    }

    /// The pods and the end of their logs, to explain a failure.
    pub(super) fn describe(&self) -> String {
        let logs = "kubectl get pods,rulesetreleases --all-namespaces --output wide
            kubectl get events --all-namespaces --field-selector type=Warning
            kubectl get pods --all-namespaces --no-headers | while read -r namespace pod _; do
                kubectl logs $pod --namespace $namespace --all-containers --prefix --tail 20 || true
            done";
        self.run(logs).unwrap_or_else(|error| error.to_string())
    }
}

impl Drop for KubeCluster {
    fn drop(&mut self) {
        // Waiting closes the input.
        let removed = self.guard.wait();
        if !removed.as_ref().is_ok_and(std::process::ExitStatus::success) {
            eprintln!("the cluster was not removed: {removed:?}");
        }
    }
}

fn checked_stdout(command: &str, output: &Output) -> Result<String> {
    let stdout = std::str::from_utf8(&output.stdout).context("the output is not UTF-8")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command}\nexited with {}:\n{stdout}{stderr}", output.status);
    Ok(stdout.trim().to_owned())
}
