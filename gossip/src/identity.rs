//! A member's identity, as encoded in membership packets.

use serde::{Deserialize, Serialize};

use crate::address::Address;
use crate::id::Peer;

/// The format of a member's identity that this release writes. Another one is skipped with the
/// packet that names it.
const IDENTITY_FORMAT: u8 = 1;

/// A member in foca's eyes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(u8, Fields)", into = "(u8, Fields)")]
pub(crate) struct Identity {
    pub(crate) peer: Peer,
    /// How often this run was declared down and came back: the higher one wins. A start is another
    /// run, so no count has to outlive it.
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
