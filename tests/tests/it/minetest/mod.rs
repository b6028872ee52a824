//! `examples/minetest` on three real servers, each with its own agent.

mod server;

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use cairn_harness::{Output, exit, files, slot};
use cairn_tests::check::{assert_contains, items, until};
use cairn_tests::fleet::{Fleet, Node, Role};

use self::server::{EXAMPLE, Server, replace};
use crate::BINARY;
use crate::control::fixture::eventually;
use crate::namespace::Namespace;

const CHANNEL: &str = "minetest/prod";

struct Worlds {
    servers: Vec<Server>,
    fleet: Fleet,
    namespace: Namespace,
}

impl Worlds {
    /// Starts the agents and releases the example, with a boss every second.
    async fn new() -> Result<Worlds> {
        let namespace = Namespace::new().await?;
        let (mut fleet, mut servers) = (Fleet::builder(BINARY).build().await?, Vec::new());
        for (agent, role) in
            [Role::AllKeys, Role::SeedsOnly, Role::SeedsOnly].into_iter().enumerate()
        {
            let host = fleet.path(format!("host-{agent}"));
            let instances = format!("CAIRN_INSTANCES={}/instances.toml", host.display());
            let gossip = (Ipv4Addr::LOCALHOST, 7601 + u16::try_from(agent)?);
            let node = Node::new(role, &[CHANNEL]).settings(&[&instances]);
            fleet.prepare(node.on_host(namespace.enter(), gossip)).await?;
            let state = fleet.agents[agent].state();
            servers.push(Server::install(&namespace, &host, state, 30000 + agent)?);
            fleet.start(agent).await?;
        }
        files::copy(Path::new(EXAMPLE).join("rules"), fleet.path("rules"));
        // An empty map takes no time to generate.
        replace(&fleet.path("rules/config/minetest.conf"), "flat", "singlenode")?;
        let worlds = Worlds { servers, fleet, namespace };
        worlds.publish("1.0.0", "\"1h\"", "\"1s\"").await?;
        worlds.fleet.cli(0)?.ok("rollout 1.0.0 --reason test").await?;
        Ok(worlds)
    }

    /// Edits the rules and publishes them.
    async fn publish(&self, version: &str, old: &str, new: &str) -> Result<()> {
        replace(&self.fleet.path("rules/minetest.rules.hcl"), old, new)?;
        self.fleet.cli(0)?.ok(&format!("publish rules --version {version}")).await.map(drop)
    }

    /// Runs `cairn rollout`, and meanwhile keeps the servers running.
    async fn rollout(&mut self, arguments: &str) -> Result<Output> {
        let mut rollout =
            self.fleet.cli(0)?.spawn(&format!("rollout {arguments} --reason test"))?;
        let ended = until("the rollout ends", async || {
            self.servers.iter_mut().try_for_each(Server::supervise)?;
            Ok(rollout.try_wait()?.is_some())
        })
        .await;
        ended.with_context(|| rollout.stdout() + &rollout.stderr())?;
        rollout.wait().await
    }

    /// Keeps the servers running until all of them satisfy `check`.
    async fn await_all(
        &mut self,
        goal: &str,
        check: impl Fn(&Server) -> Result<bool>,
    ) -> Result<()> {
        until(goal, async || {
            self.servers.iter_mut().try_for_each(Server::supervise)?;
            self.servers.iter().try_fold(true, |all, server| Ok(all && check(server)?))
        })
        .await
    }

    /// Waits until `item` makes up at least 90 of 100 drops in every world.
    async fn await_drops(&mut self, item: &str) -> Result<()> {
        let is_common =
            |server: &Server| Ok(server.report()?["drops"][item].as_f64() >= Some(90.0));
        self.await_all(&format!("stone drops {item}"), is_common).await
    }

    /// Waits until every world has a boss that none has now. Checks that each has one for every second.
    async fn await_next_boss(&mut self) -> Result<()> {
        let saved = self.servers.iter().map(Server::bosses).collect::<Result<Vec<_>>>()?;
        let latest = saved.iter().flatten().max();
        self.await_all("a new boss arrives", |server| {
            let bosses = server.bosses()?;
            let is_exact = bosses.windows(2).all(|pair| pair[1] == pair[0] + 1);
            ensure!(is_exact, "{} lost or repeated a boss: {bosses:?}", server.world.display());
            Ok(bosses.last() > latest)
        })
        .await
    }

    fn first_bosses(&self) -> Result<Vec<u64>> {
        self.servers
            .iter()
            .map(|server| server.bosses()?.first().copied().context("no boss"))
            .collect()
    }

