//! Schedules the health probes of servers without an SDK. A [`Probe`] decides what their results mean.

use std::sync::Arc;
use std::time::Duration;

use cairn_control::probe::Probe;
use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_runtime::live::LiveTable;
use cairn_servers::{Identity, Layout, Server};
use cairn_types::liveness::{self, ServerState};
use cairn_types::status::RELOAD_PENDING_CODE;
use tokio::task::JoinSet;

use super::files::Files;

/// The time that the last probes may add to a graceful stop. The server of a slower one counts as running.
const LAST_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Probes {
    node: Arc<Identity>,
    servers: Vec<Probed>,
    running: JoinSet<Outcome>,
}

struct Probed {
    /// The server's index in the configuration.
    index: usize,
    server: Arc<Server>,
    interval: Duration,
    probe: Probe,
    /// `None` while a probe runs.
    due: Option<Time>,
    /// Whether [`Probes::last_round`] has found the server, healthy or not.
    is_present: bool,
}

impl Probed {
    fn is_busy(&self, files: &Files) -> bool {
        let files = files.reloaders_of(self.index, &self.server.channel);
        files.and_then(|files| files.report(0).1).is_some_and(|one| one.code == RELOAD_PENDING_CODE)
    }
}

pub(crate) struct Outcome {
    /// The position in [`Probes::servers`].
    position: usize,
    /// The channel's version when the probe started, and the one that the server had loaded.
    live: Digest,
    version: Digest,
    started: Time,
    result: Result<(), String>,
}

impl Probes {
    pub(crate) fn new(servers: &[Server], node: Arc<Identity>) -> Probes {
        let probed = servers.iter().enumerate().filter_map(|(index, server)| {
            let config = server.probe.as_ref()?;
            let reloads =
                |one: &Server| one.channel == server.channel && one.hooks.reload.is_some();
            let may_restart = match server.layout {
                Layout::None => servers.iter().any(reloads),
                _ => reloads(server),
            };
            let name = match &server.layout {
                Layout::Instance(instance) => format!("instance {}", instance.name),
                _ => "the server".to_owned(),
            };
            let probe = Probe::new(name, config.tolerance, may_restart);
            let (server, interval) = (Arc::new(server.clone()), config.interval);
            Some(Probed {
                index,
                server,
                interval,
                probe,
                due: Some(Time::ZERO),
                is_present: false,
            })
        });
        Probes { node, servers: probed.collect(), running: JoinSet::new() }
    }

    /// Returns the probed servers of a channel, except the busy ones, which do not run its `live` version.
    pub(crate) fn servers(
        &self,
        channel: &str,
        live: Digest,
        files: &Files,
        now: Time,
    ) -> impl Iterator<Item = liveness::Server> {
        let all = self.servers.iter().filter(move |one| one.server.channel == channel);
        all.filter(|one| !one.is_busy(files)).map(move |one| one.probe.server(live, now))
    }

    /// Returns the error of a busy server's probe. A dead server cannot say that it is empty.
    pub(crate) fn busy_error(&self, channel: &str, files: &Files) -> Option<String> {
        let all = self.servers.iter().filter(|one| one.server.channel == channel);
        all.filter(|one| one.is_busy(files)).find_map(|one| one.probe.error()).map(str::to_owned)
    }

    /// Returns whether a server may run without passing a probe: it has files and no probe, is busy, or hangs.
    pub(crate) fn has_unobserved(&self, channel: &str, files: &Files) -> bool {
        let all = || self.servers.iter().filter(|one| one.server.channel == channel);
        let is_probed = |index| {
            all().any(|one| one.index == index || matches!(one.server.layout, Layout::None))
        };
        all().any(|one| one.is_present || one.is_busy(files) && one.probe.error().is_none())
            || !files.supplied(channel).all(is_probed)
    }

    /// Looks for the servers once more, and returns each one's position and whether it is gone. A machine that shuts
    /// down stops a server and then its agent within one interval.
    pub(crate) fn last_round(
        &self,
        live: &LiveTable,
        files: &Files,
        now: Time,
    ) -> impl Future<Output = Vec<(usize, bool)>> + use<> {
        let probes = self.servers.iter().enumerate().filter_map(|(position, one)| {
            let live = live.load(&one.server.channel).filter(|_| !one.is_busy(files))?;
            let is_starting = one.probe.server(live.digest(), now).state == ServerState::Starting;
            let (server, node) = (one.server.clone(), self.node.clone());
            let version = live.version().to_owned();
            (!is_starting).then_some(async move {
                let is_gone = server.is_gone(&node, &version);
                (position, tokio::time::timeout(LAST_PROBE_TIMEOUT, is_gone).await == Ok(true))
            })
        });
        futures::future::join_all(probes)
    }

    /// Records the result of [`Probes::last_round`].
    pub(crate) fn record_last_round(&mut self, results: Vec<(usize, bool)>) {
        for (position, is_gone) in results {
            let one = &mut self.servers[position];
            one.is_present = !is_gone;
            if is_gone {
                one.probe.stop();
            }
        }
    }

    pub(crate) fn next_poll(&self) -> Option<Time> {
        self.servers.iter().filter_map(|one| one.due).min()
    }

    /// Starts the probes that are due.
    pub(crate) fn poll(&mut self, live: &LiveTable, files: &Files, now: Time) {
        for (position, one) in self.servers.iter_mut().enumerate() {
            if one.due.take_if(|due| *due <= now).is_none() {
                continue;
            }
            let is_busy = one.is_busy(files);
            let files = files.reloaders_of(one.index, &one.server.channel);
            let is_reloading = !is_busy && files.as_ref().is_some_and(|all| all.is_reloading());
            if is_reloading {
                one.probe.pause();
            } else if is_busy {
                one.probe.resume();
            }
            // Until the reload has finished, a probe would test the previous version. A busy server keeps that.
            let reloaded = files.map(|files| files.report(0).0);
            let live = live.load(&one.server.channel).filter(|_| !is_reloading);
            let tested = live.and_then(|live| match reloaded {
                Some(Some(loaded)) if is_busy => {
                    Some((live.digest(), loaded.digest, loaded.version.clone()))
                }
                Some(loaded)
                    if !is_busy && loaded.is_none_or(|one| one.digest != live.digest()) =>
                {
                    None
                }
                _ => Some((live.digest(), live.digest(), live.version().to_owned())),
            });
            let Some((live, version, name)) = tested else {
                one.due = Some(now.plus(one.interval));
                continue;
            };
            let (server, node) = (one.server.clone(), self.node.clone());
            self.running.spawn(async move {
                let result = server.run_probe(&node, &name).await;
                Outcome { position, live, version, started: now, result }
            });
        }
    }

    /// Waits for a probe to finish. Returns `None` immediately if none is running. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<Outcome> {
        self.running.join_next().await?.ok()
    }

    /// Records an outcome, unless its version was replaced meanwhile, and schedules the next probe.
    pub(crate) fn record(&mut self, outcome: Outcome, live: &LiveTable) {
        let Outcome { position, live: was_live, version, started, result } = outcome;
        let Probed { server, interval, probe, due, .. } = &mut self.servers[position];
        let channel = &server.channel;
        *due = Some(started.plus(*interval));
        if live.load(channel).is_none_or(|live| live.digest() != was_live) {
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

    /// Notifies the probes of a graceful shutdown.
    pub(crate) fn stop(&mut self) {
        self.servers.iter_mut().for_each(|one| one.probe.stop());
    }

    /// Kills the commands that are still running.
    pub(crate) async fn finish(&mut self) {
        self.running.shutdown().await;
    }
}
