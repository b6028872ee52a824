//! Decides when the pending status updates are sent.
//!
//! Updates normally wait for fixed delays, which minimize the number of messages. After a directive or a kill
//! switch a command is waiting for them, so they are *expedited*: each hop's delay is proportional to the size
//! of the fleet, and the aggregator broadcasts as soon as updates stop arriving.

use crate::interface::effects::{Due, Effects};
use crate::timing::{BATCH_DELAY, EXPEDITE_WINDOW, HOP_DELAY_MIN, HOP_DELAY_PER_NODE, RELAY_DELAY};
use crate::types::time::Time;

/// Number of hop delays without an update after which the aggregator broadcasts. Each batch adds as many
/// again, so a slow fleet soon returns to the normal delay.
const QUIET_HOPS: u32 = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Update {
    Own,
    /// This node's update, for which a command may be waiting.
    Awaited,
    Relayed,
    /// An update of a recipient of [details](super::details), which the other nodes may have to answer.
    Request,
}

#[derive(Default)]
pub(crate) struct Pacing {
    /// The latest time to send the pending updates, if there are any.
    deadline: Option<Time>,
    /// The time to send them if no further update arrives.
    quiet_at: Option<Time>,
    /// The due time of the current timer. Other timers are obsolete.
    timer: Option<Time>,
    expedited_until: Time,
    /// Number of sends since the last decision.
    sends_count: u32,
}

impl Pacing {
    /// Expedites the updates that follow a directive or a kill switch.
    pub(crate) fn on_decision(&mut self, now: Time) {
        (self.expedited_until, self.sends_count) = (now.plus(EXPEDITE_WINDOW), 0);
    }

    /// Schedules the sending of a queued update. `others` is the number of other nodes.
    pub(super) fn schedule(
        &mut self,
        update: Update,
        is_aggregator: bool,
        others: usize,
        fx: &mut Effects<'_>,
    ) {
        let delay = match update {
            // Allow for a rollout's updates to arrive from the deepest branches of the tree.
            _ if is_aggregator => BATCH_DELAY + RELAY_DELAY * 2 * (others + 2).ilog2(),
            Update::Relayed | Update::Request => RELAY_DELAY,
            Update::Own | Update::Awaited => BATCH_DELAY,
        };
        let deadline = self.deadline.get_or_insert(fx.now.plus(fx.stretch_capped(delay)));
        if update == Update::Awaited {
            // If this node was slow to activate, the others probably are too.
            self.expedited_until = fx.now.plus(EXPEDITE_WINDOW);
        }
        let hop = HOP_DELAY_MIN.max(HOP_DELAY_PER_NODE * u32::try_from(others).unwrap_or(u32::MAX));
        if update == Update::Request && (!is_aggregator || fx.now >= self.expedited_until) {
            *deadline = fx.now.plus(hop.min(RELAY_DELAY)).min(*deadline);
        } else if update != Update::Own && fx.now < self.expedited_until && hop < RELAY_DELAY {
            if is_aggregator {
                let quiet = hop * QUIET_HOPS * self.sends_count.saturating_add(1);
                self.quiet_at = Some(fx.now.plus(quiet));
            } else {
                *deadline = fx.now.plus(hop).min(*deadline);
            }
        }
        self.arm(fx);
    }

    fn due(&self) -> Option<Time> {
        self.deadline.into_iter().chain(self.quiet_at).min()
    }

    fn arm(&mut self, fx: &mut Effects<'_>) {
        if let Some(due) = self.due().filter(|due| self.timer.is_none_or(|timer| *due < timer)) {
            self.timer = Some(due);
            fx.arm(due.since(fx.now), Due::Statuses(due));
        }
    }

    /// Handles the timer that was armed for `at`. Returns whether to send now.
    pub(crate) fn on_timer(&mut self, at: Time, fx: &mut Effects<'_>) -> bool {
        if self.timer.take_if(|timer| *timer == at).is_none() {
            return false;
        }
        let is_due = self.due().is_some_and(|due| due <= at.max(fx.now));
        if !is_due {
            self.arm(fx);
        }
        is_due
    }

    pub(super) fn on_sent(&mut self) {
        (self.deadline, self.quiet_at, self.timer) = (None, None, None);
        self.sends_count = self.sends_count.saturating_add(1);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.deadline.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::effects::TestEnv;

    /// Returns the milliseconds at which the aggregator broadcasts, after a decision at time zero.
    fn batches(others: usize, arrivals: &[u64]) -> Vec<u64> {
        let (mut env, mut pacing, mut sent) = (TestEnv::new(), Pacing::default(), Vec::new());
        pacing.on_decision(Time::ZERO);
        for ms in 0..4_000 {
            let fx = &mut env.fx(Time::from_millis(ms));
            if pacing.timer == Some(fx.now) && pacing.on_timer(fx.now, fx) {
                pacing.on_sent();
                sent.push(ms);
            }
            if arrivals.contains(&ms) {
                pacing.schedule(Update::Relayed, true, others, fx);
            }
        }
        sent
    }

    #[test]
    fn aggregator_broadcasts_early_only_after_a_decision_in_a_small_fleet() {
        assert_eq!(batches(50, &[0, 10, 20]), [36]);
        assert_eq!(batches(50, &[3_000, 3_010]), [3_260]);
        assert_eq!(batches(500, &[0, 10, 20]), [380]);
    }

    #[test]
    fn slow_fleet_returns_to_the_normal_delay() {
        let trickle: Vec<u64> = (0..=600).step_by(40).collect();
        assert_eq!(batches(50, &trickle), [16, 72, 340, 620]);
    }
}
