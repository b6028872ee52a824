//! The durable cursors of named consumers.
//!
//! Only acks advance a cursor, and an ack is confirmed after the fsync of the cursor that covers it. Each
//! consumer has at most one write in flight; acks that arrive during it are merged into the next write.
//!
//! A name expires when it has been unused for long. Idle times are written periodically, so that they add up across
//! restarts; one that is outdated is cleared at once, so that a crash cannot expire a name in use.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{Cursor, Time};

use crate::config::{Config, Defects};
use crate::error::ConsumerError;
use crate::input::{SessionId, Ticket};
use crate::output::{Output, Write};
use crate::owner::Owner;

/// Whoever waits for a cursor to be durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiting {
    /// An ack or a deletion, to be answered.
    Ack(u64),
    /// A new consumer's session, to be opened.
    Open(SessionId),
}

#[derive(Debug, Default)]
struct Consumer {
    /// The cursor that is durable or being written; `None` while it is being removed.
    at: Option<Cursor>,
    owner: Owner,
    /// When it was last used, or this node started.
    used: Time,
    /// How long it had been unused by then.
    idle_before: Duration,
    /// An idle time is on the disk.
    is_idle_stored: bool,
    /// `at` has changed since the last write began.
    is_stale: bool,
    is_writing: bool,
    /// Waiting for the write in flight.
    written: Vec<Waiting>,
    /// Waiting for the write after it.
    next: Vec<Waiting>,
}

impl Consumer {
    fn idle(&self, now: Time) -> Duration {
        self.idle_before.saturating_add(now.since(self.used))
    }
}

/// The longest time between two writes of idle times: what a restart can add to a name's life.
const SWEEP_PERIOD_MAX: Duration = Duration::from_secs(3_600);

/// All cursors of this node.
#[derive(Debug)]
pub(crate) struct Cursors {
    known: BTreeMap<String, Consumer>,
    /// By transaction in flight: whose cursor it carries, if any.
    writes: BTreeMap<Ticket, Option<String>>,
    /// The last ticket that was given out.
    tickets: u64,
    idle_max: Duration,
    swept: Time,
    consumers_max: usize,
    acks_waiting_max: usize,
    defects: Defects,
}

impl Cursors {
    pub(crate) fn new(
        config: &Config,
        stored: BTreeMap<String, Cursor>,
        idle: &BTreeMap<String, Duration>,
        owners: &BTreeMap<String, Owner>,
    ) -> Cursors {
        let known = stored.into_iter().map(|(name, at)| {
            let idle_before = idle.get(&name).copied().unwrap_or_default();
            let is_idle_stored = !idle_before.is_zero();
            let owner = owners.get(&name).copied().unwrap_or_default();
            (
                name,
                Consumer {
                    at: Some(at),
                    owner,
                    idle_before,
                    is_idle_stored,
                    ..Consumer::default()
                },
            )
        });
        Cursors {
            known: known.collect(),
            writes: BTreeMap::new(),
            tickets: 0,
            idle_max: config.consumer_idle_max,
            swept: Time::ZERO,
            consumers_max: config.consumers_max,
            acks_waiting_max: config.acks_waiting_max,
            defects: config.defects,
        }
    }

    /// The node starts: idle times go on from here.
    pub(crate) fn start(&mut self, now: Time) {
        self.swept = now;
        self.known.values_mut().for_each(|consumer| consumer.used = now);
    }

    /// The number of names, and its limit.
    pub(crate) fn count(&self) -> (usize, usize) {
        (self.known.len(), self.consumers_max)
    }

    /// A consumer is in use.
    pub(crate) fn touch(&mut self, name: &str, now: Time, out: &mut Vec<Output>) {
        let Some(consumer) = self.known.get_mut(name) else { return };
        (consumer.used, consumer.idle_before) = (now, Duration::ZERO);
        if std::mem::take(&mut consumer.is_idle_stored) {
            self.persist(
                None,
                vec![Write::Idle { name: name.to_owned(), idle: Duration::ZERO }],
                out,
            );
        }
    }

    pub(crate) fn owner(&self, name: &str) -> Owner {
        let consumer = self.known.get(name).filter(|_| !self.defects.no_fencing);
        consumer.map(|consumer| consumer.owner).unwrap_or_default()
    }

    /// Nothing waits for this write: it is durable before the new owner's first acknowledgement.
    pub(crate) fn set_owner(&mut self, name: &str, owner: Owner, out: &mut Vec<Output>) {
        if let Some(consumer) = self.known.get_mut(name).filter(|one| one.owner != owner) {
            consumer.owner = owner;
            self.persist(None, vec![Write::Owner { name: name.to_owned(), owner }], out);
        }
    }

    fn sweep_period(&self) -> Duration {
        (self.idle_max / 8).min(SWEEP_PERIOD_MAX)
    }

    /// When [`Cursors::sweep`] has something to do.
    pub(crate) fn next_sweep(&self) -> Option<Time> {
        (!self.known.is_empty()).then(|| self.swept.plus(self.sweep_period()))
    }

