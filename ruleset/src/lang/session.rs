//! The sources of one compiler run and its diagnostics so far.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use super::check::index::{Index, Symbol};
use super::check::truth::Constancy;
use super::diagnostics::allow::Allowed;
use super::diagnostics::names;
use super::limits::ERROR_COUNT_MAX;
use super::lower::outline::Outline;
use super::lower::trace::Recorder;
use super::syntax::error_regions::ErrorRegions;
use super::syntax::literal;
use super::syntax::parser::Parse;
use super::syntax::tree::{NodeId, NodeKind, Tree};
use super::{Code, Diagnostic, Edit, Problems, Severity, Source, Span, TEST_SUFFIX};
use crate::data::Problem;

/// Maximum number of warnings per compilation. The rest appear once these are fixed.
const WARNING_COUNT_MAX: usize = 200;

/// Maximum number of labels that repeated uses can add to one diagnostic.
const LABEL_COUNT_MAX: usize = 8;

pub(crate) struct File<'a> {
    pub(crate) name: &'a str,
    pub(crate) text: &'a str,
    pub(crate) tree: Tree,
    /// Labels of blocks that failed to parse.
    pub(crate) failed_names: Vec<String>,
    pub(crate) error_regions: ErrorRegions,
    /// Sorted byte ranges of the properly terminated tests. Their errors affect nothing outside them.
    tests: Vec<(u32, u32)>,
    allowed: Allowed,
}

impl<'a> File<'a> {
    pub(crate) fn new(source: &'a Source, parse: Parse) -> File<'a> {
        let Parse { tree, errors: _, failed_names, error_regions, tests } = parse;
        let (name, text, allowed) = (&source.name, &source.text, Allowed::read(&source.text));
        File { name, text, tree, failed_names, error_regions, tests, allowed }
    }

    /// Returns an empty placeholder for a file that exceeds a limit.
    pub(crate) fn rejected(source: &'a Source) -> File<'a> {
        let mut error_regions = ErrorRegions::default();
        error_regions.truncate(0);
        let (tree, failed_names, tests) = (Tree::new(0), Vec::new(), Vec::new());
        let allowed = Allowed::default();
        File { name: &source.name, text: "", tree, failed_names, error_regions, tests, allowed }
    }

    /// Whether this is a test file, whose parse errors cannot affect the rules.
    pub(crate) fn is_test(&self) -> bool {
        self.name.ends_with(TEST_SUFFIX)
    }

    /// Whether the offset `at` is inside a properly terminated test.
    fn is_in_test(&self, at: u32) -> bool {
        let index = self.tests.partition_point(|test| test.1 < at);
        self.tests.get(index).is_some_and(|test| test.0 <= at)
    }
}

/// A reference to a syntax node in one of the session's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct At {
    pub(crate) file: u32,
    pub(crate) node: NodeId,
}

/// All files with the diagnostics about them.
pub(crate) struct Session<'a> {
    pub(crate) files: Vec<File<'a>>,
    /// Grows while declarations are lowered.
    pub(crate) outline: Outline,
    diagnostics: Vec<Diagnostic>,
    /// The real locations of the diagnostics about files that are not rule sources.
    pub(crate) problems: Problems,
    /// Remaining budget of spelling searches, the only operation with superlinear cost.
    spelling_budget: u32,
    /// Names of invalid declarations. References to them are not reported.
    failed_names: BTreeSet<String>,
    /// Block kinds for which a missing label was reported.
    unlabeled_kinds: BTreeSet<String>,
    /// Whether a test file has a declaration other than `test`, which rules might reference.
    has_misplaced: bool,
    /// Remaining budget of counterexample searches.
    witness_budget: u32,
    /// Whether each operand of `&&` and `||` was constant in all of its uses.
    pub(crate) clauses: BTreeMap<At, Constancy>,
    /// The symbol index, if requested for an editor.
    pub(crate) index: Option<Index>,
    /// The trace recorder, if requested for explanations.
    pub(crate) recorder: Option<Recorder>,
    /// See [`super::Options::earlier`].
    pub(crate) is_earlier: bool,
}

