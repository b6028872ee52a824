//! The bake time and the progress deadline of a step.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_gossip::{NodeId, Rollout, Time};

use super::participant::{
    Health, Participant, Stage, canaries_count, is_mostly_deferred, is_served,
};
use crate::timing::OBSERVATION_MAX;
pub use crate::timing::PROGRESS_DEADLINE;

/// The cause of a restart of the bake time, with the name of the node.
#[derive(Debug)]
pub(crate) enum Restart {
    /// A canary's agent has crashed.
    Agent(String),
    /// A server has ended, and its own node cannot bake the replacement again.
    Server(String),
    /// A canary that the step had excused for its disk has activated the version after all.
    Disk(String),
}

/// The bake time that one observation takes back.
#[derive(Debug)]
pub(crate) struct Setback {
    pub(crate) restart: Option<Restart>,
    /// A canary that the step needs was declared down, and so has not served for some seconds.
    pub(crate) has_new_silence: bool,
}

/// The time that the current step has taken, by this node's monotonic clock.
#[derive(Debug)]
pub(crate) struct StepClock {
    pub(crate) index: u8,
    pub(crate) started_at: Time,
    observed_at: Time,
    /// The intended gap between observations, which extends [`OBSERVATION_MAX`]. Zero on controllers.
    pub(crate) scan_period: Duration,
    /// Set once all canaries have been active together, so that a slow one also gets the full bake time.
    has_started: bool,
    /// The canaries that could not store the version while the others baked, and are not active yet.
    excused: BTreeSet<NodeId>,
    /// Whether a canary served at the last observation.
    pub(crate) is_baking: bool,
    pub(crate) baked: Duration,
    /// Time in which the step neither baked nor was paused.
    pub(crate) waited: Duration,
    /// The bake time that the first restart discarded.
    discarded: Duration,
    /// Whether only servers that bake again, or the wait for more runs, hold the step.
    pub(crate) is_baking_again: bool,
    /// The time since which a dead or hung server has held the step.
    pub(crate) held_since: Option<Time>,
    /// The same, without servers that have only vanished.
    pub(crate) broken_since: Option<Time>,
    /// The time that servers have baked again. Up to one bake time of it does not count towards the deadline.
    baked_again: Duration,
    pub(crate) canaries_peak: usize,
    /// The cause of the latest restart of the bake time.
    pub(crate) restart_cause: Option<String>,
}

impl StepClock {
    pub(crate) fn new(index: u8, now: Time) -> StepClock {
        StepClock {
            index,
            started_at: now,
            observed_at: now,
            scan_period: Duration::ZERO,
            has_started: false,
            excused: BTreeSet::new(),
            is_baking: false,
            baked: Duration::ZERO,
            waited: Duration::ZERO,
            discarded: Duration::ZERO,
            is_baking_again: false,
            held_since: None,
            broken_since: None,
            baked_again: Duration::ZERO,
            canaries_peak: 0,
            restart_cause: None,
        }
    }

    pub(crate) fn advance(
        &mut self,
        rollout: &Rollout,
        is_paused: bool,
        has_gate_hold: bool,
        health: Health,
        nodes: &[Participant],
        now: Time,
    ) {
        let elapsed = now.since(std::mem::replace(&mut self.observed_at, now));
        let elapsed = elapsed.min(OBSERVATION_MAX + self.scan_period);
        self.has_started |= health == Health::Healthy;
        self.canaries_peak = self.canaries_peak.max(canaries_count(nodes));
        let is_served = is_served(nodes) && !is_mostly_deferred(nodes) && !has_gate_hold;
        let is_baking = self.has_started && is_served && !is_paused && health != Health::Failing;
        let was_baking = std::mem::replace(&mut self.is_baking, is_baking);
        if is_paused {
            self.restart_deadline();
        } else if was_baking && is_baking && !self.is_baked(rollout) {
            self.baked += elapsed;
        } else {
            self.waited += elapsed;
            self.baked_again += if self.is_baking_again { elapsed } else { Duration::ZERO };
        }
    }

    /// Records the canaries that the bake time runs without. Returns one that has become active, and needs its own.
    pub(crate) fn recovered_disk(&mut self, nodes: &[Participant]) -> Option<Restart> {
        let mut recovered = None;
        for node in nodes.iter().filter(|_| self.has_started) {
            if node.stage.disk_fault().is_some() {
                self.excused.insert(node.node);
            } else if node.stage == Stage::Active && self.excused.remove(&node.node) {
                recovered = Some(Restart::Disk(node.name.clone()));
            }
        }
        recovered
    }

    pub(crate) fn restart_deadline(&mut self) {
        (self.waited, self.discarded, self.baked_again) = Default::default();
    }

    /// Counts the last part of the bake time as waiting instead.
    pub(crate) fn take_back(&mut self, time: Duration) {
        let time = time.min(self.baked);
        (self.baked, self.waited) = (self.baked - time, self.waited + time);
    }

    /// Starts the bake time again. From the second time on, the lost time counts towards the deadline, so that
    /// recurring incidents stall the step.
    pub(crate) fn restart(&mut self, cause: Restart) {
        let lost = std::mem::take(&mut self.baked);
        let cause = match cause {
            Restart::Agent(node) => format!("the agent crashed on {node}"),
            Restart::Disk(node) => format!("the disk recovered on {node}"),
            Restart::Server(node) => {
                self.baked_again += lost;
                format!("a server ended on {node}")
            }
        };
        if self.restart_cause.replace(cause).is_some() {
            self.waited += lost;
        } else {
            self.discarded = lost;
        }
    }

    pub(crate) fn is_baked(&self, rollout: &Rollout) -> bool {
        self.baked >= Duration::from_millis(rollout.bake_ms.into())
    }

