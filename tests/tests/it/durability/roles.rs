//! Controllers and seeds-only agents.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;

use crate::control::fixture::{Cluster, NO_GAMES, Node, PROD, Role, assert_contains, exit, find};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn agents_fetch_only_their_own_channels_even_if_no_neighbour_has_them() -> Result<()> {
    let _slot = slot::take();
    // A node has at most eight neighbors, so some agents are not connected to the controller. Each agent
    // serves a different version, so no other agent can supply it.
    const AGENTS: usize = 10;
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.prepare(Node::new(Role::Controller, &[PROD]).settings(&[NO_GAMES])).await?;
    for agent in 1..=AGENTS {
        cluster.prepare(Node::new(Role::SeedsOnly, &[&format!("hunt/shard-{agent}")])).await?;
    }
    cluster.start_together().await?;
    cluster.publish(AGENTS).await?;

    // The controller serves none of these channels.
    for agent in 1..=AGENTS {
        let (channel, version) = (format!("hunt/shard-{agent}"), format!("{agent}.0.0"));
        cluster.release(&channel, &version).await?;
        cluster.assert_serves(agent, &channel, &version).await?;
    }
    for agent in 1..=AGENTS {
        let record = cluster.record(&format!("hunt/shard-{agent}")).await?;
        let own = record["digest"].as_str().context("no digest")?.to_owned();
        let stored = cluster.bundles(agent)?;
        ensure!(stored == BTreeSet::from([own]), "node-{agent} holds {stored:?}");
    }
    ensure!(cluster.bundles(0)?.len() == AGENTS, "the controller lacks a version");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn agent_refers_to_controller_that_operates_unserved_channel() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::with_etcd(&[]).await?;
    cluster.add(Role::Controller, &["hunt/control"], &[NO_GAMES]).await?;
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    cluster.publish(2).await?;
    let (controller, agent) = (cluster.cli(0)?.channel(PROD), cluster.cli(1)?);
    controller.ok("rollout 1.0.0 --reason test").await?;
    controller
        .ok("rollout 2.0.0 --steps label=node-1,100% --bake 500ms --watch --reason test")
        .await?;
    cluster.assert_serves(1, PROD, "2.0.0").await?;

    let status = cluster.status(1).await?;
    let member = find(&status["members"], "name", "node-0")?;
    ensure!(status["controller"] == false && member["controller"] == true, "{status}");
    let api = member["api"].as_str().context("the controller has no API address")?;
    for command in [
        "publish hunt-1.0.0 --version 3.0.0",
        "rollout 1.0.0 --from 2.0.0 --reason test",
        "rollback --reason test",
    ] {
        let error = agent.stderr(exit::USAGE, command).await?;
        assert_contains(&error, &["not a controller", "node-0", api])?;
    }
    cluster.assert_serves(1, PROD, "2.0.0").await?;
    assert_contains(&agent.stderr(exit::OK, "history").await?, &["node-0", api])?;

    agent.ok(&format!("rollback --reason test --addr {api} --channel {PROD}")).await?;
    cluster.assert_serves(1, PROD, "1.0.0").await?;
    controller.ok("kill pay --unchecked --reason test").await?;
    ensure!(cluster.fired_rules(1).await?.is_empty(), "the kill did not take effect");
    let report = agent.json("unkill pay --reason test").await?;
    ensure!(report["durable"] == true && cluster.fired_rules(1).await? == ["pay"], "{report}");
    Ok(())
}
