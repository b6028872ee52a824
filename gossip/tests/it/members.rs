//! Member lists that exceed one packet or the limit, and members that leave or are cut off.

use cairn_gossip::{Alarm, Body, Frame, Input, NodeId, Peer};
use cairn_merkle::Digest;

use crate::net::{Disk, Net, addr, fake_peer, node};

/// Sends node 1 a list of `count` fake members.
fn send_members(net: &mut Net, count: u32) {
    let entries = (0..count).flat_map(|n| {
        let peer = Peer { node: NodeId::of_key(Digest::of(&n.to_le_bytes()).as_bytes()), boot: 1 };
        let (format, rejoins) = (1_u8, 0_u32);
        let member = foca::Member::alive((format, (peer, rejoins, addr(90))));
        postcard::to_vec(&member).unwrap()
    });
    let frame = Frame::new(Body::Members { after: None, through: None, list: entries.collect() });
    net.input(1, Input::Received { from: fake_peer(99), frame });
}

#[test]
fn joining_node_fetches_member_list_in_pages() {
    let mut net = Net::new(1, |_| {});
    send_members(&mut net, 5_000);
    net.boot(2, Disk::default());
    net.until(1_000, "full list", |net| net.nodes[&2].replica.members().len() == 5_002);
    assert!(net.sent["members"].0 > 1, "{:?}", net.sent);
}

#[test]
fn members_beyond_the_limit_raise_one_alarm() {
    let mut net = Net::new(1, |config| config.membership.members_max = 10);
    send_members(&mut net, 10);
    assert!(net.nodes[&1].alarms.is_empty());
    send_members(&mut net, 20);
    let node = &net.nodes[&1];
    assert!(matches!(node.alarms[..], [Alarm::MemberLimit { members_max: 10 }]));
    assert_eq!(node.replica.members().len(), 11, "ten others, and the node itself");
}

/// Pods in a crash loop: four leave per second, far more than the ring detects.
#[test]
fn members_that_leave_are_never_unreported_and_are_soon_gone() {
    let mut net = Net::new(1, |_| {});
    for n in 2..100 {
        net.boot(n, Disk::default());
        net.run(250);
        net.input(n, Input::SetStatus("leaving".into()));
        net.input(n, Input::Leaving);
        net.run(10);
        net.crash(n);
        let status = net.nodes[&1].replica.status(&node(n));
        assert_eq!(status.map(|status| &*status.bytes), Some(&b"leaving"[..]), "node {n}");
    }
    net.until(12_000, "only the seed remains", |net| net.nodes[&1].replica.members().len() == 1);
}

/// A node that is cut off declares all others down, and tells them when it returns.
#[test]
#[ignore = "slow: a large fleet, or a long time"]
fn verdicts_of_an_isolated_node_remove_no_live_member() {
    let others = [1, 2, 3, 4, 5, 6];
    let mut net = Net::new(7, |_| {});
    for absence_ms in (14_000..26_000).step_by(1_000) {
        net.until(60_000, "all are members", Net::joined);
        net.partition(&[7], &others);
        net.run(absence_ms);
        net.blocked.clear();
        for _ in 0..15_000 {
            net.run(1);
            for n in others {
                let members = net.nodes[&n].replica.members();
                let live = members.iter().filter(|member| member.peer.node != node(7));
                assert_eq!(live.count(), others.len(), "at node {n}, after {absence_ms} ms");
            }
        }
    }
}
