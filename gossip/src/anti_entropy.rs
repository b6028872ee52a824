//! Anti-entropy for events: tracks what each peer has and repairs what it is missing.
//!
//! A *pulse* is a heartbeat of two digests. A node that sees a different vector digest sends its
//! version vector (a *summary*, in pages). The peer replies with events, or with its own summary if
//! it is the one behind. Repair follows the sender's delivery order, is bounded per peer, and
//! continues as the peer acknowledges durable events; data in flight is retransmitted only if
//! progress stalls. Several peers repair a node that is far behind, each sending one [`Part`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::present::JoinState;
use cairn_merkle::Digest;

use crate::event::BATCH_BYTES_MAX;
use crate::frame::{Body, GONE_MAX, VectorPage};
use crate::fx::{Due, Fx};
use crate::id::{Dot, NodeId, Peer, Stream};
use crate::log::Log;
use crate::output::{Alarm, Class, Output};
use crate::part::{FAR, PARTS_MAX, Part};
use crate::retention::DOUBT;
use crate::time::Time;
use crate::vector::{STREAMS_MAX, VersionVector};

/// How long one peer is left to repair us before another one is asked too: several at once would
/// all send the same.
const LEASE: Duration = Duration::from_millis(300);
/// Silence after which a peer outside the view is forgotten.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// Shortest pause between two pulses to one peer.
const PULSE_PAUSE: Duration = Duration::from_millis(100);
/// Most time that one comparison adds to the age of a difference. Pulses go to random peers, so two comparisons can be
/// far apart and each see another release in transit.
const UNOBSERVED_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
struct Knowledge {
    /// What the peer said is durable there.
    known: VersionVector,
    /// What was sent and is not known to have arrived: by its last dot, the bytes.
    flying: BTreeMap<(Stream, u64), u64>,
    /// The same together.
    flying_bytes: u64,
    /// There was no room for all that the peer lacks.
    is_cut: bool,
    /// It took nothing of what was sent last. Until then it gets no more while it lacks what is gone here:
    /// most likely it doubts that, and all else waits for it.
    held_back: Option<Time>,
    /// Whose events it wants from us.
    part: Part,
    progress: Time,
    heard: Time,
    watched: bool,
    pulsed: Option<Time>,
    /// If the last comparison found different roots: the age of the difference then, and when that was. Time out of
    /// contact is taken out: see [`Knowledge::met`].
    difference: Option<(Duration, Time)>,
    alarmed: bool,
    /// Since when the peer is out of reach.
    parted: Option<Time>,
}

/// What peers know.
#[derive(Debug, Default)]
pub(crate) struct AntiEntropy {
    peers: BTreeMap<Peer, Knowledge>,
    /// Who repaired us last, and until when nobody else is asked.
    lease: Option<(Peer, Time)>,
    /// Who does it together, in the order of their parts.
    together: Vec<Peer>,
}

impl AntiEntropy {
    fn peer(&mut self, peer: Peer, fx: &Fx<'_>) -> Option<&mut Knowledge> {
        if !self.peers.contains_key(&peer) && self.peers.len() >= fx.config.peers_max {
            return None;
        }
        let now = fx.now;
        let peer = self.peers.entry(peer).or_default();
        peer.heard = now;
        Some(peer)
    }

    /// Forgets peers outside the view that told nothing for a while: a vector each would be much
    /// for a large cluster.
    pub(crate) fn forget_idle(&mut self, now: Time, keep: impl Fn(&Peer) -> bool) {
        self.peers.retain(|id, peer| keep(id) || now.since(peer.heard) < IDLE_MAX);
    }

