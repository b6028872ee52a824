//! The declaration that the form of a new event adds.

use cairn_ruleset::plan::settings::Setting;
use cairn_ruleset::schedule::cron::{MONTHS, number};
use cairn_ruleset::schedule::{Zone, local_instant};
use cairn_ruleset::value::parse_instant;

use super::value::{instant_ms, quote};

/// The choices of days, each with the last three fields of its cron expression.
pub(super) const DAYS: [(&str, &str); 12] = [
    ("Every day", "* * *"),
    ("Monday to Friday", "* * MON-FRI"),
    ("Saturday and Sunday", "* * SAT,SUN"),
    ("Monday", "* * MON"),
    ("Tuesday", "* * TUE"),
    ("Wednesday", "* * WED"),
    ("Thursday", "* * THU"),
    ("Friday", "* * FRI"),
    ("Saturday", "* * SAT"),
    ("Sunday", "* * SUN"),
    ("First day of the month", "1 * *"),
    ("Last day of the month", "L * *"),
];

/// The choices of weeks, each with the suffix of its weekday.
pub(super) const WEEKS: [(&str, &str); 6] = [
    ("Every week", ""),
    ("First in the month", "#1"),
    ("Second in the month", "#2"),
    ("Third in the month", "#3"),
    ("Fourth in the month", "#4"),
    ("Last in the month", "L"),
];

/// A longer one-off event would contain the next year's occurrence.
const ONCE_DAYS_MAX: i64 = 364;

type Attributes = Vec<(&'static str, String)>;

/// Returns a recurring timer's attributes as literals. `field` reads the submission. The compiler checks
/// the values.
pub(super) fn recurring<'a>(field: impl Fn(&str) -> &'a str) -> Result<Attributes, String> {
    let mut body = vec![match ["start", "cron", "every"].map(&field) {
        ["", "", ""] => return Err("enter a start time, a cron expression or a period".to_owned()),
        [start, "", ""] => ("cron", expression(field("days"), field("week"), start)?),
        ["", cron, ""] => ("cron", cron.to_owned()),
        ["", "", every] => ("every", every.to_owned()),
        _ => return Err("enter only one of start time, cron expression and period".to_owned()),
    }];
    for (name, default) in [("days", DAYS[0].0), ("week", WEEKS[0].0)] {
        if field("start").is_empty() && !["", default].contains(&field(name)) {
            return Err(format!(
                "“{}” needs a start time; otherwise choose “{default}”",
                field(name)
            ));
        }
    }
    if field("every").is_empty() || !field("until").is_empty() {
        if field("time_zone").is_empty() {
            return Err("enter a time zone, such as Europe/Paris or UTC".to_owned());
        }
        body.push(("zone", field("time_zone").to_owned()));
    }
    body.extend(["duration", "until"].map(|name| (name, field(name).to_owned())));
    let given = body.into_iter().filter(|(_, value)| !value.is_empty());
    Ok(given.map(|(name, value)| (name, quote(&value))).collect())
}

fn choose<'a>(choices: &[(&str, &'a str)], choice: &str) -> Result<&'a str, String> {
    choices.iter().find(|(name, _)| *name == choice).map(|(_, cron)| *cron).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        format!("`{choice}` is not one of {}", names.join(", "))
    })
}

fn expression(days: &str, week: &str, start: &str) -> Result<String, String> {
    let (fields, suffix) =
        (choose(&DAYS, days)?, if week.is_empty() { "" } else { choose(&WEEKS, week)? });
    if !suffix.is_empty() && days.contains(' ') {
        return Err(format!("“{week}” needs a single weekday, not “{days}”"));
    }
    let clock = start.split_once(':').filter(|(_, minute)| minute.len() == 2);
    match clock.and_then(|(hour, minute)| number(hour).zip(number(minute))) {
        Some((hour @ ..24, minute @ ..60)) => Ok(format!("{minute} {hour} {fields}{suffix}")),
        _ => Err(format!("`{start}` is not a time from 00:00 to 23:59")),
    }
}

