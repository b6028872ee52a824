//! A consumer's cursor, resolved against this node's log to separate new events from possible duplicates.
//!
//! A cursor can cover events that this node does not have. Until they arrive or count as lost, the session
//! blocks on any event that could be a duplicate. It then skips the events that the consumer may have seen,
//! and reports a gap.

use cairn_gossip::cursor::{Entry, Implies, Slot};
use cairn_gossip::{Cursor, Incarnation, Stream, VersionVector};

use crate::log::{Filter, Item, Kind, Log};
use crate::output::Gap;

/// The treatment of an event that matches a consumer's filter and is beyond its cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disposition {
    Deliver,
    /// Omit the event without reporting a gap.
    Ignore,
    Skip(Gap),
}

#[derive(Debug)]
pub(super) struct Position {
    pub(super) cursor: Cursor,
    /// The part of `cursor` that this node can resolve.
    pub(super) seen: VersionVector,
    /// The entries of `cursor` that are ahead of the log. Usually there are none.
    missing: Vec<(Slot, Entry)>,
    /// The missing entries whose predecessors are unknown.
    unresolved: Vec<(Slot, Entry)>,
}

impl Position {
    pub(super) fn new(cursor: Cursor, log: &Log) -> Position {
        let (missing, unresolved) = (log.missing(&cursor), log.unresolved(&cursor));
        Position { seen: log.seen(&cursor), missing, unresolved, cursor }
    }

    /// Resolves the cursor again, to account for newly arrived events.
    pub(super) fn refresh(&mut self, log: &Log) {
        if !self.missing.is_empty() {
            *self = Position::new(std::mem::take(&mut self.cursor), log);
        }
    }

    /// Returns the entries whose events may still arrive.
    pub(super) fn awaited(&self) -> impl Iterator<Item = (Slot, Entry)> {
        self.missing.iter().copied().filter(|(_, entry)| !entry.is_lost)
    }

    /// Returns whether an awaited entry is unresolved, and so could cover any event in the log.
    pub(super) fn is_blocked(&self) -> bool {
        self.unresolved.iter().any(|(_, entry)| !entry.is_lost)
    }

    pub(super) fn is_resolved(&self) -> bool {
        self.unresolved.is_empty()
    }

    /// Skips the streams that a lost entry may imply.
    pub(super) fn skip_possible_repeats(&mut self, log: &Log) -> Option<Gap> {
        if self.is_resolved() {
            return None;
        }
        let mut unseen = log.delivered().missing_from(&self.seen);
        unseen.retain(|range| self.may_be_implied(&range.stream, log));
        for range in &unseen {
            if let Some(entry) = self.cursor.advance(&range.stream, range.last) {
                entry.is_inexact = true;
            }
        }
        (!unseen.is_empty()).then(|| {
            self.compact(log);
            Gap::UNKNOWN
        })
    }

    fn may_be_implied(&self, stream: &Stream, log: &Log) -> bool {
        let may_precede = |&((epoch, tag), entry): &(Slot, Entry)| {
            // The only possible successor of a running process's stream is its own, in a later epoch.
            let is_same_boot = || {
                Stream { incarnation: Incarnation { epoch, ..stream.incarnation }, ..*stream }.tag()
                    == tag
            };
            stream.incarnation.epoch <= epoch
                && entry.implies.includes(&stream.origin)
                && (!log.running.contains(stream) || is_same_boot())
        };
        self.unresolved.iter().any(may_precede)
            && self.cursor.get(&stream.slot()).is_none_or(|entry| entry.is_inexact)
    }

    /// Skips evicted events. Returns a gap if any of them may have matched `filter`.
    pub(super) fn skip_evicted(&mut self, filter: &Filter, log: &Log) -> Option<Gap> {
        let missed = log.dropped().missing_from(&self.seen);
        if missed.is_empty() {
            return None;
        }
        missed.iter().for_each(|range| _ = self.cursor.advance(&range.stream, range.last));
        self.compact(log);
        let counts = missed.iter().map(|range| range.last - range.first + 1);
        let events = Some(counts.fold(0, u64::saturating_add));
        missed.iter().any(|range| log.may_match(range, filter)).then_some(Gap { events })
    }

    pub(super) fn compact(&mut self, log: &Log) {
        log.compact(&mut self.cursor);
        self.seen = log.seen(&self.cursor);
    }

    pub(super) fn classify(&self, item: &Item, log: &Log) -> Disposition {
        let subscribed = self.cursor.subscribed;
        let is_earlier = |time_ms| subscribed.is_some_and(|start| time_ms < start.at_ms);
        match item.kind {
            _ if subscribed.is_some_and(|start| item.era < start.era)
                && is_earlier(item.time_ms) =>
            {
                Disposition::Ignore
            }
            Kind::Timer { instant_ms, may_repeat } => {
                // Entries of releases before 0.6 do not record their instants.
                let has_seen = |(_, lost): &(Slot, Entry)| {
                    instant_ms <= lost.instant_ms || may_repeat && lost.implies == Implies::ANY
                };
                // A predecessor of a new consumer may have received the first copy.
                match self.missing.iter().any(has_seen) || may_repeat && is_earlier(instant_ms) {
                    true => Disposition::Skip(Gap::UNKNOWN),
                    false => Disposition::Deliver,
                }
            }
            Kind::Tombstone { instant_ms } => {
                let is_missed = log.lost_event(&item.dot).is_some_and(|lost| {
                    self.cursor.get(&lost.stream.slot()).is_none_or(|entry| entry.seq < lost.seq)
                });
                match is_missed && !is_earlier(instant_ms) {
                    true => Disposition::Skip(Gap::UNKNOWN),
                    false => Disposition::Ignore,
                }
            }
            Kind::Plain | Kind::Keyed => Disposition::Deliver,
        }
    }

    /// Moves past the next event of a stream.
    pub(super) fn advance(&mut self, item: &Item, log: &Log) {
        self.seen.advance(item.dot.stream, item.dot.seq);
        let Some(entry) = self.cursor.advance(&item.dot.stream, item.dot.seq) else { return };
        if let Kind::Timer { instant_ms, .. } = item.kind {
            entry.instant_ms = entry.instant_ms.max(instant_ms);
        }
        // The entry is new.
        if entry.implies == Implies::ANY {
            log.compact(&mut self.cursor);
        }
    }
}
