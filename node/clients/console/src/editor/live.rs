//! Compares a form with the live version. Adopting a live value is a link that fills in the form.

use std::collections::BTreeMap;

use cairn_client::escape;
use cairn_ruleset::plan::settings::{Difference, Setting};
use cairn_ruleset::value::parse_instant;
use cairn_types::kills::KillStatus;

use super::form::{Block, Form, Input, Part, entry_inputs};
use super::value::Kind;
use crate::arguments::Fields;

/// The kill switch of each rule, fragment or `overrides:PARAM` that is disabled.
pub type Killed = BTreeMap<String, KillStatus>;

/// The live values and timer occurrences on the editor's pages.
#[derive(Default)]
pub struct Context {
    /// The number of the live version.
    pub live: String,
    /// From the live version to the saved rules.
    pub differences: Vec<Difference>,
    /// The reason why they could not be compared.
    pub error: Option<String>,
    /// The next occurrences of the form's timer.
    pub next: Vec<String>,
    /// The saved timers that are active now, each with its end in words.
    pub active: BTreeMap<String, String>,
    pub killed: Killed,
}

/// Something in which the live version differs from a form's declaration.
pub(super) struct Note {
    /// The input beside which it is shown, if there is one.
    pub(super) input: Option<String>,
    pub(super) text: String,
    /// The form, filled in with the live value.
    pub(super) url: Option<String>,
}

impl Context {
    pub(super) fn of<'a>(&'a self, block: Block<'a>) -> impl Iterator<Item = &'a Difference> {
        let is_own = move |one: &&Difference| {
            one.key.kind == block.raw.kind && one.key.name == block.raw.label
        };
        self.differences.iter().filter(is_own)
    }

    /// Returns the notes for a form. The links beside its inputs keep what is `typed`.
    pub(super) fn notes(&self, form: &Form<'_>, typed: &Fields) -> Vec<Note> {
        let mut notes = Vec::new();
        for Difference { key, old: live, new: saved, was_first } in self.of(form.block) {
            let is_override =
                live.iter().chain(saved).any(|one| one.0.first().is_some_and(|it| it.0 == "value"));
            let subject = match (key.kind, key.part.as_str()) {
                (_, "") => key.name.clone(),
                (_, part) if is_override => format!("The override {part}"),
                ("param", part) => format!("The {part}"),
                (_, part) => format!("The entry {part}"),
            };
            let note =
                |text: String, url| Note { input: None, text: format!("{subject} {text}"), url };
            let version = &self.live;
            match (live, saved, form.part) {
                (Some(live), _, Part::Override(block))
                    if is_override && is_same_override(block, live) =>
                {
                    notes.extend(self.attributes(form, typed, (None, live, saved.as_ref())));
                }
                (
                    _,
                    _,
                    Part::Override(_)
                    | Part::NewOverride
                    | Part::NewTimer { .. }
                    | Part::Move
                    | Part::NewExperiment,
                ) => {}
                (Some(live), Some(_), _) if let Some(dates) = super::one_off(live) => {
                    notes.push(note(format!("takes place {dates} in {version}."), None));
                }
                (None, ..) => notes.push(note(format!("is not in {version}."), None)),
                (Some(live), None, _) => {
                    let url = if is_override {
                        override_url(form, live, *was_first)
                    } else {
                        entry_url(form, &key.part, live)
                    };
                    notes.push(note(
                        format!("is in {version} with {live}, but not in this file."),
                        url,
                    ));
                }
                (Some(live), _, _) if key.kind == "param" && !key.part.is_empty() => {
                    let url = override_url(form, live, false).filter(|_| is_override);
                    notes.push(note(format!("is {live} in {version}."), url));
                }
                (Some(live), saved, _) => {
                    let entry = Some(key.part.as_str()).filter(|part| !part.is_empty());
                    notes.extend(self.attributes(form, typed, (entry, live, saved.as_ref())));
                }
            }
        }
        notes
    }

