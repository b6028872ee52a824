//! Rollouts among realistic games.

use cairn_chaos::sim::control::{
    Config, HARMFUL_SAMPLE_SEEDS, HARMLESS_SAMPLE_SEEDS, MATCH_SCENARIOS_COUNT, MATCH_SEEDS,
};

use crate::control::sweep;

fn config() -> Config {
    Config { has_games: true, ..Config::default() }
}

/// Each scenario has a seed on hosts, and the next one in pods. This takes them in turn.
#[test]
#[ignore = "slow: a sweep of seeds"]
fn every_scenario_has_the_right_ending() {
    let indexes = (0..MATCH_SCENARIOS_COUNT / 2).map(|scenario| scenario * 2 + scenario % 2);
    sweep(indexes.map(|index| MATCH_SEEDS.start + index), &config());
}

#[test]
#[ignore = "long: both variants of each scenario"]
fn every_scenario_has_the_right_ending_on_hosts_and_in_pods() {
    sweep(MATCH_SEEDS.take(MATCH_SCENARIOS_COUNT as usize), &config());
}

#[test]
#[ignore = "long: 80 samples of two scenarios"]
fn a_step_with_about_ten_runs_tells_30_percent_of_crashes_from_2() {
    let harmless = sweep(HARMLESS_SAMPLE_SEEDS.take(40), &config());
    assert_eq!(harmless.of("sample: PassedFirstStep"), 40, "{harmless}");
    assert!((300..800).contains(&harmless.of("runs ended on the new version")), "{harmless}");
    let harmful = sweep(HARMFUL_SAMPLE_SEEDS.take(40), &config());
    assert!(harmful.of("sample: RolledBack") >= 30, "{harmful}");
}

/// In the first two, a server's streak outlasts an outage. In the third, a deploy ends three matches of a host at once.
#[test]
#[ignore = "slow: a sweep of seeds"]
fn crashes_before_or_between_clean_matches_are_no_crash_loop() {
    for seed in [3_123_432, 3_215_096, 6_260_346] {
        let coverage = sweep(seed..seed + 1, &config());
        assert_eq!(coverage.of("controller RollBack"), 0, "{seed}: {coverage}");
    }
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn a_rolling_deploy_of_pods_without_a_baseline_is_counted_as_a_known_limit() {
    let coverage = sweep(6_300_163..6_300_164, &config());
    assert_eq!(coverage.of("known limit: a deploy of pods in the last step"), 1, "{coverage}");
}
