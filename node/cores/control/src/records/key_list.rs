//! Detects key lists that were edited from an outdated copy.
//!
//! The highest list wins, whatever it was derived from. The agent that an administrator sends it to therefore
//! [refuses](losses) one that would lose something. That agent may be outdated too, so every node also
//! [remembers](LostRevocations) the revocations of the lists that have lost.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use cairn_bundle::trust::{Approvals, KeyEntry, Keyring, REVOKED_MAX, Role};
use cairn_merkle::Digest;

/// The keys of a list, by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grants {
    /// The id of the root key.
    pub root: String,
    pub serial: u64,
    /// The name of each authorized key.
    pub listed: BTreeMap<String, String>,
    /// The rights of each authorized key.
    pub rights: BTreeMap<String, Rights>,
    /// The name of each revoked key, and the records that stay valid.
    pub revoked: BTreeMap<String, (String, BTreeSet<Digest>)>,
}

/// A key's roles and scopes, which never change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    roles: Vec<Role>,
    channels: Option<Vec<String>>,
    rulesets: Option<Vec<String>>,
}

impl Grants {
    /// Returns whether a key's signature of the record with this digest is valid.
    pub fn accepts(&self, key: &str, digest: &Digest) -> bool {
        self.listed.contains_key(key)
            || self.revoked.get(key).is_some_and(|(_, kept)| kept.contains(digest))
    }

    /// Returns the name of a listed or revoked key.
    pub fn name(&self, key: &str) -> Option<&str> {
        self.listed.get(key).or(self.revoked.get(key).map(|(name, _)| name)).map(String::as_str)
    }

    /// Treats a key as revoked without kept records, so that a later list loses nothing by dropping them.
    pub fn discard(&mut self, key: &str) {
        if let Some(name) = self.name(key).map(str::to_owned) {
            self.listed.remove(key);
            self.rights.remove(key);
            self.revoked.insert(key.to_owned(), (name, BTreeSet::new()));
        }
    }

    /// Returns whether `next` revokes a key that can sign kill switches or directives.
    pub fn loses_decider(&self, next: &Grants) -> bool {
        let revoked = self.rights.iter().filter(|(key, _)| next.revoked.contains_key(*key));
        let mut roles = revoked.flat_map(|(_, rights)| &rights.roles);
        roles.any(|role| matches!(role, Role::Operator | Role::Bridge))
    }
}

impl From<&Keyring> for Grants {
    fn from(keyring: &Keyring) -> Grants {
        let id = |entry: &KeyEntry| entry.key.id().to_string();
        let revoked = keyring.revoked().iter().map(|one| {
            (id(&one.entry), (one.entry.name.clone(), one.valid.iter().copied().collect()))
        });
        let rights = |entry: &KeyEntry| Rights {
            roles: entry.roles.clone(),
            channels: keyring.scope(entry.key.id()).map(<[_]>::to_vec),
            rulesets: keyring.rulesets(entry.key.id()).map(<[_]>::to_vec),
        };
        Grants {
            root: keyring.root().id().to_string(),
            serial: keyring.list().serial,
            listed: keyring.list().entries.iter().map(|one| (id(one), one.name.clone())).collect(),
            rights: keyring.list().entries.iter().map(|one| (id(one), rights(one))).collect(),
            revoked: revoked.collect(),
        }
    }
}

/// A change of one list that another lacks. Each has the key's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    Revocation(String),
    /// The key is neither listed nor revoked.
    Key(String),
    /// The key has other roles or scopes, because two copies have added it.
    Rights(String),
    /// The key is revoked, without a record that was kept valid.
    KeptRecord(String),
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Loss::Revocation(name) => write!(f, "the revocation of `{name}`"),
            Loss::Key(name) => write!(f, "the key `{name}`"),
            Loss::Rights(name) => write!(f, "the roles and scope of `{name}`"),
            Loss::KeptRecord(name) => write!(f, "records that were kept when `{name}` was revoked"),
        }
    }
}

