//! The health of a rollout's current step, from the stages of its nodes.

use std::time::Duration;

use cairn_core::files::Integrity;
use cairn_games::Hold;
use cairn_gossip::{NodeId, Rollout};
use cairn_types::channels::Node;
use cairn_types::duration::show;
use cairn_types::text::name_list;

use super::loss::Loss;

/// A node in a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Participant {
    pub(super) node: NodeId,
    pub(super) name: String,
    pub(super) has_games: bool,
    /// The challenges that the node has confirmed. `None` if it cannot confirm: its release is before 0.6, or
    /// its game is silent, which either blocks the step or is normal on the baseline.
    pub(super) confirmed: Option<Vec<u64>>,
    /// The reason why one of its servers holds the step, and its description.
    pub(super) hold: Option<(Hold, String)>,
    /// Whether one of those servers has hung or failed, rather than only vanished.
    pub(super) has_broken_server: bool,
    /// The reason why time on this node is no bake time.
    pub(super) lacks_evidence: Option<&'static str>,
    pub(super) has_servers: bool,
    pub(super) integrity: Integrity,
    /// The current step added the node.
    pub(super) is_new: bool,
    /// The node joined the fleet during the current step.
    pub(super) has_joined: bool,
    pub(super) stage: Stage,
}

/// A node's progress with the new version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Stage {
    /// Has not reported on the current generation.
    Unreported,
    /// Stays on the baseline.
    Baseline,
    /// A canary that does not serve the version yet.
    Activating,
    /// A canary with a busy server, which has postponed its reload.
    Pending,
    /// A canary whose games are all pinned to other versions.
    Pinned,
    /// A canary that serves the version.
    Active,
    /// A canary that was declared down, and may only be cut off.
    Silent,
    /// A canary that has been silent for too long, or that the step can do without. It counts as failed until it returns.
    Lost(Duration),
    /// Rejected the version, failed a gate or crashed.
    Failed(String),
}

impl Stage {
    fn failure(&self) -> Option<String> {
        match self {
            Stage::Lost(silence) => {
                Some(format!("it has been silent for {} (node.down)", show(*silence)))
            }
            Stage::Failed(reason) => Some(reason.clone()),
            _ => None,
        }
    }

    fn is_harmed(&self) -> bool {
        matches!(self, Stage::Failed(reason) if !Loss::is_absence(reason))
    }

    /// Returns the reason why a canary that has the version does not run it. Such a canary is no evidence. It
    /// is not replaced either: it may start the version at any time, and the step would then exceed its share.
    pub(super) fn deferral(&self) -> Option<&'static str> {
        match self {
            Stage::Pending => Some("a busy server's reload is pending"),
            Stage::Pinned => Some("all games are pinned to another version"),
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
            Stage::Pending => ("pending", Stage::Pending.deferral().map(str::to_owned)),
            Stage::Pinned => ("pinned", Stage::Pinned.deferral().map(str::to_owned)),
            Stage::Active => ("active", participant.hold.clone().map(|(_, text)| text)),
            Stage::Silent => ("silent", Some("it is down or cut off".to_owned())),
            Stage::Lost(_) | Stage::Failed(_) => ("failed", participant.stage.failure()),
        };
        Node { name: participant.name.clone(), stage: stage.to_owned(), reason }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Health {
    /// All canaries serve the version, except for deferred ones that do not hold the step.
    Healthy,
    /// The step cannot pass yet.
    Waiting,
    /// More nodes have failed than the limit allows, or a metric gate is breached.
    Failing,
}

pub(super) fn at_stage<'a>(
    nodes: &'a [Participant],
    stage: &'a Stage,
) -> impl Iterator<Item = &'a Participant> {
    nodes.iter().filter(move |node| node.stage == *stage)
}

/// Returns the number of canaries that serve the version or are about to.
pub(super) fn canaries_count(nodes: &[Participant]) -> usize {
    canaries(nodes).count()
}

pub(super) fn canaries(nodes: &[Participant]) -> impl Iterator<Item = &Participant> {
    nodes.iter().filter(|node| {
        matches!(
            node.stage,
            Stage::Activating | Stage::Pending | Stage::Pinned | Stage::Active | Stage::Silent
        )
    })
}

/// Returns whether most of the canaries that the step added are deferred. A large step always has some busy
/// server, but must not pass on the canaries of earlier steps alone, unless it added none.
pub(super) fn is_mostly_deferred(nodes: &[Participant]) -> bool {
    let has_new = canaries(nodes).any(|node| node.is_new);
    let added = || canaries(nodes).filter(|node| node.is_new == has_new);
    added().filter(|node| node.stage.deferral().is_some()).count() * 2 > added().count()
}

/// Names the deferred canaries, by reason.
fn deferrals(nodes: &[Participant]) -> Vec<String> {
    let describe = |stage: Stage| {
        let names: Vec<&str> = at_stage(nodes, &stage).map(|node| node.name.as_str()).collect();
        let reason = stage.deferral().filter(|_| !names.is_empty())?;
        Some(format!("no evidence from {}: {reason}", name_list(&names)))
    };
    [Stage::Pending, Stage::Pinned].into_iter().filter_map(describe).collect()
}

