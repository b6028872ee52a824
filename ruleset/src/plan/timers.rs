//! Compares timers' schedules and upcoming firings.

use super::model::{Aspect, Delta, Sense};
use super::{Action, Kind, join_by_name};
use crate::calendar::{active_until, zone_of};
use crate::contents::Contents;
use crate::ir::{Missed, Schedule, TimerDef};
use crate::schedule::date_text;
use crate::value::duration_text;

/// Number of upcoming firings shown for a changed timer.
const NEXT_COUNT: usize = 3;

pub(super) fn changes(old: &Contents, new: &Contents, at_ms: i64) -> Vec<Delta> {
    let mut found = Vec::new();
    for (name, prev, curr) in join_by_name(&old.timers, &new.timers, |timer| &timer.name) {
        let (action, mut details) = match (prev, curr) {
            (None, Some(curr)) => (Action::Added, describe(new, curr, at_ms, Aspect::added)),
            (Some(prev), None) => (Action::Removed, describe(old, prev, at_ms, Aspect::removed)),
            (Some(prev), Some(curr)) if prev != curr => {
                (Action::Changed, diff((old, prev), (new, curr), at_ms))
            }
            _ => continue,
        };
        let before = prev.and_then(|timer| active_until(old, timer, at_ms));
        let after = curr.and_then(|timer| active_until(new, timer, at_ms));
        let now = match (before, after) {
            (None, None) => None,
            (Some(before), None) => Some(format!("ends at once; it was active {before}")),
            (Some(before), Some(after)) if before != after => {
                Some(format!("active now, {after} instead of {before}"))
            }
            (None, Some(after)) if prev.is_some() => {
                Some(format!("active now, {after}; it was not active"))
            }
            (_, Some(after)) => Some(format!("active now, {after}")),
        };
        details.splice(..0, now.map(|what| Aspect::note(what).meaning(Sense::Urgent)));
        found.push(Delta::new(Kind::Timer, &name, action, details));
    }
    found
}

/// Rewords the change of a timer that fires once. Its source is a yearly timer with exceptions and an end.
pub(super) fn word_once(versions: [&Contents; 2], change: &mut Delta, at_ms: i64) {
    let timers = versions.map(|one| one.timers.iter().find(|timer| timer.name == change.name));
    let periods = [0, 1].map(|side| once(versions[side], timers[side]?, at_ms));
    if periods[0] == periods[1] {
        return;
    }
    let is_all = [0, 1].iter().all(|side| timers[*side].is_some() == periods[*side].is_some());
    if !is_all && change.details.iter().all(|one| one.sense != Sense::Next) {
        return;
    }
    change.details.retain(|one| {
        !is_all || !matches!(one.sense, Sense::Schedule | Sense::Period | Sense::Next)
    });
    let [old, new] =
        [0, 1].map(|side| timers[side].map(|_| periods[side].as_deref().unwrap_or("recurring")));
    let [old, new] = [old, new].map(|text| text.map(str::to_owned));
    change.details.insert(0, Aspect::new("", old, new));
}

fn once(contents: &Contents, timer: &TimerDef, at_ms: i64) -> Option<String> {
    const YEAR_MS: i64 = 366 * 86_400_000;
    let Schedule::Cron { zone: name, .. } = &timer.schedule else { return None };
    let clock = contents.clockwork(timer).filter(|_| timer.duration_ms > 0)?;
    let start = clock.previous_at_or_before(timer.except.until_ms?)?;
    (clock.previous_at_or_before(start - 1) < Some(start.min(at_ms) - YEAR_MS)).then(|| {
        let [from, until] =
            [start, clock.end_of(start, timer.duration_ms)].map(|at| zone_of(timer).text(at));
        format!("once, from {from} until {until} ({name})")
    })
}