/// Returns what `current` has and `next` lacks. Any number of edits to `current` loses nothing.
pub fn losses(current: &Grants, next: &Grants, is_in_use: impl Fn(&Digest) -> bool) -> Vec<Loss> {
    // A full list forgets revoked keys without kept records, which stay unauthorized.
    let is_full = next.revoked.len() >= REVOKED_MAX;
    let revocations =
        current.revoked.iter().filter_map(|(id, (name, kept))| match next.revoked.get(id) {
            Some((_, still)) => {
                kept.difference(still).any(&is_in_use).then(|| Loss::KeptRecord(name.clone()))
            }
            None if is_full && kept.is_empty() && !next.listed.contains_key(id) => None,
            None => Some(Loss::Revocation(name.clone())),
        });
    let keys = current.listed.iter().filter_map(|(id, name)| match next.rights.get(id) {
        _ if next.name(id).is_none() => Some(Loss::Key(name.clone())),
        Some(rights) if current.rights.get(id) != Some(rights) => Some(Loss::Rights(name.clone())),
        _ => None,
    });
    revocations.chain(keys).collect()
}

/// Returns the channel patterns on which `next` lacks an approval rule of `current`, or exempts another bridge.
/// The lists do not show whether that is intended.
pub fn relaxed_rules<'a>(current: &'a Approvals, next: &'a Approvals) -> BTreeSet<&'a str> {
    let is_relaxed = |channel: &&str| match (current.rule(channel), next.rule(channel)) {
        (None, _) => false,
        (Some(_), None) => true,
        (Some(before), Some(after)) => after.iter().any(|bridge| !before.contains(bridge)),
    };
    current.rules.keys().chain(next.rules.keys()).map(String::as_str).filter(is_relaxed).collect()
}

/// The keys that some list of the current root has revoked, and that the list in effect does not revoke. A new
/// root starts afresh, so that it can discard what a stolen one signed.
///
/// Its text form has one id a line, the root's first. A key's may be followed by a serial.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostRevocations {
    root: String,
    /// For a key with kept records, the serial of the list that lost them.
    keys: BTreeMap<String, Option<u64>>,
}

impl LostRevocations {
    pub fn parse(text: &str) -> LostRevocations {
        let mut lines = text.lines();
        let root = lines.next().unwrap_or_default().to_owned();
        let keys = lines.map(|line| line.split_once(' ').unwrap_or((line, "")));
        let keys = keys.map(|(id, serial)| (id.to_owned(), serial.parse().ok()));
        LostRevocations { root, keys: keys.collect() }
    }

    /// Records that the list in effect has replaced or outranked another. Returns whether the set has changed.
    pub fn observe(&mut self, in_effect: &Grants, other: &Grants) -> bool {
        let before = self.keys.clone();
        if std::mem::replace(&mut self.root, in_effect.root.clone()) != in_effect.root {
            self.keys.clear();
        }
        for (id, (_, kept)) in other.revoked.iter().filter(|_| other.root == in_effect.root) {
            self.keys.entry(id.clone()).or_insert((!kept.is_empty()).then_some(in_effect.serial));
        }
        self.keys.retain(|id, _| !in_effect.revoked.contains_key(id));
        self.keys != before
    }

    /// Returns the names of the keys that are authorized again. A key that the list does not know cannot be
    /// revoked again; if its kept records have lapsed, its id is returned until the next list.
    pub fn reinstated(&self, in_effect: &Grants) -> Vec<String> {
        let keys = self.keys.iter().filter(|_| self.root == in_effect.root);
        let names = keys.filter_map(|(id, lapsed_at)| {
            in_effect.listed.get(id).or((*lapsed_at == Some(in_effect.serial)).then_some(id))
        });
        names.cloned().collect()
    }
}

