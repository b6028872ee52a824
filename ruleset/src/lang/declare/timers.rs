//! `timer` blocks. Schedules are validated by the same code that runs them.

use super::blocks::label;
use super::constant::{self, shorten};
use super::scope::Scope;
use super::shape::{self, Block, Schema};
use super::{except, until};
use crate::ir::{Except, Missed, Schedule, TimerDef};
use crate::lang::diagnostics::cron::{self, CronError};
use crate::lang::limits::{
    ACTIVE_MS_MAX, JITTER_MS_MAX, PERIOD_MS_MAX, PERIOD_MS_MIN, TIMER_COUNT_MAX,
};
use crate::lang::session::{At, Session};
use crate::lang::syntax::literal;
use crate::lang::{Code, Diagnostic};
use crate::schedule::{self, Change, Plan, ScheduleError, YEARS, Zones};

pub(crate) const TIMER: Schema = Schema {
    kind: "timer",
    labels: 1,
    required: &[],
    optional: &[
        "cron",
        "zone",
        "every",
        "duration",
        "until",
        "missed",
        "jitter",
        "except",
        "deprecated",
    ],
    open: false,
    blocks: &[],
};

/// Maximum number of cron schedule scans per rule set, for the overlap and DST checks.
const SCAN_COUNT_MAX: u32 = 64;

pub(crate) fn timers(session: &mut Session<'_>, blocks: &[At], scope: &mut Scope) {
    let (mut zones, mut scans_left) = (Zones::default(), SCAN_COUNT_MAX);
    for at in blocks {
        timer(session, *at, scope, &mut zones, &mut scans_left);
    }
}

fn timer(
    session: &mut Session<'_>,
    at: At,
    scope: &mut Scope,
    zones: &mut Zones,
    scans_left: &mut u32,
) {
    let block = shape::read(session, at, &TIMER);
    let index = scope.timers.len();
    let name = label(session, &block, "timer", &mut scope.timer_names, index, TIMER_COUNT_MAX);
    let schedule = read_schedule(session, &block);
    let mut jitter_ms = 0;
    let mut except = Except::default();
    if let Some((schedule, plan)) = &schedule {
        jitter_ms = block.value("jitter").map_or(0, |at| jitter(session, at, plan));
        except = except::read(session, &block, schedule, plan);
        if let Some(at) = block.value("cron")
            && let Ok(changes) = plan.changes(&except, zones)
        {
            warn_dst(session, at, schedule, changes);
        }
        except.until_ms = until::read(session, &block, schedule);
    }
    let duration_ms = match (block.value("duration"), &schedule) {
        (Some(at), _) => constant::duration(session, at, "`duration`").and_then(|duration| {
            check_range(session, at, Code::WindowRange, "the duration", duration, 1, ACTIVE_MS_MAX)
        }),
        (None, Some((schedule, _))) => until::duration(session, &block, schedule, &except),
        (None, None) => None,
    };
    if let (Some(at), Some(duration), Some((Schedule::Cron { zone, .. }, plan)), None) =
        (block.value("duration"), duration_ms, &schedule, except.until_ms)
    {
        let schedule = (zone.as_str(), plan);
        until::warn_shifted_end(
            session,
            at,
            duration.unsigned_abs(),
            schedule,
            &except,
            (zones, scans_left),
        );
    }
    if let (Some(at), Some(duration), Some((schedule, plan))) =
        (block.value("duration"), duration_ms, &schedule)
    {
        warn_overlap(session, at, duration.unsigned_abs(), (schedule, plan), scans_left);
    }
    let missed = match block.value("missed") {
        None => Missed::Latest,
        Some(at) => match constant::text(session, at, "`missed`").as_deref() {
            Some("fire") => Missed::Fire,
            Some("skip") => Missed::Skip,
            Some("latest") | None => Missed::Latest,
            Some(other) => {
                let other = shorten(other);
                session.error(
                    Code::UnknownValue,
                    at,
                    format!("`missed` is \"{other}\""),
                    "after an outage, the latest missed occurrence fires, or all of them, or none",
                    "write \"latest\", \"fire\" or \"skip\"",
                );
                Missed::Latest
            }
        },
    };
    if let Some(name) = name {
        let schedule =
            schedule.map_or(Schedule::Every { period_ms: 1_000 }, |(schedule, _)| schedule);
        // A malformed duration still counts as present, so that `active` does not cause a second error.
        let has_duration = ["duration", "until"].iter().any(|name| block.value(name).is_some());
        let fallback = i64::from(has_duration || session.in_error_region(at));
        let duration_ms = duration_ms.unwrap_or(fallback).unsigned_abs();
        scope.timers.push(TimerDef { name, schedule, duration_ms, missed, jitter_ms, except });
    }
}

