//! Tests of status replication between a few nodes.

use super::*;
use crate::interface::effects::TestEnv;
use crate::interface::output::Output;
use crate::wire::frame::Frame;

fn peer(n: u8) -> Peer {
    Peer { node: NodeId([n; 16]), boot: 1 }
}

fn alive(nodes: &[u8]) -> BTreeMap<NodeId, Member> {
    let addr: crate::types::address::Address = "localhost:1".parse().unwrap();
    let member = |n: &u8| (peer(*n).node, Member { peer: peer(*n), addr: addr.clone() });
    nodes.iter().map(member).collect()
}

fn set_members(statuses: &mut Statuses, alive: &BTreeMap<NodeId, Member>, now: Time) {
    statuses.on_members_changed((0..10).map(|n| peer(n).node), alive, now);
    statuses.table.expire(now);
}

fn status(n: u8) -> NodeStatus {
    NodeStatus { node: peer(n).node, boot: 1, seq: 1, bytes: Bytes::new(), is_ephemeral: false }
}

fn down(statuses: &Statuses, now: Time) -> Vec<(u8, u64)> {
    statuses.table.down().map(|(s, down)| (s.node.0[0], down.downtime(now).as_secs())).collect()
}

/// Drains the sent updates as (recipient, nodes with a full record, number of deltas).
fn drain_sent(env: &mut TestEnv) -> Vec<(u8, Vec<u8>, usize)> {
    let summarize = |to: Peer, updates: crate::wire::changes::StatusUpdates| {
        let full = updates.full.iter().map(|status| status.node.0[0]).collect();
        (to.node.0[0], full, updates.changes.len())
    };
    let sent = env.out.drain(..).filter_map(|output| match output {
        Output::Send { to, frame: Frame { body, .. }, .. } => match body {
            Body::Status(records) => {
                Some((to.node.0[0], records.iter().map(|status| status.node.0[0]).collect(), 0))
            }
            Body::PackedStatusBatch { packed, .. } => Some(summarize(to, packed.unpack().unwrap())),
            Body::StatusUpdates(updates) => Some(summarize(to, updates)),
            _ => None,
        },
        _ => None,
    });
    sent.collect()
}

#[test]
fn updates_are_batched_and_sent_as_deltas() {
    let mut env = TestEnv::new();
    let at = |ms| Time::ZERO.plus(Duration::from_millis(ms));
    let (mut statuses, to) = (Statuses::new(peer(1), false), [peer(2), peer(3)]);
    to.into_iter().for_each(|to| statuses.trees.connected(to));
    let all = alive(&[2, 3, 4, 5, 6, 7]);
    statuses.set("one".into(), &mut env.fx(at(0)));
    for n in 4..8 {
        statuses.merge(peer(2), vec![status(n)], false, &all, &mut env.fx(at(1)));
    }
    assert_eq!(drain_sent(&mut env), []);
    statuses.send_pending(&to, false, &mut env.fx(at(40)));
    assert_eq!(drain_sent(&mut env), [(2, vec![1, 4, 5, 6, 7], 0), (3, vec![1, 4, 5, 6, 7], 0)]);
    statuses.set("two".into(), &mut env.fx(at(50)));
    statuses.set("three".into(), &mut env.fx(at(51)));
    statuses.send_pending(&to, false, &mut env.fx(at(90)));
    assert_eq!(drain_sent(&mut env), [(2, Vec::new(), 1), (3, Vec::new(), 1)]);
    // Node 0 becomes the aggregator, with peer 3 as the next hop.
    let mut lower = alive(&[0, 2, 3]);
    set_members(&mut statuses, &lower, at(90));
    statuses.trees.connected(peer(5));
    statuses.trees.on_first_delivery(peer(0).node, peer(3));
    statuses.set("four".into(), &mut env.fx(at(91)));
    statuses.send_pending(&[peer(3), peer(5)], false, &mut env.fx(at(131)));
    assert_eq!(drain_sent(&mut env), [(3, Vec::new(), 1)]);
    // A node that shuts down floods its full record, because it cannot serve requests later.
    statuses.set("five".into(), &mut env.fx(at(132)));
    statuses.send_pending(&[peer(3), peer(5)], true, &mut env.fx(at(132)));
    assert_eq!(drain_sent(&mut env), [(3, vec![1], 0), (5, vec![1], 0)]);
    lower.remove(&peer(0).node);
    set_members(&mut statuses, &lower, at(200));
    assert_eq!(statuses.aggregator, peer(1).node);
}

