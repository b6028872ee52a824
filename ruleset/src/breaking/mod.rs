//! Detects changes that break games and services built for an older version.
//!
//! A version may change any rule; it may not remove what clients depend on. There are four contracts:
//! the *context* (what games supply: triggers, fields, enums, counters, timers, each with its dense
//! index, so order counts, too), *outcomes* (what games and consumers receive, by label and by item),
//! *parameters* (what the SDK and the API read by name) and *players* (the pity counters that hosts
//! store). A fifth, the *content*, is what games read from data tables and files.
//!
//! The comparison is one-way: [`compare`] reports what users of the first version lose in the
//! second.

mod content;
mod context;
mod item;
mod outcome;
mod param;
mod pity;
mod readers;
mod table;
#[cfg(test)]
mod tests;

use serde::Serialize;

use crate::content::Content;
use crate::contents::Contents;
use crate::image::{Image, ImageError};
use crate::ir::TriggerDef;
use crate::kind::{AnyKind, Kind};

/// One thing that breaks somebody.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding<K = Kind> {
    /// The rule that was broken, a stable word: `field-removed`.
    pub rule: &'static str,
    /// What kind of thing changed.
    pub kind: K,
    /// Its name.
    pub name: String,
    /// What changed.
    pub what: String,
    /// Whom it breaks, and how.
    pub why: String,
    /// How to get there without breaking anybody.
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

/// Every rule of [`compare`] with what it guards, in alphabetic order: for help and for tests.
pub const RULES: [(&str, &str); 32] = [
    ("context-lowered", "the version of the context does not fall"),
    ("context-renamed", "games go on supplying the same context"),
    ("counter-moved", "a counter keeps its index"),
    ("counter-removed", "a counter stays"),
    ("counter-trigger-changed", "a counter counts what it counted"),
    ("counter-window-changed", "a counter looks back as far as it did"),
    ("dialect-raised", "agents of today can read it"),
    ("enum-removed", "an enum stays"),
    ("enum-value-moved", "a value keeps its index"),
    ("enum-value-removed", "a value stays"),
    ("field-added", "games know all fields of a trigger"),
    ("field-moved", "a field keeps its slot"),
    ("field-range-narrowed", "what a game may supply, it may supply later"),
    ("field-removed", "a field stays"),
    ("field-type-changed", "a field keeps its type"),
    ("item-renamed", "what falls keeps its name"),
    ("loot-removed", "an outcome that rolls loot goes on to"),
    ("outcome-removed", "a label that was emitted is emitted"),
    ("param-range-narrowed", "a value that was allowed is allowed"),
    ("param-removed", "a parameter stays"),
    ("param-type-changed", "a parameter keeps its type"),
    ("param-unit-changed", "a parameter keeps its unit"),
    ("payload-field-optional", "a value that always came always comes"),
    ("payload-field-removed", "a value that came comes"),
    ("payload-type-changed", "a value keeps its type"),
    ("pity-removed", "a pity stays, so that what players have missed is known"),
    ("ruleset-renamed", "a rule set keeps its name"),
    ("table-id-removed", "a loot table that the game calls by an id goes on to have it"),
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
    ("row-removed", "a key that had a row has a row"),
];

/// As [`compare`], including data tables, files, and text and list parameters.
///
/// # Errors
/// If a [`Contents::image`] is invalid, which its constructors rule out.
pub fn compare_all(old: &Contents, new: &Contents) -> Result<Vec<Finding<AnyKind>>, ImageError> {
    let (was, is) = (Image::open(&old.image[..])?, Image::open(&new.image[..])?);
    Ok(with_content((old, was.content()), (new, is.content())))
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

/// What users of `old` lose in `new`, by kind, name and rule. Linear in what both hold. It ignores the
/// versions' content; see [`compare_all`].
#[must_use]
pub fn compare(old: &Contents, new: &Contents) -> Vec<Finding> {
    let mut found = Vec::new();
    context::compare(old, new, &mut found);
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

/// Names one subject and collects what is found about it.
struct Subject<'f, K = Kind> {
    kind: K,
    name: String,
    found: &'f mut Vec<Finding<K>>,
}

impl<K: Copy> Subject<'_, K> {
    fn breaks(&mut self, rule: &'static str, what: String, why: &str, instead: &str) {
        self.found.push(Finding {
            rule,
            kind: self.kind,
            name: self.name.clone(),
            what,
            why: why.to_owned(),
            instead: instead.to_owned(),
        });
    }
}
