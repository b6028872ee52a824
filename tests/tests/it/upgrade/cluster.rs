//! A fleet whose agents and CLIs are each of the previous or the current release.

use std::fmt;
use std::path::PathBuf;
use std::process::Output;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_tests::agent::Agent;
use cairn_tests::fleet::Fleet;
use cairn_tests::http;
use cairn_tests::operator::Operator;
use cairn_tests::seed::seed;
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::time::timeout;

pub(super) const HOSTS: usize = 4;
/// An evaluation that fires every rule that is enabled.
pub(super) const REQUEST: &str = r#"{"requests":[{"trigger":"kill","context":{}}]}"#;
/// Long enough that only a bug runs into it.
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
    Previous,
    Current,
}

impl Release {
    fn binary(self) -> Result<PathBuf> {
        match self {
            Release::Current => Ok(env!("CARGO_BIN_EXE_cairn-under-test").into()),
            Release::Previous => std::env::var_os("CAIRN_PREVIOUS").map(PathBuf::from).context(
                "set CAIRN_PREVIOUS to the previous release's binary, or run `cargo xtask verify --long`",
            ),
        }
    }
}

/// Which CLI runs a command, and at which host's agent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Via {
    pub(super) cli: Release,
    pub(super) host: usize,
}

pub(super) struct Cluster {
    pub(super) fleet: Fleet,
    /// What each host runs.
    releases: [Release; HOSTS],
    published_count: usize,
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the hosts run {:?}", self.releases)
    }
}

impl Cluster {
    /// Starts a fleet of the previous release, with a first version live.
    pub(super) async fn start() -> Result<Cluster> {
        let fleet = Fleet::start(&Release::Previous.binary()?, HOSTS, seed()?, &[]).await?;
        let mut cluster =
            Cluster { fleet, releases: [Release::Previous; HOSTS], published_count: 0 };
        cluster.leader().await?;
        cluster.release(Via { cli: Release::Previous, host: 0 }).await?;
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
        let agent = &mut self.fleet.agents[host];
        agent.set_binary(release.binary()?);
        agent.start().await?;
        agent.ready().await?;
        self.converged().await
    }

    /// Kills every agent, deletes every state directory, and starts them again.
    pub(super) async fn lose_all_disks(&mut self) -> Result<()> {
        for agent in &mut self.fleet.agents {
            agent.kill().await?;
            std::fs::remove_dir_all(agent.state())?;
        }
        try_join_all(self.fleet.agents.iter_mut().map(Agent::start)).await?;
        try_join_all(self.fleet.agents.iter().map(Agent::ready)).await.map(drop)
    }

    /// Waits until all running agents agree on a leader among them, and returns its host.
    pub(super) async fn leader(&self) -> Result<usize> {
        let agreed = |statuses: &[(usize, Value)]| {
            let leads = |node: &Value| {
                statuses.iter().all(|(_, status)| status["coordinator"]["leader"] == *node)
            };
            statuses.iter().find(|(_, status)| leads(&status["node"])).map(|(host, _)| *host)
        };
        let leader = std::cell::Cell::new(None);
        let is_elected = |statuses: &[(usize, Value)]| {
            leader.set(agreed(statuses));
            leader.get().is_some()
        };
        self.fleet.until("the agents agree on a leader", is_elected).await?;
        leader.get().context("no leader")
    }

    /// Waits until every agent has activated the newest generation, and knows that all others have.
    async fn converged(&self) -> Result<()> {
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
        self.fleet.until("all agents are on the newest generation", converged).await
    }

    /// Publishes the next version and returns its name.
    pub(super) async fn publish(&mut self, via: Via) -> Result<String> {
        self.published_count += 1;
        let version = format!("1.0.{}", self.published_count);
        let folder = self.fleet.directory().join(&version);
        std::fs::create_dir(&folder)?;
        let rules = RULES.replace("AMOUNT", &self.published_count.to_string());
        std::fs::write(folder.join("game.rules.hcl"), rules)?;
        let folder = folder.to_str().context("a path in UTF-8")?;
        self.operator(via)?.run(&["publish", folder, "--version", &version]).await?;
        Ok(version)
    }

    /// Publishes the next version, makes it live on all hosts at once and returns its name.
    pub(super) async fn release(&mut self, via: Via) -> Result<String> {
        let version = self.publish(via).await?;
        self.change(via, &format!("rollout {version}")).await?;
        self.all_serve(&version).await?;
        Ok(version)
    }

    /// Like [`Cluster::run`], for a command that needs a reason.
    pub(super) async fn change(&self, via: Via, line: &str) -> Result<()> {
        self.run(via, &format!("{line} --reason test")).await
    }

    /// Runs a command that must succeed.
    pub(super) async fn run(&self, via: Via, line: &str) -> Result<()> {
        let output = self.try_run(via, line).await?;
        ensure!(output.status.success(), "cairn {line} by {via:?}: {output:?}");
        Ok(())
    }

    pub(super) async fn try_run(&self, via: Via, line: &str) -> Result<Output> {
        let (operator, arguments) = (self.operator(via)?, line.split(' ').collect::<Vec<_>>());
        timeout(TIMEOUT, operator.try_run(&arguments)).await.context(format!("cairn {line}"))?
    }

    fn operator(&self, via: Via) -> Result<Operator> {
        Ok(Operator {
            binary: via.cli.binary()?,
            keys: self.fleet.directory().join("trust"),
            agent: self.fleet.agents[via.host].api()?.into(),
        })
    }

    /// The version that a host's evaluations come from.
    pub(super) async fn served(&self, host: usize) -> Result<String> {
        let result = self.evaluate(host).await?;
        let mut outcomes = result["outcomes"].as_array().into_iter().flatten();
        let coins = outcomes.find(|outcome| outcome["name"] == "coins").context("no coins")?;
        Ok(format!("1.0.{}", coins["payload"]["amount"]))
    }

    /// Once the agents have converged, all must evaluate with `version`.
    pub(super) async fn all_serve(&self, version: &str) -> Result<()> {
        self.converged().await?;
        for host in 0..HOSTS {
            let served = self.served(host).await?;
            ensure!(served == version, "host {host} serves {served}, not {version}");
        }
        Ok(())
    }

    /// Exactly these rules must fire on every host.
    pub(super) async fn all_fire(&self, rules: &[&str]) -> Result<()> {
        for host in 0..HOSTS {
            let result = self.evaluate(host).await?;
            ensure!(result["fired"] == json!(rules), "host {host} must fire {rules:?}: {result}");
        }
        Ok(())
    }

    async fn evaluate(&self, host: usize) -> Result<Value> {
        let api = self.fleet.agents[host].api()?;
        Ok(http::send(api, "POST", "/v1/evaluate", &[], REQUEST).await?.ok()?["results"][0].take())
    }

    pub(super) fn print_logs(&self) {
        for (agent, release) in self.fleet.agents.iter().zip(self.releases) {
            eprintln!("--- {} ({release:?}):\n{}", agent.name(), agent.log_tail());
        }
    }
}
