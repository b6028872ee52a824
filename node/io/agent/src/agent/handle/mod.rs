//! The handle through which callers use a running agent.

pub(crate) mod dead_letters;
pub(crate) mod propose;
pub(crate) mod publish;
pub(crate) mod published;
pub(crate) mod survey;
mod timeline;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_control::admission::ChannelView;
use cairn_control::fleet::election::Candidacy;
use cairn_control::records::kill::Kill;
use cairn_control::rollout::{Agenda, Evidence, Query, Reading};
use cairn_coordinator::{Coordinator, Leadership};
use cairn_core::Privilege;
use cairn_gossip::channel_names::ALL_CHANNELS;
use cairn_gossip::{ChannelRecord, Cursor, Dot, EventKey, NodeId, Notice};
use cairn_runtime::live::{Live, LiveTable};
use cairn_store::Store;
use cairn_trust::identity::Verifier;
use cairn_types::channels::Progress;
use cairn_types::events::Consumers;
use cairn_types::health::Refusal;
use cairn_types::repair::Repairs;

use cairn_types::keys::KeysResponse;
use cairn_types::kills::KillStatus;
use cairn_types::status::{Readiness, Status};

use futures::stream::BoxStream;
use tokio::net::UnixListener;
use tokio::sync::{mpsc, oneshot, watch};

use super::control::archive::{ArchiveError, Archiver};
use super::control::election;
use super::events::early_consumers::EarlyConsumers;
use super::interface::completion::Completion;
use super::interface::error::{
    ConsumeError, Ended, KillError, NoCoordinator, PublishError, RenewKeysError, Stopped,
};
use super::interface::event::{Event, Request};
use super::read::games::{Games, Listener};

use super::interface::request::{Consumer, PublishEvent, Published};

use super::interface::timer_channels::TimerChannels;
use crate::agent::state::kill_history::KillHistory;
use crate::telemetry::Metrics;

/// Time for the event loop to note the running games, including a last round of health probes.
const PREPARE_STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout for reading history from etcd, after which only the local history is used.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(3);

/// Time that a scrape waits for the event loop, after which it gets the previous values of the gauges.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);

/// Extra wait after a publish times out, for the core's more specific error.
const PUBLISH_GRACE: Duration = Duration::from_secs(1);

/// A running agent. Cheap to clone; the agent stops when [`AgentHandle::shutdown`] is called or
/// the last handle is dropped.
///
/// Reads ([`AgentHandle::live`], [`AgentHandle::metrics`]) bypass the event loop and its queues. Other
/// methods send a request to the loop and await the response.
#[derive(Clone)]
pub struct AgentHandle {
    pub(crate) shared: Arc<Shared>,
    /// The loop stops when the last clone of this is dropped.
    pub(super) events: mpsc::Sender<Event>,
}

/// State shared between the event loop and all handles.
pub(crate) struct Shared {
    pub(crate) node: NodeId,
    /// See [`cairn_timers::Limits::restored_ms`].
    pub(crate) restored_ms: Option<i64>,
    pub(crate) name: String,
    pub(crate) gossip: SocketAddr,
    pub(crate) channels: Vec<String>,

    pub(crate) completions: mpsc::UnboundedSender<Completion>,
    pub(crate) live: Arc<LiveTable>,
    pub(crate) schedules: Arc<super::state::schedules::Schedules>,
    pub(super) games: Arc<Games>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) coordinator: Option<Arc<dyn Coordinator>>,
    pub(crate) archiver: Option<Arc<Archiver>>,
    /// Only controllers have one.
    pub(crate) kill_history: Option<KillHistory>,
    pub(crate) gates: cairn_outbound::gate::Gates,
    pub(crate) fleet_pin: cairn_control::archive::identity::Pin,
    pub(crate) candidacy: watch::Receiver<Candidacy>,
    /// See [`cairn_control::Control::has_agenda`].
    pub(crate) has_agenda: watch::Sender<bool>,
    /// Whether the event loop has begun. The sender is dropped if it never will.
    pub(crate) started: watch::Receiver<bool>,
    pub(crate) early_consumers: EarlyConsumers,
    pub(crate) stopped: watch::Receiver<Option<Ended>>,
    pub(crate) verifier: Arc<Verifier>,
    pub(crate) store: Store,
}

