//! Dispatches each input of `handle` to the responsible part of the replica.

mod events;
mod joining;
mod notices;
mod publishing;
mod records;
mod retaining;
mod spread;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::forward::Forwarder;
use crate::forward::guests::Guests;
use crate::present::JoinState;
use crate::present::Present;
use cairn_merkle::Digest;

use self::events::drop_before;
use self::notices::Notices;
use self::spread::{Heard, Route};
use crate::address::Address;
use crate::anti_entropy::AntiEntropy;
use crate::bundles::Bundles;
use crate::changes::Sayings;
use crate::channel::Channels;
use crate::config::Config;
use crate::content::Content;
use crate::diff::{self, Sessions};
use crate::era;
use crate::event::{BATCH_FORMAT, SignedBatch};
use crate::fault::Fault;
use crate::frame::{Body, CHUNK_BYTES_MAX, Frame};
use crate::fx::{Done, Due, Fx};
use crate::header::BatchHeader;
use crate::id::{Dot, Life, Peer, Stream};
use crate::input::{Input, Token};
use crate::journal::Journal;
use crate::key_download::Download;
use crate::log::Log;
use crate::member::Member;
use crate::membership::{self, Membership};
use crate::notice::Epoch;
use crate::output::{Class, Copied, Output};
use crate::paged::Paged;
use crate::publish::Publisher;
use crate::receive::Receiver;
use crate::recovered::Recovered;
use crate::retention::{Ages, Gaps, Held};
use crate::statuses::Statuses;
use crate::time::Time;
use crate::transfer::Transfer;
use crate::tree::Kind;
use crate::trees::Trees;
use crate::verify::{Sign, Verify};
use crate::view::View;

/// Since when the present epoch is in force.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EpochSince {
    pub(crate) at: Time,
    /// How long it had lasted by then.
    pub(crate) age: Duration,
}

impl EpochSince {
    pub(crate) fn age(&self, now: Time) -> Duration {
        self.age.saturating_add(now.since(self.at))
    }
}

/// Everything but the surroundings of a call.
pub(crate) struct Core {
    pub(crate) own: Peer,
    pub(crate) epoch: Epoch,
    pub(crate) epoch_since: EpochSince,
    /// What the log held before this place was forgotten by the last run, which may have ended
    /// before it was dropped.
    log_first: Option<u64>,
    /// Own batches among that which no other node ever held.
    log_alone: Vec<(u64, u32)>,
    pub(crate) verify: Box<dyn Verify + Send>,
    pub(crate) sign: Box<dyn Sign + Send>,
    pub(crate) membership: Membership,
    pub(crate) view: View,
    pub(crate) log: Log,
    pub(crate) ages: Ages,
    pub(crate) gaps: Gaps,
    download: Download,
    pub(crate) held: Held,
    pub(crate) journal: Journal,
    pub(crate) publisher: Publisher,
    forwarder: Forwarder,
    guests: Guests,
    pub(crate) receiver: Receiver,
    pub(crate) anti: AntiEntropy,
    pub(crate) sessions: Sessions,
    pub(crate) content: Content,
    pub(crate) channels: Channels,
    pub(crate) notices: Notices,
    /// Channels for which a record was proposed here, and the digest of its newest directive: it
    /// is announced once it is durable. At most one a channel.
    pub(crate) proposed: BTreeMap<String, Digest>,
    pub(crate) bundles: Bundles,
    /// See [`Input::Prefetch`].
    pub(crate) prefetched: Vec<Digest>,
    pub(crate) transfer: Transfer,
    pub(crate) statuses: Statuses,
    pub(crate) trees: Trees,
    pub(crate) heard: Heard,
    /// Since when new peers are waited for to answer.
    echoes: BTreeMap<Peer, Time>,
    vector_digest: Option<Digest>,
    pub(crate) present: Present,
    /// Since its start this node held the same records as some peer: the key list among them.
    has_agreed: bool,
    change_armed: bool,
    /// How often in a row a peer differed from us since the last change here.
    differences: u32,
}

