//! `cairn agent`: runs one node.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cairn_agent::agent::{self, AgentConfig, AgentHandle, Defects, Limits};
use cairn_agent::descriptors;
use cairn_agent::telemetry::{self, LogFormat, TelemetryError};
use cairn_api::{ApiConfig, ApiError};
use cairn_authoring::scope_args;
use cairn_cli::output::{self, Format};
use cairn_cli::signal::Stop;
use cairn_client::address::{API_PORT, GOSSIP_PORT};
use cairn_client::keys;
use cairn_control::archive::identity::Pin;
use cairn_gossip::Address;
use cairn_outbound::webhook::Webhook;
use cairn_ruleset::key::SecretKey;
use cairn_ruleset::scope::{self, Scope};
use cairn_ruleset::trust::{Keyring, Role};
use cairn_runtime::stage::Compile;
use cairn_servers::{Layout, Server};
use cairn_store::{KEYS_LIST, StoreError};
use cairn_trust::directory;
use cairn_trust::tls::{
    CertificateFiles, CredentialError, CredentialFiles, Credentials, HttpsServer, NamePattern,
    PkiFiles,
};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::{duration, size};
use tokio::signal::unix::Signal;

use super::ownership::{self, Handover};
use super::{config, coordinator};
use crate::serving::node::{self, Node, NodeError};
use crate::serving::service::Supervisor;
use crate::serving::settings::Settings;

const EXAMPLES: &str = "Examples:
  # run a dedicated controller that uses etcd
  cairn agent --state /var/lib/cairn --trust /etc/cairn/trust \\
              --etcd http://127.0.0.1:2379 --seed 127.0.0.1:7601
  # run a single controller without etcd
  cairn agent --state state/ --trust keys/ --channel treasure_hunt/prod --embedded
  # run an agent that joins through a seed
  cairn agent --state state/ --trust trust/ --channel treasure_hunt/prod --seed controller-1:7601

Every setting also has an environment variable (CAIRN_STATE) and a key in /etc/cairn/cairn.toml
(state). Flags override variables, which override the file; `cairn config` shows the result.
SIGHUP reloads `log`, keys and certificates. All other settings require a restart.";

/// Minimum size of the event log, enough for several maximum-size batches.
const LOG_BYTES_MIN: u64 = 1 << 20;

