//! Planning a staged rollout: its steps, and which nodes are its canaries.

use std::time::Duration;

use cairn_gossip::rollout::{WHOLE, rank};
use cairn_gossip::{BundleRef, Gates, NodeId, Pace, Rollout, Step};
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::{MemberStatus, Status};

use crate::{Client, directive};

/// What a release in steps goes through when nobody says it.
const STEPS: [Step; 4] = [Step::Part(100), Step::Part(1_000), Step::Part(5_000), Step::Part(WHOLE)];
/// What whoever starts a release is told when it would stay at its first step.
pub const NOBODY_MOVES: &str = "no agent that is up has controller.key: nobody takes the next step or \
    goes back by itself; copy the key to agents, or use `cairn rollout promote` and `abort`";
/// Hashes that may be spent on the choice of who goes first: a tenth of a second.
const HASHES_MAX: usize = 1_000_000;

/// A rollout strategy with the default gates. It ends at 100 %; without steps it has the default ones.
///
/// # Errors
/// Exit code 2 for a bake time that is too long.
pub fn pace(mut steps: Vec<Step>, bake: Duration) -> Result<Pace, Failure> {
    if steps.is_empty() {
        steps.extend(STEPS);
    }
    if steps.last() != Some(&Step::Part(WHOLE)) {
        steps.push(Step::Part(WHOLE));
    }
    let bake_ms = u32::try_from(bake.as_millis())
        .map_err(|_| Failure::usage("--bake is longer than seven weeks"))?;
    let gates = Gates { failing_max: 0, refused_max: 100, p99_us_max: None };
    Ok(Pace { steps, bake_ms, gates, paused: false })
}

/// The plan of a release in steps from what is live on the channel now.
///
/// # Errors
/// Exit code 2 when there is nothing that the other nodes could stay on, 7 for a frozen channel.
pub async fn steps_from(
    client: &Client,
    now: &Channel,
    target: &BundleRef,
    pace: Pace,
) -> Result<Rollout, Failure> {
    if now.frozen {
        let message = format!("{} is frozen: it would stay at its first step", now.channel);
        return Err(Failure::new(Exit::Conflict, message)
            .hint("`cairn rollout unfreeze` first, or go back at once, without steps"));
    }
    let Some(from) = directive::standing(now).into_iter().next() else {
        return Err(Failure::usage(format!("nothing is live on {} yet", now.channel))
            .hint("the first version has nothing to go back to: leave the steps out"));
    };
    if from.digest == target.digest {
        let message = format!("the nodes of {} are on {} already", now.channel, target.version);
        return Err(Failure::usage(message).hint("`cairn rollout abort` ends a release in steps"));
    }
    plan(client, &now.channel, from, pace).await
}

/// The plan of a release from `from`. Who goes first is drawn so that each step has its share of the nodes
/// that are there, and the first at least one.
///
/// # Errors
/// Exit code 6 when the agent cannot be asked.
async fn plan(
    client: &Client,
    channel: &str,
    from: BundleRef,
    pace: Pace,
) -> Result<Rollout, Failure> {
    let status: Status = client.read("/v1/status").await?;
    let serves = |member: &&MemberStatus| {
        member.alive && member.channels.iter().any(|served| served.channel == channel)
    };
    let others = status.members.iter().filter(serves).map(|member| member.node.as_str());
    let nodes: Vec<NodeId> = std::iter::once(status.node.as_str())
        .chain(others)
        .filter_map(|node| node.parse().ok())
        .collect();
    let Pace { steps, bake_ms, gates, paused } = pace;
    // JSON carries 53 bits.
    let draws = std::iter::repeat_with(|| u64::from(rand::random::<u32>()));
    let salt = salt(&nodes, &steps, draws.take(HASHES_MAX / nodes.len().max(1)));
    Ok(Rollout { from, steps, step: 0, salt, bake_ms, gates, paused })
}

/// Of `draws` the one that gives every step by share what it should have, rounded up: so the first is
/// never empty. Where none does, the one that comes nearest, the first step before all.
fn salt(nodes: &[NodeId], steps: &[Step], draws: impl Iterator<Item = u64>) -> u64 {
    let part = |step: &Step| match step {
        Step::Part(part) => Some(*part),
        Step::Zone(_) | Step::Label(_) => None,
    };
    let parts: Vec<u16> = steps.iter().filter_map(part).collect();
    let wanted = |part: u16| (nodes.len() * usize::from(part)).div_ceil(usize::from(WHOLE));
    let misses = |salt: u64| -> Vec<usize> {
        let ranks: Vec<u16> = nodes.iter().map(|node| rank(salt, node)).collect();
        let has = |part: u16| ranks.iter().filter(|rank| **rank < part).count();
        parts.iter().map(|part| has(*part).abs_diff(wanted(*part))).collect()
    };
    let mut best: Option<(Vec<usize>, u64)> = None;
    for salt in draws {
        let found = (misses(salt), salt);
        let is_exact = found.0.iter().all(|missed| *missed == 0);
        if best.as_ref().is_none_or(|best| found.0 < best.0) {
            best = Some(found);
        }
        if is_exact {
            break;
        }
    }
    best.map_or(0, |(_, salt)| salt)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_step_has_its_share_and_is_never_empty() {
        for (count, part, wanted) in [(1, 100, 1), (5, 100, 1), (50, 100, 1), (50, 1_000, 5)] {
            let nodes: Vec<_> = (0..count).map(|n| NodeId([n; 16])).collect();
            let steps = [Step::Zone("test".to_owned()), Step::Part(part), Step::Part(WHOLE)];
            let salt = salt(&nodes, &steps, 0..20_000);
            let first = nodes.iter().filter(|node| rank(salt, node) < part).count();
            assert_eq!(first, wanted, "{part} of {count}");
        }
        assert_eq!(salt(&[], &[Step::Part(WHOLE)], 7..9), 7);
    }
}
