//! The replacement of canaries that have left a percentage step.
//!
//! The leader adds a node by raising [`Rollout::widened`]. That threshold never falls, and admits its share of every
//! node that joins later. Where pods come and go, replacing each departure would spread the version through the
//! fleet, although the new pods refill the step by themselves.

use cairn_gossip::rollout::{FULL_SHARE, Share, rank};
use cairn_gossip::{Rollout, Step};

use super::facts::participant::{Participant, Stage, at_stage, canaries, canaries_count};

/// The facts that decide whether missing canaries are replaced.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Vacancies {
    /// The step's highest number of canaries.
    pub(super) canaries_peak: usize,
    /// The nodes that have joined the channel within [`TURNOVER_PERIOD`](crate::timing::TURNOVER_PERIOD).
    pub(super) recent_joins: usize,
    /// Whether the progress deadline leaves time to wait for more.
    pub(super) may_wait: bool,
    /// Whether a canary has had an incident that needs more runs to be judged. The step is then kept full.
    pub(super) is_suspect: bool,
}

impl Vacancies {
    /// Returns the [`Rollout::widened`] that refills the step, or adds a canary with servers if none has any. Only
    /// percentage steps are refilled: zones and labels are the operator's choice of nodes.
    pub(super) fn replacement(self, rollout: &Rollout, nodes: &[Participant]) -> Option<u16> {
        let is_unsettled =
            |node: &Participant| matches!(node.stage, Stage::Unreported | Stage::Silent);
        let part = planned_share(rollout)
            .filter(|_| !rollout.paused && !nodes.iter().any(is_unsettled))?;
        let expected =
            self.recent_joins * usize::from(part.max(rollout.widened)) / usize::from(FULL_SHARE);
        if expected > 0 && self.may_wait && !self.is_suspect {
            return None;
        }
        let spare = || at_stage(nodes, &Stage::Baseline).filter(|node| node.has_games);
        let mut ranks =
            Vec::from_iter(spare().map(|one| (rank(rollout.salt, &one.node), one.has_servers)));
        ranks.sort_unstable();
        let is_empty = |node: &Participant| node.stage == Stage::Active && !node.has_servers;
        let needed = ranks.iter().position(|(_, has_servers)| *has_servers);
        let needed = needed.filter(|_| canaries(nodes).all(is_empty)).map_or(0, |index| index + 1);
        // The threshold has already drawn the step's share of those that joined.
        let counted =
            canaries(nodes).chain(spare()).filter(|one| self.is_suspect || !one.has_joined);
        let share = (counted.count() * usize::from(part)).div_ceil(usize::from(FULL_SHARE));
        let wanted = share.min(self.canaries_peak).max(1);
        ranks.truncate(wanted.saturating_sub(canaries_count(nodes)).max(needed));
        ranks.last().map(|(rank, _)| rank + 1).filter(|widened| *widened > rollout.widened)
    }
}

/// Returns the largest percentage among the steps that have begun, in basis points.
fn planned_share(rollout: &Rollout) -> Option<u16> {
    let begun = rollout.steps.iter().take(usize::from(rollout.step) + 1);
    begun
        .filter_map(|step| if let Step::BasisPoints(part) = step { Some(*part) } else { None })
        .max()
}

/// Describes the step's true share, if replacements have raised it above the plan's.
pub(super) fn raised_share(rollout: &Rollout) -> Option<String> {
    let planned = planned_share(rollout).filter(|planned| *planned < rollout.widened)?;
    let [planned, actual] = [planned, rollout.widened].map(Share);
    Some(format!(
        "since canaries were replaced, {actual}% of joining nodes get the version, not {planned}%"
    ))
}

#[cfg(test)]
mod tests {
    use cairn_gossip::Selector;

    use super::*;
    use crate::rollout::facts::participant::Stage::{Active, Baseline, Pending, Pinned};
    use crate::rollout::facts::participant::fixture::{nodes, rollout};

    fn peak(canaries_peak: usize) -> Vacancies {
        Vacancies { canaries_peak, may_wait: true, ..Vacancies::default() }
    }

    /// Returns the number of nodes that the replacement adds.
    fn added(rollout: &Rollout, nodes: &[Participant], vacancies: Vacancies) -> usize {
        let Some(widened) = vacancies.replacement(rollout, nodes) else { return 0 };
        let rollout = Rollout { steps: vec![Step::BasisPoints(0)], widened, ..rollout.clone() };
        let outside = at_stage(nodes, &Baseline).map(|one| Selector {
            node: &one.node,
            zone: None,
            labels: &[],
            has_games: one.has_games,
        });
        outside.filter(|selector| rollout.includes(selector)).count()
    }

    #[test]
    fn lost_canaries_are_replaced_up_to_the_share_of_the_step() {
        let half = &rollout(Step::BasisPoints(5_000));
        let mut fleet = nodes(&[Active, Baseline, Baseline, Baseline, Baseline, Baseline]);
        assert_eq!(added(half, &fleet, peak(1)), 0, "the fleet grew, and no canary left");
        assert_eq!(added(half, &fleet, peak(2)), 1);
        assert_eq!(added(half, &nodes(&[Pending, Pinned, Baseline, Baseline]), peak(2)), 0);
        assert_eq!(added(half, &fleet, peak(9)), 2);
        assert_eq!(added(half, &fleet[1..], peak(0)), 1);
        assert_eq!(added(&Rollout { paused: true, ..half.clone() }, &fleet, peak(9)), 0);
        assert_eq!(added(&rollout(Step::Label("canary".to_owned())), &fleet[1..], peak(1)), 0);
        fleet[1..].iter_mut().for_each(|node| node.has_servers = true);
        assert_eq!(added(half, &fleet, peak(1)), 1, "the only canary has no server");
        fleet.iter_mut().for_each(|node| node.has_games = false);
        assert_eq!(added(half, &fleet[1..], peak(1)), 0);
    }

    #[test]
    fn pods_that_join_refill_the_step_by_themselves() {
        let half = &rollout(Step::BasisPoints(5_000));
        let mut fleet = nodes(&[Active, Baseline, Baseline, Baseline, Baseline, Baseline]);
        fleet.iter_mut().for_each(|node| node.has_joined = true);
        assert_eq!(added(half, &fleet, peak(3)), 0);
        assert_eq!(added(half, &fleet, Vacancies { is_suspect: true, ..peak(3) }), 2);

        let busy = Vacancies { recent_joins: 2, ..peak(1) };
        for (vacancies, expected) in [
            (busy, 0),
            (Vacancies { recent_joins: 1, ..busy }, 1),
            (Vacancies { may_wait: false, ..busy }, 1),
            (Vacancies { is_suspect: true, ..busy }, 1),
        ] {
            assert_eq!(added(half, &fleet[1..], vacancies), expected, "{vacancies:?}");
        }
    }

    #[test]
    fn only_a_share_above_the_plan_is_remarked() {
        let remark =
            |widened| raised_share(&Rollout { widened, ..rollout(Step::BasisPoints(1_000)) });
        assert_eq!(remark(1_000), None);
        assert!(
            remark(2_350).unwrap().ends_with("23.5% of joining nodes get the version, not 10%")
        );
    }
}
