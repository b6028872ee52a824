//! Diagnostics for cron expressions: the field, its value, the valid values and a suggestion.
//!
//! [`crate::schedule::cron`] detects the errors. Valid expressions go to [`crate::schedule::Plan`] for the
//! final check.

use crate::schedule::cron::{DAYS, FIELDS, Field, MONTHS, Mistake, number};

/// Field names for diagnostics.
const NAMES: [&str; 5] = ["minute", "hour", "day of the month", "month", "day of the week"];

/// Macros of other cron implementations, with their expansions.
const MACROS: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * SUN"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CronError {
    pub(crate) message: String,
    /// The corrected expression.
    pub(crate) suggestion: Option<String>,
}

/// Validates each field of `expression`, and returns the first error.
pub(crate) fn check(expression: &str) -> Result<(), CronError> {
    let fields: Vec<&str> = expression.split_whitespace().collect();
    if fields.len() != FIELDS.len() {
        let expansion = MACROS.iter().find(|(name, _)| *name == expression.trim());
        // Some cron implementations have a leading seconds field.
        let seconds = fields.strip_prefix(&["0"]).filter(|rest| rest.len() == FIELDS.len());
        let seconds = seconds.map(|rest| rest.join(" "));
        // Day names separated by spaces instead of commas.
        let days = fields.split_at_checked(FIELDS.len() - 1).and_then(|(others, days)| {
            let days: Vec<&str> = days.iter().map(|day| day.trim_matches(',')).collect();
            let name = |day: &&str| DAYS.contains(&&*day.to_ascii_uppercase());
            let named = days.len() > 1 && days.iter().all(name);
            named.then(|| format!("{} {}", others.join(" "), days.join(",")))
        });
        let expansion = expansion.map(|(_, suggestion)| (*suggestion).to_owned());
        let mut suggestion =
            [seconds, days, expansion, from_clock_time(&fields)].into_iter().flatten();
        let order = NAMES.join(", ");
        let s = if fields.len() == 1 { "" } else { "s" };
        let message = format!("{} field{s} instead of 5: {order}", fields.len());
        let suggestion = suggestion.find(|suggestion| check(suggestion).is_ok());
        return Err(CronError { message, suggestion });
    }
    for (index, (text, field)) in fields.iter().zip(&FIELDS).enumerate() {
        for part in text.split(',').filter(|part| field.monthly(part).is_none()) {
            let Err(error) = field.part(part) else { continue };
            // Midnight at the end of a day is the beginning of the next one.
            let every_day = fields[2..] == ["*"; 3];
            // `21 30`: hour and minute are swapped.
            let hour_first = number(fields[0]).is_some_and(|hour| (1..24).contains(&hour))
                && number(part).is_some_and(|minute| (25..60).contains(&minute));
            if index == 1 && hour_first && part == *text {
                let suggestion = [&[part, fields[0]], &fields[2..]].concat().join(" ");
                return Err(CronError {
                    message: format!(
                        "the hour is {part}, expected 0 to 23: the minute comes first"
                    ),
                    suggestion: check(&suggestion).is_ok().then_some(suggestion),
                });
            }
            let is_next_day = index == 1 && part == "24" && !every_day;
            let (message, suggestion) = describe_error(field, NAMES[index], part, &error);
            return Err(CronError {
                message: match is_next_day {
                    true => format!("{message}: midnight is hour 0 of the day after"),
                    false => message,
                },
                suggestion: suggestion.filter(|_| !is_next_day).map(|suggestion| {
                    let parts = text
                        .split(',')
                        .map(|other| if other == part { suggestion.as_str() } else { other });
                    let mut fields = fields.clone();
                    let list = parts.collect::<Vec<_>>().join(",");
                    fields[index] = &list;
                    fields.join(" ")
                }),
            });
        }
    }
    Ok(())
}

