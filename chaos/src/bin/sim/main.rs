//! `sim`: replays one seed and prints its trace, checks many seeds, or benchmarks a large fleet.
#![expect(
    clippy::disallowed_methods,
    reason = "measures the simulation's speed in wall-clock time"
)]

mod control;
mod scale;

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cairn_chaos::sim::{
    self, BUGS, Counts, Detection, Report, SeededDefect, SimConfig, Sizes, Spread,
};

const USAGE: &str = "\
usage: sim --seed N [options]          replay one seed and print its full trace
       sim --seeds A..B [options]      check many seeds and shrink the first failure
       sim --spread [--nodes N]        measure propagation time and cost on 500 nodes in three regions
       sim --elastic [--nodes N]       a day (or --minutes) on 200 nodes, with 2,000 replaced sidecars an hour
       sim --rollout [--nodes N]       a staged rollout and a rollback on 5,000 nodes
       sim --bugs                      print the first seed that detects each seeded defect
options:
  --control       simulate the control plane (by default up to 8 nodes, for 3 minutes);
                  not with --spread, --days or --only
  --games         with --control: one rollout per seed, among games that crash, hang and exit
  --family NAME   with --games: the scenarios of one family (see below); seeds count from its first
  --disasters     lose zones and every disk, with small logs, sidecars and a timer, on 6 nodes
  --jobs N        threads for --seeds (default 2)
  --nodes N       nodes of the fleet (default 5)
  --dial-out N    all but the first N nodes can only dial out; with --rollout, all but the controllers
  --minutes N     virtual minutes with faults (default 10)
  --days N        days of restarts and replaced hosts instead, with epochs as in the agent
  --only A,B      inject only these faults of the seed's schedule
  --defect NAME   enable a seeded defect and stop at the first seed that detects it
  --quiet         with --seed: the outcome only
exit codes: 0 no violation, 2 usage, 3 a violation was found";

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// Number of seeds within which each seeded defect must be detected.
const DEFECT_SEEDS_MAX: u64 = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Task {
    Check,
    Elastic,
    Rollout,
    Spread,
    Defects,
}

struct Options {
    task: Task,
    first: u64,
    end: u64,
    is_single: bool,
    is_quiet: bool,
    jobs: u64,
    defect: Option<&'static SeededDefect>,
    is_control: bool,
    has_games: bool,
    family: Option<&'static sim::control::Family>,
    control_defect: Option<&'static sim::control::SeededDefect>,
    nodes: Option<u32>,
    duration: Option<Duration>,
    config: SimConfig,
}

fn parse_options() -> Result<Options, String> {
    let mut seeds = None;
    let mut options = Options {
        task: Task::Check,
        first: 0,
        end: 0,
        is_single: false,
        is_quiet: false,
        jobs: 2,
        defect: None,
        // Parsed first, because it determines which names `--defect` accepts.
        is_control: std::env::args().any(|argument| argument == "--control"),
        has_games: false,
        family: None,
        control_defect: None,
        nodes: None,
        duration: None,
        config: SimConfig::default(),
    };
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--spread" | "--elastic" | "--rollout" | "--days" | "--only" | "--disasters"
                if options.is_control =>
            {
                return Err(format!("{argument} cannot be combined with --control"));
            }
            "--control" => {}
            "--games" if options.is_control => options.has_games = true,
            "--games" => return Err("--games needs --control".to_owned()),
            "--disasters" => options.config.has_disasters = true,
            "--quiet" => options.is_quiet = true,
            "--spread" => options.task = Task::Spread,
            "--elastic" => options.task = Task::Elastic,
            "--rollout" => options.task = Task::Rollout,
            "--bugs" => options.task = Task::Defects,
            "--help" => return Err(String::new()),
            _ => {
                let value =
                    arguments.next().ok_or_else(|| format!("{argument} requires a value"))?;
                parse_option(&mut options, &mut seeds, &argument, &value)?;
            }
        }
    }
    if let Some(nodes) = options.nodes {
        options.config.nodes = nodes;
    }
    if options.config.has_disasters || options.defect.is_some_and(|one| one.needs_disasters) {
        options.config = options.config.with_disasters();
    }
    (options.first, options.end) = match options.task {
        Task::Check => seeds.ok_or("--seed or --seeds is missing")?,
        _ => seeds.unwrap_or((1, 2)),
    };
    if let Some(family) = options.family {
        if !options.has_games {
            return Err("--family needs --control --games".to_owned());
        }
        (options.first, options.end) = control::seeds_in(family, options.first..options.end)?;
    }
    options.config.verbose = options.is_single && !options.is_quiet;
    Ok(options)
}

