//! Starting and stopping the agents of a fleet.

use anyhow::{Context, Result, ensure};
use cairn_harness::eventually_within;
use futures::future::try_join_all;

use super::{Fleet, Node, Role};
use crate::agent::Agent;
use crate::check::{find, items};

/// The number of agents that [`Fleet::assign_seeds`] makes seeds.
const SEED_COUNT: usize = 3;

impl Fleet {
    /// Starts another agent with these [`Node::settings`], and waits until it has joined.
    pub async fn add(&mut self, role: Role, channels: &[&str], settings: &[&str]) -> Result<()> {
        let agent = self.prepare(Node::new(role, channels).settings(settings)).await?;
        self.start(agent).await
    }

    /// Makes the first agents the seeds of all, from their next start.
    pub fn assign_seeds(&mut self) {
        let seeds: Vec<_> = self.agents.iter().take(SEED_COUNT).map(Agent::gossip).collect();
        for agent in &mut self.agents {
            let own = agent.gossip();
            agent.set_seeds(seeds.iter().copied().filter(|seed| *seed != own).collect());
        }
    }

    /// Assigns seeds and starts the stopped agents in order, without waiting for them to join.
    pub async fn launch_all(&mut self) -> Result<()> {
        self.assign_seeds();
        for agent in self.agents.iter_mut().filter(|agent| agent.process().is_none()) {
            agent.start().await?;
        }
        Ok(())
    }

    /// Starts all agents at once, as an orchestrator does, and waits until they know each other.
    pub async fn start_together(&mut self) -> Result<()> {
        self.assign_seeds();
        try_join_all(self.agents.iter_mut().map(Agent::start)).await?;
        self.await_membership().await?;
        self.await_coordinator(0).await
    }

    /// Starts a stopped agent with the running ones as its seeds, without waiting for it to join.
    pub async fn launch(&mut self, agent: usize) -> Result<()> {
        let others = self.running().filter(|&other| other != agent);
        let seeds = others.map(|other| self.agents[other].gossip()).collect();
        self.agents[agent].set_seeds(seeds);
        self.agents[agent].start().await
    }

    /// Starts a stopped agent and waits until all running agents know each other.
    pub async fn start(&mut self, agent: usize) -> Result<()> {
        self.launch(agent).await?;
        self.await_membership().await?;
        if agent != 0 {
            return Ok(());
        }
        self.await_coordinator(0).await
    }

    /// Stops an agent gracefully and waits until the others have noticed.
    pub async fn stop(&mut self, agent: usize) -> Result<()> {
        let status = self.agents[agent].stop().await?;
        ensure!(status.success(), "node-{agent} exited with {status}");
        self.await_membership().await
    }

    /// Stops all agents, so that none keeps anything in memory.
    pub async fn stop_all(&mut self) -> Result<()> {
        for agent in (0..self.agents.len()).rev() {
            self.stop(agent).await?;
        }
        Ok(())
    }

    /// Starts all agents again after [`Fleet::stop_all`].
    pub async fn start_all(&mut self) -> Result<()> {
        for agent in 0..self.agents.len() {
            self.start(agent).await?;
        }
        Ok(())
    }

    /// Waits until an agent reports that the coordinator is reachable.
    pub async fn await_coordinator(&self, agent: usize) -> Result<()> {
        eventually_within(self.timeout, async || {
            let coordinator = &self.status(agent).await?["coordinator"];
            ensure!(coordinator["reachable"] == true, "no coordinator: {coordinator}");
            Ok(())
        })
        .await
    }

    /// Waits until every running agent sees exactly the other running agents as alive, and knows their
    /// channels.
    pub async fn await_membership(&self) -> Result<()> {
        eventually_within(self.timeout, async || {
            for agent in self.running() {
                let members = &self.status(agent).await?["members"];
                let live = items(members).iter().filter(|member| member["alive"] == true);
                ensure!(live.count() + 1 == self.running().count(), "node-{agent}: {members}");
                for other in self.running().filter(|&other| other != agent) {
                    let member = find(members, "name", self.agents[other].name())?;
                    let joined = member["alive"] == true && member["channels"][0].is_object();
                    ensure!(joined, "node-{agent}: {member}");
                }
            }
            Ok(())
        })
        .await
        .context("membership did not converge")
    }

    /// The numbers of the running agents.
    pub fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.agents.len()).filter(|&agent| self.agents[agent].process().is_some())
    }
}
