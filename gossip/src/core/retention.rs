//! Retention in the core: which events are dropped or dead-lettered, and which gaps are trusted.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Core;
use super::grounds::Grounds;
use crate::causality::vector::{DotRange, STREAMS_MAX};
use crate::events::retention::Agreement;
use crate::interface::effects::{Done, Due, Effects};
use crate::interface::output::{Class, Output, Write};
use crate::records::dropped::Dropped;
use crate::records::evicted::{EvictedPage, FetchedKeys};
use crate::timing::{CHECKPOINT_INTERVAL, KEEPER_WAIT, RETENTION_MIN, UNREACHABLE_FACTOR};
use crate::types::fault::Fault;
use crate::types::id::{Dot, NodeId, Peer, Stream};
use crate::types::member::Member;
use crate::types::paged::Swapped;
use crate::wire::frame::{Body, Frame};

/// Number of age marks per retention period.
const AGE_MARKS: u32 = 64;

/// Returns the size to which a full log is reduced: a little less, so that not every append causes an eviction.
pub(super) fn after_eviction(max: u64) -> u64 {
    max - (max / 16).max(1).min(max)
}

fn checkpoint_interval(age_max: Duration) -> Duration {
    CHECKPOINT_INTERVAL.min(age_max / 8).max(Duration::from_millis(1))
}

impl Core {
    pub(crate) fn start_ages(&mut self, fx: &mut Effects<'_>) {
        self.retention.ages.start(fx.now);
        if self.events.log.has_remote_events() {
            self.retention.replicated.record_contact(fx.now);
        }
        self.schedule_checkpoint(fx);
    }

    fn schedule_checkpoint(&self, fx: &mut Effects<'_>) {
        fx.arm(checkpoint_interval(fx.config.retention.log_age_max), Due::Ages);
    }

    /// Persists the ages of the epoch and the log, and evicts expired events.
    pub(crate) fn checkpoint_ages(&mut self, fx: &mut Effects<'_>) {
        let spacing = fx.config.retention.log_age_max / AGE_MARKS;
        self.retention.ages.checkpoint(
            self.events.log.first(),
            self.events.log.next_position(),
            spacing,
            fx.now,
        );
        let (epoch, log) =
            (self.retention.epoch_age.age(fx.now), self.retention.ages.snapshot(fx.now));
        let mut writes = vec![Write::EpochAge(epoch), Write::LogAges(log)];
        writes.extend(self.retention.replicated.take_write());
        fx.persist(writes, Done::Nothing);
        self.trim(fx);
        self.retention.download.prune(&self.events.log.vector);
        self.schedule_checkpoint(fx);
    }

    /// Evicts the oldest events if the log exceeds its size or age limit.
    pub(crate) fn trim(&mut self, fx: &mut Effects<'_>) {
        if self.overlay.view.up().next().is_some() {
            self.retention.replicated.record_contact(fx.now);
        }
        let (events_max, bytes_max) =
            (fx.config.retention.log_events_max, fx.config.retention.log_bytes_max);
        let age_cutoff = self.retention.ages.older_than(fx.config.retention.log_age_max, fx.now);
        let mut first = age_cutoff;
        if self.events.log.is_full(events_max, bytes_max) && !self.is_pinned(fx) {
            let size_cutoff = self.events.log.size_cutoff(
                after_eviction(events_max),
                after_eviction(bytes_max),
                fx.now,
                RETENTION_MIN,
            );
            first = first.max(size_cutoff);
        }
        let incomplete = self.events.log.limit_keys(fx.config.retention.keys_max);
        if !incomplete.is_empty() {
            fx.persist(self.evicted_writes(incomplete).collect(), Done::Nothing);
        }
        if first > self.events.log.first() {
            first = self.protect_unreplicated(first, fx);
        }
        if first > self.events.log.first() {
            self.retention.ages.is_size_limited =
                first > age_cutoff && self.retention.ages.covers(first);
            let incarnations = self.events.log.drop_events(first);
            self.write_dropped(incarnations, Vec::new(), fx);
            fx.out.push(Output::Truncated { first: self.events.log.first() });
        }
    }