fn parse_option(
    options: &mut Options,
    seeds: &mut Option<(u64, u64)>,
    argument: &str,
    value: &str,
) -> Result<(), String> {
    let number = |text: &str| {
        text.parse::<u64>().map_err(|_| format!("{argument}: `{text}` is not a number"))
    };
    match argument {
        "--seed" => {
            let seed = number(value)?;
            options.is_single = true;
            *seeds = Some((seed, seed.saturating_add(1)));
        }
        "--seeds" => {
            let (first, end) =
                value.split_once("..").ok_or_else(|| format!("--seeds: `{value}` is not A..B"))?;
            *seeds = Some((number(first)?, number(end)?));
        }
        "--family" => options.family = Some(control::find_family(value)?),
        "--jobs" => options.jobs = number(value)?.clamp(1, 256),
        "--nodes" => options.nodes = Some(number(value)?.clamp(1, 10_000) as u32),
        "--dial-out" => options.config.dial_out_from = Some(number(value)?.clamp(1, 10_000) as u32),
        "--minutes" => {
            options.config.duration = Duration::from_secs(number(value)? * 60);
            options.duration = Some(options.config.duration);
        }
        "--days" => {
            let duration = DAY * number(value)?.clamp(1, 3_650) as u32;
            let SimConfig { bug, only, .. } = std::mem::take(&mut options.config);
            options.config = SimConfig { duration, bug, only, ..SimConfig::month(DAY) };
        }
        "--only" => {
            let indexes = value.split(',').filter(|index| !index.is_empty());
            let indexes = indexes.map(|index| Ok(number(index)? as usize));
            options.config.only = Some(indexes.collect::<Result<_, String>>()?);
        }
        "--defect" if options.is_control => {
            options.control_defect = Some(control::find_defect(value)?)
        }
        "--defect" => {
            options.defect = BUGS.iter().find(|defect| defect.name == value);
            if !options.config.enable_defect(value) {
                let known: Vec<&str> = BUGS.iter().map(|defect| defect.name).collect();
                return Err(format!("--defect: `{value}` is not one of {}", known.join(", ")));
            }
        }
        _ => return Err(format!("unknown option {argument}")),
    }
    Ok(())
}

#[derive(Default)]
struct Total {
    seeds: u64,
    node_hours: f64,
    events: u64,
    counts: Counts,
    largest: Sizes,
    failed: Vec<Report>,
}

impl Total {
    fn add(&mut self, other: Total) {
        self.seeds += other.seeds;
        self.node_hours += other.node_hours;
        self.events += other.events;
        self.counts.add(&other.counts);
        self.largest.add(&other.largest);
        self.failed.extend(other.failed);
    }
}

fn work(options: &Options, next: &AtomicU64) -> Total {
    let mut total = Total::default();
    loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= options.end {
            return total;
        }
        let report = match options.defect {
            Some(defect) => sim::run_with_defect(seed, defect, &options.config),
            None => sim::run(seed, &options.config),
        };
        total.seeds += 1;
        total.node_hours += report.node_hours();
        total.events += report.events;
        total.counts.add(&report.counts);
        total.largest.add(&report.largest);
        if !report.violations.is_empty() {
            total.failed.push(report);
            if options.defect.is_some() {
                next.store(options.end, Ordering::Relaxed);
            }
        }
    }
}

fn main() -> ExitCode {
    let options = match parse_options() {
        Ok(options) => options,
        Err(message) => {
            if !message.is_empty() {
                eprintln!("error: {message}");
            }
            eprintln!("{USAGE}");
            control::print_families();
            return ExitCode::from(2);
        }
    };
    match options.task {
        _ if options.is_control => control::run(&options),
        Task::Check => check(&options),
        Task::Spread => {
            let spread = sim::spread(options.first, options.nodes.unwrap_or(500));
            println!("{spread}");
            print_spread_rows(&spread);
            ExitCode::SUCCESS
        }
        Task::Defects => detect_defects(&options),
        Task::Elastic => scale::elastic(&options),
        Task::Rollout => scale::rollout(&options),
    }
}

