//! Checks and tests sources that need not be on disk yet, for the console's editor.

use std::path::Path;
use std::time::Instant;

use cairn_merkle::Digest;
use cairn_ruleset::lang::{Options, Severity, Source};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use crate::compile::{self, Compilation};
use crate::testing::{Report, run_cases, text};
use crate::{diagnostics, local};

/// A rule set that passes `cairn check` and its tests.
pub struct Draft {
    pub compiled: Compilation,
    /// Covers the rules, tests, data tables and plain files.
    pub digest: Digest,
}

impl Draft {
    /// Compiles `sources` as the rule set at `path`. The tests are not repeated if its digest is `passed`.
    ///
    /// # Errors
    /// Exit code 3, with the errors or the failed tests in [`Failure::rendered`].
    pub fn verify(
        path: &Path,
        sources: Vec<Source>,
        passed: Option<Digest>,
    ) -> Result<Draft, Failure> {
        let began = Instant::now();
        let mut compiled = compile::check_at(path, sources, Options::CASES);
        let Some(program) = &compiled.program else {
            compiled.diagnostics.retain(|found| found.severity == Severity::Error);
            return Err(rejected("the rules have errors", findings(&compiled)));
        };
        let files =
            compiled.sources.iter().flat_map(|file| [file.name.as_bytes(), file.text.as_bytes()]);
        let parts: Vec<&[u8]> = files.chain([&compiled.content[..]]).collect();
        let digest = Digest::derive("cairn 2026 draft v1", &parts);
        if passed != Some(digest) {
            compile::bundle(program, "0.0.0", "")
                .and_then(|built| compile::with_content(built, &compiled.content))
                .map_err(|error| local::compile_failure(path, &error.into()))?;
            let results = run_cases(program, &compiled.sources, &compiled.cases)?;
            let report = Report {
                ruleset: &program.ruleset,
                results: &results,
                coverage: None,
                took: began.elapsed(),
            };
            if report.failed() > 0 {
                let text = text::render(&report);
                let failed = text.split_inclusive('\n').filter(|line| !line.starts_with("ok "));
                return Err(rejected("tests fail", failed.collect()));
            }
        }
        Ok(Draft { compiled, digest })
    }

    /// The compiler's warnings as text; empty if there are none.
    pub fn warnings(&self) -> String {
        findings(&self.compiled)
    }
}

fn findings(compiled: &Compilation) -> String {
    diagnostics::render(&compiled.sources, &compiled.diagnostics, &compiled.problems, false)
}

fn rejected(message: &str, details: String) -> Failure {
    Failure { rendered: Some(details), ..Failure::new(Exit::Findings, message) }
}
