//! The values that a release replaced. Restoring one is a link that fills in its form.

use cairn_client::escape;
use cairn_ruleset::plan::settings::{Difference, Setting};
use cairn_types::channels::Step;
use maud::{Html, html};

use super::form::Rules;
use super::live::Context;
use crate::arguments::Fields;
use crate::schedule::words;

/// Maximum number of values on a page.
const ROWS_MAX: usize = 200;

/// Returns the generations that changed the version, each after its predecessor. Newest first.
pub fn releases(generations: &[Step]) -> impl Iterator<Item = [&Step; 2]> {
    let pairs = generations.windows(2).map(|pair| [&pair[1], &pair[0]]);
    pairs.filter(|[old, new]| old.version != new.version)
}

/// Renders a link to the values of each release.
pub fn list(generations: &[Step]) -> Html {
    html! {
        h2 { "Releases" }
        @if releases(generations).next().is_none() { p { "No release has replaced another yet." } }
        ol class="history" { @for [old, new] in releases(generations) { li {
            a href=(format!("/edit/history?old={}&new={}", escape(&old.version), escape(&new.version))) {
                (old.version) " → " (new.version)
            }
            " by " (new.actor) ": “" (new.reason) "”"
        } } }
    }
}

/// Renders what was `released` from `old` to `new`. `since` leads from `old` to the saved rules, if they compile.
pub fn values(
    [old, new]: [&str; 2],
    released: &[Difference],
    rules: &Rules<'_>,
    since: Option<&[Difference]>,
) -> Html {
    let (fragments, released): (Vec<_>, Vec<_>) =
        released.iter().partition(|one| one.key.kind == "rules");
    html! {
        h2 { "Changes in " (new) " from " (old) }
        p { "Restoring fills in a form with the former value. Save it, then publish and roll out as usual." }
        table id="former" {
            thead { tr { th { "Name" } th { "In " (old) } th { "In " (new) } th { "Saved rules" } } }
            tbody { @for one in released.iter().take(ROWS_MAX) { tr {
                td { (one.key.name) small { (one.key.part) } }
                td { (value(one.old.as_ref())) }
                td { (value(one.new.as_ref())) }
                td { @if let Some(since) = since { (restore(one, rules, since)) } }
            } } }
        }
        @if released.len() > ROWS_MAX { p { "and " (released.len() - ROWS_MAX) " more" } }
        @if !fragments.is_empty() { details open[released.is_empty()] {
            summary { "Files whose compiled rules differ, by trigger" }
            ul { @for one in fragments.iter().take(ROWS_MAX) { li { (one.key.name) } } }
        } }
    }
}

fn value(setting: Option<&Setting>) -> Html {
    let Some(setting) = setting else { return html! { span class="soft" { "absent" } } };
    if let Some(dates) = super::one_off(setting) {
        return html! { (dates) };
    }
    let schedule = words(&format!("{} {}", setting.get("cron"), setting.get("zone")));
    html! { (setting) @if let Some(schedule) = schedule { small { (schedule) } } }
}

/// Offers only the attributes that this release changed, so that later changes to others stay.
fn restore(released: &Difference, rules: &Rules<'_>, since: &[Difference]) -> Html {
    let key = &released.key;
    let changed = released.old.as_ref().zip(released.new.as_ref()).map(|(a, b)| a.differing(b));
    let is_changed = |name: &str| changed.as_ref().is_none_or(|names| names.contains(&name));
    let remains = |one: &&Difference| match (&one.old, &one.new) {
        (Some(former), Some(saved)) => former.differing(saved).into_iter().any(is_changed),
        _ => true,
    };
    let Some(difference) = since.iter().find(|one| one.key == *key).filter(remains) else {
        return html! { span class="soft" { "Already as before" } };
    };
    let by_hand = html! { span class="soft" { "Change it in the file" } };
    let Some(form) = rules.form(key.kind, &key.name, None) else { return by_hand };
    let is_removable = !key.part.is_empty() || ["timer", "experiment"].contains(&key.kind);
    if released.old.is_none() && is_removable {
        return html! { a href=(form.block.url()) { "Open " (key.name) " to remove it" } };
    }
    let context = Context { differences: vec![difference.clone()], ..Context::default() };
    let links = context.notes(&form, &Fields::new()).into_iter().filter_map(|note| {
        match form.inputs.iter().find(|input| Some(&input.name) == note.input.as_ref()) {
            Some(input) => {
                is_changed(input.attribute).then_some((note.url?, input.label.to_lowercase()))
            }
            None => Some((note.url?, "it".to_owned())),
        }
    });
    let links: Vec<_> = links.collect();
    html! {
        @if links.is_empty() { (by_hand) }
        @for (url, label) in links { div { a href=(url) { "Restore " (label) "…" } } }
    }
}
