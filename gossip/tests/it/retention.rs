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

/// Publishes one keyed event per second at node 1, for a minute.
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
fn full_log_evicts_and_rejoining_node_receives_gap() {
    let mut net = joined(|config| config.retention.log_events_max = 20);
    let offline = net.crash(3);
    publish_for_a_minute(&mut net);
    assert!((0..60).all(|request| net.nodes[&1].published[&request].is_ok()));
    let kept = net.nodes[&1].disk.log.len();
    assert!((18..=20).contains(&kept), "{kept} events are kept");
    net.boot(3, offline);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.joined());
    let third = &net.nodes[&3];
    let missed = third.gaps.iter().map(|gap| gap.seq).max().unwrap();
    assert_eq!(missed + third.delivered.len() as u64, 60);
    assert!(missed >= 40, "{missed}");

    // A restart preserves the version vector, and all but the oldest keys of evicted events.
    let disk = net.crash(1);
    net.boot(1, disk);
    assert!(net.vectors_agree());
    let mut retry = event("t");
    retry.idempotency = Some([59; 16]);
    net.publish(1, 100, retry, Level::Local);
    assert!(net.nodes[&1].published[&100].clone().unwrap().retry);
    let seen = Cursor::from(
        &net.nodes[&2].replica.incarnations().compress(net.nodes[&2].replica.vector()),
    );
    let known = net.nodes[&3].replica.incarnations().seen(&seen, 0);
    assert_eq!(&known, net.nodes[&3].replica.vector());
}

/// The phase of the heartbeats decides which peer the node asks first.
#[test]
fn no_gap_while_any_peer_retains_events() {
    for phase_ms in (0..40).map(|step| step * 331) {
        let mut net = joined(|config| {
            if config.addr != addr(2) {
                config.retention.log_events_max = 20;
            }
        });
        net.run(phase_ms);
        let offline = net.crash(3);
        publish_for_a_minute(&mut net);
        assert!(net.nodes[&1].disk.log.len() <= 20 && net.nodes[&2].disk.log.len() == 60);
        net.boot(3, offline);
        net.until(15_000, "agree", |net| net.vectors_agree() && net.joined());
        let node = &net.nodes[&3];
        assert_eq!((node.gaps.len(), node.delivered.len()), (0, 60), "after {phase_ms} ms");
    }
}

/// The first peer's report is inconclusive, because the next peer to connect may have the events.
#[test]
fn gap_waits_for_unconnected_members() {
    let mut net = joined(|config| {
        if config.addr != addr(2) {
            config.retention.log_events_max = 20;
        }
    });
    let offline = net.crash(3);
    publish_for_a_minute(&mut net);
    net.partition(&[2], &[3]);
    net.boot(3, offline);
    net.run(8_000);
    assert!(net.nodes[&3].delivered.is_empty() && net.nodes[&3].gaps.is_empty());
    net.blocked.clear();
    net.until(15_000, "agree", Net::vectors_agree);
    assert_eq!((net.nodes[&3].gaps.len(), net.nodes[&3].delivered.len()), (0, 60));
}

/// A gap stays unconfirmed while a peer that may fill it is unreachable, and blocks all later events.
#[test]
fn events_behind_unconfirmed_gap_are_not_resent_repeatedly() {
    let mut net = Net::new(4, |config| config.retention.log_age_max = Duration::from_secs(60));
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
    assert!(net.nodes[&5].delivered.is_empty(), "node 4 may still have the first event");
    let sent = sent(&net) - before;
    assert!(sent <= 4 * 50, "{sent} batches sent for 50 by at most four peers");
    net.until(30_000, "agree", Net::vectors_agree);
    assert_eq!((net.nodes[&5].gaps.len(), net.nodes[&5].delivered.len()), (1, 50));
}

/// One faulty member cannot suppress a publisher's events, either at other nodes or at the publisher.
#[test]
fn single_gap_report_for_live_publisher_is_ignored() {
    let mut net = joined(|_| {});
    net.publish(1, 1, event("t"), Level::Local);
    net.until(5_000, "delivered", |net| net.nodes[&2].delivered.len() == 1);
    let stream = net.nodes[&2].delivered[0].stream;
    let gaps = vec![Dropped { stream, seq: u64::MAX, parent: None }];
    for _ in 0..8 {
        for n in [1, 2] {
            let frame =
                Frame::new(Body::Gaps { lamport: 0, incarnations: gaps.clone(), has_keys: true });
            net.input(n, Input::Received { from: net.peer(3), frame });
        }
        net.run(5_000);
    }
    net.publish(1, 2, event("t"), Level::Local);
    net.until(5_000, "delivered", |net| net.nodes[&2].delivered.len() == 2);
    assert!(net.nodes.values().all(|node| node.gaps.is_empty() && node.duplicate.is_none()));
}

