//! Renders the differences between two versions in the terms of the rule source. No I/O.

use cairn_ruleset::amounts::Amount;
use cairn_ruleset::plan::review::{EDITS_SHOWN, Line, Review, Reviewed};
use cairn_ruleset::plan::{
    Action, Change, ContentChange, Decision, Detail, Excerpt, Extent, Kind, Witness,
};
use cairn_types::text::{plural, sanitize};
use maud::{Html, html};

use crate::schedule::words;

/// The changes of each sort, and the consequences of one change, that are not folded.
const CHANGES_SHOWN: usize = 100;
const EFFECTS_SHOWN: usize = 8;
/// A number that changes by more than this factor is marked. It is the manual's `--max-value-change`.
const MARKED_FACTOR: f64 = 3.0 + 1e-9;
/// Maximum number of folded cells and lines of all tables and files. The page names a command for the rest.
const FOLDED_MAX: usize = 10_000;

/// Renders each change with its old and new values. `for_more` is the command that shows everything.
#[must_use]
pub fn changes(review: &Review<'_>, for_more: &str) -> Html {
    let (fragments, rules): (Vec<_>, Vec<_>) =
        review.edited.iter().partition(|one| one.change.kind == Kind::Fragment);
    let (moved, rules): (Vec<_>, Vec<_>) = rules.into_iter().partition(|one| is_only_moved(one));
    let (also_moved, affected): (Vec<_>, Vec<_>) =
        review.affected.iter().partition(|one| is_only_moved(one));
    let moved = [moved, also_moved].concat();
    let rewritten: usize = fragments.iter().map(|one| one.edits.len()).sum();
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
    let edited = |one: &Reviewed| rule_change(one, badge(one.change.action));
    let list = |items: Vec<Html>| {
        fold(
            &items,
            CHANGES_SHOWN,
            |items| html! { ul class="changes" { @for item in items { (item) } } },
        )
    };
    html! {
        @if review.comparison.is_empty() { p { "No semantic changes." } }
        (list(rules.into_iter().map(edited).collect()))
        (list(files.collect()))
        (list(affected.into_iter().map(|one| rule_change(one, ("badge", "affected"))).collect()))
        @if !moved.is_empty() { details id="moved" class="soft" {
            summary { (plural(moved.len(), "timer")) " moved to another index, which matters only to games that set timers by index" }
            @for one in &moved { (breaks(&one.change.breaks)) }
        } }
        @for gap in &review.gaps { p class="soft" { "Not compared: " (gap) } }
        @if !fragments.is_empty() { details class="notice look" open[is_prominent] {
            summary { "The code of " (plural(rewritten, "rule")) " changed. No example of a difference was found, so review the source" }
            (list(fragments.into_iter().map(edited).collect()))
        } }
    }
}

/// Whether a timer has only moved up or down, as all later ones do when an event is added or cancelled.
fn is_only_moved(Reviewed { change, edits, .. }: &Reviewed) -> bool {
    let is_move = |message: &String| message.contains(" moved: index ");
    change.kind == Kind::Timer
        && edits.is_empty()
        && !change.breaks.is_empty()
        && change.breaks.iter().all(is_move)
}

/// Shows the first items, and folds the others.
fn fold<T>(items: &[T], shown: usize, render: impl Fn(&[T]) -> Html) -> Html {
    let (first, rest) = items.split_at(shown.min(items.len()));
    folded([first, rest], render)
}

fn folded<T>([first, rest]: [&[T]; 2], render: impl Fn(&[T]) -> Html) -> Html {
    html! {
        @if !first.is_empty() { (render(first)) }
        @if !rest.is_empty() { details { summary { (rest.len()) " more" } (render(rest)) } }
    }
}

/// Renders the amounts of a preview.
pub(crate) fn amounts(all: &[Amount]) -> Html {
    let all = Vec::from_iter(all.iter().map(Line::of_amount));
    html! { @if !all.is_empty() { ul class="changes" { li {
        p class="soft" { "Mean amounts, live and candidate:" }
        (fold(&all, EFFECTS_SHOWN, |all| lines(all, Action::Changed)))
    } } } }
}

fn rule_change(
    Reviewed { change, edits, effects, values, amounts }: &Reviewed,
    badge: Badge,
) -> Html {
    let render = |all: &[Line]| lines(all, change.action);
    html! {
        li {
            (head(badge, change.title().0, change.title().1))
            (fold(edits, EDITS_SHOWN, render))
            @if !effects.is_empty() && !edits.is_empty() { p class="soft" { "Resulting chances:" } }
            (fold(effects, EFFECTS_SHOWN, render))
            @if !values.is_empty() { p class="part" { "Players get" } }
            (fold(values, EDITS_SHOWN, |all| lines(all, Action::Added)))
            @if !amounts.is_empty() { p class="part" { "Pays on generated inputs" } }
            (lines(amounts, Action::Added))
            @match &change.decision {
                Some(Decision::Differs(witness)) => (example(change, edits, witness)),
                Some(Decision::NotCompared { reason }) => p class="soft" { "Not compared: " (reason) },
                _ => {}
            }
            (breaks(&change.breaks))
        }
    }
}

