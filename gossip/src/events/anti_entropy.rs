//! Anti-entropy for events: tracks what each peer has and repairs what it is missing.
//!
//! A heartbeat carries two digests. A node that sees a different vector digest sends its version vector (a
//! *summary*, in pages). The peer replies with events, or with its own summary if it is lagging. Repair
//! follows the sender's delivery order, is bounded per peer, and continues as the peer acknowledges durable
//! events; data in flight is retransmitted only if progress stalls. Several peers repair a node that is far
//! behind, each sending one [`Part`].

mod peer;
mod replicas;

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_merkle::Digest;

use self::peer::PeerState;
use self::replicas::Handover;
use crate::causality::vector::VersionVector;
use crate::config::Config;
use crate::events::log::Log;
use crate::events::skip::Skip;
use crate::interface::effects::{Due, Effects};
use crate::interface::output::{Alarm, Class, Output};
use crate::records::event::BATCH_BYTES_MAX;
use crate::timing::{HEARTBEAT_INTERVAL_MIN, PEER_IDLE_MAX, REPAIR_LEASE, UNREACHABLE_FACTOR};
use crate::types::id::{Dot, NodeId, Peer, Stream};
use crate::types::time::Time;
use crate::wire::frame::{Body, GAPS_MAX, VectorPage};
use crate::wire::join_state::LogState;
use crate::wire::part::{PARALLEL_LAG_MIN, PARTS_MAX, Part};

#[derive(Debug, Default)]
pub(crate) struct AntiEntropy {
    peers: BTreeMap<Peer, PeerState>,
    /// The peer that last repaired this node, and the expiry of its lease.
    lease: Option<(Peer, Time)>,
    /// The peers that repair this node in parallel, ordered by their [`Part`].
    repairers: Vec<Peer>,
    pub(crate) skip: Skip,
    /// Set while this node is draining.
    handover: Option<Handover>,
}

impl AntiEntropy {
    pub(crate) fn new(config: &Config) -> AntiEntropy {
        let skip = Skip::new(config.may_skip_history && config.retention.log_limits().is_small());
        AntiEntropy { skip, ..AntiEntropy::default() }
    }

    /// Tells a peer the limits of this node's log, if it is small.
    pub(crate) fn send_limits(&self, to: Peer, fx: &mut Effects<'_>) {
        let limits = fx.config.retention.log_limits();
        if limits.is_small() {
            let is_skipping = self.skip.is_active();
            fx.send(to, Body::SmallLog { limits, is_skipping }, Class::Event);
        }
    }

    /// Records a peer with a small log, and the position before which it is offered a skip instead of events.
    pub(crate) fn on_small_log(&mut self, id: Peer, before: Option<u64>, fx: &Effects<'_>) {
        if let Some(peer) = self.peer(id, fx) {
            (peer.has_small_log, peer.skips_before) = (true, before);
        }
    }

    pub(crate) fn is_skipping(&self, id: &Peer) -> bool {
        self.peers.get(id).is_some_and(|peer| peer.skips_before.is_some())
    }

    fn peer(&mut self, peer: Peer, fx: &Effects<'_>) -> Option<&mut PeerState> {
        if !self.peers.contains_key(&peer) && self.peers.len() >= fx.config.anti_entropy.peers_max {
            return None;
        }
        let now = fx.now;
        let peer = self.peers.entry(peer).or_default();
        peer.last_seen = now;
        Some(peer)
    }

    /// Drops idle peers outside the view: a vector per peer is too costly in a large cluster.
    pub(crate) fn expire_idle(&mut self, now: Time, keep: impl Fn(&Peer) -> bool) {
        self.peers.retain(|id, peer| keep(id) || now.since(peer.last_seen) < PEER_IDLE_MAX);
    }