    /// Returns whether the oldest batch is local and unreplicated, which blocks eviction. This check saves a
    /// scan of on-disk index pages for each rejected publish.
    fn is_pinned(&self, fx: &Effects<'_>) -> bool {
        let mut own = self
            .events
            .log
            .own_batches(self.retention.replicated.position()..self.events.log.first() + 1);
        self.retention
            .replicated
            .isolated_for(fx.now)
            .is_some_and(|isolated| isolated < fx.config.retention.isolation_max)
            && own.any(|(_, epoch, _)| epoch >= self.events.log.vector.horizon())
    }

    /// Lowers the truncation point `first` so that unreplicated local events survive. A node that is isolated
    /// for too long instead dead-letters the events that it accepted until then, and continues as a
    /// single-node cluster.
    fn protect_unreplicated(&mut self, first: u64, fx: &mut Effects<'_>) -> u64 {
        let Some(isolated) = self.retention.replicated.isolated_for(fx.now) else { return first };
        let horizon = self.events.log.vector.horizon();
        let own = self.events.log.own_batches(self.retention.replicated.position()..first);
        let mut own = own.filter(|(_, epoch, _)| *epoch >= horizon);
        let Some(overdue) = isolated.checked_sub(fx.config.retention.isolation_max) else {
            return own.next().map_or(first, |(position, ..)| position);
        };
        // Ages are only this precise.
        let precision = fx.config.retention.log_age_max / AGE_MARKS
            + checkpoint_interval(fx.config.retention.log_age_max);
        let cutoff = self.retention.ages.older_than(overdue.saturating_sub(precision), fx.now);
        let dead_letters = own.take_while(|(position, ..)| *position < cutoff);
        let dead_letters: Vec<_> =
            dead_letters.map(|(position, _, count)| (position, count)).collect();
        self.dead_letter(&dead_letters, fx);
        first
    }

    fn write_dropped(
        &mut self,
        incarnations: Vec<Dropped>,
        keys: Vec<Swapped<FetchedKeys>>,
        fx: &mut Effects<'_>,
    ) {
        let (first, lamport) = (self.events.log.first(), self.events.log.lamport);
        let (own, displaced) =
            (self.events.log.own_ids().collect(), self.events.log.keys.take_displaced());
        let mut writes: Vec<Write> =
            self.evicted_writes(incarnations.iter().map(|gap| gap.stream)).collect();
        writes.extend(keys.into_iter().map(Write::FetchedKeys));
        writes.push(Write::Drop { first, streams: incarnations, lamport, own, displaced });
        fx.persist(writes, Done::Nothing);
    }

    fn evicted_writes(
        &self,
        streams: impl IntoIterator<Item = Stream>,
    ) -> impl Iterator<Item = Write> {
        let write =
            |stream| Some(Write::Evicted(stream, self.events.log.evicted.get(&stream)?.clone()));
        streams.into_iter().filter_map(write)
    }

    /// Handles a peer's report that it has evicted events which this node is missing.
    pub(crate) fn on_gaps(
        &mut self,
        peer: Peer,
        incarnations: Vec<Dropped>,
        lamport: u64,
        fx: &mut Effects<'_>,
    ) {
        if let Some(invalid) = incarnations.iter().find(|gap| !gap.is_valid()) {
            let reason = format!("{} up to {}", invalid.stream, invalid.seq);
            return fx.fault(peer, Fault::Malformed { subject: "gap", reason });
        }
        self.observe_lamport(lamport, Some(peer), fx);
        // Another peer may still have the events, and must be asked before the gap is accepted.
        self.sync.anti_entropy.end_lease(peer);
        if !fx.config.defects.gap_without_keys.is_on() {
            self.retention.gaps.with_keys.insert(peer);
        }
        self.accept_gaps(peer, incarnations, fx);
    }

    /// Handles the keys and topics of evicted events.
    pub(crate) fn on_evicted(&mut self, peer: Peer, pages: Vec<EvictedPage>, fx: &mut Effects<'_>) {
        if self.retention.download.receive(
            pages,
            fx.config.retention.keys_max,
            self.events.log.paging(),
        ) {
            self.sync.anti_entropy.skip.on_keys(fx.now);
            self.accept_gaps(peer, self.retention.gaps.reported_by(&peer), fx);
        }
    }