/// Run a node that receives rule sets and events and serves them to local games
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Configuration file [default: /etc/cairn/cairn.toml, if it exists]
    #[arg(long, env = "CAIRN_CONFIG", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    /// State directory for this node's identity and data, created with mode 0700 (required)
    #[arg(long, env = "CAIRN_STATE", value_name = "DIR")]
    pub(super) state: Option<PathBuf>,
    /// Trust directory that contains root.pub and keys.list (required)
    #[arg(long, env = "CAIRN_TRUST", value_name = "DIR")]
    pub(super) trust: Option<PathBuf>,
    /// Channels to serve, as RULESET/NAME (repeatable or comma-separated); a controller needs none
    #[arg(long, env = "CAIRN_CHANNELS", value_name = "CHANNEL", value_delimiter = ',')]
    channel: Vec<String>,
    #[command(flatten)]
    pub(super) coordinator: coordinator::Args,
    /// Listen address for gossip. A non-loopback address such as 0.0.0.0:7601 requires cluster.key or
    /// --tls-cert; port 0 picks a free port
    #[arg(long, env = "CAIRN_GOSSIP", value_name = "ADDR",
          default_value_t = SocketAddr::from((Ipv4Addr::LOCALHOST, GOSSIP_PORT)))]
    gossip: SocketAddr,
    /// Host name or address that peers connect to, if it differs from the listen address
    #[arg(long, env = "CAIRN_ADVERTISE", value_name = "HOST:PORT")]
    advertise: Option<Address>,
    /// Seed nodes to join (repeatable or comma-separated)
    #[arg(long, env = "CAIRN_SEEDS", value_name = "HOST:PORT", value_delimiter = ',')]
    pub(super) seed: Vec<Address>,
    /// Id of the only fleet that this node may join, as shown by `cairn status`. Given all 32 digits, a
    /// controller also uses it when creating a new fleet
    #[arg(long, env = "CAIRN_FLEET", value_name = "ID")]
    fleet: Option<Pin>,
    /// Report no problem while no host has found this controller since it was replaced
    #[arg(long, env = "CAIRN_ALLOW_NO_HOSTS")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    allow_no_hosts: bool,
    /// Longest time to delay a stop while no controller runs, so that it is not mistaken for a crash; a second
    /// signal ends the wait
    #[arg(long, env = "CAIRN_AWAIT_CONTROLLER", value_name = "DURATION", value_parser = duration::parse)]
    await_controller: Option<Duration>,
    /// File with the cluster secret, which authenticates this node to its peers [default: cluster.key in
    /// --trust]
    #[arg(long, env = "CAIRN_CLUSTER_KEY", value_name = "FILE")]
    cluster_key: Option<PathBuf>,
    #[command(flatten)]
    pki: Pki,
    /// Listen address for the API; port 0 picks a free port. Remote requests require TLS, and a key or a token
    /// from `cairn token`
    #[arg(long, env = "CAIRN_API", value_name = "ADDR",
          default_value_t = SocketAddr::from((Ipv4Addr::LOCALHOST, API_PORT)))]
    pub(super) api: SocketAddr,
    /// TLS certificate chain for the API (PEM), reloaded when it changes [default: derived from cluster.key]
    #[arg(long, env = "CAIRN_API_CERT", value_name = "FILE")]
    api_cert: Option<PathBuf>,
    /// Private key for --api-cert (PEM)
    #[arg(long, env = "CAIRN_API_KEY", value_name = "FILE")]
    api_key: Option<PathBuf>,
    /// Also serve the API on this Unix socket
    #[arg(long, env = "CAIRN_SOCKET", value_name = "PATH")]
    pub(super) socket: Option<PathBuf>,
    /// World-readable directory that the SDK opens like the state directory, for games that run as other
    /// users or in other containers
    #[arg(long, env = "CAIRN_GAMES", value_name = "DIR")]
    games: Option<PathBuf>,
    #[command(flatten)]
    servers: cairn_servers::settings::Args,
    /// Declare that no game reads from this agent, which excludes it from canaries; ignored with --files or
    /// --instances
    #[arg(long, env = "CAIRN_NO_GAMES", value_parser = clap::builder::BoolishValueParser::new())]
    no_games: bool,
    /// Declare that this agent has no persistent disk, as in a sidecar: it forwards events to a controller
    /// instead of opening an event stream. Not for controllers
    #[arg(long, env = "CAIRN_EPHEMERAL", value_parser = clap::builder::BoolishValueParser::new())]
    ephemeral: bool,
    /// Keep no sample of games' inputs, which leaves this node out of `cairn preview`
    #[arg(long, env = "CAIRN_NO_SAMPLING", value_parser = clap::builder::BoolishValueParser::new())]
    no_sampling: bool,
    /// Listen address for /metrics, /livez and /readyz only, without TLS or authentication, such as
    /// 0.0.0.0:7602 for a remote Prometheus
    #[arg(long, env = "CAIRN_METRICS", value_name = "ADDR")]
    metrics: Option<SocketAddr>,
    /// Metric gates that `cairn rollout --gate` can name, for controllers: `[gates.NAME]` tables in the
    /// configuration file, or the same as JSON
    #[arg(long, env = "CAIRN_GATES", value_name = "TABLES")]
    pub(super) gates: Option<String>,
    /// Display name of this node [default: the host name]
    #[arg(long, env = "CAIRN_NAME", value_name = "NAME")]
    name: Option<String>,
    /// Zone of this node's games; selects parameter overrides when a request names no zone
    #[arg(long, env = "CAIRN_ZONE", value_name = "NAME", value_parser = scope_args::zone)]
    zone: Option<String>,
    /// Shard of this node's games, if they all belong to one
    #[arg(long, env = "CAIRN_SHARD", value_name = "NAME", value_parser = scope_args::shard)]
    shard: Option<String>,
    /// Node labels that rollout steps can select (repeatable or comma-separated)
    #[arg(long, env = "CAIRN_LABELS", value_name = "NAME", value_delimiter = ',', value_parser = label)]
    label: Vec<String>,
    /// Event retention for offline consumers, from 1m to 4d
    #[arg(long, env = "CAIRN_KEEP_EVENTS", value_name = "DURATION", default_value = "3d",
          value_parser = event_retention)]
    keep_events: Duration,
    /// Retention of an unused consumer name and its cursor, at least 1m
    #[arg(long, env = "CAIRN_KEEP_CONSUMERS", value_name = "DURATION", default_value = "7d", value_parser = consumer_retention)]
    keep_consumers: Duration,
    /// Maximum size of the event log; the oldest events are deleted first
    #[arg(long, env = "CAIRN_EVENT_LOG", value_name = "SIZE", default_value = "1GiB",
          value_parser = log_size)]
    event_log: u64,
    /// Webhooks that a controller notifies of releases, rollbacks, stalls and kills: `[webhooks.NAME]` tables
    /// in the configuration file, or the same as JSON
    #[arg(long, env = "CAIRN_WEBHOOKS", value_name = "TABLES")]
    pub(super) webhooks: Option<String>,
    /// Log level: error, warn, info, debug or trace, or MODULE=LEVEL for one module
    #[arg(long, env = "RUST_LOG", value_name = "FILTER", default_value = "info", value_parser = filter)]
    log: String,
    /// File to write once the node is listening
    #[arg(long, env = "CAIRN_READY_FILE", value_name = "PATH")]
    pub(super) ready_file: Option<PathBuf>,
}

