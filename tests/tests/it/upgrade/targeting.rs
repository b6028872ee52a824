//! Values by time and player, which agents and SDKs before 0.6 cannot read.

use anyhow::{Result, ensure};
use cairn_harness::{deadline, eventually, exit};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::cluster::{Cluster, HOSTS, Release, Via};
use super::release::PREVIOUS;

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
#[ignore = "long: needs etcd and the previous release"]
async fn targeting_is_refused_until_agents_and_games_are_upgraded() -> Result<()> {
    let _serial = deadline::lock();
    let mut cluster = Cluster::start(PREVIOUS).await?;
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
        upgrade: cairn/1\r\ncairn-program: lobby\r\ncairn-sdk: go 0.5.0\r\n\r\n";
    game.write_all(request.as_bytes()).await?;
    let game_is_listed = async |expected: bool| -> Result<()> {
        let status = cli.ok("status").await?;
        ensure!(status.contains("go 0.5.0") == expected, "{status}");
        Ok(())
    };
    eventually(async || game_is_listed(true).await).await?;
    let error = cli.stderr(exit::USAGE, "rollout 2.0.0 --reason test").await?;
    ensure!(error.contains(&format!("lobby (go 0.5.0) on {}", cluster.name(0))), "{error}");
    drop(game);
    eventually(async || game_is_listed(false).await).await?;
    cluster.change(via, "rollout 2.0.0").await
}