impl Core {
    pub(crate) fn new(
        config: &Config,
        verify: Box<dyn Verify + Send>,
        sign: Box<dyn Sign + Send>,
        recovered: Recovered,
        seed: u64,
    ) -> Core {
        let Recovered { node, former, boot, log: headers, channels: records, .. } = recovered;
        let own = Peer { node, boot };
        let mut content = Content::new();
        let mut channels = Channels::default();
        for (name, record) in records {
            channels.recover(&name, record, verify.as_ref());
            channels.advertise(&name, &mut content);
        }
        let (mut notices, mut epoch) = (Notices::default(), Epoch::default());
        for notice in recovered.notices {
            let Some(recalled) = notices.recover(notice, verify.as_ref()) else { continue };
            recalled.key.into_iter().for_each(|key| content.set(key, recalled.digest));
            epoch = recalled.epoch.unwrap_or(epoch);
        }
        let names = former.into_iter().chain([node]).collect();
        let mut log = Log::new(names, recovered.log_first, headers.paging());
        log.vector.raise(epoch.floor);
        recovered.dropped.iter().for_each(|life| log.skip(life));
        recovered.dropped_keys.iter().for_each(|(place, batch)| log.recall(*place, batch));
        recovered.fetched_keys.iter().for_each(|keys| drop(log.index_fetched(keys)));
        (log.evicted, log.lamport) = (recovered.evicted, recovered.lamport);
        for header in headers.iter() {
            log.append(&header, None);
        }
        log.limit_keys(config.keys_max);
        let held = Held::recover(recovered.held, log.next_local());
        let log_alone = held.alone(&log, epoch.floor);
        let log_first = log.forget(epoch.floor);
        let publisher = publisher(own, epoch, &log, &headers);
        let mut journal = Journal::default();
        journal.staged.join(&log.vector);
        journal.lamport = log.lamport;
        Core {
            own,
            epoch,
            epoch_since: EpochSince { at: Time::ZERO, age: recovered.epoch_age },
            log_first,
            log_alone,
            verify,
            sign,
            membership: Membership::new(config, own, membership::seed(seed)),
            view: View::default(),
            ages: Ages::recover(&recovered.log_ages, log.next_local()),
            log,
            gaps: Gaps::default(),
            download: Download::default(),
            held,
            journal,
            publisher,
            forwarder: Forwarder::new(own, recovered.forwarded),
            guests: Guests::default(),
            receiver: Receiver::default(),
            anti: AntiEntropy::default(),
            sessions: Sessions::default(),
            content,
            channels,
            notices,
            proposed: BTreeMap::new(),
            bundles: Bundles::recover(recovered.heads, recovered.bundles, recovered.blobs),
            prefetched: Vec::new(),
            transfer: Transfer::default(),
            statuses: Statuses::new(own, config.is_ephemeral),
            trees: Trees::new(Kind::News, node),
            heard: Heard::default(),
            echoes: BTreeMap::new(),
            vector_digest: None,
            present: Present::default(),
            has_agreed: false,
            change_armed: false,
            differences: 0,
        }
    }

