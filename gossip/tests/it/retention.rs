//! Old events expire, and every node still records that they were seen.

use std::time::Duration;

use cairn_gossip::{
    Body, Config, Cursor, Dropped, Event, EventKey, Frame, Input, Level, PublishError,
};

use crate::net::{Disk, Net, addr, event};
use crate::replicas::epoch;

fn joined(configure: fn(&mut Config)) -> Net {
    let mut net = Net::new(3, configure);
    net.until(10_000, "all join", Net::joined);
    net
}

/// Sixty events in a minute at the first node, each with keys.
fn publish_for_a_minute(net: &mut Net) {
    for n in 0..60_u8 {
        let mut keyed = event("t");
        keyed.idempotency = Some([n; 16]);
        keyed.key = Some(EventKey { scope: "night".into(), n: u64::from(n) });
        net.publish(1, u64::from(n), keyed, Level::Local);
        net.run(1_000);
    }
}

#[test]
fn the_log_makes_room_and_who_was_away_hears_of_the_gap() {
    let mut net = joined(|config| config.log_events_max = 20);
    let away = net.crash(3);
    publish_for_a_minute(&mut net);
    assert!((0..60).all(|request| net.nodes[&1].published[&request].is_ok()));
    let kept = net.nodes[&1].disk.log.len();
    assert!((18..=20).contains(&kept), "{kept} events are kept");
    net.boot(3, away);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.joined());
    let third = &net.nodes[&3];
    let missed = third.gaps.iter().map(|life| life.seq).max().unwrap();
    assert_eq!(missed + third.delivered.len() as u64, 60);
    assert!(missed >= 40, "{missed}");

    // A restart forgets neither what there was nor the keys of what is gone, oldest keys excepted.
    let disk = net.crash(1);
    net.boot(1, disk);
    assert!(net.vectors_agree());
    let mut again = event("t");
    again.idempotency = Some([59; 16]);
    net.publish(1, 100, again, Level::Local);
    assert!(net.nodes[&1].published[&100].clone().unwrap().retry);
    let seen = Cursor::from(&net.nodes[&2].replica.lives().short(net.nodes[&2].replica.vector()));
    let known = net.nodes[&3].replica.lives().seen(&seen, 0);
    assert_eq!(&known, net.nodes[&3].replica.vector());
}

#[test]
fn what_one_node_still_has_is_no_gap() {
    let mut net = joined(|config| {
        if config.addr != addr(2) {
            config.log_events_max = 20;
        }
    });
    let away = net.crash(3);
    publish_for_a_minute(&mut net);
    assert!(net.nodes[&1].disk.log.len() <= 20 && net.nodes[&2].disk.log.len() == 60);
    net.boot(3, away);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.joined());
    assert_eq!((net.nodes[&3].gaps.len(), net.nodes[&3].delivered.len()), (0, 60));
}

/// The first link of a node that starts says little: the holder may be the next one.
#[test]
fn a_gap_waits_for_members_that_are_not_linked_yet() {
    let mut net = joined(|config| {
        if config.addr != addr(2) {
            config.log_events_max = 20;
        }
    });
    let away = net.crash(3);
    publish_for_a_minute(&mut net);
    net.partition(&[2], &[3]);
    net.boot(3, away);
    net.run(8_000);
    assert!(net.nodes[&3].delivered.is_empty() && net.nodes[&3].gaps.is_empty());
    net.cut.clear();
    net.until(15_000, "agree", Net::vectors_agree);
    assert_eq!((net.nodes[&3].gaps.len(), net.nodes[&3].delivered.len()), (0, 60));
}