/// Converts a time of day with optional weekdays, such as `21:30 SAT`, to a cron expression.
fn from_clock_time(fields: &[&str]) -> Option<String> {
    let (time, days) = match *fields {
        [time] => (time, "*"),
        [time, days] if time.contains(':') => (time, days),
        [days, time] => (time, days),
        _ => return None,
    };
    let (hour, minute) = time.split_once(':')?;
    let number = |text: &str| text.parse::<u8>().ok();
    Some(format!("{} {} * * {days}", number(minute)?, number(hour)?))
}

/// Returns the day-of-month and day-of-week fields if both are restricted. Such a timer fires when either
/// matches.
pub(crate) fn both_day_fields(expression: &str) -> Option<(&str, &str)> {
    let fields: Vec<&str> = expression.split_whitespace().collect();
    match fields[..] {
        [_, _, date, _, day] if date != "*" && day != "*" => Some((date, day)),
        _ => None,
    }
}

/// Rewrites a weekday in one week of the month, such as `8-14 * SAT`, as `* * SAT#2`.
pub(crate) fn as_nth_weekday(expression: &str) -> Option<String> {
    let fields: Vec<&str> = expression.split_whitespace().collect();
    let [minute, hour, date, month, day] = fields[..] else { return None };
    let week = ["1-7", "8-14", "15-21", "22-28", "29-31"].iter().position(|week| *week == date)?;
    let day = format!("{day}#{}", week + 1);
    FIELDS[4].monthly(&day).map(|_| format!("{minute} {hour} * {month} {day}"))
}

/// Returns the message for an invalid list element, and a suggested replacement.
fn describe_error(
    field: &Field,
    name: &str,
    part: &str,
    error: &Mistake,
) -> (String, Option<String>) {
    let (is_weekday, is_plain) = (field.most == 7, !part.contains('/'));
    match *error {
        Mistake::Step(step) => {
            (format!("the step of the {name} is `{step}`, expected a positive whole number"), None)
        }
        Mistake::Value(text, at) => {
            let (message, suggestion) = invalid_value(field, name, text);
            // A range that ends with midnight would run backwards.
            let suggestion = suggestion.filter(|_| at == 0 || number(text) != Some(24));
            let suggestion = match part.to_ascii_lowercase().as_str() {
                "weekend" | "weekends" if is_weekday => Some("SAT,SUN".to_owned()),
                "weekday" | "weekdays" if is_weekday => Some("MON-FRI".to_owned()),
                _ => suggestion.map(|suggestion| {
                    [&part[..at], &suggestion, &part[at + text.len()..]].concat()
                }),
            };
            (message, suggestion)
        }
        // `FRI-SUN`: the author means Sunday as day 7, but `SUN` is 0.
        Mistake::Backwards(range, first, 0) if is_weekday => {
            let suggestion = match range.split_once('-') {
                Some((low, _)) if first != 6 => format!("{low}-SAT,SUN"),
                _ => "SAT,SUN".to_owned(),
            };
            let message = "a week begins with Sunday here, so a range cannot end with it";
            (message.to_owned(), is_plain.then_some(suggestion))
        }
        Mistake::Backwards(range, first, last) => {
            let suggestion = is_plain.then(|| split_wrapping(field, first, last));
            (format!("the {name} `{range}` runs backwards"), suggestion)
        }
    }
}

/// Splits a range that wraps around into a list of two ranges.
fn split_wrapping(field: &Field, first: u32, last: u32) -> String {
    let max = if field.most == 7 { 6 } else { field.most };
    let text = |value: u32| {
        let word = value.checked_sub(field.least).and_then(|at| field.names.get(at as usize));
        word.map_or(value.to_string(), |word| (*word).to_owned())
    };
    let range = |from: u32, to: u32| match from == to {
        true => text(from),
        false => format!("{}-{}", text(from), text(to)),
    };
    format!("{},{}", range(first.min(max), max), range(field.least, last))
}

