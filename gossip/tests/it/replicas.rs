//! Multi-replica tests: published events arrive exactly once on every node, despite loss.

use std::time::Duration;

use crate::net::{self, Net, addr, directive, event, fake_peer, node, sign};
use cairn_gossip::status::DOWN_RETENTION;
use cairn_gossip::{
    Alarm, Body, Cursor, DuplicateIdentity, Epoch, EventKey, Frame, Input, Level, NodeId, Notice,
    Output, Publish, PublishError, SignedBatch,
};

pub(crate) fn default_config(_: &mut cairn_gossip::Config) {}

pub(crate) fn joined(count: u8) -> Net {
    let mut net = Net::new(count, default_config);
    net.until(10_000, "all join", Net::joined);
    net
}

#[test]
fn event_is_pushed_to_all_nodes() {
    let mut net = joined(5);
    net.publish(3, 1, event("dragon"), Level::Local);
    let elapsed = net
        .until(100, "all deliver", |net| net.nodes.values().all(|node| node.delivered.len() == 1));
    assert!(elapsed <= 10, "two syncs and two hops took {elapsed} ms");
    net.check_deliveries(1);
    assert!(net.vectors_agree());
}

#[test]
fn lost_frames_are_repaired() {
    let mut net = joined(5);
    net.lose_one_in = 3;
    for request in 0..300 {
        let n = u8::try_from(request % 3).unwrap() + 1;
        net.publish(n, request, event("t"), Level::Local);
        net.run(3);
    }
    net.until(60_000, "vectors agree", |net| {
        net.vectors_agree() && net.nodes.values().all(|node| node.delivered.len() == 300)
    });
    net.check_deliveries(300);
}

#[test]
fn partition_heals_without_duplicates() {
    let mut net = joined(5);
    net.partition(&[1, 2], &[3, 4, 5]);
    for request in 0..200 {
        net.publish(if request % 2 == 0 { 1 } else { 4 }, request, event("t"), Level::Local);
        net.run(50);
    }
    net.blocked.clear();
    net.until(15_000, "halves agree", |net| {
        net.vectors_agree() && net.nodes.values().all(|node| node.delivered.len() == 200)
    });
    net.check_deliveries(200);
    net.until(15_000, "halves are members again", Net::joined);
}

#[test]
fn crashed_node_recovers_synced_events() {
    let mut net = joined(3);
    for request in 0..50 {
        net.publish(2, request, event("t"), Level::Local);
        net.run(1);
    }
    let disk = net.crash(2);
    let acknowledged = disk.log.len();
    assert!(acknowledged > 0);
    for request in 0..50 {
        net.publish(1, request, event("t"), Level::Local);
        net.run(1);
    }
    net.boot(2, disk);
    net.until(10_000, "agree", Net::vectors_agree);
    net.publish(2, 1_000, event("t"), Level::Local);
    net.run(20);
    assert_eq!(net.nodes[&2].replica.stream().incarnation.boot >> 32, 2);
    net.until(1_000, "the new stream arrives", Net::vectors_agree);
}

#[test]
fn missed_events_are_repaired_without_redundancy() {
    let mut net = joined(4);
    let disk = net.crash(4);
    let mut big = event("t");
    big.payload = vec![1; 4_000].into();
    for request in 0..1_000 {
        let n = u8::try_from(request % 3).unwrap() + 1;
        net.publish(n, request, big.clone(), Level::Local);
        if request % 10 == 0 {
            net.run(5);
        }
    }
    net.until(5_000, "the others agree", Net::vectors_agree);
    let before: u64 = net.nodes.values().map(|node| node.replica.stats().repaired).sum();
    net.boot(4, disk);
    let elapsed = net.until(5_000, "agree", Net::vectors_agree);
    let batches = net.nodes[&1].disk.log.len() as u64;
    let repaired: u64 =
        net.nodes.values().map(|node| node.replica.stats().repaired).sum::<u64>() - before;
    assert!(repaired <= batches + batches / 4, "{repaired} batches sent for {batches} missed");
    assert!(elapsed < 2_000, "took {elapsed} ms");
    assert_eq!(net.nodes[&4].delivered.len(), 1_000);
}