    /// Returns whether the step is more than `margin` past its deadline. That takes at most the deadline and
    /// one bake time, or two if servers restart.
    pub(crate) fn is_stalled(&self, rollout: &Rollout, margin: Duration) -> bool {
        let bake = Duration::from_millis(rollout.bake_ms.into());
        let lost = self.waited + self.discarded.saturating_sub(bake.saturating_sub(self.baked));
        lost > deadline(rollout) + self.baked_again.min(bake) + margin
    }
}

pub(crate) fn deadline(rollout: &Rollout) -> Duration {
    rollout
        .limits
        .progress_deadline_ms
        .map_or(PROGRESS_DEADLINE, |ms| Duration::from_millis(ms.into()))
}

#[cfg(test)]
mod tests {
    use cairn_gossip::Step;

    use super::super::participant::Stage::{Activating, Active, Baseline, Unreported};
    use super::super::participant::fixture::{nodes, rollout};
    use super::*;
    use crate::rollout::gates::canaries::assess;

    /// Returns the seconds baked and waited after observing these stages, one a second.
    fn simulate(rollout: &Rollout, observations: &[&[Stage]]) -> (u64, u64) {
        let mut clock = StepClock::new(0, Time::ZERO);
        for (second, stages) in (0..).zip(observations) {
            let nodes = nodes(stages);
            let (health, _) = assess(rollout, false, &nodes);
            clock.advance(
                rollout,
                rollout.paused,
                false,
                health,
                &nodes,
                Time::from_millis(second * 1_000),
            );
        }
        (clock.baked.as_secs(), clock.waited.as_secs())
    }

    #[test]
    fn bake_time_counts_only_while_a_canary_serves() {
        let rollout = rollout(Step::BasisPoints(100));
        assert_eq!(simulate(&rollout, &[&[Active], &[Active], &[Active]]), (2, 0));
        assert_eq!(
            simulate(&rollout, &[&[Active], &[Active], &[Baseline], &[Activating], &[Active]]),
            (1, 3)
        );
        // Baking starts when the slowest canary of the step is active.
        assert_eq!(
            simulate(&rollout, &[&[Active, Activating], &[Active, Activating], &[Active, Active]]),
            (0, 2)
        );
        let deferred = [Active, Stage::Pending, Stage::Pinned];
        assert_eq!(simulate(&rollout, &[&[Active], &deferred, &deferred]), (0, 2));
        // A node that joins later does not stop the clock.
        assert_eq!(
            simulate(&rollout, &[&[Active], &[Active, Unreported], &[Active, Activating]]),
            (2, 0)
        );
    }

    #[test]
    fn a_canary_that_was_excused_for_its_disk_restarts_the_bake_time_once() {
        let full = || Stage::Unwritable("its disk is full".to_owned());
        for (failing_max, expected) in [(1, [false, false, true, false]), (0, [false; 4])] {
            let mut rollout = rollout(Step::BasisPoints(100));
            rollout.gates.failing_max = failing_max;
            let mut clock = StepClock::new(0, Time::ZERO);
            let restarts = [full(), Activating, Active, Active].map(|stage| {
                let nodes = nodes(&[Active, stage]);
                let (health, _) = assess(&rollout, false, &nodes);
                clock.advance(&rollout, false, false, health, &nodes, Time::ZERO);
                clock.recovered_disk(&nodes).is_some()
            });
            assert_eq!(restarts, expected, "{failing_max}");
        }
    }

    #[test]
    fn time_in_which_a_metric_gate_has_no_verdict_is_not_bake_time() {
        let (rollout, nodes) = (rollout(Step::BasisPoints(100)), nodes(&[Active]));
        let mut clock = StepClock::new(0, Time::ZERO);
        for (second, has_hold) in (0..).zip([false, false, true, true]) {
            let now = Time::from_millis(second * 1_000);
            clock.advance(&rollout, false, has_hold, Health::Healthy, &nodes, now);
        }
        assert_eq!((clock.baked.as_secs(), clock.waited.as_secs()), (1, 2));
    }

    #[test]
    fn a_crash_of_an_agent_does_not_postpone_the_deadline() {
        let mut rollout = rollout(Step::BasisPoints(100));
        rollout.limits.progress_deadline_ms = Some(1_000);
        let mut clock = StepClock::new(0, Time::ZERO);
        clock.baked = Duration::from_secs(3);
        clock.restart(Restart::Agent("a".to_owned()));
        let stalled = [0, 1, 2].map(|seconds| {
            clock.baked = Duration::from_secs(seconds);
            clock.is_stalled(&rollout, Duration::ZERO)
        });
        assert_eq!(stalled, [false, false, true]);
    }

    #[test]
    fn servers_may_bake_again_for_one_bake_time() {
        let (mut rollout, nodes) = (rollout(Step::BasisPoints(100)), nodes(&[Active]));
        rollout.limits.progress_deadline_ms = Some(1_000);
        let mut clock = StepClock { is_baking_again: true, ..StepClock::new(0, Time::ZERO) };
        let stalled_at = (0..20).find(|second| {
            let now = Time::from_millis(second * 1_000);
            clock.advance(&rollout, false, false, Health::Healthy, &nodes, now);
            clock.is_stalled(&rollout, Duration::ZERO)
        });
        assert_eq!(stalled_at, Some(8), "two bake times of 3 s, and over 1 s more");
    }

    #[test]
    fn the_deadline_runs_after_the_bake_time_and_not_while_paused() {
        let (rollout, observations) = (rollout(Step::BasisPoints(100)), [&[Active][..]; 6]);
        assert_eq!(simulate(&rollout, &observations), (3, 2));
        assert_eq!(simulate(&Rollout { paused: true, ..rollout }, &observations), (0, 0));
    }
}
