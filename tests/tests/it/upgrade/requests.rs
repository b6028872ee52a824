//! The limits on requests, which leaders before 0.11 would skip.

use anyhow::{Result, ensure};
use cairn_harness::{eventually, exit, slot};

use super::cluster::{Cluster, HOSTS, Release, Via};
use super::release::PREVIOUS;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and the previous release"]
async fn limits_on_requests_are_refused_while_a_controller_is_older() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::start(PREVIOUS).await?;
    cluster.restart(1, Release::Current).await?;
    let via = |host| Via { cli: Release::Current, host };
    cluster.release(via(1)).await?;
    let version = cluster.publish(via(1)).await?;
    let rollout = format!("rollout {version} --steps 1%,100% --reason test");
    for (host, limit) in [(0, "--min-requests 10"), (1, "--max-slowdown 3x")] {
        let error =
            cluster.cli(via(host))?.stderr(exit::USAGE, &format!("{rollout} {limit}")).await?;
        let expected = ["need Cairn 0.11", cluster.name(0)];
        ensure!(expected.iter().all(|part| error.contains(part)), "{error}");
    }

    for host in (0..HOSTS).filter(|host| *host != 1) {
        cluster.restart(host, Release::Current).await?;
    }
    let cli = cluster.cli(via(1))?;
    eventually(async || cli.ok(&format!("{rollout} --min-requests 10 --max-slowdown 3x")).await)
        .await?;
    Ok(())
}