#[test]
fn retry_returns_original_event() {
    let mut net = joined(3);
    let mut keyed = event("t");
    keyed.idempotency = Some([7; 16]);
    net.publish(1, 1, keyed.clone(), Level::Local);
    net.publish(1, 2, keyed.clone(), Level::Local);
    net.run(50);
    net.publish(1, 3, keyed.clone(), Level::Local);
    let first = net.nodes[&1].published[&1].clone().unwrap();
    assert!(!first.retry);
    for request in [2, 3] {
        let retried = net.nodes[&1].published[&request].clone().unwrap();
        assert_eq!((retried.dot, retried.retry), (first.dot, true));
    }
    // Deduplication survives a restart, and a retry writes nothing.
    let disk = net.crash(1);
    let length = disk.log.len();
    net.boot(1, disk);
    net.publish(1, 4, keyed, Level::Local);
    assert_eq!(net.nodes[&1].published[&4].clone().unwrap().dot, first.dot);
    net.run(100);
    assert_eq!(net.nodes[&1].disk.log.len(), length);
}

#[test]
fn durability_level_is_met_or_times_out() {
    let mut net = joined(3);
    net.publish(1, 1, event("t"), Level::Replicated { count: 2 });
    net.run(2);
    assert!(!net.nodes[&1].published.contains_key(&1), "two nodes cannot have synced yet");
    net.until(100, "confirmed", |net| net.nodes[&1].published.contains_key(&1));
    assert!(net.nodes[&1].published[&1].is_ok());
    net.publish(1, 2, event("t"), Level::Replicated { count: 3 });
    net.until(6_000, "timed out", |net| net.nodes[&1].published.contains_key(&2));
    let error = net.nodes[&1].published[&2].clone().unwrap_err();
    assert!(matches!(error, PublishError::Timeout { confirmed: 2, required: 3, .. }), "{error}");
    net.publish(1, 3, event("t"), Level::Replicated { count: 9 });
    let error = net.nodes[&1].published[&3].clone().unwrap_err();
    assert!(matches!(error, PublishError::LevelTooHigh { actual: 9, count_max: 7 }));
}

#[test]
fn lost_push_is_acknowledged_through_repair() {
    let mut net = joined(3);
    net.lose_one_in = 1;
    net.publish(1, 1, event("t"), Level::Replicated { count: 2 });
    net.run(10);
    net.lose_one_in = 0;
    net.until(3_000, "confirmed", |net| net.nodes[&1].published.contains_key(&1));
    assert!(net.nodes[&1].published[&1].is_ok());
}

#[test]
fn retry_of_already_replicated_event_is_acknowledged() {
    let mut net = joined(3);
    let mut keyed = event("t");
    keyed.idempotency = Some([7; 16]);
    net.publish(1, 1, keyed.clone(), Level::Local);
    net.until(1_000, "replicated", |net| net.nodes.values().all(|n| n.delivered.len() == 1));
    net.publish(1, 2, keyed, Level::Replicated { count: 2 });
    net.until(6_000, "answered", |net| net.nodes[&1].published.contains_key(&2));
    assert!(net.nodes[&1].published[&2].is_ok(), "{:?}", net.nodes[&1].published[&2]);
}

#[test]
fn proposal_behind_pending_write_is_broadcast_promptly() {
    let mut net = joined(3);
    let head = net.add_bundle(1, 1, &[1]);
    net.run(100);
    let one = directive(None, 1, &head.bundle);
    let two = directive(Some(&one), 2, &head.bundle);
    // The peers already have the first record, so it triggers no response.
    net.blocked.extend([(2, 1), (3, 1)]);
    net.input(2, Input::Propose { record: one.clone(), trace: None });
    net.run(50);
    net.blocked.clear();
    let from = Input::Received { from: net.peer(2), frame: Frame::new(Body::Channel(one)) };
    net.input(1, from);
    net.input(1, Input::Propose { record: two, trace: None });
    let elapsed = net.until(1_000, "replicated", |net| {
        let directive = |node: &net::Node| node.replica.directive("hunt/prod").cloned();
        net.nodes.values().all(|node| directive(node).is_some_and(|d| d.generation == 2))
    });
    assert!(elapsed <= 20, "{elapsed} ms: delayed until a heartbeat");
}

