//! Do the canaries serve the version, and have no more of them failed than `--max-failing` allows?
//!
//! **Reads** each node's [`Stage`], and any breach of a metric gate. The allowance is 0 by default.
//!
//! **Holds** while the rollout is paused or the channel frozen; while a canary is silent or not active yet, or a node
//! has not reported; while most of the step's new canaries are pending, pinned or too old; and while no canary has a server up.
//!
//! A canary that cannot store the version, as on a full disk, is named. It holds nothing while another canary is active,
//! and the allowance has room for it beside the failed and absent ones. Otherwise it holds the step, and also
//! if later hosts run a program of its own that no active canary runs. It never fails.
//!
//! **Quarantines** if a metric gate is breached, or if harm alone exceeds the allowance. A canary is harmed if:
//!
//! - it rejects the version, fails a reload, or exceeds the limit on evaluation errors or latency;
//! - its health probe still fails after the grace period, whatever has ended or hung the server;
//! - a server ends, and two replacements end early (within the bake time, but at least a minute), in place or in new
//!   pods. In place, that includes a server that keeps exiting with 0 without closing its SDK;
//!   in new pods it does not;
//! - clearly more of its matches or jobs crash than on the baseline, where they mostly end cleanly. Exits with 0 count
//!   only if the baseline's runs close their SDK;
//! - clearly more of its ended matches or jobs had hung for 10 s than on the baseline, even if they recovered;
//! - a program's requests fail, hang, are abandoned or are too slow, for half a bake time or in a third wave, while
//!   that program's on the baseline are not;
//! - its agent crashes twice in the step.
//!
//! **Withdraws** if the allowance is exceeded only together with absent canaries: those that lost power, froze or stay
//! silent during the step that added them. So one lost canary rolls back a healthy version, whose rerun passes, and
//! it can end a harmful version's attempt before the harm shows. Within the allowance, the others decide the step.

use cairn_gossip::Rollout;
use cairn_types::text::name_list;

use crate::rollout::facts::StepFacts;
use crate::rollout::facts::evidence::BREACH;
use crate::rollout::facts::failure::Failure;
use crate::rollout::facts::participant::{
    Health, Participant, Stage, at_stage, canaries_count, failed_count, is_mostly_deferred,
    is_served, tolerates_disk_faults,
};
use crate::rollout::facts::roster::Roster;
use crate::rollout::verdict::{Ending, Verdict, Wait};

pub(super) fn verdict(facts: &StepFacts<'_>) -> Verdict {
    let reason = facts.inputs.reason;
    match facts.inputs.health {
        Health::Healthy => Verdict::pass(reason),
        Health::Waiting => Verdict::hold(Wait::Health, reason),
        Health::Failing if is_only_absence(facts) => Verdict::fail(Ending::Withdraw, reason),
        Health::Failing => Verdict::fail(Ending::Quarantine, reason),
    }
}

/// Returns the health of the canaries, and an explanation. It precedes the verdict, because the clock needs it.
pub(crate) fn health(roster: &Roster, rollout: &Rollout, is_frozen: bool) -> (Health, String) {
    match roster.evidence.failures.get(&BREACH) {
        Some(Failure { name, cause }) => {
            (Health::Failing, format!("gate {name} is breached: {cause}"))
        }
        None => assess(rollout, is_frozen, &roster.nodes),
    }
}

/// Returns whether this gate would not fail if the absent canaries were well.
pub(super) fn is_only_absence(facts: &StepFacts<'_>) -> bool {
    let Roster { evidence, nodes, .. } = facts.roster;
    !evidence.failures.contains_key(&BREACH) && fails_by_absence(facts.inputs.rollout, nodes)
}

/// Returns whether the step fails only because canaries were lost.
fn fails_by_absence(rollout: &Rollout, nodes: &[Participant]) -> bool {
    let harmed = nodes.iter().filter(|node| node.stage.is_harmed()).count();
    let failed = failed_count(nodes);
    (harmed..failed).contains(&rollout.failing_allowed(canaries_count(nodes) + failed))
}

