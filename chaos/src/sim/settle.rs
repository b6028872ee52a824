//! The final phase: faults stop, and the fleet has a bounded time to converge (I10).

use std::time::Duration;

use super::coordinator::CHANNEL;
use super::world::{SimEvent, World};
use crate::history::Observation;
use crate::invariant::i2_no_loss;

/// Interval between convergence checks.
const CHECK_PERIOD: Duration = Duration::from_secs(1);
/// Minimum time without progress before a run ends early.
const QUIET: Duration = Duration::from_secs(2);

impl World {
    pub(super) fn end_faults(&mut self) {
        self.faults_ended = true;
        self.record(Observation::FaultsEnded);
        self.network.side.fill(0);
        for node in 0..self.nodes.len() {
            self.nodes[node].next_sync_fails = false;
            self.nodes[node].crash_on_write = false;
            self.end_shortage(node);
            self.start(node);
        }
        // Release one more valid version, because an offline node may have missed all earlier ones. Nodes
        // that are not notified receive it by gossip.
        self.roll_out(true);
        self.last_progress = self.now;
        self.after(CHECK_PERIOD, SimEvent::Settle);
    }

    /// Ends the run once the fleet has converged and is idle, or at the deadline.
    pub(super) fn settle(&mut self) {
        let deadline =
            cairn_gossip::Time::ZERO.plus(self.config.duration).plus(self.config.settle_max);
        let is_quiet = self.now.since(self.quiet_since()) >= QUIET;
        if self.now < deadline && !(is_quiet && self.has_converged() && self.is_all_delivered()) {
            self.after(CHECK_PERIOD, SimEvent::Settle);
            return;
        }
        let unanswered = self.publishers.iter().filter(|publisher| !publisher.is_idle()).count();
        let disconnected =
            self.consumers.iter().filter(|consumer| !consumer.is_streaming()).count();
        if unanswered + disconnected > 0 {
            let message = format!(
                "{unanswered} publishers have no answer and {disconnected} consumers no session, long after faults ended"
            );
            self.violate("I16", message);
        }
        let newest = self.expected_version();
        for index in 0..self.nodes.len() {
            self.count_stats(index);
            let node = &self.nodes[index];
            let live = node.live.get(CHANNEL).copied();
            if live != newest {
                let message = format!("node {index} serves {live:?}, the release is {newest:?}");
                self.violate("I10", message);
            }
            let node = &self.nodes[index];
            let Some(agent) = &node.agent else {
                continue;
            };
            let settled = Observation::Settled {
                node: node.host,
                root: agent.replica().root(),
                vector: agent.delivered().clone(),
                live: node.live.clone(),
            };
            self.record(settled);
        }
        self.done = true;
    }

    /// Whether every consumer has received all its events. Idleness does not imply this: a consumer that saw
    /// an event lost with its host receives keyed events and their successors only after the loss timeout.
    fn is_all_delivered(&self) -> bool {
        let mut missing = Vec::new();
        i2_no_loss::check(&self.history, &mut missing);
        missing.is_empty()
    }

    fn has_converged(&self) -> bool {
        let states = self.nodes.iter().filter_map(|node| {
            let agent = node.agent.as_ref()?;
            Some((agent.replica().root(), agent.delivered(), &node.live))
        });
        let mut states = states.collect::<Vec<_>>();
        let count = states.len();
        states.dedup();
        count == self.nodes.len()
            && states.len() == 1
            && self.publishers.iter().all(|publisher| publisher.is_idle())
            && self.consumers.iter().all(|consumer| consumer.is_streaming())
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{EventKey, Time};

    use super::super::config::SimConfig;
    use super::*;
    use crate::history::CursorMode;

    /// An idle, converged fleet with an open session must not end the run and report a false loss.
    #[test]
    fn run_continues_while_a_delivery_is_outstanding() {
        let mut world = World::new(1, &SimConfig::default());
        world.history.record(
            Time::ZERO,
            Observation::SessionOpened {
                consumer: 0,
                session: 1,
                node: 0,
                keeping: CursorMode::WithEffect,
                from: None,
                topics: Vec::new(),
            },
        );
        assert!(world.is_all_delivered());
        let key = EventKey { scope: "night_hunt".to_owned(), n: 1 };
        world.history.record(Time::ZERO, Observation::Due { key, topic: "timer".to_owned() });
        assert!(!world.is_all_delivered());
    }
}
