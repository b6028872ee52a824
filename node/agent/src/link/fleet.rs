//! Links stay within one fleet.
//!
//! The handshake refuses a peer of another fleet. A node that joins a fleet while it has links repeats its
//! hello on each of them, ahead of anything of that fleet, so a node without a fleet cannot bridge two.

use cairn_control::archive::identity::{self, FleetMismatch};
use cairn_gossip::{Body, Class, FleetId, Frame, Input, Peer};
use cairn_types::status::LockedOut;

use super::Links;

impl Links {
    /// The fleet that this node belongs to.
    pub fn fleet(&self) -> Option<FleetId> {
        *self.greeter.fleet.borrow()
    }

    /// Adopts a fleet's id, unless this node has one.
    ///
    /// # Errors
    /// If it has another.
    pub fn join(
        &mut self,
        fleet: Option<FleetId>,
        inputs: &mut Vec<Input>,
    ) -> Result<(), FleetMismatch> {
        let fleet = self.greeter.meet(fleet)?;
        if self.greeter.fleet.send_replace(fleet) != fleet {
            for peer in self.links.keys().copied().collect::<Vec<_>>() {
                self.announce(peer, inputs);
            }
        }
        Ok(())
    }

    /// etcd has answered, so a node that still has no fleet may adopt a peer's.
    pub fn etcd_answered(&self) {
        self.greeter.etcd_first_until.send_if_modified(|until| until.take().is_some());
    }

    /// The latest refusal of another fleet's node that is a seed of this one, or keeps dialling it.
    pub fn foreign_peer(&self) -> Option<String> {
        self.refusals.foreign()
    }

    /// The nodes of other fleets that were refused in the last seconds.
    pub fn locked_out(&self) -> Vec<LockedOut> {
        self.greeter.lockouts.list()
    }

    /// Tells a peer this node's fleet.
    pub(super) fn announce(&mut self, peer: Peer, inputs: &mut Vec<Input>) {
        let hello = Frame::new(Body::Hello(self.greeter.hello_of(self.fleet())));
        if self.send(peer, None, Class::Directive, &hello).is_err() {
            inputs.push(Input::Disconnected { peer });
        }
    }

    /// Handles the fleet that a peer has named. Returns false after dropping a peer of another one.
    pub(super) fn meet(
        &mut self,
        peer: Peer,
        fleet: Option<FleetId>,
        inputs: &mut Vec<Input>,
    ) -> bool {
        let Err(foreign) = self.join(fleet, inputs) else { return true };
        tracing::warn!(%peer, hint = identity::FIX, "peer link dropped: the peer {foreign}");
        self.give_up(&peer);
        inputs.push(Input::Disconnected { peer });
        false
    }
}
