//! One running node.
//!
//! [`start`] opens the state directory, serves what was live last, and runs one loop over one
//! closed `enum Event`. The loop owns `cairn_core::Agent` and does what it says; nothing else
//! decides anything. Callers hold an [`AgentHandle`].
//!
//! | file | noun |
//! |---|---|
//! | `event_loop` | the loop |
//! | `effects` | doing what the core says |
//! | `advertised` | what peers are told to dial |
//! | `recovery` | the state directory at a start |
//! | `dispatch` | requests of handles |
//! | `publish` | checks, signatures and the coordinator, before the loop is asked |
//! | `key_rotation` | a new key list while the agent runs |
//! | `activation` | from staged to live |
//! | `prestaging` | versions that are staged before a directive asks for them |
//! | `retry` | what this machine failed at, until it works |
//! | `disk_space` | a full disk |
//! | `retention` | how much of the event log is kept, and what was put aside |
//! | `coordination` | the coordinator as this node sees it |
//! | `versions` | what version numbers stand for, told again to a coordinator that forgot |
//! | `watchers` | which members watch it (pure) |
//! | `election` | standing for controller |
//! | `clock_skew` | how peers' clocks differ |
//! | `epochs` | what the leader signs once a day |
//! | `kills` | what is switched off, and since when (pure) |
//! | `kill_switch` | from there to whoever evaluates here |
//! | `files` | keys and certificates, read again |
//! | `games` | what games on this machine are told |
//! | `members` | the other nodes as this one sees them, and what is wrong |
//! | `status` | status, readiness, and what peers are told |
//! | `timer_channels` | what whoever leads needs to fire timers, and what it says of them |
//! | `rollout_status` | how nodes do in releases in steps |

mod activation;
mod advertised;
mod cache;
mod clock_skew;
mod config;
mod coordination;
mod deadlines;
mod disk_space;
mod dispatch;
mod drain;
mod effects;
mod election;
mod epochs;
mod error;
mod event;
mod event_loop;
mod files;
mod games;
mod handle;
mod key_rotation;
mod kill_switch;
mod kills;
mod members;
mod peers;
mod prestaging;
mod publish;
mod recovery;
mod request;
mod retention;
mod retry;
mod rollout_status;
mod status;
#[cfg(test)]
mod tests;
mod timer_channels;
mod versions;
mod watchers;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use cairn_coordinator::NodeRecord;
use cairn_gossip::frame::{PROTOCOL_MAX, PROTOCOL_MIN};
use cairn_gossip::{Address, Notice, Sign as _, Signature};
use cairn_runtime::live::LiveTable;
use cairn_runtime::stage::{Stager, Staging};
use cairn_store::StateDir;
use cairn_trust::identity::Verifier;
use cairn_trust::tls::{CredentialFiles, Credentials};
use cairn_types::keys::Renewed;
use cairn_types::text::with_sources;
#[doc(hidden)]
pub use config::Defects;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::link::{LinkLimits, Links};
use advertised::advertised;
use coordination::Coordination;
use event_loop::Running;
use handle::Shared;
use recovery::Opened;

pub use config::{AgentConfig, Limits};
pub use error::{
    AddBundleError, ConsumeError, KillError, ProposeError, PublishError, RenewKeysError,
    StartError, Stopped,
};
pub use handle::{AgentHandle, Ended};
pub use publish::IDEMPOTENCY_BYTES_MAX;
pub use request::{ConsumeRequest, Consumer, Delivery, PublishEvent, Published};
pub use retention::AsideError;
pub use rollout_status::{Overlooked, Release, Releases, Stage, Tried};
pub(crate) use timer_channels::{Timed, TimedChannels};
pub use watchers::WATCHERS;

/// Channels that one agent may serve.
const CHANNELS_MAX: usize = 64;
/// Link events between the connections and the loop: at most 64 KiB each.
const LINK_EVENTS_MAX: usize = 256;

