//! The plots of games' traffic: canary against baseline, observed against declared odds, and a preview.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cairn_types::preview::{Preview, percent};
use cairn_types::text::plural;
use cairn_types::traffic::{Tally, Traffic, VersionTraffic, total};
use maud::{Html, html};

use crate::parts::sentence;
use crate::view::{View, grouped};

/// Maximum number of rows per plot, and of plotted loot tables.
const ROWS_MAX: usize = 8;
const TABLES_MAX: usize = 3;

/// A plot row that compares two ratios.
struct Row {
    name: String,
    /// Numerator and denominator of each side.
    sides: [(u64, u64); 2],
}

impl Row {
    fn shares(&self) -> [f64; 2] {
        self.sides.map(|(count, base)| count as f64 / base.max(1) as f64)
    }
}

/// Renders a table with two bars per row, largest difference first. All bars share one scale.
fn plot(caption: &str, sides: [&str; 2], mut rows: Vec<Row>) -> Html {
    let difference = |row: &Row| (row.shares()[0] - row.shares()[1]).abs();
    rows.sort_by(|a, b| difference(b).total_cmp(&difference(a)));
    let more = rows.len().saturating_sub(ROWS_MAX);
    rows.truncate(ROWS_MAX);
    let scale = rows.iter().flat_map(Row::shares).fold(f64::MIN_POSITIVE, f64::max);
    html! {
        @if !rows.is_empty() {
            table class="plot" {
                thead { tr {
                    th scope="col" colspan="2" { (caption) }
                    @for (side, class) in sides.iter().zip(["first", "second"]) {
                        th scope="col" class="number" { i class=(class) {} (side) }
                    }
                } }
                tbody { @for row in &rows { tr {
                    th scope="row" { (row.name) }
                    td class="share" {
                        svg viewBox="0 0 1000 20" preserveAspectRatio="none" aria-hidden="true" {
                            @for (share, (class, y)) in row.shares().iter().zip([("first", 0), ("second", 11)]) {
                                rect class=(class) y=(y) height="9" width=(format!("{:.1}", share / scale * 1_000.0)) {}
                            }
                        }
                    }
                    @for (count, base) in row.sides { td class="number" { @if base == 0 { "–" } @else { (percent(count, base)) } } }
                } } }
            }
            @if more > 0 { p class="soft" { "and " (grouped(more)) " more, with smaller differences" } }
        }
    }
}

/// Returns a row for each name on either side. `base` supplies the denominator.
fn rows(sides: [&Tally; 2], base: impl Fn(usize, &str) -> u64) -> Vec<Row> {
    let names: BTreeSet<&String> = sides.iter().flat_map(|tally| tally.keys()).collect();
    let row = |name: &String| Row {
        name: name.clone(),
        sides: [0, 1].map(|side| (count(sides[side], name), base(side, name))),
    };
    names.into_iter().map(row).collect()
}

fn count(tally: &Tally, name: &str) -> u64 {
    tally.get(name).copied().unwrap_or(0)
}

/// Renders the game traffic section, which is empty until games report activity.
pub(crate) fn section(view: &View) -> Html {
    let Some(Traffic { versions, coverage, .. }) = &view.traffic else { return html! {} };
    let traffic_of = |name: &String| versions.iter().find(|one| one.version == *name);
    let is_idle = |one: &VersionTraffic| one.counts == Default::default();
    if versions.iter().all(is_idle) {
        return html! {};
    }
    let (live, baseline) = (
        view.version.as_ref().and_then(traffic_of),
        view.release.as_ref().and_then(|release| traffic_of(&release.from)),
    );
    html! {
        section id="traffic" {
            h2 { "Games" }
            @for one in baseline.into_iter().chain(live) {
                p {
                    strong { (one.version) } " on " (plural(one.nodes as usize, "node")) ": "
                    (grouped(total(&one.counts.evaluations) as usize)) " evaluations, "
                    (grouped(total(&one.counts.errors) as usize)) " errors"
                }
            }
            p class="soft" {
                "Since this " @if view.release.is_some() { "step" } @else { "generation" } " began, from "
                (grouped(coverage.answered)) " of " (plural(coverage.serving, "node")) "."
            }
            @if let Some((baseline, canary)) = baseline.zip(live) { (canary_plots([baseline, canary])) }
            @if let Some(live) = live { (odds_plots(live)) }
        }
    }
}

