//! The cost report of `cairn check --cost`, as text and as JSON.

use cairn_ruleset::cost::{Cost, FragmentCost};
use cairn_types::text::{self, plural};
use serde::Serialize;

/// Maximum number of rules listed per fragment, most expensive first. The JSON output lists all.
const RULE_COUNT_MAX: usize = 5;

/// The cost of a rule set as JSON.
#[derive(Debug, Serialize)]
pub struct CostReport {
    fragments: Vec<FragmentCostReport>,
    player_bytes: u64,
    counters: Vec<String>,
}

#[derive(Debug, Serialize)]
struct FragmentCostReport {
    name: String,
    operations: u64,
    instructions: u64,
    wasm_bytes: u64,
    rules: Vec<RuleCostReport>,
}

#[derive(Debug, Serialize)]
struct RuleCostReport {
    name: String,
    operations: u64,
}

impl CostReport {
    pub fn of(cost: &Cost) -> CostReport {
        let fragments = cost.fragments.iter().map(|fragment| FragmentCostReport {
            name: fragment.name.clone(),
            operations: fragment.operations,
            instructions: fragment.instructions,
            wasm_bytes: fragment.wasm_bytes,
            rules: (fragment.rules.iter())
                .map(|rule| RuleCostReport { name: rule.name.clone(), operations: rule.operations })
                .collect(),
        });
        CostReport {
            fragments: fragments.collect(),
            player_bytes: cost.player_bytes,
            counters: cost.counters.clone(),
        }
    }
}

/// Returns a one-line summary: the most expensive fragment, total code size, and memory per player.
pub fn summary(cost: &Cost) -> String {
    let bytes: u64 = cost.fragments.iter().map(|fragment| fragment.wasm_bytes).sum();
    let worst = cost.fragments.first().map_or_else(String::new, |fragment| {
        format!(
            "at most {} ({} instructions) per evaluation in {}, ",
            plural(fragment.operations as usize, "operation"),
            fragment.instructions,
            fragment.name
        )
    });
    format!("cost: {worst}{bytes} bytes of code, {} bytes per player", cost.player_bytes)
}

/// Renders a table of fragments and their top rules, most expensive first.
pub fn table(cost: &Cost) -> String {
    let header = ["FRAGMENT / RULE", "OPERATIONS", "INSTRUCTIONS", "BYTES"].map(str::to_owned);
    let mut rows = vec![header];
    for fragment in &cost.fragments {
        rows.push([
            fragment.name.clone(),
            fragment.operations.to_string(),
            fragment.instructions.to_string(),
            fragment.wasm_bytes.to_string(),
        ]);
        rows.extend(contributors(fragment));
    }
    let width = |column: usize| rows.iter().map(|row| text::width(&row[column])).max();
    let widths: [usize; 4] = std::array::from_fn(|column| width(column).unwrap_or(0));
    let lines = rows.iter().map(|[name, operations, instructions, bytes]| {
        let [a, b, c, d] = widths;
        format!("{}  {operations:>b$}  {instructions:>c$}  {bytes:>d$}", text::padded(name, a))
            .trim_end()
            .to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn contributors(fragment: &FragmentCost) -> Vec<[String; 4]> {
    let row = |name: String, operations: u64| {
        [format!("  {name}"), operations.to_string(), String::new(), String::new()]
    };
    let mut rows: Vec<[String; 4]> = (fragment.rules.iter())
        .take(RULE_COUNT_MAX)
        .map(|rule| row(rule.name.clone(), rule.operations))
        .collect();
    let rest = fragment.rules.get(RULE_COUNT_MAX..).unwrap_or(&[]);
    if !rest.is_empty() {
        let operations = rest.iter().map(|rule| rule.operations).sum();
        rows.push(row(format!("and {} more", plural(rest.len(), "rule")), operations));
    }
    let rules: u64 = fragment.rules.iter().map(|rule| rule.operations).sum();
    let entries = fragment.operations.saturating_sub(rules);
    if entries > 0 {
        rows.push(row("conditions of loot entries".to_owned(), entries));
    }
    rows
}
