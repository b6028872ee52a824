//! The propagation heat map of the newest generation: node counts by zone and arrival time.

use maud::{Html, html};

use crate::view::{Arrivals, BUCKETS_MS, Propagation, Zone, grouped};

/// Number of shades for non-empty cells. A cell's shade reflects its share of the row.
const SHADES: usize = 3;

/// Renders one histogram row per zone, and a total row. Returns empty markup if all nodes fall into one
/// bucket, because the summary sentence covers that case.
pub(super) fn heat_map(propagation: &Propagation, zones: &[Zone]) -> Html {
    let all: Arrivals =
        std::array::from_fn(|at| propagation.arrivals.values().map(|row| row[at]).sum());
    if all.iter().filter(|count| **count > 0).count() < 2 {
        return html! {};
    }
    let seconds = |ms: u64| ms as f64 / 1_000.0;
    let named = zones.iter().filter(|zone| zones.len() > 1 && !zone.name.is_empty());
    html! {
        table class="heat" {
            caption { "Nodes by propagation time, in seconds" }
            tr {
                td {}
                @for end in BUCKETS_MS { th scope="col" { (seconds(end)) } }
                th scope="col" { "more" }
            }
            @for zone in named {
                @if let Some(arrivals) = propagation.arrivals.get(&zone.name) { (row(&zone.name, arrivals)) }
            }
            (row("all nodes", &all))
        }
    }
}

fn row(name: &str, arrivals: &Arrivals) -> Html {
    let nodes: usize = arrivals.iter().sum();
    html! {
        tr {
            th scope="row" { (name) }
            @for count in arrivals {
                @match count {
                    0 => td {}
                    _ => td class=(format!("heat{}", (count * SHADES).div_ceil(nodes))) { (grouped(count)) }
                }
            }
        }
    }
}
