//! A draining node is no replica, and hands its log over to a peer that stays.

use bytes::Bytes;
use cairn_gossip::{Input, Level, PublishError};

use crate::net::{Net, event, node};
use crate::replicas::joined;

fn is_handed_over(net: &Net, n: u8) -> bool {
    net.nodes[&n].replica.is_handed_over(net.now)
}

/// Returns three nodes. Node 3 is cut off, and node 2 has confirmed an event of node 1.
fn confirmed_by_one_peer() -> Net {
    let mut net = joined(3);
    net.partition(&[1, 2], &[3]);
    net.publish(1, 1, event("t"), Level::Replicated { count: 1 });
    net.until(1_000, "confirmed", |net| net.nodes[&1].published.contains_key(&1));
    net.run(500);
    net
}

fn stop(net: &mut Net, n: u8) {
    net.input(n, Input::Leaving);
    net.run(2);
    net.crash(n);
}

#[test]
fn a_healthy_fleet_takes_over_within_a_round_trip() {
    let mut net = joined(5);
    net.publish(2, 1, event("t"), Level::Local);
    net.run(1_000);
    net.input(1, Input::Draining);
    assert!(!is_handed_over(&net, 1), "the peers may be stopping too");
    net.until(5, "handed over", |net| is_handed_over(net, 1));
}

/// Whichever stops first and however soon the other follows, the last one waits for the node that stays.
#[test]
fn nodes_that_stop_together_wait_for_one_that_stays() {
    for (first, second) in [(1, 2), (2, 1)] {
        for delay_ms in [0, 1, 2, 5, 300, 5_000] {
            let mut net = confirmed_by_one_peer();
            net.input(first, Input::Draining);
            for ms in 0..delay_ms + 3_000 {
                if ms == delay_ms {
                    net.input(second, Input::Draining);
                }
                net.run(1);
                if net.nodes.contains_key(&first) && is_handed_over(&net, first) {
                    stop(&mut net, first);
                }
                assert!(!is_handed_over(&net, second), "node {second}, {delay_ms} ms later");
            }
            net.blocked.clear();
            net.until(7_000, "handed over", |net| is_handed_over(net, second));
            net.check_deliveries_of(3, 1);
        }
    }
}

/// The first nodes leave at once, and with them the aggregator and parts of its tree.
#[test]
fn the_last_nodes_of_a_stopping_fleet_learn_that_all_others_leave() {
    const NODES: u8 = 20;
    const LEAVING: Bytes = Bytes::from_static(b"leaving");
    let knows_all = |net: &Net, n: u8| {
        let status = |other| net.nodes[&n].replica.status(&node(other));
        (1..=NODES).all(|other| status(other).is_some_and(|status| status.bytes == LEAVING))
    };
    for early_count in 0..5 {
        let mut net = joined(NODES);
        (1..=NODES).for_each(|n| net.input(n, Input::SetStatus(Bytes::from_static(b"up"))));
        net.run(5_000);
        for n in 1..=NODES {
            net.input(n, Input::Draining);
            net.input(n, Input::SetStatus(LEAVING));
            if n <= early_count {
                stop(&mut net, n);
            }
        }
        for _ in 0..1_000 {
            net.run(1);
            if let Some(n) = net.nodes.keys().copied().find(|n| knows_all(&net, *n)) {
                stop(&mut net, n);
            }
        }
        assert_eq!(Vec::from_iter(net.nodes.keys()), [&0; 0], "{early_count} left early");
    }
}

#[test]
fn a_draining_peer_does_not_count_for_a_replicated_publish() {
    let mut net = joined(3);
    net.input(2, Input::Draining);
    net.publish(1, 1, event("t"), Level::Replicated { count: 1 });
    net.publish(1, 2, event("t"), Level::Replicated { count: 2 });
    net.until(6_000, "answered", |net| net.nodes[&1].published.len() == 2);
    let published = &net.nodes[&1].published;
    assert!(published[&1].is_ok());
    assert!(matches!(published[&2], Err(PublishError::Timeout { confirmed: 1, .. })));
}

/// A peer of release 0.11 announces its stop only when it leaves.
#[test]
fn an_earlier_confirmation_ends_with_the_peer() {
    for announcement in [Input::Draining, Input::Leaving] {
        let mut net = joined(3);
        let mut keyed = event("t");
        keyed.idempotency = Some([7; 16]);
        net.partition(&[1, 2], &[3]);
        net.publish(1, 1, keyed.clone(), Level::Replicated { count: 2 });
        net.run(500);
        net.input(2, announcement);
        net.run(5);
        net.crash(2);
        net.publish(1, 2, keyed, Level::Replicated { count: 1 });
        net.until(6_000, "answered", |net| net.nodes[&1].published.len() == 2);
        for result in net.nodes[&1].published.values() {
            assert!(
                matches!(result, Err(PublishError::Timeout { confirmed: 0, .. })),
                "{result:?}"
            );
        }
    }
}

#[test]
fn a_node_whose_events_are_replicated_hardly_waits_for_silent_peers() {
    let mut net = joined(2);
    net.publish(1, 1, event("t"), Level::Replicated { count: 1 });
    net.run(500);
    net.hung = Some(2);
    net.input(1, Input::Draining);
    net.until(1_100, "handed over", |net| is_handed_over(net, 1));

    let mut net = confirmed_by_one_peer();
    net.crash(1);
    net.run(5);
    net.input(2, Input::Draining);
    assert!(is_handed_over(&net, 2), "a crashed node keeps its disk");
}