/// Returns whether some canary serves the version, with a server that is up if the channel has any, and
/// none is silent.
pub(super) fn is_served(nodes: &[Participant]) -> bool {
    at_stage(nodes, &Stage::Active).any(|node| node.lacks_evidence.is_none())
        && at_stage(nodes, &Stage::Silent).next().is_none()
}

fn failed_count(nodes: &[Participant]) -> usize {
    nodes.iter().filter(|node| matches!(node.stage, Stage::Failed(_) | Stage::Lost(_))).count()
}

/// Returns whether the step fails only because canaries were lost.
pub(super) fn fails_by_absence(rollout: &Rollout, nodes: &[Participant]) -> bool {
    let harmed = nodes.iter().filter(|node| node.stage.is_harmed()).count();
    let failed = failed_count(nodes);
    (harmed..failed).contains(&rollout.failing_allowed(canaries_count(nodes) + failed))
}

/// Describes a canary's harm, if every other canary has failed or is lost too. `--max-failing` allows for a broken
/// host, but nothing then shows that the version works on another.
pub(super) fn harm_without_survivor(nodes: &[Participant]) -> Option<String> {
    let node = nodes.iter().find(|node| node.stage.is_harmed() && canaries_count(nodes) == 0)?;
    Some(format!("no canary is left, after {}: {}", node.name, node.stage.failure()?))
}

/// Returns whether the other canaries could pass the step even if all silent ones have failed.
pub(super) fn tolerates_silence(rollout: &Rollout, nodes: &[Participant]) -> bool {
    let failed = failed_count(nodes);
    let allowed = rollout.failing_allowed(canaries_count(nodes) + failed);
    failed + at_stage(nodes, &Stage::Silent).count() <= allowed
        && at_stage(nodes, &Stage::Active).next().is_some()
}

/// Returns the assessment of a step that has failed.
pub(super) fn failing(reason: String, is_frozen: bool) -> (Health, String) {
    let frozen = if is_frozen { "; the channel is frozen, so it is not rolled back" } else { "" };
    (Health::Failing, reason + frozen)
}