    /// A connection stands.
    pub(crate) fn connected(&mut self, id: Peer, now: Time) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.met(now);
        }
    }

    /// A connection broke, or could not be opened: what was on its way may be lost.
    pub(crate) fn disconnected(&mut self, id: Peer, now: Time) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.forget_flying();
            peer.parted.get_or_insert(now);
        }
        self.together.retain(|peer| *peer != id);
        if self.lease.is_some_and(|(holder, _)| holder == id) {
            self.lease = None;
        }
    }

    /// Nodes that were in reach a moment ago.
    pub(crate) fn parted(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.parted.is_some()).map(|(id, _)| id.node)
    }

    /// Sends a pulse.
    pub(crate) fn pulse(
        &mut self,
        to: Peer,
        (root, vector): (Digest, Digest),
        state: JoinState,
        fx: &mut Fx<'_>,
    ) {
        let now = fx.now;
        if let Some(peer) = self.peer(to, fx) {
            peer.pulsed = Some(now);
        }
        fx.send(to, Body::Pulse { root, vector, state }, Class::Event);
    }

    /// Whether a pulse to this peer is not too soon after the last one.
    pub(crate) fn may_pulse(&self, to: &Peer, now: Time) -> bool {
        let last = self.peers.get(to).and_then(|peer| peer.pulsed);
        last.is_none_or(|last| now.since(last) >= PULSE_PAUSE)
    }

    /// How long the oldest difference of roots to a peer in reach has lasted, zero when there is
    /// none.
    pub(crate) fn differs_for(&self, now: Time) -> Duration {
        let met = self.peers.values().filter(|peer| peer.parted.is_none());
        met.map(|peer| peer.differs_for(now)).max().unwrap_or_default()
    }

    /// A peer's content root is or is not ours. A difference that stays is divergence: reported
    /// once, with its age. Only time in contact counts: a peer that is down or cut off has no
    /// chance to become equal.
    pub(crate) fn root_compared(&mut self, id: Peer, same: bool, fx: &mut Fx<'_>) {
        let (now, limit) = (fx.now, fx.config.diverged_after);
        let Some(peer) = self.peer(id, fx) else { return };
        peer.met(now);
        if same {
            (peer.difference, peer.alarmed) = (None, false);
            return;
        }
        let age = peer.differs_for(now);
        peer.difference = Some((age, now));
        if age >= limit && !peer.alarmed {
            peer.alarmed = true;
            let for_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
            fx.out.push(Output::Alarm(Alarm::Diverged { peer: id, for_ms }));
        }
    }

    /// Sends our vector, unless others are already repairing us. When much is missing they do it
    /// together.
    pub(crate) fn summarise(
        &mut self,
        to: Peer,
        ours: (Digest, JoinState),
        log: &Log,
        reply: bool,
        fx: &mut Fx<'_>,
    ) {
        let holder = self.lease.filter(|(_, until)| fx.now < *until).map(|(holder, _)| holder);
        let mut asked = vec![to];
        let mut able = self.able(to, holder, log);
        if able.len() > 1 && (holder.is_none() || able.len() > self.together.len()) {
            // Every part goes to another one than before, so that none of them can keep one back.
            able.rotate_left(1);
            asked.clone_from(&able);
            self.together = able;
        } else if holder.is_some_and(|holder| holder != to) {
            return;
        } else if holder.is_none() {
            self.together.clear();
        }
        if holder != Some(to) {
            self.lease = Some((to, fx.now.plus(LEASE)));
        }
        self.send_vector(&asked, ours, log, reply, fx);
    }

    /// Sends our vector, whoever is repairing us.
    pub(crate) fn send_vector(
        &self,
        to: &[Peer],
        (root, state): (Digest, JoinState),
        log: &Log,
        reply: bool,
        fx: &mut Fx<'_>,
    ) {
        let pages = pages(&log.lives.short(&log.vector), fx.config.summary_streams_max.max(1));
        for &peer in to {
            let part = self.part_of(&peer);
            for page in pages.iter().cloned() {
                fx.send(peer, Body::Summary { part, root, page, reply, state }, Class::Event);
            }
        }
    }

    /// Who can repair us together with `to`: none else when little is missing. Those that are at it come
    /// first, because nobody would tell them to stop.
    fn able(&self, to: Peer, holder: Option<Peer>, log: &Log) -> Vec<Peer> {
        let lacks = |peer: &Knowledge| lacking(log, &peer.known);
        let most = self.peers.get(&to).map_or(0, lacks);
        if most < FAR {
            return vec![to];
        }
        let is_able = |id: &Peer| {
            let peer = self.peers.get(id).filter(|peer| peer.parted.is_none());
            // Who sends already may not have said what it has.
            let may_have = |peer: &Knowledge| Some(*id) == holder && peer.known.is_empty();
            *id == to || peer.is_some_and(|peer| lacks(peer) >= most / 2 || may_have(peer))
        };
        let at_it = self.together.iter().copied().chain(holder).chain([to]);
        let mut able = Vec::new();
        for id in at_it.chain(self.peers.keys().copied()) {
            if able.len() >= PARTS_MAX {
                break;
            }
            if !able.contains(&id) && is_able(&id) {
                able.push(id);
            }
        }
        able
    }

    /// Whose events a peer is to send.
    fn part_of(&self, peer: &Peer) -> Part {
        let nth = self.together.iter().position(|other| other == peer);
        let nth = nth.and_then(|nth| u8::try_from(nth).ok());
        let of = u8::try_from(self.together.len()).ok();
        nth.zip(of).map_or(Part::WHOLE, |(nth, of)| Part { nth, of })
    }

    /// Repair arrived that was news: leave it to this peer for a while.
    pub(crate) fn repaired_by(&mut self, id: Peer, now: Time) {
        let is_asked = |holder| holder == id || self.together.contains(&id);
        if self.lease.is_none_or(|(holder, until)| is_asked(holder) || now >= until) {
            self.lease = Some((id, now.plus(LEASE)));
        }
    }

    /// A peer told what it knows. Returns whether it knows something that we do not.
    pub(crate) fn summary(
        &mut self,
        from: Peer,
        (part, page): (Part, &VectorPage),
        own: NodeId,
        log: &Log,
        fx: &mut Fx<'_>,
    ) -> bool {
        let now = fx.now;
        if let Some(peer) = self.peer(from, fx) {
            peer.told(page, own, log, now);
            // Before the last page the rest would look as if the peer knew nothing of it.
            if page.through.is_none() {
                peer.part = part;
                self.feed(from, log, fx);
            }
        }
        !log.vector.dominates(&page.entries)
    }

    /// A peer's vector is ours: it holds all that we hold. Nothing else would say so, because
    /// peers that agree tell each other no vectors.
    pub(crate) fn same_vector(&mut self, from: Peer, vector: &VersionVector, fx: &Fx<'_>) {
        let now = fx.now;
        let Some(peer) = self.peer(from, fx) else { return };
        if peer.known != *vector {
            peer.known = vector.clone();
            peer.landed(now);
        }
    }

    /// A peer holds everything of these streams up to here.
    pub(crate) fn durable(
        &mut self,
        from: Peer,
        streams: &VersionVector,
        log: &Log,
        fx: &mut Fx<'_>,
    ) {
        let now = fx.now;
        let Some(peer) = self.peer(from, fx) else { return };
        let mut has_landed = false;
        // Of what is forgotten nobody knows how much there was.
        let remembered = |stream: &Stream| stream.life.epoch >= log.vector.floor();
        for (stream, seq) in streams.iter().filter(|(stream, _)| remembered(stream)) {
            // Never beyond what we know: a peer's word must not let the vector grow without bound.
            let seq = (*seq).min(log.vector.get(stream));
            peer.known.advance(*stream, seq);
            has_landed |= peer.stream_landed(*stream, seq, now);
        }
        // To look for what is next costs a look at every stream: a few times a window, not at each
        // of the acknowledgements.
        let has_room = peer.is_cut && peer.flying_bytes <= fx.config.repair_bytes_max / 2;
        if has_landed && (has_room || peer.flying.is_empty()) {
            self.feed(from, log, fx);
        }
    }

    /// Lives of epochs below `floor` are forgotten.
    pub(crate) fn forget(&mut self, floor: u32) {
        for peer in self.peers.values_mut() {
            peer.known.raise(floor);
            peer.landed(peer.progress);
        }
    }

    /// What peers in reach know and this node does not have.
    pub(crate) fn ahead(&self, log: &Log) -> VersionVector {
        let told = self.peers.values().filter(|peer| peer.parted.is_none());
        let known = told.flat_map(|peer| peer.known.iter());
        let lacking = known.filter(|(stream, seq)| log.vector.get(stream) < **seq);
        lacking.map(|(stream, seq)| (*stream, *seq)).collect()
    }

    /// Nodes that are known to hold this event.
    pub(crate) fn holders(&self, dot: &Dot) -> BTreeSet<NodeId> {
        // Who has forgotten it says that it is known.
        let epoch = dot.stream.life.epoch;
        let holds = |(_, peer): &(&Peer, &Knowledge)| {
            epoch >= peer.known.floor() && peer.known.contains(dot)
        };
        self.peers.iter().filter(holds).map(|(peer, _)| peer.node).collect()
    }

    /// Sends the next part of what a peer lacks.
    fn feed(&mut self, id: Peer, log: &Log, fx: &mut Fx<'_>) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let gaps = log.gaps(|stream| peer.reaches(stream));
        for lives in gaps.chunks(GONE_MAX) {
            let (lamport, lives) = (log.lamport, lives.to_vec());
            fx.send(id, Body::Gone { lamport, lives, has_keys: true }, Class::Event);
        }
        if !gaps.is_empty() && peer.held_back.is_some_and(|until| fx.now < until) {
            return;
        }
        let room = fx.config.repair_bytes_max.saturating_sub(peer.flying_bytes);
        if room == 0 {
            return;
        }
        let reaches = |stream: &Stream| match peer.part.has(&stream.origin) {
            true => peer.reaches(stream),
            // Others send it.
            false => u64::MAX,
        };
        let lacked = log.plan(reaches, room, fx.now, fx.config.repair_age_min);
        let sent: u64 = lacked.iter().map(|batch| batch.bytes).sum();
        peer.is_cut = sent + BATCH_BYTES_MAX as u64 > room;
        if lacked.is_empty() {
            return;
        }
        if peer.flying.is_empty() {
            peer.progress = fx.now;
        }
        peer.flying_bytes += sent;
        for batch in &lacked {
            peer.flying.insert((batch.stream, batch.last_seq), batch.bytes);
        }
        fx.stats.repaired += lacked.len() as u64;
        let batches = lacked.iter().map(|batch| batch.local).collect();
        fx.out.push(Output::SendEvents { to: id, batches });
        if !peer.watched {
            peer.watched = true;
            fx.arm(fx.config.repair_timeout, Due::Repair(id));
        }
    }

    /// Looks whether repair towards a peer still makes progress. True when it does not: what was
    /// sent is taken for lost, and the peer's answer to a pulse says from where to send again.
    pub(crate) fn stalled(&mut self, id: Peer, fx: &mut Fx<'_>) -> bool {
        let Some(peer) = self.peers.get_mut(&id) else { return false };
        peer.watched = false;
        if peer.flying.is_empty() {
            return false;
        }
        let silence = fx.now.since(peer.progress);
        if silence >= fx.config.repair_timeout {
            peer.forget_flying();
            peer.held_back = Some(fx.now.plus(DOUBT * fx.config.gap_wait));
            return true;
        }
        peer.watched = true;
        fx.arm(fx.config.repair_timeout.saturating_sub(silence), Due::Repair(id));
        false
    }
}

