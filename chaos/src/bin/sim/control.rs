//! `sim --control`: replays or checks seeds of the control-plane mode, or finds its seeded defects.

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use cairn_chaos::sim::control::{self, BUGS, Config, Coverage, Planted};

use crate::{HUNT_SEEDS_MAX, Options, Task};

/// The planted bug with this name.
pub(crate) fn planted(name: &str) -> Result<&'static Planted, String> {
    BUGS.iter().find(|planted| planted.name == name).ok_or_else(|| {
        let known: Vec<&str> = BUGS.iter().map(|planted| planted.name).collect();
        format!("--defect: `{name}` is none of {}", known.join(", "))
    })
}

/// Runs the task of the command line.
pub(crate) fn run(options: &Options) -> ExitCode {
    let default = Config::default();
    let config = Config {
        nodes_max: options.nodes.unwrap_or(default.nodes_max),
        duration: options.duration.unwrap_or(default.duration),
        verbose: options.config.verbose,
        has_games: options.has_games,
        bug: None,
    };
    let is_ok = if options.task == Task::Hunt { hunt(&config) } else { check(options, &config) };
    if is_ok { ExitCode::SUCCESS } else { ExitCode::from(3) }
}

/// Checks the seeds, and returns whether none had a violation.
fn check(options: &Options, config: &Config) -> bool {
    let (started, next) = (Instant::now(), AtomicU64::new(options.first));
    let (mut coverage, mut seeds_count, mut failed_count) = (Coverage::default(), 0, 0);
    std::thread::scope(|scope| {
        let spawn = |_| scope.spawn(|| work(options, config, &next));
        for job in (0..options.jobs).map(spawn).collect::<Vec<_>>() {
            let done = job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            coverage.add(&done.coverage);
            seeds_count += done.seeds_count;
            failed_count += done.failed_count;
        }
    });
    let seconds = started.elapsed().as_secs_f64();
    println!("{coverage}{seeds_count} seeds in {seconds:.1} s, {failed_count} with violations");
    if config.has_games && !options.is_single {
        print_false_alarms(&coverage);
    }
    failed_count == 0
}

fn print_false_alarms(coverage: &Coverage) {
    let [all, back, held] =
        ["", " RolledBack", " Held"].map(|ending| coverage.of(&format!("good versions{ending}")));
    println!(
        "figure: false alarms in {all} rollouts of good versions | {back} rolled back, {held} held"
    );
}

/// What one thread has checked.
#[derive(Default)]
struct Done {
    coverage: Coverage,
    seeds_count: u64,
    failed_count: u64,
}

fn work(options: &Options, config: &Config, next: &AtomicU64) -> Done {
    let mut done = Done::default();
    loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= options.end {
            return done;
        }
        let report = match options.control_defect {
            Some(planted) => control::hunt(seed, planted, config),
            None => control::run(seed, config),
        };
        done.seeds_count += 1;
        done.coverage.add(&report.coverage);
        if options.is_single {
            println!("trace {:016x}", report.trace_hash);
        }
        if !report.violations.is_empty() {
            done.failed_count += 1;
            println!("{report}{}", repeat_options(options));
            if options.control_defect.is_some() {
                next.store(options.end, Ordering::Relaxed);
            }
        }
    }
}

fn repeat_options(options: &Options) -> String {
    let nodes = options.nodes.map(|nodes| format!(" --nodes {nodes}"));
    let minutes =
        options.duration.map(|duration| format!(" --minutes {}", duration.as_secs() / 60));
    let defect = options.control_defect.map(|planted| format!(" --defect {}", planted.name));
    [nodes, minutes, defect].into_iter().flatten().collect()
}

/// Prints the first seed that catches each planted bug, and returns whether all were caught.
fn hunt(config: &Config) -> bool {
    let mut all_found = true;
    for planted in BUGS.iter().filter(|planted| !config.has_games || planted.needs_games()) {
        let mut reports =
            (planted.seed..HUNT_SEEDS_MAX).map(|seed| control::hunt(seed, planted, config));
        let found = match reports.find(|report| !report.violations.is_empty()) {
            None => Err("NOT FOUND".to_owned()),
            Some(report) => match control::without_bug(&report, planted, config).violations.first()
            {
                None => Ok(format!("seed {}, {}", report.seed, planted.breaks)),
                Some(violation) => {
                    Err(format!("seed {} FAILS WITHOUT IT: {violation}", report.seed))
                }
            },
        };
        all_found &= found.is_ok();
        let (Ok(found) | Err(found)) = found;
        println!("{:<30} {found:<16} {}", planted.name, planted.what);
    }
    all_found
}
