//! What callers hold of a running agent.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_coordinator::{Coordinator, Leadership};
use cairn_gossip::{
    BundleHead, ChannelRecord, Cursor, Dot, EventKey, NodeId, Notice, SignedDirective,
};
use cairn_runtime::live::{Live, LiveTable};
use cairn_store::Store;
use cairn_trust::identity::Verifier;
use cairn_trust::kill::Kill;
use cairn_types::keys::KeysRenewed;
use cairn_types::kills::KillStatus;
use cairn_types::status::{Readiness, Status};
use cairn_types::versions::Stored;
use futures::stream::BoxStream;
use tokio::sync::{mpsc, oneshot, watch};

use super::election::{self, Standing};
use super::error::{
    AddBundleError, ConsumeError, KillError, ProposeError, PublishError, RenewKeysError, Stopped,
};
use super::event::{Event, Request};
use super::publish;
use super::request::{ConsumeRequest, Consumer, PublishEvent, Published};
use super::rollout_status::Releases;
use super::timer_channels::TimedChannels;
use crate::telemetry::Metrics;

/// A running agent. Cheap to clone; the agent stops when [`AgentHandle::shutdown`] is called or
/// the last handle is dropped.
///
/// Reads ([`AgentHandle::live`], [`AgentHandle::metrics`]) touch no queue and no lock of the
/// loop. Everything else is one message to the loop and one back.
#[derive(Clone)]
pub struct AgentHandle {
    pub(crate) shared: Arc<Shared>,
}

/// How an agent ended.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ended {
    /// Why.
    pub reason: String,
    /// Whether it only has to be started again, on the same directory.
    pub start_again: bool,
}

impl Ended {
    pub(crate) fn because(reason: impl Into<String>) -> Ended {
        Ended { reason: reason.into(), start_again: false }
    }
}

