//! The replica: all parts behind one `handle`.

use std::time::Duration;

use crate::present::JoinState;
use cairn_merkle::Digest;
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::bundles::BundleProgress;
use crate::config::Config;
use crate::core::Core;
use crate::directive::{ChannelRecord, Directive, SignedDirective};
use crate::event::EventKey;
use crate::fault::Fault;
use crate::fx::{Fx, Pending};
use crate::head::{BlobRef, BundleHead, BundleRef};
use crate::id::{Dot, NodeId, Peer, Stream};
use crate::input::Input;
use crate::keys::KeyKind;
use crate::lives::Lives;
use crate::log::Located;
use crate::member::Member;
use crate::notice::{Epoch, Notice};
use crate::output::Output;
use crate::recovered::Recovered;
use crate::stats::Stats;
use crate::status::{Down, NodeStatus};
use crate::time::Time;
use crate::vector::VersionVector;
use crate::verify::{Sign, Verify};

/// This node's knowledge of an event's copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    /// It has not arrived, but this node is still catching up.
    Unknown,
    /// Neither this node nor a peer has it.
    Missing,
    /// It is this node's own, and no peer has confirmed it yet.
    Local,
    /// Another node has had it, or there is no other node.
    Done,
}

/// The replication core of one node.
///
/// # Order of calls
/// [`Input::Start`] first; it also says [`Output::BundleStored`] for every bundle that the store
/// holds in full. After that inputs in any order. `now` must not go back.
pub struct Replica {
    config: Config,
    pending: Pending,
    rng: StdRng,
    stats: Stats,
    core: Core,
}

impl Replica {
    /// A replica that continues from what its store found. `seed` feeds every random choice: the
    /// same seed, store and inputs give the same outputs in every process.
    pub fn new(
        config: Config,
        verify: Box<dyn Verify + Send>,
        sign: Box<dyn Sign + Send>,
        recovered: Recovered,
        seed: u64,
    ) -> Replica {
        let core = Core::new(&config, verify, sign, recovered, seed);
        let rng = StdRng::seed_from_u64(seed);
        Replica { config, pending: Pending::default(), rng, stats: Stats::default(), core }
    }

    /// One thing happened; what is to be done is appended to `out`, in order.
    pub fn handle(&mut self, input: Input, now: Time, out: &mut Vec<Output>) {
        let mut fx = Fx {
            now,
            config: &self.config,
            out,
            pending: &mut self.pending,
            rng: &mut self.rng,
            stats: &mut self.stats,
        };
        self.core.handle(input, &mut fx);
    }

    /// The configuration it runs with.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// This run of this node.
    pub fn own(&self) -> Peer {
        self.core.own
    }

    /// The epoch in force, and how long it has lasted: by this node's own clock, whatever part of
    /// it the node ran.
    pub fn epoch(&self, now: Time) -> (Epoch, Duration) {
        (self.core.epoch, self.core.epoch_since.age(now))
    }

    /// Which life of a publisher continues which.
    pub fn lives(&self) -> &Lives {
        &self.core.log.lives
    }

    /// The stream this node publishes on.
    pub fn stream(&self) -> Stream {
        self.core.publisher.stream
    }

    /// The content root: channels, heads of bundles and fully held bundles. Equal root and equal vector mean equal
    /// state.
    pub fn root(&self) -> Digest {
        self.core.content.root()
    }

    /// The trie behind [`Replica::root`], for whoever compares two of them.
    pub fn trie(&self) -> &cairn_merkle::Trie {
        self.core.content.trie()
    }

    /// Which events are durable and delivered here.
    pub fn vector(&self) -> &VersionVector {
        &self.core.log.vector
    }

    /// Every node that membership holds for alive, this one included, by node id.
    pub fn members(&self) -> Vec<Member> {
        let mut members: Vec<Member> = self.core.membership.others().values().cloned().collect();
        members.push(Member { peer: self.core.own, addr: self.config.addr.clone() });
        members.sort_unstable();
        members
    }

    /// Another node, if it is alive.
    pub fn member(&self, node: &NodeId) -> Option<&Member> {
        self.core.membership.others().get(node)
    }

    /// Whether a member is suspected and not connected. It is declared down unless it refutes the suspicion.
    pub fn is_unresponsive(&self, peer: &Peer) -> bool {
        self.core.membership.is_unresponsive(peer)
    }

