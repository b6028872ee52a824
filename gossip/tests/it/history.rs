//! Tests of the cost of a long event history, for new and for long-running nodes.

use std::time::Duration;

use cairn_gossip::{Config, Event, EventKey, Input, Level, Member, Replica};

use crate::net::{Disk, Keys, Net, addr, event};

const HISTORY: u64 = 3_000;
const RETAINED: u64 = 100;
/// Nodes from this number on are sidecars, which have a small log from [`SMALL`] on.
const SIDECAR: u8 = 10;
const SMALL: u8 = 20;

fn configure(config: &mut Config) {
    let number = (1..=u8::MAX).find(|n| addr(*n) == config.addr).unwrap();
    (config.seeds, config.publish.epoch_wait) = (vec![addr(1)], Duration::from_secs(1));
    (config.is_ephemeral, config.may_skip_history) = (number >= SIDECAR, true);
    if number >= SMALL {
        config.retention.log_events_max = RETAINED;
    }
}

fn key(n: u64) -> EventKey {
    EventKey { scope: "kill".into(), n }
}

fn keyed(n: u64) -> Event {
    Event { key: Some(key(n)), ..event("t") }
}

/// Returns long-lived nodes with a history of keyed events, which they have published in turn. The first has
/// restarted twice.
fn fleet_with_a_past(count: u8) -> Net {
    let mut net = Net::new(count, configure);
    net.run(10_000);
    for n in 0..HISTORY {
        net.publish((n % u64::from(count)) as u8 + 1, n, keyed(n), Level::Local);
        net.run(u64::from(n % 10 == 9) * 20);
        if n == HISTORY / 3 - 1 || n == HISTORY / 2 - 1 {
            net.run(500);
            let disk = net.crash(1);
            net.boot(1, disk);
            net.run(5_000);
        }
    }
    net.run(15_000);
    assert!(net.vectors_agree());
    net
}

#[test]
fn a_small_log_gets_the_keys_of_the_history_and_only_its_end() {
    for count in [1, 3] {
        let mut net = fleet_with_a_past(count);
        net.boot(SMALL, Disk::default());
        net.until(5_000, "caught up", Net::vectors_agree);
        let downloaded = net.nodes[&SMALL].delivered.len() as u64;
        assert!((RETAINED / 2..=RETAINED * 2).contains(&downloaded), "{downloaded} of {count}");

        let disk = net.crash(SMALL);
        net.boot(SMALL, disk);
        (0..HISTORY).step_by(7).for_each(|n| net.publish(1, HISTORY + n, keyed(n), Level::Local));
        net.publish(1, HISTORY * 2, keyed(HISTORY), Level::Local);
        net.run(1_000);
        net.until(5_000, "agree", Net::vectors_agree);
        assert_eq!(net.nodes[&SMALL].visible.len(), 1, "only the new key is delivered");
    }
}

#[test]
fn a_peer_that_has_just_restarted_offers_a_skip() {
    let mut net = fleet_with_a_past(1);
    let disk = net.crash(1);
    net.boot(1, disk);
    net.boot(SMALL, Disk::default());
    net.until(5_000, "caught up", Net::vectors_agree);
    assert!(net.nodes[&SMALL].delivered.len() as u64 <= RETAINED);
}

#[test]
fn nothing_after_the_join_point_is_skipped() {
    let mut net = fleet_with_a_past(1);
    // The keys take longer than the newest events stay protected.
    net.distance = |_, _| 900_000;
    net.boot(SMALL, Disk::default());
    net.until(20_000, "join point", |net| net.nodes[&SMALL].replica.has_join_point());
    for n in HISTORY..HISTORY + 1_500 {
        net.publish(1, n, keyed(n), Level::Local);
        net.run(20);
    }
    net.until(60_000, "agree", Net::vectors_agree);
    let node = &net.nodes[&SMALL];
    assert_eq!(node.delivered.iter().filter(|dot| dot.seq > HISTORY / 2).count(), 1_500);
    assert!(!node.gaps.is_empty());
}

#[test]
fn a_node_with_consumers_or_a_default_log_skips_nothing() {
    let mut net = fleet_with_a_past(1);
    net.boot(SIDECAR, Disk::default());
    net.configure = |config| {
        configure(config);
        config.may_skip_history = false;
    };
    net.boot(SMALL, Disk::default());
    net.until(10_000, "agree", Net::vectors_agree);
    [SIDECAR, SMALL].into_iter().for_each(|n| net.check_deliveries_of(n, HISTORY as usize));
}