/// Reports that `at` depends on the activity of a timer without a duration.
pub(crate) fn report_never_active(
    session: &mut Session<'_>,
    scope: &Scope,
    at: At,
    timer: &TimerDef,
    message: String,
) {
    let span = session.span(at);
    let mut diagnostic = Diagnostic::error(Code::NeverTrue, span, message)
        .cause("a timer without a duration fires but is never active")
        .help(match timer.schedule {
            Schedule::Every { period_ms } => format!(
                "add a `duration` of less than {} to `timer \"{}\"`",
                literal::duration_text(period_ms.into()),
                timer.name
            ),
            Schedule::Cron { .. } => {
                format!("add `duration = \"2h\"` to `timer \"{}\"`", timer.name)
            }
        });
    if let Some(span) = scope.timer_names.span(&timer.name) {
        diagnostic = diagnostic.label(span, "the timer is declared here");
    }
    session.report(diagnostic);
}

fn read_schedule(session: &mut Session<'_>, block: &Block) -> Option<(Schedule, Plan)> {
    match (block.value("cron"), block.value("every")) {
        (Some(cron_at), None) => {
            let expression = constant::text(session, cron_at, "`cron`")?;
            let Some(zone_at) = block.value("zone") else {
                if block.incomplete {
                    return None;
                }
                session.report(
                    Diagnostic::error(
                        Code::MissingAttribute,
                        block.header,
                        "this `timer` has `cron` without `zone`",
                    )
                    .cause("a time of day is ambiguous without a time zone")
                    .help("add `zone = \"Europe/Paris\"`, or another IANA name"),
                );
                return None;
            };
            let zone = constant::text(session, zone_at, "`zone`")?;
            if let Err(CronError { message, suggestion }) = cron::check(&expression) {
                session.error(
                    Code::BadCron,
                    cron_at,
                    message,
                    "five fields: minute, hour, day of the month, month, day of the week",
                    match &suggestion {
                        Some(suggestion) => format!("write \"{suggestion}\""),
                        // No example here: copying it would also change the valid fields.
                        None if expression.split_whitespace().count() == 5 => {
                            "correct this field and leave the others unchanged".to_owned()
                        }
                        None => {
                            "write for example \"0 20 * * FRI\" for Fridays at 20:00".to_owned()
                        }
                    },
                );
                session.fix(cron_at, suggestion.map(|suggestion| format!("\"{suggestion}\"")));
                return None;
            }
            let schedule = Schedule::Cron { expression, zone };
            match Plan::new(&schedule) {
                Ok(plan) => return Some((schedule, plan)),
                Err(error @ ScheduleError::Zone { .. }) => report_bad_zone(session, zone_at, &error),
                Err(error @ ScheduleError::Never { .. }) => session.error(
                    Code::BadCron,
                    cron_at,
                    error.to_string(),
                    "none of the selected months has that day",
                    "change the day or the month; the last days are 28 or 29 in FEB, 30 in APR, JUN, SEP, NOV",
                ),
                Err(error) => session.error(
                    Code::BadCron,
                    cron_at,
                    error.to_string(),
                    "five fields: minute, hour, day of month, month, day of week",
                    "write for example \"0 20 * * FRI\" for Fridays at 20:00",
                ),
            }
            None
        }
        (None, Some(at)) => {
            if let Some(zone) = block.value("zone")
                && block.value("except").is_none()
                && block.value("until").is_none()
            {
                session.error(
                    Code::ScheduleChoice,
                    zone,
                    "`zone` has no effect with `every`",
                    "a period is the same in every time zone; only `except` and `until` need one",
                    "remove `zone`",
                );
            }
            let period = constant::duration(session, at, "`every`")?;
            let (code, min, max) = (Code::PeriodRange, PERIOD_MS_MIN, PERIOD_MS_MAX);
            let period = check_range(session, at, code, "the period", period, min, max)?;
            let schedule = Schedule::Every { period_ms: period.unsigned_abs() };
            let plan = Plan::new(&schedule).ok()?;
            Some((schedule, plan))
        }
        (None, None) if block.incomplete => None,
        (cron, _) => {
            let message = if cron.is_some() {
                "this `timer` has both `cron` and `every`"
            } else {
                "this `timer` has neither `cron` nor `every`"
            };
            session.report(
                Diagnostic::error(Code::ScheduleChoice, block.header, message)
                    .cause("a timer follows one schedule")
                    .help("keep `cron` with `zone`, or `every = \"1m\"`"),
            );
            None
        }
    }
}

pub(crate) fn report_bad_zone(session: &mut Session<'_>, at: At, error: &ScheduleError) {
    let zone = session.string(at);
    let suggestion = match schedule::zone_of(&zone) {
        Some(name) => Some(name.to_owned()),
        // A similarly spelled abbreviation can be hours apart.
        None if schedule::is_short_zone(&zone) => None,
        None => session.similar(&zone, schedule::zone_names()),
    };
    session.error(
        Code::BadZone,
        at,
        error.to_string(),
        "time zones are those of the IANA database in this build",
        match &suggestion {
            Some(suggestion) => format!("did you mean \"{suggestion}\"?"),
            None => "name a city of the zone, for example \"Europe/Paris\", or \"UTC\": an offset ignores daylight saving time".to_owned(),
        },
    );
    session.fix(at, suggestion.map(|suggestion| format!("\"{suggestion}\"")));
}

