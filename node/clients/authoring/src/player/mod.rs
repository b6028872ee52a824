//! The console's explanation of a trigger: its rules, and the chances of their loot.

mod verdicts;

use std::collections::BTreeMap;

use cairn_console::parts::sentence;
use cairn_ruleset::ir::{Loot, TableDef};
use cairn_ruleset::sim::plot::percent;
use cairn_ruleset::sim::{Plan, odds};
use cairn_runtime::live::{EvalRequest, Live, Outcome};
use cairn_sdk::Kills;
use cairn_types::failure::Failure;
use cairn_types::kills::KillStatus;
use cairn_types::text::plural;
use maud::{Html, html};

use self::verdicts::{Reason, State, Verdict, Verdicts};
use crate::eval::{Traced, join_names};
use crate::export::odds::Terms;
use crate::export::odds::page::pities;
use crate::version::Version;

/// Maximum number of loot tables whose chances are computed. The rest are only counted.
const TABLES_MAX: usize = 16;
/// Maximum number of reasons for one condition. The rest are only counted.
const REASONS_MAX: usize = 12;

/// Evaluates the trigger of `request`. `kills` has the kill switch of each name that is disabled.
///
/// # Errors
/// Exit code 2 for an unknown trigger or an invalid value.
pub fn markup(
    traced: &Traced,
    kills: &BTreeMap<String, KillStatus>,
    request: &EvalRequest,
) -> Result<Html, Failure> {
    let Version { contents, digest, .. } = &traced.version;
    // Machine code takes longer to compile than one evaluation takes to interpret.
    let live = Live::interpreted(contents.image.clone(), &contents.version, *digest);
    let live = live.map_err(Failure::internal)?.with_kills(&Kills::new(kills.keys().cloned()));
    let verdicts = Verdicts::of(traced, &live, request)?;
    let Verdicts { rules, reasons, .. } = &verdicts;
    let has_sources = traced.trace.is_some();
    // Without sources, any rule may only have been unlucky.
    let within_reach = rules.iter().filter(|one| one.state != State::Idle || !has_sources);
    let mut tables = Vec::new();
    for table in within_reach.flat_map(|one| &one.tables) {
        if !tables.contains(table) {
            tables.push(*table);
        }
    }
    let omitted = tables.len().saturating_sub(TABLES_MAX);
    tables.truncate(TABLES_MAX);
    let link = |table| {
        let name = name(&contents.tables, table);
        html! { @if tables.contains(&table) { a href=(format!("#chances-{name}")) { (name) } } @else { (name) } }
    };
    let fired = rules.iter().filter(|one| one.state == State::Fires).count();
    let loot: Vec<_> = drops(rules.iter().flat_map(|one| &one.outcomes));
    Ok(html! {
        p id="result" class="notice moving" {
            strong { @if loot.is_empty() { "No loot drops." } @else { "Loot: " (join_names(&loot)) "." } }
            " With seed " (request.seed) ", " (fired) " of " (plural(rules.len(), "rule"))
            @if fired == 1 { " fires." } @else { " fire." }
        }
        @if !has_sources { p class="notice look" {
            "Only outcomes are shown, without conditions: "
            @if contents.source.is_some() { "the rule set is too large to explain." }
            @else { "neither the saved rules, nor Git's " code { "HEAD" } ", nor this version's revision compile to this version." }
        } }
        @if !rules.is_empty() { table id="rules" class="card stacked" {
            thead { tr { th { "Rule" } th { "Result" } @if has_sources { th { "Decided by" } } } }
            tbody { @for one in rules { tr {
                td { strong { (one.rule) } @for table in &one.tables { small { "rolls " (link(*table)) } } }
                td { (result(one, kills.get(one.rule))) }
                @if has_sources { td {
                    @match reasons.get(one.rule) { Some(all) => (list(all)), None => "It has no condition." }
                } }
            } } }
        } }
        @for table in &tables { (chances(&contents.tables, &live, &verdicts, *table)) }
        @if omitted > 0 { p class="soft" { "The chances of " (plural(omitted, "more table")) " are not shown." } }
    })
}

