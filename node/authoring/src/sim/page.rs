//! The simulation report as an HTML page: odds, streaks without a drop, and changes from the live version.

use std::path::Path;

use cairn_console::parts::{self, bar, sentence};
use cairn_console::view::grouped;
use cairn_ruleset::sim::plot::percent;
use maud::{Markup, html};

use super::{EntryStats, Failure, Report};

/// Writes the page. `compared` is the diff against the live version, or the reason it is missing.
///
/// # Errors
/// Exit code 2 when the file cannot be written.
pub(super) fn write(
    path: &Path,
    report: &Report,
    exclusions: &[String],
    compared: Option<&Result<Markup, String>>,
) -> Result<(), Failure> {
    let title = format!("Odds of {}", report.table);
    parts::write(path, &title, &markup(&title, report, exclusions, compared))
}

fn markup(
    title: &str,
    report: &Report,
    exclusions: &[String],
    compared: Option<&Result<Markup, String>>,
) -> Markup {
    let outside = report.entries.iter().filter(|line| line.inside == Some(false)).count();
    html! {
        h1 { (title) }
        p {
            (grouped(report.runs)) " rolls by " (grouped(report.players)) " players on " (report.ruleset) ", seed "
            (report.seed) ". "
            @match outside {
                0 => "The observed odds match the declared odds.",
                _ => strong { (outside) " entries dropped more or less often than declared." }
            }
        }
        div class="scroll" { table {
            tr {
                th { "Entry" } th class="number" { "Declared" } th class="number" { "Observed" } th {}
                th class="number" { "Items per roll" } th class="number" { "Typical wait" }
                th class="number" { "Unlucky wait" }
            }
            @for line in &report.entries { (entry(line, report.rolls_per_player)) }
        } }
        @if let Some(stats) = &report.value_per_roll { p { "A roll is worth " (format!("{:.4}", stats.mean)) "." } }
        p class="soft" {
            "A wait is a player's longest run of rolls without the entry, in " (report.rolls_per_player)
            " rolls. The typical wait is the median; the unlucky wait is the 99th percentile."
        }
        @for line in exclusions { p class="soft" { (sentence(line)) } }
        @if let Some(compared) = compared {
            h2 { "Changes from the live version" }
            @match compared {
                Ok(changes) => (changes),
                Err(reason) => p { "Not compared: " (reason) },
            }
        }
    }
}

fn entry(line: &EntryStats, rolls: u32) -> Markup {
    let wait = |length: u32| {
        if length >= rolls { format!("{length} or more") } else { length.to_string() }
    };
    html! {
        tr {
            td { (line.entry) @if line.item != line.entry { span class="soft" { " " (line.item) } } }
            td class="number" { (line.declared.map_or_else(|| "not known".to_owned(), percent)) }
            td class="number" {
                (percent(line.observed)) @if line.inside == Some(false) { strong { " (not as declared)" } }
            }
            td class="share" {
                (bar(&[("v0".to_owned(), line.observed), ("rest".to_owned(), 1.0 - line.observed)]))
            }
            td class="number" { (format!("{:.4}", line.items_per_roll)) }
            td class="number" { (wait(line.drought_p50)) }
            td class="number" { (wait(line.drought_p99)) }
        }
    }
}
