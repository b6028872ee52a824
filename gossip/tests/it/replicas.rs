//! A few replicas together: published events arrive exactly once on every node, despite loss.

use std::time::Duration;

use crate::net::{self, Net, directive, event, node, sign, stranger};
use cairn_gossip::status::DOWN_KEPT;
use cairn_gossip::{
    Alarm, Body, Copied, Cursor, Epoch, EventKey, Frame, Input, Level, NodeId, Notice, Output,
    Publish, PublishError, SignedBatch,
};

pub(crate) fn plain(_: &mut cairn_gossip::Config) {}

pub(crate) fn joined(count: u8) -> Net {
    let mut net = Net::new(count, plain);
    net.until(10_000, "all join", Net::joined);
    net
}

#[test]
fn an_event_reaches_everybody_at_once() {
    let mut net = joined(5);
    net.publish(3, 1, event("dragon"), Level::Local);
    let took = net
        .until(100, "all deliver", |net| net.nodes.values().all(|node| node.delivered.len() == 1));
    assert!(took <= 10, "two syncs and two hops took {took} ms");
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
fn a_partition_heals_and_nothing_comes_twice() {
    let mut net = joined(5);
    net.partition(&[1, 2], &[3, 4, 5]);
    for request in 0..200 {
        net.publish(if request % 2 == 0 { 1 } else { 4 }, request, event("t"), Level::Local);
        net.run(50);
    }
    net.cut.clear();
    net.until(15_000, "halves agree", |net| {
        net.vectors_agree() && net.nodes.values().all(|node| node.delivered.len() == 200)
    });
    net.check_deliveries(200);
    net.until(15_000, "halves are members again", Net::joined);
}

#[test]
fn a_crashed_node_comes_back_with_what_it_synced() {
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
    assert_eq!(net.nodes[&2].replica.stream().life.boot >> 32, 2);
    net.until(1_000, "the new stream arrives", Net::vectors_agree);
}

#[test]
fn a_thousand_missed_events_are_repaired_once() {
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
    let took = net.until(5_000, "agree", Net::vectors_agree);
    let batches = net.nodes[&1].disk.log.len() as u64;
    let repaired: u64 =
        net.nodes.values().map(|node| node.replica.stats().repaired).sum::<u64>() - before;
    assert!(repaired <= batches + batches / 4, "{repaired} batches sent for {batches} missed");
    assert!(took < 2_000, "took {took} ms");
    assert_eq!(net.nodes[&4].delivered.len(), 1_000);
}

#[test]
fn a_retry_gets_the_first_event() {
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
        let again = net.nodes[&1].published[&request].clone().unwrap();
        assert_eq!((again.dot, again.retry), (first.dot, true));
    }
    // Also after a restart; and a retry writes nothing.
    let disk = net.crash(1);
    let length = disk.log.len();
    net.boot(1, disk);
    net.publish(1, 4, keyed, Level::Local);
    assert_eq!(net.nodes[&1].published[&4].clone().unwrap().dot, first.dot);
    net.run(100);
    assert_eq!(net.nodes[&1].disk.log.len(), length);
}

#[test]
fn a_level_is_met_or_its_outcome_is_unknown() {
    let mut net = joined(3);
    net.publish(1, 1, event("t"), Level::Replicated { count: 2 });
    net.run(2);
    assert!(!net.nodes[&1].published.contains_key(&1), "two nodes cannot have synced yet");
    net.until(100, "confirmed", |net| net.nodes[&1].published.contains_key(&1));
    assert!(net.nodes[&1].published[&1].is_ok());
    net.publish(1, 2, event("t"), Level::Replicated { count: 3 });
    net.until(6_000, "time is over", |net| net.nodes[&1].published.contains_key(&2));
    let error = net.nodes[&1].published[&2].clone().unwrap_err();
    assert!(matches!(error, PublishError::Timeout { confirmed: 2, wanted: 3, .. }), "{error}");
    net.publish(1, 3, event("t"), Level::Replicated { count: 9 });
    let error = net.nodes[&1].published[&3].clone().unwrap_err();
    assert!(matches!(error, PublishError::LevelTooHigh { actual: 9, count_max: 7 }));
}

