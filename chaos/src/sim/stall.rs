//! Paused and slow processes.
//!
//! A paused process keeps its connections, but its core gets no input. When it resumes, the overdue timers
//! fire before it reads what its peers have sent. A slow process runs only briefly between pauses.

use std::time::Duration;

use cairn_gossip::Time;

use super::world::{SimEvent, World};

/// The time for which a slow process runs between two pauses.
const SLICE: Duration = Duration::from_millis(20);
const USUAL_PAUSE: (Duration, Duration) =
    (Duration::from_millis(400), Duration::from_millis(1_500));
/// Longer than a healthy node waits for a response.
const RARE_PAUSE: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(25));

impl World {
    pub(super) fn pause(&mut self, index: usize, duration: Duration) {
        let node = &mut self.nodes[index];
        node.paused_until = self.now.plus(duration);
        node.busy_until = node.busy_until.max(node.paused_until.plus(Duration::from_micros(1)));
    }

    /// Pauses a process repeatedly until `until`.
    pub(super) fn slow_down(&mut self, node: usize, until: Time) {
        let range = if self.rng.percent(2) { RARE_PAUSE } else { USUAL_PAUSE };
        let duration = self.rng.duration(range).min(until.since(self.now));
        if !duration.is_zero() {
            self.pause(node, duration);
            self.after(duration + SLICE, SimEvent::Slow { node, until });
        }
    }

    /// Returns the time to which an event is postponed because its process is paused.
    pub(super) fn postponed(&self, event: &SimEvent) -> Option<Time> {
        match event {
            SimEvent::Timer { node, .. }
            | SimEvent::AgentTimer { node, .. }
            | SimEvent::Dialled { node, .. }
            | SimEvent::Synced { node, .. }
            | SimEvent::Staged { node, .. }
            | SimEvent::Completed { node, .. } => {
                Some(self.nodes[*node].paused_until).filter(|until| *until > self.now)
            }
            _ => None,
        }
    }
}
