//! Options of a release in steps, and the choice of who goes first.

use std::time::Duration;

use cairn_gossip::rollout::{Share, WHOLE, rank};
use cairn_gossip::{BundleRef, Gates, NodeId, Pace, Rollout, Step};
use cairn_types::failure::Failure;
use cairn_types::status::{MemberStatus, Status};

use crate::client::Client;

/// What a release in steps goes through when nobody says it.
const STEPS: [Step; 4] = [Step::Part(100), Step::Part(1_000), Step::Part(5_000), Step::Part(WHOLE)];
/// Hashes that may be spent on the choice of who goes first: a tenth of a second.
const HASHES_MAX: usize = 1_000_000;

/// How a version goes through the channel.
#[derive(Clone, Debug, clap::Args)]
pub struct StepArgs {
    /// Go step by step, as in 1%,10%,100%; a step may also be zone=NAME or label=NAME
    #[arg(long, value_name = "STEPS", value_delimiter = ',')]
    steps: Vec<Step>,
    /// How long a step must hold before the next one
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = cairn_types::duration::parse)]
    bake: Duration,
    /// Take further steps by `cairn rollout promote` alone
    #[arg(long)]
    manual: bool,
    /// Nodes that may reject the version or fail a check below before it goes back by itself
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    max_failing: u16,
    /// Evaluations that a node may refuse beyond those that it refused before
    #[arg(long, value_name = "PERCENT", default_value = "1%")]
    max_refused: Share,
    /// What 99 of 100 evaluations may take on a node, as in 2ms
    #[arg(long, value_name = "DURATION", value_parser = cairn_types::duration::parse)]
    max_p99: Option<Duration>,
}

impl StepArgs {
    /// As if these had been given, and nothing else.
    #[must_use]
    pub fn of(steps: Vec<Step>, bake: Duration) -> StepArgs {
        let max_refused = Share(100);
        StepArgs { steps, bake, manual: false, max_failing: 0, max_refused, max_p99: None }
    }

    /// Whether steps were named.
    #[must_use]
    pub fn are_given(&self) -> bool {
        !self.steps.is_empty()
    }

    /// The steps, whatever they bring and whoever is in them.
    ///
    /// # Errors
    /// Exit code 2 for a time that no step takes.
    pub fn pace(&self) -> Result<Pace, Failure> {
        let mut steps = self.steps.clone();
        if steps.is_empty() {
            steps.extend(STEPS);
        }
        if steps.last() != Some(&Step::Part(WHOLE)) {
            steps.push(Step::Part(WHOLE));
        }
        let bake_ms = u32::try_from(self.bake.as_millis())
            .map_err(|_| Failure::usage("--bake is longer than seven weeks"))?;
        let p99 = self.max_p99.map(|max| u32::try_from(max.as_micros()).unwrap_or(u32::MAX));
        let (failing_max, Share(refused_max)) = (self.max_failing, self.max_refused);
        let gates = Gates { failing_max, refused_max, p99_us_max: p99 };
        Ok(Pace { steps, bake_ms, gates, paused: self.manual })
    }
}

/// The plan of a release from `from`. Who goes first is drawn so that each step has its share of the nodes
/// that are there, and the first at least one.
///
/// # Errors
/// Exit code 6 when the agent cannot be asked.
pub async fn plan(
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
