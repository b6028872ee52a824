//! Selects the members that watch the coordinator: the first few, ranked by the hash of their id.
//!
//! Each member gossips whether it reaches the coordinator and decides locally from the reports it has
//! received, so both sides of a partition have watchers. A working watcher continues until enough
//! higher-ranked members are working, so a handover leaves no gap. A watcher that cannot reach the
//! coordinator for a while yields to the next members in turn, so even a long outage costs the coordinator
//! only a few connections.

use std::time::Duration;

use cairn_gossip::{NodeId, Time};
use cairn_merkle::Digest;

use crate::report::Sight;

/// How many members watch. Odd only for people: etcd elects, they do not vote. Five survive two
/// failures that nobody has noticed yet, and cost etcd as much as a small fleet.
pub const WATCHERS: usize = 5;
/// How long a watcher may be without its coordinator before the next member tries: longer than an
/// ordinary election in etcd (1 to 2 s).
const PATIENCE: Duration = Duration::from_secs(5);
/// How long a member that tried in vain leaves it to others while one of them works.
const REST: Duration = Duration::from_secs(60);

/// Whether this node watches, and since when in vain.
#[derive(Debug)]
pub(super) struct Watchers {
    node: NodeId,
    keyless: bool,
    watches: bool,
    reaches: bool,
    /// Since when it watches and is not answered.
    silent_since: Option<Time>,
    failures: u32,
    failed_at: Time,
}

impl Watchers {
    pub(super) fn new(node: NodeId, keyless: bool) -> Watchers {
        Watchers {
            node,
            keyless,
            watches: false,
            reaches: false,
            silent_since: None,
            failures: 0,
            failed_at: Time::ZERO,
        }
    }

    /// Records whether this node lacks a usable `controller.key`.
    pub(super) fn set_keyless(&mut self, keyless: bool) {
        self.keyless = keyless;
    }

    /// What the others are told; who leads is known elsewhere.
    pub(super) fn sight(&self, leads: bool) -> Sight {
        Sight { reaches: self.reaches, leads, failures: self.failures, keyless: self.keyless }
    }

    /// Whether this node stands for leader while it watches: without `controller.key` only when nobody
    /// does who has it.
    pub(super) fn stands(&self, others: &[(NodeId, Sight)]) -> bool {
        !self.keyless || !others.iter().any(|(_, sight)| sight.reaches && !sight.keyless)
    }

    /// Decides anew. `answered`: the watch, if there is one, stands. `others` are the live members
    /// that have a coordinator in their settings.
    pub(super) fn decide(&mut self, answered: bool, others: &[(NodeId, Sight)], now: Time) -> bool {
        if self.watches {
            self.heard(answered, others.len(), now);
        } else if now.since(self.failed_at) >= REST && others.iter().any(|(_, at)| at.reaches) {
            self.failures = 0;
        }
        self.watches = self.comes_first(others) || self.is_needed_to_lead(others);
        if !self.watches {
            (self.reaches, self.silent_since) = (false, None);
        }
        self.watches
    }

    fn heard(&mut self, answered: bool, others_count: usize, now: Time) {
        if answered {
            (self.reaches, self.silent_since, self.failures) = (true, None, 0);
            return;
        }
        let since = *self.silent_since.get_or_insert(now);
        if now.since(since) < PATIENCE {
            return;
        }
        (self.reaches, self.silent_since) = (false, Some(now));
        // Without anybody to leave it to there is nothing to count.
        if others_count >= WATCHERS {
            self.failures = self.failures.saturating_add(1);
            self.failed_at = now;
        }
    }

    /// Whether the coordinator is back, only keyless members reach it, and this node is among the first with
    /// `controller.key`. It must not rest then: no rollout advances or rolls back without it.
    fn is_needed_to_lead(&self, others: &[(NodeId, Sight)]) -> bool {
        let with_key = || others.iter().filter(|(_, sight)| !sight.keyless);
        let own = (self.failures, rank(&self.node));
        !self.keyless
            && others.iter().any(|(_, sight)| sight.reaches)
            && !with_key().any(|(_, sight)| sight.reaches)
            && with_key().filter(|(node, sight)| (sight.failures, rank(node)) < own).count()
                < WATCHERS
    }

    fn comes_first(&self, others: &[(NodeId, Sight)]) -> bool {
        let own = (self.failures, self.keyless, rank(&self.node));
        let before = others.iter().filter(|(node, sight)| match self.reaches {
            true => sight.reaches && (sight.keyless, rank(node)) < (own.1, own.2),
            false => (sight.failures, sight.keyless, rank(node)) < own,
        });
        before.count() < WATCHERS
    }
}

