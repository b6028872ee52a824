//! Graceful shutdown. An agent first replicates its own events to a peer, because a pod's disk is deleted
//! with the pod.

use std::time::Duration;

use cairn_gossip::{Replica, Time};
use cairn_types::text::plural;

/// A shutdown in progress. The agent keeps gossiping, but accepts no requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Drain {
    deadline: Time,
    /// The log offset after this node's last unreplicated event.
    position: u64,
}

impl Drain {
    /// Begins a shutdown that waits up to `timeout` for a peer to replicate this node's events.
    pub(crate) fn begin(replica: &Replica, timeout: Option<Duration>, now: Time) -> Drain {
        let last = timeout.and_then(|_| replica.unreplicated().last());
        Drain {
            deadline: now.plus(timeout.unwrap_or_default()),
            position: last.map_or(0, |(position, _)| position + 1),
        }
    }

    pub(crate) fn deadline(&self) -> Time {
        self.deadline
    }

    /// Returns the stop reason once the events are replicated, time is up, or all peers are leaving.
    pub(crate) fn finish(
        &self,
        replica: &Replica,
        all_others_leave: impl FnOnce() -> bool,
        now: Time,
    ) -> Option<String> {
        let reason = "shutdown requested".to_owned();
        if replica.replicated_before() >= self.position {
            return Some(reason);
        }
        if now < self.deadline && !all_others_leave() {
            return None;
        }
        let events: usize = replica.unreplicated().map(|(_, count)| count as usize).sum();
        tracing::warn!(
            events,
            "stopping with events that no peer has confirmed; restart this agent with the same \
             state directory, or they may be lost"
        );
        Some(format!("{reason}, with {} that no peer confirmed", plural(events, "event")))
    }
}