fn check(options: &Options) -> ExitCode {
    let started = Instant::now();
    let next = AtomicU64::new(options.first);
    let jobs = if options.is_single { 1 } else { options.jobs };
    let mut total = Total::default();
    std::thread::scope(|scope| {
        let jobs: Vec<_> = (0..jobs).map(|_| scope.spawn(|| work(options, &next))).collect();
        for job in jobs {
            total.add(job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
    });
    let wall = started.elapsed().as_secs_f64();
    total.failed.sort_by_key(|report| report.seed);
    for report in &total.failed {
        println!("{report}{}", replay_flags(options));
    }
    // Only a violation that appears in a single run can be shrunk.
    let can_shrink = options.defect.is_none_or(|defect| defect.detection == Detection::InOneRun);
    if !options.is_single
        && can_shrink
        && let Some(report) = total.failed.first()
        && let Some(shrunk) = sim::shrink(report, &options.config)
    {
        println!("{shrunk}{}", replay_flags(options));
    }
    if options.is_single {
        let report = sim_hash(options);
        println!("trace {report:016x}");
    }
    println!(
        "{} seeds, {:.1} virtual node-hours in {wall:.2} s: {:.1} node-hours a second, {:.2} million events a second",
        total.seeds,
        total.node_hours,
        total.node_hours / wall,
        total.events as f64 / wall / 1e6,
    );
    println!("{}\n{:?}", total.counts, total.largest);
    if !options.is_single {
        print_seeds_row(&options.config, &total, wall);
    }
    match total.failed.is_empty() {
        true => ExitCode::SUCCESS,
        false => ExitCode::from(3),
    }
}

/// Prints the `--spread` rows for `docs/benchmarks.md`.
fn print_spread_rows(spread: &Spread) {
    let nodes = spread.nodes;
    for wave in &spread.waves {
        let [_, p99, last] = wave.latencies.map(|time| time.as_millis());
        let mut cells = format!("p99 {p99} ms, max {last} ms");
        if wave.missed > 0 {
            cells += &format!(", {} missed", wave.missed);
        }
        if wave.name.starts_with("next event") {
            cells += &format!(", {:.2} sends per node | p99 120 ms, 1.2", wave.cost.payloads);
        }
        println!("figure: {nodes} nodes: {} | {cells}", wave.name);
    }
    let converged = spread.recovery_time.map_or("never".to_owned(), |time| format!("{time:?}"));
    println!("figure: {nodes} nodes: convergence after a fifth is lost | {converged}");
}

/// Prints the `--seeds` row for `docs/benchmarks.md`: state sizes with `--days`, otherwise speed.
fn print_seeds_row(config: &SimConfig, total: &Total, wall_seconds: f64) {
    if config.epoch.is_some() {
        let days = config.duration.as_secs() / DAY.as_secs();
        let Sizes { vector, cursor_bytes, log_bytes, .. } = total.largest;
        let Counts { crashes, replaced, .. } = total.counts;
        let restarts = crashes - replaced;
        println!(
            "figure: peak state in {days} days, {restarts} restarts, {replaced} replaced hosts | vector {vector} entries, \
             cursor {cursor_bytes} B, log {log_bytes} B"
        );
    } else {
        let rate = total.node_hours / wall_seconds;
        println!("figure: simulated node-hours per second | {rate:.0} | 50");
    }
}

/// Prints the first seed that detects each seeded defect.
fn detect_defects(options: &Options) -> ExitCode {
    let mut all_found = true;
    for defect in &BUGS {
        let found = (0..DEFECT_SEEDS_MAX).find_map(|seed| {
            let report = sim::run_with_defect(seed, defect, &options.config);
            Some((seed, report.violations.into_iter().next()?))
        });
        all_found &= found.is_some();
        let found = found.map_or("NOT FOUND".to_owned(), |(seed, violation)| {
            format!("seed {seed}, {}", violation.invariant)
        });
        println!("{:<24} {found:<16} {}", defect.name, defect.description);
    }
    if all_found { ExitCode::SUCCESS } else { ExitCode::from(3) }
}

/// Returns the replayed seed's trace hash, from a second, quiet run that must be identical.
fn sim_hash(options: &Options) -> u64 {
    let config = SimConfig { verbose: false, ..options.config.clone() };
    sim::run(options.first, &config).trace_hash
}

fn replay_flags(options: &Options) -> String {
    let mut text = String::new();
    if let Some(nodes) = options.nodes {
        text += &format!(" --nodes {nodes}");
    }
    if let Some(first) = options.config.dial_out_from {
        text += &format!(" --dial-out {first}");
    }
    if options.config.has_disasters {
        text += " --disasters";
    }
    let duration = options.config.duration;
    if options.config.epoch.is_some() {
        text += &format!(" --days {}", duration.as_secs() / DAY.as_secs());
    } else if duration != SimConfig::default().duration {
        text += &format!(" --minutes {}", duration.as_secs() / 60);
    }
    if let Some(defect) = options.defect {
        text += &format!(" --defect {}", defect.name);
    }
    text
}
