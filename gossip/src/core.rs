//! Dispatches each input of `handle` to the responsible part of the replica.

mod broadcast;
mod connections;
mod events;
mod grounds;
mod handover;
mod ingress;
mod join;
mod links;
mod loading;
mod notices;
mod records;
mod retention;
mod skip;
mod state;

use std::time::Duration;

use cairn_merkle::Digest;

use self::broadcast::Route;
use self::events::drop_before;
pub(crate) use self::loading::Loading;
pub(crate) use self::state::{Core, EpochAge};
use crate::content::diff;
use crate::interface::effects::{Done, Due, Effects};
use crate::interface::input::{Input, Token};
use crate::interface::output::{Class, DuplicateIdentity};
use crate::records::event::{BATCH_FORMAT, SignedBatch};
use crate::timing::POD_RETENTION;
use crate::types::fault::Fault;
use crate::types::id::{Dot, Peer};
use crate::types::member::Member;
use crate::wire::changes::StatusUpdates;
use crate::wire::frame::{Body, CHUNK_BYTES_MAX, Frame, NO_VECTOR};
use crate::wire::join_state::{JoinState, LogState};
use crate::wire::tree::Kind;

impl Core {
    pub(crate) fn handle(&mut self, input: Input, fx: &mut Effects<'_>) {
        let first_output = fx.out.len();
        let Some(input) = self.screen(input, fx) else { return };
        self.events.freshness.advance(&self.events.log.vector, fx.now);
        match input {
            Input::Start => self.start(fx),
            Input::Timer(token) => self.on_timer(token, fx),
            Input::Connected { peer, addr } => self.connected(peer, addr, fx),
            Input::Reconnected { peer } => self.reconnected(peer, fx),
            Input::SeedResolved { seed, peer } => {
                self.overlay.membership.seed_resolved(&seed, peer, fx)
            }
            Input::Disconnected { peer } => self.disconnected(peer, fx),
            Input::Received { from, frame } => self.on_frame(from, frame, fx),
            Input::Publish(publish) => self.publish(publish, fx),
            Input::PublishAll(all) => all.into_iter().for_each(|publish| self.publish(publish, fx)),
            Input::Hosts(hosts) => {
                self.overlay.controllers = hosts;
                self.update_attachments(fx);
                self.check_former_members(fx.now);
            }
            Input::FormerMembers(awaited) => self.set_former_members(awaited, fx),
            Input::ConsumerWaits => self.events.marks.is_wanted = true,
            Input::Aggregator(node) => self.statuses.prefer(node, self.overlay.membership.others()),
            Input::Persisted { ticket } => match fx.pending.take_ticket(ticket) {
                Some(Done::Journal) => self.on_log_persisted(fx),
                Some(Done::Channel(name)) => self.on_channel_persisted(&name, fx),
                Some(Done::Blob(digest)) => self.on_content_persisted(digest, false, fx),
                Some(Done::Envelope(digest)) => self.on_content_persisted(digest, true, fx),
                Some(Done::Head(digest, trace)) => {
                    self.announce_bundle(digest, trace.as_deref(), fx);
                }
                Some(Done::Notice(name, digest)) => self.on_notice_persisted(name, digest, fx),
                Some(Done::Forwarded(responses)) => fx.out.extend(responses),
                Some(Done::Nothing) => {}
                None => tracing::debug!(ticket, "an unknown ticket completed"),
            },
            Input::Propose { record, trace } => self.propose(record, trace, fx),
            Input::Watched { record, trace } => drop(self.offer_locally(record, trace, fx)),
            Input::BundleAdded { head, blobs, trace } => self.bundle_added(head, blobs, trace, fx),
            Input::Announced(head) => self.on_coordinator_head(head, fx),
            Input::Locate { digest, peer, addr } => {
                records::locate(digest, Member { peer, addr }, fx)
            }
            Input::Prefetch(digests) => {
                self.records.prefetched = digests;
                self.retain_bundles(fx);
            }
            Input::ContentLost { digest } => {
                if self.records.bundles.mark_lost(&digest, &mut self.records.content) {
                    self.on_change(fx);
                    self.records.transfer.pump(&mut self.records.bundles, fx);
                }
            }
            Input::Content { digest, bytes } => self.records.transfer.cache.insert(digest, &bytes),
            Input::SetStatus(bytes) => self.statuses.set(bytes, fx),
            Input::SetStatusDetails { bytes, recipients } => {
                self.statuses.set_details(bytes, recipients, fx)
            }
            Input::ExpediteStatus => self.statuses.expedite(fx),
            Input::Stalled(lag) => fx.pending.health.record_lag(lag, fx.now),
            Input::EventsDropped => self.events.freshness.on_events_dropped(fx.now),
            Input::QueryStatus(node) => {
                if let Some(member) = self.overlay.membership.others().get(&node) {
                    self.statuses.query(member, fx);
                }
            }
            Input::SendStatus(node) => {
                if let Some(member) = self.overlay.membership.others().get(&node) {
                    self.statuses.send_own(member, fx);
                }
            }
            Input::Draining => self.start_handover(fx),
            Input::Leaving => self.leave(fx),
            Input::FlushStatuses => {
                self.statuses.flush(&self.overlay.view.up().collect::<Vec<_>>(), fx)
            }
            Input::KeysChanged => self.keys_changed(fx),
            Input::Seeds(seeds) => self.overlay.membership.learn_seeds(seeds, fx),
            Input::Notice(notice) => self.on_notice(None, notice, Some(self.own.node), fx),
            Input::EnvelopeOpened { digest, result } => {
                self.records.transfer.on_opened(digest, result, &mut self.records.bundles, fx);
            }
        }
        self.flush(fx);
        self.events.freshness.advance(&self.events.log.vector, fx.now);
        self.advance_skip(fx);
        self.ask_publishers(fx);
        self.schedule_forgetting(fx);
        self.events.forwarder.flush(&self.overlay.membership, self.retention.epoch.horizon, fx);
        self.events.forward_host.respond(first_output, fx);
        self.overlay.trees.flush(fx);
        self.statuses.trees.flush(fx);
    }

