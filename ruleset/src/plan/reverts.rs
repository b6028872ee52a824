//! Decides whose work a change undoes. Not part of the public API.

use std::collections::BTreeSet;

use super::settings::{Difference, Setting, Settings, one};

/// The earlier work that a change undoes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undoes {
    /// It returns to an earlier value, and the release with this index has set the live one. Index 0 is
    /// the live version.
    Release(usize),
    /// It restores what the rolled-back version with this index had changed.
    Rollback(usize),
}

impl Difference {
    /// Returns whose work a change from the live version undoes.
    fn undoes(
        &self,
        earlier: &[Settings],
        rolled_back: &[(Settings, Option<Settings>)],
    ) -> Option<Undoes> {
        let is_same = |version: &Settings| version.get(&self.key) == self.new.as_ref();
        let restored = rolled_back.iter().position(|(version, replaced)| {
            is_same(version)
                && replaced.as_ref().map_or(self.new.is_some(), |before| !is_same(before))
        });
        restored.map(Undoes::Rollback).or_else(|| {
            let setter = earlier.iter().position(|one| one.get(&self.key) != self.old.as_ref())?;
            earlier.iter().any(is_same).then_some(Undoes::Release(setter))
        })
    }

    /// Returns the cells or attributes of a changed setting that undo earlier work.
    fn undone_fields(
        &self,
        earlier: &[Settings],
        rolled_back: &[(Settings, Option<Settings>)],
    ) -> Vec<Undone> {
        let (Some(old), Some(new)) = (&self.old, &self.new) else { return Vec::new() };
        let (before, after) = (old.fields(), new.fields());
        let names: BTreeSet<&str> = before.keys().chain(after.keys()).copied().collect();
        let undone = |name: &str| {
            let field = |all: &Setting| one("value", all.fields().get(name).unwrap_or(&"(unset)"));
            let narrow = |version: &Settings| {
                let only = version.get(&self.key).map(|all| (self.key.clone(), field(all)));
                Settings(only.into_iter().collect())
            };
            let earlier: Vec<_> = earlier.iter().map(narrow).collect();
            let rolled_back: Vec<_> = rolled_back
                .iter()
                .map(|(bad, before)| (narrow(bad), before.as_ref().map(narrow)))
                .collect();
            let change =
                Difference { old: Some(field(old)), new: Some(field(new)), ..self.clone() };
            let undoes = change.undoes(&earlier, &rolled_back)?;
            Some(Undone { change, field: Some(name.to_owned()), undoes })
        };
        names
            .into_iter()
            .filter(|name| before.get(name) != after.get(name))
            .filter_map(undone)
            .collect()
    }
}

/// A change that undoes earlier work.
#[derive(Clone, Debug)]
pub struct Undone {
    /// The change, with only the values of `field` if there is one.
    pub change: Difference,
    /// The column or attribute, unless the whole setting returns to an earlier state.
    pub field: Option<String>,
    /// The work that it undoes.
    pub undoes: Undoes,
}

/// Returns the changes that undo earlier work. `earlier` has the versions before the live one, latest first.
/// `rolled_back` pairs each version with the one that it replaced, if that is known.
///
/// Giving an override a new start or a new end removes one setting and adds another, which undoes nothing.
#[must_use]
pub fn find(
    changes: &[Difference],
    earlier: &[Settings],
    rolled_back: &[(Settings, Option<Settings>)],
) -> Vec<Undone> {
    let is_moved = |removed: &Difference| {
        let (Some(old), None) = (&removed.old, &removed.new) else { return false };
        let others =
            changes.iter().filter(|one| one.key.name == removed.key.name && one.old.is_none());
        let mut added = others.filter(|one| one.undoes(earlier, rolled_back).is_none());
        added.any(|one| {
            one.new.as_ref().is_some_and(|new| matches!(old.differing(new)[..], ["from" | "until"]))
        })
    };
    let undone = |change: &Difference| match change.undoes(earlier, rolled_back) {
        Some(_) if change.key.kind == "param" && is_moved(change) => Vec::new(),
        Some(undoes) => vec![Undone { change: change.clone(), field: None, undoes }],
        None => change.undone_fields(earlier, rolled_back),
    };
    changes.iter().flat_map(undone).collect()
}

