//! The agent's settings for plain files, which a bundle distributes unchanged.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use cairn_agent::agent::FilesConfig;
use cairn_types::duration;
use cairn_types::failure::Failure;

/// Equals the default progress deadline of a rollout step.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

/// The directory for plain files, and the commands that run on them. An empty value is the same as none.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
pub(super) struct Args {
    /// Directory for the plain files of each channel's live version, at DIR/RULESET/CHANNEL/current
    #[arg(long, env = "CAIRN_FILES", value_name = "DIR")]
    files: Option<OsString>,
    /// Shell command that checks new files, in $CAIRN_FOLDER, before they become current; its failure rejects
    /// the version
    #[arg(long, env = "CAIRN_CHECK_FILES", value_name = "COMMAND")]
    check_files: Option<String>,
    /// Shell command that reloads the program after its files have changed; its failure fails a canary, but
    /// reverts nothing
    #[arg(long, env = "CAIRN_ON_ACTIVATE", value_name = "COMMAND")]
    on_activate: Option<String>,
    /// Time after which --check-files or --on-activate is killed and has failed, up to 10m
    #[arg(long, env = "CAIRN_COMMAND_TIMEOUT", value_name = "DURATION", default_value = "20s",
          value_parser = timeout)]
    command_timeout: Duration,
}

impl Args {
    /// The agent's configuration; `None` without a directory.
    ///
    /// # Errors
    /// Exit code 2 for a command without a directory.
    pub(super) fn config(&self) -> Result<Option<FilesConfig>, Failure> {
        let non_empty = |line: &Option<String>| line.clone().filter(|line| !line.trim().is_empty());
        let (check, on_activate) = (non_empty(&self.check_files), non_empty(&self.on_activate));
        match self.files.as_ref().filter(|dir| !dir.is_empty()).map(PathBuf::from) {
            Some(dir) => {
                Ok(Some(FilesConfig { dir, check, on_activate, timeout: self.command_timeout }))
            }
            None if check.is_none() && on_activate.is_none() => Ok(None),
            None => Err(Failure::usage("the setting --files (CAIRN_FILES) is missing")
                .hint("--check-files and --on-activate require it")),
        }
    }
}

fn timeout(text: &str) -> Result<Duration, String> {
    match duration::parse(text)? {
        Duration::ZERO => Err(format!("`{text}` is too short: every command would fail")),
        timeout if timeout > TIMEOUT_MAX => {
            Err(format!("`{text}` is too long: the maximum is 10m"))
        }
        timeout => Ok(timeout),
    }
}
