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
use cairn_gossip::Address;
use cairn_runtime::stage::Compile;
use cairn_trust::tls::CredentialFiles;

use super::files::FilesConfig;
use super::probes::ProbeConfig;
use crate::telemetry::Metrics;

/// Everything an agent needs to start; the local API and the command line build on the handle.
///
/// Only plain values: reading flags, environment and files is the caller's task, so that five
/// agents in one process and one agent in a container start through the same door.
#[derive(Clone)]
pub struct AgentConfig {
    /// Where this node keeps its identity, journal, fragments and images. Created with mode 0700.
    pub state_dir: PathBuf,
    /// A name for people. Peers see it in `status`; nothing is decided by it.
    pub name: String,
    /// Where its games run: the zone and shard of evaluations that name none.
    pub scope: Scope,
    /// Names that releases in steps may begin with.
    pub labels: Vec<String>,
    /// Whether games read from it. An agent without games is never a canary.
    pub has_games: bool,
    /// Whether its disk ends with it, so that it forwards its events to a controller. A controller is never ephemeral.
    pub is_ephemeral: bool,
    /// Whether it keeps a sample of its games' inputs for previews.
    pub is_sampling: bool,
    /// Address for gossip; elsewhere than on loopback it takes a secret of the cluster or a
    /// company's certificate. Port 0 asks the OS.
    pub gossip_listen: SocketAddr,
    /// What peers are told to dial, when it differs from the bound address: a name, a proxy, a NAT.
    pub gossip_advertise: Option<Address>,
    /// Others that this host speaks to, such as etcd. With the seeds they tell which address to
    /// advertise when it listens on all.
    pub routes: Vec<Address>,
    /// Ways into the cluster. May name this node itself; that is ignored.
    pub seeds: Vec<Address>,
    /// The fleet that it may join or found.
    pub fleet: Pin,
    /// Whose signatures count. A list that the agent takes while it runs is kept in its state
    /// directory: [`cairn_trust::directory::open_with`] finds the later of the two.
    pub trust: Keyring,
    /// What proves to peers that this node belongs here.
    pub credentials: CredentialFiles,
    /// Signs epochs and the steps of releases while this node leads. Without one on any node nothing
    /// is ever forgotten, and a release stays at its first step.
    pub controller: Option<Arc<SecretKey>>,
    /// The file of that key. It is read again while the agent runs.
    pub controller_file: Option<PathBuf>,
    /// Orders directives and keeps versions create-only. With one this node is a controller; without, it
    /// joins through its seeds and fetches only the versions of its own channels.
    pub coordinator: Option<Arc<dyn Coordinator>>,
    /// Where its API listens. A controller reports it, so that other agents can refer operators to it.
    pub api: Option<SocketAddr>,
    /// Channels to serve, each `<ruleset>/<name>`. At most 64; only a controller may have none.
    pub channels: Vec<String>,
    /// Where games of other users read the rules: a directory that everybody may enter. `None` without any.
    pub games: Option<PathBuf>,
    /// Where the versions' plain files are written. `None` writes none.
    pub files: Option<FilesConfig>,
    /// The health probe of a server without an SDK.
    pub probe: Option<ProbeConfig>,
    /// Machine code shared by agents of one machine. Default: `STATE/code`.
    ///
    /// It must be as private as the state directory: machine code is executed as it is found.
    pub code_cache: Option<PathBuf>,
    /// How fragments become machine code.
    pub compile: Compile,
    /// Bounds of everything that could grow.
    pub limits: Limits,
    /// Bugs that the tests put back. The shipped binary never sets one.
    #[doc(hidden)]
    pub defects: Defects,
    /// Where figures go. `None` makes a registry of its own; agents in one process must not share.
    pub metrics: Option<Arc<Metrics>>,
}

impl AgentConfig {
    /// Defaults: gossip on a loopback port that the OS chooses, no seeds, a child that compiles.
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
            is_sampling: true,
            gossip_listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            gossip_advertise: None,
            routes: Vec::new(),
            seeds: Vec::new(),
            fleet: Pin::default(),
            trust,
            credentials,
            controller: None,
            controller_file: None,
            coordinator: Some(coordinator),
            api: None,
            channels,
            games: None,
            files: None,
            probe: None,
            code_cache: None,
            compile: Compile::default(),
            limits: Limits::default(),
            defects: Defects::default(),
            metrics: None,
        }
    }
}

/// Fixed bugs, put back to prove that the checkers see them. Never set outside tests.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Defects {
    /// Of the replica.
    pub gossip: cairn_gossip::Defects,
    /// Of the agent's core.
    pub core: cairn_core::Defects,
}

/// Bounds of everything in the shell that could grow.
///
/// The cores bound themselves (`cairn_gossip::Config`); these bound queues, sockets and disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Requests from handles waiting for the loop. A full queue makes callers wait.
    pub requests_count_max: usize,
    /// Writes under way. Beyond it the loop takes no input from peers and handles: the disk is
    /// the bottleneck then, and queueing more would only hide it.
    pub persists_count_max: usize,
    /// Disk reads under way for peers. A request beyond it is dropped; the peer asks again.
    pub reads_count_max: usize,
    /// Bytes of the local event log. Beyond it the oldest events go.
    pub log_bytes_max: u64,
    /// Bytes of versions in etcd. Beyond it, versions are stored only on disks.
    pub etcd_budget_bytes: u64,
    /// How old events become there.
    pub log_age_max: Duration,
    /// How long an unused consumer name is kept.
    pub consumer_idle_max: Duration,
    /// Bytes queued for one peer over all classes. A peer beyond it is disconnected and catches
    /// up by anti-entropy.
    pub peer_queue_bytes_max: usize,
    /// Bytes queued for all peers together. Beyond it those that have not read everything are
    /// disconnected and catch up by anti-entropy.
    pub queue_bytes_max: usize,
    /// Links to peers at once. One more is refused. A controller has one for each ephemeral agent that publishes.
    pub links_count_max: usize,
    /// Silence on a link before it is closed. Members probe every second or two,
    /// so this many seconds of silence mean a dead peer or a stranger.
    pub idle_timeout: Duration,
    /// Time to dial a peer and to receive its first frame.
    pub connect_timeout: Duration,
    /// Deliveries that a consumer may have without an ack; it pauses then, and only it.
    pub deliveries_count_max: usize,
    /// Time for one compile child.
    pub compile_timeout: Duration,
    /// Longest wait at a stop for another node to hold this one's events; then the log says how many none has.
    /// Keep it well below the 30 s that systemd and Kubernetes give a stop. `None` where the events end with
    /// the fleet anyway.
    pub hand_over_timeout: Option<Duration>,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            requests_count_max: 1_024,
            persists_count_max: 256,
            reads_count_max: 512,
            log_bytes_max: 1 << 30,
            etcd_budget_bytes: cairn_control::archive::content::BUDGET_BYTES,
            log_age_max: Duration::from_secs(3 * 24 * 3_600),
            consumer_idle_max: Duration::from_secs(7 * 24 * 3_600),
            peer_queue_bytes_max: 8 << 20,
            queue_bytes_max: 128 << 20,
            links_count_max: 16_384,
            idle_timeout: Duration::from_secs(60),
            connect_timeout: Duration::from_secs(3),
            deliveries_count_max: 256,
            compile_timeout: Duration::from_secs(60),
            hand_over_timeout: Some(Duration::from_secs(10)),
        }
    }
}
