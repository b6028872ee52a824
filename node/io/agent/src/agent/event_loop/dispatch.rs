//! Routes requests, coordinator events and completions to the components.

use cairn_control::fleet::election;
use cairn_coordinator::{Leadership, WatchEvent};
use cairn_gossip::{BundleHead, Input, Notice};
use cairn_trust::timer_checkpoint::TimerCheckpoint;
use cairn_types::events::Consumers;

use super::EventLoop;
use crate::agent::control::archive::Archiver;
use crate::agent::events::drain::Drain;
use crate::agent::interface::completion::Completion;
use crate::agent::interface::event::{Event, Request};
use crate::agent::interface::timer_channels::{TimerChannels, handled_ms};

impl EventLoop {
    pub(super) fn dispatch(&mut self, event: Event) {
        let (coordination, replica) = (&mut self.io.coordination, self.core.replica());
        match event {
            Event::Request(request) => self.on_request(request),
            Event::Coordinator { watch, event } if coordination.is_current(watch) => {
                if matches!(event, WatchEvent::Corrupt { .. }) {
                    self.shared.metrics.alarm();
                }
                coordination.on_watch_event(event, replica, &mut self.control, &mut self.fx);
                self.io.live.contact().set_watching(self.control.election().is_synced());
            }
            Event::Probed { watch, refusal } if coordination.is_current(watch) => {
                // Nothing else retries a write-back that the coordinator refused.
                if refusal.is_none() {
                    coordination.write_back_channels(
                        replica,
                        self.control.election(),
                        &mut self.fx,
                    );
                }
                self.control.on_coordinator_event(election::Event::ReadOnly(refusal));
            }
            Event::Coordinator { .. } | Event::Probed { .. } => {}
            Event::Shutdown => {
                self.io.publishers.fail_all();
                // A node that never had peers cannot replicate its events, so it does not wait.
                let timeout = self.drain_timeout.filter(|_| self.expects_peers());
                self.drain = Some(Drain::begin(self.core.replica(), timeout, self.fx.now()));
            }
        }
        self.drive();
    }

