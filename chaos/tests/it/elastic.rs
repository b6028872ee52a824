//! Scaled-down forms of `cargo xtask sim --elastic` and `--rollout`.

use std::time::Duration;

use cairn_chaos::sim::{SimConfig, control, run};

#[test]
fn a_few_replaced_sidecars_publish_exactly_once() {
    let report = run(1, &SimConfig::elastic(8, Duration::from_secs(120)));
    assert!(report.violations.is_empty(), "{report}");
    assert!(report.counts.replaced > 0 && report.counts.published > 0, "{}", report.counts);
}

#[test]
#[ignore = "slow: a large fleet"]
fn replaced_sidecars_publish_exactly_once_and_leave_no_streams() {
    let report = run(1, &SimConfig::elastic(30, Duration::from_secs(1_200)));
    assert!(report.violations.is_empty(), "{report}");
    let (counts, largest) = (report.counts, report.largest);
    assert!(counts.replaced >= 600 && counts.published >= 600, "{counts}");
    assert!(counts.crashes > counts.replaced, "no controller has crashed: {counts}");
    assert_eq!(counts.refused, 0);
    // One stream for each start of a controller.
    assert!(largest.vector as u64 <= 3 + counts.crashes - counts.replaced, "{largest:?}");
    assert!(largest.cursor_bytes < 100 && largest.members < 200, "{largest:?}");
}

#[test]
fn a_fleet_of_sidecars_completes_a_staged_rollout_and_a_rollback() {
    check_rollout(20);
}

#[test]
#[ignore = "long: repeats a test with 150 nodes"]
fn a_large_fleet_of_sidecars_completes_a_staged_rollout_and_a_rollback() {
    check_rollout(150);
}

fn check_rollout(nodes_count: u32) {
    let mut stages = Vec::new();
    control::large(1, nodes_count, &mut |stage| stages.push(stage.name))
        .expect("every stage completes");
    assert_eq!(stages, ["all have joined", "staged rollout", "rollback"]);
}
