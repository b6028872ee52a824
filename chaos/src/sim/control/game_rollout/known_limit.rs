//! The wrong endings that the simulation counts instead of reporting them.
//!
//! In each, the fleet shows the leader what it would show if the ending were right. `docs/rollouts-reference.md` lists
//! them all. The conditions read the ground truth and the rollback's reason. They use the product's thresholds, so they
//! cannot show that those are wrong. `xtask/src/search.rs` adds up the counts of these labels.

use std::time::Duration;

use crate::timeline::{NodeState, Timeline, before};

/// The leader cannot tell this pod from one that the version has killed.
pub const KNOWN_LIMIT: &str = "known limit: a canary pod ended in a partition that no node showed";
/// Without a game that ended cleanly, nothing tells a drain from the loss of a host.
pub(super) const EMPTY_POD_LOST: &str =
    "known limit: a canary pod vanished before its game started";
/// With no host on the baseline, an outage looks like a crash loop.
pub(super) const OUTAGE_IN_LAST_STEP: &str = "known limit: an outage in the last step";
/// With no host on the baseline, the pods that a deploy ends one by one look like matches that the version crashes.
pub(super) const DEPLOY_IN_LAST_STEP: &str = "known limit: a deploy of pods in the last step";
/// With no finished match on the baseline, an exit with 0 looks like a caught error.
pub(super) const UNCLOSED_WITHOUT_BASELINE: &str =
    "known limit: matches exited with 0, and the baseline had finished hardly any";
/// With under ten endings on the baseline, no share of crashes is known to be normal.
pub(super) const SHARE_WITHOUT_BASELINE: &str =
    "known limit: some matches crashed, and the baseline had finished few";
/// Where matches end by a signal, a crash after the usual match length is indistinguishable from a normal exit.
pub(super) const SHORT_MATCHES: &str =
    "known limit: the baseline's last matches were about as short as the crashed ones";
/// To a probe, a server that pauses is down, and that holds a step.
pub(super) const NEVER_ALL_UP: &str =
    "known limit: some server failed its probe throughout the last step";

/// The time for which all servers must be up until the leader knows it: a probe's period, and a report's latency.
pub(super) const ALL_UP: Duration = Duration::from_secs(4);

/// The number of a host's matches that its agent remembers.
const RECENT_MAX: usize = 9;
/// The error of a match's length as an agent measures it.
const LENGTH_ERROR: Duration = Duration::from_secs(1);

/// A pod of this age shows a partition by joining late: the manual's 10 s, after up to 4 s in which its game starts.
const WITNESS_AGE: Duration = Duration::from_secs(14);
/// The time that a pod must outlive the partition to reach the leader again.
const WITNESS_REJOIN: Duration = Duration::from_secs(7);

/// Returns whether a crash after `onset` comes in the last tenth of at least half of the recent `matches`, or later.
pub(super) fn hide_a_crash(matches: &[Duration], onset: Duration) -> bool {
    let recent = &matches[matches.len().saturating_sub(RECENT_MAX)..];
    let short = recent.iter().filter(|length| **length * 9 / 10 <= onset + LENGTH_ERROR);
    !recent.is_empty() && short.count() * 2 >= recent.len()
}

/// Returns whether a run ended with the rollback of [`KNOWN_LIMIT`]. It is inconclusive and blames one node, which
/// ended while it was cut off, and no pod that was cut off could show the partition.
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