    /// Removes the names that have expired, and writes the idle times of the others.
    pub(crate) fn sweep(
        &mut self,
        is_connected: impl Fn(&str) -> bool,
        now: Time,
        out: &mut Vec<Output>,
    ) {
        if self.next_sweep().is_none_or(|due| now < due) {
            return;
        }
        self.swept = now;
        let (period, mut expired, mut writes) = (self.sweep_period(), Vec::new(), Vec::new());
        for (name, consumer) in &mut self.known {
            match consumer.idle(now) {
                idle if idle < period || consumer.at.is_none() || is_connected(name) => {}
                idle if idle >= self.idle_max => expired.push(name.clone()),
                idle => {
                    consumer.is_idle_stored = true;
                    writes.push(Write::Idle { name: name.clone(), idle });
                }
            }
        }
        if !writes.is_empty() {
            self.persist(None, writes, out);
        }
        expired.iter().for_each(|name| self.remove(name, None, out));
    }

    /// Forgets a consumer; `waiting` is told once that is durable.
    pub(crate) fn remove(&mut self, name: &str, waiting: Option<Waiting>, out: &mut Vec<Output>) {
        let Some(consumer) = self.known.get_mut(name) else { return };
        (consumer.at, consumer.owner, consumer.is_stale) = (None, Owner::default(), true);
        consumer.next.extend(waiting);
        self.write(name, out);
    }

    /// Where a consumer is; `None` for one that never was here.
    pub(crate) fn get(&self, name: &str) -> Option<&Cursor> {
        self.known.get(name)?.at.as_ref()
    }

    /// Lives of epochs below `floor` are forgotten. Who had seen all of them goes on from there, durably;
    /// the cursors of the others stay, so that they are told when they come back.
    pub(crate) fn raise(
        &mut self,
        floor: u32,
        has_all: impl Fn(&Cursor) -> bool,
        out: &mut Vec<Output>,
    ) {
        let mut raised = Vec::new();
        for (name, consumer) in &mut self.known {
            if let Some(at) = consumer.at.as_mut().filter(|at| has_all(at)) {
                at.raise_horizon(floor);
                consumer.is_stale = true;
                raised.push(name.clone());
            }
        }
        raised.iter().for_each(|name| self.write(name, out));
    }

    /// Every name with its cursor and its idle time, in order of names.
    pub(crate) fn iter(&self, now: Time) -> impl Iterator<Item = (&str, &Cursor, Duration)> {
        self.known
            .iter()
            .filter_map(move |(name, one)| Some((name.as_str(), one.at.as_ref()?, one.idle(now))))
    }

    /// Moves a consumer to `at` and makes that durable; `waiting` is told afterwards.
    ///
    /// # Errors
    /// When a limit is reached; the cursor is unchanged.
    pub(crate) fn advance(
        &mut self,
        name: &str,
        at: Cursor,
        waiting: Option<Waiting>,
        out: &mut Vec<Output>,
    ) -> Result<(), ConsumerError> {
        if !self.known.contains_key(name) && self.known.len() >= self.consumers_max {
            return Err(ConsumerError::TooManyConsumers { max: self.consumers_max });
        }
        let cursor = self.known.entry(name.to_owned()).or_default();
        if cursor.next.len() >= self.acks_waiting_max {
            return Err(ConsumerError::TooManyAcks {
                name: name.to_owned(),
                max: self.acks_waiting_max,
            });
        }
        (cursor.at, cursor.is_stale) = (Some(at), true);
        cursor.next.extend(waiting);
        self.write(name, out);
        Ok(())
    }

    /// Hands over one write of the consumer's newest cursor, unless one is in flight.
    fn write(&mut self, name: &str, out: &mut Vec<Output>) {
        let Some(cursor) = self.known.get_mut(name).filter(|one| one.is_stale && !one.is_writing)
        else {
            return;
        };
        (cursor.is_stale, cursor.is_writing) = (false, true);
        cursor.written = std::mem::take(&mut cursor.next);
        let name = name.to_owned();
        let mut writes = vec![match cursor.at.clone() {
            Some(cursor) => Write::Cursor { name: name.clone(), cursor },
            None => Write::RemoveConsumer { name: name.clone() },
        }];
        if self.defects.cursor_in_memory {
            writes.clear();
        }
        if self.defects.ack_before_fsync {
            let early = cursor.written.extract_if(.., |waiting| matches!(waiting, Waiting::Ack(_)));
            out.extend(early.filter_map(|waiting| match waiting {
                Waiting::Ack(request) => Some(Output::Acked { request, result: Ok(()) }),
                Waiting::Open(_) => None,
            }));
        }
        self.persist(Some(name), writes, out);
    }

    fn persist(&mut self, name: Option<String>, writes: Vec<Write>, out: &mut Vec<Output>) {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        self.writes.insert(ticket, name);
        out.push(Output::Persist { ticket, writes });
    }

    /// A transaction is durable. Returns who waited for it, `None` when it was not one of ours.
    pub(crate) fn persisted(
        &mut self,
        ticket: Ticket,
        out: &mut Vec<Output>,
    ) -> Option<Vec<Waiting>> {
        let Some(name) = self.writes.remove(&ticket)? else { return Some(Vec::new()) };
        let cursor = self.known.get_mut(&name)?;
        cursor.is_writing = false;
        let told = std::mem::take(&mut cursor.written);
        if cursor.at.is_none() && !cursor.is_stale {
            self.known.remove(&name);
        }
        self.write(&name, out);
        Some(told)
    }
}
