//! What somebody should look at, and what to do about it. Pure.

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
        "does not take the version",
        "do not take the version",
        "They serve their last good one. Go back if it matters; mend the version and publish the next one.",
    ),
    (
        MemberState::Down,
        "is DOWN",
        "are DOWN",
        "Their games keep the rules that they have. Start the agents again; `cairn doctor` on their hosts says \
         what is wrong.",
    ),
    (
        MemberState::OtherRoot,
        "trusts another root key",
        "trust another root key",
        "They take nothing from this cluster. Give them its key directory and start them again.",
    ),
    (
        MemberState::DiskFull,
        "has a full disk",
        "have a full disk",
        "Make room there: they serve on, but refuse events and new versions.",
    ),
    (MemberState::Lagging, "lags behind", "lag behind", "`cairn doctor` on their hosts says why."),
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
                    "What is live stays live. Going back works all the same: \
                         `cairn rollback --break-glass --reason TEXT`."
                }
                false => "`cairn doctor` on the host of that agent says what to do.",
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
        let todo = "The release goes back when more fail than may. Mend the version and publish the next one.";
        let since = first_seen("failing");
        all.insert(0, about(failing, "fails the release", "fail the release", todo, since));
    }
    all
}

/// Whether a problem is about another node, by the words that agents have for them.
fn is_of_member(said: &str) -> bool {
    use MemberState::{DiskFull, Down, Lagging, OtherRoot, Rejecting};
    let words = [Lagging, DiskFull, Rejecting, OtherRoot, Down].map(MemberState::word);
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
