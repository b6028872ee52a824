//! Turns the agent's settings and its instances file into validated [`Server`]s. Nothing is written.

mod health;
mod instances;
mod overlap;
mod table;
mod values;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cairn_template::Patterns;
use cairn_types::failure::Failure;

use self::values::non_empty;
use crate::config::{Hooks, Layout, Server};
use crate::{command, secrets};

/// The files, commands and probes of servers without an SDK. An empty path or command is the same as none.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
pub struct Args {
    /// TOML file that lists servers which get plain files in their own directories; their channels are served
    /// in addition to --channel
    #[arg(long, env = "CAIRN_INSTANCES", value_name = "FILE")]
    instances: Option<OsString>,
    /// TOML file with this host's secrets for templates; it must not be world-readable
    #[arg(long, env = "CAIRN_SECRETS", value_name = "FILE")]
    secrets: Option<OsString>,
    /// Directory for the plain files of each channel's live version, at DIR/RULESET/CHANNEL/current
    #[arg(long, env = "CAIRN_FILES", value_name = "DIR")]
    files: Option<OsString>,
    /// Files that the program rewrites, such as config/bans.txt; their edits are not drift (repeatable or
    /// comma-separated)
    #[arg(long, env = "CAIRN_REWRITTEN_FILES", value_name = "PATTERN")]
    rewritten_files: Vec<String>,
    /// Shell command that checks new files, in $CAIRN_FOLDER, before they become current; its failure rejects
    /// the version
    #[arg(long, env = "CAIRN_CHECK_FILES", value_name = "COMMAND")]
    check_files: Option<String>,
    /// Shell command that reloads the program after its files have changed; its failure fails a canary and is
    /// retried, but reverts nothing
    #[arg(long, env = "CAIRN_ON_ACTIVATE", value_name = "COMMAND")]
    on_activate: Option<String>,
    /// Exit code, from 1 to 125, with which --on-activate postpones the reload; the node is pending and tries
    /// again
    #[arg(long, env = "CAIRN_BUSY_EXIT_CODE", value_name = "CODE", value_parser = values::exit_code)]
    busy_exit_code: Option<u8>,
    /// Time after which --check-files or --on-activate is killed and has failed, up to 10m
    #[arg(long, env = "CAIRN_COMMAND_TIMEOUT", value_name = "DURATION", default_value = "20s",
          value_parser = values::timeout)]
    command_timeout: Duration,
    #[command(flatten)]
    health: health::Args,
}

impl Args {
    /// Returns one server for each of `channels` if `--files` or a probe is set, followed by the instances.
    /// `reserved` has the agent's own paths, by their flags, which no instance may overlap.
    ///
    /// # Errors
    /// Exit code 2, naming the invalid setting or line.
    pub fn servers(
        &self,
        channels: &[String],
        reserved: &[(&str, Option<&Path>)],
    ) -> Result<Vec<Server>, Failure> {
        let common = self.common_server()?;
        let mut servers = Vec::new();
        let has_files = !matches!(common.layout, Layout::None);
        if has_files || common.probe.is_some() {
            let channels: BTreeSet<_> = channels.iter().filter(|name| !name.is_empty()).collect();
            if channels.is_empty() {
                let hint = "set it to the channels to serve, as RULESET/NAME";
                return Err(missing("--channel (CAIRN_CHANNELS)", hint));
            }
            for channel in channels {
                if has_files && channel.split('/').any(|name| matches!(name, "." | "..")) {
                    let reason = "with --files, a name cannot be `.` or `..`";
                    return Err(invalid("channel", channel, reason));
                }
                servers.push(Server { channel: channel.clone(), ..common.clone() });
            }
        }
        if let Some(file) = path(self.instances.as_ref()) {
            servers.extend(instances::read(&file, &common, &self.health)?);
            overlap::check(&servers, &[reserved, &[("--instances", Some(&*file))]].concat())?;
        }
        secrets::mark_mixed_channels(&mut servers);
        Ok(servers)
    }

    /// Returns the server that the flags describe, without its channel.
    fn common_server(&self) -> Result<Server, Failure> {
        const FILES: &str = "--files (CAIRN_FILES)";
        let hooks = Hooks {
            check: self.check_files.as_deref().and_then(non_empty),
            stop: None,
            reload: self.on_activate.as_deref().and_then(non_empty),
            busy_exit_code: self.busy_exit_code,
            timeout: self.command_timeout,
        };
        let patterns = values::split_patterns(&self.rewritten_files);
        let layout = match path(self.files.as_ref()) {
            Some(root) => {
                values::directory(&root)
                    .map_err(|reason| invalid("files", root.display(), reason))?;
                Layout::Current { root }
            }
            None if hooks.check.is_some() || hooks.reload.is_some() => {
                return Err(missing(FILES, "--check-files and --on-activate require it"));
            }
            None if !patterns.is_empty() => {
                return Err(missing(FILES, "--rewritten-files requires it"));
            }
            None => Layout::None,
        };
        if hooks.busy_exit_code.is_some() && hooks.reload.is_none() {
            let hint = "--busy-exit-code requires it; an instance has its own `busy_exit_code`";
            return Err(missing("--on-activate (CAIRN_ON_ACTIVATE)", hint));
        }
        let probe = self.health.config()?;
        for (setting, line) in [
            ("check_files", &hooks.check),
            ("on_activate", &hooks.reload),
            ("health_command", &self.health.command()),
        ] {
            let line = line.as_deref().unwrap_or_default();
            command::validate(line).map_err(|reason| invalid(setting, line, reason))?;
        }
        let rewritten = Patterns::new(&patterns)
            .map_err(|reason| invalid("rewritten_files", patterns.join(","), &reason))?;
        let secrets = path(self.secrets.as_ref());
        secrets.as_deref().map_or(Ok(()), secrets::validate).map_err(Failure::usage)?;
        Ok(Server { layout, hooks, probe, rewritten, secrets, ..Server::default() })
    }
}

fn path(setting: Option<&OsString>) -> Option<PathBuf> {
    setting.filter(|path| !path.is_empty()).map(PathBuf::from)
}

fn missing(setting: &str, hint: &str) -> Failure {
    Failure::usage(format!("the setting {setting} is missing")).hint(hint)
}

fn invalid(setting: &str, value: impl Display, reason: &str) -> Failure {
    Failure::usage(format!("setting {setting} is {value}: {reason}"))
}

#[cfg(test)]
mod tests;
