//! A fleet whose agents and CLIs are each of the previous release or of the current one.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_harness::Cli;
use cairn_tests::fleet::Fleet;
use cairn_tests::seed::seed;
use serde_json::{Value, json};

use super::release::previous_binary;
use crate::BINARY;

pub(super) const HOSTS: usize = 4;
/// An evaluation that fires every rule that is enabled.
pub(super) const REQUEST: &str = r#"{"requests":[{"trigger":"kill","seed":0,"context":{}}]}"#;
/// Long enough that only a bug reaches it.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);

/// Each version replaces `AMOUNT` with its own number.
const RULES: &str = r#"
ruleset "treasure_hunt" {
  dialect = 1
  context = "treasure_hunt@1"
}

trigger "kill" { fields = {} }

rule "bonus" {
  on = kill
  emit "gems" { amount = 1 }
}

rule "reward" {
  on = kill
  emit "coins" { amount = AMOUNT }
}
"#;

#[derive(Clone, Copy, Debug)]
pub(super) enum Release {
    Old,
    Current,
}

impl Release {
    pub(super) fn other(self) -> Release {
        match self {
            Release::Old => Release::Current,
            Release::Current => Release::Old,
        }
    }

    fn binary(self, old_binary: &Path) -> PathBuf {
        match self {
            Release::Old => old_binary.to_owned(),
            Release::Current => BINARY.into(),
        }
    }
}

/// The CLI release that runs a command, and the host whose agent receives it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Via {
    pub(super) cli: Release,
    pub(super) host: usize,
}

pub(super) struct Cluster {
    pub(super) fleet: Fleet,
    old_binary: PathBuf,
    releases: [Release; HOSTS],
    published_count: usize,
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the hosts run {:?}", self.releases)
    }
}

impl Cluster {
    /// Starts a fleet with a first version live. `first` creates the keys and runs on every host.
    pub(super) async fn start(first: Release) -> Result<Cluster> {
        let old_binary = previous_binary().await?;
        let builder = Fleet::builder(first.binary(&old_binary));
        let fleet = builder.etcd(&[]).seed(seed()?).timeout(TIMEOUT).start(HOSTS).await?;
        let mut cluster =
            Cluster { fleet, old_binary, releases: [first; HOSTS], published_count: 0 };
        cluster.leader().await?;
        cluster.release(Via { cli: first, host: 0 }).await?;
        Ok(cluster)
    }

    /// The agent's name, which is also its label.
    pub(super) fn name(&self, host: usize) -> &str {
        self.fleet.agents[host].name()
    }

    /// Stops an agent gracefully, and starts `release` on its state directory once the others have a leader.
    pub(super) async fn restart(&mut self, host: usize, release: Release) -> Result<()> {
        let status = self.fleet.agents[host].stop().await?;
        ensure!(status.success(), "host {host} exited with {status}");
        self.leader().await?;
        self.releases[host] = release;
        let binary = release.binary(&self.old_binary);
        let agent = &mut self.fleet.agents[host];
        agent.set_binary(binary);
        agent.start().await?;
        agent.ready().await?;
        self.await_convergence().await
    }

    /// Waits until all running agents agree on a leader among them, and returns its host.
    pub(super) async fn leader(&self) -> Result<usize> {
        let agreed = |statuses: &[(usize, Value)]| {
            let is_leader = |node: &Value| {
                statuses.iter().all(|(_, status)| status["coordinator"]["leader"] == *node)
            };
            statuses.iter().find(|(_, status)| is_leader(&status["node"])).map(|(host, _)| *host)
        };
        let elected = self.fleet.until("the agents agree on a leader", |all| agreed(all).is_some());
        agreed(&elected.await?).context("no leader")
    }

    /// Waits until every agent has activated the newest generation, and knows that all others have.
    async fn await_convergence(&self) -> Result<()> {
        let converged = |statuses: &[(usize, Value)]| {
            let newest = &statuses[0].1["channels"][0]["generation"];
            statuses.iter().all(|(_, status)| {
                let members = status["members"].as_array().into_iter().flatten();
                let channels = members.filter(|member| member["alive"] == true).chain([status]);
                let channels = channels.map(|node| &node["channels"][0]);
                let current = |channel: &&Value| {
                    channel["generation"] == *newest && channel["active_generation"] == *newest
                };
                channels.filter(current).count() == HOSTS
            })
        };
        self.fleet.until("all agents are on the newest generation", converged).await.map(drop)
    }

    /// Publishes the next version and returns its name.
    pub(super) async fn publish(&mut self, via: Via) -> Result<String> {
        self.published_count += 1;
        let version = format!("1.0.{}", self.published_count);
        let folder = self.fleet.path(&version);
        std::fs::create_dir(&folder)?;
        let rules = RULES.replace("AMOUNT", &self.published_count.to_string());
        std::fs::write(folder.join("game.rules.hcl"), rules)?;
        self.cli(via)?.ok(&["publish", &version, "--version", &version]).await?;
        Ok(version)
    }

    /// Publishes the next version, makes it live on all hosts at once and returns its name.
    pub(super) async fn release(&mut self, via: Via) -> Result<String> {
        let version = self.publish(via).await?;
        self.change(via, &format!("rollout {version}")).await?;
        self.all_serve(&version).await?;
        Ok(version)
    }

    /// Runs a command that needs a reason and must succeed.
    pub(super) async fn change(&self, via: Via, line: &str) -> Result<()> {
        self.cli(via)?.args(line).ok("--reason test").await.context(format!("{via:?}")).map(drop)
    }

    pub(super) fn cli(&self, via: Via) -> Result<Cli> {
        Ok(self.fleet.cli(via.host)?.program(via.cli.binary(&self.old_binary)))
    }

    pub(super) async fn live_version(&self, host: usize) -> Result<String> {
        let result = self.evaluate(host).await?;
        let mut outcomes = result["outcomes"].as_array().into_iter().flatten();
        let coins = outcomes.find(|outcome| outcome["name"] == "coins").context("no coins")?;
        Ok(format!("1.0.{}", coins["payload"]["amount"]))
    }

    /// Once the agents have converged, all must evaluate with `version`.
    pub(super) async fn all_serve(&self, version: &str) -> Result<()> {
        self.await_convergence().await?;
        for host in 0..HOSTS {
            let served = self.live_version(host).await?;
            ensure!(served == version, "host {host} serves {served}, not {version}");
        }
        Ok(())
    }

    pub(super) async fn assert_fired(&self, rules: &[&str]) -> Result<()> {
        for host in 0..HOSTS {
            let result = self.evaluate(host).await?;
            ensure!(result["fired"] == json!(rules), "host {host} must fire {rules:?}: {result}");
        }
        Ok(())
    }

    async fn evaluate(&self, host: usize) -> Result<Value> {
        Ok(self.fleet.agents[host].post("/v1/evaluate", REQUEST).await?["results"][0].take())
    }
}
