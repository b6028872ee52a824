//! Ephemeral nodes: their forwarding hosts, and the keys by which the checkers match copies of their events.

use std::time::Duration;

use cairn_gossip::{Event, EventKey, Input, Member};

use super::node::address;
use super::rng::Rng;
use super::trace::hash_bytes;
use super::world::{SimEvent, World};

/// Returns an event's key in the history. A forwarded event without a key is identified by its random
/// payload, so that the checkers do not depend on the key that the node derives.
pub(super) fn history_key(event: &Event, is_forwarded: bool) -> Option<EventKey> {
    let by_payload = || EventKey { scope: "payload".to_owned(), n: hash_bytes(&event.payload) };
    event.own_key().cloned().or_else(|| is_forwarded.then(by_payload))
}

impl World {
    pub(super) fn is_ephemeral(&self, index: usize) -> bool {
        index >= self.faults.ephemeral_from
    }

    /// Updates the hosts of ephemeral nodes after a node has started. Crashed hosts stay listed.
    pub(super) fn announce_hosts(&mut self, started: usize) {
        let hosts = self.nodes.iter().take(self.faults.ephemeral_from).filter(|host| host.boot > 0);
        let hosts: Vec<Member> =
            hosts.map(|host| Member { peer: host.own, addr: address(host.index) }).collect();
        let recipients = match self.is_ephemeral(started) {
            true => started..started + 1,
            false => self.faults.ephemeral_from..self.nodes.len(),
        };
        recipients.for_each(|index| self.handle_gossip(index, Input::Hosts(hosts.clone())));
    }

    /// Ends the game of an ephemeral node that has lost its identity. The game does not retry its publish.
    pub(super) fn end_game(&mut self, index: usize) {
        if self.is_ephemeral(index) {
            self.publishers[index].abandon();
        }
    }

    /// Replaces a running sidecar of an elastic fleet.
    pub(super) fn replace_sidecar(&mut self, rng: &mut Rng) -> bool {
        let sidecars = self.faults.ephemeral_from..self.nodes.len();
        let running: Vec<usize> = sidecars.filter(|index| self.nodes[*index].is_up()).collect();
        running.get(rng.below(running.len())).is_some_and(|victim| self.replace(*victim))
    }

    /// Crashes a controller of an elastic fleet for some seconds, unless another one is down.
    pub(super) fn crash_controller(&mut self, rng: &mut Rng) -> bool {
        let controllers = &self.nodes[..self.faults.ephemeral_from];
        let are_all_up = controllers.iter().all(|node| node.is_up());
        if are_all_up {
            let (node, downtime) =
                (rng.below(controllers.len()), rng.around(Duration::from_secs(10)));
            self.fail(node);
            self.after(downtime, SimEvent::Restart { node });
        }
        are_all_up
    }
}