/// Who doubts a gap, because somebody who may fill it is out of reach, cannot take what comes after it.
#[test]
fn what_comes_after_a_doubted_gap_is_not_sent_over_and_over() {
    let mut net = Net::new(4, |config| config.log_age_max = Duration::from_secs(60));
    net.until(10_000, "all join", Net::joined);
    net.publish(1, 1, event("old"), Level::Local);
    net.run(130_000);
    assert!(net.nodes.values().all(|node| node.disk.log.is_empty()));
    let disk = net.crash(1);
    net.boot(1, disk);
    for request in 0..50 {
        net.publish(1, 10 + request, event("new"), Level::Local);
        net.run(20);
    }
    net.until(15_000, "agree", |net| net.vectors_agree() && net.joined());
    let sent =
        |net: &Net| -> u64 { net.nodes.values().map(|node| node.replica.stats().repaired).sum() };
    let before = sent(&net);
    net.partition(&[4], &[5]);
    net.boot(5, Disk::default());
    net.run(20_000);
    assert!(net.nodes[&5].delivered.is_empty(), "the fourth may still have the first event");
    let sent = sent(&net) - before;
    assert!(sent <= 4 * 50, "{sent} batches sent for 50 by at most four peers");
    net.until(30_000, "agree", Net::vectors_agree);
    assert_eq!((net.nodes[&5].gaps.len(), net.nodes[&5].delivered.len()), (1, 50));
}

/// One faulty member silences nobody: neither at the others nor at the publisher itself.
#[test]
fn what_one_peer_says_of_a_running_publisher_is_no_gap() {
    let mut net = joined(|_| {});
    net.publish(1, 1, event("t"), Level::Local);
    net.until(5_000, "delivered", |net| net.nodes[&2].delivered.len() == 1);
    let stream = net.nodes[&2].delivered[0].stream;
    let lives = vec![Dropped { stream, seq: u64::MAX, parent: None }];
    for _ in 0..8 {
        for n in [1, 2] {
            let frame =
                Frame::new(Body::Gone { lamport: 0, lives: lives.clone(), has_keys: false });
            net.input(n, Input::Received { from: net.peer(3), frame });
        }
        net.run(5_000);
    }
    net.publish(1, 2, event("t"), Level::Local);
    net.until(5_000, "delivered", |net| net.nodes[&2].delivered.len() == 2);
    assert!(net.nodes.values().all(|node| node.gaps.is_empty() && node.copied.is_none()));
}

#[test]
fn a_new_node_fetches_the_keys_of_evicted_events_or_knows_that_it_lacks_them() {
    let key = |n| cairn_gossip::EventKey { scope: "season".into(), n };
    let mut net = joined(|config| {
        config.log_age_max = Duration::from_secs(20);
        config.defects.gap_without_keys = config.addr == addr(5);
    });
    // More than one page.
    let publish = |request| cairn_gossip::Publish {
        request,
        event: cairn_gossip::Event { key: Some(key(request)), ..event("payout") },
        has_fleet_key: false,
        context: None,
        level: Level::Local,
        timeout: Duration::from_secs(5),
        trace: None,
    };
    net.input(1, Input::PublishAll((0..4_500).map(publish).collect()));
    net.run(40_000);
    assert!(net.nodes.values().all(|node| node.disk.log.is_empty()));
    for (n, known) in [(4, 4_500), (5, 0)] {
        net.boot(n, Disk::default());
        net.until(40_000, "agree", Net::vectors_agree);
        net.run(100);
        let disk = net.crash(n);
        net.boot(n, disk);
        let replica = &net.nodes[&n].replica;
        assert_eq!((0..5_000).filter(|n| replica.knows_key(&key(*n))).count(), known);
        assert_eq!(replica.missing_keys(cairn_gossip::Time::ZERO).is_some(), known == 0);
    }
}

/// Keys of dropped events are bounded on the disk as in memory, also where no epoch ever passes.
#[test]
fn old_keys_leave_the_disk() {
    let mut net = joined(|config| (config.log_events_max, config.keys_max) = (20, 30));
    publish_for_a_minute(&mut net);
    let keys = |n: u8| net.nodes[&n].disk.dropped_keys.len();
    assert!(keys(1) <= 30 && keys(2) <= 30, "{} and {}", keys(1), keys(2));
}

#[test]
fn own_events_stay_until_another_node_has_them() {
    let mut net = joined(|config| {
        (config.log_events_max, config.log_age_max) = (20, Duration::from_secs(20));
    });
    net.partition(&[1], &[2, 3]);
    publish_for_a_minute(&mut net);
    // They are older than events become, and there is no room for more.
    let taken = net.nodes[&1].published.values().filter(|result| result.is_ok()).count();
    let last = net.nodes[&1].published[&59].clone();
    assert!(matches!(last, Err(PublishError::LogFull { .. })), "{last:?}");
    assert_eq!((taken, net.nodes[&1].disk.log.len()), (20, 20));
    net.cut.clear();
    net.until(30_000, "agree", Net::vectors_agree);
    assert_eq!(net.nodes[&2].delivered.len(), taken);
    assert!(net.nodes.values().all(|node| node.gaps.is_empty()));
    // The others have them, so there is room again.
    net.run(15_000);
    net.publish(1, 100, event("t"), Level::Local);
    net.run(1_000);
    assert!(net.nodes[&1].published[&100].is_ok());
}

