//! Thirty days of publisher restarts and host churn: node state stays within limits, no old event
//! is redelivered, and no accepted event is lost.

use std::time::Duration;

use cairn_chaos::sim::{Report, SimConfig, Sizes, run};

/// As long as the agent's.
const DAY: Duration = Duration::from_secs(24 * 3_600);

/// A twelfth of the agent's: twelve times as many floors pass in the month, over a twelfth of the
/// lives. So a month takes seconds.
const SHORT: Duration = Duration::from_secs(2 * 3_600);

/// So many epochs' worth of lives are known: of five, each an eighth late on average, and longer by
/// what whoever leads forgot of its age when it restarted.
const EPOCHS_KEPT: usize = 8;

/// What a node may keep. 5,000 restarts and 2,000 replaced hosts in 30 days are 20 lives and 6 hosts
/// in two hours; the run has some more of both, and each of six nodes begins a life with each epoch.
fn allowed(epoch: Duration) -> Sizes {
    let epochs = usize::try_from(epoch.as_secs() / SHORT.as_secs()).expect("it is an epoch");
    // With long epochs the workload replaces a host every 700 s, to make up for the weeks in which some are away.
    let replaced = if epoch > SHORT { 10 } else { 8 };
    let (lives, hosts) = ((27 * epochs + 6) * EPOCHS_KEPT, (replaced * epochs + 1) * EPOCHS_KEPT);
    Sizes {
        vector: lives,
        // However often it started, a host has one entry: a tag of 8 bytes and a small number.
        cursor: hosts,
        cursor_bytes: hosts * 10,
        // Three lives publish about four batches. A host that catches up receives expired batches behind
        // newer ones, and keeps them until those expire: up to half as many again.
        log_batches: lives * 2,
        log_bytes: lives as u64 * 2 * 512,
        // Six nodes, and who left within about two hours.
        members: 24,
    }
}

fn exceeded(report: &Report, epoch: Duration) -> Vec<&'static str> {
    let (most, allowed) = (report.largest, allowed(epoch));
    [
        ("vector", most.vector > allowed.vector),
        ("cursor", most.cursor > allowed.cursor),
        ("cursor bytes", most.cursor_bytes > allowed.cursor_bytes),
        ("log batches", most.log_batches > allowed.log_batches),
        ("log bytes", most.log_bytes > allowed.log_bytes),
        ("members", most.members > allowed.members),
    ]
    .into_iter()
    .filter_map(|(what, is_exceeded)| is_exceeded.then_some(what))
    .collect()
}

fn a_month(epoch: Duration) {
    let report = run(1, &SimConfig::month(epoch));
    println!("{:?}\n{:?}", report.largest, report.counts);
    // Nothing twice, nothing lost, all nodes equal at the end.
    assert!(report.violations.is_empty(), "{report}");
    let (crashes, replaced) = (report.counts.crashes, report.counts.replaced);
    assert!(crashes - replaced >= 5_000, "{crashes} crashes, {replaced} of them for good");
    assert!(replaced >= 2_000, "{replaced} replaced hosts");
    assert!(report.counts.forgotten > 0, "nothing from below the floor was offered again");
    assert_eq!(exceeded(&report, epoch), [""; 0], "{:?}", report.largest);
}

#[test]
#[ignore = "slow: simulates thousands of restarts"]
fn a_month_of_restarts_and_replaced_hosts_stays_small() {
    a_month(SHORT);
}

#[test]
#[ignore = "long: simulates a month with the agent's own epochs"]
fn a_month_with_the_agents_own_epochs_stays_small() {
    a_month(DAY);
}

/// Limits that hold without epochs would prove nothing.
#[test]
#[ignore = "slow: simulates thousands of restarts"]
fn without_epochs_it_grows() {
    let duration = SHORT * 14;
    let report = run(1, &SimConfig { duration, is_led: false, ..SimConfig::month(SHORT) });
    let exceeded = exceeded(&report, SHORT);
    assert!(exceeded.contains(&"vector") && exceeded.contains(&"cursor"), "{:?}", report.largest);
}