/// Where a member stands in the order: by chance, and the same for everybody.
fn rank(node: &NodeId) -> Digest {
    Digest::derive("cairn 2026 coordinator watcher v1", &[&node.0])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fleet in which everybody hears everybody at once, and time passes in steps.
    struct Fleet {
        nodes: Vec<Node>,
        now: Time,
    }

    struct Node {
        watchers: Watchers,
        alive: bool,
        /// Whether it could reach the coordinator.
        sees: bool,
        /// Whether members of the other half hear it.
        side: bool,
        /// How long its watch has been open.
        open: u32,
    }

    const STEP: Duration = Duration::from_secs(1);

    impl Fleet {
        /// Nodes in the order of their ranks.
        fn new(count: u8) -> Fleet {
            let mut ids: Vec<_> = (0..count).map(|number| NodeId([number; 16])).collect();
            ids.sort_unstable_by_key(rank);
            let node = |id| {
                let watchers = Watchers::new(id, false);
                Node { watchers, alive: true, sees: true, side: true, open: 0 }
            };
            Fleet { nodes: ids.into_iter().map(node).collect(), now: Time::ZERO }
        }

        /// Time passes; returns how many watches were open at most.
        fn pass(&mut self, steps: u32) -> usize {
            let mut most = 0;
            for _ in 0..steps {
                self.now = self.now.plus(STEP);
                for index in 0..self.nodes.len() {
                    let side = self.nodes[index].side;
                    let others: Vec<_> = (0..self.nodes.len())
                        .filter(|other| *other != index)
                        .map(|other| &self.nodes[other])
                        .filter(|other| other.alive && other.side == side)
                        .map(|other| (other.watchers.node, other.watchers.sight(false)))
                        .collect();
                    let (now, node) = (self.now, &mut self.nodes[index]);
                    if node.alive {
                        let answered = node.sees && node.open > 0;
                        let watches = node.watchers.decide(answered, &others, now);
                        node.open = if watches { node.open + 1 } else { 0 };
                    }
                }
                most = most.max(self.watching().len());
            }
            most
        }

        fn watching(&self) -> Vec<usize> {
            let all = self.nodes.iter().enumerate();
            all.filter(|(_, node)| node.alive && node.open > 0).map(|(index, _)| index).collect()
        }
    }

    #[test]
    fn the_first_five_watch_however_many_there_are() {
        for (count, expect) in [(1, 1), (3, 3), (5, 5), (6, 5), (50, 5)] {
            let mut fleet = Fleet::new(count);
            fleet.pass(10);
            assert_eq!(fleet.watching(), (0..expect).collect::<Vec<_>>(), "of {count}");
            assert!(fleet.pass(100) == expect, "nobody else tries while they work");
        }
    }

    #[test]
    fn who_dies_is_followed_by_the_next_and_all_five_by_the_next_five() {
        let mut fleet = Fleet::new(12);
        fleet.pass(10);
        fleet.nodes[1].alive = false;
        fleet.pass(2);
        assert_eq!(fleet.watching(), [0, 2, 3, 4, 5]);
        for index in [0, 2, 3, 4, 5] {
            fleet.nodes[index].alive = false;
        }
        fleet.pass(2);
        assert_eq!(fleet.watching(), [6, 7, 8, 9, 10]);
        // Back again, they take over, and the others stop only then.
        fleet.nodes.iter_mut().for_each(|node| node.alive = true);
        fleet.pass(10);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn who_sees_no_coordinator_yields_after_five_seconds_and_tries_again_later() {
        let mut fleet = Fleet::new(12);
        fleet.pass(10);
        for index in [0, 3] {
            fleet.nodes[index].sees = false;
        }
        fleet.pass(4);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4], "an election in etcd changes nothing");
        fleet.pass(6);
        assert_eq!(fleet.watching(), [1, 2, 4, 5, 6]);
        // Those that work are never fewer than five, also while the others try again.
        for _ in 0..200 {
            fleet.pass(1);
            let works = fleet.watching().into_iter().filter(|index| fleet.nodes[*index].sees);
            assert_eq!(works.collect::<Vec<_>>(), [1, 2, 4, 5, 6]);
        }
        fleet.nodes.iter_mut().for_each(|node| node.sees = true);
        fleet.pass(100);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn an_outage_goes_round_and_whoever_sees_the_coordinator_finds_it() {
        let mut fleet = Fleet::new(60);
        fleet.pass(10);
        fleet.nodes.iter_mut().for_each(|node| node.sees = false);
        let most = fleet.pass(600);
        assert!(most <= 2 * WATCHERS, "{most} tried at once");
        // Only the last one's network comes back.
        fleet.nodes[59].sees = true;
        fleet.pass(90);
        assert!(fleet.watching().contains(&59), "{:?}", fleet.watching());
        fleet.nodes.iter_mut().for_each(|node| node.sees = true);
        fleet.pass(100);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn who_has_no_key_watches_after_the_others_and_leads_only_without_them() {
        let mut fleet = Fleet::new(8);
        fleet.nodes.iter_mut().take(5).for_each(|node| node.watchers.keyless = true);
        fleet.pass(10);
        assert_eq!(fleet.watching(), [0, 1, 5, 6, 7]);
        let stands = |fleet: &Fleet, index: usize| {
            let others =
                fleet.nodes.iter().enumerate().filter(|(at, node)| *at != index && node.alive);
            let others = others.map(|(_, node)| (node.watchers.node, node.watchers.sight(false)));
            fleet.nodes[index].watchers.stands(&others.collect::<Vec<_>>())
        };
        assert_eq!([0, 1, 5].map(|index| stands(&fleet, index)), [false, false, true]);
        fleet.nodes.iter_mut().skip(5).for_each(|node| node.alive = false);
        fleet.pass(10);
        assert!(fleet.watching().into_iter().all(|index| stands(&fleet, index)));
    }

    #[test]
    fn each_side_of_a_partition_has_its_own() {
        let mut fleet = Fleet::new(20);
        fleet.pass(10);
        fleet.nodes.iter_mut().skip(10).for_each(|node| node.side = false);
        fleet.pass(10);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4, 10, 11, 12, 13, 14]);
        fleet.nodes.iter_mut().for_each(|node| node.side = true);
        fleet.pass(10);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn a_small_fleet_goes_on_trying_together() {
        let mut fleet = Fleet::new(4);
        fleet.nodes.iter_mut().for_each(|node| node.sees = false);
        fleet.pass(60);
        assert_eq!(fleet.watching(), [0, 1, 2, 3]);
        assert!(fleet.nodes.iter().all(|node| node.watchers.sight(false).failures == 0));
    }
}
