//! Selects the members that watch the coordinator: the first few, ranked by the hash of their id.
//!
//! Each member gossips whether it reaches the coordinator and decides locally from the reports it has
//! received, so both sides of a partition have watchers. A working watcher continues until enough
//! higher-ranked members are working, so a handover leaves no gap. A watcher that cannot reach the
//! coordinator for a while yields to the next members in turn, so even a long outage costs the coordinator
//! only a few connections.

use cairn_gossip::{NodeId, Time};
use cairn_merkle::Digest;

use crate::report::Reachability;
use crate::timing::{WATCH_BACKOFF, WATCH_TIMEOUT};

/// Number of members that watch the coordinator. It need not be odd, because etcd runs the election. Five
/// tolerate two undetected failures, and load etcd like a small fleet.
pub const WATCHERS: usize = 5;

/// This node's state in the selection of watchers.
#[derive(Debug)]
pub(super) struct Watchers {
    node: NodeId,
    keyless: bool,
    watches: bool,
    reaches: bool,
    /// Start of the current period without a response from the coordinator.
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

    pub(super) fn set_keyless(&mut self, keyless: bool) {
        self.keyless = keyless;
    }

    /// Returns the coordinator reachability to gossip to other members.
    pub(super) fn reachability(&self, is_leader: bool) -> Reachability {
        Reachability {
            reaches: self.reaches,
            is_leader,
            failures: self.failures,
            keyless: self.keyless,
        }
    }

    /// Returns whether this watcher runs for leader. Without `controller.key`, it does so only if no member
    /// with the key reaches the coordinator.
    pub(super) fn is_candidate(&self, others: &[(NodeId, Reachability)]) -> bool {
        !self.keyless || !others.iter().any(|(_, reach)| reach.reaches && !reach.keyless)
    }

    /// Decides whether this node watches. `is_synced` means that its watch is connected and up to date.
    /// `others` are the other live controllers.
    pub(super) fn decide(
        &mut self,
        is_synced: bool,
        others: &[(NodeId, Reachability)],
        now: Time,
    ) -> bool {
        if self.watches {
            self.record_result(is_synced, others.len(), now);
        } else if now.since(self.failed_at) >= WATCH_BACKOFF
            && others.iter().any(|(_, at)| at.reaches)
        {
            self.failures = 0;
        }
        self.watches = self.is_top_ranked(others) || self.is_needed_to_lead(others);
        if !self.watches {
            (self.reaches, self.silent_since) = (false, None);
        }
        self.watches
    }

    fn record_result(&mut self, is_synced: bool, others_count: usize, now: Time) {
        if is_synced {
            (self.reaches, self.silent_since, self.failures) = (true, None, 0);
            return;
        }
        let since = *self.silent_since.get_or_insert(now);
        if now.since(since) < WATCH_TIMEOUT {
            return;
        }
        (self.reaches, self.silent_since) = (false, Some(now));
        // Failures count only if another member can take over.
        if others_count >= WATCHERS {
            self.failures = self.failures.saturating_add(1);
            self.failed_at = now;
        }
    }

    /// Returns whether the coordinator is back, only keyless members reach it, and this node is among the
    /// first with `controller.key`. It must not back off then: no rollout advances or rolls back without it.
    fn is_needed_to_lead(&self, others: &[(NodeId, Reachability)]) -> bool {
        let with_key = || others.iter().filter(|(_, reach)| !reach.keyless);
        let own = (self.failures, rank(&self.node));
        !self.keyless
            && others.iter().any(|(_, reach)| reach.reaches)
            && !with_key().any(|(_, reach)| reach.reaches)
            && with_key().filter(|(node, reach)| (reach.failures, rank(node)) < own).count()
                < WATCHERS
    }

    fn is_top_ranked(&self, others: &[(NodeId, Reachability)]) -> bool {
        let own = (self.failures, self.keyless, rank(&self.node));
        let higher_ranked = others.iter().filter(|(node, reach)| match self.reaches {
            true => reach.reaches && (reach.keyless, rank(node)) < (own.1, own.2),
            false => (reach.failures, reach.keyless, rank(node)) < own,
        });
        higher_ranked.count() < WATCHERS
    }
}