/// Start an agent. When it returns, the agent listens and answers reads with what was live last,
/// whether or not anybody else can be reached.
///
/// # Errors
/// A [`StartError`]; nothing runs and nothing stays bound then.
pub async fn start(config: AgentConfig) -> Result<AgentHandle, StartError> {
    check(&config)?;
    let credentials = Credentials::open(config.credentials.clone())?;
    let (listener, gossip) =
        listen(config.gossip_listen, &config.credentials, &credentials).await?;
    let routes = config.seeds.iter().chain(&config.routes);
    let advertised = advertised(config.gossip_advertise.as_ref(), gossip, routes).await?;

    // Everything in here is bounded work on the local disk, before anything is served.
    let dir = Arc::new(StateDir::open(&config.state_dir)?);
    config.games.as_deref().map(games::prepare).transpose()?;
    let verifier = Arc::new(Verifier::new(config.trust.clone()));
    let Opened { identity, store, recovered } = recovery::open(&dir, &verifier, &config.channels)?;
    let node = identity.node();
    // A list that was taken may not have reached its file before the agent ended.
    let mut lists = recovered.replica.notices.iter().filter(|notice| notice.kind == Notice::KEYS);
    let keys_unkept = lists.any(|list| matches!(verifier.renew(&list.body), Ok(Renewed::Taken)));
    let kills = kills::Kills::recovered(&recovered.replica.notices, &verifier);
    let boot = recovered.replica.boot;
    let starts = cairn_gossip::id::starts(boot);

    let metrics = config.metrics.clone().unwrap_or_default();
    let live = Arc::new(LiveTable::new(&config.channels, metrics.evaluation()));
    let staging = Staging {
        code_cache: config.code_cache.clone(),
        compile: config.compile.clone(),
        compile_timeout: config.limits.compile_timeout,
        scope: config.scope.clone(),
    };
    let stager = Stager::new(store.clone(), (*verifier).clone(), staging)
        .map_err(|error| StartError::Engine { reason: with_sources(&error) })?;

    let (events, events_rx) = mpsc::channel(config.limits.requests_count_max);
    let (internal, internal_rx) = mpsc::unbounded_channel();
    let (link_events, links_rx) = mpsc::channel(LINK_EVENTS_MAX);
    let disk = internal.clone();
    let writer = store.writer(move |done| {
        // The loop is gone only when it stopped, and then it waits for the writer to end.
        let _ = disk.send(event::Event::Disk(done));
    })?;
    let hello = cairn_gossip::Hello {
        cluster: config.trust.cluster(),
        protocol_min: PROTOCOL_MIN,
        protocol_max: PROTOCOL_MAX,
        key: identity.key(),
        proof: Signature::default(),
        boot,
        addr: advertised.clone(),
        name: config.name.chars().take(64).collect(),
    };
    let limits = link_limits(&config.limits);
    let retaining = retention::Retaining::recovered(&store)?;
    let (own, figures) = (identity.clone(), metrics.clone());
    let links =
        Links::start(listener, hello, own, credentials.clone(), limits, link_events, figures);

    let core = cairn_core::Agent::new(
        core_config(&config, advertised.clone()),
        Box::new((*verifier).clone()),
        Box::new(identity),
        recovered,
        rand::random(),
    );
    let (stopped_tx, stopped) = watch::channel(None);
    let registered =
        NodeRecord { id: node, name: config.name.clone(), addr: advertised.to_string() };
    let (standing_tx, standing) = watch::channel(election::Standing::Follower(None));
    let coordination = Coordination::new(
        config.coordinator.clone(),
        registered,
        events.downgrade(),
        standing_tx,
        config.controller.is_none(),
    );
    let shared = Shared {
        node,
        name: config.name.clone(),
        gossip,
        channels: config.channels.clone(),
        events,
        internal: internal.clone(),
        live: live.clone(),
        metrics: metrics.clone(),
        coordinator: config.coordinator.clone(),
        standing,
        stopped,
        verifier: verifier.clone(),
        store: store.clone(),
        controller: config.controller.clone(),
    };
    let mut running = Running {
        core,
        clock: deadlines::Clock::start(),
        timers: deadlines::Timers::default(),
        node,
        starts,
        name: config.name.clone(),
        zone: config.scope.zone.clone(),
        gossip,
        channels: config.channels.clone(),
        limits: config.limits.clone(),
        store,
        writer,
        writes: Vec::new(),
        links,
        credentials,
        looked_at_files: cairn_gossip::Time::ZERO,
        looked_at_trials: cairn_gossip::Time::ZERO,
        trials: Vec::new(),
        newest: members::Newest::default(),
        live,
        stager,
        verifier,
        keys_unkept,
        metrics,
        coordination,
        clocks: clock_skew::Clocks::default(),
        internal,
        tasks: JoinSet::new(),
        batches: cache::Batches::default(),
        sessions: BTreeMap::new(),
        publishes: BTreeMap::new(),
        acks: BTreeMap::new(),
        adding: BTreeMap::new(),
        adding_tickets: BTreeMap::new(),
        proposing: BTreeMap::new(),
        traces: BTreeMap::new(),
        staging_since: BTreeMap::new(),
        staged: BTreeMap::new(),
        preparing: prestaging::Preparing::default(),
        retries: retry::Retries::default(),
        next_request: 0,
        persists_count: 0,
        full: None,
        refuses: false,
        told_again: Vec::new(),
        retaining,
        inputs: VecDeque::new(),
        telling: false,
        outputs: Vec::new(),
        told: Vec::new(),
        delivered_count: 0,
        stopping: None,
        leaving: None,
        leaves: false,
        switching: kill_switch::Switching::new(kills),
        controller: config.controller.clone(),
    };
    // Last-known-good is live when this returns; nothing was asked of anybody yet.
    running.tell(cairn_gossip::Input::Start.into());
    running.tell_keys();
    running.report_status();
    let asked = coordination::ask_registry(config.coordinator, running.internal.clone());
    running.tasks.spawn(asked);
    let games = games::Games {
        state: dir.root().to_owned(),
        open: config.games,
        channels: config.channels,
        run: boot,
    };
    running.tasks.spawn(games.tell(running.live.clone()));
    tracing::info!(%node, name = config.name, %gossip, starts, "agent started");
    tokio::spawn(async move {
        let ended = running.run(events_rx, links_rx, internal_rx).await;
        tracing::info!(%node, reason = ended.reason, "agent stopped");
        drop(dir);
        // After everything is released: whoever waits may open the directory again.
        let _ = stopped_tx.send(Some(ended));
    });
    Ok(AgentHandle { shared: Arc::new(shared) })
}

