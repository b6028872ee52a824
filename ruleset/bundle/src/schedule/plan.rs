//! The instants of a schedule as it is written: before jitter, without exceptions.
//!
//! Cron fields are matched against local wall-clock time; local times become instants by two rules,
//! so that a daylight saving time (DST) transition loses nothing and repeats nothing:
//! - a local time that is skipped fires as long after the change as it lies after the gap's start
//!   (02:30 in a gap from 02:00 to 03:00 fires at 03:30), the convention of `java.time`;
//! - a local time that occurs twice fires at its first occurrence, unless the hour field is `*`: an
//!   hourly job stays hourly and fires at both.

use chrono::{DateTime, Duration, NaiveDateTime, Timelike, Utc};
use croner::{Cron, parser::CronParser};

use super::ScheduleError;
use super::calendar::Calendar;
use super::cron::{self, CronError};
use super::dst::{self, Change, Shift, Zones};
use super::zone::{Local, Zone};
use crate::ir::{Except, INSTANT_MAX, Schedule};
use crate::limits::JITTER_MS_MAX;

/// Shortest period of `every`.
pub const PERIOD_MS_MIN: u64 = 1_000;
/// Longest period of `every`: 366 days.
pub const PERIOD_MS_MAX: u64 = 366 * 86_400_000;
/// Maximum length of a cron expression.
pub const EXPRESSION_BYTES_MAX: usize = 128;

/// Reference date for analyzing patterns: 2024-01-01, a Monday in a leap year.
const START_MS: i64 = 1_704_067_200_000;
/// Search radius for offset transitions. No zone has ever shifted by more than a day.
const TRANSITION_RADIUS_MS: i64 = 25 * 3_600_000;
/// Maximum number of candidates examined around a transition: two per minute of the search window.
const CANDIDATES_MAX: usize = 2 * 4 * 25 * 60;

/// A nominal schedule, parsed once for repeated queries.
#[derive(Clone, Debug)]
pub struct Plan(Kind);

#[derive(Clone, Debug)]
enum Kind {
    Cron { cron: Box<Cron>, zone: Zone, repeats: bool },
    Every { period_ms: i64 },
}

impl Plan {
    /// Parses a schedule.
    ///
    /// # Errors
    /// The period, time zone or cron expression is invalid.
    pub fn new(schedule: &Schedule) -> Result<Plan, ScheduleError> {
        match schedule {
            Schedule::Every { period_ms } => {
                if !(PERIOD_MS_MIN..=PERIOD_MS_MAX).contains(period_ms) {
                    return Err(ScheduleError::Period { period_ms: *period_ms });
                }
                Ok(Plan(Kind::Every { period_ms: *period_ms as i64 }))
            }
            Schedule::Cron { expression, zone } => {
                let zone = read_zone(zone)?;
                let cron = parse(expression)?;
                let repeats = expression.split_whitespace().nth(1) == Some("*");
                Ok(Plan(Kind::Cron { cron: Box::new(cron), zone, repeats }))
            }
        }
    }

    /// Returns the maximum jitter that cannot reorder firings: below [`Plan::gap_ms`], and at most a day.
    #[must_use]
    pub fn jitter_ms_max(&self) -> u64 {
        self.gap_ms().saturating_sub(1).min(JITTER_MS_MAX)
    }

    /// Returns a cheap lower bound on [`Plan::gap_ms`], by treating a cron schedule as firing every day.
    #[must_use]
    pub fn gap_ms_least(&self) -> u64 {
        match &self.0 {
            Kind::Every { period_ms } => period_ms.unsigned_abs(),
            Kind::Cron { cron, .. } => daily_gaps(cron)
                .map_or(0, |(intraday, over_night)| intraday.unwrap_or(over_night).min(over_night)),
        }
    }

    /// Returns the minimum interval between two firings. For cron this is in local time, and takes up to a
    /// few thousand steps.
    #[must_use]
    pub fn gap_ms(&self) -> u64 {
        match &self.0 {
            Kind::Every { period_ms } => period_ms.unsigned_abs(),
            Kind::Cron { cron, .. } => min_gap_ms(cron),
        }
    }

    /// Returns the local times that DST transitions skip, and those that they repeat, ignoring the dates in
    /// `except`. Fixed intervals and schedules whose hour field is `*` are unaffected. `zones` caches the
    /// transitions.
    ///
    /// # Errors
    /// `except` is invalid.
    pub fn changes(
        &self,
        except: &Except,
        zones: &mut Zones,
    ) -> Result<[Option<Change>; 2], ScheduleError> {
        match &self.0 {
            Kind::Cron { cron, zone, repeats: false } => {
                let calendar = Calendar::new(except)?;
                Ok(dst::affected_times(cron, zones.transitions(*zone), &calendar))
            }
            _ => Ok([None, None]),
        }
    }

