//! The settings for plain files.

use std::path::PathBuf;
use std::time::Duration;

use crate::agent::error::StartError;
use crate::agent::{command, refuse};

/// The directory for plain files, and the commands that run on them. No bundle can set any of this.
#[derive(Clone, Debug)]
pub struct FilesConfig {
    /// Holds `RULESET/CHANNEL/current` for each channel. It is created if it is missing.
    pub dir: PathBuf,
    /// Runs on files that have never been live here. Its failure rejects the version.
    pub check: Option<String>,
    /// Runs after the files have changed. Its failure is reported, and reverts nothing.
    pub on_activate: Option<String>,
    /// Timeout after which a command is killed and counts as failed.
    pub timeout: Duration,
}

impl FilesConfig {
    /// Validates the settings without writing anything.
    pub fn validate(&self, channels: &[String]) -> Result<(), StartError> {
        let dir = self.dir.display().to_string();
        if self.dir.exists() && !self.dir.is_dir() {
            return refuse("files", &dir, "it is not a directory");
        }
        if self.dir.join("lock").is_file() {
            return refuse("files", &dir, "it is an agent's state directory, which is private");
        }
        let is_path = |channel: &&String| channel.split('/').any(|name| matches!(name, "." | ".."));
        if let Some(channel) = channels.iter().find(is_path) {
            return refuse("channel", channel, "with --files, a name cannot be `.` or `..`");
        }
        for (setting, line) in [("check_files", &self.check), ("on_activate", &self.on_activate)] {
            if let Some(line) = line {
                command::validate(setting, line)?;
            }
        }
        Ok(())
    }
}
