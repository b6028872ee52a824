//! The version that each node of a channel serves, and the totals by zone. No I/O.

use std::collections::BTreeMap;

use cairn_merkle::Digest;
use cairn_types::status::{MemberChannel, MemberState, NodeRollout, is_transient};

use crate::responses::Responses;
use crate::view::{Fleet, Node, NodeState, Zone};

/// Maximum fleet size for which nodes are listed individually. Larger fleets list only nodes with problems.
pub const NAMED_MAX: usize = 60;
/// Maximum number of zones shown. The remaining zones share one row.
const ZONES_MAX: usize = 60;
/// Maximum number of versions counted separately. The remaining versions share one entry.
const VERSIONS_MAX: usize = 6;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeInfo {
    pub id: String,
    pub name: String,
    /// Empty if the node has no zone.
    pub zone: String,
    pub state: NodeState,
    /// The cause, if the node has a problem.
    pub reason: Option<String>,
    /// The active version.
    pub version: Option<String>,
}

/// Returns every node that serves or should serve the channel, starting with the polled agent.
#[must_use]
pub fn nodes(responses: &Responses) -> Vec<NodeInfo> {
    let (status, channel) = (&responses.status, &responses.channel.channel);
    let version_names = names(responses);
    let version = |digest: Option<Digest>| {
        digest.map(|digest| match version_names.get(&digest) {
            Some(name) => (*name).to_owned(),
            None => digest.to_string().chars().take(8).collect(),
        })
    };
    let own = status.channels.iter().find(|own| own.channel == *channel).map(|own| {
        let reported = MemberChannel::from(own);
        let (state, reason) = node_state(&reported, &status.trials, responses);
        NodeInfo {
            id: status.node.clone(),
            name: status.name.clone(),
            zone: status.zone.clone().unwrap_or_default(),
            state,
            reason,
            version: own.active.clone(),
        }
    });
    let others = status.members.iter().filter(|member| member.state != MemberState::Stopped);
    let others = others.filter_map(|member| {
        let reported = member.channels.iter().find(|reported| reported.channel == *channel);
        let (state, reason) = match (member.state, reported) {
            (MemberState::Down, Some(_)) => (NodeState::Down, member.detail.clone()),
            (_, Some(reported)) => match node_state(reported, &member.trials, responses) {
                (NodeState::Failing, reason) => (NodeState::Failing, reason),
                (_, reason) if member.state > MemberState::Pending => {
                    (NodeState::Unhealthy, member.detail.clone().or(reason))
                }
                other => other,
            },
            // The node has just joined, so its channels are still unknown.
            (MemberState::Up, None) if !member.has_reported() => (NodeState::Updating, None),
            (_, None) => return None,
        };
        let serves = reported.filter(|_| state != NodeState::Down);
        Some(NodeInfo {
            id: member.node.clone(),
            name: member.label(),
            zone: member.zone.clone().unwrap_or_default(),
            state,
            reason,
            version: version(serves.and_then(|reported| reported.active_digest)),
        })
    });
    own.into_iter().chain(others).collect()
}

/// Maps bundle digests to version names.
fn names(responses: &Responses) -> BTreeMap<Digest, &str> {
    let Responses { status, channel, history, .. } = responses;
    let history = history.iter().chain(&channel.chain);
    let own = status.channels.iter();
    let own = own.filter_map(|own| Some((own.active_digest?, own.active.as_deref()?)));
    let pairs = channel.versions.iter().map(|one| (one.digest, one.version.as_str()));
    let pairs = pairs.chain(history.map(|one| (one.digest, one.version.as_str())));
    pairs.chain(own).collect()
}

