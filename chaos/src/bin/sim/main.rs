//! `sim`: replays one seed and prints its trace, checks many seeds, or benchmarks a large fleet.
#![expect(
    clippy::disallowed_methods,
    reason = "a shell around the simulation: it measures how fast virtual time passes"
)]

mod control;
mod scale;

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cairn_chaos::sim::{self, BUGS, Counts, Planted, Report, Shows, SimConfig, Sizes, Spread};

const USAGE: &str = "\
usage: sim --seed N [options]          replay one seed and tell everything that happens
       sim --seeds A..B [options]      judge many seeds; a failure is told with as little as it needs
       sim --spread [--nodes N]        how fast news crosses 500 nodes in three regions, and its cost
       sim --elastic [--nodes N]       a day (or --minutes) on 200 nodes, with 2,000 replaced sidecars an hour
       sim --rollout [--nodes N]       a staged rollout and a rollback on 5,000 nodes
       sim --bugs                      find every bug of the table again, and print it
options:
  --control       simulate the control plane (by default up to 8 nodes, for 3 minutes);
                  not with --spread, --days or --only
  --games         with --control: one rollout per seed, among games that crash, hang and exit
  --disasters     lose zones and every disk, with small logs, sidecars and a timer, on 6 nodes
  --jobs N        threads for --seeds (default 2)
  --nodes N       nodes of the fleet (default 5)
  --minutes N     virtual minutes with faults (default 10)
  --days N        days of restarts and replaced hosts instead, with epochs as in the agent
  --only A,B      only these strikes of the seed's schedule
  --defect NAME   put a fixed bug back: the run ends at the first seed that finds it
  --quiet         with --seed: the outcome only
exit codes: 0 no violation, 2 usage, 3 a violation was found";

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// Seeds within which each bug must be found.
const HUNT_SEEDS_MAX: u64 = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Task {
    Judge,
    Elastic,
    Rollout,
    Spread,
    Hunt,
}

struct Options {
    task: Task,
    first: u64,
    end: u64,
    is_single: bool,
    is_quiet: bool,
    jobs: u64,
    defect: Option<&'static Planted>,
    is_control: bool,
    has_games: bool,
    control_defect: Option<&'static sim::control::Planted>,
    nodes: Option<u32>,
    duration: Option<Duration>,
    config: SimConfig,
}

