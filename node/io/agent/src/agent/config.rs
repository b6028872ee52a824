//! The configuration of an agent.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cairn_bundle::key::SecretKey;
use cairn_bundle::scope::Scope;
use cairn_bundle::trust::Keyring;
use cairn_control::archive::identity::Pin;
use cairn_coordinator::Coordinator;
use cairn_gossip::{Address, ChannelNames};
use cairn_runtime::stage::Compile;
use cairn_trust::tls::CredentialFiles;

use crate::telemetry::Metrics;

/// The settings that an agent starts with.
///
/// Plain values only, so that in-process and standalone agents share one entry point.
#[derive(Clone)]
pub struct AgentConfig {
    /// Directory for this node's identity, journal, fragments and images. Created with mode 0700.
    pub state_dir: PathBuf,
    /// Display name, shown to peers in `status`. Informational only.
    pub name: String,
    /// The default zone and shard for evaluations on this host.
    pub scope: Scope,
    /// Labels by which staged rollouts can select this node.
    pub labels: Vec<String>,
    /// Whether games read from this agent. An agent without games is never a canary.
    pub has_games: bool,
    /// Whether the disk is discarded with the agent, which then forwards its events to a controller. A
    /// controller is never ephemeral.
    pub is_ephemeral: bool,
    /// Whether events without a channel reach all consumers, whatever the names of their channels.
    pub has_fleet_wide_events: bool,
    /// Whether to sample the games' inputs for previews.
    pub is_sampling: bool,
    /// Listen address for gossip. A non-loopback address requires a cluster secret or a certificate from an
    /// external CA. With port 0, the OS picks a port.
    pub gossip_listen: SocketAddr,
    /// The address advertised to peers, if it differs from the bound address: a DNS name, a proxy or a NAT.
    pub gossip_advertise: Option<Address>,
    /// Other destinations of this host, such as etcd. With the seeds, they determine the advertised address
    /// of a wildcard listener.
    pub routes: Vec<Address>,
    /// Peers to dial in order to join the cluster. This node's own address is ignored.
    pub seeds: Vec<Address>,
    /// The fleet that this node may join or create.
    pub fleet: Pin,
    /// See [`Profile::expects_hosts`](cairn_control::Profile::expects_hosts).
    pub expects_hosts: bool,
    /// The initial key list. Lists received at run time are saved in the state directory, and
    /// [`cairn_trust::directory::open_with`] selects the newer one.
    pub trust: Keyring,
    /// The TLS credentials that prove cluster membership.
    pub credentials: CredentialFiles,
    /// The configured certificates, whose expiry becomes a finding.
    pub certificates: Vec<cairn_trust::tls::CertificateSet>,
    /// Signs epochs and rollout steps while this node is the leader. If no node has this key, epochs never
    /// expire and staged rollouts stay at their first step.
    pub controller: Option<Arc<SecretKey>>,
    /// The path of the controller key, which is reloaded at run time.
    pub controller_file: Option<PathBuf>,
    /// Orders directives and keeps versions create-only. A node with a coordinator is a controller; any other
    /// joins through its seeds and fetches only the versions of its own channels.
    pub coordinator: Option<Arc<dyn Coordinator>>,
    /// The API's listen address. A controller gossips it, so that other agents can refer operators to it.
    pub api: Option<SocketAddr>,
    /// Channels to serve, each `<ruleset>/<name>`. At most 64; only a controller may have none.
    pub channels: Vec<String>,
    /// A world-readable directory from which games that run as other users read the rules.
    pub games: Option<PathBuf>,
    /// The metric gates that this node measures while it is the leader.
    pub gates: cairn_outbound::gate::Gates,
    /// The local servers without an SDK.
    pub servers: Vec<cairn_servers::Server>,
    /// The receivers of a controller's notifications.
    pub webhooks: Vec<cairn_outbound::webhook::Webhook>,
    /// Machine code shared by agents of one machine. Default: `STATE/code`.
    ///
    /// It must be as private as the state directory, because cached code is executed without verification.
    pub code_cache: Option<PathBuf>,
    pub compile: Compile,
    pub limits: Limits,
    /// Seeded defects for mutation tests. The shipped binary never sets any.
    #[doc(hidden)]
    pub defects: Defects,
    /// The metrics registry; `None` creates one. Agents in one process must not share a registry.
    pub metrics: Option<Arc<Metrics>>,
}

