//! C4: a step passes only after eligible nodes served the version for the whole bake time, and a failure is
//! never lost, truncated or overwritten.
//!
//! Only the leader's steps are checked: an operator may promote at any time.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_gossip::rollout::FULL_SHARE;
use cairn_gossip::{Directive, NodeId, Rollout, Time};

use super::Violation;
use crate::timeline::{
    CanaryFailure, DETECTION_LATENCY, EtcdHealth, NodeState, ProcessId, REPORT_LATENCY,
    STORAGE_LATENCY, Snapshot, Timeline, Write, Writer, before, evaluations_in,
};

/// A step that a leader has passed.
pub(super) struct PassedStep<'a> {
    timeline: &'a Timeline,
    leader: ProcessId,
    /// The step's last directive, and its rollout.
    pub(super) directive: &'a Directive,
    pub(super) rollout: &'a Rollout,
    /// The step's first directive.
    first: &'a Write,
    pub(super) at: Time,
}

/// Adds a violation for every step that passed too early or despite its failures.
pub fn check(timeline: &Timeline, found: &mut Vec<Violation>) {
    for step in timeline.writes.iter().filter_map(|write| PassedStep::from_write(timeline, write)) {
        let problems = [
            step.short_bake(),
            step.short_canary_bake(),
            step.too_few_evaluations(),
            step.lost_failures(),
            step.unmet_metric_gate(),
        ];
        let Directive { channel, target, .. } = step.directive;
        let (number, version) = (step.rollout.step + 1, &target.version);
        found.extend(problems.into_iter().flatten().map(|problem| Violation {
            invariant: "C4",
            at: step.at,
            message: format!("step {number} of {version} on {channel} passed, but {problem}"),
        }));
    }
}

fn is_same_rollout(one: &Directive, other: &Directive) -> bool {
    let salt = |directive: &Directive| directive.rollout.as_ref().map(|rollout| rollout.salt);
    (&one.channel, &one.target, salt(one)) == (&other.channel, &other.target, salt(other))
}

