//! Routes the outputs of the two cores to the components.

use std::time::Duration;

use cairn_control::Effect;
use cairn_core::Output;
use cairn_gossip::{Batch, DuplicateIdentity, Notice, ProposeError, Write};
use cairn_merkle::Digest;
use cairn_store::{Persist, TicketId};
use cairn_trust::identity::blobs_of;
use cairn_types::clock::wall_ms;
use cairn_types::keys::{KeyListOutcome, KeysResponse};

use super::EventLoop;
use crate::agent::archive::Archiver;
use crate::agent::completion::Completion;
use crate::agent::error::{AddBundleError, Ended, RenewKeysError};
use crate::agent::floor_file;
use crate::telemetry::of_release;

impl EventLoop {
    /// Applies an effect of the control plane.
    pub(super) fn apply(&mut self, effect: Effect) {
        let EventLoop { io, fx, .. } = self;
        match effect {
            Effect::Gossip(input) => fx.input(input),
            Effect::Watch(true) => io.coordination.start_watching(fx),
            Effect::Watch(false) => {
                io.coordination.stop_watching();
                io.live.contact().set_watching(false);
            }
            Effect::Candidacy(standing) => {
                self.standing.send_replace(standing);
            }
            Effect::SignEpoch(epoch) => io.keys.sign_epoch(epoch, fx),
            Effect::KillLapsed(kill) => io.kill_switches.lapsed(&kill, self.control.kills(), fx),
            Effect::SignKill(expiry) => io.keys.sign_kill(&expiry, fx),
            Effect::Countersign(record) => io.keys.countersign(&record, fx),
            Effect::Restore(digest) => {
                io.coordination.archiver().into_iter().for_each(|archiver| archiver.needs(digest))
            }
            Effect::FallBack(channel) => fx.input(cairn_core::Input::Unavailable { channel }),
            Effect::SaveFloor(floor) => floor_file::save(self.shared.store.dir(), floor),
            Effect::SaveCensus(census) => {
                crate::agent::census_file::save(&self.shared.store, &census)
            }
            Effect::CreateFleetId => {
                let fleet = self
                    .shared
                    .coordinator
                    .as_ref()
                    .and_then(|one| self.shared.fleet_pin.initial_id(one.new_fleet_id()));
                drop(io.peers.join(fleet, fx));
            }
        }
    }

    /// Performs an output of the core.
    pub(super) fn perform(&mut self, output: Output) {
        let EventLoop { core, control, io, fx, .. } = self;
        match output {
            Output::Gossip(output) => self.perform_gossip(output),
            Output::Arm { at } => self.timers.arm_core(at),
            Output::Persist { ticket, writes } => {
                io.disk.persist(Persist::new(TicketId::Core(ticket), Vec::new(), writes));
            }
            Output::Opened { session, cursor, gap } => {
                if gap.is_some() {
                    self.shared.metrics.consumer_gap();
                }
                io.consumers.opened(session, cursor, gap);
            }
            Output::Closed { session, reason } => io.consumers.closed(session, &reason),
            Output::Deliver { session, delivery } => io.consumers.deliver(session, &delivery, fx),
            Output::Acked { request, result } => io.consumers.acked(request, result),
            Output::Stage { channel, generation, digest } => {
                io.activator.stage((channel, generation, digest), core, fx)
            }
            Output::Activate { channel, record } => {
                io.activator.activate(channel, record, core, control.kills(), fx)
            }
            Output::Rejected { channel, generation, digest, fault } => {
                tracing::error!(
                    channel, generation, %digest, code = fault.code, detail = fault.detail,
                    "version rejected; the live version keeps serving"
                );
                io.activator.rejected(channel, generation, core, fx);
            }
        }
    }

