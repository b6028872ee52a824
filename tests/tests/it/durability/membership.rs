//! A controller that is replaced or rebuilt does not mistake itself for the whole fleet.

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;
use serde_json::json;

use super::decisions;
use crate::control::fixture::{
    Cluster, NO_GAMES, Node, PROD, Role, assert_contains, eventually, exit,
};

/// Publishes a version whose trigger has these fields.
async fn publish(cluster: &Cluster, version: &str, fields: &str) -> Result<()> {
    let rules = format!(
        "ruleset \"hunt\" {{\n dialect = 1\n context = \"hunt@1\"\n}}\n\
         trigger \"kill\" {{ fields = {{ {fields} }} }}\n\
         rule \"pay\" {{\n on = kill\n emit \"coins\" {{ amount = 1 }}\n}}\n"
    );
    std::fs::create_dir(cluster.path(version))?;
    std::fs::write(cluster.path(version).join("game.rules.hcl"), rules)?;
    cluster.cli(0)?.ok(&["publish", version, "--version", version]).await.map(drop)
}

/// Replaces controller 0 with one that has an empty disk and no seeds.
async fn replace_controller(cluster: &mut Cluster) -> Result<()> {
    cluster.agents[0].kill().await?;
    std::fs::remove_dir_all(cluster.state(0))?;
    cluster.agents[0].set_seeds(Vec::new());
    cluster.agents[0].start().await
}

