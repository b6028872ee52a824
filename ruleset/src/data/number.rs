//! Exact decimal numbers, stored as an integer and a scale.

use super::spec::Rounding;

/// Maximum number of significant digits. More cause [`NumberError::TooLong`].
const DIGIT_COUNT_MAX: usize = 30;
const EXPONENT_MAX: i64 = 10_000;

/// `digits × 10^-scale`, without trailing zeros in the fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Exact {
    digits: i128,
    scale: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NumberError {
    #[error("not a number")]
    Malformed,
    #[error("more than {DIGIT_COUNT_MAX} digits")]
    TooLong,
}

impl Exact {
    /// Parses a JSON-style number with an optional exponent.
    pub(crate) fn parse(text: &str) -> Result<Exact, NumberError> {
        let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (negative, number) = match number.strip_prefix('-') {
            Some(number) => (true, number),
            None => (false, number.strip_prefix('+').unwrap_or(number)),
        };
        let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
        let is_digits = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
        let power = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        let is_empty = integer.len() + fraction.len() == 0 || power.is_empty();
        if is_empty || !is_digits(integer) || !is_digits(fraction) || !is_digits(power) {
            return Err(NumberError::Malformed);
        }
        let all = format!("{integer}{fraction}");
        let significant = all.trim_start_matches('0').trim_end_matches('0');
        if significant.is_empty() {
            return Ok(Exact { digits: 0, scale: 0 });
        }
        let exponent: i64 = exponent.parse().map_err(|_| NumberError::TooLong)?;
        if significant.len() > DIGIT_COUNT_MAX
            || !(-EXPONENT_MAX..=EXPONENT_MAX).contains(&exponent)
        {
            return Err(NumberError::TooLong);
        }
        let trailing_zeros = all.len() - all.trim_end_matches('0').len();
        let scale = fraction.len() as i64 - trailing_zeros as i64 - exponent;
        let mut digits: i128 = significant.parse().map_err(|_| NumberError::TooLong)?;
        let scale = match scale {
            0.. if scale <= DIGIT_COUNT_MAX as i64 => scale as u32,
            0.. => return Err(NumberError::TooLong),
            _ if significant.len() as i64 - scale <= DIGIT_COUNT_MAX as i64 => {
                digits *= 10_i128.pow(scale.unsigned_abs() as u32);
                0
            }
            _ => return Err(NumberError::TooLong),
        };
        Ok(Exact { digits: if negative { -digits } else { digits }, scale })
    }

    /// Returns the value if it is an integer that fits.
    pub(crate) fn to_i64(self) -> Option<i64> {
        (self.scale == 0).then(|| i64::try_from(self.digits).ok()).flatten()
    }

    /// Rounds to the nearest integer, with ties toward positive infinity.
    pub(crate) fn nearest(self) -> Option<i64> {
        let one = 10_i128.pow(self.scale);
        i64::try_from((2 * self.digits + one).div_euclid(2 * one)).ok()
    }

    /// `digits × 10^-scale`.
    pub(crate) fn of(mut digits: i128, mut scale: u32) -> Exact {
        while scale > 0 && digits % 10 == 0 {
            (digits, scale) = (digits / 10, scale - 1);
        }
        Exact { digits, scale }
    }

    pub(crate) fn percent_to_fraction(self) -> Exact {
        Exact::of(self.digits, self.scale + 2)
    }

    pub(crate) fn fraction_to_percent(self) -> Exact {
        match self.scale.checked_sub(2) {
            Some(scale) => Exact { scale, ..self },
            None => Exact { digits: self.digits * 10_i128.pow(2 - self.scale), scale: 0 },
        }
    }

    /// Returns the product with `factor` if it is a positive integer.
    pub(crate) fn times(self, factor: u64) -> Option<u64> {
        let (product, one) =
            (self.digits.checked_mul(factor.into())?, 10_i128.checked_pow(self.scale)?);
        u64::try_from(product / one).ok().filter(|part| product % one == 0 && *part > 0)
    }