    /// Skips the gaps that are confirmed and whose keys have arrived, and requests the missing keys.
    fn accept_gaps(&mut self, peer: Peer, mut incarnations: Vec<Dropped>, fx: &mut Effects<'_>) {
        let (mut requests, mut keys, mut unconfirmed) = (Vec::new(), Vec::new(), Vec::new());
        let wait = fx.config.retention.gap_wait
            * if self.has_unreachable_peers(fx) { UNREACHABLE_FACTOR } else { 1 };
        let horizon = self.events.log.vector.horizon();
        let (mut gaps, mut is_doubtful, keepers) = (Vec::new(), false, self.keepers());
        // Oldest incarnation first, because each implies its predecessors.
        incarnations.sort_unstable_by_key(|gap| gap.stream);
        for gap in incarnations {
            let known = self.events.journal.staged.get(&gap.stream);
            let has_capacity = known > 0 || self.events.journal.staged.len() < STREAMS_MAX;
            let has_parent =
                gap.parent.is_none_or(|parent| self.events.log.vector.contains(&parent));
            let epochs = horizon..=self.retention.epoch.number;
            if !epochs.contains(&gap.stream.incarnation.epoch) || gap.seq <= known || !has_capacity
            {
                continue;
            }
            // Start all waits at once: a publisher may have a chain of hundreds of incarnations.
            self.retention.gaps.report(peer, gap, known, fx.now);
            let agreed = self.retention.gaps.agreement(&gap, known);
            if agreed.as_ref().is_some_and(|it| it.peers == 1 && fx.now.since(it.since) > wait) {
                unconfirmed.push(gap.stream);
            }
            let seq = agreed.as_ref().map_or(gap.seq, |agreed| agreed.seq);
            let grounds = self.grounds(Dot { stream: gap.stream, seq }, &keepers, fx);
            is_doubtful |= grounds == Grounds::SmallPeers;
            let trusted = agreed.filter(|agreed| {
                has_parent && self.trusts_gap(peer, &gap, (agreed, grounds), wait, fx)
            });
            let (stream, fetched) =
                (gap.stream, self.retention.download.fetched_through(&gap.stream, known));
            let ready = trusted
                .filter(|it| it.seq <= fetched || !self.retention.gaps.has_keys(&stream, it.seq));
            let Some(Agreement { seq, .. }) = ready else {
                requests.extend((fetched < gap.seq).then_some(Dot { stream, seq: fetched }));
                continue;
            };
            let range = DotRange { stream, first: known + 1, last: seq };
            keys.extend(self.events.log.record_gap(range, self.retention.download.take(&stream)));
            self.retention.gaps.resolve(&gap.stream);
            let gap = Dropped { seq, ..gap };
            self.events.log.skip(&gap);
            self.events.advanced_at = fx.now;
            self.sync.anti_entropy.skip.on_gap(&Dot { stream, seq }, fx.now);
            self.events.journal.staged.advance(gap.stream, seq);
            gaps.push(gap);
        }
        // Only for peers in the view: otherwise the publisher's reply would trigger another query.
        if self.overlay.view.contains(&peer) {
            self.query_publisher(&unconfirmed, fx);
        }
        if is_doubtful {
            self.query_keeper(&keepers, fx);
        }
        if self.retention.gaps.with_keys.contains(&peer) {
            self.retention.download.request(peer, requests, fx);
        }
        if gaps.is_empty() {
            return;
        }
        let copies = keys.iter().flat_map(|row| self.events.log.index_fetched(row)).collect();
        self.write_dropped(gaps.clone(), keys, fx);
        let streams: Vec<Stream> = gaps.iter().map(|gap| gap.stream).collect();
        fx.out.push(Output::Gap { streams: gaps, copies });
        self.events.receiver.on_staged(streams, &mut self.events.journal);
        self.on_change(fx);
        self.send_heartbeat(peer, fx);
    }

    /// Compares vectors with a running publisher whose gap only one peer reports. If all other
    /// neighbours are missing the same events, no second report would ever come.
    fn query_publisher(&mut self, streams: &[Stream], fx: &mut Effects<'_>) {
        let running = streams.iter().filter_map(|stream| {
            let member = self.overlay.membership.others().get(&stream.origin)?;
            (member.peer.boot == stream.incarnation.boot).then_some(member)
        });
        let running: Vec<&Member> =
            running.filter(|one| !self.overlay.view.contains(&one.peer)).collect();
        if let Some(member) = running.get(fx.pick(running.len())) {
            self.query(member, fx);
        }
    }

