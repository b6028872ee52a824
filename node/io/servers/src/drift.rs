//! Detects managed files that differ from the installed version.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;

use cairn_core::files::{Edits, Entry, Found, Manifest};
use cairn_template::Patterns;
use cairn_types::text::name_list;

use crate::access::{Access, REMEDY};
use crate::root::Root;
use crate::tree::Tree;

const NAMED_MAX: usize = 3;

/// A file's inode number and status change time, in seconds.
type Stamp = (u64, i64);

/// The differences between a server and its installed version.
#[derive(Debug, Default)]
pub struct Scan {
    /// Describes them, if there are any.
    pub drift: Option<String>,
    pub edits: Edits,
}

pub(crate) struct Scanner {
    /// The entries as installed. The manifest on disk may be lost together with the files.
    files: BTreeMap<String, Entry>,
    /// The paths of the files with secrets.
    secret: BTreeSet<String>,
    /// The adopted files that should not be world-readable.
    private: BTreeMap<String, Access>,
    cache: Cache,
}

/// Reads a file again only if its stamp has changed.
#[derive(Default)]
struct Cache(BTreeMap<String, (Stamp, Found)>);

impl Scanner {
    pub(crate) fn new(files: BTreeMap<String, Entry>, tree: &Tree<'_>) -> Scanner {
        let all = files
            .iter()
            .map(|(path, entry)| (path.clone(), tree.adopted_access(path, entry.adopted)));
        let private = all.filter(|(_, access)| access.is_adopted_private()).collect();
        Scanner { files, secret: tree.secret.clone(), private, cache: Cache::default() }
    }

    /// Describes the private files that the agent has made world-readable, with the remedy.
    pub(crate) fn exposure(&self, root: &Root) -> Option<String> {
        let exposed = self.private.iter().filter(|(path, access)| {
            let now = root.ownership(path).ok().flatten();
            now.is_some_and(|now| now.mode & 0o004 != 0) && access.expected_mode(now) & 0o004 != 0
        });
        let paths = Vec::from_iter(exposed.map(|(path, _)| path));
        (!paths.is_empty())
            .then(|| format!("{} became world-readable: {REMEDY}", name_list(&paths)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub(crate) fn paths(&self) -> BTreeSet<String> {
        self.files.keys().cloned().collect()
    }

    /// Describes the first few differences, and records the edits in `manifest`.
    pub(crate) fn scan(
        &mut self,
        root: &Root,
        rewritten: &Patterns,
        manifest: &mut Manifest,
        time_ms: u64,
    ) -> Option<String> {
        let mut edited = BTreeSet::new();
        let is_public = root.dir.metadata().is_ok_and(|found| found.mode() & 0o001 != 0);
        let mut findings = self.files.iter().filter_map(|(path, entry)| {
            let found = self.cache.inspect(root, path, time_ms);
            let is_rewritten = rewritten.matches(path);
            let is_exposed = matches!(found, Found::File { mode, .. } if mode & 0o004 != 0)
                && (is_public || !is_rewritten)
                && self.secret.contains(path);
            let drift = entry.drift(found, is_rewritten);
            if drift.is_some() && entry.desired.is_some() && !is_rewritten {
                edited.insert(path.clone());
            }
            let is_closed = found.digest() == entry.desired
                && entry.adopted.is_none()
                && root.excludes_owner(path);
            let drift = drift
                .or(is_closed.then_some("has neither the owner nor the group of its directory"));
            let drift = drift.or(is_exposed.then_some("has a secret and is world-readable"));
            let drift = drift.or(manifest.loaded.drift(path))?;
            Some(format!("{path} {drift}"))
        });
        let named = findings.by_ref().take(NAMED_MAX).collect::<Vec<_>>().join(", ");
        let more = findings.count();
        manifest.observe_edits(edited);
        match more {
            0 => Some(named).filter(|named| !named.is_empty()),
            more => Some(format!("{named}, and {more} more")),
        }
    }
}

impl Cache {
    fn inspect(&mut self, root: &Root, path: &str, time_ms: u64) -> Found {
        let metadata = root.open_file(path).ok().and_then(|file| file.metadata().ok());
        let stamp = metadata.map(|found| (found.ino(), found.ctime()));
        // A file that has just changed can change again within the same second.
        let stamp = stamp.filter(|(_, changed)| *changed < (time_ms / 1_000).cast_signed() - 2);
        if let Some((_, found)) = self.0.get(path).filter(|(known, _)| Some(*known) == stamp) {
            return *found;
        }
        let found = root.inspect(path).unwrap_or(Found::File { digest: None, mode: 0 });
        let stamp = stamp.filter(|_| found.digest().is_some());
        self.0.extend(stamp.map(|stamp| (path.to_owned(), (stamp, found))));
        found
    }
}
