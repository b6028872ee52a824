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

fn await_stored(net: &mut Net, millis: u64, digest: Digest) {
    net.until(millis, "stored", |net| {
        net.nodes.iter().all(|(n, node)| net.hung == Some(*n) || node.stored.contains(&digest))
    });
}

fn served_copies(net: &Net) -> Vec<usize> {
    net.nodes.values().map(|node| node.served_bytes / BYTES).collect()
}

#[test]
fn first_holder_serves_three_copies_without_duplicates() {
    let mut net = joined(20);
    let digest = publish(&mut net, 100);
    await_stored(&mut net, 10_000, digest);
    assert_eq!(served_copies(&net)[0], 3, "{:?}", served_copies(&net));
    let total: usize = net.nodes.values().map(|node| node.served_bytes).sum();
    assert_eq!(total / BYTES, 19, "{:?}", served_copies(&net));
}

#[test]
fn slow_link_does_not_time_out() {
    let mut net = joined(2);
    // 100 KB/s: a requested chunk is queued for 5 s.
    let digest = publish(&mut net, 10_000);
    await_stored(&mut net, 52_000, digest);
    assert_eq!(net.nodes[&2].replica.stats().chunk_timeouts, 0);
}

#[test]
fn hung_peer_does_not_cost_one_timeout_per_blob() {
    for hung in [2, 5, 9] {
        let mut net = joined(12);
        let digest = publish(&mut net, 100);
        net.run(500);
        net.hung = Some(hung);
        await_stored(&mut net, 15_000, digest);
    }
}

#[test]
fn peers_without_referral_support_interoperate() {
    for older in [&[1][..], &[2, 3, 4, 5]] {
        let mut net = joined(10);
        net.on_protocol_3.extend(older);
        let digest = publish(&mut net, 100);
        await_stored(&mut net, 10_000, digest);
    }
}

#[test]
fn small_bundle_overtakes_large_bundle() {
    for seed in 2..6 {
        let mut net = joined(2);
        let large = publish(&mut net, 1_000);
        net.run(100);
        let small = net.add_bundle(1, seed, &[10]).bundle.digest;
        await_stored(&mut net, 3_000, small);
        assert!(!net.nodes[&2].stored.contains(&large));
    }
}