    pub(super) fn query(&self, Member { peer, addr }: &Member, fx: &mut Effects<'_>) {
        // Sending with an address opens the connection.
        let frame = Frame::new(Body::Lamport(self.events.log.lamport));
        fx.out.push(Output::Send { to: *peer, at: Some(addr.clone()), frame, class: Class::Event });
        let ours = (self.records.content.root(), self.log_state(fx.now));
        self.sync.anti_entropy.send_vector(&[*peer], ours, &self.events.log, false, fx);
    }

    /// Returns whether an unreachable peer may still have the events that others evicted.
    fn has_unreachable_peers(&self, fx: &Effects<'_>) -> bool {
        // A peer that has just reconnected may be about to send them.
        let linked = self.overlay.view.up_for(fx.config.retention.gap_wait, fx.now);
        let linked: BTreeSet<NodeId> = linked.map(|peer| peer.node).collect();
        let in_view = self.overlay.view.all().into_iter().map(|(member, _)| member.peer.node);
        let others = self.overlay.membership.others();
        let departed =
            self.sync.anti_entropy.unreachable().filter(|node| !others.contains_key(node));
        in_view.chain(departed).any(|node| !linked.contains(&node))
    }

    /// Returns whether to skip the events of a reported gap.
    ///
    /// A false gap in a live incarnation would hide its future events, and one in a local incarnation would
    /// become a causal dependency of local events. Both need a report from two peers or from the publisher.
    /// For another node's ended incarnation, one report suffices after a longer wait.
    fn trusts_gap(
        &self,
        peer: Peer,
        incarnation: &Dropped,
        (agreed, grounds): (&Agreement, Grounds),
        wait: Duration,
        fx: &Effects<'_>,
    ) -> bool {
        let Stream { origin, incarnation } = incarnation.stream;
        let (is_own, others) = (origin == self.own.node, self.overlay.membership.others());
        if is_own && incarnation.boot == self.own.boot {
            return false;
        }
        let is_live =
            others.get(&origin).is_some_and(|member| member.peer.boot == incarnation.boot);
        let is_confirmed = agreed.peers > 1 || origin == peer.node;
        let wait_max = UNREACHABLE_FACTOR * fx.config.retention.gap_wait;
        let timeout = if is_confirmed || others.len() <= 1 { wait } else { wait_max };
        // Flapping links cannot extend the wait beyond the maximum.
        let timed_out = fx.now.since(agreed.since.max(self.retention.gaps.last_connect)) >= timeout
            || fx.now.since(agreed.since) >= wait_max;
        let timed_out = match grounds {
            Grounds::Skipped => true,
            // Every new node in an old fleet has a gap, and an ephemeral node cannot afford the wait.
            Grounds::Evicted => timed_out || fx.config.is_ephemeral,
            Grounds::Refuted => false,
            Grounds::SmallFleet => timed_out,
            Grounds::SmallPeers => fx.now.since(agreed.since) >= wait_max,
            Grounds::NoKeeper => fx.now.since(agreed.since) >= KEEPER_WAIT,
        };
        (is_confirmed || !is_live && !is_own) && timed_out
    }

    pub(crate) fn expire_gaps(&mut self, horizon: u32) {
        self.retention.gaps.expire(horizon);
    }
}

impl Core {
    /// Records that a peer stores this local event.
    pub(crate) fn mark_replicated(&mut self, dot: &Dot) {
        if let Some(found) = self.events.log.locate(dot) {
            self.retention.replicated.advance(found.position + 1);
        }
    }

    /// Records that a peer stores the entire local log.
    pub(crate) fn mark_all_replicated(&mut self) {
        self.retention.replicated.advance(self.events.log.next_position());
    }

    /// Dead-letters the batches. An operator decides whether to publish them again.
    pub(crate) fn dead_letter(&mut self, batches: &[(u64, u32)], fx: &mut Effects<'_>) {
        if !batches.is_empty() {
            let positions = batches.iter().map(|(position, _)| *position).collect();
            fx.persist(vec![Write::DeadLetter { positions }], Done::Nothing);
            let events = batches.iter().map(|(_, count)| u64::from(*count)).sum();
            fx.out.push(Output::DeadLettered { events });
        }
    }
}