fn check(config: &AgentConfig) -> Result<(), StartError> {
    check_channels(&config.channels)?;
    if config.limits.deliveries_count_max == 0 || config.limits.requests_count_max == 0 {
        return refuse("limits", "0", "a queue holds at least one");
    }
    Ok(())
}

/// Whether an agent can serve these channels.
pub fn check_channels(channels: &[String]) -> Result<(), StartError> {
    if channels.is_empty() || channels.len() > CHANNELS_MAX {
        let count = channels.len().to_string();
        return refuse("channels", &count, "an agent serves 1 to 64 channels");
    }
    for channel in channels {
        if cairn_coordinator::codec::check_channel(channel).is_err() {
            return refuse("channel", channel, "expected <ruleset>/<name>");
        }
    }
    Ok(())
}

fn refuse(setting: &'static str, value: &str, reason: &str) -> Result<(), StartError> {
    Err(StartError::Setting { setting, value: value.to_owned(), reason: reason.to_owned() })
}

/// Bind the gossip port. Without a secret of the cluster only this machine may hear it.
async fn listen(
    addr: SocketAddr,
    files: &CredentialFiles,
    credentials: &Credentials,
) -> Result<(TcpListener, SocketAddr), StartError> {
    if credentials.is_loopback_only() && !addr.ip().to_canonical().is_loopback() {
        return Err(StartError::NoSecret { addr, secret: files.secret.clone() });
    }
    let bind = |source| StartError::Bind { addr, source };
    let listener = TcpListener::bind(addr).await.map_err(bind)?;
    let bound = listener.local_addr().map_err(bind)?;
    Ok((listener, bound))
}

fn core_config(config: &AgentConfig, advertised: Address) -> cairn_core::Config {
    let seeds = config.seeds.iter().filter(|seed| **seed != advertised).cloned().collect();
    let mut gossip = cairn_gossip::Config::new(advertised);
    gossip.seeds = seeds;
    // The registry of the coordinator tells them.
    gossip.seeds_follow = !config.routes.is_empty();
    gossip.log_bytes_max = config.limits.log_bytes_max;
    gossip.log_age_max = config.limits.log_age_max;
    gossip.defects = config.defects.gossip;
    let mut core = cairn_core::Config::new(gossip);
    core.channels = config.channels.clone();
    core.zone = config.scope.zone.clone();
    core.labels = config.labels.clone();
    core.unacked_max = config.limits.deliveries_count_max;
    core.defects = config.defects.core;
    core
}

fn link_limits(limits: &Limits) -> LinkLimits {
    LinkLimits {
        peer_queue_bytes_max: limits.peer_queue_bytes_max,
        queue_bytes_max: limits.queue_bytes_max,
        links_count_max: crate::descriptors::share(limits.links_count_max),
        idle_timeout: limits.idle_timeout,
        connect_timeout: limits.connect_timeout,
    }
}