impl Knowledge {
    /// Takes over a page: its range is replaced, because a node that lost its disk knows less
    /// than it did.
    fn told(&mut self, page: &VectorPage, own: NodeId, log: &Log, now: Time) {
        let inside = |node: &NodeId| {
            page.after.is_none_or(|after| *node > after)
                && page.through.is_none_or(|through| *node <= through)
        };
        let outside = self.known.iter().filter(|(stream, _)| !inside(&stream.origin));
        let mut known: VersionVector = outside.map(|(stream, seq)| (*stream, *seq)).collect();
        known.raise(page.entries.floor());
        for (stream, seq) in log.lives.whole(&page.entries).iter() {
            // Pages of many ranges must not add up to more than a vector: no correct peer has
            // more, and what is left out is only sent once too often.
            if !inside(&stream.origin) || known.len() >= STREAMS_MAX {
                continue;
            }
            known.advance(*stream, *seq);
            // What a life implies is known where its beginning is. Until we have that, nothing of
            // its publisher is sent: the peer is ahead of us there. Of our own events nothing is
            // taken for granted, because publishers wait for who holds them.
            if !log.lives.knows(stream) && stream.origin != own {
                log.vector.of(stream.origin).for_each(|(stream, seq)| known.advance(*stream, *seq));
            }
        }
        self.known = known;
        self.landed(now);
    }

