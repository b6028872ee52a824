//! Human-readable durations: `500ms`, `30s`, `5m`, `1h30m`, `3d`.

use std::time::Duration;

/// Parses whole numbers with the units `d`, `h`, `m`, `s` and `ms`, in that order, as the rule language does.
pub fn parse(text: &str) -> Result<Duration, String> {
    let invalid =
        || format!("`{text}` is not a duration; use for example 500ms, 30s, 5m, 1h30m or 3d");
    let ms = cairn_bundle::value::parse_duration(text).ok().filter(|_| !text.starts_with('-'));
    ms.map(|ms| Duration::from_millis(ms.unsigned_abs())).ok_or_else(invalid)
}

/// Formats a latency: microseconds below 1 ms, else milliseconds or seconds with one decimal.
pub fn show(duration: Duration) -> String {
    let micros = duration.as_micros();
    match micros {
        0..1_000 => format!("{micros} µs"),
        1_000..10_000_000 => format!("{:.1} ms", micros as f64 / 1_000.0),
        _ => format!("{:.1} s", micros as f64 / 1_000_000.0),
    }
}

/// Formats a duration for [`parse`], in the largest unit that divides it evenly.
pub fn format_exact(duration: Duration) -> String {
    let ms = duration.as_millis();
    let units = [("h", 3_600_000), ("m", 60_000), ("s", 1_000)];
    let fits = units.into_iter().find(|(_, unit)| ms >= *unit && ms.is_multiple_of(*unit));
    fits.map_or_else(|| format!("{ms}ms"), |(name, unit)| format!("{}{name}", ms / unit))
}

/// Formats a duration for a sentence, rounded to its two largest units: `45s`, `7m 30s`, `2h`.
pub fn approximate(ms: u64) -> String {
    let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)];
    let largest = |ms: u64| units.iter().position(|(_, unit)| ms >= *unit).unwrap_or(3);
    let smallest = units[(largest(ms) + 1).min(3)].1;
    let mut rest = ms.saturating_add(smallest / 2) / smallest * smallest;
    let mut parts = Vec::new();
    while parts.is_empty() || rest > 0 {
        let (name, unit) = units[largest(rest)];
        parts.push(format!("{}{name}", rest / unit));
        rest %= unit;
    }
    parts.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_approximation_has_two_units_at_most() {
        let all = [0, 44_600, 450_000, 7_199_200, 7_500_000, 93_700_000].map(approximate);
        assert_eq!(all, ["0s", "45s", "7m 30s", "2h", "2h 5m", "1d 2h"]);
    }

    #[test]
    fn durations_need_a_unit_and_do_not_overflow() {
        assert_eq!(parse("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse("2h"), Ok(Duration::from_secs(7_200)));
        assert_eq!(parse("3d"), parse("72h"));
        for text in
            ["", "5", "s", "-1s", "1.5s", "1w", "99999999999999999999s", "18446744073709551615h"]
        {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn units_combine_in_descending_order() {
        assert_eq!(parse("1h30m"), Ok(Duration::from_secs(5_400)));
        assert_eq!(parse("1d1h1m1s1ms"), Ok(Duration::from_millis(90_061_001)));
        for text in ["30m1h", "1h1h", "1h30", "1h 30m", "1hm", "1h-1m"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn exact_format_round_trips() {
        for text in ["0ms", "500ms", "90s", "1m", "2h", "36h", "1500ms"] {
            assert_eq!(format_exact(parse(text).unwrap()), text);
        }
    }
}
