//! The calendar as an HTML page: a timeline for each timer, then the list of occurrences.

use std::collections::BTreeMap;
use std::path::Path;

use cairn_console::parts;
use cairn_ruleset::calendar::{Overview, TimeZone, Window};
use cairn_ruleset::value::duration_text;
use cairn_types::text::plural;
use maud::{Html, html};

use super::Failure;

/// Width of a timeline, in SVG user units.
const WIDTH: f64 = 1_000.0;
/// Number of equal parts into which the grid divides the period: four days each, by default.
const COLUMNS: i64 = 7;
/// Maximum number of occurrences listed per timer. The text output lists all.
const LISTED_MAX: usize = 100;

/// Writes the page to a file. Fails with exit code 2.
pub(super) fn write(
    path: &Path,
    title: &str,
    zone: (&str, TimeZone),
    period: (i64, i64),
    overview: &Overview,
) -> Result<(), Failure> {
    parts::write(path, title, &html! { h1 { (title) } (markup(zone, period, overview)) })
}

pub(super) fn markup(
    (zone_name, zone): (&str, TimeZone),
    (from_ms, to_ms): (i64, i64),
    Overview { calendar, bands, .. }: &Overview,
) -> Html {
    let mut timers: BTreeMap<&str, Vec<&Window>> = BTreeMap::new();
    for window in &calendar.windows {
        timers.entry(&window.timer).or_default().push(window);
    }
    let how_often = |timer: &str, count: usize| match bands.contains(timer) {
        true => "frequent".to_owned(),
        false => plural(count, "time"),
    };
    html! {
        p { (zone.text(from_ms)) " to " (zone.text(to_ms)) ", time zone " (zone_name) }
        @for timer in &calendar.always { p { strong { (timer) } " is active throughout." } }
        @if !timers.is_empty() {
            h2 { "At a glance" }
            table class="timelines" {
                tr {
                    td {}
                    td class="wide" { div class="axis days soft" {
                        // The weekday and the date at each line of the grid.
                        @for column in 0..COLUMNS {
                            @let text = zone.text(from_ms + (to_ms - from_ms) / COLUMNS * column);
                            span { (format!("{text:.3}")) br; (text.get(9..14).unwrap_or_default()) }
                        }
                    } }
                    td {}
                }
                @for (timer, windows) in &timers {
                    tr {
                        th { (timer) }
                        td class="wide" { (timeline(windows, bands.contains(*timer), from_ms, to_ms)) }
                        td class="number" { (how_often(timer, windows.len())) }
                    }
                }
            }
        }
        @if !bands.is_empty() {
            p class="soft" {
                "A pale band is a timer that fires too often to draw. Choose a shorter period to see its occurrences and overlaps."
            }
        }
        @if calendar.windows.is_empty() { p { "No timer is active in this period." } }
        @if !calendar.overlaps.is_empty() {
            h2 { "Overlaps" }
            details {
                summary { (plural(calendar.overlaps.len(), "overlap")) }
                ul {
                    @for overlap in calendar.overlaps.iter().take(LISTED_MAX) {
                        li {
                            (zone.text(overlap.start_ms)) ", for "
                            (duration_text(overlap.end_ms - overlap.start_ms)) ": "
                            strong { (overlap.timers.0) " and " (overlap.timers.1) }
                        }
                    }
                    (more(calendar.overlaps.len()))
                }
            }
        }
        @if !timers.is_empty() { h2 { "All occurrences" } }
        @for (timer, windows) in &timers {
            details {
                summary { strong { (timer) } ", " (how_often(timer, windows.len())) }
                ul {
                    @for window in windows.iter().take(LISTED_MAX) {
                        @let duration = window.end_ms - window.start_ms;
                        li {
                            (zone.text(window.start_ms))
                            @if bands.contains(*timer) { ", then repeatedly through " (zone.text(window.end_ms)) }
                            @else if duration > 0 { ", for " (duration_text(duration)) }
                        }
                    }
                    (more(windows.len()))
                }
            }
        }
        @for (timer, at) in &calendar.cut {
            p { (timer) " fires too often to be listed: cut off at " (zone.text(*at)) }
        }
        @if calendar.overlaps_cut { p { "There are more overlaps than are listed." } }
    }
}

fn more(count: usize) -> Html {
    html! { @if count > LISTED_MAX { li { "and " (count - LISTED_MAX) " more" } } }
}

/// Renders a timer's active windows over the period.
fn timeline(windows: &[&Window], is_band: bool, from_ms: i64, to_ms: i64) -> Html {
    let period_ms = (to_ms - from_ms).max(1) as f64;
    let at = |ms: i64| (ms.clamp(from_ms, to_ms) - from_ms) as f64 / period_ms * WIDTH;
    html! {
        svg class="bar" viewBox="0 0 1000 10" preserveAspectRatio="none" aria-hidden="true" {
            @for column in 1..COLUMNS {
                @let x = format!("{:.1}", WIDTH * column as f64 / COLUMNS as f64);
                line x1=(x) x2=(x) y2="10" {}
            }
            @for window in windows {
                @let (start, end) = (at(window.start_ms), at(window.end_ms));
                rect class="v0" x=(format!("{start:.1}")) width=(format!("{:.1}", (end - start).max(2.0)))
                    height="10" opacity=[is_band.then_some("0.5")] {}
            }
        }
    }
}
