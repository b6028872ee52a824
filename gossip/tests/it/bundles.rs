//! Bundle transfer among a few replicas: every node gets them from any peer with a complete copy.

use crate::net::{self, Net, directive, node, sign, stranger};
use crate::replicas::joined;
use cairn_gossip::frame::Record;
use cairn_gossip::{Body, Frame, Input};

#[test]
fn a_bundle_crosses_the_cluster_and_rollback_needs_no_byte() {
    let mut net = joined(5);
    let sizes = [0, 1, 100, 32 * 1024, 64 * 1024, 100_000];
    let first = net.add_bundle(1, 1, &sizes);
    net.until(5_000, "stored", |net| {
        net.nodes.values().all(|node| node.stored.contains(&first.bundle.digest))
    });
    let one = directive(None, 1, &first.bundle);
    net.input(2, Input::Propose { record: one.clone(), trace: None });
    let second = net.add_bundle(3, 2, &sizes);
    let two = directive(Some(&one), 2, &second.bundle);
    net.run(100);
    net.input(4, Input::Propose { record: two.clone(), trace: None });
    net.until(5_000, "agree", |net| {
        net.roots_agree() && net.nodes.values().all(|node| node.stored.len() == 2)
    });
    let asked: u64 = net.nodes.values().map(|node| node.asked).sum();
    let back = directive(Some(&two), 3, &first.bundle);
    net.input(5, Input::Propose { record: back.clone(), trace: None });
    let took = net.until(100, "rolled back", |net| {
        let current = |node: &net::Node| node.replica.directive("hunt/prod").unwrap().generation;
        net.nodes.values().all(|node| current(node) == 3)
    });
    assert!(took <= 12, "rollback took {took} ms");
    net.run(3_000);
    assert_eq!(net.nodes.values().map(|node| node.asked).sum::<u64>(), asked, "a byte was fetched");
    assert!(net.roots_agree());
    // Lower and broken records are refused.
    net.input(1, Input::Propose { record: two, trace: None });
    assert!(net.nodes[&1].refused[0].contains("generation 2"), "{:?}", net.nodes[&1].refused);
    let mut broken = directive(Some(&back), 4, &first.bundle);
    broken.chain.remove(1);
    net.input(1, Input::Propose { record: broken, trace: None });
    assert!(net.nodes[&1].refused[1].contains("predecessor"), "{:?}", net.nodes[&1].refused);
}

#[test]
fn what_a_disk_lost_is_fetched_again() {
    let mut net = joined(3);
    let head = net.add_bundle(1, 1, &[100, 64 * 1024]);
    let held = |net: &net::Net| {
        let disk = &net.nodes[&2].disk;
        disk.envelopes.len() == 1 && disk.blobs.len() == 2 && net.roots_agree()
    };
    net.until(5_000, "held", held);
    let blobs: Vec<_> = net.nodes[&2].disk.blobs.keys().copied().collect();
    for digest in blobs.into_iter().chain([head.bundle.digest]) {
        let disk = &mut net.nodes.get_mut(&2).unwrap().disk;
        let lost = disk.blobs.remove(&digest).or(disk.envelopes.remove(&digest));
        assert!(lost.is_some());
        net.input(2, Input::ContentLost { digest });
        assert!(!net.nodes[&2].replica.bundle(&head.bundle.digest).unwrap().complete);
        net.until(10_000, "held again", held);
    }
}

#[test]
fn a_bundle_is_announced_once_it_survives_a_crash() {
    let mut net = joined(2);
    let head = net.add_bundle(1, 1, &[10]);
    let disk = net.crash(1);
    net.run(100);
    assert!(net.nodes[&2].replica.bundle(&head.bundle.digest).is_none(), "it was not durable");
    net.boot(1, disk);
    net.until(10_000, "back", |net| net.joined() && net.roots_agree());
    assert!(net.nodes[&1].disk.envelopes.is_empty(), "nothing names it");
}

