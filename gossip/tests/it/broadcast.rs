//! The cost of a broadcast in messages, bytes and time.

use bytes::Bytes;
use cairn_gossip::directive::{BRIDGE, ROLLBACK};
use cairn_gossip::rollout::CONTROLLER;
use cairn_gossip::{Body, BundleRef, ChannelRecord, Epoch, Frame, Input, Level, Notice, Replica};

use crate::net::{Net, directive, directive_with, event, notice};

const NODES: u8 = 50;

fn joined_net() -> Net {
    let mut net = Net::new(NODES, |_| {});
    net.until(20_000, "all join", Net::joined);
    net.run(5_000);
    net
}

fn all_delivered(net: &Net, count: usize) -> bool {
    net.nodes.values().all(|node| node.delivered.len() == count)
}

fn sends_per_node(net: &Net, kind: &str) -> f64 {
    net.sent.get(kind).map_or(0.0, |(count, _)| *count as f64) / f64::from(NODES)
}

fn bytes_per_node(net: &Net) -> u64 {
    net.sent.values().map(|(_, bytes)| bytes).sum::<u64>() / u64::from(NODES)
}

#[test]
fn event_is_sent_once_per_node() {
    let mut net = joined_net();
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
    let sends = sends_per_node(&net, "events") / 10.0;
    assert!(sends <= 1.05, "{sends} sends per node: {:?}", net.sent);
    net.check_deliveries(13);
}

/// When interior nodes of the tree crash, only the next event is delayed.
#[test]
fn broken_tree_is_repaired() {
    let mut net = joined_net();
    for request in 0..3 {
        net.publish(7, request, event("t"), Level::Local);
        net.run(1_000);
    }
    for n in 20..30 {
        net.crash(n);
    }
    net.publish(7, 10, event("t"), Level::Local);
    net.until(2_000, "survivors deliver", |net| all_delivered(net, 4));
    net.run(3_000);
    net.publish(7, 11, event("t"), Level::Local);
    let elapsed = net.until(2_000, "survivors deliver", |net| all_delivered(net, 5));
    assert!(elapsed <= 30, "{elapsed} ms: the event was not pushed");
}

/// Returns a node status of realistic length.
fn state(n: u8, generation: u64) -> Bytes {
    let digest = [u8::try_from(generation % 251).unwrap(); 32];
    let text =
        format!("game-{n}.eu-1.example, treasure_hunt/prod at generation {generation}, live: ");
    let rest = format!(", dialled at game-{n}.eu-1.example:7601, root {}", "r".repeat(32));
    [text.as_bytes(), &digest, rest.as_bytes()].concat().into()
}

/// Returns whether every node has every node's status for `generation`.
fn statuses_agree(net: &Net, generation: u64) -> bool {
    net.nodes.values().all(|node| {
        let mut all = net.nodes.iter().map(|(n, other)| (*n, other.replica.own().node));
        all.all(|(n, other)| {
            node.replica.status(&other).is_some_and(|s| s.bytes == state(n, generation))
        })
    })
}

/// Publishes and rolls out a version that differs in a few bytes.
fn release(net: &mut Net, number: u8, record: &mut Option<ChannelRecord>) {
    let head = net.add_version(7, number);
    net.until(5_000, "bundle replicated", |net| {
        net.nodes.values().all(|node| node.stored.contains(&head.bundle.digest))
    });
    let next = directive(record.as_ref(), u64::from(number), &head.bundle);
    net.input(7, Input::Propose { record: next.clone(), trace: None });
    *record = Some(next);
    net.until(5_000, "directive replicated", |net| {
        net.nodes.values().all(|node| {
            let directive = node.replica.directive("hunt/prod");
            directive.is_some_and(|directive| directive.generation == u64::from(number))
        })
    });
    for n in 1..=NODES {
        net.input(n, Input::SetStatus(state(n, u64::from(number))));
    }
    net.until(5_000, "statuses converge", |net| statuses_agree(net, number.into()));
    net.run(3_000);
}

