//! The checkers detect every seeded defect within a thousand seeds.

use cairn_chaos::sim::{BUGS, Bug, Planted, SimConfig, hunt};

const SEEDS_MAX: u64 = 1_000;

/// Looks for a seed that catches the bug, from the one on that once did.
fn found(planted: &Planted) {
    let (config, name) = (SimConfig::default(), planted.name);
    for seed in (0..SEEDS_MAX).map(|after| (planted.seed + after) % SEEDS_MAX) {
        if let Some(first) = hunt(seed, planted, &config).violations.first() {
            println!("{name}: found by seed {seed}: {first}");
            return;
        }
    }
    panic!("{name} was not found in {SEEDS_MAX} seeds");
}

#[test]
fn a_replay_and_a_loss_are_found() {
    for bug in [Bug::DedupePerConnection, Bug::UnreadCountsAsSent] {
        found(BUGS.iter().find(|planted| planted.bug == bug).unwrap());
    }
}

/// Split, so that a test runner keeps every core busy.
fn part(of: usize) {
    BUGS.iter().skip(of).step_by(4).for_each(found);
}

#[test]
#[ignore = "slow: a search for each defect"]
fn planted_bugs_are_found_part_1_of_4() {
    part(0);
}

#[test]
#[ignore = "slow: a search for each defect"]
fn planted_bugs_are_found_part_2_of_4() {
    part(1);
}

#[test]
#[ignore = "slow: a search for each defect"]
fn planted_bugs_are_found_part_3_of_4() {
    part(2);
}

#[test]
#[ignore = "slow: a search for each defect"]
fn planted_bugs_are_found_part_4_of_4() {
    part(3);
}
