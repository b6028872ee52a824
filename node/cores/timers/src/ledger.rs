//! The leader's record in etcd of how far a channel's timers have fired.
//!
//! The leader *claims* an instant before it fires it, and *completes* it once a peer has its events. A
//! successor that is missing those events decides by the record:
//!
//! | the instant is | the successor |
//! |---|---|
//! | unclaimed | fires it |
//! | claimed | fires it, marked as a possible repeat, which consumers check against their cursors |
//! | complete | publishes a [tombstone](cairn_gossip::tombstone), because every copy is lost |
//!
//! Timers do not depend on etcd: if a claim cannot be written, the instant fires without one.

use cairn_gossip::{Dot, Replication};
use serde::{Deserialize, Serialize};

use crate::timing::{REFRESH_MS, SKEW_MAX_MS, WINDOW_MS};

/// Returns the key of a channel's record in the archive.
pub fn key(channel: &str) -> String {
    format!("timers/{channel}")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FiredEvent {
    pub instant_ms: i64,
    /// The event's position in its stream.
    pub dot: Dot,
}

/// The stored record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Every instant up to this one is complete, or was reported as skipped.
    pub completed_ms: Option<i64>,
    /// The instants up to this one may have fired.
    pub claimed_ms: Option<i64>,
    /// The last event of a completed instant.
    pub last: Option<FiredEvent>,
}

/// One leader's state for one channel.
#[derive(Debug)]
pub struct Ledger {
    /// The record of earlier leaders. `last` is cleared once that event is replicated or has a tombstone.
    inherited: Progress,
    progress: Progress,
    newest: Option<FiredEvent>,
    /// The checkpoint that completes once its event is replicated. It is not replaced meanwhile, or a
    /// frequent timer would never complete.
    pending: Option<(i64, Option<FiredEvent>)>,
    /// The last completion that etcd has, and when it was written.
    stored: Option<(Progress, i64)>,
}

impl Ledger {
    /// Takes over at `now_ms`. Without a record, any earlier instant may have fired.
    pub fn new(record: Option<Progress>, now_ms: i64) -> Ledger {
        let mut progress =
            record.unwrap_or(Progress { claimed_ms: Some(now_ms), ..Progress::default() });
        // Drop completions from a fast clock, which would hide all later ones. Its claims remain valid.
        let limit_ms = now_ms.saturating_add(SKEW_MAX_MS);
        progress.completed_ms.take_if(|at_ms| *at_ms > limit_ms);
        progress.last.take_if(|last| last.instant_ms > limit_ms);
        Ledger { inherited: progress, progress, newest: progress.last, pending: None, stored: None }
    }

    pub fn completed_ms(&self) -> Option<i64> {
        self.progress.completed_ms
    }

    /// Returns whether an earlier leader may have fired an instant.
    pub fn may_repeat(&self, instant_ms: i64) -> bool {
        Some(instant_ms) <= self.inherited.claimed_ms
    }

    /// Returns the record to write before an instant fires, unless it is claimed already.
    pub fn claim(&mut self, instant_ms: i64) -> Option<Progress> {
        (Some(instant_ms) > self.progress.claimed_ms).then(|| {
            self.progress.claimed_ms = Some(instant_ms.saturating_add(WINDOW_MS));
            self.progress
        })
    }

    /// Records that an event is in the log, from this leader or an earlier one.
    pub fn record_fired(&mut self, event: FiredEvent) {
        if self.newest.is_none_or(|newest| newest.instant_ms <= event.instant_ms) {
            self.newest = Some(event);
        }
    }

    /// Returns the events whose replication [`Ledger::mark_handled`] and [`Ledger::lost_event`] may query.
    pub fn events(&self) -> impl Iterator<Item = Dot> {
        let events = [self.inherited.last, self.newest, self.pending.and_then(|(_, last)| last)];
        events.into_iter().flatten().map(|event| event.dot)
    }

    /// Records that every instant up to `until_ms` has fired here, or was skipped.
    pub fn mark_handled(&mut self, until_ms: i64, replication: impl Fn(&Dot) -> Replication) {
        for (until_ms, last) in self.pending.take().into_iter().chain([(until_ms, self.newest)]) {
            if last.is_some_and(|last| replication(&last.dot) == Replication::Local) {
                self.pending = Some((until_ms, last));
                return;
            }
            self.progress.completed_ms = self.progress.completed_ms.max(Some(until_ms));
            // A successor must still be able to report the event that may be lost.
            self.progress.last = self.inherited.last.or(last);
        }
    }