impl Args {
    /// Returns the validated servers of `--files`, `--instances` and the health probe.
    pub(super) fn servers(&self, settings: &Settings) -> Result<Vec<Server>, Failure> {
        let reserved = [
            ("--state", self.state.as_deref()),
            ("--trust", self.trust.as_deref()),
            ("--games", self.games.as_deref()),
            ("--config", settings.file.as_deref()),
        ];
        self.servers.servers(&self.channel, &reserved)
    }
}

/// Certificates from your own CA, used instead of the cluster secret or in addition to it.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
struct Pki {
    /// This node's certificate chain for mutual TLS between peers (PEM)
    #[arg(long, env = "CAIRN_TLS_CERT", value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// Private key for --tls-cert (PEM)
    #[arg(long, env = "CAIRN_TLS_KEY", value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// CA certificates that verify peers (PEM)
    #[arg(long, env = "CAIRN_TLS_CA", value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Certificate names to accept as peers, such as *.cairn.game.example (repeatable or comma-separated)
    #[arg(long, env = "CAIRN_TLS_NAMES", value_name = "PATTERN", value_delimiter = ',')]
    tls_names: Vec<NamePattern>,
}

impl Pki {
    fn files(self) -> Result<Option<PkiFiles>, Failure> {
        all_or_none(&[
            ("--tls-cert (CAIRN_TLS_CERT)", self.tls_cert.is_some()),
            ("--tls-key (CAIRN_TLS_KEY)", self.tls_key.is_some()),
            ("--tls-ca (CAIRN_TLS_CA)", self.tls_ca.is_some()),
            ("--tls-names (CAIRN_TLS_NAMES)", !self.tls_names.is_empty()),
        ])?;
        let Pki { tls_cert, tls_key, tls_ca, tls_names: names } = self;
        let files = tls_cert.zip(tls_key).zip(tls_ca);
        Ok(files.map(|((certificate, key), authority)| PkiFiles {
            certificate,
            key,
            authority,
            names,
        }))
    }
}

/// Checks that all or none of `settings` are set. Each entry is a name and whether it is set.
fn all_or_none(settings: &[(&str, bool)]) -> Result<(), Failure> {
    let set = settings.iter().find(|(_, set)| *set);
    let unset = settings.iter().find(|(_, set)| !set);
    match set.zip(unset) {
        Some(((set, _), (unset, _))) => {
            let failure = Failure::usage(format!("the setting {unset} is missing"));
            Err(failure.hint(format!("{set} requires it")))
        }
        None => Ok(()),
    }
}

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
    while process.run(config.clone(), api.clone()).await? {}
    Ok(Exit::Ok)
}

/// Process-wide state that outlives in-process restarts of the agent.
struct Process<'a> {
    settings: &'a Settings,
    /// Defines the command line, which a reload parses again.
    command: fn() -> clap::Command,
    format: Format,
    pub(super) ready_file: Option<PathBuf>,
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

/// Parses a node label, which has the same syntax as a zone name.
fn label(text: &str) -> Result<String, String> {
    let message = |error: cairn_ruleset::scope::ScopeError| error.to_string();
    scope::check_name("label", text).map(|()| text.to_owned()).map_err(message)
}

/// Parses the event retention, which is capped because events always expire with their epoch.
fn event_retention(text: &str) -> Result<Duration, String> {
    let (shortest, longest) = (Duration::from_secs(60), Duration::from_secs(4 * 24 * 3_600));
    match duration::parse(text)? {
        age if age < shortest => Err(format!("`{text}` is too short: the minimum retention is 1m")),
        age if age > longest => Err(format!("`{text}` is too long: the maximum retention is 4d")),
        age => Ok(age),
    }
}

fn consumer_retention(text: &str) -> Result<Duration, String> {
    let age = duration::parse(text)?;
    (age >= Duration::from_secs(60))
        .then_some(age)
        .ok_or_else(|| format!("`{text}` is too short: the minimum is 1m"))
}

