//! Private network and mount namespaces, in which only loopback is reachable.

use anyhow::{Result, ensure};
use cairn_harness::{Cli, Process};

/// The namespaces, kept alive by an idle process.
pub(crate) struct Namespace(Process);

impl Namespace {
    /// Requires root.
    pub(crate) async fn new() -> Result<Namespace> {
        let script = "ip link set lo up && echo ready && exec sleep infinity";
        let unshare = Cli::new("unshare").args("--net --mount sh -c");
        let namespace = Namespace(unshare.serve(&[script]).await?);
        let links = namespace.enter().ok("ip -brief link show up").await?;
        ensure!(links.lines().all(|link| link.starts_with("lo ")), "not only loopback: {links}");
        Ok(namespace)
    }

    /// Returns a command prefix that runs a program inside, in the directory `/`.
    pub(crate) fn enter(&self) -> Cli {
        Cli::new("nsenter").args(&format!("--net --mount --target {}", self.0.id()))
    }
}
