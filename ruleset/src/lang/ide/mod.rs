//! Editor support: one analysis of a whole rule set, and pure queries on it.
//!
//! Every result comes from what the checker recorded (`super::check::index`) or, where a statement is half
//! written and the parser abandoned it, from the tokens before the cursor (`cursor`). Locations are
//! byte offsets; `lines` translates them to the positions that editors use. Nothing here reads a
//! file or a clock, and no offset in any text panics.

mod complete;
mod content;
mod cursor;
mod describe;
mod hover;
mod keywords;
mod lines;
mod navigate;
mod outline;
mod recorded;
#[cfg(test)]
mod reference;
mod rename;
mod targeting;

pub use complete::{Completion, CompletionKind};
pub use hover::Hover;
pub use keywords::{Vocabulary, vocabulary};
pub use lines::{Encoding, LineStarts, Lines};
pub use outline::{Fold, Outline};
pub use rename::RenameError;

use super::cases::Case;
use super::check::index::Index;
use super::declare::content::Access;
use super::declare::scope::Scope;
use super::syntax::tree::Tree;
use super::{Checked, Diagnostic, Problems, Source, Span};
use crate::data::Inputs;
use crate::ir::Program;
use recorded::{Recorded, Recorder};

/// A checked rule set, with the data needed to answer editor queries.
pub struct Analysis {
    sources: Vec<Source>,
    trees: Vec<Tree>,
    scope: Scope,
    index: Index,
    checked: Checked,
    cases: Vec<Case>,
    problems: Problems,
    /// `None` for an analysis without inputs.
    table_sources: Option<Recorded>,
}

impl Analysis {
    /// Checks a rule set like [`super::check()`], and also indexes every name and expression. `files`,
    /// `data_table` and targeting are errors; see [`Analysis::with_inputs`].
    pub fn new(sources: Vec<Source>) -> Analysis {
        Analysis::of(sources, Access::Refuse)
    }

    /// As [`Analysis::new`], and checks the table sources and plain files that the rule set names.
    pub fn with_inputs(sources: Vec<Source>, inputs: &dyn Inputs) -> Analysis {
        let recorder = Recorder { inputs, recorded: Default::default() };
        let analysis = Analysis::of(sources, Access::Read(&recorder));
        Analysis { table_sources: Some(recorder.recorded.into_inner()), ..analysis }
    }

    fn of(mut sources: Vec<Source>, access: Access<'_>) -> Analysis {
        sources.sort();
        let sorted: Vec<&Source> = sources.iter().collect();
        let mut cases = Vec::new();
        let (checked, mut session, scope) = super::run(
            &sorted,
            access,
            super::Record { index: true, ..Default::default() },
            |session, scope, program, valid| {
                // Index the names in tests even if the rules have errors, but then discard the tests'
                // diagnostics, which are unreliable.
                let count = session.diagnostic_count();
                cases = super::cases::read(session, scope, program);
                if !valid {
                    session.truncate_diagnostics(count);
                }
                scope.content.drop_data();
            },
        );
        if checked.program.is_none() {
            cases.clear();
        }
        let index = session.index.take().unwrap_or_default();
        let trees = session.files.into_iter().map(|file| file.tree).collect();
        let problems = session.problems;
        Analysis { sources, trees, scope, index, checked, cases, problems, table_sources: None }
    }

    /// The real locations of the diagnostics about table sources and plain files.
    pub fn problems(&self) -> &Problems {
        &self.problems
    }

    /// Returns the sources, sorted by name. [`Span::file`] is an index into them.
    pub fn sources(&self) -> &[Source] {
        &self.sources
    }

    /// Returns all errors and warnings.
    pub fn diagnostics(&self) -> &[Diagnostic] {
        &self.checked.diagnostics
    }

    /// Returns the program, or `None` if there are errors.
    pub fn program(&self) -> Option<&Program> {
        self.checked.program.as_ref()
    }

    /// Returns all test cases; empty if there are errors.
    pub fn cases(&self) -> &[Case] {
        &self.cases
    }

    /// Returns the index of the file called `name`.
    pub fn file(&self, name: &str) -> Option<u32> {
        let at = self.sources.iter().position(|source| source.name == name)?;
        u32::try_from(at).ok()
    }

    /// Returns the text of a file; empty for an unknown index.
    pub fn text(&self, file: u32) -> &str {
        self.sources.get(file as usize).map_or("", |source| source.text.as_str())
    }

    /// Returns the text at `span`; empty for an invalid span.
    pub fn slice(&self, span: Span) -> &str {
        self.text(span.file).get(span.start as usize..span.end as usize).unwrap_or("")
    }
}

#[cfg(test)]
mod tests;