    /// How often a node's membership or status has changed, and which nodes changed after the first `since`
    /// times. `None` if that is too long ago.
    pub fn changes(&self, since: u64) -> (u64, Option<impl Iterator<Item = &NodeId>>) {
        self.core.statuses.table.changes(since)
    }

    /// Whether peers have sent the status of a node that is neither a member here yet, nor down.
    pub fn has_unlisted(&self) -> bool {
        self.core.statuses.table.has_unlisted()
    }

    /// Since when a node is missing, if it is among [`Replica::down`].
    pub fn down_since(&self, node: &NodeId) -> Option<Down> {
        self.core.statuses.table.down_since(node)
    }

    /// The number of members beside this node. O(1).
    pub fn others_count(&self) -> usize {
        self.core.membership.others().len()
    }

    /// The ids of the other members.
    pub fn others(&self) -> impl Iterator<Item = NodeId> {
        self.core.membership.others().keys().copied()
    }

    /// What a node said about itself last, as far as it reached this node.
    pub fn status(&self, node: &NodeId) -> Option<&NodeStatus> {
        self.core.statuses.of(node)
    }

    /// What nodes said last that are missing, and since when they are down, also those that only others
    /// knew. A node that stays away for [`DOWN_KEPT`](crate::status::DOWN_KEPT) is forgotten.
    pub fn down(&self) -> Vec<(&NodeStatus, Down)> {
        self.core.statuses.table.down().collect()
    }

    /// The peers we keep connections to, and whether each connection stands.
    pub fn view(&self) -> Vec<(Member, bool)> {
        self.core.view.all()
    }

    /// The durable register of a channel.
    pub fn channel(&self, name: &str) -> Option<&ChannelRecord> {
        self.core.channels.record(name)
    }

    /// The generation, break-glass flag and digest of a channel's durable directive; the lowest without one.
    pub fn order(&self, channel: &str) -> (u64, bool, Digest) {
        self.core.channels.order(channel)
    }

    /// The durable directive of a channel.
    pub fn directive(&self, channel: &str) -> Option<&Directive> {
        self.core.channels.directive(channel)
    }

    /// What an operator signed past the coordinator for a channel, when the directive in force came
    /// from who had not heard of it: see [`ChannelRecord::overlooks`].
    pub fn overlooked(&self, channel: &str) -> Option<&SignedDirective> {
        self.core.channels.overlooked(channel)
    }

    /// Why the current key list does not authorise a channel's record, if it does not.
    pub fn revoked(&self, channel: &str) -> Option<&Fault> {
        self.core.channels.revoked(channel)
    }

    /// The highest generation of a channel that this node has accepted, durable or not.
    pub fn generation(&self, channel: &str) -> u64 {
        self.core.channels.generation(channel)
    }

    /// The notice in force of a kind and name.
    pub fn notice(&self, kind: u8, name: &str) -> Option<&Notice> {
        self.core.notices.of(&(kind, name.to_owned()))
    }

    /// The notices of a kind that are in effect, in order of their names.
    pub fn notices(&self, kind: u8) -> impl Iterator<Item = &Notice> {
        self.core.notices.of_kind(kind)
    }

    /// Names of all channels with a durable register, in order.
    pub fn channels(&self) -> impl Iterator<Item = &str> {
        self.core.channels.names()
    }

    /// How far a bundle has come; `None` when nothing that is kept names it.
    pub fn bundle(&self, digest: &Digest) -> Option<BundleProgress> {
        self.core.bundles.progress(digest)
    }

    /// Every bundle that is kept or wanted, in order of digest.
    pub fn bundles(&self) -> impl Iterator<Item = &Digest> {
        self.core.bundles.kept.keys()
    }

    /// The name of a retained bundle, and its blobs if it is complete here.
    pub fn retained(&self, digest: &Digest) -> Option<(&BundleRef, Option<&[BlobRef]>)> {
        let bundle = self.core.bundles.kept.get(digest)?;
        Some((&bundle.named, bundle.blobs.as_deref().filter(|_| bundle.complete)))
    }