    pub(crate) fn handle(&mut self, input: Input, fx: &mut Fx<'_>) {
        let first_output = fx.out.len();
        match input {
            Input::Start => self.start(fx),
            Input::Timer(token) => self.timer(token, fx),
            Input::Connected { peer, addr } => self.connected(peer, addr, fx),
            Input::Found { seed, peer } => self.membership.found(&seed, peer, fx),
            Input::Disconnected { peer } => {
                self.membership.disconnected(&peer);
                self.view.disconnected(peer, fx);
                self.trees.disconnected(&peer);
                self.statuses.trees.disconnected(&peer);
                self.echoes.remove(&peer);
                self.receiver.connection_changed(peer);
                self.anti.disconnected(peer, fx.now);
                self.gaps.left(&peer);
                self.download.disconnected(peer);
                self.sessions.disconnected(&peer);
                self.forwarder.disconnected(peer, fx.now);
                self.transfer.recipients.disconnected(&peer);
            }
            Input::Received { from, frame } => self.received(from, frame, fx),
            Input::Publish(publish) => self.publish(publish, fx),
            Input::PublishAll(all) => all.into_iter().for_each(|publish| self.publish(publish, fx)),
            Input::Hosts(hosts) => self.set_hosts(hosts, fx),
            Input::Persisted { ticket } => match fx.pending.done(ticket) {
                Some(Done::Journal) => self.written(fx),
                Some(Done::Channel(name)) => self.channel_written(&name, fx),
                Some(Done::Blob(digest)) => self.content_written(digest, false, fx),
                Some(Done::Envelope(digest)) => self.content_written(digest, true, fx),
                Some(Done::Head(digest, trace)) => {
                    self.announce_bundle(digest, trace.as_deref(), fx);
                }
                Some(Done::Notice(name, digest)) => self.notice_written(name, digest, fx),
                Some(Done::Forwarded(answers)) => fx.out.extend(answers),
                Some(Done::Nothing) => {}
                None => tracing::debug!(ticket, "an unknown ticket completed"),
            },
            Input::Propose { record, trace } => self.propose(record, trace, fx),
            Input::Watched { record, trace } => drop(self.offer_locally(record, trace, fx)),
            Input::BundleAdded { head, blobs, trace } => self.bundle_added(head, blobs, trace, fx),
            Input::Announced(head) => self.announced(head, fx),
            Input::Locate { digest, peer, addr } => {
                records::locate(digest, Member { peer, addr }, fx)
            }
            Input::Prefetch(digests) => {
                self.prefetched = digests;
                self.retain(fx);
            }
            Input::ContentLost { digest } => {
                if self.bundles.lost(&digest, &mut self.content) {
                    self.changed(fx);
                    self.transfer.pump(&mut self.bundles, fx);
                }
            }
            Input::Content { digest, bytes } => self.transfer.recent.keep(digest, &bytes),
            Input::SetStatus(bytes) => self.statuses.set(bytes, fx),
            Input::Leaving => self.tell_statuses(true, fx),
            Input::FlushStatuses => self.statuses.flush(&self.view.up().collect::<Vec<_>>(), fx),
            Input::KeysChanged => self.keys_changed(fx),
            Input::Seeds(seeds) => self.membership.learn(seeds, fx),
            Input::Notice(notice) => self.noticed(None, notice, Some(self.own.node), fx),
            Input::EnvelopeOpened { digest, result } => {
                self.transfer.opened(digest, result, &mut self.bundles, fx);
            }
        }
        self.flush(fx);
        self.forwarder.flush(&self.membership, self.epoch.floor, fx);
        self.guests.answer(first_output, fx);
        self.trees.tell(fx);
        self.statuses.trees.tell(fx);
    }

    fn tell_statuses(&mut self, everywhere: bool, fx: &mut Fx<'_>) {
        let peers: Vec<_> = self.view.up().collect();
        self.statuses.gathered(&peers, everywhere, fx);
    }

    fn connected(&mut self, peer: Peer, addr: Address, fx: &mut Fx<'_>) {
        if peer.node == self.own.node && peer.boot < self.own.boot {
            // It answers, so it is no earlier run of ours: this directory is a copy of its.
            return self.copied(Copied::Running { addr }, fx);
        }
        self.link_begins(peer);
        self.echoes.insert(peer, fx.now);
        fx.send(peer, Body::Echo { is_answer: false }, Class::Directive);
        self.membership.connected(peer, addr, fx);
        self.held.met(fx.now);
        self.gaps.met(fx.now);
        // Before anything else: it may be about to publish.
        if let Some(epoch) = self.notices.epoch() {
            fx.send(peer, Body::Notice(epoch.clone()), Class::Directive);
        }
        if era::of(self.log.lamport) > 0 {
            fx.send(peer, Body::Lamport(self.log.lamport), Class::Directive);
        }
        self.receiver.connection_changed(peer);
        self.anti.connected(peer, fx.now);
        self.greet(peer, fx);
        if self.view.connected(peer, fx.now) {
            self.pulse(peer, fx);
            self.statuses.greet(peer, fx);
        } else if !self.present.is_known() {
            self.pulse(peer, fx);
        }
    }

    /// Nothing is agreed with a peer yet about whose news it gets.
    fn link_begins(&mut self, peer: Peer) {
        self.trees.connected(peer);
        self.statuses.trees.connected(peer);
    }