#[test]
fn a_lost_push_is_confirmed_through_repair() {
    let mut net = joined(3);
    net.lose_one_in = 1;
    net.publish(1, 1, event("t"), Level::Replicated { count: 2 });
    net.run(10);
    net.lose_one_in = 0;
    net.until(3_000, "confirmed", |net| net.nodes[&1].published.contains_key(&1));
    assert!(net.nodes[&1].published[&1].is_ok());
}

#[test]
fn a_retry_learns_what_peers_hold_although_nothing_differs() {
    let mut net = joined(3);
    let mut keyed = event("t");
    keyed.idempotency = Some([7; 16]);
    net.publish(1, 1, keyed.clone(), Level::Local);
    net.until(1_000, "all hold it", |net| net.nodes.values().all(|n| n.delivered.len() == 1));
    net.publish(1, 2, keyed, Level::Replicated { count: 2 });
    net.until(6_000, "answered", |net| net.nodes[&1].published.contains_key(&2));
    assert!(net.nodes[&1].published[&2].is_ok(), "{:?}", net.nodes[&1].published[&2]);
}

#[test]
fn a_proposal_behind_another_write_is_announced_at_once() {
    let mut net = joined(3);
    let head = net.add_bundle(1, 1, &[1]);
    net.run(100);
    let one = directive(None, 1, &head.bundle);
    let two = directive(Some(&one), 2, &head.bundle);
    // The others know the first record already, so nobody answers to it.
    net.cut.extend([(2, 1), (3, 1)]);
    net.input(2, Input::Propose { record: one.clone(), trace: None });
    net.run(50);
    net.cut.clear();
    let from = Input::Received { from: net.peer(2), frame: Frame::new(Body::Channel(one)) };
    net.input(1, from);
    net.input(1, Input::Propose { record: two, trace: None });
    let took = net.until(1_000, "all have it", |net| {
        let directive = |node: &net::Node| node.replica.directive("hunt/prod").cloned();
        net.nodes.values().all(|node| directive(node).is_some_and(|d| d.generation == 2))
    });
    assert!(took <= 20, "{took} ms: it waited for a pulse");
}

#[test]
fn a_rewound_node_is_believed_again() {
    let mut net = joined(3);
    let said = |net: &Net| {
        let status = net.nodes[&2].replica.status(&node(1));
        status.map(|status| status.bytes.clone())
    };
    let old = net.nodes[&1].disk.clone();
    for text in ["one", "two", "three"] {
        net.input(1, Input::SetStatus(text.into()));
    }
    net.until(100, "told", |net| said(net) == Some("three".into()));
    net.crash(1);
    // The copy counts fewer starts than the run that ended, and says less than it did.
    let mut old = old;
    old.starts -= 1;
    net.boot(1, old);
    net.input(1, Input::SetStatus("four".into()));
    net.until(10_000, "believed", |net| said(net) == Some("four".into()));
}

#[test]
fn a_context_that_is_not_here_is_waited_for() {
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
    net.cut.clear();
    net.until(15_000, "published", |net| net.nodes[&1].published.contains_key(&2));
    net.until(1_000, "agree", Net::vectors_agree);
    net.check_deliveries(2);
}

/// Not what its node has seen meanwhile: that would name every publisher there is.
#[test]
fn an_event_names_what_its_publisher_presents() {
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
    let named = |place: usize| net.nodes[&2].disk.log[place].batch().unwrap().deps.len();
    assert_eq!((named(1), named(2)), (0, 1));
}

#[test]
fn one_copy_of_a_key_is_shown() {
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
        assert_eq!(node.shown.len(), 1);
        assert_eq!(node.replica.first_copy(&fired.key.clone().unwrap()), Some(node.shown[0]));
    }
}

