//! The rule sets that a document belongs to, and the analysis of each.
//!
//! A document belongs to its enclosing rule set and to every rule set that imports it, open or not.
//! Diagnostics and renames in a shared file therefore apply to all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_ruleset::lang::ide::Analysis;
use cairn_ruleset::lang::{SUFFIX, Source};
use cairn_sources::SourcesError;
use lsp_types::Uri;

use crate::documents::Documents;
use crate::root::{Root, is_supported, relative};
use crate::search::{has_ruleset, rulesets_below};
use crate::set::Set;
use crate::uri;

/// Number of ancestor folders that are searched for importers of a document outside the workspace.
const OUTSIDE_DEPTH_MAX: usize = 2;
/// Maximum number of passes that assign open documents to rule sets. An import found in one pass may add a
/// rule set with further imports.
const RESOLVE_PASSES_MAX: usize = 4;

/// All rule sets that have an open document.
#[derive(Default)]
pub(super) struct Rulesets {
    /// The editor's workspace folders.
    pub(super) folders: Vec<PathBuf>,
    /// Folders that the editor's settings declare to be rule sets, regardless of their contents.
    pub(super) configured: Vec<PathBuf>,
    sets: BTreeMap<Root, Set>,
    roots: BTreeMap<Uri, Vec<Root>>,
    /// Cache of the rule sets directly under each folder.
    children: BTreeMap<PathBuf, Vec<PathBuf>>,
    /// Names of the files outside its folder that a rule set imports.
    imported: BTreeMap<PathBuf, BTreeSet<String>>,
}

impl Rulesets {
    /// Returns a document's rule sets. The enclosing one comes first: a configured folder, or else the
    /// nearest ancestor with a `ruleset` block. Importing rule sets follow. If there are none, the document's
    /// sibling files form a rule set.
    pub(super) fn roots(&mut self, uri: &Uri, documents: &Documents) -> Vec<Root> {
        if let Some(known) = self.roots.get(uri) {
            return known.clone();
        }
        if !is_supported(uri) {
            return Vec::new();
        }
        let roots: Vec<Root> = match uri::path(uri) {
            None => vec![Root::Untitled(uri.clone())],
            Some(path) => self.find_roots(&path, documents),
        };
        self.roots.insert(uri.clone(), roots.clone());
        roots
    }

    /// The first of [`Rulesets::roots`].
    pub(super) fn root(&mut self, uri: &Uri, documents: &Documents) -> Option<Root> {
        self.roots(uri, documents).into_iter().next()
    }

    fn find_roots(&mut self, path: &Path, documents: &Documents) -> Vec<Root> {
        let Some(parent) = path.parent() else { return Vec::new() };
        let mut found: Vec<PathBuf> = self.enclosing(path, parent, documents).into_iter().collect();
        for folder in self.candidate_importers(path, parent, documents) {
            if !found.contains(&folder) && self.imports(&folder, path, documents) {
                found.push(folder);
            }
        }
        if found.is_empty() {
            return vec![Root::Flat(parent.to_owned())];
        }
        found.into_iter().map(Root::Folder).collect()
    }

    fn enclosing(&self, path: &Path, parent: &Path, documents: &Documents) -> Option<PathBuf> {
        if let Some(configured) = innermost(&self.configured, path) {
            return Some(configured);
        }
        let workspace = innermost(&self.folders, path);
        for folder in parent.ancestors().take(cairn_sources::FOLDER_DEPTH_MAX) {
            if has_ruleset(folder, documents) {
                return Some(folder.to_owned());
            }
            if workspace.as_deref() == Some(folder) {
                break;
            }
        }
        None
    }

