//! A member of the fleet.

use crate::types::address::Address;
use crate::types::id::Peer;

/// A node that the membership protocol considers alive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    pub peer: Peer,
    /// The gossip address.
    pub addr: Address,
}