/// Returns a member's pseudorandom rank, which is the same on every node.
fn rank(node: &NodeId) -> Digest {
    Digest::derive("cairn 2026 coordinator watcher v1", &[&node.0])
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A simulated fleet with instant gossip and discrete time.
    struct Fleet {
        nodes: Vec<Node>,
        now: Time,
    }

    struct Node {
        watchers: Watchers,
        alive: bool,
        /// Whether the node can reach the coordinator.
        can_reach: bool,
        partition: bool,
        /// Number of steps for which the node's watch has been open.
        open: u32,
    }

    const STEP: Duration = Duration::from_secs(1);

    impl Fleet {
        /// Creates nodes in rank order.
        fn new(count: u8) -> Fleet {
            let mut ids: Vec<_> = (0..count).map(|number| NodeId([number; 16])).collect();
            ids.sort_unstable_by_key(rank);
            let node = |id| {
                let watchers = Watchers::new(id, false);
                Node { watchers, alive: true, can_reach: true, partition: true, open: 0 }
            };
            Fleet { nodes: ids.into_iter().map(node).collect(), now: Time::ZERO }
        }

        /// Advances time, and returns the peak number of open watches.
        fn advance(&mut self, steps: u32) -> usize {
            let mut peak = 0;
            for _ in 0..steps {
                self.now = self.now.plus(STEP);
                for index in 0..self.nodes.len() {
                    let side = self.nodes[index].partition;
                    let others: Vec<_> = (0..self.nodes.len())
                        .filter(|other| *other != index)
                        .map(|other| &self.nodes[other])
                        .filter(|other| other.alive && other.partition == side)
                        .map(|other| (other.watchers.node, other.watchers.reachability(false)))
                        .collect();
                    let (now, node) = (self.now, &mut self.nodes[index]);
                    if node.alive {
                        let is_synced = node.can_reach && node.open > 0;
                        let watches = node.watchers.decide(is_synced, &others, now);
                        node.open = if watches { node.open + 1 } else { 0 };
                    }
                }
                peak = peak.max(self.watching().len());
            }
            peak
        }

        fn watching(&self) -> Vec<usize> {
            let all = self.nodes.iter().enumerate();
            all.filter(|(_, node)| node.alive && node.open > 0).map(|(index, _)| index).collect()
        }
    }

    #[test]
    fn top_five_members_watch_at_any_fleet_size() {
        for (count, expect) in [(1, 1), (3, 3), (5, 5), (6, 5), (50, 5)] {
            let mut fleet = Fleet::new(count);
            fleet.advance(10);
            assert_eq!(fleet.watching(), (0..expect).collect::<Vec<_>>(), "of {count}");
            assert!(fleet.advance(100) == expect, "no further watch is opened");
        }
    }

    #[test]
    fn failed_watchers_are_replaced_in_rank_order() {
        let mut fleet = Fleet::new(12);
        fleet.advance(10);
        fleet.nodes[1].alive = false;
        fleet.advance(2);
        assert_eq!(fleet.watching(), [0, 2, 3, 4, 5]);
        for index in [0, 2, 3, 4, 5] {
            fleet.nodes[index].alive = false;
        }
        fleet.advance(2);
        assert_eq!(fleet.watching(), [6, 7, 8, 9, 10]);
        // Recovered watchers take over before their replacements stop.
        fleet.nodes.iter_mut().for_each(|node| node.alive = true);
        fleet.advance(10);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn disconnected_watcher_yields_after_timeout_and_retries() {
        let mut fleet = Fleet::new(12);
        fleet.advance(10);
        for index in [0, 3] {
            fleet.nodes[index].can_reach = false;
        }
        fleet.advance(4);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4], "an election in etcd changes nothing");
        fleet.advance(6);
        assert_eq!(fleet.watching(), [1, 2, 4, 5, 6]);
        // Five watchers keep working while the disconnected ones retry.
        for _ in 0..200 {
            fleet.advance(1);
            let works = fleet.watching().into_iter().filter(|index| fleet.nodes[*index].can_reach);
            assert_eq!(works.collect::<Vec<_>>(), [1, 2, 4, 5, 6]);
        }
        fleet.nodes.iter_mut().for_each(|node| node.can_reach = true);
        fleet.advance(100);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn watchers_rotate_during_outage_until_one_connects() {
        let mut fleet = Fleet::new(60);
        fleet.advance(10);
        fleet.nodes.iter_mut().for_each(|node| node.can_reach = false);
        let peak = fleet.advance(600);
        assert!(peak <= 2 * WATCHERS, "{peak} tried at once");
        // Only the lowest-ranked node regains connectivity.
        fleet.nodes[59].can_reach = true;
        fleet.advance(90);
        assert!(fleet.watching().contains(&59), "{:?}", fleet.watching());
        fleet.nodes.iter_mut().for_each(|node| node.can_reach = true);
        fleet.advance(100);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn keyless_members_rank_last_and_lead_only_as_fallback() {
        let mut fleet = Fleet::new(8);
        fleet.nodes.iter_mut().take(5).for_each(|node| node.watchers.keyless = true);
        fleet.advance(10);
        assert_eq!(fleet.watching(), [0, 1, 5, 6, 7]);
        let is_candidate = |fleet: &Fleet, index: usize| {
            let others =
                fleet.nodes.iter().enumerate().filter(|(at, node)| *at != index && node.alive);
            let others =
                others.map(|(_, node)| (node.watchers.node, node.watchers.reachability(false)));
            fleet.nodes[index].watchers.is_candidate(&others.collect::<Vec<_>>())
        };
        assert_eq!([0, 1, 5].map(|index| is_candidate(&fleet, index)), [false, false, true]);
        fleet.nodes.iter_mut().skip(5).for_each(|node| node.alive = false);
        fleet.advance(10);
        assert!(fleet.watching().into_iter().all(|index| is_candidate(&fleet, index)));
    }

    #[test]
    fn each_side_of_partition_has_watchers() {
        let mut fleet = Fleet::new(20);
        fleet.advance(10);
        fleet.nodes.iter_mut().skip(10).for_each(|node| node.partition = false);
        fleet.advance(10);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4, 10, 11, 12, 13, 14]);
        fleet.nodes.iter_mut().for_each(|node| node.partition = true);
        fleet.advance(10);
        assert_eq!(fleet.watching(), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn all_members_of_small_fleet_keep_retrying() {
        let mut fleet = Fleet::new(4);
        fleet.nodes.iter_mut().for_each(|node| node.can_reach = false);
        fleet.advance(60);
        assert_eq!(fleet.watching(), [0, 1, 2, 3]);
        assert!(fleet.nodes.iter().all(|node| node.watchers.reachability(false).failures == 0));
    }
}
