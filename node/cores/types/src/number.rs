//! Numbers between JSON and the rule language, through their decimal text: never through floats.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// An integer in any form that clients write: `5`, `5.0` from languages with only floats, or `"5"`, because a
/// float cannot hold 64 bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JsonInt<T>(pub T);

impl<'de, T: FromStr> Deserialize<'de> for JsonInt<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<JsonInt<T>, D::Error> {
        let raw = Box::<RawValue>::deserialize(deserializer)?;
        let parse =
            |text: &str| text.parse().map_err(|_| "not a whole number in the allowed range");
        parse_int(&raw, parse).map(JsonInt).map_err(D::Error::custom)
    }
}

/// Applies `parse` to any spelling that [`JsonInt`] accepts. The error includes the value.
pub(crate) fn parse_int<T>(
    raw: &RawValue,
    parse: impl Fn(&str) -> Result<T, &'static str>,
) -> Result<T, String> {
    let text = raw.get();
    let quoted = text.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
    parse(strip_zero_fraction(quoted.unwrap_or(text)))
        .or_else(|reason| parse(strip_zero_fraction(&expand_exponent(text).ok_or(reason)?)))
        .map_err(|reason| format!("{text:.64} is {reason}"))
}

/// Integers by name.
pub type JsonInts = BTreeMap<String, JsonInt<u64>>;

pub fn int_map(values: JsonInts) -> BTreeMap<String, u64> {
    values.into_iter().map(|(name, JsonInt(number))| (name, number)).collect()
}

/// Largest exponent to expand. A larger one is out of range for every type.
const EXPONENT_MAX: u32 = 40;

/// Returns the same number without an exponent: `1e-05` becomes `0.00001`, `12.50` stays.
///
/// JSON encoders use exponents for small and large numbers, but the rule language has none.
pub fn expand_exponent(text: &str) -> Option<String> {
    let Some(split) = text.find(['e', 'E']) else { return Some(text.to_owned()) };
    let exponent: i32 = text[split + 1..].parse().ok()?;
    if exponent.unsigned_abs() > EXPONENT_MAX {
        return None;
    }
    let (sign, mantissa) = match text[..split].strip_prefix('-') {
        Some(rest) => ("-", rest),
        None => ("", &text[..split]),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = format!("{whole}{fraction}");
    let point = whole.len() as i32 + exponent;
    let (whole, fraction) = if point <= 0 {
        ("0".to_owned(), format!("{}{digits}", "0".repeat(point.unsigned_abs() as usize)))
    } else if point as usize >= digits.len() {
        (format!("{digits}{}", "0".repeat(point as usize - digits.len())), String::new())
    } else {
        (digits[..point as usize].to_owned(), digits[point as usize..].to_owned())
    };
    let whole = whole.trim_start_matches('0');
    let whole = if whole.is_empty() { "0" } else { whole };
    let fraction = fraction.trim_end_matches('0');
    Some(match fraction {
        "" => format!("{sign}{whole}"),
        _ => format!("{sign}{whole}.{fraction}"),
    })
}

/// Strips an all-zero fraction: `5.0` becomes `5`. Other input is returned unchanged.
pub fn strip_zero_fraction(number: &str) -> &str {
    match number.split_once('.') {
        Some((whole, zeros)) if !whole.is_empty() && zeros.bytes().all(|byte| byte == b'0') => {
            whole
        }
        _ => number,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_parse_from_numbers_floats_and_strings() {
        let read =
            |text: &str| serde_json::from_str::<JsonInt<u64>>(text).ok().map(|whole| whole.0);
        let id = 76_561_197_980_428_154;
        for (text, want) in [
            ("5", Some(5)),
            ("5.0", Some(5)),
            ("5e0", Some(5)),
            ("\"76561197980428154\"", Some(id)),
            ("76561197980428154", Some(id)),
            ("18446744073709551615", Some(u64::MAX)),
            ("18446744073709551616", None),
            ("5.5", None),
            ("-1", None),
            ("\"\"", None),
            ("\"five\"", None),
            ("null", None),
            ("true", None),
        ] {
            assert_eq!(read(text), want, "{text}");
        }
    }

    #[test]
    fn exponents_are_written_out_exactly() {
        for (text, want) in [
            ("1.25", "1.25"),
            ("1e-05", "0.00001"),
            ("-1.5E+2", "-150"),
            ("12.345e1", "123.45"),
            ("0e0", "0"),
            ("1e2", "100"),
            ("0.1e1", "1"),
        ] {
            assert_eq!(expand_exponent(text).as_deref(), Some(want), "{text}");
        }
        assert_eq!(expand_exponent("1e400"), None);
        assert_eq!(expand_exponent("1e99999999999"), None);
    }
}