#[test]
fn equivocation_is_an_alarm_and_the_first_stays() {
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

/// A restored disk forgot what peers know. What it accepts next stands beside that, and both arrive.
#[test]
fn a_rewound_disk_loses_nothing_and_repeats_nothing() {
    let mut net = joined(3);
    net.publish(1, 1, event("t"), Level::Local);
    net.run(50);
    let old = net.nodes[&1].disk.clone();
    net.publish(1, 2, event("t"), Level::Local);
    net.until(1_000, "spread", |net| net.nodes[&2].delivered.len() == 2);
    net.crash(1);
    net.boot(1, old);
    // Before it hears from anybody.
    net.publish(1, 3, event("t"), Level::Local);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.joined());
    assert_eq!(net.nodes[&2].delivered.len(), 3);
    assert!(net.nodes.values().all(|node| node.copied.is_none()));
    let vector = net.nodes[&3].replica.vector();
    let short = net.nodes[&3].replica.lives().short(vector);
    assert_eq!((vector.len(), short.len()), (2, 2), "the life that went on stays listed");
}

#[test]
fn a_copy_of_a_running_node_takes_a_new_key() {
    let mut net = joined(3);
    let copy = net.nodes[&1].disk.clone();
    net.boot(101, copy);
    net.until(15_000, "noticed", |net| net.nodes[&101].copied.is_some());
    assert!(matches!(net.nodes[&101].copied, Some(Copied::Running { .. })));
    assert!(net.nodes[&1].copied.is_none(), "the first one stays who it is");
    net.publish(101, 3, event("t"), Level::Local);
    let error = net.nodes[&101].published[&3].clone().unwrap_err();
    assert!(matches!(error, PublishError::KeyRetired { .. }));
}

/// However often publishers start, a vector's short form has one entry each.
#[test]
fn restarts_leave_one_entry_a_publisher() {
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
    let short = replica.lives().short(replica.vector());
    assert_eq!(short.len(), 2);
    assert_eq!(replica.lives().whole(&short), *replica.vector());
}

pub(crate) fn epoch(number: u32, floor: u32) -> Input {
    let body = postcard::to_stdvec(&Epoch { number, floor }).unwrap().into();
    Input::Notice(Notice { kind: Notice::EPOCH, body })
}

fn enter(net: &mut Net, number: u32, floor: u32) {
    net.input(1, epoch(number, floor));
    net.until(5_000, "all enter", |net| {
        net.nodes.values().all(|node| node.replica.epoch(net.now).0.number == number)
    });
}

/// Whoever is new to an old cluster hears which epoch it is before it writes: what it published at
/// once would be refused by everybody.
#[test]
fn a_new_host_publishes_in_the_present_epoch() {
    let mut net = Net::new(3, |config| config.epoch_wait = Duration::from_secs(1));
    net.until(10_000, "all join", Net::joined);
    enter(&mut net, 6, 2);
    net.boot(4, net::Disk::default());
    net.publish(4, 1, event("t"), Level::Local);
    net.until(500, "written", |net| net.nodes[&4].published.contains_key(&1));
    assert_eq!(net.nodes[&4].published[&1].clone().unwrap().dot.stream.life.epoch, 6);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.nodes[&1].delivered.len() == 1);
    // Alone it waits for nobody longer than that.
    let disk = net.crash(4);
    net.partition(&[4], &[1, 2, 3]);
    net.boot(4, disk);
    net.publish(4, 2, event("t"), Level::Local);
    net.run(900);
    assert!(!net.nodes[&4].published.contains_key(&2));
    net.run(200);
    assert!(net.nodes[&4].published[&2].is_ok());
}

/// Whoever was away for too long hears from everybody that they know its events. They do not.
#[test]
fn nobody_confirms_what_is_forgotten() {
    let mut net = joined(3);
    net.partition(&[1], &[2, 3]);
    let mut keyed = event("t");
    keyed.idempotency = Some([7; 16]);
    net.publish(1, 1, keyed.clone(), Level::Replicated { count: 1 });
    net.run(50);
    assert_eq!(net.nodes[&1].disk.log.len(), 1);
    net.input(2, epoch(6, 2));
    net.run(50);
    net.cut.clear();
    net.until(15_000, "answered", |net| net.nodes[&1].published.contains_key(&1));
    let error = net.nodes[&1].published[&1].clone().unwrap_err();
    assert!(matches!(error, PublishError::Timeout { .. }), "{error}");
    net.until(15_000, "agree", |net| net.vectors_agree() && net.roots_agree());
    net.publish(1, 2, keyed, Level::Replicated { count: 1 });
    net.until(1_000, "written again", |net| net.nodes[&1].published.contains_key(&2));
    let published = net.nodes[&1].published[&2].clone().unwrap();
    assert_eq!((published.retry, published.dot.stream.life.epoch), (false, 6));
    assert!(net.nodes[&3].delivered.len() <= 1);
}

