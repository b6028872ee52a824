//! The odds as a page for players.

use std::path::Path;

use cairn_console::parts;
use maud::{Html, html};

use super::{Failure, Table, Terms, Version};

pub(super) fn write(path: &Path, version: &Version, tables: &[Table<'_>]) -> Result<(), Failure> {
    let body = html! {
        h1 { "Drop chances" }
        (provenance(version))
        p class="soft" {
            "Each figure is the chance that one roll gives the item at least once, in that amount per drop. The base chance ignores pity. "
            "The chance with pity is the long-run average for a player who keeps rolling the same table. "
            "Figures are rounded to ten decimal places; ≈ marks those that are shown with fewer."
        }
        @for table in tables {
            h2 { (table.table) }
            div class="scroll" { table {
                tr { th { "Item" } th class="number" { "Amount" } th class="number" { "Base chance" } th class="number" { "With pity" } }
                @for item in &table.items {
                    @if item.amounts.len() > 1 { (row(item.item, "any", [item.base_chance, item.chance_with_pity])) }
                    @for one in &item.amounts {
                        @let amount = if one.min == one.max { one.min.to_string() } else { format!("{} to {}", one.min, one.max) };
                        (row(item.item, &amount, [one.base_chance, one.chance_with_pity]))
                    }
                }
            } }
            (pities(&table.terms))
            p { (table.note(true)) }
        }
    };
    parts::write(path, &format!("Drop chances of {}", version.contents.ruleset), &body)
}

fn row(item: &str, amount: &str, chances: [Option<f64>; 2]) -> Html {
    html! { tr {
        td { (item) }
        td class="number" { (amount) }
        @for chance in chances { td class="number" { (percent(chance)) } }
    } }
}

/// Names the version that a page describes.
pub(crate) fn provenance(version: &Version) -> Html {
    let contents = &version.contents;
    html! { p {
        (contents.ruleset) ", "
        @if contents.source.is_some() { "unpublished sources" }
        @else { "version " (contents.version) ", digest " code { (version.digest) } }
    } }
}

pub(crate) fn pities(terms: &Terms<'_>) -> Html {
    html! {
        @for pity in &terms.pities { p {
            "Pity: " (pity.entry) @for better in &pity.or_better { " or " (better) }
            " is due after " (pity.after) " misses in a row."
            @if let Some(from) = pity.soft_from { " Its chance rises from " (from) " misses on." }
        } }
    }
}

/// Formats a chance with four decimals, or with all ten if it is close to impossible or to certain.
fn percent(chance: Option<f64>) -> String {
    let Some(chance) = chance else { return "not computed".to_owned() };
    let text = |places: usize| {
        format!("{:.places$}", chance * 100.0)
            .trim_end_matches('0')
            .trim_end_matches('.')
            .to_owned()
    };
    let (short, full) = (text(4), text(10));
    if chance == 0.0 {
        "< 0.0000000001 %".to_owned()
    } else if short == full || !(0.0001..0.9999).contains(&chance) {
        format!("{full} %")
    } else {
        format!("≈ {short} %")
    }
}