#[test]
fn status_of_restored_node_is_accepted() {
    let mut net = joined(3);
    let seen_status = |net: &Net| {
        let status = net.nodes[&2].replica.status(&node(1));
        status.map(|status| status.bytes.clone())
    };
    let old = net.nodes[&1].disk.clone();
    for text in ["one", "two", "three"] {
        net.input(1, Input::SetStatus(text.into()));
    }
    net.until(100, "received", |net| seen_status(net) == Some("three".into()));
    net.crash(1);
    // The restored disk has a lower boot count, and the new status has a lower sequence number.
    let mut old = old;
    old.starts -= 1;
    net.boot(1, old);
    net.input(1, Input::SetStatus("four".into()));
    net.until(10_000, "accepted", |net| seen_status(net) == Some("four".into()));
}

#[test]
fn publish_waits_for_missing_causal_context() {
    let mut net = joined(3);
    net.partition(&[1], &[2, 3]);
    net.publish(2, 1, event("t"), Level::Local);
    net.run(50);
    let context = net.nodes[&2].replica.vector().clone();
    let publish = |request, timeout| Publish {
        has_fleet_key: false,
        request,
        event: event("after"),
        context: Some(Cursor::from(&context)),
        level: Level::Local,
        timeout: Duration::from_millis(timeout),
        trace: None,
    };
    net.input(1, Input::Publish(publish(1, 100)));
    net.input(1, Input::Publish(publish(2, 20_000)));
    net.run(150);
    let error = net.nodes[&1].published[&1].clone().unwrap_err();
    assert!(matches!(error, PublishError::ContextAhead { streams: 1 }), "{error}");
    assert!(net.nodes[&1].disk.log.is_empty());
    net.blocked.clear();
    net.until(15_000, "published", |net| net.nodes[&1].published.contains_key(&2));
    net.until(1_000, "agree", Net::vectors_agree);
    net.check_deliveries(2);
}

/// Depending on everything that the node has seen would reference every publisher.
#[test]
fn event_depends_only_on_publisher_cursor() {
    let mut net = joined(2);
    net.publish(1, 1, event("cause"), Level::Local);
    net.until(1_000, "delivered", |net| net.nodes[&2].delivered.len() == 1);
    let seen = Cursor::from(net.nodes[&2].replica.vector());
    for (request, context) in [(2, None), (3, Some(seen))] {
        let (event, level, timeout) = (event("effect"), Level::Local, Duration::from_secs(1));
        let publish =
            Publish { has_fleet_key: false, request, event, context, level, timeout, trace: None };
        net.input(2, Input::Publish(publish));
        net.run(50);
    }
    let deps_count = |index: usize| net.nodes[&2].disk.log[index].batch().unwrap().deps.len();
    assert_eq!((deps_count(1), deps_count(2)), (0, 1));
}

#[test]
fn duplicate_keys_are_suppressed() {
    let mut net = joined(4);
    let mut fired = event("timer");
    fired.key = Some(EventKey { scope: "timer".into(), n: 1 });
    for n in 1..=4 {
        net.publish(n, 1, fired.clone(), Level::Local);
    }
    net.until(1_000, "all delivered", |net| {
        net.nodes.values().all(|node| node.delivered.len() == 4)
    });
    for node in net.nodes.values() {
        assert_eq!(node.visible.len(), 1);
        assert_eq!(node.replica.first_copy(&fired.key.clone().unwrap()), Some(node.visible[0]));
    }
}