    fn start(&mut self, fx: &mut Fx<'_>) {
        let alone = std::mem::take(&mut self.log_alone);
        self.set_aside(&alone, fx);
        drop_before(self.log_first.take(), self.epoch.floor, fx);
        self.epoch_since.at = fx.now;
        self.start_ages(fx);
        self.start_joining(fx);
        self.retain(fx);
        self.membership.announce(fx);
        let after = fx.jitter(fx.config.pulse_period, 1);
        fx.arm(after, Due::Pulse);
    }

    fn timer(&mut self, token: Token, fx: &mut Fx<'_>) {
        let Some(due) = fx.pending.fired(token) else { return };
        match due {
            Due::Swim(timer, due) => {
                // A probe's connection also tells how far a member is.
                let explores = !self.membership.is_starved(fx.now)
                    && self.view.too_far(self.own.node, self.membership.others()).is_some();
                let wanted = explores.then_some(|peer: &Peer| !self.view.has_measured(peer));
                if self.membership.timer((&timer, due), wanted, fx) {
                    self.members_changed(fx);
                }
            }
            Due::Announce => self.membership.announce(fx),
            Due::SwimNews => self.membership.spread(fx),
            Due::Redial(peer) => self.view.redial(peer, fx),
            Due::Pulse => {
                for peer in self.view.some(1, fx) {
                    self.pulse(peer, fx);
                    if self.statuses.is_quiet(fx.now) {
                        self.statuses.compare(peer, fx);
                    }
                }
                let view = &self.view;
                self.anti.forget_idle(fx.now, |addr| view.contains(addr));
                self.statuses.table.expire(fx.now);
                let fed: Vec<_> = self.view.up().collect();
                let nearer = self.view.nearer(self.own.node, self.membership.others(), fx);
                self.view_changed(fed, nearer, fx);
                let after = fx.jitter(fx.config.pulse_period, 4);
                fx.arm(after, Due::Pulse);
            }
            Due::ChangePulse => {
                self.change_armed = false;
                let peers = match self.differences {
                    0 => self.view.neighbours_first(self.own, fx.config.pulse_fanout, fx),
                    _ => self.view.some(fx.config.pulse_fanout, fx),
                };
                for peer in peers {
                    self.pulse(peer, fx);
                }
            }
            Due::Ages => self.note_ages(fx),
            Due::EpochWait => self.check_joined(fx),
            Due::Forward => self.forwarder.tick(fx),
            Due::Publish => self.publisher.timer(&self.log, fx),
            Due::Repair(peer) => {
                if self.anti.stalled(peer, fx) {
                    self.pulse(peer, fx);
                }
            }
            Due::Diff(peer, nonce) => self.sessions.timer(peer, nonce, fx),
            Due::Fetch(digest, nonce) => self.transfer.timer(digest, nonce, &mut self.bundles, fx),
            Due::Flood(channel) => self.flood_if_missed(&channel, fx),
            Due::Retry => self.transfer.retry(&mut self.bundles, fx),
            Due::Statuses => self.tell_statuses(false, fx),
        }
    }