impl From<ArchiveError> for NoCoordinator {
    fn from(error: ArchiveError) -> NoCoordinator {
        match error {
            ArchiveError::Foreign(foreign) => NoCoordinator::Foreign(foreign),
            other => NoCoordinator::Unreachable(other.to_string()),
        }
    }
}

impl AgentHandle {
    pub fn node(&self) -> NodeId {
        self.shared.node
    }

    /// Waits until the agent has read its event log.
    pub async fn started(&self) -> Result<(), Stopped> {
        let mut started = self.shared.started.clone();
        started.wait_for(|started| *started).await.map(drop).map_err(|_| self.stopped_error())
    }

    /// Lists the API's listeners for games, in the state and games directories.
    pub fn announce_api(&self, url: &str, socket: Option<&Path>) {
        self.shared.games.announce_api(url, socket);
    }

    /// Returns a listener that is bound again, with `mode`, if `path` is deleted from the games directory.
    pub fn keep_socket(&self, bound: UnixListener, path: &Path, mode: u32) -> Listener {
        self.shared.games.keep_socket(bound, path, mode)
    }

    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Returns the bound gossip address, with the actual port if 0 was configured.
    pub fn gossip_addr(&self) -> SocketAddr {
        self.shared.gossip
    }

    /// Returns the configured channels, in order.
    pub fn channels(&self) -> &[String] {
        &self.shared.channels
    }

    /// Returns whether a coordinator is configured.
    pub fn is_controller(&self) -> bool {
        self.shared.coordinator.is_some()
    }

    /// Returns this node's newest controller key that the key list authorizes.
    pub async fn controller_key(&self) -> Result<Option<Arc<SecretKey>>, Stopped> {
        self.request(|reply| Request::ControllerKey { reply }).await
    }

    /// Returns the coordinator for an operator's request, after checking that it belongs to this fleet and
    /// applying its key list.
    pub async fn coordinator(&self) -> Result<&dyn Coordinator, NoCoordinator> {
        let Some(coordinator) = &self.shared.coordinator else {
            let controllers =
                self.status().await.map(|status| status.controllers()).unwrap_or_default();
            return Err(NoCoordinator::NotController { controllers });
        };
        if let Some(archiver) = &self.shared.archiver {
            archiver.admit_change().await?;
        }
        Ok(&**coordinator)
    }

    /// Completes this node's history of a channel from etcd, if it is a controller. A watcher needs this too: it
    /// reads the history when the channel changes, and another controller may add older generations later.
    pub async fn restore_history(&self, channel: &str) {
        let Some(archiver) = &self.shared.archiver else { return };
        if self.status().await.is_ok_and(|status| status.coordinator.is_usable()) {
            let restored = async {
                archiver.verify_fleet(false).await?;
                archiver.reconcile_history(channel).await?;
                archiver.reconcile_kills().await
            };
            if let Ok(Err(error)) = tokio::time::timeout(HISTORY_TIMEOUT, restored).await {
                tracing::info!(channel, %error, "cannot read the channel history from etcd");
            }
        }
    }

    /// Returns the recorded kills and unkills of all channels, newest first. Only controllers record them.
    pub async fn kill_history(&self) -> Vec<cairn_control::records::kill::Record> {
        let Some(history) = &self.shared.kill_history else { return Vec::new() };
        history.read().await
    }

