//! The handle through which callers use a running agent.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_control::admission::ChannelView;
use cairn_control::authority::Keys as _;
use cairn_control::election::Candidacy;
use cairn_control::kill::Kill;
use cairn_control::rollout::{Agenda, Evidence};
use cairn_coordinator::{Coordinator, Leadership};
use cairn_gossip::{ChannelRecord, Cursor, Dot, EventKey, NodeId, Notice};
use cairn_runtime::live::{Live, LiveTable};
use cairn_store::Store;
use cairn_trust::identity::Verifier;
use cairn_types::channels::Progress;
use cairn_types::events::Consumers;

use cairn_types::keys::KeysResponse;
use cairn_types::kills::KillStatus;
use cairn_types::status::{Readiness, Status};

use futures::stream::BoxStream;
use tokio::sync::{mpsc, oneshot, watch};

use super::archive::{ArchiveError, Archiver};
use super::completion::Completion;
use super::election;
use super::error::{
    ConsumeError, Ended, KillError, NoCoordinator, PublishError, RenewKeysError, Stopped,
};
use super::event::{Event, Request};

use super::request::{Consumer, PublishEvent, Published};

use super::timer_channels::TimedChannels;
use crate::telemetry::Metrics;

/// How long a request for history waits for etcd before it is answered from this node's disk alone.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(3);

/// How long after its timeout a publish waits for the core's answer, which says why it failed.
const PUBLISH_GRACE: Duration = Duration::from_secs(1);

/// A running agent. Cheap to clone; the agent stops when [`AgentHandle::shutdown`] is called or
/// the last handle is dropped.
///
/// Reads ([`AgentHandle::live`], [`AgentHandle::metrics`]) touch no queue and no lock of the
/// loop. Everything else is one message to the loop and one back.
#[derive(Clone)]
pub struct AgentHandle {
    pub(crate) shared: Arc<Shared>,
    /// The loop stops when the last clone of this is dropped.
    pub(super) events: mpsc::Sender<Event>,
}

/// What the event loop and every clone of a handle share.
pub(crate) struct Shared {
    pub(crate) node: NodeId,
    pub(crate) name: String,
    pub(crate) gossip: SocketAddr,
    pub(crate) channels: Vec<String>,

