//! Planning a staged rollout: its steps, and which nodes are its canaries.
//!
//! The command searches for a salt that gives each step its share of the live nodes, so the signed plan
//! alone determines the canaries and the leader never adjusts a percentage.

use std::time::Duration;

use cairn_gossip::rollout::{FULL_SHARE, STEPS_MAX, rank};
use cairn_gossip::{BundleRef, Gates, Limits, NodeId, Rollout, RolloutStrategy, Step};
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::release::UPGRADE_HINT;
use cairn_types::status::Status;
use cairn_types::suggest;
use cairn_types::text::name_list;

const DEFAULT_STEPS: [Step; 4] = [
    Step::BasisPoints(100),
    Step::BasisPoints(1_000),
    Step::BasisPoints(5_000),
    Step::BasisPoints(FULL_SHARE),
];
/// The warning for a rollout that would stay at its first step.
pub const NO_CONTROLLER_KEY: &str = "warning: no live agent has a valid controller.key, so the rollout will \
    neither advance nor roll back automatically; copy the key to the controllers, or use \
    `cairn rollout promote` and `abort`";
/// Maximum number of hashes computed to choose the canaries: about 0.1 s.
const HASHES_MAX: usize = 1_000_000;

/// Returns a strategy with the default gates that ends at 100 %. Empty `steps` select the defaults.
///
/// # Errors
/// Exit code 2 for a bake time that is too long.
pub fn strategy(mut steps: Vec<Step>, bake: Duration) -> Result<RolloutStrategy, Failure> {
    if steps.is_empty() {
        steps.extend(DEFAULT_STEPS);
    }
    if steps.last() != Some(&Step::BasisPoints(FULL_SHARE)) {
        steps.push(Step::BasisPoints(FULL_SHARE));
    }
    let bake_ms = u32::try_from(bake.as_millis())
        .map_err(|_| Failure::usage("--bake is longer than seven weeks"))?;
    let gates = Gates { failing_max: 0, error_rate_max: 100, p99_us_max: None };
    Ok(RolloutStrategy { steps, bake_ms, gates, paused: false, limits: Limits::default() })
}

/// Says which steps a rollout takes, including an implied last one, and what advances it.
pub fn describe(Rollout { steps, bake_ms, paused, .. }: &Rollout) -> String {
    let steps = Vec::from_iter(steps.iter().map(Step::to_string)).join(" → ");
    let bake = cairn_types::duration::format_exact(Duration::from_millis((*bake_ms).into()));
    match paused {
        true => format!("steps {steps}; only `cairn rollout promote` advances"),
        false => {
            format!("steps {steps}; each advances automatically after {bake} without a failure")
        }
    }
}

/// Returns a warning for each percentage that is not above an earlier one, and each step after all nodes.
pub fn shrinking_steps(steps: &[Step]) -> Vec<String> {
    let (mut largest, mut warnings) = (0, Vec::new());
    for step in steps {
        let part = match *step {
            Step::BasisPoints(part) => part,
            _ if largest == FULL_SHARE => largest,
            _ => continue,
        };
        if part <= largest {
            warnings.push(format!(
                "warning: the step {step} adds no node after {}\n  hint: percentages are totals, so list them in ascending order",
                Step::BasisPoints(largest)
            ));
        }
        largest = largest.max(part);
    }
    warnings
}

/// A live node with games that serves the channel.
struct Candidate<'a> {
    node: &'a str,
    zone: Option<&'a str>,
    /// `None` if the node does not report them.
    labels: Option<&'a [String]>,
}