    fn on_request(&mut self, request: Request) {
        let EventLoop { core, control, io, fx, .. } = self;
        let (replica, now) = (core.replica(), fx.now());
        // A caller that has given up has dropped its receiver, so failed replies are ignored.
        match request {
            Request::Publish { events, trace, reply } => {
                io.publishers.publish(events, trace, reply, fx)
            }
            Request::Consume { request, reply } => io.consumers.open(request, reply, core, fx),
            Request::Ack { name, cursor, instance, privilege, reply } => {
                io.consumers.ack(name, cursor, instance, privilege, reply, fx)
            }
            Request::Consumers { privilege, reply } => drop(reply.send(Consumers {
                consumers: core.consumers(&privilege, now),
                limit: core.consumers_count().1,
            })),
            Request::DeleteConsumer { name, privilege, reply } => {
                io.consumers.delete(name, privilege, reply, fx)
            }
            Request::Event { dot, reply } => drop(reply.send(io.consumers.event(replica, &dot))),
            Request::EventChannel { channel, reply } => {
                drop(reply.send(crate::agent::EventChannel {
                    has_record: replica.channel(&channel).is_some(),
                    is_synchronized: replica.is_synchronized(),
                }))
            }
            Request::IsStopWitnessed { reply } => {
                _ = reply.send(control.is_stop_witnessed(replica))
            }
            Request::IsTimerFallback { reply } => _ = reply.send(control.is_fallback_leader(core)),
            Request::KnownKeys { keys, reply } => {
                let known = keys.iter().filter(|key| replica.contains_key(key));
                let known = known.map(|key| (key.clone(), replica.first_copy(key))).collect();
                match self.shared.store.index_failure() {
                    Some(error) => self.fx.fail(error, false),
                    None => drop(reply.send(known)),
                }
            }
            Request::Replication { events, reply } => {
                drop(
                    reply.send(events.iter().map(|dot| (*dot, replica.replication(dot))).collect()),
                );
            }
            Request::ControllerKey { reply } => drop(reply.send(io.keys.controller().cloned())),
            Request::AddBundle { upload, reply } => {
                io.uploads.add(*upload, reply, replica, &mut io.disk, fx)
            }
            Request::Propose { record, channel, trace, reply } => {
                control.on_proposed(&record);
                io.proposals.wait_for(&channel, &record, reply);
                self.input(Input::Propose { record, trace });
                // If the coordinator's watch delivered the record first, the core produces no output for it.
                self.io.proposals.answer(self.core.replica(), &channel);
            }
            Request::Record { channel, reply } => {
                drop(reply.send(replica.channel(&channel).cloned()))
            }
            Request::ChannelViews { channel: Some(channel), reply } => {
                drop(reply.send(control.channel_views(core, [channel.as_str()], now)))
            }
            Request::ChannelViews { channel: None, reply } => {
                drop(reply.send(control.channel_views(core, replica.channels(), now)))
            }
            Request::Repair { channels, reply } => {
                drop(reply.send(io.activator.files.repair(&channels, fx)));
            }
            Request::Refusal { refusal, reply } => {
                control.record_refusal(&refusal, now);
                _ = reply.send(());
            }
            Request::Progress { channel, reply } => {
                drop(reply.send(control.progress(core, &channel, now)))
            }
            Request::Decisions { loaded, readings, reply } => {
                for (query, reading) in readings {
                    control.record_reading(&query, reading);
                }
                for (channel, evidence) in loaded {
                    control.restore_evidence(&channel, evidence);
                }
                drop(reply.send(
                    io.keys.controller().map(|key| (key.clone(), control.agenda(core, io, now))),
                ));
                if control.has_new_challenge() {
                    fx.schedule_report();
                }
            }
            Request::JoinFleet { fleet, reply } => drop(reply.send(io.peers.join(fleet, fx))),
            Request::ForeignCoordinator(reason) => {
                io.peers.links().end_etcd_wait();
                if reason.is_some() {
                    io.coordination.clear_records();
                }
                if control.election().foreign() != reason.as_ref() {
                    control.on_coordinator_event(election::Event::Foreign(reason));
                }
            }
            Request::Restore { notices, heads, reply } => {
                self.restore(notices, heads);
                drop(reply.send(self.control.snapshot(&self.core, &self.io, now)));
            }
            Request::Receipt { notice, reply } => {
                fx.input(Input::Notice(notice.clone()));
                self.receipts.push((notice, reply));
                self.answer_receipts();
            }
            Request::Census { value, has_release } => {
                control.load_census(&value, !has_release && io.peers.fleet().is_some(), now);
            }
            Request::ArchiveResult(event) => control.on_storage_event(event),
            Request::ContentLost(digest) => fx.input(Input::ContentLost { digest }),
            Request::Copies { digest, reply } => {
                let copies = control.durable_copies(core, &digest, now).map_err(|queries| {
                    let count = queries.len();
                    queries.into_iter().for_each(|query| self.apply(query));
                    count
                });
                drop(reply.send(copies));
            }
            Request::TimerChannels { reply } => {
                drop(reply.send(TimerChannels::collect(
                    replica,
                    control.kills(),
                    io.peers.clocks().trusted_ms(now),
                )));
            }
            Request::TimerCheckpoint { channel, until_ms } => {
                if handled_ms(replica, &channel).is_none_or(|handled_ms| handled_ms < until_ms) {
                    io.keys.sign_checkpoint(&TimerCheckpoint { channel, until_ms }, fx);
                }
            }
            Request::Kill { record, reply } => {
                io.kill_switches.submit(*record, reply, control.kills(), fx)
            }
            Request::Kills { channel, reply } => {
                if channel.is_some() {
                    control.expect_command(now);
                }
                let queries =
                    channel.iter().flat_map(|name| control.query_silent(core, name, None, now));
                queries.for_each(|query| fx.input(query));
                drop(reply.send(control.kill_statuses(core, io, channel.as_deref(), now)))
            }
            Request::RenewKeys { list, reply } => {
                let renewed = self.renew_keys(&list);
                self.drive();
                drop(reply.send(renewed));
            }
            Request::Survey { query: question, reply } => {
                let respondents = control.respondents(core, &question);
                drop(reply.send(io.surveys.open(
                    &question,
                    respondents,
                    replica,
                    &mut io.peers,
                    fx,
                )));
            }
            Request::Activated { channel, generation, reply } => {
                control.expect_command(now);
                let queries = control.query_silent(core, &channel, Some(generation), now);
                queries.into_iter().for_each(|query| fx.input(query));
                self.activation_waits.push((channel, generation, reply))
            }
            Request::Incidents { reply } => {
                drop(reply.send((self.incidents.clone(), self.io.peers.clocks().fleet_ms())))
            }
            Request::Status { reply } => drop(reply.send(self.status())),
            Request::UpdateMetrics { reply } => {
                self.update_metrics();
                _ = reply.send(());
            }
            Request::Readiness { reply } => drop(reply.send(self.readiness())),
        }
    }