#[test]
fn equivocation_raises_alarm_and_keeps_first_batch() {
    let mut net = joined(2);
    net.publish(1, 1, event("one"), Level::Local);
    net.until(100, "delivered", |net| net.nodes[&2].delivered.len() == 1);
    let first = net.nodes[&1].disk.log[0].clone();
    let mut batch = first.batch().unwrap();
    batch.events[0].topic = "two".into();
    let body = batch.encode().unwrap();
    let second = SignedBatch { signature: sign(&first.key, &body), body, ..first.clone() };
    let forged = SignedBatch { signature: sign(&[3; 32], &second.body), ..second.clone() };
    for (signed, expected) in [(forged, false), (second, true)] {
        let body = Body::Events { batches: vec![signed], repair: false, ack: false };
        let frame = Frame::new(body);
        net.input(2, Input::Received { from: net.peer(1), frame });
        let found = |alarm: &Alarm| matches!(alarm, Alarm::Equivocation { seq: 1, .. });
        assert_eq!(net.nodes[&2].alarms.iter().any(found), expected);
    }
    net.run(100);
    assert_eq!(net.nodes[&2].disk.log, vec![first]);
}

/// After a disk restore, new events fork the stream, and both branches are delivered.
#[test]
fn restored_disk_causes_no_loss_or_duplicates() {
    let mut net = joined(3);
    net.publish(1, 1, event("t"), Level::Local);
    net.run(50);
    let old = net.nodes[&1].disk.clone();
    net.publish(1, 2, event("t"), Level::Local);
    net.until(1_000, "replicated", |net| net.nodes[&2].delivered.len() == 2);
    net.crash(1);
    net.boot(1, old);
    // Publish before any contact with peers.
    net.publish(1, 3, event("t"), Level::Local);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.joined());
    assert_eq!(net.nodes[&2].delivered.len(), 3);
    assert!(net.nodes.values().all(|node| node.duplicate.is_none()));
    let vector = net.nodes[&3].replica.vector();
    let compact = net.nodes[&3].replica.incarnations().compress(vector);
    assert_eq!((vector.len(), compact.len()), (2, 2), "both branches stay listed");
}

#[test]
fn clone_of_running_node_retires_its_key() {
    let mut net = joined(3);
    let copy = net.nodes[&1].disk.clone();
    net.boot(101, copy);
    net.until(15_000, "detected", |net| net.nodes[&101].duplicate.is_some());
    assert!(matches!(net.nodes[&101].duplicate, Some(DuplicateIdentity::Running { .. })));
    assert!(net.nodes[&1].duplicate.is_none(), "the original keeps its key");
    net.publish(101, 3, event("t"), Level::Local);
    let error = net.nodes[&101].published[&3].clone().unwrap_err();
    assert!(matches!(error, PublishError::KeyRetired { .. }));
}

#[test]
fn compact_vector_has_one_entry_per_publisher_after_restarts() {
    let mut net = joined(3);
    for request in 0..20 {
        net.publish(2, request, event("t"), Level::Local);
        net.run(20);
        let disk = net.crash(2);
        net.boot(2, disk);
    }
    net.publish(1, 99, event("t"), Level::Local);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.nodes[&3].delivered.len() == 21);
    net.check_deliveries_of(3, 21);
    let replica = &net.nodes[&3].replica;
    assert_eq!(replica.vector().len(), 21);
    let compact = replica.incarnations().compress(replica.vector());
    assert_eq!(compact.len(), 2);
    assert_eq!(replica.incarnations().expand(&compact), *replica.vector());
}

pub(crate) fn epoch(number: u32, horizon: u32) -> Input {
    Input::Notice(net::notice(Notice::EPOCH, Epoch { number, horizon }))
}

fn enter_epoch(net: &mut Net, number: u32, horizon: u32) {
    net.input(1, epoch(number, horizon));
    net.until(5_000, "new epoch on all nodes", |net| {
        net.nodes.values().all(|node| node.replica.epoch(net.now).0.number == number)
    });
}

/// A new node learns the current epoch before writing, because peers reject events of an expired epoch.
#[test]
fn new_node_publishes_in_current_epoch() {
    let mut net = Net::new(3, |config| config.publish.epoch_wait = Duration::from_secs(1));
    net.until(10_000, "all join", Net::joined);
    enter_epoch(&mut net, 6, 2);
    net.boot(4, net::Disk::default());
    net.publish(4, 1, event("t"), Level::Local);
    net.until(500, "written", |net| net.nodes[&4].published.contains_key(&1));
    assert_eq!(net.nodes[&4].published[&1].clone().unwrap().dot.stream.incarnation.epoch, 6);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.nodes[&1].delivered.len() == 1);
    // An isolated node waits at most `epoch_wait`.
    let disk = net.crash(4);
    net.partition(&[4], &[1, 2, 3]);
    net.boot(4, disk);
    net.publish(4, 2, event("t"), Level::Local);
    net.run(900);
    assert!(!net.nodes[&4].published.contains_key(&2));
    net.run(200);
    assert!(net.nodes[&4].published[&2].is_ok());
}

