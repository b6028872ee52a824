//! Renames a symbol in all files, or reports why it cannot.
//!
//! The naming rules are not duplicated here: the edits are applied to a copy, the copy is checked,
//! and any new error rejects the rename.

use std::collections::{BTreeMap, BTreeSet};

use super::Analysis;
use crate::draw_keys::draw_keys;
use crate::lang::check::index::Symbol;
use crate::lang::declare::content::Access;
use crate::lang::diagnostics::names;
use crate::lang::limits::NAME_BYTES_MAX;
use crate::lang::{Code, Compiled, Diagnostic, Edit, Options, Severity, Source, Span, compile};

/// The reason that a rename was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenameError {
    /// There is no declared name at the position.
    #[error("nothing here can be renamed: put the cursor on the name of a declaration")]
    Nothing,
    /// The new name is not a valid name.
    #[error(
        "`{name}` is not a valid name: names are a to z, 0 to 9 and `_`, begin with a letter, and have at most {NAME_BYTES_MAX} bytes"
    )]
    Malformed {
        /// The first 60 characters of the new name.
        name: String,
    },
    /// The rename would introduce a compile error.
    #[error("renaming to `{name}` is refused: {message} ({code})")]
    Refused {
        /// The new name.
        name: String,
        /// The message of the new error.
        message: String,
        /// The code of the new error.
        code: Code,
    },
}

impl Analysis {
    /// Returns the span and text of the name that a rename at this position would change.
    ///
    /// # Errors
    /// [`RenameError::Nothing`] if there is no declared name at the position.
    pub fn prepare_rename(&self, file: u32, offset: u32) -> Result<(Span, String), RenameError> {
        let (span, symbols) = self.index.at(file, offset).ok_or(RenameError::Nothing)?;
        let declared = symbols.iter().any(|symbol| self.index.declaration(*symbol).is_some());
        if !declared {
            return Err(RenameError::Nothing);
        }
        Ok((span, self.slice(span).to_owned()))
    }

    /// Returns the sorted edits that rename the symbol at a position in all files. Rechecks the rule set.
    ///
    /// # Errors
    /// Fails if there is no symbol, `name` is invalid, or the rename would introduce an error.
    pub fn rename(&self, file: u32, offset: u32, name: &str) -> Result<Vec<Edit>, RenameError> {
        let (_, old) = self.prepare_rename(file, offset)?;
        let edit = |span| Edit { span, text: name.to_owned() };
        let edits: Vec<Edit> = self.renamed(file, offset).into_iter().map(edit).collect();
        self.admits(&old, name, &edits)?;
        Ok(if old == name { Vec::new() } else { edits })
    }

    /// Returns the spans that a rename at this position would edit; empty if nothing can be renamed.
    pub fn renamed(&self, file: u32, offset: u32) -> BTreeSet<Span> {
        if self.prepare_rename(file, offset).is_err() {
            return BTreeSet::new();
        }
        let symbols = self.index.at(file, offset).map(|(_, symbols)| symbols).unwrap_or_default();
        self.occurrences(&self.linked_symbols(symbols), true)
    }

    /// Validates renaming `old` to `name` with `edits`, which must be sorted and disjoint. Rechecks the rule
    /// set.
    ///
    /// # Errors
    /// [`RenameError::Malformed`], [`RenameError::Refused`].
    pub fn admits(&self, old: &str, name: &str, edits: &[Edit]) -> Result<(), RenameError> {
        if !names::is_name(name) || name.len() > NAME_BYTES_MAX {
            return Err(RenameError::Malformed { name: name.chars().take(60).collect() });
        }
        if old == name {
            return Ok(());
        }
        let after = self.check_edited(edits, Options::CASES).tested.checked;
        match new_error(self.diagnostics(), &after.diagnostics) {
            None => Ok(()),
            Some(error) => Err(RenameError::Refused {
                name: name.to_owned(),
                message: error.message.clone(),
                code: error.code,
            }),
        }
    }

    /// Whether a rename changes random results. `chance`, `pick` and loot are seeded by the rule's name,
    /// `bucket` by the enclosing declaration's, jitter by the timer's, and a share or an experiment without an
    /// `id` by its own. Rechecks the rule set. If that has errors, returns true for any such declaration.
    pub fn redraws(&self, file: u32, offset: u32, edits: &[Edit]) -> bool {
        let after = self.check_edited(edits, Options::default());
        if let (Some(old), Some(new)) = (self.program(), &after.tested.checked.program) {
            let (was, is) = (self.targeting(), &after.targeting);
            return draw_keys(old) != draw_keys(new)
                || was.audiences.iter().zip(&is.audiences).any(|(a, b)| a.members != b.members)
                || was.experiments.iter().zip(&is.experiments).any(|(a, b)| a.salt != b.salt);
        }
        let symbols = self.index.at(file, offset).map(|(_, symbols)| symbols).unwrap_or_default();
        symbols.iter().any(|symbol| {
            matches!(
                symbol,
                Symbol::Rule(_)
                    | Symbol::Condition(_)
                    | Symbol::Table(_)
                    | Symbol::Timer(_)
                    | Symbol::Audience(_)
                    | Symbol::Experiment(_)
            )
        })
    }

    /// Checks the edited sources against the unchanged table sources, whose cells may use the old name.
    fn check_edited(&self, edits: &[Edit], options: Options) -> Compiled {
        let access =
            self.table_sources.as_ref().map_or(Access::Refuse, |tables| Access::Read(tables));
        compile::run(&self.edited(edits), access, options)
    }

    /// Returns the sources after applying `edits`, which must be sorted and disjoint.
    pub fn edited(&self, edits: &[Edit]) -> Vec<Source> {
        let mut sources = self.sources.clone();
        for edit in edits.iter().rev() {
            let (start, end) = (edit.span.start as usize, edit.span.end as usize);
            if let Some(source) = sources.get_mut(edit.span.file as usize)
                && source.text.get(start..end).is_some()
            {
                source.text.replace_range(start..end, &edit.text);
            }
        }
        sources
    }
}

/// Returns an error whose code occurs more often in `after` than in `before`. Comparing messages is not
/// enough, because they quote names.
fn new_error<'d>(before: &[Diagnostic], after: &'d [Diagnostic]) -> Option<&'d Diagnostic> {
    let mut known: BTreeMap<Code, usize> = BTreeMap::new();
    let is_error = |found: &&Diagnostic| found.severity == Severity::Error;
    for found in before.iter().filter(is_error) {
        *known.entry(found.code).or_default() += 1;
    }
    let old: Vec<&str> = before.iter().map(|found| found.message.as_str()).collect();
    let mut counts: BTreeMap<Code, Vec<&Diagnostic>> = BTreeMap::new();
    for found in after.iter().filter(is_error) {
        counts.entry(found.code).or_default().push(found);
    }
    counts.into_iter().find_map(|(code, found)| {
        if found.len() <= known.get(&code).copied().unwrap_or(0) {
            return None;
        }
        let fresh = found.iter().find(|found| !old.contains(&found.message.as_str()));
        fresh.or(found.first()).copied()
    })
}