    /// Returns a note for each attribute that differs, of the form's block or of one of its entries.
    fn attributes(
        &self,
        form: &Form<'_>,
        typed: &Fields,
        (entry, live, saved): (Option<&str>, &Setting, Option<&Setting>),
    ) -> Vec<Note> {
        let names = live.differing(saved.unwrap_or(&Setting::default()));
        let note = |name: &str| {
            let (value, version) = (live.get(name), &self.live);
            let shown =
                if value.is_empty() { "none".to_owned() } else { value.replace('\n', ", ") };
            let is_own = |input: &&Input<'_>| {
                input.attribute == name && entry.is_none_or(|it| it == input.label)
            };
            let Some(input) = form.inputs.iter().find(is_own).filter(|input| accepts(input, value))
            else {
                let subject = entry.unwrap_or(&form.block.raw.label);
                return Note {
                    input: None,
                    text: format!("{subject} has {name} {shown} in {version}."),
                    url: None,
                };
            };
            let part = match form.part {
                Part::Override(_) => override_index(form, live).map(|at| at.to_string()),
                _ => None,
            };
            let kept = typed.iter().filter(|(name, _)| **name != input.name && *name != "token");
            let fields = kept
                .map(|(name, text)| (name.as_str(), text.as_str()))
                .chain([(input.name.as_str(), value)]);
            let url = Some(url(form, part.as_deref(), fields));
            Note {
                input: Some(input.name.clone()),
                text: format!("Live in {version}: {shown}."),
                url,
            }
        };
        names.into_iter().map(note).collect()
    }
}

/// Whether an input can show a value. A list of choices would silently take another one.
fn accepts(input: &Input<'_>, value: &str) -> bool {
    match &input.kind {
        Kind::Enum(options) | Kind::Name(options) => options.iter().any(|option| option == value),
        _ => input.current().is_some(),
    }
}

/// Whether an override in the source has the conditions of a live one.
fn is_same_override(block: Block<'_>, live: &Setting) -> bool {
    // An absent bound is empty text, and equals only another absent one.
    let is_same_instant = |name: &&str| {
        let (own, theirs) = (block.text(name), live.get(name));
        own == theirs || matches!([&own, theirs].map(parse_instant), [Ok(a), Ok(b)] if a == b)
    };
    ["zone", "shard", "audience", "arm", "during"]
        .iter()
        .all(|name| block.text(name) == live.get(name))
        && ["from", "until"].iter().all(is_same_instant)
}

fn override_index(form: &Form<'_>, live: &Setting) -> Option<usize> {
    form.block.children("override").position(|block| is_same_override(block, live))
}

/// Returns the form of the override with the same conditions, or else of a new one. `None` if the checkout
/// lacks an audience, an arm or a timer that it names.
fn override_url(form: &Form<'_>, live: &Setting, is_first: bool) -> Option<String> {
    let index = override_index(form, live);
    let part = index.map_or("new".to_owned(), |at| at.to_string());
    let target = form.rules.form("param", &form.block.raw.label, Some(&part))?;
    let fields = live.0.iter().map(|(name, value)| (*name, value.as_str()));
    let fields: Vec<_> =
        fields.filter(|(name, _)| index.is_none() || ["value", "variant"].contains(name)).collect();
    let fits = |(name, value): &(&str, &str)| {
        target.inputs.iter().any(|it| it.name == *name && accepts(it, value))
    };
    let placement = [("time_zone", "UTC")].into_iter().chain(is_first.then_some(("first", "yes")));
    fields.iter().all(fits).then(|| url(form, Some(&part), fields.into_iter().chain(placement)))
}

/// Returns the form with a new entry. `None` if that needs an attribute for which it has no input.
fn entry_url(form: &Form<'_>, name: &str, live: &Setting) -> Option<String> {
    let inputs = entry_inputs();
    let fields = live.0.iter().map(|(name, value)| (*name, value.as_str())).chain([("", name)]);
    let fields = fields.map(|(attribute, value)| {
        Some((inputs.iter().find(|input| input.attribute == attribute)?.name.as_str(), value))
    });
    Some(url(form, None, fields.collect::<Option<Vec<_>>>()?))
}

fn url<'a>(
    form: &Form<'_>,
    part: Option<&'a str>,
    fields: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> String {
    let fields = part.map(|part| ("override", part)).into_iter().chain(fields);
    let query: Vec<_> =
        fields.map(|(name, value)| format!("{}={}", escape(name), escape(value))).collect();
    format!("{}?{}", form.block.url(), query.join("&"))
}
