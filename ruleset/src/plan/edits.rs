//! The edits from one version to another, and whether a third version has them. Not part of the public API.
//!
//! Edits are as small as possible, so that later work on the same row, file or trigger does not hide one.

#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use self::values::{DIGEST, Fields, Scope, Values};
use super::line_diff::{self, lines};
use super::settings::Key;
use crate::contents::Contents;

/// Maximum number of characters displayed of a value.
const SHOWN_CHARS_MAX: usize = 80;

/// The addition or removal of a setting, or a change to one attribute, one cell, or adjacent lines of a file or list.
#[derive(Clone, Debug)]
pub struct Edit {
    key: Key,
    action: Action,
}

#[derive(Clone, Debug)]
enum Action {
    Add,
    Remove(Fields),
    Change(Hunk),
}

/// The replacement of adjacent lines of a field. Most fields have one line.
#[derive(Clone, Debug)]
struct Hunk {
    field: String,
    old: String,
    new: String,
    /// The position of `new` in the field, in bytes.
    span: Range<usize>,
}

/// The state of an [`Edit`] in another version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The version has the new value.
    Kept,
    /// The version has the old value.
    Reverted,
    /// The version has a third value.
    Replaced,
}

/// All edits from one version to another.
pub struct Edits {
    scope: Scope,
    new: Values,
    all: Vec<Edit>,
}

impl Edits {
    /// Compares two versions. Overrides that have ended at `at_ms` are ignored.
    #[must_use]
    pub fn between(old: &Contents, new: &Contents, at_ms: i64) -> Edits {
        let scope = Scope::of_changes(old, new, at_ms);
        let (old, new) = (scope.read(old), scope.read(new));
        let mut all = Vec::new();
        for key in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
            let actions = match (old.get(key), new.get(key)) {
                (None, _) => vec![Action::Add],
                (Some(old), None) => vec![Action::Remove(old.clone())],
                (Some(old), Some(new)) => hunks(old, new),
            };
            all.extend(actions.into_iter().map(|action| Edit { key: key.clone(), action }));
        }
        Edits { scope, new, all }
    }

    /// Returns whether the two versions have the same settings.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns each edit with its state in `version`.
    #[must_use]
    pub fn fates(&self, version: &Contents) -> Vec<(&Edit, Fate)> {
        let (values, mut fates) = (self.scope.read(version), Vec::new());
        for edits in self.all.chunk_by(|a, b| (&a.key, a.field()) == (&b.key, b.field())) {
            let key = &edits[0].key;
            let (ours, theirs) = (self.new.get(key), values.get(key));
            let texts = ours.zip(theirs).zip(edits[0].field());
            let later = texts.map(|((ours, theirs), field)| {
                let theirs = theirs.get(field);
                (line_diff::edits(ours.get(field), theirs), theirs)
            });
            fates.extend(edits.iter().map(|edit| {
                let fate = match (&edit.action, &later) {
                    (Action::Change(hunk), Some((later, theirs))) => hunk.fate(later, theirs),
                    _ if theirs == ours => Fate::Kept,
                    (Action::Add, _) if theirs.is_none() => Fate::Reverted,
                    (Action::Remove(old), _) if theirs == Some(old) => Fate::Reverted,
                    _ => Fate::Replaced,
                };
                (edit, fate)
            }));
        }
        fates
    }

    /// Returns the edits that `version` does not have.
    #[must_use]
    pub fn missing_from(&self, version: &Contents) -> Vec<&Edit> {
        let fates = self.fates(version).into_iter();
        fates.filter(|(_, fate)| *fate != Fate::Kept).map(|(edit, _)| edit).collect()
    }
}

fn hunks(old: &Fields, new: &Fields) -> Vec<Action> {
    let names: BTreeSet<&str> = old.names().chain(new.names()).collect();
    let of_field = |field: &str| {
        let (old, new) = (old.get(field), new.get(field));
        let hunks = line_diff::edits(old, new).into_iter().map(|edit| Hunk {
            field: field.to_owned(),
            old: old[edit.old].to_owned(),
            new: new[edit.new.clone()].to_owned(),
            span: edit.new,
        });
        hunks.map(Action::Change).collect::<Vec<_>>()
    };
    names.into_iter().flat_map(of_field).collect()
}

impl Hunk {
    /// `later` is the diff from the field that has this hunk to `theirs`.
    fn fate(&self, later: &[line_diff::Edit], theirs: &str) -> Fate {
        let Range { start, end } = self.span;
        let first = later.partition_point(|edit| edit.old.end < start);
        let removed: BTreeSet<&str> = lines(&self.old).collect();
        let mut fate = Fate::Kept;
        for edit in later[first..].iter().take_while(|edit| edit.old.start <= end) {
            let added = &theirs[edit.new.clone()];
            let overlaps = edit.old.start.max(start) < edit.old.end.min(end);
            let is_deleted = overlaps && removed.is_empty() && added.is_empty();
            if is_deleted || lines(added).any(|line| removed.contains(line)) {
                return Fate::Reverted;
            }
            // A line in the place of a deleted one is most likely the same setting with another value.
            if overlaps || (start == end && edit.old.is_empty()) {
                fate = Fate::Replaced;
            }
        }
        fate
    }
}

impl Edit {
    fn field(&self) -> Option<&str> {
        if let Action::Change(hunk) = &self.action { Some(&hunk.field) } else { None }
    }
}

/// Has the users' text as it is.
impl fmt::Display for Edit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Key { kind, name, part } = &self.key;
        let is_implied = |field: &&str| {
            *kind != "table" && ["default", "value", "is", "content"].contains(field)
        };
        let field = self.field().filter(|field| !is_implied(field)).unwrap_or_default();
        let words = [*kind, name, part, field].into_iter().filter(|word| !word.is_empty());
        write!(f, "{}: ", words.collect::<Vec<_>>().join(" "))?;
        match &self.action {
            Action::Add => f.write_str("added"),
            Action::Remove(_) => f.write_str("removed"),
            Action::Change(Hunk { new, .. }) if new.starts_with(DIGEST) => f.write_str("changed"),
            Action::Change(Hunk { old, new, .. }) => write!(f, "{} → {}", shown(old), shown(new)),
        }
    }
}

fn shown(text: &str) -> String {
    let mut shown = text.trim().lines().map(str::trim).collect::<Vec<_>>().join(", ");
    if let Some((cut, _)) = shown.char_indices().nth(SHOWN_CHARS_MAX) {
        shown.replace_range(cut.., "…");
    }
    if shown.is_empty() { "(nothing)".to_owned() } else { shown }
}
