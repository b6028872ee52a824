//! Reading the state of agents over HTTP and from their logs.

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::{eventually_within, http};
use serde_json::{Value, json};

use super::Fleet;
use crate::check::until;

impl Fleet {
    /// Sends a GET request that must succeed.
    pub async fn get(&self, agent: usize, path: &str) -> Result<Value> {
        self.agents[agent].get(path).await
    }

    pub async fn status(&self, agent: usize) -> Result<Value> {
        self.get(agent, "/v1/status").await
    }

    /// Waits until the running agents' `(index, status)` pairs satisfy `predicate`, and returns them. Every
    /// request must succeed.
    pub async fn until(
        &self,
        goal: &str,
        predicate: impl Fn(&[(usize, Value)]) -> bool,
    ) -> Result<Vec<(usize, Value)>> {
        let mut statuses = Vec::new();
        let reached = until(goal, async || {
            statuses.clear();
            for agent in self.running() {
                statuses.push((agent, self.status(agent).await?));
            }
            Ok(predicate(&statuses))
        });
        let summary = |(agent, status): &(usize, Value)| {
            format!("{agent}: {} {}\n", status["coordinator"], status["channels"][0]["active"])
        };
        reached.await.with_context(|| statuses.iter().map(summary).collect::<String>())?;
        Ok(statuses)
    }

    /// The first running agent that reports itself as the leader.
    pub async fn leader(&self) -> Result<usize> {
        for agent in self.running() {
            let status = self.status(agent).await?;
            if status["coordinator"]["leader"] == status["node"] {
                return Ok(agent);
            }
        }
        bail!("no agent is the leader")
    }

    /// The desired state of a channel at agent 0.
    pub async fn record(&self, channel: &str) -> Result<Value> {
        self.get(0, &format!("/v1/channels/{channel}")).await
    }

    /// The latest generation of a channel at agent 0.
    pub async fn generation(&self, channel: &str) -> Result<u64> {
        self.record(channel).await?["generation"].as_u64().context("no generation")
    }

    /// The version that an agent serves to games, with its disabled rules.
    pub async fn ruleset(&self, agent: usize, channel: &str) -> Result<Value> {
        self.get(agent, &format!("/v1/ruleset?channel={channel}")).await
    }

    /// The value of the first sample in `/metrics` whose line starts with `series`.
    pub async fn metric(&self, agent: usize, series: &str) -> Result<f64> {
        let response = http::send(self.agents[agent].api()?, "GET", "/metrics", &[], "").await?;
        let text = String::from_utf8_lossy(&response.body);
        let sample = text.lines().find(|line| line.starts_with(series));
        let value = sample.and_then(|sample| sample.split_whitespace().last());
        Ok(value.with_context(|| format!("no metric {series}"))?.parse()?)
    }

    pub async fn assert_serves(&self, agent: usize, channel: &str, version: &str) -> Result<()> {
        let served = &self.ruleset(agent, channel).await?["version"];
        ensure!(served == version, "node-{agent} serves {served} on {channel}, not {version}");
        Ok(())
    }

    /// Checks that every running agent serves `version` and that no rollout is in progress.
    pub async fn assert_live(&self, channel: &str, version: &str) -> Result<()> {
        for agent in self.running() {
            self.assert_serves(agent, channel, version).await?;
            let rollout = &self.get(agent, &format!("/v1/channels/{channel}")).await?["rollout"];
            ensure!(rollout.is_null(), "node-{agent} has a rollout on {channel}: {rollout}");
        }
        Ok(())
    }

    /// Waits until an agent serves `version`.
    pub async fn await_version(&self, agent: usize, channel: &str, version: &str) -> Result<()> {
        eventually_within(self.timeout, async || self.assert_serves(agent, channel, version).await)
            .await
    }

    /// Waits until [`Fleet::assert_live`] holds.
    pub async fn await_live(&self, channel: &str, version: &str) -> Result<()> {
        eventually_within(self.timeout, async || self.assert_live(channel, version).await).await
    }

    /// Waits until all running agents hold the same records.
    pub async fn await_convergence(&self) -> Result<()> {
        eventually_within(self.timeout, async || {
            let mut roots = Vec::new();
            for agent in self.running() {
                roots.push(self.status(agent).await?["root"].clone());
            }
            ensure!(roots.iter().all(|root| *root == roots[0]), "the roots differ: {roots:?}");
            Ok(())
        })
        .await
    }

    /// Waits until every running agent reports that the coordinator has all its decisions.
    pub async fn await_durable(&self) -> Result<()> {
        eventually_within(self.timeout, async || {
            for agent in self.running() {
                let durability = &self.status(agent).await?["durability"];
                ensure!(durability["pending"] == json!([]), "node-{agent}: {durability}");
            }
            Ok(())
        })
        .await
    }

    /// Returns an agent's complete log, across restarts.
    pub fn log(&self, agent: usize) -> Result<String> {
        Ok(std::fs::read_to_string(self.agents[agent].log())?)
    }

    /// Waits until an agent has logged `message` at `level`.
    pub async fn await_log(&self, agent: usize, level: &str, message: &str) -> Result<()> {
        let agent = &self.agents[agent];
        eventually_within(self.timeout, async || {
            let log = std::fs::read_to_string(agent.log())?;
            let logged = log.lines().any(|line| line.contains(level) && line.contains(message));
            ensure!(logged, "no {level} {message:?} in:\n{}", agent.log_tail());
            Ok(())
        })
        .await
    }
}
