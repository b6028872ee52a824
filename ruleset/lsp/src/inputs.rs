//! Caches a rule set's table sources and plain file checks between keystrokes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use cairn_ruleset::data::{FileSet, Files, Grid, Inputs, Problem, TableSource};
use cairn_ruleset::lang::Source;
use cairn_ruleset::lang::ide::Analysis;
use cairn_sources::{Folder, Snapshot};

type Entries<K, V> = RefCell<BTreeMap<K, (Snapshot, V)>>;

/// The inputs of the last analysis. They are read from disk, even if the editor has them open.
#[derive(Default)]
pub(super) struct Cache {
    tables: Entries<TableSource, Result<Arc<Grid>, Problem>>,
    sets: Entries<FileSet, Files>,
}

impl Cache {
    /// Analyses a rule set. Only changed inputs are read again, and unused ones are dropped.
    pub(super) fn analyse(&mut self, folder: &Path, sources: Vec<Source>) -> Analysis {
        let old = std::mem::take(self);
        Analysis::with_inputs(sources, &Reader { folder, old, new: self })
    }
}

struct Reader<'a> {
    folder: &'a Path,
    old: Cache,
    new: &'a Cache,
}

impl Reader<'_> {
    fn cached<K: Ord, V: Clone>(
        &self,
        entries: fn(&Cache) -> &Entries<K, V>,
        key: K,
        read: impl FnOnce(&Folder) -> V,
    ) -> V {
        let mut new = entries(self.new).borrow_mut();
        let (_, value) = new.entry(key).or_insert_with_key(|key| {
            let old = entries(&self.old).borrow_mut().remove(key);
            old.filter(|(snapshot, _)| snapshot.refreshed() == *snapshot).unwrap_or_else(|| {
                let folder = Folder::new(self.folder);
                let value = read(&folder);
                (folder.into_snapshot(), value)
            })
        });
        value.clone()
    }
}

impl Inputs for Reader<'_> {
    fn table(&self, from: &str, sheet: Option<&str>) -> Result<Arc<Grid>, Problem> {
        self.table_source(&TableSource::new(from, sheet))
    }

    fn table_source(&self, source: &TableSource) -> Result<Arc<Grid>, Problem> {
        self.cached(|cache| &cache.tables, source.clone(), |folder| folder.table_source(source))
    }

    fn files(&self, set: &FileSet) -> Files {
        let read = |folder: &Folder| {
            let mut found = folder.files(set);
            // An analysis builds no version, so it needs the problems but not the bytes.
            found.files.iter_mut().for_each(|(_, bytes)| *bytes = Vec::new());
            found
        };
        self.cached(|cache| &cache.sets, set.clone(), read)
    }
}