#[test]
fn batches_of_an_aggregator_from_a_restored_disk_are_no_duplicates() {
    let (mut env, all) = (TestEnv::new(), alive(&[0, 2]));
    let mut statuses = Statuses::new(peer(1), false);
    set_members(&mut statuses, &all, Time::ZERO);
    // Each batch has a newer record of node 2, so that a duplicate shows.
    for (seq, (boot, number, expected)) in (1..).zip([(5, 9, 1), (3, 1, 2), (5, 9, 2), (3, 2, 4)]) {
        let full = vec![NodeStatus { seq, ..status(2) }];
        let updates = crate::wire::changes::StatusUpdates { full, changes: Vec::new() };
        let batch = (Peer { boot, ..peer(0) }, number, updates);
        statuses.on_batch(peer(2), batch, &[], &all, &mut env.fx(Time::ZERO));
        assert_eq!(statuses.get(&peer(2).node).unwrap().seq, expected);
    }
}

#[test]
fn requested_record_is_forwarded_to_aggregator() {
    let (mut env, all) = (TestEnv::new(), alive(&[0, 2, 3]));
    let mut statuses = Statuses::new(peer(1), false);
    set_members(&mut statuses, &all, Time::ZERO);
    statuses.trees.connected(peer(2));
    statuses.trees.on_first_delivery(peer(0).node, peer(2));
    statuses.on_records(peer(3), vec![status(3)], &all, &mut env.fx(Time::ZERO));
    statuses.send_pending(&[peer(2), peer(3)], false, &mut env.fx(Time::ZERO));
    assert_eq!(drain_sent(&mut env), [(2, vec![3], 0)]);
}

#[test]
fn own_record_is_pushed_to_peer_without_it() {
    let (mut env, mut statuses) = (TestEnv::new(), Statuses::new(peer(1), false));
    statuses.set("lost on its way".into(), &mut env.fx(Time::ZERO));
    statuses.send_pending(&[], false, &mut env.fx(Time::ZERO));
    statuses.on_versions(peer(2), &[], &mut env.fx(Time::ZERO.plus(PROPAGATION_TIME)));
    assert_eq!(drain_sent(&mut env), [(2, vec![1], 0)]);
}

/// Delivers messages between two nodes until none remain. Returns the message count.
fn exchange(
    nodes: &mut [(Statuses, BTreeMap<NodeId, Member>)],
    mut env: TestEnv,
    now: Time,
) -> usize {
    let mut count = 0;
    while let Some(output) = (!env.out.is_empty()).then(|| env.out.remove(0)) {
        let Output::Send { to, frame: Frame { body, .. }, .. } = output else { continue };
        count += 1;
        let (to, from) = (usize::from(to.node.0[0]) - 1, peer(3 - to.node.0[0]));
        let ((statuses, alive), fx) = (&mut nodes[to], &mut env.fx(now));
        match body {
            Body::StatusChecksum { sum, ranges } => statuses.on_checksum(from, sum, &ranges, fx),
            Body::StatusVersions(versions) => statuses.on_versions(from, &versions, fx),
            Body::StatusRequest(ids) => statuses.on_request(from, &ids, fx),
            Body::Status(records) => statuses.on_records(from, records, alive, fx),
            Body::PackedStatusBatch { aggregator, number, packed } => {
                let updates = packed.unpack().unwrap();
                statuses.on_batch(from, (aggregator, number, updates), &[], alive, fx);
            }
            other => panic!("{other:?}"),
        }
    }
    count
}