    /// Returns the number of fractional digits.
    pub(crate) fn scale(self) -> u32 {
        self.scale
    }

    /// Converts to units of `10^-scale`, truncating toward zero.
    pub(crate) fn units(self, scale: u32) -> Option<i128> {
        match scale.checked_sub(self.scale) {
            Some(more) => self.digits.checked_mul(10_i128.checked_pow(more)?),
            None => Some(self.digits / 10_i128.pow(self.scale - scale)),
        }
    }

    /// Rounds to at most `scale` decimals.
    pub(super) fn round(self, scale: u32, mode: Rounding) -> Exact {
        let Some(fewer) = self.scale.checked_sub(scale) else { return self };
        let one = 10_i128.pow(fewer);
        let bias = match mode {
            Rounding::Nearest => one / 2,
            Rounding::Down => 0,
            Rounding::Up => one - 1,
        };
        Exact::of((self.digits + self.digits.signum() * bias) / one, scale)
    }

    /// Converts to units of `10^-scale`, rounding to nearest.
    pub(crate) fn rounded(self, scale: u32) -> Option<i128> {
        match self.scale.checked_sub(scale) {
            None | Some(0) => self.units(scale),
            Some(fewer) => {
                let one = 10_i128.pow(fewer);
                Some((2 * self.digits + one).div_euclid(2 * one))
            }
        }
    }
}

impl std::fmt::Display for Exact {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (sign, magnitude) =
            (if self.digits < 0 { "-" } else { "" }, self.digits.unsigned_abs());
        let one = 10_u128.pow(self.scale);
        write!(f, "{sign}{}", magnitude / one)?;
        match self.scale {
            0 => Ok(()),
            scale => write!(f, ".{:0width$}", magnitude % one, width = scale as usize),
        }
    }
}

/// Formats `units × 10^-6` as a rule language literal.
pub(crate) fn decimal(units: i128) -> String {
    let (sign, magnitude) = (if units < 0 { "-" } else { "" }, units.unsigned_abs());
    let fraction = format!("{:06}", magnitude % 1_000_000);
    let fraction = fraction.trim_end_matches('0');
    format!("{sign}{}.{}", magnitude / 1_000_000, if fraction.is_empty() { "0" } else { fraction })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsing_is_exact() {
        for (text, digits, scale) in [
            ("0", 0, 0),
            ("-0.000", 0, 0),
            ("12", 12, 0),
            ("1200", 1_200, 0),
            ("0.10", 1, 1),
            ("-2.50", -25, 1),
            ("1e3", 1_000, 0),
            ("1.5e-3", 15, 4),
            ("25E-2", 25, 2),
            ("0e999999999999", 0, 0),
            ("9223372036854775808", 9_223_372_036_854_775_808, 0),
        ] {
            assert_eq!(Exact::parse(text), Ok(Exact { digits, scale }), "{text}");
        }
        for text in ["1e31", "1e-31", "1e99999999999999999999", &"9".repeat(31)] {
            assert_eq!(Exact::parse(text), Err(NumberError::TooLong), "{text}");
        }
        assert!(Exact::parse(&"9".repeat(30)).is_ok());
        for text in ["", ".", "x", "1x", "--1", "0eggs", "0e"] {
            assert_eq!(Exact::parse(text), Err(NumberError::Malformed), "{text}");
        }
    }

    #[test]
    fn rounding_is_explicit_and_exact() {
        let exact = |text| Exact::parse(text).unwrap();
        assert_eq!(exact("9223372036854775808").to_i64(), None);
        assert_eq!(exact("2.5").nearest(), Some(3));
        assert_eq!(exact("-2.5").nearest(), Some(-2));
        assert_eq!(exact("2.4").to_i64(), None);
        assert_eq!(exact("0.0000015").rounded(6), Some(2));
        assert_eq!(exact("0.0000015").units(6), Some(1));
        assert_eq!(exact("0.5").units(6), Some(500_000));
        for (units, text) in [(500_000, "0.5"), (-1, "-0.000001"), (12_000_000, "12.0")] {
            assert_eq!(decimal(units), text);
        }
    }
}
