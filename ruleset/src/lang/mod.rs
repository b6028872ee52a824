//! The front end: source text in, a typed [`Program`] and diagnostics out.
//!
//! Each phase is a module: `syntax` parses each file, `declare` turns blocks into declarations, `check`
//! resolves and types expressions, and `lower` builds the program. `diagnostics` has the lints. One run reports
//! the errors of all files: a phase continues past an error with a placeholder that suppresses follow-on errors.
//!
//! Nothing here reads a clock, a file or a random source, and the order of the sources does not
//! matter. Table sources and plain files come from the caller's [`crate::data::Inputs`] (`content`).
//! No input panics; every cap is in [`limits`].

pub(crate) mod cases;
mod check;
mod compile;
mod declare;
mod diagnostics;
mod format;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
pub mod ide;
mod imports;
pub mod limits;
mod lower;
#[doc(hidden)]
pub mod raw;
mod session;
mod syntax;

use cases::Case;
pub use compile::{Compiled, Options, Problems, compile};
pub use diagnostics::code::Code;
pub use diagnostics::diagnostic::{Diagnostic, Edit, Severity, Span, line_col};
pub(crate) use diagnostics::names::{Names, is_name};
pub use diagnostics::page::{page, page_names};
pub use format::{FormatError, format};
pub use imports::imports;
pub use lower::outline::{ConditionDef, Outline};
pub use lower::trace::{Clause, Owner, Part, Shape, TRACE_SIZE_MAX, Trace};
pub(crate) use syntax::raw_blocks::{RawBlock, scan_blocks};

pub use crate::value::is_id;

use crate::ir::Program;
use check::index::Index;
use declare::content::Access;
use declare::scope::Scope;
use limits::{
    ERROR_COUNT_MAX, FILE_COUNT_MAX, NAME_BYTES_MAX, RULESET_BYTES_MAX, SOURCE_BYTES_MAX,
};
use session::{File, Session};

/// One source file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    /// Path relative to the rule set's folder, with `/`, for example `crypt/bosses.rules.hcl`.
    pub name: String,
    /// The file's contents.
    pub text: String,
}

/// The result of [`check()`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked {
    /// Names of the sources, sorted; [`Span::file`] is an index into it.
    pub files: Vec<String>,
    /// The program; absent when there is an error.
    pub program: Option<Program>,
    /// Source-level information that lowering removes from the program.
    pub outline: Outline,
    /// All diagnostics: syntax errors first, then sorted by file and position.
    pub diagnostics: Vec<Diagnostic>,
}

impl Checked {
    /// Returns the diagnostics that fail the build.
    pub fn errors(&self) -> impl Iterator<Item = &Diagnostic> {
        self.diagnostics.iter().filter(|found| found.severity == Severity::Error)
    }
}

/// The result of [`check_with_cases`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tested {
    /// The rule set, with the diagnostics of both rules and tests.
    pub checked: Checked,
    /// All test cases, sorted by file and position. Empty if there is an error.
    pub cases: Vec<Case>,
    /// The source map of all expressions, if it was requested and there is no error.
    pub trace: Option<Trace>,
}

/// File name suffix of rule files.
pub const SUFFIX: &str = ".rules.hcl";
/// File name suffix of test-only files.
pub const TEST_SUFFIX: &str = ".test.hcl";

/// Compiles a rule set to its typed form, and reports all diagnostics.
///
/// Tests are parsed but do not affect the result. Time and memory are bounded by [`limits`] for any input.
///
/// This function and its variants return no content: `files`, `data_table` and targeting are errors, and
/// text and list parameters are only checked. Use [`compile()`] to build a version.
pub fn check(sources: &[Source]) -> Checked {
    compile::run(sources, Access::Refuse, Options::default()).tested.checked
}

/// As [`check()`], but accepts `files` and `data_table` blocks without reading the files that they name.
///
/// Every `lookup` in the program is a placeholder and targeting is omitted, so the program must not be
/// built or evaluated.
pub fn check_declarations(sources: &[Source]) -> Checked {
    compile::run(sources, Access::Skip, Options::default()).tested.checked
}

/// Like [`check()`], but also compiles the tests. They depend on the rules, so they are checked only if the
/// rules have no errors.
pub fn check_with_cases(sources: &[Source]) -> Tested {
    compile::run(sources, Access::Refuse, Options::CASES).tested
}

/// Like [`check_with_cases`], but also records the source span of every subexpression. This takes several
/// times the program's memory, bounded by [`TRACE_SIZE_MAX`].
pub fn check_with_trace(sources: &[Source]) -> Tested {
    compile::run(sources, Access::Refuse, Options::TRACE).tested
}

/// Optional data to record during compilation, and its strictness.
#[derive(Clone, Copy, Default)]
struct Record {
    /// Build the symbol index.
    index: bool,
    /// Record the source spans of expressions.
    trace: bool,
    /// See [`Options::earlier`].
    earlier: bool,
}

fn sorted(sources: &[Source]) -> Vec<&Source> {
    let mut sorted: Vec<&Source> = sources.iter().collect();
    sorted.sort();
    sorted
}

