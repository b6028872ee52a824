//! The command line of `cairn-chaos`.

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use crate::explore::Search;
use crate::game::program;
use crate::network::relay;
use crate::outcome::{Outcome, Unfinished, format_time};
use crate::report;
use crate::run::{Aborted, Settings, run};
use crate::scenario::Scenario;
use anyhow::{Context, Result, bail, ensure};
use cairn_fixtures::etcd;
use cairn_fixtures::shutdown::run_until_signal;
use cairn_types::text;
use clap::{Parser, Subcommand, value_parser};

const EXAMPLES: &str = "Examples:
  cairn-chaos run chaos/scenarios/                          all scenarios (90 minutes; needs root)
  cairn-chaos run chaos/scenarios/halves.toml --seed 7      one scenario, with the same hosts
  cairn-chaos run chaos/scenarios/ --small --out /tmp/a.html
  cairn-chaos explore --for 20m                             search with scenarios drawn from seeds";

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
    /// Draw scenarios from seeds, run several at once, and write each failure as a scenario file
    #[command(before_help = EXAMPLES)]
    Explore(ExploreArgs),
    /// Play one game of a scenario
    #[command(hide = true)]
    Game { launch: String },
    /// Delay and drop the packets of a scenario
    #[command(hide = true)]
    Relay,
}

#[derive(clap::Args)]
struct CommonArgs {
    /// Binary under test [default: the `cairn` next to this binary]
    #[arg(long, value_name = "FILE")]
    cairn: Option<PathBuf>,
    /// Binary of the release from which an `upgrade` step upgrades
    #[arg(long, value_name = "FILE", env = "CAIRN_PREVIOUS")]
    previous: Option<PathBuf>,
    /// Seed for random host selection, or the first seed of a search [default: random]
    #[arg(long, value_name = "NUMBER")]
    seed: Option<u64>,
}

#[derive(clap::Args)]
struct ExploreArgs {
    /// Time in which scenarios start; the last ones take a few minutes more
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_search_time)]
    duration: Duration,
    /// Number of fleets that run at once
    #[arg(long, value_name = "COUNT", default_value_t = 8, value_parser = value_parser!(u16).range(1..=64))]
    fleets: u16,
    /// Directory for the scenario file and the logs of each failure
    #[arg(long, value_name = "DIR", default_value = "chaos-failures")]
    out: PathBuf,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(clap::Args)]
struct RunArgs {
    /// Scenario files, or directories of scenario files
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Smoke-test the scenarios with at most 8 hosts, in a quarter of the time
    #[arg(long)]
    small: bool,
    /// Path of the HTML report. The logs of a scenario that fails are written beside it
    #[arg(long, value_name = "FILE", default_value = "chaos.html")]
    out: PathBuf,
    #[command(flatten)]
    common: CommonArgs,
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

const SEARCH_TIME_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);

/// Runs the command that the process's arguments name.
#[must_use]
pub fn main() -> ExitCode {
    let usage = |error| (EXIT_USAGE, error);
    let failed = |error| (EXIT_FAILED, error);
    let result = match Arguments::parse().command {
        Command::Run(args) => load(&args).map_err(usage).and_then(|(scenarios, settings)| {
            let task = run_until_signal(run_all(&args, scenarios, &settings));
            let runtime =
                tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
            runtime
                .context("start the runtime")
                .and_then(|runtime| runtime.block_on(task))
                .map_err(failed)
        }),
        Command::Explore(args) => {
            search(args).map_err(usage).and_then(|search| explore(&search).map_err(failed))
        }
        Command::Relay => relay::serve().map(|()| EXIT_OK).map_err(failed),
        Command::Game { launch } => program::play(&launch).map(|()| EXIT_OK).map_err(failed),
    };
    ExitCode::from(result.unwrap_or_else(|(exit, error)| {
        eprintln!("error: {}", text::sanitize_lines(&format!("{error:#}")));
        exit
    }))
}

fn parse_search_time(text: &str) -> Result<Duration, String> {
    let duration = cairn_types::duration::parse(text)?;
    let is_valid = (Duration::from_secs(1)..=SEARCH_TIME_MAX).contains(&duration);
    is_valid.then_some(duration).ok_or_else(|| "a search takes from 1s to 7d".to_owned())
}

fn search(args: ExploreArgs) -> Result<Search> {
    let ExploreArgs { duration, fleets, out, common } = args;
    let settings = settings(&common, true)?;
    let writable = std::fs::create_dir_all(&out).and_then(|()| tempfile::tempfile_in(&out));
    writable.with_context(|| format!("cannot write to {}", out.display()))?;
    Ok(Search { settings, duration, fleets, out })
}