#[test]
fn missing_records_are_detected_and_requested() {
    let node = |n: u8, initial: &[u8]| {
        let (mut statuses, mut env) = (Statuses::new(peer(n), false), TestEnv::new());
        let all = alive(&[3 - n, 4, 5, 6]);
        statuses.trees.connected(peer(3 - n));
        statuses.set("own".into(), &mut env.fx(Time::ZERO));
        for n in initial {
            let records = vec![status(*n)];
            statuses.on_records(peer(9), records, &all, &mut env.fx(Time::ZERO));
        }
        statuses.send_pending(&[], false, &mut env.fx(Time::ZERO));
        (statuses, all)
    };
    let mut nodes = [node(1, &[4, 5]), node(2, &[5, 6])];
    for from in [0, 1, 0, 1] {
        let mut env = TestEnv::new();
        let (statuses, _) = &nodes[from];
        statuses.send_checksum(peer(2 - u8::try_from(from).unwrap()), &mut env.fx(Time::ZERO));
        exchange(&mut nodes, env, Time::ZERO);
        nodes.iter_mut().for_each(|(statuses, _)| {
            statuses.send_pending(&[], false, &mut TestEnv::new().fx(Time::ZERO));
        });
    }
    for (statuses, _) in &nodes {
        let known: Vec<u8> = [1, 2, 4, 5, 6]
            .into_iter()
            .filter(|n| statuses.get(&peer(*n).node).is_some())
            .collect();
        assert_eq!(known, [1, 2, 4, 5, 6]);
    }
    // A delta against a base that the receiver never had.
    let mut env = TestEnv::new();
    nodes[0].0.set("two".into(), &mut env.fx(Time::ZERO));
    nodes[0].0.send_pending(&[], false, &mut env.fx(Time::ZERO));
    nodes[0].0.set("three".into(), &mut env.fx(Time::ZERO));
    env.out.clear();
    nodes[0].0.send_pending(&[peer(2)], false, &mut env.fx(Time::ZERO));
    let later = Time::from_millis(1_000);
    assert_eq!(exchange(&mut nodes, env, later), 3, "delta, request and response");
    let received = nodes[1].0.get(&peer(1).node).unwrap();
    assert_eq!((received.bytes.as_ref(), received.seq), (&b"three"[..], 3));
}

/// This state arises when the aggregator crashes before broadcasting both nodes' updates.
#[test]
fn mutually_ahead_nodes_have_different_checksums() {
    let sum = |records: [(u8, u64); 2]| {
        let (mut env, mut statuses) = (TestEnv::new(), Statuses::new(peer(0), false));
        let all = alive(&records.map(|(n, _)| n));
        let received = records.map(|(n, seq)| NodeStatus { seq, ..status(n) }).to_vec();
        statuses.on_records(peer(1), received, &all, &mut env.fx(Time::ZERO));
        statuses.send_checksum(peer(1), &mut env.fx(Time::ZERO));
        match env.out.pop() {
            Some(Output::Send {
                frame: Frame { body: Body::StatusChecksum { sum, .. }, .. },
                ..
            }) => sum,
            other => panic!("{other:?}"),
        }
    };
    for n in 1..u8::MAX {
        for seq in 1..20 {
            let (one, other) = ([(n, seq + 1), (n + 1, seq)], [(n, seq), (n + 1, seq + 1)]);
            assert_ne!(sum(one), sum(other), "{one:?} and {other:?}");
        }
    }
}

#[test]
fn non_member_is_down_only_after_grace_period() {
    let mut env = TestEnv::new();
    let mut statuses = Statuses::new(peer(1), false);
    let at = |seconds| Time::ZERO.plus(Duration::from_secs(seconds));
    let records = vec![status(2), status(3)];
    statuses.on_records(peer(2), records, &alive(&[2]), &mut env.fx(at(0)));
    set_members(&mut statuses, &alive(&[2]), at(0));
    assert_eq!(down(&statuses, at(0)), []);
    set_members(&mut statuses, &alive(&[2]), at(6));
    assert_eq!(down(&statuses, at(6)), [(3, 6)]);
    // A former member is down immediately.
    set_members(&mut statuses, &alive(&[3]), at(7));
    assert_eq!(down(&statuses, at(8)), [(2, 1)]);
}

