//! Compiles a rule directory to a program, and a program to a bundle. Every subcommand, including `dev`,
//! builds through this module.

use std::path::Path;

use cairn_ruleset::cases::Case;
use cairn_ruleset::emit::{self, BuildError, Built};
use cairn_ruleset::ir::Program;
use cairn_ruleset::lang::{self, Diagnostic, Outline, Source, Trace};
use cairn_ruleset::manifest::Provenance;
use cairn_sources::SourcesError;

/// The builder that manifests name. It is part of a bundle's digest, so it changes only when the compiler
/// emits different bytes for the same source, not with each release.
const BUILDER: &str = "cairn 0.1.0";

/// A folder that was read and judged.
#[derive(Debug)]
pub struct Judged {
    /// The files, sorted by name: what spans point into.
    pub sources: Vec<Source>,
    /// Everything found, warnings included.
    pub diagnostics: Vec<Diagnostic>,
    /// The program; absent when there is an error.
    pub program: Option<Program>,
    /// What its words are.
    pub outline: Outline,
}

/// Why a folder gives no bundle.
#[derive(Debug, thiserror::Error)]
pub enum CompileError {
    /// The files could not be read.
    #[error(transparent)]
    Sources(#[from] SourcesError),
    /// The rules are wrong.
    #[error("the rules have errors")]
    Rules(Box<Judged>),
    /// The rules are right and do not fit into a bundle.
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// Reads and checks a folder or a file.
///
/// # Errors
/// When a file cannot be read. Mistakes in the rules are in [`Judged::diagnostics`].
pub fn judge(path: &Path) -> Result<Judged, SourcesError> {
    Ok(judge_sources(cairn_sources::read(path)?))
}

/// Checks sources that were read.
pub fn judge_sources(mut sources: Vec<Source>) -> Judged {
    // Spans count files in order of their names.
    sources.sort();
    let checked = lang::check(&sources);
    Judged {
        sources,
        diagnostics: checked.diagnostics,
        program: checked.program,
        outline: checked.outline,
    }
}

/// Checks sources that were read, tests included.
pub fn judge_sources_with_cases(mut sources: Vec<Source>) -> (Judged, Vec<Case>) {
    sources.sort();
    let lang::Tested { checked, cases, .. } = lang::check_with_cases(&sources);
    let judged = Judged {
        sources,
        diagnostics: checked.diagnostics,
        program: checked.program,
        outline: checked.outline,
    };
    (judged, cases)
}

/// As [`judge_sources`], with a table of where everything was written; absent when there is an
/// error.
pub fn judge_sources_with_trace(sources: Vec<Source>) -> (Judged, Option<Trace>) {
    let (judged, tested) = judge_traced(sources);
    (judged, tested.1)
}

/// Rules, tests and the table of where everything was written.
pub fn judge_traced(mut sources: Vec<Source>) -> (Judged, (Vec<Case>, Option<Trace>)) {
    sources.sort();
    let lang::Tested { checked, cases, trace } = lang::check_with_trace(&sources);
    let judged = Judged {
        sources,
        diagnostics: checked.diagnostics,
        program: checked.program,
        outline: checked.outline,
    };
    (judged, (cases, trace))
}

impl Judged {
    /// The program, or the diagnostics as an error.
    ///
    /// # Errors
    /// [`CompileError::Rules`].
    pub fn program(self) -> Result<Program, CompileError> {
        match self.program {
            Some(program) => Ok(program),
            None => Err(CompileError::Rules(Box::new(self))),
        }
    }
}

/// Builds the bundle of one version. Equal sources, version and revision give equal bytes.
///
/// # Errors
/// When the rules do not fit a limit of the bundle.
pub fn bundle(program: &Program, version: &str, revision: &str) -> Result<Built, BuildError> {
    emit::bundle(program, version, provenance(revision))
}

/// Where a bundle of this program comes from.
pub fn provenance(revision: &str) -> Provenance {
    Provenance { revision: revision.to_owned(), builder: BUILDER.to_owned() }
}

#[cfg(test)]
mod tests {
    use cairn_ruleset::envelope::Envelope;

    use super::*;

    /// `cairn build` of release `712008a` (0.1.0) printed this digest for these sources, which never change.
    #[test]
    fn unchanged_source_keeps_its_digest() {
        let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/digest");
        let program = judge(&rules).unwrap().program().unwrap();
        let manifest = bundle(&program, "1.4.2", "abc123").unwrap().manifest;
        let expected = "f3ec8a86d7a8e302a9eeaa5cc47475b4718bf02f1fc497f19ceac9f32782db0d";
        assert_eq!(Envelope::seal(&manifest, &[]).unwrap().digest().to_string(), expected);
    }
}
