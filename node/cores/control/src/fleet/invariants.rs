//! Checks the fleet's incremental state against a recomputation.

use std::collections::BTreeMap;

use cairn_gossip::Replica;

use super::{Fleet, Member};

impl Fleet {
    pub(crate) fn check_invariants(&self, replica: &Replica) {
        self.check_indexes();
        if replica.changes(0).0 == self.changes_count {
            self.check_members(replica);
        }
    }

    fn check_indexes(&self) {
        let priority = self.members.values().filter(|member| member.is_priority());
        assert!(
            priority.map(|member| &member.node).eq(&self.priority),
            "the priority members are stale"
        );
        let missed = self.members.values().filter(|member| member.is_missed());
        assert!(missed.map(|member| &member.node).eq(&self.missed), "the missed members are stale");
        let stranding = self.members.values().filter(|member| member.has_stranded_games());
        assert!(stranding.map(|member| &member.node).eq(&self.stranding), "an index is stale");
        let mut counts = BTreeMap::<&str, BTreeMap<u64, usize>>::new();
        for (channel, generation) in self.members.values().flat_map(Member::used_generations) {
            *counts.entry(channel).or_default().entry(generation).or_default() += 1;
        }
        assert!(
            counts.keys().eq(self.generation_counts.keys())
                && counts.values().eq(self.generation_counts.values()),
            "the counts of generations are stale"
        );
    }

    /// Checks that the replica's list of changes has omitted none.
    fn check_members(&self, replica: &Replica) {
        for (node, member) in &self.members {
            let live = replica.member(node).map(|live| (live.peer, live.addr.clone()));
            assert_eq!(member.live, live, "the boot or address of {node} is stale");
            assert_eq!(member.down.is_some(), replica.down_since(node).is_some(), "{node} is down");
            let version = replica.status(node).map(|status| (status.boot, status.seq));
            let current =
                version.filter(|(boot, _)| live.is_none_or(|(peer, _)| *boot >= peer.boot));
            assert_eq!(member.version, current, "the report of {node} is stale");
        }
        if !self.is_partial {
            for node in replica.others() {
                assert!(self.contains(&node), "{node} is missing");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::NodeId;

    use super::*;
    use crate::report::{ChannelReport, Report};

    const NODE: NodeId = NodeId([1; 16]);

    /// Returns a fleet whose only member is in every index.
    fn fleet() -> Fleet {
        let channel = ChannelReport {
            channel: "h/p".into(),
            generation: 7,
            active_generation: 6,
            active_digest: None,
            rejected: None,
        };
        let report =
            Report { addr: "192.0.2.1:1".into(), channels: vec![channel], ..Report::default() };
        Fleet {
            priority: [NODE].into(),
            generation_counts: [("h/p".into(), [(7, 1)].into())].into(),
            ..Fleet::of_live([(NODE, report, false)].into_iter())
        }
    }

    #[test]
    fn a_removal_keeps_the_indexes_current() {
        let mut fleet = fleet();
        fleet.check_indexes();
        fleet.remove(&NODE);
        fleet.check_indexes();
    }

    #[test]
    #[should_panic(expected = "the counts of generations are stale")]
    fn the_self_check_catches_a_report_that_is_dropped_before_its_member() {
        let mut fleet = fleet();
        fleet.members.get_mut(&NODE).unwrap().report = None;
        fleet.remove(&NODE);
        fleet.check_indexes();
    }
}