    /// Finds the last active window of `duration_ms` that spans a DST transition; `None` for an interval.
    ///
    /// # Errors
    /// `except` is invalid.
    pub fn shift(
        &self,
        duration_ms: u64,
        except: &Except,
        zones: &mut Zones,
    ) -> Result<Option<Shift>, ScheduleError> {
        let Kind::Cron { cron, zone, .. } = &self.0 else { return Ok(None) };
        let calendar = Calendar::new(except)?;
        let duration = Duration::milliseconds(i64::try_from(duration_ms).unwrap_or(i64::MAX));
        Ok(dst::shift(cron, zones.transitions(*zone), &calendar, duration))
    }

    /// The first instant after `t`.
    #[must_use]
    pub fn next_after(&self, t: i64) -> Option<i64> {
        if !(0..INSTANT_MAX).contains(&t) {
            return None;
        }
        match &self.0 {
            Kind::Every { period_ms } => {
                t.div_euclid(*period_ms).checked_add(1)?.checked_mul(*period_ms)
            }
            Kind::Cron { cron, zone, repeats } => {
                let local = local(*zone, t)?;
                let width = offset_spread(*zone, t);
                let (mut from, mut reach) = (local - width, width);
                let mut best: Option<(i64, NaiveDateTime)> = None;
                for _ in 0..CANDIDATES_MAX {
                    let found = cron.find_next_occurrence(&from.and_utc(), false).ok()?.naive_utc();
                    if best.is_some_and(|(_, at)| found > at + reach) {
                        break;
                    }
                    for instant in instants(*zone, found, *repeats).into_iter().flatten() {
                        if instant > t && best.is_none_or(|(best, _)| instant < best) {
                            best = Some((instant, best.map_or(found, |(_, at)| at)));
                        }
                    }
                    if let Some((instant, _)) = best {
                        reach = width.max(offset_spread(*zone, instant));
                        if reach.is_zero() {
                            break;
                        }
                    }
                    from = found;
                }
                best.map(|(instant, _)| instant)
            }
        }
    }

    /// The last instant at or before `t`.
    #[must_use]
    pub fn previous_at_or_before(&self, t: i64) -> Option<i64> {
        if !(0..INSTANT_MAX).contains(&t) {
            return None;
        }
        match &self.0 {
            Kind::Every { period_ms } => Some(t.div_euclid(*period_ms) * *period_ms),
            Kind::Cron { cron, zone, repeats } => {
                let local = local(*zone, t)?;
                let width = offset_spread(*zone, t);
                let (mut from, mut reach) = (local + width, width);
                let mut best: Option<(i64, NaiveDateTime)> = None;
                for round in 0..CANDIDATES_MAX {
                    let found = cron
                        .find_previous_occurrence(&from.and_utc(), round == 0)
                        .ok()?
                        .naive_utc();
                    if best.is_some_and(|(_, at)| found < at - reach) {
                        break;
                    }
                    for instant in instants(*zone, found, *repeats).into_iter().flatten() {
                        if instant <= t && best.is_none_or(|(best, _)| instant > best) {
                            best = Some((instant, best.map_or(found, |(_, at)| at)));
                        }
                    }
                    if let Some((instant, _)) = best {
                        reach = width.max(offset_spread(*zone, instant));
                        if reach.is_zero() {
                            break;
                        }
                    }
                    from = found;
                }
                best.map(|(instant, _)| instant).filter(|instant| *instant >= 0)
            }
        }
    }
}

pub(super) fn read_zone(zone: &str) -> Result<Zone, ScheduleError> {
    Zone::named(zone).ok_or_else(|| ScheduleError::Zone { zone: zone.to_owned() })
}

const DAY_MS: u64 = 86_400_000;

fn ms_since_start(at: DateTime<Utc>) -> u64 {
    at.timestamp_millis().abs_diff(START_MS)
}

/// The numbers of a minute or hour field as [`cron::normalize`] writes it, ascending.
fn numbers(field: &str, max: u64) -> Vec<u64> {
    match field {
        "*" => (0..=max).collect(),
        list => list.split(',').filter_map(|number| number.parse().ok()).collect(),
    }
}

/// Returns the minimum local-time gap between firings within a day (if there are several), and the gap from
/// one day's last firing to the next day's first.
fn daily_gaps(cron: &Cron) -> Option<(Option<u64>, u64)> {
    let mut fields = cron.as_str().split_whitespace();
    let (minutes, hours) = (numbers(fields.next()?, 59), numbers(fields.next()?, 23));
    let min_gap = |numbers: &[u64]| numbers.windows(2).map(|pair| pair[1] - pair[0]).min();
    // The gap across hours runs from the last minute of one selected hour to the first minute of the next.
    let minute_span = minutes.last()? - minutes.first()?;
    let over_hour = min_gap(&hours).map(|hours| hours * 60 - minute_span);
    let shortest = [min_gap(&minutes), over_hour].into_iter().flatten().min();
    let over_night = (24 + hours.first()? - hours.last()?) * 60 - minute_span;
    Some((shortest.map(|minutes| minutes * 60_000), over_night * 60_000))
}