    /// Returns the rule sets that could import a file. An import can reach anything under the parent of its
    /// rule set's folder.
    fn candidate_importers(
        &mut self,
        path: &Path,
        parent: &Path,
        documents: &Documents,
    ) -> BTreeSet<PathBuf> {
        let mut found: BTreeSet<PathBuf> = self.configured.iter().cloned().collect();
        found.extend(self.sets.keys().filter_map(|root| match root {
            Root::Folder(folder) => Some(folder.clone()),
            Root::Flat(_) | Root::Untitled(_) => None,
        }));
        let workspace = innermost(&self.folders, path);
        let depth =
            if workspace.is_some() { cairn_sources::FOLDER_DEPTH_MAX } else { OUTSIDE_DEPTH_MAX };
        for ancestor in parent.ancestors().take(depth) {
            let children = self.children.entry(ancestor.to_owned());
            found.extend(
                children.or_insert_with(|| rulesets_below(ancestor, documents)).iter().cloned(),
            );
            if workspace.as_deref() == Some(ancestor) {
                break;
            }
        }
        found.retain(|folder| !path.starts_with(folder));
        found
    }

    /// Whether the rule set in a folder imports a file outside it.
    fn imports(&mut self, folder: &Path, path: &Path, documents: &Documents) -> bool {
        let Some(name) = relative(folder, path) else { return false };
        if let Some(known) = self.imported.get(folder) {
            return known.contains(&name);
        }
        let root = Root::Folder(folder.to_owned());
        let known = self.sets.contains_key(&root);
        let found = external_names(
            &self.sets.entry(root.clone()).or_default().sources(&root, folder, documents),
        );
        let imports = found.contains(&name);
        if !imports && !known {
            self.sets.remove(&root);
        }
        self.imported.insert(folder.to_owned(), found);
        imports
    }

    /// Records a rule set's imports, and invalidates the cached roots of files that it has started or stopped
    /// importing.
    fn update_imports(&mut self, root: &Root, sources: &[Source]) {
        let Root::Folder(folder) = root else { return };
        let found = external_names(sources);
        self.roots.retain(|uri, roots| match root.name(uri) {
            Some(name) if name.starts_with("../") => roots.contains(root) == found.contains(&name),
            _ => true,
        });
        self.imported.insert(folder.clone(), found);
    }

    /// Invalidates all cached roots and files, since a `ruleset` block may have been added or removed.
    pub(super) fn invalidate(&mut self) {
        self.roots.clear();
        self.children.clear();
        self.imported.clear();
        for set in self.sets.values_mut() {
            set.invalidate();
        }
    }

    /// Invalidates the analysis of every rule set that contains this document.
    pub(super) fn invalidate_document(&mut self, uri: &Uri) {
        for (root, set) in &mut self.sets {
            let Some(name) = root.name(uri) else { continue };
            if set.analysis.as_ref().is_some_and(|analysis| analysis.file(&name).is_some()) {
                set.analysis = None;
            }
        }
    }

    /// Analyzes and returns the rule sets of all open documents. Iterates to a fixed point, because analysis
    /// reveals imports, which can change those rule sets.
    pub(super) fn resolve(&mut self, documents: &Documents) -> Vec<Root> {
        let mut roots = BTreeSet::new();
        // Anything left unresolved is picked up at the next change.
        for _ in 0..RESOLVE_PASSES_MAX {
            let found: BTreeSet<Root> =
                documents.iter().flat_map(|(uri, _)| self.roots(uri, documents)).collect();
            if found == roots {
                break;
            }
            for root in &found {
                self.analysis(root, documents);
            }
            roots = found;
        }
        roots.into_iter().collect()
    }

    /// Removes and returns the rule sets without an open document.
    pub(super) fn prune(&mut self, open: &[Root]) -> Vec<Root> {
        let removed: Vec<Root> =
            self.sets.keys().filter(|root| !open.contains(root)).cloned().collect();
        for root in &removed {
            self.sets.remove(root);
        }
        self.roots.retain(|_, roots| roots.iter().all(|root| open.contains(root)));
        removed
    }

