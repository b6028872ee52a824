//! Decides whose work a change undoes. Not part of the public API.

use super::settings::{Difference, Settings};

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
}

/// Returns the changes that undo earlier work. `earlier` has the versions before the live one, latest first.
/// `rolled_back` pairs each version with the one that it replaced, if that is known.
///
/// Giving an override a new start or a new end removes one setting and adds another, which undoes nothing.
#[must_use]
pub fn find<'a>(
    changes: &'a [Difference],
    earlier: &[Settings],
    rolled_back: &[(Settings, Option<Settings>)],
) -> Vec<(&'a Difference, Undoes)> {
    let is_moved = |removed: &Difference| {
        let (Some(old), None) = (&removed.old, &removed.new) else { return false };
        let others =
            changes.iter().filter(|one| one.key.name == removed.key.name && one.old.is_none());
        let mut added = others.filter(|one| one.undoes(earlier, rolled_back).is_none());
        added.any(|one| {
            one.new.as_ref().is_some_and(|new| matches!(old.differing(new)[..], ["from" | "until"]))
        })
    };
    let found =
        changes.iter().filter_map(|change| Some((change, change.undoes(earlier, rolled_back)?)));
    found.filter(|(change, _)| change.key.kind != "param" || !is_moved(change)).collect()
}

#[cfg(test)]
mod tests {
    use super::super::settings::{Key, one};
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
