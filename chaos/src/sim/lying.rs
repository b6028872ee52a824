//! A node that sends forgeries: signed data with one byte changed. The other nodes must be
//! unaffected.

use cairn_gossip::{Frame, Input};

use super::bugs::Bug;
use super::chance::Chance;
use super::traffic::SOON;
use super::world::World;

impl World {
    /// A node sends one of its peers something that it once sent, with another byte in it.
    pub(super) fn lie(&mut self, liar: usize, dice: &mut Chance) -> bool {
        let links = self.nodes[liar].links.values();
        let sent: Vec<Frame> = links.flat_map(|link| link.sent()).cloned().collect();
        let (to, told) = (dice.below(self.nodes.len()), dice.below(sent.len()));
        let (Some(connection), Some(frame)) = (self.connection(liar, to), sent.get(told)) else {
            return false;
        };
        let Ok(bytes) = frame.encode() else {
            return false;
        };
        let mut forged = bytes[4..].to_vec();
        // Behind the kind and the flags.
        let at = 2 + dice.below(forged.len() - 2);
        forged[at] ^= 1 << dice.below(8);
        if self.has(Bug::LiePanics) {
            self.nodes[to].believes_a_lie = true;
        }
        match Frame::decode(&mut forged) {
            Ok(Some(forged)) => {
                let from = self.nodes[liar].own;
                self.tell(to, Input::Received { from, frame: forged });
            }
            Ok(None) => {}
            // Bytes that are no frame end the connection.
            Err(_) => self.break_up(connection, [true; 2], SOON),
        }
        true
    }
}
