//! The existing rules in an import's target folder, which stay unchanged and keep their names.

use std::collections::BTreeSet;

use super::naming::NameAllocator;
use super::table_names::TableNames;
use super::{ImportError, Target, source};
use crate::lang::{self, Checked, SUFFIX, Source, scan_blocks};

/// Stem of the file with the `ruleset` block.
pub(super) const RULESET_STEM: &str = "ruleset";

/// Returns the name and context from the `ruleset` block in `sources`.
#[must_use]
pub fn ruleset(sources: &[Source]) -> Option<(String, String)> {
    sources.iter().find_map(|source| {
        let blocks = scan_blocks(&source.text);
        let block = blocks.iter().find(|block| block.kind == "ruleset")?;
        Some((block.label.clone(), block.text(&source.text, "context").unwrap_or_default()))
    })
}

/// The files among `found` that an earlier import generated from the same documents as `files`, and that `files`
/// do not replace. They would repeat declarations, or keep ones that the documents no longer have.
#[must_use]
pub fn superseded<'s>(found: &'s [Source], files: &[Source]) -> Vec<&'s Source> {
    let origins: BTreeSet<String> = files.iter().filter_map(origin).collect();
    let is_superseded = |old: &&Source| {
        origin(old).is_some_and(|path| origins.contains(&path))
            && files.iter().all(|file| file.name != old.name)
    };
    found.iter().filter(is_superseded).collect()
}

fn origin(file: &Source) -> Option<String> {
    source::origin(&file.text).map(normalized)
}

/// Normalizes `./db/a.yml` and `db\a.yml` to `db/a.yml`.
fn normalized(path: &str) -> String {
    path.split(['/', '\\']).filter(|part| *part != ".").collect::<Vec<_>>().join("/")
}

/// The existing source files that an import keeps.
pub(super) struct Existing<'s> {
    sources: Vec<&'s Source>,
    /// The kind and name of each top-level block.
    blocks: BTreeSet<(String, String)>,
}

impl<'s> Existing<'s> {
    /// Excludes the files that an earlier import generated from `paths`, which are regenerated under the same
    /// names.
    ///
    /// # Errors
    /// [`ImportError::OtherRuleset`] if `found` belongs to a different rule set.
    pub(super) fn new(
        found: &'s [Source],
        paths: &[&str],
        target: &Target,
    ) -> Result<Existing<'s>, ImportError> {
        if let Some((actual, _)) = ruleset(found).filter(|(name, _)| *name != target.ruleset) {
            return Err(ImportError::OtherRuleset { actual, expected: target.ruleset.clone() });
        }
        let reimported: BTreeSet<String> =
            paths.iter().map(|path| normalized(&source::comment_text(path))).collect();
        let is_kept =
            |source: &&Source| origin(source).is_none_or(|path| !reimported.contains(&path));
        let mut sources: Vec<&Source> = found.iter().filter(is_kept).collect();
        let blocks = |sources: &[&Source]| {
            let blocks = sources.iter().flat_map(|source| scan_blocks(&source.text));
            blocks.map(|block| (block.kind.to_owned(), block.label)).collect::<BTreeSet<_>>()
        };
        let mut declared = blocks(&sources);
        if !declared.iter().any(|(kind, _)| kind == "ruleset") {
            // The import will overwrite this file.
            sources.retain(|source| source.name != format!("{RULESET_STEM}{SUFFIX}"));
            declared = blocks(&sources);
        }
        Ok(Existing { sources, blocks: declared })
    }

    pub(super) fn has_ruleset_block(&self) -> bool {
        self.blocks.iter().any(|(kind, _)| kind == "ruleset")
    }

    pub(super) fn has(&self, kind: &str, name: &str) -> bool {
        self.blocks.contains(&(kind.to_owned(), name.to_owned()))
    }

    /// Returns a name allocator with the existing names of `kinds` reserved.
    pub(super) fn naming(&self, kinds: &[&str]) -> NameAllocator {
        let mut naming = NameAllocator::default();
        for (_, name) in self.blocks.iter().filter(|(kind, _)| kinds.contains(&kind.as_str())) {
            naming.reserve(name);
        }
        naming
    }

    pub(super) fn table_names(&self) -> TableNames {
        TableNames::of(self.sources.iter().copied())
    }

    /// Returns a name allocator with the existing file stems and [`RULESET_STEM`] reserved.
    pub(super) fn file_names(&self) -> NameAllocator {
        let mut naming = NameAllocator::default();
        naming.reserve(RULESET_STEM);
        for source in &self.sources {
            naming.reserve(source.name.strip_suffix(SUFFIX).unwrap_or(&source.name));
        }
        naming
    }

    /// Compiles the generated files together with the existing files.
    pub(super) fn check(&self, generated: &[Source]) -> Checked {
        let all: Vec<Source> =
            generated.iter().chain(self.sources.iter().copied()).cloned().collect();
        lang::check_declarations(&all)
    }

    /// Returns the first error in an existing file.
    pub(super) fn first_error(&self, checked: &Checked) -> Option<ImportError> {
        checked.errors().find_map(|error| {
            let file = checked.files.get(error.span.file as usize)?;
            let is_existing = self.sources.iter().any(|source| source.name == *file);
            let (file, first) = (file.clone(), error.message.clone());
            is_existing.then_some(ImportError::Beside { file, first })
        })
    }
}