/// Describes a timer, omitting attributes that have their default value.
fn describe(
    contents: &Contents,
    timer: &TimerDef,
    at_ms: i64,
    detail: impl Fn(&'static str, String) -> Aspect,
) -> Vec<Aspect> {
    let mut details = vec![detail("schedule", schedule(timer)).meaning(Sense::Schedule)];
    if timer.duration_ms > 0 {
        details.push(detail("duration", duration(timer)).meaning(Sense::Period));
    }
    if timer.missed != Missed::default() {
        details.push(detail("missed", missed(timer)));
    }
    if timer.jitter_ms > 0 {
        details.push(detail("jitter", jitter(timer)));
    }
    if !timer.except.days.is_empty() {
        details.push(detail("exceptions", excluded_dates(timer)).meaning(Sense::Period));
    }
    if timer.except.until_ms.is_some() {
        details.push(detail("until", until(timer)).meaning(Sense::Period));
    }
    details.push(detail("next", next_firings(contents, timer, at_ms)).meaning(Sense::Next));
    details
}

fn duration(timer: &TimerDef) -> String {
    duration_text(i64::try_from(timer.duration_ms).unwrap_or(i64::MAX))
}

pub(super) fn missed(timer: &TimerDef) -> String {
    match timer.missed {
        Missed::Fire => "fire".to_owned(),
        Missed::Skip => "skip".to_owned(),
        Missed::Latest => "latest".to_owned(),
    }
}

fn diff(
    (old, prev): (&Contents, &TimerDef),
    (new, curr): (&Contents, &TimerDef),
    at_ms: i64,
) -> Vec<Aspect> {
    let mut details = Vec::new();
    let mut compare = |what: &str, sense: Sense, a: String, b: String| {
        if a != b {
            details.push(Aspect::changed(what, a, b).meaning(sense));
        }
    };
    compare("schedule", Sense::Schedule, schedule(prev), schedule(curr));
    compare("duration", Sense::Period, duration(prev), duration(curr));
    compare("missed", Sense::Edit, missed(prev), missed(curr));
    compare("jitter", Sense::Edit, jitter(prev), jitter(curr));
    compare("exceptions", Sense::Period, excluded_dates(prev), excluded_dates(curr));
    compare("until", Sense::Period, until(prev), until(curr));
    compare("next", Sense::Next, next_firings(old, prev, at_ms), next_firings(new, curr, at_ms));
    details
}

fn jitter(timer: &TimerDef) -> String {
    duration_text(i64::try_from(timer.jitter_ms).unwrap_or(i64::MAX))
}

/// Formats the end of a timer's schedule in its own zone.
fn until(timer: &TimerDef) -> String {
    timer.except.until_ms.map_or("forever".to_owned(), |until| zone_of(timer).text(until))
}

fn excluded_dates(timer: &TimerDef) -> String {
    let dates = timer.except.days.iter().map(|days| {
        let first = date_text(days.first);
        if days.first == days.last { first } else { format!("{first}..{}", date_text(days.last)) }
    });
    match timer.except.days.len() {
        0 => "none".to_owned(),
        _ => format!("{} ({})", dates.collect::<Vec<_>>().join(", "), timer.except.zone),
    }
}

fn schedule(timer: &TimerDef) -> String {
    match &timer.schedule {
        Schedule::Cron { expression, zone } => format!("{expression} {zone}"),
        Schedule::Every { period_ms } => {
            format!("every {}", duration_text(i64::try_from(*period_ms).unwrap_or(i64::MAX)))
        }
    }
}

/// Lists the next firings in the timer's own zone.
fn next_firings(contents: &Contents, timer: &TimerDef, at_ms: i64) -> String {
    let Some(firings) = contents.clockwork(timer) else { return "never".to_owned() };
    let zone = zone_of(timer);
    let mut instants = Vec::new();
    let mut at = at_ms;
    while instants.len() < NEXT_COUNT {
        let Some(next) = firings.next_after(at) else { break };
        instants.push(zone.text(next));
        at = next;
    }
    if instants.is_empty() { "never".to_owned() } else { instants.join(", ") }
}