    pub(super) fn answer_receipts(&mut self) {
        let stored = || self.core.replica().notices(Notice::RECEIPT);
        let done = self.receipts.extract_if(.., |(notice, reply)| {
            reply.is_closed() || stored().any(|one| one == notice)
        });
        done.for_each(|(_, reply)| _ = reply.send(()));
    }

    fn restore(&mut self, notices: Vec<Notice>, heads: Vec<BundleHead>) {
        for notice in notices {
            if notice.kind != Notice::KEYS {
                self.fx.input(Input::Notice(notice));
            } else if let Err(error) = self.renew_keys(&notice.body) {
                tracing::error!(%error, "cannot apply the key list from etcd");
            }
        }
        let replica = self.core.replica();
        let unknown = heads.into_iter().filter(|head| replica.head(&head.bundle.digest).is_none());
        unknown.for_each(|head| self.fx.input(Input::Announced(head)));
        self.drive();
    }

    pub(super) fn on_completion(&mut self, completion: Completion) {
        let EventLoop { core, control, io, fx, .. } = self;
        let replica = core.replica();
        match completion {
            Completion::Disk(done) => {
                for ticket in io.disk.on_write_result(done, fx) {
                    self.on_durable(ticket);
                    self.drive();
                }
            }
            Completion::Staged { channel, generation, digest, result } => {
                io.activator.on_staged(
                    (channel, generation, digest),
                    result,
                    core,
                    control.kills(),
                    fx,
                );
            }
            Completion::Prestaged { ruleset, digest, result } => {
                io.activator.on_prestaged(ruleset, digest, result, core, fx)
            }
            Completion::Files { server, done } => {
                if let Some((channel, fault)) = io.activator.files.on_done(server, done, fx) {
                    io.activator.trace_refusal(&channel, &fault.code, &fault.detail);
                }
            }
            Completion::Previewed { requester, reply, took } => {
                io.surveys.on_preview_done((requester, reply, took), replica, &mut io.peers, fx)
            }
            Completion::EnvelopeOpened { digest, result } => {
                fx.input(Input::EnvelopeOpened { digest, result })
            }
            Completion::PortChecked(check, state) => control.record_port(&check, state, fx.now()),
            Completion::Identified(check) => control.record_identity(&check, fx.now()),
            Completion::PrepareStop(reply) => {
                let probes = io.probes.last_round(&io.live, &io.activator.files, fx.now());
                fx.spawn(async { Some(Completion::LastProbed { results: probes.await, reply }) });
            }
            Completion::LastProbed { results, reply } => {
                io.probes.record_last_round(results);
                control.prepare_stop(io);
                _ = reply.send(());
            }
            Completion::Registry(nodes) => {
                if let Some(nodes) = nodes {
                    nodes.iter().for_each(|node| io.coordination.add_seed(node, fx));
                    io.coordination.announce_seeds(fx);
                }
                if !io.coordination.has_seeds() && replica.config().seeds.is_empty() {
                    control.on_coordinator_event(election::Event::Alone);
                }
            }
            Completion::WrittenBack { channel, expected } => {
                if io.coordination.finish_write_back(&channel, expected) {
                    io.coordination.write_back(&channel, replica, control.election(), fx);
                }
            }
            Completion::CorruptAt { channel, revision } => {
                io.coordination.on_corrupt_record(&channel, revision, control);
                io.coordination.write_back(&channel, replica, control.election(), fx);
            }
            Completion::Leadership(leadership) => {
                control.on_coordinator_event(election::Event::Leader(match leadership {
                    Leadership::Leader { .. } => Some(replica.own().node.to_string()),
                    Leadership::Follower { leader } => Some(leader),
                    Leadership::Lost { .. } => None,
                }));
                // A new leader completes its predecessor's write-backs.
                io.coordination.write_back_all(replica, control.election(), fx);
                io.coordination.archiver().into_iter().for_each(Archiver::bundles_changed);
            }
            Completion::Posted { webhook, response } => {
                io.webhooks.on_response(webhook, &response, fx.now());
                self.poll_webhooks();
            }
            Completion::GamesDamaged => io.kill_switches.rewrite(control.kills(), fx),
            Completion::SessionDropped(session) => io.consumers.close(session, fx),
            Completion::DeadLetters(remaining) => io.retention.set_dead_letter_count(remaining),
            Completion::Reload => {
                io.peers.reload(fx.now());
                io.keys.reload(fx);
            }
        }
        self.drive();
    }
}