/// Plans a rollout of `target` from the live version. `seed` decides which nodes go first; each step gets
/// its share of the live nodes, and the first at least one.
///
/// # Errors
/// Exit code 2 without a baseline, for too many steps or one that matches no node, or beside a controller that is
/// too old; 7 for a frozen channel.
pub fn rollout(
    current: &Channel,
    status: &Status,
    target: &BundleRef,
    strategy: RolloutStrategy,
    seed: u32,
) -> Result<Rollout, Failure> {
    if current.frozen {
        let message = format!(
            "{} is frozen: the rollout would not advance past its first step",
            current.channel
        );
        return Err(Failure::new(Exit::Conflict, message)
            .hint("run `cairn rollout unfreeze` first, or roll back immediately, without steps"));
    }
    let Some(baseline) = current.stable_versions().into_iter().next() else {
        return Err(Failure::usage(format!("nothing is live on {} yet", current.channel))
            .hint("the first version has no baseline: roll it out without steps"));
    };
    if baseline.digest == target.digest {
        let message = format!("the nodes of {} are already on {}", current.channel, target.version);
        return Err(Failure::usage(message).hint("`cairn rollout abort` ends a staged rollout"));
    }
    check_controllers(status)?;
    let candidates = candidates(status, &current.channel);
    let RolloutStrategy { steps, bake_ms, gates, paused, limits } = strategy;
    if steps.len() > STEPS_MAX {
        let message = format!("the rollout has {} steps, limit {STEPS_MAX}", steps.len());
        return Err(
            Failure::usage(message).hint("give fewer steps; the last one, 100%, counts too")
        );
    }
    steps.iter().try_for_each(|step| check_step(step, &candidates, &current.channel))?;
    let nodes: Vec<NodeId> = candidates.iter().filter_map(|one| one.node.parse().ok()).collect();
    // Salts stay below 2^53, which JSON can carry.
    let salts = (u64::from(seed)..).take(HASHES_MAX / nodes.len().max(1));
    let salt = choose_salt(&nodes, &steps, salts);
    Ok(Rollout { baseline, steps, step: 0, salt, bake_ms, gates, paused, limits, widened: 0 })
}

fn candidates<'a>(status: &'a Status, channel: &str) -> Vec<Candidate<'a>> {
    let is_served = status.channels.iter().any(|own| own.channel == channel);
    let own = (is_served && status.has_games).then(|| Candidate {
        node: &status.node,
        zone: status.zone.as_deref(),
        labels: status.labels.as_deref(),
    });
    let others = status.members.iter().filter(|member| {
        let serves = member.channels.iter().any(|served| served.channel == channel);
        member.alive && member.has_games && (serves || member.channels_truncated)
    });
    let others = others.map(|member| Candidate {
        node: &member.node,
        zone: member.zone.as_deref(),
        labels: member.labels.as_deref(),
    });
    own.into_iter().chain(others).collect()
}

/// Checks that whichever controller becomes the leader knows every gate.
fn check_controllers(status: &Status) -> Result<(), Failure> {
    let too_old = &status.coordinator.controllers_before_0_11;
    if too_old.is_empty() {
        return Ok(());
    }
    let message =
        format!("a controller is too old to judge a staged rollout: {}", name_list(too_old));
    Err(Failure::usage(message).hint(UPGRADE_HINT))
}

fn check_step(step: &Step, candidates: &[Candidate<'_>], channel: &str) -> Result<(), Failure> {
    let matches = |one: &Candidate<'_>| match step {
        Step::BasisPoints(_) => true,
        Step::Zone(zone) => one.zone == Some(zone),
        Step::Label(label) => one.labels.is_none_or(|labels| labels.contains(label)),
    };
    if candidates.iter().any(matches) {
        return Ok(());
    }
    let (name, mut known): (&str, Vec<&str>) = match step {
        Step::BasisPoints(_) => ("", Vec::new()),
        Step::Zone(zone) => (zone, candidates.iter().filter_map(|one| one.zone).collect()),
        Step::Label(label) => {
            let labels = candidates.iter().filter_map(|one| one.labels).flatten();
            (label, labels.map(String::as_str).collect())
        }
    };
    known.sort_unstable();
    known.dedup();
    let hint = match step {
        _ if candidates.is_empty() => {
            "all its agents run with --no-games; roll out without steps".to_owned()
        }
        Step::Zone(_) if known.is_empty() => "none was started with --zone".to_owned(),
        _ if known.is_empty() => "none was started with --label".to_owned(),
        _ => suggest::hint(name, known),
    };
    Err(Failure::usage(format!("step {step} matches no live node of {channel} with games"))
        .hint(hint))
}