    /// The view alone would not do: under heavy churn, it holds mostly members that have left themselves.
    fn leave(&mut self, fx: &mut Effects<'_>) {
        self.retention.replicated.flush(fx);
        let peers: Vec<_> = self.overlay.membership.open_peers().collect();
        self.statuses.send_pending(&peers, true, fx);
        self.flood_statuses(fx);
        // The class of the status, which it must not overtake.
        peers.into_iter().for_each(|peer| fx.send(peer, Body::Leave, Class::Bulk));
    }

    /// Schedules the removal of members that have gone down. A pod never returns, and every membership update
    /// scans the list.
    fn schedule_forgetting(&mut self, fx: &mut Effects<'_>) {
        for identity in self.overlay.membership.take_down() {
            let mut retention = fx.config.membership.down_retention;
            if self.statuses.get(&identity.peer.node).is_some_and(|status| status.is_ephemeral) {
                retention = retention.min(POD_RETENTION);
            }
            fx.arm(retention, Due::Swim(foca::Timer::RemoveDown(identity)));
        }
    }

    fn record_rtt(&mut self, peer: Peer, round_trip: Duration) {
        self.overlay.view.record_rtt(peer, round_trip);
        self.records.transfer.paths.record_rtt(peer, round_trip);
    }

    fn start(&mut self, fx: &mut Effects<'_>) {
        let unreplicated = std::mem::take(&mut self.retention.unreplicated);
        self.dead_letter(&unreplicated, fx);
        drop_before(self.retention.truncate_before.take(), self.retention.epoch.horizon, fx);
        self.retention.epoch_age.at = fx.now;
        self.events.advanced_at = fx.now;
        self.start_ages(fx);
        if let Some(epoch) = self.deferred_epoch.take() {
            self.enter_epoch(epoch, fx);
        }
        self.start_joining(fx);
        self.retain_bundles(fx);
        self.overlay.membership.announce(fx);
        let after = fx.jitter(fx.config.anti_entropy.heartbeat_period, 1);
        fx.arm(after, Due::Heartbeat);
    }

