//! The contents of a format 2 key list, as a value that can be edited and signed.
//!
//! The list and each of its parts begin with a format and a length. A later release may append fields to a
//! part; this build skips them, and refuses to re-sign such a list. Incompatible changes need a higher format
//! number, which older builds reject.

use std::collections::BTreeMap;

use cairn_merkle::{Digest, decode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::bounded;
use crate::key::{KeyId, PublicKey, SecretKey};
use crate::limits::KEYS_MAX;

use super::lineage::{Change, Lineage};
use super::signed::{KEY_LIST_BYTES_MAX, KEYRING_FORMAT};
use super::{
    Approvals, KeyEntry, KeyList, ROOT_CHANGES_MAX, Role, RootError, SignedKeyList, Threshold,
    TrustError,
};

/// Maximum number of revoked keys per list. At the limit, the oldest key without still-valid digests is
/// evicted. That is safe, because unlisted keys are rejected too.
pub const REVOKED_MAX: usize = 64;

/// The format of a part that this build writes, and the only one it reads.
const PART_FORMAT: u8 = 1;

/// The roles that a scope limits to some channels.
const SCOPED_ROLES: [Role; 2] = [Role::Operator, Role::Bridge];

/// Set in the numbers of the [`SCOPED_ROLES`] while the list has an approval rule. A release that cannot enforce
/// the rule does not know these numbers, and so admits no directive.
const UNDER_APPROVAL: u8 = 0x40;

/// A revoked key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revoked {
    /// The key's entry at the time of revocation.
    pub entry: KeyEntry,
    /// Digests of the bundles and directives that remain valid despite the revocation.
    pub valid: Vec<Digest>,
}

/// The next list of a cluster, before the root signs it.
#[derive(Clone, Debug)]
pub struct Draft {
    /// The authorized keys and their roles.
    pub list: KeyList,
    /// Revoked keys, oldest first.
    pub revoked: Vec<Revoked>,
    /// The keys' holders and the channels that require a second person.
    pub approvals: Approvals,
    pub(super) lineage: Lineage,
    /// The channel patterns of the keys that are limited to some channels.
    pub(super) scopes: BTreeMap<KeyId, Vec<String>>,
    /// The rule sets of the publishers, listed or revoked, that are limited to some.
    pub(super) rulesets: BTreeMap<KeyId, Vec<String>>,
    pub(super) has_unknown_fields: bool,
}

impl Draft {
    /// Creates the first list of a new cluster, or converts a format 1 list.
    #[must_use]
    pub fn of(root: PublicKey, list: KeyList) -> Draft {
        Draft {
            list,
            revoked: Vec::new(),
            approvals: Approvals::default(),
            lineage: Lineage::of(root),
            scopes: BTreeMap::new(),
            rulesets: BTreeMap::new(),
            has_unknown_fields: false,
        }
    }

    /// Limits a listed key's operator and bridge roles to some channels, each `<ruleset>/<name>` or
    /// `<ruleset>/*`. Its other roles are not limited. Releases before 0.2 read the key as not having these
    /// two roles.
    ///
    /// # Errors
    /// `UnknownKey`, or `MalformedList` for a key with neither role.
    pub fn limit(&mut self, key: KeyId, channels: Vec<String>) -> Result<(), TrustError> {
        let entry = self.list.entries.iter().find(|entry| entry.key.id() == key);
        let roles = &entry.ok_or(TrustError::UnknownKey { key })?.roles;
        if !roles.iter().any(|role| SCOPED_ROLES.contains(role)) {
            return Err(TrustError::malformed("only an operator's or a bridge's key has a scope"));
        }
        self.scopes.insert(key, channels);
        Ok(())
    }

    /// Limits a listed key's publisher role to the named rule sets. Any version of another rule set that the
    /// key has signed becomes invalid. Releases before 0.6 read the key as not having the role, and refuse to
    /// change the list.
    ///
    /// # Errors
    /// `UnknownKey`, or `WrongRole` if the key is not a publisher's.
    pub fn limit_publisher(&mut self, key: KeyId, rulesets: Vec<String>) -> Result<(), TrustError> {
        let entry = self.list.entries.iter().find(|entry| entry.key.id() == key);
        if !entry.ok_or(TrustError::UnknownKey { key })?.roles.contains(&Role::Publisher) {
            return Err(TrustError::WrongRole { key, role: Role::Publisher });
        }
        self.rulesets.insert(key, rulesets);
        Ok(())
    }

