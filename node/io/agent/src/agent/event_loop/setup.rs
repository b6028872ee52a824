//! Building and starting the event loop.

use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use crate::agent::control::archive::Archiver;
use crate::agent::state::fleet_file::FleetFile;
use cairn_control::fleet::election::Candidacy;
use cairn_control::records::kill::Barrier;
use cairn_control::startup::recovery::Start;
use cairn_control::{Control, NodeRole, Profile};
use cairn_coordinator::NodeRecord;
use cairn_gossip::Verify as _;
use cairn_gossip::frame::{PROTOCOL_MAX, PROTOCOL_MIN};
use cairn_gossip::{Address, Hello, Input, Sign as _, Signature};
use cairn_runtime::live::LiveTable;
use cairn_runtime::stage::{Stager, StagerConfig};
use cairn_store::{StateDir, Store, StoreError};
use cairn_trust::identity::Verifier;
use cairn_trust::tls::Credentials;
use cairn_types::text::with_sources;
use futures::future::BoxFuture;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};

use super::components::Components;
use super::{EventLoop, Queues};
use crate::agent::config::AgentConfig;
use crate::agent::control::certificates::Certificates;
use crate::agent::control::coordination::Coordination;
use crate::agent::control::keys::Keys;
use crate::agent::control::proposals::Proposals;
use crate::agent::control::surveys::Surveys;
use crate::agent::control::webhooks::Webhooks;
use crate::agent::distribution::peers::Peers;
use crate::agent::distribution::pending_bundles::Uploads;
use crate::agent::events::consumers::Consumers;
use crate::agent::events::early_consumers::EarlyConsumers;
use crate::agent::events::publishers::Publishers;
use crate::agent::events::retention::Retention;
use crate::agent::handle::{AgentHandle, Shared};
use crate::agent::interface::completion::Completion;
use crate::agent::interface::deadlines::{Clock, Timers};
use crate::agent::interface::effects::Effects;
use crate::agent::interface::error::StartError;
use crate::agent::read::activation::Activator;
use crate::agent::read::files::Files;
use crate::agent::read::games::{self, Games};
use crate::agent::read::kill_switch::KillSwitches;
use crate::agent::read::probes::Probes;
use crate::agent::read::reports::Socket;
use crate::agent::state::disk::Disk;
use crate::agent::state::kill_history::KillHistory;
use crate::agent::state::recovery::{self, Opened};
use crate::agent::state::schedules::Schedules;
use crate::agent::state::{census_file, floor_file, runs_file};
use crate::link::{LinkLimits, Links};

/// Capacity of the queue from the connections to the loop. Each event is at most 64 KiB.
const LINK_EVENTS_MAX: usize = 256;
/// A log that is read within this time is not worth connecting twice for.
const QUICK_READ: Duration = Duration::from_millis(20);

/// An agent that serves its stored versions and takes its games' reports, but has not read its event log yet.
pub struct Starting {
    handle: AgentHandle,
    /// Spawns the loop, and returns `true`; or replaces a corrupt database.
    rest: BoxFuture<'static, Result<bool, StartError>>,
}

impl Starting {
    /// Reads of the live versions work at once. Requests wait for [`Starting::finish`].
    pub fn handle(&self) -> &AgentHandle {
        &self.handle
    }

    /// Reads the event log, and takes kill switches and rollbacks meanwhile. Then it starts the agent. Returns `None` if its database was corrupt, and has been replaced:
    /// drop every handle, and open the agent again.
    pub async fn finish(self) -> Result<Option<AgentHandle>, StartError> {
        Ok(self.rest.await?.then_some(self.handle))
    }
}