    pub(crate) fn connected(&mut self, id: Peer, now: Time) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.reconnected(now);
        }
    }

    /// Handles a broken connection or a failed dial. Batches in flight are considered lost.
    pub(crate) fn disconnected(&mut self, id: Peer, now: Time) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.clear_in_flight();
            peer.lost_at.get_or_insert(now);
        }
        self.repairers.retain(|peer| *peer != id);
        self.end_lease(id);
    }

    /// Lets other peers repair this node, if `id` holds the lease.
    pub(crate) fn end_lease(&mut self, id: Peer) {
        self.lease.take_if(|(holder, _)| *holder == id);
    }

    /// Returns the nodes that recently became unreachable.
    pub(crate) fn unreachable(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.lost_at.is_some()).map(|(id, _)| id.node)
    }

    pub(crate) fn send_heartbeat(
        &mut self,
        to: Peer,
        (root, vector): (Digest, Digest),
        state: LogState,
        fx: &mut Effects<'_>,
    ) {
        let now = fx.now;
        if let Some(peer) = self.peer(to, fx) {
            peer.last_heartbeat = Some(now);
        }
        fx.send(to, Body::Heartbeat { root, vector, state }, Class::Event);
    }

    pub(crate) fn may_send_heartbeat(&self, to: &Peer, now: Time) -> bool {
        let last = self.peers.get(to).and_then(|peer| peer.last_heartbeat);
        last.is_none_or(|last| now.since(last) >= HEARTBEAT_INTERVAL_MIN)
    }

    /// Returns the age of the oldest root divergence from a reachable peer, or zero.
    pub(crate) fn divergence_age(&self, now: Time) -> Duration {
        let reachable = self.peers.values().filter(|peer| peer.lost_at.is_none());
        reachable.map(|peer| peer.divergence_age(now)).max().unwrap_or_default()
    }

    /// Records a comparison of content roots. A lasting divergence raises one alarm. Only connected time
    /// counts, because a peer that is down or partitioned cannot converge.
    pub(crate) fn root_compared(&mut self, id: Peer, same: bool, fx: &mut Effects<'_>) {
        let (now, limit) = (fx.now, fx.config.anti_entropy.diverged_after);
        let Some(peer) = self.peer(id, fx) else { return };
        peer.reconnected(now);
        if same {
            (peer.divergence, peer.alarmed) = (None, false);
            return;
        }
        let age = peer.divergence_age(now);
        peer.divergence = Some((age, now));
        if age >= limit && !peer.alarmed {
            peer.alarmed = true;
            let for_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
            fx.out.push(Output::Alarm(Alarm::Diverged { peer: id, for_ms }));
        }
    }

    /// Requests repair by sending the local vector, unless another peer holds the lease. A large backlog is
    /// split among several peers.
    pub(crate) fn request_repair(
        &mut self,
        to: Peer,
        ours: (Digest, LogState),
        log: &Log,
        reply: bool,
        fx: &mut Effects<'_>,
    ) {
        let holder = self.lease.filter(|(_, until)| fx.now < *until).map(|(holder, _)| holder);
        let mut targets = vec![to];
        let mut candidates = self.select_sources(to, holder, log);
        if candidates.len() > 1 && (holder.is_none() || candidates.len() > self.repairers.len()) {
            // Rotate the assignment, so that no peer can withhold a part indefinitely.
            candidates.rotate_left(1);
            targets.clone_from(&candidates);
            self.repairers = candidates;
        } else if holder.is_some_and(|holder| holder != to) {
            return;
        } else if holder.is_none() {
            self.repairers.clear();
        }
        if holder != Some(to) {
            self.lease = Some((to, fx.now.plus(REPAIR_LEASE)));
        }
        self.send_vector(&targets, ours, log, reply, fx);
    }

    /// Sends the local vector, regardless of the lease. A draining node sends none, since it would confirm events.
    pub(crate) fn send_vector(
        &self,
        to: &[Peer],
        (root, state): (Digest, LogState),
        log: &Log,
        reply: bool,
        fx: &mut Effects<'_>,
    ) {
        if self.handover.is_some() {
            return;
        }
        let pages = pages(
            &log.incarnations.compress(&log.vector),
            fx.config.anti_entropy.summary_streams_max.max(1),
        );
        for &peer in to {
            self.send_limits(peer, fx);
            let part = self.part_of(&peer);
            for page in pages.iter().cloned() {
                fx.send(peer, Body::Summary { part, root, page, reply, state }, Class::Event);
            }
        }
    }

    /// Selects the peers to repair this node: only `to` if the backlog is small. Active repairers come first,
    /// because a repair cannot be canceled.
    fn select_sources(&self, to: Peer, holder: Option<Peer>, log: &Log) -> Vec<Peer> {
        let lag = |peer: &PeerState| missing_count(log, &peer.known);
        let max_lag = self.peers.get(&to).filter(|peer| !peer.has_small_log).map_or(0, lag);
        if max_lag < PARALLEL_LAG_MIN {
            return vec![to];
        }
        let is_eligible = |id: &Peer| {
            let peer =
                self.peers.get(id).filter(|peer| peer.lost_at.is_none() && !peer.has_small_log);
            // The lease holder may not have sent its vector.
            let may_have = |peer: &PeerState| Some(*id) == holder && peer.known.is_empty();
            *id == to || peer.is_some_and(|peer| lag(peer) >= max_lag / 2 || may_have(peer))
        };
        let active = self.repairers.iter().copied().chain(holder).chain([to]);
        let mut candidates = Vec::new();
        for id in active.chain(self.peers.keys().copied()) {
            if candidates.len() >= PARTS_MAX {
                break;
            }
            if !candidates.contains(&id) && is_eligible(&id) {
                candidates.push(id);
            }
        }
        candidates
    }

    /// Returns the part of the origins that is assigned to `peer`.
    fn part_of(&self, peer: &Peer) -> Part {
        let index = self.repairers.iter().position(|other| other == peer);
        let index = index.and_then(|index| u8::try_from(index).ok());
        let count = u8::try_from(self.repairers.len()).ok();
        index.zip(count).map_or(Part::ALL, |(index, count)| Part { index, count })
    }

    /// Grants or renews the lease of a peer whose repair brought new events.
    pub(crate) fn repaired_by(&mut self, id: Peer, now: Time) {
        let is_repairer = |holder| holder == id || self.repairers.contains(&id);
        if self.lease.is_none_or(|(holder, until)| is_repairer(holder) || now >= until) {
            self.lease = Some((id, now.plus(REPAIR_LEASE)));
        }
    }

    /// Handles a page of a peer's vector. Returns whether the page has events that are missing here.
    pub(crate) fn on_summary(
        &mut self,
        from: Peer,
        (part, page): (Part, &VectorPage),
        own: NodeId,
        log: &Log,
        fx: &mut Effects<'_>,
    ) -> bool {
        let now = fx.now;
        if let Some(peer) = self.peer(from, fx) {
            peer.apply_page(page, own, log, now);
            // Wait for the last page: until then the peer appears to be missing the remaining streams.
            if page.through.is_none() {
                peer.part = part;
                self.on_confirmation(from);
                self.send_repair(from, log, fx);
            }
        }
        !log.vector.dominates(&page.entries)
    }

    /// Records that a peer's vector digest matches. Peers in sync exchange no vectors, so this is the only
    /// evidence that the peer has every local event.
    pub(crate) fn on_equal_vector(&mut self, from: Peer, vector: &VersionVector, fx: &Effects<'_>) {
        let now = fx.now;
        let Some(peer) = self.peer(from, fx) else { return };
        if peer.known != *vector {
            peer.known = vector.clone();
            peer.prune_acked(now);
        }
        self.on_confirmation(from);
    }

    /// Handles a peer's cumulative acknowledgment of `streams`.
    pub(crate) fn on_ack(
        &mut self,
        from: Peer,
        streams: &VersionVector,
        log: &Log,
        fx: &mut Effects<'_>,
    ) {
        let now = fx.now;
        let Some(peer) = self.peer(from, fx) else { return };
        let mut has_acked = false;
        // The length of an expired stream is unknown.
        let is_unexpired = |stream: &Stream| stream.incarnation.epoch >= log.vector.horizon();
        for (stream, seq) in streams.iter().filter(|(stream, _)| is_unexpired(stream)) {
            // Clamp to the local log, so that a peer cannot grow the vector without bound.
            let seq = (*seq).min(log.vector.get(stream));
            peer.known.advance(*stream, seq);
            has_acked |= peer.ack_stream(*stream, seq, now);
        }
        // Planning scans every stream, so do it a few times per window rather than on every acknowledgment.
        let has_capacity =
            peer.has_backlog && peer.in_flight_bytes <= fx.config.anti_entropy.repair_bytes_max / 2;
        if has_acked && (has_capacity || peer.in_flight.is_empty()) {
            self.send_repair(from, log, fx);
        }
        self.on_confirmation(from);
    }

    pub(crate) fn expire(&mut self, horizon: u32) {
        self.handover.iter_mut().for_each(|handover| handover.events.raise_horizon(horizon));
        for peer in self.peers.values_mut() {
            peer.known.raise_horizon(horizon);
            peer.prune_acked(peer.last_progress);
        }
    }

    /// Returns the vector entries in which reachable peers are ahead of this node.
    pub(crate) fn entries_ahead(&self, log: &Log) -> VersionVector {
        let reachable = self.peers.values().filter(|peer| peer.lost_at.is_none());
        let known = reachable.flat_map(|peer| peer.known.iter());
        let missing = known.filter(|(stream, seq)| log.vector.get(stream) < **seq);
        missing.map(|(stream, seq)| (*stream, *seq)).collect()
    }

    /// Returns the events that a peer has reported.
    pub(crate) fn known(&self, id: &Peer) -> Option<&VersionVector> {
        self.peers.get(id).map(|peer| &peer.known)
    }

    /// Returns whether a peer's vector covers an event, or has a later incarnation of its origin.
    pub(crate) fn has_seen(&self, id: &Peer, dot: &Dot) -> bool {
        let newest = |peer: &PeerState| {
            let (stream, seq) = peer.known.by_origin(dot.stream.origin).next_back()?;
            Some((stream.incarnation, *seq))
        };
        self.peers.get(id).and_then(newest) >= Some((dot.stream.incarnation, dot.seq))
    }

    /// Sends the next window of batches that a peer is missing.
    fn send_repair(&mut self, id: Peer, log: &Log, fx: &mut Effects<'_>) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let offer = peer.skips_before.map(|end| log.prefixes(end, |stream| peer.known.get(stream)));
        if let Some(offer) = offer.filter(|offer| !offer.is_empty()) {
            peer.clear_in_flight();
            for incarnations in offer.chunks(GAPS_MAX) {
                let (lamport, incarnations) = (log.lamport, incarnations.to_vec());
                fx.send(id, Body::SkipOffer { lamport, incarnations }, Class::Event);
            }
            return;
        }
        let gaps = log.gaps(|stream| peer.sent_through(stream));
        for incarnations in gaps.chunks(GAPS_MAX) {
            let (lamport, incarnations) = (log.lamport, incarnations.to_vec());
            fx.send(id, Body::Gaps { lamport, incarnations, has_keys: true }, Class::Event);
        }
        if !gaps.is_empty() && peer.backoff_until.is_some_and(|until| fx.now < until) {
            return;
        }
        let budget = fx.config.anti_entropy.repair_bytes_max.saturating_sub(peer.in_flight_bytes);
        if budget == 0 {
            return;
        }
        let sent_through = |stream: &Stream| match peer.part.contains(&stream.origin) {
            true => peer.sent_through(stream),
            // Assigned to another repairer.
            false => u64::MAX,
        };
        let planned =
            log.plan_repair(sent_through, budget, fx.now, fx.config.anti_entropy.repair_age_min);
        let sent: u64 = planned.iter().map(|batch| batch.bytes).sum();
        peer.has_backlog = sent + BATCH_BYTES_MAX as u64 > budget;
        if planned.is_empty() {
            return;
        }
        if peer.in_flight.is_empty() {
            peer.last_progress = fx.now;
        }
        peer.in_flight_bytes += sent;
        for batch in &planned {
            peer.in_flight.insert((batch.stream, batch.last_seq), batch.bytes);
        }
        fx.stats.repaired += planned.len() as u64;
        let batches = planned.iter().map(|batch| batch.position).collect();
        fx.out.push(Output::SendEvents { to: id, batches });
        if !peer.timer_armed {
            peer.timer_armed = true;
            fx.arm(fx.config.anti_entropy.repair_timeout, Due::Repair(id));
        }
    }

    /// Handles the repair timeout and returns whether the repair has stalled. If so, the batches in flight
    /// are considered lost, and the peer's reply to the next heartbeat determines where to resume.
    pub(crate) fn check_stalled(&mut self, id: Peer, fx: &mut Effects<'_>) -> bool {
        let Some(peer) = self.peers.get_mut(&id) else { return false };
        peer.timer_armed = false;
        if peer.in_flight.is_empty() {
            return false;
        }
        let idle = fx.now.since(peer.last_progress);
        let timeout = fx.stretch_capped(fx.config.anti_entropy.repair_timeout);
        if idle >= timeout {
            peer.clear_in_flight();
            peer.backoff_until =
                Some(fx.now.plus(UNREACHABLE_FACTOR * fx.config.retention.gap_wait));
            return true;
        }
        peer.timer_armed = true;
        fx.arm(timeout.saturating_sub(idle), Due::Repair(id));
        false
    }
}