    fn perform_gossip(&mut self, output: cairn_gossip::Output) {
        use cairn_gossip::Output;
        let EventLoop { core, control, io, fx, shared, .. } = self;
        let replica = core.replica();
        match output {
            Output::Send { to, at, frame, class } => {
                io.peers.send(to, at.as_ref(), class, &frame, fx)
            }
            Output::SendEvents { to, batches } => io.peers.send_events(&to, batches, fx),
            Output::SendBlob { to, digest, offset, length, trace } => {
                io.peers.send_content(&to, (digest, offset, length), trace, fx)
            }
            Output::Connect { peer, addr } => io.peers.links().connect(peer, &addr),
            Output::Disconnect { peer } => io.peers.links().release(&peer),
            Output::Find { addr } => io.peers.links().find(addr),
            Output::Arm { token, at } => self.timers.arm(token, at),
            Output::Persist { ticket, writes } => {
                self.prepare_removals(&writes);
                self.io.disk.persist(Persist::new(TicketId::Replica(ticket), writes, Vec::new()));
            }
            Output::Delivered { position, batch, suppressed, trace, .. } => {
                io.retention
                    .delivered(suppressed.iter().filter(|suppressed| !**suppressed).count() as u64);
                self.trace_delivery(position, &batch, trace.as_deref());
                self.io.consumers.appended(position, batch);
            }
            Output::Published { request, result } => io.publishers.published(request, result),
            Output::ChannelChanged { channel, directive, trace, .. } => {
                tracing::info!(
                    channel,
                    generation = directive.generation,
                    version = directive.target.version,
                    actor = directive.actor,
                    reason = directive.reason,
                    "directive accepted"
                );
                shared.metrics.propagated(since(directive.time_ms));
                // Anti-entropy carries no context, and neither does a peer that exports no spans.
                let trace = trace.or_else(|| replica.channel(&channel)?.newest().map(of_release));
                trace.into_iter().for_each(|trace| io.activator.set_trace(&channel, trace));
                io.proposals.answer(replica, &channel);
                io.coordination.write_back(&channel, replica, control.election(), fx);
                fx.report();
                io.coordination
                    .archiver()
                    .into_iter()
                    .for_each(|archiver| archiver.channel_changed(&channel));
            }
            // It arrived by another route first, or another directive beat it. Which of the two is known once
            // the higher one is durable.
            Output::ProposalRefused { channel, error: ProposeError::NotHigher { .. }, .. } => {
                io.proposals.answer(replica, &channel);
                io.coordination.write_back(&channel, replica, control.election(), fx);
            }
            Output::ProposalRefused { channel, directive, error } => {
                tracing::warn!(channel, %error, "directive refused");
                io.proposals.refuse(directive, &error.to_string());
            }
            Output::OpenEnvelope { digest, bytes } => {
                let (verifier, completions) = (shared.verifier.clone(), fx.completions());
                fx.tasks().spawn_blocking(move || {
                    let result =
                        verifier.open_envelope(&digest, &bytes).map(|manifest| blobs_of(&manifest));
                    let _ = completions.send(Completion::EnvelopeOpened { digest, result });
                });
            }
            Output::BundleStored { digest, trace } => {
                tracing::info!(%digest, "bundle stored");
                io.activator.stored(digest, trace, core, fx);
                io.surveys.poll(replica, &mut io.peers, fx);
                io.uploads.finish(&digest, &Ok(()));
                io.coordination.archiver().into_iter().for_each(Archiver::bundles_changed);
            }
            Output::BundleRejected { digest, reason } => {
                tracing::error!(%digest, reason, "bundle rejected");
                io.uploads.finish(
                    &digest,
                    &Err(AddBundleError::Rejected { code: "bundle".to_owned(), reason }),
                );
                fx.report();
            }
            Output::Truncated { first } => {
                tracing::debug!(first, "oldest events evicted from the event log")
            }
            Output::Gap { streams, .. } => {
                tracing::warn!(
                    lives = streams.len(),
                    "gap in the event log: events of other agents expired before this node \
                     received them"
                );
            }
            Output::DeadLettered { events } => io.retention.events_set_aside(events, fx.now()),
            Output::NoticeApplied(notice) => self.noticed(notice),
            Output::NoticeRevoked(notice) => {
                // An expiry that a revoked `controller.key` signed stands.
                if let Some(expiry) = io.kill_switches.revoked(&notice, control.kills_mut(), fx) {
                    io.keys.sign_kill(&expiry, fx);
                }
            }
            Output::NoticeRefused { kind, fault } => {
                tracing::error!(kind, %fault, "notice created by this node was refused");
                if kind == Notice::KILL {
                    io.kill_switches.refused(fault.to_string());
                }
            }
            Output::NewKeyNeeded(copied) => self.take_new_key(&copied),
            Output::Alarm(alarm) => {
                shared.metrics.alarm();
                tracing::warn!(%alarm, "alarm");
            }
        }
    }

