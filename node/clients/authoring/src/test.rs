//! `cairn test`: runs the tests of a rule set.

use std::path::{Path, PathBuf};
use std::time::Instant;

use cairn_cli::output::{self, Output};
use cairn_ruleset::lang::Options;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::follow::follow;
use super::local;
use super::testing::{Coverage, Report, json, junit, run_cases, text};
use crate::compile::{self, Compilation};

const EXAMPLES: &str = "Examples:
  cairn test rules/                       # run every `test` block
  cairn test rules/ --filter lich         # run the tests with `lich` in their name
  cairn test rules/ --watch               # rerun after every edit
  cairn test rules/ --coverage            # report clauses that no test covers
  cairn test rules/ -o junit > tests.xml  # write a JUnit report for CI";

/// Run the tests of a rule set
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Directory of *.rules.hcl and *.test.hcl files
    rules: PathBuf,
    /// Run only tests whose name contains this text
    #[arg(long, value_name = "TEXT")]
    filter: Option<String>,
    /// Report the clauses that tests have not evaluated to both true and false
    #[arg(long)]
    coverage: bool,
    /// Rerun after every edit, until Ctrl-C
    #[arg(long)]
    watch: bool,
}

/// Runs `cairn test`. Returns exit code 3 if a test fails.
///
/// # Errors
/// If the files are unreadable or have compile errors, or there is no test to run.
pub fn run(args: &Args, output: Output) -> Result<Exit, Failure> {
    let read = cairn_sources::read_with_tests;
    let options = if args.coverage { Options::TRACE } else { Options::CASES };
    if args.watch {
        return follow(&args.rules, read, options, |compiled, began| {
            if let Err(failure) =
                compiled.and_then(|compiled| run_once(args, compiled, began, output))
            {
                output::failure(output.error_format(), &failure);
            }
            Ok(())
        });
    }
    let began = Instant::now();
    let sources = read(&args.rules).map_err(|error| local::unreadable(&args.rules, &error))?;
    run_once(args, compile::check_at(&args.rules, sources, options), began, output)
}

fn run_once(
    args: &Args,
    mut compiled: Compilation,
    began: Instant,
    output: Output,
) -> Result<Exit, Failure> {
    let cases = std::mem::take(&mut compiled.cases);
    let Some(program) = &compiled.program else {
        return Err(local::invalid_rules(&args.rules, &compiled));
    };
    if cases.is_empty() {
        return Err(no_tests(&args.rules));
    }
    let total = cases.len();
    let is_selected = |name: &str| args.filter.as_ref().is_none_or(|filter| name.contains(filter));
    let cases: Vec<_> = cases.into_iter().filter(|case| is_selected(&case.name())).collect();
    if cases.is_empty() {
        let filter = args.filter.as_deref().unwrap_or_default();
        return Err(Failure::usage(format!(
            "none of {total} test cases has `{filter}` in its name"
        ))
        .hint("the names are shown by `cairn test` without --filter"));
    }
    let results = run_cases(program, &compiled.sources, &cases)?;
    let coverage = match &compiled.trace {
        Some(trace) => Some(Coverage::of(program, &compiled.sources, trace, &cases)?),
        None => None,
    };
    let ruleset = &program.ruleset;
    let report = Report { ruleset, results: &results, coverage, took: began.elapsed() };
    match output {
        Output::Table => output::line(&text::render(&report)),
        Output::Json => output::json(&json::document(&report))?,
        Output::Junit => output::line(&junit::document(&report)),
        Output::Github | Output::Sarif | Output::Csv => {
            return output.format().map(|_| Exit::Ok);
        }
    }
    Ok(if report.failed() > 0 { Exit::Findings } else { Exit::Ok })
}

fn no_tests(path: &Path) -> Failure {
    Failure::usage(format!("no `test` block in {}", path.display())).hint(
        "write one in a file that ends in .test.hcl:\n\n    test \"what holds\" {\n      on    = trigger\n      \
         fired = [rule]\n    }\n\n  with names of your own for `trigger` and `rule`",
    )
}