    fn received(&mut self, peer: Peer, frame: Frame, fx: &mut Fx<'_>) {
        let Frame { trace, body } = frame;
        let trace = trace.as_deref();
        // A peer sends the epoch, if there is one, before its digests.
        if let Body::Pulse { .. } | Body::Summary { .. } = &body {
            self.publisher.release();
        }
        // The summary that answers a pulse only echoes our root.
        if let Body::Pulse { root, state, .. } | Body::Summary { root, state, reply: false, .. } =
            &body
        {
            self.present.has_records |=
                *state == JoinState::Current && *root == self.content.root();
        }
        match body {
            // The shell's business; one that comes late is harmless.
            Body::Hello(_) | Body::Clock { .. } | Body::Question { .. } | Body::Reply { .. } => {}
            Body::Swim(packet) => {
                if self.membership.received(peer, &packet, fx) {
                    self.members_changed(fx);
                }
            }
            Body::MembersAsk => self.membership.send_pages(peer, fx),
            Body::Members { after, through, list } => {
                if self.membership.page(peer, (after, through), &list, fx) {
                    self.members_changed(fx);
                }
            }
            Body::Forward(forward) => self.host(peer, forward, trace, fx),
            Body::Forwarded(outcomes) => self.forwarder.answered(peer, outcomes, fx),
            Body::Delta { bundle, parts } => self.transfer.recent.offered(bundle, parts),
            Body::Pulse { root, vector, state } => self.pulsed(peer, (root, vector), state, fx),
            Body::Summary { part, root, page, reply, state } => {
                self.compare_roots(peer, root, fx);
                self.summary(peer, (part, &page), reply, fx);
                if page.through.is_none() {
                    self.compared(peer, state, fx);
                }
            }
            Body::Events { batches, repair, ack } => {
                self.events(peer, batches, (repair, ack), trace, fx);
            }
            Body::Channel(record) => self.offered(peer, record, trace, Route::Flood, fx),
            Body::News { origin, records } => {
                self.record_tell(peer, records, Some(origin), trace, fx);
            }
            Body::Next { origin, channel, before, patch } => {
                self.next(peer, (origin, channel), (before, &patch), trace, fx);
            }
            Body::ChannelAsk { channel } => self.channel_asked(peer, &channel, fx),
            Body::Branch { kind, wanted, origins } => {
                let trees = match kind {
                    Kind::News => &mut self.trees,
                    Kind::Statuses => &mut self.statuses.trees,
                };
                trees.told(&peer, &origins, wanted);
            }
            Body::Echo { is_answer: false } => {
                self.link_begins(peer);
                fx.send(peer, Body::Echo { is_answer: true }, Class::Directive);
            }
            Body::Echo { is_answer: true } => {
                if let Some(asked) = self.echoes.remove(&peer) {
                    self.view.measured(peer, fx.now.since(asked));
                }
            }
            Body::Unfed => {
                self.trees.unfed(&peer);
                self.statuses.trees.unfed(&peer);
            }
            Body::TrieAsk { root, prefixes } => {
                diff::answer(peer, root, &prefixes, &self.content, fx);
            }
            Body::TrieTell { root, summaries } => {
                self.sessions.told(peer, root, &summaries, &self.content, fx);
            }
            Body::RecordAsk { keys } => self.record_ask(peer, &keys, fx),
            Body::RecordTell { records } => self.record_tell(peer, records, None, trace, fx),
            Body::BlobAsk { digest, offset, length } => {
                let piece = ((digest, offset, length), None);
                self.transfer.asked_for(peer, piece, trace, &self.bundles, fx);
            }
            Body::ReferableAsk { digest, offset, length } => {
                if !self.transfer.refer(peer, digest, &self.bundles, fx) {
                    let piece = ((digest, offset, length), None);
                    self.transfer.asked_for(peer, piece, trace, &self.bundles, fx);
                }
            }
            Body::Referral { digest, peer: to } => {
                let to = self.membership.others().get(&to.node).filter(|one| one.peer == to);
                self.transfer.referred(peer, digest, to, &self.bundles, fx);
            }
            Body::PatchAsk { digest, base } => {
                let first = ((digest, 0, CHUNK_BYTES_MAX), Some(base));
                self.transfer.asked_for(peer, first, trace, &self.bundles, fx);
            }
            Body::Patch { digest, patch } => {
                self.transfer.made(peer, digest, patch, &mut self.bundles, fx);
            }
            Body::BlobTell { digest, total, offset, bytes } => {
                let piece = (offset, bytes);
                self.transfer.told(peer, digest, total, piece, &mut self.bundles, fx);
            }
            Body::BlobNone { digest } => self.transfer.none(peer, digest, &mut self.bundles, fx),
            Body::Status(told) => self.statuses.told(peer, told, self.membership.others(), fx),
            Body::Changes(sayings) => {
                self.statuses.said(peer, sayings, false, self.membership.others(), fx);
            }
            Body::Bulletin { teller, number, sayings } => {
                self.bulletin(peer, (teller, number, sayings), fx);
            }
            Body::PackedBulletin { teller, number, packed } => match packed.unpack() {
                Ok(sayings) => self.bulletin(peer, (teller, number, sayings), fx),
                Err(fault) => fx.fault(peer, fault),
            },
            Body::StatusSum { sum, ranges } => self.statuses.compared(peer, sum, &ranges, fx),
            Body::StatusKnown(places) => self.statuses.others_know(peer, &places, fx),
            Body::StatusAsk(runs) => self.statuses.asked_for(peer, &runs, fx),
            Body::StatusBackup(status) => {
                self.statuses.keep_backup(peer, status, fx);
                let peers: Vec<_> = self.view.up().collect();
                self.statuses.restore_backups(&peers, self.membership.others(), fx);
            }
            Body::Missing(told) => {
                self.statuses.told_missing(peer, told, self.membership.others(), fx);
            }
            Body::Notice(notice) => self.noticed(Some(peer), notice, Some(self.own.node), fx),
            Body::Gone { lamport, lives, has_keys } => {
                self.gone(peer, lives, (lamport, has_keys), fx)
            }
            Body::EvictedAsk(after) => {
                fx.send(peer, Body::Evicted(self.log.evicted_pages(&after)), Class::Event)
            }
            Body::Evicted(pages) => self.evicted(peer, pages, fx),
            Body::Lamport(lamport) => self.observe_lamport(lamport, Some(peer), fx),
            Body::Durable(streams) => {
                for (stream, seq) in streams.of(self.own.node) {
                    self.publisher.confirmed(peer.node, *stream, *seq, fx);
                    self.is_held(&Dot { stream: *stream, seq: *seq });
                }
                self.anti.durable(peer, &streams, &self.log, fx);
            }
        }
    }

