//! The declaration that the form of a new timer adds.

use cairn_ruleset::schedule::cron::number;

/// The choices of days, each with its cron field.
pub(super) const DAYS: [(&str, &str); 10] = [
    ("Every day", "*"),
    ("Monday to Friday", "MON-FRI"),
    ("Saturday and Sunday", "SAT,SUN"),
    ("Monday", "MON"),
    ("Tuesday", "TUE"),
    ("Wednesday", "WED"),
    ("Thursday", "THU"),
    ("Friday", "FRI"),
    ("Saturday", "SAT"),
    ("Sunday", "SUN"),
];

/// Returns the timer's attributes as text without quotes. `field` reads the submission. The compiler checks
/// the values.
pub(super) fn attributes<'a>(
    field: impl Fn(&str) -> &'a str,
) -> Result<Vec<(&'static str, String)>, String> {
    let mut body = vec![match ["start", "cron", "every"].map(&field) {
        ["", "", ""] => return Err("enter a start time, a cron expression or a period".to_owned()),
        [start, "", ""] => ("cron", weekly(field("days"), start)?),
        ["", cron, ""] => ("cron", cron.to_owned()),
        ["", "", every] => ("every", every.to_owned()),
        _ => return Err("enter only one of start time, cron expression and period".to_owned()),
    }];
    if field("start").is_empty() && !["", DAYS[0].0].contains(&field("days")) {
        return Err(format!(
            "“{}” needs a start time; otherwise choose “Every day”",
            field("days")
        ));
    }
    if field("every").is_empty() || !field("until").is_empty() {
        if field("time_zone").is_empty() {
            return Err("enter a time zone, such as Europe/Paris or UTC".to_owned());
        }
        body.push(("zone", field("time_zone").to_owned()));
    }
    body.extend(["duration", "until"].map(|name| (name, field(name).to_owned())));
    body.retain(|(_, value)| !value.is_empty());
    Ok(body)
}

fn weekly(days: &str, start: &str) -> Result<String, String> {
    let Some((_, days)) = DAYS.iter().find(|(name, _)| *name == days) else {
        return Err(format!("`{days}` is not one of {}", DAYS.map(|(name, _)| name).join(", ")));
    };
    let clock = start.split_once(':').filter(|(_, minute)| minute.len() == 2);
    match clock.and_then(|(hour, minute)| number(hour).zip(number(minute))) {
        Some((hour @ ..24, minute @ ..60)) => Ok(format!("{minute} {hour} * * {days}")),
        _ => Err(format!("`{start}` is not a time from 00:00 to 23:59")),
    }
}
