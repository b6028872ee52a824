//! The problems that need an operator's attention, each with its remedy. No I/O.

use std::collections::BTreeMap;

use cairn_types::status::MemberState;
use cairn_types::text::plural;

use crate::answers::Answers;
use crate::fleet::Placed;
use crate::view::{Stage, Trouble, Who};

/// Most nodes of one trouble that are named; the others are counted.
const WHO_MAX: usize = 50;

/// How an agent begins to say that nobody reaches the coordinator.
const COORDINATOR: &str = "no agent reaches the coordinator";

/// What can be wrong with members, the worst first: the state, what it is called
/// for one node and for several, and what to do.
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

/// Everything that is wrong, the worst first. `first_seen` says since when, by what it is.
#[must_use]
pub fn troubles(
    answers: &Answers,
    nodes: &[Placed],
    mut first_seen: impl FnMut(&str) -> u64,
) -> Vec<Trouble> {
    let status = &answers.status;
    // What is said of the agent itself and of the cluster; of other nodes the same is told together.
    let rest = status.problems.iter().filter(|said| !is_of_member(said));
    let mut all: Vec<Trouble> = rest
        .map(|said| Trouble {
            what: said.clone(),
            todo: match said.starts_with(COORDINATOR) {
                true => {
                    "Live versions keep serving. A break-glass rollback still works: `cairn \
                     rollback --break-glass --reason TEXT`."
                }
                false => "Run `cairn doctor` on that agent's host for the remedy.",
            }
            .to_owned(),
            since_ms: first_seen(said),
            ..Trouble::default()
        })
        .collect();
    let mut members: BTreeMap<MemberState, Vec<Who>> = BTreeMap::new();
    for member in &status.members {
        let detail = member.detail.clone().unwrap_or_default();
        members.entry(member.state).or_default().push(Who { name: member.label(), detail });
    }
    for (state, one, several, todo) in STATES {
        let Some(who) = members.remove(&state) else { continue };
        all.push(about(who, one, several, todo, first_seen(state.name())));
    }
    let failing = nodes.iter().filter(|node| node.stage == Stage::Fails);
    let failing: Vec<Who> = failing
        .map(|node| Who { name: node.name.clone(), detail: node.why.clone().unwrap_or_default() })
        .collect();
    if !failing.is_empty() {
        let todo =
            "The rollout is rolled back when failures exceed its limit. Publish a fixed version.";
        let since = first_seen("failing");
        all.insert(
            0,
            about(failing, "is failing the rollout", "are failing the rollout", todo, since),
        );
    }
    all
}

/// Whether a problem is about another node, by the words that agents have for them.
fn is_of_member(said: &str) -> bool {
    use MemberState::{DiskFull, Down, Lagging, OtherRoot, Rejecting};
    let words = [Lagging, DiskFull, Rejecting, OtherRoot, Down].map(MemberState::label);
    let is_named = |word: &str| {
        said.contains(&format!(" {word}: ")) || said.contains(&format!(" {word} for "))
    };
    !said.starts_with("this node ") && words.into_iter().any(is_named)
}

fn about(mut who: Vec<Who>, one: &str, several: &str, todo: &str, since_ms: u64) -> Trouble {
    let count = who.len();
    who.truncate(WHO_MAX);
    let what = format!("{} {}", plural(count, "node"), if count == 1 { one } else { several });
    Trouble { what, who, count, since_ms, todo: todo.to_owned() }
}
