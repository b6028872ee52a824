//! Catch-up of a lagging node: several peers each send a part, and partial progress takes effect.

use cairn_gossip::Level;

use crate::net::{Disk, Net, event};

const EVENTS: usize = 12_000;

/// Returns six nodes that have each published many events.
fn with_events() -> Net {
    // A small repair window imitates a high-latency link.
    let mut net = Net::new(6, |config| config.anti_entropy.repair_bytes_max = 64 * 1024);
    net.until(20_000, "all join", Net::joined);
    let mut large = event("t");
    large.payload = vec![1; 1_000].into();
    for request in 0..EVENTS as u64 {
        net.publish(u8::try_from(request % 6).unwrap() + 1, request, large.clone(), Level::Local);
        if request % 120 == 0 {
            net.run(3);
        }
    }
    net.until(20_000, "the others agree", Net::vectors_agree);
    net
}

#[test]
fn lagging_node_is_repaired_by_several_peers() {
    let mut net = with_events();
    let sent = |net: &Net| -> Vec<u64> {
        (1..=6).map(|n| net.nodes[&n].replica.stats().repaired).collect()
    };
    let before = sent(&net);
    net.boot(7, Disk::default());
    net.until(2_000, "first events", |net| !net.nodes[&7].delivered.is_empty());
    assert!(net.nodes[&7].delivered.len() < EVENTS / 2, "delivery is incremental");
    let elapsed = net.until(20_000, "agree", Net::vectors_agree);
    let sent: Vec<u64> =
        sent(&net).iter().zip(before).map(|(sent, before)| sent - before).collect();
    let batches = net.nodes[&1].disk.log.len() as u64;
    let total: u64 = sent.iter().sum();
    assert!(total <= batches + batches / 4, "{sent:?} batches sent for {batches}");
    let repairers = sent.iter().filter(|sent| **sent >= batches / 10).count();
    assert!(repairers >= 2, "{sent:?} of {batches} batches in {elapsed} ms");
    net.check_deliveries_of(7, EVENTS);
}

/// The peer advertises all events and then stops responding.
#[test]
#[ignore = "slow: a large fleet, or a long time"]
fn unresponsive_peer_does_not_stall_catch_up() {
    let mut net = with_events();
    net.boot(7, Disk::default());
    net.until(2_000, "first events", |net| !net.nodes[&7].delivered.is_empty());
    net.run(20);
    net.blocked.insert((2, 7));
    net.until(20_000, "all delivered", |net| net.nodes[&7].delivered.len() == EVENTS);
    net.check_deliveries_of(7, EVENTS);
}
