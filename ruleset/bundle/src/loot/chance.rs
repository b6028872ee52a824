//! The exact probability of an entry that drops independently of the others.

use std::fmt;

const BILLION: u64 = 1_000_000_000;
const FORM_SHIFT: u32 = 30;
/// Bits of each part of a [`FRACTION`].
const PART_BITS: u32 = 15;

/// `n / 10⁹`, stored as `n`.
const BILLIONTHS: u32 = 1;
/// `1 / d`, stored as `d - 1`.
const ONE_IN: u32 = 2;
/// `n / d`, stored as `n` above `d - 1`.
const FRACTION: u32 = 3;

/// A fraction above 0 and at most 1. It is never rounded.
///
/// It is packed into the unused 32-bit weight of an unweighted entry, so tables keep their layout and public
/// types. The top two bits select the first of three encodings that fits, so equal chances have equal bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chance(u32);

impl Chance {
    /// The chance 1.
    pub const CERTAIN: Chance = Chance(BILLIONTHS << FORM_SHIFT | BILLION as u32);
    /// The largest denominator that can have any numerator.
    pub const DENOMINATOR_MAX: u64 = 1 << PART_BITS;
    /// The smallest chance is one in this many.
    pub const ONE_IN_MAX: u64 = BILLION;

    /// Returns `None` unless the fraction is in (0, 1] and exactly representable. In lowest terms, its
    /// denominator must divide 10⁹ or be at most [`Self::DENOMINATOR_MAX`] ([`Self::ONE_IN_MAX`] if the
    /// numerator is 1).
    #[must_use]
    pub fn new(numerator: u64, denominator: u64) -> Option<Chance> {
        if numerator == 0 || numerator > denominator {
            return None;
        }
        let (form, value) = match lowest_terms(numerator, denominator) {
            (n, d) if BILLION.is_multiple_of(d) => (BILLIONTHS, n * (BILLION / d)),
            (1, d) if d <= Self::ONE_IN_MAX => (ONE_IN, d - 1),
            (n, d) if d <= Self::DENOMINATOR_MAX => (FRACTION, n << PART_BITS | (d - 1)),
            _ => return None,
        };
        Some(Chance(form << FORM_SHIFT | value as u32))
    }

    /// Reads the weight of an entry that is marked as guaranteed; `None` if it has no chance.
    #[must_use]
    #[inline]
    pub fn unpack(weight: u32) -> Option<Chance> {
        (weight >> FORM_SHIFT != 0).then_some(Chance(weight))
    }

    /// The inverse of [`Chance::unpack`].
    #[must_use]
    pub fn pack(self) -> u32 {
        self.0
    }

    /// The numerator and the denominator, in lowest terms.
    #[must_use]
    pub fn fraction(self) -> (u32, u32) {
        let (numerator, denominator) = self.parts();
        let (numerator, denominator) = lowest_terms(numerator, denominator);
        (numerator as u32, denominator as u32)
    }

    /// The nearest floating-point number, for reports. Rolls do not use it.
    #[must_use]
    pub fn probability(self) -> f64 {
        let (numerator, denominator) = self.parts();
        numerator as f64 / denominator as f64
    }

    /// Whether [`Chance::new`] can return these bits.
    pub(crate) fn is_canonical(self) -> bool {
        let (numerator, denominator) = self.parts();
        Chance::new(numerator, denominator) == Some(self)
    }

    /// Runs one trial on 64 uniform bits. The success probability is exact to within 2⁻⁶⁴.
    #[inline]
    pub(super) fn succeeds(self, bits: u64) -> bool {
        let (numerator, denominator) = self.parts();
        (u128::from(bits) * u128::from(denominator)) >> 64 < u128::from(numerator)
    }

    /// Returns the stored numerator and denominator. The denominator is nonzero for every bit pattern.
    #[inline]
    fn parts(self) -> (u64, u64) {
        let value = u64::from(self.0 % (1 << FORM_SHIFT));
        match self.0 >> FORM_SHIFT {
            BILLIONTHS => (value, BILLION),
            ONE_IN => (1, value + 1),
            _ => (value >> PART_BITS, value % Self::DENOMINATOR_MAX + 1),
        }
    }
}

/// `1/128`, or `1`.
impl fmt::Display for Chance {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.fraction() {
            (numerator, 1) => write!(out, "{numerator}"),
            (numerator, denominator) => write!(out, "{numerator}/{denominator}"),
        }
    }
}

fn lowest_terms(numerator: u64, denominator: u64) -> (u64, u64) {
    let (mut divisor, mut rest) = (denominator, numerator);
    while rest != 0 {
        (divisor, rest) = (rest, divisor % rest);
    }
    (numerator / divisor, denominator / divisor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions_are_exact_or_refused() {
        for (numerator, denominator, expected) in [
            (1, 128, Some("1/128")),
            (7_000, 10_000, Some("7/10")),
            (u64::MAX, u64::MAX, Some("1")),
            (999_999_999, BILLION, Some("999999999/1000000000")),
            (2, 1_999_999_998, Some("1/999999999")),
            (32_767, 32_768, Some("32767/32768")),
            (2, 32_769, None),
            (1, BILLION + 1, None),
            (0, 1, None),
            (1, 0, None),
            (3, 2, None),
        ] {
            let text = Chance::new(numerator, denominator).map(|chance| chance.to_string());
            assert_eq!(text.as_deref(), expected, "{numerator}/{denominator}");
        }
        assert_eq!(Chance::new(1, 1), Some(Chance::CERTAIN));
    }

    #[test]
    fn the_threshold_is_exact_to_the_last_bit() {
        for (numerator, denominator) in [(1, 128), (1, 10_000), (1, 381), (2, 3), (1, BILLION)] {
            let chance = Chance::new(numerator, denominator).unwrap();
            let successes = (u128::from(numerator) << 64).div_ceil(denominator.into()) as u64;
            assert!(chance.succeeds(successes - 1) && !chance.succeeds(successes), "{chance}");
        }
        assert!(Chance::CERTAIN.succeeds(u64::MAX));
    }
}