    fn on_timer(&mut self, token: Token, fx: &mut Effects<'_>) {
        let Some(due) = fx.take_timer(token) else { return };
        match due {
            Due::Swim(timer) => {
                let (view, membership) = (&self.overlay.view, &mut self.overlay.membership);
                let measure = |members: &_, random| view.to_measure(self.own.node, members, random);
                if membership.on_timer(timer, measure, fx) {
                    self.members_changed(fx);
                }
            }
            Due::Probe(peer, started) => {
                if self.overlay.membership.on_probe_timer(peer, started, fx) {
                    self.members_changed(fx);
                }
            }
            Due::Announce => self.overlay.membership.announce(fx),
            Due::SwimGossip => self.overlay.membership.gossip(fx),
            Due::MemberChanges => self.overlay.membership.send_changes(fx),
            Due::Redial(peer) => {
                let members = self.overlay.membership.others();
                let joined = self.overlay.view.redial(peer, self.own.node, members, fx);
                self.view_changed(Vec::new(), joined, fx);
            }
            Due::Heartbeat => {
                for peer in self.overlay.view.sample(1, fx) {
                    // Only a joining peer needs the vector's age, and gets it in the answers to its own heartbeats.
                    self.send_digests(peer, self.join_state(fx.now).into(), fx);
                    if self.statuses.is_settled(fx.now) {
                        self.statuses.send_checksum(peer, fx);
                    }
                }
                self.overlay.membership.redial_silent(fx);
                let view = &self.overlay.view;
                self.sync.anti_entropy.expire_idle(fx.now, |peer_id| view.contains(peer_id));
                self.sync.sessions.repairs.expire(fx);
                self.statuses.table.expire(fx.now);
                self.statuses.expire_details();
                self.retention.replicated.tick(fx);
                let old_view: Vec<_> = self.overlay.view.up().collect();
                let nearer =
                    self.overlay.view.optimize(self.own.node, self.overlay.membership.others(), fx);
                self.view_changed(old_view, nearer, fx);
                self.update_attachments(fx);
                let after = fx.jitter(fx.config.anti_entropy.heartbeat_period, 4);
                fx.arm(after, Due::Heartbeat);
            }
            Due::ChangeHeartbeat => {
                self.sync.heartbeat_armed = false;
                let peers = match self.sync.mismatches {
                    0 => self.overlay.view.neighbours_first(
                        self.own,
                        fx.config.anti_entropy.heartbeat_fanout,
                        fx,
                    ),
                    _ => self.overlay.view.sample(fx.config.anti_entropy.heartbeat_fanout, fx),
                };
                for peer in peers {
                    self.send_heartbeat(peer, fx);
                }
            }
            Due::Loading => self.poll_while_loading(fx),
            Due::Handover => self.poll_handover(fx),
            Due::Ages => self.checkpoint_ages(fx),
            Due::EpochWait => self.check_joined(fx),
            Due::FormerMembers => self.ask_former_members(fx),
            Due::Forward => {
                self.events.forwarder.tick(&self.overlay.membership, fx);
                self.update_attachments(fx);
            }
            Due::Publish => self.events.publisher.on_timer(&self.events.log, fx),
            Due::Repair(peer) => {
                if self.sync.anti_entropy.check_stalled(peer, fx) {
                    self.send_heartbeat(peer, fx);
                }
            }
            Due::Diff(peer, nonce) => self.sync.sessions.on_timer(peer, nonce, fx),
            Due::Fetch(digest, nonce) => {
                self.records.transfer.on_timer(digest, nonce, &mut self.records.bundles, fx)
            }
            Due::Drain => self.records.transfer.pump(&mut self.records.bundles, fx),
            Due::Flood(channel) => self.flood_if_missed(&channel, fx),
            Due::Retry => self.records.transfer.retry(&mut self.records.bundles, fx),
            Due::StatusDetails => self.statuses.send_details(self.overlay.membership.others(), fx),
            Due::Statuses(at) => {
                if self.statuses.pacing.on_timer(at, fx) {
                    let peers: Vec<_> = self.overlay.view.up().collect();
                    self.statuses.send_pending(&peers, false, fx);
                }
            }
        }
    }