fn options() -> Result<Options, String> {
    let mut seeds = None;
    let mut options = Options {
        task: Task::Judge,
        first: 0,
        end: 0,
        is_single: false,
        is_quiet: false,
        jobs: 2,
        defect: None,
        // Known first, because it decides which names `--defect` accepts.
        is_control: std::env::args().any(|argument| argument == "--control"),
        has_games: false,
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
            "--bugs" => options.task = Task::Hunt,
            "--help" => return Err(String::new()),
            _ => {
                let value = arguments.next().ok_or_else(|| format!("{argument} wants a value"))?;
                option(&mut options, &mut seeds, &argument, &value)?;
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
        Task::Judge => seeds.ok_or("--seed or --seeds is missing")?,
        _ => seeds.unwrap_or((1, 2)),
    };
    options.config.verbose = options.is_single && !options.is_quiet;
    Ok(options)
}

fn option(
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
        "--jobs" => options.jobs = number(value)?.clamp(1, 256),
        "--nodes" => options.nodes = Some(number(value)?.clamp(1, 10_000) as u32),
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
            let places = value.split(',').filter(|place| !place.is_empty());
            let places = places.map(|place| Ok(number(place)? as usize));
            options.config.only = Some(places.collect::<Result<_, String>>()?);
        }
        "--defect" if options.is_control => options.control_defect = Some(control::planted(value)?),
        "--defect" => {
            options.defect = BUGS.iter().find(|planted| planted.name == value);
            if !options.config.plant(value) {
                let known: Vec<&str> = BUGS.iter().map(|planted| planted.name).collect();
                return Err(format!("--defect: `{value}` is none of {}", known.join(", ")));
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
    happenings: u64,
    counts: Counts,
    largest: Sizes,
    failed: Vec<Report>,
}

impl Total {
    fn add(&mut self, other: Total) {
        self.seeds += other.seeds;
        self.node_hours += other.node_hours;
        self.happenings += other.happenings;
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
            Some(planted) => sim::hunt(seed, planted, &options.config),
            None => sim::run(seed, &options.config),
        };
        total.seeds += 1;
        total.node_hours += report.node_hours();
        total.happenings += report.happenings;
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
    let options = match options() {
        Ok(options) => options,
        Err(message) => {
            if !message.is_empty() {
                eprintln!("error: {message}");
            }
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    match options.task {
        _ if options.is_control => control::run(&options),
        Task::Judge => judge(&options),
        Task::Spread => {
            let spread = sim::spread(options.first, options.nodes.unwrap_or(500));
            println!("{spread}");
            print_spread_figures(&spread);
            ExitCode::SUCCESS
        }
        Task::Hunt => hunt(&options),
        Task::Elastic => scale::elastic(&options),
        Task::Rollout => scale::rollout(&options),
    }
}

fn judge(options: &Options) -> ExitCode {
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
        println!("{report}{}", repeat_options(options));
    }
    // Only what one run shows can be tried again with less.
    let is_seen_at_once = options.defect.is_none_or(|planted| planted.shows == Shows::InOneRun);
    if !options.is_single
        && is_seen_at_once
        && let Some(report) = total.failed.first()
        && let Some(shrunk) = sim::shrink(report, &options.config)
    {
        println!("{shrunk}{}", repeat_options(options));
    }
    if options.is_single {
        let report = sim_hash(options);
        println!("trace {report:016x}");
    }
    println!(
        "{} seeds, {:.1} virtual node-hours in {wall:.2} s: {:.1} node-hours a second, {:.2} million happenings a second",
        total.seeds,
        total.node_hours,
        total.node_hours / wall,
        total.happenings as f64 / wall / 1e6,
    );
    println!("{}\n{:?}", total.counts, total.largest);
    if !options.is_single {
        print_seeds_figure(&options.config, &total, wall);
    }
    match total.failed.is_empty() {
        true => ExitCode::SUCCESS,
        false => ExitCode::from(3),
    }
}

/// The rows of `--spread` for `docs/benchmarks.md`.
fn print_spread_figures(spread: &Spread) {
    let nodes = spread.nodes;
    for wave in &spread.waves {
        let [_, most, last] = wave.times.map(|time| time.as_millis());
        let mut cells = format!("p99 {most} ms, max {last} ms");
        if wave.missed > 0 {
            cells += &format!(", {} missed", wave.missed);
        }
        if wave.name.starts_with("next event") {
            cells += &format!(", {:.2} sends per node | p99 120 ms, 1.2", wave.cost.payloads);
        }
        println!("figure: {nodes} nodes: {} | {cells}", wave.name);
    }
    let agreed = spread.agreed.map_or("never".to_owned(), |time| format!("{time:?}"));
    println!("figure: {nodes} nodes: convergence after a fifth is lost | {agreed}");
}

/// The row of `--seeds` for `docs/benchmarks.md`: sizes with `--days`, else speed.
fn print_seeds_figure(config: &SimConfig, total: &Total, wall_seconds: f64) {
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

/// Looks for the first seed that catches each bug, and prints the table.
fn hunt(options: &Options) -> ExitCode {
    let mut all_found = true;
    for planted in &BUGS {
        let found = (0..HUNT_SEEDS_MAX).find_map(|seed| {
            let report = sim::hunt(seed, planted, &options.config);
            Some((seed, report.violations.into_iter().next()?))
        });
        all_found &= found.is_some();
        let found = found.map_or("NOT FOUND".to_owned(), |(seed, violation)| {
            format!("seed {seed}, {}", violation.invariant)
        });
        println!("{:<24} {found:<16} {}", planted.name, planted.what);
    }
    if all_found { ExitCode::SUCCESS } else { ExitCode::from(3) }
}

/// The trace of the seed that was told about, from a quiet second run: it must be the same one.
fn sim_hash(options: &Options) -> u64 {
    let config = SimConfig { verbose: false, ..options.config.clone() };
    sim::run(options.first, &config).trace_hash
}

fn repeat_options(options: &Options) -> String {
    let mut text = String::new();
    if let Some(nodes) = options.nodes {
        text += &format!(" --nodes {nodes}");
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
    if let Some(planted) = options.defect {
        text += &format!(" --defect {}", planted.name);
    }
    text
}
