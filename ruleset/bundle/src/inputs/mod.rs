//! The inputs that a game can omit, and how a context states that it has.
//!
//! The statement is the last claims of the context's [guard](crate::guard). Release 0.11 ignores them, because it does
//! not know their subject. Each has three bytes of an [`InputSet`] and then `omits`, and the first bytes come last.

pub mod calls;
mod needs;
mod requirements;
mod scan;

use std::ops::{BitAnd, BitOr, BitOrAssign};

pub use needs::{Needs, reachable};
pub use requirements::{Requirements, Shortfall};

use crate::guard::Guard;
use crate::guard::omitted::{CLAIM_BYTES, FIRST_COUNTER, MARKER, claim_count};
use crate::image::Image;
use crate::limits::COUNTERS_MAX;

const WORDS: usize = (FIRST_COUNTER + COUNTERS_MAX).div_ceil(64);

/// An input besides the trigger's fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Input {
    /// The seed of all draws.
    Seed,
    /// The time, which also decides the timers.
    Time,
    /// The player's id.
    Player,
    /// The player's misses.
    Pity,
    /// The context that decides the conditional entries of a direct roll.
    Context,
    /// Stands for whatever a context of release 0.11 omits, which it does not state. Nothing needs it.
    Unstated,
    /// A counter, by index.
    Counter(u16),
}

impl Input {
    const NAMED: [Input; 6] =
        [Input::Seed, Input::Time, Input::Player, Input::Pity, Input::Context, Input::Unstated];

    #[inline]
    const fn bit(self) -> usize {
        match self {
            Input::Seed => 0,
            Input::Time => 1,
            Input::Player => 2,
            Input::Pity => 3,
            Input::Context => 4,
            Input::Unstated => 5,
            Input::Counter(index) => FIRST_COUNTER + index as usize,
        }
    }

    /// Locates the bit that says "omitted" in a context: its byte's distance from the context's end, and its mask.
    #[must_use]
    pub const fn mark(self) -> (usize, u8) {
        let byte = self.bit() / 8;
        (16 + byte / CLAIM_BYTES * 8 - byte % CLAIM_BYTES, 1 << (self.bit() % 8))
    }

    /// Returns the name in messages and reports. A counter has its own.
    #[must_use]
    pub fn name<B: AsRef<[u8]>>(self, image: &Image<B>) -> &str {
        match self {
            Input::Seed => "seed",
            Input::Time => "now_ms",
            Input::Player => "player",
            Input::Pity => "pity",
            Input::Context => "context",
            Input::Unstated => "unstated",
            Input::Counter(index) => image.counter_limit(index).map_or("?", |(name, _)| name),
        }
    }
}

/// A set of inputs, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InputSet(pub [u64; WORDS]);

impl InputSet {
    /// The empty set.
    pub const NONE: InputSet = InputSet([0; WORDS]);

    /// Returns the set with one more input.
    #[must_use]
    #[inline]
    pub const fn with(mut self, input: Input) -> InputSet {
        self.set(input, true);
        self
    }

    /// Returns the set without an input.
    #[must_use]
    #[inline]
    pub const fn without(mut self, input: Input) -> InputSet {
        self.set(input, false);
        self
    }

    /// Adds or removes an input.
    #[inline]
    pub const fn set(&mut self, input: Input, is_member: bool) {
        let (word, bit) = (input.bit() / 64, input.bit() % 64);
        if word < WORDS {
            self.0[word] = self.0[word] & !(1 << bit) | (is_member as u64) << bit;
        }
    }

    /// Returns whether the set has an input.
    #[must_use]
    #[inline]
    pub const fn contains(&self, input: Input) -> bool {
        let (word, bit) = (input.bit() / 64, input.bit() % 64);
        word < WORDS && self.0[word] >> bit & 1 == 1
    }