    fn on_frame(&mut self, peer: Peer, frame: Frame, fx: &mut Effects<'_>) {
        let Frame { trace, body } = frame;
        let trace = trace.as_deref();
        self.on_contact(peer, matches!(body, Body::Leave), fx.now);
        if let Some(round_trip) = self.overlay.membership.on_frame(&peer, &body, fx.now) {
            self.record_rtt(peer, round_trip);
        }
        // A peer sends the epoch, if there is one, before its digests.
        if let Body::Heartbeat { .. } | Body::Summary { .. } = &body {
            self.events.publisher.resume();
        }
        // A summary sent in reply to a heartbeat only echoes the local root.
        if let Body::Heartbeat { root, state, .. }
        | Body::Summary { root, state, reply: false, .. } = &body
        {
            self.events.freshness.has_records |=
                state.join == JoinState::Current && *root == self.records.content.root();
        }
        match body {
            // The shell handles these frames; a late one is harmless.
            Body::Hello(_)
            | Body::Clock { .. }
            | Body::ClockCheck { .. }
            | Body::Query { .. }
            | Body::Reply { .. } => {}
            Body::Swim(packet) => {
                if self.overlay.membership.on_packet(peer, &packet, fx) {
                    self.members_changed(fx);
                }
            }
            Body::Leave => {
                self.discount_replica(peer, fx);
                self.overlay.membership.on_leave(peer, fx);
            }
            Body::AwaitsMembers => self.events.freshness.defer_to(peer.node, fx.now),
            Body::Attach(request) => {
                self.overlay.membership.on_attach(peer, request, fx.now);
                self.update_attachments(fx);
            }
            Body::RoutedProbe { target, path, is_ack } => {
                if let Some(Member { addr, .. }) =
                    self.overlay.membership.on_routed_probe((target, path, is_ack), fx)
                {
                    self.on_key_conflict(DuplicateIdentity::Running { addr }, fx);
                }
            }
            Body::MembersRequest => self.overlay.membership.send_pages(peer, fx),
            Body::Members { after, through, list } => {
                if self.overlay.membership.on_page(peer, (after, through), &list, fx) {
                    self.members_changed(fx);
                }
            }
            Body::Forward(forward) => self.on_forward(peer, forward, trace, fx),
            Body::Forwarded(outcomes) => self.events.forwarder.on_response(peer, outcomes, fx),
            Body::Delta { bundle, parts } => {
                self.records.transfer.cache.insert_delta(bundle, parts)
            }
            Body::Heartbeat { root, vector, state } => {
                self.on_heartbeat(peer, (root, vector), state, fx)
            }
            Body::Summary { part, root, page, reply, state } => {
                self.compare_roots(peer, root, fx);
                self.on_summary(peer, (part, &page), reply, fx);
                if page.through.is_none() {
                    self.vectors_compared(peer, state, fx);
                }
            }
            Body::Events { batches, repair, ack } => {
                self.on_events(peer, batches, (repair, ack), trace, fx);
            }
            Body::Channel(record) => self.on_channel_record(peer, record, trace, Route::Flood, fx),
            Body::Broadcast { origin, records } => {
                self.on_records(peer, records, Some(origin), trace, fx);
            }
            Body::DirectiveDelta { origin, channel, base: before, patch } => {
                self.on_directive_delta(peer, (origin, channel), (before, &patch), trace, fx);
            }
            Body::ChannelRequest { channel } => self.on_channel_request(peer, &channel, fx),
            Body::GraftOrPrune { kind, eager, origins } => {
                let trees = match kind {
                    Kind::Updates => &mut self.overlay.trees,
                    Kind::Statuses => &mut self.statuses.trees,
                };
                trees.on_graft_or_prune(&peer, &origins, eager);
            }
            Body::Echo { is_reply: false } => {
                self.reset_link(peer);
                fx.send(peer, Body::Echo { is_reply: true }, Class::Directive);
                self.overlay.membership.reattach(peer, fx);
            }
            Body::Echo { is_reply: true } => {
                if let Some(sent_at) = self.overlay.echoes.remove(&peer) {
                    self.record_rtt(peer, fx.now.since(sent_at));
                }
            }
            Body::RemovedFromView => {
                self.overlay.trees.remove_parent(&peer);
                self.statuses.trees.remove_parent(&peer);
            }
            Body::TrieRequest { root, prefixes } => {
                diff::respond(peer, root, &prefixes, &self.records.content, fx);
            }
            Body::TrieResponse { root, summaries } => {
                let records =
                    (&self.records.content, |key: &Digest| self.records.is_in_transit(key));
                self.sync.sessions.on_response(peer, root, &summaries, records, fx);
            }
            Body::RecordRequest { keys } => self.on_record_request(peer, &keys, fx),
            Body::RecordResponse { records } => self.on_records(peer, records, None, trace, fx),
            Body::BlobRequest { digest, offset, length } => {
                let chunk = ((digest, offset, length), None);
                self.records.transfer.on_request(peer, chunk, trace, &self.records.bundles, fx);
            }
            Body::ReferableRequest { digest, offset, length } => {
                // A dependent can probably neither dial other recipients nor be dialed by them.
                if self.overlay.membership.is_dependent(&peer)
                    || !self.records.transfer.refer(peer, digest, &self.records.bundles, fx)
                {
                    let chunk = ((digest, offset, length), None);
                    self.records.transfer.on_request(peer, chunk, trace, &self.records.bundles, fx);
                }
            }
            Body::Referral { digest, peer: to } => {
                let membership = &self.overlay.membership;
                let is_reachable = membership.is_open(&to) || !membership.is_attached();
                let to =
                    membership.others().get(&to.node).filter(|one| one.peer == to && is_reachable);
                self.records.transfer.on_referral(peer, digest, to, &self.records.bundles, fx);
            }
            Body::Upstream { bundle, rank } => {
                self.records.transfer.on_upstream(peer, bundle, rank, &mut self.records.bundles, fx)
            }
            Body::PatchRequest { digest, base } => {
                let first = ((digest, 0, CHUNK_BYTES_MAX), Some(base));
                self.records.transfer.on_request(peer, first, trace, &self.records.bundles, fx);
            }
            Body::Patch { digest, patch } => {
                self.records.transfer.on_patch(peer, digest, patch, &mut self.records.bundles, fx);
            }
            Body::BlobChunk { digest, total, offset, bytes } => {
                let chunk = (offset, bytes);
                self.records.transfer.on_chunk(
                    peer,
                    digest,
                    total,
                    chunk,
                    &mut self.records.bundles,
                    fx,
                );
            }
            Body::BlobNotFound { digest } => {
                self.records.transfer.on_not_found(peer, digest, &mut self.records.bundles, fx)
            }
            Body::Status(statuses) => {
                self.statuses.on_records(peer, statuses, self.overlay.membership.others(), fx)
            }
            Body::StatusUpdates(updates) => {
                self.statuses.on_updates(
                    peer,
                    updates,
                    false,
                    self.overlay.membership.others(),
                    fx,
                );
            }
            Body::StatusBatch { aggregator, number, updates } => {
                self.on_status_batch(peer, (aggregator, number, updates), fx);
            }
            Body::PackedStatusBatch { aggregator, number, packed } => match packed.unpack() {
                Ok(updates) => self.on_status_batch(peer, (aggregator, number, updates), fx),
                Err(fault) => fx.fault(peer, fault),
            },
            Body::StatusChecksum { sum, ranges } => {
                self.statuses.on_checksum(peer, sum, &ranges, fx)
            }
            Body::StatusVersions(versions) => {
                if self.statuses.lists_down_node(&versions, fx.now) {
                    self.overlay.membership.resync(peer, fx);
                }
                self.statuses.on_versions(peer, &versions, fx);
            }
            Body::StatusRequest(boot_ids) => self.statuses.on_request(peer, &boot_ids, fx),
            Body::StatusDetails { all, is_final } => self.statuses.on_details(all, is_final, fx),
            Body::StatusBackup(status) => {
                self.statuses.keep_backup(peer, status, fx);
                let peers: Vec<_> = self.overlay.view.up().collect();
                self.statuses.restore_backups(&peers, self.overlay.membership.others(), fx);
            }
            Body::Missing(statuses) => {
                self.statuses.on_down_nodes(peer, statuses, self.overlay.membership.others(), fx);
            }
            Body::Notice(notice) => self.on_notice(Some(peer), notice, Some(self.own.node), fx),
            Body::Gaps { lamport, incarnations, has_keys: _ } => {
                self.on_gaps(peer, incarnations, lamport, fx)
            }
            Body::EvictedRequest(after) => {
                let is_skipping = self.sync.anti_entropy.is_skipping(&peer);
                let pages = self.events.log.evicted_pages(&after, is_skipping);
                fx.send(peer, Body::Evicted(pages), Class::Event)
            }
            Body::SmallLog { limits, is_skipping } => {
                self.on_small_log(peer, limits, is_skipping, fx)
            }
            Body::SkipOffer { lamport, incarnations } => {
                self.on_skip_offer(peer, incarnations, lamport, fx)
            }
            Body::Evicted(pages) => self.on_evicted(peer, pages, fx),
            Body::Lamport(lamport) => self.observe_lamport(lamport, Some(peer), fx),
            Body::Durable(streams) => {
                for (stream, seq) in streams.by_origin(self.own.node) {
                    self.events.publisher.on_ack(peer.node, *stream, *seq, fx);
                    self.mark_replicated(&Dot { stream: *stream, seq: *seq });
                }
                self.sync.anti_entropy.on_ack(peer, &streams, &self.events.log, fx);
            }
        }
    }

