//! I18: the same seed gives the same trace, twice in one process and once in another.

use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use cairn_chaos::invariant::{i14_clocks, i18_same_trace};
use cairn_chaos::sim::{Fault, SimConfig, run};

/// Two minutes of faults, which is quick without optimisation.
fn short() -> SimConfig {
    SimConfig { duration: Duration::from_secs(120), ..SimConfig::default() }
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn trace_repeats_within_a_process() {
    check_repeats(0..4);
}

#[test]
#[ignore = "long: more seeds"]
fn trace_repeats_on_more_seeds() {
    check_repeats(4..20);
}

fn check_repeats(seeds: Range<u64>) {
    let mut found = Vec::new();
    for seed in seeds {
        let config = SimConfig::default();
        let (first, second) = (run(seed, &config), run(seed, &config));
        i18_same_trace::check(
            seed,
            first.trace_hash,
            second.trace_hash,
            first.virtual_time,
            &mut found,
        );
        assert_eq!(first.events, second.events, "seed {seed}");
    }
    assert_eq!(found, []);
}

/// I14: wall-clock jumps do not change the trace.
fn check_steady_clocks(seeds: Range<u64>, config: &SimConfig) {
    let (mut found, mut jumps_count) = (Vec::new(), 0);
    let steady = SimConfig { clocks_jump: false, ..config.clone() };
    for seed in seeds {
        let (jumping, steady) = (run(seed, config), run(seed, &steady));
        jumps_count += jumping.counts.of(Fault::JumpClock);
        let at = jumping.virtual_time;
        i14_clocks::check(seed, steady.trace_hash, jumping.trace_hash, at, &mut found);
    }
    assert_ne!(jumps_count, 0);
    assert_eq!(found, []);
}

#[test]
fn trace_ignores_clock_jumps() {
    check_steady_clocks(0..1, &short());
}

#[test]
#[ignore = "long: more seeds"]
fn trace_ignores_clock_jumps_on_more_seeds() {
    check_steady_clocks(0..10, &SimConfig::default());
}

#[test]
fn trace_repeats_in_another_process() {
    for seed in [3, 1_000_003] {
        let hash = run(seed, &short()).trace_hash;
        let output = Command::new(env!("CARGO_BIN_EXE_sim"))
            .args(["--quiet", "--minutes", "2", "--seed", &seed.to_string()])
            .output()
            .expect("the simulator runs");
        let stdout = String::from_utf8_lossy(&output.stdout);
        let expected = format!("trace {hash:016x}");
        assert!(
            stdout.lines().any(|line| line == expected),
            "seed {seed}: expected {expected}, got:\n{stdout}"
        );
    }
}

#[test]
fn different_seeds_differ() {
    let config = short();
    let (one, other) = (run(1, &config), run(2, &config));
    assert_ne!(one.trace_hash, other.trace_hash);
}