fn name(tables: &[TableDef], table: u16) -> &str {
    tables.get(usize::from(table)).map_or("?", |def| &def.name)
}

/// Lists the items that outcomes drop, each once, with its total count.
fn drops<'a>(outcomes: impl IntoIterator<Item = &'a Outcome<'a>>) -> Vec<String> {
    let mut totals: Vec<(String, u64)> = Vec::new();
    for drop in outcomes.into_iter().flat_map(|outcome| &outcome.loot) {
        let (item, count) = (drop.item.to_string(), u64::from(drop.count));
        match totals.iter_mut().find(|(known, _)| *known == item) {
            Some((_, total)) => *total += count,
            None => totals.push((item, count)),
        }
    }
    totals.into_iter().map(|(item, count)| format!("{item} ×{count}")).collect()
}

fn result(verdict: &Verdict<'_>, kill: Option<&KillStatus>) -> Html {
    html! {
        @match verdict.state {
            State::Fires => span class="badge well" { "fires" }
            State::Disabled => span class="badge act" { "disabled" }
            State::Unlucky => span class="badge look" { "unlucky" }
            State::Idle => span class="soft" { "does not fire" }
        }
        @if let Some(kill) = kill { small { "Kill switch by " (kill.actor) ": “" (kill.reason) "”" } }
        @for outcome in &verdict.outcomes { div {
            @let payload = outcome.payload.iter().map(|(name, value)| format!("{name} = {value}"));
            @let values: Vec<_> = drops([outcome]).into_iter().chain(payload).collect();
            (outcome.name) @if !values.is_empty() { ": " (join_names(&values)) }
        } }
    }
}

fn list(reasons: &[Reason]) -> Html {
    html! { ul class="reasons" {
        @for one in reasons.iter().take(REASONS_MAX) {
            li { (sentence(&one.text)) " " span class="soft" { "(" (one.location) ")" } }
        }
        @if reasons.len() > REASONS_MAX { li { "and " (reasons.len() - REASONS_MAX) " more" } }
    } }
}

/// Renders each entry's chance per roll, and why the others cannot drop.
fn chances(tables: &[TableDef], live: &Live, verdicts: &Verdicts<'_>, table: u16) -> Html {
    let masks = verdicts.eligible.iter().map(|one| one.mask).collect();
    let plan = Plan { table, hash: 0, runs: 1, rolls_per_player: 1, seed: 0, masks };
    let rows = plan.rows(live.image()).unwrap_or_default();
    let odds = odds::base(live.image(), &plan, &rows).ok().flatten().unwrap_or_default();
    let own = name(tables, table);
    let source = |name: &str| html! { @if name != own { small { "from " (name) } } };
    html! { section id=(format!("chances-{own}")) class="card chances" {
        h3 { "Chances in " (own) }
        table {
            thead { tr { th { "Item" } th class="number" { "Per roll, without pity" } } }
            tbody {
                @for (row, (at, entry)) in rows.iter().enumerate() { tr {
                    @let entry = tables.get(usize::from(*at)).and_then(|def| def.entries.get(usize::from(*entry)));
                    td { @if let Some(Loot::Item(item)) = entry.map(|entry| &entry.loot) { (item) } (source(name(tables, *at))) }
                    td class="number" { @match odds.get(row) { Some(odds) => (percent(odds.share)), None => "not computed" } }
                } }
                @for out in live.excluded(table, &verdicts.eligible) { tr {
                    td {
                        (out.entry) (source(&out.table))
                        @match verdicts.reasons.get(&format!("{}.{}", out.table, out.entry)) {
                            Some(all) => (list(all)),
                            None => small { "Its condition does not hold." }
                        }
                    }
                    td class="number" { span class="badge look" { "cannot drop" } }
                } }
            }
        }
        (pities(&Terms::of(tables, &plan)))
    } }
}
