//! The replica: the replication state machine's entry point and queries.

use std::time::Duration;

use cairn_merkle::Digest;
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::causality::incarnations::Incarnations;
use crate::causality::vector::VersionVector;
use crate::config::Config;
use crate::content::bundles::{BundleProgress, Download};
use crate::core::{Core, Loading};
use crate::events::log::Located;
use crate::events::marks::FirstRequest;
use crate::interface::effects::{Effects, Pending};
use crate::interface::input::Input;
use crate::interface::output::Output;
use crate::interface::recovered::{Recovered, RecoveredBatch};
use crate::interface::stats::Stats;
use crate::records::directive::{ChannelRecord, Directive, SignedDirective};
use crate::records::event::EventKey;
use crate::records::head::{BlobRef, BundleHead, BundleRef};
use crate::records::keys::KeyKind;
use crate::records::notice::{Epoch, Notice};
use crate::records::status::{Down, NodeStatus};
use crate::records::verify::{Sign, Verify};
use crate::types::fault::Fault;
use crate::types::id::{Dot, KnownBoots, NodeId, Peer, Stream};
use crate::types::member::Member;
use crate::types::time::Time;

/// An event's replication state, as known to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    /// The event has not arrived, but this node is still catching up.
    Unknown,
    /// Neither this node nor a peer has the event.
    Missing,
    /// The event was published locally, and no peer has acknowledged it yet.
    Local,
    /// Another node has stored the event, or there is no other node.
    Done,
}

/// The replication core of one node.
///
/// # Order of calls
/// [`Input::Start`] must come first. It emits [`Output::BundleStored`] for every complete bundle in the
/// store. Later inputs may come in any order. `now` must be monotonic.
pub struct Replica {
    config: Config,
    pending: Pending,
    rng: StdRng,
    stats: Stats,
    core: Core,
}