/// Starts a controller and a game host, and waits until the membership is stored in etcd.
async fn start_cluster() -> Result<Cluster> {
    let cluster = decisions::start(Cluster::with_etcd(&[]).await?, 1, 1).await?;
    publish(&cluster, "1.0.0", "").await?;
    publish(&cluster, "2.0.0", "party = int(1, 5)").await?;
    cluster.release(PROD, "1.0.0").await?;
    eventually(async || {
        let stored = cluster.etcd_entries("/cairn/v2/census").await?.pop_last();
        assert_contains(&String::from_utf8_lossy(&stored.context("no census")?.1), &["node-1"])
    })
    .await?;
    cluster.await_durable().await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn replaced_controller_checks_for_breaking_changes() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = start_cluster().await?;
    let request = json!({"requests": [{"trigger": "kill", "context": {}}]});
    cluster.agents[1].post("/v1/evaluate", request).await?;
    eventually(async || {
        assert_contains(&cluster.status(0).await?["members"][0]["usage"].to_string(), &["kill"])
    })
    .await?;

    replace_controller(&mut cluster).await?;
    let error = cluster.cli(0)?.stderr(exit::FINDINGS, "rollout 2.0.0 --reason test").await?;
    assert_contains(&error, &["would break running games", "node-1"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd, and waits for the redial period"]
async fn replaced_controller_reports_absent_hosts_as_down() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = start_cluster().await?;
    cluster.release(PROD, "2.0.0").await?;
    cluster.await_durable().await?;
    cluster.agents[1].kill().await?;

    replace_controller(&mut cluster).await?;
    let rollback = "rollback --reason test --timeout 25s";
    let error = cluster.cli(0)?.stderr(exit::TIMEOUT, rollback).await?;
    assert_contains(&error, &["every game host is down: node-1"])?;
    assert_contains(&cluster.status(0).await?["problems"].to_string(), &["node-1 DOWN"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rebuilt_controller_locks_its_hosts_out_unless_it_is_given_their_fleet() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::embedded().await?, 1, 1).await?;
    decisions::release(&cluster, "1.0.0").await?;
    let fleet = cluster.status(1).await?["fleet"].as_str().context("no fleet")?.to_owned();
    let short_id = &fleet[..12];
    assert_contains(&cluster.cli(1)?.ok("status").await?, &[&format!("fleet {short_id};")])?;
    cluster.agents[1].kill().await?;

    replace_controller(&mut cluster).await?;
    decisions::release(&cluster, "2.0.0").await?;
    decisions::release(&cluster, "3.0.0").await?;
    cluster.launch(1).await?;
    cluster.await_blocker("foreign_fleet").await?;
    for command in ["rollback --reason test", "kill pay --reason test"] {
        let error = cluster.cli(0)?.stderr(exit::UNAVAILABLE, command).await?;
        assert_contains(&error, &["all game hosts", "node-1", &fleet, "--fleet"])?;
    }

    let added = cluster.prepare(Node::new(Role::SeedsOnly, &[PROD])).await?;
    let seeds = vec![cluster.agents[0].gossip()];
    cluster.agents[added].set_seeds(seeds);
    cluster.agents[added].start().await?;
    eventually(async || {
        let warning =
            cluster.cli(0)?.stderr(exit::OK, "rollout 2.0.0 --from 3.0.0 --reason test").await?;
        assert_contains(&warning, &["warning:", "locked out", "node-1"])
    })
    .await?;
    for agent in &mut cluster.agents {
        agent.kill().await?;
    }

    let conflicting = cluster.agents[0].command().env("CAIRN_FLEET", short_id);
    let error = conflicting.stderr(exit::USAGE, "").await?;
    assert_contains(&error, &["the state directory belongs to fleet", short_id])?;

    let settings = ["--embedded", NO_GAMES, &format!("CAIRN_FLEET={short_id}")];
    let node = Node::new(Role::SeedsOnly, &[PROD]).trust("trust-controller").settings(&settings);
    let rebuilt = cluster.prepare(node).await?;
    cluster.launch(rebuilt).await?;
    let cli = cluster.cli(rebuilt)?;
    cli.ok(&cluster.write_large("4.0.0", 1)?).await?;
    let error = cli.stderr(exit::UNAVAILABLE, "rollout 4.0.0 --reason test").await?;
    assert_contains(&error, &["no member of fleet", short_id])?;
    cluster.start(1).await?;
    cluster.await_version(rebuilt, PROD, "1.0.0").await?;
    eventually(async || cli.ok("rollout 1.0.0 --reason test").await).await?;
    cli.ok("rollout 4.0.0 --reason test").await?;
    cluster.assert_serves(1, PROD, "4.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_after_a_total_loss_outranks_a_host_that_returns() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::embedded().await?, 1, 1).await?;
    decisions::release(&cluster, "1.0.0").await?;
    decisions::release(&cluster, "2.0.0").await?;
    let fleet = cluster.status(1).await?["fleet"].as_str().context("no fleet")?.to_owned();
    for agent in &mut cluster.agents {
        agent.kill().await?;
    }

    let settings = ["--embedded", NO_GAMES, &format!("CAIRN_FLEET={fleet}")];
    let node = Node::new(Role::SeedsOnly, &[PROD]).trust("trust-controller").settings(&settings);
    let rebuilt = cluster.prepare(node).await?;
    cluster.launch(rebuilt).await?;
    let cli = cluster.cli(rebuilt)?;
    cli.ok(&cluster.write_large("3.0.0", 1)?).await?;
    cli.ok("rollout 3.0.0 --reason test").await?;
    cluster.start(1).await?;
    cluster.await_version(1, PROD, "3.0.0").await?;
    cluster.assert_serves(rebuilt, PROD, "3.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rebuilt_controller_waits_for_the_versions_and_channels_of_its_hosts() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::embedded().await?, 1, 1).await?;
    decisions::release(&cluster, "1.0.0").await?;
    decisions::release(&cluster, "2.0.0").await?;
    let fleet = cluster.status(1).await?["fleet"].as_str().context("no fleet")?.to_owned();
    for agent in &mut cluster.agents {
        agent.kill().await?;
    }

    let settings = ["--embedded", NO_GAMES, &format!("CAIRN_FLEET={fleet}")];
    let node = Node::new(Role::SeedsOnly, &[PROD]).trust("trust-controller").settings(&settings);
    let rebuilt = cluster.prepare(node).await?;
    cluster.launch(rebuilt).await?;
    let cli = cluster.cli(rebuilt)?;
    let publish = cluster.write_large("3.0.0", 1)?.replace("--version 3", "--version 1");
    for command in [&publish, "rollback --reason test"] {
        cli.exits(exit::TIMEOUT, &format!("{command} --timeout 1s")).await?;
    }
    let rollback = cli.ok("rollback --from 2.0.0 --reason test");
    tokio::try_join!(cli.exits(exit::CONFLICT, &publish), rollback, cluster.launch(1))?;
    cluster.assert_serves(1, PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_agents_find_each_other_while_their_only_seed_is_down() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = decisions::start(Cluster::embedded().await?, 1, 2).await?;
    eventually(async || {
        let peers = std::fs::read_to_string(cluster.state(1).join("peers"))?;
        assert_contains(&peers, &[&cluster.agents[2].gossip().to_string()])
    })
    .await?;
    let seed = cluster.agents[0].gossip();
    for agent in &mut cluster.agents {
        agent.kill().await?;
    }
    for agent in &mut cluster.agents[1..] {
        agent.set_seeds(vec![seed]);
        agent.start().await?;
    }
    eventually(async || {
        let members = &cluster.status(2).await?["members"];
        ensure!(cairn_tests::check::find(members, "name", "node-1")?["alive"] == true);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn replaced_controller_has_the_history_of_kills() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = start_cluster().await?;
    cluster.cli(1)?.ok("kill pay --reason duplicates").await?;
    cluster.cli(1)?.ok("unkill pay --reason fixed").await?;
    eventually(async || {
        ensure!(cluster.etcd_entries("/cairn/v2/kills/").await?.len() == 2, "not stored");
        Ok(())
    })
    .await?;
    replace_controller(&mut cluster).await?;
    eventually(async || {
        assert_contains(&cluster.cli(0)?.ok("history").await?, &["duplicates", "fixed"])
    })
    .await
}
