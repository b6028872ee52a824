//! Rollouts among realistic games.

use std::collections::BTreeMap;

use cairn_chaos::sim::control::{
    Config, HARMFUL_SAMPLE_SEEDS, HARMLESS_SAMPLE_SEEDS, MATCH_SCENARIOS_COUNT, MATCH_SEEDS,
    match_scenario, run,
};

use crate::control::sweep;

/// The scenarios in which a known fault gives some rollouts the wrong ending. Remove each with its fix.
///
/// To save time, the search for a failure skips the given number of the scenario's seeds.
const EXPECTED_FAILURES: &[(&str, usize)] = &[
    // A drained host that vanishes counts as a failed canary.
    ("Harmless, Closing, Drain, hosts", 0),
];
/// The number of seeds of a scenario that must pass.
const ROUNDS: usize = 1;
/// The number of seeds within which an expected failure must occur.
const ROUNDS_MAX: usize = 20;

fn config() -> Config {
    Config { has_games: true, ..Config::default() }
}

/// Returns whether a seed's rollout has the wrong ending, and panics at any other violation.
fn ends_wrongly(seed: u64) -> bool {
    let report = run(seed, &config());
    let result = report.timeline.rollout_result.as_ref().expect("a seed with games");
    let is_wrong = !result.allowed.contains(&result.ending);
    assert_eq!(report.violations.len(), usize::from(is_wrong), "{report}");
    is_wrong
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn exactly_the_expected_scenarios_fail() {
    let count = MATCH_SCENARIOS_COUNT as usize;
    let mut missing: BTreeMap<&str, usize> = EXPECTED_FAILURES.iter().copied().collect();
    for first in MATCH_SEEDS.take(count) {
        let name = match_scenario(first).unwrap();
        let seeds = (first..).step_by(count);
        let Some(&skipped) = missing.get(name.as_str()) else {
            sweep(seeds.take(ROUNDS), &config());
            continue;
        };
        if seeds.skip(skipped).take(ROUNDS_MAX).any(ends_wrongly) {
            missing.remove(name.as_str());
        }
    }
    assert!(missing.is_empty(), "{missing:?} no longer fail: remove them from EXPECTED_FAILURES");
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn a_step_with_about_ten_runs_tells_30_percent_of_crashes_from_2() {
    let harmless = sweep(HARMLESS_SAMPLE_SEEDS.take(40), &config());
    assert_eq!(harmless.of("sample: PassedFirstStep"), 40, "{harmless}");
    assert!((300..800).contains(&harmless.of("runs ended on the new version")), "{harmless}");
    let harmful = sweep(HARMFUL_SAMPLE_SEEDS.take(40), &config());
    assert!(harmful.of("sample: RolledBack") >= 30, "{harmful}");
}
