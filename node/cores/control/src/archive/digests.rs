//! Digests with which nodes compare their state against the coordinator's.

use cairn_gossip::Notice;
use cairn_merkle::Digest;
use cairn_types::durability::StateKind;
use serde::{Deserialize, Serialize};

use super::{Write, notices};

/// One digest for each kind of state; 0 if there is no such state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateDigests {
    pub(crate) channels: u64,
    pub(crate) kills: u64,
    pub(crate) keys: u64,
}

pub(crate) fn combine(digests: impl Iterator<Item = Digest>) -> u64 {
    let digests: Vec<Digest> = digests.collect();
    let parts: Vec<&[u8]> = digests.iter().map(|digest| &digest.0[..]).collect();
    let digest = Digest::derive("cairn 2026 durable state v1", &parts);
    digest
        .0
        .first_chunk()
        .filter(|_| !parts.is_empty())
        .map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

impl StateDigests {
    /// Returns the digests of a node's notices, omitting the kinds that still have writes in `unwritten`.
    pub fn of(own: &[Notice], unwritten: &[Write]) -> StateDigests {
        let is_unwritten = |notice: &Notice| {
            unwritten.iter().any(|(key, value)| value.is_some() && *key == notices::key(notice))
        };
        let of_kind = |kind: u8| {
            let notices = own.iter().filter(|notice| notice.kind == kind);
            if notices.clone().any(is_unwritten) { 0 } else { combine(notices.map(Notice::digest)) }
        };
        StateDigests { channels: 0, kills: of_kind(Notice::KILL), keys: of_kind(Notice::KEYS) }
    }

    pub(crate) fn of_kind(&mut self, kind: StateKind) -> &mut u64 {
        match kind {
            StateKind::Kills => &mut self.kills,
            StateKind::Keys => &mut self.keys,
            StateKind::Channels | StateKind::Content | StateKind::Unknown => &mut self.channels,
        }
    }
}
