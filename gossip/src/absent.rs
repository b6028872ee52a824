//! Events that cursors reference but that never arrived at this node.
//!
//! An event waits for its causal dependencies, and a consumer waits for events it has seen on another
//! node. Some never arrive: their node was lost before it replicated them, while its clients keep
//! referencing them. The wait for such events times out.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cursor::{Cursor, Entry, Slot};
use crate::lives::Lives;
use crate::time::Time;
use crate::vector::{STREAMS_MAX, VersionVector};

/// Most entries that are remembered, because cursors come from callers. Beyond it, the older half is dropped.
const ENTRIES_MAX: usize = 2 * STREAMS_MAX;

/// Since when events are awaited, by epoch, tag and sequence number. Cursors that name different events of one
/// stream do not reset each other's time.
#[derive(Debug, Default)]
pub struct Absent {
    awaited: BTreeMap<(Slot, u64), Time>,
}

impl Absent {
    /// Starts the wait for these entries of a cursor.
    pub fn note(&mut self, lacking: impl IntoIterator<Item = (Slot, Entry)>, now: Time) {
        for (slot, entry) in lacking {
            if self.awaited.len() >= ENTRIES_MAX {
                let mut all: Vec<_> = std::mem::take(&mut self.awaited).into_iter().collect();
                all.sort_by_key(|(_, since)| *since);
                self.awaited.extend(all.split_off(ENTRIES_MAX / 2));
            }
            self.awaited.entry((slot, entry.seq)).or_insert(now);
        }
    }

    /// Leaves out of a context what was waited for since longer than `wait_max` and is still not here.
    pub(crate) fn leave_out(
        &mut self,
        context: &mut Cursor,
        (lives, delivered): (&Lives, &VersionVector),
        (now, wait_max): (Time, Duration),
    ) {
        for (place, entry) in lives.lacking(context, delivered) {
            if entry.is_lost || self.is_lost(&place, entry.seq, (now, wait_max)) {
                context.cut(&place, lives.reaches(&place.1, delivered));
            }
        }
    }

    /// Whether this very event was waited for since longer than `wait_max`.
    pub fn is_lost(&self, place: &Slot, seq: u64, (now, wait_max): (Time, Duration)) -> bool {
        self.awaited.get(&(*place, seq)).is_some_and(|since| now.since(*since) >= wait_max)
    }

    /// Lives of epochs below `floor` are forgotten.
    pub fn forget(&mut self, floor: u32) {
        self.awaited = self.awaited.split_off(&((floor, 0), 0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{Life, NodeId, Stream};

    #[test]
    fn what_never_comes_is_waited_for_once() {
        let stream = |boot| Stream { origin: NodeId([1; 16]), life: Life { epoch: 2, boot } };
        let mut lives = Lives::default();
        lives.began(stream(1), None);
        let delivered: VersionVector = [(stream(1), 3)].into_iter().collect();
        let named: VersionVector = [(stream(1), 5), (stream(2), 1)].into_iter().collect();
        let (mut absent, wait_max) = (Absent::default(), Duration::from_secs(60));
        let left = |seconds: u64, absent: &mut Absent| {
            let (mut context, now) = (Cursor::from(&named), Time::from_millis(seconds * 1_000));
            absent.leave_out(&mut context, (&lives, &delivered), (now, wait_max));
            let left = lives.resolve(&context, &delivered);
            absent.note(lives.lacking(&context, &delivered), now);
            left
        };
        assert_eq!(left(10, &mut absent), Err(2));
        assert_eq!(left(69, &mut absent), Err(2));
        assert_eq!(left(70, &mut absent), Ok(delivered.clone()));
        // More of a life that was waited for: it goes on.
        let next: VersionVector = [(stream(1), 6)].into_iter().collect();
        let mut context = Cursor::from(&next);
        let now = Time::from_millis(99_000);
        absent.leave_out(&mut context, (&lives, &delivered), (now, wait_max));
        assert_eq!(context, Cursor::from(&next));
        absent.forget(3);
        assert_eq!(left(100, &mut absent), Err(2));
        // Callers may name whatever they like.
        absent.note((0..100_000).map(|tag| ((3, tag), Entry { seq: 1, ..Entry::default() })), now);
        assert!(absent.awaited.len() <= ENTRIES_MAX);
        assert!(absent.is_lost(&(3, 99_999), 1, (now.plus(wait_max), wait_max)));
    }
}
