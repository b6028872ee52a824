//! Renders the differences between two versions in the terms of the rule source. No I/O.

use cairn_ruleset::plan::{Action, Change, Decision, Plan};
use maud::{Markup, html};

/// Most changes, and details of one, that a page shows; `cairn plan --full` shows all.
const CHANGES_MAX: usize = 100;
const DETAILS_MAX: usize = 30;

/// Every change with its values before and after.
#[must_use]
pub fn changes(plan: &Plan) -> Markup {
    html! {
        @if plan.changes.is_empty() { p { "No semantic changes." } }
        ul class="changes" { @for change in plan.changes.iter().take(CHANGES_MAX) { (one(change)) } }
        @if plan.changes.len() > CHANGES_MAX {
            p { "and " (plan.changes.len() - CHANGES_MAX) " more, which `cairn plan --full` shows" }
        }
    }
}

fn one(change: &Change) -> Markup {
    let (sign, word) = match change.action {
        Action::Added => ("+", "added"),
        Action::Changed => ("~", "changed"),
        Action::Removed => ("−", "removed"),
    };
    html! {
        li {
            p {
                span aria-hidden="true" { (sign) " " }
                strong { (change.name) } " " span class="soft" { (change.kind.word()) ", " (word) }
            }
            @for detail in change.details.iter().take(DETAILS_MAX) {
                p {
                    @if !detail.what.is_empty() { (detail.what) ": " }
                    @if let Some(old) = &detail.old { del { (old) } }
                    @if detail.old.is_some() && detail.new.is_some() { " → " }
                    @if let Some(new) = &detail.new { ins { (new) } }
                }
            }
            @if change.details.len() > DETAILS_MAX {
                p class="soft" { "and " (change.details.len() - DETAILS_MAX) " more details" }
            }
            @for breaks in &change.breaks { p { strong { "breaking: " } (breaks) } }
            @if let Some(Decision::Differs(witness)) = &change.decision {
                p class="soft" { "decides differently " (witness.line()) }
            }
        }
    }
}