impl Replica {
    /// Creates a replica from recovered state. `seed` drives every random choice: the same seed, store and
    /// inputs give the same outputs in every process. `on_batch` gets each batch of the log, in order.
    pub fn new(
        config: Config,
        verify: Box<dyn Verify + Send>,
        sign: Box<dyn Sign + Send>,
        recovered: Recovered,
        seed: u64,
        on_batch: &mut dyn FnMut(RecoveredBatch<'_>),
    ) -> Replica {
        let core = Core::new(&config, verify, sign, recovered, seed, on_batch);
        let rng = StdRng::seed_from_u64(seed);
        Replica { config, pending: Pending::default(), rng, stats: Stats::default(), core }
    }

    /// Restricts a new replica to records and content until [`Replica::adopt_log`]. It accepts no publish, and its
    /// shell must accept no connection.
    pub fn await_log(&mut self) {
        self.core.loading = Some(Loading::default());
    }

    pub fn is_loading(&self) -> bool {
        self.core.loading.is_some()
    }

    /// Takes the event log of a replica that was created from the same store, and has had no input. Close all
    /// connections first, so that peers repeat what was ignored, and then pass [`Input::Start`] again.
    pub fn adopt_log(&mut self, read: Replica) {
        self.config = read.config;
        self.core.adopt_log(read.core);
    }

    /// Handles one input and appends the resulting effects to `out`, in order.
    pub fn handle(&mut self, input: Input, now: Time, out: &mut Vec<Output>) {
        let mut fx = Effects {
            now,
            config: &self.config,
            out,
            pending: &mut self.pending,
            rng: &mut self.rng,
            stats: &mut self.stats,
        };
        self.core.handle(input, &mut fx);
    }

    /// Returns the next time at which even an idle replica has a timer. Work that runs then needs no wake-up.
    pub fn next_tick(&self, now: Time) -> Time {
        self.pending.tick.after(now, self.config.membership.probe_period)
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    pub fn own(&self) -> Peer {
        self.core.own
    }

    /// Returns the current epoch and its age, measured by this node's clock while it was running.
    pub fn epoch(&self, now: Time) -> (Epoch, Duration) {
        (self.core.retention.epoch, self.core.retention.epoch_age.age(now))
    }

    /// Returns the predecessor links between stream incarnations.
    pub fn incarnations(&self) -> &Incarnations {
        &self.core.events.log.incarnations
    }

    /// Returns the stream that this node publishes on.
    pub fn stream(&self) -> Stream {
        self.core.events.publisher.stream
    }

    /// Returns the Merkle root over channels, bundle heads and complete bundles. Replicas with equal roots
    /// and version vectors have equal state.
    pub fn root(&self) -> Digest {
        self.core.records.content.root()
    }

    /// Returns the trie behind [`Replica::root`].
    pub fn trie(&self) -> &cairn_merkle::Trie {
        self.core.records.content.trie()
    }

    /// Returns the version vector of locally durable and delivered events.
    pub fn vector(&self) -> &VersionVector {
        &self.core.events.log.vector
    }

    /// Returns all live members, including this node, sorted by id.
    pub fn members(&self) -> Vec<Member> {
        let mut members: Vec<Member> =
            self.core.overlay.membership.others().values().cloned().collect();
        members.push(Member { peer: self.core.own, addr: self.config.addr.clone() });
        members.sort_unstable();
        members
    }

    /// Returns another member, if it is alive.
    pub fn member(&self, node: &NodeId) -> Option<&Member> {
        self.core.overlay.membership.others().get(node)
    }

    /// Returns whether a member is suspected and disconnected. It is declared down unless it refutes the
    /// suspicion.
    pub fn is_unresponsive(&self, peer: &Peer) -> bool {
        self.core.overlay.membership.is_unresponsive(peer)
    }

    /// Returns the local health score: 0 if timers fire on time, and up to 7 on an overloaded node, whose
    /// timeouts are multiplied by the score plus one.
    pub fn overload(&self, now: Time) -> u32 {
        self.pending.health.score(now)
    }

    /// Returns the count of membership and status changes, and the nodes that changed after count `since`.
    /// The nodes are `None` if the change log no longer reaches back that far.
    pub fn changes(&self, since: u64) -> (u64, Option<impl Iterator<Item = &NodeId>>) {
        self.core.statuses.table.changes(since)
    }

    /// Returns whether peers have sent the status of a node that is not yet known as a member or as down.
    pub fn has_unlisted(&self) -> bool {
        self.core.statuses.table.has_unlisted()
    }

    /// Returns the downtime of a node in [`Replica::down`].
    pub fn down_since(&self, node: &NodeId) -> Option<Down> {
        self.core.statuses.table.down_since(node)
    }

    /// Returns the number of other members. O(1).
    pub fn others_count(&self) -> usize {
        self.core.overlay.membership.others().len()
    }

    pub fn others(&self) -> impl Iterator<Item = NodeId> {
        self.core.overlay.membership.others().keys().copied()
    }

    pub fn status(&self, node: &NodeId) -> Option<&NodeStatus> {
        self.core.statuses.get(node)
    }

    /// Returns the details of a node's current status and their number, if this node is a recipient. See
    /// [`Input::SetStatusDetails`].
    pub fn status_details(&self, node: &NodeId) -> Option<(u64, bytes::Bytes)> {
        self.core.statuses.details(node)
    }

    /// Returns the last status and the downtime of each down node, including nodes known only through peers.
    /// Entries expire after [`DOWN_RETENTION`](crate::records::status::DOWN_RETENTION).
    pub fn down(&self) -> Vec<(&NodeStatus, Down)> {
        self.core.statuses.table.down().collect()
    }

    /// Returns the peers in the active view, and whether each is connected.
    pub fn view(&self) -> Vec<(Member, bool)> {
        self.core.overlay.view.all()
    }

    /// Returns a channel's durable register.
    pub fn channel(&self, name: &str) -> Option<&ChannelRecord> {
        self.core.records.channels.record(name)
    }

    /// Returns a channel's highest valid record, which may not be durable yet.
    pub fn accepted(&self, name: &str) -> Option<&ChannelRecord> {
        self.core.records.channels.highest(name)
    }

    /// Returns the durable directive's (generation, break-glass, digest), or the minimum if none.
    pub fn order(&self, channel: &str) -> (u64, bool, Digest) {
        self.core.records.channels.order(channel)
    }

    /// Returns a channel's durable directive.
    pub fn directive(&self, channel: &str) -> Option<&Directive> {
        self.core.records.channels.directive(channel)
    }

    /// Returns a channel's break-glass directive if a concurrent directive superseded it. See
    /// [`ChannelRecord::is_concurrent_with`].
    pub fn superseded(&self, channel: &str) -> Option<&SignedDirective> {
        self.core.records.channels.superseded(channel)
    }

    /// Returns the error if the current key list does not authorize a channel's record.
    pub fn revoked(&self, channel: &str) -> Option<&Fault> {
        self.core.records.channels.revoked(channel)
    }

    /// Returns a channel's highest accepted generation, durable or not.
    pub fn generation(&self, channel: &str) -> u64 {
        self.core.records.channels.generation(channel)
    }

    pub fn notice(&self, kind: u8, name: &str) -> Option<&Notice> {
        self.core.records.notices.get(&(kind, name.to_owned()))
    }

    /// Returns the current notices of a kind, sorted by name.
    pub fn notices(&self, kind: u8) -> impl Iterator<Item = &Notice> {
        self.core.records.notices.of_kind(kind)
    }

    /// Returns the sorted names of all channels with a durable register.
    pub fn channels(&self) -> impl Iterator<Item = &str> {
        self.core.records.channels.names()
    }

    /// Returns a bundle's download progress, or `None` if no retained record references it.
    pub fn bundle(&self, digest: &Digest) -> Option<BundleProgress> {
        self.core.records.bundles.progress(digest)
    }

    /// Returns the progress of a bundle's download, from its first chunk until it is complete.
    pub fn download(&self, digest: &Digest) -> Option<Download> {
        self.core.records.transfer.download(self.core.records.bundles.retained.get(digest)?)
    }

    /// Returns the number of times that this process was paused for long enough to be declared down.
    pub fn freezes_count(&self) -> u32 {
        self.pending.health.freezes_count
    }

    /// Returns the sorted digests of all retained bundles, complete or not.
    pub fn bundles(&self) -> impl Iterator<Item = &Digest> {
        self.core.records.bundles.retained.keys()
    }

    /// Returns a retained bundle's reference, and its blobs if the local copy is complete.
    pub fn retained(&self, digest: &Digest) -> Option<(&BundleRef, Option<&[BlobRef]>)> {
        let bundle = self.core.records.bundles.retained.get(digest)?;
        Some((&bundle.reference, bundle.blobs.as_deref().filter(|_| bundle.complete)))
    }

    /// Returns the peers that responded to [`Input::Locate`] for a locally complete bundle.
    pub fn copies(&self, digest: &Digest) -> impl Iterator<Item = &Peer> + use<'_> {
        self.core.records.bundles.copies(digest)
    }

    /// Returns the head that a bundle's publisher signed.
    pub fn head(&self, digest: &Digest) -> Option<&BundleHead> {
        self.core.records.bundles.head_of(digest)
    }

    /// Returns whether an event with this [scoped key](crate::Event::scoped_key) was delivered locally.
    pub fn contains_key(&self, key: &EventKey) -> bool {
        self.core.events.log.contains_key(key)
    }

    /// Returns the first event delivered with `key`, if still in the log. Later duplicates were suppressed.
    pub fn first_copy(&self, key: &EventKey) -> Option<Dot> {
        self.core.events.log.first_copy(key)
    }

    /// Finds the batch that contains `dot` in the local log. O(log n).
    pub fn locate(&self, dot: &Dot) -> Option<Located> {
        self.core.events.log.locate(dot)
    }

    pub fn replication(&self, dot: &Dot) -> Replication {
        if !self.vector().contains(dot) {
            let is_missing = self.is_synchronized() && !self.ahead().contains(dot);
            return if is_missing { Replication::Missing } else { Replication::Unknown };
        }
        let is_local = dot.stream.origin == self.own().node
            && self.others_count() > 0
            && self.locate(dot).is_some_and(|found| found.position >= self.replicated_before());
        if is_local { Replication::Local } else { Replication::Done }
    }

    /// Returns the latest known [era](crate::causality::era).
    pub fn era(&self) -> u64 {
        crate::causality::era::of(self.core.events.log.lamport)
    }

    /// Returns whether the process that wrote a stream is still a member.
    pub fn is_running(&self, stream: &Stream) -> bool {
        let writer = Peer { node: stream.origin, boot: stream.incarnation.boot };
        writer == self.own()
            || self.member(&writer.node).is_some_and(|member| member.peer == writer)
    }

    /// Returns the highest-priority key kind whose index is incomplete, and the approximate age up to which
    /// it is complete.
    pub fn missing_keys(&self, now: Time) -> Option<(KeyKind, Duration)> {
        let (kind, complete_from) = self.core.events.log.missing_keys()?;
        Some((kind, self.core.retention.ages.oldest_age(complete_from, now)))
    }

    /// Returns the age of the oldest content root mismatch with a peer.
    pub fn divergence_age(&self, now: Time) -> Duration {
        self.core.sync.anti_entropy.divergence_age(now)
    }

    /// Returns the live peers with a difference that has outlasted its repairs, and its trie keys.
    pub fn diverged(&self) -> impl Iterator<Item = (Peer, Vec<Digest>)> {
        let is_live = |peer: &Peer| self.member(&peer.node).is_some_and(|one| one.peer == *peer);
        let limit = self.config().anti_entropy.diverged_after;
        self.core.sync.sessions.repairs.diverged(limit).filter(move |(peer, _)| is_live(peer))
    }

    /// Describes the record with a trie key, unless this node lacks it.
    pub fn record_name(&self, key: &Digest) -> Option<String> {
        self.core.records.name_of(key)
    }

    pub fn log_bytes(&self) -> u64 {
        self.core.events.log.bytes
    }

    pub fn log_events(&self) -> u64 {
        self.core.events.log.events
    }

    /// Returns the approximate age of the oldest event in the log, counting only this node's uptime.
    pub fn log_age(&self, now: Time) -> Duration {
        self.core.retention.ages.oldest_age(self.core.events.log.first(), now)
    }

    /// Returns whether the size limit evicted events before their retention period ended.
    pub fn log_is_size_limited(&self) -> bool {
        self.core.retention.ages.is_size_limited
    }

    /// Returns the events that reachable peers have advertised and this node is missing.
    pub fn ahead(&self) -> VersionVector {
        self.core.sync.anti_entropy.entries_ahead(&self.core.events.log)
    }

    /// Returns the log position before which all of this node's events are known to be replicated.
    pub fn replicated_before(&self) -> u64 {
        self.core.retention.replicated.position()
    }

    /// Returns the position and event count of each local batch that is not known to be replicated. Scans the
    /// log from [`Replica::replicated_before`].
    pub fn unreplicated(&self) -> impl Iterator<Item = (u64, u32)> {
        let own = self
            .core
            .events
            .log
            .own_batches(self.replicated_before()..self.core.events.log.next_position());
        own.map(|(position, _, count)| (position, count))
    }

    /// Returns whether [`Input::Draining`] has been handled.
    pub fn is_draining(&self) -> bool {
        self.core.sync.anti_entropy.handover().is_some()
    }

    /// Returns whether a draining node may stop, because a peer that is not leaving has its events.
    pub fn is_handed_over(&self, now: Time) -> bool {
        self.core.is_handed_over(now)
    }

    /// Returns whether a drain has only just begun, and a peer of the view is not known to be stopping.
    pub fn may_confirm_soon(&self, now: Time) -> bool {
        self.core.may_confirm_soon(now)
    }

    /// Returns whether this node has learned from a peer which events the fleet has, or has no peers.
    pub fn has_join_point(&self) -> bool {
        self.core.events.freshness.has_join_point()
    }

    /// Returns the other boots of this node that peers know. O(1).
    pub fn known_boots(&self) -> KnownBoots {
        let freshness = &self.core.events.freshness;
        KnownBoots {
            reported: self.core.statuses.reported_boot,
            with_lost_events: freshness.boot_with_lost_events,
            is_compared: freshness.is_compared,
        }
    }

    /// Returns whether some of the [`Input::FormerMembers`] have not been compared, and no other controller is current.
    pub fn awaits_former_members(&self) -> bool {
        self.core.events.freshness.former.is_some()
    }

    /// Returns whether this node has the events and records that the fleet had when it started. Until then,
    /// data that is absent locally may still exist.
    pub fn is_synchronized(&self) -> bool {
        let freshness = &self.core.events.freshness;
        freshness.has_caught_up() && (freshness.has_records || self.others_count() == 0)
    }

    /// Returns the events that the fleet is known to have, whether or not they have arrived.
    pub fn fleet_vector(&self) -> VersionVector {
        self.core.fleet_vector()
    }

    /// Returns the position of a new consumer that has waited for the join point, and whether it skips events that
    /// may be newer than its first request.
    pub fn start_after_wait(&self, request: &FirstRequest) -> (VersionVector, bool) {
        self.core.events.marks.start(self.core.own, request, self.fleet_vector())
    }

    pub fn stats(&self) -> Stats {
        Stats {
            window_bytes: self.core.events.receiver.window_bytes(),
            member_entries: self.core.overlay.membership.entries_count() as u64,
            assembly_bytes: self.core.records.transfer.assembly_bytes(),
            ..self.stats
        }
    }

    /// Panics if the internal state is inconsistent. Call it between inputs. Its cost is linear in the state,
    /// except that it reads only the ends of the event log.
    #[cfg(debug_assertions)]
    pub fn check_invariants(&self) {
        let Core { own, events, overlay, records, statuses, .. } = &self.core;
        let members_max = self.config.membership.members_max;
        events.log.check_invariants();
        events.journal.check_invariants(&events.log.vector);
        events.receiver.check_invariants(&events.journal.staged, &self.config.buffers);
        overlay.membership.check_invariants(own.node, members_max);
        statuses.table.check_invariants(members_max);
        records.bundles.check_invariants();
        records.transfer.cache.check_invariants();
    }
}
