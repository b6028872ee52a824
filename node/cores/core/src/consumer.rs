//! Consumer sessions: their subscriptions, positions and limits on unacknowledged events (backpressure).
//!
//! A session follows the local order, which never repeats an event, and skips the events that its cursor
//! covers, including those that arrive later. It waits only for facts that are unknown until this node has
//! caught up:
//! - the predecessors of stream incarnations that the cursor names and that have not started on this node;
//! - whether the consumer has received another event with the same key on another node.
//!
//! These waits are bounded. The node tracks each event's wait time across sessions, and on timeout marks the
//! event as lost in the cursor, so that no node waits for it again. See [`position`]. A cursor carries
//! the time waited to another agent, but the last 30 s or more must pass at one agent.

mod position;
mod restore;
mod session;

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::cursor::{Entry, Slot, Subscribed};
use cairn_gossip::{Absent, Cursor, STREAMS_MAX, Time, VersionVector};

use self::position::Position;
pub(crate) use self::restore::Restore;
use self::session::{Phase, Session};
use crate::config::{Config, Defects};
use crate::cursor::{Cursors, Waiter};
use crate::error::ConsumerError;
use crate::input::{NAME_BYTES_MAX, SessionId, Subscription, TOPICS_MAX, Ticket};
use crate::log::{Filter, Log};
use crate::output::{Gap, Output};
use crate::privilege::Privilege;
use crate::timing::{INSTANT_AHEAD_MS_MAX, SUBSCRIBED_RETENTION_MS};

/// Number of epochs after which an idle consumer's cursor is renewed, before it can expire.
const RENEWAL_EPOCHS: u32 = 2;

/// A request to open a session. See [`Input::Open`](crate::Input::Open).
#[derive(Debug)]
pub(crate) struct Open {
    pub(crate) session: SessionId,
    pub(crate) subscription: Subscription,
    pub(crate) wall_ms: u64,
    /// The wall time of a new consumer's first request, if this one is a retry; otherwise `wall_ms`.
    pub(crate) subscribed_ms: u64,
}

/// The time and the replica's state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NodeState {
    pub(crate) now: Time,
    /// The latest known epoch.
    pub(crate) epoch: u32,
    /// See [`Replica::era`](cairn_gossip::Replica::era).
    pub(crate) era: u64,
    /// See [`Replica::is_synchronized`](cairn_gossip::Replica::is_synchronized).
    pub(crate) is_synchronized: bool,
    pub(crate) has_peers: bool,
}

/// All sessions and cursors of this node.
#[derive(Debug)]
pub(crate) struct Consumers {
    sessions: BTreeMap<SessionId, Session>,
    by_name: BTreeMap<String, SessionId>,
    cursors: Cursors,
    pub(crate) node: NodeState,
    unacked_max: usize,
    sessions_max: usize,
    cursor_wait_max: Duration,
    cursor_lost_after: Duration,
    /// Events that sessions wait for.
    absent: Absent,
    defects: Defects,
}

impl Consumers {
    pub(crate) fn new(config: &Config, cursors: Cursors) -> Consumers {
        Consumers {
            sessions: BTreeMap::new(),
            by_name: BTreeMap::new(),
            cursors,
            node: NodeState::default(),
            unacked_max: config.unacked_max.max(1),
            sessions_max: config.sessions_max,
            cursor_wait_max: config.cursor_wait_max,
            cursor_lost_after: config.cursor_lost_after,
            absent: Absent::default(),
            defects: config.defects,
        }
    }