    /// Returns whether the set has no input.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.iter().fold(0, |any, word| any | word) == 0
    }

    /// Returns the inputs whose omission is an error, which are all but the seed and the time.
    #[must_use]
    #[inline]
    pub const fn without_defaults(self) -> InputSet {
        self.without(Input::Seed).without(Input::Time)
    }

    /// Iterates in the order of [`Input`].
    pub fn iter(self) -> impl Iterator<Item = Input> {
        let counters = (0..COUNTERS_MAX as u16).map(Input::Counter);
        Input::NAMED.into_iter().chain(counters).filter(move |input| self.contains(*input))
    }

    /// Reads the inputs that a context with so many `counters` omits, if its guard states them. Later counters count
    /// as omitted.
    #[must_use]
    #[inline]
    pub fn stated(guard: Guard<'_>, counters: usize) -> Option<InputSet> {
        let mut claims = guard.claims().iter().rev();
        let first = claims.next().filter(|claim| claim.ends_with(&MARKER))?;
        let mut set = InputSet([u64::MAX; WORDS]);
        set.0[0] = u64::from_le_bytes(*first) | u64::MAX << (8 * CLAIM_BYTES);
        let later = claims.take(claim_count(counters) - 1).flat_map(|claim| &claim[..CLAIM_BYTES]);
        for (byte, at) in later.zip(CLAIM_BYTES..WORDS * 8) {
            set.0[at / 8] &= !(u64::from(!byte) << (at % 8 * 8));
        }
        Some(set)
    }
}

impl FromIterator<Input> for InputSet {
    fn from_iter<I: IntoIterator<Item = Input>>(inputs: I) -> InputSet {
        inputs.into_iter().fold(InputSet::NONE, InputSet::with)
    }
}

impl BitAnd for InputSet {
    type Output = InputSet;

    #[inline]
    fn bitand(self, other: InputSet) -> InputSet {
        InputSet(std::array::from_fn(|at| self.0[at] & other.0[at]))
    }
}

impl BitOr for InputSet {
    type Output = InputSet;

    #[inline]
    fn bitor(self, other: InputSet) -> InputSet {
        InputSet(std::array::from_fn(|at| self.0[at] | other.0[at]))
    }
}

impl BitOrAssign for InputSet {
    #[inline]
    fn bitor_assign(&mut self, other: InputSet) {
        *self = *self | other;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guard_bytes(counters: usize) -> Vec<u8> {
        let claims = crate::guard::omitted::claims(counters);
        let last = [b'L', b'G', claims.len() as u8, 0, 0, 0, 0, 0];
        claims.iter().flat_map(|claim| claim.to_le_bytes()).chain(last).collect()
    }

    #[test]
    fn the_statement_has_stable_bytes() {
        assert_eq!(guard_bytes(16), b"\x07\xff\xffomitsLG\x01\0\0\0\0\0");
        assert_eq!(guard_bytes(17), b"\xff\xff\xffomits\x07\xff\xffomitsLG\x02\0\0\0\0\0");
    }

    #[test]
    fn clearing_a_mark_supplies_exactly_that_input() {
        for counters in [0, 1, 16, 17, 57, COUNTERS_MAX] {
            let stated = |bytes: &[u8]| InputSet::stated(Guard::find(bytes)?, counters);
            let new = stated(&guard_bytes(counters)).unwrap();
            assert!(!new.contains(Input::Pity) && new.contains(Input::Counter(255)));
            let own = (0..counters as u16).map(Input::Counter);
            for input in [Input::Seed, Input::Time, Input::Player].into_iter().chain(own) {
                let (mut bytes, (from_end, mask)) = (guard_bytes(counters), input.mark());
                let at = bytes.len() - from_end;
                bytes[at] &= !mask;
                assert!(new.contains(input));
                assert_eq!(stated(&bytes), Some(new.without(input)), "{input:?} of {counters}");
            }
        }
        let earlier = *b"12345678LG\x01\0\0\0\0\0";
        assert_eq!(InputSet::stated(Guard::find(&earlier).unwrap(), 0), None);
    }
}