/// What every clone of a handle shares.
pub(crate) struct Shared {
    pub(crate) node: NodeId,
    pub(crate) name: String,
    pub(crate) gossip: SocketAddr,
    pub(crate) channels: Vec<String>,
    pub(crate) events: mpsc::Sender<Event>,
    pub(crate) internal: mpsc::UnboundedSender<Event>,
    pub(crate) live: Arc<LiveTable>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) coordinator: Arc<dyn Coordinator>,
    pub(crate) standing: watch::Receiver<Standing>,
    pub(crate) stopped: watch::Receiver<Option<Ended>>,
    pub(crate) verifier: Arc<Verifier>,
    pub(crate) store: Store,
    pub(crate) controller: Option<Arc<SecretKey>>,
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

    /// The coordinator that this agent was started with.
    pub fn coordinator(&self) -> &Arc<dyn Coordinator> {
        &self.shared.coordinator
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
        publish::check(&event)?;
        let room = self.store().room_for(event.payload.len());
        room.map_err(|full| PublishError::DiskFull { reason: full.to_string() })?;
        let timeout = event.timeout;
        let span = tracing::info_span!("publish", topic = event.topic);
        let trace = crate::telemetry::carried(&span);
        let (reply, answer) = oneshot::channel();
        let asked = async {
            self.send(Request::Publish { event, trace, reply }).await?;
            answer.await.map_err(|_| PublishError::Stopped(self.stopped()))?
        };
        match tokio::time::timeout(timeout, asked).await {
            Ok(result) => result,
            Err(_) => Err(PublishError::Timeout { timeout }),
        }
    }

    /// An event by its id, as it was published; none when this node does not keep it any more.
    ///
    /// # Errors
    /// When the agent stopped.
    pub async fn event(&self, dot: Dot) -> Result<Option<cairn_gossip::Event>, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::Event { dot, reply }).await?;
        answer.await.map_err(|_| self.stopped())
    }

    /// Start or resume consuming under a name. A running session of that name ends.
    pub async fn consume(&self, request: ConsumeRequest) -> Result<Consumer, ConsumeError> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::Consume { request, reply }).await?;
        answer.await.map_err(|_| self.stopped())?
    }

    /// Advance a consumer's stored cursor. Returns once that is fsynced; it never moves back.
    pub async fn ack(&self, name: &str, cursor: Cursor) -> Result<(), ConsumeError> {
        let room = self.store().room_for_record();
        room.map_err(|full| ConsumeError::DiskFull { reason: full.to_string() })?;
        let (reply, answer) = oneshot::channel();
        self.send(Request::Ack { name: name.to_owned(), cursor, reply }).await?;
        answer.await.map_err(|_| self.stopped())?
    }

    /// Take a bundle: limits → verify → register the version (create-only) → persist → announce.
    ///
    /// `head` is the publisher's signed announcement (`cairn_trust::identity::seal_head`), `envelope` is
    /// an encoded `cairn_ruleset::Envelope`, `blobs` its fragments in any order.
    /// Idempotent: the very same bundle is accepted again and changes nothing.
    pub async fn add_bundle(
        &self,
        head: BundleHead,
        envelope: Vec<u8>,
        blobs: Vec<Vec<u8>>,
    ) -> Result<Stored, AddBundleError> {
        publish::add_bundle(self, head, envelope, blobs).await
    }

    /// Make a signed directive the newest of its channel, if the channel is at
    /// `expected_generation`. Returns the generation that is now on record with the coordinator
    /// (or, for a break-glass directive without one, durable here and in gossip).
    pub async fn propose(
        &self,
        directive: SignedDirective,
        expected_generation: u64,
    ) -> Result<u64, ProposeError> {
        publish::propose(self, directive, expected_generation).await
    }

    /// The newest record of a channel that this node knows, whoever told it.
    pub async fn channel_record(&self, channel: &str) -> Result<Option<ChannelRecord>, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::Record { channel: channel.to_owned(), reply }).await?;
        answer.await.map_err(|_| self.stopped())
    }

    /// The releases in steps that are under way, on any channel.
    pub async fn releases(&self) -> Result<Releases, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::Releases { reply }).await?;
        answer.await.map_err(|_| self.stopped())
    }

    /// What whoever leads needs to fire timers: the time, and every channel that the cluster has.
    pub(crate) async fn timed(&self) -> Result<TimedChannels, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::Timed { reply }).await?;
        answer.await.map_err(|_| self.stopped())
    }

    /// Tell all nodes that the timers of a channel are done with every instant up to this one.
    pub(crate) async fn timers_handled(
        &self,
        channel: String,
        until_ms: i64,
    ) -> Result<(), Stopped> {
        self.send(Request::TimersHandled { channel, until_ms }).await
    }

    /// For each key whether an event with it was delivered here.
    pub async fn known_keys(&self, keys: Vec<EventKey>) -> Result<Vec<bool>, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::KnownKeys { keys, reply }).await?;
        answer.await.map_err(|_| self.stopped())
    }

    /// Switch a rule off, or on again, as an operator signed it. Returns once it is in force here and
    /// on its way to all others.
    ///
    /// # Errors
    /// After [`KillError::Stopped`] the outcome is unknown; after the others nothing changed.
    pub async fn kill(&self, signed: Notice) -> Result<Kill, KillError> {
        let kill = self.shared.verifier.kill(&signed);
        let refused = |reason: String| KillError::Refused { reason };
        let kill = kill.map_err(|fault| refused(fault.to_string()))?;
        self.store().room_for_record().map_err(|full| refused(full.to_string()))?;
        let (reply, answer) = oneshot::channel();
        self.send(Request::Kill { kill: Box::new(kill.clone()), signed, reply }).await?;
        answer.await.map_err(|_| self.stopped())??;
        Ok(kill)
    }

    /// The last word on every rule and fragment that was ever switched off, on one channel or on all.
    pub async fn kills(&self, channel: Option<&str>) -> Result<Vec<KillStatus>, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::Kills { channel: channel.map(str::to_owned), reply }).await?;
        answer.await.map_err(|_| self.stopped())
    }

    /// Take a signed key list, as it lies in `keys.list`, if it succeeds the one in force. From then
    /// on it decides whose signatures count here, and it is on disk when this returns.
    ///
    /// # Errors
    /// After [`RenewKeysError::NotKept`] it is in force; after the others nothing changed.
    pub async fn renew_keys(&self, list: Bytes) -> Result<KeysRenewed, RenewKeysError> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::RenewKeys { list, reply }).await?;
        answer.await.map_err(|_| self.stopped())?
    }

    /// What this node knows now.
    pub async fn status(&self) -> Result<Status, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::Status { reply }).await?;
        answer.await.map_err(|_| self.stopped())
    }

    /// Whether this node can serve, and what is degraded.
    pub async fn readiness(&self) -> Result<Readiness, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::Readiness { reply }).await?;
        answer.await.map_err(|_| self.stopped())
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
        let _ = self.shared.internal.send(Event::Leadership(leadership.clone()));
    }

    /// Read keys and certificates again now, not within half a minute.
    pub fn reload(&self) {
        // The loop is gone when the agent stopped: then there is nothing to read for.
        let _ = self.shared.internal.send(Event::ReadFilesAgain);
    }

    /// Stop: hand own events over, close links, finish what the writer has begun, release the state directory.
    /// Returns when all of that is done. Idempotent over all clones.
    pub async fn shutdown(self) {
        let _ = self.shared.events.send(Event::Shutdown).await;
        let mut stopped = self.shared.stopped.clone();
        let _ = stopped.wait_for(|ended| ended.is_some()).await;
    }

    /// Resolves once the agent has stopped, for whatever cause.
    pub async fn wait_stopped(&self) -> Ended {
        let mut stopped = self.shared.stopped.clone();
        match stopped.wait_for(|ended| ended.is_some()).await {
            Ok(ended) => ended.clone().unwrap_or_default(),
            Err(_) => Ended::because("the agent's task ended"),
        }
    }

    /// Put a request in the loop's queue, waiting while it is full.
    pub(crate) async fn send(&self, request: Request) -> Result<(), Stopped> {
        self.shared.events.send(Event::Request(request)).await.map_err(|_| self.stopped())
    }

    pub(crate) fn stopped(&self) -> Stopped {
        let ended = self.shared.stopped.borrow().clone();
        Stopped { reason: ended.map_or_else(|| "shutting down".to_owned(), |ended| ended.reason) }
    }
}
