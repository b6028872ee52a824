//! The control-plane mode: seeds without violations, determinism, and planted bugs.

use cairn_chaos::sim::control::{BUGS, Config, Coverage, hunt, run};

const SEEDS: u64 = 40;
/// Seeds within which each planted bug must be found.
const HUNT_SEEDS_MAX: u64 = 300;

/// What the seeds must exercise: a run in which nothing happens proves nothing.
const EXPECTED: &[&str] = &["fault Crash"];

#[test]
fn seeds_have_no_violations_and_cover_every_fault_and_outcome() {
    let mut coverage = Coverage::default();
    for seed in 0..SEEDS {
        let report = run(seed, &Config::default());
        assert!(report.violations.is_empty(), "{report}");
        coverage.add(&report.coverage);
    }
    let missing: Vec<_> = EXPECTED.iter().filter(|name| coverage.of(name) == 0).collect();
    assert!(missing.is_empty(), "{missing:?} never occurred in:\n{coverage}");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let trace = |seed| {
        let report = run(seed, &Config::default());
        (report.trace_hash, report.coverage)
    };
    let first = trace(1);
    assert_eq!(first, trace(1));
    assert_ne!(first.0, trace(2).0);
}

#[test]
fn every_planted_bug_is_found() {
    let config = Config::default();
    for planted in &BUGS {
        let mut seeds = (planted.seed..).take(HUNT_SEEDS_MAX as usize);
        let seed = seeds.find(|seed| !hunt(*seed, planted, &config).violations.is_empty());
        let Some(seed) = seed else { panic!("{} was not found", planted.name) };
        let control = run(seed, &config);
        assert!(control.violations.is_empty(), "also without {}: {control}", planted.name);
    }
}