#[test]
#[ignore = "slow: a large fleet, or a long time"]
fn small_change_uses_little_bandwidth() {
    let mut net = joined_net();
    let mut record = None;
    for number in 1..8 {
        net.sent.clear();
        release(&mut net, number, &mut record);
        println!("{number}: {} bytes per node, {:?}", bytes_per_node(&net), net.sent);
    }
    assert!(
        bytes_per_node(&net) <= 3_000,
        "{} bytes per node: {:?}",
        bytes_per_node(&net),
        net.sent
    );
    assert!(net.roots_agree());
}

#[test]
fn content_is_fetched_if_its_announced_delta_is_wrong() {
    let mut reference = Net::new(1, |_| {});
    let next = reference.add_version(1, 2).bundle;
    let blobs = &reference.nodes[&1].disk.blobs;

    let mut net = Net::new(2, |_| {});
    net.until(20_000, "both join", Net::joined);
    let first = net.add_version(1, 1).bundle.digest;
    net.until(5_000, "the base arrives", |net| net.nodes[&2].stored.contains(&first));
    let stored = &net.nodes[&2].disk.blobs;
    let old = *stored.keys().find(|digest| !blobs.contains_key(digest)).unwrap();
    let new = *blobs.keys().find(|digest| !stored.contains_key(digest)).unwrap();
    // Each patch copies its base unchanged, so only the digest of the result is wrong.
    let copy = |count: u64| postcard::to_vec(&("", 0_i64, count)).unwrap().into();
    let parts = vec![
        (next.digest, first, copy(next.envelope_bytes.into())),
        (new, old, copy(blobs[&new].len() as u64)),
    ];
    let frame = Frame::new(Body::Delta { bundle: next.digest, parts });
    net.input(2, Input::Received { from: net.peer(1), frame });

    net.add_version(1, 2);
    net.until(5_000, "the update arrives", |net| net.nodes[&2].stored.contains(&next.digest));
    assert_eq!(net.nodes[&2].disk.blobs[&new], blobs[&new]);
    assert_eq!(net.nodes[&2].rejected, []);
}

/// Returns a fleet with established broadcast trees, and a directive that releases an earlier version again.
fn prepare_directive() -> (Net, ChannelRecord) {
    let (mut net, mut record) = (joined_net(), None);
    (1..=3).for_each(|number| release(&mut net, number, &mut record));
    let next = directive(record.as_ref(), 4, &net.add_version(7, 2).bundle);
    net.run(2_000);
    net.sent.clear();
    (net, next)
}

fn all_have(net: &Net, record: &ChannelRecord) -> bool {
    net.nodes.values().all(|node| node.replica.channel("hunt/prod") == Some(record))
}

/// The time in which a push reaches every node, and a quarter of the delay of a heartbeat.
const PUSH_MS: u64 = 50;

/// Returns a fleet that has two versions and has released the first, and the versions.
fn prepare_rollbacks() -> (Net, [BundleRef; 2]) {
    let mut net = joined_net();
    let versions = [1, 2].map(|number| net.add_version(7, number).bundle);
    net.run(1_000);
    release_everywhere(&mut net, &versions[0]);
    (net, versions)
}

/// Returns the directive that follows the one at node 7.
fn successor(net: &Net, target: &BundleRef, (writer, break_glass): (&str, bool)) -> ChannelRecord {
    let replica = &net.nodes[&7].replica;
    let generation = replica.generation("hunt/prod") + 1;
    directive_with(replica.channel("hunt/prod"), generation, target, |directive| {
        (directive.writer, directive.break_glass) = (writer.to_owned(), break_glass);
    })
}

fn release_everywhere(net: &mut Net, target: &BundleRef) {
    let record = successor(net, target, ("cli rollout", false));
    net.input(7, Input::Propose { record: record.clone(), trace: None });
    net.until(5_000, "directive replicated", |net| all_have(net, &record));
    net.run(500);
}