    /// Returns the event that needs a tombstone, until [`Ledger::record_tombstone`].
    pub fn lost_event(&mut self, replication: impl Fn(&Dot) -> Replication) -> Option<FiredEvent> {
        self.inherited.last.take_if(|last| replication(&last.dot) == Replication::Done);
        self.inherited.last.filter(|last| replication(&last.dot) == Replication::Missing)
    }

    /// Replaces the lost event in the record with its published tombstone, which can itself be lost.
    pub fn record_tombstone(&mut self, tombstone: Dot) {
        (self.inherited.last, self.pending) = (None, None);
        self.newest.iter_mut().for_each(|newest| newest.dot = tombstone);
    }

    pub fn record_to_write(&self, now_ms: i64) -> Option<Progress> {
        let is_due = self.stored.is_none_or(|(stored, at_ms)| {
            let period = if stored.last == self.progress.last { REFRESH_MS } else { WINDOW_MS };
            now_ms.saturating_sub(at_ms) >= period
        });
        is_due.then_some(self.progress)
    }

    /// Records that etcd has stored a record that was [due](Ledger::record_to_write).
    pub fn mark_stored(&mut self, record: Progress, now_ms: i64) {
        self.stored = Some((record, now_ms));
    }

    /// Panics if the internal state is inconsistent.
    #[cfg(debug_assertions)]
    pub fn check_invariants(&self) {
        let Ledger { inherited, progress, .. } = self;
        for earlier in self.stored.iter().map(|(stored, _)| stored).chain([inherited]) {
            assert!(earlier.claimed_ms <= progress.claimed_ms, "a claim was withdrawn");
            assert!(earlier.completed_ms <= progress.completed_ms, "a completion was withdrawn");
        }
        assert!(
            inherited.last.is_none() || inherited.last == progress.last,
            "the record omits an event that may be lost"
        );
        let instant = |event: Option<FiredEvent>| event.map(|event| event.instant_ms);
        assert!(instant(progress.last) <= instant(self.newest));
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{Incarnation, NodeId, Stream};

    use super::*;

    fn event(second: i64) -> FiredEvent {
        let stream = Stream { origin: NodeId([1; 16]), incarnation: Incarnation::default() };
        FiredEvent { instant_ms: second * 1_000, dot: Dot { stream, seq: second as u64 } }
    }

    #[test]
    fn a_frequent_timer_completes_behind_replication_with_few_writes() {
        let (mut ledger, mut writes) = (Ledger::new(None, 0), Vec::new());
        for second in 1..=60 {
            let now_ms = second * 1_000;
            writes.extend(ledger.claim(now_ms));
            assert!(
                writes.last().unwrap().claimed_ms >= Some(now_ms) && !ledger.may_repeat(now_ms)
            );
            ledger.record_fired(event(second));
            let is_local = |dot: &Dot| dot.seq + 2 > second as u64;
            ledger.mark_handled(now_ms, |dot| {
                if is_local(dot) { Replication::Local } else { Replication::Done }
            });
            assert!(ledger.completed_ms() <= Some(now_ms - 2_000));
            writes.extend(
                ledger
                    .record_to_write(now_ms)
                    .inspect(|record| ledger.mark_stored(*record, now_ms)),
            );
        }
        assert!(writes.len() <= 24 && ledger.completed_ms() >= Some(57_000), "{writes:?}");
    }

    #[test]
    fn a_successor_marks_claimed_instants_and_reports_lost_ones() {
        let record =
            Progress { completed_ms: Some(2_000), claimed_ms: Some(6_000), last: Some(event(2)) };
        let mut ledger = Ledger::new(Some(record), 60_000);
        assert_eq!([6_000, 6_001].map(|at_ms| ledger.may_repeat(at_ms)), [true, false]);
        assert_eq!(ledger.lost_event(|_| Replication::Unknown), None);
        assert_eq!(ledger.lost_event(|_| Replication::Missing), record.last);
        ledger.record_fired(event(60));
        ledger.mark_handled(60_000, |_| Replication::Done);
        assert_eq!(ledger.record_to_write(60_000).unwrap().last, record.last);
        ledger.record_tombstone(event(61).dot);
        assert_eq!(ledger.lost_event(|_| Replication::Missing), None);
        assert_eq!(
            Ledger::new(Some(record), -60_000).completed_ms(),
            None,
            "a fast clock wrote it"
        );
        assert!(Ledger::new(None, 60_000).may_repeat(60_000));
    }
}
