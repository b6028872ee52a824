//! The record of the files that Cairn manages in a directory, and the decisions that follow from it.
//!
//! The manifest is also a write-ahead log: it is stored before the first file changes. After a crash, each
//! file has either its desired content or a disposable one, so installing any version completes the work.

use std::collections::{BTreeMap, BTreeSet};

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use super::edits::Edits;
use super::loaded::{Deviation, Loaded};
use super::ownership::Ownership;

/// Forgetting a disposable content costs only a redundant backup.
const DISPOSABLE_MAX: usize = 4;
/// Forgetting a set of files costs only another check.
const HISTORY_MAX: usize = 64;

/// The content hashes of a set of files, by relative path.
pub type Digests = BTreeMap<String, Digest>;

/// Stored as JSON. Readers ignore unknown fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub files: BTreeMap<String, Entry>,
    /// The folders that Cairn created, and so may remove once they are empty.
    pub folders: BTreeSet<String>,
    /// Set from the start of an install until the server has reloaded.
    pub pending: Option<Changes>,
    /// The names of the sets of files that have been installed, newest first.
    pub history: Vec<String>,
    /// The set that was staged for a rollback. After a crash, installing it is still a rollback.
    pub rollback_to: Option<String>,
    #[serde(default, skip_serializing_if = "Loaded::is_unknown")]
    pub loaded: Loaded,
    /// The files that a version dropped and the server keeps. They return to `files` as they are.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left: BTreeMap<String, Entry>,
    #[serde(default, skip_serializing_if = "Edits::is_unknown")]
    pub edits: Edits,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// `None` for a file that has yet to be removed.
    pub desired: Option<Digest>,
    /// Other contents that need no backup, because Cairn wrote them or has a copy. Newest first.
    pub disposable: Vec<Digest>,
    /// The backup path and mode of the unmanaged file that a release replaced. A rollback restores it.
    pub original: Option<(String, u32)>,
    /// The permissions of that file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopted: Option<Ownership>,
}

/// The changes that a server has not loaded yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    pub paths: BTreeSet<String>,
    pub is_rollback: bool,
}

/// The state of a path on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    Missing,
    /// A regular file. It has no digest if it is unreadable, or larger than any version.
    File {
        digest: Option<Digest>,
        mode: u32,
    },
    /// A folder, link or special file.
    Other,
}

impl Found {
    #[must_use]
    pub fn digest(self) -> Option<Digest> {
        if let Found::File { digest, .. } = self { digest } else { None }
    }
}

/// The treatment of a managed path during an install.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    Keep,
    /// Write the desired content, or remove the file if it has none.
    Apply,
    BackUpAndApply,
}

impl Entry {
    pub fn mark_disposable(&mut self, digest: Option<Digest>) {
        digest.into_iter().for_each(|one| prepend(&mut self.disposable, one, DISPOSABLE_MAX));
    }

    /// Describes how the path differs from the installed version, if it does.
    #[must_use]
    pub fn drift(&self, found: Found, is_rewritten: bool) -> Option<&'static str> {
        match (self.desired, found) {
            (None, Found::File { .. }) => Some("could not be removed"),
            (None, _) => None,
            (_, Found::Missing) => Some("is missing"),
            (_, Found::Other) => Some("is not a regular file"),
            _ if is_rewritten || found.digest() == self.desired => None,
            _ if found.digest().is_none() => Some("is unreadable"),
            _ => Some("is modified"),
        }
    }
}

impl Manifest {
    /// Returns the manifest of a completely installed and reloaded set of files.
    #[must_use]
    pub fn installed(files: &Digests) -> Manifest {
        let mut manifest = Manifest::default();
        manifest.begin("", files, false);
        Manifest { files: manifest.files, ..Manifest::default() }
    }

    /// Returns the paths that installing `files` adds, changes or removes.
    #[must_use]
    pub fn changes(&self, files: &Digests) -> BTreeSet<String> {
        let desired = |path: &String| self.files.get(path)?.desired.as_ref();
        let paths = self.files.keys().chain(files.keys());
        paths.filter(|path| desired(path) != files.get(*path)).cloned().collect()
    }

    /// Leaves to the server the selected files that `files` lacks, and takes back those that it has. Returns
    /// whether any has moved.
    pub fn hand_over(
        &mut self,
        name: &str,
        files: &Digests,
        select: impl Fn(&str, &Entry) -> bool,
    ) -> bool {
        let is_dropped = |path: &String, entry: &mut Entry| {
            entry.desired.is_some() && !files.contains_key(path) && select(path, entry)
        };
        let dropped: Vec<_> = self.files.extract_if(.., is_dropped).collect();
        let returned: Vec<_> =
            self.left.extract_if(.., |path, _| files.contains_key(path)).collect();
        let has_moved = !dropped.is_empty() || !returned.is_empty();
        self.left.extend(dropped);
        self.files.extend(returned);
        if has_moved && self.changes(files).is_empty() {
            // The installed files are now those of the set `name`.
            if self.loaded.set.is_some() && self.loaded.set.as_ref() == self.history.first() {
                self.loaded.set = Some(name.to_owned());
            }
            prepend(&mut self.history, name.to_owned(), HISTORY_MAX);
        }
        has_moved
    }

    /// Records the edits that the server may have loaded. Call it before they are restored. A server that
    /// `needs_reload` keeps them until then.
    pub fn record_edits(&mut self, needs_reload: bool, is_edited: impl Fn(&str, &Entry) -> bool) {
        let edited = self.files.iter().filter(|(path, entry)| {
            // An interrupted install leaves a pending file with its previous content.
            let is_pending = self.pending.as_ref().is_some_and(|one| one.paths.contains(*path));
            entry.desired.is_some() && !is_pending && is_edited(path, entry)
        });
        let edited: BTreeSet<String> = edited.map(|(path, _)| path.clone()).collect();
        for path in edited.iter().filter(|_| needs_reload) {
            self.loaded.deviations.entry(path.clone()).or_insert(Deviation::Edited);
        }
        self.observe_edits(edited);
        self.edits.confirm();
    }

