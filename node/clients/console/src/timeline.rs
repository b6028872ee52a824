//! Draws a channel's timeline: one lane for each subject, on one time axis.

use cairn_types::timeline::{Entry, Kind, REACH_MS, Timeline, time_text};
use maud::{Html, html};

use crate::parts::sentence;

/// The width of a lane in its own units.
const WIDTH: f64 = 960.0;
/// The least width of a mark, so that an instant stays visible.
const MARK: f64 = 7.0;
/// Maximum number of lanes. Those with the entries furthest from the present are only listed.
const LANES_MAX: usize = 14;
/// Number of past entries that are listed at once, and of scheduled ones.
const LISTED: (usize, usize) = (8, 3);

pub(crate) fn section(timeline: &Timeline) -> Html {
    // The page is sent again when it changes, which the clock alone should do only once a minute.
    let now_ms = timeline.now_ms.next_multiple_of(60_000);
    let (past, future) = timeline
        .entries
        .split_at(timeline.entries.partition_point(|one| one.time_ms <= timeline.now_ms));
    let (earlier, recent) = past.split_at(past.len().saturating_sub(LISTED.0));
    let (next, later) = future.split_at(future.len().min(LISTED.1));
    let lanes = lanes(timeline);
    html! {
        section id="timeline" class="timeline" {
            h2 { "History of the last day, and the next" }
            @for (name, entries) in &lanes {
                p class="lane" { (name) }
                svg viewBox=(format!("0 0 {WIDTH} 10")) preserveAspectRatio="none" aria-hidden="true" {
                    rect class="future" x=(WIDTH / 2.0) width=(WIDTH / 2.0) height="10" {}
                    @for at in 1..8 {
                        @let x = f64::from(at) * WIDTH / 8.0;
                        line.now[at == 4] x1=(x) x2=(x) y2="10" {}
                    }
                    @for entry in entries { (mark(entry, now_ms)) }
                }
            }
            @if !lanes.is_empty() {
                p class="axis soft" aria-hidden="true" {
                    span { "−24 h" } span { "−12 h" } strong { "now" } span { "+12 h" } span { "+24 h" }
                }
            }
            (folded("later", later))
            ol class="news soft" { @for entry in next.iter().rev() { (item(entry)) } }
            @if !next.is_empty() { p class="present" { "Scheduled above, past below" } }
            ol class="news" { @for entry in recent.iter().rev() { (item(entry)) } }
            (folded("earlier", earlier))
            @if timeline.entries.is_empty() { p class="soft" { "Nothing has happened in the last day, or is scheduled for the next." } }
            @for gap in timeline.gaps() { p class="soft" { (sentence(&gap)) } }
        }
    }
}

fn lanes(timeline: &Timeline) -> Vec<(&str, Vec<&Entry>)> {
    let mut lanes: Vec<(&str, Vec<&Entry>)> = Vec::new();
    for entry in timeline.entries.iter().filter(|one| !one.ends) {
        let name = match entry.kind {
            Kind::Release | Kind::Step | Kind::Rollback => "releases and rollbacks",
            Kind::Kill => "kills",
            Kind::Host => "hosts down or stopped",
            Kind::Timer | Kind::Value | Kind::Finding => &entry.subject,
        };
        match lanes.iter_mut().find(|(known, _)| *known == name) {
            Some((_, entries)) => entries.push(entry),
            None => lanes.push((name, vec![entry])),
        }
    }
    let distance =
        |entries: &[&Entry]| entries.iter().map(|one| one.time_ms.abs_diff(timeline.now_ms)).min();
    lanes.sort_by_key(|(_, entries)| {
        (matches!(entries[0].kind, Kind::Timer | Kind::Value), distance(entries))
    });
    lanes.truncate(LANES_MAX);
    lanes.sort_by_key(|(name, entries)| (entries[0].kind, *name));
    lanes
}

fn mark(entry: &Entry, now_ms: u64) -> Html {
    let x = |ms: u64| {
        (0.5 + (ms as f64 - now_ms as f64) / (2 * REACH_MS) as f64).clamp(0.0, 1.0) * WIDTH
    };
    let (from, until) = (x(entry.time_ms), x(entry.until_ms.unwrap_or(entry.time_ms)));
    let width = (until - from).max(MARK);
    let left = ((from + until - width) / 2.0).clamp(0.0, WIDTH - width);
    html! {
        rect class=(entry.kind.name()) x=(format!("{left:.0}")) width=(format!("{width:.0}")) height="10" {
            title { (time_text(entry.time_ms)) " " (entry.text) }
        }
    }
}

fn folded(name: &str, entries: &[Entry]) -> Html {
    html! { @if !entries.is_empty() {
        details id=(name) {
            summary { (entries.len()) " " (name) }
            ol class="news" { @for entry in entries.iter().rev() { (item(entry)) } }
        }
    } }
}

fn item(entry: &Entry) -> Html {
    let time = time_text(entry.time_ms);
    let short = time.get(5..19).unwrap_or(&time).replace('T', " ");
    html! { li {
        time datetime=(time) { (short) " UTC" } " "
        b class=(entry.kind.name()) { (entry.kind.name()) } " " (entry.text)
    } }
}
