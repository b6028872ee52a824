//! Fleet isolation: the handshake rejects peers of another fleet.
//!
//! A real node that joins a fleet resends `Hello` on every link before any of that fleet's data. Here its
//! peers learn the id immediately, which preserves that order.

use cairn_control::archive::identity::{FleetMismatch, reconcile};
use cairn_gossip::FleetId;

use super::network::State;
use super::traffic::RESET_DELAY;
use super::world::World;

impl World {
    /// Exchanges the fleet ids of two nodes, and returns whether they accept each other.
    pub(super) fn handshake(&mut self, one: usize, other: usize) -> bool {
        let fleets = [other, one].map(|node| self.nodes[node].disk.fleet);
        let is_accepted =
            self.join_fleet(one, fleets[0]).is_ok() && self.join_fleet(other, fleets[1]).is_ok();
        self.refused_handshakes += u64::from(!is_accepted);
        is_accepted || self.ignores_fleets
    }

    /// Makes a node adopt a fleet id unless it has one, and notifies its peers.
    pub(super) fn join_fleet(
        &mut self,
        node: usize,
        fleet: Option<FleetId>,
    ) -> Result<(), FleetMismatch> {
        let own = &mut self.nodes[node].disk.fleet;
        let fleet = reconcile(*own, fleet)?;
        if std::mem::replace(own, fleet) == fleet {
            return Ok(());
        }
        let states: Vec<State> = self.nodes[node].links.values().map(|link| link.state).collect();
        for state in states {
            let State::Up(number) = state else { continue };
            let connection = &self.network.connections[number];
            let side = connection.side_of(node);
            let peer = connection.ends[1 - side];
            let arrives = !connection.lost[side] && self.nodes[peer.node].is_running(peer.boot);
            if arrives && self.join_fleet(peer.node, fleet).is_err() {
                self.disconnect(number, [true; 2], RESET_DELAY);
            }
        }
        Ok(())
    }
}
