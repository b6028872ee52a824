//! One session's walk through the local order.

use std::collections::VecDeque;

use cairn_gossip::{Cursor, Dot, Time, VersionVector};

use crate::input::SessionId;
use crate::log::{Filter, Log};
use crate::output::{Delivery, Gap, Output};

/// How many events a session looks at in one go. Who wants few topics and has much to catch up with is
/// looked after again at once, and others in between.
pub(super) const WALK_MAX: usize = 8_192;

#[derive(Debug)]
pub(super) struct Session {
    pub(super) name: String,
    filter: Filter,
    /// [`Output::Opened`] has yet to be sent, with `gap`.
    is_unannounced: bool,
    gap: Option<Gap>,
    /// Up to where the consumer has been given everything that it is to be given.
    pub(super) cursor: Cursor,
    pub(super) phase: Phase,
    /// Since when it waits for this node to catch up, if it does.
    pub(super) waits: Option<Time>,
    /// Events that the consumer has seen elsewhere and this node does not have.
    pub(super) ahead: VersionVector,
    /// The same as `cursor`, once streaming.
    pub(super) seen: VersionVector,
    /// What it has acked in this session, from where it resumed; once streaming.
    pub(super) acked: VersionVector,
    /// Next place in the local order.
    position: usize,
    /// There is more to look at: see [`WALK_MAX`].
    pub(super) walks: bool,
    pub(super) unacked: VecDeque<Dot>,
    /// [`Log::losses`] up to which it is known that the consumer missed nothing more.
    losses: u64,
    /// See [`Defects::deliver_again`](crate::Defects::deliver_again): from where on it believes that.
    blind_from: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// A new consumer's first cursor is on its way to the disk.
    Opening,
    /// The cursor names lives that have not begun here.
    Behind,
    Streaming,
}

/// Events that a session had not given yet were dropped.
pub(super) struct Overtaken;

impl Session {
    pub(super) fn new(
        name: String,
        filter: Filter,
        cursor: Cursor,
        log: &Log,
        delivers_again: bool,
    ) -> Session {
        Session {
            name,
            filter,
            is_unannounced: false,
            gap: None,
            cursor,
            phase: Phase::Behind,
            waits: None,
            ahead: VersionVector::new(),
            seen: VersionVector::new(),
            acked: VersionVector::new(),
            position: log.start(),
            walks: false,
            unacked: VecDeque::new(),
            losses: 0,
            blind_from: delivers_again.then_some(usize::MAX),
        }
    }

    /// The session stands. Its consumer hears of it once the events that it does not want are skipped: a poll that
    /// ended before would get an empty page and the same cursor every time.
    pub(super) fn open(&mut self, log: &Log) {
        (self.is_unannounced, self.gap) = (true, self.resume(log).unwrap_or(None));
    }

    fn announce(&mut self, id: SessionId, out: &mut Vec<Output>) {
        if std::mem::take(&mut self.is_unannounced) {
            out.push(Output::Opened { session: id, cursor: self.cursor.clone(), gap: self.gap });
        }
    }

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

    /// Delivers what it may.
    pub(super) fn pump(
        &mut self,
        id: SessionId,
        unacked_max: usize,
        log: &Log,
        now: Time,
        out: &mut Vec<Output>,
    ) -> Result<(), Overtaken> {
        let walked = self.walk(id, unacked_max, log, now, out);
        if !self.walks || walked.is_err() {
            self.announce(id, out);
        }
        walked
    }

    fn walk(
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
            let concerned = log.concerns(&item, &self.filter, &self.seen);
            if concerned {
                self.announce(id, out);
            }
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