/// A new epoch begins new lives; what is below its floor is forgotten by all and refused for good.
#[test]
fn old_epochs_are_forgotten_together() {
    let mut net = joined(3);
    net.publish(2, 1, event("old"), Level::Local);
    net.until(1_000, "spread", |net| net.nodes[&3].delivered.len() == 1);
    let away = net.crash(3);
    let old = net.nodes[&2].disk.log[0].clone();
    enter(&mut net, 1, 0);
    net.publish(2, 2, event("new"), Level::Local);
    net.until(1_000, "spread", |net| net.nodes[&1].delivered.len() == 2);
    assert_eq!(net.nodes[&2].replica.stream().life.epoch, 1);
    enter(&mut net, 2, 1);
    net.run(100);
    assert_eq!(net.nodes[&1].disk.log.len(), 1, "the old event is gone");
    assert_eq!(net.nodes[&1].replica.vector().len(), 1);
    // It comes again, from somebody who was away and from nobody.
    let body = Body::Events { batches: vec![old], repair: true, ack: false };
    net.input(1, Input::Received { from: stranger(9), frame: Frame::new(body) });
    net.boot(3, away);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.roots_agree());
    assert_eq!(net.nodes[&1].delivered.len(), 2);
    assert!(net.nodes[&1].replica.stats().forgotten > 0);
    assert_eq!(net.nodes[&3].delivered.len(), 1, "only the new one");
}

#[test]
fn who_was_away_hears_what_is_off_before_anything_newer() {
    let mut net = joined(3);
    let away = net.crash(3);
    let head = net.add_bundle(1, 1, &[10]);
    let record = directive(None, 1, &head.bundle);
    net.input(1, Input::Propose { record, trace: None });
    let body = postcard::to_stdvec(&Epoch { number: 1, floor: 0 }).unwrap().into();
    net.input(1, Input::Notice(Notice { kind: Notice::KILL, body }));
    let off = |net: &Net, n| net.nodes[&n].replica.notice(Notice::KILL, "").is_some();
    let heard = |net: &Net, n| net.nodes[&n].replica.directive("hunt/prod").is_some();
    net.until(1_000, "two has both", |net| off(net, 2) && heard(net, 2));
    net.boot(3, away);
    net.until(5_000, "three is back", |net| off(net, 3) || heard(net, 3));
    assert!(off(&net, 3));
    net.until(5_000, "three has both", |net| heard(net, 3));
}

