//! A node in a rollout, its stage, and the counts of a step's canaries by stage.

use std::time::Duration;

use cairn_core::files::Integrity;
use cairn_games::Hold;
use cairn_gossip::{NodeId, Rollout};
use cairn_types::channels::Node;
use cairn_types::duration::show;

use super::failure::Cause;

/// A node in a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Participant {
    pub(crate) node: NodeId,
    pub(crate) name: String,
    pub(crate) has_games: bool,
    /// The challenges that the node has confirmed. `None` if it cannot confirm: its game is silent,
    /// which either blocks the step or is normal on the baseline.
    pub(crate) confirmed: Option<Vec<u64>>,
    /// The reason why one of its servers holds the step, and its description.
    pub(crate) hold: Option<(Hold, String)>,
    /// Whether one of those servers has hung or failed, rather than only vanished.
    pub(crate) has_broken_server: bool,
    /// Whether the hold is for a service that hangs on the baseline too.
    pub(crate) shares_hang: bool,
    /// The reason why time on this node is no bake time.
    pub(crate) lacks_evidence: Option<&'static str>,
    pub(crate) has_servers: bool,
    pub(crate) integrity: Integrity,
    /// The current step added the node.
    pub(crate) is_new: bool,
    /// The node joined the fleet during the current step.
    pub(crate) has_joined: bool,
    pub(crate) stage: Stage,
}

/// A node's progress with the new version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Has not reported on the current generation.
    Unreported,
    /// Stays on the baseline.
    Baseline,
    /// A canary that does not serve the version yet.
    Activating,
    /// A canary whose disk keeps it from serving the version, with the cause. It retries, so that is no failure.
    Unwritable(String),
    /// A canary with a busy server, which has postponed its reload.
    Pending,
    /// A canary whose games are all pinned to other versions.
    Pinned,
    /// A canary whose agent runs a release before the previous one, so that its report proves no health.
    TooOld,
    /// A canary that serves the version.
    Active,
    /// A canary that was declared down, and may only be cut off.
    Silent,
    /// A canary that has been silent for too long, or that the step can do without. It counts as failed until it returns.
    Lost(Duration),
    /// Rejected the version, failed a gate or crashed.
    Failed(Cause),
}

impl Stage {
    pub(crate) fn failure(&self) -> Option<String> {
        match self {
            Stage::Lost(silence) => {
                Some(format!("it has been silent for {} (node.down)", show(*silence)))
            }
            Stage::Failed(cause) => Some(cause.to_string()),
            _ => None,
        }
    }

    pub(crate) fn disk_fault(&self) -> Option<&str> {
        match self {
            Stage::Unwritable(cause) => Some(cause),
            _ => None,
        }
    }

    pub(crate) fn is_harmed(&self) -> bool {
        matches!(self, Stage::Failed(cause) if cause.is_harm())
    }

    /// Returns the reason why a canary that has the version is no evidence. Such a canary
    /// is not replaced either: it may run the version at any time, and the step would then exceed its share.
    pub(crate) fn deferral(&self) -> Option<&'static str> {
        match self {
            Stage::Pending => Some("a busy server's reload is pending"),
            Stage::Pinned => Some("all games are pinned to another version"),
            Stage::TooOld => Some("the agent is too old; upgrade it through 0.11"),
            _ => None,
        }
    }
}

impl From<&Participant> for Node {
    fn from(participant: &Participant) -> Node {
        let (stage, reason) = match &participant.stage {
            Stage::Baseline => ("outside", None),
            Stage::Unreported => ("silent", None),
            Stage::Activating => ("coming", None),
            Stage::Unwritable(cause) => {
                ("coming", Some(format!("it cannot store the version: {cause}")))
            }
            Stage::Pending => ("pending", Stage::Pending.deferral().map(str::to_owned)),
            Stage::Pinned => ("pinned", Stage::Pinned.deferral().map(str::to_owned)),
            Stage::TooOld => ("too_old", Stage::TooOld.deferral().map(str::to_owned)),
            Stage::Active => ("active", participant.hold.clone().map(|(_, text)| text)),
            Stage::Silent => ("silent", Some("it is down or cut off".to_owned())),
            Stage::Lost(_) | Stage::Failed(_) => ("failed", participant.stage.failure()),
        };
        Node { name: participant.name.clone(), stage: stage.to_owned(), reason }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Health {
    /// All canaries serve the version, except for deferred ones that do not hold the step.
    Healthy,
    /// The step cannot pass yet.
    Waiting,
    /// More nodes have failed than the limit allows, or a metric gate is breached.
    Failing,
}

pub(crate) fn at_stage<'a>(
    nodes: &'a [Participant],
    stage: &'a Stage,
) -> impl Iterator<Item = &'a Participant> {
    nodes.iter().filter(move |node| node.stage == *stage)
}

