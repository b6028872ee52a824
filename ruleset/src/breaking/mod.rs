//! Detects changes that break games and services built for an older version.
//!
//! A version may change any rule; it may not remove what clients depend on. There are four contracts:
//! the *context* (what games supply: triggers, fields, enums, counters, timers, each with its dense
//! index, so order counts, too), *outcomes* (what games and consumers receive, by label and by item),
//! *parameters* (what the SDK and the API read by name) and *players* (the pity counters that hosts
//! store). A fifth, the *content*, is what games read from data tables and files.
//!
//! [`compare`] is one-way: it reports what users of the first version lose in the second.

mod content;
mod context;
mod inputs;
mod item;
mod outcome;
mod param;
mod pity;
mod readers;
mod table;
#[cfg(test)]
mod tests;

use serde::Serialize;

pub use self::inputs::requirements;
use crate::content::Content;
use crate::contents::Contents;
use crate::image::{Image, ImageError};
use crate::ir::TriggerDef;
use crate::kind::{AnyKind, Kind};

/// A breaking change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding<K = Kind> {
    /// The stable id of the violated compatibility rule, such as `field-removed`.
    pub rule: &'static str,
    /// The kind of the changed item.
    pub kind: K,
    /// The name of the changed item.
    pub name: String,
    /// A description of the change.
    pub what: String,
    /// The impact on clients.
    pub why: String,
    /// A backward-compatible alternative.
    pub instead: String,
}

impl<K> Finding<K> {
    pub(crate) fn with_kind<L>(self, kind: L) -> Finding<L> {
        let Finding { rule, name, what, why, instead, .. } = self;
        Finding { rule, kind, name, what, why, instead }
    }
}

impl Finding<AnyKind> {
    /// The triggers of the `old` version that games could not evaluate as before, with timers as `timer.NAME`.
    /// It is empty for a finding about anything else, such as an outcome or a parameter.
    #[must_use]
    pub fn triggers(&self, old: &Contents) -> Vec<String> {
        let schema = &old.schema;
        let has_enum = |def: &&TriggerDef| {
            def.fields.iter().any(|field| self.is_about_enum(old, field.slot.ty))
        };
        match self.kind {
            AnyKind::Rules(Kind::Trigger) => vec![self.name.clone()],
            AnyKind::Rules(Kind::Timer) => vec![format!("timer.{}", self.name)],
            AnyKind::Rules(Kind::Counter)
                if matches!(self.rule, "counter-removed" | "counter-moved") =>
            {
                let counter = schema.counters.iter().find(|def| def.name == self.name);
                let counted = counter.and_then(|def| schema.triggers.get(usize::from(def.trigger)));
                counted.map(|def| def.name.clone()).into_iter().collect()
            }
            AnyKind::Rules(Kind::Enum) => {
                schema.triggers.iter().filter(has_enum).map(|def| def.name.clone()).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// The id and guarantee of every rule that [`compare`] checks, in alphabetical order. Used by help and tests.
pub const RULES: [(&str, &str); 33] = [
    ("context-lowered", "the context version does not decrease"),
    ("context-renamed", "the context keeps its name"),
    ("counter-moved", "a counter keeps its index"),
    ("counter-removed", "a counter stays"),
    ("counter-trigger-changed", "a counter keeps its trigger"),
    ("counter-window-changed", "a counter keeps its window"),
    ("dialect-raised", "existing agents can read the version"),
    ("enum-removed", "an enum stays"),
    ("enum-value-moved", "a value keeps its index"),
    ("enum-value-removed", "a value stays"),
    ("field-added", "a trigger gains no fields"),
    ("field-moved", "a field keeps its slot"),
    ("field-range-narrowed", "a field's range does not shrink"),
    ("field-removed", "a field stays"),
    ("field-type-changed", "a field keeps its type"),
    ("input-needed", "a trigger or a direct roll needs no further input"),
    ("item-renamed", "a dropped item keeps its name"),
    ("loot-removed", "an outcome that rolled loot still does"),
    ("outcome-removed", "a label that was emitted still is"),
    ("param-range-narrowed", "a parameter's range does not shrink"),
    ("param-removed", "a parameter stays"),
    ("param-type-changed", "a parameter keeps its type"),
    ("param-unit-changed", "a parameter keeps its unit"),
    ("payload-field-optional", "a required payload value stays required"),
    ("payload-field-removed", "a payload value stays"),
    ("payload-type-changed", "a value keeps its type"),
    ("pity-removed", "a pity stays, so that players' miss counts remain valid"),
    ("ruleset-renamed", "a rule set keeps its name"),
    ("table-id-removed", "a loot table keeps its game id"),
    ("timer-moved", "a timer keeps its index"),
    ("timer-removed", "a timer stays"),
    ("trigger-moved", "a trigger keeps its index"),
    ("trigger-removed", "a trigger stays"),
];

/// The rules that [`compare_all`] adds to [`RULES`], in alphabetic order.
pub const CONTENT_RULES: &[(&str, &str)] = &[
    ("column-optional", "a required column stays required"),
    ("column-removed", "a column stays"),
    ("column-type-changed", "a column keeps its type"),
    ("data-table-removed", "a data table stays"),
    ("file-removed", "a file stays"),
    ("key-changed", "a data table keeps its key column"),
    ("row-removed", "a row stays"),
];

/// Like [`compare`], but also covers data tables, files, and text and list parameters.
///
/// # Errors
/// If a [`Contents::image`] is invalid, which its constructors rule out.
pub fn compare_all(old: &Contents, new: &Contents) -> Result<Vec<Finding<AnyKind>>, ImageError> {
    let (before, after) = (Image::open(&old.image[..])?, Image::open(&new.image[..])?);
    Ok(with_content((old, before.content()), (new, after.content())))
}

pub(crate) fn with_content(
    old: (&Contents, Content<'_>),
    new: (&Contents, Content<'_>),
) -> Vec<Finding<AnyKind>> {
    let widened = compare(old.0, new.0).into_iter().map(|finding| {
        let kind = AnyKind::Rules(finding.kind);
        finding.with_kind(kind)
    });
    let mut found = widened.collect();
    content::compare(old, new, &mut found);
    sorted(found)
}

/// Returns the breaking changes from `old` to `new`, sorted by kind, name and rule. Takes time linear in the
/// size of both versions. Content is ignored; see [`compare_all`].
#[must_use]
pub fn compare(old: &Contents, new: &Contents) -> Vec<Finding> {
    let mut found = Vec::new();
    context::compare(old, new, &mut found);
    inputs::compare(old, new, &mut found);
    param::compare(old, new, &mut found);
    outcome::compare(old, new, &mut found);
    item::compare(old, new, &mut found);
    pity::compare(old, new, &mut found);
    table::compare(old, new, &mut found);
    sorted(found)
}

fn sorted<K: Copy + Ord>(mut found: Vec<Finding<K>>) -> Vec<Finding<K>> {
    found.sort_by(|a, b| {
        (a.kind, &a.name, a.rule, &a.what).cmp(&(b.kind, &b.name, b.rule, &b.what))
    });
    found
}

/// Collects the findings for one item.
struct Subject<'f, K = Kind> {
    kind: K,
    name: String,
    found: &'f mut Vec<Finding<K>>,
}

impl<K: Copy> Subject<'_, K> {
    fn report(&mut self, rule: &'static str, change: String, impact: &str, advice: &str) {
        self.found.push(Finding {
            rule,
            kind: self.kind,
            name: self.name.clone(),
            what: change,
            why: impact.to_owned(),
            instead: advice.to_owned(),
        });
    }
}