/// An agent of an earlier release does not know them: nodes with and without are not different.
#[test]
fn how_far_timers_are_reaches_everybody_and_changes_no_root() {
    let mut net = joined(3);
    let away = net.crash(3);
    let root = net.nodes[&1].replica.root();
    let handled = |number| {
        let body = postcard::to_stdvec(&Epoch { number, floor: 0 }).unwrap().into();
        Notice { kind: Notice::TIMERS, body }
    };
    let knows = |net: &Net, n, notice| {
        net.nodes[&n].replica.notice(Notice::TIMERS, "").is_some_and(|known| *known == notice)
    };
    for number in 1..=2 {
        net.input(1, Input::Notice(handled(number)));
    }
    net.until(1_000, "two has the later one", |net| knows(net, 2, handled(2)));
    let disk = net.crash(2);
    net.boot(2, disk);
    net.boot(3, away);
    net.until(5_000, "three is told", |net| knows(net, 3, handled(2)));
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
fn an_idle_cluster_is_quiet() {
    let mut net = joined(5);
    net.run(10_000);
    let before = net.frames;
    net.run(10_000);
    let a_second = (net.frames - before) / 10 / 5;
    assert!(a_second <= 4, "{a_second} frames a second and node");
}

#[test]
fn the_planted_bugs_show() {
    // Deduplicate per connection: a batch that comes from two peers is delivered twice.
    let mut net = Net::new(4, |config| config.defects.dedupe_per_connection = true);
    net.until(10_000, "all join", Net::joined);
    net.publish(1, 1, event("t"), Level::Local);
    net.run(500);
    assert!(net.nodes.values().any(|node| node.delivered.len() > 1));
    // Seen before the fsync: acknowledged, then lost in a crash.
    let mut net = Net::new(1, |config| config.defects.seen_before_fsync = true);
    net.publish(1, 1, event("t"), Level::Local);
    assert!(net.nodes[&1].published[&1].is_ok());
    assert!(net.crash(1).log.is_empty());
    // A lower generation is taken.
    let mut net = Net::new(1, |config| config.defects.accept_lower_generation = true);
    let head = net.add_bundle(1, 1, &[1]);
    for generation in [2, 1] {
        let record = directive(None, generation, &head.bundle);
        net.input(1, Input::Propose { record, trace: None });
        net.run(50);
    }
    assert_eq!(net.nodes[&1].replica.directive("hunt/prod").unwrap().generation, 1);
}

#[test]
fn a_stranger_cannot_speak_for_a_member() {
    let mut net = joined(2);
    let mut out = Vec::new();
    let mut packets = Vec::new();
    net.run(10);
    // A packet that node 1 sends, on a connection that says it is node 7's.
    let replica = &mut net.nodes.get_mut(&1).unwrap().replica;
    replica.handle(Input::Start, net.now, &mut out);
    packets.extend(out.iter().filter_map(|output| match output {
        Output::Send { frame, .. } if matches!(frame.body, Body::Swim(_)) => Some(frame.clone()),
        _ => None,
    }));
    for frame in packets {
        let received = Input::Received { from: stranger(7), frame };
        net.input(2, received);
    }
    assert_eq!(net.nodes[&2].replica.members().len(), 2);
}

/// Who is missing is told, by those who knew it, until it is back or an hour has gone.
#[test]
fn who_is_down_is_known_and_forgotten_in_the_end() {
    let down = |net: &Net, n: u8| -> Vec<NodeId> {
        net.nodes[&n].replica.down().iter().map(|(status, _)| status.node).collect()
    };
    let mut net = joined(3);
    net.input(3, Input::SetStatus("three".into()));
    net.run(1_000);
    assert_eq!(down(&net, 1), []);
    let disk = net.crash(3);
    net.until(60_000, "its loss is noticed", |net| down(net, 1).len() + down(net, 2).len() == 2);
    let (status, since) = net.nodes[&1].replica.down()[0];
    let status = status.clone();
    assert_eq!((status.node, status.bytes.as_ref()), (node(3), &b"three"[..]));
    // A node that comes later is told, and for how long.
    let other = net.crash(2);
    net.boot(2, other);
    net.until(10_000, "two is back", |net| net.nodes[&1].replica.members().len() == 2);
    net.until(5_000, "two hears of three", |net| down(net, 2) == [node(3)]);
    let lasts = |n: u8| net.nodes[&n].replica.down()[0].1.lasts(net.now).as_secs();
    assert!(lasts(1).abs_diff(lasts(2)) <= 1, "{} and {} s", lasts(1), lasts(2));
    assert_eq!(net.nodes[&1].replica.down()[0].1, since, "since when does not move");
    // Back: nobody is down.
    net.boot(3, disk);
    net.until(20_000, "three is back", |net| down(net, 1).is_empty());
    // Away for good: forgotten.
    net.crash(3);
    net.until(60_000, "its loss is noticed", |net| !down(net, 1).is_empty());
    net.run(u64::try_from(DOWN_KEPT.as_millis()).unwrap() + 60_000);
    assert_eq!(down(&net, 1), []);
}

#[test]
fn fifty_nodes_hear_of_an_event_in_a_few_hops() {
    let mut net = joined(50);
    net.run(2_000);
    for request in 0..20 {
        let before = net.nodes[&7].delivered.len();
        net.publish(7, request, event("t"), Level::Local);
        let took = net.until(1_000, "all deliver", |net| {
            net.nodes.values().all(|node| node.delivered.len() == before + 1)
        });
        assert!(took <= 15, "{took} ms");
    }
    net.run(2_000);
    let repaired: u64 = net.nodes.values().map(|node| node.replica.stats().repaired).sum();
    assert_eq!(repaired, 0, "nothing was lost, so nothing is repaired");
}
