//! An agent that is told to stop first hands its own events over: a pod's disk goes with the pod.

use std::time::Duration;

use cairn_gossip::Time;

use super::handle::Ended;
use super::running::Running;
use crate::diagnostics::plural;

/// Longest wait for another node to hold them; well below the 30 s that systemd and Kubernetes give a stop.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(10);

/// A stop that waits. Meanwhile the agent gossips, and takes no request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leaving {
    /// When it stops whatever peers have.
    pub(super) until: Time,
    /// The place in the log behind its last own event.
    place: u64,
}

impl Running {
    /// Somebody wants the agent to stop.
    pub(super) fn leave(&mut self) {
        let replica = self.core.replica();
        // All alone no event was ever held elsewhere, and nobody expects it.
        let has_others = replica.others_count() > 0 || !replica.down().is_empty();
        let last = has_others.then(|| replica.unheld().last()).flatten();
        let place = last.map_or(0, |(place, _)| place + 1);
        self.leaving = Some(Leaving { until: self.clock.now().plus(HAND_OVER_WITHIN), place });
    }

    /// Stops an agent that leaves, once a peer holds its events or nobody can be waited for.
    pub(super) fn look_at_leaving(&mut self) {
        let Some(Leaving { until, place }) = self.leaving.filter(|_| self.stopping.is_none())
        else {
            return;
        };
        let replica = self.core.replica();
        let mut reason = "it was asked to".to_owned();
        if replica.held_before() < place {
            if self.clock.now() < until && self.somebody_stays() {
                return;
            }
            let events: usize = replica.unheld().map(|(_, count)| count as usize).sum();
            tracing::warn!(
                events,
                "no other agent is known to have these events: start this one again on its state \
                 directory, or they may be lost"
            );
            reason += &format!(", with {} that no peer confirmed", plural(events, "event"));
        }
        self.leaves = true;
        self.stopping = Some(Ended::because(reason));
    }

    /// Whether there is a member that has not said that it stops, too.
    fn somebody_stays(&self) -> bool {
        let members = self.core.replica().members().into_iter().map(|member| member.peer.node);
        let mut others = members.filter(|node| *node != self.node);
        others.any(|node| !self.member_state(&node).is_some_and(|told| told.leaves))
    }
}