impl fmt::Display for LostRevocations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.root)?;
        self.keys.iter().try_for_each(|(id, lapsed_at)| match lapsed_at {
            Some(serial) => writeln!(f, "{id} {serial}"),
            None => writeln!(f, "{id}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use cairn_bundle::key::KeyId;

    use super::*;

    const KEPT: Digest = Digest([1; 32]);

    /// Each word is a key. `-` marks a revoked one, and `+` one with a kept record.
    fn list(keys: &str) -> Grants {
        let mut grants = Grants { root: "root".to_owned(), ..Grants::default() };
        for key in keys.split_whitespace() {
            let name = key.trim_start_matches(['-', '+']).to_owned();
            let kept = key.starts_with('+').then_some(KEPT).into_iter().collect();
            match name == key {
                true => drop(grants.listed.insert(name.clone(), name)),
                false => drop(grants.revoked.insert(name.clone(), (name, kept))),
            }
        }
        grants
    }

    #[test]
    fn only_a_list_from_an_outdated_copy_loses_something() {
        let name = || "a".to_owned();
        for (current, next, expected) in [
            ("a", "a b -c", None),
            ("a", "-a", None),
            ("-a", "+a", None),
            ("-a", "a b", Some(Loss::Revocation(name()))),
            ("-a", "b", Some(Loss::Revocation(name()))),
            ("a b", "b", Some(Loss::Key(name()))),
            ("+a", "-a", Some(Loss::KeptRecord(name()))),
        ] {
            let found = losses(&list(current), &list(next), |_| true);
            assert_eq!(found, Vec::from_iter(expected), "{current} to {next}");
        }
        assert_eq!(losses(&list("+a"), &list("-a"), |_| false), []);
    }

    #[test]
    fn a_key_keeps_its_rights_until_it_is_revoked() {
        let with = |role, channel: &str| {
            let channels = Some(vec![channel.to_owned()]);
            let rights = Rights { roles: vec![role], channels, rulesets: None };
            Grants { rights: [("a".to_owned(), rights)].into(), ..list("a") }
        };
        let mut current = with(Role::Operator, "hunt/*");
        assert_eq!(losses(&current, &current, |_| true), []);
        for next in [with(Role::Operator, "hunt/prod"), with(Role::Bridge, "hunt/*")] {
            assert_eq!(losses(&current, &next, |_| true), [Loss::Rights("a".to_owned())]);
        }
        assert!(current.loses_decider(&list("-a")) && !current.loses_decider(&list("a -b")));
        assert!(!with(Role::Controller, "").loses_decider(&list("-a")));
        current.discard("a");
        assert_eq!(current, list("-a"));
    }

    #[test]
    fn a_rule_is_relaxed_if_some_channel_needs_less_approval() {
        // Each word is a rule. `+` marks one that exempts a bridge.
        let approvals = |rules: &str| {
            let mut all = Approvals::default();
            for rule in rules.split_whitespace() {
                let exempt = rule.starts_with('+').then_some(KeyId([1; 16]));
                all.rules.insert(rule.trim_start_matches('+').to_owned(), Vec::from_iter(exempt));
            }
            all
        };
        for (current, next, expected) in [
            ("h/a", "", Some("h/a")),
            ("h/a", "+h/a", Some("h/a")),
            ("h/*", "h/a", Some("h/*")),
            ("h/*", "h/* +h/a", Some("h/a")),
            ("h/a", "h/*", None),
            ("+h/a", "h/a +h/b", None),
        ] {
            let (before, after) = (approvals(current), approvals(next));
            let expected = BTreeSet::from_iter(expected);
            assert_eq!(relaxed_rules(&before, &after), expected, "{current} to {next}");
        }
    }

    #[test]
    fn a_full_list_may_forget_a_revoked_key_but_not_authorize_it() {
        let full: String = (0..REVOKED_MAX).map(|index| format!("-key{index} ")).collect();
        let count = |current, more: &str| {
            losses(&list(current), &list(&(full.clone() + more)), |_| true).len()
        };
        assert_eq!([count("-a", ""), count("+a", ""), count("-a", "a")], [0, 1, 1]);
    }

    #[test]
    fn a_lost_revocation_is_remembered_until_it_is_repeated_or_the_root_changes() {
        let mut lost = LostRevocations::default();
        assert!(!lost.observe(&list("-a b"), &list("a b")));
        assert!(lost.observe(&list("b"), &list("-a b +c")));
        assert_eq!(lost.reinstated(&list("b")), ["c"]);
        let list = |keys| Grants { serial: 1, ..list(keys) };
        assert!(!lost.observe(&list("a b"), &list("b")));
        assert_eq!(lost.reinstated(&list("a b")), ["a"]);

        let golden = include_str!("../golden/lost-revocations.txt");
        assert_eq!(
            (LostRevocations::parse(golden), lost.to_string()),
            (lost.clone(), golden.to_owned())
        );
        let successor = Grants { root: "successor".to_owned(), ..list("a b") };
        for in_effect in [list("-a b"), successor] {
            let mut lost = lost.clone();
            assert!(lost.observe(&in_effect, &list("-a b")));
            assert!(lost.reinstated(&in_effect).is_empty());
        }
    }
}