/// Peers' version vectors cover all expired streams, which must not count as an acknowledgment.
#[test]
fn expired_events_are_not_acknowledged() {
    let mut net = joined(3);
    net.partition(&[1], &[2, 3]);
    let mut keyed = event("t");
    keyed.idempotency = Some([7; 16]);
    net.publish(1, 1, keyed.clone(), Level::Replicated { count: 1 });
    net.run(50);
    assert_eq!(net.nodes[&1].disk.log.len(), 1);
    net.input(2, epoch(6, 2));
    net.run(50);
    net.blocked.clear();
    net.until(15_000, "answered", |net| net.nodes[&1].published.contains_key(&1));
    let error = net.nodes[&1].published[&1].clone().unwrap_err();
    assert!(matches!(error, PublishError::Timeout { .. }), "{error}");
    net.until(15_000, "agree", |net| net.vectors_agree() && net.roots_agree());
    net.publish(1, 2, keyed, Level::Replicated { count: 1 });
    net.until(1_000, "written again", |net| net.nodes[&1].published.contains_key(&2));
    let published = net.nodes[&1].published[&2].clone().unwrap();
    assert_eq!((published.retry, published.dot.stream.incarnation.epoch), (false, 6));
    assert!(net.nodes[&3].delivered.len() <= 1);
}

/// A new epoch starts new stream incarnations. Streams below its GC horizon are permanently rejected.
#[test]
fn old_epochs_expire_on_all_nodes() {
    let mut net = joined(3);
    net.publish(2, 1, event("old"), Level::Local);
    net.until(1_000, "replicated", |net| net.nodes[&3].delivered.len() == 1);
    let offline = net.crash(3);
    let old = net.nodes[&2].disk.log[0].clone();
    enter_epoch(&mut net, 1, 0);
    net.publish(2, 2, event("new"), Level::Local);
    net.until(1_000, "replicated", |net| net.nodes[&1].delivered.len() == 2);
    assert_eq!(net.nodes[&2].replica.stream().incarnation.epoch, 1);
    enter_epoch(&mut net, 2, 1);
    net.run(100);
    assert_eq!(net.nodes[&1].disk.log.len(), 1, "the old event is gone");
    assert_eq!(net.nodes[&1].replica.vector().len(), 1);
    // Both a non-member and a rejoining node offer the expired event again.
    let body = Body::Events { batches: vec![old], repair: true, ack: false };
    net.input(1, Input::Received { from: fake_peer(9), frame: Frame::new(body) });
    net.boot(3, offline);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.roots_agree());
    assert_eq!(net.nodes[&1].delivered.len(), 2);
    assert!(net.nodes[&1].replica.stats().expired > 0);
    assert_eq!(net.nodes[&3].delivered.len(), 1, "only the new event");
}

#[test]
fn rejoining_node_receives_kill_switches_before_directives() {
    let mut net = joined(3);
    let offline = net.crash(3);
    let head = net.add_bundle(1, 1, &[10]);
    let record = directive(None, 1, &head.bundle);
    net.input(1, Input::Propose { record, trace: None });
    net.input(1, Input::Notice(net::notice(Notice::KILL, Epoch { number: 1, horizon: 0 })));
    let has_kill = |net: &Net, n| net.nodes[&n].replica.notice(Notice::KILL, "").is_some();
    let has_directive = |net: &Net, n| net.nodes[&n].replica.directive("hunt/prod").is_some();
    net.until(1_000, "node 2 has both", |net| has_kill(net, 2) && has_directive(net, 2));
    net.boot(3, offline);
    net.until(5_000, "node 3 rejoins", |net| has_kill(net, 3) || has_directive(net, 3));
    assert!(has_kill(&net, 3));
    net.until(5_000, "node 3 has both", |net| has_directive(net, 3));
}

