//! Five controllers watch etcd, and a release reaches every node even when they fail.

use anyhow::{Context, Result, ensure};
use cairn::agent::WATCHERS;
use cairn::coordinator::Coordinator;
use cairn::coordinator::etcd::{Etcd, EtcdConfig};
use cairn::{identity, trust};
use cairn_gossip::{ChannelRecord, Directive};
use cairn_harness::{deadline, http};
use cairn_ruleset::trust::Role;
use cairn_tests::fleet::{CHANNEL, Fleet, example};
use serde_json::Value;

use crate::BINARY;

const AGENTS: usize = 12;

fn watching(statuses: &[(usize, Value)]) -> Vec<usize> {
    let watches = |status: &Value| status["coordinator"]["watches"] == true;
    statuses.iter().filter(|(_, status)| watches(status)).map(|(index, _)| *index).collect()
}

/// Waits until five agents watch, and everybody knows that etcd is there and who leads.
async fn five_watch(fleet: &Fleet) -> Result<Vec<usize>> {
    let statuses = fleet
        .until("five watch and all know the leader", |statuses| {
            let leader = &statuses[0].1["coordinator"]["leader"];
            let knows = |status: &Value| {
                let own = &status["coordinator"];
                let others = status["members"]
                    .as_array()
                    .map_or(0, |all| all.iter().filter(|member| member["watches"] == true).count());
                own["reachable"] == true
                    && own["leader"] == *leader
                    && others + usize::from(own["watches"] == true) == WATCHERS
            };
            let leads = statuses
                .iter()
                .any(|(_, one)| one["node"] == *leader && one["coordinator"]["watches"] == true);
            leads
                && watching(statuses).len() == WATCHERS
                && statuses.iter().all(|(_, status)| knows(status))
        })
        .await?;
    Ok(watching(&statuses))
}

async fn everywhere(fleet: &Fleet, version: &str) -> Result<()> {
    fleet
        .until(&format!("{version} is live everywhere"), |statuses| {
            statuses.iter().all(|(_, status)| status["channels"][0]["active"] == version)
        })
        .await
        .map(drop)
}

/// An agent that runs and does not watch.
fn other(fleet: &Fleet, watchers: &[usize]) -> Result<usize> {
    fleet.running().find(|index| !watchers.contains(index)).context("every agent watches")
}

async fn roll_out(fleet: &Fleet, through: usize, version: &str) -> Result<()> {
    // What is down is named and not waited for.
    let arguments =
        ["rollout", version, "--channel", CHANNEL, "--reason", "test", "--timeout", "2m"];
    fleet.cli(through)?.ok(&arguments).await?;
    everywhere(fleet, version).await
}

fn etcd(fleet: &Fleet) -> Result<std::sync::Arc<Etcd>> {
    Ok(Etcd::new(EtcdConfig::new(vec![fleet.etcd_server()?.endpoint()]))?)
}

/// The directive after the newest one, signed by the operator: back to what was live before.
fn back(fleet: &Fleet, record: &ChannelRecord) -> Result<(ChannelRecord, String)> {
    let newest = record.newest().context("an empty record")?;
    let before = Directive::decode(&newest.body)?;
    let target = before.prior.first().cloned().context("nothing to go back to")?;
    let directive = Directive {
        generation: before.generation + 1,
        previous: Some(newest.digest()),
        prior: record.prior_versions(&target.digest),
        target: target.clone(),
        ..before
    };
    let operator = trust::secret(&fleet.path("keys"), Role::Operator)?;
    let signed = identity::sign_directive(&directive, &operator)?;
    Ok((ChannelRecord::following(Some(record), signed), target.version))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and twelve agents"]
async fn of_twelve_agents_five_watch_etcd_and_their_loss_stops_no_release() -> Result<()> {
    let _serial = deadline::lock();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(18).start(AGENTS).await?;
    let watchers = five_watch(&fleet).await?;

    // What etcd has of the fleet: five in its registry, and for each two watches at most, of the
    // records and of who leads.
    let etcd = etcd(&fleet)?;
    ensure!(etcd.nodes().await?.len() == WATCHERS, "{:?}", etcd.nodes().await?);
    let figures = http::send(fleet.etcd_server()?.address(), "GET", "/metrics", &[], "").await?;
    let figures = String::from_utf8_lossy(&figures.body).into_owned();
    let watches = figures
        .lines()
        .find_map(|line| line.strip_prefix("etcd_debugging_mvcc_watcher_total "))
        .context("etcd does not tell how many watch it")?;
    ensure!(watches.parse::<usize>()? <= 2 * WATCHERS, "{watches} watches");

    // Publishing and releasing work at an agent that does not watch.
    let through = other(&fleet, &watchers)?;
    let status = fleet.agents[through].status().await?;
    let told = |member: &Value| member["clock_ahead_ms"].is_i64();
    ensure!(status["members"].as_array().is_some_and(|all| all.iter().any(told)), "{status:#}");
    let rules = example();
    let rules = rules.to_str().context("a path in UTF-8")?;
    for version in ["1.0.0", "1.1.0"] {
        fleet.cli(through)?.ok(&["publish", rules, "--version", version]).await?;
        roll_out(&fleet, through, version).await?;
    }

    // What stands in etcd alone is told to everybody by those who watch.
    let (record, revision) = etcd.channel(CHANNEL).await?.context("no record in etcd")?;
    let (next, version) = back(&fleet, &record)?;
    etcd.propose(CHANNEL, Some(revision), next).await?;
    everywhere(&fleet, &version).await?;

    // One after the other: each is replaced, and a release does not wait for that.
    for (lost, version) in watchers.iter().zip(["1.1.0", "1.0.0"]) {
        fleet.agents[*lost].kill().await?;
        roll_out(&fleet, through, version).await?;
        five_watch(&fleet).await?;
    }

    // All five at once.
    let watchers = five_watch(&fleet).await?;
    for lost in &watchers {
        fleet.agents[*lost].kill().await?;
    }
    roll_out(&fleet, other(&fleet, &watchers)?, "1.1.0").await?;
    let next = five_watch(&fleet).await?;
    ensure!(next.iter().all(|index| !watchers.contains(index)), "{next:?} after {watchers:?}");
    let (record, revision) = etcd.channel(CHANNEL).await?.context("no record in etcd")?;
    let (next, version) = back(&fleet, &record)?;
    etcd.propose(CHANNEL, Some(revision), next).await?;
    everywhere(&fleet, &version).await
}
