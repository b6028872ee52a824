//! Forged frames: signed data with one byte changed, which must not affect the receiver.

use cairn_gossip::{Frame, Input};

use super::bugs::Bug;
use super::rng::Rng;
use super::traffic::RESET_DELAY;
use super::world::World;

impl World {
    /// Sends a peer a recently sent frame with one bit flipped.
    pub(super) fn send_forgery(&mut self, sender: usize, rng: &mut Rng) -> bool {
        let links = self.nodes[sender].links.values();
        let sent: Vec<Frame> = links.flat_map(|link| link.recent_frames()).cloned().collect();
        let (to, index) = (rng.below(self.nodes.len()), rng.below(sent.len()));
        let (Some(connection), Some(frame)) = (self.connection(sender, to), sent.get(index)) else {
            return false;
        };
        let Ok(bytes) = frame.encode() else {
            return false;
        };
        let mut forged = bytes[4..].to_vec();
        // Skip the kind and the flags.
        let at = 2 + rng.below(forged.len() - 2);
        forged[at] ^= 1 << rng.below(8);
        if self.has(Bug::ForgeryPanics) {
            self.nodes[to].got_forgery = true;
        }
        match Frame::decode(&mut forged) {
            Ok(Some(forged)) => {
                let from = self.nodes[sender].own;
                self.handle_gossip(to, Input::Received { from, frame: forged });
            }
            Ok(None) => {}
            // An undecodable frame closes the connection.
            Err(_) => self.disconnect(connection, [true; 2], RESET_DELAY),
        }
        true
    }
}
