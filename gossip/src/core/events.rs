//! Event handling: from peers and publishers into the log, and out to peers and consumers.

use std::time::Duration;

use super::{Core, EpochAge};
use crate::events::journal::Ready;
use crate::events::log::Duplicates;
use crate::events::receive::{Arrival, ReceiveContext, ReceiveOutcome};
use crate::interface::effects::{Done, Effects};
use crate::interface::output::{Class, DuplicateIdentity, Output, Write};
use crate::records::event::SignedBatch;
use crate::records::notice::Epoch;
use crate::types::id::{Dot, NodeId, Peer};
use crate::wire::frame::{VectorPage, pack_events};
use crate::wire::part::Part;

/// Maximum number of batches in a repair frame that is relayed. A small repair indicates a lost push rather
/// than downtime, so the nodes downstream in the broken tree are missing the batches too.
const RELAYED_REPAIR_MAX: usize = 4;

impl Core {
    pub(crate) fn on_events(
        &mut self,
        peer: Peer,
        batches: Vec<SignedBatch>,
        (repair, ack): (bool, bool),
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        // These are probably the events that are about to be skipped. The peer sends the rest again.
        if repair && self.sync.anti_entropy.skip.is_pending() {
            return;
        }
        let span = tracing::debug_span!("hop", from = %peer, trace, repair);
        let _entered = span.enter();
        let arrival = Arrival { peer, ack: ack || repair, trace };
        let relays = !repair || batches.len() <= RELAYED_REPAIR_MAX;
        let mut relayed = Vec::new();
        for signed in batches {
            let mut target = ReceiveContext {
                log: &self.events.log,
                journal: &mut self.events.journal,
                verify: self.verify.as_ref(),
                own: self.own,
            };
            let (outcome, foreign) =
                self.events.receiver.on_batch(&signed, arrival, &mut target, fx);
            if let Some(seen) = foreign {
                self.on_key_conflict(DuplicateIdentity::Resumed { seen }, fx);
            }
            let origin = NodeId::of_key(&signed.key);
            match outcome {
                ReceiveOutcome::Accepted if repair => {
                    self.sync.anti_entropy.repaired_by(peer, fx.now);
                    if !relays {
                        self.events.freshness.on_progress(fx.now);
                    }
                    self.overlay.trees.graft(origin, peer);
                }
                ReceiveOutcome::Accepted => self.on_first_delivery(origin, peer),
                ReceiveOutcome::Duplicate if !repair => {
                    self.overlay.trees.on_duplicate(origin, peer)
                }
                _ => {}
            }
            if outcome == ReceiveOutcome::Accepted && relays {
                relayed.push(signed);
            }
        }
        // Acknowledge the batches that are already durable.
        if arrival.ack {
            self.events.receiver.acknowledge(&self.events.log, fx);
        }
        if !relayed.is_empty() {
            fx.stats.relayed += relayed.len() as u64;
            self.push(&relayed, false, self.push_candidates().filter(|to| *to != peer), trace, fx);
        }
    }

    /// Pushes new batches to the eager peers of their origin, or to all `peers` if `ack` is set.
    fn push(
        &self,
        batches: &[SignedBatch],
        ack: bool,
        peers: impl Iterator<Item = Peer>,
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        for to in peers {
            let eager =
                |batch: &&SignedBatch| ack || self.is_eager(&to, &NodeId::of_key(&batch.key));
            let eager = batches.iter().filter(eager).cloned();
            for frame in pack_events(eager, false, ack, trace) {
                fx.out.push(Output::Send { to, at: None, frame, class: Class::Event });
            }
        }
    }

    /// Starts the next log write if batches are queued and no write is in flight.
    pub(crate) fn flush(&mut self, fx: &mut Effects<'_>) {
        while self.events.journal.is_idle() {
            let lamport = self.events.journal.lamport.max(self.events.log.lamport);
            let context_max = fx.config.publish.context_streams_max;
            self.events.publisher.enforce_stream_limit(&self.events.journal.staged, fx);
            let own = self.events.publisher.take_batches(&self.events.log, lamport, context_max);
            let published = !own.is_empty();
            for own in own {
                match own.batch.encode() {
                    Ok(body) => {
                        let signed = self.sign_batch(body);
                        self.events.journal.stage(Ready::new(signed, own.batch, own.trace));
                    }
                    // Unreachable: the publisher bounds a batch's size. Its requests would time out.
                    Err(error) => {
                        debug_assert!(false, "own batch: {error}");
                        tracing::error!(%error, "cannot encode a local batch");
                    }
                }
            }
            if published {
                self.events
                    .receiver
                    .on_staged([self.events.publisher.stream], &mut self.events.journal);
            }
            let started = self.events.journal.write(
                self.events.log.next_position(),
                &mut self.retention.replicated,
                fx,
            );
            if !started || !fx.config.defects.seen_before_fsync.is_on() {
                return;
            }
            self.on_log_persisted(fx);
        }
    }

