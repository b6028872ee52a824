//! A session's scan of the local log.

use std::collections::{BTreeSet, VecDeque};

use cairn_gossip::{Cursor, Defect, Dot, Time};

use super::NodeState;
use super::position::{Disposition, Position};
use crate::input::SessionId;
use crate::log::{Filter, Item, Log};
use crate::output::{Delivery, Gap, Output};

/// Maximum number of events that a session scans per call. A long backlog of other topics continues in the
/// next call, so that other work is not delayed.
pub(super) const SCAN_MAX: usize = 8_192;
/// Maximum number of topics that a session reports as withheld. It withholds further ones in silence.
const WITHHELD_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Session {
    pub(super) name: String,
    filter: Filter,
    /// For a maximum age: a monotonic time, and the wall clock cutoff for events at that time.
    pub(super) cutoff: Option<(Time, u64)>,
    /// The epoch in which the consumer last received a cursor; `None` until [`Output::Opened`].
    pub(super) cursor_epoch: Option<u32>,
    /// The gap to report in [`Output::Opened`].
    pub(super) gap: Option<Gap>,
    /// The position after all delivered and skipped events.
    pub(super) position: Position,
    pub(super) phase: Phase,
    /// The time since which the session has been waiting for this node to catch up.
    pub(super) blocked_since: Option<Time>,
    /// The start of the session, joined with its acknowledgements.
    pub(super) acked: Cursor,
    /// Whether the session started from a stored cursor that will soon expire.
    pub(super) renews_stored: bool,
    /// The next index in the local order.
    next: usize,
    /// Whether the last scan stopped at [`SCAN_MAX`].
    pub(super) has_yielded: bool,
    pub(super) unacked: VecDeque<Dot>,
    /// The ids of the topics that were reported in [`Output::Withheld`].
    withheld: BTreeSet<u32>,
    /// The last value of [`Log::losses`] that was checked for a gap.
    checked_losses: Option<u64>,
    /// See [`Defects::deliver_again`](crate::Defects::deliver_again).
    deliver_again: Defect,
    /// The index from which that defect applies.
    unchecked_from: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// A new consumer's first cursor is being written.
    Opening,
    /// The cursor is not resolved yet.
    Resolving,
    Streaming,
}

/// A gap found after [`Output::Opened`], the only output that can report it. The session ends without sending
/// its position, so the next session finds the same gap.
pub(super) struct MidSessionGap;

impl Session {
    pub(super) fn new(
        name: String,
        filter: Filter,
        cursor: Cursor,
        log: &Log,
        deliver_again: Defect,
    ) -> Session {
        Session {
            name,
            filter,
            cutoff: None,
            cursor_epoch: None,
            gap: None,
            acked: cursor.clone(),
            position: Position::new(cursor, log),
            phase: Phase::Resolving,
            blocked_since: None,
            renews_stored: false,
            next: log.start(),
            has_yielded: false,
            unacked: VecDeque::new(),
            withheld: BTreeSet::new(),
            checked_losses: None,
            deliver_again,
            unchecked_from: usize::MAX,
        }
    }

    /// Sends [`Output::Opened`], once. Call it only after skipping unwanted events; otherwise a short poll
    /// would get an empty page and the same cursor every time.
    fn send_opened(&mut self, id: SessionId, epoch: u32, out: &mut Vec<Output>) {
        if self.cursor_epoch.is_none() {
            self.cursor_epoch = Some(epoch);
            let cursor = self.position.cursor.clone();
            out.push(Output::Opened { session: id, cursor, gap: self.gap });
        }
    }

    fn report_gap(&mut self, gap: Option<Gap>) -> Result<(), MidSessionGap> {
        let Some(gap) = gap else { return Ok(()) };
        if self.cursor_epoch.is_some() {
            return Err(MidSessionGap);
        }
        self.gap = Some(self.gap.map_or(gap, |earlier| earlier.merge(gap)));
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
    ) -> Result<(), MidSessionGap> {
        if self.phase == Phase::Opening {
            return Ok(());
        }
        self.position.refresh(log);
        self.has_yielded = false;
        let is_waiting = self.position.is_blocked() || {
            self.skip_unavailable(log)?;
            self.scan(id, unacked_max, log, node, out)?
        };
        self.blocked_since = is_waiting.then(|| self.blocked_since.unwrap_or(node.now));
        if !self.has_yielded {
            self.send_opened(id, node.epoch, out);
        }
        Ok(())
    }