    /// Updates [`Manifest::edits`], given the files that differ on disk.
    pub fn observe_edits(&mut self, mut files: BTreeSet<String>) {
        files.extend(self.loaded.deviations.keys().cloned());
        self.edits.observe(files, self.pending.is_none());
    }

    /// Makes the next load end all edits, including those of files that have been put back.
    pub fn begin_repair(&mut self, is_rewritten: impl Fn(&str) -> bool) {
        // These may have been listed since their edit. A reload would overwrite what the server has saved.
        let listed: Vec<_> = self
            .edits
            .unrepaired()
            .filter(|path| is_rewritten(path) && !self.loaded.deviations.contains_key(*path))
            .cloned()
            .collect();
        listed.iter().for_each(|path| self.edits.mark_repaired(path));
        for path in self.edits.unrepaired() {
            self.loaded.deviations.entry(path.clone()).or_insert(Deviation::Edited);
        }
    }

    /// Makes a reload pending if the server may differ from the installed version. Returns whether it may.
    pub fn require_reload(&mut self) -> bool {
        let paths = self.loaded.deviations.keys();
        if paths.len() > 0 {
            self.pending.get_or_insert_default().paths.extend(paths.cloned());
        }
        !self.loaded.deviations.is_empty()
    }

    /// Records that the server has loaded the installed version.
    pub fn mark_loaded(&mut self) {
        self.pending = None;
        self.loaded.deviations.keys().for_each(|path| self.edits.mark_repaired(path));
        self.loaded = Loaded { set: self.history.first().cloned(), ..Loaded::default() };
    }

    /// Makes the set `name` the desired one. Returns whether any file changes.
    pub fn begin(&mut self, name: &str, files: &Digests, is_rollback: bool) -> bool {
        let paths = self.changes(files);
        if paths.is_empty() {
            self.pending.iter_mut().for_each(|pending| pending.is_rollback |= is_rollback);
            return false;
        }
        let is_rollback = self.rollback_to.take().as_deref() == Some(name) || is_rollback;
        for path in &paths {
            let entry = self.files.entry(path.clone()).or_default();
            let previous = std::mem::replace(&mut entry.desired, files.get(path).copied());
            entry.mark_disposable(previous);
            entry.original.take_if(|_| entry.desired.is_none() && !is_rollback);
        }
        prepend(&mut self.history, name.to_owned(), HISTORY_MAX);
        let pending = self.pending.get_or_insert_default();
        pending.paths.extend(paths);
        pending.is_rollback = is_rollback;
        true
    }

    /// Decides how to bring a path to its desired content and `mode`. A file that the server rewrites is left
    /// alone once the server has loaded it; before that, a rewrite would bring back the old settings.
    #[must_use]
    pub fn update(&self, path: &str, found: Found, mode: u32, is_rewritten: bool) -> Update {
        let Some(Entry { desired, disposable, .. }) = self.files.get(path) else {
            return Update::Keep;
        };
        let is_loaded = self.pending.as_ref().is_none_or(|pending| !pending.paths.contains(path));
        let is_disposable = |digest| *desired == Some(digest) || disposable.contains(&digest);
        match (desired, found) {
            (None, Found::Other) => Update::Keep,
            (_, Found::Missing) => Update::Apply,
            (Some(_), Found::File { .. }) if is_rewritten && is_loaded => Update::Keep,
            (Some(_), _) if found == (Found::File { digest: *desired, mode }) => Update::Keep,
            _ if found.digest().is_some_and(is_disposable) => Update::Apply,
            _ => Update::BackUpAndApply,
        }
    }
}

fn prepend<T: PartialEq>(list: &mut Vec<T>, item: T, max: usize) {
    list.retain(|known| *known != item);
    list.insert(0, item);
    list.truncate(max);
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    fn files(contents: std::ops::Range<u8>) -> impl Strategy<Value = Digests> {
        btree_map(
            any::<u8>().prop_map(|n| (n % 4).to_string()),
            contents.prop_map(|n| Digest([n; 32])),
            0..4,
        )
    }

    proptest! {
        /// Each round edits some files, and starts an install that may crash after a few of them.
        #[test]
        fn exactly_the_edits_are_backed_up(rounds in vec((files(100..200), files(0..3), 0..6_usize), 1..8)) {
            let (mut manifest, mut disk) = (Manifest::default(), Digests::new());
            let is_edit = |digest: &Digest| digest.0[0] >= 100;
            for (edits, version, crash_after) in rounds {
                disk.extend(edits);
                manifest.begin("", &version, false);
                for path in manifest.files.keys().take(crash_after) {
                    let file = |digest: &Digest| Found::File { digest: Some(*digest), mode: 0 };
                    let update = manifest.update(path, disk.get(path).map_or(Found::Missing, file), 0, false);
                    prop_assert_eq!(update == Update::BackUpAndApply, disk.get(path).is_some_and(is_edit));
                    if update != Update::Keep {
                        disk.remove(path);
                        disk.extend(version.get(path).map(|digest| (path.clone(), *digest)));
                    }
                }
                if crash_after >= manifest.files.len() {
                    manifest.files.retain(|_, entry| entry.desired.is_some());
                    prop_assert!(disk.iter().filter(|(_, digest)| !is_edit(digest)).eq(&version));
                }
            }
        }
    }
}
