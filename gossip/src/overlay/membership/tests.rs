//! Tests of one node's failure detector against scripted peers.

use foca::Identity as _;

use super::lists::Entry;
use super::*;
use crate::interface::effects::TestEnv;

fn identity(n: u8) -> Identity {
    let addr = std::net::SocketAddr::from(([127, 0, 0, n], 7_601)).into();
    Identity { peer: Peer { node: NodeId([n; 16]), boot: 1 }, rejoins: 0, addr }
}

/// Node 1 of a fleet, connected to its ring neighbors.
struct Node {
    membership: Membership,
    env: TestEnv,
    now: Time,
    contacted: BTreeSet<u8>,
}

impl Node {
    fn new(count: u8) -> Node {
        let env = TestEnv::new();
        let membership = Membership::new(&env.config, identity(1).peer, 1);
        let mut node = Node { membership, env, now: Time::ZERO, contacted: BTreeSet::new() };
        for id in [2, 3, count].map(identity) {
            node.membership.open.insert(id.peer, id.addr);
        }
        node.learn((2..=count).map(|n| Entry::alive(identity(n))).collect());
        node
    }

    fn learn(&mut self, entries: Vec<Entry>) {
        self.membership.apply_entries(entries, true);
        self.membership.drain(&mut self.env.fx(self.now));
    }

    /// Runs until `millis`. The `silent` peers send frames, but no acknowledgments.
    fn run(&mut self, millis: u64, silent: &[u8]) {
        while self.now < Time::from_millis(millis) {
            self.now = self.now.plus(Duration::from_millis(10));
            for output in std::mem::take(&mut self.env.out) {
                let (membership, fx) = (&mut self.membership, &mut self.env.fx(self.now));
                match output {
                    Output::Send { to, .. } => {
                        let n = to.node.0[0];
                        self.contacted.insert(n);
                        let message = if silent.contains(&n) {
                            foca::Message::Ping(0)
                        } else {
                            foca::Message::Ack(0)
                        };
                        let header = foca::Header {
                            src: identity(n),
                            src_incarnation: 0,
                            dst: identity(1),
                            message,
                        };
                        membership.on_frame(
                            &to,
                            &Body::Swim(encode(&header, &[0, 0]).unwrap()),
                            fx.now,
                        );
                    }
                    Output::Arm { at, .. } if at > fx.now => fx.out.push(output),
                    Output::Arm { token, .. } => match fx.take_timer(token) {
                        Some(Due::Swim(timer)) => {
                            _ = membership.on_timer(timer, |_, _| Vec::new(), fx)
                        }
                        Some(Due::Probe(peer, at)) => _ = membership.on_probe_timer(peer, at, fx),
                        _ => membership.gossip(fx),
                    },
                    _ => {}
                }
            }
        }
    }

    fn has(&self, n: u8) -> bool {
        self.membership.is_member(&identity(n).peer)
    }
}

#[test]
fn consecutive_failures_are_detected_one_period_apart() {
    let mut node = Node::new(100);
    for (millis, expected) in
        [(10_000, [true, true]), (13_500, [false, true]), (15_500, [false, false])]
    {
        node.run(millis, &[2, 3]);
        assert_eq!([node.has(2), node.has(3)], expected, "at {millis} ms");
    }
}

#[test]
fn often_paused_node_redials_a_silent_seed_early_and_declares_it_down_late() {
    let (mut node, seed) = (Node::new(8), identity(2));
    node.membership.seeds.insert(seed.addr, Some(seed.peer));
    for round in 1..=12 {
        node.now = node.now.plus(Duration::from_secs(3));
        node.env.fx(node.now).pending.health.record_lag(Duration::from_secs(3), node.now);
        node.run(round * 10_000, &[2]);
        node.membership.contact_seeds(&mut node.env.fx(node.now));
        assert!(matches!(node.env.out.last(), Some(Output::DialSeed { .. })));
        assert!(round > 4 || node.has(2));
    }
    assert!(!node.has(2));
}

#[test]
fn overloaded_node_redials_a_shared_seed_whose_responder_is_no_ring_neighbor() {
    for (silent, is_redialed) in [(&[][..], false), (&[3], true)] {
        let (mut node, seed) = (Node::new(100), identity(200).addr);
        node.env.config.seeds.push(seed.clone());
        node.membership.seeds.insert(seed, Some(identity(3).peer));
        node.env.fx(node.now).pending.health.record_lag(Duration::from_secs(1), node.now);
        node.run(9_000, silent);
        assert_eq!(node.membership.contact_seeds(&mut node.env.fx(node.now)), is_redialed);
    }
}

#[test]
fn joins_and_restarts_in_a_large_fleet_need_no_new_connections() {
    let mut node = Node::new(100);
    let earlier_boot = |id: Identity| Identity { peer: Peer { boot: 0, ..id.peer }, ..id };
    node.learn((2..=100).map(identity).map(earlier_boot).map(Entry::down).collect());
    node.run(30_000, &[]);
    assert_eq!(node.contacted, [2, 3, 100].into());
}

#[test]
fn overloaded_node_keeps_a_wrongly_declared_member_until_it_rejoins() {
    let mut node = Node::new(8);
    node.env.fx(node.now).pending.health.record_lag(Duration::from_secs(1), node.now);
    node.learn([5, 6].map(identity).map(Entry::down).into());
    node.run(3_000, &[6]);
    assert!(node.has(5) && node.has(6));
    node.learn(vec![Entry::alive(identity(5).renew().unwrap())]);
    node.run(6_000, &[6]);
    assert!(node.has(5) && !node.has(6));
}

#[test]
fn renewed_identity_always_wins() {
    let peer = Peer { node: NodeId([1; 16]), boot: 1 };
    let mut id = Identity { peer, rejoins: 0, addr: "localhost:1".parse().unwrap() };
    for rejoins in 1..=10_000 {
        let next = id.renew().unwrap();
        assert!(next.rejoins == rejoins && next.win_addr_conflict(&id));
        assert!(!id.win_addr_conflict(&next));
        id = next;
    }
}
