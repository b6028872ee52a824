//! Consumer sessions: their subscriptions, positions and limits on unacknowledged events (backpressure).
//!
//! A session follows the local order, which never repeats an event, and skips the events that its cursor
//! covers, including those that arrive later. It waits only for facts that are unknown until this node has
//! caught up:
//! - the predecessors of stream incarnations that the cursor names and that have not started on this node;
//! - whether the consumer has received another event with the same key on another node.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cairn_gossip::{Absent, Cursor, Dot, Stream, Time, VersionVector};

use crate::config::Config;
use crate::cursor::{Cursors, Waiting};
use crate::error::ConsumerError;
use crate::input::{NAME_BYTES_MAX, SessionId, TOPICS_MAX, Ticket};
use crate::log::Log;
use crate::output::{Delivery, Gap, Output};

/// How many events a session looks at in one go. Who wants few topics and has much to catch up with is
/// looked after again at once, and others in between.
const WALK_MAX: usize = 8_192;

#[derive(Debug)]
struct Session {
    name: String,
    topics: Vec<String>,
    /// Up to where the consumer has been given everything that it is to be given.
    cursor: Cursor,
    phase: Phase,
    /// Since when it waits for this node to catch up, if it does.
    waits: Option<Time>,
    /// What the consumer has seen elsewhere and this node does not have.
    ahead: VersionVector,
    /// The same as `cursor`, once streaming.
    seen: VersionVector,
    /// What it has acked in this session, from where it resumed; once streaming.
    acked: VersionVector,
    /// Next place in the local order.
    position: usize,
    /// There is more to look at: see [`WALK_MAX`].
    walks: bool,
    unacked: VecDeque<Dot>,
    /// [`Log::losses`] up to which it is known that the consumer missed nothing more.
    losses: u64,
    /// See [`Defects::deliver_again`](crate::Defects::deliver_again): from where on it believes that.
    blind_from: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// A new consumer's first cursor is on its way to the disk.
    Opening,
    /// The cursor names lives that have not begun here.
    Behind,
    Streaming,
}

/// A consumer asks for events: see [`Input::Open`](crate::Input::Open).
#[derive(Debug)]
pub(crate) struct Open {
    pub(crate) session: SessionId,
    pub(crate) name: String,
    pub(crate) cursor: Option<Cursor>,
    pub(crate) topics: Vec<String>,
}

/// All sessions and cursors of this node.
#[derive(Debug)]
pub(crate) struct Consumers {
    sessions: BTreeMap<SessionId, Session>,
    by_name: BTreeMap<String, SessionId>,
    cursors: Cursors,
    now: Time,
    tickets: u64,
    unacked_max: usize,
    sessions_max: usize,
    cursor_wait_max: Duration,
    cursor_lost_after: Duration,
    /// Events that sessions waited for in vain.
    absent: Absent,
    delivers_again: bool,
}

impl Consumers {
    pub(crate) fn new(config: &Config, stored: BTreeMap<String, Cursor>) -> Consumers {
        Consumers {
            sessions: BTreeMap::new(),
            by_name: BTreeMap::new(),
            cursors: Cursors::new(
                stored,
                config.consumers_max,
                config.acks_waiting_max,
                config.defects,
            ),
            now: Time::ZERO,
            tickets: 0,
            unacked_max: config.unacked_max.max(1),
            sessions_max: config.sessions_max,
            cursor_wait_max: config.cursor_wait_max,
            cursor_lost_after: config.cursor_lost_after,
            absent: Absent::default(),
            delivers_again: config.defects.deliver_again,
        }
    }

    /// The time of what is asked next.
    pub(crate) fn at(&mut self, now: Time) {
        self.now = now;
    }

