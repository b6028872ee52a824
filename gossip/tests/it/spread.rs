//! The cost of a broadcast in messages, bytes and time.

use bytes::Bytes;
use cairn_gossip::{Body, ChannelRecord, Frame, Input, Level};

use crate::net::{Net, directive, event};

const NODES: u8 = 50;

fn joined() -> Net {
    let mut net = Net::new(NODES, |_| {});
    net.until(20_000, "all join", Net::joined);
    net.run(5_000);
    net
}

fn all_delivered(net: &Net, count: usize) -> bool {
    net.nodes.values().all(|node| node.delivered.len() == count)
}

/// How many frames of a kind were sent, a node.
fn sends(net: &Net, kind: &str) -> f64 {
    net.sent.get(kind).map_or(0.0, |(count, _)| *count as f64) / f64::from(NODES)
}

fn bytes(net: &Net) -> u64 {
    net.sent.values().map(|(_, bytes)| bytes).sum::<u64>() / u64::from(NODES)
}

#[test]
fn an_event_is_sent_once_to_every_node() {
    let mut net = joined();
    for request in 0..3 {
        net.publish(7, request, event("first"), Level::Local);
        net.run(2_000);
    }
    net.sent.clear();
    for request in 0..10 {
        net.publish(7, 10 + request, event("t"), Level::Local);
        net.run(500);
    }
    assert!(all_delivered(&net, 13));
    let sends = sends(&net, "events") / 10.0;
    assert!(sends <= 1.05, "{sends} sends a node: {:?}", net.sent);
    net.check_deliveries(13);
}

/// Whoever was on the way to others ends: what it would have passed on is a moment late once.
#[test]
fn a_broken_tree_is_mended() {
    let mut net = joined();
    for request in 0..3 {
        net.publish(7, request, event("t"), Level::Local);
        net.run(1_000);
    }
    for n in 20..30 {
        net.crash(n);
    }
    net.publish(7, 10, event("t"), Level::Local);
    net.until(2_000, "the rest has it", |net| all_delivered(net, 4));
    net.run(3_000);
    net.publish(7, 11, event("t"), Level::Local);
    let took = net.until(2_000, "the rest has it", |net| all_delivered(net, 5));
    assert!(took <= 30, "{took} ms: it was not pushed");
}

/// What a node says about itself, as long as a real one's.
fn state(n: u8, generation: u64) -> Bytes {
    let digest = [u8::try_from(generation % 251).unwrap(); 32];
    let text =
        format!("game-{n}.eu-1.example, treasure_hunt/prod at generation {generation}, live: ");
    let rest = format!(", dialled at game-{n}.eu-1.example:7601, root {}", "r".repeat(32));
    [text.as_bytes(), &digest, rest.as_bytes()].concat().into()
}

/// Whether every node knows that every node is at a generation.
fn all_know(net: &Net, generation: u64) -> bool {
    net.nodes.values().all(|node| {
        let mut all = net.nodes.iter().map(|(n, other)| (*n, other.replica.own().node));
        all.all(|(n, other)| {
            node.replica.status(&other).is_some_and(|s| s.bytes == state(n, generation))
        })
    })
}

/// One more version that differs in a few bytes, made live.
fn release(net: &mut Net, number: u8, record: &mut Option<ChannelRecord>) {
    let head = net.add_version(7, number);
    net.until(5_000, "all hold it", |net| {
        net.nodes.values().all(|node| node.stored.contains(&head.bundle.digest))
    });
    let next = directive(record.as_ref(), u64::from(number), &head.bundle);
    net.input(7, Input::Propose { record: next.clone(), trace: None });
    *record = Some(next);
    net.until(5_000, "all have it", |net| {
        net.nodes.values().all(|node| {
            let directive = node.replica.directive("hunt/prod");
            directive.is_some_and(|directive| directive.generation == u64::from(number))
        })
    });
    for n in 1..=NODES {
        net.input(n, Input::SetStatus(state(n, u64::from(number))));
    }
    net.until(5_000, "all know it of all", |net| all_know(net, number.into()));
    net.run(3_000);
}

#[test]
fn a_changed_number_costs_little_on_the_wire() {
    let mut net = joined();
    let mut record = None;
    for number in 1..8 {
        net.sent.clear();
        release(&mut net, number, &mut record);
        println!("{number}: {} bytes a node, {:?}", bytes(&net), net.sent);
    }
    assert!(bytes(&net) <= 3_000, "{} bytes a node: {:?}", bytes(&net), net.sent);
    assert!(net.roots_agree());
}

#[test]
fn content_is_fetched_if_its_announced_delta_is_wrong() {
    let mut elsewhere = Net::new(1, |_| {});
    let next = elsewhere.add_version(1, 2).bundle;
    let blobs = &elsewhere.nodes[&1].disk.blobs;

    let mut net = Net::new(2, |_| {});
    net.until(20_000, "both join", Net::joined);
    let first = net.add_version(1, 1).bundle.digest;
    net.until(5_000, "the base arrives", |net| net.nodes[&2].stored.contains(&first));
    let held = &net.nodes[&2].disk.blobs;
    let old = *held.keys().find(|digest| !blobs.contains_key(digest)).unwrap();
    let new = *blobs.keys().find(|digest| !held.contains_key(digest)).unwrap();
    // Each patch copies its base unchanged, so only the digest of the result is wrong.
    let copy = |count: u64| postcard::to_extend(&("", 0_i64, count), Vec::new()).unwrap().into();
    let parts = vec![
        (next.digest, first, copy(next.envelope_bytes.into())),
        (new, old, copy(blobs[&new].len() as u64)),
    ];
    let frame = Frame::new(Body::Delta { bundle: next.digest, parts });
    net.input(2, Input::Received { from: net.peer(1), frame });

    net.add_version(1, 2);
    net.until(5_000, "it arrives", |net| net.nodes[&2].stored.contains(&next.digest));
    assert_eq!(net.nodes[&2].disk.blobs[&new], blobs[&new]);
    assert_eq!(net.nodes[&2].rejected, []);
}

