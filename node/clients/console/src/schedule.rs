//! Cron expressions in words.

use std::collections::BTreeSet;

use cairn_ruleset::schedule::cron::{FIELDS, Field, Monthly};

const WEEKDAYS: &str = "Monday Tuesday Wednesday Thursday Friday Saturday Sunday";
const MONTHS: &str =
    "January February March April May June July August September October November December";
const NTH: [&str; 5] = ["first", "second", "third", "fourth", "fifth"];
/// More times of day are given as minutes and hours.
const TIMES_MAX: usize = 6;

/// Describes an expression that is followed by its time zone. `None` for any other text.
pub(crate) fn words(schedule: &str) -> Option<String> {
    let fields: [&str; 6] = schedule.split_whitespace().collect::<Vec<_>>().try_into().ok()?;
    let read = |at: usize| values(&FIELDS[at], fields[at]);
    let (dates, months, weekdays) = (read(2)?, read(3)?, read(4)?);
    let named = |values: &[u32], names: &str| {
        ranges(values, |at| names.split(' ').nth(at as usize - 1).unwrap_or("").to_owned())
    };
    let monthly = |at: usize| {
        let days = fields[at].split(',').filter_map(move |part| FIELDS[at].monthly(part));
        days.map(|day| {
            let name = |weekday: u32| named(&[(weekday + 6) % 7 + 1], WEEKDAYS);
            match day {
                Monthly::Nth(weekday, nth) => {
                    format!("the {} {}", NTH[nth as usize - 1], name(weekday))
                }
                Monthly::Last(weekday) => format!("the last {}", name(weekday)),
                _ => "the last day".to_owned(),
            }
        })
    };
    let numbered =
        (!dates.is_empty()).then(|| format!("day {}", ranges(&dates, |date| date.to_string())));
    let by_date = format!("on {}", list(numbered.into_iter().chain(monthly(2)).collect()));
    let weekly = (!weekdays.is_empty()).then(|| format!("every {}", named(&weekdays, WEEKDAYS)));
    let nth = Some(list(monthly(4).collect())).filter(|days| !days.is_empty());
    let by_weekday =
        list(weekly.into_iter().chain(nth.map(|days| format!("on {days} of the month"))).collect());
    let mut days = match (fields[2], fields[4]) {
        ("*", "*") => "every day".to_owned(),
        ("*", _) => by_weekday,
        (_, "*") => format!("{by_date} of the month"),
        _ => format!("{by_date} of the month and also {by_weekday}"),
    };
    if months.len() < 12 {
        days += &format!(", in {},", named(&months, MONTHS));
    }
    Some(format!("{days} at {}, {} time", times(&read(0)?, &read(1)?), fields[5]))
}

/// Returns the values that a field selects, in order. Sunday is 7.
fn values(field: &Field, text: &str) -> Option<Vec<u32>> {
    let mut values = BTreeSet::new();
    for part in text.split(',').filter(|part| field.monthly(part).is_none()) {
        let (first, last, step) = field.part(part).ok()?;
        values.extend((first..=last).step_by(step));
    }
    if field.most == 7 && values.remove(&0) {
        values.insert(7);
    }
    Some(values.into_iter().collect())
}

fn times(minutes: &[u32], hours: &[u32]) -> String {
    if minutes.len() * hours.len() <= TIMES_MAX {
        let within = |hour| minutes.iter().map(move |minute| format!("{hour:02}:{minute:02}"));
        return list(hours.iter().flat_map(within).collect());
    }
    let counted = |unit: &str, values: &[u32], all: usize| match values.len() {
        1 => format!("{unit} {}", values[0]),
        count if count == all => format!("every {unit}"),
        _ => format!("{unit}s {}", ranges(values, |value| value.to_string())),
    };
    format!("{} of {}", counted("minute", minutes, 60), counted("hour", hours, 24))
}

/// Lists values, with three or more consecutive ones as a range.
fn ranges(values: &[u32], name: impl Fn(u32) -> String) -> String {
    let items = values.chunk_by(|a, b| a + 1 == *b).flat_map(|run| match run {
        [first, _, .., last] => vec![format!("{} to {}", name(*first), name(*last))],
        _ => run.iter().copied().map(&name).collect(),
    });
    list(items.collect())
}

fn list(mut items: Vec<String>) -> String {
    let last = items.pop().unwrap_or_default();
    if items.is_empty() { last } else { format!("{} and {last}", items.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::words;

    #[test]
    fn only_valid_expressions_are_described() {
        for (cron, expected) in [
            ("30 20 * * fri", "every Friday at 20:30"),
            ("0 8,20 * * 0,6,7", "every Saturday and Sunday at 08:00 and 20:00"),
            (
                "*/25 9-17 * * 1-5",
                "every Monday to Friday at minutes 0, 25 and 50 of hours 9 to 17",
            ),
            ("0 0 * * SUN#1", "on the first Sunday of the month at 00:00"),
            ("0 0 * * MON,FRIL", "every Monday and on the last Friday of the month at 00:00"),
            ("0 0 15,L * *", "on day 15 and the last day of the month at 00:00"),
            ("5 * * * *", "every day at minute 5 of every hour"),
            ("0 0 24 DEC *", "on day 24 of the month, in December, at 00:00"),
            ("0 0 1-7 * SAT", "on day 1 to 7 of the month and also every Saturday at 00:00"),
        ] {
            assert_eq!(words(&format!("{cron} UTC")), Some(format!("{expected}, UTC time")));
        }
        for text in ["", "every 5m", "0 24 * * * UTC", "0 0 * 0 * UTC", "*/0 * * * * UTC"] {
            assert_eq!(words(text), None, "{text}");
        }
    }
}
