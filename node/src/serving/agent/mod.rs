//! `cairn agent`: runs one node.

mod args;
mod configuration;

use std::path::PathBuf;
use std::time::Duration;

use cairn_agent::agent::{AgentConfig, AgentHandle, Defects};
use cairn_agent::descriptors;
use cairn_agent::telemetry::{self, LogFormat};
use cairn_api::ApiConfig;
use cairn_cli::output::{self, Format};
use cairn_cli::signal::Stop;
use cairn_store::StoreError;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use tokio::signal::unix::Signal;

pub use self::args::Args;
pub use self::configuration::{Checked, check};
pub(super) use self::configuration::{check_channels, configure, missing_setting};
use super::config;
use super::ownership::{self, Handover};
use crate::serving::node::{self, Node, NodeError};
use crate::serving::service::Supervisor;
use crate::serving::settings::Settings;

/// Runs until SIGINT or SIGTERM.
///
/// # Errors
/// Exit code 2 for an invalid setting, before any socket is bound; 1 if the agent stops unexpectedly.
pub async fn run(
    args: Args,
    settings: &Settings,
    command: fn() -> clap::Command,
    format: Format,
    defects: Defects,
) -> Result<Exit, Failure> {
    descriptors::raise_limit();
    let state = args.state.clone();
    let roots = args.servers(settings).unwrap_or_default().into_iter().filter_map(|server| {
        match server.layout {
            cairn_servers::Layout::Current { root } => Some(root),
            _ => None,
        }
    });
    let written = args.games.clone().into_iter().chain(roots);
    let _handover = state.as_deref().and_then(|state| Handover::of(state, written));
    let served = serve(args, settings, command, format, defects).await;
    served.map_err(|failure| {
        match state
            .filter(|_| failure.message.contains("Permission denied"))
            .map(|state| ownership::check(&state))
        {
            Some(Err(cause)) => Failure { exit: failure.exit, ..cause },
            _ => failure,
        }
    })
}

async fn serve(
    args: Args,
    settings: &Settings,
    command: fn() -> clap::Command,
    format: Format,
    defects: Defects,
) -> Result<Exit, Failure> {
    let (ready_file, log) = (args.ready_file.clone(), args.log.clone());
    let controller_wait = args.await_controller;
    if let Some(path) = &ready_file
        && !args.state.as_deref().is_some_and(cairn_store::is_locked)
    {
        // Remove a stale ready file, if any.
        let _ = std::fs::remove_file(path);
    }
    let (config, api) = configure(args, settings, defects, |coordinator, state_dir| {
        cairn_store::release_reserve(state_dir);
        coordinator.open(state_dir)
    })?;
    let logs = match format {
        Format::Table => LogFormat::Text,
        Format::Json => LogFormat::Json,
    };
    let _guard = telemetry::init(logs, &log).map_err(|error| Failure::usage(error.to_string()))?;
    let mut stop = Stop::install()?;
    let hangup = stop.take_hangup();
    let supervisor = Supervisor::from_env();
    let mut process = Process {
        settings,
        command,
        format,
        ready_file,
        supervisor,
        stop,
        controller_wait,
        hangup,
    };
    while process.run(config.clone(), api.clone()).await? {
        tokio::select! {
            () = node::await_release(&config.state_dir) => {}
            () = process.stop.requested() => break,
        }
    }
    Ok(Exit::Ok)
}

/// Process-wide state that outlives in-process restarts of the agent.
struct Process<'a> {
    settings: &'a Settings,
    /// Defines the command line, which a reload parses again.
    command: fn() -> clap::Command,
    format: Format,
    ready_file: Option<PathBuf>,
    supervisor: Supervisor,
    stop: Stop,
    controller_wait: Option<Duration>,
    hangup: Option<Signal>,
}

