//! Renders the differences between two versions in the terms of the rule source. No I/O.

use cairn_ruleset::plan::{
    Action, Change, Comparison, ContentChange, Decision, Detail, Extent, Kind, Witness,
};
use cairn_types::text::{plural, sanitize};
use maud::{Markup, PreEscaped, html};

use crate::schedule::words;

/// Display limits: rule changes and content changes per page, and details per change. `cairn plan --full`
/// shows everything.
const CHANGES_MAX: usize = 100;
const DETAILS_MAX: usize = 30;

/// Renders each change with its old and new values.
#[must_use]
pub fn changes(comparison: &Comparison<'_>) -> Markup {
    let (fragments, rules): (Vec<_>, Vec<_>) =
        comparison.plan().changes.iter().partition(|change| change.kind == Kind::Fragment);
    let files = comparison.content(Extent::Brief);
    let rewritten: usize = fragments.iter().map(|change| change.details.len()).sum();
    let is_prominent = rules.is_empty()
        || fragments.iter().any(|one| matches!(one.decision, Some(Decision::NotCompared { .. })));
    let more = rules.len().saturating_sub(CHANGES_MAX) + files.len().saturating_sub(CHANGES_MAX);
    html! {
        @if comparison.is_empty() { p { "No semantic changes." } }
        ul class="changes" {
            @for change in rules.iter().take(CHANGES_MAX) { (rule_change(&comparison.localized(change))) }
            @for change in files.take(CHANGES_MAX) { (content(change)) }
        }
        @if !fragments.is_empty() { details class="notice look" open[is_prominent] {
            summary { "The code of " (plural(rewritten, "rule")) " changed. No example of a difference was found, so review the source" }
            ul class="changes" { @for change in fragments.iter().take(CHANGES_MAX) { (rule_change(change)) } }
        } }
        @if more > 0 { p { "and " (more) " more, which `cairn plan --full` shows" } }
    }
}

fn rule_change(change: &Change) -> Markup {
    let (kind, name) = change.title();
    html! {
        li {
            (head(change.action, kind, name))
            @for one in change.details.iter().take(DETAILS_MAX) {
                @if change.kind == Kind::Timer && one.what == "schedule" { (in_words(one)) }
                (detail(&Extent::Brief.detail(one)))
            }
            @if change.details.len() > DETAILS_MAX {
                p class="soft" { "and " (change.details.len() - DETAILS_MAX) " more details" }
            }
            @match &change.decision {
                Some(Decision::Differs(witness)) => (example(change, witness)),
                Some(Decision::NotCompared { reason }) => p class="soft" { "Not compared: " (reason) },
                _ => {}
            }
            (breaks(&change.breaks))
        }
    }
}

/// Renders an input on which the versions differ. It is shown at once only if the change has no other values.
fn example(change: &Change, witness: &Witness) -> Markup {
    let fields = witness.context.iter().map(|(name, value)| format!("{name} = {value}"));
    let what = fields.reduce(|all, next| format!("{all}, {next}")).map(|all| format!("with {all}"));
    let [old, new] = [&witness.old, &witness.new].map(|text| match (change.kind, text.as_str()) {
        (Kind::Entry, "true") => Some("can drop".to_owned()),
        (Kind::Entry, "false") => Some("cannot drop".to_owned()),
        _ => Some(text.clone()),
    });
    html! {
        @if change.details.iter().all(|one| one.old.is_none() && one.new.is_none()) {
            (detail(&Detail { what: what.unwrap_or_else(|| "for example".to_owned()), old, new }))
        }
        details class="soft" { summary { "Example input" } "decides differently " (witness.line()) }
    }
}

fn in_words(schedule: &Detail) -> Markup {
    let [old, new] = [&schedule.old, &schedule.new].map(|side| words(side.as_ref()?));
    html! { @if old != new { (detail(&Detail { what: "starts".to_owned(), old, new })) } }
}

fn content(change: ContentChange<'_>) -> Markup {
    let (diff, omitted) = (change.diff().collect::<Vec<_>>(), change.omitted());
    html! {
        li {
            (head(change.action, change.kind.word(), change.name))
            p class="soft" { (change.totals) }
            @for one in change.details() { (detail(&one)) }
            @if !diff.is_empty() { pre { @for line in &diff { (diff_line(line)) br; } } }
            @if omitted > 0 {
                p class="soft" { "and " (omitted) " more, which `cairn plan --full` shows" }
            }
            (breaks(change.breaks))
        }
    }
}

fn head(action: Action, kind: &str, name: &str) -> Markup {
    let (class, verb) = match action {
        Action::Added => ("badge well", "added"),
        Action::Changed => ("badge moving", "changed"),
        Action::Removed => ("badge act", "removed"),
    };
    html! {
        p class="head" {
            strong { (sanitize(name)) } " " span class="soft" { (kind.replace('_', " ")) } " " span class=(class) { (verb) }
        }
    }
}

fn detail(detail: &Detail) -> Markup {
    let has_values = detail.old.is_some() || detail.new.is_some();
    html! {
        p .now[detail.what.starts_with("active now") || detail.what.starts_with("ends at once")] {
            @if has_values && !detail.what.is_empty() { span class="soft" { (sanitize(&detail.what)) ": " } }
            @else { (sanitize(&detail.what)) }
            @if let Some(old) = &detail.old { del { (sanitize(old)) } }
            @if detail.old.is_some() && detail.new.is_some() { " → " }
            @if let Some(new) = &detail.new { ins { (sanitize(new)) } }
        }
    }
}

fn diff_line(line: &str) -> Markup {
    // A finished page has its control characters escaped, so tabs and line breaks must be markup.
    let text = html! {
        @for (at, part) in line.split('\t').enumerate() {
            @if at > 0 { (PreEscaped("&#9;")) }
            (sanitize(part))
        }
    };
    html! {
        @match line.as_bytes().first() {
            Some(b'+') => ins { (text) },
            Some(b'-') => del { (text) },
            _ => (text),
        }
    }
}

fn breaks(breaks: &[String]) -> Markup {
    html! { @for message in breaks { p { strong { "breaking: " } (sanitize(message)) } } }
}
