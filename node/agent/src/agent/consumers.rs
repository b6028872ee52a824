//! Consumer sessions and event delivery.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use cairn_core::{Agent, ConsumerError, Gap, Input, SessionId, Subscription};
use cairn_gossip::{Batch, Cursor, Dot, Event, Replica};
use cairn_store::{Store, StoreError};
use tokio::sync::{mpsc, oneshot};

use super::cache::Batches;
use super::error::ConsumeError;
use super::fx::Fx;
use super::request::{ConsumeReply, Consumer, Delivery};

type AckReply = oneshot::Sender<Result<(), ConsumeError>>;

struct Session {
    name: String,
    /// Set when another session takes the name.
    is_replaced: Arc<AtomicBool>,
    deliveries: mpsc::Sender<Delivery>,
    /// Until the core answers.
    opening: Option<(oneshot::Sender<ConsumeReply>, Consumer)>,
}

/// See the [module](self).
pub(super) struct Consumers {
    store: Store,
    batches: Batches,
    sessions: BTreeMap<SessionId, Session>,
    /// Acks and deletions that wait for their write, with the consumer's name.
    acks: BTreeMap<u64, (String, AckReply)>,
    /// The last id of a session or an ack.
    last_id: u64,
    deliveries_count_max: usize,
}

impl Consumers {
    pub(super) fn new(store: Store, deliveries_count_max: usize) -> Consumers {
        Consumers {
            store,
            batches: Batches::default(),
            sessions: BTreeMap::new(),
            acks: BTreeMap::new(),
            last_id: 0,
            deliveries_count_max,
        }
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(super) fn open(
        &mut self,
        subscription: Subscription,
        reply: oneshot::Sender<ConsumeReply>,
        core: &Agent,
        fx: &mut Fx,
    ) {
        let name = subscription.name.clone();
        let is_new = !core.has_consumer(&name);
        // A new one begins with a write.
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
            dropped: fx.completions(),
        };
        let opening = Some((reply, consumer));
        self.sessions.insert(session, Session { name, is_replaced, deliveries, opening });
        fx.input(Input::Open { session, subscription, wall_ms: cairn_types::clock::wall_ms() });
    }

    pub(super) fn opened(&mut self, session: SessionId, cursor: Cursor, gap: Option<Gap>) {
        let opening = self.sessions.get_mut(&session).and_then(|open| open.opening.take());
        if let Some((reply, mut consumer)) = opening {
            (consumer.cursor, consumer.gap) = (cursor, gap);
            // If the caller is gone, this drops the consumer, which closes the session.
            let _ = reply.send(Ok(consumer));
        }
    }

    /// The core has closed a session.
    pub(super) fn closed(&mut self, session: SessionId, reason: &ConsumerError) {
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

    /// Closes a session whose consumer is gone.
    pub(super) fn close(&mut self, session: SessionId, fx: &mut Fx) {
        if self.sessions.remove(&session).is_some() {
            fx.input(Input::Close { session });
        }
    }

    pub(super) fn ack(
        &mut self,
        name: String,
        cursor: Cursor,
        instance: Option<u64>,
        reply: AckReply,
        fx: &mut Fx,
    ) {
        let request = self.next_id();
        self.acks.insert(request, (name.clone(), reply));
        fx.input(Input::Ack { request, name, cursor, instance });
    }

    pub(super) fn delete(&mut self, name: String, reply: AckReply, fx: &mut Fx) {
        let request = self.next_id();
        self.acks.insert(request, (name.clone(), reply));
        fx.input(Input::Delete { request, name });
    }

    pub(super) fn acked(&mut self, request: u64, result: Result<(), ConsumerError>) {
        if let Some((name, reply)) = self.acks.remove(&request) {
            let _ = reply.send(result.map_err(|reason| refused(&name, &reason)));
        }
    }

    /// Caches a batch that has just been appended to the log.
    pub(super) fn appended(&mut self, local: u64, batch: Arc<Batch>) {
        let bytes = batch.events.iter().map(|event| event.payload.len() + 64).sum();
        self.batches.keep(local, batch, bytes);
    }

    pub(super) fn deliver(
        &mut self,
        session: SessionId,
        delivery: &cairn_core::Delivery,
        fx: &mut Fx,
    ) {
        let Some(batch) = self.batch(delivery.position, fx) else { return };
        let Some(event) = batch.events.get(delivery.index as usize) else { return };
        let Some(open) = self.sessions.get(&session) else { return };
        let delivery =
            Delivery { dot: delivery.dot, event: event.clone(), cursor: delivery.cursor.clone() };
        // The channel holds as many as the core leaves unacked, so it is closed or has room.
        if open.deliveries.try_send(delivery).is_err() {
            self.close(session, fx);
        }
    }

    /// The batch at a place of the local order: from memory, or from the log. One that cannot be
    /// read stops the agent: to leave it out would lose events without a word.
    fn batch(&mut self, local: u64, fx: &mut Fx) -> Option<Arc<Batch>> {
        if let Some(batch) = self.batches.find(local) {
            return Some(batch);
        }
        match self.read_batch(local) {
            Ok((batch, bytes)) => {
                self.batches.keep(local, batch.clone(), bytes);
                Some(batch)
            }
            Err(error) => {
                fx.fail(&error, false);
                None
            }
        }
    }

    fn read_batch(&self, local: u64) -> Result<(Arc<Batch>, usize), StoreError> {
        let (table, key) = ("log", local.to_string());
        let Some(signed) = self.store.batch(local)? else {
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

    /// An event of this node's log; none when its payload is not kept any more.
    pub(super) fn event(&self, replica: &Replica, dot: &Dot) -> Option<Event> {
        let place = replica.locate(dot)?;
        let index = usize::try_from(dot.seq.checked_sub(place.first_seq)?).ok()?;
        let batch = match self.batches.find(place.position) {
            Some(batch) => batch,
            None => Arc::new(self.store.batch(place.position).ok()??.batch().ok()?),
        };
        batch.events.get(index).cloned()
    }
}

fn refused(name: &str, reason: &ConsumerError) -> ConsumeError {
    ConsumeError::Refused { name: name.to_owned(), reason: reason.clone() }
}
