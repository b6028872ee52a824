//! A member of the fleet.

use crate::address::Address;
use crate::id::Peer;

/// A node that membership holds for alive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// Which run of which node.
    pub peer: Peer,
    /// Its gossip address.
    pub addr: Address,
}
