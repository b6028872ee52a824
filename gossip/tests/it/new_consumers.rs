//! The start of a new consumer whose node has no join point yet, and its gap.

use std::time::Duration;

use cairn_gossip::{FirstRequest, Level};

use crate::net::{Disk, Net, event, node};

/// Starts two nodes, of which the first has published one event a second ago.
fn fleet() -> Net {
    let mut net = Net::new(2, |config| config.publish.epoch_wait = Duration::from_secs(1));
    net.until(5_000, "joined", Net::joined);
    net.run(5_000);
    publish(&mut net);
    net
}

fn publish(net: &mut Net) {
    net.publish(1, net.now.as_millis(), event("t"), Level::Local);
    net.run(1_000);
}

/// Returns how many of node 1's events the consumer skips, and whether it gets a gap.
fn start(net: &mut Net, request: &FirstRequest) -> (u64, bool) {
    net.blocked.clear();
    net.until(30_000, "a join point", |net| net.nodes[&5].replica.has_join_point());
    let (start, has_gap) = net.nodes[&5].replica.start_after_wait(request);
    (start.by_origin(node(1)).map(|(_, seq)| seq).sum(), has_gap)
}

/// Adds a node that reaches no peer.
fn isolated_pod(net: &mut Net) {
    net.partition(&[1, 2], &[5]);
    net.boot(5, Disk::default());
}

#[test]
fn a_late_first_peer_causes_a_gap_only_for_the_consumers_that_missed_an_event() {
    let mut net = fleet();
    isolated_pod(&mut net);
    let before = net.wait_as_consumer(5);
    publish(&mut net);
    let after = net.wait_as_consumer(5);
    net.run(3_000);
    assert_eq!([start(&mut net, &before), start(&mut net, &after)], [(2, true), (2, false)]);
}

#[test]
fn a_prompt_first_peer_causes_a_gap_only_if_an_event_follows_the_request() {
    for is_quiet in [true, false] {
        let mut net = fleet();
        net.boot(5, Disk::default());
        let request = net.wait_as_consumer(5);
        if !is_quiet {
            net.publish(1, 1, event("t"), Level::Local);
        }
        assert_eq!(start(&mut net, &request), if is_quiet { (1, false) } else { (2, true) });
    }
}

#[test]
fn peers_that_restarted_after_the_request_prove_nothing() {
    let mut net = fleet();
    isolated_pod(&mut net);
    let request = net.wait_as_consumer(5);
    publish(&mut net);
    for n in [1, 2] {
        let disk = net.crash(n);
        net.boot(n, disk);
        net.run(5_000);
    }
    assert_eq!(start(&mut net, &request), (2, true));
}

#[test]
fn a_request_that_awaited_the_log_skips_the_downtime_and_gets_a_gap_for_any_later_event() {
    for is_quiet in [true, false] {
        let mut net = fleet();
        net.boot(5, Disk::default());
        net.until(5_000, "caught up", |net| net.joined() && net.vectors_agree());
        let stored = net.crash(5);
        publish(&mut net);
        net.boot_loading(5, stored.clone());
        let at = net.now;
        net.run(100);
        if !is_quiet {
            net.publish(1, 1, event("t"), Level::Local);
        }
        net.run(300);
        net.finish_loading(5, &stored);
        let request = FirstRequest { at, ..net.wait_as_consumer(5) };
        assert_eq!(start(&mut net, &request), if is_quiet { (2, false) } else { (3, true) });
    }
}