/// Returns the attributes of a timer that is active once. The language has no start date, so it is a yearly timer
/// with an end, which excludes its occurrences since the year before `now_ms`.
pub(super) fn once<'a>(field: impl Fn(&str) -> &'a str, now_ms: i64) -> Result<Attributes, String> {
    let name = field("time_zone");
    let zone = Zone::named(name).ok_or_else(|| {
        format!("“{name}” is not a time zone; enter one such as Europe/Paris or UTC")
    })?;
    let (start, end) = (instant_ms(field("from"), name)?, instant_ms(field("until"), name)?);
    if end <= start {
        return Err(format!(
            "the end, {}, is not after the start, {}",
            field("until"),
            field("from")
        ));
    }
    if end <= now_ms {
        return Err(format!("the end, {}, has already passed", field("until")));
    }
    if end - start > ONCE_DAYS_MAX * 86_400_000 {
        return Err(format!(
            "it lasts more than {ONCE_DAYS_MAX} days; give an override a From and an Until instead"
        ));
    }
    let text =
        |ms, format| zone.local(ms).map(|at| at.format(format).to_string()).unwrap_or_default();
    // Cron has no seconds, and takes the first of two equal local times.
    let is_plain = |ms| {
        let local = text(ms, "%Y-%m-%dT%H:%M:00").parse();
        local.is_ok_and(|local| local_instant(name, local) == Ok(ms))
    };
    if !is_plain(start) {
        return Err(format!("`{}` is not a whole minute that occurs once", field("from")));
    }
    let [month, year, this_year] = [(start, "%m"), (start, "%Y"), (now_ms, "%Y")]
        .map(|(ms, format)| text(ms, format).parse::<usize>().unwrap_or(1));
    // Whole years, so that the event can be moved to another day of its year.
    let is_leap_day = text(start, "%m-%d") == "02-29";
    let earlier = (year.min(this_year) - 1..year).filter(|year| !is_leap_day || year % 4 == 0);
    let earlier = Vec::from_iter(earlier.map(|year| quote(&format!("{year}-01-01..{year}-12-31"))));
    let until = text(end, if is_plain(end) { "%Y-%m-%d %H:%M" } else { "%Y-%m-%dT%H:%M:%S%:z" });
    let cron = format!("{} {} *", text(start, "%-M %-H %-d"), MONTHS[month - 1]);
    let except = format!("[{}]", earlier.join(", "));
    Ok(vec![
        ("cron", quote(&cron)),
        ("zone", quote(name)),
        ("until", quote(&until)),
        ("except", except),
    ])
}

/// Describes a compiled timer by its dates, if [`once`] has written it.
pub fn one_off(timer: &Setting) -> Option<String> {
    let (name, end_ms) = (timer.get("zone"), parse_instant(timer.get("until")).ok()?);
    let until = Zone::named(name)?.local(end_ms)?.format("%Y-%m-%d %H:%M").to_string();
    let [from, until] = period(|attribute| match attribute {
        "until" => until.clone(),
        // The compiler derives it from the end.
        "duration" => String::new(),
        other => timer.get(other).to_owned(),
    })?;
    Some(format!("once, from {from} until {until} ({name})"))
}

/// Returns the start and the end of a timer that [`once`] has written, given its attributes.
pub fn period(attribute: impl Fn(&str) -> String) -> Option<[String; 2]> {
    let [cron, until, except, duration] = ["cron", "until", "except", "duration"].map(attribute);
    let [minute, hour, day, month, "*"] = cron.split(' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let month = MONTHS.iter().position(|name| *name == month)? + 1;
    let (minute, hour, day) = (number(minute)?, number(hour)?, number(day)?);
    (duration.is_empty() && (except.contains("-01-01..") || (month, day) == (2, 29)))
        .then_some(())?;
    let (year, end) = until.split_once('-')?;
    let start = format!("{month:02}-{day:02} {hour:02}:{minute:02}");
    let year = year.parse::<i32>().ok()? - i32::from(start > end.replace('T', " "));
    Some([format!("{year}-{start}"), until.clone()])
}