#[test]
fn down_nodes_are_sent_to_new_peers_and_expire_consistently() {
    let mut env = TestEnv::new();
    let at = |seconds| Time::ZERO.plus(Duration::from_secs(seconds));
    let mut old = Statuses::new(peer(1), false);
    old.on_records(peer(3), vec![status(3)], &alive(&[3]), &mut env.fx(at(0)));
    set_members(&mut old, &alive(&[3]), at(0));
    set_members(&mut old, &alive(&[]), at(100));
    old.on_connected(peer(2), &mut env.fx(at(3_000)));
    let records = env.out.drain(..).find_map(|output| match output {
        Output::Send { frame: Frame { body: Body::Missing(records), .. }, .. } => Some(records),
        _ => None,
    });
    let records = records.unwrap();
    let mut new = Statuses::new(peer(2), false);
    new.on_down_nodes(peer(1), records.clone(), &alive(&[1]), &mut env.fx(at(5)));
    assert_eq!(down(&new, at(6)), [(3, 2_901)]);
    let observed = |statuses: &Statuses| statuses.table.down().any(|(_, down)| down.was_member());
    assert!(observed(&old) && !observed(&new), "a report is not an observation");
    // The node rejoins, and a stale report is ignored.
    set_members(&mut new, &alive(&[1, 3]), at(7));
    new.on_down_nodes(peer(1), records, &alive(&[1, 3]), &mut env.fx(at(8)));
    assert_eq!(down(&new, at(8)), []);
    let long = vec![Missing { down_ms: 3_600_000, status: status(4) }];
    new.on_down_nodes(peer(1), long, &alive(&[1, 3]), &mut env.fx(at(9)));
    assert_eq!(down(&new, at(9)), []);
    set_members(&mut old, &alive(&[]), at(3_700));
    assert_eq!(down(&old, at(3_700)), []);
}

#[test]
fn down_ephemeral_node_expires_early_and_is_not_reported() {
    let (mut env, mut statuses) = (TestEnv::new(), Statuses::new(peer(1), false));
    let at = |seconds| Time::ZERO.plus(Duration::from_secs(seconds));
    let records = vec![NodeStatus { is_ephemeral: true, ..status(3) }];
    statuses.on_records(peer(3), records, &alive(&[3]), &mut env.fx(at(0)));
    set_members(&mut statuses, &alive(&[]), at(10));
    assert_eq!(down(&statuses, at(69)), [(3, 59)]);
    statuses.on_connected(peer(2), &mut env.fx(at(11)));
    assert!(!format!("{:?}", env.out).contains("Missing"));
    statuses.table.expire(at(70));
    assert_eq!(statuses.get(&peer(3).node), None);
}

/// Two of the nodes have colliding boot ids.
#[test]
fn large_fleet_lists_only_differing_ranges() {
    let record = |n: u32, seq| {
        let mut node = NodeId([9; 16]);
        node.0[..4].copy_from_slice(&n.max(1).wrapping_mul(2_654_435_761).to_le_bytes());
        node.0[4] = u8::from(n == 0);
        NodeStatus { node, seq, ..status(0) }
    };
    let node = |n: u8, records: Vec<NodeStatus>| {
        let mut statuses = Statuses::new(peer(n), false);
        records.into_iter().for_each(|one| drop(statuses.table.insert(one, true, Time::ZERO)));
        (statuses, alive(&[]))
    };
    let all = |first| (first..5_000).map(|n| record(n, if n == 0 { 1 } else { 7 })).collect();
    let (mut nodes, mut env) = ([node(1, all(1)), node(2, all(0))], TestEnv::new());
    nodes[0].0.send_checksum(peer(2), &mut env.fx(Time::ZERO));
    let Some(Output::Send {
        frame: Frame { body: Body::StatusChecksum { sum, ranges }, .. }, ..
    }) = env.out.pop()
    else {
        panic!("no checksum");
    };
    nodes[1].0.on_checksum(peer(1), sum, &ranges, &mut env.fx(Time::ZERO));
    let [Output::Send { frame: Frame { body: Body::StatusVersions(listed), .. }, .. }] =
        &env.out[..]
    else {
        panic!("{:?}", env.out);
    };
    assert!(listed.len() < 100, "{}", listed.len());
    exchange(&mut nodes, env, Time::ZERO);
    assert_eq!(nodes[0].0.get(&record(0, 1).node), Some(&record(0, 1)));
}

