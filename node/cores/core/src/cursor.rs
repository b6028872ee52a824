//! The durable cursors of named consumers.
//!
//! Only acks advance a cursor, and an ack is confirmed after the fsync of the cursor that covers it. Each
//! consumer has at most one write in flight; acks that arrive during it are merged into the next write.
//!
//! A consumer name expires after an idle timeout. Idle times are written periodically, so that they
//! accumulate across restarts. An outdated idle time is cleared immediately, so that a crash cannot expire a
//! name in use.
//!
//! A name with the idle time [`RESET_IDLE`] was *reset*: a restore or a damaged disk has lost its position. Its
//! next session starts at the present, and each one reports a gap until the consumer acknowledges it.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{Cursor, Time};

use crate::config::{Config, Defects};
use crate::error::ConsumerError;
use crate::input::{SessionId, Ticket};
use crate::output::{Output, Write};
use crate::owner::Owner;
use crate::privilege::Privilege;
use crate::timing::{RESET_IDLE, SWEEP_PERIOD_MAX};

/// A request that waits for a cursor write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiter {
    /// An ack or a deletion, to be answered.
    Ack(u64),
    /// A new consumer's session, to be opened.
    Open(SessionId),
}

#[derive(Debug, Default)]
struct Consumer {
    /// The cursor that is durable or being written; `None` while it is being removed.
    position: Option<Cursor>,
    /// Whether a gap is unacknowledged. `position` is `None` until the first session after the reset.
    is_reset: bool,
    /// Whether that gap precedes the consumer's first cursor. It is not stored.
    is_first_gap: bool,
    owner: Owner,
    /// `None` if no client has created or acknowledged it since the upgrade to release 0.12.
    privilege: Option<Privilege>,
    /// Whether `privilege` has changed since the last write began.
    is_privilege_dirty: bool,
    /// Time of the last use, or of this node's startup.
    last_used: Time,
    /// Idle time accumulated before `last_used`.
    idle_before: Duration,
    /// Whether an idle time is stored on disk.
    is_idle_stored: bool,
    /// Whether `position` has changed since the last write began.
    is_dirty: bool,
    is_writing: bool,
    /// Waiters for the write in flight.
    in_flight: Vec<Waiter>,
    /// Waiters for the next write.
    queued: Vec<Waiter>,
}

impl Consumer {
    fn idle(&self, now: Time) -> Duration {
        self.idle_before.saturating_add(now.since(self.last_used))
    }
}

