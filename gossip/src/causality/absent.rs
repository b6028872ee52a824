//! Events that cursors reference but that never arrived at this node.
//!
//! An event waits for its causal dependencies, and a consumer waits for events it has seen on another
//! node. Some never arrive: their node was lost before it replicated them, while its clients keep
//! referencing them. The wait for such events times out.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::causality::cursor::{Cursor, Entry, Slot};
use crate::causality::incarnations::Incarnations;
use crate::causality::vector::{STREAMS_MAX, VersionVector};
use crate::types::time::Time;

/// Maximum number of tracked entries, since clients supply the cursors. When full, the older half is dropped.
const ENTRIES_MAX: usize = 2 * STREAMS_MAX;

/// The wait for each missing event, by epoch, tag and sequence number. Cursors that reference
/// different events of one stream do not reset each other's timeout.
#[derive(Debug, Default)]
pub struct Absent {
    awaited: BTreeMap<(Slot, u64), Wait>,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    since: Time,
    /// The time that other nodes had waited until `since`.
    elsewhere: Duration,
}

impl Absent {
    /// Starts or continues the wait for these entries of a cursor.
    pub fn track(&mut self, missing: impl IntoIterator<Item = (Slot, Entry)>, now: Time) {
        for (slot, entry) in missing {
            if self.awaited.len() >= ENTRIES_MAX {
                let mut all: Vec<_> = std::mem::take(&mut self.awaited).into_iter().collect();
                all.sort_by_key(|(_, wait)| wait.since);
                self.awaited.extend(all.split_off(ENTRIES_MAX / 2));
            }
            let elsewhere = Duration::from_secs(entry.waited_s.into());
            self.awaited.entry((slot, entry.seq)).or_insert(Wait { since: now, elsewhere });
        }
    }

    /// Removes from `context` the events that are still missing after `wait_max`.
    pub(crate) fn remove_lost(
        &mut self,
        context: &mut Cursor,
        (incarnations, delivered): (&Incarnations, &VersionVector),
        (now, wait_max): (Time, Duration),
    ) {
        for (slot, entry) in incarnations.missing(context, delivered) {
            if entry.is_lost || self.is_lost(&slot, entry.seq, (now, wait_max)) {
                context.rewind(&slot, incarnations.last_seq(&slot.1, delivered));
            }
        }
    }

    /// Returns whether this exact event has been awaited for at least `wait_max`. A fifth of that must have passed
    /// here, because the other nodes may have been cut off.
    pub fn is_lost(&self, slot: &Slot, seq: u64, (now, wait_max): (Time, Duration)) -> bool {
        self.awaited.get(&(*slot, seq)).is_some_and(|wait| {
            now.since(wait.since) >= wait_max.saturating_sub(wait.elsewhere).max(wait_max / 5)
        })
    }

    /// Returns the new [`Entry::waited_s`] of an entry that is awaited.
    pub fn waited_s(&self, slot: &Slot, entry: &Entry, now: Time) -> u16 {
        let wait = self.awaited.get(&(*slot, entry.seq));
        let seconds = wait.map_or(0, |wait| (now.since(wait.since) + wait.elsewhere).as_secs());
        u16::try_from(seconds).unwrap_or(u16::MAX).max(entry.waited_s)
    }

    pub fn expire(&mut self, horizon: u32) {
        self.awaited = self.awaited.split_off(&((horizon, 0), 0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::id::{Incarnation, NodeId, Stream};

    #[test]
    fn wait_for_lost_event_times_out_once() {
        let stream =
            |boot| Stream { origin: NodeId([1; 16]), incarnation: Incarnation { epoch: 2, boot } };
        let mut incarnations = Incarnations::default();
        incarnations.insert(stream(1), None);
        let delivered: VersionVector = [(stream(1), 3)].into_iter().collect();
        let referenced: VersionVector = [(stream(1), 5), (stream(2), 1)].into_iter().collect();
        let (mut absent, wait_max) = (Absent::default(), Duration::from_secs(60));
        let resolved = |seconds: u64, absent: &mut Absent| {
            let (mut context, now) =
                (Cursor::from(&referenced), Time::from_millis(seconds * 1_000));
            absent.remove_lost(&mut context, (&incarnations, &delivered), (now, wait_max));
            let resolved = incarnations.resolve(&context, &delivered);
            absent.track(incarnations.missing(&context, &delivered), now);
            resolved
        };
        assert_eq!(resolved(10, &mut absent), Err(2));
        assert_eq!(resolved(69, &mut absent), Err(2));
        assert_eq!(resolved(70, &mut absent), Ok(delivered.clone()));
        // A later event of the same incarnation gets its own timeout.
        let next: VersionVector = [(stream(1), 6)].into_iter().collect();
        let mut context = Cursor::from(&next);
        let now = Time::from_millis(99_000);
        absent.remove_lost(&mut context, (&incarnations, &delivered), (now, wait_max));
        assert_eq!(context, Cursor::from(&next));
        absent.expire(3);
        assert_eq!(resolved(100, &mut absent), Err(2));
        // Clients can reference any number of events.
        absent.track((0..100_000).map(|tag| ((3, tag), Entry { seq: 1, ..Entry::default() })), now);
        assert!(absent.awaited.len() <= ENTRIES_MAX);
        assert!(absent.is_lost(&(3, 99_999), 1, (now.plus(wait_max), wait_max)));
    }
}
