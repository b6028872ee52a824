//! The writes that the writer commits together.

use cairn_gossip::{Notice, SignedBatch};

use crate::Spool;

/// Who asked for a write, and how the core names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TicketId {
    /// The replica.
    Replica(u64),
    /// The agent's core.
    Core(cairn_core::Ticket),
    /// The shell itself: a bundle that was uploaded here.
    Shell(u64),
}

/// Writes that are durable together or not at all.
#[derive(Debug)]
pub struct Persist {
    /// For the completion.
    pub ticket: TicketId,
    /// Of the replica.
    pub replica: Vec<cairn_gossip::Write>,
    /// Of the agent's core.
    pub core: Vec<cairn_core::Write>,
    /// Fragments of an upload that are on disk already.
    pub spool: Option<Spool>,
}

impl Persist {
    /// Writes without a spool.
    pub fn new(
        ticket: TicketId,
        replica: Vec<cairn_gossip::Write>,
        core: Vec<cairn_core::Write>,
    ) -> Persist {
        Persist { ticket, replica, core, spool: None }
    }

    /// Whether it is only what the fleet says of the rules (which version is to be live, what is off), and that
    /// it is so here. Peers say it again after a crash.
    pub fn is_told_again(&self) -> bool {
        let replica = self.replica.iter().all(|write| match write {
            cairn_gossip::Write::Notice { kind, .. } => *kind == Notice::KILL,
            cairn_gossip::Write::Channel { .. } => true,
            _ => false,
        });
        let core = |write: &_| matches!(write, cairn_core::Write::Activations { .. });
        replica && self.core.iter().all(core) && self.spool.is_none()
    }

    /// Whether it removes files.
    pub(super) fn removes(&self) -> bool {
        let removal = |write: &_| matches!(write, cairn_gossip::Write::RemoveBundle { .. });
        self.replica.iter().any(removal)
    }

    /// Roughly what it holds in memory.
    pub(super) fn bytes(&self) -> usize {
        let replica = self.replica.iter().map(|write| match write {
            cairn_gossip::Write::Batch { batch, .. } => batch_bytes(batch),
            cairn_gossip::Write::Envelope { bytes, .. }
            | cairn_gossip::Write::Blob { bytes, .. } => bytes.len(),
            cairn_gossip::Write::FetchedKeys(row) => size_of_val(row.keys.as_slice()),
            _ => 256,
        });
        replica.sum::<usize>() + self.core.len() * 256
    }
}

fn batch_bytes(batch: &SignedBatch) -> usize {
    batch.encoded_bytes_max()
}
