//! Values by time and player, which agents and SDKs before 0.6 cannot read.

use anyhow::{Result, ensure};
use cairn_harness::{eventually, exit, slot};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::cluster::{Cluster, HOSTS, Release, Via};
use super::release::BEFORE_0_6;

const RULES: &str = r#"param "is_open" {
  type    = bool
  default = false
  override {
    from  = "2020-01-01T00:00:00Z"
    value = true
  }
}
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and release 0.5.1"]
async fn older_agents_block_targeting_and_older_games_cause_a_warning() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::start(BEFORE_0_6).await?;
    cluster.restart(1, Release::Current).await?;
    let via = Via { cli: Release::Current, host: 1 };
    let before = cluster.release(via).await?;
    let (folder, cli) = (cluster.fleet.path(&before), cluster.cli(via)?);
    std::fs::write(folder.join("targeted.rules.hcl"), RULES)?;
    cli.ok(&format!("publish {} --version 2.0.0", folder.display())).await?;
    let error = cli.stderr(exit::USAGE, "rollout 2.0.0 --reason test").await?;
    let expected = ["an SDK before 0.6", "time or player needs Cairn 0.6", cluster.name(0)];
    ensure!(expected.iter().all(|part| error.contains(part)), "{error}");

    for host in (0..HOSTS).filter(|host| *host != via.host) {
        cluster.restart(host, Release::Current).await?;
    }
    cluster.release(via).await?;
    let mut game = TcpStream::connect(cluster.fleet.agents[0].api()?).await?;
    let request = "GET /v1/socket HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\n\
        upgrade: cairn/1\r\ncairn-program: lobby\r\ncairn-sdk: go 0.5.1\r\n\r\n";
    game.write_all(request.as_bytes()).await?;
    eventually(async || -> Result<()> {
        let status = cli.ok("status").await?;
        ensure!(status.contains("go 0.5.1"), "{status}");
        Ok(())
    })
    .await?;
    let warning = cli.stderr(exit::OK, "rollout 2.0.0 --reason test").await?;
    ensure!(warning.contains(&format!("lobby (go 0.5.1) on {}", cluster.name(0))), "{warning}");
    Ok(())
}
