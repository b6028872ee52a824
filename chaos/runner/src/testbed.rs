//! The shared configuration of a fleet's hosts, and the `setup` and `join` commands that configure them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Result;
use cairn_harness::Cli;
use tempfile::TempDir;

use crate::deployment::Layout;
use crate::record::Journal;
use crate::unit::Unit;
use cairn_fixtures::fleet::CHANNEL;
use cairn_fixtures::network::Network;

pub(crate) const GOSSIP_PORT: u16 = 7_601;
pub(crate) const KEYS: &str = "keys";
const JOIN_FILE: &str = "cairn.join";
const SEEDS_MAX: u8 = 3;

pub(crate) struct Testbed {
    pub(crate) layout: Layout,
    pub(crate) journal: Journal,
    /// Decides the fates of the games.
    pub(crate) seed: u64,
    /// The `cairn` under test.
    pub(crate) binary: PathBuf,
    /// Empty with an embedded controller.
    pub(crate) etcd_endpoint: String,
    /// The gossip port in the agents' seeds.
    pub(crate) seed_port: Cell<u16>,
    /// The hosts whose agents are being restarted with the address of a controller that has moved.
    pub(crate) rejoining: RefCell<BTreeSet<u8>>,
    pub(crate) has_single_seed: bool,
    pub(crate) network: Network,
    pub(crate) directory: TempDir,
}

impl Testbed {
    pub(crate) fn path(&self, relative: impl AsRef<Path>) -> PathBuf {
        self.directory.path().join(relative)
    }

    pub(crate) fn host_directory(&self, host: u8) -> PathBuf {
        self.path(format!("host-{host}"))
    }

    /// Returns a command prefix that runs a program on a host.
    pub(crate) fn enter(&self, host: u8) -> Cli {
        // `Network` numbers hosts from 1.
        self.network.enter(Some(host + 1)).dir(&self.directory)
    }

    /// Returns a host's seeds, separated by commas.
    pub(crate) fn seeds(&self, host: u8) -> String {
        let count_max =
            if self.has_single_seed && !self.layout.is_controller(host) { 1 } else { SEEDS_MAX };
        let seeds = (0..self.layout.controllers().min(count_max))
            .map(|seed| format!("{}:{}", self.network.address(seed + 1), self.seed_port.get()));
        Vec::from_iter(seeds).join(",")
    }

    /// Writes a host's settings and trust directory with `binary`. The first call creates the keys.
    pub(crate) async fn configure(
        &self,
        host: u8,
        binary: &Path,
        name: &str,
        port: u16,
        game_settings: Vec<String>,
    ) -> Result<()> {
        let (layout, directory) = (self.layout, self.host_directory(host));
        let config = directory.join("cairn.toml");
        // Both commands keep existing settings.
        std::fs::write(&config, "")?;
        let seeds = self.seeds(host);
        let mut settings = game_settings;
        settings.push(format!("name={name}"));
        settings.push(format!("socket={}", directory.join("state.sock").display()));
        let mut command = self.enter(host).arg(binary);
        if layout.is_controller(host) {
            command = command.args(&["setup", "--keys", KEYS, "--join-file", JOIN_FILE]);
            if layout.has_etcd() {
                command = command.args(&["--etcd", &self.etcd_endpoint, "--seed", &seeds]);
            }
        } else {
            command = command.args(&["join", JOIN_FILE, "--no-check", "--seed", &seeds]);
            settings.push(format!("games={}", directory.join("games").display()));
            settings.extend(layout.is_pod(host).then(|| "ephemeral=true".to_owned()));
        }
        if layout.serves_channel(host) {
            command = command.args(&["--channel", CHANNEL]);
        }
        if layout.is_canary(host) {
            command = command.args("--label canary");
        }
        let command = settings.iter().fold(command, |command, one| command.args(&["--set", one]));
        let command = command.args(&format!("--user root --gossip 0.0.0.0:{port}"));
        command.arg("--config").ok(&[config]).await.map(drop)
    }

    /// Installs a host's games, and returns the agent's settings for those without the SDK: `files` in a
    /// pod, and otherwise `instances`.
    pub(crate) fn install(&self, host: u8, units: &[Unit]) -> Result<Vec<String>> {
        let directory = self.host_directory(host);
        let (mut settings, mut instances) = (Vec::new(), String::new());
        for (index, unit) in units.iter().enumerate() {
            let is_pod = self.layout.is_pod(host);
            let own = unit.install(if is_pod { "on_activate" } else { "reload" })?;
            if own.is_empty() {
            } else if is_pod {
                settings.push(format!("files={}", directory.join("files").display()));
                settings.extend(own.iter().map(|(key, value)| match value.as_str() {
                    Some(text) => format!("{key}={text}"),
                    None => format!("{key}={value}"),
                }));
            } else {
                instances += &format!(
                    "[instance.game{index}]\nchannel = \"{CHANNEL}\"\nblock = \"config\"\n\
                     directory = \"game-{index}/server\"\n"
                );
                instances.extend(own.iter().map(|(key, value)| format!("{key} = {value}\n")));
            }
        }
        if !instances.is_empty() {
            let file = directory.join("instances.toml");
            std::fs::write(&file, instances)?;
            settings.push(format!("instances={}", file.display()));
        }
        Ok(settings)
    }
}
