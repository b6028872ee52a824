//! One session's walk through the local order.

use std::collections::VecDeque;

use cairn_gossip::{Cursor, Dot, Time};

use super::NodeState;
use super::position::{Position, Verdict};
use crate::input::SessionId;
use crate::log::{Filter, Item, Log};
use crate::output::{Delivery, Gap, Output};

/// Most events that a session examines in one call. A long backlog of other topics continues in the
/// next call, so that other work is not delayed.
pub(super) const WALK_MAX: usize = 8_192;

#[derive(Debug)]
pub(super) struct Session {
    pub(super) name: String,
    filter: Filter,
    /// With a maximum age: at this time, events before this wall clock time were too old.
    pub(super) cutoff: Option<(Time, u64)>,
    /// The epoch in which the consumer last received a cursor; `None` until [`Output::Opened`].
    pub(super) sent_in: Option<u32>,
    /// For [`Output::Opened`].
    gap: Option<Gap>,
    /// After everything that was delivered or skipped.
    pub(super) position: Position,
    pub(super) phase: Phase,
    /// Since when it waits for this node to catch up, if it does.
    pub(super) waits: Option<Time>,
    /// The start of the session, joined with its acknowledgements.
    pub(super) acked: Cursor,
    /// It started from a stored cursor that is in danger of expiring.
    pub(super) renews_stored: bool,
    /// The next index in the local order.
    next: usize,
    /// There is more to examine: see [`WALK_MAX`].
    pub(super) walks: bool,
    pub(super) unacked: VecDeque<Dot>,
    /// The last value of [`Log::losses`] that was checked for a gap.
    losses: Option<u64>,
    /// See [`Defects::deliver_again`](crate::Defects::deliver_again): the index from which it applies.
    blind_from: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// A new consumer's first cursor is on its way to the disk.
    Opening,
    /// The cursor is not resolved yet.
    Behind,
    Streaming,
}

/// There is a gap, which only [`Output::Opened`] can report. The session ends without passing on its
/// position, so the next one finds the same gap.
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
            cutoff: None,
            sent_in: None,
            gap: None,
            acked: cursor.clone(),
            position: Position::new(cursor, log),
            phase: Phase::Behind,
            waits: None,
            renews_stored: false,
            next: log.start(),
            walks: false,
            unacked: VecDeque::new(),
            losses: None,
            blind_from: delivers_again.then_some(usize::MAX),
        }
    }

    /// Sends [`Output::Opened`], once. That happens after unwanted events are skipped: a poll that
    /// ended earlier would get an empty page and the same cursor every time.
    fn announce(&mut self, id: SessionId, epoch: u32, out: &mut Vec<Output>) {
        if self.sent_in.is_none() {
            self.sent_in = Some(epoch);
            let cursor = self.position.cursor.clone();
            out.push(Output::Opened { session: id, cursor, gap: self.gap });
        }
    }

    fn report(&mut self, gap: Option<Gap>) -> Result<(), Overtaken> {
        let Some(gap) = gap else { return Ok(()) };
        if self.sent_in.is_some() {
            return Err(Overtaken);
        }
        self.gap = Some(self.gap.map_or(gap, |earlier| earlier.and(gap)));
        self.renews_stored = false;
        Ok(())
    }

    /// Delivers as much as the window and the log allow.
    pub(super) fn pump(
        &mut self,
        id: SessionId,
        unacked_max: usize,
        log: &Log,
        node: NodeState,
        out: &mut Vec<Output>,
    ) -> Result<(), Overtaken> {
        if self.phase == Phase::Opening {
            return Ok(());
        }
        self.position.refresh(log);
        self.walks = false;
        let is_waiting = self.position.is_blocked() || {
            self.skip_unavailable(log)?;
            self.walk(id, unacked_max, log, node, out)?
        };
        self.waits = is_waiting.then(|| self.waits.unwrap_or(node.now));
        if !self.walks {
            self.announce(id, node.epoch, out);
        }
        Ok(())
    }

    /// Moves past the events that cannot be delivered, and starts streaming.
    fn skip_unavailable(&mut self, log: &Log) -> Result<(), Overtaken> {
        let is_starting = self.phase == Phase::Behind;
        let has_expired =
            is_starting && self.position.cursor.is_older_than(log.delivered().horizon());
        let repeats = self.position.skip_possible_repeats(log);
        self.report(repeats)?;
        if self.losses.replace(log.losses()) != Some(log.losses()) {
            let evicted = self.position.skip_evicted(&self.filter, log);
            self.report(evicted.or(has_expired.then_some(Gap::UNKNOWN)))?;
        }
        if is_starting {
            self.position.compact(log);
            (self.phase, self.acked) = (Phase::Streaming, self.position.cursor.clone());
            match &mut self.blind_from {
                Some(from) => *from = log.end(),
                None => self.next = log.first_unseen(&self.position.seen),
            }
        }
        Ok(())
    }

    /// Returns whether the next event has to wait for this node to catch up.
    fn walk(
        &mut self,
        id: SessionId,
        unacked_max: usize,
        log: &Log,
        node: NodeState,
        out: &mut Vec<Output>,
    ) -> Result<bool, Overtaken> {
        self.next = self.next.max(log.start());
        let pause = self.next.saturating_add(WALK_MAX);
        while self.unacked.len() < unacked_max
            && let Some(item) = log.item(self.next)
        {
            if self.next == pause {
                self.walks = true;
                break;
            }
            let is_blind = self.blind_from.is_some_and(|from| self.next >= from);
            if self.position.seen.contains(&item.dot) && !is_blind {
                self.next += 1;
                continue;
            }
            let is_wanted = log.concerns(&item, &self.filter, &self.position.seen);
            if is_wanted && item.has_key() && self.position.awaited().next().is_some() {
                return Ok(true);
            }
            let verdict =
                if is_wanted { self.judge(&item, log, node.now) } else { Verdict::Ignore };
            match verdict {
                Verdict::Deliver => self.announce(id, node.epoch, out),
                Verdict::Skip(gap) => self.report(Some(gap))?,
                Verdict::Ignore => {}
            }
            self.next += 1;
            self.position.pass(&item, log);
            if verdict == Verdict::Deliver {
                let (Item { local, index, dot, .. }, cursor) = (item, self.position.cursor.clone());
                (self.sent_in, self.renews_stored) = (Some(node.epoch), false);
                self.unacked.push_back(dot);
                out.push(Output::Deliver {
                    session: id,
                    delivery: Delivery { local, index, dot, cursor },
                });
            }
        }
        if self.next >= log.end() && node.is_synchronized {
            self.position.cursor.caught_up_in = node.epoch;
        }
        Ok(false)
    }

    fn judge(&self, item: &Item, log: &Log, now: Time) -> Verdict {
        let is_too_old = |(at, cutoff_ms): (Time, u64)| {
            u128::from(item.occurred_ms()) < u128::from(cutoff_ms) + now.since(at).as_millis()
        };
        match self.position.judge(item, log) {
            Verdict::Deliver if self.cutoff.is_some_and(is_too_old) => {
                Verdict::Skip(Gap { events: Some(1) })
            }
            verdict => verdict,
        }
    }
}
