//! A restarting node that is still reading its event log.

use cairn_gossip::{Epoch, Input, Level, Notice};

use crate::net::{Net, directive, event, node, notice};

#[test]
fn it_takes_kills_and_directives_but_no_events_and_is_no_member_until_it_has_its_log() {
    let mut net = Net::new(4, |_| ());
    net.until(5_000, "joined", Net::joined);
    let head = net.add_version(1, 1);
    net.publish(4, 1, event("t"), Level::Local);
    net.run(2_000);
    let stored = net.crash(4);
    net.publish(1, 1, event("t"), Level::Local);
    net.input(1, Input::Notice(notice(Notice::KILL, Epoch { number: 1, horizon: 0 })));
    net.run(30_000);

    net.boot_loading(4, stored.clone());
    net.until(100, "the kill", |net| net.nodes[&4].replica.notices(Notice::KILL).count() == 1);
    let record = directive(None, 1, &head.bundle);
    net.input(1, Input::Propose { record, trace: None });
    net.input(1, Input::Notice(notice(Notice::EPOCH, Epoch { number: 2, horizon: 0 })));
    net.until(2_000, "later records", Net::roots_agree);
    net.run(30_000);
    assert_eq!(net.nodes[&4].replica.channels().count(), 1);
    assert_eq!(net.nodes[&4].delivered, []);
    assert!((1..=3).all(|n| net.nodes[&n].replica.member(&node(4)).is_none()));

    net.finish_loading(4, &stored);
    net.until(5_000, "joined again", |net| net.joined() && net.vectors_agree());
    assert_eq!(net.nodes[&4].delivered.len(), 1, "only the event that it had missed");
    assert_eq!(net.nodes[&4].replica.epoch(net.now).0.number, 2);
    assert!(net.nodes.values().all(|node| node.alarms.is_empty()));
}
