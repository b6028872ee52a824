//! Graceful shutdown. An agent first hands its events over to a peer that is not leaving, because a pod's disk is
//! deleted with the pod.

use std::time::Duration;

use cairn_gossip::{Replica, Time};
use cairn_types::text::plural;

/// A shutdown in progress. The agent keeps gossiping, but accepts no requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Drain {
    started_at: Time,
    /// `None` if there is nothing to hand over, or nobody to take it.
    timeout: Option<Duration>,
}

impl Drain {
    /// Begins a shutdown that waits up to `timeout` for a peer to take over this node's events.
    pub(crate) fn begin(replica: &Replica, timeout: Option<Duration>, now: Time) -> Drain {
        Drain { started_at: now, timeout: timeout.filter(|_| !replica.vector().is_empty()) }
    }

    pub(crate) fn needs_handover(&self) -> bool {
        self.timeout.is_some()
    }

    pub(crate) fn deadline(&self) -> Time {
        self.started_at.plus(self.timeout.unwrap_or_default())
    }

    /// Returns the stop reason once the events are handed over, time is up, or all peers are leaving.
    pub(crate) fn finish(
        &self,
        replica: &Replica,
        all_others_leave: impl FnOnce() -> bool,
        now: Time,
    ) -> Option<String> {
        let reason = "shutdown requested".to_owned();
        if !self.needs_handover() || replica.is_handed_over(now) {
            return Some(reason);
        }
        let is_fleet_stopping = all_others_leave();
        if now < self.deadline() && !is_fleet_stopping {
            return None;
        }
        let events: usize = replica.unreplicated().map(|(_, count)| count as usize).sum();
        if events > 0 {
            tracing::warn!(
                events,
                "stopping with events that no peer has confirmed; restart this agent with the same \
                 state directory, or they may be lost"
            );
            return Some(format!(
                "{reason}, with {} that no peer confirmed",
                plural(events, "event")
            ));
        }
        if is_fleet_stopping {
            return Some(reason);
        }
        tracing::warn!(
            "stopping with events that no running peer has confirmed; restart this agent with the \
             same state directory, or they may be lost"
        );
        Some(format!("{reason}, with events that no running peer confirmed"))
    }
}