    fn start_counts(&self) -> Vec<u32> {
        self.servers.iter().map(|server| server.start_count).collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and Minetest"]
async fn minetest_follows_releases_and_survives_faults() -> Result<()> {
    let _slot = slot::take();
    let mut worlds = Worlds::new().await?;
    worlds.await_all("a boss appears", |server| Ok(server.report()?["boss_hp"] == 200.0)).await?;
    let first_bosses = worlds.first_bosses()?;

    weight_changes_drops_without_restart(&mut worlds).await?;
    setting_restarts_each_server_once(&mut worlds).await?;
    crashing_version_stops_at_canary(&mut worlds).await?;
    faults_neither_repeat_nor_lose_bosses(&mut worlds).await?;
    assert_eq!(worlds.first_bosses()?, first_bosses);
    Ok(())
}

async fn weight_changes_drops_without_restart(worlds: &mut Worlds) -> Result<()> {
    worlds.await_drops("default:cobble").await?;
    worlds.publish("1.1.0", "weight = 1\n", "weight = 9900\n").await?;
    worlds.rollout("1.1.0").await?.try_exits(exit::OK)?;
    worlds.await_drops("default:diamond").await?;
    assert_eq!(worlds.start_counts(), [1, 1, 1]);
    Ok(())
}

async fn setting_restarts_each_server_once(worlds: &mut Worlds) -> Result<()> {
    worlds.publish("1.2.0", "Dig for diamonds!", "Welcome").await?;
    worlds.rollout("1.2.0").await?.try_exits(exit::OK)?;
    let has_motd = |server: &Server| Ok(server.report()?["settings"]["motd"] == "Welcome");
    worlds.await_all("the new setting applies", has_motd).await?;
    assert_eq!(worlds.start_counts(), [2, 2, 2]);
    for (agent, server) in worlds.servers.iter().enumerate() {
        let settings = &server.report()?["settings"];
        assert_eq!(settings["server_name"], format!("quarry on node-{agent}"));
        assert_eq!(settings["default_password"], "sesame");
    }
    eventually(async || {
        let runs = &worlds.fleet.status(0).await?["runs"];
        let total = |field| items(runs).iter().filter_map(|runs| runs[field].as_u64()).sum::<u64>();
        ensure!(["clean", "unclosed"].map(total) == [3, 0], "SIGTERM was not orderly: {runs}");
        Ok(())
    })
    .await
}

async fn crashing_version_stops_at_canary(worlds: &mut Worlds) -> Result<()> {
    worlds.publish("1.3.0", "default:diamond", "default:daimond").await?;
    let rollout = worlds.rollout("1.3.0 --steps label=node-1,100% --bake 10m --watch").await?;
    let error = rollout.try_exits(exit::ROLLED_BACK)?.stderr;
    assert_contains(&error, &["1.3.0 was rolled back to 1.2.0", "node-1"])?;
    // On a slow machine, the probe can reach its threshold before the third crash.
    ensure!(error.contains("gate.crashed") || error.contains("gate.probe"), "{error}");
    worlds.fleet.await_live(CHANNEL, "1.2.0").await?;
    worlds.await_drops("default:diamond").await?;
    let starts = worlds.start_counts();
    ensure!(matches!(starts[..], [2, (3..), 2]), "only the canary must crash: {starts:?}");
    Ok(())
}

async fn faults_neither_repeat_nor_lose_bosses(worlds: &mut Worlds) -> Result<()> {
    let (starts, save) = (worlds.start_counts(), worlds.servers[2].world.join("bosses.json"));
    let earlier_save = fs::read(&save)?;
    // Agent 0 is the leader, which fires the timer.
    for agent in 0..worlds.servers.len() {
        let closed = worlds.namespace.enter().ok("ss -Htn --kill state established").await?;
        ensure!(!closed.is_empty(), "`ss --kill` closed no connection");
        worlds.await_next_boss().await?;

        worlds.fleet.agents[agent].kill().await?;
        // The agent stays down for at least 200 digs, and so misses a boss.
        for _ in 0..3 {
            worlds.servers[agent].clear_report()?;
            worlds.await_drops("default:diamond").await?;
        }
        worlds.fleet.start(agent).await?;
        worlds.await_next_boss().await?;
    }
    assert_eq!(worlds.start_counts(), starts, "an agent's restart must not restart its game");

    // One world also loses its recent writes, as in a power cut. It has acknowledged those bosses.
    worlds.servers[1..].iter_mut().for_each(Server::kill);
    fs::write(save, earlier_save)?;
    worlds.await_next_boss().await
}
