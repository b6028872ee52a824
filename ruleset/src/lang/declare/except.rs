//! `except = […]`: dates on which a timer does not fire.

use super::constant::{self, shorten};
use super::shape::Block;
use super::timers;
use crate::ir::{Days, Except, Schedule};
use crate::lang::diagnostics::dates;
use crate::lang::limits::{EXCEPT_COUNT_MAX, EXCEPT_DAYS_MAX};
use crate::lang::session::{At, Session};
use crate::lang::syntax::literal;
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};
use crate::schedule::{self, Plan, ScheduleError, date_text};

/// Reads a timer's exceptions. Invalid ones are reported and skipped.
pub(crate) fn read(
    session: &mut Session<'_>,
    block: &Block,
    schedule: &Schedule,
    plan: &Plan,
) -> Except {
    let Some(at) = block.value("except") else { return Except::default() };
    if session.kind(at) != NodeKind::List {
        let snippet = shorten(session.text(at));
        session.error(
            Code::WrongShape,
            at,
            format!("`except` is `{snippet}`, not a list"),
            "it lists the dates on which the timer does not fire",
            "write `except = [\"2026-12-25\"]`",
        );
        return Except::default();
    }
    let zone = match (schedule, block.value("zone")) {
        (Schedule::Cron { zone, .. }, _) => zone.clone(),
        (Schedule::Every { .. }, None) => "UTC".to_owned(),
        (Schedule::Every { .. }, Some(at)) => match constant::text(session, at, "`zone`") {
            Some(zone) => zone,
            None => return Except::default(),
        },
    };
    let items = session.children(at);
    if let Some(excess) = items.get(EXCEPT_COUNT_MAX) {
        session.error(
            Code::TooMany,
            *excess,
            format!("exception {} of this timer, limit {EXCEPT_COUNT_MAX}", EXCEPT_COUNT_MAX + 1),
            "every schedule lookup scans all exceptions",
            "merge consecutive dates: \"2026-12-24..2026-12-26\"",
        );
    }
    let mut found = Vec::new();
    for at in items.into_iter().take(EXCEPT_COUNT_MAX) {
        if let Some(days) = dates(session, at) {
            found.push((days, at));
        }
    }
    for (days, at) in &found {
        let single = Except { zone: zone.clone(), days: vec![*days], until_ms: None };
        match schedule::falls_on(plan, &single) {
            Ok(true) => {}
            Ok(false) => {
                let span = session.span(*at);
                session.report(
                    Diagnostic::warning(
                        Code::DateWithoutInstant,
                        span,
                        format!("the timer does not fire on {} anyway", session.text(*at)),
                    )
                    .cause("no instant of its schedule has that local date")
                    .help("correct the date, or remove the exception"),
                );
            }
            Err(error @ ScheduleError::Zone { .. }) => {
                timers::report_bad_zone(session, block.value("zone").unwrap_or(*at), &error);
                return Except::default();
            }
            // All other errors were caught when the dates were parsed.
            Err(_) => {}
        }
    }
    let mut days: Vec<Days> = found.into_iter().map(|(days, _)| days).collect();
    days.sort_unstable_by_key(|days| (days.first, days.last));
    if days.is_empty() {
        return Except::default();
    }
    Except { zone, days: remove_overlaps(&days), until_ms: None }
}

/// Removes overlaps from sorted ranges. Adjacent ranges are not merged, so none exceeds the length limit.
fn remove_overlaps(sorted: &[Days]) -> Vec<Days> {
    let mut disjoint: Vec<Days> = Vec::new();
    for days in sorted {
        let first_free = disjoint.last().map_or(0, |last| last.last + 1);
        if days.last >= first_free {
            disjoint.push(Days { first: days.first.max(first_free), last: days.last });
        }
    }
    disjoint
}

/// Reads `"2026-12-25"` or `"2026-12-24..2026-12-26"`.
fn dates(session: &mut Session<'_>, at: At) -> Option<Days> {
    let text = constant::text(session, at, "an exception")?;
    let (first, last) = text.split_once("..").unwrap_or((&text, &text));
    let (Some(first), Some(last)) = (literal::date(first), literal::date(last)) else {
        let (first, last) = text.split_once("..").unwrap_or((&text, &text));
        let reason = dates::date_error(first).or_else(|| dates::date_error(last));
        let suggestion = dates::suggest(&text);
        session.error(
            Code::BadDate,
            at,
            format!("\"{}\" is neither a date nor a range of dates", shorten(&text)),
            reason.unwrap_or(
                "a date is year, month and day, a range two of them with `..`".to_owned(),
            ),
            match &suggestion {
                Some(suggestion) => format!("write \"{suggestion}\""),
                None => "write for example \"2026-12-25\" or \"2026-12-24..2026-12-26\"".to_owned(),
            },
        );
        session.fix(at, suggestion.map(|suggestion| format!("\"{suggestion}\"")));
        return None;
    };
    if last < first {
        session.error(
            Code::DateRange,
            at,
            format!("from {} back to {}", date_text(first), date_text(last)),
            "the first day comes first; both are included",
            format!("write \"{}..{}\"", date_text(last), date_text(first)),
        );
        return None;
    }
    let count = last - first + 1;
    if count > EXCEPT_DAYS_MAX {
        session.error(
            Code::DateRange,
            at,
            format!("{count} days, limit {EXCEPT_DAYS_MAX}"),
            "exceptions are for temporary pauses, not for disabling a timer",
            "make it shorter, or remove the timer",
        );
        return None;
    }
    Some(Days { first, last })
}
