//! A node that has missed events gives no outdated join point.

use std::time::Duration;

use cairn_gossip::{Input, Level};

use crate::net::{Disk, Net, addr, event};

/// Node 2 publishes during a fault of node 1. Node 4 then joins, and at first reaches only node 1.
fn join_after(fault: fn(&mut Net)) -> Net {
    let mut net = Net::new(3, |config| {
        (config.seeds, config.publish.epoch_wait) = (vec![addr(1)], Duration::from_secs(1));
    });
    (1..=3).for_each(|n| net.input(n, Input::SetStatus(vec![n].into())));
    net.until(60_000, "all settle", |net| {
        net.joined() && net.nodes.values().all(|node| node.replica.has_join_point())
    });
    net.run(5_000);
    fault(&mut net);
    for request in 0..30 {
        net.publish(2, request, event("t"), Level::Local);
        net.run(1_000);
    }
    net.blocked.extend([(2, 4), (4, 2), (3, 4), (4, 3)]);
    net.boot(4, Disk::default());
    net.run(5_000);
    net
}

fn has_joined(net: &Net) -> bool {
    net.nodes[&4].replica.has_join_point()
}

#[track_caller]
fn check_waits_for_the_present(fault: fn(&mut Net)) {
    let mut net = join_after(fault);
    assert!(!has_joined(&net));
    net.blocked.clear();
    net.until(30_000, "join point known", has_joined);
    assert_eq!(net.nodes[&4].replica.fleet_vector(), *net.nodes[&2].replica.vector());
}

#[test]
fn seed_with_a_full_disk_gives_no_join_point() {
    check_waits_for_the_present(|net| net.full_disk = Some(1));
}

#[test]
fn seed_with_a_hung_disk_gives_no_join_point() {
    check_waits_for_the_present(|net| net.hung_disk = Some(1));
}

#[test]
fn seed_that_was_cut_off_gives_no_join_point() {
    check_waits_for_the_present(|net| net.partition(&[1], &[2, 3]));
}

#[test]
fn seed_gives_a_join_point_once_it_has_caught_up_or_given_up() {
    assert!(has_joined(&join_after(|_| ())));

    let mut net = join_after(|net| net.full_disk = Some(1));
    net.full_disk = None;
    net.until(15_000, "the seed has caught up", has_joined);

    let mut net = join_after(|net| net.partition(&[1], &[2, 3]));
    net.until(15_000, "the seed has given up", has_joined);
}

#[test]
fn a_second_partition_delays_a_join_point_no_longer_than_the_first() {
    let mut net = join_after(|net| {
        net.partition(&[1], &[2, 3]);
        net.run(10_000);
        net.blocked.clear();
        net.until(30_000, "the first partition heals", Net::joined);
        net.run(3_000);
        net.partition(&[1], &[2, 3]);
    });
    net.until(15_000, "the seed has given up", has_joined);
}

#[test]
fn a_restarted_seed_waits_for_its_former_peers_although_a_sidecar_connects() {
    let mut net = Net::new(2, |config| {
        (config.seeds, config.publish.epoch_wait) = (vec![addr(1)], Duration::from_secs(1));
        config.is_ephemeral = config.addr == addr(4);
    });
    net.until(60_000, "all join", Net::joined);
    let mut disk = net.crash(1);
    disk.had_peers = true;
    net.publish(2, 1, event("t"), Level::Local);
    net.run(2_000);
    net.partition(&[2], &[1, 4]);
    net.boot(1, disk);
    net.boot(4, Disk::default());
    net.run(9_000);
    assert!(!has_joined(&net));
    net.blocked.clear();
    net.until(10_000, "join point known", has_joined);
    assert_eq!(net.nodes[&4].replica.fleet_vector(), *net.nodes[&2].replica.vector());
    assert!(!net.nodes[&2].replica.vector().is_empty());
}
