//! Health probes of servers without an SDK: `--health-command` and `--health-url`.
//!
//! This module runs them outside the event loop. A [`Probe`] decides what their results mean.

mod settings;
mod url;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use cairn_control::probe::Probe;
use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_runtime::live::LiveTable;
use tokio::task::JoinSet;

pub use self::settings::{ProbeConfig, ProbeTarget};
pub use self::url::ProbeUrl;
use super::command::{self, Environment};
use super::files::{Files, FilesConfig};

/// Short enough that a healthy server never counts as unresponsive, even at the longest probe interval.
const TIMEOUT: Duration = Duration::from_secs(4);

/// The probes of all channels; none unless one is configured.
#[derive(Default)]
pub(super) struct Probes {
    channels: BTreeMap<String, Channel>,
    running: JoinSet<Outcome>,
}

struct Channel {
    config: ProbeConfig,
    /// The link to the channel's current files.
    current: Option<PathBuf>,
    probe: Probe,
    /// `None` while a probe runs.
    due: Option<Time>,
}

pub(super) struct Outcome {
    channel: String,
    version: Digest,
    started: Time,
    result: Result<(), String>,
}

impl Probes {
    pub(super) fn new(
        config: Option<&ProbeConfig>,
        files: Option<&FilesConfig>,
        channels: &[String],
    ) -> Probes {
        let Some(config) = config else { return Probes::default() };
        let may_restart = files.is_some_and(|files| files.on_activate.is_some());
        let channel = |name: &str| Channel {
            config: config.clone(),
            current: files.map(|files| files.dir.join(name).join("current")),
            probe: Probe::new(config.tolerance, may_restart),
            due: Some(Time::ZERO),
        };
        let channels = channels.iter().map(|name| (name.clone(), channel(name))).collect();
        Probes { channels, running: JoinSet::new() }
    }

    pub(super) fn for_channel(&self, channel: &str) -> Option<&Probe> {
        self.channels.get(channel).map(|channel| &channel.probe)
    }

    pub(super) fn next_poll(&self) -> Option<Time> {
        self.channels.values().filter_map(|channel| channel.due).min()
    }

    /// Starts the probes that are due.
    pub(super) fn poll(&mut self, live: &LiveTable, files: &Files, now: Time) {
        for (name, channel) in &mut self.channels {
            if channel.due.take_if(|due| *due <= now).is_none() {
                continue;
            }
            // Until the reload has finished, a probe would test the previous version.
            let reloaded =
                files.reloader(name).map(|files| files.report(0).0.map(|one| one.digest));
            let is_in_effect = |digest| reloaded.is_none_or(|reloaded| reloaded == Some(digest));
            let Some(live) = live.load(name).filter(|live| is_in_effect(live.digest())) else {
                channel.due = Some(now.plus(channel.config.interval));
                continue;
            };
            let (target, current) = (channel.config.target.clone(), channel.current.clone());
            let channel = name.clone();
            self.running.spawn(async move {
                let result = run(&target, current, &channel, live.version()).await;
                Outcome { channel, version: live.digest(), started: now, result }
            });
        }
    }

    /// Waits for a probe to finish. Returns `None` immediately if none is running. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<Outcome> {
        self.running.join_next().await?.ok()
    }

    /// Records an outcome, unless its version was replaced meanwhile, and schedules the next probe.
    pub(super) fn record(&mut self, outcome: Outcome, live: &LiveTable) {
        let Outcome { channel, version, started, result } = outcome;
        let Some(Channel { config, probe, due, .. }) = self.channels.get_mut(&channel) else {
            return;
        };
        *due = Some(started.plus(config.interval));
        if live.load(&channel).is_none_or(|live| live.digest() != version) {
            return;
        }
        let (had_failed, is_ok) = (probe.error().is_some(), result.is_ok());
        tracing::debug!(channel, ?result, "health probe ended");
        probe.record(version, started, result);
        match probe.error() {
            Some(error) if !had_failed => tracing::warn!(channel, error, "the server is unhealthy"),
            None if had_failed && is_ok => tracing::info!(channel, "the server is healthy again"),
            _ => {}
        }
    }

    /// Notifies the probes of a graceful shutdown. Returns whether any probe is configured.
    pub(super) fn stop(&mut self) -> bool {
        self.channels.values_mut().for_each(|channel| channel.probe.stop());
        !self.channels.is_empty()
    }

    /// Kills the commands that are still running.
    pub(super) async fn finish(&mut self) {
        self.running.shutdown().await;
    }
}

async fn run(
    target: &ProbeTarget,
    current: Option<PathBuf>,
    channel: &str,
    version: &str,
) -> Result<(), String> {
    match target {
        ProbeTarget::Url(url) => {
            url.probe(TIMEOUT).await.map_err(|error| format!("--health-url {error}"))
        }
        ProbeTarget::Command(line) => {
            // The link does not exist before a version has files.
            let folder = current.and_then(|current| current.canonicalize().ok());
            let environment = Environment { folder: folder.as_deref(), channel, version };
            let result = command::execute(line, environment, TIMEOUT, |_| {}).await;
            result.map_err(|error| format!("--health-command {error}"))
        }
    }
}
