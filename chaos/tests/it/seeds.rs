//! Simulates several hundred five-node fleets, for five or ten virtual minutes each.
//!
//! Each part covers every fault, so CI runs only the first. `cargo xtask nightly seeds` tries other seeds.

use std::ops::Range;
use std::time::Duration;

use cairn_chaos::sim::{Counts, FAULTS, Fault, SimConfig, run, shrink};

use crate::node_hours;

const SEEDS: u64 = 280;
const PARTS: u64 = 4;

/// One in this many seeds runs long enough for epochs to expire.
const LONG_EVERY: u64 = 4;

/// Runs seeds that must have no violation, and returns their summed counters.
fn sweep(seeds: Range<u64>) -> Counts {
    let long = SimConfig::default();
    let short = SimConfig { duration: Duration::from_secs(300), ..long.clone() };
    let (mut counts, mut node_hours) = (Counts::default(), 0.0);
    for seed in seeds.clone() {
        let is_long = seed.is_multiple_of(LONG_EVERY);
        let (config, options) = if is_long { (&long, "") } else { (&short, " --minutes 5") };
        let report = run(seed, config);
        if let Some(shrunk) = shrink(&report, config) {
            panic!("{report}{options}\n{shrunk}{options}");
        }
        counts.add(&report.counts);
        node_hours += report.node_hours();
    }
    node_hours::add(&format!("seeds-{seeds:?}"), node_hours);
    println!("{counts}");
    counts
}

#[test]
fn a_few_seeds_have_no_violations() {
    let counts = sweep(1..4);
    assert!(counts.crashes > 0 && counts.published > 0, "{counts}");
}

fn sweep_disasters(seeds: Range<u64>) -> Counts {
    let (config, mut counts) = (SimConfig::default().with_disasters(), Counts::default());
    for seed in seeds {
        let report = run(seed, &config);
        assert!(report.violations.is_empty(), "{report} --disasters");
        counts.add(&report.counts);
    }
    counts
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_lost_zone_causes_no_violation() {
    assert!(sweep_disasters(3..4).of(Fault::LoseZone) > 0);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_new_consumer_that_retries_gets_the_events_since_its_first_request() {
    assert!(sweep_disasters(9_100_006..9_100_007).delivered > 0);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_gap_counts_the_stored_events_before_an_evicted_one() {
    assert!(sweep_disasters(5_230_135_744..5_230_135_745).delivered > 0);
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn each_disaster_occurs_and_causes_no_violation() {
    let injected = &sweep_disasters(0..30).injected[Fault::LoseZone as usize..FAULTS];
    assert!(!injected.contains(&0), "{injected:?}");
}

#[test]
#[ignore = "long: more seeds"]
fn seeds_with_disasters() {
    let injected = &sweep_disasters(0..120).injected[Fault::LoseZone as usize..FAULTS];
    assert!(injected.iter().all(|count| *count > 10), "{injected:?}");
}

fn check_shard(index: u64) {
    let (first, end) = (SEEDS * index / PARTS, SEEDS * (index + 1) / PARTS);
    let counts = sweep(first..end);
    // Check coverage: every kind of fault and of work must have occurred.
    for (fault, &count) in counts.injected[..Fault::LoseZone as usize].iter().enumerate() {
        assert!(count > 2, "fault {fault} of `sim::Fault`: only {count} injections");
    }
    for (name, count) in counts.labeled() {
        let minimum = match name {
            "alarms" | "replaced hosts" => 0,
            // Rare: the power must fail inside one of the few writes of files.
            "torn writes" => 5,
            // Rare: only short epochs expire within ten minutes.
            "expired" | "slow peers" => 1,
            _ => 40,
        };
        assert!(count >= minimum, "{name}: only {count} in seeds {first} to {end}");
    }
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn seeds_part_1_of_4() {
    check_shard(0);
}

#[test]
#[ignore = "long: more seeds"]
fn seeds_part_2_of_4() {
    check_shard(1);
}

#[test]
#[ignore = "long: more seeds"]
fn seeds_part_3_of_4() {
    check_shard(2);
}

#[test]
#[ignore = "long: more seeds"]
fn seeds_part_4_of_4() {
    check_shard(3);
}