fn node_state(
    reported: &MemberChannel,
    rollouts: &[NodeRollout],
    responses: &Responses,
) -> (NodeState, Option<String>) {
    let current = &responses.channel;
    let rollout = rollouts.iter().find(|rollout| {
        rollout.channel == current.channel && rollout.generation == current.generation
    });
    let failed = rollout.and_then(|rollout| rollout.failed.as_ref());
    let rejected = reported.rejected.as_ref().filter(|_| reported.generation >= current.generation);
    let is_baseline = rollout.is_some_and(|rollout| !rollout.included);
    match (failed, rejected) {
        (Some(failed), _) => {
            (NodeState::Failing, Some(format!("{} ({})", failed.reason, failed.code)))
        }
        (_, Some(cause)) if !is_transient(&cause.code) => {
            let state =
                if current.rollout.is_some() { NodeState::Failing } else { NodeState::Unhealthy };
            (state, Some(format!("{} ({})", cause.reason, cause.code)))
        }
        (_, Some(cause)) if cause.is_pending() => (NodeState::Pending, Some(cause.reason.clone())),
        _ if current.generation == 0 => (NodeState::Updating, None),
        _ if reported.active_generation >= current.generation && is_baseline => {
            (NodeState::Baseline, None)
        }
        _ if reported.active_generation >= current.generation => (NodeState::UpToDate, None),
        (_, cause) => (NodeState::Updating, cause.map(|cause| cause.reason.clone())),
    }
}

/// Aggregates nodes by zone and version. `reached` holds each zone's propagation time in milliseconds.
#[must_use]
pub fn fleet(nodes: &[NodeInfo], desired: Option<&str>, reached: &BTreeMap<String, u64>) -> Fleet {
    let count_in =
        |states: &[NodeState]| nodes.iter().filter(|node| states.contains(&node.state)).count();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    nodes
        .iter()
        .filter_map(|node| node.version.as_deref())
        .for_each(|one| *counts.entry(one).or_default() += 1);
    let mut versions: Vec<(&str, usize)> = counts.into_iter().collect();
    versions.sort_by_key(|(name, count)| (Some(*name) != desired, std::cmp::Reverse(*count)));
    if versions.len() > VERSIONS_MAX {
        versions.truncate(VERSIONS_MAX);
        versions.push(("other versions", 0));
    }
    let versions: Vec<String> = versions.into_iter().map(|(name, _)| name.to_owned()).collect();
    let mut zones: BTreeMap<&str, Zone> = BTreeMap::new();
    for node in nodes {
        // Zones over the limit share one row, which sorts last.
        let is_known = zones.contains_key(node.zone.as_str()) || zones.len() < ZONES_MAX;
        let name = if is_known { node.zone.as_str() } else { "\u{2026} other zones" };
        let zone = zones.entry(name).or_insert_with(|| Zone {
            name: name.to_owned(),
            serving: vec![0; versions.len()],
            reached_ms: reached.get(name).copied(),
            ..Zone::default()
        });
        zone.nodes += 1;
        let at = node
            .version
            .as_ref()
            .map(|own| versions.iter().position(|one| one == own).unwrap_or(VERSIONS_MAX));
        match at.and_then(|at| zone.serving.get_mut(at)) {
            Some(serving) => *serving += 1,
            None => zone.inactive += 1,
        }
        zone.unhealthy += usize::from(node.state >= NodeState::Unhealthy);
        if nodes.len() <= NAMED_MAX {
            let NodeInfo { name, state, version, .. } = node.clone();
            zone.named.push(Node { name, state, version });
        }
    }
    let mut zones: Vec<Zone> = zones.into_values().collect();
    zones.sort_by(|a, b| natural_cmp(&a.name, &b.name));
    zones.iter_mut().for_each(|zone| zone.named.sort_by(|a, b| natural_cmp(&a.name, &b.name)));
    Fleet {
        nodes: nodes.len(),
        settled: count_in(&[NodeState::UpToDate, NodeState::Baseline]),
        updating: count_in(&[NodeState::Updating, NodeState::Pending]),
        versions,
        zones,
    }
}

/// Compares names in natural order: `node-2` before `node-10`.
fn natural_cmp(one: &str, other: &str) -> std::cmp::Ordering {
    let key = |name: &str| {
        let letters = name.trim_end_matches(|c: char| c.is_ascii_digit());
        let number = name.get(letters.len()..).and_then(|digits| digits.parse::<u64>().ok());
        (letters.to_owned(), number, name.to_owned())
    };
    key(one).cmp(&key(other))
}
