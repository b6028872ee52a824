//! Consumer sessions and event delivery.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use cairn_core::{Agent, ConsumerError, Gap, Input, Privilege, SessionId, Subscription};
use cairn_gossip::{Batch, Cursor, Dot, Event, Replica};
use cairn_store::{Store, StoreError};
use tokio::sync::{mpsc, oneshot};

use super::cache::BatchCache;
use crate::agent::interface::effects::Effects;
use crate::agent::interface::error::ConsumeError;
use crate::agent::interface::request::{ConsumeReply, Consumer, Delivery};

/// Maximum number of topics that are logged as withheld. Further ones are withheld in silence.
const WITHHELD_MAX: usize = 256;

type AckReply = oneshot::Sender<Result<(), ConsumeError>>;

struct Session {
    name: String,
    /// Set when another session takes the name.
    is_replaced: Arc<AtomicBool>,
    deliveries: mpsc::Sender<Delivery>,
    /// The pending reply, until the core has opened the session.
    opening: Option<(oneshot::Sender<ConsumeReply>, Consumer)>,
}

/// The open consumer sessions and their pending requests.
pub(crate) struct Consumers {
    store: Store,
    batches: BatchCache,
    sessions: BTreeMap<SessionId, Session>,
    /// Acks and deletions that wait for their write, with the consumer's name.
    acks: BTreeMap<u64, (String, AckReply)>,
    /// The last id of a session or an ack.
    last_id: u64,
    deliveries_count_max: usize,
    /// The topics that were logged as withheld.
    withheld: BTreeSet<String>,
}

