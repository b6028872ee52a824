//! The host's description of its servers. No version can set any of this.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use cairn_template::{Patterns, Value};

use crate::command::Environment;
use crate::probe::ProbeConfig;

pub(crate) const SECRETS_MARKER: &str = ".cairn/has-secrets";

/// A program that follows a channel without an SDK.
#[derive(Clone, Debug, Default)]
pub struct Server {
    pub channel: String,
    pub layout: Layout,
    pub hooks: Hooks,
    pub probe: Option<ProbeConfig>,
    /// The files that the server rewrites, by their [`Server::target`].
    pub rewritten: Patterns,
    /// The secrets file.
    pub secrets: Option<PathBuf>,
    /// The channels that share the secrets file, if their names differ. A secret then needs `channels`.
    pub mixed_channels: Vec<String>,
    pub variables: BTreeMap<String, Value>,
}

/// The location of a server's files.
#[derive(Clone, Debug, Default)]
pub enum Layout {
    /// The server has only a health probe.
    #[default]
    None,
    /// One folder per set of files, behind the link `ROOT/RULESET/CHANNEL/current`.
    Current { root: PathBuf },
    /// The server's own directory, updated in place.
    Instance(Instance),
}

#[derive(Clone, Debug)]
pub struct Instance {
    /// Unique on the host, and valid as a file name.
    pub name: String,
    /// An absolute path.
    pub directory: PathBuf,
    /// The only `files` block to install, directly into the directory.
    pub block: Option<String>,
    /// The permission bits of installed files. Without it, an adopted file keeps its own.
    pub mode: Option<u32>,
}

#[derive(Clone, Debug, Default)]
pub struct Hooks {
    /// Runs on files that have never been live here. Its failure rejects the version.
    pub check: Option<String>,
    /// Runs before `reload`. Files that the server rewrites as it exits are installed again in between.
    pub stop: Option<String>,
    /// Runs after the files have changed. Its failure is reported and retried, and reverts nothing.
    pub reload: Option<String>,
    /// The exit code with which `stop` or `reload` postpones the reload.
    pub busy_exit_code: Option<u8>,
    /// Timeout after which a hook is killed and counts as failed.
    pub timeout: Duration,
}

/// The node, as templates and hooks see it.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    pub name: String,
    pub id: String,
    pub zone: Option<String>,
    pub shard: Option<String>,
    pub labels: Vec<String>,
}

impl Server {
    pub fn instance(&self) -> Option<&Instance> {
        if let Layout::Instance(instance) = &self.layout { Some(instance) } else { None }
    }

    /// Maps a path in a version to its path in the server's folder; `None` if the file is not installed.
    pub fn target<'a>(&self, path: &'a str) -> Option<&'a str> {
        match self.instance().and_then(|instance| instance.block.as_deref()) {
            Some(block) => path.strip_prefix(block)?.strip_prefix('/'),
            None => Some(path),
        }
    }

    /// Returns the folder of the live files, if it exists.
    pub fn folder(&self) -> Option<PathBuf> {
        let folder = match &self.layout {
            Layout::None => return None,
            Layout::Current { root } => {
                let home = std::path::absolute(root.join(&self.channel)).ok()?;
                home.join(home.join("current").read_link().ok()?)
            }
            Layout::Instance(instance) => instance.directory.clone(),
        };
        folder.is_dir().then_some(folder)
    }

    /// Secrets outlive their setting, in retained renderings and in the server's own files.
    fn has_secrets(&self) -> bool {
        let home = match &self.layout {
            Layout::None => None,
            Layout::Current { root } => Some(root.join(&self.channel)),
            Layout::Instance(instance) => Some(instance.directory.clone()),
        };
        self.secrets.is_some() || home.is_some_and(|home| home.join(SECRETS_MARKER).exists())
    }

    /// Prefixes a message with the instance's name.
    pub(crate) fn label(&self, message: impl std::fmt::Display) -> String {
        let prefix = self.instance().map(|instance| format!("{}: ", instance.name));
        format!("{}{message}", prefix.unwrap_or_default())
    }

    /// Returns the environment that all hooks and probes share.
    pub(crate) fn environment(&self, node: &Identity, version: &str) -> Environment {
        let mut environment = Environment::new(self.has_secrets());
        environment.set("CHANNEL", &self.channel);
        environment.set("VERSION", version);
        environment.set("NODE_NAME", &node.name);
        environment.set("NODE_ID", &node.id);
        environment.set("NODE_ZONE", node.zone.as_deref().unwrap_or_default());
        environment.set("NODE_SHARD", node.shard.as_deref().unwrap_or_default());
        environment.set("NODE_LABELS", node.labels.join(","));
        if let Some(instance) = self.instance() {
            environment.set("INSTANCE", &instance.name);
            environment.set("DIRECTORY", &instance.directory);
        }
        for (name, value) in &self.variables {
            environment.set(&format!("VAR_{name}"), value.to_string());
        }
        environment
    }

    /// Runs the health probe once, if there is one.
    pub async fn run_probe(&self, node: &Identity, version: &str) -> Result<(), String> {
        let Some(probe) = &self.probe else { return Ok(()) };
        let environment = self.environment(node, version).in_folder(self.folder());
        probe.target.run(&environment).await.map_err(|(kind, error)| match self.instance() {
            Some(_) => self.label(format!("health_{kind} {error}")),
            None => format!("--health-{kind} {error}"),
        })
    }

    /// Returns whether the probe's address is closed, or its command fails. The caller limits the time.
    pub async fn is_gone(&self, node: &Identity, version: &str) -> bool {
        let Some(probe) = &self.probe else { return false };
        probe.target.is_gone(&self.environment(node, version).in_folder(self.folder())).await
    }
}
