//! Deduplication, verification and causal ordering of batches from peers.

use std::collections::{BTreeMap, BTreeSet};

use cairn_merkle::Digest;

use crate::causality::vector::{STREAMS_MAX, VersionVector};
use crate::events::journal::{Journal, Ready};
use crate::events::log::Log;
use crate::events::window::Window;
use crate::interface::effects::Effects;
use crate::interface::output::{Alarm, Class, Output};
use crate::records::event::SignedBatch;
use crate::records::verify::Verify;
use crate::types::fault::Fault;
use crate::types::id::{Dot, Peer, Stream};
use crate::wire::frame::Body;

/// Maximum number of pending acknowledgments. Beyond it, batches are acknowledged when the peer retransmits.
const ACKS_MAX: usize = 8_192;
/// Maximum number of rejected streams that are tracked, so that each raises only one alarm.
const REFUSED_MAX: usize = 64;

/// Metadata of a received event frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival<'a> {
    pub(crate) peer: Peer,
    /// Whether the sender requests an acknowledgment once the batches are durable.
    pub(crate) ack: bool,
    pub(crate) trace: Option<&'a str>,
}

/// The result of the duplicate check.
enum Lookup {
    Unknown,
    Duplicate,
    /// A different batch, with this digest, has the same sequence number.
    Conflict(Digest),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReceiveOutcome {
    Accepted,
    Duplicate,
    /// Rejected, or dropped because a buffer is full.
    Dropped,
}

/// The sequence numbers up to which an acknowledgment was requested and sent.
#[derive(Clone, Copy, Debug, Default)]
struct PendingAck {
    requested: u64,
    acked: u64,
}

/// The pipeline from received batches to the journal.
#[derive(Debug, Default)]
pub(crate) struct Receiver {
    window: Window,
    acks: BTreeMap<(Peer, Stream), PendingAck>,
    is_draining: bool,
    refused: BTreeSet<Stream>,
    /// State of the seeded defect [`crate::Defects::dedupe_per_connection`].
    connections: BTreeMap<Peer, BTreeSet<(Stream, u64)>>,
}

pub(crate) struct ReceiveContext<'a> {
    pub(crate) log: &'a Log,
    pub(crate) journal: &'a mut Journal,
    pub(crate) verify: &'a dyn Verify,
    /// This node and boot, whose batches are always known locally before a peer can send them.
    pub(crate) own: Peer,
}

impl Receiver {
    /// Handles a received batch. Also returns its first dot if another process wrote it with this node's id
    /// and boot.
    pub(crate) fn on_batch(
        &mut self,
        signed: &SignedBatch,
        arrival: Arrival<'_>,
        target: &mut ReceiveContext<'_>,
        fx: &mut Effects<'_>,
    ) -> (ReceiveOutcome, Option<Dot>) {
        match self.accept(signed, arrival, target, fx) {
            Ok(outcome) => outcome,
            Err(fault) => {
                fx.fault(arrival.peer, fault);
                (ReceiveOutcome::Dropped, None)
            }
        }
    }

    fn accept(
        &mut self,
        signed: &SignedBatch,
        arrival: Arrival<'_>,
        target: &mut ReceiveContext<'_>,
        fx: &mut Effects<'_>,
    ) -> Result<(ReceiveOutcome, Option<Dot>), Fault> {
        // Peek first, so that a duplicate needs neither a full decode nor a signature check.
        let (stream, first_seq) = signed.peek()?;
        if stream.incarnation.epoch < target.log.vector.horizon() {
            fx.stats.expired += 1;
            return Ok((ReceiveOutcome::Dropped, None));
        }
        let ours = stream.origin == target.own.node && stream.incarnation.boot == target.own.boot;
        match self.lookup(signed, stream, first_seq, arrival.peer, target, fx) {
            Lookup::Unknown => {}
            Lookup::Duplicate => {
                fx.stats.duplicates += 1;
                if arrival.ack {
                    self.queue_ack(arrival.peer, stream, first_seq);
                }
                return Ok((ReceiveOutcome::Duplicate, None));
            }
            Lookup::Conflict(first) => {
                // Any peer can forge a conflicting batch. Only a valid signature proves equivocation.
                let batch = target.verify.batch(signed)?;
                if ours {
                    return Ok((ReceiveOutcome::Dropped, Some(batch.dot(0))));
                }
                let (seq, second) = (batch.first_seq, signed.digest());
                fx.out.push(Output::Alarm(Alarm::Equivocation { stream, seq, first, second }));
                return Ok((ReceiveOutcome::Dropped, None));
            }
        }
        let batch = target.verify.batch(signed)?;
        if batch.deps.get(&stream) >= first_seq {
            return Err(Fault::BatchSequence { stream, first_seq });
        }
        if !self.admit_stream(stream, target.journal, fx) {
            return Ok((ReceiveOutcome::Dropped, None));
        }
        if ours {
            return Ok((ReceiveOutcome::Dropped, Some(batch.dot(0))));
        }
        let last_seq = batch.last_seq();
        let ready = Ready::new(signed.clone(), batch, arrival.trace.map(str::to_owned));
        let kept = self.stage_or_buffer(ready, target.journal, fx);
        if !kept {
            fx.stats.window_dropped += 1;
        } else if arrival.ack {
            self.queue_ack(arrival.peer, stream, last_seq);
        }
        // Accepted batches are relayed before the local fsync. Dropped batches are not relayed, because every
        // copy would look new again.
        Ok((if kept { ReceiveOutcome::Accepted } else { ReceiveOutcome::Dropped }, None))
    }

