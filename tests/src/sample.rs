//! The golden files in `tests/samples`: what earlier versions stored, unpacked and ready to start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cairn_chaos::proxy::Proxy;
use etcd_client::DeleteOptions;
use serde::de::DeserializeOwned;
use tempfile::TempDir;
use tokio::process::Command;

use crate::agent::{Agent, Spec};
use crate::etcd::EtcdServer;

/// A folder in `tests/samples`.
#[must_use]
pub fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("samples").join(name)
}

/// Reads a sample's `expected.json`.
///
/// # Errors
/// If it is missing or has another shape.
pub fn expected<T: DeserializeOwned>(sample: &str) -> Result<T> {
    let text = std::fs::read(folder(sample).join("expected.json")).context("expected.json")?;
    serde_json::from_slice(&text).context("expected.json")
}

/// Unpacks a sample's `data.tar.gz` into a temporary directory.
///
/// # Errors
/// If `tar` fails.
pub async fn unpack(sample: &str) -> Result<TempDir> {
    let directory = tempfile::Builder::new().prefix("cairn-released").tempdir()?;
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(folder(sample).join("data.tar.gz")).arg("-C").arg(directory.path());
    let status = tar.status().await?;
    ensure!(status.success(), "tar exited with {status}");
    Ok(directory)
}

/// Prepares the agents of an unpacked sample without starting them. Each has its name as its label and
/// the others as its seeds. They reach etcd through `coordinator`, so it is down until [`start_etcd`].
///
/// # Errors
/// If no loopback port can be bound.
pub async fn agents(
    binary: &Path,
    directory: &Path,
    names: impl IntoIterator<Item = &str>,
    channels: &[String],
    coordinator: &Proxy,
) -> Result<BTreeMap<String, Agent>> {
    let mut agents = BTreeMap::new();
    for name in names {
        let spec = Spec {
            binary: binary.to_owned(),
            name: name.to_owned(),
            state: directory.join(name),
            trust: directory.join("keys"),
            seeds: Vec::new(),
            coordinator: vec!["--etcd".to_owned(), format!("http://{}", coordinator.address())],
            channels: channels.to_vec(),
            environment: vec![("CAIRN_LABELS".to_owned(), name.to_owned())],
        };
        agents.insert(name.to_owned(), Agent::prepare(spec, 0).await?);
    }
    let seeds: Vec<_> = agents.values().map(Agent::gossip).collect();
    for agent in agents.values_mut() {
        let own = agent.gossip();
        agent.seed_with(seeds.iter().copied().filter(|seed| *seed != own).collect());
    }
    Ok(agents)
}

/// Starts etcd on the data of an unpacked sample, behind `coordinator`.
///
/// # Errors
/// If etcd does not start.
pub async fn start_etcd(directory: &Path, coordinator: &Proxy) -> Result<EtcdServer> {
    let etcd = EtcdServer::start_from(&directory.join("etcd")).await?;
    // An agent that was killed is still registered, at a port that may be somebody else's by now.
    let registered = Some(DeleteOptions::new().with_prefix());
    etcd.client().await?.delete("/cairn/v1/node/", registered).await?;
    coordinator.retarget(etcd.address());
    Ok(etcd)
}
