//! The golden files in `tests/samples`: state written by earlier releases, from which tests start agents.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cairn_fixtures::proxy::Proxy;
use cairn_harness::Cli;
use etcd_client::DeleteOptions;
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use crate::etcd::EtcdServer;
use crate::fleet::{Fleet, Node, Role};

/// A folder in `tests/samples`.
#[must_use]
pub fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("samples").join(name)
}

/// Reads a sample's `expected.json`.
pub fn expected<T: DeserializeOwned>(sample: &str) -> Result<T> {
    let text = std::fs::read(folder(sample).join("expected.json")).context("expected.json")?;
    serde_json::from_slice(&text).context("expected.json")
}

/// Unpacks a sample's `data.tar.gz` into a temporary directory.
pub async fn unpack(sample: &str) -> Result<TempDir> {
    let directory = tempfile::Builder::new().prefix("cairn-released").tempdir()?;
    Cli::new("tar").dir(&directory).arg("-xzf").ok(&[folder(sample).join("data.tar.gz")]).await?;
    Ok(directory)
}

/// Unpacks a sample and prepares its agents without starting them. They reach etcd through the
/// returned proxy, so it is down until [`start_etcd`].
pub async fn fleet(
    binary: &str,
    sample: &str,
    names: impl IntoIterator<Item = &str>,
    channels: &[&String],
) -> Result<(Fleet, Proxy)> {
    let coordinator = Proxy::start(None, 0).await?;
    let etcd = ["--etcd", &format!("http://{}", coordinator.address())];
    let builder = Fleet::builder(binary).external_etcd(&etcd).directory(unpack(sample).await?);
    let mut fleet = builder.build().await?;
    for name in names {
        fleet.prepare(Node::new(Role::AllKeys, channels).name(name)).await?;
    }
    fleet.assign_seeds();
    Ok((fleet, coordinator))
}

/// Starts etcd on the data of an unpacked sample, behind `coordinator`.
pub async fn start_etcd(fleet: &Fleet, coordinator: &Proxy) -> Result<EtcdServer> {
    let etcd = EtcdServer::start_from(&fleet.path("etcd")).await?;
    // Killed agents are still registered, at ports that other processes may now use.
    let registered = Some(DeleteOptions::new().with_prefix());
    etcd.client().await?.delete("/cairn/v1/node/", registered).await?;
    coordinator.retarget(etcd.address());
    Ok(etcd)
}
