//! Tests of status replication between a few nodes.

use super::*;
use crate::frame::Frame;
use crate::fx::Surroundings;
use crate::output::Output;

fn peer(n: u8) -> Peer {
    Peer { node: NodeId([n; 16]), boot: 1 }
}

fn alive(nodes: &[u8]) -> BTreeMap<NodeId, Member> {
    let addr: crate::address::Address = "localhost:1".parse().unwrap();
    let member = |n: &u8| (peer(*n).node, Member { peer: peer(*n), addr: addr.clone() });
    nodes.iter().map(member).collect()
}

fn members(statuses: &mut Statuses, alive: &BTreeMap<NodeId, Member>, now: Time) {
    statuses.members((0..10).map(|n| peer(n).node), alive, now);
    statuses.table.expire(now);
}

fn status(n: u8) -> NodeStatus {
    NodeStatus { node: peer(n).node, boot: 1, seq: 1, bytes: Bytes::new(), is_ephemeral: false }
}

fn down(statuses: &Statuses, now: Time) -> Vec<(u8, u64)> {
    statuses.table.down().map(|(s, down)| (s.node.0[0], down.lasts(now).as_secs())).collect()
}

/// To whom what of whom was told: whole records, and changes.
fn told(around: &mut Surroundings) -> Vec<(u8, Vec<u8>, usize)> {
    let said = |to: Peer, sayings: crate::changes::Sayings| {
        let whole = sayings.whole.iter().map(|status| status.node.0[0]).collect();
        (to.node.0[0], whole, sayings.changes.len())
    };
    let sent = around.out.drain(..).filter_map(|output| match output {
        Output::Send { to, frame: Frame { body, .. }, .. } => match body {
            Body::Status(told) => {
                Some((to.node.0[0], told.iter().map(|status| status.node.0[0]).collect(), 0))
            }
            Body::PackedBulletin { packed, .. } => Some(said(to, packed.unpack().unwrap())),
            Body::Changes(sayings) => Some(said(to, sayings)),
            _ => None,
        },
        _ => None,
    });
    sent.collect()
}

#[test]
fn news_gather_and_go_as_changes() {
    let mut around = Surroundings::new();
    let at = |ms| Time::ZERO.plus(Duration::from_millis(ms));
    let (mut statuses, to) = (Statuses::new(peer(1), false), [peer(2), peer(3)]);
    to.into_iter().for_each(|to| statuses.trees.connected(to));
    let all = alive(&[2, 3, 4, 5, 6, 7]);
    statuses.set("one".into(), &mut around.fx(at(0)));
    for n in 4..8 {
        statuses.heard(peer(2), vec![status(n)], false, &all, &mut around.fx(at(1)));
    }
    assert_eq!(told(&mut around), []);
    statuses.gathered(&to, false, &mut around.fx(at(40)));
    assert_eq!(told(&mut around), [(2, vec![1, 4, 5, 6, 7], 0), (3, vec![1, 4, 5, 6, 7], 0)]);
    statuses.set("two".into(), &mut around.fx(at(50)));
    statuses.set("three".into(), &mut around.fx(at(51)));
    statuses.gathered(&to, false, &mut around.fx(at(90)));
    assert_eq!(told(&mut around), [(2, Vec::new(), 1), (3, Vec::new(), 1)]);
    // Another one tells everybody: it is on the way to it that the third peer is.
    let mut lower = alive(&[0, 2, 3]);
    members(&mut statuses, &lower, at(90));
    statuses.trees.connected(peer(5));
    statuses.trees.first(peer(0).node, peer(3));
    statuses.set("four".into(), &mut around.fx(at(91)));
    statuses.gathered(&[peer(3), peer(5)], false, &mut around.fx(at(131)));
    assert_eq!(told(&mut around), [(3, Vec::new(), 1)]);
    // Nobody tells it for a node that ends, or can ask it.
    statuses.set("five".into(), &mut around.fx(at(132)));
    statuses.gathered(&[peer(3), peer(5)], true, &mut around.fx(at(132)));
    assert_eq!(told(&mut around), [(3, vec![1], 0), (5, vec![1], 0)]);
    lower.remove(&peer(0).node);
    members(&mut statuses, &lower, at(200));
    assert_eq!(statuses.teller, peer(1).node);
}

#[test]
fn a_record_that_was_asked_for_goes_on_to_the_teller() {
    let (mut around, all) = (Surroundings::new(), alive(&[0, 2, 3]));
    let mut statuses = Statuses::new(peer(1), false);
    members(&mut statuses, &all, Time::ZERO);
    statuses.trees.connected(peer(2));
    statuses.trees.first(peer(0).node, peer(2));
    statuses.told(peer(3), vec![status(3)], &all, &mut around.fx(Time::ZERO));
    statuses.gathered(&[peer(2), peer(3)], false, &mut around.fx(Time::ZERO));
    assert_eq!(told(&mut around), [(2, vec![3], 0)]);
}

