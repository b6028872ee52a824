//! A member's identity, as encoded in membership packets.

use serde::{Deserialize, Serialize};

use crate::types::address::Address;
use crate::types::id::Peer;

/// The identity format that this release writes. A packet with any other format is skipped.
const IDENTITY_FORMAT: u8 = 1;

/// A member's identity in foca.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(u8, Fields)", into = "(u8, Fields)")]
pub(crate) struct Identity {
    pub(crate) peer: Peer,
    /// Number of times this boot was declared down and rejoined; the higher count wins. A restart creates a
    /// new peer, so the count is not persisted.
    pub(crate) rejoins: u32,
    pub(crate) addr: Address,
}

type Fields = (Peer, u32, Address);

impl From<Identity> for (u8, Fields) {
    fn from(id: Identity) -> Self {
        (IDENTITY_FORMAT, (id.peer, id.rejoins, id.addr))
    }
}

impl TryFrom<(u8, Fields)> for Identity {
    type Error = String;

    fn try_from((format, (peer, rejoins, addr)): (u8, Fields)) -> Result<Self, String> {
        match format {
            IDENTITY_FORMAT => Ok(Identity { peer, rejoins, addr }),
            _ => Err(format!("a member of format {format}, this release reads {IDENTITY_FORMAT}")),
        }
    }
}

impl foca::Identity for Identity {
    type Addr = Peer;

    fn renew(&self) -> Option<Self> {
        Some(Identity { rejoins: self.rejoins.saturating_add(1), ..self.clone() })
    }

    fn addr(&self) -> Peer {
        self.peer
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.rejoins > adversary.rejoins
    }
}
