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
    for outcome in [
        "HostDies, attempt 1: withdrawn",
        "HostDies, attempt 2: quarantined",
        "HostFreezes, attempt 1: quarantined",
    ] {
        assert_eq!(coverage.of(outcome), 4, "{outcome}\n{coverage}");
    }
    // A controller that restarts has not seen the port accept connections, and so waits like for silence.
    assert!(coverage.of("AgentDies, attempt 1: quarantined") >= 2, "{coverage}");
}
