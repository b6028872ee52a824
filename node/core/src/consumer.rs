//! Consumer sessions: their subscriptions, positions and limits on unacknowledged events (backpressure).
//!
//! A session follows the local order, which never repeats an event, and skips the events that its cursor
//! covers, including those that arrive later. It waits only for facts that are unknown until this node has
//! caught up:
//! - the predecessors of stream incarnations that the cursor names and that have not started on this node;
//! - whether the consumer has received another event with the same key on another node.
//!
//! Those waits are bounded (I19). The node remembers since when each event is awaited, across sessions, and then
//! counts it as lost with its host.

mod session;

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{Absent, Cursor, Stream, Time, VersionVector};

use self::session::{Phase, Session};
use crate::config::{Config, Defects};
use crate::cursor::{Cursors, Waiting};
use crate::error::ConsumerError;
use crate::input::{NAME_BYTES_MAX, SessionId, TOPICS_MAX, Ticket};
use crate::log::{Filter, Log};
use crate::output::Output;

/// A consumer asks for events: see [`Input::Open`](crate::Input::Open).
#[derive(Debug)]
pub(crate) struct Open {
    pub(crate) session: SessionId,
    pub(crate) name: String,
    pub(crate) cursor: Option<Cursor>,
    pub(crate) filter: Filter,
}

/// All sessions and cursors of this node.
#[derive(Debug)]
pub(crate) struct Consumers {
    sessions: BTreeMap<SessionId, Session>,
    by_name: BTreeMap<String, SessionId>,
    cursors: Cursors,
    now: Time,
    /// The newest epoch that this node has heard of.
    epoch: u32,
    /// See [`Replica::is_synchronized`](cairn_gossip::Replica::is_synchronized).
    is_synchronized: bool,
    unacked_max: usize,
    sessions_max: usize,
    cursor_wait_max: Duration,
    cursor_lost_after: Duration,
    /// Events that sessions wait for.
    absent: Absent,
    defects: Defects,
}

impl Consumers {
    pub(crate) fn new(
        config: &Config,
        stored: BTreeMap<String, Cursor>,
        idle: &BTreeMap<String, Duration>,
    ) -> Consumers {
        Consumers {
            sessions: BTreeMap::new(),
            by_name: BTreeMap::new(),
            cursors: Cursors::new(config, stored, idle),
            now: Time::ZERO,
            epoch: 0,
            is_synchronized: false,
            unacked_max: config.unacked_max.max(1),
            sessions_max: config.sessions_max,
            cursor_wait_max: config.cursor_wait_max,
            cursor_lost_after: config.cursor_lost_after,
            absent: Absent::default(),
            defects: config.defects,
        }
    }

    /// The time and the replica's state for what is asked next.
    pub(crate) fn at(&mut self, now: Time, epoch: u32, is_synchronized: bool) {
        (self.now, self.epoch, self.is_synchronized) = (now, epoch, is_synchronized);
    }

    /// The node starts.
    pub(crate) fn start(&mut self) {
        self.cursors.start(self.now);
    }

    /// The number of names, and its limit.
    pub(crate) fn count(&self) -> (usize, usize) {
        self.cursors.count()
    }

    /// Whether a peer must first tell where this session starts, or which epoch it is.
    pub(crate) fn needs_peer(&self, open: &Open, has_compared: bool) -> bool {
        match &open.cursor {
            Some(cursor) => cursor.floor() > self.epoch && !self.is_synchronized,
            None => !has_compared && !self.knows(&open.name),
        }
    }

    /// Whether a cursor is stored under this name.
    pub(crate) fn knows(&self, name: &str) -> bool {
        self.cursors.get(name).is_some()
    }

    /// See [`Input::Open`](crate::Input::Open). `newest` is where a new consumer starts.
    pub(crate) fn open(
        &mut self,
        open: Open,
        newest: impl FnOnce() -> Cursor,
        log: &Log,
        out: &mut Vec<Output>,
    ) {
        let Open { session, name, cursor: presented, filter } = open;
        let stored = self.cursors.get(&name).cloned();
        let is_new = stored.is_none();
        let from = presented.or(stored).unwrap_or_else(newest);
        let admitted =
            self.admit(session, &name, &filter.topics).and_then(|()| self.usable(from, log));
        let from = match admitted {
            Ok(from) => from,
            Err(reason) => return out.push(Output::Closed { session, reason }),
        };
        if let Some(older) = self.by_name.get(&name).copied() {
            self.end(older, ConsumerError::Superseded { name: name.clone() }, out);
        }
        self.cursors.touch(&name, self.now, out);
        self.by_name.insert(name.clone(), session);
        let opened =
            Session::new(name.clone(), filter, from.clone(), log, self.defects.deliver_again);
        self.sessions.insert(session, opened);
        if !is_new {
            return self.opened(session, log, out);
        }
        // The first cursor must survive a crash too: without it, a consumer that has acked
        // nothing yet would start at a later "now" and lose what was published in between.
        if let Some(opened) = self.sessions.get_mut(&session) {
            opened.phase = Phase::Opening;
        }
        let waiting = Waiting::Open(session);
        let written = self.cursors.advance(&name, from, waiting, out);
        if let Err(reason) = written {
            self.end(session, reason, out);
        } else {
            self.cursors.touch(&name, self.now, out);
        }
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
        name: &str,
        cursor: &Cursor,
        log: &Log,
        out: &mut Vec<Output>,
    ) {
        if let Err(error) = self.try_ack(request, name, cursor, log, out) {
            out.push(Output::Acked { request, result: Err(error) });
        }
    }