#[derive(Debug)]
pub(crate) struct Cursors {
    known: BTreeMap<String, Consumer>,
    /// The transactions in flight, each with the consumer whose cursor it writes, if any.
    writes: BTreeMap<Ticket, Option<String>>,
    last_ticket: u64,
    idle_max: Duration,
    last_sweep: Time,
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
        privileges: &BTreeMap<String, Privilege>,
    ) -> Cursors {
        let mut all: BTreeMap<_, _> = idle.keys().map(|name| (name.clone(), None)).collect();
        all.extend(stored.into_iter().map(|(name, position)| (name, Some(position))));
        let known = all.into_iter().map(|(name, position)| {
            let idle_before = idle.get(&name).copied().unwrap_or_default();
            let is_reset = position.is_none() || idle_before == RESET_IDLE;
            let is_idle_stored = is_reset || !idle_before.is_zero();
            let owner = owners.get(&name).copied().unwrap_or_default();
            let privilege = privileges.get(&name).cloned();
            (
                name,
                Consumer {
                    position,
                    is_reset,
                    owner,
                    privilege,
                    idle_before,
                    is_idle_stored,
                    ..Consumer::default()
                },
            )
        });
        Cursors {
            known: known.collect(),
            writes: BTreeMap::new(),
            last_ticket: 0,
            idle_max: config.consumer_idle_max,
            last_sweep: Time::ZERO,
            consumers_max: config.consumers_max,
            acks_waiting_max: config.acks_waiting_max,
            defects: config.defects,
        }
    }

    /// Resumes the idle timers at startup.
    pub(crate) fn start(&mut self, now: Time) {
        self.last_sweep = now;
        self.known.values_mut().for_each(|consumer| consumer.last_used = now);
    }

    /// Returns the number of consumer names, and its limit.
    pub(crate) fn count(&self) -> (usize, usize) {
        (self.known.len(), self.consumers_max)
    }

    /// Resets a consumer's idle time.
    pub(crate) fn touch(&mut self, name: &str, now: Time, out: &mut Vec<Output>) {
        let Some(consumer) = self.known.get_mut(name) else { return };
        (consumer.last_used, consumer.idle_before) = (now, Duration::ZERO);
        if !consumer.is_reset && std::mem::take(&mut consumer.is_idle_stored) {
            self.persist(
                None,
                vec![Write::Idle { name: name.to_owned(), idle: Duration::ZERO }],
                out,
            );
        }
    }

    pub(crate) fn owner(&self, name: &str) -> Owner {
        let consumer = self.known.get(name).filter(|_| !self.defects.no_fencing.is_on());
        consumer.map(|consumer| consumer.owner).unwrap_or_default()
    }

    /// Stores a name's owner. Needs no waiter: the write is durable before the owner's first ack.
    pub(crate) fn set_owner(&mut self, name: &str, owner: Owner, out: &mut Vec<Output>) {
        if let Some(consumer) = self.known.get_mut(name).filter(|one| one.owner != owner) {
            consumer.owner = owner;
            self.persist(None, vec![Write::Owner { name: name.to_owned(), owner }], out);
        }
    }

    pub(crate) fn privilege(&self, name: &str) -> Option<&Privilege> {
        self.known.get(name)?.privilege.as_ref()
    }

    fn sweep_period(&self) -> Duration {
        (self.idle_max / 8).min(SWEEP_PERIOD_MAX)
    }

    /// Returns the time at which [`Cursors::sweep`] is next due.
    pub(crate) fn next_sweep(&self) -> Option<Time> {
        (!self.known.is_empty()).then(|| self.last_sweep.plus(self.sweep_period()))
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
        self.last_sweep = now;
        let (period, mut expired, mut writes) = (self.sweep_period(), Vec::new(), Vec::new());
        for (name, consumer) in &mut self.known {
            let is_removed = consumer.position.is_none() && !consumer.is_reset;
            match consumer.idle(now) {
                idle if idle < period || is_removed || is_connected(name) => {}
                idle if idle >= self.idle_max => expired.push(name.clone()),
                _ if consumer.is_reset => {}
                idle => {
                    consumer.is_idle_stored = true;
                    let idle = idle.max(RESET_IDLE * 2);
                    writes.push(Write::Idle { name: name.clone(), idle });
                }
            }
        }
        if !writes.is_empty() {
            self.persist(None, writes, out);
        }
        expired.iter().for_each(|name| self.remove(name, None, out));
    }

    /// Deletes a consumer. `waiter` completes once the deletion is durable.
    pub(crate) fn remove(&mut self, name: &str, waiter: Option<Waiter>, out: &mut Vec<Output>) {
        let Some(consumer) = self.known.get_mut(name) else { return };
        (consumer.position, consumer.owner, consumer.is_dirty) = (None, Owner::default(), true);
        (consumer.is_reset, consumer.privilege) = (false, None);
        consumer.queued.extend(waiter);
        self.write(name, out);
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Cursor> {
        self.known.get(name)?.position.as_ref()
    }

    pub(crate) fn is_reset(&self, name: &str) -> bool {
        self.known.get(name).is_some_and(|consumer| consumer.is_reset)
    }

    /// Discards the cursors of `names` in one transaction, and returns its ticket.
    pub(crate) fn reset(&mut self, names: Vec<String>, out: &mut Vec<Output>) -> Ticket {
        for name in &names {
            let Some(consumer) = self.known.get_mut(name) else { continue };
            (consumer.position, consumer.is_dirty) = (None, false);
            (consumer.is_reset, consumer.is_first_gap) = (true, false);
            consumer.is_idle_stored = true;
            // Their write would be obsolete.
            consumer.in_flight.append(&mut consumer.queued);
        }
        self.persist(
            None,
            names.into_iter().map(|name| Write::ResetCursor { name }).collect(),
            out,
        );
        Ticket(self.last_ticket)
    }

    /// Keeps a name's gap, although its first cursor has been set.
    pub(crate) fn keep_reset(&mut self, name: &str, is_first_gap: bool) {
        let Some(consumer) = self.known.get_mut(name) else { return };
        consumer.is_reset = true;
        consumer.is_first_gap |= is_first_gap;
    }

    pub(crate) fn has_first_gap(&self, name: &str) -> bool {
        self.known.get(name).is_some_and(|consumer| consumer.is_reset && consumer.is_first_gap)
    }

    /// Durably raises the GC horizon of the cursors that cover all expired streams. Other cursors are
    /// unchanged, so that their consumers receive a gap when they return.
    pub(crate) fn raise_horizon(
        &mut self,
        horizon: u32,
        has_all: impl Fn(&Cursor) -> bool,
        out: &mut Vec<Output>,
    ) {
        let mut raised = Vec::new();
        for (name, consumer) in &mut self.known {
            if let Some(position) = consumer.position.as_mut().filter(|position| has_all(position))
            {
                position.raise_horizon(horizon);
                consumer.is_dirty = true;
                raised.push(name.clone());
            }
        }
        raised.iter().for_each(|name| self.write(name, out));
    }

    /// Returns every name with its cursor and idle time, sorted by name.
    pub(crate) fn iter(&self, now: Time) -> impl Iterator<Item = (&str, &Cursor, Duration)> {
        self.known.iter().filter_map(move |(name, one)| {
            Some((name.as_str(), one.position.as_ref()?, one.idle(now)))
        })
    }

    /// Sets and persists a consumer's cursor. A client's `request` completes once it is durable, and gives the
    /// consumer that client's privilege in the same transaction.
    ///
    /// # Errors
    /// Fails if a limit is reached, leaving the cursor unchanged.
    pub(crate) fn advance(
        &mut self,
        name: &str,
        position: Cursor,
        request: Option<(Waiter, &Privilege)>,
        out: &mut Vec<Output>,
    ) -> Result<(), ConsumerError> {
        if !self.known.contains_key(name) && self.known.len() >= self.consumers_max {
            return Err(ConsumerError::TooManyConsumers { max: self.consumers_max });
        }
        let consumer = self.known.entry(name.to_owned()).or_default();
        if consumer.queued.len() >= self.acks_waiting_max {
            return Err(ConsumerError::TooManyAcks {
                name: name.to_owned(),
                max: self.acks_waiting_max,
            });
        }
        (consumer.position, consumer.is_dirty, consumer.is_reset) = (Some(position), true, false);
        if let Some((waiter, privilege)) = request {
            consumer.queued.push(waiter);
            if consumer.privilege.as_ref() != Some(privilege) {
                (consumer.privilege, consumer.is_privilege_dirty) = (Some(privilege.clone()), true);
            }
        }
        self.write(name, out);
        Ok(())
    }

    /// Submits a write of the consumer's latest cursor, unless a write is in flight.
    fn write(&mut self, name: &str, out: &mut Vec<Output>) {
        let Some(cursor) = self.known.get_mut(name).filter(|one| one.is_dirty && !one.is_writing)
        else {
            return;
        };
        (cursor.is_dirty, cursor.is_writing) = (false, true);
        cursor.in_flight = std::mem::take(&mut cursor.queued);
        let name = name.to_owned();
        let mut writes = vec![match cursor.position.clone() {
            Some(cursor) => Write::Cursor { name: name.clone(), cursor },
            None => Write::RemoveConsumer { name: name.clone() },
        }];
        if std::mem::take(&mut cursor.is_privilege_dirty)
            && let Some(privilege) = cursor.privilege.clone()
        {
            writes.push(Write::Privilege { name: name.clone(), privilege });
        }
        if self.defects.cursor_in_memory.is_on() {
            writes.clear();
        }
        if self.defects.ack_before_fsync.is_on() {
            let early = cursor.in_flight.extract_if(.., |waiter| matches!(waiter, Waiter::Ack(_)));
            out.extend(early.filter_map(|waiter| match waiter {
                Waiter::Ack(request) => Some(Output::Acked { request, result: Ok(()) }),
                Waiter::Open(_) => None,
            }));
        }
        self.persist(Some(name), writes, out);
    }

    fn persist(&mut self, name: Option<String>, writes: Vec<Write>, out: &mut Vec<Output>) {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.writes.insert(ticket, name);
        out.push(Output::Persist { ticket, writes });
    }

    /// Completes a transaction and returns its waiters, or `None` for an unknown ticket.
    pub(crate) fn on_persisted(
        &mut self,
        ticket: Ticket,
        out: &mut Vec<Output>,
    ) -> Option<Vec<Waiter>> {
        let Some(name) = self.writes.remove(&ticket)? else { return Some(Vec::new()) };
        let consumer = self.known.get_mut(&name)?;
        consumer.is_writing = false;
        let waiters = std::mem::take(&mut consumer.in_flight);
        if consumer.position.is_none() && !consumer.is_reset && !consumer.is_dirty {
            self.known.remove(&name);
        }
        self.write(&name, out);
        Some(waiters)
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self) {
        let mut written: Vec<_> = self.writes.values().flatten().collect();
        written.sort();
        let writing = self.known.iter().filter(|(_, consumer)| consumer.is_writing);
        let writing: Vec<_> = writing.map(|(name, _)| name).collect();
        assert_eq!(written, writing, "each writing consumer has one write in flight");
        for (name, consumer) in &self.known {
            let is_removed = consumer.position.is_none() && !consumer.is_reset;
            let needs_write = consumer.is_dirty || is_removed || !consumer.in_flight.is_empty();
            assert!(!needs_write || consumer.is_writing, "{name} lacks a write in flight");
            assert!(consumer.queued.is_empty() || consumer.is_dirty, "{name} lacks a next write");
        }
    }
}