    fn bulletin(&mut self, peer: Peer, bulletin: (Peer, u64, Sayings), fx: &mut Fx<'_>) {
        let peers: Vec<_> = self.view.up().collect();
        self.statuses.bulletin(peer, bulletin, &peers, self.membership.others(), fx);
    }

    fn members_changed(&mut self, fx: &mut Fx<'_>) {
        for trees in [&mut self.trees, &mut self.statuses.trees] {
            trees.keep_parents(|peer| self.membership.is_member(peer));
        }
        self.statuses.members(self.membership.take_changed(), self.membership.others(), fx.now);
        let fed: Vec<_> = self.view.up().collect();
        self.statuses.restore_backups(&fed, self.membership.others(), fx);
        let joined = self.view.update(self.own.node, self.membership.others(), fx);
        // Whoever answers there runs with our key.
        for Member { peer, addr } in self.membership.twins() {
            fx.out.push(Output::Connect { peer, addr });
        }
        self.view_changed(fed, joined, fx);
    }

    /// Other peers get news from here than those that were `fed`; some `joined` whose links stood.
    fn view_changed(
        &mut self,
        fed: Vec<Peer>,
        joined: impl IntoIterator<Item = Peer>,
        fx: &mut Fx<'_>,
    ) {
        for peer in fed.into_iter().filter(|peer| !self.view.contains(peer)) {
            fx.send(peer, Body::Unfed, Class::Event);
        }
        for peer in joined {
            self.pulse(peer, fx);
            self.statuses.greet(peer, fx);
        }
    }

    /// Sends our two digests to a peer.
    pub(crate) fn pulse(&mut self, to: Peer, fx: &mut Fx<'_>) {
        let vector = self.vector_digest();
        let state = self.present.state(&self.log.vector);
        self.anti.pulse(to, (self.content.root(), vector), state, fx);
    }

    fn vector_digest(&mut self) -> Digest {
        let log = &self.log;
        *self.vector_digest.get_or_insert_with(|| log.vector.digest())
    }

