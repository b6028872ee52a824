//! I18: the same seed gives the same trace, twice in one process and once in another.

use std::ops::Range;
use std::process::Command;

use cairn_chaos::invariant::{i14_clocks, i18_same_trace};
use cairn_chaos::sim::{SimConfig, run};

#[test]
#[ignore = "slow: a sweep of seeds"]
fn trace_repeats_within_a_process() {
    let mut found = Vec::new();
    for seed in 0..20 {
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
fn check_steady_clocks(seeds: Range<u64>) {
    let mut found = Vec::new();
    let steady = SimConfig { clocks_jump: false, ..SimConfig::default() };
    for seed in seeds {
        let (jumping, steady) = (run(seed, &SimConfig::default()), run(seed, &steady));
        let at = jumping.virtual_time;
        i14_clocks::check(seed, steady.trace_hash, jumping.trace_hash, at, &mut found);
    }
    assert_eq!(found, []);
}

#[test]
fn trace_ignores_clock_jumps() {
    check_steady_clocks(0..1);
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn trace_ignores_clock_jumps_on_more_seeds() {
    check_steady_clocks(1..10);
}

#[test]
fn trace_repeats_in_another_process() {
    for seed in [3, 1_000_003] {
        let hash = run(seed, &SimConfig::default()).trace_hash;
        let output = Command::new(env!("CARGO_BIN_EXE_sim"))
            .args(["--quiet", "--seed", &seed.to_string()])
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
    let config = SimConfig::default();
    let (one, other) = (run(1, &config), run(2, &config));
    assert_ne!(one.trace_hash, other.trace_hash);
}