    /// Commits to the next root key by its digest ([`super::digest_of`]), so that no other key can succeed
    /// `root`. Replacing an earlier announcement requires that key as `announced`.
    ///
    /// # Errors
    /// `NeedsBoth`, or any other [`RootError`]; nothing was changed.
    pub fn announce(
        &mut self,
        root: &SecretKey,
        announced: Option<&SecretKey>,
        next: Digest,
    ) -> Result<(), RootError> {
        if root.public() != self.lineage.root() {
            return Err(RootError::NotAnnounced { key: super::digest_of(&root.public()) });
        }
        self.lineage.change(root, Some(next), announced)
    }

    /// Rotates to the announced root key, and announces its successor.
    ///
    /// # Errors
    /// `NotAnnounced`, or any other [`RootError`]; nothing was changed.
    pub fn succeed(&mut self, root: &SecretKey, next: Digest) -> Result<(), RootError> {
        if root.public() == self.lineage.root() {
            return Err(RootError::Unchanged);
        }
        self.lineage.change(root, Some(next), None)
    }

    /// Revokes a key. Its signatures stay valid only for the digests in `valid`. Revoking a key again adds to
    /// those digests.
    ///
    /// # Errors
    /// `UnknownKey`, or `MalformedList` if the revocation list is full.
    pub fn revoke(&mut self, key: KeyId, valid: &[Digest]) -> Result<(), TrustError> {
        let is_target = |entry: &KeyEntry| entry.key.id() == key;
        if let Some(at) = self.list.entries.iter().position(is_target) {
            if self.revoked.len() >= REVOKED_MAX {
                let evictable = self.revoked.iter().position(|revoked| revoked.valid.is_empty());
                let evictable = evictable.ok_or_else(|| {
                    TrustError::malformed(format!(
                        "the limit of {REVOKED_MAX} revoked keys is reached; all have kept digests"
                    ))
                })?;
                let evicted = self.revoked.remove(evictable);
                self.approvals.holders.remove(&evicted.entry.key.id());
            }
            let entry = self.list.entries.remove(at);
            self.revoked.push(Revoked { entry, valid: Vec::new() });
        }
        let revoked = self.revoked.iter_mut().find(|revoked| is_target(&revoked.entry));
        let revoked = revoked.ok_or(TrustError::UnknownKey { key })?;
        revoked.valid.extend_from_slice(valid);
        revoked.valid.sort_unstable();
        revoked.valid.dedup();
        Ok(())
    }

    /// Signs the list.
    ///
    /// # Errors
    /// `UnknownKey` if `root` is not the current root. `MalformedList` if the list is invalid, exceeds
    /// [`KEY_LIST_BYTES_MAX`] or has fields from a newer release.
    pub fn sign(&self, root: &SecretKey) -> Result<SignedKeyList, TrustError> {
        if root.public() != self.lineage.root() {
            return Err(TrustError::UnknownKey { key: root.public().id() });
        }
        if self.has_unknown_fields {
            return Err(TrustError::malformed(
                "it has fields from a newer Cairn that this one would drop",
            ));
        }
        self.check()?;
        SignedKeyList::seal(KEYRING_FORMAT, root, self.encode())
    }

    pub(super) fn check(&self) -> Result<(), TrustError> {
        self.list.check()?;
        if self.revoked.len() > REVOKED_MAX {
            let actual = self.revoked.len();
            return Err(TrustError::malformed(format!(
                "{actual} revoked keys, limit {REVOKED_MAX}"
            )));
        }
        self.revoked.iter().try_for_each(|revoked| revoked.entry.check())?;
        let listed = self.list.entries.iter();
        let all = listed.chain(self.revoked.iter().map(|revoked| &revoked.entry));
        let mut ids: Vec<_> = all.map(|entry| entry.key.id()).collect();
        ids.sort_unstable();
        match ids.windows(2).any(|pair| pair[0] == pair[1]) {
            true => Err(TrustError::malformed("a key is revoked twice, or listed and revoked")),
            false => Ok(()),
        }
    }