    /// Drops from what is flying what is known to have arrived.
    fn landed(&mut self, now: Time) {
        let before = self.flying.len();
        let known = &self.known;
        self.flying.retain(|(stream, last), _| known.get(stream) < *last);
        self.flying_bytes = self.flying.values().sum();
        if self.flying.len() < before {
            (self.progress, self.held_back) = (now, None);
        }
    }

    /// The same for one stream, which has arrived up to `seq`. Returns whether any of it was flying.
    fn stream_landed(&mut self, stream: Stream, seq: u64, now: Time) -> bool {
        let landed = self.flying.extract_if((stream, 0)..=(stream, seq), |_, _| true);
        let bytes = landed.fold(None, |sum, (_, bytes)| Some(sum.unwrap_or(0) + bytes));
        self.flying_bytes -= bytes.unwrap_or(0);
        if bytes.is_some() {
            (self.progress, self.held_back) = (now, None);
        }
        bytes.is_some()
    }

    /// What was on its way is taken for lost.
    fn forget_flying(&mut self) {
        self.flying.clear();
        self.flying_bytes = 0;
    }

    /// Up to where the peer knows a stream, or will once what is on its way has arrived.
    fn reaches(&self, stream: &Stream) -> u64 {
        let flying = self.flying.range((*stream, 0)..=(*stream, u64::MAX)).next_back();
        flying.map_or(0, |((_, last), _)| *last).max(self.known.get(stream))
    }

