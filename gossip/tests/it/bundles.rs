//! Bundle transfer among a few replicas: every node gets them from any peer with a complete copy.

use crate::net::{self, Net, directive, fake_peer, node, sign};
use crate::replicas::joined;
use cairn_gossip::frame::Record;
use cairn_gossip::{Body, Frame, Input};

#[test]
fn bundle_replicates_and_rollback_fetches_nothing() {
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
    let requests: u64 = net.nodes.values().map(|node| node.chunk_requests).sum();
    let rollback = directive(Some(&two), 3, &first.bundle);
    net.input(5, Input::Propose { record: rollback.clone(), trace: None });
    let elapsed = net.until(100, "rolled back", |net| {
        let current = |node: &net::Node| node.replica.directive("hunt/prod").unwrap().generation;
        net.nodes.values().all(|node| current(node) == 3)
    });
    assert!(elapsed <= 12, "rollback took {elapsed} ms");
    net.run(3_000);
    assert_eq!(
        net.nodes.values().map(|node| node.chunk_requests).sum::<u64>(),
        requests,
        "content was fetched"
    );
    assert!(net.roots_agree());
    // Stale and malformed records are rejected.
    net.input(1, Input::Propose { record: two, trace: None });
    assert!(net.nodes[&1].refused[0].contains("generation 2"), "{:?}", net.nodes[&1].refused);
    let mut broken = directive(Some(&rollback), 4, &first.bundle);
    broken.chain.remove(1);
    net.input(1, Input::Propose { record: broken, trace: None });
    assert!(net.nodes[&1].refused[1].contains("predecessor"), "{:?}", net.nodes[&1].refused);
}

#[test]
fn lost_content_is_refetched() {
    let mut net = joined(3);
    let head = net.add_bundle(1, 1, &[100, 64 * 1024]);
    let is_stored = |net: &net::Net| {
        let disk = &net.nodes[&2].disk;
        disk.envelopes.len() == 1 && disk.blobs.len() == 2 && net.roots_agree()
    };
    net.until(5_000, "stored", is_stored);
    let blobs: Vec<_> = net.nodes[&2].disk.blobs.keys().copied().collect();
    for digest in blobs.into_iter().chain([head.bundle.digest]) {
        let disk = &mut net.nodes.get_mut(&2).unwrap().disk;
        let lost = disk.blobs.remove(&digest).or(disk.envelopes.remove(&digest));
        assert!(lost.is_some());
        net.input(2, Input::ContentLost { digest });
        assert!(!net.nodes[&2].replica.bundle(&head.bundle.digest).unwrap().complete);
        net.until(10_000, "refetched", is_stored);
    }
}

#[test]
fn bundle_is_announced_only_when_durable() {
    let mut net = joined(2);
    let head = net.add_bundle(1, 1, &[10]);
    let disk = net.crash(1);
    net.run(100);
    assert!(net.nodes[&2].replica.bundle(&head.bundle.digest).is_none(), "not durable");
    net.boot(1, disk);
    net.until(10_000, "rejoined", |net| net.joined() && net.roots_agree());
    assert!(net.nodes[&1].disk.envelopes.is_empty(), "the bundle is unreferenced");
}

#[test]
fn heads_replicate_without_content() {
    let mut net = joined(2);
    net.partition(&[1], &[2]);
    let (head, ..) = net::bundle(7, &[10]);
    let frame =
        Frame::new(Body::Broadcast { origin: node(2), records: vec![Record::Head(head.clone())] });
    net.input(1, Input::Received { from: fake_peer(9), frame });
    net.run(50);
    net.blocked.clear();
    net.until(15_000, "synced", |net| net.nodes[&2].replica.bundle(&head.bundle.digest).is_some());
    assert!(net.roots_agree());
}

#[test]
fn earliest_head_of_bundle_wins() {
    let mut net = joined(2);
    let mut head = net.add_bundle(1, 7, &[10]);
    net.until(5_000, "stored on 2", |net| net.nodes[&2].stored.contains(&head.bundle.digest));
    net.partition(&[1], &[2]);
    head.published_ms -= 1;
    head.signature = sign(&head.key, &head.signed_bytes());
    let frame = Frame::new(Body::Broadcast { origin: node(2), records: vec![Record::Head(head)] });
    net.input(1, Input::Received { from: fake_peer(9), frame });
    net.run(50);
    assert!(!net.roots_agree());
    net.blocked.clear();
    net.until(15_000, "synced", Net::roots_agree);
}

#[test]
fn rejoining_node_catches_up_by_trie_diff() {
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
    // The 16 newest bundles include the 4 that the channel references.
    assert_eq!(net.nodes[&2].replica.bundles().count(), 16);
    assert_eq!(net.nodes[&2].disk.envelopes.len(), 16);
    assert_eq!(net.nodes[&2].disk.blobs.len(), 32);
    net.boot(3, disk);
    net.until(10_000, "all agree", Net::roots_agree);
    assert_eq!(net.nodes[&3].disk.envelopes, net.nodes[&1].disk.envelopes);
}

#[test]
fn fetch_fails_over_from_corrupt_peer() {
    let mut net = joined(4);
    let (head, ..) = net::bundle(1, &[40_000, 70_000]);
    // Node 2 has the complete bundle but serves corrupt bytes.
    net.partition(&[3, 4], &[1, 2]);
    net.add_bundle(1, 1, &[40_000, 70_000]);
    net.until(5_000, "stored on 2", |net| net.nodes[&2].stored.contains(&head.bundle.digest));
    net.corrupt = Some(2);
    net.blocked.clear();
    net.until(30_000, "stored on all nodes", |net| {
        net.nodes.values().all(|node| node.stored.contains(&head.bundle.digest))
    });
    assert!(net.roots_agree());
}

#[test]
fn bundle_without_valid_source_is_rejected_once() {
    let mut net = joined(3);
    net.corrupt = Some(1);
    let head = net.add_bundle(1, 1, &[40_000]);
    net.until(10_000, "rejected", |net| [2, 3].iter().all(|n| net.nodes[n].rejected.len() == 1));
    net.run(20_000);
    for n in [2, 3] {
        assert_eq!(net.nodes[&n].rejected.len(), 1);
        assert!(!net.nodes[&n].stored.contains(&head.bundle.digest));
        assert!(net.nodes[&n].disk.blobs.is_empty(), "only verified content is written");
    }
}

#[test]
fn bundle_reaches_fifty_nodes_without_circular_waits() {
    let mut net = joined(50);
    let head = net.add_bundle(3, 1, &[60_000; 16]);
    let elapsed = net.until(5_000, "stored", |net| {
        net.nodes.values().all(|node| node.stored.contains(&head.bundle.digest))
    });
    let timeouts: u64 = net.nodes.values().map(|node| node.replica.stats().chunk_timeouts).sum();
    assert_eq!(timeouts, 0);
    assert!(elapsed <= 50, "{elapsed} ms");
    // Each node requests the envelope and at most two chunks per blob.
    let requests: u64 = net.nodes.values().map(|node| node.chunk_requests).sum();
    assert!(requests <= 50 * 40, "{requests} chunks requested");
}