/// Returns the health of the current step, and an explanation.
pub(crate) fn assess(
    rollout: &Rollout,
    is_frozen: bool,
    nodes: &[Participant],
) -> (Health, String) {
    let explain = |reasons: &[&str]| {
        let reasons = reasons.iter().map(|reason| (*reason).to_owned());
        reasons.chain(disk_faults(nodes)).chain(deferrals(nodes)).collect::<Vec<_>>().join("; ")
    };
    let waiting = |reason: &str| (Health::Waiting, explain(&[reason]));
    let failure = |node: &Participant| Some(format!("{}: {}", node.name, node.stage.failure()?));
    let failures: Vec<String> = nodes.iter().filter_map(failure).collect();
    let included = canaries_count(nodes) + failures.len();
    if failures.len() > rollout.failing_allowed(included) {
        let harm = nodes.iter().find(|node| node.stage.is_harmed()).and_then(failure);
        let first = harm.as_ref().or(failures.first()).map_or("", String::as_str);
        return (
            Health::Failing,
            format!("{} of {included} nodes failed, {first}", failures.len()),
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
    if nodes.iter().any(|node| node.stage.disk_fault().is_some())
        && !tolerates_disk_faults(rollout, nodes)
    {
        let unwritable = nodes.iter().filter(|node| node.stage.disk_fault().is_some());
        let untested = unwritable.filter_map(|node| node.lacks_evidence).next();
        return (Health::Waiting, explain(untested.as_slice()));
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

/// Names the canaries that cannot store the version, with the cause on the first of them.
fn disk_faults(nodes: &[Participant]) -> Option<String> {
    let faults =
        nodes.iter().filter_map(|node| Some((node.name.as_str(), node.stage.disk_fault()?)));
    let (names, causes): (Vec<&str>, Vec<&str>) = faults.unzip();
    let (first, cause) = names.first().zip(causes.first())?;
    Some(match names.len() {
        1 => format!("{first} cannot store the version: {cause}"),
        _ => format!("{} cannot store the version, {first}: {cause}", name_list(&names)),
    })
}

/// Names the deferred canaries, by reason.
fn deferrals(nodes: &[Participant]) -> Vec<String> {
    let describe = |stage: Stage| {
        let names: Vec<&str> = at_stage(nodes, &stage).map(|node| node.name.as_str()).collect();
        let reason = stage.deferral().filter(|_| !names.is_empty())?;
        Some(format!("no evidence from {}: {reason}", name_list(&names)))
    };
    [Stage::Pending, Stage::Pinned, Stage::TooOld].into_iter().filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cairn_gossip::Step;

    use super::Stage::{Activating, Active, Baseline, Pending, Pinned, Unreported};
    use super::*;
    use crate::rollout::facts::participant::fixture::{nodes, rollout};

    fn failed() -> Stage {
        Stage::Failed("slow".to_owned().into())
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
    fn an_agent_that_is_too_old_is_no_evidence() {
        let check =
            |stages: &[Stage]| assess(&rollout(Step::BasisPoints(100)), false, &nodes(stages));
        let reason = "no evidence from n0: the agent is too old; upgrade it through 0.11";
        assert_eq!(check(&[Stage::TooOld, Baseline]), (Health::Waiting, reason.to_owned()));
        let passed = format!("1 of 2 nodes are active; {reason}");
        assert_eq!(check(&[Stage::TooOld, Active]), (Health::Healthy, passed));
    }

    #[test]
    fn silence_holds_a_step_until_it_counts_as_a_failure() {
        let down = |reason| Stage::Failed(format!("{reason} (node.down)").into());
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
    fn a_full_disk_holds_a_step_unless_the_limit_has_room_and_never_fails_it() {
        let full = || Stage::Unwritable("its disk is full".to_owned());
        let lost = || Stage::Lost(Duration::from_secs(120));
        for (failing_max, stages, health) in [
            (0, &[Active, full()][..], Health::Waiting),
            (1, &[Active, full()], Health::Healthy),
            (1, &[Baseline, full()], Health::Waiting),
            (1, &[Active, full(), full()], Health::Waiting),
            (1, &[Active, full(), failed()], Health::Waiting),
            (1, &[Active, full(), lost()], Health::Waiting),
            (2, &[Active, full(), lost()], Health::Healthy),
            (1, &[Active, full(), Activating], Health::Waiting),
            (1, &[Active, full(), Pending, Pending], Health::Waiting),
        ] {
            let mut rollout = rollout(Step::BasisPoints(100));
            rollout.gates.failing_max = failing_max;
            let (assessed, reason) = assess(&rollout, false, &nodes(stages));
            assert_eq!(assessed, health, "{failing_max} {stages:?}");
            assert!(reason.contains("n1") && reason.contains("its disk is full"), "{reason}");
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
