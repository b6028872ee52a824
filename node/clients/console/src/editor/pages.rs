//! Renders the editor's pages.

use cairn_client::escape;
use cairn_ruleset::schedule::zone_names;
use cairn_types::failure::Failure;
use cairn_types::text::sanitize;
use maud::{Html, html};

use super::experiment;
use super::form::{Block, Form, Input, Part, entry_inputs};
use super::live::{Context, Note};
use super::value::Kind;
use crate::arguments::Fields;
use crate::page::subpage;
use crate::parts::{confirmation, sentence};
use crate::schedule::words;
use crate::view::grouped;

/// Renders a whole page of the editor.
pub fn page(title: &str, body: &Html) -> String {
    page_with(title, &html! {}, body)
}

/// Like [`page`], with buttons beside the title.
pub(super) fn page_with(title: &str, actions: &Html, body: &Html) -> String {
    // `subpage` would display line breaks and tabs as escapes.
    let body = body.clone().into_string().replace('\n', "&#10;").replace('\t', "&#9;");
    let body = html! {
        div class="title" { h1 { (title) } (actions) }
        div class="editor" { (Html::from_already_escaped(body)) }
        script src="/edit/editor.js" {}
    };
    subpage(&format!("{title} – Cairn"), "", false, &body)
}

/// Puts a line above a page's content. Users' text cannot contain the tag, because `maud` escapes that.
pub fn with_banner(page: &str, banner: Html) -> String {
    const TITLE: &str = "<div class=\"title\">";
    page.replacen(TITLE, &format!("{}{TITLE}", sanitize(&banner.into_string())), 1)
}

/// Renders a failure with its diagnostics or failed tests, and moves the focus to it.
pub fn alert(headline: &str, failure: &Failure) -> Html {
    html! {
        div class="notice act" role="alert" tabindex="-1" autofocus {
            p { strong { (headline) } " " (sentence(&failure.message)) }
            @if let Some(details) = &failure.rendered { pre { (details.replace('\r', "")) } }
            @if let Some(hint) = &failure.hint { p { (sentence(hint)) } }
        }
    }
}

pub(super) fn link(block: Block<'_>) -> Html {
    html! {
        @if block.is_editable() { a href=(block.url()) { (block.raw.label) } } @else { (block.raw.label) " (imported)" }
    }
}

pub(super) fn schedule(block: Block<'_>) -> Option<String> {
    match block.period() {
        Some([from, until]) => {
            Some(format!("once, at {from}, and ends at {until}, {} time", block.text("zone")))
        }
        None => words(&format!("{} {}", block.text("cron"), block.text("zone"))),
    }
}

/// Returns a parameter's default for display. A number has its thousands separated.
fn default(param: Block<'_>) -> String {
    let source = param.get("default").unwrap_or_default();
    let (sign, digits) = source.split_at(usize::from(source.starts_with('-')));
    let (whole, fraction) = digits.split_at(digits.find('.').unwrap_or(digits.len()));
    match whole.parse::<u64>() {
        Ok(whole) if source.parse::<f64>().is_ok() => format!("{sign}{}{fraction}", grouped(whole)),
        _ => param.text("default"),
    }
}

pub(super) fn summary(block: Block<'_>) -> String {
    let share = block.get("share").and_then(|share| Kind::Percent.show(share));
    match (block.raw.kind, share, block.get("players")) {
        ("param", ..) => format!("{:.60} {}", default(block), block.text("unit")),
        ("timer", ..) if block.period().is_some() => String::new(),
        ("loot_table", ..) => match block.children("entry").count() {
            1 => "1 entry".to_owned(),
            count => format!("{count} entries"),
        },
        ("timer", ..) => {
            let parts = ["cron", "zone", "every", "duration", "until"]
                .into_iter()
                .filter(|name| block.get(name).is_some());
            let word = |name| match name {
                "duration" => "for ",
                "every" => "every ",
                "until" => "until ",
                _ => "",
            };
            parts
                .map(|name| format!("{}{}", word(name), block.text(name)))
                .collect::<Vec<_>>()
                .join(", ")
        }
        ("experiment", share, _) => format!(
            "{} % of players: {}",
            share.as_deref().unwrap_or("100"),
            experiment::arm_names(block).join(", ")
        ),
        (_, Some(share), None) => format!("{share} % of players"),
        (_, Some(share), Some(_)) => format!("{share} % and listed players"),
        _ => "listed players".to_owned(),
    }
}