    pub(crate) completions: mpsc::UnboundedSender<Completion>,
    pub(crate) live: Arc<LiveTable>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) coordinator: Option<Arc<dyn Coordinator>>,
    pub(crate) archiver: Option<Arc<Archiver>>,
    pub(crate) fleet_pin: cairn_control::archive::identity::Pin,
    pub(crate) standing: watch::Receiver<Candidacy>,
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
    /// This node's id.
    pub fn node(&self) -> NodeId {
        self.shared.node
    }

    /// Its name for people.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Where it listens for peers (the port that the OS chose, when 0 was asked).
    pub fn gossip_addr(&self) -> SocketAddr {
        self.shared.gossip
    }

    /// The configured channels, in order.
    pub fn channels(&self) -> &[String] {
        &self.shared.channels
    }

    /// Whether this node is a controller: it has a coordinator in its settings.
    pub fn is_controller(&self) -> bool {
        self.shared.coordinator.is_some()
    }

    /// The coordinator, for an operator's request. It is this fleet's, and this node has its key list.
    ///
    /// # Errors
    /// Why this node cannot use one.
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
                archiver.identify(false).await?;
                archiver.reconcile_history(channel).await
            };
            if let Ok(Err(error)) = tokio::time::timeout(HISTORY_TIMEOUT, restored).await {
                tracing::info!(channel, %error, "cannot read the channel history from etcd");
            }
        }
    }

    /// This agent's figures.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.shared.metrics
    }

    /// What answers reads on a channel now: one load, no lock, no queue. `None` before the first
    /// activation and for channels that are not configured.
    pub fn live(&self, channel: &str) -> Option<Arc<Live>> {
        self.shared.live.load(channel)
    }

    /// Whom this node believes.
    pub fn verifier(&self) -> &Verifier {
        &self.shared.verifier
    }

    /// Its state on disk, to read: envelopes and fragments stay there while they are live.
    pub fn store(&self) -> &Store {
        &self.shared.store
    }

    /// Ticks whenever what answers reads on any channel changed, and when a version was rejected.
    /// Mark it seen, compare the `ETag`s, wait again.
    pub fn live_changes(&self) -> watch::Receiver<u64> {
        self.shared.live.changes()
    }

    /// Publish an event. Returns once it is durable at the level that was asked for.
    ///
    /// # Errors
    /// After [`PublishError::Timeout`] and [`PublishError::Stopped`] the outcome is unknown: retry
    /// with the same idempotency key. After the others nothing was stored.
    pub async fn publish_event(&self, event: PublishEvent) -> Result<Published, PublishError> {
        let published = self.publish_events(vec![event]).await?.pop();
        published.ok_or_else(|| self.stopped().into())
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
        let room = self.store().check_space(events.iter().map(|event| event.payload.len()).sum());
        room.map_err(|full| PublishError::DiskFull { reason: full.to_string() })?;
        let timeout = first.timeout;
        let span = tracing::info_span!("publish", topic = first.topic);
        let trace = crate::telemetry::carried(&span);
        let asked = self.ask(|reply| Request::Publish { events, trace, reply });
        tokio::time::timeout(timeout + PUBLISH_GRACE, asked)
            .await
            .map_err(|_| PublishError::Timeout { timeout })??
    }

    /// An event by its id, as it was published; none when this node does not keep it any more.
    ///
    /// # Errors
    /// When the agent stopped.
    pub async fn event(&self, dot: Dot) -> Result<Option<cairn_gossip::Event>, Stopped> {
        self.ask(|reply| Request::Event { dot, reply }).await
    }

    /// Start or resume consuming under a name. A running session of that name ends. Without channels, the
    /// consumer gets those that this agent serves.
    pub async fn consume(
        &self,
        mut request: cairn_core::Subscription,
    ) -> Result<Consumer, ConsumeError> {
        if request.channels.is_empty() {
            request.channels = self.channels().to_vec();
        }
        self.ask(|reply| Request::Consume { request, reply }).await?
    }

    /// The consumers whose cursors this agent stores.
    pub async fn consumers(&self) -> Result<Consumers, Stopped> {
        self.ask(|reply| Request::Consumers { reply }).await
    }

    /// Forgets a consumer and ends its session. Returns once that is fsynced.
    pub async fn delete_consumer(&self, name: &str) -> Result<(), ConsumeError> {
        let room = self.store().check_record_space();
        room.map_err(|full| ConsumeError::DiskFull { reason: full.to_string() })?;
        self.ask(|reply| Request::DeleteConsumer { name: name.to_owned(), reply }).await?
    }

    /// Advance a consumer's stored cursor. Returns once that is fsynced; it never moves back.
    pub async fn ack(
        &self,
        name: &str,
        cursor: Cursor,
        instance: Option<u64>,
    ) -> Result<(), ConsumeError> {
        let room = self.store().check_record_space();
        room.map_err(|full| ConsumeError::DiskFull { reason: full.to_string() })?;
        self.ask(|reply| Request::Ack { name: name.to_owned(), cursor, instance, reply }).await?
    }

    /// Whether this node fires the timers while no leader is elected.
    pub async fn is_stand_in(&self) -> Result<bool, Stopped> {
        self.ask(|reply| Request::StandIn { reply }).await
    }

    /// Whether clients may name a channel of events.
    pub async fn event_channel(&self, channel: &str) -> Result<super::EventChannel, Stopped> {
        self.ask(|reply| Request::EventChannel { channel: channel.to_owned(), reply }).await
    }

    /// The newest record of a channel that this node knows, whoever told it.
    pub async fn channel_record(&self, channel: &str) -> Result<Option<ChannelRecord>, Stopped> {
        self.ask(|reply| Request::Record { channel: channel.to_owned(), reply }).await
    }

    /// What this node knows about a channel, whether or not it serves it.
    pub async fn known(&self, channel: &str) -> Result<ChannelView, Stopped> {
        let channel = Some(channel.to_owned());
        Ok(self.ask(|reply| Request::Known { channel, reply }).await?.pop().unwrap_or_default())
    }

    /// The same for every channel of the cluster that has a record.
    pub async fn all_known(&self) -> Result<Vec<ChannelView>, Stopped> {
        self.ask(|reply| Request::Known { channel: None, reply }).await
    }

    /// The state of the rollout on a channel.
    pub async fn progress(&self, channel: &str) -> Result<Progress, Stopped> {
        self.ask(|reply| Request::Progress { channel: channel.to_owned(), reply }).await
    }

    /// Restores the `loaded` evidence. Returns this node's agenda, and the `controller.key` to sign with.
    pub(crate) async fn decisions(
        &self,
        loaded: Vec<(String, Evidence)>,
    ) -> Result<Option<(Arc<SecretKey>, Agenda)>, Stopped> {
        self.ask(|reply| Request::Decisions { loaded, reply }).await
    }

    /// What whoever leads needs to fire timers: the time, and every channel that the cluster has.
    pub(crate) async fn timed(&self) -> Result<TimedChannels, Stopped> {
        self.ask(|reply| Request::Timed { reply }).await
    }

    /// Tell all nodes that the timers of a channel are done with every instant up to this one.
    pub(crate) async fn timers_handled(
        &self,
        channel: String,
        until_ms: i64,
    ) -> Result<(), Stopped> {
        self.send(Request::TimersHandled { channel, until_ms }).await
    }

    /// The replication of these events.
    pub(crate) async fn replication(
        &self,
        events: Vec<Dot>,
    ) -> Result<BTreeMap<Dot, cairn_gossip::Replication>, Stopped> {
        self.ask(|reply| Request::Replication { events, reply }).await
    }

    /// Those of the keys that are in use, each with its event while that is in the log.
    pub async fn known_keys(
        &self,
        keys: Vec<EventKey>,
    ) -> Result<BTreeMap<EventKey, Option<Dot>>, Stopped> {
        self.ask(|reply| Request::KnownKeys { keys, reply }).await
    }

    /// Switch a rule off, or on again, as an operator signed it. Returns once it is in force here and
    /// on its way to all others.
    ///
    /// # Errors
    /// After [`KillError::Stopped`] the outcome is unknown; after the others nothing changed.
    pub async fn kill(&self, signed: Notice) -> Result<Kill, KillError> {
        let refused = |reason: String| KillError::Refused { reason };
        let register = self.verifier().kill(&signed).map_err(|fault| refused(fault.to_string()))?;
        let record = Box::new(register.latest().clone());
        let kill = record.kill.clone();
        self.store().check_record_space().map_err(|full| refused(full.to_string()))?;
        if self.verifier().scope(&record.signed.key).is_some() {
            let supported = self.known(&kill.channel).await?.require("a scoped key");
            supported.map_err(|refusal| refused(refusal.to_string()))?;
        }
        self.ask(|reply| Request::Kill { record, reply }).await??;
        Ok(kill)
    }

    /// Gossips a verified receipt, and waits until it is on disk. That never happens if a later one is known.
    pub async fn store_receipt(&self, notice: Notice) -> Result<(), Stopped> {
        self.ask(|reply| Request::Receipt { notice, reply }).await
    }

    /// The last word on every rule and fragment that was ever switched off, on one channel or on all.
    pub async fn kills(&self, channel: Option<&str>) -> Result<Vec<KillStatus>, Stopped> {
        self.ask(|reply| Request::Kills { channel: channel.map(str::to_owned), reply }).await
    }

    /// Take a signed key list, as it lies in `keys.list`, if it succeeds the one in force. From then
    /// on it decides whose signatures count here, and it is on disk when this returns.
    ///
    /// # Errors
    /// After [`RenewKeysError::NotKept`] it is in force; after the others nothing changed.
    pub async fn renew_keys(&self, list: Bytes) -> Result<KeysResponse, RenewKeysError> {
        self.ask(|reply| Request::RenewKeys { list, reply }).await?
    }

    /// What this node knows now.
    pub async fn status(&self) -> Result<Status, Stopped> {
        self.ask(|reply| Request::Status { reply }).await
    }

    /// Whether this node can serve, and what is degraded.
    pub async fn readiness(&self) -> Result<Readiness, Stopped> {
        self.ask(|reply| Request::Readiness { reply }).await
    }

    /// Who leads, from now on. This node stands for it while it watches the coordinator, until the
    /// stream is dropped; otherwise the members say.
    pub fn campaign(&self) -> BoxStream<'static, Leadership> {
        let shared = &self.shared;
        election::campaign(shared.coordinator.clone(), shared.node, shared.standing.clone())
    }

    /// Tell the agent who leads: the controller does, whenever it learns it. Never waits.
    pub fn report_leadership(&self, leadership: &Leadership) {
        // The loop is gone when the agent stopped: then nobody asks who leads.
        let _ = self.shared.completions.send(Completion::Leadership(leadership.clone()));
    }

    /// Read keys and certificates again now, not within half a minute.
    pub fn reload(&self) {
        // The loop is gone when the agent stopped: then there is nothing to read for.
        let _ = self.shared.completions.send(Completion::Reload);
    }

    /// Stop: hand own events over, close links, finish what the writer has begun, release the state directory.
    /// Returns when all of that is done. Idempotent over all clones.
    pub async fn shutdown(self) {
        let _ = self.events.send(Event::Shutdown).await;
        let mut stopped = self.shared.stopped.clone();
        let _ = stopped.wait_for(|ended| ended.is_some()).await;
    }

    /// Resolves once the agent has stopped, for whatever cause.
    pub async fn wait_stopped(&self) -> Ended {
        let mut stopped = self.shared.stopped.clone();
        match stopped.wait_for(|ended| ended.is_some()).await {
            Ok(ended) => ended.clone().unwrap_or_default(),
            Err(_) => Ended { reason: "the agent's task ended".to_owned(), start_again: false },
        }
    }

    /// Sends a request to the loop, and waits for its answer.
    pub(crate) async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.send(request(reply)).await?;
        answer.await.map_err(|_| self.stopped())
    }

    /// Put a request in the loop's queue, waiting while it is full.
    pub(crate) async fn send(&self, request: Request) -> Result<(), Stopped> {
        self.events.send(Event::Request(request)).await.map_err(|_| self.stopped())
    }

    pub(crate) fn stopped(&self) -> Stopped {
        let ended = self.shared.stopped.borrow().clone();
        Stopped { reason: ended.map_or_else(|| "shutting down".to_owned(), |ended| ended.reason) }
    }
}
