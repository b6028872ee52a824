//! Links stay within one fleet.
//!
//! The handshake refuses a peer of another fleet. A node that joins a fleet while it has links resends its
//! hello on each of them before any of that fleet's data, so a node without a fleet cannot connect two
//! fleets.

use std::sync::atomic::Ordering;

use cairn_control::archive::identity::{self, FleetMismatch};
use cairn_gossip::{Body, Class, FleetId, Frame, Input, Peer};
use cairn_types::status::LockedOut;

use super::Links;

impl Links {
    pub fn fleet(&self) -> Option<FleetId> {
        *self.handshaker.fleet.borrow()
    }

    /// Adopts a fleet's id, unless this node has one. Fails if it belongs, or is pinned, to another fleet.
    pub fn join(
        &mut self,
        fleet: Option<FleetId>,
        inputs: &mut Vec<Input>,
    ) -> Result<(), FleetMismatch> {
        let fleet = self.handshaker.resolve_fleet(fleet)?;
        if self.handshaker.fleet.send_replace(fleet) != fleet {
            for peer in self.links.keys().copied().collect::<Vec<_>>() {
                self.announce(peer, inputs);
            }
        }
        Ok(())
    }

    /// Lets a node that still has no fleet adopt a peer's: etcd has responded, or has had time to.
    pub fn end_etcd_wait(&self) {
        self.handshaker.awaits_etcd.send_if_modified(std::mem::take);
    }

    /// Describes the latest refusal of another fleet's node: a seed, or a node that keeps dialing in.
    pub fn foreign_peer(&self) -> Option<String> {
        self.refusals.foreign()
    }

    /// Returns the nodes of other fleets that were refused in the last few seconds.
    pub fn locked_out(&self) -> Vec<LockedOut> {
        self.handshaker.lockouts.list()
    }

    /// Sends this node's fleet id to a peer. On a link that is not kept alive, it waits for the next frame: a
    /// new fleet has idle links between most pairs of nodes, which close unused.
    pub(super) fn announce(&mut self, peer: Peer, inputs: &mut Vec<Input>) {
        let hello = Frame::new(Body::Hello(self.handshaker.hello_for(self.fleet())));
        let idle = self.links.get(&peer).filter(|link| !link.keep_alive.load(Ordering::Relaxed));
        if let Some((link, bytes)) = idle.zip(hello.encode().ok()) {
            link.queue.set_preamble(bytes);
        } else if self.send(peer, None, Class::Directive, &hello).is_err() {
            inputs.push(Input::Disconnected { peer });
        }
    }

    /// Checks, and if necessary adopts, a peer's fleet id. Drops the peer and returns false on a mismatch.
    pub(super) fn check_fleet(
        &mut self,
        peer: Peer,
        fleet: Option<FleetId>,
        inputs: &mut Vec<Input>,
    ) -> bool {
        let Err(foreign) = self.join(fleet, inputs) else { return true };
        tracing::warn!(%peer, hint = identity::FIX, "peer link dropped: the peer {foreign}");
        self.drop_link(&peer);
        inputs.push(Input::Disconnected { peer });
        false
    }
}