impl AgentConfig {
    /// Returns the defaults: gossip on an ephemeral loopback port, no seeds, out-of-process compilation.
    pub fn new(
        state_dir: PathBuf,
        name: String,
        trust: Keyring,
        coordinator: Arc<dyn Coordinator>,
        channels: Vec<String>,
    ) -> AgentConfig {
        let credentials = CredentialFiles {
            secret: state_dir.join("cluster.key"),
            pki: None,
            cluster: trust.cluster(),
        };
        AgentConfig {
            state_dir,
            name,
            scope: Scope::default(),
            labels: Vec::new(),
            has_games: true,
            is_ephemeral: false,
            has_fleet_wide_events: false,
            is_sampling: true,
            gossip_listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            gossip_advertise: None,
            routes: Vec::new(),
            seeds: Vec::new(),
            fleet: Pin::default(),
            expects_hosts: true,
            trust,
            credentials,
            certificates: Vec::new(),
            controller: None,
            controller_file: None,
            coordinator: Some(coordinator),
            api: None,
            channels,
            games: None,
            gates: Default::default(),
            servers: Vec::new(),
            webhooks: Vec::new(),
            code_cache: None,
            compile: Compile::default(),
            limits: Limits::default(),
            defects: Defects::default(),
            metrics: None,
        }
    }

    /// Returns the recipients of the events that are published here without a channel.
    pub(crate) fn event_names(&self) -> ChannelNames {
        match self.has_fleet_wide_events {
            true => ChannelNames::ALL,
            false => ChannelNames::of(&self.channels),
        }
    }
}

/// Seeded defects, which prove that the invariant checkers detect past bugs. Never set outside tests.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Defects {
    pub gossip: cairn_gossip::Defects,
    pub core: cairn_core::Defects,
}

/// Limits on queues, sockets and disk use. The cores have their own limits (`cairn_gossip::Config`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Capacity of the request queue. Callers wait while it is full.
    pub requests_count_max: usize,
    /// Maximum writes in flight. At the limit, the loop accepts no input from peers and handles: the disk is
    /// the bottleneck, and more queueing would only hide that.
    pub persists_count_max: usize,
    /// Maximum disk reads in flight for peers. Further requests are dropped, and the peer retries.
    pub reads_count_max: usize,
    /// Maximum size of the local event log. Beyond it, the oldest events are evicted.
    pub log_bytes_max: u64,
    /// Maximum total size of versions in etcd. Beyond it, versions are stored only on disks.
    pub etcd_budget_bytes: u64,
    /// Retention period of the event log.
    pub log_age_max: Duration,
    /// Idle time after which a consumer is deleted.
    pub consumer_idle_max: Duration,
    /// Maximum bytes queued for one peer across all traffic classes. A peer over the limit is disconnected
    /// and catches up by anti-entropy.
    pub peer_queue_bytes_max: usize,
    /// Like `peer_queue_bytes_max`, but for all peers together; those with a backlog are disconnected.
    pub queue_bytes_max: usize,
    /// Maximum peer links; more are rejected. A controller has one per publishing ephemeral agent.
    pub links_count_max: usize,
    /// Idle time after which a link is closed. Members probe every second or two, so a link that is idle this
    /// long leads to a dead peer or a non-member.
    pub idle_timeout: Duration,
    /// Timeout for dialing a peer and receiving its first frame.
    pub connect_timeout: Duration,
    /// Maximum unacknowledged deliveries per consumer. At the limit, only that consumer is paused.
    pub deliveries_count_max: usize,
    /// Timeout for one compiler child process.
    pub compile_timeout: Duration,
    /// Maximum wait at shutdown for a peer to replicate this node's events; the number of unreplicated events
    /// is then logged. Keep it well below the 30 s grace period of systemd and Kubernetes. Use `None` if the
    /// whole fleet stops together.
    pub drain_timeout: Option<Duration>,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            requests_count_max: 1_024,
            persists_count_max: 256,
            reads_count_max: 512,
            log_bytes_max: cairn_gossip::LogLimits::DEFAULT.bytes,
            etcd_budget_bytes: cairn_control::archive::content::BUDGET_BYTES,
            log_age_max: cairn_gossip::LogLimits::DEFAULT.age,
            consumer_idle_max: Duration::from_secs(7 * 24 * 3_600),
            peer_queue_bytes_max: 8 << 20,
            queue_bytes_max: 128 << 20,
            links_count_max: 16_384,
            idle_timeout: Duration::from_secs(60),
            connect_timeout: Duration::from_secs(3),
            deliveries_count_max: 256,
            compile_timeout: Duration::from_secs(60),
            drain_timeout: Some(Duration::from_secs(10)),
        }
    }
}