    fn try_ack(
        &mut self,
        request: u64,
        name: &str,
        cursor: &Cursor,
        log: &Log,
        out: &mut Vec<Output>,
    ) -> Result<(), ConsumerError> {
        let Some(stored) = self.cursors.get(name) else {
            return Err(ConsumerError::UnknownConsumer { name: name.to_owned() });
        };
        let cursor = self.seen(cursor, log)?;
        let session = self.by_name.get(name).copied();
        // A session resumes where the consumer said, which may be below what was stored: from
        // there its own acks count. An ack out of order never moves it back.
        let mut at = match session.and_then(|session| self.sessions.get(&session)) {
            Some(open) if open.phase == Phase::Streaming => open.acked.clone(),
            Some(open) => self.seen(&open.cursor, log)?,
            None => self.seen(stored, log)?,
        };
        at.join(&cursor);
        let short = log.lives.cursor(&at);
        self.cursors.advance(name, short, Waiting::Ack(request), out)?;
        self.cursors.touch(name, self.now, out);
        if let Some(session) = session {
            if let Some(open) = self.sessions.get_mut(&session) {
                open.unacked.retain(|dot| !at.contains(dot));
                if !open.seen.dominates(&at) {
                    // Taken at another node.
                    open.ahead.join(&at.delta_from(log.delivered()));
                    open.seen.join(&at);
                    open.cursor = log.lives.cursor(&open.seen);
                }
                open.acked = at;
            }
            self.pump_one(session, log, out);
        }
        Ok(())
    }

    /// See [`Input::Delete`](crate::Input::Delete).
    pub(crate) fn delete(&mut self, request: u64, name: String, out: &mut Vec<Output>) {
        if !self.knows(&name) {
            return out.push(Output::Acked {
                request,
                result: Err(ConsumerError::UnknownConsumer { name }),
            });
        }
        if let Some(session) = self.by_name.get(&name).copied() {
            self.end(session, ConsumerError::Deleted { name: name.clone() }, out);
        }
        self.cursors.remove(&name, Some(Waiting::Ack(request)), out);
    }

    /// See [`Input::Close`](crate::Input::Close).
    pub(crate) fn close(&mut self, session: SessionId, out: &mut Vec<Output>) {
        if let Some(closed) = self.sessions.remove(&session)
            && self.by_name.get(&closed.name) == Some(&session)
        {
            self.by_name.remove(&closed.name);
            self.cursors.touch(&closed.name, self.now, out);
        }
    }

    fn end(&mut self, session: SessionId, reason: ConsumerError, out: &mut Vec<Output>) {
        self.close(session, out);
        out.push(Output::Closed { session, reason });
    }

    /// A transaction is durable. False when it was not one of ours.
    pub(crate) fn persisted(&mut self, ticket: Ticket, log: &Log, out: &mut Vec<Output>) -> bool {
        let Some(told) = self.cursors.persisted(ticket, out) else {
            return false;
        };
        for waiting in told {
            match waiting {
                Waiting::Ack(request) => out.push(Output::Acked { request, result: Ok(()) }),
                Waiting::Open(session) => {
                    let Some(opened) = self.sessions.get_mut(&session) else {
                        continue;
                    };
                    if opened.phase == Phase::Opening {
                        opened.phase = Phase::Behind;
                    }
                    self.opened(session, log, out);
                }
            }
        }
        true
    }

    /// A session stands: its consumer hears where it is, and what it missed.
    fn opened(&mut self, id: SessionId, log: &Log, out: &mut Vec<Output>) {
        let Some(session) = self.sessions.get_mut(&id) else { return };
        session.open(log);
        self.leave_out_lost(id);
        self.pump_one(id, log, out);
    }

    /// What a cursor has seen, once everything that it names has begun here or is lost for good.
    fn seen(&self, cursor: &Cursor, log: &Log) -> Result<VersionVector, ConsumerError> {
        log.seen(&self.usable(cursor.clone(), log)?)
            .map_err(|streams| ConsumerError::CursorAhead { streams })
    }

    /// A cursor without the lives that were lost with their node before they began here.
    ///
    /// Nothing of a later epoch counts as lost: either this node is partitioned, or the cursor is from before the
    /// fleet was rebuilt, and its floor would hide the new fleet's events.
    fn usable(&self, mut cursor: Cursor, log: &Log) -> Result<Cursor, ConsumerError> {
        let (patience, mut cursor_epoch) = ((self.now, self.cursor_lost_after), cursor.floor());
        for (place, seq) in log.unknown(&cursor) {
            if self.absent.is_lost(&place, seq, patience) {
                // To cut what is still on its way would replay that publisher's history.
                if !self.is_synchronized {
                    return Err(ConsumerError::NotSynchronized);
                }
                cursor_epoch = cursor_epoch.max(place.0);
                cursor.cut(&place, 0);
            }
        }
        match cursor_epoch > self.epoch {
            true if !self.is_synchronized => Err(ConsumerError::NotSynchronized),
            true => Err(ConsumerError::CursorFromLaterEpoch { cursor_epoch, epoch: self.epoch }),
            false => Ok(cursor),
        }
    }

