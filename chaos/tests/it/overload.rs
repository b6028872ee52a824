//! Paused and slow nodes stay members, send about as much as at rest, and roll back.

use std::time::Duration;

use cairn_chaos::sim::Bug;
use cairn_chaos::sim::control::{Stage, overload};

fn check(nodes: u32) {
    let stages = overload(1, nodes, None).unwrap();
    stages.iter().for_each(|stage| println!("{stage}"));
    let [before, _, slow, _, _, after, loss] = stages;
    let rate = |stage: &Stage| stage.sent_bytes as f64 / stage.elapsed.as_secs_f64();
    for stage in [slow, after] {
        assert!(rate(&stage) <= rate(&before) * 1.2, "{stage}, against {before}");
    }
    // Up to 4 s until the ping, 9 s of silence, 1 s to rejoin, and 2 s if both neighbors are lost too.
    assert!(loss.elapsed <= Duration::from_secs(16), "{loss}");
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_slow_fleet_keeps_its_members_and_rolls_back() {
    check(12);
}

#[test]
#[ignore = "long: repeats a test with 100 nodes"]
fn a_large_slow_fleet_keeps_its_members_and_rolls_back() {
    check(100);
}

#[test]
#[ignore = "slow: a long simulation"]
fn without_local_health_live_nodes_are_declared_down() {
    let error = overload(1, 12, Some(Bug::IgnoreLocalHealth)).unwrap_err();
    assert_eq!(error, "slow: a live node was declared down");
}
