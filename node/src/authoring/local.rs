//! Compiles rules locally and renders the diagnostics.

use std::path::Path;

use cairn_merkle::Digest;
use cairn_ruleset::emit::{BuildError, Built};
use cairn_ruleset::envelope::MANIFEST_DOMAIN;
use cairn_ruleset::upload::Upload;
use cairn_runtime::live::Live;
use cairn_sources::{Fault, Overlooked, SourcesError};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::{line_endings, version};
use crate::authoring::compile::{self, CompileError, Judged};
use crate::authoring::diagnostics::{self, Tally};
use crate::output;

/// Builds one version of a folder or a file, and prints the warnings about its table sources and plain files.
///
/// # Errors
/// Exit code 3 with every finding, 2 when there is nothing to read.
pub fn build(path: &Path, version: &str, revision: &str) -> Result<Built, Failure> {
    bundle(path, judged(path)?, version, revision)
}

/// As [`build`], for a rule set that has been checked.
pub(super) fn bundle(
    path: &Path,
    judged: Judged,
    version: &str,
    revision: &str,
) -> Result<Built, Failure> {
    if judged.program.is_some() {
        line_endings::warn(&judged);
        for problem in judged.diagnostics.iter().filter_map(|one| judged.problems.of(one)) {
            let hint = problem.help.as_ref().map(|help| format!("\n  hint: {help}"));
            output::note(&format!("warning: {problem}{}", hint.unwrap_or_default()));
        }
    }
    let (_, built) = judged.bundle(version, revision).map_err(|error| refused(path, &error))?;
    Ok(built)
}

/// A folder or a file that was read and judged. What looks like rules and was not read is told.
///
/// # Errors
/// As [`unreadable`].
pub fn judged(path: &Path) -> Result<Judged, Failure> {
    let judged = compile::judge(path).map_err(|error| unreadable(path, &error))?;
    overlooked(&judged.inputs.overlooked(path, &judged.sources));
    Ok(judged)
}

/// Tells which files look like rules and are not read.
pub fn overlooked(found: &[Overlooked]) {
    for one in found {
        output::note(&format!("warning: {one}\n  hint: {}", one.hint()));
    }
}

/// A folder, a rule file or a bundle file, ready to be asked.
///
/// # Errors
/// As `program`; exit code 3 for a bundle that does not hold, too.
pub fn live(path: &Path, evaluates: bool) -> Result<Live, Failure> {
    if let Some(upload) = version::upload(path)? {
        return of_upload(upload, evaluates);
    }
    let (_, built) = judged(path)?.bundle("0.0.0", "").map_err(|error| refused(path, &error))?;
    let digest = Digest::derive(MANIFEST_DOMAIN, &[&built.manifest.encode()]);
    Live::local(&built.manifest, &built.blobs, digest, evaluates).map_err(Failure::internal)
}

/// A bundle, ready to be asked.
///
/// # Errors
/// Exit code 3 for what a node would refuse.
pub fn of_upload(upload: Upload, evaluates: bool) -> Result<Live, Failure> {
    let built = Built { manifest: upload.manifest, blobs: upload.blobs };
    let digest = Digest::derive(MANIFEST_DOMAIN, &[&built.manifest.encode()]);
    Live::local(&built.manifest, &built.blobs, digest, evaluates).map_err(|reason| {
        Failure::new(Exit::Findings, format!("a node would reject this version: {reason}"))
            .hint("build it again with this version of cairn")
    })
}

/// A failed compilation.
pub fn refused(path: &Path, error: &CompileError) -> Failure {
    match error {
        CompileError::Sources(error) => unreadable(path, error),
        CompileError::Rules(judged) => wrong(path, judged),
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

/// Rules with errors.
pub fn wrong(path: &Path, judged: &Judged) -> Failure {
    let tally = Tally::of(&judged.diagnostics);
    let mut failure =
        Failure::new(Exit::Findings, format!("{} has {}", path.display(), tally.show()))
            .hint("fix the errors above");
    if let Some(explain) = diagnostics::explain(&judged.diagnostics) {
        failure = failure.hint(format!("fix the errors above\n  {explain}"));
    }
    failure.findings =
        diagnostics::findings(&judged.sources, &judged.diagnostics, &judged.problems);
    failure.rendered =
        Some(diagnostics::render(&judged.sources, &judged.diagnostics, &judged.problems, false));
    failure
}

/// A folder that could not be read.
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
