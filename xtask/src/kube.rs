//! The programs that test the charts: Helm 3, Helm 4 and Kubernetes.

use std::path::{Path, PathBuf};

use crate::fetch::{conda, tools_dir, unpack_debian};
use crate::tools::Programs;

// These releases, and those of Helm and Argo CD, are the latest that are available as conda packages.
const KUBERNETES: &[&str] = &[
    "kubernetes-server=1.34",
    "kubernetes-client=1.34",
    "kubernetes-node=1.34",
    "coredns",
    "etcd",
];

/// The variable that names a program, its directory below `target/tools`, its name and its conda-forge packages.
type Program = (&'static str, &'static str, &'static str, &'static [&'static str]);

const HELM_4: Program = ("CAIRN_HELM_4", "helm-4", "helm", &["kubernetes-helm=4.2"]);
const PROGRAMS: [Program; 5] = [
    ("CAIRN_HELM_3", "helm-3", "helm", &["kubernetes-helm=3.19"]),
    HELM_4,
    ("CAIRN_KUBECTL", "kubernetes", "kubectl", KUBERNETES),
    ("CAIRN_KUBE_APISERVER", "kubernetes", "kube-apiserver", KUBERNETES),
    ("CAIRN_KUBELET", "kubernetes", "kubelet", KUBERNETES),
];

/// The Debian packages that a node of `tests/kubernetes/cluster.sh` needs.
const NODE_RUNTIME: &str =
    "containerd runc containernetworking-plugins iptables conntrack busybox-static";

pub(crate) fn programs() -> Result<Programs, String> {
    PROGRAMS.into_iter().map(|program| Ok((program.0, find(program)?))).collect()
}

pub(crate) fn helm() -> Result<PathBuf, String> {
    find(HELM_4)
}

/// Returns the prefix that has Argo CD, and the Helm and Redis that it needs.
pub(crate) fn argocd() -> Result<PathBuf, String> {
    match std::env::var_os("CAIRN_ARGOCD") {
        Some(prefix) => Ok(prefix.into()),
        None => conda("argocd", &["argocd-cli=3.4", "kubernetes-helm=3.19", "redis-server"]),
    }
}

/// Finds a program through its variable, or fetches it. `PATH` is not searched, because versions matter.
fn find((variable, directory, name, packages): Program) -> Result<PathBuf, String> {
    let program = match std::env::var_os(variable) {
        Some(path) => path.into(),
        None => conda(directory, packages)
            .map_err(|error| format!("{error}\nset {variable} to use an installed {name}"))?
            .join("bin")
            .join(name),
    };
    if !program.is_file() {
        return Err(format!("{variable}: {} is not a file", program.display()));
    }
    Ok(program)
}

/// Whether this machine has cgroup v1, without which `tests/kubernetes/cluster.sh` cannot run pods.
pub(crate) fn has_cgroup_v1() -> bool {
    Path::new("/sys/fs/cgroup/memory").is_dir()
}

/// The directory into which [`NODE_RUNTIME`] is unpacked.
pub(crate) fn node_runtime() -> Result<PathBuf, String> {
    let into = tools_dir().join("node-runtime");
    if !into.is_dir() {
        // Renamed when complete, so that an interrupted download starts again.
        let staging = into.with_extension("draft");
        unpack_debian(NODE_RUNTIME, &["xtables"], &staging)?;
        std::fs::rename(&staging, &into)
            .map_err(|error| format!("cannot create {}: {error}", into.display()))?;
    }
    Ok(into)
}
