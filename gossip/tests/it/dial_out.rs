//! Fleets whose members cannot all dial each other.

use cairn_gossip::{Config, Input, Level, Member};

use crate::net::{Disk, Net, addr, directive, event};

/// Node 1 accepts connections from all.
fn star(_: u8, to: u8) -> bool {
    to == 1
}

/// Nodes 10, 20 and 30 are the gateways of sites whose other hosts reach nothing else. Only they reach node 1.
fn gateways(from: u8, to: u8) -> bool {
    if from.is_multiple_of(10) { to == 1 } else { from > 1 && to == from / 10 * 10 }
}

/// As [`gateways`], and the hosts of a site reach each other.
fn sites(from: u8, to: u8) -> bool {
    gateways(from, to) || from > 1 && from / 10 == to / 10
}

fn seed_through_gateway(config: &mut Config) {
    let n: u8 = config.addr.parts().0.rsplit('.').next().unwrap().parse().unwrap();
    config.seeds = vec![addr(if n.is_multiple_of(10) || n == 1 { 1 } else { n / 10 * 10 })];
    config.is_ephemeral = n % 10 == 5;
    // The gateways serve no channel themselves.
    let channels = if n.is_multiple_of(10) { Vec::new() } else { vec!["hunt/prod".to_owned()] };
    config.content.fetch_only = (n > 1).then_some(channels);
}

fn seed_directly(config: &mut Config) {
    config.seeds = vec![addr(1)];
}

fn is_complete(net: &Net) -> bool {
    net.nodes.values().all(|node| node.replica.members().len() == net.nodes.len())
}

fn fleet(is_dialable: fn(u8, u8) -> bool, configure: fn(&mut Config)) -> Net {
    let mut net = Net::new(1, configure);
    net.is_dialable = is_dialable;
    (10..36).filter(|n| n % 10 < 8).for_each(|n| net.boot(n, Disk::default()));
    let controller = Member { peer: net.peer(1), addr: addr(1) };
    for n in Vec::from_iter(net.nodes.keys().copied()) {
        net.input(n, Input::Hosts(Some(vec![controller.clone()])));
        net.input(n, Input::SetStatus(vec![n].into()));
    }
    net.run(20_000);
    assert!(is_complete(&net));
    net
}

fn fleets() -> [Net; 3] {
    [
        fleet(star, seed_directly),
        fleet(gateways, seed_through_gateway),
        fleet(sites, seed_through_gateway),
    ]
}

#[test]
fn a_host_that_reaches_one_member_is_fully_served() {
    for mut net in fleets() {
        let bundle = net.add_bundle(1, 1, &[50_000; 30]).bundle;
        net.input(1, Input::Propose { record: directive(None, 1, &bundle), trace: None });
        net.until(50, "directive", |net| {
            net.nodes.values().all(|node| node.replica.generation("hunt/prod") == 1)
        });
        net.until(5_000, "content", |net| {
            net.nodes
                .iter()
                .all(|(n, node)| n.is_multiple_of(10) || node.stored.contains(&bundle.digest))
        });

        // Node 15 is ephemeral behind a gateway.
        [15, 27]
            .into_iter()
            .for_each(|n| net.publish(n, 1, event("t"), Level::Replicated { count: 1 }));
        net.until(3_000, "events", |net| net.nodes.values().all(|node| node.delivered.len() == 2));
        net.run(100);
        assert!([15, 27].iter().all(|n| net.nodes[n].published[&1].is_ok()));

        net.input(34, Input::SetStatus("news".into()));
        let node = net.peer(34).node;
        net.until(500, "status", |net| {
            net.nodes
                .values()
                .all(|one| one.replica.status(&node).is_some_and(|status| status.bytes == "news"))
        });
    }
}

#[test]
fn only_dead_hosts_are_declared_down() {
    for mut net in fleets() {
        for _ in 0..600 {
            net.run(100);
            assert!(is_complete(&net), "at {:?}", net.now);
        }
        net.crash(23);
        net.until(16_000, "one host is down", is_complete);
        (30..36).for_each(|n| drop(net.crash(n)));
        net.until(50_000, "a site is down", is_complete);
    }
}

#[test]
fn a_site_that_was_cut_off_returns() {
    for mut net in fleets() {
        let (site, rest): (Vec<u8>, Vec<u8>) = net.nodes.keys().partition(|n| *n / 10 == 2);
        net.partition(&site, &rest);
        net.publish(21, 1, event("t"), Level::Local);
        net.run(60_000);
        assert!(net.nodes[&1].replica.member(&net.peer(20).node).is_none());
        net.blocked.clear();
        net.until(30_000, "healed", |net| is_complete(net) && net.vectors_agree());
        net.check_deliveries(1);
    }
}

#[test]
fn clones_that_cannot_reach_each_other_are_found() {
    for mut net in [
        fleet(|_, to| to == 1, seed_directly),
        fleet(|from, to| to % 100 != 12 || from == 1, seed_directly),
    ] {
        let mut restarted = net.crash(13);
        restarted.starts += 1;
        net.boot(13, restarted);
        net.boot(112, net.nodes[&12].disk.clone());
        net.until(30_000, "detected", |net| net.nodes[&112].duplicate.is_some());
        assert!(net.nodes.iter().all(|(n, node)| node.duplicate.is_some() == (*n == 112)));
    }
}

/// Both clones write the status of one node, until one of them stops to replace its key.
#[test]
fn the_status_of_the_remaining_clone_prevails() {
    for (delay_ms, updates) in (0..12).flat_map(|step| [0, 1, 2].map(|n| (step * 110, n))) {
        let mut net = Net::new(1, seed_directly);
        net.is_dialable = star;
        [2, 3].into_iter().for_each(|n| net.boot(n, Disk::default()));
        [1, 2, 3].into_iter().for_each(|n| net.input(n, Input::SetStatus(vec![n].into())));
        net.run(5_000);
        net.boot(102, net.nodes[&2].disk.clone());
        net.input(102, Input::SetStatus("starting".into()));
        net.run(1_000 + delay_ms);
        (0..updates).for_each(|n| net.input(2, Input::SetStatus(vec![2, n].into())));
        net.input(102, Input::SetStatus("stopping".into()));
        net.run(300);
        net.crash(102);

        net.run(20_000);
        let node = net.peer(2).node;
        let [seen, own] = [1, 2].map(|n| net.nodes[&n].replica.status(&node));
        assert_eq!(seen, own, "after {delay_ms} ms and {updates} updates");
    }
}

#[test]
fn a_fleet_whose_members_reach_each_other_has_no_attachments() {
    let mut net = fleet(|_, _| true, seed_directly);
    net.run(60_000);
    assert!(
        ["attach", "routed_probe"].iter().all(|kind| !net.sent.contains_key(kind)),
        "{:?}",
        net.sent
    );

    // A crash breaks the ring for a while.
    net.crash(23);
    net.run(30_000);
    net.sent.clear();
    net.run(60_000);
    assert!(
        !net.sent.contains_key("attach")
            && net.nodes.values().all(|node| node.replica.view().len() == 8)
    );
}