    fn encode(&self) -> Vec<u8> {
        let rulesets = |entry: &KeyEntry| {
            self.rulesets.get(&entry.key.id()).filter(|_| entry.roles.contains(&Role::Publisher))
        };
        let entries = self.list.entries.iter().map(|listed| {
            let (mut entry, rulesets) = (Entry::of(listed), rulesets(listed));
            entry.roles.retain(|role| rulesets.is_none() || *role != Role::Publisher as u8);
            if !self.approvals.rules.is_empty() {
                entry
                    .roles
                    .iter_mut()
                    .filter(|role| is_scoped(**role))
                    .for_each(|role| *role |= UNDER_APPROVAL);
            }
            let part = match self.scopes.get(&listed.key.id()) {
                None => Part::of(&entry),
                Some(channels) => Part::of(&Scope::split(entry, channels)),
            };
            part.with_rulesets(rulesets)
        });
        // A revoked key keeps its role in the entry, so that older releases accept its kept versions.
        let revoked = self.revoked.iter().map(|Revoked { entry, valid }| {
            Part::of(&RevokedEntry { entry: Entry::of(entry), valid: valid.clone() })
                .with_rulesets(rulesets(entry))
        });
        let list = List {
            origin: self.lineage.origin,
            serial: self.list.serial,
            threshold: self.list.threshold,
            changes: self.lineage.changes.iter().map(Part::of).collect(),
            entries: entries.collect(),
            revoked: revoked.collect(),
        };
        [postcard::to_vec(&list).unwrap_or_default(), self.approvals.encode()].concat()
    }

    /// Decodes a list without validating its contents.
    pub(super) fn decode(bytes: &[u8]) -> Result<Draft, TrustError> {
        let (list, rest) = decode::take_from_bytes::<List>(bytes).map_err(TrustError::malformed)?;
        let (approvals, rest) = Approvals::take(rest)?;
        let mut has_unknown_fields = !rest.is_empty();
        let has_unknown = &mut has_unknown_fields;
        let changes: Result<Vec<Change>, _> = list
            .changes
            .iter()
            .map(|part| part.read("a change of the root", has_unknown))
            .collect();
        let lineage = Lineage { origin: list.origin, changes: changes? };
        let (mut entries, mut scopes) = (Vec::new(), BTreeMap::new());
        let mut rulesets = BTreeMap::new();
        for part in &list.entries {
            let (mut entry, mut rest) = part.take::<Entry>("a key")?;
            if let Ok((Scope { roles, channels }, after)) = decode::take_from_bytes(rest) {
                entry.roles.extend(roles);
                entry.roles.sort_unstable_by_key(|role| role & !UNDER_APPROVAL);
                scopes.insert(entry.key.id(), channels);
                rest = after;
            }
            if let Some(names) = Rulesets::read(rest, has_unknown) {
                entry.roles.insert(0, Role::Publisher as u8);
                rulesets.insert(entry.key.id(), names);
            }
            entries.push(entry.into_key_entry(has_unknown));
        }
        let mut revoked = Vec::new();
        for part in &list.revoked {
            let (RevokedEntry { entry, valid }, rest) = part.take("a revoked key")?;
            rulesets.extend(Rulesets::read(rest, has_unknown).map(|names| (entry.key.id(), names)));
            revoked.push(Revoked { entry: entry.into_key_entry(has_unknown), valid });
        }
        let list = KeyList { serial: list.serial, entries, threshold: list.threshold };
        Ok(Draft { list, revoked, approvals, lineage, scopes, rulesets, has_unknown_fields })
    }
}

#[derive(Serialize, Deserialize)]
struct List {
    origin: PublicKey,
    serial: u64,
    threshold: Threshold,
    #[serde(deserialize_with = "bounded::list::<ROOT_CHANGES_MAX, _, _>")]
    changes: Vec<Part>,
    #[serde(deserialize_with = "bounded::list::<KEYS_MAX, _, _>")]
    entries: Vec<Part>,
    #[serde(deserialize_with = "bounded::list::<REVOKED_MAX, _, _>")]
    revoked: Vec<Part>,
}

/// A versioned, length-prefixed record in the list.
#[derive(Serialize, Deserialize)]
struct Part {
    format: u8,
    #[serde(deserialize_with = "bounded::list::<KEY_LIST_BYTES_MAX, _, _>")]
    fields: Vec<u8>,
}

impl Part {
    fn of<T: Serialize>(value: &T) -> Part {
        let fields = postcard::to_vec(value).unwrap_or_default();
        Part { format: PART_FORMAT, fields }
    }

    fn with_rulesets(mut self, names: Option<&Vec<String>>) -> Part {
        if let Some(names) = names.cloned() {
            self.fields.extend(Part::of(&Rulesets { tag: Rulesets::TAG, names }).fields);
        }
        self
    }

