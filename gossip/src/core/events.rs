//! Event handling in the core: from peers and publishers into the log, and out to peers and
//! consumers.

use std::time::Duration;

use super::{Core, EpochSince};
use crate::event::SignedBatch;
use crate::frame::{VectorPage, pack_events};
use crate::fx::{Done, Fx};
use crate::id::{Dot, NodeId, Peer};
use crate::journal::Ready;
use crate::notice::Epoch;
use crate::output::{Class, Copied, Output, Write};
use crate::part::Part;
use crate::receive::{Arrival, Came, Target};

/// Repaired batches in a frame that are passed on: so few were lost on their way and not while a node was
/// away, and the rest of a broken tree lacks them as well.
const MISSED_MAX: usize = 4;

impl Core {
    /// A frame of batches arrived.
    pub(crate) fn events(
        &mut self,
        peer: Peer,
        batches: Vec<SignedBatch>,
        (repair, ack): (bool, bool),
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) {
        let span = tracing::debug_span!("hop", from = %peer, trace, repair);
        let _entered = span.enter();
        let arrival = Arrival { peer, ack: ack || repair, trace };
        let relays = !repair || batches.len() <= MISSED_MAX;
        let mut relayed = Vec::new();
        for signed in batches {
            let mut target = Target {
                log: &self.log,
                journal: &mut self.journal,
                verify: self.verify.as_ref(),
                own: self.own,
            };
            let (came, foreign) = self.receiver.batch(&signed, arrival, &mut target, fx);
            if let Some(seen) = foreign {
                self.copied(Copied::Resumed { seen }, fx);
            }
            let origin = NodeId::of_key(&signed.key);
            match came {
                Came::First if repair => {
                    self.anti.repaired_by(peer, fx.now);
                    if !relays {
                        self.present.progressed(fx.now);
                    }
                    self.trees.missed(origin, peer);
                }
                Came::First => self.trees.first(origin, peer),
                Came::Again if !repair => self.trees.again(origin, peer),
                _ => {}
            }
            if came == Came::First && relays {
                relayed.push(signed);
            }
        }
        // What is durable already.
        if arrival.ack {
            self.receiver.acknowledge(&self.log, fx);
        }
        if !relayed.is_empty() {
            fx.stats.relayed += relayed.len() as u64;
            self.push(&relayed, false, self.listeners().filter(|to| *to != peer), trace, fx);
        }
    }

    /// Sends new batches to those peers that want them from us; to all when they are to confirm them.
    fn push(
        &self,
        batches: &[SignedBatch],
        ack: bool,
        peers: impl Iterator<Item = Peer>,
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) {
        for to in peers {
            let wanted = |batch: &&SignedBatch| ack || self.wants(&to, &NodeId::of_key(&batch.key));
            let wanted = batches.iter().filter(wanted).cloned();
            for frame in pack_events(wanted, false, ack, trace) {
                fx.out.push(Output::Send { to, at: None, frame, class: Class::Event });
            }
        }
    }

    /// Starts the next write of the log when there is something to write and none is under way.
    pub(crate) fn flush(&mut self, fx: &mut Fx<'_>) {
        while self.journal.idle() {
            let lamport = self.journal.lamport.max(self.log.lamport);
            let context_max = fx.config.context_streams_max;
            self.publisher.refuse_without_stream(&self.journal.staged, fx);
            let own = self.publisher.take(&self.log, lamport, context_max);
            let published = !own.is_empty();
            for own in own {
                match own.batch.encode() {
                    Ok(body) => {
                        let signed = self.signed(body);
                        self.journal.stage(Ready::new(signed, own.batch, own.trace));
                    }
                    // The publisher bounds every part of a batch; its requests time out.
                    Err(error) => {
                        debug_assert!(false, "own batch: {error}");
                        tracing::error!(%error, "cannot encode a local batch");
                    }
                }
            }
            if published {
                self.receiver.staged([self.publisher.stream], &mut self.journal);
            }
            let started = self.journal.write(self.log.next_local(), &mut self.held, fx);
            if !started || !fx.config.defects.seen_before_fsync {
                return;
            }
            self.written(fx);
        }
    }

