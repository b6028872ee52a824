//! Events that cursors reference but that never arrived at this node.
//!
//! An event waits for its causal dependencies, and a consumer waits for events it has seen on another
//! node. Some never arrive: their node was lost before it replicated them, while its clients keep
//! referencing them. The wait for such events times out.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cursor::{Cursor, Tag};
use crate::lives::Lives;
use crate::time::Time;
use crate::vector::VersionVector;

/// Most lives that are remembered: cursors come from callers. What further ones name waits until others are
/// forgotten.
const LIVES_MAX: usize = 1_024;

/// Up to where lives are waited for, and since when; by epoch and tag.
#[derive(Debug, Default)]
pub struct Absent {
    awaited: BTreeMap<(u32, Tag), (u64, Time)>,
}

impl Absent {
    /// Somebody waited in vain for these: epoch and tag of a life, and up to which event.
    pub fn note(&mut self, lacking: impl IntoIterator<Item = ((u32, Tag), u64)>, now: Time) {
        for (place, seq) in lacking {
            let has_room = self.awaited.len() < LIVES_MAX || self.awaited.contains_key(&place);
            if has_room && !self.awaits(&place, seq) {
                self.awaited.insert(place, (seq, now));
            }
        }
    }

    /// Leaves out of a context what was waited for since longer than `wait_max` and is still not here.
    pub(crate) fn leave_out(
        &mut self,
        context: &mut Cursor,
        (lives, delivered): (&Lives, &VersionVector),
        (now, wait_max): (Time, Duration),
    ) {
        if self.awaited.is_empty() {
            return;
        }
        for (place, seq) in lives.lacking(context, delivered) {
            if self.is_lost(&place, seq, (now, wait_max)) {
                context.cut(&place, lives.reaches(&place.1, delivered));
            }
        }
    }

    /// Whether this very event was waited for since longer than `wait_max`.
    pub fn is_lost(&self, place: &(u32, Tag), seq: u64, (now, wait_max): (Time, Duration)) -> bool {
        let since = self.awaited.get(place).filter(|_| self.awaits(place, seq));
        since.is_some_and(|(_, since)| now.since(*since) >= wait_max)
    }

    /// Whether it is this very event: a life that goes on is not lost.
    fn awaits(&self, place: &(u32, Tag), seq: u64) -> bool {
        self.awaited.get(place).is_some_and(|(awaited, _)| *awaited == seq)
    }

    /// Lives of epochs below `floor` are forgotten.
    pub fn forget(&mut self, floor: u32) {
        self.awaited = self.awaited.split_off(&(floor, 0));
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
        absent.note((0..2_000).map(|tag| ((3, tag), 1)), now);
        assert_eq!(absent.awaited.len(), LIVES_MAX);
    }
}
