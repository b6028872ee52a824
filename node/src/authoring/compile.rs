//! Compiles a rule directory to a program, and a program to a bundle. Every subcommand, including `dev`,
//! builds through this module.

use std::path::Path;

use cairn_ruleset::cases::Case;
use cairn_ruleset::content::chunk;
use cairn_ruleset::emit::{self, BuildError, Built};
use cairn_ruleset::ir::Program;
use cairn_ruleset::lang::{self, Diagnostic, Options, Outline, Problems, Source, Trace};
use cairn_ruleset::manifest::Provenance;
use cairn_sources::{Folder, Snapshot, SourcesError};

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
    /// The test cases, if they were requested and there is no error.
    pub cases: Vec<Case>,
    /// The location of every expression, if it was requested and there is no error.
    pub trace: Option<Trace>,
    /// The encoded files, data tables, and text and list parameters.
    pub content: Vec<u8>,
    /// The real locations of the diagnostics about table sources and plain files.
    pub problems: Problems,
    /// The table sources, plain files and schemas that were read.
    pub inputs: Snapshot,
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
    Ok(judge_at(path, cairn_sources::read(path)?, Options::default()))
}

/// Checks the sources of the rule set at `path`, and reads the content that they name.
pub fn judge_at(path: &Path, mut sources: Vec<Source>, options: Options) -> Judged {
    // Spans count files in order of their names.
    sources.sort();
    let folder = Folder::new(path);
    let lang::Compiled { tested, content, problems, .. } =
        lang::compile(&sources, &folder, options);
    let lang::Tested { checked, cases, trace } = tested;
    let lang::Checked { program, outline, diagnostics, .. } = checked;
    let inputs = folder.into_snapshot();
    Judged { sources, diagnostics, program, outline, cases, trace, content, problems, inputs }
}

/// Checks sources that have no folder. A `files` or `data_table` block is an error.
pub fn judge_sources(sources: Vec<Source>) -> Judged {
    // The empty path never exists.
    judge_at(Path::new(""), sources, Options::default())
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

    /// Builds the bundle of one version with its content. Equal inputs, version and revision give equal
    /// bytes.
    ///
    /// # Errors
    /// If there are errors, or the bundle is over a limit.
    pub fn bundle(self, version: &str, revision: &str) -> Result<(Program, Built), CompileError> {
        let Some(program) = self.program else { return Err(CompileError::Rules(Box::new(self))) };
        let built = with_content(bundle(&program, version, revision)?, &self.content)?;
        Ok((program, built))
    }
}

/// Adds the content to a bundle of rules.
///
/// # Errors
/// If the bundle is then over a limit.
pub fn with_content(mut built: Built, content: &[u8]) -> Result<Built, BuildError> {
    chunk::attach(content, &mut built.manifest, &mut built.blobs)?;
    Ok(built)
}

/// Builds a bundle of the rules alone, to evaluate them. A version comes from [`Judged::bundle`].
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
        let manifest = judge(&rules).unwrap().bundle("1.4.2", "abc123").unwrap().1.manifest;
        let expected = "f3ec8a86d7a8e302a9eeaa5cc47475b4718bf02f1fc497f19ceac9f32782db0d";
        assert_eq!(Envelope::seal(&manifest, &[]).unwrap().digest().to_string(), expected);
    }
}
