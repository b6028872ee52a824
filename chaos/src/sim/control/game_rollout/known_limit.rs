//! The one false rollback that the simulation counts instead of reporting it.
//!
//! `docs/rollouts-reference.md` lists it: a canary pod ends during a partition, and no other node shows that there
//! was one. The leader cannot tell that pod from one that the version has killed.

use std::time::Duration;

use crate::timeline::{NodeState, Timeline, before};

/// The coverage label of such a run. `xtask/src/search.rs` adds up its counts.
pub const KNOWN_LIMIT: &str = "known limit: a canary pod ended in a partition that no node showed";

/// A pod of this age shows a partition by joining late: the manual's 10 s, after up to 4 s in which its game starts.
const WITNESS_AGE: Duration = Duration::from_secs(14);
/// The time that a pod must outlive the partition to reach the leader again.
const WITNESS_REJOIN: Duration = Duration::from_secs(7);

/// Returns whether a run ended with that rollback. It is inconclusive and blames one node, which ended while it was
/// cut off, and no pod that was cut off could show the partition.
#[must_use]
pub fn is_known_limit(timeline: &Timeline) -> bool {
    let Some(end) = timeline.writes.last().map(|write| &write.directive) else { return false };
    let blames_one_silent_node =
        end.reason.starts_with("1 of ") && end.reason.contains("(node.down)");
    if !blames_one_silent_node || !end.quarantined.is_empty() {
        return false;
    }
    let snapshots = &timeline.snapshots;
    let Some(last) = snapshots.iter().rposition(|fleet| fleet.partition.is_some()) else {
        return false;
    };
    let Some(healed) = snapshots.get(last + 1) else { return false };

    let mut newest_first = snapshots.iter().rev().flat_map(|fleet| &fleet.nodes);
    let blamed = newest_first.find(|node| end.reason.contains(&format!(" {}: ", node.name)));
    let ended_cut_off = blamed.is_some_and(|node| node.side != 0);

    let period = (before(healed.at, WITNESS_AGE), healed.at.plus(WITNESS_REJOIN));
    let is_witness =
        |node: &NodeState| node.side != 0 && timeline.always(node.process, period, |_, _| true);
    ended_cut_off && !snapshots[last].nodes.iter().any(|node| is_witness(node))
}
