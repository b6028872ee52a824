//! The entry point for rule sets that may have files, data tables, targeting, or text and list parameters.

use super::declare::content::Access;
use super::lower::trace;
use super::{Diagnostic, Record, Source, Span, Tested, cases};
use crate::data::{Inputs, Problem};
use crate::targeting::Targeting;

/// Selects the optional results of [`compile`]. The default selects none, like [`super::check()`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// Reads the tests into [`Tested::cases`].
    pub cases: bool,
    /// Records [`Tested::trace`].
    pub trace: bool,
    /// Compiles an earlier version, only to compare or explain it. Every error that a comment can allow is
    /// allowed, since the version may have been published before the compiler rejected it.
    pub earlier: bool,
}

impl Options {
    /// Reads the tests, like [`super::check_with_cases`].
    pub const CASES: Options = Options { cases: true, trace: false, earlier: false };
    /// Reads the tests and records the trace, like [`super::check_with_trace`].
    pub const TRACE: Options = Options { cases: true, trace: true, earlier: false };
    /// Compiles an [earlier](Options::earlier) version.
    pub const EARLIER: Options = Options { cases: false, trace: false, earlier: true };
}

/// The result of [`compile`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Compiled {
    /// The program, the tests and all diagnostics.
    pub tested: Tested,
    /// The content stream for [`crate::content::chunk::attach`]. Empty if the rule set has no content, or
    /// has an error.
    pub content: Vec<u8>,
    /// The real locations of the diagnostics about table sources and plain files.
    pub problems: Problems,
    /// The audiences, experiments and targeted overrides, which `content` also has. Empty after an error.
    pub targeting: Targeting,
}

/// The problems in table sources and plain files.
///
/// A [`Span`] can only point into a rule source. Each problem is therefore also reported as a
/// [`Diagnostic`] at its block's `from`, with a message that starts with `file:line:column`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problems(pub(crate) Vec<(Span, String, Problem)>);

impl Problems {
    /// The problem that a diagnostic reports; `None` for a diagnostic about a rule source.
    #[must_use]
    pub fn of(&self, diagnostic: &Diagnostic) -> Option<&Problem> {
        self.position(diagnostic).map(|index| &self.0[index].2)
    }

    pub(crate) fn position(&self, diagnostic: &Diagnostic) -> Option<usize> {
        let mut all = self.0.iter();
        all.position(|(span, message, _)| {
            *span == diagnostic.span && *message == diagnostic.message
        })
    }
}

/// Compiles a rule set with its content. `inputs` supplies the files that its blocks name.
pub fn compile(sources: &[Source], inputs: &dyn Inputs, options: Options) -> Compiled {
    run(sources, Access::Read(inputs), options)
}

pub(crate) fn run(sources: &[Source], access: Access<'_>, options: Options) -> Compiled {
    let (mut cases, mut content, mut trace) = (Vec::new(), Vec::new(), None);
    let record = Record { index: false, trace: options.trace, earlier: options.earlier };
    let (checked, session, scope) =
        super::run(&super::sorted(sources), access, record, |session, scope, program, valid| {
            if valid && options.cases {
                cases = cases::read(session, scope, program);
            }
            content = scope.content.encode(session);
        });
    match checked.program.is_some() {
        true => trace = session.recorder.as_ref().map(|r| trace::collect(&session, &scope, r)),
        false => cases.clear(),
    }
    let targeting = checked.program.as_ref().map(|_| scope.targeting.data).unwrap_or_default();
    Compiled {
        tested: Tested { checked, cases, trace },
        content,
        problems: session.problems,
        targeting,
    }
}