    /// Completes a log write. Only now are its batches delivered and acknowledged.
    pub(crate) fn on_log_persisted(&mut self, fx: &mut Effects<'_>) {
        let batches = self.events.journal.finish_write();
        if batches.is_empty() {
            return;
        }
        self.events.advanced_at = fx.now;
        let (mut own, mut needs_ack, mut own_trace) = (Vec::new(), false, None);
        for (position, ready) in batches {
            let Ready { signed, batch, header, trace } = ready;
            let Duplicates { suppressed, repeats } = self.events.log.append(&header, Some(fx.now));
            if self.events.log.own_ids().any(|node| node == batch.stream.origin) {
                self.retention.replicated.record_own_batch(position);
            }
            fx.stats.delivered += suppressed.len() as u64;
            fx.stats.suppressed += suppressed.iter().filter(|copy| **copy).count() as u64;
            if (batch.stream.origin, batch.stream.incarnation.boot)
                == (self.own.node, self.own.boot)
            {
                let span = tracing::debug_span!("publish", stream = %batch.stream, trace);
                span.in_scope(|| tracing::debug!(first_seq = batch.first_seq, "durable"));
                fx.stats.published += suppressed.len() as u64;
                needs_ack |= self.events.publisher.on_durable(&batch, fx);
                own_trace = own_trace.or_else(|| trace.clone());
                own.push(signed);
            }
            fx.out.push(Output::Delivered {
                position,
                batch,
                header: Box::new(header),
                suppressed,
                repeats,
                trace,
            });
        }
        if !own.is_empty() {
            self.push(&own, needs_ack, self.push_candidates(), own_trace.as_deref(), fx);
        }
        self.events.receiver.acknowledge(&self.events.log, fx);
        self.trim(fx);
        self.on_change(fx);
    }

    /// Handles a page of a peer's version vector.
    pub(crate) fn on_summary(
        &mut self,
        peer: Peer,
        (part, page): (Part, &VectorPage),
        reply: bool,
        fx: &mut Effects<'_>,
    ) {
        let own = self.own;
        let known = self.events.log.incarnations.expand(&page.entries);
        for (stream, seq) in known.by_origin(own.node) {
            self.events.publisher.on_ack(peer.node, *stream, *seq, fx);
            self.mark_replicated(&Dot { stream: *stream, seq: *seq });
            let last_seq = if *stream == self.events.publisher.stream {
                self.events.publisher.last_seq()
            } else {
                self.events.log.vector.get(stream)
            };
            if stream.incarnation.boot == own.boot && *seq > last_seq {
                let seen = Dot { stream: *stream, seq: *seq };
                self.on_key_conflict(DuplicateIdentity::Resumed { seen }, fx);
            }
        }
        let former: Vec<NodeId> =
            self.events.log.own_ids().filter(|node| *node != own.node).collect();
        for (stream, seq) in former.into_iter().flat_map(|node| known.by_origin(node)) {
            self.mark_replicated(&Dot { stream: *stream, seq: *seq });
        }

        let is_behind =
            self.sync.anti_entropy.on_summary(peer, (part, page), own.node, &self.events.log, fx);
        if is_behind && reply {
            let ours = (self.records.content.root(), self.log_state(fx.now));
            self.sync.anti_entropy.request_repair(peer, ours, &self.events.log, false, fx);
        }
    }

    /// Stops publishing and requests a new key, because another process is using this node's key.
    pub(crate) fn on_key_conflict(&mut self, conflict: DuplicateIdentity, fx: &mut Effects<'_>) {
        if self.events.publisher.retire(conflict.clone(), fx) {
            fx.out.push(Output::NewKeyNeeded(conflict));
        }
    }

    /// Enters a new epoch and expires the state below its GC horizon. The next local event starts a new
    /// incarnation.
    pub(crate) fn enter_epoch(&mut self, epoch: Epoch, fx: &mut Effects<'_>) {
        if self.loading.is_some() {
            self.deferred_epoch = Some(epoch);
            return;
        }
        if epoch.number > self.retention.epoch.number {
            self.retention.epoch_age = EpochAge { at: fx.now, age: Duration::ZERO };
        }
        // All local state has expired: this node was isolated for that long, or is new.
        let is_stale = self.retention.epoch.number < epoch.horizon;
        self.retention.epoch.number = self.retention.epoch.number.max(epoch.number);
        self.events.publisher.enter_epoch(self.retention.epoch.number);
        if epoch.horizon > self.retention.epoch.horizon {
            self.retention.epoch.horizon = epoch.horizon;
            self.events.journal.staged.raise_horizon(epoch.horizon);
            self.events.publisher.expire(epoch.horizon);
            self.sync.anti_entropy.expire(epoch.horizon);
            self.events.receiver.expire(epoch.horizon, &mut self.events.journal);
            self.expire_gaps(epoch.horizon);
            if is_stale {
                let unreplicated =
                    self.retention.replicated.expired_unreplicated(&self.events.log, epoch.horizon);
                self.dead_letter(&unreplicated, fx);
            }
            let first = self.events.log.expire(epoch.horizon);
            drop_before(first, epoch.horizon, fx);
        }
    }
}

/// Truncates the stored log before `first`, if set, and expires the epochs below `horizon`.
pub(crate) fn drop_before(first: Option<u64>, horizon: u32, fx: &mut Effects<'_>) {
    if let Some(first) = first {
        fx.persist(vec![Write::Expire { first, horizon }], Done::Nothing);
        fx.out.push(Output::Truncated { first });
    }
}