/// Then it is all that is left, or an operator decides.
#[test]
fn a_node_that_stays_alone_sets_aside_what_only_it_has_and_makes_room() {
    let mut net = joined(|config| {
        config.log_age_max = Duration::from_secs(20);
        config.alone_max = Duration::from_secs(60);
    });
    net.partition(&[1], &[2, 3]);
    net.publish(1, 1, event("cut off"), Level::Local);
    net.run(50_000);
    assert_eq!((net.nodes[&1].disk.log.len(), net.nodes[&1].disk.aside.len()), (1, 0));
    net.run(50_000);
    assert_eq!((net.nodes[&1].disk.log.len(), net.nodes[&1].disk.aside.len()), (0, 1));
    net.publish(1, 2, event("alone"), Level::Local);
    net.run(50_000);
    assert_eq!((net.nodes[&1].disk.log.len(), net.nodes[&1].disk.aside.len()), (0, 1));
}

#[test]
fn old_events_go_by_age_and_a_new_node_goes_on_without_them() {
    let mut net = joined(|config| config.log_age_max = Duration::from_secs(20));
    net.publish(1, 1, event("old"), Level::Local);
    net.run(45_000);
    assert!(net.nodes.values().all(|node| node.disk.log.is_empty()));
    assert_eq!(net.nodes[&2].replica.vector().len(), 1);
    net.publish(1, 2, event("new"), Level::Local);
    net.boot(4, Disk::default());
    net.until(15_000, "agree", |net| net.vectors_agree() && net.joined());
    net.until(1_000, "delivered", |net| net.nodes[&4].delivered.len() == 1);
    assert_eq!(net.nodes[&4].delivered[0].seq, 2);
}

/// What a node took alone for so long that all others forgot its epoch is not lost, and only that is put
/// aside.
#[test]
fn events_of_a_node_that_was_alone_for_too_long_are_set_aside() {
    let mut net = joined(|_| {});
    net.publish(1, 1, event("shared"), Level::Local);
    net.run(5_000);
    net.partition(&[1], &[2, 3]);
    net.publish(1, 2, event("alone"), Level::Local);
    net.run(50);
    let disk = net.crash(1);
    net.input(2, epoch(6, 2));
    net.run(50);
    net.boot(1, disk);
    net.cut.clear();
    net.until(15_000, "heard", |net| !net.nodes[&1].disk.aside.is_empty());
    let aside = &net.nodes[&1].disk.aside;
    let topics = aside.iter().map(|batch| batch.batch().unwrap().events[0].topic.clone());
    assert_eq!(topics.collect::<Vec<_>>(), ["alone"]);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.roots_agree());
}

/// So its new consumers start from now, not from what it still has to catch up with.
#[test]
fn who_joins_knows_what_there_is_before_it_has_it() {
    let mut net = joined(|config| config.epoch_wait = Duration::from_secs(1));
    net.until(10_000, "all settle", |net| {
        net.nodes.values().all(|node| node.replica.has_compared())
    });
    let large = Event { payload: vec![1; 16_000].into(), ..event("t") };
    for request in 0..100 {
        net.publish(1, request, large.clone(), Level::Local);
        net.run(20);
    }
    net.boot(4, Disk::default());
    assert!(!net.nodes[&4].replica.has_compared());
    net.until(5_000, "told", |net| net.nodes[&4].replica.has_compared());
    let replica = &net.nodes[&4].replica;
    assert!(replica.vector().is_empty(), "nothing is here yet");
    assert_eq!(replica.ahead(), *net.nodes[&1].replica.vector());
    net.until(15_000, "agree", Net::vectors_agree);
    assert!(net.nodes[&4].replica.ahead().is_empty());
}