/// Peers compare these checksums, so they must equal those of release 0.5.1.
#[test]
fn golden_range_checksum() {
    let mut sums = table::Checksums([0; 64]);
    sums.add(&status(200));
    assert_eq!(sums.0[50], 0xa02d_f349_b93d_eab9);
}

/// Sends the pending details of `from`, and returns each frame with its recipient.
fn send_details(from: &mut Statuses) -> Vec<(u8, Vec<crate::wire::changes::Details>, bool)> {
    let mut env = TestEnv::new();
    from.send_details(&alive(&[0, 1, 2, 3]), &mut env.fx(Time::ZERO));
    let sent = env.out.drain(..).filter_map(|output| match output {
        Output::Send {
            to,
            frame: Frame { body: Body::StatusDetails { all, is_final }, .. },
            ..
        } => Some((to.node.0[0], all, is_final)),
        _ => None,
    });
    sent.collect()
}

#[test]
fn details_reach_only_the_recipients_and_only_with_their_record() {
    let (mut env, all) = (TestEnv::new(), alive(&[0, 1, 2, 3]));
    let fx = &mut env.fx(Time::ZERO);
    let mut nodes = [0, 1, 2].map(|n| Statuses::new(peer(n), false));
    for node in &mut nodes {
        set_members(node, &all, Time::ZERO);
        node.set("first record".into(), fx);
        node.set_details("first record".into(), vec![peer(1).node], fx);
    }
    let [aggregator, recipient, sender] = &mut nodes;
    sender.trees.connected(peer(0));
    sender.trees.on_first_delivery(peer(0).node, peer(0));
    assert_eq!(send_details(sender), [], "details that equal the record");
    for node in [&mut *aggregator, &mut *recipient] {
        node.merge(peer(2), vec![sender.own.clone()], true, &all, fx);
    }

    sender.set("second record".into(), fx);
    sender.set_details("second record, 7".into(), vec![peer(1).node], fx);
    let [(0, early, false)] = &send_details(sender)[..] else { panic!("not sent to the parent") };
    sender.set_details("second record, 8".into(), vec![peer(1).node], fx);
    let [(0, late, false)] = &send_details(sender)[..] else { panic!("not sent to the parent") };
    aggregator.on_details(late.clone(), false, fx);
    let [(1, relayed, true)] = &send_details(aggregator)[..] else { panic!("not relayed") };
    recipient.on_details(relayed.clone(), true, fx);
    recipient.on_details(early.clone(), true, fx);
    recipient.expire_details();
    assert_eq!(recipient.details(&peer(2).node), None, "the record has not arrived");

    for node in [&mut *aggregator, &mut *recipient] {
        node.merge(peer(2), vec![sender.own.clone()], true, &all, fx);
    }
    assert_eq!(recipient.details(&peer(2).node), Some((2, "second record, 8".into())));
    assert_eq!((aggregator.details(&peer(2).node), send_details(recipient)), (None, Vec::new()));

    sender.set("third record".into(), fx);
    recipient.merge(peer(2), vec![sender.own.clone()], true, &all, fx);
    assert_eq!(recipient.details(&peer(2).node), None, "the details have lapsed");
}
