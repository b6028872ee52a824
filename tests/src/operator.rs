//! The command line, as an operator uses it at one agent.

use std::path::PathBuf;
use std::process::Output;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use crate::http::Endpoint;

/// How a command ends that finds no agent.
pub(crate) const UNREACHABLE: i32 = 6;
/// Between two tries.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// Who has the keys of a fleet.
#[derive(Clone, Debug)]
pub struct Operator {
    /// The program.
    pub binary: PathBuf,
    /// The directory with the keys.
    pub keys: PathBuf,
    /// The agent that is asked.
    pub agent: Endpoint,
}

impl Operator {
    /// Runs a command, whatever it ends with. Dropping the future ends it.
    ///
    /// # Errors
    /// It cannot be started.
    pub async fn try_run(&self, arguments: &[&str]) -> Result<Output> {
        let mut command = Command::new(&self.binary);
        command
            .args(arguments)
            .env("CAIRN_ADDR", self.agent.to_string())
            .env("CAIRN_KEYS", &self.keys)
            .env("CAIRN_ACTOR", "test")
            .kill_on_drop(true);
        command.output().await.with_context(|| format!("run {}", self.binary.display()))
    }

    /// Runs a command that must succeed, again for as long as there is no agent to take it.
    ///
    /// # Errors
    /// What it said.
    pub async fn insist(&self, arguments: &[&str]) -> Result<String> {
        loop {
            let output = self.try_run(arguments).await?;
            if output.status.code() != Some(UNREACHABLE) {
                return succeeded(arguments, &output);
            }
            tokio::time::sleep(ASK_AGAIN).await;
        }
    }

    /// Runs a command that must succeed.
    ///
    /// # Errors
    /// What it said.
    pub async fn run(&self, arguments: &[&str]) -> Result<String> {
        succeeded(arguments, &self.try_run(arguments).await?)
    }
}

fn succeeded(arguments: &[&str], output: &Output) -> Result<String> {
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cairn {}: {said}", arguments.join(" "));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
