//! The problems that need an operator's attention, each with its remedy. No I/O.

use std::collections::BTreeMap;

use cairn_types::status::MemberState;
use cairn_types::text::plural;

use crate::fleet::NodeInfo;
use crate::responses::Responses;
use crate::view::{AffectedNode, NodeState, Problem};

/// Maximum number of nodes named per problem. The rest are only counted.
const NODES_MAX: usize = 50;

/// Prefix of the agent's message about an unreachable coordinator.
const COORDINATOR: &str = "no agent reaches the coordinator";

/// Unhealthy member states, most severe first: state, singular and plural description, and remedy.
const STATES: [(MemberState, &str, &str, &str); 5] = [
    (
        MemberState::Rejecting,
        "rejects the version",
        "reject the version",
        "They keep serving their last good version. Roll back if necessary, then publish a fixed \
         version.",
    ),
    (
        MemberState::Down,
        "is DOWN",
        "are DOWN",
        "Their games keep their current rules. Restart the agents; run `cairn doctor` on their \
         hosts to find the cause.",
    ),
    (
        MemberState::OtherRoot,
        "trusts another root key",
        "trust another root key",
        "They accept nothing from this cluster. Install this cluster's trust directory on them \
         and restart them.",
    ),
    (
        MemberState::DiskFull,
        "has a full disk",
        "have a full disk",
        "Free disk space on these nodes. They keep serving, but reject events and new versions.",
    ),
    (
        MemberState::Lagging,
        "is lagging",
        "are lagging",
        "Run `cairn doctor` on their hosts to find the cause.",
    ),
];

/// Returns all problems, most severe first. `first_seen` maps a problem's key to its start time.
#[must_use]
pub fn find_problems(
    responses: &Responses,
    nodes: &[NodeInfo],
    mut first_seen: impl FnMut(&str) -> u64,
) -> Vec<Problem> {
    let status = &responses.status;
    // Problems of the agent and the cluster. Problems of peers are grouped by state below.
    let rest = status.problems.iter().filter(|message| !is_about_peer(message));
    let mut all: Vec<Problem> = rest
        .map(|message| Problem {
            summary: message.clone(),
            remedy: match message.starts_with(COORDINATOR) {
                true => {
                    "Live versions keep serving. A break-glass rollback still works: `cairn \
                     rollback --break-glass --reason TEXT`."
                }
                false => "Run `cairn doctor` on that agent's host for the remedy.",
            }
            .to_owned(),
            since_ms: first_seen(message),
            ..Problem::default()
        })
        .collect();
    let mut members: BTreeMap<MemberState, Vec<AffectedNode>> = BTreeMap::new();
    for member in &status.members {
        let detail = member.detail.clone().unwrap_or_default();
        members
            .entry(member.state)
            .or_default()
            .push(AffectedNode { name: member.label(), detail });
    }
    for (state, singular, plural_form, remedy) in STATES {
        let Some(affected) = members.remove(&state) else { continue };
        all.push(node_problem(affected, singular, plural_form, remedy, first_seen(state.name())));
    }
    let failing = nodes.iter().filter(|node| node.state == NodeState::Failing);
    let failing: Vec<AffectedNode> = failing
        .map(|node| AffectedNode {
            name: node.name.clone(),
            detail: node.reason.clone().unwrap_or_default(),
        })
        .collect();
    if !failing.is_empty() {
        let remedy =
            "The rollout is rolled back when failures exceed its limit. Publish a fixed version.";
        let since = first_seen("failing");
        all.insert(
            0,
            node_problem(
                failing,
                "is failing the rollout",
                "are failing the rollout",
                remedy,
                since,
            ),
        );
    }
    all
}

/// Returns whether a problem concerns a peer, by matching the state labels in its message.
fn is_about_peer(message: &str) -> bool {
    use MemberState::{DiskFull, Down, Lagging, OtherRoot, Rejecting};
    let labels = [Lagging, DiskFull, Rejecting, OtherRoot, Down].map(MemberState::label);
    let is_named = |label: &str| {
        message.contains(&format!(" {label}: ")) || message.contains(&format!(" {label} for "))
    };
    !message.starts_with("this node ") && labels.into_iter().any(is_named)
}

fn node_problem(
    mut affected: Vec<AffectedNode>,
    singular: &str,
    plural_form: &str,
    remedy: &str,
    since_ms: u64,
) -> Problem {
    let count = affected.len();
    affected.truncate(NODES_MAX);
    let summary =
        format!("{} {}", plural(count, "node"), if count == 1 { singular } else { plural_form });
    Problem { summary, affected, count, since_ms, remedy: remedy.to_owned() }
}