impl<'a> Session<'a> {
    pub(crate) fn new(mut files: Vec<File<'a>>, diagnostics: Vec<Diagnostic>) -> Session<'a> {
        // Rules cannot reference anything in a test file.
        let rules = files.iter_mut().filter(|file| !file.is_test());
        let failed_names = rules.flat_map(|file| std::mem::take(&mut file.failed_names)).collect();
        Session {
            files,
            outline: Outline::default(),
            diagnostics,
            problems: Problems::default(),
            spelling_budget: 64,
            failed_names,
            unlabeled_kinds: BTreeSet::new(),
            has_misplaced: false,
            witness_budget: 256,
            clauses: BTreeMap::new(),
            index: None,
            recorder: None,
            is_earlier: false,
        }
    }

    fn file(&self, at: At) -> &File<'a> {
        // Every `At` is created from this session's files.
        &self.files[at.file as usize]
    }

    pub(crate) fn kind(&self, at: At) -> NodeKind {
        self.file(at).tree.kind(at.node)
    }

    pub(crate) fn span(&self, at: At) -> Span {
        let (start, end) = self.file(at).tree.byte_range(at.node);
        Span { file: at.file, start, end }
    }

    pub(crate) fn text(&self, at: At) -> &'a str {
        let file = self.file(at);
        let (start, end) = file.tree.byte_range(at.node);
        file.text.get(start as usize..end as usize).unwrap_or("")
    }

    /// Returns the decoded value of a string literal.
    pub(crate) fn string(&self, at: At) -> String {
        literal::string(self.text(at))
    }

    pub(crate) fn children(&self, at: At) -> SmallVec<At, 8> {
        let children = self.file(at).tree.children(at.node);
        children.map(|node| At { file: at.file, node }).collect()
    }

    pub(crate) fn child(&self, at: At, index: usize) -> Option<At> {
        self.file(at).tree.child(at.node, index).map(|node| At { file: at.file, node })
    }

    /// Returns the span of the name in a node: a path's last segment, or a string without its quotes.
    fn name_span(&self, at: At) -> Span {
        let (mut span, text) = (self.span(at), self.text(at));
        match self.kind(at) {
            NodeKind::Text if text.len() >= 2 && text.starts_with('"') && text.ends_with('"') => {
                span.start += 1;
                span.end -= 1;
            }
            NodeKind::Path => {
                span.start += text.rfind('.').map_or(0, |dot| dot as u32 + 1);
            }
            _ => {}
        }
        span
    }

    /// Records that the name at `at` declares `symbol`.
    pub(crate) fn record_def(&mut self, at: At, symbol: impl Into<Option<Symbol>>) {
        let span = self.name_span(at);
        if let (Some(index), Some(symbol)) = (&mut self.index, symbol.into()) {
            index.declare(symbol, span);
        }
    }

    /// Records that the name at `at` refers to `symbol`.
    pub(crate) fn record_use(&mut self, at: At, symbol: impl Into<Option<Symbol>>) {
        let span = self.name_span(at);
        if let (Some(index), Some(symbol)) = (&mut self.index, symbol.into()) {
            index.record_use(symbol, span);
        }
    }

    /// Records that the 0-based segment `part` of a path refers to `symbol`.
    pub(crate) fn record_segment_use(&mut self, at: At, part: usize, symbol: Symbol) {
        let span = self.span(at);
        let mut lengths = self.text(at).split('.').map(|part| part.len() as u32);
        let start = span.start + lengths.by_ref().take(part).map(|length| length + 1).sum::<u32>();
        if let (Some(index), Some(length)) = (&mut self.index, lengths.next()) {
            index.record_use(symbol, Span { start, end: start + length, ..span });
        }
    }

    /// Discards all diagnostics after the first `count`.
    pub(crate) fn truncate_diagnostics(&mut self, count: usize) {
        self.diagnostics.truncate(count);
    }

    /// Adds a label to all diagnostics after the first `count`.
    pub(crate) fn label_after(&mut self, count: usize, span: Span, note: &str) {
        for diagnostic in self.diagnostics.iter_mut().skip(count) {
            diagnostic.labels.push((span, note.to_owned()));
        }
    }

    pub(crate) fn diagnostic_count(&self) -> usize {
        self.diagnostics.len()
    }

    /// Whether the node is a malformed literal, which has been reported and has no usable value.
    pub(crate) fn is_malformed(&self, at: At) -> bool {
        let text = self.text(at);
        match self.kind(at) {
            NodeKind::Number => literal::number(text).is_none(),
            NodeKind::Error => true,
            NodeKind::Text => {
                // A plain name is usable even with wrong or missing quotes.
                let word = || names::is_dotted(&literal::string(text));
                let closed = text.len() >= 2 && text.starts_with('"') && text.ends_with('"');
                !(closed || word()) || literal::has_template(text)
            }
            NodeKind::Unary(_) => self.child(at, 0).is_some_and(|inner| {
                self.kind(inner) == NodeKind::Number && self.is_malformed(inner)
            }),
            _ => false,
        }
    }

    /// Whether the enclosing declaration has a reported syntax error.
    pub(crate) fn in_error_region(&self, at: At) -> bool {
        let file = self.file(at);
        file.error_regions.contains(file.tree.byte_range(at.node).0)
    }

    /// Whether a rule file was only partly parsed, so that declarations may be missing.
    pub(crate) fn is_truncated(&self) -> bool {
        self.files.iter().any(|file| file.error_regions.is_truncated() && !file.is_test())
    }

    /// Whether an earlier syntax error may have caused `diagnostic`.
    fn is_follow_on(&self, diagnostic: &Diagnostic) -> bool {
        use Code::*;
        let file = self.files.get(diagnostic.span.file as usize);
        let unparsed = file.is_some_and(|file| file.error_regions.contains(diagnostic.span.start));
        let undeclared = matches!(
            diagnostic.code,
            NoRuleset | UnknownName | UnknownField | FieldNotInTrigger | ImportMissing
        );
        unparsed || (undeclared && self.is_truncated())
    }

    pub(crate) fn report(&mut self, diagnostic: Diagnostic) {
        if self.is_follow_on(&diagnostic) {
            return;
        }
        // Conditions are checked once per use, so their errors need deduplication.
        let below_limit = self.has_capacity(diagnostic.severity);
        // Several fragments can exceed one budget, and their errors share its span.
        let differs = |known: &Diagnostic| {
            known.code == Code::OverBudget && known.message != diagnostic.message
        };
        let repeated = self.diagnostics.iter_mut().find(|known| {
            known.code == diagnostic.code && known.span == diagnostic.span && !differs(known)
        });
        match repeated {
            // Further missing fields at the same use become labels of the first error.
            Some(known) if known.code == Code::FieldNotInTrigger => {
                let first = diagnostic.labels.into_iter().next();
                let more = first.filter(|(span, _)| known.labels.iter().all(|(at, _)| at != span));
                known.labels.extend(more.filter(|_| known.labels.len() < LABEL_COUNT_MAX));
            }
            Some(_) => {}
            None if below_limit => self.diagnostics.push(diagnostic),
            None => {}
        }
    }

    /// Whether the likely mistake `code` is accepted at `span`: by a comment, or as part of an earlier version.
    pub(crate) fn allows(&self, code: Code, span: Span) -> bool {
        let file = self.files.get(span.file as usize);
        self.is_earlier || file.is_some_and(|file| file.allowed.contains(code, span.start))
    }

    /// Reports a likely mistake as an error, unless it is [allowed](Session::allows). `meaning` says what the
    /// text does as it stands, as in "to fire on both".
    pub(crate) fn reject(&mut self, mistake: Diagnostic, meaning: &str) {
        let Diagnostic { code, span, help, .. } = &mistake;
        if !self.allows(*code, *span) {
            let help = format!("{help}; or, {meaning}, end the line with `# allow {code}`");
            self.report(Diagnostic { severity: Severity::Error, ..mistake }.help(help));
        }
    }

    /// Reports a problem in another file. Unlike other diagnostics, many may share a code and a span.
    pub(crate) fn report_problem(&mut self, diagnostic: Diagnostic, problem: Problem) {
        if self.has_capacity(diagnostic.severity) {
            self.problems.0.push((diagnostic.span, diagnostic.message.clone(), problem));
            self.diagnostics.push(diagnostic);
        }
    }

    /// Whether another diagnostic can be stored. Warnings do not count toward the error limit.
    fn has_capacity(&self, severity: Severity) -> bool {
        let limit = match severity {
            Severity::Error => 2 * ERROR_COUNT_MAX,
            Severity::Warning => WARNING_COUNT_MAX,
        };
        self.count(severity) < limit
    }

    fn count(&self, severity: Severity) -> usize {
        self.diagnostics.iter().filter(|found| found.severity == severity).count()
    }

    pub(crate) fn error_count(&self) -> usize {
        self.count(Severity::Error)
    }

    /// Whether no error so far affects the rules.
    pub(crate) fn rules_are_valid(&self) -> bool {
        let mut errors = self.diagnostics.iter().filter(|found| found.severity == Severity::Error);
        // At the error limit, some errors may have been dropped.
        let complete = self.error_count() < ERROR_COUNT_MAX;
        complete && !self.has_misplaced && errors.all(|error| self.is_test_only(error))
    }

    /// Whether `error` affects only tests.
    fn is_test_only(&self, error: &Diagnostic) -> bool {
        let Some(file) = self.files.get(error.span.file as usize) else { return false };
        // These errors concern the whole rule set, wherever their span is.
        let global = matches!(
            error.code,
            Code::NoRuleset | Code::FileName | Code::TooManyFiles | Code::RulesetTooLarge
        );
        let in_test_file = file.is_test() && error.code.is_syntax();
        // Stray declarations that rules could use are tracked by `has_misplaced`.
        let stray = matches!(
            error.code,
            Code::UnknownBlock | Code::UnknownAttribute | Code::MisplacedBlock
        );
        let in_test_file = in_test_file || (file.is_test() && stray);
        // A merge conflict may extend beyond the test in which it starts.
        let inside = file.is_in_test(error.span.start) && !file.error_regions.is_truncated();
        !global && (in_test_file || inside)
    }

    pub(crate) fn error(
        &mut self,
        code: Code,
        at: At,
        message: impl Into<String>,
        cause: impl Into<String>,
        help: impl Into<String>,
    ) {
        let span = self.span(at);
        self.report(Diagnostic::error(code, span, message).cause(cause).help(help));
    }

    /// Records the name of an invalid declaration, to suppress errors about references to it.
    pub(crate) fn mark_failed(&mut self, name: &str) {
        self.failed_names.insert(name.to_owned());
    }

    /// Records that a test file has a declaration other than `test`.
    pub(crate) fn mark_misplaced(&mut self) {
        self.has_misplaced = true;
    }

    /// Whether the error limit has been reached.
    pub(crate) fn is_full(&self) -> bool {
        self.error_count() >= 2 * ERROR_COUNT_MAX
    }

    /// Records that a declaration of this kind has no label.
    pub(crate) fn mark_unnamed(&mut self, kind: &str) {
        self.unlabeled_kinds.insert(kind.to_owned());
    }

    /// Whether `name` may refer to an invalid or unlabeled declaration of `kind`.
    pub(crate) fn may_have_failed(&self, kind: &str, name: &str) -> bool {
        self.has_failed(name) || self.unlabeled_kinds.contains(kind)
    }

    /// Whether `name` belongs to a declaration with a reported error.
    pub(crate) fn has_failed(&self, name: &str) -> bool {
        self.failed_names.contains(name)
    }

    /// Attaches a fix to the last diagnostic at `at`, which replaces the node with `text`.
    pub(crate) fn fix(&mut self, at: At, text: Option<String>) {
        let (span, Some(text)) = (self.span(at), text) else { return };
        let last = self.diagnostics.iter_mut().rfind(|found| found.span == span);
        if let Some(found) = last.filter(|found| found.fix.is_none()) {
            found.fix = Some(Edit { span, text });
        }
    }

    /// Returns a spelling suggestion for `word`, unless the search budget is exhausted.
    pub(crate) fn similar<'n>(
        &mut self,
        word: &str,
        candidates: impl Iterator<Item = &'n str>,
    ) -> Option<String> {
        self.spelling_budget = self.spelling_budget.checked_sub(1)?;
        names::similar(word, candidates.take(4_096))
    }

    /// Consumes one unit of the counterexample search budget, or returns false. Only pathological input
    /// exhausts it.
    pub(crate) fn may_search(&mut self) -> bool {
        let left = self.witness_budget > 0;
        self.witness_budget = self.witness_budget.saturating_sub(1);
        left
    }

    /// Returns all diagnostics, followed by `TooManyErrors` if the limit was reached.
    pub(crate) fn finish(&mut self) -> Vec<Diagnostic> {
        if self.is_full() {
            let span =
                self.diagnostics.last().map_or(Span { file: 0, start: 0, end: 0 }, |d| d.span);
            self.diagnostics.push(
                Diagnostic::error(
                    Code::TooManyErrors,
                    span,
                    format!("more than {} errors; the rest is not listed", 2 * ERROR_COUNT_MAX),
                )
                .cause("the compiler's memory and time are bounded")
                .help("correct those above and run the check again"),
            );
        }
        std::mem::take(&mut self.diagnostics)
    }
}