fn canary_plots(both: [&VersionTraffic; 2]) -> Html {
    let (counts, sides) = (both.map(|one| &one.counts), ["baseline", "canary"]);
    let attempts = |side: usize, name: &str| {
        count(&counts[side].evaluations, name).saturating_add(count(&counts[side].errors, name))
    };
    let evaluations = counts.map(|one| total(&one.evaluations));
    let items = counts.map(|one| {
        let mut items = Tally::new();
        for (item, drops) in one.drops.values().flatten() {
            let sum = items.entry(item.clone()).or_default();
            *sum = sum.saturating_add(*drops);
        }
        items
    });
    let drops = items.each_ref().map(total);
    html! {
        (plot("Errors by trigger", sides, rows(counts.map(|one| &one.errors), attempts)))
        (plot("Rules fired, of all evaluations", sides, rows(counts.map(|one| &one.fires), |side, _| evaluations[side])))
        (plot("Items, of all drops", sides, rows(items.each_ref(), |side, _| drops[side])))
    }
}

/// Plots observed against declared odds for the busiest loot tables.
fn odds_plots(live: &VersionTraffic) -> Html {
    let tables = live.weights.iter().filter(|(_, weights)| weights.len() > 1).filter_map(
        |(table, weights)| {
            let mut drops = live.counts.drops.get(table)?.clone();
            drops.retain(|item, _| weights.contains_key(item));
            Some((table, weights, total(&drops), drops)).filter(|(_, _, drawn, _)| *drawn > 0)
        },
    );
    let mut tables: Vec<_> = tables.collect();
    tables.sort_by_key(|(_, _, drawn, _)| Reverse(*drawn));
    html! {
        @for (table, weights, drawn, drops) in tables.iter().take(TABLES_MAX) {
            @let totals = [total(weights), *drawn];
            @let caption = format!("{table} in {}, {} drops", live.version, grouped(*drawn as usize));
            (plot(&caption, ["declared", "observed"], rows([weights, drops], |side, _| totals[side])))
        }
        @if !tables.is_empty() {
            p class="soft" { "Odds are shares among the items shown; those with a condition or a count from 0 are left out. Pity raises observed odds above the weights." }
        }
    }
}

/// Renders a preview result for the rollout form.
#[must_use]
pub fn preview(preview: &Preview) -> Html {
    let totals = &preview.totals;
    let shifts = totals.shifts().into_iter().map(|shift| Row {
        name: format!(
            "{} {} on {}",
            if shift.is_item { "item" } else { "rule" },
            shift.name,
            shift.trigger
        ),
        sides: [shift.counts.live, shift.counts.candidate].map(|count| (count, shift.inputs)),
    });
    html! {
        p { strong { (preview.summary(false)) } }
        ul class="changes" {
            @for (trigger, cause, count) in totals.refusals().into_iter().take(ROWS_MAX) {
                li { strong class="refused" { (trigger) ": " (plural(count as usize, "input")) " refused" } ", " (sentence(cause)) }
            }
        }
        @if let Some(amounts) = &preview.amounts { (crate::changes::amounts(&amounts.found.changes)) }
        (plot("Share of the trigger's inputs", ["live", "candidate"], shifts.collect()))
        p class="soft" {
            "Not examined: triggers without recent inputs, drops at later dates, pity, and whatever games read or roll directly. "
            code { "cairn preview" } " lists the changes concerned."
        }
        @if let Some(first) = preview.coverage.missing.first() {
            p class="soft" {
                "Not included: " (plural(preview.coverage.missing.len(), "node")) "; " (first.name) " because "
                (first.reason) ". Reload the page to ask again."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::Release;

    fn version(name: &str, crowns: u64, errors: u64) -> VersionTraffic {
        let mut one = VersionTraffic { version: name.to_owned(), nodes: 1, ..Default::default() };
        one.counts.evaluations.insert("chest_open".to_owned(), 100);
        one.counts.errors.insert("chest_open".to_owned(), errors);
        one.counts.add_drops("chest", "<crown>", crowns);
        one.counts.add_drops("chest", "coin", 100 - crowns);
        one.weights
            .insert("chest".to_owned(), [("<crown>".to_owned(), 1), ("coin".to_owned(), 3)].into());
        one
    }

    #[test]
    fn shows_odds_always_and_canary_plots_during_rollout() {
        let traffic = Traffic {
            versions: vec![version("1", 2, 0), version("2", 95, 25)],
            ..Traffic::default()
        };
        let mut view =
            View { version: Some("2".to_owned()), traffic: Some(traffic), ..View::default() };
        let cells = |a: &str, b: &str| {
            format!(r#"<td class="number">{a} %</td><td class="number">{b} %</td>"#)
        };
        let page = section(&view).into_string();
        assert!(page.contains(&cells("25.0", "95.0")) && !page.contains("canary"), "{page}");
        assert!(page.contains("&lt;crown&gt;") && !page.contains("<crown>"));
        view.release = Some(Release { from: "1".to_owned(), ..Release::default() });
        let page = section(&view).into_string();
        assert!(
            page.contains(&cells("2.0", "95.0")) && page.contains(&cells("0", "20.0")),
            "{page}"
        );
        view.traffic = Some(Traffic::default());
        assert_eq!(section(&view).into_string(), "");
    }
}
