//! Test failures, shown at the failing expectation until the next edit.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_ruleset::lang::Span;
use cairn_ruleset::lang::ide::Analysis;
use lsp_types::{DiagnosticSeverity, Uri};

use crate::convert::Convert;
use crate::job::{self, Report};
use crate::root::Root;

/// Test failures by rule set.
#[derive(Default)]
pub(super) struct Failures(BTreeMap<Root, Failed>);

/// The test failures of one rule set.
struct Failed {
    /// The analysis that the tests ran against.
    analysis: Arc<Analysis>,
    tests: BTreeMap<String, Vec<(Span, String)>>,
}

impl Failures {
    /// Drops the failures of rule sets that are no longer open.
    pub(super) fn retain(&mut self, open: &[Root]) {
        self.0.retain(|root, _| open.contains(root));
    }

    /// Stores a test's failures, replacing those of its previous run.
    pub(super) fn record(&mut self, root: Root, analysis: Arc<Analysis>, report: Report) {
        let previous =
            self.0.remove(&root).filter(|previous| job::is_same(&previous.analysis, &analysis));
        let mut tests = previous.map(|previous| previous.tests).unwrap_or_default();
        tests.insert(report.test, report.spans);
        self.0.insert(root, Failed { analysis, tests });
    }

    /// Returns the failures as diagnostics, with their canonical URIs. Discards them if the rule set has
    /// changed since the run.
    pub(super) fn diagnostics(
        &mut self,
        root: &Root,
        convert: &Convert<'_>,
    ) -> Vec<(Uri, lsp_types::Diagnostic)> {
        let Some(failed) = self.0.get(root) else { return Vec::new() };
        if !job::is_same(&failed.analysis, convert.analysis) {
            self.0.remove(root);
            return Vec::new();
        }
        let found = failed.tests.values().flatten().filter_map(|(span, message)| {
            let found = lsp_types::Diagnostic {
                range: convert.range(*span),
                severity: Some(DiagnosticSeverity::ERROR),
                source: Some("cairn test".to_owned()),
                message: message.clone(),
                ..lsp_types::Diagnostic::default()
            };
            Some((convert.key(span.file)?, found))
        });
        found.collect()
    }
}
