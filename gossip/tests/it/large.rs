//! Large bundles: the load on the first holder, slow links, failed sources and older peers.

use cairn_merkle::Digest;

use crate::net::Net;
use crate::replicas::joined;

const SIZES: [usize; 100] = [50_000; 100];
const BYTES: usize = 5_000_000;

/// Adds a large bundle at node 1.
fn publish(net: &mut Net, micros_per_kilobyte: u64) -> Digest {
    net.micros_per_kilobyte = micros_per_kilobyte;
    net.add_bundle(1, 1, &SIZES).bundle.digest
}

fn everywhere(net: &mut Net, millis: u64, digest: Digest) {
    net.until(millis, "stored", |net| {
        net.nodes.iter().all(|(n, node)| net.hung == Some(*n) || node.stored.contains(&digest))
    });
}

fn served(net: &Net) -> Vec<usize> {
    net.nodes.values().map(|node| node.served_bytes / BYTES).collect()
}

#[test]
fn the_first_holder_sends_three_copies_and_nothing_is_sent_twice() {
    let mut net = joined(20);
    let digest = publish(&mut net, 100);
    everywhere(&mut net, 10_000, digest);
    assert_eq!(served(&net)[0], 3, "{:?}", served(&net));
    let total: usize = net.nodes.values().map(|node| node.served_bytes).sum();
    assert_eq!(total / BYTES, 19, "{:?}", served(&net));
}

#[test]
fn a_slow_link_is_not_taken_for_a_failed_source() {
    let mut net = joined(2);
    // 100 KB/s: a requested piece waits 5 s behind the others.
    let digest = publish(&mut net, 10_000);
    everywhere(&mut net, 52_000, digest);
    assert_eq!(net.nodes[&2].replica.stats().ask_timeouts, 0);
}

#[test]
fn a_hung_peer_does_not_cost_a_timeout_for_every_blob() {
    for hung in [2, 5, 9] {
        let mut net = joined(12);
        let digest = publish(&mut net, 100);
        net.run(500);
        net.hung = Some(hung);
        everywhere(&mut net, 15_000, digest);
    }
}

#[test]
fn older_peers_get_no_referrals_and_serve_those_who_do() {
    for older in [&[1][..], &[2, 3, 4, 5]] {
        let mut net = joined(10);
        net.older.extend(older);
        let digest = publish(&mut net, 100);
        everywhere(&mut net, 10_000, digest);
    }
}

#[test]
fn a_small_bundle_overtakes_a_large_one() {
    for seed in 2..6 {
        let mut net = joined(2);
        let large = publish(&mut net, 1_000);
        net.run(100);
        let small = net.add_bundle(1, seed, &[10]).bundle.digest;
        everywhere(&mut net, 3_000, small);
        assert!(!net.nodes[&2].stored.contains(&large));
    }
}