    /// Returns the rule set's current analysis, which is cached until the next change.
    pub(super) fn analysis(&mut self, root: &Root, documents: &Documents) -> Arc<Analysis> {
        let set = self.sets.entry(root.clone()).or_default();
        if let Some(known) = &set.analysis {
            return known.clone();
        }
        let sources = match root {
            Root::Untitled(uri) => {
                let text = documents.get(uri).map(|document| document.text.clone());
                vec![Source { name: format!("untitled{SUFFIX}"), text: text.unwrap_or_default() }]
            }
            Root::Folder(folder) | Root::Flat(folder) => set.sources(root, folder, documents),
        };
        let analysis = Arc::new(match root.folder() {
            Some(folder) => set.inputs.analyse(folder, sources),
            None => Analysis::new(sources),
        });
        set.analysis = Some(analysis.clone());
        self.update_imports(root, analysis.sources());
        analysis
    }

    /// Returns the error from reading a rule set's folder, if any.
    pub(super) fn read_error(&self, root: &Root) -> Option<&SourcesError> {
        self.sets.get(root)?.read_error.as_ref()
    }
}

/// Returns the deepest of `folders` that contains `path`.
fn innermost(folders: &[PathBuf], path: &Path) -> Option<PathBuf> {
    let containing = folders.iter().filter(|folder| path.starts_with(folder));
    containing.max_by_key(|folder| folder.as_os_str().len()).cloned()
}