impl<'a> PassedStep<'a> {
    pub(super) fn from_write(timeline: &'a Timeline, write: &'a Write) -> Option<PassedStep<'a>> {
        let Writer::Controller(leader) = write.writer else { return None };
        let (directive, next) = (write.base.as_ref()?, &write.directive);
        let rollout = directive.rollout.as_ref()?;
        let is_at_step =
            |one: &Directive| one.rollout.as_ref().is_some_and(|one| one.step == rollout.step);
        // A reapplied break-glass rollback freezes the channel.
        if next.target != directive.target || is_at_step(next) || next.freeze {
            return None;
        }
        let mut writes = timeline.writes.iter();
        let first = writes
            .find(|one| is_same_rollout(&one.directive, directive) && is_at_step(&one.directive))?;
        Some(PassedStep { timeline, leader, directive, rollout, first, at: write.decided_at })
    }

    pub(super) fn bake(&self) -> Duration {
        Duration::from_millis(self.rollout.bake_ms.into())
    }

    /// Returns the time during the step for which any node matching `counts` served the version. Each such
    /// period is extended by the `latency` at its end.
    fn served_duration(
        &self,
        counts: impl Fn(&NodeState) -> bool,
        latency: impl Fn(Time) -> Duration,
    ) -> Duration {
        let Directive { channel, target, .. } = self.directive;
        let snapshots = self.timeline.during(self.first.at, self.at);
        let ends = snapshots.iter().skip(1).map(|next| next.at).chain([self.at]);
        let (mut total, mut covered) = (Duration::ZERO, self.first.at);
        for (fleet, end) in snapshots.iter().zip(ends) {
            if fleet.nodes.iter().any(|node| counts(node) && node.serves(channel, &target.digest)) {
                let end = end.plus(latency(end)).min(self.at).max(covered);
                total += end.since(covered.max(fleet.at));
                covered = end;
            }
        }
        total
    }

    /// Checks that at every moment of the bake time some canary served, as far as a leader can know.
    fn short_bake(&self) -> Option<String> {
        let latency = |end: Time| match self
            .timeline
            .is_undisturbed(before(end, DETECTION_LATENCY), end.plus(REPORT_LATENCY))
            && self.timeline.at(end).is_some_and(|fleet| fleet.partition.is_none())
        {
            true => REPORT_LATENCY,
            false => DETECTION_LATENCY,
        };
        let (served, bake) = (self.served_duration(|node| node.has_games, latency), self.bake());
        (served < bake).then(|| format!("canaries served it for at most {served:?} of {bake:?}"))
    }

    /// Checks every canary that the leader could reach during the whole step. Report latency only delays the
    /// start of the bake time, so there is no slack.
    fn short_canary_bake(&self) -> Option<String> {
        let planned = self.first.directive.rollout.as_ref()?;
        self.timeline.at(self.at)?.nodes.iter().find_map(|node| {
            let is_required = node.is_canary(&self.directive.channel, planned)
                && !self.is_unwritable(node)
                && self.failures().all(|failure| failure.node != node.id)
                && self.timeline.is_reachable(self.leader, node.process, self.first.at, self.at);
            let served = self.served_duration(|other| other.id == node.id, |_| Duration::ZERO);
            (is_required && served < self.bake())
                .then(|| format!("{} served it for {served:?} of {:?}", node.name, self.bake()))
        })
    }

    /// Returns whether a full disk keeps a node from serving the version. Such canaries count against the failure limit.
    fn is_unwritable(&self, node: &NodeState) -> bool {
        node.is_disk_full && !node.serves(&self.directive.channel, &self.directive.target.digest)
    }

    /// Checks that the canaries' games evaluated as often during the step as the plan requires.
    fn too_few_evaluations(&self) -> Option<String> {
        let required = u64::from(self.rollout.limits.evaluations_min?);
        let nodes =
            self.timeline.during(self.first.at, self.at).iter().flat_map(|fleet| &fleet.nodes);
        let nodes: BTreeSet<NodeId> = nodes.map(|node| node.id).collect();
        let served = |id: &NodeId| self.served_duration(|node| node.id == *id, |_| Duration::ZERO);
        // A node's evaluations are not aligned with the step, which can add one.
        let served = nodes.iter().map(served).filter(|served| !served.is_zero());
        let seen: u64 = served.map(|served| evaluations_in(served) + 1).sum();
        (seen < required)
            .then(|| format!("its canaries saw at most {seen} of {required} evaluations"))
    }

    /// Checks that a measurement passed after the bake time, and that no breach had time to reach the leader.
    fn unmet_metric_gate(&self) -> Option<String> {
        let name = self.rollout.limits.metric_gates.first()?;
        let all = self.timeline.measurements.iter();
        let mut all =
            all.filter(|one| one.at <= self.at && is_same_rollout(&one.directive, self.directive));
        let is_breached = all.clone().any(|one| {
            one.is_breach == Some(true)
                && ((one.process == self.leader && one.at < self.at)
                    || self.was_stored(one.at)
                    || self.received_by(self.leader, one.process, one.at).is_some())
        });
        if is_breached {
            return Some(format!("gate {name} was breached"));
        }
        let baked = self.first.at.plus(self.bake());
        (!all.any(|one| one.is_breach == Some(false) && one.started >= baked))
            .then(|| format!("gate {name} did not pass after the bake time"))
    }

    fn failures(&self) -> impl Iterator<Item = &CanaryFailure> {
        let failures = self.timeline.failures.iter();
        failures.filter(|one| one.at <= self.at && is_same_rollout(&one.directive, self.directive))
    }

    /// Returns the earliest time by which `observer` must have received the reports that `source` sent from
    /// `since` on.
    fn received_by(&self, observer: ProcessId, source: ProcessId, since: Time) -> Option<Time> {
        let starts = self.timeline.during(since, self.at).iter().map(|fleet| fleet.at.max(since));
        let periods = starts.map(|from| (from, from.plus(REPORT_LATENCY)));
        let mut periods = periods.take_while(|(_, to)| *to <= self.at);
        periods
            .find(|(from, to)| self.timeline.is_reachable(observer, source, *from, *to))
            .map(|(_, to)| to)
    }

    /// Whether some leader had time to store a failure in etcd, and etcd has kept it.
    fn was_stored(&self, from: Time) -> bool {
        let to = from.plus(STORAGE_LATENCY);
        let can_store = |fleet: &Snapshot| {
            fleet.etcd == EtcdHealth::Healthy
                && fleet.nodes.iter().any(|node| node.has_controller_key)
        };
        to <= self.at
            && self.timeline.is_stable(from, to)
            && self.timeline.during(from, to).iter().all(can_store)
            && self.timeline.losses.iter().all(|loss| !(from..=self.at).contains(&loss.at))
    }

    /// Checks the failure limit, counting the failures that had time to reach the leader: directly, through
    /// etcd or through another node.
    fn lost_failures(&self) -> Option<String> {
        let was_reported = |failure: &&CanaryFailure| {
            let mut witnesses = self.timeline.at(failure.at).into_iter().flat_map(|at| &at.nodes);
            self.received_by(self.leader, failure.process, failure.at).is_some()
                || self.was_stored(failure.at)
                || witnesses.any(|witness| {
                    let seen = self.received_by(witness.process, failure.process, failure.at);
                    seen.and_then(|seen| self.received_by(self.leader, witness.process, seen))
                        .is_some()
                })
        };
        let unwritable = self.timeline.at(self.at)?.nodes.iter().filter(|node| {
            node.is_canary(&self.directive.channel, self.rollout) && self.is_unwritable(node)
        });
        let failed = self.failures().filter(was_reported).map(|one| one.node);
        let failed: BTreeSet<NodeId> = failed.chain(unwritable.map(|node| node.id)).collect();
        // A percentage refers to the step's nodes, among which the leader still counts those that failed or died.
        let recent = self.timeline.during(before(self.first.at, DETECTION_LATENCY), self.at);
        let nodes = recent.iter().flat_map(|fleet| &fleet.nodes);
        let canaries = nodes.filter(|node| node.is_canary(&self.directive.channel, self.rollout));
        let canaries: BTreeSet<NodeId> =
            canaries.map(|node| node.id).chain(self.failures().map(|one| one.node)).collect();
        let share = usize::from(self.rollout.limits.failing_share.unwrap_or(0));
        let limit = (canaries.len() * share / usize::from(FULL_SHARE))
            .max(self.rollout.gates.failing_max.into());
        (failed.len() > limit)
            .then(|| format!("the canaries {failed:?} failed, and the limit is {limit}"))
    }
}
