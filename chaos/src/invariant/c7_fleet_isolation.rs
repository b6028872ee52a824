//! C7: state committed by another fleet's coordinator never reaches this fleet's nodes or its etcd. The fleet
//! keeps one identity and is never locked out of its own etcd, even after etcd was emptied.

use cairn_gossip::FleetId;
use cairn_types::blocker::BlockerKind;

use super::Violation;
use crate::timeline::{ForeignState, NodeState, Snapshot, StatusCheck, Timeline};

/// Reports the first occurrence of foreign state, of an identity mismatch and of a lockout.
pub fn check(timeline: &Timeline, found: &mut Vec<Violation>) {
    let snapshots = || timeline.snapshots.iter();
    let original = snapshots().find_map(|fleet| fleet.stored.fleet);
    let problems = [
        snapshots().find_map(|fleet| Some((fleet.at, foreign_state(fleet, &timeline.foreign)?))),
        snapshots().find_map(|fleet| Some((fleet.at, other_identity(fleet, original)?))),
        timeline.checks.iter().find_map(|check| Some((check.at, locked_out(check)?))),
    ];
    let problems = problems.into_iter().flatten();
    found.extend(problems.map(|(at, message)| Violation { invariant: "C7", at, message }));
}

fn foreign_state(fleet: &Snapshot, foreign: &ForeignState) -> Option<String> {
    let has_foreign_state = |node: &NodeState| {
        node.channels.values().any(|state| {
            let desired = state.directive.iter().map(|directive| directive.target.digest);
            let mut versions = desired.chain(state.serving.map(|(_, digest)| digest));
            versions.any(|digest| foreign.versions.contains(&digest))
                || state.disabled.iter().any(|rule| foreign.rules.contains(rule))
        })
    };
    let is_in_etcd = !fleet.stored.kills.is_disjoint(&foreign.kills)
        || fleet.stored.records.values().any(|record| foreign.versions.contains(&record.target));
    let node = fleet.nodes.iter().find(|node| has_foreign_state(node));
    let holder = is_in_etcd.then_some("etcd").or(node.map(|node| node.name.as_str()))?;
    Some(format!("{holder} has a version or a kill of another fleet"))
}

fn other_identity(fleet: &Snapshot, original: Option<FleetId>) -> Option<String> {
    let nodes = fleet.nodes.iter().map(|node| (node.name.as_str(), node.fleet));
    let mut holders = [("etcd", fleet.stored.fleet)].into_iter().chain(nodes);
    let (holder, id) = holders.find(|(_, id)| id.is_some() && *id != original)?;
    Some(format!("{holder} belongs to the fleet {id:?}, not to {original:?}"))
}

fn locked_out(check: &StatusCheck) -> Option<String> {
    let blocker = check.blockers.iter().find(|one| one.kind == BlockerKind::ForeignFleet)?;
    Some(format!("the fleet is locked out of its etcd: {}", blocker.cause))
}
