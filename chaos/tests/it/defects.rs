//! The checkers detect every seeded defect within a thousand seeds.

use cairn_chaos::sim::{BUGS, SeededDefect, SimConfig, run_with_defect};

const SEEDS_MAX: u64 = 1_000;

/// Searches for a seed that detects the defect, starting at the last known one.
fn assert_detected(defect: &SeededDefect) {
    let (config, name) = (SimConfig::default(), defect.name);
    for seed in (0..SEEDS_MAX).map(|after| (defect.seed + after) % SEEDS_MAX) {
        if let Some(first) = run_with_defect(seed, defect, &config).violations.first() {
            println!("{name}: found by seed {seed}: {first}");
            return;
        }
    }
    panic!("{name} was not found in {SEEDS_MAX} seeds");
}

/// Split, so that a test runner keeps every core busy.
fn check_shard(index: usize) {
    BUGS.iter().skip(index).step_by(4).for_each(assert_detected);
}

#[test]
#[ignore = "slow: a search for each defect"]
fn defects_are_detected_part_1_of_4() {
    check_shard(0);
}

#[test]
#[ignore = "slow: a search for each defect"]
fn defects_are_detected_part_2_of_4() {
    check_shard(1);
}

#[test]
#[ignore = "slow: a search for each defect"]
fn defects_are_detected_part_3_of_4() {
    check_shard(2);
}

#[test]
#[ignore = "slow: a search for each defect"]
fn defects_are_detected_part_4_of_4() {
    check_shard(3);
}
