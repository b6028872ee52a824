//! Fleets whose members cannot all dial each other.

use std::time::Duration;

use cairn_gossip::{Config, Epoch, Input, Level, Member, Notice};

use crate::net::{Disk, Net, addr, directive, event, node, notice};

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
        net.input(n, Input::Hosts(vec![controller.clone()]));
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
#[ignore = "slow: a large fleet, or a long time"]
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
#[ignore = "slow: a large fleet, or a long time"]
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
#[ignore = "slow: a large fleet, or a long time"]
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
}

#[test]
#[ignore = "slow: a large fleet, or a long time"]
fn the_loss_of_a_tenth_of_a_fleet_attaches_no_node() {
    let mut net = Net::new(80, seed_directly);
    name_controllers(&mut net, &[1]);
    net.run(20_000);
    net.sent.clear();
    (73..=80).for_each(|n| drop(net.crash(n)));
    net.run(30_000);
    assert!(is_complete(&net) && !net.sent.contains_key("attach"), "{:?}", net.sent);
    assert!(net.nodes.values().all(|node| node.replica.view().len() == 8));
}

fn name_controllers(net: &mut Net, controllers: &[u8]) {
    for n in Vec::from_iter(net.nodes.keys().copied()) {
        let others = controllers.iter().filter(|controller| **controller != n);
        let others = others.map(|other| Member { peer: net.peer(*other), addr: addr(*other) });
        net.input(n, Input::Hosts(others.collect()));
    }
}

#[test]
#[ignore = "slow: a large fleet, or a long time"]
fn a_kill_arrives_within_seconds_after_routers_forget_their_connections() {
    // An outage may come first, also one after which the hosts count as down.
    for outage_ms in [0, 5_000, 30_000] {
        for mut net in fleets() {
            net.forgotten = net.links.iter().filter(|(first, _)| *first == 1).copied().collect();
            net.blocked = net.nodes.keys().map(|n| (*n, 1)).collect();
            net.run(outage_ms);
            net.blocked.clear();
            net.input(1, Input::Notice(notice(Notice::KILL, Epoch { number: 1, horizon: 0 })));
            net.until(8_000, &format!("the kill, after {outage_ms} ms"), |net| {
                net.nodes.values().all(|node| node.replica.notices(Notice::KILL).count() == 1)
            });
            assert!(outage_ms > 0 || is_complete(&net));
            net.until(30_000, "all are members", is_complete);
        }
    }
}

#[test]
fn a_slow_fleet_redials_nobody_and_a_hung_controller_rarely() {
    let mut net = fleet(star, seed_directly);
    net.lag = (900_000, 2_000_000);
    net.run(60_000);
    assert_eq!(net.redials, 0);
    net.lag = (0, 0);
    net.run(60_000);
    net.hung = Some(1);
    net.run(30_000);
    assert!((1..=6).contains(&(net.redials / net.nodes.len() as u64)), "{}", net.redials);
}

/// Restarts the controller of two sites, of which the second has published meanwhile and cannot return yet.
/// Node 2 has stayed up if `has_second_controller` is set. Node 5 is a new pod.
fn restart_without_a_site(has_second_controller: bool) -> Net {
    let mut net = Net::new(0, |config| {
        config.seeds = vec![addr(1)];
        config.is_ephemeral = config.addr == addr(5);
        config.publish.epoch_wait = Duration::from_secs(1);
    });
    net.is_dialable = |from, to| to < 10 || from / 10 == to / 10;
    let controllers: &[u8] = if has_second_controller { &[1, 2] } else { &[1] };
    let hosts = [11, 12, 21, 22];
    controllers.iter().chain(&hosts).for_each(|n| net.boot(*n, Disk::default()));
    name_controllers(&mut net, controllers);
    net.run(20_000);
    let mut disk = net.crash(1);
    disk.had_peers = true;
    net.publish(21, 1, event("t"), Level::Local);
    net.run(20_000);
    net.partition(&[21, 22], &[1, 5]);
    net.boot(1, disk);
    net.input(1, Input::FormerMembers(hosts.map(node).into()));
    net.boot(5, Disk::default());
    name_controllers(&mut net, controllers);
    net.run(8_000);
    assert!(net.nodes[&5].replica.member(&node(11)).is_some(), "the first site is back");
    net
}

fn have_join_points(net: &Net) -> [bool; 2] {
    [1, 5].map(|n| net.nodes[&n].replica.has_join_point())
}

#[test]
fn the_first_site_back_gives_neither_a_controller_nor_a_new_pod_its_join_point() {
    let mut net = restart_without_a_site(false);
    assert_eq!(have_join_points(&net), [false; 2]);
    net.blocked.clear();
    net.until(6_900, "the second site is back", |net| {
        !net.nodes[&1].replica.awaits_former_members()
    });
    net.until(2_000, "join points", |net| have_join_points(net) == [true; 2]);
    assert_eq!(net.nodes[&5].replica.fleet_vector(), *net.nodes[&21].replica.vector());
}

#[test]
fn a_waiting_consumer_gets_what_connected_hosts_publish_and_a_gap_for_a_late_backlog() {
    for (site_returns, is_backlog_new) in [(false, true), (true, false), (true, true)] {
        let mut net = restart_without_a_site(false);
        let request = net.wait_as_consumer(5);
        net.run(500);
        net.publish(1, 1, event("t"), Level::Local);
        if is_backlog_new {
            net.publish(21, 2, event("t"), Level::Local);
            net.run(500);
        }
        if site_returns {
            net.blocked.clear();
        }
        net.until(9_000, "join points", |net| have_join_points(net) == [true; 2]);
        let (start, has_gap) = net.nodes[&5].replica.start_after_wait(&request);
        let skipped = |n: u8| start.by_origin(node(n)).count();
        assert_eq!(net.nodes[&5].replica.fleet_vector().by_origin(node(1)).count(), 1);
        assert_eq!(
            (skipped(1), skipped(21), has_gap),
            (0, usize::from(site_returns), site_returns && is_backlog_new)
        );
    }
}

#[test]
fn the_wait_for_a_site_ends_with_another_controller_or_at_its_limit() {
    let net = restart_without_a_site(true);
    assert_eq!(have_join_points(&net), [true; 2]);
    assert!(!net.nodes[&1].replica.awaits_former_members());

    let mut net = restart_without_a_site(false);
    net.until(9_000, "the limit", |net| have_join_points(net) == [true; 2]);
    assert!(net.nodes[&1].replica.awaits_former_members(), "commands have their own limit");
}

#[test]
fn a_restarted_controller_dials_the_members_outside_its_view() {
    let mut net = Net::new(60, |config| config.seeds = vec![addr(2)]);
    net.run(10_000);
    let disk = net.crash(1);
    net.boot(1, disk);
    net.input(1, Input::FormerMembers((2..=60).map(node).collect()));
    net.until(1_000, "compared", |net| !net.nodes[&1].replica.awaits_former_members());
}
