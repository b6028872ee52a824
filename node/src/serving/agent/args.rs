//! The settings of `cairn agent`, and their parsers.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use cairn_agent::telemetry::{self, TelemetryError};
use cairn_authoring::scope_args;
use cairn_client::address::{API_PORT, GOSSIP_PORT};
use cairn_control::archive::identity::Pin;
use cairn_gossip::Address;
use cairn_ruleset::scope;
use cairn_servers::Server;
use cairn_trust::tls::{NamePattern, PkiFiles};
use cairn_types::failure::Failure;
use cairn_types::{duration, size};

use crate::serving::coordinator;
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
    pub(in crate::serving) config: Option<PathBuf>,
    /// State directory for this node's identity and data, created with mode 0700 (required)
    #[arg(long, env = "CAIRN_STATE", value_name = "DIR")]
    pub(in crate::serving) state: Option<PathBuf>,
    /// Trust directory that contains root.pub and keys.list (required)
    #[arg(long, env = "CAIRN_TRUST", value_name = "DIR")]
    pub(in crate::serving) trust: Option<PathBuf>,
    /// Channels to serve, as RULESET/NAME (repeatable or comma-separated); a controller needs none
    #[arg(long, env = "CAIRN_CHANNELS", value_name = "CHANNEL", value_delimiter = ',')]
    pub(super) channel: Vec<String>,
    #[command(flatten)]
    pub(in crate::serving) coordinator: coordinator::Args,
    /// Listen address for gossip. A non-loopback address such as 0.0.0.0:7601 requires cluster.key or
    /// --tls-cert; port 0 picks a free port
    #[arg(long, env = "CAIRN_GOSSIP", value_name = "ADDR",
          default_value_t = SocketAddr::from((Ipv4Addr::LOCALHOST, GOSSIP_PORT)))]
    pub(super) gossip: SocketAddr,
    /// Host name or address that peers connect to, if it differs from the listen address
    #[arg(long, env = "CAIRN_ADVERTISE", value_name = "HOST:PORT")]
    pub(super) advertise: Option<Address>,
    /// Seed nodes to join (repeatable or comma-separated)
    #[arg(long, env = "CAIRN_SEEDS", value_name = "HOST:PORT", value_delimiter = ',')]
    pub(in crate::serving) seed: Vec<Address>,
    /// Id of the only fleet that this node may join, as shown by `cairn status`. Given all 32 digits, a
    /// controller also uses it when creating a new fleet
    #[arg(long, env = "CAIRN_FLEET", value_name = "ID")]
    pub(super) fleet: Option<Pin>,
    /// Report no problem while no host has found this controller since it was replaced
    #[arg(long, env = "CAIRN_ALLOW_NO_HOSTS")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    pub(super) allow_no_hosts: bool,
    /// Longest time to delay a stop while no controller runs, so that it is not mistaken for a crash; a second
    /// signal ends the wait
    #[arg(long, env = "CAIRN_AWAIT_CONTROLLER", value_name = "DURATION", value_parser = duration::parse)]
    pub(super) await_controller: Option<Duration>,
    /// File with the cluster secret, which authenticates this node to its peers [default: cluster.key in
    /// --trust]
    #[arg(long, env = "CAIRN_CLUSTER_KEY", value_name = "FILE")]
    pub(super) cluster_key: Option<PathBuf>,
    #[command(flatten)]
    pub(super) pki: Pki,
    /// Listen address for the API; port 0 picks a free port. Remote requests require TLS, and a key or a token
    /// from `cairn token`
    #[arg(long, env = "CAIRN_API", value_name = "ADDR",
          default_value_t = SocketAddr::from((Ipv4Addr::LOCALHOST, API_PORT)))]
    pub(in crate::serving) api: SocketAddr,
    /// TLS certificate chain for the API (PEM), reloaded when it changes [default: derived from cluster.key]
    #[arg(long, env = "CAIRN_API_CERT", value_name = "FILE")]
    pub(super) api_cert: Option<PathBuf>,
    /// Private key for --api-cert (PEM)
    #[arg(long, env = "CAIRN_API_KEY", value_name = "FILE")]
    pub(super) api_key: Option<PathBuf>,
    /// Also serve the API on this Unix socket
    #[arg(long, env = "CAIRN_SOCKET", value_name = "PATH")]
    pub(in crate::serving) socket: Option<PathBuf>,
    /// World-readable directory that the SDK opens like the state directory, for games that run as other
    /// users or in other containers
    #[arg(long, env = "CAIRN_GAMES", value_name = "DIR")]
    pub(super) games: Option<PathBuf>,
    #[command(flatten)]
    servers: cairn_servers::settings::Args,
    /// Declare that no game reads from this agent, which excludes it from canaries; ignored with --files or
    /// --instances
    #[arg(long, env = "CAIRN_NO_GAMES", value_parser = clap::builder::BoolishValueParser::new())]
    pub(super) no_games: bool,
    /// Declare that this agent has no persistent disk, as in a sidecar: it forwards events to a controller
    /// instead of opening an event stream. Not for controllers
    #[arg(long, env = "CAIRN_EPHEMERAL", value_parser = clap::builder::BoolishValueParser::new())]
    pub(super) ephemeral: bool,
    /// Keep no sample of games' inputs, which leaves this node out of `cairn preview`
    #[arg(long, env = "CAIRN_NO_SAMPLING", value_parser = clap::builder::BoolishValueParser::new())]
    pub(super) no_sampling: bool,
    /// Listen address for /metrics, /livez and /readyz only, without TLS or authentication, such as
    /// 0.0.0.0:7602 for a remote Prometheus
    #[arg(long, env = "CAIRN_METRICS", value_name = "ADDR")]
    pub(super) metrics: Option<SocketAddr>,
    /// Metric gates that `cairn rollout --gate` can name, for controllers: `[gates.NAME]` tables in the
    /// configuration file, or the same as JSON
    #[arg(long, env = "CAIRN_GATES", value_name = "TABLES")]
    pub(in crate::serving) gates: Option<String>,
    /// Display name of this node [default: the host name]
    #[arg(long, env = "CAIRN_NAME", value_name = "NAME")]
    pub(super) name: Option<String>,
    /// Zone of this node's games; selects parameter overrides when a request names no zone
    #[arg(long, env = "CAIRN_ZONE", value_name = "NAME", value_parser = scope_args::zone)]
    pub(super) zone: Option<String>,
    /// Shard of this node's games, if they all belong to one
    #[arg(long, env = "CAIRN_SHARD", value_name = "NAME", value_parser = scope_args::shard)]
    pub(super) shard: Option<String>,
    /// Node labels that rollout steps can select (repeatable or comma-separated)
    #[arg(long, env = "CAIRN_LABELS", value_name = "NAME", value_delimiter = ',', value_parser = label)]
    pub(super) label: Vec<String>,
    /// Send this agent's events without a channel to all consumers, not only to those whose channels have the
    /// same name; for a fleet whose channels are regions
    #[arg(long, env = "CAIRN_FLEET_WIDE_EVENTS", value_parser = clap::builder::BoolishValueParser::new())]
    pub(super) fleet_wide_events: bool,
    /// Event retention for offline consumers, from 1m to 4d
    #[arg(long, env = "CAIRN_KEEP_EVENTS", value_name = "DURATION", default_value = "3d",
          value_parser = event_retention)]
    pub(super) keep_events: Duration,
    /// Retention of an unused consumer name and its cursor, at least 1m
    #[arg(long, env = "CAIRN_KEEP_CONSUMERS", value_name = "DURATION", default_value = "7d", value_parser = consumer_retention)]
    pub(super) keep_consumers: Duration,
    /// Maximum size of the event log; the oldest events are deleted first
    #[arg(long, env = "CAIRN_EVENT_LOG", value_name = "SIZE", default_value = "1GiB",
          value_parser = log_size)]
    pub(super) event_log: u64,
    /// Webhooks that a controller notifies of releases, rollbacks, stalls and kills: `[webhooks.NAME]` tables
    /// in the configuration file, or the same as JSON
    #[arg(long, env = "CAIRN_WEBHOOKS", value_name = "TABLES")]
    pub(in crate::serving) webhooks: Option<String>,
    /// Log level: error, warn, info, debug or trace, or MODULE=LEVEL for one module
    #[arg(long, env = "RUST_LOG", value_name = "FILTER", default_value = "info", value_parser = filter)]
    pub(super) log: String,
    /// File to write once the node is listening
    #[arg(long, env = "CAIRN_READY_FILE", value_name = "PATH")]
    pub(in crate::serving) ready_file: Option<PathBuf>,
}

impl Args {
    /// Returns the validated servers of `--files`, `--instances` and the health probe.
    pub(in crate::serving) fn servers(&self, settings: &Settings) -> Result<Vec<Server>, Failure> {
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
pub(super) struct Pki {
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
    pub(super) fn files(self) -> Result<Option<PkiFiles>, Failure> {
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
pub(super) fn all_or_none(settings: &[(&str, bool)]) -> Result<(), Failure> {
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