    fn pulsed(
        &mut self,
        peer: Peer,
        (root, vector): (Digest, Digest),
        state: JoinState,
        fx: &mut Fx<'_>,
    ) {
        let same_root = self.compare_roots(peer, root, fx);
        let same_vector = vector == self.vector_digest();
        if same_vector {
            self.publisher.confirmed_all(peer.node, fx);
            self.all_is_held();
            self.anti.same_vector(peer, &self.log.vector, fx);
            self.compared(peer, state, fx);
        } else {
            let ours = (root, self.present.state(&self.log.vector));
            // A joining peer's consumers wait for this, and in a busy fleet some repair is nearly always running.
            if (state, ours.1) == (JoinState::Joining, JoinState::Current) {
                self.anti.send_vector(&[peer], ours, &self.log, true, fx);
            } else {
                self.anti.summarise(peer, ours, &self.log, true, fx);
            }
        }
        // A peer of our view hears from us anyway; another one would never learn what it lacks.
        let differs = !same_root || !same_vector;
        if differs {
            // Whatever repairs it may be lost: look again, soon at first, then less and less.
            self.differences = self.differences.saturating_add(1);
            self.pulse_soon(fx);
        }
        let tell = differs && !self.view.contains(&peer) && self.anti.may_pulse(&peer, fx.now);
        // Equal vectors get no summary, and a new peer waits to hear that it has everything.
        let confirms = same_vector
            && state != JoinState::Current
            && self.present.state(&self.log.vector) == JoinState::Current;
        if tell || confirms {
            self.pulse(peer, fx);
        }
    }

    /// A peer's record is not taken. A node that has just begun may not know yet whom its cluster believes
    /// by now: it gets the newer key list, and then the record again.
    pub(crate) fn refuse(&self, peer: Peer, fault: Fault, fx: &mut Fx<'_>) {
        match fault {
            Fault::KeyNotAllowed { what, reason } if !self.has_agreed => {
                tracing::debug!(%peer, what, reason, "record ignored until the key lists are synchronized");
            }
            fault => fx.fault(peer, fault),
        }
    }

    fn compare_roots(&mut self, peer: Peer, root: Digest, fx: &mut Fx<'_>) -> bool {
        let same = root == self.content.root();
        self.has_agreed |= same;
        self.anti.root_compared(peer, same, fx);
        if !same {
            self.sessions.start(peer, root, &self.content, fx);
        }
        same
    }

    /// The root or the vector changed: some peers hear of it soon.
    pub(crate) fn changed(&mut self, fx: &mut Fx<'_>) {
        self.vector_digest = None;
        self.differences = 0;
        self.pulse_soon(fx);
    }

    fn pulse_soon(&mut self, fx: &mut Fx<'_>) {
        if !self.change_armed {
            self.change_armed = true;
            let doubled = 2_u32.saturating_pow(self.differences.min(16));
            let after = match self.membership.is_starved(fx.now) {
                // Pushes are late then, not lost: repair would send them all twice.
                true => fx.config.pulse_period,
                false => fx.config.pulse_after_change.saturating_mul(doubled),
            };
            let after = fx.jitter(after.min(fx.config.pulse_period), 4);
            fx.arm(after, Due::ChangePulse);
        }
    }

    /// Signs an own batch.
    pub(crate) fn signed(&self, body: bytes::Bytes) -> SignedBatch {
        let signature = self.sign.batch(&body);
        SignedBatch { format: BATCH_FORMAT, key: self.sign.key(), signature, body }
    }
}

/// Where the node goes on publishing after what its log has of it.
fn publisher(own: Peer, epoch: Epoch, log: &Log, headers: &Paged<BatchHeader>) -> Publisher {
    // The newest of its lives may have begun before the epoch's notice was durable.
    let newest = log.vector.of(own.node).next_back().map_or(0, |(stream, _)| stream.life.epoch);
    let life = Life { epoch: epoch.number.max(newest), boot: own.boot };
    let before = log.vector.of(own.node).rfind(|(stream, _)| stream.life < life);
    let before = before.map(|(stream, seq)| Dot { stream: *stream, seq: *seq });
    // Who knows that event knows what it continues, and the context of all of that.
    let known = log.lives.whole(&before.iter().map(|dot| (dot.stream, dot.seq)).collect());
    let told = headers.iter().filter(|header| {
        let seq = header.first_seq + u64::from(header.count).saturating_sub(1);
        header.stream.origin == own.node && known.contains(&Dot { stream: header.stream, seq })
    });
    let mut context = known.clone();
    told.for_each(|header| context.join(&header.deps));
    context = log.lives.whole(&context);
    context.raise(log.vector.floor());
    Publisher::new(Stream { origin: own.node, life }, before, context)
}
