//! Catch-up of a lagging node: several peers each send a part, and partial progress takes effect.

use cairn_gossip::Level;

use crate::net::{Disk, Net, event};

const EVENTS: usize = 12_000;

/// Six nodes with many events of each.
fn with_events() -> Net {
    // As over a long link: a little at a time.
    let mut net = Net::new(6, |config| config.repair_bytes_max = 64 * 1024);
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
fn who_lacks_much_is_repaired_by_several_peers() {
    let mut net = with_events();
    let sent = |net: &Net| -> Vec<u64> {
        (1..=6).map(|n| net.nodes[&n].replica.stats().repaired).collect()
    };
    let before = sent(&net);
    net.boot(7, Disk::default());
    net.until(2_000, "events come", |net| !net.nodes[&7].delivered.is_empty());
    assert!(net.nodes[&7].delivered.len() < EVENTS / 2, "used before all of them are here");
    let took = net.until(20_000, "agree", Net::vectors_agree);
    let sent: Vec<u64> =
        sent(&net).iter().zip(before).map(|(sent, before)| sent - before).collect();
    let batches = net.nodes[&1].disk.log.len() as u64;
    let total: u64 = sent.iter().sum();
    assert!(total <= batches + batches / 4, "{sent:?} batches sent for {batches}");
    let helped = sent.iter().filter(|sent| **sent >= batches / 10).count();
    assert!(helped >= 2, "{sent:?} of {batches} batches in {took} ms");
    net.check_deliveries_of(7, EVENTS);
}

/// It says that it has everything, and then nothing more.
#[test]
fn a_peer_that_falls_silent_keeps_no_part_back() {
    let mut net = with_events();
    net.boot(7, Disk::default());
    net.until(2_000, "events come", |net| !net.nodes[&7].delivered.is_empty());
    net.run(20);
    net.cut.insert((2, 7));
    net.until(20_000, "all are here", |net| net.nodes[&7].delivered.len() == EVENTS);
    net.check_deliveries_of(7, EVENTS);
}
