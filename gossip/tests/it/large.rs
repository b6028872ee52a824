//! Large bundles: the load on the first holder, slow links, regions, the order of downloads, failed sources and older
//! peers.

use std::time::Duration;

use cairn_gossip::{Input, Quarantined};
use cairn_merkle::Digest;

use crate::net::{Disk, Net, directive, directive_with};
use crate::replicas::{default_config, joined};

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
#[ignore = "slow: a large fleet, or a long time"]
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
    // 100 KB/s.
    let digest = publish(&mut net, 10_000);
    await_stored(&mut net, 52_000, digest);
    assert_eq!(net.nodes[&2].replica.stats().chunk_timeouts, 0);
}

#[test]
#[ignore = "slow: a large fleet, or a long time"]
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

#[test]
fn a_download_on_a_slow_link_queues_little_and_shows_its_progress() {
    let mut net = Net::new(2, default_config);
    net.distance = |_, _| 125_000;
    net.until(10_000, "joined", Net::joined);
    // 300 kbit/s.
    let digest = publish(&mut net, 26_000);
    net.run(5_000);
    for _ in 0..300 {
        net.run(100);
        assert!(net.uplink_backlog(1) < Duration::from_secs(1), "{:?}", net.uplink_backlog(1));
    }
    let download = net.nodes[&2].replica.download(&digest).unwrap();
    assert_eq!(
        (download.total_bytes, net.nodes[&2].replica.stats().chunk_timeouts),
        (BYTES as u64, 0)
    );
    assert!((1_100_000..1_400_000).contains(&download.received_bytes), "{download:?}");
}

#[test]
fn a_small_version_arrives_on_a_link_that_is_slower_than_the_timeout() {
    let mut net = joined(2);
    // 64 kbit/s: a whole chunk takes 4 s.
    net.micros_per_kilobyte = 125_000;
    let digest = net.add_bundle(1, 1, &[100_000; 4]).bundle.digest;
    await_stored(&mut net, 80_000, digest);
}

#[test]
#[ignore = "slow: a large fleet, or a long time"]
fn a_bundle_crosses_to_each_region_once() {
    let mut net = Net::new(0, default_config);
    net.distance = |from, to| if from % 3 == to % 3 { 0 } else { 60_000 };
    (1..=24).for_each(|n| net.boot(n, Disk::default()));
    net.run(30_000);
    let digest = publish(&mut net, 100);
    await_stored(&mut net, 20_000, digest);
    assert!(net.distant_bytes < 2 * BYTES * 5 / 4, "{}", net.distant_bytes);
}

#[test]
fn the_desired_version_comes_first_and_a_quarantined_one_never() {
    let mut net = Net::new(1, |config| {
        let is_controller = config.addr == crate::net::addr(1);
        config.content.fetch_only = (!is_controller).then(|| vec!["hunt/prod".to_owned()]);
    });
    let (mut record, mut versions) = (None, Vec::new());
    for number in 1..=6 {
        versions.push(net.add_bundle(1, number, &[100_000]).bundle);
        record =
            Some(directive(record.as_ref(), number.into(), &versions[usize::from(number) - 1]));
    }
    let quarantined = vec![Quarantined::new(&versions[5], "")];
    let record = directive_with(record.as_ref(), 7, &versions[4], |rollback| {
        rollback.quarantined = quarantined
    });
    net.input(1, Input::Propose { record, trace: None });
    net.micros_per_kilobyte = 1_000;
    net.boot(2, Disk::default());
    for expected in [&[4][..], &[3, 4], &[0, 1, 2, 3, 4]] {
        net.until(10_000, "stored", |net| net.nodes[&2].stored.len() >= expected.len());
        assert_eq!(
            net.nodes[&2].stored,
            expected.iter().map(|index| versions[*index].digest).collect()
        );
    }
    net.until(5_000, "converged", Net::roots_agree);
    assert_eq!(net.nodes[&2].stored.len(), 5);
}

#[test]
fn a_download_follows_a_round_trip_that_grows_before_or_during_it() {
    for (before_ms, limit_ms) in [(0, 8_000), (200, 13_000)] {
        let mut net = Net::new(2, default_config);
        net.distance = |_, _| 20_000;
        net.run(10_000);
        let digest = publish(&mut net, 100);
        net.run(before_ms);
        net.distance = |_, _| 200_000;
        await_stored(&mut net, limit_ms, digest);
    }
}

#[test]
fn a_long_download_does_not_take_its_own_queue_for_the_round_trip() {
    let mut net = Net::new(2, default_config);
    net.distance = |_, _| 20_000;
    net.run(10_000);
    // 300 kbit/s.
    net.micros_per_kilobyte = 26_000;
    let digest = net.add_bundle(1, 1, &[50_000; 250]).bundle.digest;
    net.run(5_000);
    for _ in 0..3_000 {
        net.run(100);
        // The smallest window has up to three requests of 8 KiB.
        assert!(net.uplink_backlog(1) < Duration::from_millis(640), "{:?}", net.uplink_backlog(1));
    }
    assert!(net.nodes[&2].replica.download(&digest).unwrap().received_bytes > 11_000_000);
    assert_eq!(net.redials, 0);
}