/// Returns the salt that gives every percentage step its share of the nodes, rounded up so that the first
/// step is never empty. If none does, returns the closest one, with priority for earlier steps.
fn choose_salt(nodes: &[NodeId], steps: &[Step], salts: impl Iterator<Item = u64>) -> u64 {
    let part = |step: &Step| match step {
        Step::BasisPoints(part) => Some(*part),
        Step::Zone(_) | Step::Label(_) => None,
    };
    let parts: Vec<u16> = steps.iter().filter_map(part).collect();
    let expected = |part: u16| (nodes.len() * usize::from(part)).div_ceil(usize::from(FULL_SHARE));
    let deviations = |salt: u64| -> Vec<usize> {
        let ranks: Vec<u16> = nodes.iter().map(|node| rank(salt, node)).collect();
        let actual = |part: u16| ranks.iter().filter(|rank| **rank < part).count();
        parts.iter().map(|part| actual(*part).abs_diff(expected(*part))).collect()
    };
    let mut best: Option<(Vec<usize>, u64)> = None;
    for salt in salts {
        let found = (deviations(salt), salt);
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
    use cairn_types::status::{MemberChannel, MemberStatus};

    use super::*;

    #[test]
    fn a_controller_that_is_too_old_blocks_a_staged_rollout() {
        use crate::command::fixture::{History, version};
        let current = History::released(1).current();
        let planned = |too_old: &[&str]| {
            let channels = vec![MemberChannel::idle(&current.channel)];
            let host =
                MemberStatus { alive: true, has_games: true, channels, ..Default::default() };
            let mut status = Status { members: vec![host], ..Status::default() };
            status
                .coordinator
                .controllers_before_0_11
                .extend(too_old.iter().map(|&name| name.into()));
            let strategy = strategy(Vec::new(), Duration::from_secs(60)).unwrap();
            rollout(&current, &status, &version(2), strategy, 0)
        };
        assert!(planned(&[]).is_ok());
        let refusal = planned(&["old-1"]).unwrap_err();
        assert!(refusal.message.ends_with("old-1"), "{}", refusal.message);
        assert_eq!(refusal.hint.as_deref(), Some(UPGRADE_HINT));
    }

    #[test]
    fn only_shrinking_steps_are_warned_of() {
        let planned = |steps: &str| {
            strategy(
                steps.split(',').map(|step| step.parse().unwrap()).collect(),
                Duration::from_secs(60),
            )
            .unwrap()
        };
        assert_eq!(shrinking_steps(&planned("1%,zone=eu,10%").steps), [""; 0]);
        assert_eq!(shrinking_steps(&planned("100%,label=canary").steps[..2]).len(), 1);
        let [warning] = &shrinking_steps(&planned("50%,10%").steps)[..] else { panic!() };
        assert!(warning.contains("10% adds no node after 50%"), "{warning}");
    }

    #[test]
    fn the_first_step_has_its_share_and_is_never_empty() {
        for (count, part, expected) in [(1, 100, 1), (5, 100, 1), (50, 100, 1), (50, 1_000, 5)] {
            let nodes: Vec<_> = (0..count).map(|n| NodeId([n; 16])).collect();
            let steps = [
                Step::Zone("test".to_owned()),
                Step::BasisPoints(part),
                Step::BasisPoints(FULL_SHARE),
            ];
            let salt = choose_salt(&nodes, &steps, 0..20_000);
            let first = nodes.iter().filter(|node| rank(salt, node) < part).count();
            assert_eq!(first, expected, "{part} of {count}");
        }
        assert_eq!(choose_salt(&[], &[Step::BasisPoints(FULL_SHARE)], 7..9), 7);
    }
}