/// Returns the number of canaries that serve the version or are about to.
pub(crate) fn canaries_count(nodes: &[Participant]) -> usize {
    canaries(nodes).count()
}

pub(crate) fn canaries(nodes: &[Participant]) -> impl Iterator<Item = &Participant> {
    nodes.iter().filter(|node| {
        matches!(
            node.stage,
            Stage::Activating
                | Stage::Unwritable(_)
                | Stage::Pending
                | Stage::Pinned
                | Stage::TooOld
                | Stage::Active
                | Stage::Silent
        )
    })
}

/// Returns whether most of the canaries that the step added are deferred. A large step always has some busy
/// server, but must not pass on the canaries of earlier steps alone, unless it added none.
pub(crate) fn is_mostly_deferred(nodes: &[Participant]) -> bool {
    let able = || canaries(nodes).filter(|node| node.stage.disk_fault().is_none());
    let has_new = able().any(|node| node.is_new);
    let added = || able().filter(|node| node.is_new == has_new);
    added().filter(|node| node.stage.deferral().is_some()).count() * 2 > added().count()
}

/// Returns whether some canary serves the version, with a server that is up if the channel has any, and
/// none is silent.
pub(crate) fn is_served(nodes: &[Participant]) -> bool {
    at_stage(nodes, &Stage::Active).any(|node| node.lacks_evidence.is_none())
        && at_stage(nodes, &Stage::Silent).next().is_none()
}

pub(crate) fn failed_count(nodes: &[Participant]) -> usize {
    nodes.iter().filter(|node| matches!(node.stage, Stage::Failed(_) | Stage::Lost(_))).count()
}

/// Returns whether the other canaries could pass the step even if all silent ones have failed.
pub(crate) fn tolerates_silence(rollout: &Rollout, nodes: &[Participant]) -> bool {
    tolerates(rollout, nodes, at_stage(nodes, &Stage::Silent).count())
}

/// Returns whether the other canaries can pass the step without those that cannot store the version.
pub(crate) fn tolerates_disk_faults(rollout: &Rollout, nodes: &[Participant]) -> bool {
    let mut unwritable = nodes.iter().filter(|node| node.stage.disk_fault().is_some());
    tolerates(rollout, nodes, unwritable.clone().count())
        && unwritable.all(|node| node.lacks_evidence.is_none())
}

/// Returns whether a canary is active, and `--max-failing` has room for `further` ones beside the failed and the lost.
fn tolerates(rollout: &Rollout, nodes: &[Participant], further: usize) -> bool {
    let failed = failed_count(nodes);
    failed + further <= rollout.failing_allowed(canaries_count(nodes) + failed)
        && at_stage(nodes, &Stage::Active).next().is_some()
}

#[cfg(test)]
pub(crate) mod fixture {
    use cairn_gossip::rollout::FULL_SHARE;
    use cairn_gossip::{BundleRef, Gates, Limits, Step};
    use cairn_merkle::Digest;

    use super::*;

    pub(crate) fn rollout(first: Step) -> Rollout {
        Rollout {
            baseline: BundleRef {
                digest: Digest([1; 32]),
                version: "1.0.0".to_owned(),
                envelope_bytes: 1,
            },
            steps: vec![first, Step::BasisPoints(FULL_SHARE)],
            step: 0,
            salt: 3,
            bake_ms: 3_000,
            gates: Gates { failing_max: 0, error_rate_max: 0, p99_us_max: None },
            paused: false,
            limits: Limits::default(),
            widened: 0,
        }
    }

    pub(crate) fn nodes(stages: &[Stage]) -> Vec<Participant> {
        let node = |(index, stage): (u8, &Stage)| Participant {
            node: NodeId([index; 16]),
            name: format!("n{index}"),
            has_games: true,
            confirmed: None,
            hold: None,
            has_broken_server: false,
            shares_hang: false,
            lacks_evidence: None,
            has_servers: false,
            integrity: Integrity::Intact,
            is_new: false,
            has_joined: false,
            stage: stage.clone(),
        };
        (0..).zip(stages).map(node).collect()
    }
}
