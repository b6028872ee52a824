//! Direct status requests to the members that a command is waiting for.
//!
//! A hung host swallows the reports that are routed through it, until it is declared down. Without these
//! requests, a command would name all the nodes behind that host as lagging.

use std::collections::BTreeMap;

use cairn_gossip::{NodeId, Time};

use crate::timing::{
    QUERY_ANSWER_WAIT, QUERY_GRACE, QUERY_GRACE_PER_NODE, QUERY_RETRY_INTERVAL,
    QUERY_ROUND_INTERVAL,
};

/// Maximum number of requests in a round, because each may need a handshake. The rest wait for their turn.
const ROUND_MAX: usize = 16;

/// The requests for one change. A command that waits for another change starts over.
#[derive(Debug, Default)]
pub(crate) struct Queries {
    /// A generation, or a digest of the kill switches.
    change: u64,
    next_round: Time,
    /// The first and the last request to each member that is still silent.
    sent_at: BTreeMap<NodeId, (Time, Time)>,
}

impl Queries {
    /// Returns the `silent` members to query now. `others` is the number of members.
    pub(crate) fn select(
        &mut self,
        change: u64,
        mut silent: Vec<NodeId>,
        others: usize,
        now: Time,
    ) -> Vec<NodeId> {
        if self.change != change && !silent.is_empty() {
            let grace =
                QUERY_GRACE + QUERY_GRACE_PER_NODE * u32::try_from(others).unwrap_or(u32::MAX);
            *self = Queries { change, next_round: now.plus(grace), sent_at: BTreeMap::new() };
        }
        if now < self.next_round || silent.is_empty() {
            return Vec::new();
        }
        self.next_round = now.plus(QUERY_ROUND_INTERVAL);
        self.sent_at = silent.iter().filter_map(|node| self.sent_at.remove_entry(node)).collect();
        silent.retain(|node| {
            self.sent_at.get(node).is_none_or(|(_, last)| now.since(*last) >= QUERY_RETRY_INTERVAL)
        });
        silent.sort_by_key(|node| self.sent_at.get(node).map(|(_, last)| *last));
        silent.truncate(ROUND_MAX);
        silent.iter().for_each(|node| self.sent_at.entry(*node).or_insert((now, now)).1 = now);
        silent
    }

    /// Returns the members that have had time to answer a request, each with the change that it lacked.
    pub(crate) fn unanswered(&self, now: Time) -> impl Iterator<Item = (NodeId, u64)> {
        let all = self.sent_at.iter();
        let late = all.filter(move |(_, (first, _))| now.since(*first) >= QUERY_ANSWER_WAIT);
        late.map(|(node, _)| (*node, self.change))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_members_are_queried_in_turn_after_a_grace_period() {
        let mut queries = Queries::default();
        let mut count = |change, ms| {
            let silent = (0..20).map(|n| NodeId([n; 16])).collect();
            queries.select(change, silent, 50, Time::from_millis(ms)).len()
        };
        let counts = [0, 599, 600, 700, 800, 1_000, 2_600].map(|ms| count(7, ms));
        assert_eq!(counts, [0, 0, 16, 0, 4, 0, 16]);
        assert_eq!([9_000, 9_600].map(|ms| count(8, ms)), [0, 16]);
    }

    #[test]
    fn a_member_is_unanswered_soon_after_its_first_request() {
        let mut queries = Queries::default();
        let counts = [0, 600, 899, 900, 2_600].map(|ms| {
            queries.select(7, vec![NodeId([1; 16])], 50, Time::from_millis(ms));
            queries.unanswered(Time::from_millis(ms)).count()
        });
        assert_eq!(counts, [0, 0, 0, 1, 1]);
    }
}