/// Returns the message for an invalid number or name, and a suggested replacement.
fn invalid_value(field: &Field, name: &str, text: &str) -> (String, Option<String>) {
    let Field { least, most, names, .. } = *field;
    if let Some(value) = number(text) {
        let suggestion = (value == 24 && most == 23).then(|| "0".to_owned());
        return (format!("the {name} is {value}, expected {least} to {most}"), suggestion);
    }
    if text.is_empty() {
        return (format!("the {name} has an empty element"), None);
    }
    let upper = text.to_ascii_uppercase();
    // Abbreviate only full names: `SUN#1` and `SUNL` mean one Sunday a month, and `SAT&SUN` two days.
    let is_monthly = most == 7 && (upper.contains('#') || upper.ends_with('L'));
    let is_spelling = |rest: &str| {
        !is_monthly
            && rest != "L"
            && rest.trim_end_matches(['.', ';']).chars().all(char::is_alphabetic)
    };
    let suggestion =
        match names.iter().find(|word| upper.strip_prefix(**word).is_some_and(is_spelling)) {
            Some(word) => Some((*word).to_owned()),
            None if most == 23 => to_24_hour(&upper),
            None => None,
        };
    let allowed = match (names.first(), names.last()) {
        _ if is_monthly => {
            "one day with #1 to #5 or L, as in SUN#1 (first Sunday) or FRIL (last Friday)"
                .to_owned()
        }
        (Some(first), Some(last)) => format!("{least} to {most} or {first} to {last}"),
        _ => format!("{least} to {most}"),
    };
    let note = match upper.as_str() {
        word if DAYS.contains(&word) => ", a day of the week",
        word if MONTHS.contains(&word) => ", a month",
        _ => "",
    };
    let snippet: String = text.chars().take(20).collect();
    (format!("the {name} is `{snippet}`{note}; expected {allowed}"), suggestion)
}

