//! A write that never completes does not stop the agent. The chaos scenarios freeze a whole file system.

use anyhow::{Result, ensure};
use cairn_harness::slot;
use cairn_sdk::agent::beat_path;

use crate::control::fixture::{Cluster, PROD};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agent_with_one_cpu_follows_a_release_while_its_heartbeat_hangs() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(1).await?;
    cluster.add_agent(&[PROD], &["TOKIO_WORKER_THREADS=1"]).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.agents[1].kill().await?;

    // A writer blocks on a FIFO that has no reader.
    let fifo = cluster.state(1).join("fifo");
    ensure!(std::process::Command::new("mkfifo").arg(&fifo).status()?.success());
    std::fs::rename(fifo, beat_path(cluster.state(1)))?;
    cluster.agents[1].start().await?;
    cluster.release(PROD, "2.0.0").await?;
    cluster.await_live(PROD, "2.0.0").await
}