    /// Before bundles are removed: drops their images, and protects the content that is still needed here.
    fn prepare_removals(&mut self, writes: &[Write]) {
        let removed = writes.iter().filter_map(|write| match write {
            Write::RemoveBundle { digest, .. } => Some(*digest),
            _ => None,
        });
        let removed: Vec<Digest> = removed.collect();
        if !removed.is_empty() {
            self.io.activator.removed(&removed, &self.core);
            let mut kept = self.io.activator.kept_content(&self.core, &self.shared.verifier);
            kept.extend(self.io.uploads.content());
            self.shared.store.pin(kept);
        }
    }

    fn trace_delivery(&self, local: u64, batch: &Batch, trace: Option<&str>) {
        if batch.stream.origin != self.shared.node {
            let hop = tracing::debug_span!("delivered", stream = %batch.stream, local);
            crate::telemetry::continued_from(&hop, trace);
            if let Some(event) = batch.events.first() {
                self.shared.metrics.propagated(since(event.time_ms));
            }
        }
    }

    fn noticed(&mut self, notice: Notice) {
        if notice.kind != Notice::TIMERS {
            self.io.coordination.archiver().into_iter().for_each(Archiver::notices_changed);
        }
        match notice.kind {
            Notice::EPOCH => {
                let (epoch, _) = self.core.replica().epoch(self.fx.now());
                tracing::info!(epoch.number, epoch.horizon, "new epoch started");
                self.io.keys.epoch_began(notice);
            }
            Notice::RECEIPT => self.answer_receipts(),
            Notice::KEYS => {
                if let Err(error) = self.renew_keys(&notice.body) {
                    tracing::error!(%error, "cannot apply the key list received from peers");
                }
            }
            Notice::KILL => {
                self.io.kill_switches.stored(&notice, self.control.kills_mut(), &mut self.fx)
            }
            _ => {}
        }
    }

    pub(super) fn renew_keys(&mut self, list: &[u8]) -> Result<KeysResponse, RenewKeysError> {
        let renewed = self.io.keys.renew(list, &mut self.fx);
        if renewed.as_ref().is_ok_and(|renewed| renewed.result == KeyListOutcome::Taken) {
            self.io.coordination.keys_changed(&mut self.control, &mut self.fx);
        }
        renewed
    }

    /// Another node has this one's key: this is a copy of its directory. Take a new one and begin
    /// again; what was published so far stays what it is.
    fn take_new_key(&mut self, copied: &DuplicateIdentity) {
        self.shared.metrics.alarm();
        let taken = self.shared.store.retire_key();
        let ended = match &taken {
            Ok(()) => format!("replacing this node's key: {copied}"),
            Err(error) => format!("cannot replace this node's key ({copied}): {error}"),
        };
        tracing::error!("{ended}");
        self.fx.stop(Ended { reason: ended, start_again: taken.is_ok() });
    }
}

fn since(time_ms: u64) -> Duration {
    Duration::from_millis(wall_ms().saturating_sub(time_ms))
}