    /// Whether a consumer of this name was ever here.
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
        let Open { session, name, cursor: presented, topics } = open;
        if let Err(reason) = self.admit(session, &name, &topics) {
            out.push(Output::Closed { session, reason });
            return;
        }
        if let Some(older) = self.by_name.get(&name).copied() {
            self.end(older, ConsumerError::Superseded { name: name.clone() }, out);
        }
        let stored = self.cursors.get(&name).cloned();
        let is_new = stored.is_none();
        let from = self.without_lost(presented.or(stored).unwrap_or_else(newest), log);
        self.by_name.insert(name.clone(), session);
        self.sessions.insert(
            session,
            Session {
                name: name.clone(),
                topics,
                cursor: from.clone(),
                phase: Phase::Behind,
                waits: None,
                ahead: VersionVector::new(),
                seen: VersionVector::new(),
                acked: VersionVector::new(),
                position: log.start(),
                walks: false,
                unacked: VecDeque::new(),
                losses: 0,
                blind_from: self.delivers_again.then_some(usize::MAX),
            },
        );
        if !is_new {
            self.opened(session, log, out);
            return self.leave_out_lost(session, log, out);
        }
        // The first cursor must survive a crash too: without it, a consumer that has acked
        // nothing yet would start at a later "now" and lose what was published in between.
        if let Some(opened) = self.sessions.get_mut(&session) {
            opened.phase = Phase::Opening;
        }
        let waiting = Waiting::Open(session);
        let written = self.cursors.advance(&name, from, waiting, &mut self.tickets, out);
        if let Err(reason) = written {
            self.end(session, reason, out);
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
        self.cursors.advance(name, short, Waiting::Ack(request), &mut self.tickets, out)?;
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

    /// See [`Input::Close`](crate::Input::Close).
    pub(crate) fn close(&mut self, session: SessionId) {
        if let Some(closed) = self.sessions.remove(&session)
            && self.by_name.get(&closed.name) == Some(&session)
        {
            self.by_name.remove(&closed.name);
        }
    }

    fn end(&mut self, session: SessionId, reason: ConsumerError, out: &mut Vec<Output>) {
        self.close(session);
        out.push(Output::Closed { session, reason });
    }

    /// A transaction is durable. False when it was not one of ours.
    pub(crate) fn persisted(&mut self, ticket: Ticket, log: &Log, out: &mut Vec<Output>) -> bool {
        let Some(told) = self.cursors.persisted(ticket, &mut self.tickets, out) else {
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
        let gap = session.resume(log).unwrap_or(None);
        out.push(Output::Opened { session: id, cursor: session.cursor.clone(), gap });
        self.pump_one(id, log, out);
    }

    /// What a cursor has seen, once everything that it names has begun here or is lost for good.
    fn seen(&self, cursor: &Cursor, log: &Log) -> Result<VersionVector, ConsumerError> {
        let seen = log.seen(cursor);
        let seen = seen.or_else(|_| log.seen(&self.without_lost(cursor.clone(), log)));
        seen.map_err(|streams| ConsumerError::CursorAhead { streams })
    }

    /// A cursor without the lives that were lost with their node before they began here.
    fn without_lost(&self, mut cursor: Cursor, log: &Log) -> Cursor {
        let patience = (self.now, self.cursor_lost_after);
        for (place, seq) in log.unknown(&cursor) {
            if self.absent.is_lost(&place, seq, patience) {
                cursor.cut(&place, 0);
            }
        }
        cursor
    }

    /// What is lost for good holds nobody up.
    fn leave_out_lost(&mut self, id: SessionId, log: &Log, out: &mut Vec<Output>) {
        let patience = (self.now, self.cursor_lost_after);
        let lost = |entry: (&Stream, &u64)| {
            let (place, seq) = place(entry);
            self.absent.is_lost(&place, seq, patience)
        };
        if let Some(session) = self.sessions.get_mut(&id)
            && !session.ahead.is_empty()
            && session.ahead.iter().all(lost)
        {
            session.ahead = VersionVector::new();
            self.pump_one(id, log, out);
        }
    }

    /// The local order changed: every session that may is given more.
    pub(crate) fn pump(&mut self, log: &Log, out: &mut Vec<Output>) {
        let (mut overtaken, unacked_max, now) = (Vec::new(), self.unacked_max, self.now);
        for (id, session) in &mut self.sessions {
            let pumped = session.pump(*id, unacked_max, log, now, out);
            overtaken.extend(pumped.is_err().then_some(*id));
        }
        overtaken.into_iter().for_each(|id| self.overtaken(id, out));
    }

    fn pump_one(&mut self, id: SessionId, log: &Log, out: &mut Vec<Output>) {
        if let Some(session) = self.sessions.get_mut(&id)
            && session.pump(id, self.unacked_max, log, self.now, out).is_err()
        {
            self.overtaken(id, out);
        }
    }

    /// The consumer is told what it missed when it comes back.
    fn overtaken(&mut self, id: SessionId, out: &mut Vec<Output>) {
        if let Some(session) = self.sessions.get(&id) {
            let name = session.name.clone();
            self.end(id, ConsumerError::Overtaken { name }, out);
        }
    }

    /// Ends sessions that waited too long for this node to catch up: another one may have. `epoch` is the
    /// present one: nothing of a later one can be lost.
    pub(crate) fn expire(&mut self, epoch: u32, log: &Log, out: &mut Vec<Output>) {
        let late = |since: Time| self.now.since(since) >= self.cursor_wait_max;
        let late: Vec<SessionId> = (self.sessions.iter())
            .filter_map(|(id, session)| session.waits.filter(|since| late(*since)).map(|_| *id))
            .collect();
        for id in late {
            self.leave_out_lost(id, log, out);
            let waiting = self.sessions.get(&id).filter(|session| session.waits.is_some());
            let Some(session) = waiting else { continue };
            let unknown = log.unknown(&session.cursor);
            let lacking = unknown.into_iter().chain(session.ahead.iter().map(place));
            self.absent.note(lacking.filter(|((at, _), _)| *at <= epoch), self.now);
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
        first.map(|since| since.plus(self.cursor_wait_max))
    }

    /// Lives of epochs below `floor` are forgotten; all of them count as seen. `log` still has them,
    /// unless this node was away for so long that it cannot say what consumers missed.
    pub(crate) fn raise(&mut self, floor: u32, log: Option<&Log>, out: &mut Vec<Output>) {
        if let Some(log) = log {
            let old = log.delivered().iter().filter(|(stream, _)| stream.life.epoch < floor);
            let old: VersionVector = old.map(|(stream, seq)| (*stream, *seq)).collect();
            let has_all = |at: &Cursor| log.seen(at).is_ok_and(|seen| seen.dominates(&old));
            self.cursors.raise(floor, has_all, &mut self.tickets, out);
        }
        self.absent.forget(floor);
        for session in self.sessions.values_mut() {
            session.cursor.raise(floor);
            session.ahead.raise(floor);
            session.seen.raise(floor);
            session.acked.raise(floor);
        }
    }

    /// Every consumer with its cursor and whether it has a session.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Cursor, bool)> {
        self.cursors.iter().map(|(name, cursor)| (name, cursor, self.by_name.contains_key(name)))
    }
}

/// Events that a session had not given yet were dropped.
struct Overtaken;

impl Session {
    /// Streams from where the consumer is, once everything that its cursor names has begun here. Returns
    /// what the consumer missed: from now on that counts as seen.
    fn resume(&mut self, log: &Log) -> Result<Option<Gap>, usize> {
        let mut seen = log.seen(&self.cursor)?;
        let gap = log.missed(&self.cursor, &seen);
        if gap.is_some() {
            seen.join(log.gone());
            seen.raise(log.delivered().floor());
        }
        self.cursor = log.lives.cursor(&seen);
        self.ahead = seen.delta_from(log.delivered());
        self.acked = seen.clone();
        if self.blind_from.is_none() {
            self.position = log.first_unseen(&seen);
        }
        self.seen = seen;
        self.phase = Phase::Streaming;
        self.losses = log.losses();
        self.blind_from = self.blind_from.map(|_| log.end());
        Ok(gap)
    }

    /// Whether this node still lacks something that the consumer has seen elsewhere.
    fn is_ahead(&mut self, log: &Log) -> bool {
        if log.delivered().dominates(&self.ahead) {
            self.ahead = VersionVector::new();
        }
        !self.ahead.is_empty()
    }

    fn pump(
        &mut self,
        id: SessionId,
        unacked_max: usize,
        log: &Log,
        now: Time,
        out: &mut Vec<Output>,
    ) -> Result<(), Overtaken> {
        let waits = self.waits.take().unwrap_or(now);
        match self.phase {
            Phase::Opening => return Ok(()),
            Phase::Behind => match self.resume(log) {
                Ok(None) => {}
                // It was opened before anybody could say so.
                Ok(Some(_)) => return Err(Overtaken),
                Err(_) => {
                    self.waits = Some(waits);
                    return Ok(());
                }
            },
            Phase::Streaming if self.losses != log.losses() => {
                if !self.seen.dominates(log.gone()) {
                    return Err(Overtaken);
                }
                self.losses = log.losses();
            }
            Phase::Streaming => {}
        }
        self.position = self.position.max(log.start());
        let pause = self.position.saturating_add(WALK_MAX);
        self.walks = false;
        while self.unacked.len() < unacked_max
            && let Some(item) = log.item(self.position)
        {
            if self.position == pause {
                self.walks = true;
                break;
            }
            if item.may_have_copies() && !self.seen.contains(&item.dot) && self.is_ahead(log) {
                self.waits = Some(waits);
                break;
            }
            self.position += 1;
            let is_blind = self.blind_from.is_some_and(|from| self.position > from);
            if self.seen.contains(&item.dot) && !is_blind {
                continue;
            }
            let concerned = log.concerns(&item, &self.topics, &self.seen);
            self.seen.advance(item.dot.stream, item.dot.seq);
            log.lives.pass(&mut self.cursor, &self.seen, &item.dot);
            if !concerned {
                continue;
            }
            self.unacked.push_back(item.dot);
            out.push(Output::Deliver {
                session: id,
                delivery: Delivery {
                    local: item.local,
                    index: item.index,
                    dot: item.dot,
                    cursor: self.cursor.clone(),
                },
            });
        }
        Ok(())
    }
}

/// An entry of a vector as cursors have it.
fn place((stream, seq): (&Stream, &u64)) -> ((u32, u64), u64) {
    ((stream.life.epoch, stream.tag()), *seq)
}

#[cfg(test)]
mod tests;