    fn on_status_batch(
        &mut self,
        peer: Peer,
        batch: (Peer, u64, StatusUpdates),
        fx: &mut Effects<'_>,
    ) {
        let peers: Vec<_> = self.overlay.view.up().collect();
        self.statuses.on_batch(peer, batch, &peers, self.overlay.membership.others(), fx);
    }

    /// Sends the content root and the vector digest to a peer.
    pub(crate) fn send_heartbeat(&mut self, to: Peer, fx: &mut Effects<'_>) {
        self.send_digests(to, self.log_state(fx.now), fx);
    }

    fn send_digests(&mut self, to: Peer, state: LogState, fx: &mut Effects<'_>) {
        let (vector, state) = match self.sync.anti_entropy.handover() {
            // A current peer always answers this state.
            Some(_) => (NO_VECTOR, JoinState::CatchingUp.into()),
            None => (self.vector_digest(), state),
        };
        self.sync.anti_entropy.send_heartbeat(to, (self.records.content.root(), vector), state, fx);
    }

    fn vector_digest(&mut self) -> Digest {
        let log = &self.events.log;
        *self.sync.vector_digest.get_or_insert_with(|| log.vector.digest())
    }

    fn on_heartbeat(
        &mut self,
        peer: Peer,
        (root, vector): (Digest, Digest),
        state: LogState,
        fx: &mut Effects<'_>,
    ) {
        if vector == NO_VECTOR {
            self.discount_replica(peer, fx);
        }
        let same_root = self.compare_roots(peer, root, fx);
        let same_vector = vector == self.vector_digest();
        if same_vector {
            self.events.publisher.on_ack_all(peer.node, fx);
            self.mark_all_replicated();
            self.sync.anti_entropy.on_equal_vector(peer, &self.events.log.vector, fx);
            self.vectors_compared(peer, state, fx);
        } else {
            let ours = (root, self.log_state(fx.now));
            // Bypass the repair lease, which a busy fleet rarely frees: the peer's consumers may be waiting.
            if state.join != JoinState::Current && ours.1.join == JoinState::Current {
                self.sync.anti_entropy.send_vector(&[peer], ours, &self.events.log, true, fx);
            } else {
                self.sync.anti_entropy.request_repair(peer, ours, &self.events.log, true, fx);
            }
        }
        // Chosen peers get regular heartbeats. Any other peer needs a reply to learn that it is lagging.
        let differs = !same_root || !same_vector;
        if differs {
            // The repair may be lost, so compare again with exponential backoff.
            self.sync.mismatches = self.sync.mismatches.saturating_add(1);
            self.schedule_heartbeat(fx);
        }
        let should_notify = differs
            && !self.overlay.view.has_chosen(&peer)
            && self.sync.anti_entropy.may_send_heartbeat(&peer, fx.now);
        // Equal vectors trigger no summary, but a joining peer needs confirmation that it has caught up.
        let should_confirm = same_vector
            && state.join != JoinState::Current
            && self.join_state(fx.now) == JoinState::Current;
        if should_notify || should_confirm {
            self.send_heartbeat(peer, fx);
        }
    }

