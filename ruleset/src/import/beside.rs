//! The existing rules in an import's target folder, which stay unchanged and keep their names.

use std::collections::BTreeSet;

use super::naming::Naming;
use super::table_names::TableNames;
use super::{ImportError, Target, source};
use crate::lang::{self, Checked, SUFFIX, Source, written};

/// Name of the file with the `ruleset` block.
pub(super) const HEAD: &str = "ruleset";

/// The rule set that sources belong to: its name and its context.
#[must_use]
pub fn ruleset(sources: &[Source]) -> Option<(String, String)> {
    sources.iter().find_map(|source| {
        let blocks = written(&source.text);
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

/// One spelling for `db/a.yml`, `./db/a.yml` and `db\a.yml`.
fn normalized(path: &str) -> String {
    path.split(['/', '\\']).filter(|part| *part != ".").collect::<Vec<_>>().join("/")
}

/// What stays of them.
pub(super) struct Beside<'s> {
    sources: Vec<&'s Source>,
    /// Kinds and names of their blocks.
    blocks: BTreeSet<(String, String)>,
}

impl<'s> Beside<'s> {
    /// Files that an earlier import made of these documents do not stay: they are made again, under the
    /// same names.
    ///
    /// # Errors
    /// [`ImportError::OtherRuleset`] when the target is another rule set.
    pub(super) fn new(
        found: &'s [Source],
        paths: &[&str],
        target: &Target,
    ) -> Result<Beside<'s>, ImportError> {
        if let Some((actual, _)) = ruleset(found).filter(|(name, _)| *name != target.ruleset) {
            return Err(ImportError::OtherRuleset { actual, expected: target.ruleset.clone() });
        }
        let again: BTreeSet<String> =
            paths.iter().map(|path| normalized(&source::remark(path))).collect();
        let stays = |source: &&Source| origin(source).is_none_or(|path| !again.contains(&path));
        let mut sources: Vec<&Source> = found.iter().filter(stays).collect();
        let blocks = |sources: &[&Source]| {
            let blocks = sources.iter().flat_map(|source| written(&source.text));
            blocks.map(|block| (block.kind.to_owned(), block.label)).collect::<BTreeSet<_>>()
        };
        let mut held = blocks(&sources);
        if !held.iter().any(|(kind, _)| kind == "ruleset") {
            // It is written now.
            sources.retain(|source| source.name != format!("{HEAD}{SUFFIX}"));
            held = blocks(&sources);
        }
        Ok(Beside { sources, blocks: held })
    }

    /// Whether the `ruleset` block is among them.
    pub(super) fn has_head(&self) -> bool {
        self.blocks.iter().any(|(kind, _)| kind == "ruleset")
    }

    pub(super) fn has(&self, kind: &str, name: &str) -> bool {
        self.blocks.contains(&(kind.to_owned(), name.to_owned()))
    }

    /// The names of some kinds, taken.
    pub(super) fn naming(&self, kinds: &[&str]) -> Naming {
        let mut naming = Naming::default();
        for (_, name) in self.blocks.iter().filter(|(kind, _)| kinds.contains(&kind.as_str())) {
            naming.take(name);
        }
        naming
    }

    pub(super) fn table_names(&self) -> TableNames {
        TableNames::of(self.sources.iter().copied())
    }

    /// The names of their files, taken, and that of the head.
    pub(super) fn file_names(&self) -> Naming {
        let mut naming = Naming::default();
        naming.take(HEAD);
        for source in &self.sources {
            naming.take(source.name.strip_suffix(SUFFIX).unwrap_or(&source.name));
        }
        naming
    }

    /// Compiles new files together with them.
    pub(super) fn check(&self, made: &[Source]) -> Checked {
        let all: Vec<Source> = made.iter().chain(self.sources.iter().copied()).cloned().collect();
        lang::check_declarations(&all)
    }

    /// The first mistake that is theirs.
    pub(super) fn fault(&self, checked: &Checked) -> Option<ImportError> {
        checked.errors().find_map(|error| {
            let file = checked.files.get(error.span.file as usize)?;
            let is_theirs = self.sources.iter().any(|source| source.name == *file);
            let (file, first) = (file.clone(), error.message.clone());
            is_theirs.then_some(ImportError::Beside { file, first })
        })
    }
}