/// Converts an hour such as `7PM` to the 24-hour clock.
fn to_24_hour(text: &str) -> Option<String> {
    let (hour, add) = match (text.strip_suffix("AM"), text.strip_suffix("PM")) {
        (Some(hour), _) => (hour, 0),
        (_, Some(hour)) => (hour, 12),
        _ => return None,
    };
    let hour: u32 = hour.trim().parse().ok().filter(|hour| (1..=12).contains(hour))?;
    Some((hour % 12 + add).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ir::Schedule;
    use crate::schedule::Plan;

    #[test]
    fn errors_name_field_value_and_limits() {
        for (expression, message, suggestion) in [
            ("0 25 * DEC *", "the hour is 25, expected 0 to 23", None),
            (
                "21 30 * * SAT",
                "the hour is 30, expected 0 to 23: the minute comes first",
                Some("30 21 * * SAT"),
            ),
            (
                "21:30 SAT",
                "2 fields instead of 5: minute, hour, day of the month, month, day of the week",
                Some("30 21 * * SAT"),
            ),
            ("10 5,30 * * *", "the hour is 30, expected 0 to 23", None),
            ("2 30 * * 9", "the hour is 30, expected 0 to 23: the minute comes first", None),
            (
                "21:30 22:30",
                "2 fields instead of 5: minute, hour, day of the month, month, day of the week",
                None,
            ),
            (
                "21:05",
                "1 field instead of 5: minute, hour, day of the month, month, day of the week",
                Some("5 21 * * *"),
            ),
            ("60 19 * * *", "the minute is 60, expected 0 to 59", None),
            ("0 24 * * *", "the hour is 24, expected 0 to 23", Some("0 0 * * *")),
            (
                "0 24 * * FRI",
                "the hour is 24, expected 0 to 23: midnight is hour 0 of the day after",
                None,
            ),
            ("0 19 32 * *", "the day of the month is 32, expected 1 to 31", None),
            ("0 19 0 * *", "the day of the month is 0, expected 1 to 31", None),
            ("0 19 * 13 *", "the month is 13, expected 1 to 12", None),
            ("0 19 * * 8", "the day of the week is 8, expected 0 to 7", None),
            (
                "0 19 * * FRI-MON",
                "the day of the week `FRI-MON` runs backwards",
                Some("0 19 * * FRI-SAT,SUN-MON"),
            ),
            ("0 22-2 * * *", "the hour `22-2` runs backwards", Some("0 22-23,0-2 * * *")),
            ("0 23-0 * * *", "the hour `23-0` runs backwards", Some("0 23,0 * * *")),
            (
                "0 19 * * FRI-SUN",
                "a week begins with Sunday here, so a range cannot end with it",
                Some("0 19 * * FRI-SAT,SUN"),
            ),
            (
                "0 19 24 DECEMBER *",
                "the month is `DECEMBER`; expected 1 to 12 or JAN to DEC",
                Some("0 19 24 DEC *"),
            ),
            (
                "0 19 * * FREITAG",
                "the day of the week is `FREITAG`; expected 0 to 7 or SUN to SAT",
                None,
            ),
            (
                "0 19 * FRI *",
                "the month is `FRI`, a day of the week; expected 1 to 12 or JAN to DEC",
                None,
            ),
            ("0 MON * * *", "the hour is `MON`, a day of the week; expected 0 to 23", None),
            ("0 7PM * * *", "the hour is `7PM`; expected 0 to 23", Some("0 19 * * *")),
            ("0 12am * * *", "the hour is `12am`; expected 0 to 23", Some("0 0 * * *")),
            (
                "*/0 * * * *",
                "the step of the minute is `0`, expected a positive whole number",
                None,
            ),
            ("5,,6 * * * *", "the minute has an empty element", None),
            (
                "0 0 20 * * FRI",
                "6 fields instead of 5: minute, hour, day of the month, month, day of the week",
                Some("0 20 * * FRI"),
            ),
            (
                "@daily",
                "1 field instead of 5: minute, hour, day of the month, month, day of the week",
                Some("0 0 * * *"),
            ),
        ] {
            let error = check(expression).expect_err(expression);
            assert_eq!(
                (error.message.as_str(), error.suggestion.as_deref()),
                (message, suggestion)
            );
            // Every suggestion must be valid.
            if let Some(suggestion) = error.suggestion {
                assert_eq!(check(&suggestion), Ok(()), "{suggestion}");
                let schedule =
                    Schedule::Cron { expression: suggestion.clone(), zone: "UTC".into() };
                assert!(Plan::new(&schedule).is_ok(), "{suggestion}");
            }
        }
    }

    #[test]
    fn suggestions_never_change_days() {
        for day in ["SUN#6", "sunday#2", "FRIDAYL", "MON-FRIL", "L", "SAT&SUN", "MON..FRI"] {
            let error = check(&format!("0 20 * * {day}")).unwrap_err();
            assert_eq!(error.suggestion, None, "{day}");
            assert_eq!(error.message.contains("SUN#1"), !day.contains(['&', '.']), "{day}");
        }
    }

    #[test]
    fn valid_expressions_pass() {
        for expression in [
            "* * * * *",
            "0 20 * * FRI",
            "*/15 9-17 * * MON-FRI",
            "0 0 1-7 * SAT",
            "0 0 1 */3 *",
            "0 0 29 FEB *",
            "0,30 0 * jan,Dec 7",
            "5-50/5 * * * 0-6",
            "0 0 * * SUN-SAT",
            "0 0 * * SUN#1,fril",
            "0 0 * FEB 7#5",
            "0 0 L FEB *",
        ] {
            assert_eq!(check(expression), Ok(()), "{expression}");
            let schedule = Schedule::Cron { expression: expression.into(), zone: "UTC".into() };
            assert!(Plan::new(&schedule).is_ok(), "{expression}");
        }
        assert_eq!(both_day_fields("0 19 24 12 FRI"), Some(("24", "FRI")));
        assert_eq!(both_day_fields("0 19 24 12 *"), None);
        assert_eq!(both_day_fields("0 19 * 12 FRI"), None);
    }
}