/// Timer checkpoints change every few minutes, so they must not cause a root mismatch.
#[test]
fn timer_checkpoints_replicate_outside_content_root() {
    let mut net = joined(3);
    let offline = net.crash(3);
    let root = net.nodes[&1].replica.root();
    let checkpoint = |number| net::notice(Notice::TIMERS, Epoch { number, horizon: 0 });
    let has_notice = |net: &Net, n, notice| {
        net.nodes[&n].replica.notice(Notice::TIMERS, "").is_some_and(|known| *known == notice)
    };
    for number in 1..=2 {
        net.input(1, Input::Notice(checkpoint(number)));
    }
    net.until(1_000, "node 2 is current", |net| has_notice(net, 2, checkpoint(2)));
    let disk = net.crash(2);
    net.boot(2, disk);
    net.boot(3, offline);
    net.until(5_000, "node 3 is current", |net| has_notice(net, 3, checkpoint(2)));
    assert!(net.nodes.values().all(|node| node.replica.root() == root));
}

#[test]
fn equal_inputs_give_equal_outputs() {
    let run = || {
        let mut net = joined(4);
        net.lose_one_in = 5;
        for request in 0..50 {
            net.publish(1, request, event("t"), Level::Local);
            net.run(7);
        }
        net.add_bundle(2, 1, &[10_000]);
        net.run(2_000);
        net.trace
    };
    assert_eq!(run(), run());
}

#[test]
fn idle_cluster_sends_few_frames() {
    let mut net = joined(5);
    net.run(10_000);
    let before = net.frames;
    net.run(10_000);
    let rate = (net.frames - before) / 10 / 5;
    assert!(rate <= 4, "{rate} frames/s per node");
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "the log repeats or reorders event 1")]
fn the_self_check_catches_a_batch_that_is_logged_twice() {
    let mut net = Net::new(4, |config| {
        config.defects.dedupe_per_connection = cairn_gossip::Defect::new(true)
    });
    net.until(10_000, "all join", Net::joined);
    net.publish(1, 1, event("t"), Level::Local);
    net.run(500);
    net.nodes.values().for_each(|node| node.replica.check_invariants());
}

#[test]
fn seeded_defects_are_observable() {
    // Deduplicate per connection: a batch that comes from two peers is delivered twice.
    let mut net = Net::new(4, |config| {
        config.defects.dedupe_per_connection = cairn_gossip::Defect::new(true)
    });
    net.until(10_000, "all join", Net::joined);
    net.publish(1, 1, event("t"), Level::Local);
    net.run(500);
    assert!(net.nodes.values().any(|node| node.delivered.len() > 1));
    // Seen before the fsync: acknowledged, then lost in a crash.
    let mut net =
        Net::new(1, |config| config.defects.seen_before_fsync = cairn_gossip::Defect::new(true));
    net.publish(1, 1, event("t"), Level::Local);
    assert!(net.nodes[&1].published[&1].is_ok());
    assert!(net.crash(1).log.is_empty());
    // A lower generation is accepted.
    let mut net = Net::new(1, |config| {
        config.defects.accept_lower_generation = cairn_gossip::Defect::new(true)
    });
    let head = net.add_bundle(1, 1, &[1]);
    for generation in [2, 1] {
        let record = directive(None, generation, &head.bundle);
        net.input(1, Input::Propose { record, trace: None });
        net.run(50);
    }
    assert_eq!(net.nodes[&1].replica.directive("hunt/prod").unwrap().generation, 1);
}