    /// Updates the gauges, and returns the metrics.
    pub async fn scrape(&self) -> &Metrics {
        let updated = self.request(|reply| Request::UpdateMetrics { reply });
        // An agent that is stalled or stopping must still be observable.
        let _ = tokio::time::timeout(SCRAPE_TIMEOUT, updated).await;
        &self.shared.metrics
    }

    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.shared.metrics
    }

    /// Returns a channel's live version with one lock-free load. `None` before the first activation and for
    /// channels that are not configured.
    pub fn live(&self, channel: &str) -> Option<Arc<Live>> {
        self.shared.live.load(channel)
    }

    pub fn verifier(&self) -> &Verifier {
        &self.shared.verifier
    }

    /// Returns the store, for reading. Envelopes and fragments stay on disk while they are live.
    pub fn store(&self) -> &Store {
        &self.shared.store
    }

    /// Returns a receiver that is notified when the live state of any channel changes, or a version is
    /// rejected. Callers mark it seen, compare `ETag`s, and wait again.
    pub fn live_changes(&self) -> watch::Receiver<u64> {
        self.shared.live.changes()
    }

    /// Publishes an event, and returns once it is durable at the requested level.
    ///
    /// # Errors
    /// After [`PublishError::Timeout`] and [`PublishError::Stopped`] the outcome is unknown: retry
    /// with the same idempotency key. After the others nothing was stored.
    pub async fn publish_event(&self, event: PublishEvent) -> Result<Published, PublishError> {
        let published = self.publish_events(vec![event]).await?.pop();
        published.ok_or_else(|| self.stopped_error().into())
    }

    /// Publishes events in order, with one write. Returns once all are durable.
    ///
    /// # Errors
    /// As [`AgentHandle::publish_event`], for all of them together.
    pub async fn publish_events(
        &self,
        events: Vec<PublishEvent>,
    ) -> Result<Vec<Published>, PublishError> {
        let Some(first) = events.first() else { return Ok(Vec::new()) };
        events.iter().try_for_each(PublishEvent::check)?;
        let space = self.store().check_space(events.iter().map(|event| event.payload.len()).sum());
        space.map_err(|full| PublishError::DiskFull { reason: full.to_string() })?;
        let timeout = first.timeout;
        let span = crate::telemetry::exports_spans()
            .then(|| tracing::info_span!("publish", topic = first.topic));
        let trace = span.as_ref().and_then(crate::telemetry::traceparent);
        let response = self.request(|reply| Request::Publish { events, trace, reply });
        tokio::time::timeout(timeout + PUBLISH_GRACE, response)
            .await
            .map_err(|_| PublishError::Timeout { timeout })??
    }

    /// Returns an event by id, if this node still retains it.
    pub async fn event(&self, dot: Dot) -> Result<Option<cairn_gossip::Event>, Stopped> {
        self.request(|reply| Request::Event { dot, reply }).await
    }

    /// Records the arrival of a consumer's request while the event log is being read. Call it before anything that
    /// waits for the event loop: the arrival counts even if the client gives up, and asks again later.
    pub fn note_consumer(&self, name: &str) {
        self.shared.early_consumers.note(name);
    }

    /// Starts or resumes a named consumer, ending any existing session of that name. A subscription without
    /// channels gets the channels that this agent serves, and one with [`ALL_CHANNELS`] gets all.
    pub async fn consume(
        &self,
        mut request: cairn_core::Subscription,
    ) -> Result<Consumer, ConsumeError> {
        if request.channels.is_empty() {
            request.channels = self.channels().to_vec();
        } else if request.channels.iter().any(|channel| channel == ALL_CHANNELS) {
            request.channels.clear();
        }
        self.request(|reply| Request::Consume { request, reply }).await?
    }

    /// Returns the consumers whose cursors this agent stores, within the scope of `privilege`.
    pub async fn consumers(&self, privilege: Privilege) -> Result<Consumers, Stopped> {
        self.request(|reply| Request::Consumers { privilege, reply }).await
    }

    /// Deletes a consumer and ends its session. Returns once the deletion is fsynced.
    pub async fn delete_consumer(
        &self,
        name: &str,
        privilege: Privilege,
    ) -> Result<(), ConsumeError> {
        let space = self.store().check_record_space();
        space.map_err(|full| ConsumeError::DiskFull { reason: full.to_string() })?;
        self.request(|reply| Request::DeleteConsumer { name: name.to_owned(), privilege, reply })
            .await?
    }

    /// Advances a consumer's stored cursor, and returns once it is fsynced. A cursor never moves backward.
    pub async fn ack(
        &self,
        name: &str,
        cursor: Cursor,
        instance: Option<u64>,
        privilege: Privilege,
    ) -> Result<(), ConsumeError> {
        let space = self.store().check_record_space();
        space.map_err(|full| ConsumeError::DiskFull { reason: full.to_string() })?;
        let name = name.to_owned();
        self.request(|reply| Request::Ack { name, cursor, instance, privilege, reply }).await?
    }

    /// Returns whether a controller would record this node's stop.
    pub async fn is_stop_witnessed(&self) -> Result<bool, Stopped> {
        self.request(|reply| Request::IsStopWitnessed { reply }).await
    }

    /// Returns whether this node fires the timers while no leader is elected.
    pub async fn is_timer_fallback(&self) -> Result<bool, Stopped> {
        self.request(|reply| Request::IsTimerFallback { reply }).await
    }

    /// Returns the state that determines whether clients may scope events to `channel`.
    pub async fn event_channel(&self, channel: &str) -> Result<super::EventChannel, Stopped> {
        self.request(|reply| Request::EventChannel { channel: channel.to_owned(), reply }).await
    }

    /// Returns the newest record of a channel that this node has received from any source.
    pub async fn channel_record(&self, channel: &str) -> Result<Option<ChannelRecord>, Stopped> {
        self.request(|reply| Request::Record { channel: channel.to_owned(), reply }).await
    }

    /// Returns this node's view of a channel, which it need not serve.
    pub async fn channel_view(&self, channel: &str) -> Result<ChannelView, Stopped> {
        let channel = Some(channel.to_owned());
        Ok(self
            .request(|reply| Request::ChannelViews { channel, reply })
            .await?
            .pop()
            .unwrap_or_default())
    }

    /// Returns this node's view of every channel that has a record.
    pub async fn channel_views(&self) -> Result<Vec<ChannelView>, Stopped> {
        self.request(|reply| Request::ChannelViews { channel: None, reply }).await
    }

    /// Records or ends a bridge's refusal of an object.
    pub async fn report_refusal(&self, refusal: Refusal) -> Result<(), Stopped> {
        self.request(|reply| Request::Refusal { refusal, reply }).await
    }

    /// Restores the files of this host's servers on `channels`, and waits for the reloads that this requires.
    pub async fn repair(&self, channels: Vec<String>) -> Result<Repairs, Stopped> {
        let results = self.request(|reply| Request::Repair { channels, reply }).await?;
        let servers = futures::future::try_join_all(results).await;
        Ok(Repairs { servers: servers.map_err(|_| self.stopped_error())? })
    }

    /// Returns the state of a channel's rollout.
    pub async fn progress(&self, channel: &str) -> Result<Progress, Stopped> {
        self.request(|reply| Request::Progress { channel: channel.to_owned(), reply }).await
    }

    /// Applies `loaded` evidence and the `readings` of gates. Returns the pending decisions, and their signing key.
    pub(crate) async fn decisions(
        &self,
        loaded: Vec<(String, Evidence)>,
        readings: Vec<(Query, Reading)>,
    ) -> Result<Option<(Arc<SecretKey>, Agenda)>, Stopped> {
        self.request(|reply| Request::Decisions { loaded, readings, reply }).await
    }

    /// Returns the leader's inputs for firing timers: the time, and every channel of the cluster.
    pub(crate) async fn timer_channels(&self) -> Result<TimerChannels, Stopped> {
        self.request(|reply| Request::TimerChannels { reply }).await
    }

    /// Gossips a checkpoint: the channel's timers have been handled up to `until_ms`.
    pub(crate) async fn checkpoint_timers(
        &self,
        channel: String,
        until_ms: i64,
    ) -> Result<(), Stopped> {
        self.send(Request::TimerCheckpoint { channel, until_ms }).await
    }

    pub(crate) async fn replication(
        &self,
        events: Vec<Dot>,
    ) -> Result<BTreeMap<Dot, cairn_gossip::Replication>, Stopped> {
        self.request(|reply| Request::Replication { events, reply }).await
    }

    /// Returns the subset of `keys` that is in use, each with its event if that is still in the log.
    pub async fn known_keys(
        &self,
        keys: Vec<EventKey>,
    ) -> Result<BTreeMap<EventKey, Option<Dot>>, Stopped> {
        self.request(|reply| Request::KnownKeys { keys, reply }).await
    }

    /// Applies an operator-signed record that disables or re-enables a rule. Returns once it is in effect on
    /// this node and is being gossiped.
    ///
    /// # Errors
    /// After [`KillError::Stopped`] the outcome is unknown; after the others nothing changed.
    pub async fn kill(&self, signed: Notice) -> Result<Kill, KillError> {
        let refused = |reason: String| KillError::Refused { reason };
        let register = self.verifier().kill(&signed).map_err(|fault| refused(fault.to_string()))?;
        let record = Box::new(register.latest().clone());
        let kill = record.kill.clone();
        let space = self.store().check_record_space();
        space.map_err(|full| KillError::DiskFull { reason: full.to_string() })?;
        self.request(|reply| Request::Kill { record, reply }).await??;
        Ok(kill)
    }

    /// Gossips a verified receipt, and waits until it is on disk. Never returns if a newer receipt is known.
    pub async fn store_receipt(&self, notice: Notice) -> Result<(), Stopped> {
        self.request(|reply| Request::Receipt { notice, reply }).await
    }

    /// Returns the latest kill switch record of every rule and fragment, on one channel or on all.
    pub async fn kills(&self, channel: Option<&str>) -> Result<Vec<KillStatus>, Stopped> {
        self.request(|reply| Request::Kills { channel: channel.map(str::to_owned), reply }).await
    }

    /// Installs a signed key list, encoded as in `keys.list`, if it is a successor of the current list.
    /// Returns once it is in effect and on disk.
    ///
    /// # Errors
    /// After [`RenewKeysError::NotSaved`] the list is in effect; after any other error nothing changed.
    pub async fn renew_keys(&self, list: Bytes) -> Result<KeysResponse, RenewKeysError> {
        self.request(|reply| Request::RenewKeys { list, reply }).await?
    }

    /// Waits until every live node of `channel` has activated `generation` or a later one. Returns early if the
    /// agent stops, or if too many callers are waiting.
    pub async fn await_activation(&self, channel: String, generation: u64) {
        let _ = self.request(|reply| Request::Activated { channel, generation, reply }).await;
    }

    pub async fn status(&self) -> Result<Status, Stopped> {
        self.request(|reply| Request::Status { reply }).await
    }

    /// Reports whether this node can serve, and which checks are degraded.
    pub async fn readiness(&self) -> Result<Readiness, Stopped> {
        self.request(|reply| Request::Readiness { reply }).await
    }

    /// Streams leadership changes. Until the stream is dropped, this node is a candidate whenever it watches
    /// the coordinator; otherwise it learns the leader by gossip.
    pub fn campaign(&self) -> BoxStream<'static, Leadership> {
        let shared = &self.shared;
        election::campaign(shared.coordinator.clone(), shared.node, shared.candidacy.clone())
    }

    /// Notifies the agent of an election result, without blocking. Called by the controller task.
    pub fn report_leadership(&self, leadership: &Leadership) {
        // Sending fails only after the agent has stopped.
        let _ = self.shared.completions.send(Completion::Leadership(leadership.clone()));
    }

    /// Reloads keys and certificates now, instead of at the next periodic check (within 30 s).
    pub fn reload(&self) {
        // Sending fails only after the agent has stopped.
        let _ = self.shared.completions.send(Completion::Reload);
    }

    /// Notes which games run, for the last report. Call it before the API closes their connections.
    pub async fn prepare_stop(&self) {
        let (reply, noted) = oneshot::channel();
        let _ = self.shared.completions.send(Completion::PrepareStop(reply));
        if tokio::time::timeout(PREPARE_STOP_TIMEOUT, noted).await.is_err() {
            tracing::warn!(
                "the agent is too busy to note its games, so commands may not name this host"
            );
        }
    }

    /// Shuts down gracefully: replicates this node's events, closes the links, flushes pending writes and
    /// releases the state directory, and then returns. Idempotent across clones.
    pub async fn shutdown(self) {
        let _ = self.events.send(Event::Shutdown).await;
        let mut stopped = self.shared.stopped.clone();
        let _ = stopped.wait_for(|ended| ended.is_some()).await;
    }

    /// Resolves once the agent has stopped, for any reason.
    pub async fn wait_stopped(&self) -> Ended {
        let mut stopped = self.shared.stopped.clone();
        match stopped.wait_for(|ended| ended.is_some()).await {
            Ok(ended) => ended.clone().unwrap_or_default(),
            Err(_) => Ended { reason: "the agent's task ended".to_owned(), restart: false },
        }
    }

    /// Sends a request to the loop, and waits for the response.
    pub(crate) async fn request<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, Stopped> {
        let (reply, response) = oneshot::channel();
        self.send(request(reply)).await?;
        response.await.map_err(|_| self.stopped_error())
    }

    /// Queues a request, waiting while the queue is full.
    pub(crate) async fn send(&self, request: Request) -> Result<(), Stopped> {
        self.events.send(Event::Request(request)).await.map_err(|_| self.stopped_error())
    }

    pub(crate) fn stopped_error(&self) -> Stopped {
        let ended = self.shared.stopped.borrow().clone();
        Stopped { reason: ended.map_or_else(|| "shutting down".to_owned(), |ended| ended.reason) }
    }
}
