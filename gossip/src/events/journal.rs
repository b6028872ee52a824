//! The log's write path: ready batches accumulate while one write is in flight.
//!
//! Allowing one write at a time gives group commit: all batches that become ready meanwhile share
//! the next fsync. A batch is *seen*, delivered, acknowledged and (if it is local) pushed only
//! after its write completes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cairn_merkle::Digest;

use crate::causality::vector::VersionVector;
use crate::events::retention::ReplicationWatermark;
use crate::interface::effects::{Done, Effects};
use crate::interface::output::Write;
use crate::records::event::{Batch, SignedBatch};
use crate::records::header::BatchHeader;
use crate::timing::SLOW_WRITE;
use crate::types::id::{NodeId, Stream};
use crate::types::time::Time;

/// A verified batch.
#[derive(Clone, Debug)]
pub(crate) struct Ready {
    pub(crate) signed: SignedBatch,
    pub(crate) batch: Arc<Batch>,
    pub(crate) header: BatchHeader,
    pub(crate) trace: Option<String>,
}

impl Ready {
    pub(crate) fn new(signed: SignedBatch, batch: Batch, trace: Option<String>) -> Ready {
        let header = BatchHeader::of(&signed, &batch);
        Ready { signed, batch: Arc::new(batch), header, trace }
    }
}

/// The batches that are queued for the log or being written.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    queue: VecDeque<Ready>,
    queue_bytes: usize,
    writing: Vec<(u64, Ready)>,
    writing_since: Time,
    /// Digests of everything queued or being written.
    pending: BTreeMap<(Stream, u64), Digest>,
    /// The log's vector joined with all pending batches. A new batch may depend on these, because it is
    /// written after them. Never sent to peers.
    pub(crate) staged: VersionVector,
    pub(crate) lamport: u64,
}

impl Journal {
    /// Whether another batch from a peer may be queued.
    pub(crate) fn has_capacity(&self, fx: &Effects<'_>) -> bool {
        self.queue.len() < fx.config.buffers.journal_batches_max
            && self.queue_bytes < fx.config.buffers.journal_bytes_max
    }

    /// Queues a batch whose dependencies are staged.
    pub(crate) fn stage(&mut self, ready: Ready) {
        self.pending.insert((ready.batch.stream, ready.batch.first_seq), ready.header.digest);
        self.staged.advance(ready.batch.stream, ready.batch.last_seq());
        self.lamport = self.lamport.max(ready.batch.lamport);
        self.queue_bytes += ready.signed.body.len();
        self.queue.push_back(ready);
    }

    /// Returns the digest of the pending batch that starts at `first_seq`.
    pub(crate) fn digest_at(&self, stream: Stream, first_seq: u64) -> Option<Digest> {
        self.pending.get(&(stream, first_seq)).copied()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.writing.is_empty()
    }

    /// Returns whether other nodes' events wait for a slow write.
    pub(crate) fn holds_up_peers(&self, own: NodeId, now: Time) -> bool {
        !self.is_idle()
            && now.since(self.writing_since) >= SLOW_WRITE
            && self.pending.keys().any(|(stream, _)| stream.origin != own)
    }

    /// Starts the next write at log position `position`. Returns whether any batch was queued.
    pub(crate) fn write(
        &mut self,
        mut position: u64,
        replicated: &mut ReplicationWatermark,
        fx: &mut Effects<'_>,
    ) -> bool {
        debug_assert!(self.is_idle(), "one write at a time");
        let mut bytes = 0;
        let mut writes = Vec::new();
        while let Some(ready) = self.queue.pop_front() {
            bytes += ready.signed.body.len();
            if bytes > fx.config.buffers.journal_write_bytes_max && !writes.is_empty() {
                self.queue.push_front(ready);
                break;
            }
            self.queue_bytes -= ready.signed.body.len();
            writes.push(Write::Batch { position, batch: ready.signed.clone() });
            self.writing.push((position, ready));
            position += 1;
        }
        if writes.is_empty() {
            return false;
        }
        writes.extend(replicated.take_write());
        let defect = fx.config.defects.seen_before_fsync.is_on();
        self.writing_since = fx.now;
        fx.persist(writes, if defect { Done::Nothing } else { Done::Journal });
        true
    }

    /// Completes the write and returns its batches, in order.
    pub(crate) fn finish_write(&mut self) -> Vec<(u64, Ready)> {
        for (_, ready) in &self.writing {
            self.pending.remove(&(ready.batch.stream, ready.batch.first_seq));
        }
        std::mem::take(&mut self.writing)
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self, durable: &VersionVector) {
        let bytes: usize = self.queue.iter().map(|ready| ready.signed.body.len()).sum();
        assert_eq!(self.queue_bytes, bytes, "bytes in the journal");
        assert_eq!(self.pending.len(), self.queue.len() + self.writing.len(), "pending batches");
        let mut staged = durable.clone();
        let writing = self.writing.iter().map(|(_, ready)| ready);
        for Ready { batch, header, .. } in writing.chain(&self.queue) {
            assert_eq!(self.digest_at(batch.stream, batch.first_seq), Some(header.digest));
            staged.advance(batch.stream, batch.last_seq());
        }
        assert_eq!(self.staged, staged, "staged events are either durable or pending");
    }
}
