//! `cairn fmt`: formats rule files in the canonical layout.

use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use cairn_cli::output::{self, Format};
use cairn_ruleset::lang::limits::SOURCE_BYTES_MAX;
use cairn_ruleset::lang::{self, FormatError, Source};
use cairn_sources::{Found, Which};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::finding::Finding;
use cairn_types::text::plural;
use serde::Serialize;

use super::local;
use super::replace::replace;
use crate::diagnostics;

const EXAMPLES: &str = "Examples:
  cairn fmt rules/               # format rules and tests, but not imports outside rules/
  cairn fmt --check rules/       # list unformatted files and exit with 3
  cairn fmt --diff rules/        # show what would change
  cairn fmt - < crypt.rules.hcl  # format stdin to stdout";

/// Maximum number of path arguments. Shells and pre-commit pass fewer.
const PATH_COUNT_MAX: usize = 4_096;
/// Time limit for finding a minimal diff, after which a larger diff is shown.
const DIFF_TIME_MAX: Duration = Duration::from_secs(2);
const STDIN: &str = "<stdin>";

/// Format rule files without changing their meaning
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Directories, files, or - for stdin
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Write nothing; list unformatted files and exit with 3 if there are any
    #[arg(long)]
    check: bool,
    /// Write nothing; print a diff and exit with 3 if there is one
    #[arg(long)]
    diff: bool,
}

/// The result of formatting one file.
struct Outcome {
    /// The canonical path.
    path: PathBuf,
    /// The display path, based on the command-line argument.
    name: String,
    source: Source,
    result: Result<String, FormatError>,
}

#[derive(Serialize)]
struct Report {
    files: usize,
    /// Files whose formatting differed from the canonical layout.
    changed: Vec<String>,
    /// Syntax errors. The affected files are skipped.
    findings: Vec<Finding>,
    /// Files that were skipped for another reason.
    refused: Vec<Skipped>,
    /// The formatted text, if the input is stdin.
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
}

#[derive(Serialize)]
struct Skipped {
    file: String,
    message: String,
    hint: Option<String>,
    #[serde(skip)]
    exit: Exit,
}

impl Skipped {
    fn new(file: &str, failure: Failure) -> Skipped {
        let Failure { exit, message, hint, .. } = failure;
        Skipped { file: file.to_owned(), message, hint, exit }
    }
}

/// Runs `cairn fmt`. Returns exit code 3 for syntax errors, and for unformatted files in a dry run.
///
/// # Errors
/// A read error aborts before any file is written. Write errors are returned after the other files are
/// written. The report lists changed and skipped files separately.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    if args.paths.len() > PATH_COUNT_MAX {
        let count = args.paths.len();
        return Err(Failure::usage(format!("{count} paths, limit {PATH_COUNT_MAX}"))
            .hint("name the folder instead of its files"));
    }
    let stdin = args.paths.iter().any(|path| path.as_os_str() == "-");
    if stdin && args.paths.len() > 1 {
        return Err(Failure::usage("`-` (stdin) cannot be combined with other paths")
            .hint("format stdin by itself"));
    }
    let outcomes = if stdin { vec![read_stdin()?] } else { read(&args.paths)? };
    let dry_run = args.check || args.diff;
    let mut report = Report {
        files: outcomes.len(),
        changed: Vec::new(),
        findings: Vec::new(),
        refused: Vec::new(),
        text: None,
    };
    for outcome in &outcomes {
        match &outcome.result {
            Ok(text) if *text == outcome.source.text => {}
            Ok(text) => {
                if args.diff && format == Format::Table {
                    output::line(unified_diff(outcome, text).trim_end());
                }
                if !dry_run && !stdin {
                    let written = replace(&outcome.path, &outcome.name, &outcome.source.text, text);
                    if let Err(failure) = written {
                        report.refused.push(Skipped::new(&outcome.name, failure));
                        continue;
                    }
                }
                report.changed.push(outcome.name.clone());
                if !args.diff && !stdin && format == Format::Table {
                    output::line(&outcome.name);
                }
            }
            Err(FormatError::Syntax(found)) => {
                let mut source = outcome.source.clone();
                source.name.clone_from(&outcome.name);
                let (source, none) = ([source], cairn_ruleset::lang::Problems::default());
                report.findings.extend(diagnostics::findings(&source, found, &none));
                if format == Format::Table {
                    output::note(&diagnostics::render(&source, found, &none, false));
                    output::note("");
                }
            }
            Err(error) => {
                let exit = match error {
                    FormatError::Unfaithful => Exit::Internal,
                    _ => Exit::Findings,
                };
                let message = format!("{}: {error}", outcome.name);
                let failure = Failure::new(exit, message).hint("the file is left as it is");
                report.refused.push(Skipped::new(&outcome.name, failure));
            }
        }
    }
    let has_errors = !report.findings.is_empty();
    let differs = !report.changed.is_empty();
    if let (true, [Outcome { result: Ok(text), .. }]) = (stdin && !dry_run, &outcomes[..]) {
        match format {
            Format::Json => report.text = Some(text.clone()),
            Format::Table => print(text)?,
        }
    }
    match format {
        Format::Json => output::json(&report)?,
        Format::Table => summary(&report, dry_run, stdin),
    }
    match combined_failure(report.refused) {
        // The report already includes the errors, and the output must be a single JSON document.
        Some(failure) if format == Format::Json => Ok(failure.exit),
        Some(failure) => Err(failure),
        None if has_errors || (dry_run && differs) => Ok(Exit::Findings),
        None => Ok(Exit::Ok),
    }
}

