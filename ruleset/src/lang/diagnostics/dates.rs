//! Diagnostics and suggestions for invalid dates and instants.

use chrono::{Datelike, NaiveDate};

use crate::lang::syntax::literal;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// Separators that authors mistakenly use for a date range.
const RANGE_SEPARATORS: [&str; 6] = [" - ", " – ", " to ", "/", "...", " "];

/// Splits `2026-12-24` into year, month and day, without validating them.
fn parts(text: &str) -> Option<(i32, u32, u32)> {
    let well_formed = text.len() == 10
        && text.bytes().enumerate().all(|(at, byte)| match at {
            4 | 7 => byte == b'-',
            _ => byte.is_ascii_digit(),
        });
    let part = |from: usize, to: usize| text.get(from..to).filter(|_| well_formed)?.parse().ok();
    Some((i32::try_from(part(0, 4)?).ok()?, part(5, 7)?, part(8, 10)?))
}

/// Explains why a well-formed date does not exist.
pub(crate) fn date_error(text: &str) -> Option<String> {
    let (year, month, day) = parts(text)?;
    let Some(name) = (month as usize).checked_sub(1).and_then(|index| MONTHS.get(index)) else {
        return Some(format!(
            "there is no month {month}: the year comes first, then month and day"
        ));
    };
    let first = NaiveDate::from_ymd_opt(year, month, 1)?;
    let length = (28..=31).rev().find(|day| first.with_day(*day).is_some())?;
    (day == 0 || day > length).then(|| format!("{name} {year} has {length} days"))
}

/// Converts a date in another notation, such as `24.12.2026` or `2026/12/24`, to ISO 8601.
fn suggest_date(text: &str) -> Option<String> {
    let fields: Vec<&str> = text.trim().split(['.', '/', '-']).collect();
    let [first, middle, last] = fields[..] else { return None };
    let (year, day) = if first.len() == 4 { (first, last) } else { (last, first) };
    // `04/05/2026` is ambiguous, because either number could be the month.
    let unknown_order = first.len() != 4 && !text.contains('.');
    if unknown_order && day.parse::<u32>().is_ok_and(|day| day <= 12) {
        return None;
    }
    let number = |text: &str| text.parse::<u32>().ok();
    let date = format!("{:04}-{:02}-{:02}", number(year)?, number(middle)?, number(day)?);
    literal::date(&date).map(|_| date)
}

/// Suggests a valid date or date range for `text`.
pub(crate) fn suggest(text: &str) -> Option<String> {
    if let Some(date) = suggest_date(text) {
        return Some(date);
    }
    let normalize = |text: &str| {
        let text = text.trim();
        literal::date(text).map(|_| text.to_owned()).or_else(|| suggest_date(text))
    };
    RANGE_SEPARATORS.iter().chain(&[".."]).find_map(|separator| {
        let (first, last) = text.split_once(separator)?;
        Some(format!("{}..{}", normalize(first)?, normalize(last)?))
    })
}

/// Explains why `text` is not a valid instant, if the reason is known.
pub(crate) fn instant_error(text: &str) -> Option<String> {
    if let Some(reason) = text.get(..10).and_then(date_error) {
        return Some(reason);
    }
    let suggestion = suggest_instant(text)?;
    Some(match () {
        () if literal::date(text).is_some() => "an instant is a date and a time".to_owned(),
        () if suggestion.strip_suffix('Z') == Some(text) => {
            "a time of day is an instant only with its offset from UTC".to_owned()
        }
        () => "an instant needs `T` before the time, and a UTC offset after it".to_owned(),
    })
}

/// Suggests a valid instant for `text`, assuming UTC if it has no offset.
pub(crate) fn suggest_instant(text: &str) -> Option<String> {
    let text = text.trim();
    if literal::date(text).is_some() {
        return Some(format!("{text}T00:00:00Z"));
    }
    let text = match text.as_bytes().get(10) {
        Some(b' ') => format!("{}T{}", text.get(..10)?, text.get(11..)?),
        _ => text.to_owned(),
    };
    let candidates = [text.clone(), format!("{text}Z"), format!("{text}:00Z")];
    candidates.into_iter().find(|text| literal::instant(text).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_dates_are_explained() {
        for (text, expected) in [
            ("2026-02-30", Some("February 2026 has 28 days")),
            ("2024-02-30", Some("February 2024 has 29 days")),
            ("2026-04-31", Some("April 2026 has 30 days")),
            ("2026-01-00", Some("January 2026 has 31 days")),
            ("2026-13-12", Some("there is no month 13: the year comes first, then month and day")),
            ("2026-12-24", None),
            ("24.12.2026", None),
            ("soon", None),
        ] {
            assert_eq!(date_error(text).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn only_unambiguous_dates_are_suggested() {
        for (text, expected) in [
            ("24.12.2026", Some("2026-12-24")),
            ("2026/12/24", Some("2026-12-24")),
            ("2026-1-2", Some("2026-01-02")),
            ("24/12/2026", Some("2026-12-24")),
            ("04/05/2026", None),
            ("2026-12-31 - 2027-01-01", Some("2026-12-31..2027-01-01")),
            ("2026-12-31 to 2027-01-01", Some("2026-12-31..2027-01-01")),
            ("2026-12-31/2027-01-01", Some("2026-12-31..2027-01-01")),
            ("24.12.2026..26.12.2026", Some("2026-12-24..2026-12-26")),
            ("2026-02-30", None),
            ("christmas", None),
        ] {
            assert_eq!(suggest(text).as_deref(), expected, "{text}");
        }
        for (text, expected) in [
            ("2026-12-24", Some("2026-12-24T00:00:00Z")),
            ("2026-12-24T18:00:00", Some("2026-12-24T18:00:00Z")),
            ("2026-12-24 18:00", Some("2026-12-24T18:00:00Z")),
            ("2026-12-24T25:00:00", None),
            ("2026-13-24T18:00:00Z", None),
            ("", None),
        ] {
            assert_eq!(suggest_instant(text).as_deref(), expected, "{text}");
        }
        assert_eq!(
            instant_error("2026-13-12T18:00:00Z").as_deref(),
            Some("there is no month 13: the year comes first, then month and day")
        );
    }
}
