//! Supplies the compiler with the table sources and plain files of a rule set on disk.

use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;

use cairn_ruleset::data::{FileSet, Files, Grid, Inputs, Problem, SOURCE_BYTES_MAX, TableSource};

use crate::files::{self, Listing};
use crate::input::{self, Stamp};
use crate::snapshot::Snapshot;

/// A rule set's folder as the compiler's [`Inputs`]. Use a new one for each compilation.
///
/// Like imports, paths are confined to the parent of the rule set's folder.
#[derive(Debug)]
pub struct Folder {
    snapshot: RefCell<Snapshot>,
    allows_secrets: bool,
}

impl Folder {
    /// The inputs of a rule set that is a folder or a single rule file. Nothing is read yet.
    #[must_use]
    pub fn new(rules: &Path) -> Folder {
        Folder { snapshot: RefCell::new(Snapshot::new(rules)), allows_secrets: false }
    }

    /// Accepts plain files that may hold [secrets](crate::Secrets). Use it only for an earlier version that is
    /// compared, and not released.
    #[must_use]
    pub fn allowing_secrets(self) -> Folder {
        Folder { allows_secrets: true, ..self }
    }

    /// Everything that was requested so far, in its state just before it was read.
    #[must_use]
    pub fn into_snapshot(self) -> Snapshot {
        self.snapshot.into_inner()
    }

    /// Reads a single file of at most `bytes_max` bytes.
    fn read(&self, from: &str, bytes_max: u64) -> Result<Vec<u8>, Problem> {
        let mut seen = self.snapshot.borrow_mut();
        let path = input::locate(&seen.rules, from);
        seen.files.insert(from.to_owned(), path.as_deref().ok().and_then(Stamp::at));
        input::read(&path?, from, bytes_max)
    }
}

impl Inputs for Folder {
    fn table(&self, from: &str, sheet: Option<&str>) -> Result<Arc<Grid>, Problem> {
        self.table_source(&TableSource::new(from, sheet))
    }

    fn table_source(&self, source: &TableSource) -> Result<Arc<Grid>, Problem> {
        let bytes = self.read(&source.from, SOURCE_BYTES_MAX as u64)?;
        crate::table::parse_with(source, &bytes).map(Arc::new)
    }

    fn files(&self, set: &FileSet) -> Files {
        let mut seen = self.snapshot.borrow_mut();
        let listing = Listing::of(&seen.rules, set);
        seen.sets.insert(set.clone(), listing.clone());
        let over = files::over_limit(set, seen.sets.values());
        drop(seen);
        let mut found = Files::default();
        match over {
            Some(problem) => found.problems.push(problem),
            None => files::read(
                &|from, max| self.read(from, max),
                set,
                listing,
                self.allows_secrets,
                &mut found,
            ),
        }
        found
    }
}
