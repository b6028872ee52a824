//! Detects changes to the table sources, plain files and schemas that a compilation read.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cairn_ruleset::data::FileSet;
use cairn_ruleset::lang::Source;

use crate::Overlooked;
use crate::files::Listing;
use crate::input::{self, Stamp};

/// The names, sizes and change times of the inputs that a [`crate::Folder`] read or found missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    pub(crate) rules: PathBuf,
    pub(crate) files: BTreeMap<String, Option<Stamp>>,
    pub(crate) sets: BTreeMap<FileSet, Listing>,
}

impl Snapshot {
    pub(crate) fn new(rules: &Path) -> Snapshot {
        Snapshot { rules: rules.to_owned(), ..Snapshot::default() }
    }

    /// The current state of the same inputs. It differs from `self` after an edit. No file is read; the cost
    /// is one system call per file.
    #[must_use]
    pub fn refreshed(&self) -> Snapshot {
        let stamp = |from: &str| Stamp::at(&input::locate(&self.rules, from).ok()?);
        let listing = |set: &FileSet| (set.clone(), Listing::of(&self.rules, set));
        Snapshot {
            rules: self.rules.clone(),
            files: self.files.keys().map(|from| (from.clone(), stamp(from))).collect(),
            sets: self.sets.keys().map(listing).collect(),
        }
    }

    /// The paths of the single files, and of the folders of `files` blocks.
    pub fn paths(&self) -> impl Iterator<Item = PathBuf> {
        let names = self.files.keys().chain(self.sets.keys().map(|set| &set.from));
        names.filter_map(|from| input::locate(&self.rules, from).ok())
    }

    /// The real paths of the files that `files` blocks carry.
    pub fn plain_files(&self) -> impl Iterator<Item = PathBuf> {
        self.sets.values().flat_map(Listing::paths)
    }

    /// The plain files that are named like an editor's swap or backup file, relative to the rule set's folder.
    pub fn editor_copies(&self) -> impl Iterator<Item = String> {
        self.sets.values().flat_map(Listing::editor_copies)
    }

    /// Like [`super::overlooked()`], but omits files that a `files` block includes, such as Nomad's `*.hcl`.
    #[must_use]
    pub fn overlooked(&self, folder: &Path, read: &[Source]) -> Vec<Overlooked> {
        let mut found = crate::overlooked(folder, read);
        found.retain(|one| !self.sets.values().any(|listing| listing.contains(&one.name)));
        found
    }
}
