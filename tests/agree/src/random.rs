//! A seeded random number generator.

use cairn_ruleset::rng;

/// SplitMix64. Equal seeds give equal sequences on every machine.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Creates an independent generator for each `purpose` of a seed.
    #[must_use]
    pub fn new(seed: u64, purpose: u64) -> Rng {
        Rng(rng::mix(seed.wrapping_add(rng::GAMMA)) ^ rng::mix(purpose))
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(rng::GAMMA);
        rng::mix(self.0)
    }

    /// Returns a number in `0..n`.
    pub fn below(&mut self, n: usize) -> usize {
        rng::scale(self.next_u64(), n as u64) as usize
    }

    /// Returns `true` with probability 1/`n`.
    pub fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    /// Picks a random item.
    ///
    /// # Panics
    /// If `items` is empty.
    pub fn choose<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        let at = self.below(items.len());
        items.get(at).expect("an index below the length")
    }

    /// Returns a value in `min..=max`, biased toward the bounds and zero.
    pub fn within(&mut self, min: i64, max: i64) -> i64 {
        let near = self.below(3) as i64;
        match self.below(8) {
            0 => min.saturating_add(near).min(max),
            1 => max.saturating_sub(near).max(min),
            2 => near.clamp(min, max),
            3 => (-near).clamp(min, max),
            _ => {
                let span = max.wrapping_sub(min) as u64;
                let word = self.next_u64();
                let offset = span.checked_add(1).map_or(word, |n| word % n);
                min.wrapping_add(offset as i64)
            }
        }
    }
}