    /// The peers that answered [`Input::Locate`] for a bundle that is complete here.
    pub fn copies(&self, digest: &Digest) -> impl Iterator<Item = &Peer> + use<'_> {
        self.core.bundles.copies(digest)
    }

    /// What its publisher signed of a bundle.
    pub fn head(&self, digest: &Digest) -> Option<&BundleHead> {
        self.core.bundles.head_of(digest)
    }

    /// Whether an event with this [scoped key](crate::Event::scoped_key) was delivered here.
    pub fn knows_key(&self, key: &EventKey) -> bool {
        self.core.log.knows_key(key)
    }

    /// The event that won such a key here, while it is in the log. Later copies were suppressed.
    pub fn first_copy(&self, key: &EventKey) -> Option<Dot> {
        self.core.log.first_copy(key)
    }

    /// Where the batch that holds this event stands in this node's log; `None` when it is not
    /// there. O(log n).
    pub fn locate(&self, dot: &Dot) -> Option<Located> {
        self.core.log.locate(dot)
    }

    /// The state of an event's replication.
    pub fn replication(&self, dot: &Dot) -> Replication {
        if !self.vector().contains(dot) {
            let is_missing = self.is_synchronized() && !self.ahead().contains(dot);
            return if is_missing { Replication::Missing } else { Replication::Unknown };
        }
        let is_local = dot.stream.origin == self.own().node
            && self.others_count() > 0
            && self.locate(dot).is_some_and(|found| found.local >= self.held_before());
        if is_local { Replication::Local } else { Replication::Done }
    }

    /// The latest [era](crate::era) that this node has heard of.
    pub fn era(&self) -> u64 {
        crate::era::of(self.core.log.lamport)
    }

    /// Whether the process that wrote a stream is still a member.
    pub fn is_running(&self, stream: &Stream) -> bool {
        let run = Peer { node: stream.origin, boot: stream.life.boot };
        run == self.own() || self.member(&run.node).is_some_and(|member| member.peer == run)
    }

    /// The most important kind of which this node is missing unexpired keys, and for about how long
    /// back it is sure to have them all.
    pub fn missing_keys(&self, now: Time) -> Option<(KeyKind, Duration)> {
        let (kind, complete_from) = self.core.log.missing_keys()?;
        Some((kind, self.core.ages.oldest(complete_from, now)))
    }

    /// How long the oldest difference of content roots to a peer has lasted.
    pub fn differs_for(&self, now: Time) -> Duration {
        self.core.anti.differs_for(now)
    }

    /// Bytes that the log holds.
    pub fn log_bytes(&self) -> u64 {
        self.core.log.bytes
    }

    /// Events that the log holds.
    pub fn log_events(&self) -> u64 {
        self.core.log.events
    }

    /// About how old the oldest event in the log is: by this node's own clock, as long as it ran.
    pub fn log_age(&self, now: Time) -> Duration {
        self.core.ages.oldest(self.core.log.first(), now)
    }

    /// Whether the oldest events went for want of room, before they were as old as they may become.
    pub fn log_is_short(&self) -> bool {
        self.core.ages.is_short
    }

    /// Events that peers in reach told of and this node does not have yet.
    pub fn ahead(&self) -> VersionVector {
        self.core.anti.ahead(&self.core.log)
    }

    /// The place in the log before which all own events are known to be held by some other node.
    pub fn held_before(&self) -> u64 {
        self.core.held.before()
    }

    /// Own batches that no other node is known to hold: the place of each, and how many events it has. It walks
    /// the log from [`Replica::held_before`] on.
    pub fn unheld(&self) -> impl Iterator<Item = (u64, u32)> {
        let own = self.core.log.own_batches(self.held_before()..self.core.log.next_local());
        own.map(|(place, _, count)| (place, count))
    }

    /// Whether this node knows which events the fleet has: a peer has told it, or it has none to ask.
    pub fn has_compared(&self) -> bool {
        self.core.present.is_known()
    }

    /// Whether this node has the events and the records that the fleet had when it started. Until then, what it does
    /// not know may exist all the same.
    pub fn is_synchronized(&self) -> bool {
        let present = &self.core.present;
        present.state(self.vector()) == JoinState::Current
            && (present.has_records || self.others_count() == 0)
    }

    /// The events that the fleet is known to have, whether or not they have arrived here.
    pub fn present(&self) -> VersionVector {
        let mut present = self.vector().clone();
        present.join(&self.ahead());
        present.join(self.core.present.awaited());
        present
    }

    /// Counters and gauges.
    pub fn stats(&self) -> Stats {
        Stats {
            window_bytes: self.core.receiver.window_bytes(),
            assembly_bytes: self.core.transfer.assembly_bytes(),
            ..self.stats
        }
    }
}