    /// A write of the log is durable: only now do its batches count.
    pub(crate) fn written(&mut self, fx: &mut Fx<'_>) {
        let batches = self.journal.written();
        if batches.is_empty() {
            return;
        }
        let (mut own, mut wanted, mut own_trace) = (Vec::new(), false, None);
        for (local, ready) in batches {
            let Ready { signed, batch, header, trace } = ready;
            let suppressed = self.log.append(&header, Some(fx.now));
            fx.stats.delivered += suppressed.len() as u64;
            fx.stats.suppressed += suppressed.iter().filter(|copy| **copy).count() as u64;
            if (batch.stream.origin, batch.stream.life.boot) == (self.own.node, self.own.boot) {
                let span = tracing::debug_span!("publish", stream = %batch.stream, trace);
                span.in_scope(|| tracing::debug!(first_seq = batch.first_seq, "durable"));
                fx.stats.published += suppressed.len() as u64;
                wanted |= self.publisher.durable(&batch, fx);
                own_trace = own_trace.or_else(|| trace.clone());
                own.push(signed);
            }
            fx.out.push(Output::Delivered {
                local,
                batch,
                header: Box::new(header),
                suppressed,
                trace,
            });
        }
        if !own.is_empty() {
            self.push(&own, wanted, self.listeners(), own_trace.as_deref(), fx);
        }
        self.receiver.acknowledge(&self.log, fx);
        self.trim(fx);
        self.changed(fx);
    }

    /// A peer told which events it has.
    pub(crate) fn summary(
        &mut self,
        peer: Peer,
        (part, page): (Part, &VectorPage),
        reply: bool,
        fx: &mut Fx<'_>,
    ) {
        let own = self.own;
        let known = self.log.lives.whole(&page.entries);
        for (stream, seq) in known.of(own.node) {
            self.publisher.confirmed(peer.node, *stream, *seq, fx);
            self.is_held(&Dot { stream: *stream, seq: *seq });
            let written = if *stream == self.publisher.stream {
                self.publisher.last_seq()
            } else {
                self.log.vector.get(stream)
            };
            if stream.life.boot == own.boot && *seq > written {
                let seen = Dot { stream: *stream, seq: *seq };
                self.copied(Copied::Resumed { seen }, fx);
            }
        }
        let former: Vec<NodeId> = self.log.own().filter(|node| *node != own.node).collect();
        for (stream, seq) in former.into_iter().flat_map(|node| known.of(node)) {
            self.is_held(&Dot { stream: *stream, seq: *seq });
        }

        let lacking = self.anti.summary(peer, (part, page), own.node, &self.log, fx);
        if lacking && reply {
            let ours = (self.content.root(), self.present.state(&self.log.vector));
            self.anti.summarise(peer, ours, &self.log, false, fx);
        }
    }

    /// Somebody else runs with this node's key.
    pub(crate) fn copied(&mut self, copied: Copied, fx: &mut Fx<'_>) {
        if self.publisher.retire(copied.clone(), fx) {
            fx.out.push(Output::NewKeyNeeded(copied));
        }
    }

    /// A new epoch is in force: what it makes old is forgotten, and the next own event begins a new
    /// life.
    pub(crate) fn enter(&mut self, epoch: Epoch, fx: &mut Fx<'_>) {
        if epoch.number > self.epoch.number {
            self.epoch_since = EpochSince { at: fx.now, age: Duration::ZERO };
        }
        // Everything that this node knew of is forgotten: it was alone meanwhile, or is new.
        let was_away = self.epoch.number < epoch.floor;
        self.epoch.number = self.epoch.number.max(epoch.number);
        self.publisher.enter(self.epoch.number);
        if epoch.floor > self.epoch.floor {
            self.epoch.floor = epoch.floor;
            self.journal.staged.raise(epoch.floor);
            self.publisher.forget(epoch.floor);
            self.anti.forget(epoch.floor);
            self.receiver.forget(epoch.floor, &mut self.journal);
            self.forget_gaps(epoch.floor);
            if was_away {
                let alone = self.held.alone(&self.log, epoch.floor);
                self.set_aside(&alone, fx);
            }
            let first = self.log.forget(epoch.floor);
            drop_before(first, epoch.floor, fx);
        }
    }
}

/// The log begins at `first` from now on and knows nothing of epochs below `floor`, if that changed.
pub(crate) fn drop_before(first: Option<u64>, floor: u32, fx: &mut Fx<'_>) {
    if let Some(first) = first {
        fx.persist(vec![Write::Forget { first, floor }], Done::Nothing);
        fx.out.push(Output::Forgotten { first });
    }
}