/// Recovers the state, and serves the last live versions. The work is local, and does not grow with the event log.
pub(in crate::agent) fn launch(
    config: AgentConfig,
    credentials: Arc<Credentials>,
    (listener, gossip): (TcpListener, SocketAddr),
    advertised: Address,
) -> Result<Starting, StartError> {
    let dir = Arc::new(StateDir::open(&config.state_dir)?);
    config.games.as_deref().map(games::prepare).transpose()?;
    let verifier = Arc::new(Verifier::new(config.trust.clone()));
    let Opened { identity, store, mut recovered, restored_ms } =
        recovery::open(&dir, &verifier, &config.channels)?;
    let began_held = recovered.lineage.is_held();
    let fleet = FleetFile::open(store.clone());
    config.fleet.check(fleet.id()).map_err(StartError::Fleet)?;
    let (node, boot, notices) =
        (identity.node(), recovered.replica.boot, &recovered.replica.notices);
    let host = Arc::new(cairn_servers::Identity {
        name: config.name.clone(),
        id: node.to_string(),
        zone: config.scope.zone.clone(),
        shard: config.scope.shard.clone(),
        labels: config.labels.clone(),
    });
    let files = Files::open(
        &config.servers,
        &host,
        &dir.path("checks"),
        cairn_store::node_key::created_ms(&dir),
    )
    .map_err(StartError::Files)?;
    let keys = Keys::recover(
        verifier.clone(),
        store.clone(),
        config.controller.clone(),
        config.controller_file.clone(),
        notices,
    );
    let kills = notices.iter().filter_map(|notice| verifier.valid_part(notice));
    let kills: Vec<_> = kills.filter_map(|notice| verifier.kill(&notice).ok()).collect();

    let (limits, metrics) = (&config.limits, config.metrics.clone().unwrap_or_default());
    let live = Arc::new(LiveTable::new(&config.channels, metrics.evaluation(), config.is_sampling));
    metrics.watch_games(&live);
    let stager = Stager::new(store.clone(), (*verifier).clone(), stager_config(&config))
        .map_err(|error| StartError::Engine { reason: with_sources(&error) })?;
    let (events, events_rx) = mpsc::channel(limits.requests_count_max);
    let (completions, completions_rx) = mpsc::unbounded_channel();
    let kill_history = config.coordinator.as_ref().map(|_| KillHistory::start(&store));
    if let Some(history) = &kill_history {
        kills.iter().flat_map(|register| register.records()).for_each(|record| history.add(record));
    }
    let archiver = config.coordinator.as_ref().and_then(|coordinator| {
        Archiver::new(
            coordinator,
            events.downgrade(),
            store.clone(),
            kill_history.clone()?,
            verifier.clone(),
            limits.etcd_budget_bytes,
            config.fleet.clone(),
        )
    });
    let games = Games::open(dir.root(), config.games.clone(), &config.channels, &config.scope);
    let mut activator = Activator::new(
        &config,
        store.clone(),
        stager.clone(),
        live.clone(),
        games.clone(),
        metrics.clone(),
        files,
    );
    activator.serve_stored(&recovered.activations, &recovered.replica.channels, &kills);
    let mut tasks = JoinSet::new();
    for (listener, path, is_shared) in games.listen() {
        tasks.spawn(Socket { listener, path, is_shared }.serve(live.clone()));
    }
    let (stopped_tx, stopped) = watch::channel(None);
    let (candidacy_tx, candidacy) = watch::channel(Candidacy::Follower(None));
    let (started_tx, started) = watch::channel(false);
    let clock = Clock::start();
    let shared = Arc::new(Shared {
        node,
        restored_ms,
        name: config.name.clone(),
        gossip,
        channels: config.channels.clone(),
        completions: completions.clone(),
        live: live.clone(),
        schedules: Arc::new(Schedules::new(store.clone(), verifier.clone())),
        games: games.clone(),
        metrics: metrics.clone(),
        coordinator: config.coordinator.clone(),
        candidacy,
        has_agenda: watch::Sender::new(false),
        started,
        early_consumers: EarlyConsumers::new(clock),
        stopped,
        verifier: verifier.clone(),
        store: store.clone(),
        archiver: archiver.clone(),
        kill_history,
        fleet_pin: config.fleet.clone(),
        gates: config.gates.clone(),
    });
    let handle = AgentHandle { shared: shared.clone(), events: events.clone() };

    let rest = async move {
        let has_channels = !recovered.replica.channels.is_empty();
        // Without a stored version nothing is served early, and so nothing can be outdated.
        let is_serving = recovered.activations.values().any(|records| !records.is_empty());
        let core_config = core_config(&config, advertised.clone());
        let keys_of_core = || (Box::new((*verifier).clone()), Box::new(identity.clone()));
        let records = is_serving.then(|| recovered.clone());
        let mut reading = tokio::task::spawn_blocking({
            let (core_config, store, (verify, sign)) =
                (core_config.clone(), store.clone(), keys_of_core());
            move || {
                store.read_events(&mut recovered)?;
                Ok(cairn_core::Agent::new(core_config, verify, sign, recovered, rand::random()))
            }
        });
        let quick = tokio::time::timeout(QUICK_READ, &mut reading).await;
        let (core, reading) = match (quick, records) {
            (Ok(read), _) => (joined(read), None),
            (Err(_), None) => (joined(reading.await), None),
            (Err(_), Some(records)) => {
                let (verify, sign) = keys_of_core();
                let core = cairn_core::Agent::without_log(
                    core_config,
                    verify,
                    sign,
                    records,
                    rand::random(),
                );
                (Ok(core), Some(reading))
            }
        };
        let core = match core {
            Ok(core) => core,
            Err(error) => {
                tasks.shutdown().await;
                Store::reinitialize(error, &dir, node)?;
                return Ok(false);
            }
        };
        let limits = &config.limits;
        let (link_events, links_rx) = mpsc::channel(LINK_EVENTS_MAX);
        let disk_tx = completions.clone();
        // The loop waits for the writer before it ends, so a failed send loses nothing.
        let writer = store.writer(move |done| drop(disk_tx.send(Completion::Disk(done))))?;
        let retention = Retention::recover(store.clone(), metrics.clone())?;
        let role = match (&config.coordinator, &archiver) {
            (None, _) => NodeRole::Agent,
            (Some(_), None) => NodeRole::Embedded,
            (Some(_), Some(_)) => NodeRole::Controller,
        };
        let start = match floor_file::open(&dir, role, has_channels) {
            Start::Blank if fleet.is_new(&config.fleet) => Start::Blank,
            Start::Blank if role != NodeRole::Agent && config.fleet.is_complete() => Start::Rebuilt,
            start => start,
        };
        // Only a controller with a new disk depends on etcd for the list of hosts.
        let is_local = role == NodeRole::Embedded || fleet.id().is_some();
        let runs = runs_file::read(&store);
        let census = census_file::read(&store).or_else(|| is_local.then(Vec::new));
        let api = config.api.map(|api| api_url(api, &advertised));
        let hello = Hello {
            fleet: fleet.id(),
            game_channels: Some(if config.has_games {
                config.channels.clone()
            } else {
                Vec::new()
            }),
            cluster: config.trust.cluster(),
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            key: identity.key(),
            proof: Signature::default(),
            boot,
            addr: advertised.clone(),
            name: config.name.chars().take(64).collect(),
        };
        let links = Links::new(
            hello,
            identity,
            credentials.clone(),
            link_limits(&config, role),
            link_events,
            metrics.clone(),
        );
        let own_record =
            NodeRecord { id: node, name: config.name.clone(), addr: advertised.to_string() };
        let io = Components {
            clock,
            games_directory: shared.games.shared_path(),
            live: live.clone(),
            disk: Disk::new(store.clone(), writer, metrics.clone(), limits.persists_count_max),
            peers: Peers::new(links, fleet, credentials, store.clone(), limits.reads_count_max),
            consumers: Consumers::new(store.clone(), limits.deliveries_count_max),
            publishers: Publishers::new(config.event_names()),
            retention,
            uploads: Uploads::default(),
            proposals: Proposals::default(),
            certificates: Certificates::read(&config.certificates),
            schedules: shared.schedules.clone(),
            surveys: Surveys::new(live.clone(), stager.clone()),
            activator,
            probes: Probes::new(&config.servers, host),
            kill_switches: KillSwitches::new(
                live.clone(),
                games.clone(),
                store.clone(),
                verifier.clone(),
                metrics.clone(),
            ),
            keys,
            coordination: Coordination::new(
                config.coordinator.clone(),
                archiver.clone(),
                own_record,
                events.downgrade(),
                store.clone(),
                verifier.clone(),
            ),
            webhooks: Webhooks::new(
                &config.webhooks,
                core.replica(),
                verifier.clone(),
                clock.now(),
            ),
            is_leaving: false,
        };

        let mut profile = Profile {
            node,
            name: config.name.clone(),
            channels: config.channels.clone(),
            role,
            api,
            follows_crash: false,
            start,
            expects_hosts: config.expects_hosts,
            metric_gates: config
                .gates
                .iter()
                .map(|(name, gate)| (name.clone(), gate.rule))
                .collect(),
            defects: Default::default(),
        };
        let mut fx = Effects::new(clock, completions);
        *fx.tasks() = tasks;
        let mut event_loop = EventLoop {
            core,
            began_held,
            control: Control::new(profile.clone(), kills, clock.now()),
            io,
            fx,
            shared: shared.clone(),
            candidacy: candidacy_tx,
            timers: Timers::default(),
            barrier: Barrier::default(),
            comparison: Default::default(),
            incidents: Default::default(),
            receipts: Vec::new(),
            activation_waits: Vec::new(),
            drain: None,
            drain_timeout: limits.drain_timeout,
            outputs: Vec::new(),
            link_inputs: Vec::new(),
        };
        let mut queues = Queues {
            events: events_rx,
            links: crate::link::Inbox::new(links_rx),
            completions: completions_rx,
        };
        shared.games.start(boot, &live, &mut event_loop.fx);
        if let Some(reading) = reading {
            match joined(event_loop.run_while_reading(reading, &mut queues).await) {
                Ok(read) => event_loop.core.adopt_log(read),
                Err(error) => {
                    event_loop.stop(false).await;
                    Store::reinitialize(error, &dir, node)?;
                    return Ok(false);
                }
            }
            // Reading a damaged log adds dead letters.
            event_loop.io.retention = Retention::recover(store.clone(), metrics.clone())?;
        }
        // The waits of a start, as for a controller's hosts, begin only now.
        profile.follows_crash = dir.mark_running();
        let mut control = Control::new(profile, [], clock.now());
        std::mem::swap(control.kills_mut(), event_loop.control.kills_mut());
        event_loop.control = control;
        event_loop.io.peers.links().listen(listener);
        if let Some(census) = census.filter(|_| role != NodeRole::Agent) {
            event_loop.control.load_census(&census, false, clock.now());
        }
        if !event_loop.control.load_runs(&runs) {
            tracing::warn!(
                "the state directory's file `runs` is damaged, so the counts of crashed runs start from zero"
            );
        }
        event_loop.start();
        for request in shared.early_consumers.finish() {
            event_loop.input(request);
        }
        let starts = cairn_gossip::id::starts(boot);
        tracing::info!(%node, name = shared.name, %gossip, starts, "agent started");
        tokio::spawn(async move {
            let ended = event_loop.run(queues).await;
            tracing::info!(%node, reason = ended.reason, "agent stopped");
            drop(dir);
            // Sent after everything is released, so that the receiver may open the directory again.
            let _ = stopped_tx.send(Some(ended));
        });
        started_tx.send_replace(true);
        Ok(true)
    };
    Ok(Starting { handle, rest: Box::pin(rest) })
}

