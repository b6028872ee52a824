//! Losing, copying and inspecting state directories.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use cairn_harness::Cli;
use futures::future::try_join_all;

use super::Fleet;
use crate::agent::Agent;

impl Fleet {
    /// Kills every running agent and deletes every state directory.
    pub async fn destroy_all(&mut self) -> Result<()> {
        let running = self.agents.iter_mut().filter(|agent| agent.process().is_some());
        try_join_all(running.map(Agent::kill)).await?;
        for agent in &self.agents {
            std::fs::remove_dir_all(agent.state())?;
        }
        Ok(())
    }

    /// Replaces every host with a new one that has an empty state directory.
    pub async fn lose_all_disks(&mut self) -> Result<()> {
        self.destroy_all().await?;
        self.start_together().await
    }

    /// Clears a stopped controller's saved membership, so that it does not wait for offline members.
    pub fn clear_members(&self, agent: usize) -> Result<()> {
        Ok(std::fs::write(self.state(agent).join("census"), "")?)
    }

    pub fn state(&self, agent: usize) -> &Path {
        self.agents[agent].state()
    }

    /// Replaces the directory `to` of this fleet with a copy of `from`.
    pub async fn copy(&self, from: &Path, to: &str) -> Result<()> {
        let to = self.path(to);
        if to.exists() {
            std::fs::remove_dir_all(&to)?;
        }
        Cli::new("cp").arg("-a").ok(&[from, &to]).await.map(drop)
    }

    /// The digests of the versions on an agent's disk.
    pub fn bundles(&self, agent: usize) -> Result<BTreeSet<String>> {
        let files = std::fs::read_dir(self.state(agent).join("bundles"))?;
        files.map(|file| Ok(file?.file_name().to_string_lossy().into_owned())).collect()
    }
}