    /// What is lost for good holds nobody up.
    fn leave_out_lost(&mut self, id: SessionId) {
        let Some(session) = self.sessions.get_mut(&id) else { return };
        let is_awaited = |entry: &(&Stream, &u64)| {
            let (place, seq) = place(*entry);
            !self.absent.is_lost(&place, seq, (self.now, self.cursor_lost_after))
        };
        session.ahead =
            session.ahead.iter().filter(is_awaited).map(|(stream, seq)| (*stream, *seq)).collect();
    }

    /// The local order changed: every session that may is given more.
    pub(crate) fn pump(&mut self, log: &Log, out: &mut Vec<Output>) {
        let all: Vec<SessionId> = self.sessions.keys().copied().collect();
        all.into_iter().for_each(|id| self.pump_one(id, log, out));
    }

    fn pump_one(&mut self, id: SessionId, log: &Log, out: &mut Vec<Output>) {
        let Some(session) = self.sessions.get_mut(&id) else { return };
        if session.pump(id, self.unacked_max, log, self.now, out).is_err() {
            // The consumer is told what it missed when it comes back.
            let name = session.name.clone();
            self.end(id, ConsumerError::Overtaken { name }, out);
        } else if session.waits == Some(self.now) && !self.defects.polls_wait_forever {
            self.absent.note(log.lacking(&session.cursor), self.now);
        }
    }

    /// Expires unused names, and ends sessions that waited too long for this node to catch up: another one may have.
    pub(crate) fn expire(&mut self, log: &Log, out: &mut Vec<Output>) {
        self.cursors.sweep(|name| self.by_name.contains_key(name), self.now, out);
        let late = |since: Time| self.now.since(since) >= self.cursor_wait_max;
        let late = self.sessions.iter().filter(|(_, session)| session.waits.is_some_and(late));
        for id in late.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.leave_out_lost(id);
            self.pump_one(id, log, out);
            let Some(session) = self.sessions.get(&id).filter(|session| session.waits.is_some())
            else {
                continue;
            };
            // An ack from another node may have added some meanwhile.
            self.absent.note(log.lacking(&session.cursor), self.now);
            let streams = log.seen(&session.cursor).err().unwrap_or(session.ahead.len());
            self.end(id, ConsumerError::CursorAhead { streams }, out);
        }
    }

    /// Sessions that have more to look at go on.
    pub(crate) fn walk(&mut self, log: &Log, out: &mut Vec<Output>) {
        let walking = self.sessions.iter().filter(|(_, session)| session.walks);
        let walking: Vec<SessionId> = walking.map(|(id, _)| *id).collect();
        walking.into_iter().for_each(|id| self.pump_one(id, log, out));
    }

    /// When [`Consumers::expire`] or [`Consumers::walk`] has something to do.
    pub(crate) fn wakes_at(&self) -> Option<Time> {
        if self.sessions.values().any(|session| session.walks) {
            return Some(self.now);
        }
        let first = self.sessions.values().filter_map(|session| session.waits).min();
        first
            .map(|since| since.plus(self.cursor_wait_max))
            .into_iter()
            .chain(self.cursors.next_sweep())
            .min()
    }

    /// Lives of epochs below `floor` are forgotten; all of them count as seen. `log` still has them,
    /// unless this node was away for so long that it cannot say what consumers missed.
    pub(crate) fn raise(&mut self, floor: u32, log: Option<&Log>, out: &mut Vec<Output>) {
        if let Some(log) = log {
            let old = log.delivered().iter().filter(|(stream, _)| stream.life.epoch < floor);
            let old: VersionVector = old.map(|(stream, seq)| (*stream, *seq)).collect();
            let has_all = |at: &Cursor| log.seen(at).is_ok_and(|seen| seen.dominates(&old));
            self.cursors.raise(floor, has_all, out);
        }
        self.absent.forget(floor);
        for session in self.sessions.values_mut() {
            session.cursor.raise(floor);
            session.ahead.raise(floor);
            session.seen.raise(floor);
            session.acked.raise(floor);
        }
    }

    /// Every consumer with its cursor and its idle time, which is `None` while it has a session.
    pub(crate) fn iter(
        &self,
        now: Time,
    ) -> impl Iterator<Item = (&str, &Cursor, Option<Duration>)> {
        let all = self.cursors.iter(now);
        all.map(|(name, cursor, idle)| {
            (name, cursor, (!self.by_name.contains_key(name)).then_some(idle))
        })
    }
}

/// An entry of a vector as cursors have it.
fn place((stream, seq): (&Stream, &u64)) -> ((u32, u64), u64) {
    ((stream.life.epoch, stream.tag()), *seq)
}

#[cfg(test)]
mod tests;