/// Merges the errors of all skipped files. An internal error determines the exit code; otherwise the first
/// error does.
fn combined_failure(skipped: Vec<Skipped>) -> Option<Failure> {
    let internal = skipped.iter().find(|one| one.exit == Exit::Internal);
    let exit = internal.or(skipped.first())?.exit;
    let messages: Vec<&str> = skipped.iter().map(|one| one.message.as_str()).collect();
    let mut failure = Failure::new(exit, messages.join("\n"));
    let mut hints: Vec<&str> = Vec::new();
    for hint in skipped.iter().filter_map(|one| one.hint.as_deref()) {
        if !hints.contains(&hint) {
            hints.push(hint);
        }
    }
    if !hints.is_empty() {
        failure = failure.hint(hints.join("\n  hint: "));
    }
    Some(failure)
}

fn summary(report: &Report, dry_run: bool, stdin: bool) {
    let mut codes: Vec<&str> =
        report.findings.iter().map(|finding| finding.code.as_str()).collect();
    codes.sort_unstable();
    codes.dedup();
    if let Some(explain) = diagnostics::explain_codes(codes) {
        output::note("files with errors are left as they are");
        output::note(&explain);
    }
    let (changed, files) = (report.changed.len(), plural(report.files, "file"));
    match (dry_run, changed) {
        _ if stdin && !dry_run => {}
        (_, 0) => {}
        (true, changed) => output::note(&format!(
            "{changed} of {files} not formatted\n  hint: `cairn fmt` formats them"
        )),
        (false, changed) => output::note(&format!("{changed} of {files} formatted")),
    }
}

/// Prints formatted text, which already ends with a newline.
fn print(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Failure::internal(format!("cannot write to stdout: {error}")))
        }
        _ => Ok(()),
    }
}

fn outcome(path: PathBuf, name: String, source: Source) -> Outcome {
    let result = lang::format(&source.text);
    Outcome { path, name, source, result }
}

/// Reads and formats the files under `paths`, without duplicates. Imports are not followed.
fn read(paths: &[PathBuf]) -> Result<Vec<Outcome>, Failure> {
    let mut outcomes = Vec::new();
    let mut known = BTreeSet::new();
    for path in paths {
        let is_folder = path.is_dir();
        if !is_folder && path.exists() && !cairn_sources::is_ours(path) {
            let message = format!("{} is not a rule file", path.display());
            return Err(Failure::usage(message).hint("rules end in .rules.hcl, tests in .test.hcl"));
        }
        let found =
            cairn_sources::find(path, Which::Here).map_err(|e| local::unreadable(path, &e))?;
        for Found { source, path: real } in found {
            if !known.insert(real.clone()) {
                continue;
            }
            let display_path = if is_folder { path.join(&source.name) } else { path.clone() };
            outcomes.push(outcome(real, display_path.display().to_string(), source));
        }
    }
    Ok(outcomes)
}

fn read_stdin() -> Result<Outcome, Failure> {
    let mut bytes = Vec::new();
    // Read one extra byte to detect oversized input.
    let read = io::stdin().lock().take(SOURCE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| Failure::internal(format!("cannot read stdin: {error}")))?;
    let text = String::from_utf8(bytes).map_err(|error| {
        let fault =
            cairn_sources::not_text(STDIN, error.as_bytes(), error.utf8_error().valid_up_to());
        Failure::new(Exit::Findings, fault.to_string()).hint(fault.hint())
    })?;
    let source = Source { name: STDIN.to_owned(), text };
    Ok(outcome(PathBuf::from(STDIN), STDIN.to_owned(), source))
}

fn unified_diff(outcome: &Outcome, text: &str) -> String {
    let mut config = similar::TextDiff::configure();
    let diff = config.timeout(DIFF_TIME_MAX).diff_lines(outcome.source.text.as_str(), text);
    let (old, new) = (format!("a/{}", outcome.name), format!("b/{}", outcome.name));
    diff.unified_diff().context_radius(3).header(&old, &new).to_string()
}
