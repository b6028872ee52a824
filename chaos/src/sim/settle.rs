//! The final phase: faults stop, and the fleet has a bounded time to converge (I10).

use std::time::Duration;

use super::coordinator::CHANNEL;
use super::world::{Happening, World};
use crate::history::Happened;
use crate::invariant::i2_no_loss;

/// How often the end is looked for.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Nothing may have moved for so long before a run ends early.
const QUIET: Duration = Duration::from_secs(2);

impl World {
    pub(super) fn end_faults(&mut self) {
        self.calm = true;
        self.record(Happened::FaultsEnded);
        self.network.side.fill(0);
        for node in 0..self.nodes.len() {
            self.nodes[node].next_sync_fails = false;
            self.nodes[node].ambushed = false;
            self.relieve(node);
            self.start(node);
        }
        // One more release that works: a node that was away may have missed every good one. Who
        // is not told hears of it from the others.
        self.roll_out(true);
        self.last_progress = self.now;
        self.after(LOOK_EVERY, Happening::Settle);
    }

    /// Ends the run when the fleet agrees and nothing moves, or when its time is up.
    pub(super) fn settle(&mut self) {
        let deadline =
            cairn_gossip::Time::ZERO.plus(self.config.duration).plus(self.config.settle_max);
        let is_quiet = self.now.since(self.quiet_since()) >= QUIET;
        if self.now < deadline && !(is_quiet && self.agrees() && self.owes_nothing()) {
            self.after(LOOK_EVERY, Happening::Settle);
            return;
        }
        let unanswered = self.publishers.iter().filter(|publisher| !publisher.is_idle()).count();
        let shut_out = self.consumers.iter().filter(|consumer| !consumer.is_streaming()).count();
        if unanswered + shut_out > 0 {
            let message = format!(
                "{unanswered} publishers have no answer and {shut_out} consumers no session, long after faults ended"
            );
            self.violate("I16", message);
        }
        let newest = self.newest();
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
            let settled = Happened::Settled {
                node: node.host,
                root: agent.replica().root(),
                vector: agent.delivered().clone(),
                live: node.live.clone(),
            };
            self.record(settled);
        }
        self.done = true;
    }

    /// Quiet is not enough: who has seen what was lost with its host is given keyed events, and what
    /// follows them, only once that counts as lost.
    fn owes_nothing(&self) -> bool {
        let mut owed = Vec::new();
        i2_no_loss::check(&self.history, &mut owed);
        owed.is_empty()
    }

    fn agrees(&self) -> bool {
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
    use crate::history::Keeping;

    /// Its session is open, all nodes agree and nothing moves: so runs ended, and called it a loss.
    #[test]
    fn a_run_goes_on_while_a_consumer_is_owed_something() {
        let mut world = World::new(1, &SimConfig::default());
        world.history.record(
            Time::ZERO,
            Happened::SessionOpened {
                consumer: 0,
                session: 1,
                node: 0,
                keeping: Keeping::WithEffect,
                from: None,
                topics: Vec::new(),
            },
        );
        assert!(world.owes_nothing());
        let key = EventKey { scope: "night_hunt".to_owned(), n: 1 };
        world.history.record(Time::ZERO, Happened::Due { key, topic: "timer".to_owned() });
        assert!(!world.owes_nothing());
    }
}