#[test]
fn a_peer_that_lacks_our_own_record_is_told_it() {
    let (mut around, mut statuses) = (Surroundings::new(), Statuses::new(peer(1), false));
    statuses.set("lost on its way".into(), &mut around.fx(Time::ZERO));
    statuses.gathered(&[], false, &mut around.fx(Time::ZERO));
    statuses.others_know(peer(2), &[], &mut around.fx(Time::ZERO.plus(TOLD_WITHIN)));
    assert_eq!(told(&mut around), [(2, vec![1], 0)]);
}

/// Carries what nodes say to each other, until all is quiet.
fn talk(
    nodes: &mut [(Statuses, BTreeMap<NodeId, Member>)],
    mut around: Surroundings,
    now: Time,
) -> usize {
    let mut count = 0;
    while let Some(output) = (!around.out.is_empty()).then(|| around.out.remove(0)) {
        let Output::Send { to, frame: Frame { body, .. }, .. } = output else { continue };
        count += 1;
        let (to, from) = (usize::from(to.node.0[0]) - 1, peer(3 - to.node.0[0]));
        let ((statuses, alive), fx) = (&mut nodes[to], &mut around.fx(now));
        match body {
            Body::StatusSum { sum, ranges } => statuses.compared(from, sum, &ranges, fx),
            Body::StatusKnown(places) => statuses.others_know(from, &places, fx),
            Body::StatusAsk(runs) => statuses.asked_for(from, &runs, fx),
            Body::Status(told) => statuses.told(from, told, alive, fx),
            Body::PackedBulletin { teller, number, packed } => {
                let sayings = packed.unpack().unwrap();
                statuses.bulletin(from, (teller, number, sayings), &[], alive, fx);
            }
            other => panic!("{other:?}"),
        }
    }
    count
}

#[test]
fn who_lacks_a_record_finds_out_and_asks_for_it() {
    let node = |n: u8, knows: &[u8]| {
        let (mut statuses, mut around) = (Statuses::new(peer(n), false), Surroundings::new());
        let all = alive(&[3 - n, 4, 5, 6]);
        statuses.trees.connected(peer(3 - n));
        statuses.set("own".into(), &mut around.fx(Time::ZERO));
        for n in knows {
            let told = vec![status(*n)];
            statuses.told(peer(9), told, &all, &mut around.fx(Time::ZERO));
        }
        statuses.gathered(&[], false, &mut around.fx(Time::ZERO));
        (statuses, all)
    };
    let mut nodes = [node(1, &[4, 5]), node(2, &[5, 6])];
    for from in [0, 1, 0, 1] {
        let mut around = Surroundings::new();
        let (statuses, _) = &nodes[from];
        statuses.compare(peer(2 - u8::try_from(from).unwrap()), &mut around.fx(Time::ZERO));
        talk(&mut nodes, around, Time::ZERO);
        nodes.iter_mut().for_each(|(statuses, _)| {
            statuses.gathered(&[], false, &mut Surroundings::new().fx(Time::ZERO));
        });
    }
    for (statuses, _) in &nodes {
        let known: Vec<u8> =
            [1, 2, 4, 5, 6].into_iter().filter(|n| statuses.of(&peer(*n).node).is_some()).collect();
        assert_eq!(known, [1, 2, 4, 5, 6]);
    }
    // A change that is made from a record that the other one never had.
    let mut around = Surroundings::new();
    nodes[0].0.set("two".into(), &mut around.fx(Time::ZERO));
    nodes[0].0.gathered(&[], false, &mut around.fx(Time::ZERO));
    nodes[0].0.set("three".into(), &mut around.fx(Time::ZERO));
    around.out.clear();
    nodes[0].0.gathered(&[peer(2)], false, &mut around.fx(Time::ZERO));
    let later = Time::from_millis(1_000);
    assert_eq!(talk(&mut nodes, around, later), 3, "the change, the question and the answer");
    let heard = nodes[1].0.of(&peer(1).node).unwrap();
    assert_eq!((heard.bytes.as_ref(), heard.seq), (&b"three"[..], 3));
}