impl Consumers {
    pub(crate) fn new(store: Store, deliveries_count_max: usize) -> Consumers {
        Consumers {
            store,
            batches: BatchCache::default(),
            sessions: BTreeMap::new(),
            acks: BTreeMap::new(),
            last_id: 0,
            deliveries_count_max,
            withheld: BTreeSet::new(),
        }
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(crate) fn open(
        &mut self,
        subscription: Subscription,
        reply: oneshot::Sender<ConsumeReply>,
        core: &Agent,
        fx: &mut Effects,
    ) {
        let name = subscription.name.clone();
        let is_new = !core.has_consumer(&name);
        // Creating a consumer requires a write.
        if is_new && let Err(full) = self.store.check_record_space() {
            let _ = reply.send(Err(ConsumeError::DiskFull { reason: full.to_string() }));
            return;
        }
        let session = self.next_id();
        let (deliveries, receiver) = mpsc::channel(self.deliveries_count_max);
        let is_replaced = Arc::new(AtomicBool::new(false));
        let consumer = Consumer {
            name: name.clone(),
            cursor: Default::default(),
            gap: None,
            is_new,
            deliveries: receiver,
            session,
            is_replaced: is_replaced.clone(),
            completions: fx.completions(),
        };
        let opening = Some((reply, consumer));
        self.sessions.insert(session, Session { name, is_replaced, deliveries, opening });
        fx.input(Input::Open { session, subscription, wall_ms: cairn_types::clock::wall_ms() });
    }

    pub(crate) fn name(&self, session: SessionId) -> Option<&str> {
        self.sessions.get(&session).map(|open| open.name.as_str())
    }

    pub(crate) fn on_opened(&mut self, session: SessionId, cursor: Cursor, gap: Option<Gap>) {
        let opening = self.sessions.get_mut(&session).and_then(|open| open.opening.take());
        if let Some((reply, mut consumer)) = opening {
            (consumer.cursor, consumer.gap) = (cursor, gap);
            // If the caller is gone, this drops the consumer, which closes the session.
            let _ = reply.send(Ok(consumer));
        }
    }

    pub(crate) fn on_closed(&mut self, session: SessionId, reason: &ConsumerError) {
        let Some(closed) = self.sessions.remove(&session) else { return };
        match closed.opening {
            Some((reply, _)) => {
                let _ = reply.send(Err(refused(&closed.name, reason)));
            }
            None => {
                closed
                    .is_replaced
                    .store(matches!(reason, ConsumerError::Superseded { .. }), Relaxed);
                tracing::info!(consumer = closed.name, %reason, "consumer session ended");
            }
        }
    }

    /// Logs the first event of each topic that a consumer does not get because of its channel names.
    pub(crate) fn on_withheld(&mut self, session: SessionId, topic: String, names: &str) {
        if self.withheld.len() < WITHHELD_MAX && self.withheld.insert(topic.clone()) {
            tracing::warn!(
                topic,
                names,
                consumer = self.name(session),
                "events withheld: their agent serves channels of other names; to deliver such events, \
                 publish them with the channel \"*\", or set CAIRN_FLEET_WIDE_EVENTS=true on that agent"
            );
        }
    }

    /// Closes a session whose consumer is gone.
    pub(crate) fn close(&mut self, session: SessionId, fx: &mut Effects) {
        if self.sessions.remove(&session).is_some() {
            fx.input(Input::Close { session });
        }
    }

    pub(crate) fn ack(
        &mut self,
        name: String,
        cursor: Cursor,
        instance: Option<u64>,
        privilege: Privilege,
        reply: AckReply,
        fx: &mut Effects,
    ) {
        let request = self.next_id();
        self.acks.insert(request, (name.clone(), reply));
        fx.input(Input::Ack { request, name, cursor, instance, privilege });
    }

    pub(crate) fn delete(
        &mut self,
        name: String,
        privilege: Privilege,
        reply: AckReply,
        fx: &mut Effects,
    ) {
        let request = self.next_id();
        self.acks.insert(request, (name.clone(), reply));
        fx.input(Input::Delete { request, name, privilege });
    }

    pub(crate) fn on_acked(&mut self, request: u64, result: Result<(), ConsumerError>) {
        if let Some((name, reply)) = self.acks.remove(&request) {
            let _ = reply.send(result.map_err(|reason| refused(&name, &reason)));
        }
    }

    /// Caches a batch that has just been appended to the log.
    pub(crate) fn on_appended(&mut self, position: u64, batch: Arc<Batch>) {
        let bytes = batch.events.iter().map(|event| event.payload.len() + 64).sum();
        self.batches.insert(position, batch, bytes);
    }

    pub(crate) fn deliver(
        &mut self,
        session: SessionId,
        delivery: &cairn_core::Delivery,
        fx: &mut Effects,
    ) {
        let Some(batch) = self.batch(delivery.position, fx) else { return };
        let Some(event) = batch.events.get(delivery.index as usize) else { return };
        let Some(open) = self.sessions.get(&session) else { return };
        let delivery =
            Delivery { dot: delivery.dot, event: event.clone(), cursor: delivery.cursor.clone() };
        // The queue holds all unacked deliveries that the core allows, so it fails only when closed.
        if open.deliveries.try_send(delivery).is_err() {
            self.close(session, fx);
        }
    }

    /// Returns the batch at a log position, from the cache or the log. A read error stops the agent, because
    /// skipping the batch would lose events silently.
    fn batch(&mut self, position: u64, fx: &mut Effects) -> Option<Arc<Batch>> {
        if let Some(batch) = self.batches.get(position) {
            return Some(batch);
        }
        match self.read_batch(position) {
            Ok((batch, bytes)) => {
                self.batches.insert(position, batch.clone(), bytes);
                Some(batch)
            }
            Err(error) => {
                fx.fail(&error, false);
                None
            }
        }
    }

    fn read_batch(&self, position: u64) -> Result<(Arc<Batch>, usize), StoreError> {
        let (table, key) = ("log", position.to_string());
        let Some(signed) = self.store.batch(position)? else {
            return Err(StoreError::Damaged {
                table,
                key,
                reason: "the record is missing".to_owned(),
            });
        };
        match signed.batch() {
            Ok(batch) => Ok((Arc::new(batch), signed.body.len())),
            Err(fault) => Err(StoreError::Damaged { table, key, reason: fault.to_string() }),
        }
    }

    /// Returns an event from this node's log, unless it was evicted.
    pub(crate) fn event(&self, replica: &Replica, dot: &Dot) -> Option<Event> {
        let location = replica.locate(dot)?;
        let index = usize::try_from(dot.seq.checked_sub(location.first_seq)?).ok()?;
        let batch = match self.batches.get(location.position) {
            Some(batch) => batch,
            None => Arc::new(self.store.batch(location.position).ok()??.batch().ok()?),
        };
        batch.events.get(index).cloned()
    }
}

fn refused(name: &str, reason: &ConsumerError) -> ConsumeError {
    ConsumeError::Refused { name: name.to_owned(), reason: reason.clone() }
}