pub(super) fn uncompared(context: &Context) -> Html {
    html! { @if let Some(error) = &context.error { p class="soft" { "Live values are not shown: " (sentence(error)) } } }
}

/// The submitted text and the live values of a form's inputs.
#[derive(Clone, Copy)]
pub(super) struct Filled<'a> {
    pub(super) typed: &'a Fields,
    pub(super) notes: &'a [Note],
}

fn note(note: &Note) -> Html {
    html! { (note.text) @if let Some(url) = &note.url { " " a href=(url) { "Use the live value" } } }
}

/// Renders a form. `typed` is from a link that adopts a live value, or from the submission that `error` rejects.
pub fn form(
    (form, context): (&Form<'_>, &Context),
    token: &str,
    typed: &Fields,
    error: Option<&Failure>,
) -> String {
    form_with((form, context), token, typed, error, &html! {})
}

/// Like [`form`], with the `effect` that saving would have.
pub fn form_with(
    (form, context): (&Form<'_>, &Context),
    token: &str,
    typed: &Fields,
    error: Option<&Failure>,
    effect: &Html,
) -> String {
    let notes = context.notes(form, typed);
    let (filled, others) =
        (Filled { typed, notes: &notes }, notes.iter().filter(|one| one.input.is_none()));
    let (block, name) = (form.block, &form.block.raw.label);
    let (title, back) = match form.part {
        Part::Declaration => (name.clone(), "/edit".to_owned()),
        Part::Override(_) => (format!("Override of {name}"), block.url()),
        Part::NewOverride => (format!("New override of {name}"), block.url()),
        Part::NewTimer { .. } => ("New event".to_owned(), "/edit".to_owned()),
        Part::Move => (format!("Move {name}"), block.url()),
        Part::NewExperiment => (format!("New experiment on {name}"), block.url()),
    };
    let is_time = |input: &Input<'_>| {
        [Kind::Instant, Kind::List(Box::new(Kind::Instant))].contains(&input.kind)
    };
    let active = context.active.get(name).filter(|_| matches!(form.part, Part::Declaration));
    let body = html! {
        @if let Part::NewTimer { is_once } = form.part { nav class="tabs" aria-label="Kind of event" {
            a href="/edit/new/timer" aria-current=[(!is_once).then_some("page")] { "Recurring" }
            a href="/edit/new/once" aria-current=[is_once.then_some("page")] { "One-off" }
        } }
        @if let Some(until) = active.filter(|_| block.raw.kind == "timer") {
            p id="active" class="notice look" { "As saved, it is active now, " (until) "." }
        }
        p {
            @if let Part::NewTimer { .. } = form.part {
                "An event is a timer. After saving it, give a parameter an override during that timer."
            } @else if let Part::NewExperiment = form.part {
                (experiment::introduction(block))
            } @else if block.raw.kind == "experiment" {
                "An experiment on " (summary(block)) "."
            } @else if let Some(schedule) = schedule(block) {
                "As saved, it starts " (schedule) "."
                @if let (Some([from, until]), Part::Declaration) = (block.period(), form.part) {
                    " " a class="button main" href=(format!("/edit/move/{}?from={}&until={}&time_zone={}",
                        escape(name), escape(&from), escape(&until), escape(&block.text("zone")))) { "Move this event…" }
                }
            } @else { (block.text("doc")) }
            small { (block.file.name) }
        }
        @if let Some(error) = error { (alert("Nothing was saved:", error)) }
        (uncompared(context))
        @if others.clone().next().is_some() { ul class="notice moving" id="differences" { @for one in others { li { (note(one)) } } } }
        @if !form.inputs.is_empty() || block.raw.kind != "experiment" { form class="card" method="post" autocomplete="off" {
            input type="hidden" name="token" value=(token);
            @if block.raw.kind == "loot_table" {
                (weights(form, filled))
                fieldset { legend { "Add an entry" } div class="pair" { @for input in &entry_inputs() { (field(input, filled)) } } }
            } @else if let Part::NewTimer { .. } | Part::Move = form.part {
                @let (advanced, usual): (Vec<_>, Vec<_>) =
                    form.inputs.iter().partition(|input| ["cron", "every"].contains(&input.attribute));
                div class="pair" { @for input in usual { (field(input, filled)) } }
                @if !advanced.is_empty() { fieldset {
                    legend { "Instead of days and a start time" }
                    div class="pair" { @for input in advanced { (field(input, filled)) } }
                } }
                (zones())
            } @else if let Part::NewExperiment = form.part {
                (experiment::fields(form, filled))
                @if form.inputs.iter().any(is_time) { (time_zone(filled)) }
                (precedence(form, filled))
            } @else if let Part::Declaration = form.part {
                @for input in &form.inputs { (field(input, filled)) }
                @if form.inputs.iter().any(is_time) { (time_zone(filled)) } @else if block.raw.kind == "timer" { (zones()) }
            } @else {
                (override_fields(form, filled))
            }
            @let has_effect = ["param", "audience", "experiment"].contains(&block.raw.kind)
                && !matches!(form.part, Part::NewTimer { .. });
            @if has_effect { div id="effect" aria-live="polite" { (effect) } }
            p class="buttons" {
                button class="main" { "Save" }
                @if has_effect { button id="try" name="try" value="yes" { "Show who gets what" } }
                a class="button" href=(back) { "Cancel" }
                @if let Part::Override(_) = form.part { button name="remove" value="yes" formnovalidate { "Remove this override" } }
            }
        } }
        @match (block.raw.kind, form.part) {
            ("param", Part::Declaration) => (overrides(form)),
            ("experiment", _) => (experiment::arms(form.rules, block)),
            ("timer", Part::Declaration) => (event_overrides(form, active.is_some())),
            _ => {}
        }
        @if block.raw.kind == "loot_table" {
            p { a download href=(format!("/edit/odds.csv?table={}", escape(name))) { "Download the live odds" } " · "
                a download href=(format!("/edit/odds.csv?table={}&rules=saved", escape(name))) { "Download the saved odds" } }
        }
        @if !context.next.is_empty() {
            h2 { "Next occurrences, as saved" }
            ul id="next" { @for time in &context.next { li { (time) } } }
        }
    };
    page(&title, &body)
}

/// Renders a form whose submission was based on another text of the file. Saving the submitted values again
/// would undo the concurrent change, so they are only listed, except in a new block.
pub fn conflict(
    shown: (&Form<'_>, &Context),
    token: &str,
    sent: &Fields,
    mut error: Failure,
) -> String {
    let current = shown.0;
    if let Part::NewOverride | Part::NewTimer { .. } | Part::NewExperiment = current.part {
        return form(shown, token, sent, Some(&error.hint("check your input, and save again")));
    }
    let added = entry_inputs();
    let differences = current.inputs.iter().chain(&added).filter_map(|input| {
        let typed = sent.get(&input.name)?.replace("\r\n", "\n");
        (typed != input.current()?).then(|| format!("\n{}: {typed}", input.label))
    });
    let differences = Some(differences.collect::<String>()).filter(|text| !text.is_empty());
    error.rendered = differences.map(|text| format!("You submitted{text}"));
    form(shown, token, &Fields::new(), Some(&error.hint("the form now shows the file's values")))
}

fn override_fields(form: &Form<'_>, filled: Filled<'_>) -> Html {
    let fields = |names: &[&str]| {
        html! {
            @for input in form.inputs.iter().filter(|input| names.contains(&input.name.as_str())) { (field(input, filled)) }
        }
    };
    let is_new = matches!(form.part, Part::NewOverride);
    html! {
        (fields(&["value"]))
        p { "It replaces the default, " strong { (summary(form.block).trim()) } ", when every condition that you fill in holds." }
        fieldset {
            legend { "Players" }
            div class="pair" { (fields(&["audience", "arm", "share"])) }
            @if is_new { div class="pair" {
                (field(&Input::new(None, "new_audience", "New audience", Kind::Word, "A name, such as early_access."), filled))
                (field(&Input::new(None, "new_share", "Share of players (%)", Kind::Percent, "Raising it later keeps these players."), filled))
            } }
        }
        fieldset { legend { "Time" } div class="pair" { (fields(&["from", "until"])) (time_zone(filled)) (fields(&["during"])) } }
        fieldset { legend { "Servers" } div class="pair" { (fields(&["zone", "shard"])) } }
        (fields(&["variant"]))
        @if is_new { (precedence(form, filled)) }
    }
}

/// Offers to put new overrides before those that the parameter has.
fn precedence(form: &Form<'_>, filled: Filled<'_>) -> Html {
    html! {
        @if !form.block.raw.blocks.is_empty() { p {
            input type="checkbox" id="first" name="first" value="yes" checked[filled.typed.contains_key("first")];
            label class="inline" for="first" { " Put it first: among overrides by time or player, the first match wins." }
        } }
    }
}

fn overrides(form: &Form<'_>) -> Html {
    let url = form.block.url();
    html! {
        h2 { "Overrides" }
        @if !form.block.raw.blocks.is_empty() {
            p class="soft" { "The first matching override by time or player wins. Those by zone or shard alone come next." }
            table {
                thead { tr { th { "Value" } th { "Conditions" } td {} } }
                tbody { @for (index, block) in form.block.children("override").enumerate() { tr {
                    td { strong { (block.text("value")) } }
                    td { @for (name, _) in block.raw.attributes.iter().filter(|(name, _)| *name != "value") { div {
                        span class="soft" { (name) " " }
                        @let text = block.text(name);
                        @let (first, arm) = text.split_once('.').unwrap_or((&text, ""));
                        @match (*name, form.rules.find(if *name == "arm" { "experiment" } else { "audience" }, first)) {
                            ("audience", Some(audience)) => { (link(audience)) ", " (summary(audience)) }
                            ("arm", Some(experiment)) => { (link(experiment)) "." (arm) }
                            _ => (text),
                        }
                    } } }
                    td class="number" { a href=(format!("{url}?override={index}")) { "Edit override " (index + 1) } }
                } } }
            }
        }
        p class="buttons" {
            a class="button" id="add-override" href=(format!("{url}?override=new")) { "Add an override…" }
            a class="button" href=(format!("/edit/new/experiment?param={}", escape(&form.block.raw.label))) { "Create an experiment…" }
        }
    }
}

fn event_overrides(form: &Form<'_>, is_active: bool) -> Html {
    let overrides = form.rules.overrides_of(form.block);
    html! {
        @if !overrides.is_empty() {
            h2 { "Overrides during it" }
            ul id="overrides" { @for one in &overrides { li { (one.markup()) } } }
        }
        @if !is_active { p { a class="button" href=(format!("/edit/cancel/{}", escape(&form.block.raw.label))) { "Cancel this event…" } } }
        @else { p class="soft" { "An active event cannot be cancelled. To end it early, change its Until." } }
    }
}

/// The script fills in the odds.
fn weights(form: &Form<'_>, filled: Filled<'_>) -> Html {
    html! {
        table class="weights" {
            thead { tr { th { "Entry" } th { "Weight" } th class="number" { "Saved odds" } th class="number" { "New odds" } td {} th { "Remove" } } }
            tbody { @for entry in form.block.children("entry") {
                @let input = form.inputs.iter().find(|input| input.label == entry.raw.label);
                tr data-weight=[entry.get("weight")] {
                    td {
                        label for=[input.map(|input| &input.name)] { (entry.raw.label) }
                        @for name in ["item", "table", "count", "when"] {
                            @if let Some(value) = entry.get(name) { small { (name) " " (value.replace('\r', "")) } }
                        }
                    }
                    @if let Some(input) = input {
                        td { (control(input, filled)) }
                        td class="number soft saved" {}
                        td class="number" { output for=(input.name) aria-live="off" {} }
                        td { progress value="0" aria-hidden="true" {} }
                    } @else {
                        td colspan="4" class="soft" {
                            @if let Some(chance) = entry.get("chance") { "independent chance of " (chance) } @else { "guaranteed" }
                        }
                    }
                    @let remove = format!("remove-{}", entry.raw.label);
                    td class="remove" { input type="checkbox" name=(remove) value="yes" checked[filled.typed.contains_key(&remove)]
                        aria-label=(format!("Remove {}", entry.raw.label)); }
                }
            } }
        }
        p class="soft" { "Odds are per draw, with every entry eligible and without pity. After you save, the plan includes pity and nested tables." }
    }
}

fn zones() -> Html {
    html! { datalist id="zones" { @for zone in zone_names() { option value=(zone) {} } } }
}

fn time_zone(filled: Filled<'_>) -> Html {
    let help = "For times that do not end in Z or an offset.";
    html! {
        (field(&Input::new(None, "time_zone", "Time zone", Kind::Word, help), filled))
        (zones())
    }
}

pub(super) fn field(input: &Input<'_>, filled: Filled<'_>) -> Html {
    html! {
        p {
            label for=(input.name) { (input.label) }
            (control(input, filled))
            small id=(format!("{}-help", input.name)) { (input.help) }
        }
    }
}

fn control(input: &Input<'_>, Filled { typed, notes }: Filled<'_>) -> Html {
    let (name, required) = (input.name.as_str(), !input.optional);
    let Some(current) = input.current() else {
        return html! { input id=(name) readonly value=[input.source()]; small { "Change this value in the file." } };
    };
    let value = typed.get(name).map_or(current, |text| text.replace("\r\n", "\n"));
    let fault = input.fault(typed);
    let invalid = fault.as_ref().map(|_| "true");
    let help = fault.as_ref().map(|_| format!("{name}-fault"));
    let help = help.or((!input.help.is_empty()).then(|| format!("{name}-help")));
    let has_zones = name == "time_zone"
        || input.block.is_some_and(|it| it.raw.kind == "timer") && name == "zone";
    let picker = match (&input.kind, name) {
        (Kind::Instant, _) | (_, "until") => Some("datetime-local"),
        (_, "start") => Some("time"),
        _ => None,
    };
    let focus = typed.is_empty() && ["value", "default"].contains(&name);
    html! {
        @match &input.kind {
            Kind::Enum(options) | Kind::Name(options) => {
                select id=(name) name=(name) aria-describedby=[help.as_ref()] autofocus[focus] {
                    @if input.optional { option value="" { @if input.attribute != "value" { "(no condition)" } } }
                    @for option in options { option value=(option) selected[*option == value] { (option) } }
                }
            }
            Kind::Text | Kind::List(_) => {
                // Browsers drop the first line break.
                textarea id=(name) name=(name) aria-describedby=[help.as_ref()] aria-invalid=[invalid] autofocus[focus] rows="5" { "\n" (value) }
            }
            // Not `type="number"`: Chromium ignores keys that it does not expect, so `0,5` would become 5.
            Kind::Int | Kind::Decimal | Kind::Percent | Kind::Count | Kind::Instant | Kind::Word | Kind::Player => {
                input id=(name) name=(name) aria-describedby=[help.as_ref()] autofocus[focus] required[required] value=(value)
                    aria-invalid=[invalid] list=[has_zones.then_some("zones")] data-picker=[picker];
            }
        }
        @if let Some(fault) = &fault { small class="fault" id=(format!("{name}-fault")) { (sentence(fault)) "." } }
        @for one in notes.iter().filter(|one| one.input.as_deref() == Some(name)) { small class="live" { (note(one)) } }
    }
}

/// Renders the form that publishes the reviewed rules. `confirm` is the value that confirms their reverts, if any.
/// `controls` replace its button.
pub fn publish_form(
    token: &str,
    version: &str,
    revision: &str,
    confirm: Option<&str>,
    controls: Option<Html>,
) -> Html {
    html! {
        h2 { "Publish" }
        form class="card" method="post" autocomplete="off" {
            p { "A published version never changes. Players get it only when it is rolled out." }
            input type="hidden" name="token" value=(token);
            div class="pair" {
                p { label for="version" { "Version" } input id="version" name="version" required value=(version); }
                p { label for="revision" { "Revision" } input id="revision" name="revision" value=(revision) placeholder="optional: a commit or ticket"; }
            }
            @if let Some(value) = confirm { (confirmation(value)) }
            @match controls { Some(controls) => (controls), None => button class="main" { "Publish" } }
        }
    }
}
