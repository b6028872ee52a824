//! The golden files in `tests/samples`: state written by earlier releases, from which tests start agents.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cairn_fixtures::proxy::Proxy;
use etcd_client::DeleteOptions;
use flate2::read::GzDecoder;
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
pub fn unpack(sample: &str) -> Result<TempDir> {
    let directory = tempfile::Builder::new().prefix("cairn-released").tempdir()?;
    let archive = File::open(folder(sample).join("data.tar.gz")).context("data.tar.gz")?;
    tar::Archive::new(GzDecoder::new(archive)).unpack(&directory)?;
    // A sample stands for an upgrade in place. With its stamp, an agent would take it for a backup.
    for entry in std::fs::read_dir(&directory)? {
        let stamp = entry?.path().join("stamp");
        if stamp.exists() {
            std::fs::remove_file(stamp)?;
        }
    }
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
    let builder = Fleet::builder(binary).external_etcd(&etcd).directory(unpack(sample)?);
    let mut fleet = builder.build().await?;
    for name in names {
        fleet.prepare(Node::new(Role::AllKeys, channels).name(name)).await?;
    }
    fleet.assign_seeds();
    Ok((fleet, coordinator))
}

/// Writes the values of an `etcd.txt` to the fleet's etcd.
pub async fn load_etcd(fleet: &Fleet, file: &Path) -> Result<()> {
    for line in std::fs::read_to_string(file)?.lines() {
        let (key, hex) = line.split_once(' ').context("a line without a value")?;
        fleet.etcd_put(key, &base16ct::lower::decode_vec(hex)?).await?;
    }
    Ok(())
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
