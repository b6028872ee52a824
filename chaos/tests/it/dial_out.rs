//! Fleets with hosts that can only dial out, as behind NAT.

use std::ops::Range;
use std::time::Duration;

use cairn_chaos::sim::{Report, SimConfig, control, run};

use crate::control::sweep;

/// Runs hosts around one seed node without faults, and then releases a version.
fn around_one_seed(hosts_count: u32, dial_out_from: Option<u32>) -> Report {
    let config = SimConfig {
        nodes: hosts_count + 1,
        dial_out_from,
        duration: Duration::from_secs(60),
        script: Some([].into()),
        ..SimConfig::default()
    };
    run(1, &config)
}

#[test]
fn a_few_dial_out_hosts_get_versions_and_events() {
    let report = around_one_seed(4, Some(1));
    assert!(report.violations.is_empty(), "{report}");
    assert!(report.counts.activated > 0 && report.counts.delivered > 0, "{}", report.counts);
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn dial_out_canaries_pass_a_good_version_and_stop_a_harmful_one() {
    let config = control::Config { has_games: true, dial_out_from: Some(2), ..Default::default() };
    let coverage = sweep([0, 7].into_iter(), &config);
    assert_eq!(coverage.of("good version, Steady: Completed"), 1, "{coverage}");
    assert_eq!(coverage.of("CrashLoop, Steady: RolledBack"), 1, "{coverage}");
}

#[test]
#[ignore = "slow: a large fleet"]
fn one_seed_serves_more_dial_out_hosts_than_it_has_neighbors() {
    let report = around_one_seed(40, Some(1));
    assert!(report.violations.is_empty(), "{report}");
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn dial_out_hosts_keep_every_invariant_under_faults() {
    check_faults(0..5);
}

#[test]
#[ignore = "long: more seeds"]
fn dial_out_hosts_keep_every_invariant_on_more_seeds() {
    check_faults(5..20);
}

fn check_faults(seeds: Range<u64>) {
    for seed in seeds {
        let report =
            run(seed, &SimConfig { nodes: 9, dial_out_from: Some(2), ..SimConfig::default() });
        assert!(report.violations.is_empty(), "{report}");
    }
}

#[test]
#[ignore = "slow: a large fleet"]
fn dial_out_hosts_release_roll_back_and_kill_although_the_leader_dies() {
    let mut stages = Vec::new();
    control::large_behind_nat(1, 60, &mut |stage| stages.push(stage.name))
        .expect("every stage completes");
    assert_eq!(
        stages,
        ["all have joined", "staged rollout without its leader", "rollback", "kill"]
    );
}