    fn read<T: DeserializeOwned>(
        &self,
        what: &str,
        has_unknown: &mut bool,
    ) -> Result<T, TrustError> {
        let (value, rest) = self.take(what)?;
        *has_unknown |= !rest.is_empty();
        Ok(value)
    }

    /// Decodes the leading fields, and returns them with the remaining bytes.
    fn take<T: DeserializeOwned>(&self, what: &str) -> Result<(T, &[u8]), TrustError> {
        if self.format != PART_FORMAT {
            let found = self.format;
            return Err(TrustError::malformed(format!(
                "{what} has format {found}, this build reads format {PART_FORMAT}"
            )));
        }
        decode::take_from_bytes(&self.fields)
            .map_err(|error| TrustError::malformed(format!("{what}: {error}")))
    }
}

#[derive(Serialize, Deserialize)]
struct Entry {
    key: PublicKey,
    #[serde(deserialize_with = "bounded::name")]
    name: String,
    /// Raw numbers instead of [`Role`], so that roles from newer releases decode and grant nothing.
    #[serde(deserialize_with = "bounded::list::<{ super::ROLES_MAX }, _, _>")]
    roles: Vec<u8>,
}

impl Entry {
    fn of(entry: &KeyEntry) -> Entry {
        let roles = entry.roles.iter().map(|role| *role as u8).collect();
        Entry { key: entry.key, name: entry.name.clone(), roles }
    }

    fn into_key_entry(self, has_unknown: &mut bool) -> KeyEntry {
        let mut roles = Vec::new();
        for number in self.roles {
            match ROLES.into_iter().find(|role| *role as u8 == number & !UNDER_APPROVAL) {
                Some(role) => roles.push(role),
                None => *has_unknown = true,
            }
        }
        KeyEntry { key: self.key, name: self.name, roles }
    }
}

/// Follows the [`Entry`] of a scoped key. The limited roles are stored here and not in the entry, so that a
/// release that skips the scope does not grant them for all channels.
#[derive(Serialize, Deserialize)]
struct Scope {
    #[serde(deserialize_with = "bounded::list::<{ super::ROLES_MAX }, _, _>")]
    roles: Vec<u8>,
    #[serde(deserialize_with = "bounded::list::<KEY_LIST_BYTES_MAX, _, _>")]
    channels: Vec<String>,
}

impl Scope {
    fn split(mut entry: Entry, channels: &[String]) -> (Entry, Scope) {
        let roles = entry.roles.extract_if(.., |role| is_scoped(*role)).collect();
        (entry, Scope { roles, channels: channels.to_vec() })
    }
}

fn is_scoped(number: u8) -> bool {
    SCOPED_ROLES.iter().any(|role| *role as u8 == number & !UNDER_APPROVAL)
}

/// Ends the part of a publisher that is limited to some rule sets. For a listed key it replaces the publisher
/// role in the [`Entry`], so that a release that skips it does not grant the role for all rule sets.
#[derive(Serialize, Deserialize)]
struct Rulesets {
    tag: u8,
    #[serde(deserialize_with = "bounded::list::<KEY_LIST_BYTES_MAX, _, _>")]
    names: Vec<String>,
}

impl Rulesets {
    /// Exceeds the number of roles with which a [`Scope`] can begin, so that no release confuses the two.
    const TAG: u8 = 0x7f;

    /// Reads the names from the last bytes of a part, if it has any.
    fn read(bytes: &[u8], has_unknown: &mut bool) -> Option<Vec<String>> {
        let (names, rest) = match decode::take_from_bytes(bytes) {
            Ok((Rulesets { tag: Rulesets::TAG, names }, rest)) => (Some(names), rest),
            _ => (None, bytes),
        };
        *has_unknown |= !rest.is_empty();
        names
    }
}

const ROLES: [Role; 4] = [Role::Publisher, Role::Operator, Role::Controller, Role::Bridge];

#[derive(Serialize, Deserialize)]
struct RevokedEntry {
    entry: Entry,
    /// 32 bytes each, in a list of at most [`KEY_LIST_BYTES_MAX`].
    #[serde(deserialize_with = "bounded::list::<{ KEY_LIST_BYTES_MAX / 32 }, _, _>")]
    valid: Vec<Digest>,
}

#[cfg(test)]
mod tests;
