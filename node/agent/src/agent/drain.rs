//! An agent that is told to stop first hands its own events over: a pod's disk goes with the pod.

use cairn_gossip::Time;
use cairn_types::text::plural;

use super::event_loop::Running;
use super::handle::Ended;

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
        // No event is acked from here on: it would not be waited for.
        self.publishes.clear();
        // All alone no event was ever held elsewhere, and nobody expects it.
        let patience = self.limits.hand_over_timeout.filter(|_| self.knows_others());
        let last = patience.and_then(|_| self.core.replica().unheld().last());
        let place = last.map_or(0, |(place, _)| place + 1);
        self.leaving =
            Some(Leaving { until: self.clock.now().plus(patience.unwrap_or_default()), place });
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
            if self.clock.now() < until && self.somebody_may_come() {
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

    /// False once every other node has said that it stops. Who is down, or was never met, may come in time.
    fn somebody_may_come(&self) -> bool {
        let replica = self.core.replica();
        let members = replica.members().into_iter().map(|member| member.peer.node);
        let down = replica.down().into_iter().map(|(status, _)| status.node);
        let mut others = members.chain(down).filter(|node| *node != self.node).peekable();
        let stays = |node| !self.member_state(&node).is_some_and(|told| told.leaves);
        others.peek().is_none() || others.any(stays)
    }
}
