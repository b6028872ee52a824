//! Rollouts whose canaries go silent.

use cairn_chaos::sim::control::{Config, LOST_HOST_SEEDS, PARTITION_SEEDS};

use crate::control::sweep;

fn config() -> Config {
    Config { has_games: true, ..Config::default() }
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn thirty_outages_cause_no_rollback() {
    let coverage = sweep(PARTITION_SEEDS.take(30), &config());
    assert_eq!(
        (coverage.of("site cut off"), coverage.of("good versions Completed")),
        (30, 30),
        "{coverage}"
    );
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
