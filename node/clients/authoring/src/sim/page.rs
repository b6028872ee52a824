//! The simulation report as an HTML page: odds, streaks without a drop, and changes from the live version.

use std::path::Path;

use cairn_console::parts::{self, bar, sentence};
use cairn_console::view::grouped;
use cairn_ruleset::sim::plot::percent;
use maud::{Html, html};

use super::{Declared, EntryStats, Failure, Report, Terms, Version, exclusion_notes};
use crate::export::odds::page::{pities, provenance};

/// Writes the page. `compared` is the diff against the live version, or the reason it is missing.
///
/// # Errors
/// Exit code 2 when the file cannot be written.
pub(super) fn write(
    path: &Path,
    report: &Report,
    version: &Version,
    (base, terms): (Option<&[Declared]>, &Terms<'_>),
    compared: Option<&Result<Html, String>>,
) -> Result<(), Failure> {
    let title = format!("Odds of {}", report.table);
    let outside = report.entries.iter().filter(|line| line.inside == Some(false)).count();
    let is_known = report.entries.iter().all(|line| line.declared.is_some());
    let has_pity = !terms.pities.is_empty();
    let rolls = report.runs.min(report.rolls_per_player.into());
    let body = html! {
        h1 { (title) }
        (provenance(version))
        p {
            (grouped(report.runs)) " rolls by " (grouped(report.players)) " players, seed "
            (report.seed) ". "
            @match outside {
                0 if is_known => "The observed odds match the computed odds.",
                0 => "The observed odds are not checked: the table has too many states to compute them.",
                _ => strong { (outside) " entries dropped more or less often than computed." }
            }
        }
        div class="scroll" { table {
            tr {
                th { "Entry" } th class="number" { "Base chance" }
                @if has_pity { th class="number" { "With pity" } }
                th class="number" { "Observed" } th {}
                th class="number" { "Items per roll" } th class="number" { "Typical wait" }
                th class="number" { "Unlucky wait" }
            }
            @for (at, line) in report.entries.iter().enumerate() {
                (entry(line, base.map(|all| all[at].share), has_pity, report.rolls_per_player))
            }
        } }
        (pities(terms))
        p class="soft" {
            "Chances are per roll, and rounded to three digits."
            @if has_pity {
                " The chance with pity is the average over a new player's first " (grouped(rolls)) " rolls; "
                code { "cairn export odds" } " gives the long-run average."
            }
        }
        @if let Some(stats) = &report.value_per_roll { p { "A roll is worth " (format!("{:.4}", stats.mean)) "." } }
        p class="soft" {
            "A wait is a player's longest run of rolls without the entry, in " (report.rolls_per_player)
            " rolls. The typical wait is the median; the unlucky wait is the 99th percentile."
        }
        @for line in &exclusion_notes(report, version) { p class="soft" { (sentence(line)) } }
        @if let Some(compared) = compared {
            h2 { "Changes from the live version" }
            @match compared {
                Ok(changes) => (changes),
                Err(reason) => p { "Not compared: " (reason) },
            }
        }
    };
    parts::write(path, &title, &body)
}

fn entry(line: &EntryStats, base: Option<f64>, has_pity: bool, rolls: u32) -> Html {
    let chance = |share: Option<f64>| share.map_or_else(|| "not computed".to_owned(), percent);
    let wait = |length: u32| {
        if length >= rolls { format!("{length} or more") } else { length.to_string() }
    };
    html! {
        tr {
            td { (line.entry) @if line.item != line.entry { span class="soft" { " " (line.item) } } }
            td class="number" { (chance(base)) }
            @if has_pity { td class="number" { (chance(line.declared)) } }
            td class="number" {
                (percent(line.observed)) @if line.inside == Some(false) { strong { " (not as computed)" } }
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
