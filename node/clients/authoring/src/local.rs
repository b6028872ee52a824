//! Compiles rules locally and renders the diagnostics.

use std::path::Path;

use cairn_cli::output;
use cairn_merkle::Digest;
use cairn_ruleset::emit::{BuildError, Built};
use cairn_ruleset::envelope::MANIFEST_DOMAIN;
use cairn_ruleset::upload::Upload;
use cairn_runtime::live::Live;
use cairn_sources::{Fault, Overlooked, SourcesError};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::line_endings;
use crate::compile::{self, Compilation, CompileError};
use crate::diagnostics::{self, Tally};

/// Builds one version of a folder or a file, and prints the warnings about its table sources and plain files.
///
/// # Errors
/// Exit code 3 for compile errors, 2 for missing input.
pub fn build(path: &Path, version: &str, revision: &str) -> Result<Built, Failure> {
    bundle(path, check(path)?, version, revision)
}

/// Like [`build`], for a rule set that is already compiled.
pub fn bundle(
    path: &Path,
    compiled: Compilation,
    version: &str,
    revision: &str,
) -> Result<Built, Failure> {
    if compiled.program.is_some() {
        line_endings::warn(&compiled);
        for problem in compiled.diagnostics.iter().filter_map(|one| compiled.problems.of(one)) {
            let hint = problem.help.as_ref().map(|help| format!("\n  hint: {help}"));
            output::note(&format!("warning: {problem}{}", hint.unwrap_or_default()));
        }
    }
    let (_, built) =
        compiled.bundle(version, revision).map_err(|error| compile_failure(path, &error))?;
    Ok(built)
}

/// Compiles a folder or a file, and warns about ignored files. Fails only for unreadable sources.
pub fn check(path: &Path) -> Result<Compilation, Failure> {
    checked(path, compile::check(path))
}

/// Like [`check`], for an [earlier version](compile::check_earlier).
pub fn check_earlier(path: &Path) -> Result<Compilation, Failure> {
    checked(path, compile::check_earlier(path, Default::default()))
}

fn checked(path: &Path, read: Result<Compilation, SourcesError>) -> Result<Compilation, Failure> {
    let compiled = read.map_err(|error| unreadable(path, &error))?;
    warn_ignored(&compiled.inputs.overlooked(path, &compiled.sources));
    Ok(compiled)
}

/// Warns about files that look like rule files but are not compiled.
pub fn warn_ignored(found: &[Overlooked]) {
    for one in found {
        output::note(&format!("warning: {one}\n  hint: {}", one.hint()));
    }
}

/// Loads a bundle for local queries.
///
/// # Errors
/// Exit code 3 for a bundle that a node would reject.
pub fn load_upload(upload: Upload, compile_fragments: bool) -> Result<Live, Failure> {
    let built = Built { manifest: upload.manifest, blobs: upload.blobs };
    let digest = Digest::derive(MANIFEST_DOMAIN, &[&built.manifest.encode()]);
    Live::local(&built.manifest, &built.blobs, digest, compile_fragments).map_err(|reason| {
        Failure::new(Exit::Findings, format!("a node would reject this version: {reason}"))
            .hint("build it again with this version of cairn")
    })
}

pub fn compile_failure(path: &Path, error: &CompileError) -> Failure {
    match error {
        CompileError::Sources(error) => unreadable(path, error),
        CompileError::Rules(compiled) => invalid_rules(path, compiled),
        CompileError::Build(BuildError::Bundle(error)) => {
            let path = path.display();
            let message = format!("{path} cannot be built: the bundle is over a limit: {error}");
            Failure::new(Exit::Findings, message).hint(error.hint())
        }
        CompileError::Build(error) => {
            Failure::new(Exit::Findings, format!("{} cannot be built: {error}", path.display()))
                .hint("split the rules into more files, or into two rule sets")
        }
    }
}

/// Builds a failure that carries the rendered diagnostics.
pub fn invalid_rules(path: &Path, compiled: &Compilation) -> Failure {
    let tally = Tally::of(&compiled.diagnostics);
    let mut failure =
        Failure::new(Exit::Findings, format!("{} has {}", path.display(), tally.show()))
            .hint("fix the errors above");
    if let Some(explain) = diagnostics::explain(&compiled.diagnostics) {
        failure = failure.hint(format!("fix the errors above\n  {explain}"));
    }
    failure.findings =
        diagnostics::findings(&compiled.sources, &compiled.diagnostics, &compiled.problems);
    failure.rendered = Some(diagnostics::render(
        &compiled.sources,
        &compiled.diagnostics,
        &compiled.problems,
        false,
    ));
    failure
}

pub fn unreadable(path: &Path, error: &SourcesError) -> Failure {
    match error {
        SourcesError::Missing { .. } => Failure::usage(error.to_string())
            .hint("name a folder with *.rules.hcl files, or one such file"),
        SourcesError::Empty { .. } => {
            let hint = match cairn_sources::overlooked(path, &[]).first() {
                Some(near) => format!("{near}; {}", near.hint()),
                None => "rules live in files that end in .rules.hcl".to_owned(),
            };
            Failure::usage(error.to_string()).hint(hint)
        }
        SourcesError::TestsOnly { is_folder: true, .. } => Failure::usage(error.to_string())
            .hint("pass the folder of the rules; tests are found in it and in its subfolders"),
        SourcesError::TestsOnly { path, is_folder: false } => {
            let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
            Failure::usage(error.to_string()).hint(format!(
                "give the folder of its rules: `{}`",
                folder.unwrap_or(Path::new(".")).display()
            ))
        }
        SourcesError::Faults(faults) => {
            let first = faults.first().map_or("", Fault::hint);
            let message = format!("{} cannot be read:\n{error}", path.display());
            Failure::new(Exit::Findings, message).hint(first)
        }
    }
}