/// Silences every node that has the least known node in its view, and gives node 7 an input. Returns the
/// survivors that are not `done` after [`PUSH_MS`].
fn late_after_loss(net: &mut Net, input: Input, done: impl Fn(&Replica) -> bool) -> Vec<u8> {
    let viewers = |viewed: u8| {
        let has = |n: &u8| {
            net.nodes[n].replica.view().iter().any(|(member, _)| member.peer == net.peer(viewed))
        };
        Vec::from_iter((1..=NODES).filter(has))
    };
    let losses = (1..=NODES).filter(|n| *n != 7).map(viewers).filter(|lost| !lost.contains(&7));
    let lost = losses.min_by_key(Vec::len).unwrap();
    // Their connections stay open, as after a power cut.
    net.blocked.extend(lost.iter().flat_map(|x| (1..=NODES).flat_map(move |y| [(*x, y), (y, *x)])));
    net.input(7, input);
    net.run(PUSH_MS);
    let late = (1..=NODES).filter(|n| !lost.contains(n) && !done(&net.nodes[n].replica)).collect();
    net.blocked.clear();
    net.until(10_000, "the lost nodes catch up", |net| {
        net.nodes.values().all(|node| done(&node.replica))
    });
    late
}

#[test]
fn rollbacks_and_kills_reach_every_survivor_of_a_loss_without_repair() {
    let (mut net, [good, bad]) = prepare_rollbacks();
    for (author, is_rollback) in [
        ((ROLLBACK, false), true),
        ((ROLLBACK, true), true),
        ((CONTROLLER, false), true),
        ((BRIDGE, false), true),
        // Shows that the loss breaks the tree.
        (("cli rollout", false), false),
    ] {
        release_everywhere(&mut net, &bad);
        let record = successor(&net, &good, author);
        let input = Input::Propose { record: record.clone(), trace: None };
        let late =
            late_after_loss(&mut net, input, |one| one.channel("hunt/prod") == Some(&record));
        assert_eq!(late.is_empty(), is_rollback, "{author:?}: {late:?} are late");
    }
    let kill = Input::Notice(notice(Notice::KILL, Epoch::default()));
    let late = late_after_loss(&mut net, kill, |one| one.notices(Notice::KILL).next().is_some());
    assert!(late.is_empty(), "kill: {late:?} are late");
}

#[test]
fn rollback_is_flooded_as_a_delta_past_watchers_and_leaves_the_tree_intact() {
    let (mut net, [good, bad]) = prepare_rollbacks();
    release_everywhere(&mut net, &bad);
    let record = successor(&net, &good, (ROLLBACK, false));
    net.sent.clear();
    for watcher in 1..=10 {
        net.input(watcher, Input::Watched { record: record.clone(), trace: None });
    }
    net.run(5);
    net.input(7, Input::Propose { record: record.clone(), trace: None });
    net.until(PUSH_MS, "flooded to all nodes", |net| all_have(net, &record));
    net.run(1_000);
    // Each link carries it in both directions, except back to where a node first got it from.
    let expected = 2 * net.links.len() as u64 - u64::from(NODES - 1);
    assert_eq!(net.sent["next"].0, expected, "{:?}", net.sent);
    assert!(bytes_per_node(&net) * u64::from(NODES) <= 400 * expected, "{:?}", net.sent);
    assert!(!net.sent.contains_key("branch"), "links were grafted or pruned: {:?}", net.sent);
}

#[test]
#[ignore = "slow: a large fleet, or a long time"]
fn directive_is_sent_once_per_node_despite_coordinator_watchers() {
    let (mut net, next) = prepare_directive();
    for watcher in 1..=10 {
        net.input(watcher, Input::Watched { record: next.clone(), trace: None });
    }
    net.run(5);
    net.input(7, Input::Propose { record: next.clone(), trace: None });
    net.until(50, "pushed to all nodes", |net| all_have(net, &next));
    net.run(1_000);
    assert!(
        sends_per_node(&net, "next") + sends_per_node(&net, "channel") <= 1.05,
        "{:?}",
        net.sent
    );
}

