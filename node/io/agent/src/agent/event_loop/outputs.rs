//! Routes the outputs of the two cores to the components.

use std::time::Duration;

use cairn_control::Effect;
use cairn_control::records::kill::Register;
use cairn_core::Output;
use cairn_gossip::{Batch, DuplicateIdentity, Notice, ProposeError, Write};
use cairn_merkle::Digest;
use cairn_store::{Persist, TicketId};
use cairn_trust::identity::blobs_of;
use cairn_types::clock::wall_ms;
use cairn_types::keys::KeysResponse;

use super::EventLoop;
use crate::agent::control::archive::Archiver;
use crate::agent::interface::completion::Completion;
use crate::agent::interface::error::{AddBundleError, Ended, RenewKeysError};
use crate::agent::state::{census_file, floor_file, restore, runs_file};
use crate::telemetry::release_context;

/// Maximum number of records that the span of a repair names.
const NAMED_MAX: usize = 8;

impl EventLoop {
    pub(super) fn apply(&mut self, effect: Effect) {
        let EventLoop { io, fx, .. } = self;
        match effect {
            Effect::Gossip(input) => fx.input(input),
            Effect::Watch(true) => io.coordination.start_watching(fx),
            Effect::Watch(false) => {
                io.coordination.stop_watching();
                io.live.contact().set_watching(false);
            }
            Effect::Candidacy(candidacy) => {
                self.candidacy.send_replace(candidacy);
            }
            Effect::SignEpoch(epoch) => io.keys.sign_epoch(epoch, fx),
            Effect::KillLapsed(kill) => io.kill_switches.on_lapsed(&kill, self.control.kills(), fx),
            Effect::SignKill(expiry) => io.keys.sign_kill(&expiry, fx),
            Effect::Countersign(record) => io.keys.countersign(&record, fx),
            Effect::Restore(digest) => io
                .coordination
                .archiver()
                .into_iter()
                .for_each(|archiver| archiver.request_restore(digest)),
            Effect::FallBack(channel) => fx.input(cairn_core::Input::Unavailable { channel }),
            Effect::SaveFloor(floor) => floor_file::save(self.shared.store.dir(), floor),
            Effect::CheckPort(check) => fx.spawn(async move {
                let state = crate::link::check_port(&check.addr).await;
                Some(Completion::PortChecked(check, state))
            }),
            Effect::CheckIdentity(check) => {
                let answers = io.peers.links().is_at(check.peer.node, check.addr.clone());
                fx.spawn(async { answers.await.then_some(Completion::Identified(check)) });
            }
            Effect::SaveRuns(runs) => io.disk.save(runs_file::FILE, runs),
            Effect::SaveCensus(census) => io.disk.save(census_file::FILE, census),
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

    pub(super) fn perform(&mut self, output: Output) {
        let EventLoop { core, control, io, fx, .. } = self;
        match output {
            Output::Gossip(output) => self.perform_gossip(output),
            Output::Arm { at } => self.timers.arm_core(at),
            Output::Persist { ticket, writes } => {
                io.disk.persist(Persist::new(TicketId::Core(ticket), Vec::new(), writes));
            }
            Output::SaveLineage(lineage) => {
                restore::save(self.shared.store.dir(), &mut io.disk, &lineage);
                fx.schedule_report();
            }
            Output::Opened { session, cursor, gap } => {
                // In a busy fleet, many new pods begin with a gap, which would hide real losses.
                let is_loss = |name| !core.has_first_gap(name);
                if gap.is_some() && io.consumers.name(session).is_some_and(is_loss) {
                    self.shared.metrics.consumer_gap();
                }
                io.consumers.on_opened(session, cursor, gap);
            }
            Output::Closed { session, reason } => io.consumers.on_closed(session, &reason),
            Output::Deliver { session, delivery } => io.consumers.deliver(session, &delivery, fx),
            Output::Withheld { session, topic, names } => {
                io.consumers.on_withheld(session, topic, &names)
            }
            Output::Acked { request, result } => io.consumers.on_acked(request, result),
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
                io.activator.trace_refusal(&channel, &fault.code, &fault.detail);
                io.activator.on_rejected(channel, generation, core, fx);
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
            Output::Redial { peer, addr } => io.peers.links().redial(peer, addr),
            Output::DialSeed { addr } => io.peers.links().dial_seed(addr),
            Output::Arm { token, at } => self.timers.arm(token, at),
            Output::Persist { ticket, writes } => {
                self.prepare_removals(&writes);
                self.io.disk.persist(Persist::new(TicketId::Replica(ticket), writes, Vec::new()));
            }
            Output::Delivered { position, batch, suppressed, trace, .. } => {
                io.retention.record_delivered(
                    suppressed.iter().filter(|suppressed| !**suppressed).count() as u64,
                );
                self.trace_delivery(position, &batch, trace.as_deref());
                self.io.consumers.on_appended(position, batch);
            }
            Output::Published { request, result } => io.publishers.on_published(request, result),
            Output::ChannelChanged { channel, directive, trace, .. } => {
                tracing::info!(
                    channel,
                    generation = directive.generation,
                    version = directive.target.version,
                    actor = directive.actor,
                    reason = directive.reason,
                    "directive accepted"
                );
                shared.metrics.record_propagation(elapsed_since(directive.time_ms));
                // Anti-entropy carries no trace context, and neither does a peer that exports no spans.
                let trace =
                    trace.or_else(|| replica.channel(&channel)?.newest().map(release_context));
                trace.into_iter().for_each(|trace| io.activator.set_trace(&channel, trace));
                io.proposals.answer(replica, &channel);
                io.coordination.write_back(&channel, replica, control.election(), fx);
                fx.schedule_report();
                if let Some(archiver) = io.coordination.archiver() {
                    let is_archiver = control.election().is_archiver();
                    archiver.channel_changed(&channel, &directive.target.digest, is_archiver);
                }
                self.notify();
            }
            // The directive already arrived by another route, or lost to another directive. The outcome is
            // known once the higher one is durable.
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
                io.activator.on_stored(digest, trace, core, fx);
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
                fx.schedule_report();
            }
            Output::Truncated { first } => {
                tracing::debug!(first, "oldest events evicted from the event log")
            }
            Output::Gap { streams: incarnations, .. } => {
                tracing::warn!(
                    lives = incarnations.len(),
                    "gap in the event log: events of other agents expired before this node \
                     received them"
                );
            }
            Output::DeadLettered { events } => io.retention.on_dead_lettered(events, fx.now()),
            Output::NoticeApplied(notice) => self.on_notice(notice),
            Output::NoticeRevoked(notice) => {
                // Re-sign an expiry whose `controller.key` was revoked, so that it stays in effect.
                if let Some(expiry) = io.kill_switches.on_revoked(&notice, control.kills_mut(), fx)
                {
                    io.keys.sign_kill(&expiry, fx);
                }
            }
            Output::NoticeRefused { kind, fault } => {
                tracing::error!(kind, %fault, "notice created by this node was refused");
                if kind == Notice::KILL {
                    io.kill_switches.on_refused(&fault);
                }
            }
            Output::NewKeyNeeded(copied) => self.replace_node_key(&copied),
            Output::Repair(repair) => {
                let name = |key: &Digest| {
                    let unknown = || format!("the peer's record {}", &key.to_string()[..12]);
                    replica.record_name(key).unwrap_or_else(unknown)
                };
                let records: Vec<String> = repair.keys.iter().take(NAMED_MAX).map(name).collect();
                let peer = control.name_of(replica, repair.peer.node);
                crate::telemetry::trace_repair(&shared.name, &peer, &repair, &records);
            }
            Output::Alarm(alarm) => {
                shared.metrics.alarm();
                tracing::warn!(%alarm, "alarm");
            }
        }
    }

    /// Drops the images of bundles that are about to be removed, and pins the content that is still needed.
    fn prepare_removals(&mut self, writes: &[Write]) {
        let removed = writes.iter().filter_map(|write| match write {
            Write::RemoveBundle { digest, .. } => Some(*digest),
            _ => None,
        });
        let removed: Vec<Digest> = removed.collect();
        if !removed.is_empty() {
            self.io.activator.on_removed(&removed, &self.core);
            let mut pinned = self.io.activator.pinned_content(&self.core, &self.shared.verifier);
            pinned.extend(self.io.uploads.pinned_content());
            self.shared.store.pin(pinned);
        }
    }

    fn trace_delivery(&self, position: u64, batch: &Batch, trace: Option<&str>) {
        if batch.stream.origin != self.shared.node {
            let hop = tracing::debug_span!("delivered", stream = %batch.stream, local = position);
            crate::telemetry::set_remote_parent(&hop, trace);
            if let Some(event) = batch.events.first() {
                self.shared.metrics.record_propagation(elapsed_since(event.time_ms));
            }
        }
    }

    fn on_notice(&mut self, notice: Notice) {
        if notice.kind != Notice::TIMERS {
            self.io.coordination.archiver().into_iter().for_each(Archiver::notices_changed);
        }
        match notice.kind {
            Notice::EPOCH => {
                let (epoch, _) = self.core.replica().epoch(self.fx.now());
                tracing::info!(epoch.number, epoch.horizon, "new epoch started");
                self.io.keys.on_new_epoch(notice);
            }
            Notice::RECEIPT => self.answer_receipts(),
            Notice::KEYS => match self.renew_keys(&notice.body) {
                Err(error @ RenewKeysError::NotSaved { .. }) => tracing::warn!("{error}"),
                Err(error) => {
                    tracing::error!(%error, "cannot apply the key list received from peers")
                }
                Ok(_) => {}
            },
            Notice::KILL => {
                self.io.kill_switches.on_stored(&notice, self.control.kills_mut(), &mut self.fx);
                if let Some((history, register)) =
                    self.shared.kill_history.as_ref().zip(Register::decode(&notice).ok())
                {
                    register.records().for_each(|record| history.add(record));
                    self.io.coordination.archiver().into_iter().for_each(Archiver::kills_changed);
                }
                self.notify();
            }
            Notice::OUTBOX => self.notify(),
            _ => {}
        }
    }

    pub(super) fn renew_keys(&mut self, list: &[u8]) -> Result<KeysResponse, RenewKeysError> {
        let before = self.io.keys.list();
        let renewed = self.io.keys.renew(list, &mut self.fx);
        // A list that cannot be saved is in effect all the same.
        if self.io.keys.list() != before {
            self.io.coordination.keys_changed(&mut self.control, &mut self.fx);
        }
        renewed
    }

    /// Retires this node's key and restarts, because the state directory was copied and another node uses the
    /// same key. Already published events are unaffected.
    fn replace_node_key(&mut self, copied: &DuplicateIdentity) {
        self.shared.metrics.alarm();
        let retired = self.shared.store.retire_key();
        let reason = match &retired {
            Ok(()) => format!("replacing this node's key: {copied}"),
            Err(error) => format!("cannot replace this node's key ({copied}): {error}"),
        };
        tracing::error!("{reason}");
        self.fx.stop(Ended { reason, restart: retired.is_ok() });
    }
}

fn elapsed_since(time_ms: u64) -> Duration {
    Duration::from_millis(wall_ms().saturating_sub(time_ms))
}