    /// The peer is in reach: the time that it was not does not count as difference.
    fn met(&mut self, now: Time) {
        if let Some(parted) = self.parted.take() {
            let apart = now.since(parted);
            self.difference = self.difference.map(|(age, at)| (age, at.plus(apart).min(now)));
        }
    }

    fn differs_for(&self, now: Time) -> Duration {
        self.difference.map_or(Duration::ZERO, |(age, at)| age + now.since(at).min(UNOBSERVED_MAX))
    }
}

/// A vector in pages of about `streams_max` entries, each of whole nodes; one empty page for the
/// empty vector.
fn pages(vector: &VersionVector, streams_max: usize) -> Vec<VectorPage> {
    let (mut pages, mut after) = (Vec::new(), None);
    let mut entries = VersionVector::new();
    entries.raise(vector.floor());
    let mut last: Option<NodeId> = None;
    for (stream, seq) in vector.iter() {
        if entries.len() >= streams_max && last != Some(stream.origin) {
            let mut next = VersionVector::new();
            next.raise(vector.floor());
            let entries = std::mem::replace(&mut entries, next);
            pages.push(VectorPage { after, through: last, entries });
            after = last;
        }
        entries.advance(*stream, *seq);
        last = Some(stream.origin);
    }
    pages.push(VectorPage { after, through: None, entries });
    pages
}

