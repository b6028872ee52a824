//! Timers with `#` or `L`, which agents and SDKs before 0.9 cannot parse.

use anyhow::{Result, ensure};
use cairn_harness::{exit, slot};

use super::cluster::{Cluster, HOSTS, Release, Via};
use super::release::BEFORE_0_9;

const RULES: &str = "timer \"fair\" {\ncron = \"0 9 * * SUN#1\"\nzone = \"UTC\"\n}\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and release 0.8.0"]
async fn older_agents_block_monthly_timers() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::start(BEFORE_0_9).await?;
    cluster.restart(1, Release::Current).await?;
    let via = Via { cli: Release::Current, host: 1 };
    let before = cluster.release(via).await?;
    let (folder, cli) = (cluster.fleet.path(&before), cluster.cli(via)?);
    std::fs::write(folder.join("zz.rules.hcl"), RULES)?;
    cli.ok(&format!("publish {} --version 2.0.0", folder.display())).await?;
    let error = cli.stderr(exit::USAGE, "rollout 2.0.0 --reason test").await?;
    let expected = ["in a timer needs Cairn 0.9", cluster.name(0)];
    ensure!(expected.iter().all(|part| error.contains(part)), "{error}");

    for host in (0..HOSTS).filter(|host| *host != via.host) {
        cluster.restart(host, Release::Current).await?;
    }
    cluster.release(via).await?;
    cli.ok("rollout 2.0.0 --reason test").await?;
    Ok(())
}