    /// Moves past the events that cannot be delivered, and starts streaming.
    fn skip_unavailable(&mut self, log: &Log) -> Result<(), MidSessionGap> {
        let is_starting = self.phase == Phase::Resolving;
        let has_expired =
            is_starting && self.position.cursor.is_older_than(log.delivered().horizon());
        let repeats = self.position.skip_possible_repeats(log);
        self.report_gap(repeats)?;
        if self.checked_losses.replace(log.losses()) != Some(log.losses()) {
            let evicted = self.position.skip_evicted(&self.filter, log);
            // The events of expired epochs cannot be counted.
            self.report_gap(has_expired.then_some(Gap::UNKNOWN).or(evicted))?;
        }
        if is_starting {
            self.position.compact(log);
            (self.phase, self.acked) = (Phase::Streaming, self.position.cursor.clone());
            if self.deliver_again.is_on() {
                self.unchecked_from = log.end();
            } else {
                self.next = log.first_unseen(&self.position.seen);
            }
        }
        Ok(())
    }

    /// Delivers matching events. Returns whether the next event must wait for this node to catch up.
    fn scan(
        &mut self,
        id: SessionId,
        unacked_max: usize,
        log: &Log,
        node: NodeState,
        out: &mut Vec<Output>,
    ) -> Result<bool, MidSessionGap> {
        self.next = self.next.max(log.start());
        let yield_at = self.next.saturating_add(SCAN_MAX);
        while self.unacked.len() < unacked_max
            && let Some(item) = log.item(self.next)
        {
            if self.next == yield_at {
                self.has_yielded = true;
                break;
            }
            let is_unchecked = self.deliver_again.is_on() && self.next >= self.unchecked_from;
            if self.position.seen.contains(&item.dot) && !is_unchecked {
                self.next += 1;
                continue;
            }
            let is_match = log.should_deliver(&item, &self.filter, &self.position.seen);
            if is_match && item.has_key() && self.position.awaited().next().is_some() {
                return Ok(true);
            }
            let disposition =
                if is_match { self.classify(&item, log, node.now) } else { Disposition::Ignore };
            match disposition {
                Disposition::Deliver => self.send_opened(id, node.epoch, out),
                Disposition::Skip(gap) => self.report_gap(Some(gap))?,
                Disposition::Ignore => self.report_withheld(id, &item, log, out),
            }
            self.next += 1;
            self.position.advance(&item, log);
            if disposition == Disposition::Deliver {
                let (Item { position, index, dot, .. }, cursor) =
                    (item, self.position.cursor.clone());
                (self.cursor_epoch, self.renews_stored) = (Some(node.epoch), false);
                self.unacked.push_back(dot);
                out.push(Output::Deliver {
                    session: id,
                    delivery: Delivery { position, index, dot, cursor },
                });
            }
        }
        if self.next >= log.end() && node.is_synchronized {
            self.position.cursor.caught_up_in = node.epoch;
        }
        Ok(false)
    }

    fn report_withheld(&mut self, id: SessionId, item: &Item, log: &Log, out: &mut Vec<Output>) {
        if self.withheld.len() < WITHHELD_MAX
            && !self.withheld.contains(&item.topic)
            && let Some((topic, names)) = log.withheld(item, &self.filter)
        {
            self.withheld.insert(item.topic);
            out.push(Output::Withheld { session: id, topic: topic.into(), names: names.into() });
        }
    }

    fn classify(&self, item: &Item, log: &Log, now: Time) -> Disposition {
        let is_too_old = |(at, cutoff_ms): (Time, u64)| {
            u128::from(item.occurred_ms()) < u128::from(cutoff_ms) + now.since(at).as_millis()
        };
        match self.position.classify(item, log) {
            Disposition::Deliver if self.cutoff.is_some_and(is_too_old) => {
                Disposition::Skip(Gap { events: Some(1) })
            }
            disposition => disposition,
        }
    }

    #[cfg(debug_assertions)]
    pub(super) fn check_invariants(&self, unacked_max: usize, log: &Log) {
        let name = &self.name;
        assert!(self.next <= log.end(), "{name} has scanned beyond the log");
        assert!(self.unacked.len() <= unacked_max, "{name} has exceeded its window");
        let is_open = self.phase == Phase::Streaming && self.cursor_epoch.is_some();
        for dot in &self.unacked {
            assert!(is_open, "{name} got {dot} before its session opened");
            assert!(self.position.seen.contains(dot), "{name} got {dot}, but has not passed it");
            let acked = self.acked.get(&dot.stream.slot()).map_or(0, |entry| entry.seq);
            assert!(acked < dot.seq, "{name} got {dot}, which it has acknowledged");
        }
    }
}