/// Splits a vector into pages of about `streams_max` entries, never splitting an origin. An empty vector
/// yields one empty page.
fn pages(vector: &VersionVector, streams_max: usize) -> Vec<VectorPage> {
    let (mut pages, mut after) = (Vec::new(), None);
    let mut entries = VersionVector::new();
    entries.raise_horizon(vector.horizon());
    let mut last: Option<NodeId> = None;
    for (stream, seq) in vector.iter() {
        if entries.len() >= streams_max && last != Some(stream.origin) {
            let mut next = VersionVector::new();
            next.raise_horizon(vector.horizon());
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

/// Counts the events that are in `known` but not in the log.
fn missing_count(log: &Log, known: &VersionVector) -> u64 {
    let ahead = known.iter().map(|(stream, seq)| seq.saturating_sub(log.vector.get(stream)));
    ahead.fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::causality::vector::STREAMS_MAX;
    use crate::types::id::Incarnation;

    fn stream(n: u8) -> Stream {
        Stream { origin: NodeId([n; 16]), incarnation: Incarnation::default() }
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
    fn peer_vector_is_bounded_across_pages() {
        let mut peer = PeerState::default();
        let stream = |n: u32| {
            let mut origin = [0; 16];
            origin[..4].copy_from_slice(&n.to_be_bytes());
            Stream { origin: NodeId(origin), incarnation: Incarnation::default() }
        };
        for page in 0..20_u32 {
            let first = page * 1_000;
            let page = VectorPage {
                after: Some(stream(first).origin),
                through: Some(stream(first + 1_000).origin),
                entries: (1..=1_000).map(|n| (stream(first + n), 1)).collect(),
            };
            peer.apply_page(&page, NodeId([0; 16]), &log(), Time::ZERO);
        }
        assert_eq!(peer.known.len(), STREAMS_MAX);
    }

    #[test]
    fn divergence_ages_only_while_connected() {
        let mut env = crate::interface::effects::TestEnv::new();
        let mut repair = AntiEntropy::default();
        let id = Peer { node: NodeId([1; 16]), boot: 1 };
        let at = |seconds: u64| Time::from_millis(seconds * 1_000);
        let mut age = |repair: &mut AntiEntropy, seconds| {
            repair.root_compared(id, false, &mut env.fx(at(seconds)));
            let alarmed = env.out.drain(..).any(|out| matches!(out, Output::Alarm(_)));
            (repair.divergence_age(at(seconds)).as_secs(), alarmed)
        };
        assert_eq!(age(&mut repair, 0), (0, false));
        assert_eq!(age(&mut repair, 10), (10, false));
        // The peer is down for 100 s, and every redial fails.
        repair.disconnected(id, at(12));
        repair.disconnected(id, at(50));
        assert_eq!(
            repair.divergence_age(at(100)),
            Duration::ZERO,
            "an offline peer is not divergent"
        );
        repair.connected(id, at(112));
        assert_eq!(age(&mut repair, 113), (13, false));
        // Brief disconnects do not hide a lasting divergence.
        for second in 114..130 {
            repair.disconnected(id, at(second));
            repair.connected(id, at(second));
            assert_eq!(age(&mut repair, second), (second - 100, false));
        }
        assert_eq!(age(&mut repair, 130), (30, true));
        assert_eq!(age(&mut repair, 131), (31, false), "the alarm is raised once");
    }

    #[test]
    fn two_distant_comparisons_raise_no_alarm() {
        let (mut env, mut repair) =
            (crate::interface::effects::TestEnv::new(), AntiEntropy::default());
        let id = Peer { node: NodeId([1; 16]), boot: 1 };
        let alarms = [0, 40_000, 80_000, 120_000].map(|millis| {
            repair.root_compared(id, false, &mut env.fx(Time::from_millis(millis)));
            env.out.drain(..).any(|out| matches!(out, Output::Alarm(_)))
        });
        assert_eq!(alarms, [false, false, false, true]);
    }

    #[test]
    fn a_page_replaces_its_range_only() {
        let mut peer = PeerState {
            known: [(stream(1), 5), (stream(2), 5), (stream(3), 5)].into_iter().collect(),
            ..PeerState::default()
        };
        let page = VectorPage {
            after: Some(NodeId([1; 16])),
            through: Some(NodeId([2; 16])),
            entries: [(stream(2), 2), (stream(9), 9)].into_iter().collect(),
        };
        peer.apply_page(&page, NodeId([0; 16]), &log(), Time::ZERO);
        let known = [(stream(1), 5), (stream(2), 2), (stream(3), 5)].into_iter().collect();
        assert_eq!(peer.known, known);
    }
}