/// As two nodes are when the teller has died with their last words.
#[test]
fn nodes_that_are_ahead_of_each_other_have_different_sums() {
    let sum = |records: [(u8, u64); 2]| {
        let (mut around, mut statuses) = (Surroundings::new(), Statuses::new(peer(0), false));
        let all = alive(&records.map(|(n, _)| n));
        let told = records.map(|(n, seq)| NodeStatus { seq, ..status(n) }).to_vec();
        statuses.told(peer(1), told, &all, &mut around.fx(Time::ZERO));
        statuses.compare(peer(1), &mut around.fx(Time::ZERO));
        match around.out.pop() {
            Some(Output::Send {
                frame: Frame { body: Body::StatusSum { sum, .. }, .. }, ..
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
fn who_has_just_joined_is_not_down_and_who_never_does_is() {
    let mut around = Surroundings::new();
    let mut statuses = Statuses::new(peer(1), false);
    let at = |seconds| Time::ZERO.plus(Duration::from_secs(seconds));
    let told = vec![status(2), status(3)];
    statuses.told(peer(2), told, &alive(&[2]), &mut around.fx(at(0)));
    members(&mut statuses, &alive(&[2]), at(0));
    assert_eq!(down(&statuses, at(0)), []);
    members(&mut statuses, &alive(&[2]), at(6));
    assert_eq!(down(&statuses, at(6)), [(3, 6)]);
    // One that was a member is missed at once.
    members(&mut statuses, &alive(&[3]), at(7));
    assert_eq!(down(&statuses, at(8)), [(2, 1)]);
}

#[test]
fn who_is_missing_is_told_to_newcomers_with_its_age_and_forgotten_by_all_at_once() {
    let mut around = Surroundings::new();
    let at = |seconds| Time::ZERO.plus(Duration::from_secs(seconds));
    let mut old = Statuses::new(peer(1), false);
    old.told(peer(3), vec![status(3)], &alive(&[3]), &mut around.fx(at(0)));
    members(&mut old, &alive(&[3]), at(0));
    members(&mut old, &alive(&[]), at(100));
    old.greet(peer(2), &mut around.fx(at(3_000)));
    let told = around.out.drain(..).find_map(|output| match output {
        Output::Send { frame: Frame { body: Body::Missing(told), .. }, .. } => Some(told),
        _ => None,
    });
    let told = told.unwrap();
    let mut new = Statuses::new(peer(2), false);
    new.told_missing(peer(1), told.clone(), &alive(&[1]), &mut around.fx(at(5)));
    assert_eq!(down(&new, at(6)), [(3, 2_901)]);
    let witnessed = |statuses: &Statuses| statuses.table.down().any(|(_, down)| down.was_member());
    assert!(witnessed(&old) && !witnessed(&new), "what others tell is no witness");
    // It is back, and a peer that has not noticed changes nothing.
    members(&mut new, &alive(&[1, 3]), at(7));
    new.told_missing(peer(1), told, &alive(&[1, 3]), &mut around.fx(at(8)));
    assert_eq!(down(&new, at(8)), []);
    let long = vec![Missing { down_ms: 3_600_000, status: status(4) }];
    new.told_missing(peer(1), long, &alive(&[1, 3]), &mut around.fx(at(9)));
    assert_eq!(down(&new, at(9)), []);
    members(&mut old, &alive(&[]), at(3_700));
    assert_eq!(down(&old, at(3_700)), []);
}

#[test]
fn an_ephemeral_node_is_missed_for_a_minute_and_not_reported_to_newcomers() {
    let (mut around, mut statuses) = (Surroundings::new(), Statuses::new(peer(1), false));
    let at = |seconds| Time::ZERO.plus(Duration::from_secs(seconds));
    let told = vec![NodeStatus { is_ephemeral: true, ..status(3) }];
    statuses.told(peer(3), told, &alive(&[3]), &mut around.fx(at(0)));
    members(&mut statuses, &alive(&[]), at(10));
    assert_eq!(down(&statuses, at(69)), [(3, 59)]);
    statuses.greet(peer(2), &mut around.fx(at(11)));
    assert!(!format!("{:?}", around.out).contains("Missing"));
    statuses.table.expire(at(70));
    assert_eq!(statuses.of(&peer(3).node), None);
}

/// Two of them share the short name of their run.
#[test]
fn in_a_large_fleet_only_the_ranges_that_differ_are_listed() {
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
    let (mut nodes, mut around) = ([node(1, all(1)), node(2, all(0))], Surroundings::new());
    nodes[0].0.compare(peer(2), &mut around.fx(Time::ZERO));
    let Some(Output::Send { frame: Frame { body: Body::StatusSum { sum, ranges }, .. }, .. }) =
        around.out.pop()
    else {
        panic!("no sum");
    };
    nodes[1].0.compared(peer(1), sum, &ranges, &mut around.fx(Time::ZERO));
    let [Output::Send { frame: Frame { body: Body::StatusKnown(listed), .. }, .. }] =
        &around.out[..]
    else {
        panic!("{:?}", around.out);
    };
    assert!(listed.len() < 100, "{}", listed.len());
    talk(&mut nodes, around, Time::ZERO);
    assert_eq!(nodes[0].0.of(&record(0, 1).node), Some(&record(0, 1)));
}

/// Peers compare these checksums, so they must equal those of release 0.5.1.
#[test]
fn golden_range_checksum() {
    let mut sums = table::Sums([0; 64]);
    sums.add(&status(200));
    assert_eq!(sums.0[50], 0xa02d_f349_b93d_eab9);
}
