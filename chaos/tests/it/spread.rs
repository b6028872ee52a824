//! A fleet in three regions with the production configuration: updates reach every node, about once
//! each over the broadcast tree, and the survivors converge soon after a fifth of the nodes fail.
//!
//! `cargo xtask sim --spread` measures the same for 500 nodes, which takes minutes.

use std::time::Duration;

use cairn_chaos::sim::spread;

#[test]
#[ignore = "slow: a long simulation"]
fn updates_reach_every_node_in_three_regions_about_once() {
    let spread = spread(1, 60);
    println!("{spread}");
    assert!(spread.join_time.is_some(), "membership never converged");
    for wave in &spread.waves {
        assert_eq!(wave.missed, 0, "{}", wave.name);
    }
    let next = spread.waves.iter().find(|wave| wave.name.starts_with("next event"));
    let sends = next.expect("the `next event` wave").cost.payloads;
    assert!((0.98..=1.2).contains(&sends), "a node sent the payload {sends:.2} times");
    assert!(spread.idle.total().1 <= 300.0, "{}", spread.idle);
    let converged = spread.recovery_time.expect("the survivors converge");
    assert!(converged <= Duration::from_secs(30), "{converged:?}");
}
