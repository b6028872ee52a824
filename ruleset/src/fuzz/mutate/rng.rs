//! A seeded random number generator for mutations.

use crate::rng;

pub(super) struct Rng {
    state: u64,
}

impl Rng {
    pub(super) fn new(seed: u32) -> Rng {
        Rng { state: seed.into() }
    }

    /// Returns a number in `0..count`, or 0 if `count` is 0.
    pub(super) fn below(&mut self, count: usize) -> usize {
        self.state = self.state.wrapping_add(rng::GAMMA);
        rng::scale(rng::mix(self.state), count as u64) as usize
    }

    /// Returns a possibly empty range with bounds in `0..=len`.
    pub(super) fn range(&mut self, len: usize) -> std::ops::Range<usize> {
        let (a, b) = (self.below(len + 1), self.below(len + 1));
        a.min(b)..a.max(b)
    }

    /// Replaces one byte. A test substitute for the engine's mutator.
    #[cfg(test)]
    pub(super) fn flip(&mut self, bytes: &mut Vec<u8>, max: usize) {
        let at = self.below(bytes.len());
        if let Some(byte) = bytes.get_mut(at) {
            *byte = self.below(256) as u8;
        }
        bytes.truncate(max);
    }
}
