//! The commands that operators run during a scenario: releases, staged rollouts and rollbacks.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use cairn_harness::{Cli, exit};
use serde_json::Value;

use super::rollout::{EndState, Rollout};
use super::scenario::StagedOptions;
use crate::fleet::CHANNEL;
use crate::rules::Rules;

/// The version that is live when the load begins.
pub(super) const FIRST_VERSION: &str = "1.0.0";
/// Options of every command that changes the channel.
const CHANGE_OPTIONS: [&str; 6] = ["--channel", CHANNEL, "--reason", "chaos", "--timeout", "2m"];
/// Delay between attempts to reach an agent.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The state of the channel, as the exit codes of the commands so far report it.
#[derive(Debug)]
pub(super) struct ReportedState {
    pub(super) live: String,
    previous: String,
    /// The staged rollouts that ended.
    pub(super) rollouts: Vec<Rollout>,
}

impl Default for ReportedState {
    fn default() -> ReportedState {
        ReportedState {
            live: FIRST_VERSION.to_owned(),
            previous: FIRST_VERSION.to_owned(),
            rollouts: Vec::new(),
        }
    }
}

impl ReportedState {
    /// Publishes `rules` as `version` and rolls it out, at once or in stages.
    pub(super) async fn release(
        &mut self,
        operator: &Cli,
        rules: &Rules,
        version: String,
        staged: Option<StagedOptions>,
    ) -> Result<EndState> {
        let folder = rules.folder().to_str().context("a path")?;
        retry(operator, &["publish", folder, "--version", &version]).await?;
        let state = if let Some(staged) = staged {
            let state = watch(operator, &version, &staged).await?;
            let (version, expected) = (version.clone(), staged.expect);
            self.rollouts.push(Rollout { version, reported: state, expected });
            state
        } else {
            retry(operator, &[&["rollout", &version][..], &CHANGE_OPTIONS].concat()).await?;
            EndState::Completed
        };
        if state == EndState::Completed {
            self.previous = std::mem::replace(&mut self.live, version);
        }
        Ok(state)
    }

    /// Rolls back to the previous version, which is explicit so that a retry does not roll back twice.
    pub(super) async fn roll_back(&mut self, operator: &Cli) -> Result<EndState> {
        std::mem::swap(&mut self.previous, &mut self.live);
        retry(operator, &[&["rollback", "--to", &self.live][..], &CHANGE_OPTIONS].concat()).await?;
        Ok(EndState::Completed)
    }
}

/// Starts a staged rollout and watches it to its end, also across restarts of the operator's agent.
async fn watch(operator: &Cli, version: &str, staged: &StagedOptions) -> Result<EndState> {
    let bake = format!("{}ms", staged.bake.as_millis());
    let max_failing = staged.max_failing.to_string();
    let options = ["--steps", &staged.steps, "--bake", &bake, "--max-failing", &max_failing];
    let start = [&["rollout", version, "--watch"][..], &options, &CHANGE_OPTIONS].concat();
    let mut command = &start[..];
    loop {
        let output = operator.run(command).await?;
        match output.status.code() {
            Some(exit::OK) => return Ok(EndState::Completed),
            Some(exit::ROLLED_BACK) => return Ok(EndState::RolledBack),
            Some(exit::UNAVAILABLE) => {}
            _ => bail!("{output}"),
        }
        // A rollout that has begun is not started again: it may have been rolled back meanwhile.
        let history = retry(operator, &["history", "--channel", CHANNEL, "-o", "json"]).await?;
        let history: Value = serde_json::from_str(&history)?;
        let mut generations = history["generations"].as_array().into_iter().flatten();
        if generations.any(|generation| generation["version"] == version) {
            command = &["rollout", "status", "--watch", "--channel", CHANNEL];
        }
    }
}

/// Runs a command that must succeed, and repeats it while the agent or the coordinator is unavailable.
async fn retry(operator: &Cli, arguments: &[&str]) -> Result<String> {
    loop {
        let output = operator.run(arguments).await?;
        if output.code() != Some(exit::UNAVAILABLE) {
            return Ok(output.try_exits(exit::OK)?.stdout);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
