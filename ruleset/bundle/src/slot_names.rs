//! The names of a generated context's counters and timers, by which a version finds them if their order has changed.
//!
//! They follow the timers' slots and precede the [guard](crate::guard): a 32-bit hash for each counter and then each
//! timer, padded to whole words, and a last word. The header counts these words as timers that the game has not set.

use cairn_merkle::Digest;

use crate::guard::Guard;
use crate::image::Image;

const DOMAIN: &str = "cairn 2027 slot names v1";
/// The low half-word of the last word. The number of timers and a hash of all names follow it.
const MARKER: [u8; 2] = *b"SN";

/// The names in a context.
#[derive(Clone, Copy, Debug)]
pub struct SlotNames<'a> {
    counters: &'a [[u8; 4]],
    timers: &'a [[u8; 4]],
    id: u64,
}

/// For each of a context's counters and timers that a version has, its index in the context and in the version.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moves {
    /// The counters.
    pub counters: Vec<(usize, u16)>,
    /// The timers.
    pub timers: Vec<(usize, u16)>,
}

impl<'a> SlotNames<'a> {
    /// Finds the names in the bytes of the timer slots of a context with so many `counters`.
    #[must_use]
    #[inline]
    pub fn find(timer_slots: &'a [u8], counters: usize) -> Option<SlotNames<'a>> {
        let guard_bytes = Guard::find(timer_slots).map_or(0, Guard::bytes_count);
        let slots = timer_slots.get(..timer_slots.len().checked_sub(guard_bytes)?)?;
        let (before, last) = slots.split_last_chunk::<8>()?;
        last.starts_with(&MARKER).then_some(())?;
        let timers = usize::from(u16::from_le_bytes([last[2], last[3]]));
        let (hashes, _) = before.get(timers * 8..)?.as_chunks();
        let (counters, rest) = hashes.split_at_checked(counters)?;
        Some(SlotNames { counters, timers: rest.get(..timers)?, id: u64::from_le_bytes(*last) })
    }

    /// A hash of the names, so that a reader looks them up only once. Never 0.
    #[must_use]
    #[inline]
    pub fn id(self) -> u64 {
        self.id
    }

    /// Looks up the names in a version. `None` if binding by position gives the same result.
    #[must_use]
    pub fn moves<B: AsRef<[u8]>>(self, image: &Image<B>) -> Option<Moves> {
        let [counters, timers] = hashes(image);
        let is_same =
            |given: &[[u8; 4]], own: &[[u8; 4]]| given.iter().zip(own).all(|(a, b)| a == b);
        let find = |given: &[[u8; 4]], own: &[[u8; 4]]| {
            let position = |hash| own.iter().zip(0..).find(|(known, _)| *known == hash);
            given
                .iter()
                .enumerate()
                .filter_map(|(at, hash)| Some((at, position(hash)?.1)))
                .collect()
        };
        (!is_same(self.counters, &counters) || !is_same(self.timers, &timers)).then(|| Moves {
            counters: find(self.counters, &counters),
            timers: find(self.timers, &timers),
        })
    }
}

/// Encodes a version's names as 64-bit words. The result is empty without counters and timers.
#[must_use]
pub fn words<B: AsRef<[u8]>>(image: &Image<B>) -> Vec<u64> {
    let [counters, timers] = hashes(image);
    let mut bytes = [counters.as_flattened(), timers.as_flattened()].concat();
    if !bytes.is_empty() {
        let id = hash(&bytes);
        bytes.resize(bytes.len().next_multiple_of(8), 0);
        bytes.extend(MARKER.into_iter().chain((timers.len() as u16).to_le_bytes()).chain(id));
    }
    bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word)).collect()
}

fn hashes<B: AsRef<[u8]>>(image: &Image<B>) -> [Vec<[u8; 4]>; 2] {
    let counters = (0..=u16::MAX).map_while(|at| Some(image.counter_limit(at)?.0));
    let timers = (0..=u16::MAX).map_while(|at| image.timer_name(at));
    let of = |name: &str| hash(name.as_bytes());
    [counters.map(of).collect(), timers.map(of).collect()]
}

fn hash(bytes: &[u8]) -> [u8; 4] {
    Digest::derive(DOMAIN, &[bytes]).0.first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timer_slots_and_truncated_names_are_not_names() {
        let last = *b"SN\x01\0abcd";
        let whole = [[0; 8], *b"ccccTTTT", last].concat();
        for slots in [&[][..], &[0; 8], &1_u64.to_le_bytes(), &[0xff; 4096], &last, &whole[8..]] {
            assert!(SlotNames::find(slots, 1).is_none(), "{slots:?}");
        }
        let names = SlotNames::find(&whole, 1).unwrap();
        assert_eq!((names.counters, names.timers), (&[*b"cccc"][..], &[*b"TTTT"][..]));
    }
}