    /// Rejects a peer's record. An unauthorized key is not a fault until the first sync, because the local
    /// key list may be stale. Anti-entropy brings the newer list, and then the record again.
    pub(crate) fn reject(&self, peer: Peer, fault: Fault, fx: &mut Effects<'_>) {
        match fault {
            Fault::KeyNotAllowed { subject, reason } if !self.sync.has_synced => {
                tracing::debug!(%peer, what = subject, reason, "record ignored until the key lists are synchronized");
            }
            fault => fx.fault(peer, fault),
        }
    }

    fn compare_roots(&mut self, peer: Peer, root: Digest, fx: &mut Effects<'_>) -> bool {
        let same = root == self.records.content.root();
        self.sync.has_synced |= same;
        self.sync.anti_entropy.root_compared(peer, same, fx);
        if same {
            self.sync.sessions.repairs.on_compared(peer, (root, root), &[], |_| false, fx);
        } else {
            self.sync.sessions.start(peer, root, &self.records.content, fx);
        }
        same
    }

    /// Schedules a heartbeat after a change of the content root or the vector.
    pub(crate) fn on_change(&mut self, fx: &mut Effects<'_>) {
        self.sync.vector_digest = None;
        self.sync.mismatches = 0;
        self.schedule_heartbeat(fx);
    }

    fn schedule_heartbeat(&mut self, fx: &mut Effects<'_>) {
        if !self.sync.heartbeat_armed {
            self.sync.heartbeat_armed = true;
            let factor = 2_u32.saturating_pow(self.sync.mismatches.min(16));
            let after = match fx.is_overloaded() {
                // Under CPU starvation pushes are late rather than lost, and repair would duplicate them.
                true => fx.config.anti_entropy.heartbeat_period,
                false => fx.config.anti_entropy.heartbeat_delay.saturating_mul(factor),
            };
            let after = fx.jitter(after.min(fx.config.anti_entropy.heartbeat_period), 4);
            fx.arm(after, Due::ChangeHeartbeat);
        }
    }

    pub(crate) fn sign_batch(&self, body: bytes::Bytes) -> SignedBatch {
        let signature = self.sign.batch(&body);
        SignedBatch { format: BATCH_FORMAT, key: self.sign.key(), signature, body }
    }
}
