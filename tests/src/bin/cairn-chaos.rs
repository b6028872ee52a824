//! `cairn-chaos run chaos/scenarios/`: injects faults into real processes and writes a one-page report.
#![allow(clippy::disallowed_methods, reason = "the default seed comes from the OS")]

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use cairn::text;
use cairn_tests::chaos::outcome::{Outcome, Unfinished, format_time};
use cairn_tests::chaos::report;
use cairn_tests::chaos::run::{Settings, run};
use cairn_tests::chaos::scenario::Scenario;
use cairn_tests::shutdown::run_until_signal;
use clap::{Parser, Subcommand};

const EXAMPLES: &str = "Examples:
  cairn-chaos run chaos/scenarios/                          all scenarios (30 minutes; needs root)
  cairn-chaos run chaos/scenarios/halves.toml --seed 7      one scenario, with repeatable host selection
  cairn-chaos run chaos/scenarios/ --small --out /tmp/a.html";

/// Run fault-injection scenarios on real agents, each in its own network namespace
#[derive(Parser)]
#[command(name = "cairn-chaos", before_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run scenarios, check the invariants and write a report
    #[command(before_help = EXAMPLES)]
    Run(RunArgs),
}

#[derive(clap::Args)]
struct RunArgs {
    /// Scenario files, or directories of scenario files
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Binary under test [default: the `cairn` next to this binary]
    #[arg(long, value_name = "FILE")]
    cairn: Option<PathBuf>,
    /// Seed for random host selection [default: random]
    #[arg(long, value_name = "NUMBER")]
    seed: Option<u64>,
    /// Smoke-test the scenarios with at most 8 hosts, in a quarter of the time
    #[arg(long)]
    small: bool,
    /// Path of the HTML report
    #[arg(long, value_name = "FILE", default_value = "chaos.html")]
    out: PathBuf,
}

/// All invariants held.
const EXIT_OK: u8 = 0;
/// A scenario could not run to completion.
const EXIT_FAILED: u8 = 1;
/// A file or an option is invalid; nothing was started.
const EXIT_USAGE: u8 = 2;
const EXIT_VIOLATED: u8 = 3;

/// Maximum number of findings printed per scenario.
const FINDINGS_SHOWN: usize = 20;

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    let Command::Run(args) = Arguments::parse().command;
    let (scenarios, settings) = match load(&args) {
        Ok(read) => read,
        Err(error) => {
            eprintln!("error: {}", text::sanitize_lines(&format!("{error:#}")));
            return ExitCode::from(EXIT_USAGE);
        }
    };
    match run_until_signal(run_all(&args, scenarios, &settings)).await {
        Ok(exit) => ExitCode::from(exit),
        Err(error) => {
            eprintln!("error: {}", text::sanitize_lines(&format!("{error:#}")));
            ExitCode::from(EXIT_FAILED)
        }
    }
}

/// Runs the scenarios, rewriting the report after each so that an interrupted run keeps it.
async fn run_all(
    args: &RunArgs,
    scenarios: Vec<(PathBuf, Scenario)>,
    settings: &Settings,
) -> Result<u8> {
    let (mut exit, mut runs) = (EXIT_OK, Vec::new());
    for (file, scenario) in scenarios {
        let name = text::sanitize(&scenario.name).into_owned();
        print_line(&format!("{name}: {}", text::sanitize(&scenario.about)));
        let progress = |line: &str| eprintln!("  {}", text::sanitize(line));
        let command = repro_command(&file, args, settings);
        let summary = match run(&scenario, settings, &progress).await {
            Ok(outcome) => {
                let outcome = Outcome { command, ..outcome };
                exit = exit.max(if outcome.passed() { EXIT_OK } else { EXIT_VIOLATED });
                let summary = format_summary(&name, &outcome);
                runs.push(Ok(outcome));
                summary
            }
            Err(error) => {
                exit = exit.max(EXIT_FAILED);
                let reason = format!("{error:#}");
                let summary =
                    format!("{name}: did not complete: {}", text::sanitize_lines(&reason));
                runs.push(Err(Unfinished { scenario, command, reason }));
                summary
            }
        };
        // Write the report before printing, because standard output may be closed.
        let written = std::fs::write(&args.out, report::page(&runs));
        written.with_context(|| format!("write {}", args.out.display()))?;
        print_line(&summary);
    }
    print_line(&format!("report: {}", args.out.display()));
    Ok(exit)
}

/// Prints a line, ignoring a closed standard output.
fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Loads and validates all scenarios before anything is started.
fn load(args: &RunArgs) -> Result<(Vec<(PathBuf, Scenario)>, Settings)> {
    let mut files = Vec::new();
    for path in &args.paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let entries = std::fs::read_dir(path).with_context(|| path.display().to_string())?;
        let before = files.len();
        for entry in entries {
            files.extend(Some(entry?.path()).filter(|path| is_scenario(path)));
        }
        ensure!(files.len() > before, "{} contains no *.toml", path.display());
        files[before..].sort();
    }
    let mut scenarios = Vec::new();
    for file in files {
        let scenario = Scenario::read(&file)?;
        let scenario = match args.small {
            true => scenario.scale_down().with_context(|| file.display().to_string())?,
            false => scenario,
        };
        scenarios.push((file, scenario));
    }
    let sibling = || Ok::<_, anyhow::Error>(std::env::current_exe()?.with_file_name("cairn"));
    let binary = args.cairn.clone().map_or_else(sibling, Ok)?;
    ensure!(
        binary.is_file(),
        "{} is not a file; specify the binary with --cairn",
        binary.display()
    );
    // Fail early if the report is not writable.
    let report = std::fs::File::options().create(true).append(true).open(&args.out);
    report.with_context(|| format!("cannot write {}", args.out.display()))?;
    let seed = args.seed.unwrap_or_else(|| rand::random::<u32>().into());
    Ok((scenarios, Settings { binary: std::path::absolute(binary)?, seed }))
}

fn is_scenario(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "toml")
}

/// Returns the command line that reproduces a scenario's run.
fn repro_command(file: &Path, args: &RunArgs, settings: &Settings) -> String {
    let quoted = |path: &Path| format!("'{}'", path.display().to_string().replace('\'', r"'\''"));
    let small = if args.small { " --small" } else { "" };
    format!(
        "cairn-chaos run {} --seed {}{small} --cairn {}",
        quoted(file),
        settings.seed,
        quoted(&settings.binary)
    )
}

fn format_summary(name: &str, outcome: &Outcome) -> String {
    let verdict = if outcome.passed() { "held" } else { "BROKEN" };
    let (events, deliveries) = (outcome.published, outcome.delivered);
    let median = outcome.latency_quantile(0.5).map(format_time).unwrap_or_default();
    let first = format!(
        "{name}: {verdict}; {events} events, {deliveries} deliveries, median latency {median}"
    );
    let mut lines = vec![first];
    let found = outcome.findings.iter().take(FINDINGS_SHOWN);
    lines.extend(found.map(|found| format!("  {}", text::sanitize_lines(&found.message))));
    if let Some(more @ 1..) = outcome.findings.len().checked_sub(FINDINGS_SHOWN) {
        lines.push(format!("  and {more} more"));
    }
    if !outcome.passed() {
        lines.push(format!("  again: {}", outcome.command));
    }
    lines.join("\n")
}
