//! The kill form's choice of a rule, a fragment or a parameter's overrides. Pure.

use std::collections::BTreeSet;

use cairn_types::kills::KILL_PREFIX;
use maud::{Html, html};

use crate::listing::{Row, listing};
use crate::view::View;

/// Renders only `chosen` if the channel has that name, and otherwise every name that matches `query`.
pub(crate) fn picker(view: &View, chosen: &str, query: &str) -> Html {
    let row = |kind, file, name: &str, label: Html| Row {
        kind,
        file,
        text: name.to_owned(),
        is_notable: false,
        is_filed: true,
        is_group: name.contains('/'),
        markup: html! { label class="inline" {
            input type="radio" name="rule" value=(name) checked[name == chosen]; " " (label)
            @if view.kill_switches.iter().any(|kill| kill.rule == name) { " " span class="badge act" { "disabled" } }
        } },
    };
    let (mut rows, mut place) = (Vec::new(), ("", ""));
    // Each fragment, `FILE/TRIGGER`, precedes its rules.
    for name in &view.rules {
        let label = match name.rsplit_once('/') {
            Some(fragment) => {
                place = fragment;
                html! { "all rules of this file on " (place.1) }
            }
            None => html! { strong { (name) } span class="soft" { " on " (place.1) } },
        };
        rows.push(row("Rules", place.0, name, label));
    }
    rows.extend(params(view).into_iter().map(|param| {
        let label =
            html! { strong { (param) } span class="soft" { ", its overrides by time or player" } };
        row("Parameters", "with overrides", &format!("{KILL_PREFIX}{param}"), label)
    }));
    html! {
        // The agent that checks the name may not serve the canary.
        @for param in params(view).into_iter().filter(|param| !view.params.contains(param)) {
            input type="hidden" name=(format!("unchecked-{KILL_PREFIX}{param}")) value="yes";
        }
        @match rows.iter().position(|row| row.text == chosen) {
            Some(at) => p class="card chosen" { (rows[at].markup) a href="/do/kill" { "Choose another" } }
            None => (listing(rows, query)),
        }
    }
}

/// The parameters that have overrides in the agent's version, or running ones in a canary.
fn params(view: &View) -> BTreeSet<&String> {
    view.params.iter().chain(view.overrides.iter().map(|one| &one.param)).collect()
}

/// Whether [`picker`] shows only `chosen`.
pub(crate) fn has(view: &View, chosen: &str) -> bool {
    let param = chosen.strip_prefix(KILL_PREFIX);
    view.rules.iter().any(|name| name == chosen)
        || params(view).iter().any(|name| Some(name.as_str()) == param)
}