/// Returns the names of the sources outside the rule set's folder.
fn external_names(sources: &[Source]) -> BTreeSet<String> {
    let outside = sources.iter().filter(|source| source.name.starts_with("../"));
    outside.map(|source| source.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_belongs_to_the_nearest_folder_with_a_ruleset_block() {
        let dir = tempfile::tempdir().unwrap();
        let put = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, text).unwrap();
            uri::of(&path).unwrap()
        };
        put("hunt/hunt.rules.hcl", "ruleset \"hunt\" {\n}");
        put("other/other.rules.hcl", "# ruleset\n  ruleset \"other\" {\n}");
        let zone = put("hunt/zones/deep/crypt.rules.hcl", "");
        let stray = put("stray/a.rules.hcl", "");
        let documents = Documents::default();
        let folder = |rulesets: &mut Rulesets, uri: &Uri| match rulesets.root(uri, &documents) {
            Some(Root::Folder(path) | Root::Flat(path)) => {
                path.strip_prefix(dir.path()).unwrap().to_owned()
            }
            other => panic!("{other:?}"),
        };
        let mut rulesets = Rulesets { folders: vec![dir.path().into()], ..Rulesets::default() };
        assert_eq!(folder(&mut rulesets, &zone), Path::new("hunt"));
        // A stray file's root is its own folder, not the whole workspace.
        assert_eq!(folder(&mut rulesets, &stray), Path::new("stray"));
        let mut alone = Rulesets::default();
        assert_eq!(folder(&mut alone, &stray), Path::new("stray"));
        let configured = vec![dir.path().join("hunt/zones")];
        let mut configured = Rulesets { configured, ..Rulesets::default() };
        assert_eq!(folder(&mut configured, &zone), Path::new("hunt/zones"));
        assert_eq!(configured.root(&put("README.md", ""), &documents), None);
    }

    #[test]
    fn an_imported_file_belongs_to_the_rule_set_that_imports_it() {
        let dir = tempfile::tempdir().unwrap();
        let put = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, text).unwrap();
            uri::of(&path).unwrap()
        };
        let main = "ruleset \"hunt\" {\n}\nimport \"../shared/zones.rules.hcl\" {}\n";
        let hunt = put("hunt/hunt.rules.hcl", main);
        let zones = put("shared/zones.rules.hcl", "disk");
        let stray = put("shared/stray.rules.hcl", "stray");
        let mut documents = Documents::default();
        for (uri, text) in [(&hunt, main), (&zones, "open"), (&stray, "stray")] {
            documents.open(uri.clone(), 1, text.into()).unwrap();
        }
        let mut rulesets = Rulesets::default();
        let root = rulesets.root(&hunt, &documents).unwrap();
        let analysis = rulesets.analysis(&root, &documents);
        let texts: Vec<(&str, &str)> = analysis
            .sources()
            .iter()
            .map(|source| (source.name.as_str(), source.text.as_str()))
            .collect();
        assert_eq!(texts, [("../shared/zones.rules.hcl", "open"), ("hunt.rules.hcl", main)]);
        assert_eq!(rulesets.root(&zones, &documents), Some(root.clone()));
        assert_ne!(rulesets.root(&stray, &documents), Some(root.clone()));
        assert_eq!(root.name(&zones).as_deref(), Some("../shared/zones.rules.hcl"));
        assert_eq!(root.uri("../shared/zones.rules.hcl"), Some(zones));
        let far = uri::of(&dir.path().with_file_name("zones.rules.hcl")).unwrap();
        assert_eq!(root.name(&far), None);
    }

    #[test]
    fn a_shared_file_belongs_to_every_rule_set_that_imports_it() {
        let dir = tempfile::tempdir().unwrap();
        let put = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, text).unwrap();
            uri::of(&path).unwrap()
        };
        let import = "import \"../shared/zones.rules.hcl\" {}\n";
        let head = |name: &str| format!("ruleset \"{name}\" {{\n}}\n");
        let hunt = put("hunt/hunt.rules.hcl", &(head("hunt") + import));
        put("raid/raid.rules.hcl", &(head("raid") + import));
        put("quest/quest.rules.hcl", &head("quest"));
        let zones = put("shared/zones.rules.hcl", "enum \"zone\" { values = [\"a\"] }\n");
        let mut documents = Documents::default();
        let text = std::fs::read_to_string(uri::path(&zones).unwrap()).unwrap();
        documents.open(zones.clone(), 1, text).unwrap();
        let mut rulesets = Rulesets::default();
        let root = |name: &str| Root::Folder(dir.path().join(name));
        let both = [root("hunt"), root("raid")];
        // Both importers are found although neither is open, also after invalidation.
        for _ in 0..2 {
            assert_eq!(rulesets.roots(&zones, &documents), both);
            assert_eq!(rulesets.resolve(&documents), both);
            rulesets.invalidate();
        }
        // Adding or removing an import takes effect before the file is saved.
        let quest = uri::of(&dir.path().join("quest/quest.rules.hcl")).unwrap();
        documents.open(quest.clone(), 1, head("quest") + import).unwrap();
        documents.open(hunt.clone(), 1, head("hunt")).unwrap();
        rulesets.invalidate();
        let resolved = [root("hunt"), root("quest"), root("raid")];
        assert_eq!(rulesets.resolve(&documents), resolved);
        assert_eq!(rulesets.roots(&zones, &documents), [root("quest"), root("raid")]);
        let change = lsp_types::TextDocumentContentChangeEvent {
            range: None,
            range_length: None,
            text: head("quest"),
        };
        let encoding = cairn_ruleset::lang::ide::Encoding::Utf8;
        documents.change(&quest, 2, vec![change], encoding).unwrap();
        rulesets.invalidate_document(&quest);
        assert_eq!(rulesets.resolve(&documents), resolved);
        assert_eq!(rulesets.roots(&zones, &documents), [root("raid")]);
    }

    #[test]
    fn open_documents_override_disk_and_hidden_files_are_ignored() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("a.rules.hcl"), "ruleset \"disk\" {\n}").unwrap();
        std::fs::write(dir.path().join("b.rules.hcl"), "").unwrap();
        let mut documents = Documents::default();
        for (name, text) in [("a.rules.hcl", "open"), (".c.rules.hcl", "x"), ("d.rules.hcl", "new")]
        {
            let uri = uri::of(&dir.path().join(name)).unwrap();
            documents.open(uri, 1, text.into()).unwrap();
        }
        let mut rulesets = Rulesets::default();
        let root = Root::Folder(dir.path().into());
        let analysis = rulesets.analysis(&root, &documents);
        let texts: Vec<(&str, &str)> = analysis
            .sources()
            .iter()
            .map(|source| (source.name.as_str(), source.text.as_str()))
            .collect();
        assert_eq!(texts, [("a.rules.hcl", "open"), ("b.rules.hcl", ""), ("d.rules.hcl", "new")]);
    }
}
