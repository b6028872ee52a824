//! Compiles a rule directory to a program, and a program to a bundle, for every subcommand.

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

/// The result of compiling a rule set.
#[derive(Debug)]
pub struct Compilation {
    /// The source files, sorted by name. Spans index into this list.
    pub sources: Vec<Source>,
    pub diagnostics: Vec<Diagnostic>,
    /// The program; absent when there is an error.
    pub program: Option<Program>,
    /// The source text of the declarations, for reports.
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

/// A failure to build a bundle from a rule set.
#[derive(Debug, thiserror::Error)]
pub enum CompileError {
    /// The files could not be read.
    #[error(transparent)]
    Sources(#[from] SourcesError),
    #[error("the rules have errors")]
    Rules(Box<Compilation>),
    /// The rules are valid, but exceed a bundle limit.
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// Reads and checks a folder or a file.
///
/// # Errors
/// If a file cannot be read. Compile errors are returned in [`Compilation::diagnostics`].
pub fn check(path: &Path) -> Result<Compilation, SourcesError> {
    Ok(check_at(path, cairn_sources::read(path)?, Options::default()))
}

/// Like [`check`], for an earlier version that is only compared. It may have secrets and
/// [mistakes](Options::earlier), which a release may not.
pub fn check_earlier(path: &Path, mut options: Options) -> Result<Compilation, SourcesError> {
    options.earlier = true;
    Ok(check_at(path, cairn_sources::read(path)?, options))
}

/// Checks the sources of the rule set at `path`, and reads the content that they name.
pub fn check_at(path: &Path, mut sources: Vec<Source>, options: Options) -> Compilation {
    let folder = Folder::new(path);
    let folder = if options.earlier { folder.allowing_secrets() } else { folder };
    // Spans index the files in name order.
    sources.sort();
    let lang::Compiled { tested, content, problems, .. } =
        lang::compile(&sources, &folder, options);
    let lang::Tested { checked, cases, trace } = tested;
    let lang::Checked { program, outline, diagnostics, .. } = checked;
    let inputs = folder.into_snapshot();
    Compilation { sources, diagnostics, program, outline, cases, trace, content, problems, inputs }
}

/// Checks sources that have no folder. A `files` or `data_table` block is an error.
pub fn check_sources(sources: Vec<Source>) -> Compilation {
    // The empty path never exists.
    check_at(Path::new(""), sources, Options::default())
}

impl Compilation {
    /// Returns the program, or the diagnostics as [`CompileError::Rules`].
    pub fn program(self) -> Result<Program, CompileError> {
        match self.program {
            Some(program) => Ok(program),
            None => Err(CompileError::Rules(Box::new(self))),
        }
    }

    /// Builds a version's bundle with its content. Equal inputs, version and revision give equal bytes.
    pub fn bundle(self, version: &str, revision: &str) -> Result<(Program, Built), CompileError> {
        let Some(program) = self.program else { return Err(CompileError::Rules(Box::new(self))) };
        let built = with_content(bundle(&program, version, revision)?, &self.content)?;
        Ok((program, built))
    }
}

/// Adds the content to a bundle of rules. Fails if the bundle then exceeds a limit.
pub fn with_content(mut built: Built, content: &[u8]) -> Result<Built, BuildError> {
    chunk::attach(content, &mut built.manifest, &mut built.blobs)?;
    Ok(built)
}

/// Builds a bundle without content, for local evaluation. Use [`Compilation::bundle`] for a publishable version.
pub fn bundle(program: &Program, version: &str, revision: &str) -> Result<Built, BuildError> {
    emit::bundle(program, version, provenance(revision))
}

pub fn provenance(revision: &str) -> Provenance {
    Provenance { revision: revision.to_owned(), builder: BUILDER.to_owned() }
}

#[cfg(test)]
mod tests {
    use cairn_ruleset::envelope::Envelope;

    use super::*;

    /// The expected digest is from `cairn build` 0.1.0. The golden sources must never change.
    #[test]
    fn unchanged_source_keeps_its_digest() {
        let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/digest");
        let manifest = check(&rules).unwrap().bundle("1.4.2", "abc123").unwrap().1.manifest;
        let expected = "f3ec8a86d7a8e302a9eeaa5cc47475b4718bf02f1fc497f19ceac9f32782db0d";
        assert_eq!(Envelope::seal(&manifest, &[]).unwrap().digest().to_string(), expected);
    }
}