    /// Returns the consumers whose sessions are blocked on missing events.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &str> {
        self.sessions
            .values()
            .filter(|one| one.blocked_since.is_some())
            .map(|one| one.name.as_str())
    }

    /// Returns whether any session depends on [`Log::running`].
    pub(crate) fn has_unresolved(&self) -> bool {
        self.sessions.values().any(|session| !session.position.is_resolved())
    }

    pub(crate) fn start(&mut self) {
        self.cursors.start(self.node.now);
    }

    /// Returns the number of consumer names, and its limit.
    pub(crate) fn count(&self) -> (usize, usize) {
        self.cursors.count()
    }

    /// Returns whether the session must wait for a peer to supply the join point or the current epoch.
    pub(crate) fn needs_peer(&self, open: &Open, has_join_point: bool) -> bool {
        match &open.subscription.cursor {
            Some(cursor) => cursor.horizon() > self.node.epoch && !self.node.is_synchronized,
            None => !has_join_point && !self.contains(&open.subscription.name),
        }
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.cursors.get(name).is_some()
    }

    pub(crate) fn has_first_gap(&self, name: &str) -> bool {
        self.cursors.has_first_gap(name)
    }

    /// See [`Input::Open`](crate::Input::Open). `newest` returns where a new consumer starts, and whether
    /// that is a gap.
    pub(crate) fn open(
        &mut self,
        open: Open,
        newest: impl FnOnce() -> (Cursor, bool),
        log: &Log,
        out: &mut Vec<Output>,
    ) {
        let session = open.session;
        if let Err(reason) = self.try_open(open, newest, log, out) {
            out.push(Output::Closed { session, reason });
        }
    }

    fn try_open(
        &mut self,
        Open { session: id, subscription, wall_ms, subscribed_ms }: Open,
        newest: impl FnOnce() -> (Cursor, bool),
        log: &Log,
        out: &mut Vec<Output>,
    ) -> Result<(), ConsumerError> {
        let Subscription { name, cursor, topics, channels, age_max, instance, privilege } =
            subscription;
        self.admit(id, &name, &topics)?;
        authorize(&name, self.cursors.privilege(&name), &privilege)?;
        let owner = self.cursors.owner(&name).after_open(instance);
        let owner = owner.ok_or_else(|| ConsumerError::Fenced { name: name.clone() })?;
        let stored = self.cursors.get(&name).cloned();
        let was_reset = self.cursors.is_reset(&name);
        let mut has_gap = was_reset && cursor.is_none();
        let is_new = stored.is_none();
        let is_stored = !is_new && !has_gap && cursor.is_none();
        let newest = || {
            let (start, skips) = newest();
            has_gap |= skips;
            start
        };
        let mut from = self.start_cursor(cursor.or(stored), newest, (wall_ms, subscribed_ms));
        self.mark_lost(&mut from, log)?;

        let (filter, redelivers) = (Filter { topics, channels }, self.defects.deliver_again);
        let mut session = Session::new(name.clone(), filter, from.clone(), log, redelivers);
        let cutoff_ms = |age: Duration| wall_ms.checked_sub(age.as_millis().try_into().ok()?);
        session.cutoff = age_max.and_then(cutoff_ms).map(|cutoff_ms| (self.node.now, cutoff_ms));
        session.renews_stored =
            is_stored && from.is_older_than(self.node.epoch.saturating_sub(RENEWAL_EPOCHS - 1));
        if is_new {
            // The first cursor must survive a crash too: without it, a consumer that has acked
            // nothing yet would start at a later "now" and lose what was published in between.
            session.phase = Phase::Opening;
            self.cursors.advance(&name, from, Some((Waiter::Open(id), &privilege)), out)?;
        }
        if has_gap {
            session.gap = Some(Gap::UNKNOWN);
            self.cursors.keep_reset(&name, !was_reset);
        }
        if let Some(older) = self.by_name.get(&name).copied() {
            self.end(older, ConsumerError::Superseded { name: name.clone() }, out);
        }
        self.cursors.touch(&name, self.node.now, out);
        self.cursors.set_owner(&name, owner, out);
        self.by_name.insert(name, id);
        self.sessions.insert(id, session);
        self.pump_one(id, log, out);
        Ok(())
    }

    /// Returns a session's initial cursor, without obsolete metadata.
    fn start_cursor(
        &self,
        known: Option<Cursor>,
        newest: impl FnOnce() -> Cursor,
        (wall_ms, subscribed_ms): (u64, u64),
    ) -> Cursor {
        let is_recent = |at_ms: u64| wall_ms.saturating_sub(at_ms) < SUBSCRIBED_RETENTION_MS;
        let mut cursor = known.unwrap_or_else(|| {
            let (mut cursor, era) = (newest(), self.node.era);
            let era = if is_recent(era * 1_000) { era } else { 0 };
            cursor.subscribed = Some(Subscribed { at_ms: subscribed_ms, era });
            cursor
        });
        cursor.subscribed.take_if(|start| !is_recent(start.at_ms));
        let limit_ms = wall_ms.saturating_add(INSTANT_AHEAD_MS_MAX);
        cursor.clear_instants_after(if self.defects.forget_instants.is_on() {
            0
        } else {
            limit_ms
        });
        cursor
    }

    fn admit(
        &self,
        session: SessionId,
        name: &str,
        topics: &[String],
    ) -> Result<(), ConsumerError> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(ConsumerError::NameLength {
                actual_bytes: name.len(),
                bytes_max: NAME_BYTES_MAX,
            });
        }
        if topics.len() > TOPICS_MAX {
            return Err(ConsumerError::TooManyTopics { actual: topics.len(), max: TOPICS_MAX });
        }
        if self.sessions.contains_key(&session) {
            return Err(ConsumerError::SessionInUse { session });
        }
        if self.sessions.len() >= self.sessions_max && !self.by_name.contains_key(name) {
            return Err(ConsumerError::TooManySessions { max: self.sessions_max });
        }
        Ok(())
    }

    /// See [`Input::Ack`](crate::Input::Ack).
    pub(crate) fn ack(
        &mut self,
        request: u64,
        (name, instance): (&str, Option<u64>),
        cursor: Cursor,
        privilege: &Privilege,
        log: &Log,
        out: &mut Vec<Output>,
    ) {
        let result = self.try_ack(request, (name, instance), cursor, privilege, log, out);
        if result.is_err() {
            out.push(Output::Acked { request, result });
        }
    }

    fn try_ack(
        &mut self,
        request: u64,
        (name, instance): (&str, Option<u64>),
        mut cursor: Cursor,
        privilege: &Privilege,
        log: &Log,
        out: &mut Vec<Output>,
    ) -> Result<(), ConsumerError> {
        authorize(name, self.cursors.privilege(name), privilege)?;
        if instance.is_some_and(|number| self.cursors.owner(name).fences(number)) {
            return Err(ConsumerError::Fenced { name: name.to_owned() });
        }
        // A consumer that was reset may still know its position.
        let start = self.cursors.is_reset(name).then(|| cursor.clone());
        let Some(stored) = self.cursors.get(name).or(start.as_ref()) else {
            return Err(ConsumerError::UnknownConsumer { name: name.to_owned() });
        };
        let id = self.by_name.get(name).copied();
        // A session may resume from before the stored cursor, so its acks are joined with its own position.
        // An out-of-order ack never moves the cursor back.
        cursor.join(id.and_then(|id| self.sessions.get(&id)).map_or(stored, |open| &open.acked));
        self.mark_lost(&mut cursor, log)?;
        log.compact(&mut cursor);
        let resolved = Position::new(cursor, log);
        if resolved.is_blocked() || resolved.cursor.len() > STREAMS_MAX {
            return Err(ConsumerError::CursorAhead { streams: resolved.awaited().count() });
        }
        let request = Some((Waiter::Ack(request), privilege));
        self.cursors.advance(name, resolved.cursor.clone(), request, out)?;
        self.cursors.touch(name, self.node.now, out);
        let Some((id, open)) = id.and_then(|id| Some((id, self.sessions.get_mut(&id)?))) else {
            return Ok(());
        };
        open.unacked.retain(|dot| !resolved.seen.contains(dot));
        // The consumer has received more at another node.
        if !open.position.seen.dominates(&resolved.seen) || resolved.awaited().next().is_some() {
            open.position.cursor.join(&resolved.cursor);
            log.compact(&mut open.position.cursor);
            open.position = Position::new(std::mem::take(&mut open.position.cursor), log);
        }
        open.acked = resolved.cursor;
        self.pump_one(id, log, out);
        Ok(())
    }

    /// See [`Input::Delete`](crate::Input::Delete).
    pub(crate) fn delete(
        &mut self,
        request: u64,
        name: String,
        privilege: &Privilege,
        out: &mut Vec<Output>,
    ) {
        if !self.contains(&name) && !self.cursors.is_reset(&name) {
            return out.push(Output::Acked {
                request,
                result: Err(ConsumerError::UnknownConsumer { name }),
            });
        }
        // A consumer without a recorded privilege may be a local game's.
        let required = self.cursors.privilege(&name).cloned().unwrap_or_default();
        if let Err(reason) = authorize(&name, Some(&required), privilege) {
            return out.push(Output::Acked { request, result: Err(reason) });
        }
        if let Some(session) = self.by_name.get(&name).copied() {
            self.end(session, ConsumerError::Deleted { name: name.clone() }, out);
        }
        self.cursors.remove(&name, Some(Waiter::Ack(request)), out);
    }

    /// See [`Input::Close`](crate::Input::Close).
    pub(crate) fn close(&mut self, session: SessionId, out: &mut Vec<Output>) {
        if let Some(closed) = self.sessions.remove(&session)
            && self.by_name.get(&closed.name) == Some(&session)
        {
            self.by_name.remove(&closed.name);
            self.cursors.touch(&closed.name, self.node.now, out);
        }
    }

    fn end(&mut self, session: SessionId, reason: ConsumerError, out: &mut Vec<Output>) {
        self.close(session, out);
        out.push(Output::Closed { session, reason });
    }

    /// Completes the requests that waited for a cursor write. Returns false for an unknown ticket.
    pub(crate) fn on_persisted(
        &mut self,
        ticket: Ticket,
        log: &Log,
        out: &mut Vec<Output>,
    ) -> bool {
        let Some(waiters) = self.cursors.on_persisted(ticket, out) else {
            return false;
        };
        for waiting in waiters {
            match waiting {
                Waiter::Ack(request) => out.push(Output::Acked { request, result: Ok(()) }),
                Waiter::Open(session) => {
                    let Some(opened) = self.sessions.get_mut(&session) else {
                        continue;
                    };
                    if opened.phase == Phase::Opening {
                        opened.phase = Phase::Resolving;
                    }
                    self.pump_one(session, log, out);
                }
            }
        }
        true
    }

    /// Marks the entries of `cursor` whose wait has timed out as lost.
    ///
    /// Entries of a later epoch never count as lost: either this node is partitioned, or the cursor predates
    /// a rebuild of the fleet, and its GC horizon would hide the new fleet's events.
    fn mark_lost(&self, cursor: &mut Cursor, log: &Log) -> Result<(), ConsumerError> {
        let NodeState { now, epoch, is_synchronized, has_peers, .. } = self.node;
        let is_overdue = |(slot, entry): &(Slot, Entry)| {
            !entry.is_lost && self.absent.is_lost(slot, entry.seq, (now, self.cursor_lost_after))
        };
        let missing = log.missing(cursor);
        let overdue: Vec<_> = missing.iter().copied().filter(is_overdue).collect();
        let cursor_epoch = overdue.iter().map(|(slot, _)| slot.0).fold(cursor.horizon(), u32::max);
        if !is_synchronized
            && (cursor_epoch > epoch || log.unresolved(cursor).iter().any(is_overdue))
        {
            return Err(ConsumerError::NotSynchronized);
        }
        if cursor_epoch > epoch {
            return Err(ConsumerError::CursorFromLaterEpoch { cursor_epoch, epoch });
        }
        // While this node catches up, the events may still arrive.
        for (slot, _) in overdue.iter().filter(|_| is_synchronized || !has_peers) {
            cursor.get_mut(slot).into_iter().for_each(|entry| entry.is_lost = true);
        }
        let missing = BTreeMap::from_iter(missing);
        cursor.set_waits(|slot, entry| {
            let is_awaited = !entry.is_lost && missing.contains_key(slot);
            if is_awaited { self.absent.waited_s(slot, entry, now) } else { 0 }
        });
        if self.defects.cut_lost_incarnations.is_on() {
            let lost = log.unresolved(cursor).into_iter().filter(|(_, entry)| entry.is_lost);
            lost.for_each(|(slot, _)| cursor.rewind(&slot, 0));
        }
        Ok(())
    }

    /// Delivers further events to all sessions after the log has changed.
    pub(crate) fn pump(&mut self, log: &Log, out: &mut Vec<Output>) {
        let all: Vec<SessionId> = self.sessions.keys().copied().collect();
        all.into_iter().for_each(|id| self.pump_one(id, log, out));
    }

    fn pump_one(&mut self, id: SessionId, log: &Log, out: &mut Vec<Output>) {
        if let Err(reason) = self.try_pump(id, log, out) {
            self.end(id, reason, out);
        }
    }

    fn try_pump(
        &mut self,
        id: SessionId,
        log: &Log,
        out: &mut Vec<Output>,
    ) -> Result<(), ConsumerError> {
        let Some(Session { position, .. }) = self.sessions.get(&id) else { return Ok(()) };
        let mut awaiting = position.awaited().next().map(|_| position.cursor.clone());
        if let Some(cursor) = &mut awaiting {
            if !self.defects.polls_wait_forever.is_on() {
                self.absent.track(position.awaited(), self.node.now);
            }
            self.mark_lost(cursor, log)?;
        }
        let Some(session) = self.sessions.get_mut(&id) else { return Ok(()) };
        if let Some(settled) = awaiting {
            session.position.cursor = settled;
        }
        let pumped = session.pump(id, self.unacked_max, log, self.node, out);
        pumped.map_err(|_| ConsumerError::Overtaken { name: session.name.clone() })?;
        let Some(sent_in) = session.cursor_epoch else { return Ok(()) };
        if std::mem::take(&mut session.renews_stored) && session.blocked_since.is_none() {
            self.cursors.advance(&session.name, session.position.cursor.clone(), None, out)?;
        }
        match self.node.epoch.saturating_sub(sent_in) >= RENEWAL_EPOCHS {
            true if session.unacked.is_empty() => Err(ConsumerError::Idle),
            _ => Ok(()),
        }
    }

    /// Expires unused names, and closes long-blocked sessions so that they can try another node.
    pub(crate) fn expire(&mut self, log: &Log, out: &mut Vec<Output>) {
        self.cursors.sweep(|name| self.by_name.contains_key(name), self.node.now, out);
        let overdue = |since: Time| self.node.now.since(since) >= self.cursor_wait_max;
        let overdue =
            self.sessions.iter().filter(|(_, session)| session.blocked_since.is_some_and(overdue));
        for id in overdue.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.pump_one(id, log, out);
            let Some(session) =
                self.sessions.get(&id).filter(|session| session.blocked_since.is_some())
            else {
                continue;
            };
            self.absent.track(session.position.awaited(), self.node.now);
            let streams = session.position.awaited().count();
            self.end(id, ConsumerError::CursorAhead { streams }, out);
        }
    }

    /// Resumes the sessions that yielded during a long scan.
    pub(crate) fn resume_scans(&mut self, log: &Log, out: &mut Vec<Output>) {
        let scanning = self.sessions.iter().filter(|(_, session)| session.has_yielded);
        let scanning: Vec<SessionId> = scanning.map(|(id, _)| *id).collect();
        scanning.into_iter().for_each(|id| self.pump_one(id, log, out));
    }

    /// Returns the time at which [`Consumers::expire`] or [`Consumers::resume_scans`] is next due.
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        if self.sessions.values().any(|session| session.has_yielded) {
            return Some(self.node.now);
        }
        let first = self.sessions.values().filter_map(|session| session.blocked_since).min();
        first
            .map(|since| since.plus(self.cursor_wait_max))
            .into_iter()
            .chain(self.cursors.next_sweep())
            .min()
    }

    /// Expires the streams below `horizon`, which then count as seen. `log` still contains them, or is `None`
    /// if this node was offline too long to know which events consumers missed.
    pub(crate) fn raise_horizon(&mut self, horizon: u32, log: Option<&Log>, out: &mut Vec<Output>) {
        if let Some(log) = log {
            let old =
                log.delivered().iter().filter(|(stream, _)| stream.incarnation.epoch < horizon);
            let old: VersionVector = old.map(|(stream, seq)| (*stream, *seq)).collect();
            let has_all = |cursor: &Cursor| log.seen(cursor).dominates(&old);
            self.cursors.raise_horizon(horizon, has_all, out);
        }
        self.absent.expire(horizon);
        for session in self.sessions.values_mut() {
            session.position.cursor.raise_horizon(horizon);
            session.position.seen.raise_horizon(horizon);
            session.acked.raise_horizon(horizon);
        }
    }

    /// Returns every consumer in the scope of `client`, with its cursor and its idle time, which is `None` while it
    /// has a session.
    pub(crate) fn iter(
        &self,
        client: &Privilege,
        now: Time,
    ) -> impl Iterator<Item = (&str, &Cursor, Option<Duration>)> {
        let all = self.cursors.iter(now).filter(|(name, ..)| {
            client.includes_scope(self.cursors.privilege(name).unwrap_or(&Privilege::default()))
        });
        all.map(|(name, cursor, idle)| {
            (name, cursor, (!self.by_name.contains_key(name)).then_some(idle))
        })
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self, log: &Log) {
        assert!(self.sessions.len() <= self.sessions_max, "{} sessions", self.sessions.len());
        assert_eq!(self.by_name.len(), self.sessions.len(), "sessions by name");
        for (id, session) in &self.sessions {
            assert_eq!(self.by_name.get(&session.name), Some(id), "session of {}", session.name);
            assert!(self.contains(&session.name), "{} has a session, but no cursor", session.name);
            session.check_invariants(self.unacked_max, log);
        }
        self.cursors.check_invariants();
    }
}

fn authorize(
    name: &str,
    required: Option<&Privilege>,
    client: &Privilege,
) -> Result<(), ConsumerError> {
    match required.is_none_or(|required| client.includes(required)) {
        true => Ok(()),
        false => Err(ConsumerError::Forbidden { name: name.to_owned() }),
    }
}

#[cfg(test)]
mod tests;
