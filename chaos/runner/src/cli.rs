//! The command line of `cairn-chaos`.

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use crate::explore::Search;
use crate::game::program;
use crate::network::relay;
use crate::run::Settings;
use crate::scenario::Scenario;
use crate::suite::{Entry, Suite};
use anyhow::{Context, Result, bail, ensure};
use cairn_fixtures::etcd;
use cairn_types::text;
use clap::{Parser, Subcommand, value_parser};

const EXAMPLES: &str = "Examples:
  cairn-chaos run chaos/scenarios/                          all scenarios (50 minutes; needs root)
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
    /// Run scenarios, up to four at once, check the invariants and write a report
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

const SEARCH_TIME_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);

/// Runs the command that the process's arguments name.
pub fn main() -> ExitCode {
    let usage = |error| (EXIT_USAGE, error);
    let failed = |error| (EXIT_FAILED, error);
    let result = match Arguments::parse().command {
        Command::Run(args) => load(&args)
            .map_err(usage)
            .and_then(|(scenarios, settings)| run_all(&args, scenarios, settings).map_err(failed)),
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

fn run_all(args: &RunArgs, scenarios: Vec<(PathBuf, Scenario)>, settings: Settings) -> Result<u8> {
    let entries = scenarios
        .into_iter()
        .map(|(file, scenario)| Entry { scenario, command: repro_command(&file, args, &settings) });
    let suite = Suite { entries: entries.collect(), settings, report: args.out.clone() };
    let runs = suite.run(&print_line)?;
    print_line(&format!("report: {}", args.out.display()));
    let codes = runs.iter().map(|run| match run {
        Ok(outcome) if outcome.passed() => EXIT_OK,
        Ok(_) => EXIT_VIOLATED,
        Err(_) => EXIT_FAILED,
    });
    Ok(codes.max().unwrap_or(EXIT_OK))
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