/// Returns the health of the current step, and an explanation.
pub(super) fn assess(
    rollout: &Rollout,
    is_frozen: bool,
    nodes: &[Participant],
) -> (Health, String) {
    let explain = |reasons: &[&str]| {
        let reasons = reasons.iter().map(|reason| (*reason).to_owned());
        reasons.chain(deferrals(nodes)).collect::<Vec<_>>().join("; ")
    };
    let waiting = |reason: &str| (Health::Waiting, explain(&[reason]));
    let failure = |node: &Participant| Some(format!("{}: {}", node.name, node.stage.failure()?));
    let failures: Vec<String> = nodes.iter().filter_map(failure).collect();
    let included = canaries_count(nodes) + failures.len();
    if failures.len() > rollout.failing_allowed(included) {
        let harm = nodes.iter().find(|node| node.stage.is_harmed()).and_then(failure);
        let first = harm.as_ref().or(failures.first()).map_or("", String::as_str);
        return failing(
            format!("{} of {included} nodes failed, {first}", failures.len()),
            is_frozen,
        );
    }
    let stopped = match (is_frozen, rollout.paused) {
        (true, _) => Some("the channel is frozen"),
        (_, is_paused) => is_paused.then_some("the rollout is paused"),
    };
    if stopped.is_some() || is_mostly_deferred(nodes) {
        return (Health::Waiting, explain(stopped.as_slice()));
    }
    for (stage, problem) in [
        (Stage::Silent, "down or cut off:"),
        (Stage::Unreported, "no report yet from"),
        (Stage::Activating, "not active yet:"),
    ] {
        let late: Vec<&str> = at_stage(nodes, &stage).map(|node| node.name.as_str()).collect();
        if !late.is_empty() {
            return waiting(&format!("{problem} {}", name_list(&late)));
        }
    }
    let tolerated = match failures.len() {
        0 => String::new(),
        count => format!(", {count} failed within the limit"),
    };
    match at_stage(nodes, &Stage::Active).count() {
        0 => waiting("no live node takes part in this step"),
        _ if !is_served(nodes) => {
            let all = at_stage(nodes, &Stage::Active);
            let canary = all.max_by_key(|node| node.has_servers);
            waiting(canary.and_then(|node| node.lacks_evidence).unwrap_or_default())
        }
        active => (
            Health::Healthy,
            explain(&[&format!("{active} of {included} nodes are active{tolerated}")]),
        ),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use cairn_gossip::rollout::FULL_SHARE;
    use cairn_gossip::{BundleRef, Gates, Limits, Step};
    use cairn_merkle::Digest;

    use super::Stage::{Activating, Active, Baseline, Pending, Pinned, Unreported};
    use super::*;

    pub(in crate::rollout) fn rollout(first: Step) -> Rollout {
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

    pub(in crate::rollout) fn nodes(stages: &[Stage]) -> Vec<Participant> {
        let node = |(index, stage): (u8, &Stage)| Participant {
            node: NodeId([index; 16]),
            name: format!("n{index}"),
            has_games: true,
            confirmed: None,
            hold: None,
            has_broken_server: false,
            lacks_evidence: None,
            has_servers: false,
            integrity: Integrity::Intact,
            is_new: false,
            has_joined: false,
            stage: stage.clone(),
        };
        (0..).zip(stages).map(node).collect()
    }

    fn failed() -> Stage {
        Stage::Failed("slow".to_owned())
    }

    #[test]
    fn a_step_is_healthy_when_all_its_canaries_serve() {
        let check = |stages: &[Stage], health, reason: &str| {
            let assessed = assess(&rollout(Step::BasisPoints(100)), false, &nodes(stages));
            assert_eq!(assessed, (health, reason.to_owned()));
        };
        check(&[Active, Baseline], Health::Healthy, "1 of 1 nodes are active");
        check(&[Active, Unreported], Health::Waiting, "no report yet from n1");
        check(&[Active, Activating], Health::Waiting, "not active yet: n1");
        check(&[Baseline], Health::Waiting, "no live node takes part in this step");
        check(&[Unreported, Active, failed()], Health::Failing, "1 of 2 nodes failed, n2: slow");
    }

    #[test]
    fn silence_holds_a_step_until_it_counts_as_a_failure() {
        let down = |reason| Stage::Failed(format!("{reason} (node.down)"));
        let lost = || Stage::Lost(Duration::from_secs(120));
        for (failing_max, stages, health, is_by_silence) in [
            (0, [Active, Stage::Silent], Health::Waiting, false),
            (1, [Active, Stage::Silent], Health::Waiting, false),
            (0, [Active, lost()], Health::Failing, true),
            (1, [Active, lost()], Health::Healthy, false),
            (1, [failed(), lost()], Health::Failing, true),
            (0, [failed(), lost()], Health::Failing, false),
            (0, [Active, down("it went down and restarted")], Health::Failing, true),
            (
                0,
                [Active, down("it went down, and its address refuses connections")],
                Health::Failing,
                true,
            ),
            (0, [Active, down("it was frozen")], Health::Failing, true),
            (0, [Active, down("its agent crashed twice")], Health::Failing, false),
        ] {
            let (mut rollout, nodes) = (rollout(Step::BasisPoints(100)), nodes(&stages));
            rollout.gates.failing_max = failing_max;
            assert_eq!(assess(&rollout, false, &nodes).0, health, "{failing_max} {stages:?}");
            assert_eq!(
                fails_by_absence(&rollout, &nodes),
                is_by_silence,
                "{failing_max} {stages:?}"
            );
        }
    }

    #[test]
    fn neither_a_pause_nor_a_freeze_hides_a_failure() {
        let paused = Rollout { paused: true, ..rollout(Step::BasisPoints(100)) };
        assert_eq!(assess(&paused, false, &nodes(&[Active])).0, Health::Waiting);
        assert_eq!(assess(&paused, false, &nodes(&[failed()])).0, Health::Failing);
        assert_eq!(assess(&paused, true, &nodes(&[failed()])).0, Health::Failing);
    }

    #[test]
    fn the_failure_limit_is_a_count_or_a_share_rounded_down() {
        let check = |failing_max, failing_share, stages: &[Stage]| {
            let mut rollout = rollout(Step::BasisPoints(100));
            (rollout.gates.failing_max, rollout.limits.failing_share) =
                (failing_max, failing_share);
            assess(&rollout, false, &nodes(stages)).0
        };
        assert_eq!(check(1, None, &[Active, failed()]), Health::Healthy);
        assert_eq!(check(1, None, &[Active, failed(), failed()]), Health::Failing);
        assert_eq!(check(0, Some(2_500), &[Active, Active, Active, failed()]), Health::Healthy);
        assert_eq!(check(0, Some(2_500), &[Active, Active, Baseline, failed()]), Health::Failing);
    }

    #[test]
    fn deferred_canaries_are_named_and_hold_a_step_in_which_they_are_the_majority() {
        let check = |earlier: &[Stage], added: &[Stage]| {
            let mut nodes = nodes(&[earlier, added].concat());
            nodes.iter_mut().skip(earlier.len()).for_each(|node| node.is_new = true);
            assess(&rollout(Step::BasisPoints(100)), false, &nodes)
        };
        let busy = "no evidence from n0: a busy server's reload is pending";
        let pinned = "no evidence from n1: all games are pinned to another version";
        assert_eq!(
            check(&[], &[Pending, Pinned, Active]),
            (Health::Waiting, format!("{busy}; {pinned}"))
        );
        assert_eq!(
            check(&[], &[Pending, Active]),
            (Health::Healthy, format!("1 of 2 nodes are active; {busy}"))
        );
        assert_eq!(check(&[Active, Active], &[Pending]).0, Health::Waiting);
        assert_eq!(check(&[Pinned], &[]).0, Health::Waiting);
        assert_eq!(check(&[Pending, Pending], &[Active]).0, Health::Healthy);
        assert_eq!(check(&[], &[Pending, failed()]).0, Health::Failing);
    }
}