/// Renders an input on which the versions differ. It is shown at once only if the change has no other values.
fn example(change: &Change, edits: &[Line], witness: &Witness) -> Html {
    let fields = witness.context.iter().map(|(name, value)| format!("{name} = {value}"));
    let what = fields.reduce(|all, next| format!("{all}, {next}")).map(|all| format!("with {all}"));
    let [old, new] = [&witness.old, &witness.new].map(|text| match (change.kind, text.as_str()) {
        (Kind::Entry, "true") => Some("can drop".to_owned()),
        (Kind::Entry, "false") => Some("cannot drop".to_owned()),
        _ => Some(text.clone()),
    });
    html! {
        @if edits.iter().all(|one| one.detail.old.is_none() && one.detail.new.is_none()) {
            p { (detail(&Detail { what: what.unwrap_or_else(|| "for example".to_owned()), old, new }, change.action)) }
        }
        details class="soft" { summary { "Example input" } "decides differently " (witness.line()) }
    }
}

fn in_words(schedule: &Detail) -> Html {
    let [old, new] = [&schedule.old, &schedule.new].map(|side| words(side.as_ref()?));
    html! { @if old != new { p { (detail(&Detail { what: "starts".to_owned(), old, new }, Action::Added)) } } }
}

fn content(change: ContentChange<'_>, excerpt: &Excerpt, for_more: &str) -> Html {
    let Excerpt { details, lines: diff, omitted } = excerpt;
    let pre = |all: &[String]| html! { pre { @for line in all { (diff_line(line)) br; } } };
    let whole = change.whole_lines(diff[0].len() + diff[1].len());
    html! {
        li {
            (head(badge(change.action), change.kind.word(), change.name))
            p class="soft" { (change.totals) }
            (folded([&details[0], &details[1]], |all| lines(all, change.action)))
            (folded([&diff[0], &diff[1]], pre))
            @if !whole.is_empty() { details { summary { "Long lines in full" } (pre(&whole)) } }
            @if *omitted > 0 {
                p class="soft" { "and " (omitted) " more, which " code { (for_more) } " shows" }
            }
            (breaks(change.breaks))
        }
    }
}

/// Its classes and its text.
type Badge = (&'static str, &'static str);

fn badge(action: Action) -> Badge {
    match action {
        Action::Added => ("badge well", "added"),
        Action::Changed => ("badge moving", "changed"),
        Action::Removed => ("badge act", "removed"),
    }
}

fn head((class, verb): Badge, kind: &str, name: &str) -> Html {
    html! {
        p class="head" {
            strong { (sanitize(name)) } " " span class="soft" { (kind.replace('_', " ")) } " " span class=(class) { (verb) }
        }
    }
}

/// Shortens a long value, and folds the whole of it below.
fn lines(all: &[Line], action: Action) -> Html {
    html! { @for line in all {
        @let brief = Extent::Brief.detail(&line.detail);
        @if line.is_schedule { (in_words(&line.detail)) }
        p .now[line.is_urgent] {
            (detail(&brief, action))
            @if let Some(factor) = line.factor.filter(|factor| *factor > MARKED_FACTOR) {
                " " span class="badge act" { @if factor.is_finite() { (format!("{factor:.1}x")) } @else { "zero, or another sign" } }
            }
        }
        @if brief != line.detail { details { summary { "In full" } p { (detail(&line.detail, action)) } } }
        @if !line.items.is_empty() {
            div class="items" { (fold(&line.items, Line::ITEMS_SHOWN, |all| lines(all, Action::Changed))) }
        }
    } }
}

fn detail(detail: &Detail, action: Action) -> Html {
    let has_values = detail.old.is_some() || detail.new.is_some();
    let separator = match (&detail.old, &detail.new, action) {
        (None, _, Action::Changed) => " added: ",
        (_, None, Action::Changed) => " removed: ",
        _ if detail.what.contains(": ") => " ",
        _ => ": ",
    };
    html! {
        @if has_values && !detail.what.is_empty() { span class="soft" { (sanitize(&detail.what)) (separator) } }
        @else { (sanitize(&detail.what)) }
        @if let Some(old) = &detail.old { del { (sanitize(old)) } }
        @if detail.old.is_some() && detail.new.is_some() { " → " }
        @if let Some(new) = &detail.new { ins { (sanitize(new)) } }
    }
}

fn diff_line(line: &str) -> Html {
    // A finished page has its control characters escaped, so tabs and line breaks must be markup.
    let text = html! {
        @for (at, part) in line.split('\t').enumerate() {
            @if at > 0 { (Html::from_already_escaped_const("&#9;")) }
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

fn breaks(breaks: &[String]) -> Html {
    html! { @for message in breaks { p { strong { "breaking: " } (sanitize(message)) } } }
}