/// Returns the minimum local-time gap between a cron's firings: 60 s to 366 days.
fn min_gap_ms(cron: &Cron) -> u64 {
    let fields: Vec<&str> = cron.as_str().split_whitespace().collect();
    let [_, _, days @ ..] = fields.as_slice() else { return 0 };
    let Some((intraday, over_night)) = daily_gaps(cron) else { return 0 };
    let Ok(daily) = CronParser::new().parse(&format!("0 0 {}", days.join(" "))) else { return 0 };
    let start = DateTime::<Utc>::from_timestamp_millis(START_MS).unwrap_or_default();
    let mut gap = intraday.unwrap_or(366 * DAY_MS);
    if over_night < gap {
        let mut at = daily.find_next_occurrence(&start, true).ok();
        // The pattern repeats after a week (weekdays only), a leap cycle (dates only) or 28 years (both).
        let cycle_days = match *days {
            ["*", "*", weekdays] if !weekdays.contains(['#', 'L']) => 7,
            [_, _, "*"] => 4 * 366,
            _ => 28 * 366,
        };
        while let Some(now) = at.filter(|now| ms_since_start(*now) < cycle_days * DAY_MS) {
            at = daily.find_next_occurrence(&now, false).ok();
            if let Some(next) = at {
                let skipped_days = (ms_since_start(next) - ms_since_start(now)) / DAY_MS - 1;
                gap = gap.min(over_night + skipped_days * DAY_MS);
                if skipped_days == 0 {
                    break;
                }
            }
        }
    }
    gap
}

fn parse(expression: &str) -> Result<Cron, ScheduleError> {
    let fail = |reason: String| ScheduleError::Cron { expression: expression.to_owned(), reason };
    if expression.len() > EXPRESSION_BYTES_MAX {
        return Err(fail(format!("{} bytes, limit {EXPRESSION_BYTES_MAX}", expression.len())));
    }
    // Accept only portable syntax. `@daily`, `W` and `?` differ between implementations.
    if let Some(invalid) =
        expression.chars().find(|c| !(c.is_ascii_alphanumeric() || "*,-/# ".contains(*c)))
    {
        return Err(fail(format!("unexpected character `{invalid}`")));
    }
    let plain = cron::normalize(expression).map_err(|error| match error {
        CronError::Malformed(reason) => fail(reason),
        CronError::Never => ScheduleError::Never { expression: expression.to_owned() },
    })?;
    let mut cron = CronParser::new().parse(&plain).map_err(|error| fail(error.to_string()))?;
    // Without this flag, every search allocates to classify the job. The class affects only the library's DST
    // handling, and we search in UTC.
    for field in [&mut cron.pattern.seconds, &mut cron.pattern.minutes, &mut cron.pattern.hours] {
        field.from_wildcard = true;
    }
    // Any possible date occurs within 40 years, the longest gap between fifth Sundays of February.
    let probe = DateTime::<Utc>::from_timestamp_millis(0)
        .map(|start| cron.find_next_occurrence(&start, true));
    match probe {
        Some(Ok(_)) => Ok(cron),
        _ => Err(ScheduleError::Never { expression: expression.to_owned() }),
    }
}

fn local(zone: Zone, t: i64) -> Option<NaiveDateTime> {
    // Truncate to seconds, because the cron library would carry the fraction into its results.
    zone.local(t)?.naive_local().with_nanosecond(0)
}

/// Returns the variation of the zone's offset around `t`, which is zero away from transitions. Local times
/// further apart than this are ordered like their instants.
fn offset_spread(zone: Zone, t: i64) -> Duration {
    let offset = |ms| zone.offset(ms).local_minus_utc();
    let (before, at, after) =
        (offset(t - TRANSITION_RADIUS_MS), offset(t), offset(t + TRANSITION_RADIUS_MS));
    let (min, max) = (before.min(at).min(after), before.max(at).max(after));
    Duration::seconds(i64::from(max - min))
}

/// Returns the instant of a local time, and a second one if the time is ambiguous and `repeats` is set.
pub(super) fn instants(zone: Zone, at: NaiveDateTime, repeats: bool) -> [Option<i64>; 2] {
    match zone.instants(at) {
        Local::Once(only) | Local::Skipped(only) => [Some(only), None],
        Local::Twice(first, second) => [Some(first), repeats.then_some(second)],
    }
}