impl EventLoop {
    /// Activates the last known good versions, without depending on any other host.
    fn start(&mut self) {
        self.input(Input::Start);
        self.io.keys.gossip(&mut self.fx);
        self.notify();
        self.fx.schedule_report();
        self.drive();
        self.io.coordination.read_registry(&mut self.fx);
    }
}

/// Returns the result of reading the log, or resumes its panic.
fn joined(
    read: Result<Result<cairn_core::Agent, StoreError>, JoinError>,
) -> Result<cairn_core::Agent, StoreError> {
    read.unwrap_or_else(|error| resume_unwind(error.into_panic()))
}

/// Returns the URL at which operators reach an API that listens on `api`. Remote clients must use TLS.
fn api_url(api: SocketAddr, gossip: &Address) -> String {
    let gossip = gossip.to_string();
    match gossip.rsplit_once(':') {
        _ if api.ip().is_loopback() => format!("http://{api}"),
        Some((host, _)) if api.ip().is_unspecified() => format!("https://{host}:{}", api.port()),
        _ => format!("https://{api}"),
    }
}

fn stager_config(config: &AgentConfig) -> StagerConfig {
    StagerConfig {
        code_cache: config.code_cache.clone(),
        compile: config.compile.clone(),
        compile_timeout: config.limits.compile_timeout,
        scope: config.scope.clone(),
    }
}

