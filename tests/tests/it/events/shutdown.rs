//! The handover of events when agents stop.

use anyhow::{Context, Result};
use cairn_harness::signal::{self, Signal};
use cairn_harness::slot;
use serde_json::json;

use crate::control::fixture::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_that_stop_together_wait_for_one_that_stays() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_agents(3).await?;
    cluster.subscribe(2, "game").await?;
    cluster.agents[2].kill().await?;
    let event = json!({"topic": "t", "payload": "last", "level": "replicated:1"});
    cluster.post(1, "/v1/events", None, &event).await?.ok()?;

    // The publisher leaves first, so that the other agent has only a copy to hand over.
    cluster.agents[1].stop().await?;
    signal::send(cluster.agents[0].process().context("the agent runs")?, Signal::TERM)?;
    cluster.launch(2).await?;
    assert_eq!(cluster.payloads(2, "game").await?, json!(["last"]));
    Ok(())
}
