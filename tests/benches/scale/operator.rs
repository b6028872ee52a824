//! Runs the operator's commands, and checks each success against what every node serves.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, anyhow, ensure};
use cairn_harness::exit;
use cairn_sdk::live::{LiveRecord, record_path};
use cairn_tests::fleet::{CHANNEL, Fleet};
use futures::future::try_join_all;

use crate::meter::TimedOut;

/// The folder of the starter rule set. `cairn init` names the rule set after it.
const RULES: &str = "treasure_hunt";
const LOOT: &str = "loot.rules.hcl";
const WEIGHT: &str = "weight = 80";

pub(crate) struct Operator {
    /// The original text of [`LOOT`].
    loot: String,
    published: usize,
    timeout: Duration,
}

/// Times from the start of a command.
#[derive(Clone, Copy)]
pub(crate) struct Timing {
    pub(crate) exited: Duration,
    pub(crate) live_everywhere: Duration,
}

impl Operator {
    pub(crate) async fn new(fleet: &Fleet, timeout: Duration) -> Result<Operator> {
        fleet.offline_cli().ok(&["init", RULES]).await?;
        let loot = std::fs::read_to_string(fleet.path(RULES).join(LOOT))?;
        ensure!(loot.contains(WEIGHT), "the starter's {LOOT} no longer contains `{WEIGHT}`");
        Ok(Operator { loot, published: 0, timeout })
    }

    /// Publishes a version with a new loot weight, and rolls it out with `flags`.
    pub(crate) async fn release(&mut self, fleet: &Fleet, flags: &str) -> Result<Timing> {
        self.published += 1;
        let loot = self.loot.replace(WEIGHT, &format!("weight = {}", 80 + self.published));
        std::fs::write(fleet.path(RULES).join(LOOT), loot)?;
        let version = format!("1.0.{}", self.published);
        self.run(fleet, &format!("publish {RULES} --version {version}")).await?;
        self.change(fleet, &format!("rollout {version} {flags}"), &version).await
    }

    /// Runs a command that must make `version` live on every running node before it exits.
    pub(crate) async fn change(
        &self,
        fleet: &Fleet,
        command: &str,
        version: &str,
    ) -> Result<Timing> {
        let started = SystemTime::now();
        let output =
            self.run(fleet, &format!("{command} --channel {CHANNEL} --reason bench")).await?;
        let exited = SystemTime::now();
        let last = last_activation(fleet, version, exited).await;
        let last = last.with_context(|| format!("false success of `{command}`:\n{output}"))?;
        let since_start = |time: SystemTime| time.duration_since(started).unwrap_or_default();
        Ok(Timing { exited: since_start(exited), live_everywhere: since_start(last) })
    }

    async fn run(&self, fleet: &Fleet, command: &str) -> Result<String> {
        let command = format!("{command} --timeout {}s", self.timeout.as_secs());
        // `--watch` outlasts `--timeout`. Other commands get the time to report what they waited for.
        let limit = self.timeout + Duration::from_secs(5);
        let output = tokio::time::timeout(limit, fleet.cli(0)?.run(&command)).await;
        let output =
            output.map_err(|_| anyhow!("`{command}` did not exit").context(TimedOut))??;
        if matches!(output.code(), Some(exit::TIMEOUT | exit::UNAVAILABLE)) {
            return Err(anyhow!("`{command}`: {:.600}", output.stderr).context(TimedOut));
        }
        Ok(output.try_exits(exit::OK)?.text())
    }
}

/// Returns the version that an SDK reads on a node, and when the agent wrote it.
pub(crate) fn live_version(fleet: &Fleet, node: usize) -> Result<(String, SystemTime)> {
    let path = record_path(fleet.state(node), CHANNEL);
    let bytes = std::fs::read(&path).with_context(|| format!("node-{node} serves nothing"))?;
    let record = LiveRecord::decode(&bytes).map_err(anyhow::Error::msg)?;
    Ok((record.version, path.metadata()?.modified()?))
}

/// Checks that every running node has served `version` since `deadline` or earlier.
async fn last_activation(fleet: &Fleet, version: &str, deadline: SystemTime) -> Result<SystemTime> {
    let mut last = SystemTime::UNIX_EPOCH;
    for node in fleet.running() {
        let (served, since) = live_version(fleet, node)?;
        ensure!(served == version, "node-{node} serves {served}, not {version}");
        ensure!(since <= deadline, "node-{node} activated {version} after the command exited");
        last = last.max(since);
    }
    try_join_all(fleet.running().map(|node| fleet.assert_serves(node, CHANNEL, version))).await?;
    Ok(last)
}