impl Process<'_> {
    /// Runs one agent until it stops. Returns `true` if it must be restarted, as after a change of its key.
    async fn run(&mut self, config: AgentConfig, api: ApiConfig) -> Result<bool, Failure> {
        let running = Node::start(config, api).await.map_err(|error| node_failure(&error))?;
        let info = running.info();
        if let Some(path) = &self.ready_file
            && let Err(error) = node::write_ready(path, &info)
        {
            running.stop().await;
            return Err(Failure::internal(format!("cannot write {}: {error}", path.display())));
        }
        match self.format {
            Format::Json => output::log_line(&serde_json::to_string(&info).unwrap_or_default()),
            Format::Table => output::log_line(&format!(
                "ready {} api={} gossip={}",
                info.name, info.api, info.gossip
            )),
        }
        let agent = running.agent().clone();
        self.supervisor.ready(&agent).await;
        let reload = async || reload(&running, self.settings, self.command).await;
        let stopped = tokio::select! {
            () = self.stop.requested() => None,
            ended = agent.wait_stopped() => Some(ended),
            () = print_activations(&agent, self.format) => None,
            () = self.supervisor.keep_alive(&agent) => None,
            () = self.supervisor.reload_on(&mut self.hangup, &agent, reload) => None,
        };
        if stopped.as_ref().is_none_or(|ended| !ended.restart) {
            self.supervisor.stopping().await;
        }
        if let Some(limit) = self.controller_wait.filter(|_| stopped.is_none()) {
            tokio::select! {
                () = running.await_controller(limit) => {}
                () = self.stop.requested() => {}
            }
        }
        running.stop().await;
        match stopped {
            None => Ok(false),
            Some(ended) if ended.restart => Ok(true),
            Some(ended) => Err(Failure::internal(format!("the agent stopped: {}", ended.reason))
                .hint("check its log and restart it; its stored data is intact")),
        }
    }
}

/// Settings that take effect without a restart.
const RELOADABLE: [&str; 1] = ["log"];

/// Reloads the settings on SIGHUP. Invalid settings change nothing.
async fn reload(
    running: &Node,
    started_with: &Settings,
    command: fn() -> clap::Command,
) -> Result<(), Failure> {
    let (args, settings) = config::reload(command)?;
    running.reload(&args.log).await.map_err(|error| node_failure(&error))?;
    for key in settings.changed(started_with) {
        if !RELOADABLE.contains(&key) {
            tracing::warn!("the setting `{key}` takes effect after a restart");
        }
    }
    Ok(())
}

/// Prints one line per activation. Never returns.
async fn print_activations(agent: &AgentHandle, format: Format) {
    let mut changes = agent.live_changes();
    let mut seen = std::collections::BTreeMap::new();
    loop {
        changes.mark_unchanged();
        for channel in agent.channels() {
            let Some(live) = agent.live(channel) else { continue };
            if seen.insert(channel.clone(), live.generation()) == Some(live.generation()) {
                continue;
            }
            match format {
                Format::Json => output::log_line(&format!(
                    r#"{{"activated":"{channel}","generation":{},"version":"{}","digest":"{}"}}"#,
                    live.generation(),
                    live.version(),
                    live.digest()
                )),
                Format::Table => output::log_line(&format!(
                    "activated {channel} generation={} version={} digest={}",
                    live.generation(),
                    live.version(),
                    live.digest()
                )),
            }
        }
        if changes.changed().await.is_err() {
            // The agent has stopped; the caller's `wait_stopped` branch reports it.
            return std::future::pending().await;
        }
    }
}

/// Maps a node's startup or reload error to an exit code and a hint.
pub fn node_failure(error: &NodeError) -> Failure {
    use cairn_agent::agent::StartError;
    let exit = match error {
        NodeError::Api(_)
        | NodeError::Log(_)
        | NodeError::Agent(
            StartError::Setting { .. }
            | StartError::Fleet(_)
            | StartError::NoSecret { .. }
            | StartError::Credentials(_)
            | StartError::Advertise { .. }
            | StartError::Bind { .. },
        ) => Exit::Usage,
        // Another agent holds the state directory.
        NodeError::Agent(StartError::Store(StoreError::Locked { .. })) => Exit::Conflict,
        // `--state` names an unusable directory.
        NodeError::Agent(StartError::Store(
            StoreError::Mode { .. } | StoreError::Format { .. } | StoreError::OtherKey { .. },
        )) => Exit::Usage,
        NodeError::Agent(_) => Exit::Internal,
    };
    let mut failure = Failure::new(exit, error.describe());
    failure.hint = error.hint();
    failure
}
