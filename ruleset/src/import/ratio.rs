//! Exact fractions, and their conversion to the weights and chances of the rule language.

use super::Effect;
use crate::data::number::Exact;
use crate::lang::limits::WEIGHT_SUM_MAX;
use crate::loot::Chance;

/// The denominator to which odds are rounded if the language cannot express them.
const ROUNDED_WHOLE: u64 = 1_000_000_000;

/// A non-negative fraction in lowest terms. Operations return `None` on overflow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ratio {
    numerator: u128,
    denominator: u128,
}

impl Ratio {
    pub(super) const ZERO: Ratio = Ratio::whole(0);
    pub(super) const ONE: Ratio = Ratio::whole(1);

    pub(super) const fn whole(number: u64) -> Ratio {
        Ratio { numerator: number as u128, denominator: 1 }
    }

    fn new(numerator: u128, denominator: u128) -> Option<Ratio> {
        let common = gcd(numerator, denominator);
        (denominator > 0)
            .then(|| Ratio { numerator: numerator / common, denominator: denominator / common })
    }

    /// `None` for a negative number.
    pub(super) fn of(exact: Exact) -> Option<Ratio> {
        let digits = u128::try_from(exact.units(exact.scale())?).ok()?;
        Ratio::new(digits, 10_u128.checked_pow(exact.scale())?)
    }

    pub(super) fn parse(text: &str) -> Option<Ratio> {
        Ratio::of(Exact::parse(text.trim()).ok()?)
    }

    pub(super) fn divided_by(self, divisor: Ratio) -> Option<Ratio> {
        Ratio::new(
            self.numerator.checked_mul(divisor.denominator)?,
            self.denominator.checked_mul(divisor.numerator)?,
        )
    }

    pub(super) fn exceeds_one(self) -> bool {
        self.numerator > self.denominator
    }

    /// `1 - self`, unless that is negative.
    pub(super) fn complement(self) -> Option<Ratio> {
        Ratio::new(self.denominator.checked_sub(self.numerator)?, self.denominator)
    }

    pub(super) fn sum(ratios: &[Ratio]) -> Option<Ratio> {
        let (numerators, denominator) = common_denominator(ratios)?;
        Ratio::new(numerators.into_iter().try_fold(0, u128::checked_add)?, denominator)
    }

    /// The chance, capped at 1, and whether it had to be rounded. `None` for 0.
    pub(super) fn chance(self) -> Option<(Chance, bool)> {
        if self == Ratio::ZERO {
            return None;
        }
        let capped = if self.exceeds_one() { Ratio::ONE } else { self };
        let exact =
            || Chance::new(capped.numerator.try_into().ok()?, capped.denominator.try_into().ok()?);
        match exact() {
            Some(chance) => Some((chance, false)),
            None => Some((Chance::new(to_billionths(capped.approximate()), ROUNDED_WHOLE)?, true)),
        }
    }

    /// The effect if [`Ratio::chance`] rounds.
    pub(super) fn effect_of_rounding(self) -> Effect {
        Effect::of_rounding(self.approximate() * ROUNDED_WHOLE as f64)
    }

    pub(super) fn approximate(self) -> f64 {
        self.numerator as f64 / self.denominator as f64
    }
}

/// Converts a probability to billionths. A positive probability never rounds to 0.
fn to_billionths(share: f64) -> u64 {
    ((share * ROUNDED_WHOLE as f64).round() as u64).max(u64::from(share > 0.0))
}

fn gcd(a: u128, b: u128) -> u128 {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// The numerators over the least common denominator, and that denominator.
pub(super) fn common_denominator(ratios: &[Ratio]) -> Option<(Vec<u128>, u128)> {
    let common = ratios.iter().try_fold(1_u128, |common, ratio| {
        (common / gcd(common, ratio.denominator)).checked_mul(ratio.denominator)
    })?;
    let scaled = |ratio: &Ratio| ratio.numerator.checked_mul(common / ratio.denominator);
    Some((ratios.iter().map(scaled).collect::<Option<_>>()?, common))
}

/// Integer weights in the same proportions, and whether they had to be rounded to fit a table.
pub(super) fn weights(ratios: &[Ratio]) -> (Vec<u64>, bool) {
    let exact = common_denominator(ratios).and_then(|(all, _)| {
        let sum = all.iter().copied().try_fold(0, u128::checked_add)?;
        let mut divisors = [1, all.iter().copied().fold(0, gcd).max(1)].into_iter();
        let divisor = divisors.find(|divisor| sum / divisor <= u128::from(WEIGHT_SUM_MAX))?;
        all.iter().map(|weight| u64::try_from(weight / divisor).ok()).collect()
    });
    if let Some(weights) = exact {
        return (weights, false);
    }
    let sum: f64 = ratios.iter().map(|ratio| ratio.approximate()).sum();
    (ratios.iter().map(|ratio| to_billionths(ratio.approximate() / sum)).collect(), true)
}

/// The two numbers of `1/128` or `1 in 128`.
pub(super) fn split_fraction(text: &str) -> Option<(&str, &str)> {
    ["/", " in "].iter().find_map(|sign| text.split_once(sign))
}

/// The two ends of `10-50`; a single number is both.
pub(super) fn split_range(text: &str) -> (&str, &str) {
    let ends = ["–", "-", "..", " to ", "~"].iter().find_map(|sign| text.split_once(sign));
    ends.unwrap_or((text, text))
}
