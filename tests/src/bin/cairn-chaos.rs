//! `cairn-chaos run scenarios/`: injects faults into real processes and writes a one-page report.
#![allow(clippy::disallowed_methods, reason = "a seed that nobody chose is drawn by the system")]

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use cairn::text;
use cairn_tests::chaos::outcome::{Outcome, Unfinished, show};
use cairn_tests::chaos::report;
use cairn_tests::chaos::run::{Settings, run};
use cairn_tests::chaos::scenario::Scenario;
use cairn_tests::shutdown::unless_stopped;
use clap::{Parser, Subcommand};

const EXAMPLES: &str = "Examples:
  cairn-chaos run scenarios/                          every scenario, half an hour; takes root
  cairn-chaos run scenarios/halves.toml --seed 7      one, with the same hosts drawn again
  cairn-chaos run scenarios/ --small --out /tmp/a.html";

/// Scenarios of faults on real agents, each on a host of its own
#[derive(Parser)]
#[command(name = "cairn-chaos", before_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Run scenarios, judge them, write a report
    #[command(before_help = EXAMPLES)]
    Run(Given),
}

#[derive(clap::Args)]
struct Given {
    /// Scenarios, or folders of them
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// The program under test [default: the `cairn` beside this program]
    #[arg(long, value_name = "FILE")]
    cairn: Option<PathBuf>,
    /// Draws the hosts that a scenario does not name [default: a new one each time]
    #[arg(long, value_name = "NUMBER")]
    seed: Option<u64>,
    /// With 8 hosts at most and in a quarter of the time, to see whether scenarios work
    #[arg(long)]
    small: bool,
    /// Where to write the report
    #[arg(long, value_name = "FILE", default_value = "chaos.html")]
    out: PathBuf,
}

/// Everything held.
const HELD: u8 = 0;
/// A scenario could not be run to its end.
const FAILED: u8 = 1;
/// A file or an option is wrong: nothing was started.
const WRONG: u8 = 2;
/// A promise was broken.
const BROKEN: u8 = 3;

/// The report has more.
const FINDINGS_SHOWN: usize = 20;

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    let Verb::Run(given) = Arguments::parse().command;
    let (scenarios, settings) = match read(&given) {
        Ok(read) => read,
        Err(error) => {
            eprintln!("error: {}", text::sanitize_lines(&format!("{error:#}")));
            return ExitCode::from(WRONG);
        }
    };
    match unless_stopped(run_all(&given, scenarios, &settings)).await {
        Ok(exit) => ExitCode::from(exit),
        Err(error) => {
            eprintln!("error: {}", text::sanitize_lines(&format!("{error:#}")));
            ExitCode::from(FAILED)
        }
    }
}

/// Runs them one after the other; the report grows with each, so that a later one can be given up.
async fn run_all(
    given: &Given,
    scenarios: Vec<(PathBuf, Scenario)>,
    settings: &Settings,
) -> Result<u8> {
    let (mut exit, mut runs) = (HELD, Vec::new());
    for (file, scenario) in scenarios {
        let name = text::sanitize(&scenario.name).into_owned();
        say(&format!("{name}: {}", text::sanitize(&scenario.about)));
        let progress = |line: &str| eprintln!("  {}", text::sanitize(line));
        let command = repeats(&file, given, settings);
        let told = match run(&scenario, settings, &progress).await {
            Ok(outcome) => {
                let outcome = Outcome { command, ..outcome };
                exit = exit.max(if outcome.holds() { HELD } else { BROKEN });
                let told = tell(&name, &outcome);
                runs.push(Ok(outcome));
                told
            }
            Err(error) => {
                exit = exit.max(FAILED);
                let why = format!("{error:#}");
                let told =
                    format!("{name}: could not be run to its end: {}", text::sanitize_lines(&why));
                runs.push(Err(Unfinished { scenario, command, why }));
                told
            }
        };
        // Before anything is printed: who reads that may be gone.
        let written = std::fs::write(&given.out, report::page(&runs));
        written.with_context(|| format!("write {}", given.out.display()))?;
        say(&told);
    }
    say(&format!("report: {}", given.out.display()));
    Ok(exit)
}

/// Prints a line; nobody may be there to read it.
fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// All scenarios, checked, before anything is started.
fn read(given: &Given) -> Result<(Vec<(PathBuf, Scenario)>, Settings)> {
    let mut files = Vec::new();
    for path in &given.paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let entries = std::fs::read_dir(path).with_context(|| path.display().to_string())?;
        let before = files.len();
        for entry in entries {
            files.extend(Some(entry?.path()).filter(|path| is_scenario(path)));
        }
        ensure!(files.len() > before, "{} holds no *.toml", path.display());
        files[before..].sort();
    }
    let mut scenarios = Vec::new();
    for file in files {
        let scenario = Scenario::read(&file)?;
        let scenario = match given.small {
            true => scenario.small().with_context(|| file.display().to_string())?,
            false => scenario,
        };
        scenarios.push((file, scenario));
    }
    let beside = || Ok::<_, anyhow::Error>(std::env::current_exe()?.with_file_name("cairn"));
    let binary = given.cairn.clone().map_or_else(beside, Ok)?;
    ensure!(binary.is_file(), "{} is no program: name one with --cairn", binary.display());
    // Better now than after half an hour.
    let report = std::fs::File::options().create(true).append(true).open(&given.out);
    report.with_context(|| format!("cannot write {}", given.out.display()))?;
    let seed = given.seed.unwrap_or_else(|| rand::random::<u32>().into());
    Ok((scenarios, Settings { binary: std::path::absolute(binary)?, seed }))
}

fn is_scenario(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "toml")
}

/// The command that runs one of them again.
fn repeats(file: &Path, given: &Given, settings: &Settings) -> String {
    let quoted = |path: &Path| format!("'{}'", path.display().to_string().replace('\'', r"'\''"));
    let small = if given.small { " --small" } else { "" };
    format!(
        "cairn-chaos run {} --seed {}{small} --cairn {}",
        quoted(file),
        settings.seed,
        quoted(&settings.binary)
    )
}

fn tell(name: &str, outcome: &Outcome) -> String {
    let verdict = if outcome.holds() { "held" } else { "BROKEN" };
    let (events, given) = (outcome.published, outcome.delivered);
    let median = outcome.last_consumer(0.5).map(show).unwrap_or_default();
    let first = format!(
        "{name}: {verdict}; {events} events, {given} deliveries, an event everywhere after {median}"
    );
    let mut lines = vec![first];
    let found = outcome.findings.iter().take(FINDINGS_SHOWN);
    lines.extend(found.map(|found| format!("  {}", text::sanitize_lines(&found.message))));
    if let Some(more @ 1..) = outcome.findings.len().checked_sub(FINDINGS_SHOWN) {
        lines.push(format!("  and {more} more"));
    }
    if !outcome.holds() {
        lines.push(format!("  again: {}", outcome.command));
    }
    lines.join("\n")
}
