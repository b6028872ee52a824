//! The files of one rule set: those on disk, overlaid with the open documents, plus their imports.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_ruleset::lang::ide::Analysis;
use cairn_ruleset::lang::{self, Source};
use cairn_sources::{SourcesError, Which};

use crate::documents::Documents;
use crate::inputs::Cache;
use crate::root::{Root, is_supported, relative};
use crate::uri;

/// Maximum age of cached disk contents when a document changes. This is a fallback for editors that do not
/// report file changes.
const DISK_AGE_MAX: Duration = Duration::from_secs(1);

/// The cached state of one rule set.
#[derive(Default)]
pub(super) struct Set {
    /// The time of the last read (`None` if invalidated), and the files read.
    disk: Option<(Option<Instant>, Vec<Source>)>,
    /// Files loaded for unsaved imports, or `None` if unreadable. Refreshed together with `disk`.
    imports: BTreeMap<String, Option<String>>,
    /// The table sources and plain files.
    pub(super) inputs: Cache,
    /// The analysis, cached until a file changes.
    pub(super) analysis: Option<Arc<Analysis>>,
    /// The error from the last attempt to read the folder.
    pub(super) read_error: Option<SourcesError>,
}

impl Set {
    /// Forces the next access to reread the files.
    pub(super) fn invalidate(&mut self) {
        // Keep the files as a fallback in case the folder has become unreadable.
        if let Some((read, _)) = &mut self.disk {
            *read = None;
        }
        self.analysis = None;
    }

    /// Returns the current sources. Files that are not open may be up to [`DISK_AGE_MAX`] old.
    pub(super) fn sources(
        &mut self,
        root: &Root,
        folder: &Path,
        documents: &Documents,
    ) -> Vec<Source> {
        let flat = matches!(root, Root::Flat(_));
        let is_fresh =
            |read: &Option<Instant>| read.is_some_and(|read| read.elapsed() < DISK_AGE_MAX);
        if !self.disk.as_ref().is_some_and(|(read, _)| is_fresh(read)) {
            self.read_error = None;
            self.imports.clear();
            let read = if flat { cairn_sources::read_flat } else { cairn_sources::read_with_tests };
            let found = match read(folder) {
                Ok(found) => found,
                Err(SourcesError::Empty { .. } | SourcesError::Missing { .. }) => Vec::new(),
                // The rules may be open and not saved yet.
                Err(SourcesError::TestsOnly { .. }) => cairn_sources::find(folder, Which::Here)
                    .map_or(Vec::new(), |found| found.into_iter().map(|one| one.source).collect()),
                // Fall back to the last successful read instead of an empty rule set.
                Err(error) => {
                    self.read_error = Some(error);
                    self.disk.take().map(|(_, found)| found).unwrap_or_default()
                }
            };
            self.disk = Some((Some(Instant::now()), found));
        }
        let disk = self.disk.as_ref().map_or(&[][..], |(_, found)| found);
        let (outside, within): (Vec<&Source>, Vec<&Source>) =
            disk.iter().partition(|source| source.name.starts_with("../"));
        let mut all: BTreeMap<String, Source> =
            within.into_iter().map(|source| (source.name.clone(), source.clone())).collect();
        for (uri, document) in documents.iter().filter(|(uri, _)| is_supported(uri)) {
            let name = uri::path(uri).and_then(|path| relative(folder, &path));
            let is_member =
                |name: &String| !(name.starts_with("../") || flat && name.contains('/'));
            if let Some(name) = name.filter(is_member) {
                let source = Source { name: name.clone(), text: document.text.clone() };
                all.insert(name, source);
            }
        }
        // Follow the imports of the current text, including unsaved edits.
        let mut pending: Vec<String> = all.keys().cloned().collect();
        while let Some(name) = pending.pop() {
            let names = all.get(&name).map(lang::imports).unwrap_or_default();
            for name in names {
                if all.contains_key(&name) || all.len() >= cairn_sources::FILE_COUNT_MAX {
                    continue;
                }
                let open = uri::of(&cairn_sources::import_path(folder, &name));
                let open = open.and_then(|uri| documents.get(&uri));
                let read = || outside.iter().find(|source| source.name == name);
                let text = match (open, read()) {
                    (Some(open), _) => Some(open.text.clone()),
                    (None, Some(read)) => Some(read.text.clone()),
                    (None, None) => self
                        .imports
                        .entry(name.clone())
                        .or_insert_with(|| cairn_sources::read_import(folder, &name).ok().flatten())
                        .clone(),
                };
                if let Some(text) = text {
                    all.insert(name.clone(), Source { name: name.clone(), text });
                    pending.push(name);
                }
            }
        }
        all.into_values().collect()
    }
}
