//! Thirty days of publisher restarts and host churn: node state stays within limits, no old event
//! is redelivered, and no accepted event is lost.

use std::time::Duration;

use cairn_chaos::sim::{Report, SimConfig, Sizes, run};

/// The production epoch length.
const DAY: Duration = Duration::from_secs(24 * 3_600);

/// A twelfth of the production length. The GC horizon advances twelve times as often over a twelfth of the
/// incarnations, so a month takes seconds.
const SHORT: Duration = Duration::from_secs(2 * 3_600);

/// Number of epochs' worth of incarnations that a node may hold. Five epochs are retained, but each ends an
/// eighth late on average, and later still if a leader's restart loses part of its age.
const EPOCHS_KEPT: usize = 8;

/// Returns the limits on node state. 5,000 restarts and 2,000 replaced hosts in 30 days are 20 incarnations
/// and 6 hosts per two hours. The run has slightly more of both, and each of six nodes starts an incarnation
/// per epoch.
fn size_limits(epoch: Duration) -> Sizes {
    let epochs = usize::try_from(epoch.as_secs() / SHORT.as_secs()).expect("the ratio fits");
    // Each new host is an incarnation too.
    let streams = ((19 + 8) * epochs + 6) * EPOCHS_KEPT;
    let hosts = (8 * epochs + 1) * EPOCHS_KEPT;
    Sizes {
        vector: streams,
        // A host has one entry regardless of restarts: an 8-byte tag and a small number.
        cursor: hosts,
        cursor_bytes: hosts * 10,
        // Three incarnations publish about four batches. A host that catches up receives expired batches
        // after newer ones, and keeps them until those expire, which adds up to 50 %.
        log_batches: streams * 2,
        log_bytes: streams as u64 * 2 * 512,
        // Six nodes, plus those that left within about two hours.
        members: 24,
    }
}

fn exceeded_limits(report: &Report, epoch: Duration) -> Vec<&'static str> {
    let (peak, allowed) = (report.largest, size_limits(epoch));
    [
        ("vector", peak.vector > allowed.vector),
        ("cursor", peak.cursor > allowed.cursor),
        ("cursor bytes", peak.cursor_bytes > allowed.cursor_bytes),
        ("log batches", peak.log_batches > allowed.log_batches),
        ("log bytes", peak.log_bytes > allowed.log_bytes),
        ("members", peak.members > allowed.members),
    ]
    .into_iter()
    .filter_map(|(name, is_exceeded)| is_exceeded.then_some(name))
    .collect()
}

fn check_month(epoch: Duration) {
    let report = run(1, &SimConfig::month(epoch));
    println!("{:?}\n{:?}", report.largest, report.counts);
    // No duplicates, no losses, and all nodes converge.
    assert!(report.violations.is_empty(), "{report}");
    let (crashes, replaced) = (report.counts.crashes, report.counts.replaced);
    assert!(crashes - replaced >= 5_000, "{crashes} crashes, {replaced} of them permanent");
    assert!(replaced >= 2_000, "{replaced} replaced hosts");
    assert!(report.counts.expired > 0, "no expired batch was replayed");
    assert_eq!(exceeded_limits(&report, epoch), [""; 0], "{:?}", report.largest);
}

#[test]
#[ignore = "long: simulates thousands of restarts"]
fn state_stays_bounded_over_a_month_of_churn() {
    check_month(SHORT);
}

#[test]
#[ignore = "long: simulates a month with the agent's own epochs"]
fn state_stays_bounded_with_production_epochs() {
    check_month(DAY);
}

/// Limits that hold without epochs would prove nothing.
#[test]
#[ignore = "slow: simulates thousands of restarts"]
fn state_exceeds_limits_without_epochs() {
    let duration = SHORT * 14;
    let report = run(1, &SimConfig { duration, has_leader: false, ..SimConfig::month(SHORT) });
    let exceeded = exceeded_limits(&report, SHORT);
    assert!(exceeded.contains(&"vector") && exceeded.contains(&"cursor"), "{:?}", report.largest);
}