/// How many events are in `known` and not in the log.
fn lacking(log: &Log, known: &VersionVector) -> u64 {
    let ahead = known.iter().map(|(stream, seq)| seq.saturating_sub(log.vector.get(stream)));
    ahead.fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Life;

    fn stream(n: u8) -> Stream {
        Stream { origin: NodeId([n; 16]), life: Life::default() }
    }

    fn log() -> Log {
        Log::new(BTreeSet::new(), 0, &Default::default())
    }

    #[test]
    fn pages_cover_every_stream_once() {
        for (streams, size, expected) in [(0, 3, 1), (3, 3, 1), (4, 3, 2), (9, 2, 5)] {
            let vector: VersionVector = (0..streams).map(|n| (stream(n), 1)).collect();
            let pages = pages(&vector, size);
            assert_eq!(pages.len(), expected, "{streams} streams by {size}");
            assert_eq!((pages[0].after, pages[expected - 1].through), (None, None));
            let mut joined = VersionVector::new();
            for (page, next) in pages.iter().zip(pages.iter().skip(1)) {
                assert_eq!(page.through, next.after);
            }
            pages.iter().for_each(|page| joined.join(&page.entries));
            assert_eq!(joined, vector);
        }
    }

    #[test]
    fn pages_of_many_ranges_do_not_add_up() {
        let mut peer = Knowledge::default();
        let stream = |n: u32| {
            let mut origin = [0; 16];
            origin[..4].copy_from_slice(&n.to_be_bytes());
            Stream { origin: NodeId(origin), life: Life::default() }
        };
        for page in 0..20_u32 {
            let first = page * 1_000;
            let page = VectorPage {
                after: Some(stream(first).origin),
                through: Some(stream(first + 1_000).origin),
                entries: (1..=1_000).map(|n| (stream(first + n), 1)).collect(),
            };
            peer.told(&page, NodeId([0; 16]), &log(), Time::ZERO);
        }
        assert_eq!(peer.known.len(), STREAMS_MAX);
    }

    #[test]
    fn a_difference_ages_in_contact_only() {
        let mut world = crate::fx::Surroundings::new();
        let mut anti = AntiEntropy::default();
        let id = Peer { node: NodeId([1; 16]), boot: 1 };
        let at = |seconds: u64| Time::from_millis(seconds * 1_000);
        let mut age = |anti: &mut AntiEntropy, seconds| {
            anti.root_compared(id, false, &mut world.fx(at(seconds)));
            let alarmed = world.out.drain(..).any(|out| matches!(out, Output::Alarm(_)));
            (anti.differs_for(at(seconds)).as_secs(), alarmed)
        };
        assert_eq!(age(&mut anti, 0), (0, false));
        assert_eq!(age(&mut anti, 10), (10, false));
        // Down for 100 s; every attempt to reach it fails once more.
        anti.disconnected(id, at(12));
        anti.disconnected(id, at(50));
        assert_eq!(anti.differs_for(at(100)), Duration::ZERO, "who is away is not divergent");
        anti.connected(id, at(112));
        assert_eq!(age(&mut anti, 113), (13, false));
        // Short cuts do not hide a difference that stays.
        for second in 114..130 {
            anti.disconnected(id, at(second));
            anti.connected(id, at(second));
            assert_eq!(age(&mut anti, second), (second - 100, false));
        }
        assert_eq!(age(&mut anti, 130), (30, true));
        assert_eq!(age(&mut anti, 131), (31, false), "said once");
    }

    #[test]
    fn two_distant_comparisons_are_no_divergence() {
        let (mut world, mut anti) = (crate::fx::Surroundings::new(), AntiEntropy::default());
        let id = Peer { node: NodeId([1; 16]), boot: 1 };
        let alarms = [0, 40_000, 80_000, 120_000].map(|millis| {
            anti.root_compared(id, false, &mut world.fx(Time::from_millis(millis)));
            world.out.drain(..).any(|out| matches!(out, Output::Alarm(_)))
        });
        assert_eq!(alarms, [false, false, false, true]);
    }

    #[test]
    fn a_page_replaces_its_range_only() {
        let mut peer = Knowledge {
            known: [(stream(1), 5), (stream(2), 5), (stream(3), 5)].into_iter().collect(),
            ..Knowledge::default()
        };
        let page = VectorPage {
            after: Some(NodeId([1; 16])),
            through: Some(NodeId([2; 16])),
            entries: [(stream(2), 2), (stream(9), 9)].into_iter().collect(),
        };
        peer.told(&page, NodeId([0; 16]), &log(), Time::ZERO);
        let known = [(stream(1), 5), (stream(2), 2), (stream(3), 5)].into_iter().collect();
        assert_eq!(peer.known, known);
    }
}