fn log_size(text: &str) -> Result<u64, String> {
    let bytes = size::parse(text)?;
    match bytes >= LOG_BYTES_MIN {
        true => Ok(bytes),
        false => Err(format!("`{text}` is too small: the minimum is 1MiB")),
    }
}

fn filter(text: &str) -> Result<String, TelemetryError> {
    telemetry::filter(text).map(|_| text.to_owned())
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

/// Validated settings, with the files they refer to loaded.
pub struct Checked {
    state_dir: PathBuf,
    trust: Keyring,
    pub(super) credentials: CredentialFiles,
    controller: Option<Arc<SecretKey>>,
    controller_file: Option<PathBuf>,
    channels: Vec<String>,
    coordinator: coordinator::Choice,
    servers: Vec<Server>,
    webhooks: Vec<Webhook>,
    gates: cairn_outbound::gate::Gates,
}

/// Validates the settings without writing any file or binding any socket.
///
/// # Errors
/// Exit code 2, naming the invalid setting.
pub fn check(args: &Args, settings: &Settings) -> Result<Checked, Failure> {
    let state_dir =
        required(args.state.clone(), "--state (CAIRN_STATE)", "a directory for this node's data")?;
    let trust_dir = required(
        args.trust.as_ref(),
        "--trust (CAIRN_TRUST)",
        "a directory with root.pub and keys.list, as created by `cairn keys new DIR`",
    )?;
    let mut channels: Vec<String> =
        args.channel.iter().filter(|channel| !channel.is_empty()).cloned().collect();
    let servers = args.servers(settings)?;
    for server in &servers {
        if !channels.contains(&server.channel) {
            channels.push(server.channel.clone());
        }
    }
    if !channels.is_empty() {
        check_channels(&channels)?;
    } else if !args.coordinator.is_controller() {
        return Err(missing_setting(
            "--channel (CAIRN_CHANNELS)",
            "the channels to serve, as RULESET/NAME",
        ));
    }
    let secret = args.cluster_key.clone().unwrap_or_else(|| trust_dir.join("cluster.key"));
    if !args.api.ip().is_loopback() && args.api_cert.is_none() && !secret.exists() {
        return Err(node_failure(&ApiError::NoCertificate { addr: args.api }.into()));
    }
    // A key list received by gossip may be newer than the copy in the trust directory.
    let received = directory::read(&state_dir.join(KEYS_LIST)).ok();
    let trust = directory::open_with(trust_dir, received.as_deref()).map_err(|error| {
        let failure = keys::to_failure(&error);
        Failure { exit: Exit::Usage, ..failure }
    })?;

    let pki = args.pki.clone().files()?;
    if !args.gossip.ip().is_loopback() && pki.is_none() && !secret.exists() {
        let error = agent::StartError::NoSecret { addr: args.gossip, secret };
        return Err(node_failure(&NodeError::Agent(error)));
    }
    all_or_none(&[
        ("--api-cert (CAIRN_API_CERT)", args.api_cert.is_some()),
        ("--api-key (CAIRN_API_KEY)", args.api_key.is_some()),
    ])?;
    let credentials = CredentialFiles { secret, pki, cluster: trust.cluster() };
    let coordinator =
        args.coordinator.choose(settings).map_err(|failure| match args.ephemeral {
            true => {
                failure.hint("an --ephemeral agent needs --seed with the address of a controller")
            }
            false => failure,
        })?;
    let is_controller = !matches!(coordinator, coordinator::Choice::None);
    if args.ephemeral && is_controller {
        return Err(Failure::usage("a controller cannot be --ephemeral (CAIRN_EPHEMERAL)")
            .hint("controllers store the events of ephemeral agents: remove --ephemeral, or use --seed instead of --etcd or --embedded"));
    }
    let webhooks = Webhook::parse_all(args.webhooks.as_deref().unwrap_or_default())?;
    if !is_controller && !webhooks.is_empty() {
        return Err(Failure::usage("only a controller posts to webhooks")
            .hint("move the setting `webhooks` (CAIRN_WEBHOOKS) to the controllers"));
    }
    let controller_file =
        is_controller.then(|| trust_dir.join(directory::key_file(Role::Controller)));
    let controller = controller_file.as_deref().and_then(controller_key);
    Ok(Checked {
        webhooks,
        gates: cairn_outbound::gate::parse(
            args.gates.as_deref().unwrap_or_default(),
            cairn_servers::validate_command,
        )?,
        state_dir,
        trust,
        credentials,
        controller,
        controller_file,
        channels,
        coordinator,
        servers,
    })
}

/// Fails with exit code 2 unless an agent could serve these channels.
pub(super) fn check_channels(channels: &[String]) -> Result<(), Failure> {
    agent::check_channels(channels).map_err(|error| node_failure(&NodeError::Agent(error)))
}

/// Builds a node's configuration, for `cairn agent` and for its dry run. Only `open` may write.
pub(super) fn configure(
    args: Args,
    settings: &Settings,
    defects: Defects,
    open: impl FnOnce(coordinator::Choice, &Path) -> coordinator::Opened,
) -> Result<(AgentConfig, ApiConfig), Failure> {
    let (listen, socket, metrics) = (args.api, args.socket.clone(), args.metrics);
    let files = args.api_cert.clone().zip(args.api_key.clone());
    let config = agent_config(args, settings, defects, open)?;
    let https = https(listen, files, config.credentials.clone())
        .map_err(|error| Failure::usage(error.to_string()).hint(error.hint()))?;
    let api = ApiConfig { listen, https, socket, metrics };
    Ok((config, api))
}

fn agent_config(
    args: Args,
    settings: &Settings,
    defects: Defects,
    open: impl FnOnce(coordinator::Choice, &Path) -> coordinator::Opened,
) -> Result<AgentConfig, Failure> {
    let routes = args.coordinator.routes();
    let Checked {
        webhooks,
        state_dir,
        trust,
        credentials,
        controller,
        controller_file,
        channels,
        coordinator,
        servers,
        gates,
    } = check(&args, settings)?;
    let coordinator = open(coordinator, &state_dir)?;
    let has_files = servers.iter().any(|server| !matches!(server.layout, Layout::None));
    Ok(AgentConfig {
        state_dir,
        name: args.name.unwrap_or_else(host_name),
        scope: Scope { zone: args.zone, shard: args.shard },
        labels: args.label,
        gossip_listen: args.gossip,
        gossip_advertise: args.advertise,
        routes,
        seeds: args.seed,
        fleet: args.fleet.unwrap_or_default(),
        expects_hosts: !args.allow_no_hosts,
        trust,
        credentials,
        controller,
        controller_file,
        api: None,
        coordinator,
        has_games: !channels.is_empty() && (!args.no_games || has_files),
        channels,
        is_sampling: !args.no_sampling,
        is_ephemeral: args.ephemeral,
        games: args.games,
        gates,
        servers,
        webhooks,
        code_cache: None,
        compile: Compile::default(),
        limits: Limits {
            log_age_max: args.keep_events,
            consumer_idle_max: args.keep_consumers,
            log_bytes_max: args.event_log,
            etcd_budget_bytes: args.coordinator.etcd_budget,
            ..Limits::default()
        },
        metrics: None,
        defects,
    })
}

/// Selects the API's certificate: the configured files, or the cluster's on a non-loopback address.
fn https(
    listen: SocketAddr,
    files: Option<(PathBuf, PathBuf)>,
    cluster: CredentialFiles,
) -> Result<Option<HttpsServer>, CredentialError> {
    if let Some((certificate, key)) = files {
        return Ok(Some(HttpsServer::Files(Arc::new(CertificateFiles::open(certificate, key)?))));
    }
    if listen.ip().is_loopback() {
        return Ok(None);
    }
    let credentials = Credentials::open(cluster)?;
    Ok((!credentials.is_loopback_only()).then(|| HttpsServer::Cluster(credentials)))
}

/// Loads the key that signs the leader's decisions. An agent without it can be elected, but signs nothing.
fn controller_key(file: &Path) -> Option<Arc<SecretKey>> {
    if !file.exists() {
        return None;
    }
    // The initial 0.1.0 build never read this file, so an unusable key must not prevent startup.
    let key = directory::read_key(file);
    key.inspect_err(|error| output::note(&format!("this agent cannot sign epochs: {error}")))
        .ok()
        .map(Arc::new)
}

fn required<T>(value: Option<T>, setting: &str, expected: &str) -> Result<T, Failure> {
    value.ok_or_else(|| missing_setting(setting, expected))
}

pub(super) fn missing_setting(setting: &str, expected: &str) -> Failure {
    Failure::usage(format!("the setting {setting} is missing"))
        .hint(format!("set it to {expected}"))
}

fn host_name() -> String {
    // Most shells set this variable without exporting it.
    let exported = std::env::var("HOSTNAME").ok();
    let host = || std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let mut names = exported.into_iter().chain(host()).map(|name| name.trim().to_owned());
    names.find(|name| !name.is_empty()).unwrap_or_else(|| "agent".to_owned())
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