fn explore(search: &Search) -> Result<u8> {
    print_line(&format!("the first seed is {}", search.settings.seed));
    if search.settings.previous.is_none() {
        print_line("no upgrades are drawn without --previous");
    }
    let summary = search.run(&|line| print_line(&text::sanitize_lines(line)))?;
    print_line(&format!("\n{summary}"));
    Ok(match summary.is_complete() {
        _ if summary.has_violations() => EXIT_VIOLATED,
        true => EXIT_OK,
        false => EXIT_FAILED,
    })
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
        // This stays in the report if a signal ends the run.
        let reason = "The run was interrupted here.".to_owned();
        runs.push(Err(Unfinished { scenario: scenario.clone(), command: command.clone(), reason }));
        write_report(&args.out, &runs)?;
        runs.pop();
        let file = args.out.with_extension(format!("{}.log", scenario.name));
        let save = |logs: &str| {
            if logs.is_empty() {
                return Ok(String::new());
            }
            std::fs::write(&file, logs).with_context(|| format!("write {}", file.display()))?;
            Ok::<_, anyhow::Error>(format!("\n  logs: {}", file.display()))
        };
        let summary = match run(&scenario, settings, &progress).await {
            Ok(outcome) => {
                let outcome = Outcome { command, ..outcome };
                exit = exit.max(if outcome.passed() { EXIT_OK } else { EXIT_VIOLATED });
                let summary = format_summary(&name, &outcome) + &save(&outcome.logs)?;
                runs.push(Ok(outcome));
                summary
            }
            Err(Aborted { error, logs }) => {
                exit = exit.max(EXIT_FAILED);
                let reason = format!("{error:#}");
                let summary =
                    format!("{name}: did not complete: {}", text::sanitize_lines(&reason));
                runs.push(Err(Unfinished { scenario, command, reason }));
                summary + &save(&logs)?
            }
        };
        // Write the report before printing, because standard output may be closed.
        write_report(&args.out, &runs)?;
        print_line(&summary);
    }
    print_line(&format!("report: {}", args.out.display()));
    Ok(exit)
}

fn write_report(file: &Path, runs: &[Result<Outcome, Unfinished>]) -> Result<()> {
    std::fs::write(file, report::page(runs)).with_context(|| format!("write {}", file.display()))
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
    let report = args.out.canonicalize().ok();
    for (index, (file, scenario)) in scenarios.iter().enumerate() {
        ensure!(file.canonicalize().ok() != report, "--out would overwrite {}", file.display());
        let mut earlier = scenarios[..index].iter().filter(|(other, _)| other != file);
        if let Some((other, _)) = earlier.find(|(_, other)| other.name == scenario.name) {
            bail!("{} and {} would share a log; rename one", other.display(), file.display());
        }
    }
    let needs_etcd = scenarios.iter().any(|(_, scenario)| scenario.layout().has_etcd());
    let settings = settings(&args.common, needs_etcd)?;
    if let Some((file, _)) = scenarios.iter().find(|(_, scenario)| scenario.has_upgrade()) {
        let hint = "name the previous release's binary with --previous";
        ensure!(settings.previous.is_some(), "{} has an upgrade; {hint}", file.display());
    }
    // Fail early if the report is not writable.
    let report = std::fs::File::options().create(true).append(true).open(&args.out);
    report.with_context(|| format!("cannot write {}", args.out.display()))?;
    Ok((scenarios, settings))
}

/// Also checks what a fleet needs from the machine.
fn settings(args: &CommonArgs, needs_etcd: bool) -> Result<Settings> {
    let user = std::fs::metadata("/proc/self").map(|process| process.uid());
    ensure!(user.is_ok_and(|user| user == 0), "network namespaces need Linux and root");
    if needs_etcd {
        let etcd = etcd::program()?;
        ensure!(etcd.is_file(), "CAIRN_ETCD names {}, which is not a file", etcd.display());
    }
    let existing = |binary: PathBuf, flag: &str| {
        let hint = format!("specify the binary with {flag}");
        ensure!(binary.is_file(), "{} is not a file; {hint}", binary.display());
        Ok(std::path::absolute(binary)?)
    };
    let sibling = || Ok::<_, anyhow::Error>(std::env::current_exe()?.with_file_name("cairn"));
    Ok(Settings {
        binary: existing(args.cairn.clone().map_or_else(sibling, Ok)?, "--cairn")?,
        previous: args.previous.clone().map(|path| existing(path, "--previous")).transpose()?,
        seed: args.seed.unwrap_or_else(|| rand::random::<u32>().into()),
    })
}

fn is_scenario(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "toml")
}

/// Returns the command line that reproduces a scenario's run.
fn repro_command(file: &Path, args: &RunArgs, settings: &Settings) -> String {
    let quoted = |path: &Path| format!("'{}'", path.display().to_string().replace('\'', r"'\''"));
    let small = if args.small { " --small" } else { "" };
    let previous = settings.previous.as_ref().map(|path| format!(" --previous {}", quoted(path)));
    let previous = previous.unwrap_or_default();
    format!(
        "cairn-chaos run {} --seed {}{small} --cairn {}{previous}",
        quoted(file),
        settings.seed,
        quoted(&settings.binary)
    )
}

fn format_summary(name: &str, outcome: &Outcome) -> String {
    let verdict = match outcome.passed() {
        true if !outcome.findings.is_empty() => "failed as expected",
        true if outcome.within_limits.is_empty() => "held",
        true => "held within known limits",
        false => "BROKEN",
    };
    let (events, deliveries) = (outcome.published, outcome.delivered);
    let median = outcome.latency_quantile(0.5).map(format_time).unwrap_or_default();
    let first = format!(
        "{name}: {verdict}; {events} events, {deliveries} deliveries, median latency {median}"
    );
    let mut lines = vec![first];
    let found = outcome.findings.iter().take(FINDINGS_SHOWN);
    lines.extend(found.map(|found| format!("  {}", text::sanitize_lines(&found.to_string()))));
    if let Some(more @ 1..) = outcome.findings.len().checked_sub(FINDINGS_SHOWN) {
        lines.push(format!("  and {more} more"));
    }
    lines.extend(outcome.excuses().map(|line| format!("  {}", text::sanitize_lines(&line))));
    if let Some(code) = outcome.missing_failure() {
        let code = text::sanitize(code);
        lines.push(format!("  {code} did not occur; if its bug is fixed, remove expected_failure"));
    }
    if !outcome.passed() {
        lines.push(format!("  again: {}", outcome.command));
    }
    lines.join("\n")
}