#[test]
fn non_member_cannot_impersonate_member() {
    let mut net = joined(2);
    let mut out = Vec::new();
    let mut packets = Vec::new();
    net.run(10);
    // An unknown peer at a member's address makes node 1 announce itself.
    let replica = &mut net.nodes.get_mut(&1).unwrap().replica;
    replica.handle(Input::Connected { peer: fake_peer(7), addr: net::addr(2) }, net.now, &mut out);
    packets.extend(out.iter().filter_map(|output| match output {
        Output::Send { frame, .. } if matches!(frame.body, Body::Swim(_)) => Some(frame.clone()),
        _ => None,
    }));
    assert!(!packets.is_empty(), "node 1 sent no SWIM packet");
    // Replay node 1's packets on a connection from node 7.
    for frame in packets {
        let faults = net.nodes[&2].replica.stats().faults;
        net.input(2, Input::Received { from: fake_peer(7), frame });
        assert_eq!(net.nodes[&2].replica.stats().faults, faults + 1);
    }
    assert_eq!(net.nodes[&2].replica.members().len(), 2);
}

/// Peers report a down node until it rejoins or an hour has passed.
#[test]
fn down_node_is_reported_until_it_rejoins_or_expires() {
    let down = |net: &Net, n: u8| -> Vec<NodeId> {
        net.nodes[&n].replica.down().iter().map(|(status, _)| status.node).collect()
    };
    let mut net = joined(3);
    net.input(3, Input::SetStatus("three".into()));
    net.run(1_000);
    assert_eq!(down(&net, 1), []);
    let disk = net.crash(3);
    net.until(60_000, "failure detected", |net| down(net, 1).len() + down(net, 2).len() == 2);
    let (status, since) = net.nodes[&1].replica.down()[0];
    let status = status.clone();
    assert_eq!((status.node, status.bytes.as_ref()), (node(3), &b"three"[..]));
    // A node that joins later learns of the failure and the downtime.
    let other = net.crash(2);
    net.boot(2, other);
    net.until(10_000, "node 2 rejoins", |net| net.nodes[&1].replica.members().len() == 2);
    net.until(5_000, "node 2 learns of the failure", |net| down(net, 2) == [node(3)]);
    let downtime = |n: u8| net.nodes[&n].replica.down()[0].1.downtime(net.now).as_secs();
    assert!(downtime(1).abs_diff(downtime(2)) <= 1, "{} and {} s", downtime(1), downtime(2));
    assert_eq!(net.nodes[&1].replica.down()[0].1, since, "the failure time is stable");
    // Rejoining clears the entry.
    net.boot(3, disk);
    net.until(20_000, "node 3 rejoins", |net| down(net, 1).is_empty());
    // The entry of a permanently failed node expires.
    net.crash(3);
    net.until(60_000, "failure detected", |net| !down(net, 1).is_empty());
    net.run(u64::try_from(DOWN_RETENTION.as_millis()).unwrap() + 60_000);
    assert_eq!(down(&net, 1), []);
}

#[test]
fn event_reaches_fifty_nodes_in_few_hops() {
    let mut net = joined(50);
    net.run(2_000);
    for request in 0..20 {
        let before = net.nodes[&7].delivered.len();
        net.publish(7, request, event("t"), Level::Local);
        let elapsed = net.until(1_000, "all deliver", |net| {
            net.nodes.values().all(|node| node.delivered.len() == before + 1)
        });
        assert!(elapsed <= 15, "{elapsed} ms");
    }
    net.run(2_000);
    let repaired: u64 = net.nodes.values().map(|node| node.replica.stats().repaired).sum();
    assert_eq!(repaired, 0, "nothing was lost, so nothing is repaired");
}

#[test]
fn forwarded_retry_is_answered_only_once_its_position_is_durable() {
    for hung_disk in [None, Some(2)] {
        let mut net = Net::new(2, |config| config.is_ephemeral = config.addr == addr(2));
        net.until(10_000, "both join", Net::joined);
        let host = cairn_gossip::Member { peer: net.peer(1), addr: addr(1) };
        net.input(2, Input::Hosts(vec![host]));
        net.hung_disk = hung_disk;
        for request in [1, 2] {
            let mut retried = event("t");
            retried.idempotency = Some([7; 16]);
            net.publish(2, request, retried, Level::Local);
            net.run(200);
        }
        assert_eq!(net.nodes[&1].delivered.len(), 1);
        let answered = net.nodes[&2].published.values().filter(|result| result.is_ok());
        assert_eq!(answered.count(), if hung_disk.is_some() { 0 } else { 2 });
    }
}
