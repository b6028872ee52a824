//! Renders the differences between two versions in the terms of the rule source. No I/O.

use cairn_ruleset::plan::review::{EDITS_SHOWN, Review, Reviewed};
use cairn_ruleset::plan::{
    Action, Change, ContentChange, Decision, Detail, Excerpt, Extent, Kind, Witness,
};
use cairn_types::text::{plural, sanitize};
use maud::{Markup, PreEscaped, html};

use crate::schedule::words;

/// The changes of each sort, and the consequences of one change, that are not folded.
const CHANGES_SHOWN: usize = 100;
const EFFECTS_SHOWN: usize = 8;
/// Maximum number of folded cells and lines of all tables and files. The page names a command for the rest.
const FOLDED_MAX: usize = 10_000;

/// Renders each change with its old and new values. `for_more` is the command that shows everything.
#[must_use]
pub fn changes(review: &Review<'_>, for_more: &str) -> Markup {
    let (fragments, rules): (Vec<_>, Vec<_>) =
        review.edited.iter().partition(|one| one.change.kind == Kind::Fragment);
    let rewritten: usize = fragments.iter().map(|one| one.change.details.len()).sum();
    let is_prominent = rules.is_empty()
        || fragments
            .iter()
            .any(|one| matches!(one.change.decision, Some(Decision::NotCompared { .. })));
    let mut room = FOLDED_MAX;
    let files = review.comparison.content(Extent::Brief).map(|change| {
        let excerpt = change.excerpt(room);
        room -= excerpt.details[1].len() + excerpt.lines[1].len();
        content(change, &excerpt, for_more)
    });
    let list = |items: Vec<Markup>| {
        fold(
            &items,
            CHANGES_SHOWN,
            |items| html! { ul class="changes" { @for item in items { (item) } } },
        )
    };
    html! {
        @if review.comparison.is_empty() { p { "No semantic changes." } }
        (list(rules.into_iter().map(rule_change).collect()))
        (list(files.collect()))
        (list(review.affected.iter().map(rule_change).collect()))
        @if !fragments.is_empty() { details class="notice look" open[is_prominent] {
            summary { "The code of " (plural(rewritten, "rule")) " changed. No example of a difference was found, so review the source" }
            (list(fragments.into_iter().map(rule_change).collect()))
        } }
    }
}

/// Shows the first items, and folds the others.
fn fold<T>(items: &[T], shown: usize, render: impl Fn(&[T]) -> Markup) -> Markup {
    let (first, rest) = items.split_at(shown.min(items.len()));
    folded([first, rest], render)
}

fn folded<T>([first, rest]: [&[T]; 2], render: impl Fn(&[T]) -> Markup) -> Markup {
    html! {
        @if !first.is_empty() { (render(first)) }
        @if !rest.is_empty() { details { summary { (rest.len()) " more" } (render(rest)) } }
    }
}

fn rule_change(Reviewed { change, effects }: &Reviewed) -> Markup {
    let (kind, name) = change.title();
    let render = |details: &[Detail]| {
        html! { @for one in details {
            @if change.kind == Kind::Timer && one.what == "schedule" { (in_words(one)) }
            (detail(&Extent::Brief.detail(one), change.action))
        } }
    };
    html! {
        li {
            (head(change.action, kind, name))
            (fold(&change.details, EDITS_SHOWN, render))
            @if !effects.is_empty() && !change.details.is_empty() { p class="soft" { "Resulting chances:" } }
            (fold(effects, EFFECTS_SHOWN, render))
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
            (detail(&Detail { what: what.unwrap_or_else(|| "for example".to_owned()), old, new }, change.action))
        }
        details class="soft" { summary { "Example input" } "decides differently " (witness.line()) }
    }
}

fn in_words(schedule: &Detail) -> Markup {
    let [old, new] = [&schedule.old, &schedule.new].map(|side| words(side.as_ref()?));
    html! { @if old != new { (detail(&Detail { what: "starts".to_owned(), old, new }, Action::Added)) } }
}

fn content(change: ContentChange<'_>, excerpt: &Excerpt, for_more: &str) -> Markup {
    let Excerpt { details, lines, omitted } = excerpt;
    html! {
        li {
            (head(change.action, change.kind.word(), change.name))
            p class="soft" { (change.totals) }
            (folded([&details[0], &details[1]], |all| html! { @for one in all { (detail(one, change.action)) } }))
            (folded([&lines[0], &lines[1]], |all| html! { pre { @for line in all { (diff_line(line)) br; } } }))
            @if *omitted > 0 {
                p class="soft" { "and " (omitted) " more, which " code { (for_more) } " shows" }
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

fn detail(detail: &Detail, action: Action) -> Markup {
    let has_values = detail.old.is_some() || detail.new.is_some();
    let separator = match (&detail.old, &detail.new, action) {
        (None, _, Action::Changed) => " added: ",
        (_, None, Action::Changed) => " removed: ",
        _ if detail.what.contains(": ") => " ",
        _ => ": ",
    };
    html! {
        p .now[detail.what.starts_with("active now") || detail.what.starts_with("ends at once")] {
            @if has_values && !detail.what.is_empty() { span class="soft" { (sanitize(&detail.what)) (separator) } }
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
