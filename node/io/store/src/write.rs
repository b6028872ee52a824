//! The writes that the writer commits together.

use cairn_gossip::{Notice, SignedBatch};

use crate::Spool;

/// The component that requested a write, with its ticket for the completion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TicketId {
    Replica(u64),
    Core(cairn_core::Ticket),
    /// The agent's I/O layer, for a bundle that was uploaded to this node.
    Shell(u64),
}

/// Writes that are committed atomically.
#[derive(Debug)]
pub struct Persist {
    /// Returned in the completion.
    pub ticket: TicketId,
    pub replica: Vec<cairn_gossip::Write>,
    pub core: Vec<cairn_core::Write>,
    /// Fragments of an upload that are on disk already.
    pub spool: Option<Spool>,
}

impl Persist {
    pub fn new(
        ticket: TicketId,
        replica: Vec<cairn_gossip::Write>,
        core: Vec<cairn_core::Write>,
    ) -> Persist {
        Persist { ticket, replica, core, spool: None }
    }

    /// Returns whether the request holds only directives, kill switches, key lists and activation records, all of
    /// which can be recovered from peers after a crash.
    pub fn is_recoverable(&self) -> bool {
        let replica = self.replica.iter().all(|write| match write {
            cairn_gossip::Write::Notice { kind, .. } => {
                matches!(*kind, Notice::KILL | Notice::KEYS)
            }
            cairn_gossip::Write::Channel { .. } => true,
            _ => false,
        });
        let core = |write: &_| matches!(write, cairn_core::Write::Activations { .. });
        replica && self.core.iter().all(core) && self.spool.is_none()
    }

    pub(super) fn removes_files(&self) -> bool {
        let removal = |write: &_| matches!(write, cairn_gossip::Write::RemoveBundle { .. });
        self.replica.iter().any(removal)
    }

    /// Returns the approximate size in memory.
    pub(super) fn size_bytes(&self) -> usize {
        let replica = self.replica.iter().map(|write| match write {
            cairn_gossip::Write::Batch { batch, .. } => batch_bytes(batch),
            cairn_gossip::Write::Envelope { bytes, .. }
            | cairn_gossip::Write::Blob { bytes, .. } => bytes.len(),
            cairn_gossip::Write::FetchedKeys(row) => row.length_bytes(),
            _ => 256,
        });
        replica.sum::<usize>() + self.core.len() * 256
    }

    /// Returns the size of the versions' fragments among the writes.
    pub(super) fn content_bytes(&self) -> usize {
        let sizes = self.replica.iter().map(|write| match write {
            cairn_gossip::Write::Blob { bytes, .. } => bytes.len(),
            _ => 0,
        });
        sizes.sum()
    }
}

fn batch_bytes(batch: &SignedBatch) -> usize {
    batch.encoded_bytes_max()
}
