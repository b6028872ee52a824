//! Rollouts whose canaries go silent.

use std::sync::Arc;

use cairn_chaos::sim::control::{
    Config, KNOWN_LIMIT, LOST_HOST_SEEDS, PARTITION_SEEDS, is_known_limit, run,
};
use cairn_chaos::timeline::Timeline;

use crate::control::sweep;

fn config() -> Config {
    Config { has_games: true, ..Config::default() }
}

/// Eight consecutive seeds have every kind of outage.
#[test]
#[ignore = "slow: a sweep of seeds"]
fn each_kind_of_outage_causes_no_rollback() {
    check_outages(8);
}

#[test]
#[ignore = "long: more seeds"]
fn thirty_outages_cause_no_rollback() {
    check_outages(30);
}

fn check_outages(count: u64) {
    let coverage = sweep(PARTITION_SEEDS.take(count as usize), &config());
    assert_eq!(
        (coverage.of("site cut off"), coverage.of("good versions Completed")),
        (count, count),
        "{coverage}"
    );
}

#[test]
#[ignore = "slow: a search for a seed"]
fn only_a_pod_that_ends_in_an_unwitnessed_partition_is_the_known_limit() {
    // Every eighth seed cuts off match pods, and about a tenth of those meet the limit.
    let mut reports =
        PARTITION_SEEDS.skip(110).step_by(8).take(100).map(|seed| run(seed, &config()));
    let report = reports.find(|report| report.coverage.of(KNOWN_LIMIT) > 0);
    let report = report.expect("no seed meets the limit: remove it here and from the manual");
    assert!(report.violations.is_empty(), "{report}");

    let is_limit_after = |change: &dyn Fn(&mut Timeline)| {
        let mut timeline = report.timeline.clone();
        change(&mut timeline);
        is_known_limit(&timeline)
    };
    assert!(is_limit_after(&|_| {}));
    for (from, to) in [("1 of ", "2 of "), ("node.down", "gate.crashed")] {
        let reword = |timeline: &mut Timeline| {
            let mut write = timeline.writes.pop().unwrap();
            write.directive.reason = write.directive.reason.replace(from, to);
            timeline.writes.push(write);
        };
        assert!(!is_limit_after(&reword), "{to}");
    }
    let add_witness = |timeline: &mut Timeline| {
        let mut witness = (*timeline.snapshots.last().unwrap().nodes[0]).clone();
        (witness.process, witness.side) = (u32::MAX, 1);
        let witness = Arc::new(witness);
        timeline.snapshots.iter_mut().for_each(|fleet| fleet.nodes.push(witness.clone()));
    };
    assert!(!is_limit_after(&add_witness));
    let connect_all = |timeline: &mut Timeline| {
        let nodes = timeline.snapshots.iter_mut().flat_map(|fleet| &mut fleet.nodes);
        nodes.for_each(|node| Arc::make_mut(node).side = 0);
    };
    assert!(!is_limit_after(&connect_all));
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn a_version_that_takes_hosts_down_never_passes_and_silence_alone_quarantines_it_the_second_time() {
    let coverage = sweep(LOST_HOST_SEEDS.take(12), &config());
    for loss in ["HostDies", "AgentDies", "HostFreezes"] {
        for outcome in ["attempt 1: withdrawn", "attempt 2: quarantined"] {
            assert_eq!(coverage.of(&format!("{loss}, {outcome}")), 4, "{loss}\n{coverage}");
        }
    }
}
