//! Hosts with unusual networks: only IPv6, or a path that drops large packets.

use anyhow::{Result, ensure};
use cairn_harness::{Cli, Process, eventually};
use cairn_tests::network::Network;
use tempfile::TempDir;

use crate::BINARY;

/// A controller on host 1, and host 2, which has not joined yet.
struct Site {
    _controller: Process,
    network: Network,
    directory: TempDir,
}

impl Site {
    async fn start() -> Result<Site> {
        let (network, directory) = (Network::new(2)?, TempDir::with_prefix("cairn-edge-")?);
        let cli = cairn(&network, &directory, 1)?;
        let options = format!(
            "--keys ../keys --join-file ../cairn.join --gossip {}:7601",
            network.address(1)
        );
        cli.ok(&format!("setup {options} {HOST_OPTIONS}")).await?;
        Ok(Site { _controller: cli.serve(AGENT).await?, network, directory })
    }

    fn cairn(&self) -> Result<Cli> {
        cairn(&self.network, &self.directory, 2)
    }
}

const HOST_OPTIONS: &str = "--config cairn.toml --user root --channel hunt/prod \
    --set state=state --set socket=agent.sock --set games=games";
const AGENT: &str = "agent --config cairn.toml";

fn cairn(network: &Network, directory: &TempDir, host: u8) -> Result<Cli> {
    let own = directory.path().join(host.to_string());
    std::fs::create_dir_all(&own)?;
    Ok(network.enter(Some(host)).dir(own).arg(BINARY))
}

#[tokio::test]
#[ignore = "needs root and ip"]
async fn join_with_a_dns_seed_on_an_ipv6_only_host_leaves_an_agent_that_starts() -> Result<()> {
    let site = Site::start().await?;
    for change in [
        "-4 address flush dev eth0",
        "address add fd00::2/64 dev eth0 nodad",
        "-6 route add default via fd00::1",
    ] {
        site.network.enter(Some(2)).arg("ip").ok(change).await?;
    }
    site.cairn()?
        .ok(&format!("join ../cairn.join --no-check --seed localhost:7000 {HOST_OPTIONS}"))
        .await?;
    let _agent = site.cairn()?.serve(AGENT).await?;
    let listeners = site.network.enter(Some(2)).ok("ss -Hltn6").await?;
    ensure!(listeners.contains(":7601"), "{listeners}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs root and ip"]
async fn doctor_counts_reachable_members_and_finds_a_path_that_drops_large_frames() -> Result<()> {
    let site = Site::start().await?;
    let gossip = format!("--gossip {}:7601", site.network.address(2));
    site.cairn()?.ok(&format!("join ../cairn.join {gossip} {HOST_OPTIONS}")).await?;
    let _agent = site.cairn()?.serve(AGENT).await?;
    let doctor = async || {
        Ok::<_, anyhow::Error>(site.cairn()?.run("doctor --config cairn.toml").await?.stdout)
    };
    let healthy = eventually(async || {
        let said = doctor().await?;
        ensure!(said.contains("can dial 1 of 1 member"), "{said}");
        Ok(said)
    });
    ensure!(!healthy.await?.contains("no large ones"));

    // Without segmentation offload, the switch sees each packet. It drops the large ones silently, like a tunnel.
    for host in [1, 2] {
        site.network.enter(Some(host)).ok("ip link set eth0 gso_max_segs 1").await?;
    }
    site.network.enter(None).ok("ip link set port2 mtu 1400").await?;
    let said = doctor().await?;
    ensure!(said.contains("passes small frames but no large ones"), "{said}");
    Ok(())
}