#[cfg(test)]
mod tests {
    use super::super::settings::{Key, of_row};
    use super::*;

    /// Each version has this value of one setting, and 0 means that it is absent.
    fn undoes(new: u8, line: &[u8], rolled_back: &[(u8, Option<u8>)]) -> Option<Undoes> {
        let key = Key { kind: "param", name: "coins".to_owned(), part: String::new() };
        let value = |value: u8| (value > 0).then(|| one("default", value));
        let version =
            |it: u8| Settings(value(it).map(|it| (key.clone(), it)).into_iter().collect());
        let earlier: Vec<_> = line[1..].iter().copied().map(version).collect();
        let rolled_back: Vec<_> =
            rolled_back.iter().map(|(bad, before)| (version(*bad), before.map(version))).collect();
        Difference { key: key.clone(), old: value(line[0]), new: value(new), was_first: false }
            .undoes(&earlier, &rolled_back)
    }

    #[test]
    fn an_edit_of_one_field_does_not_hide_the_revert_of_another() {
        let row: fn([&str; 2]) -> Setting =
            |[a, b]| of_row(vec![("weight".into(), a.into()), ("count".into(), b.into())]);
        let entry: fn([&str; 2]) -> Setting =
            |[a, b]| Setting(vec![("weight", a.into()), ("count", b.into())]);
        for setting in [row, entry] {
            let key = Key { kind: "table", name: "weapons".into(), part: "axe".into() };
            let version = |values| Settings([(key.clone(), setting(values))].into());
            let found = |new| {
                let (old, new) = (Some(setting(["12", "400"])), Some(setting(new)));
                let change = Difference { key: key.clone(), old, new, was_first: false };
                let bad = (version(["12", "9"]), Some(version(["12", "400"])));
                let all = find(&[change], &[version(["11", "400"]), version(["11", "40"])], &[bad]);
                all.into_iter().map(|one| (one.field, one.undoes)).collect::<Vec<_>>()
            };
            assert_eq!(found(["14", "40"]), [(Some("count".into()), Undoes::Release(1))]);
            assert_eq!(found(["14", "9"]), [(Some("count".into()), Undoes::Rollback(0))]);
            assert_eq!(found(["11", "400"]), [(None, Undoes::Release(0))]);
            assert_eq!(found(["40", "400"]), []);
        }
    }

    #[test]
    fn only_a_return_to_an_earlier_value_reverts_the_release_that_set_the_live_one() {
        assert_eq!(undoes(10, &[25, 10], &[]), Some(Undoes::Release(0)));
        assert_eq!(undoes(10, &[30, 30, 25, 10], &[]), Some(Undoes::Release(1)));
        assert_eq!(
            undoes(0, &[25, 25, 0], &[]),
            Some(Undoes::Release(1)),
            "a stale checkout lacks it"
        );
        assert_eq!(undoes(11, &[25, 10], &[]), None);
        assert_eq!(undoes(0, &[25, 10], &[]), None);
    }

    #[test]
    fn only_what_a_rolled_back_version_changed_is_brought_back() {
        assert_eq!(undoes(99, &[10], &[(99, Some(10))]), Some(Undoes::Rollback(0)));
        assert_eq!(undoes(0, &[10], &[(0, Some(10))]), Some(Undoes::Rollback(0)));
        assert_eq!(undoes(99, &[10], &[(99, None)]), Some(Undoes::Rollback(0)));
        assert_eq!(undoes(5, &[7, 5], &[(5, Some(5))]), Some(Undoes::Release(0)));
        assert_eq!(undoes(0, &[7], &[(0, None)]), None);
    }
}