fn core_config(config: &AgentConfig, advertised: Address) -> cairn_core::Config {
    let seeds = config.seeds.iter().filter(|seed| **seed != advertised).cloned().collect();
    let mut gossip = cairn_gossip::Config::new(advertised);
    gossip.seeds = seeds;
    gossip.started_ms = cairn_types::clock::wall_ms();
    // More seeds will come from the coordinator's registry.
    gossip.expects_seeds = !config.routes.is_empty();
    gossip.content.fetch_only = config.coordinator.is_none().then(|| config.channels.clone());
    gossip.retention.log_bytes_max = config.limits.log_bytes_max;
    gossip.retention.log_age_max = config.limits.log_age_max;
    gossip.defects = config.defects.gossip;
    let mut core =
        cairn_core::Config::new(if config.is_ephemeral { gossip.ephemeral() } else { gossip });
    core.consumer_idle_max = config.limits.consumer_idle_max;
    core.channels = config.channels.clone();
    core.is_serving = !config.channels.is_empty();
    core.zone = config.scope.zone.clone();
    core.labels = config.labels.clone();
    core.has_games = config.has_games;
    core.unacked_max = config.limits.deliveries_count_max;
    core.defects = config.defects.core;
    core
}

fn link_limits(config: &AgentConfig, role: NodeRole) -> LinkLimits {
    let limits = &config.limits;
    LinkLimits {
        fleet_pin: config.fleet.clone(),
        peer_queue_bytes_max: limits.peer_queue_bytes_max,
        queue_bytes_max: limits.queue_bytes_max,
        links_count_max: crate::descriptors::share(limits.links_count_max),
        idle_timeout: limits.idle_timeout,
        connect_timeout: limits.connect_timeout,
        awaits_etcd: role == NodeRole::Controller,
    }
}