#[test]
#[ignore = "slow: every node of fifty reports"]
fn confirmations_of_a_directive_return_early_in_little_more_traffic() {
    let [(normal_ms, normal_bytes), (early_ms, early_bytes)] = [false, true].map(|is_awaited| {
        let (mut net, next) = prepare_directive();
        net.input(7, Input::Propose { record: next.clone(), trace: None });
        net.until(100, "pushed to all nodes", |net| all_have(net, &next));
        net.run(if is_awaited { 0 } else { 3_000 });
        for n in 1..=NODES {
            net.input(n, Input::SetStatus(state(n, 4)));
            if is_awaited {
                net.input(n, Input::ExpediteStatus);
            }
        }
        let elapsed = net.until(900, "statuses converge", |net| statuses_agree(net, 4));
        net.run(if is_awaited { 4_000 } else { 1_000 } - elapsed);
        (elapsed, bytes_per_node(&net))
    });
    assert!(early_ms * 3 <= normal_ms, "{early_ms} ms against {normal_ms}");
    assert!(early_bytes * 10 <= normal_bytes * 11, "{early_bytes} bytes against {normal_bytes}");
}

#[test]
fn queried_status_arrives_without_the_tree() {
    let mut net = Net::new(8, |config| config.membership.active_view_max = 2);
    net.until(20_000, "all join", Net::joined);
    net.run(10_000);
    for n in 2..=8 {
        let node = net.peer(n).node;
        net.input(n, Input::SetStatus(state(n, 1)));
        net.input(1, Input::QueryStatus(node));
        net.until(50, "before the batching delay ends", |net| {
            net.nodes[&1].replica.status(&node).is_some()
        });
    }
}

#[test]
#[ignore = "slow: every node of fifty reports"]
fn status_flush_does_not_delay_later_updates() {
    let (mut net, _) = prepare_directive();
    for generation in [4, 6, 8, 10] {
        for n in 1..=NODES {
            net.input(n, Input::SetStatus(state(n, generation)));
            net.input(n, Input::FlushStatuses);
        }
        net.run(15);
        (1..=NODES).for_each(|n| net.input(n, Input::SetStatus(state(n, generation + 1))));
        net.until(900, "statuses converge", |net| statuses_agree(net, generation + 1));
        net.run(3_000);
    }
}