/// Returns the jitter in milliseconds, or reports an error and returns 0.
fn jitter(session: &mut Session<'_>, at: At, plan: &Plan) -> u64 {
    let Some(jitter) = constant::duration(session, at, "`jitter`") else { return 0 };
    let subject = "the jitter";
    if check_range(session, at, Code::JitterRange, subject, jitter, 1, JITTER_MS_MAX).is_none() {
        return 0;
    }
    let (jitter_ms, max) = (jitter.unsigned_abs(), plan.jitter_ms_max());
    if jitter_ms > max {
        let text = |ms: u64| literal::duration_text(ms.into());
        session.error(
            Code::JitterRange,
            at,
            format!(
                "the jitter is {}, but this timer's occurrences are only {} apart",
                text(jitter_ms),
                text(max + 1)
            ),
            "a longer jitter could reorder two occurrences",
            format!("choose less than \"{}\"", text(max + 1)),
        );
        return 0;
    }
    jitter_ms
}

/// Warns of a timer that fires again before its duration is over.
fn warn_overlap(
    session: &mut Session<'_>,
    at: At,
    duration_ms: u64,
    (schedule, plan): (&Schedule, &Plan),
    scans_left: &mut u32,
) {
    // Scanning a cron schedule is expensive. Most durations need no scan, and the number of scans is capped.
    if duration_ms <= plan.gap_ms_least() {
        return;
    }
    if matches!(schedule, Schedule::Cron { .. }) {
        let Some(left) = scans_left.checked_sub(1) else { return };
        *scans_left = left;
    }
    let gap_ms = plan.gap_ms();
    if duration_ms <= gap_ms {
        return;
    }
    let text = |ms: u64| literal::duration_text(ms.into());
    // Suggest 0 instead of `*` as the minute if that removes the overlap.
    let hourly_fits = match schedule {
        Schedule::Cron { expression, zone } => {
            expression.trim_start().strip_prefix("* ").is_some_and(|rest| {
                let (expression, zone) = (format!("0 {rest}"), zone.clone());
                let hourly = Plan::new(&Schedule::Cron { expression, zone });
                hourly.is_ok_and(|plan| duration_ms <= plan.gap_ms())
            })
        }
        Schedule::Every { .. } => false,
    };
    let help = match hourly_fits {
        true => "write 0 as the minute to fire once an hour: `*` is every minute".to_owned(),
        false => format!("choose a duration of \"{}\" at most, or fire less often", text(gap_ms)),
    };
    let span = session.span(at);
    session.report(
        Diagnostic::warning(
            Code::OverlappingTimer,
            span,
            format!("active for {}, and fires again after {}", text(duration_ms), text(gap_ms)),
        )
        .cause("overlapping occurrences merge into one long active period")
        .help(help),
    );
}

/// Warns about local times that DST transitions skip or repeat.
fn warn_dst(session: &mut Session<'_>, at: At, schedule: &Schedule, changes: [Option<Change>; 2]) {
    let Schedule::Cron { zone, .. } = schedule else { return };
    let span = session.span(at);
    let years = |change: &Change| match change.years {
        1 => format!("in one year from {} to {}", YEARS.0, YEARS.1),
        count => format!("in {count} of the years {} to {}", YEARS.0, YEARS.1),
    };
    // The compiler has no clock, so it prints the whole date range, which includes future dates.
    let days = |change: &Change| match change.years {
        1 => change.first.date().to_string(),
        _ => format!("days from {} to {}", change.first.date(), change.last.date()),
    };
    let [skipped, doubled] = changes;
    if let Some(change) = skipped {
        let (date, time) = (days(&change), change.first.format("%H:%M"));
        session.report(
            Diagnostic::warning(
                Code::SkippedTime,
                span,
                format!("there is no {time} on {date} in {zone}"),
            )
            .cause(format!(
                "clocks go forward over this time {}; the timer fires after the change, delayed by \
                 the time's offset into the skipped interval",
                years(&change)
            ))
            .help("choose a time of day that exists every day, or a zone without daylight saving"),
        );
    }
    if let Some(change) = doubled {
        let (date, time) = (days(&change), change.first.format("%H:%M"));
        session.report(
            Diagnostic::warning(
                Code::DoubledTime,
                span,
                format!("{time} comes twice on {date} in {zone}"),
            )
            .cause(format!(
                "clocks go back over this time {}; the timer fires only the first time",
                years(&change)
            ))
            .help("choose a time of day that occurs once, or a zone without daylight saving"),
        );
    }
}

/// Returns the duration `value` if it is within `min..=max`. Otherwise reports an error.
pub(crate) fn check_range(
    session: &mut Session<'_>,
    at: At,
    code: Code,
    subject: &str,
    value: i64,
    min: i64,
    max: i64,
) -> Option<i64> {
    if (min..=max).contains(&value) {
        return Some(value);
    }
    let text = |value: i64| literal::duration_text(value.into());
    session.error(
        code,
        at,
        format!("{subject} is {}, allowed are {} to {}", text(value), text(min), text(max)),
        "shorter durations are too costly, and longer ones are not supported",
        "choose a value in this range",
    );
    None
}