#[test]
fn heads_of_bundles_that_nobody_holds_are_replicated() {
    let mut net = joined(2);
    net.partition(&[1], &[2]);
    let (head, ..) = net::bundle(7, &[10]);
    let frame =
        Frame::new(Body::News { origin: node(2), records: vec![Record::Head(head.clone())] });
    net.input(1, Input::Received { from: stranger(9), frame });
    net.run(50);
    net.cut.clear();
    net.until(15_000, "told", |net| net.nodes[&2].replica.bundle(&head.bundle.digest).is_some());
    assert!(net.roots_agree());
}

#[test]
fn an_earlier_head_of_a_kept_bundle_replaces_its_head_everywhere() {
    let mut net = joined(2);
    let mut head = net.add_bundle(1, 7, &[10]);
    net.until(5_000, "2 has it", |net| net.nodes[&2].stored.contains(&head.bundle.digest));
    net.partition(&[1], &[2]);
    head.published_ms -= 1;
    head.signature = sign(&head.key, &head.signed_bytes());
    let frame = Frame::new(Body::News { origin: node(2), records: vec![Record::Head(head)] });
    net.input(1, Input::Received { from: stranger(9), frame });
    net.run(50);
    assert!(!net.roots_agree());
    net.cut.clear();
    net.until(15_000, "told", Net::roots_agree);
}

#[test]
fn a_late_node_gets_everything_through_the_trie() {
    let mut net = joined(3);
    let disk = net.crash(3);
    let mut record = None;
    for seed in 1..=20 {
        let head = net.add_bundle(1, seed, &[50_000, 10]);
        let next = directive(record.as_ref(), u64::from(seed), &head.bundle);
        net.input(1, Input::Propose { record: next.clone(), trace: None });
        record = Some(next);
        net.run(20);
    }
    net.until(10_000, "two agree", Net::roots_agree);
    // 16 newest; the 4 that the channel names are among them.
    assert_eq!(net.nodes[&2].replica.bundles().count(), 16);
    assert_eq!(net.nodes[&2].disk.envelopes.len(), 16);
    assert_eq!(net.nodes[&2].disk.blobs.len(), 32);
    net.boot(3, disk);
    net.until(10_000, "all agree", Net::roots_agree);
    assert_eq!(net.nodes[&3].disk.envelopes, net.nodes[&1].disk.envelopes);
}

#[test]
fn a_damaging_peer_is_left_for_another() {
    let mut net = joined(4);
    let (head, ..) = net::bundle(1, &[40_000, 70_000]);
    // Node 2 holds it in full but serves other bytes.
    net.partition(&[3, 4], &[1, 2]);
    net.add_bundle(1, 1, &[40_000, 70_000]);
    net.until(5_000, "2 has it", |net| net.nodes[&2].stored.contains(&head.bundle.digest));
    net.corrupt = Some(2);
    net.cut.clear();
    net.until(30_000, "all have it", |net| {
        net.nodes.values().all(|node| node.stored.contains(&head.bundle.digest))
    });
    assert!(net.roots_agree());
}

#[test]
fn content_that_nobody_can_serve_is_rejected_once() {
    let mut net = joined(3);
    net.corrupt = Some(1);
    let head = net.add_bundle(1, 1, &[40_000]);
    net.until(10_000, "rejected", |net| [2, 3].iter().all(|n| net.nodes[n].rejected.len() == 1));
    net.run(20_000);
    for n in [2, 3] {
        assert_eq!(net.nodes[&n].rejected.len(), 1);
        assert!(!net.nodes[&n].stored.contains(&head.bundle.digest));
        assert!(net.nodes[&n].disk.blobs.is_empty(), "only what was verified is written");
    }
}

#[test]
fn a_bundle_reaches_fifty_nodes_without_waiting_in_circles() {
    let mut net = joined(50);
    let head = net.add_bundle(3, 1, &[60_000; 16]);
    let took = net.until(5_000, "stored", |net| {
        net.nodes.values().all(|node| node.stored.contains(&head.bundle.digest))
    });
    let timeouts: u64 = net.nodes.values().map(|node| node.replica.stats().ask_timeouts).sum();
    assert_eq!(timeouts, 0);
    assert!(took <= 50, "{took} ms");
    // Sixteen blobs of one content are one blob: an envelope and two pieces a node.
    let asked: u64 = net.nodes.values().map(|node| node.asked).sum();
    assert!(asked <= 50 * 40, "{asked} pieces asked for");
}