    /// Stages a batch and all that it unblocks, or buffers it until its dependencies are staged. Returns
    /// false if the journal or the buffer is full.
    fn stage_or_buffer(
        &mut self,
        ready: Ready,
        journal: &mut Journal,
        fx: &mut Effects<'_>,
    ) -> bool {
        if !journal.has_capacity(fx) {
            return false;
        }
        let next = journal.staged.get(&ready.batch.stream).saturating_add(1);
        let in_order = ready.batch.first_seq == next
            || (fx.config.defects.dedupe_per_connection.is_on() && ready.batch.first_seq < next);
        if !in_order || !ready.batch.is_ready(&journal.staged) {
            let limits = (fx.config.buffers.window_batches_max, fx.config.buffers.window_bytes_max);
            return self.window.insert(ready, &journal.staged, limits);
        }
        let stream = ready.batch.stream;
        journal.stage(ready);
        self.on_staged([stream], journal);
        true
    }

    /// Drops the pending acknowledgments of expired streams, and unblocks their dependents.
    pub(crate) fn expire(&mut self, horizon: u32, journal: &mut Journal) {
        self.acks.retain(|(_, stream), _| stream.incarnation.epoch >= horizon);
        self.window.expire(horizon);
        self.on_staged([], journal);
    }

    /// Stages the buffered batches that progress on `streams` has unblocked.
    pub(crate) fn on_staged(
        &mut self,
        streams: impl IntoIterator<Item = Stream>,
        journal: &mut Journal,
    ) {
        streams.into_iter().for_each(|stream| self.window.on_advanced(stream));
        while let Some(ready) = self.window.release(&journal.staged) {
            journal.stage(ready);
        }
    }

    fn lookup(
        &mut self,
        signed: &SignedBatch,
        stream: Stream,
        first_seq: u64,
        from: Peer,
        target: &ReceiveContext<'_>,
        fx: &Effects<'_>,
    ) -> Lookup {
        // The defect exempts this node's own events, which would otherwise look like a clone's.
        if fx.config.defects.dedupe_per_connection.is_on() && stream.origin != target.own.node {
            let seen = self.connections.entry(from).or_default();
            return if seen.insert((stream, first_seq)) {
                Lookup::Unknown
            } else {
                Lookup::Duplicate
            };
        }
        let existing = (target.log.digest_at(stream, first_seq))
            .or_else(|| target.journal.digest_at(stream, first_seq))
            .or_else(|| self.window.digest_at(stream, first_seq));
        match existing {
            Some(existing) if existing == signed.digest() => Lookup::Duplicate,
            Some(existing) => Lookup::Conflict(existing),
            // Received earlier and since truncated.
            None if target.log.has_dropped(&Dot { stream, seq: first_seq }) => Lookup::Duplicate,
            // The sequence number is inside another batch: the origin split its stream in two ways.
            None if first_seq <= target.journal.staged.get(&stream) => {
                let dot = Dot { stream, seq: first_seq };
                let located = target.log.locate(&dot);
                let existing = located.and_then(|at| target.log.digest_at(stream, at.first_seq));
                Lookup::Conflict(existing.unwrap_or_default())
            }
            None => Lookup::Unknown,
        }
    }

    fn admit_stream(&mut self, stream: Stream, journal: &Journal, fx: &mut Effects<'_>) -> bool {
        if journal.staged.get(&stream) > 0 || journal.staged.len() < STREAMS_MAX {
            return true;
        }
        if self.refused.len() < REFUSED_MAX && self.refused.insert(stream) {
            let streams_max = STREAMS_MAX;
            fx.out.push(Output::Alarm(Alarm::StreamLimit { stream, streams_max }));
        }
        false
    }

    /// Drops the pending acknowledgments and all later ones, because a draining node is no replica.
    pub(crate) fn stop_acknowledging(&mut self) {
        self.is_draining = true;
        self.acks.clear();
    }

    fn queue_ack(&mut self, to: Peer, stream: Stream, seq: u64) {
        let has_room = self.acks.len() < ACKS_MAX || self.acks.contains_key(&(to, stream));
        if has_room && !self.is_draining {
            let pending = self.acks.entry((to, stream)).or_default();
            pending.requested = pending.requested.max(seq);
        }
    }

    /// Sends acknowledgments for newly durable events. O(pending acknowledgments).
    pub(crate) fn acknowledge(&mut self, log: &Log, fx: &mut Effects<'_>) {
        let mut updates: Vec<(Peer, VersionVector)> = Vec::new();
        let streams_max = fx.config.anti_entropy.summary_streams_max.max(1);
        // Entries are sorted by peer.
        self.acks.retain(|(to, stream), pending| {
            let seq = log.vector.get(stream);
            if seq > pending.acked {
                pending.acked = seq;
                match updates.last_mut() {
                    Some((last, streams)) if last == to && streams.len() < streams_max => {
                        streams.advance(*stream, seq);
                    }
                    _ => updates.push((*to, [(*stream, seq)].into_iter().collect())),
                }
            }
            pending.acked < pending.requested
        });
        for (to, streams) in updates {
            fx.send(to, Body::Durable(streams), Class::Event);
        }
    }

    /// Resets per-connection state after a connect or disconnect.
    pub(crate) fn connection_changed(&mut self, peer: Peer) {
        self.connections.remove(&peer);
    }

    pub(crate) fn window_bytes(&self) -> u64 {
        self.window.bytes() as u64
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(
        &self,
        staged: &VersionVector,
        limits: &crate::config::BufferConfig,
    ) {
        assert!(self.acks.len() <= ACKS_MAX && self.refused.len() <= REFUSED_MAX);
        self.window.check_invariants(staged, limits);
    }
}