#[test]
fn new_node_fetches_evicted_keys_or_reports_them_missing() {
    let key = |n| cairn_gossip::EventKey { scope: "season".into(), n };
    let mut net = joined(|config| {
        config.retention.log_age_max = Duration::from_secs(20);
        config.defects.gap_without_keys = cairn_gossip::Defect::new(config.addr == addr(5));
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
        assert_eq!((0..5_000).filter(|n| replica.contains_key(&key(*n))).count(), known);
        assert_eq!(replica.missing_keys(cairn_gossip::Time::ZERO).is_some(), known == 0);
    }
}

/// The key limit applies on disk as in memory, even if the epoch never advances.
#[test]
fn stored_keys_are_bounded() {
    let mut net =
        joined(|config| (config.retention.log_events_max, config.retention.keys_max) = (20, 30));
    publish_for_a_minute(&mut net);
    let keys = |n: u8| net.nodes[&n].disk.dropped_keys.len();
    assert!(keys(1) <= 30 && keys(2) <= 30, "{} and {}", keys(1), keys(2));
}

#[test]
fn own_events_are_retained_until_replicated() {
    let mut net = joined(|config| {
        (config.retention.log_events_max, config.retention.log_age_max) =
            (20, Duration::from_secs(20));
    });
    net.partition(&[1], &[2, 3]);
    publish_for_a_minute(&mut net);
    // The events are past their retention period, and the log is full.
    let accepted = net.nodes[&1].published.values().filter(|result| result.is_ok()).count();
    let last = net.nodes[&1].published[&59].clone();
    assert!(matches!(last, Err(PublishError::LogFull { .. })), "{last:?}");
    assert_eq!((accepted, net.nodes[&1].disk.log.len()), (20, 20));
    net.blocked.clear();
    net.until(30_000, "agree", Net::vectors_agree);
    assert_eq!(net.nodes[&2].delivered.len(), accepted);
    assert!(net.nodes.values().all(|node| node.gaps.is_empty()));
    // Replicated events can be evicted, so publishing resumes.
    net.run(15_000);
    net.publish(1, 100, event("t"), Level::Local);
    net.run(1_000);
    assert!(net.nodes[&1].published[&100].is_ok());
}

/// After the isolation limit, either the node is the sole survivor or an operator must intervene.
#[test]
fn isolated_node_dead_letters_unreplicated_events() {
    let mut net = joined(|config| {
        config.retention.log_age_max = Duration::from_secs(20);
        config.retention.isolation_max = Duration::from_secs(60);
    });
    net.partition(&[1], &[2, 3]);
    net.publish(1, 1, event("partitioned"), Level::Local);
    net.run(50_000);
    assert_eq!((net.nodes[&1].disk.log.len(), net.nodes[&1].disk.dead_letters.len()), (1, 0));
    net.run(50_000);
    assert_eq!((net.nodes[&1].disk.log.len(), net.nodes[&1].disk.dead_letters.len()), (0, 1));
    net.publish(1, 2, event("alone"), Level::Local);
    net.run(50_000);
    assert_eq!((net.nodes[&1].disk.log.len(), net.nodes[&1].disk.dead_letters.len()), (0, 1));
}

#[test]
fn new_node_skips_events_expired_by_age() {
    let mut net = joined(|config| config.retention.log_age_max = Duration::from_secs(20));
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

/// Events whose epoch expired during a partition are preserved as dead letters, unless already replicated.
#[test]
fn unreplicated_events_below_horizon_are_dead_lettered() {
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
    net.blocked.clear();
    net.until(15_000, "dead-lettered", |net| !net.nodes[&1].disk.dead_letters.is_empty());
    let dead_letters = &net.nodes[&1].disk.dead_letters;
    let topics = dead_letters.iter().map(|batch| batch.batch().unwrap().events[0].topic.clone());
    assert_eq!(topics.collect::<Vec<_>>(), ["alone"]);
    net.until(15_000, "agree", |net| net.vectors_agree() && net.roots_agree());
}

/// Stops node 1 until its events have expired everywhere, and returns the topics of its dead letters.
fn dead_letters_after_absence(mut net: Net) -> Vec<String> {
    let disk = net.crash(1);
    net.input(2, epoch(6, 2));
    net.run(50);
    net.boot(1, disk);
    net.blocked.clear();
    net.until(15_000, "expired", |net| net.nodes[&1].disk.log.is_empty());
    let batches = net.nodes[&1].disk.dead_letters.iter();
    batches.map(|batch| batch.batch().unwrap().events[0].topic.clone()).collect()
}

fn publish_until_replicated(net: &mut Net, request: u64) {
    let end = net.nodes[&1].disk.log.len() as u64 + 1;
    net.publish(1, request, event("shared"), Level::Local);
    net.until(5_000, "replicated", |net| net.nodes[&1].replica.replicated_before() >= end);
}

#[test]
fn replicated_events_are_not_dead_lettered_after_a_graceful_stop() {
    let mut net = joined(|_| {});
    publish_until_replicated(&mut net, 1);
    net.input(1, Input::Leaving);
    net.run(10);
    assert_eq!(dead_letters_after_absence(net), [""; 0]);
}

#[test]
fn replicated_events_are_not_dead_lettered_after_a_crash_seconds_later() {
    let mut net = joined(|_| {});
    publish_until_replicated(&mut net, 1);
    net.run(7_000);
    assert_eq!(dead_letters_after_absence(net), [""; 0]);
}

#[test]
fn confirmation_after_a_restart_is_stored() {
    let mut net = joined(|_| {});
    publish_until_replicated(&mut net, 1);
    let disk = net.crash(1);
    net.boot(1, disk);
    net.until(15_000, "confirmed again", |net| net.nodes[&1].replica.replicated_before() == 1);
    net.run(7_000);
    assert_eq!(dead_letters_after_absence(net), [""; 0]);
}

#[test]
fn unreplicated_events_are_dead_lettered_after_a_graceful_stop() {
    let mut net = joined(|_| {});
    publish_until_replicated(&mut net, 1);
    net.partition(&[1], &[2, 3]);
    net.publish(1, 2, event("alone"), Level::Local);
    net.run(7_000);
    net.input(1, Input::Leaving);
    net.run(10);
    assert_eq!(dead_letters_after_absence(net), ["alone"]);
}

#[test]
fn only_a_publisher_that_has_paused_writes_the_watermark_on_its_own() {
    let commits = |net: &Net| [1, 2, 3].map(|n| net.nodes[&n].disk.commits_count);
    let mut net = joined(|_| {});
    net.run(10_000);
    let [publisher, second, third] = commits(&net);
    for request in 0..20 {
        net.publish(1, request, event("t"), Level::Local);
        net.run(1_000);
    }
    assert_eq!(commits(&net), [publisher + 20, second + 20, third + 20]);
    net.run(7_000);
    let settled = [publisher + 21, second + 20, third + 20];
    assert_eq!(commits(&net), settled);
    // An idle node writes nothing, also when it stops.
    net.run(120_000);
    (1..=3).for_each(|n| net.input(n, Input::Leaving));
    net.run(10);
    assert_eq!(commits(&net), settled);
}

/// The join point lets the node's new consumers skip the backlog.
#[test]
fn joining_node_learns_join_point_before_catching_up() {
    let mut net = joined(|config| config.publish.epoch_wait = Duration::from_secs(1));
    net.until(10_000, "all settle", |net| {
        net.nodes.values().all(|node| node.replica.has_join_point())
    });
    let large = Event { payload: vec![1; 16_000].into(), ..event("t") };
    for request in 0..100 {
        net.publish(1, request, large.clone(), Level::Local);
        net.run(20);
    }
    net.boot(4, Disk::default());
    assert!(!net.nodes[&4].replica.has_join_point());
    net.until(5_000, "join point known", |net| net.nodes[&4].replica.has_join_point());
    let replica = &net.nodes[&4].replica;
    assert!(replica.vector().is_empty(), "no events fetched yet");
    assert_eq!(replica.ahead(), *net.nodes[&1].replica.vector());
    net.until(15_000, "agree", Net::vectors_agree);
    assert!(net.nodes[&4].replica.ahead().is_empty());
}

#[test]
fn only_a_new_event_makes_room_in_a_full_log() {
    let mut net = Net::new(1, |config| {
        config.seeds.clear();
        config.retention.log_events_max = 2;
    });
    let keyed = |n| Event { idempotency: Some([n; 16]), ..event("t") };
    for n in 0..2 {
        net.publish(1, n.into(), keyed(n), Level::Local);
        net.run(20);
    }
    // The events become old enough to be evicted, before the periodic trim sees that.
    net.run(10_000);
    net.publish(1, 10, keyed(1), Level::Local);
    net.run(20);
    assert!(net.nodes[&1].published[&10].clone().unwrap().retry);
    assert_eq!(net.nodes[&1].disk.log_first, 0);

    net.publish(1, 11, keyed(2), Level::Local);
    net.run(20);
    assert!(net.nodes[&1].published[&11].is_ok() && net.nodes[&1].disk.log_first > 0);
}
