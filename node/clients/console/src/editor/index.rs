//! The list of a rule set's declarations.

use cairn_client::escape;
use cairn_types::kills::{KILL_PREFIX, KillStatus};
use maud::{Html, html};

use super::form::{Block, Rules};
use super::live::Context;
use super::pages::{link, page_with, schedule, summary, uncompared};
use crate::listing::{Row, listing, search};

const KINDS: [(&str, &str); 6] = [
    ("param", "Parameters"),
    ("timer", "Events"),
    ("experiment", "Experiments"),
    ("loot_table", "Loot tables"),
    ("audience", "Audiences"),
    ("rule", "Rules"),
];

/// The heading of the rules that a kill switch disables, which come first.
const DISABLED: &str = "Disabled rules";

/// Renders the declarations that match `query`.
pub fn index(rules: &Rules<'_>, context: &Context, query: &str) -> String {
    let rows = KINDS.iter().flat_map(|(kind, title)| {
        rules.all(kind).map(|block| {
            let entries = block.children("entry").map(|entry| entry.raw.label.clone());
            let words = [block.raw.label.clone(), block.text("doc"), block.text("on")];
            let condition = block.get("when").map(str::to_owned);
            let text =
                words.into_iter().chain(condition).chain(entries).collect::<Vec<_>>().join(" ");
            let is_killed = *kind == "rule" && context.killed.contains_key(&block.raw.label);
            Row {
                kind: if is_killed { DISABLED } else { title },
                file: &block.file.name,
                is_filed: *kind == "rule" && !is_killed,
                is_group: false,
                text,
                is_notable: context.of(block).next().is_some()
                    || overrides_kill(block, context).is_some(),
                markup: row(block, context),
            }
        })
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|row| row.kind != DISABLED);
    let body = html! {
        (search("Search names, descriptions, conditions and loot", query, &[], false))
        (uncompared(context))
        (listing(rows, query))
    };
    let (create, review) = ("Create an event…", "Review and publish…");
    let has_changes = !context.differences.is_empty();
    let actions = html! {
        a.button.main[!has_changes] href="/edit/new/timer" { (create) }
        a class="button" href="/edit/new/experiment" { "Create an experiment…" }
        @if has_changes { a class="button main" href="/edit/plan" { (review) } }
    };
    page_with("Edit rules", &actions, &body)
}

fn row(block: Block<'_>, context: &Context) -> Html {
    let name = &block.raw.label;
    if block.raw.kind == "rule" {
        if let Some(kill) = context.killed.get(name) {
            return html! {
                div { strong { (name) } small { "on " (block.text("on")) } }
                div { (killed("disabled", kill)) }
            };
        }
        return html! {
            div { strong { (name) } small { "on " (block.text("on")) } }
            div {
                code { (block.get("when").unwrap_or("always").replace('\r', "")) }
                small { a href=(format!("/do/kill?rule={}", escape(name))) { "Disable…" } }
            }
        };
    }
    let active = context.active.get(name).filter(|_| block.raw.kind == "timer");
    html! {
        div { (link(block)) small { (block.text("doc")) } }
        div.value[block.raw.kind != "timer"] {
            @if let Some(until) = active { small class="live" { "active now, " (until) } }
            @match schedule(block) {
                Some(words) => { (words) small { (summary(block)) } }
                None if block.raw.kind == "param" => strong { (summary(block)) }
                None => (summary(block)),
            }
            @if block.children("override").next().is_some() { small { "has overrides" } }
            @if let Some(kill) = overrides_kill(block, context) { (killed("overrides disabled", kill)) }
            @if context.of(block).next().is_some() { small class="live" { "differs from " (context.live) ", which is live" } }
        }
    }
}

/// Returns the kill switch that disables a parameter's overrides.
fn overrides_kill<'a>(block: Block<'_>, context: &'a Context) -> Option<&'a KillStatus> {
    let name = format!("{KILL_PREFIX}{}", block.raw.label);
    context.killed.get(&name).filter(|_| block.raw.kind == "param")
}

fn killed(badge: &str, kill: &KillStatus) -> Html {
    html! {
        span class="badge act" { (badge) }
        small {
            "by " (kill.actor) ": “" (kill.reason) "” "
            a href=(format!("/do/unkill?rule={}", escape(&kill.rule))) { "Enable…" }
        }
    }
}