#[test]
fn an_offer_that_nobody_confirms_ends_in_a_download() {
    let mut net = fleet_with_a_past(2);
    net.partition(&[2], &[SMALL]);
    net.boot(SMALL, Disk::default());
    net.until(20_000, "agree", Net::vectors_agree);
    let node = &net.nodes[&SMALL];
    let of_second = node.delivered.iter().filter(|dot| dot.stream.origin == net.peer(2).node);
    assert_eq!(of_second.count() as u64, HISTORY / 2);
}

#[test]
fn small_logs_cause_no_gap_for_events_that_a_controller_has() {
    let mut net = fleet_with_a_past(1);
    (SMALL..SMALL + 3).for_each(|n| net.boot(n, Disk::default()));
    net.until(10_000, "agree", Net::vectors_agree);
    net.configure = |config| {
        configure(config);
        config.seeds = vec![addr(SMALL), addr(SMALL + 1)];
    };
    net.partition(&[1], &[SIDECAR]);
    net.boot(SIDECAR, Disk::default());
    net.input(SIDECAR, Input::Hosts(vec![Member { peer: net.peer(1), addr: addr(1) }]));
    net.run(8_000);
    net.blocked.clear();
    net.until(15_000, "agree", Net::vectors_agree);
    net.check_deliveries_of(SIDECAR, HISTORY as usize);
}

#[test]
fn small_logs_cause_no_gap_while_a_slow_download_lasts_or_a_controller_restarts() {
    for is_slow in [true, false] {
        let mut net = fleet_with_a_past(1);
        (SMALL..SMALL + 3).for_each(|n| net.boot(n, Disk::default()));
        (SMALL..SMALL + 3).for_each(|n| net.input(n, Input::SetStatus(vec![n].into())));
        net.until(10_000, "agree", Net::vectors_agree);
        net.configure = |config| {
            configure(config);
            config.seeds = vec![addr(1), addr(SMALL), addr(SMALL + 1)];
            config.anti_entropy.repair_bytes_max = 1_000;
        };
        let disk = net.crash(1);
        if is_slow {
            net.distance = |from, to| if from == 1 || to == 1 { 150_000 } else { 0 };
        } else {
            net.run(30_000);
        }
        net.boot(SIDECAR, Disk::default());
        net.run(if is_slow { 0 } else { 90_000 });
        net.boot(1, disk);
        let elapsed = net.until(300_000, "agree", Net::vectors_agree);
        assert!(!is_slow || elapsed > 45_000, "the download took only {elapsed} ms");
        net.check_deliveries_of(SIDECAR, HISTORY as usize);
    }
}

#[test]
fn a_departed_pod_is_forgotten_long_before_a_host() {
    let mut net = Net::new(2, configure);
    net.boot(SIDECAR, Disk::default());
    [1, 2, SIDECAR].into_iter().for_each(|n| net.input(n, Input::SetStatus(vec![n].into())));
    net.until(10_000, "all join", Net::joined);
    net.run(5_000);
    net.crash(2);
    net.crash(SIDECAR);
    let entries = |net: &Net| net.nodes[&1].replica.stats().member_entries;
    net.run(60_000);
    assert_eq!(entries(&net), 2);
    net.run(120_000);
    assert_eq!(entries(&net), 1);
}

/// An event whose key has been displaced is still no duplicate.
#[test]
fn a_restart_limits_the_keys_while_it_reads_and_suppresses_only_duplicates() {
    let mut net = fleet_with_a_past(1);
    for (request, age) in (HISTORY..).zip([1, 90, 130]) {
        net.publish(1, request, keyed(HISTORY - age), Level::Local);
    }
    net.run(100);
    let (own, mut config) = (net.peer(1), Config::new(addr(1)));
    config.retention.keys_max = 100;
    let mut suppressed = Vec::new();
    let keys = || Box::new(Keys([1; 32]));
    Replica::new(config, keys(), keys(), net.crash(1).recovered(own), 0, &mut |batch| {
        suppressed.extend_from_slice(batch.suppressed);
    });
    assert_eq!(suppressed[HISTORY as usize..], [true, true, false]);
    assert_eq!(suppressed.iter().position(|is_copy| *is_copy), Some(HISTORY as usize));
}
