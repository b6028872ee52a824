//! Five controllers watch etcd, and a release reaches every node even when they fail.

use anyhow::{Context, Result, ensure};
use cairn_agent::agent::WATCHERS;
use cairn_coordinator::Coordinator;
use cairn_coordinator::etcd::{Etcd, EtcdConfig};
use cairn_gossip::{ChannelRecord, Directive};
use cairn_harness::{http, slot};
use cairn_ruleset::trust::Role;
use cairn_tests::fleet::{CHANNEL, Fleet, small_rules};
use cairn_trust::{directory, identity};
use serde_json::Value;

use crate::BINARY;

const AGENTS: usize = 12;

fn watching(statuses: &[(usize, Value)]) -> Vec<usize> {
    let watches = |status: &Value| status["coordinator"]["watches"] == true;
    statuses.iter().filter(|(_, status)| watches(status)).map(|(index, _)| *index).collect()
}

/// Waits until five agents watch etcd, and all agents report etcd as reachable and agree on the leader.
async fn await_watchers(fleet: &Fleet) -> Result<Vec<usize>> {
    let statuses = fleet
        .until("there are five watchers and a known leader", |statuses| {
            let leader = &statuses[0].1["coordinator"]["leader"];
            let is_current = |status: &Value| {
                let own = &status["coordinator"];
                let others = status["members"]
                    .as_array()
                    .map_or(0, |all| all.iter().filter(|member| member["watches"] == true).count());
                own["reachable"] == true
                    && own["leader"] == *leader
                    && others + usize::from(own["watches"] == true) == WATCHERS
            };
            let has_leader = statuses
                .iter()
                .any(|(_, one)| one["node"] == *leader && one["coordinator"]["watches"] == true);
            has_leader
                && watching(statuses).len() == WATCHERS
                && statuses.iter().all(|(_, status)| is_current(status))
        })
        .await?;
    Ok(watching(&statuses))
}

async fn await_live(fleet: &Fleet, version: &str) -> Result<()> {
    fleet
        .until(&format!("{version} is live everywhere"), |statuses| {
            statuses.iter().all(|(_, status)| status["channels"][0]["active"] == version)
        })
        .await
        .map(drop)
}

/// Returns a running agent that does not watch etcd.
fn non_watcher(fleet: &Fleet, watchers: &[usize]) -> Result<usize> {
    fleet.running().find(|index| !watchers.contains(index)).context("every agent watches")
}

async fn roll_out(fleet: &Fleet, agent: usize, version: &str) -> Result<()> {
    // The command lists nodes that are down instead of waiting for them.
    let arguments =
        ["rollout", version, "--channel", CHANNEL, "--reason", "test", "--timeout", "2m"];
    fleet.cli(agent)?.ok(&arguments).await?;
    await_live(fleet, version).await
}

fn etcd(fleet: &Fleet) -> Result<std::sync::Arc<Etcd>> {
    Ok(Etcd::new(EtcdConfig::new(vec![fleet.etcd_server()?.endpoint()]))?)
}

/// Appends an operator-signed rollback directive to `record`. Also returns the target version.
fn rollback_record(fleet: &Fleet, record: &ChannelRecord) -> Result<(ChannelRecord, String)> {
    let newest = record.newest().context("an empty record")?;
    let before = Directive::decode(&newest.body)?;
    let target = before.prior.first().cloned().context("no rollback target")?;
    let directive = Directive {
        generation: before.generation + 1,
        previous: Some(newest.digest()),
        prior: record.prior_versions(&target.digest),
        target: target.clone(),
        ..before
    };
    let operator = directory::secret(&fleet.path("keys"), Role::Operator)?;
    let signed = identity::sign_directive(&directive, &operator)?;
    Ok((ChannelRecord::following(Some(record), signed), target.version))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and twelve agents"]
async fn five_of_twelve_agents_watch_etcd_and_releases_survive_their_loss() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(18).start(AGENTS).await?;
    let watchers = await_watchers(&fleet).await?;

    // etcd has five registered nodes, each with at most two watches: the records and the leader key.
    let etcd = etcd(&fleet)?;
    ensure!(etcd.nodes().await?.len() == WATCHERS, "{:?}", etcd.nodes().await?);
    let metrics = http::send(fleet.etcd_server()?.address(), "GET", "/metrics", &[], "").await?;
    let metrics = String::from_utf8_lossy(&metrics.body).into_owned();
    let watches = metrics
        .lines()
        .find_map(|line| line.strip_prefix("etcd_debugging_mvcc_watcher_total "))
        .context("etcd exports no watcher count")?;
    ensure!(watches.parse::<usize>()? <= 2 * WATCHERS, "{watches} watches");

    // Publishing and releasing work at an agent that does not watch.
    let agent = non_watcher(&fleet, &watchers)?;
    let status = fleet.agents[agent].status().await?;
    let has_clock_skew = |member: &Value| member["clock_ahead_ms"].is_i64();
    ensure!(
        status["members"].as_array().is_some_and(|all| all.iter().any(has_clock_skew)),
        "{status:#}"
    );
    let rules = small_rules();
    let rules = rules.to_str().context("a path in UTF-8")?;
    for version in ["1.0.0", "1.1.0"] {
        fleet.cli(agent)?.ok(&["publish", rules, "--version", version]).await?;
        roll_out(&fleet, agent, version).await?;
    }

    // The watchers gossip a record that was written directly to etcd.
    let (record, revision) = etcd.channel(CHANNEL).await?.context("no record in etcd")?;
    let (next, version) = rollback_record(&fleet, &record)?;
    etcd.propose(CHANNEL, Some(revision), next).await?;
    await_live(&fleet, &version).await?;

    // Kill watchers one at a time. Each is replaced, and a release does not wait for the replacement.
    for (lost, version) in watchers.iter().zip(["1.1.0", "1.0.0"]) {
        fleet.agents[*lost].kill().await?;
        roll_out(&fleet, agent, version).await?;
        await_watchers(&fleet).await?;
    }

    // Kill all five at once.
    let watchers = await_watchers(&fleet).await?;
    for lost in &watchers {
        fleet.agents[*lost].kill().await?;
    }
    roll_out(&fleet, non_watcher(&fleet, &watchers)?, "1.1.0").await?;
    let next = await_watchers(&fleet).await?;
    ensure!(next.iter().all(|index| !watchers.contains(index)), "{next:?} after {watchers:?}");
    let (record, revision) = etcd.channel(CHANNEL).await?.context("no record in etcd")?;
    let (next, version) = rollback_record(&fleet, &record)?;
    etcd.propose(CHANNEL, Some(revision), next).await?;
    await_live(&fleet, &version).await
}