/// A fleet whose trees have grown, and a directive that goes back.
fn before_a_rollback() -> (Net, ChannelRecord) {
    let (mut net, mut record) = (joined(), None);
    (1..=3).for_each(|number| release(&mut net, number, &mut record));
    let back = directive(record.as_ref(), 4, &net.add_version(7, 2).bundle);
    net.run(2_000);
    net.sent.clear();
    (net, back)
}

fn all_have(net: &Net, record: &ChannelRecord) -> bool {
    net.nodes.values().all(|node| node.replica.channel("hunt/prod") == Some(record))
}

#[test]
fn a_directive_is_sent_once_to_every_node_also_behind_those_that_the_coordinator_told() {
    let (mut net, back) = before_a_rollback();
    for watcher in 1..=10 {
        net.input(watcher, Input::Watched { record: back.clone(), trace: None });
    }
    net.run(5);
    net.input(7, Input::Propose { record: back.clone(), trace: None });
    net.until(50, "it is pushed to all", |net| all_have(net, &back));
    net.run(1_000);
    assert!(sends(&net, "next") + sends(&net, "channel") <= 1.05, "{:?}", net.sent);
}

#[test]
fn statuses_that_are_flushed_hold_up_none_that_follow() {
    let (mut net, _) = before_a_rollback();
    for generation in [4, 6, 8, 10] {
        for n in 1..=NODES {
            net.input(n, Input::SetStatus(state(n, generation)));
            net.input(n, Input::FlushStatuses);
        }
        net.run(15);
        (1..=NODES).for_each(|n| net.input(n, Input::SetStatus(state(n, generation + 1))));
        net.until(900, "all know it of all", |net| all_know(net, generation + 1));
        net.run(3_000);
    }
}

#[test]
fn a_flushed_status_survives_the_crash_of_its_node_and_any_other() {
    const COUNT: u8 = 8;
    let pairs = (1..=COUNT).flat_map(|canary| (1..=COUNT).map(move |other| (canary, other)));
    for (canary, other) in pairs.filter(|(canary, other)| canary != other) {
        // With a small view, some nodes are not peers of the canary.
        let mut net = Net::new(COUNT, |config| config.active_view_max = 4);
        net.until(20_000, "all join", Net::joined);
        // The tree forms with the first updates.
        for generation in 1..=3 {
            (1..=COUNT).for_each(|n| net.input(n, Input::SetStatus(state(n, generation))));
            net.run(2_000);
        }
        let node = net.peer(canary).node;
        net.input(canary, Input::SetStatus(state(canary, 4)));
        net.input(canary, Input::FlushStatuses);
        net.crash(other);
        net.run(15);
        net.crash(canary);
        net.until(30_000, "both are declared down", Net::joined);
        net.run(100);
        for (n, survivor) in &net.nodes {
            let status = survivor.replica.status(&node).unwrap();
            assert_eq!(status.bytes, state(canary, 4), "at {n}, without {canary} and {other}");
        }
    }
}

#[test]
fn a_directive_reaches_all_when_its_proposer_is_gone() {
    let (mut net, back) = before_a_rollback();
    net.crash(7);
    net.input(3, Input::Watched { record: back.clone(), trace: None });
    net.until(450, "one pulse later all have it", |net| all_have(net, &back));
}

#[test]
fn a_directive_passes_a_host_that_hangs() {
    for hung in [1, 2, 3, 6, 8, 20] {
        let (mut net, back) = before_a_rollback();
        // Its links stand, and nobody has noticed.
        net.nodes.remove(&hung);
        net.input(7, Input::Propose { record: back.clone(), trace: None });
        net.until(600, "the others have it", |net| all_have(net, &back));
    }
}

#[test]
fn a_calm_cluster_dials_nobody_and_still_notices_who_hangs() {
    let mut net = joined();
    net.run(30_000);
    let links = net.links.len();
    net.run(120_000);
    assert_eq!(net.links.len(), links);
    assert!(links < usize::from(NODES) * usize::from(NODES - 1) / 2, "nobody is left to dial");
    net.nodes.remove(&9);
    net.until(20_000, "all miss it", Net::joined);
}

#[test]
fn a_starved_cluster_suspects_only_who_is_gone() {
    let mut net = joined();
    net.run(30_000);
    let links = net.links.len();
    // No probe is answered in time.
    net.lateness = (300_000, 1_500_000);
    net.run(60_000);
    assert_eq!(net.links.len(), links, "a suspicion was spread");
    net.crash(9);
    net.until(60_000, "all miss it", Net::joined);
}

#[test]
fn a_starved_cluster_misses_who_hangs() {
    let mut net = joined();
    net.run(30_000);
    (net.lateness, net.hung) = ((300_000, 1_500_000), Some(9));
    net.until(90_000, "all miss it", |net| {
        let mut others = net.nodes.iter().filter(|(n, _)| **n != 9);
        others.all(|(_, node)| node.replica.members().len() == usize::from(NODES) - 1)
    });
}

#[test]
fn an_idle_cluster_says_little() {
    let mut net = joined();
    for n in 1..=NODES {
        net.input(n, Input::SetStatus(state(n, 1)));
    }
    net.run(60_000);
    net.sent.clear();
    net.run(60_000);
    let a_second = bytes(&net) / 60;
    assert!(a_second <= 200, "{a_second} bytes a second: {:?}", net.sent);
}
