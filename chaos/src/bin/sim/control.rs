//! `sim --control`: replays or checks seeds of the control-plane mode, or finds its seeded defects.

use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use cairn_chaos::sim::control::{self, BUGS, Config, Coverage, FAMILIES, Family, SeededDefect};

use crate::{DEFECT_SEEDS_MAX, Options, Task};

pub(crate) fn find_defect(name: &str) -> Result<&'static SeededDefect, String> {
    BUGS.iter().find(|defect| defect.name == name).ok_or_else(|| {
        let known: Vec<&str> = BUGS.iter().map(|defect| defect.name).collect();
        format!("--defect: `{name}` is not one of {}", known.join(", "))
    })
}

pub(crate) fn find_family(name: &str) -> Result<&'static Family, String> {
    let family = FAMILIES.iter().find(|family| family.name == name);
    family.ok_or_else(|| format!("--family: `{name}` is not one of the families below"))
}

/// Returns the first seed and the end of a range that counts from a family's first seed.
pub(crate) fn seeds_in(family: &Family, range: Range<u64>) -> Result<(u64, u64), String> {
    let Range { start, end } = family.seeds;
    if range.start.max(range.end) > end - start {
        return Err(format!("--family: `{}` has the seeds 0..{}", family.name, end - start));
    }
    Ok((start + range.start, start + range.end))
}

/// Prints the part of the help that lists the families.
pub(crate) fn print_families() {
    eprintln!("families, and the seeds that select them without --family:");
    for Family { name, seeds, description } in &FAMILIES {
        eprintln!("  {name:<16}{seeds:?}  {description}");
    }
    eprintln!(
        "a run that meets a limit that the manual lists is counted as `known limit`, and is no violation"
    );
}

pub(crate) fn run(options: &Options) -> ExitCode {
    let default = Config::default();
    let config = Config {
        nodes_max: options.nodes.unwrap_or(default.nodes_max),
        duration: options.duration.unwrap_or(default.duration),
        verbose: options.config.verbose,
        has_games: options.has_games,
        dial_out_from: options.config.dial_out_from,
        bug: None,
    };
    let is_ok = if options.task == Task::Defects {
        detect_defects(&config)
    } else {
        check(options, &config)
    };
    if is_ok { ExitCode::SUCCESS } else { ExitCode::from(3) }
}

/// Checks the seeds, and returns whether none had a violation.
fn check(options: &Options, config: &Config) -> bool {
    let (started, next) = (Instant::now(), AtomicU64::new(options.first));
    let (mut coverage, mut seeds_count, mut failed_count) = (Coverage::default(), 0, 0);
    std::thread::scope(|scope| {
        let spawn = |_| scope.spawn(|| work(options, config, &next));
        for job in (0..options.jobs).map(spawn).collect::<Vec<_>>() {
            let total = job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            coverage.add(&total.coverage);
            seeds_count += total.seeds_count;
            failed_count += total.failed_count;
        }
    });
    let seconds = started.elapsed().as_secs_f64();
    println!("{coverage}{seeds_count} seeds in {seconds:.1} s, {failed_count} with violations");
    if coverage.of("good versions") > 0 && !options.is_single {
        print_false_alarms(&coverage);
    }
    failed_count == 0
}

fn print_false_alarms(coverage: &Coverage) {
    let [all, rolled_back, held] =
        ["", " RolledBack", " Held"].map(|suffix| coverage.of(&format!("good versions{suffix}")));
    println!(
        "figure: false alarms in {all} rollouts of good versions | {rolled_back} rolled back, {held} held"
    );
}

/// Results of one worker thread.
#[derive(Default)]
struct Total {
    coverage: Coverage,
    seeds_count: u64,
    failed_count: u64,
}

fn work(options: &Options, config: &Config, next: &AtomicU64) -> Total {
    let mut total = Total::default();
    loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= options.end {
            return total;
        }
        let report = match options.control_defect {
            Some(defect) => control::run_with_defect(seed, defect, config),
            None => control::run(seed, config),
        };
        total.seeds_count += 1;
        total.coverage.add(&report.coverage);
        if options.is_single {
            println!("trace {:016x}", report.trace_hash);
        }
        if !report.violations.is_empty() {
            total.failed_count += 1;
            println!("{report}{}", replay_flags(options));
            if options.control_defect.is_some() {
                next.store(options.end, Ordering::Relaxed);
            }
        }
    }
}

fn replay_flags(options: &Options) -> String {
    let nodes = options.nodes.map(|nodes| format!(" --nodes {nodes}"));
    let minutes =
        options.duration.map(|duration| format!(" --minutes {}", duration.as_secs() / 60));
    let defect = options.control_defect.map(|seeded| format!(" --defect {}", seeded.name));
    let dial_out = options.config.dial_out_from.map(|first| format!(" --dial-out {first}"));
    [nodes, dial_out, minutes, defect].into_iter().flatten().collect()
}

/// Prints the first seed that detects each seeded defect, and returns whether all were detected.
fn detect_defects(config: &Config) -> bool {
    let mut all_found = true;
    for defect in BUGS.iter().filter(|defect| !config.has_games || defect.needs_games()) {
        let mut reports = (defect.seed..defect.seed + DEFECT_SEEDS_MAX)
            .map(|seed| control::run_with_defect(seed, defect, config));
        let found = match reports.find(|report| !report.violations.is_empty()) {
            None => Err("NOT FOUND".to_owned()),
            Some(report) => {
                match control::run_without_defect(&report, defect, config).violations.first() {
                    None => Ok(format!("seed {}, {}", report.seed, defect.violates)),
                    Some(violation) => {
                        Err(format!("seed {} FAILS WITHOUT IT: {violation}", report.seed))
                    }
                }
            }
        };
        all_found &= found.is_ok();
        let (Ok(found) | Err(found)) = found;
        println!("{:<30} {found:<16} {}", defect.name, defect.description);
    }
    all_found
}
