//! The list of a rule set's declarations.

use cairn_client::escape;
use maud::{Markup, html};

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

/// Renders the declarations that match `query`.
pub fn index(rules: &Rules<'_>, context: &Context, query: &str) -> String {
    let rows = KINDS.iter().flat_map(|(kind, title)| {
        rules.all(kind).map(|block| {
            let entries = block.children("entry").map(|entry| entry.raw.label.clone());
            let words = [block.raw.label.clone(), block.text("doc"), block.text("on")];
            let condition = block.get("when").map(str::to_owned);
            let text =
                words.into_iter().chain(condition).chain(entries).collect::<Vec<_>>().join(" ");
            let is_notable = context.of(block).next().is_some();
            Row {
                kind: title,
                file: &block.file.name,
                text,
                is_notable,
                markup: row(block, context),
            }
        })
    });
    let body = html! {
        (search("Search names, descriptions, conditions and loot", query, &[], false))
        (uncompared(context))
        (listing(rows.collect(), query))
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

fn row(block: Block<'_>, context: &Context) -> Markup {
    let name = &block.raw.label;
    if block.raw.kind == "rule" {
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
        div {
            @if let Some(until) = active { small class="live" { "active now, " (until) } }
            @match schedule(block) {
                Some(words) => { (words) small { (summary(block)) } }
                None => (summary(block)),
            }
            @if block.children("override").next().is_some() { small { "has overrides" } }
            @if context.of(block).next().is_some() { small class="live" { "differs from " (context.live) ", which is live" } }
        }
    }
}