#[test]
#[ignore = "slow: a fleet for each pair of nodes"]
fn flushed_status_survives_crash_of_origin_and_one_peer() {
    const COUNT: u8 = 8;
    let pairs = (1..=COUNT).flat_map(|canary| (1..=COUNT).map(move |other| (canary, other)));
    for (canary, other) in pairs.filter(|(canary, other)| canary != other) {
        // With a small view, some nodes are not peers of the canary.
        let mut net = Net::new(COUNT, |config| config.membership.active_view_max = 4);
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
#[ignore = "slow: a large fleet, or a long time"]
fn directive_propagates_after_proposer_crashes() {
    let (mut net, next) = prepare_directive();
    net.crash(7);
    net.input(3, Input::Watched { record: next.clone(), trace: None });
    net.until(450, "repaired within one heartbeat", |net| all_have(net, &next));
}

#[test]
#[ignore = "slow: a large fleet, or a long time"]
fn directive_bypasses_hung_node() {
    check_hung_nodes(&[6]);
}

#[test]
#[ignore = "long: a fleet for each node"]
fn directive_bypasses_any_hung_node() {
    check_hung_nodes(&[1, 2, 3, 8, 20]);
}

fn check_hung_nodes(nodes: &[u8]) {
    for &hung in nodes {
        let (mut net, next) = prepare_directive();
        // The node's connections stay open, so the failure is still undetected.
        net.nodes.remove(&hung);
        net.input(7, Input::Propose { record: next.clone(), trace: None });
        net.until(600, "directive replicated", |net| all_have(net, &next));
    }
}

#[test]
#[ignore = "slow: a large fleet, or a long time"]
fn stable_cluster_detects_hung_node_without_new_connections() {
    let mut net = joined_net();
    net.run(30_000);
    let links = net.links.len();
    net.run(120_000);
    assert_eq!(net.links.len(), links);
    assert!(links < usize::from(NODES) * usize::from(NODES - 1) / 2, "already a full mesh");
    net.nodes.remove(&9);
    net.until(20_000, "failure detected", Net::joined);
}

#[test]
#[ignore = "slow: a large fleet, or a long time"]
fn starved_cluster_suspects_only_failed_nodes() {
    let mut net = joined_net();
    net.run(30_000);
    let links = net.links.len();
    // No probe is answered in time.
    net.lag = (300_000, 1_500_000);
    net.run(60_000);
    assert_eq!(net.links.len(), links, "a suspicion was gossiped");
    net.crash(9);
    net.until(60_000, "failure detected", Net::joined);
}

#[test]
#[ignore = "slow: a large fleet, or a long time"]
fn starved_cluster_detects_hung_node() {
    let mut net = joined_net();
    net.run(30_000);
    (net.lag, net.hung) = ((300_000, 1_500_000), Some(9));
    net.until(90_000, "failure detected", |net| {
        let mut others = net.nodes.iter().filter(|(n, _)| **n != 9);
        others.all(|(_, node)| node.replica.members().len() == usize::from(NODES) - 1)
    });
}

#[test]
fn idle_cluster_uses_little_bandwidth() {
    let mut net = joined_net();
    for n in 1..=NODES {
        net.input(n, Input::SetStatus(state(n, 1)));
    }
    net.run(60_000);
    net.sent.clear();
    net.run(60_000);
    let rate = bytes_per_node(&net) / 60;
    assert!(rate <= 200, "{rate} bytes/s: {:?}", net.sent);
}

#[test]
fn tiny_parts_without_a_good_patch_travel_with_the_release() {
    let mut net = Net::new(4, |_| {});
    net.until(20_000, "all join", Net::joined);
    for (number, lengths, is_fetched) in [
        (1, &[30][..], true),
        (2, &[30], false),
        (3, &[40, 900], false),
        (4, &[3_000, 3_001], true),
    ] {
        net.sent.clear();
        let contents = lengths.iter().map(|length| vec![number; *length].into()).collect();
        let digest = net.add_contents(1, number, contents).bundle.digest;
        net.until(5_000, "stored", |net| {
            net.nodes.values().all(|node| node.stored.contains(&digest))
        });
        let has_requests =
            ["content_ask", "patch_ask"].iter().any(|kind| net.sent.contains_key(kind));
        assert_eq!(has_requests, is_fetched, "version {number}: {:?}", net.sent);
    }
}

#[test]
fn statuses_reach_the_chosen_aggregator_in_one_leg_and_outlive_it() {
    for aggregator in 1..=3 {
        let mut net = Net::new(0, |_| {});
        net.distance = |from, to| if from % 3 == to % 3 { 0 } else { 250_000 };
        for n in 1..=9 {
            net.boot(n, crate::net::Disk::default());
            net.input(n, Input::Aggregator(Some(crate::net::node(aggregator))));
        }
        let update = |net: &mut Net, at: u8, number: u8, limit_ms| {
            net.run(20_000);
            for n in Vec::from_iter(net.nodes.keys().copied()) {
                net.input(n, Input::SetStatus(vec![number].into()));
            }
            net.until(limit_ms, "every status", |net| {
                let status = |n: &u8| net.nodes[&at].replica.status(&crate::net::node(*n));
                net.nodes.keys().all(|n| status(n).is_some_and(|status| status.bytes[0] == number))
            });
        };
        update(&mut net, aggregator, 1, 5_000);
        update(&mut net, aggregator, 2, 400);
        net.crash(aggregator);
        update(&mut net, 9, 3, 1_000);
    }
}