/// Runs all phases on sources that are sorted by name. `then` is a final pass, such as compiling tests; its
/// last argument indicates whether the rules are free of errors.
fn run<'a>(
    sorted: &[&'a Source],
    access: Access<'_>,
    record: Record,
    then: impl FnOnce(&mut Session<'_>, &mut Scope, &Program, bool),
) -> (Checked, Session<'a>, Scope) {
    let files = sorted.iter().map(|source| source.name.clone()).collect();
    let mut found = Vec::new();
    let parsed = read(sorted, &mut found);
    let mut session = Session::new(parsed, found);
    session.index = record.index.then(Index::default);
    session.recorder = record.trace.then(lower::trace::Recorder::new);
    session.is_earlier = record.earlier;
    let mut scope = declare::blocks::declare(&mut session, access);
    let program = lower::program::lower(&mut session, &mut scope);
    let is_valid = session.rules_are_valid();
    // Run the lints before `then`, so that errors in tests do not suppress warnings about the rules.
    lower::budget::check(&mut session, &scope, &program);
    diagnostics::warnings::report(&mut session, &scope, &program);
    then(&mut session, &mut scope, &program, is_valid);
    let outline = std::mem::take(&mut session.outline);
    let mut diagnostics = session.finish();
    // Syntax errors come first, because fixing them may change all other diagnostics.
    let key = |found: &Diagnostic| (!found.code.is_syntax(), found.span, found.code);
    // Problems in one table source share a span, and keep the order of their lines.
    let tie = |a: &Diagnostic, b: &Diagnostic| {
        let position = |found: &Diagnostic| session.problems.position(found);
        position(a).cmp(&position(b)).then_with(|| a.message.cmp(&b.message))
    };
    diagnostics.sort_by(|a, b| key(a).cmp(&key(b)).then_with(|| tie(a, b)));
    let failed = diagnostics.iter().any(|found| found.severity == Severity::Error);
    let checked = Checked { files, program: (!failed).then_some(program), outline, diagnostics };
    (checked, session, scope)
}

/// Parses the sources. Files over a limit are reported and left empty, which keeps file indices stable.
fn read<'a>(sorted: &[&'a Source], diagnostics: &mut Vec<Diagnostic>) -> Vec<File<'a>> {
    let mut files = Vec::new();
    let mut total = 0_usize;
    for (index, source) in sorted.iter().enumerate() {
        let Ok(number) = u32::try_from(index) else { break };
        let span = Span { file: number, start: 0, end: 0 };
        let size = source.text.len();
        let before = total;
        total = total.saturating_add(size);
        let refused = if index >= FILE_COUNT_MAX {
            // Report only the first excess file.
            (index == FILE_COUNT_MAX).then(|| {
                (
                    Code::TooManyFiles,
                    format!("{} source files, limit {FILE_COUNT_MAX}", sorted.len()),
                    "join small files, or split the rule set",
                )
            })
        } else if size > SOURCE_BYTES_MAX {
            Some((
                Code::SourceTooLarge,
                format!("{} is {size} bytes, limit {SOURCE_BYTES_MAX}", source.name),
                "split it: all files of a folder make one rule set",
            ))
        } else if total > RULESET_BYTES_MAX {
            (before <= RULESET_BYTES_MAX).then(|| {
                (
                    Code::RulesetTooLarge,
                    format!("with {} the sources exceed {RULESET_BYTES_MAX} bytes", source.name),
                    "split the rule set",
                )
            })
        } else if index > 0 && sorted.get(index - 1).is_some_and(|p| p.name == source.name) {
            Some((
                Code::DuplicateFile,
                format!("{} is given twice", source.name),
                "pass each file once",
            ))
        } else {
            if !is_file_name(&source.name) {
                let name: String = source.name.chars().take(80).collect();
                let message = format!("\"{name}\" cannot name a source file");
                let help = match suggest_file_name(&source.name) {
                    Some(suggestion) => format!("rename it to {suggestion}"),
                    None => format!(
                        "use a relative path of a-z, A-Z, 0-9, `_`, `-`, `.` and `/` that ends in {SUFFIX}"
                    ),
                };
                diagnostics.push(
                    Diagnostic::error(Code::FileName, span, message)
                        .cause("fragments are named after their file")
                        .help(help),
                );
            }
            let mut parse = syntax::parser::parse(&source.text, number);
            if diagnostics.len() < ERROR_COUNT_MAX {
                diagnostics.append(&mut parse.errors);
            }
            files.push(File::new(source, parse));
            continue;
        };
        if let Some((code, message, help)) = refused {
            diagnostics.push(
                Diagnostic::error(code, span, message)
                    .cause("the compiler's memory and time are bounded")
                    .help(help),
            );
        }
        files.push(File::rejected(source));
    }
    files
}

/// Returns the closest valid source file name.
fn suggest_file_name(name: &str) -> Option<String> {
    let stem = name.strip_suffix(SUFFIX).or(name.strip_suffix(".hcl")).unwrap_or(name);
    let allowed = |c: char| c.is_ascii_alphanumeric() || "_-./".contains(c);
    let stem: String = stem.chars().map(|c| if allowed(c) { c } else { '_' }).collect();
    let suggestion = format!("{stem}{SUFFIX}");
    is_file_name(&suggestion).then_some(suggestion)
}

fn is_file_name(name: &str) -> bool {
    let stem = name.strip_suffix(SUFFIX).or(name.strip_suffix(TEST_SUFFIX)).unwrap_or("");
    // An imported file may be in a sibling of the rule set's folder.
    let stem = stem.strip_prefix("../").unwrap_or(stem);
    name.len() <= NAME_BYTES_MAX
        && stem.split('/').all(|part| {
            !part.is_empty()
                && !part.starts_with('.')
                && part.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-.".contains(&b))
        })
}

#[cfg(test)]
mod tests;
