//! Event retention: each node independently keeps the newest events, limited by age and size.
//!
//! Events are dropped from the start of the log. A peer that requests them later receives a gap, and
//! accepts it once no other peer has supplied the events for a while. Gaps are unsigned, so one peer's
//! report is not enough for a gap that could silence a publisher.
//!
//! A node keeps its own events until another node has them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::causality::vector::STREAMS_MAX;
use crate::events::log::Log;
use crate::interface::effects::{Done, Effects};
use crate::interface::output::Write;
use crate::records::dropped::Dropped;
use crate::types::id::{Dot, Peer, Stream};
use crate::types::time::Time;

/// An age checkpoint: a lower bound on the age of all entries before a log position.
#[derive(Clone, Copy, Debug)]
struct Mark {
    /// The end of the log at the checkpoint, exclusive.
    position: u64,
    at: Time,
    /// The age at `at`, carried over from an earlier boot.
    prior_age: Duration,
}

impl Mark {
    fn age(&self, now: Time) -> Duration {
        self.prior_age.saturating_add(now.since(self.at))
    }
}

/// The ages of log positions, counting only this node's uptime.
///
/// The wall clock is not used, because a jump could expire recent events.
#[derive(Debug, Default)]
pub(crate) struct Ages {
    marks: VecDeque<Mark>,
    started_at: Time,
    /// Whether the last truncation was due to the size limit rather than age.
    pub(crate) is_size_limited: bool,
}

impl Ages {
    /// Restores persisted checkpoints, clamped to `next` because a corrupt log may have been truncated there.
    pub(crate) fn recover(ages: &[(u64, Duration)], next: u64) -> Ages {
        let mark = |(position, prior_age): &(u64, Duration)| Mark {
            position: (*position).min(next),
            at: Time::ZERO,
            prior_age: *prior_age,
        };
        Ages { marks: ages.iter().map(mark).collect(), ..Ages::default() }
    }

    pub(crate) fn start(&mut self, now: Time) {
        self.marks.iter_mut().for_each(|mark| mark.at = now);
        self.started_at = now;
    }

    pub(crate) fn started_at(&self) -> Time {
        self.started_at
    }

    /// Adds a checkpoint at `next`, at most once per `spacing`, and prunes checkpoints before `first`.
    pub(crate) fn checkpoint(&mut self, first: u64, next: u64, spacing: Duration, now: Time) {
        while self.marks.get(1).is_some_and(|second| second.position <= first) {
            self.marks.pop_front();
        }
        let last = self.marks.back().copied();
        if last.is_none_or(|last| last.position < next && last.age(now) >= spacing) {
            self.marks.push_back(Mark { position: next, at: now, prior_age: Duration::ZERO });
        }
    }

    /// Returns the position before which all entries are at least `age` old.
    pub(crate) fn older_than(&self, age: Duration, now: Time) -> u64 {
        let old = self.marks.iter().rev().find(|mark| mark.age(now) >= age);
        old.map_or(0, |mark| mark.position)
    }

    /// Returns whether a checkpoint precedes `position`. A log from a release without checkpoints starts with
    /// events of unknown age.
    pub(crate) fn covers(&self, position: u64) -> bool {
        self.marks.front().is_some_and(|mark| mark.position < position)
    }

    /// Returns the approximate age of the oldest event in a log that starts at `first`.
    pub(crate) fn oldest_age(&self, first: u64, now: Time) -> Duration {
        let after = self.marks.iter().find(|mark| mark.position > first);
        after.map_or(Duration::ZERO, |mark| mark.age(now))
    }

    pub(crate) fn snapshot(&self, now: Time) -> Vec<(u64, Duration)> {
        self.marks.iter().map(|mark| (mark.position, mark.age(now))).collect()
    }
}

/// A gap that a peer has reported and that is not yet accepted.
#[derive(Clone, Copy, Debug)]
struct GapReport {
    /// The stream prefix that the peer has dropped.
    gap: Dropped,
    /// The local sequence number at the first report.
    known: u64,
    since: Time,
}

/// The intersection of several peers' gap reports.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Agreement {
    /// The sequence number up to which all reporting peers have dropped the events.
    pub(crate) seq: u64,
    /// Number of reporting peers.
    pub(crate) peers: usize,
    /// Time of the earliest report.
    pub(crate) since: Time,
}

/// Unconfirmed gaps, by reporting peer.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    claims: BTreeMap<Peer, BTreeMap<Stream, GapReport>>,
    /// The reporting peers that can supply keys.
    pub(crate) with_keys: BTreeSet<Peer>,
    /// The peers that retain less than the default.
    pub(crate) with_small_logs: BTreeSet<Peer>,
    /// The earliest time for the next query about a gap that only they report.
    pub(crate) next_query: Time,
    /// Time of the latest connection. The new peer needs time to advertise the missing events.
    pub(crate) last_connect: Time,
}

impl Gaps {
    /// Records a peer's gap report. `known` is the stream's local sequence number.
    pub(crate) fn report(&mut self, peer: Peer, gap: Dropped, known: u64, now: Time) {
        let claims = self.claims.entry(peer).or_default();
        if claims.len() >= STREAMS_MAX && !claims.contains_key(&gap.stream) {
            return;
        }
        let fresh = GapReport { gap, known, since: now };
        let claim = claims.entry(gap.stream).or_insert(fresh);
        // Progress restarts the timeout, because more events may follow.
        let since = if claim.known == known { claim.since } else { now };
        *claim = GapReport { since, ..fresh };
    }

    /// Intersects the reports that have the stream and parent of `gap`, and were received at local sequence
    /// number `known`.
    pub(crate) fn agreement(&self, gap: &Dropped, known: u64) -> Option<Agreement> {
        let reports = self.claims.values().filter_map(|claims| claims.get(&gap.stream));
        let matching =
            reports.filter(|claim| claim.known == known && claim.gap.parent == gap.parent);
        matching.fold(None, |agreement: Option<Agreement>, claim| {
            let (seq, since) = (claim.gap.seq, claim.since);
            Some(agreement.map_or(Agreement { seq, peers: 1, since }, |agreement| Agreement {
                seq: agreement.seq.min(seq),
                peers: agreement.peers + 1,
                since: agreement.since.min(since),
            }))
        })
    }

    /// Returns the peers that report a gap up to `last` or beyond.
    pub(crate) fn reporters(&self, last: Dot) -> impl Iterator<Item = &Peer> {
        let covers = move |claims: &BTreeMap<Stream, GapReport>| {
            claims.get(&last.stream).is_some_and(|claim| claim.gap.seq >= last.seq)
        };
        self.claims.iter().filter(move |(_, claims)| covers(claims)).map(|(peer, _)| peer)
    }

    pub(crate) fn forget_reports(&mut self) {
        self.claims.clear();
    }

    pub(crate) fn reported_by(&self, peer: &Peer) -> Vec<Dropped> {
        self.claims.get(peer).into_iter().flat_map(BTreeMap::values).map(|one| one.gap).collect()
    }

    /// Returns whether a peer can supply the keys of a stream up to `seq`.
    pub(crate) fn has_keys(&self, stream: &Stream, seq: u64) -> bool {
        let mut claims =
            self.with_keys.iter().filter_map(|peer| self.claims.get(peer)?.get(stream));
        claims.any(|claim| claim.gap.seq >= seq)
    }

    /// Discards all reports for `stream`.
    pub(crate) fn resolve(&mut self, stream: &Stream) {
        for claims in self.claims.values_mut() {
            claims.remove(stream);
        }
    }

    pub(crate) fn connected(&mut self, now: Time) {
        self.last_connect = now;
    }

    pub(crate) fn disconnected(&mut self, peer: &Peer) {
        self.claims.remove(peer);
        self.with_keys.remove(peer);
        self.with_small_logs.remove(peer);
    }

    pub(crate) fn expire(&mut self, horizon: u32) {
        for claims in self.claims.values_mut() {
            claims.retain(|stream, _| stream.incarnation.epoch >= horizon);
        }
    }
}

/// The log position up to which this node's events are known to be replicated to another node.
///
/// A node's stream incarnations form a chain, so a peer that has one event also has all earlier events.
///
/// The watermark is stored with the next write of the log. It gets a write of its own only if it has passed local
/// events, which a later start would otherwise take for unreplicated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicationWatermark {
    position: u64,
    /// The position of the last write, if any.
    stored: Option<u64>,
    /// The position after the last local batch, unless that is below the stored position.
    own_end: u64,
    /// Whether the stored position was already stale at the last tick.
    is_overdue: bool,
    /// The last time that another node was reachable, if ever.
    last_contact: Option<Time>,
}

impl ReplicationWatermark {
    /// Restores the watermark. A log from a release that did not persist it counts as replicated, having had
    /// days to reach its peers.
    pub(crate) fn recover(stored: Option<u64>, log: &Log) -> ReplicationWatermark {
        let next = log.next_position();
        let position = stored.unwrap_or(next).min(next);
        let own_end = log.own_batches(position..next).last().map_or(0, |(last, ..)| last + 1);
        ReplicationWatermark { position, stored, own_end, is_overdue: false, last_contact: None }
    }

    pub(crate) fn record_own_batch(&mut self, position: u64) {
        self.own_end = position + 1;
    }

    pub(crate) fn record_contact(&mut self, now: Time) {
        self.last_contact = Some(now);
    }

    /// Returns the time since another node was last reachable, if ever.
    pub(crate) fn isolated_for(&self, now: Time) -> Option<Duration> {
        self.last_contact.map(|contact| now.since(contact))
    }

    /// Returns the position before which all of this node's events are replicated.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Returns whether all of this node's events in the log are replicated.
    pub(crate) fn is_complete(&self, log: &Log) -> bool {
        self.position.max(log.first()) >= self.own_end
    }

    pub(crate) fn advance(&mut self, position: u64) {
        self.position = self.position.max(position);
    }

    /// Returns the position and event count of each unreplicated local batch below `horizon`. Such batches
    /// exist only after this node was isolated beyond the GC horizon.
    pub(crate) fn expired_unreplicated(&self, log: &Log, horizon: u32) -> Vec<(u64, u32)> {
        let own = log.own_batches(self.position..log.next_position());
        let old = own.filter(|(_, epoch, _)| *epoch < horizon);
        old.map(|(position, _, count)| (position, count)).collect()
    }

    /// Returns a write if the watermark has changed since the last call.
    pub(crate) fn take_write(&mut self) -> Option<Write> {
        self.is_overdue = false;
        let is_dirty = self.stored.replace(self.position) != Some(self.position);
        is_dirty.then_some(Write::Replicated { before: self.position })
    }

    /// Returns whether local events may lie between the stored position and the current one.
    fn is_stale(&self) -> bool {
        self.stored.is_some_and(|stored| stored < self.position.min(self.own_end))
    }

    /// Stores the watermark if it is stale.
    pub(crate) fn flush(&mut self, fx: &mut Effects<'_>) {
        if self.is_stale() {
            fx.persist(self.take_write().into_iter().collect(), Done::Nothing);
        }
    }

    /// Stores the watermark if it has been stale since the last tick. The delay saves a steady publisher the fsync.
    pub(crate) fn tick(&mut self, fx: &mut Effects<'_>) {
        if self.is_overdue {
            self.flush(fx);
        }
        self.is_overdue = self.is_stale();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::id::{Dot, Incarnation, NodeId};

    const fn hours(hours: u64) -> Duration {
        Duration::from_secs(3_600 * hours)
    }

    fn at(hour: u64) -> Time {
        Time::ZERO.plus(hours(hour))
    }

    #[test]
    fn ages_survive_restart_and_exclude_downtime() {
        let mut ages = Ages::default();
        for hour in 0..10 {
            ages.checkpoint(0, hour * 100, hours(1), at(hour));
        }
        assert_eq!(ages.older_than(hours(4), at(9)), 500);
        assert_eq!(ages.older_than(hours(40), at(9)), 0);
        let mut later = Ages::recover(&ages.snapshot(at(9)), 900);
        // Downtime does not count toward age.
        later.start(at(500));
        assert_eq!(later.older_than(hours(4), at(501)), 600);
        later.checkpoint(650, 900, hours(1), at(501));
        assert_eq!(later.oldest_age(650, at(501)), hours(3));
        assert_eq!(later.marks.front().map(|mark| mark.position), Some(600));
    }

    #[test]
    fn age_is_unknown_without_checkpoints() {
        let mut ages = Ages::recover(&[], 900);
        ages.checkpoint(0, 900, hours(1), at(0));
        assert!(!ages.covers(900) && ages.covers(901));
    }

    #[test]
    fn agreement_is_intersection_of_reported_gaps() {
        let stream = Stream { origin: NodeId([1; 16]), incarnation: Incarnation::default() };
        let gap = |seq| Dropped { stream, seq, parent: None };
        let peer = |n| Peer { node: NodeId([n; 16]), boot: 1 };
        let mut gaps = Gaps::default();
        gaps.report(peer(2), gap(900), 0, at(0));
        gaps.report(peer(2), gap(900), 0, at(1));
        let single = Agreement { seq: 900, peers: 1, since: at(0) };
        assert_eq!(gaps.agreement(&gap(900), 0), Some(single));
        // A second peer reports a shorter gap, and then some events arrive.
        gaps.report(peer(3), gap(300), 0, at(2));
        let both = Agreement { seq: 300, peers: 2, since: at(0) };
        assert_eq!(gaps.agreement(&gap(900), 0), Some(both));
        gaps.report(peer(2), gap(900), 350, at(3));
        let later = Agreement { seq: 900, peers: 1, since: at(3) };
        assert_eq!(gaps.agreement(&gap(900), 350), Some(later));
        let parent = Some(Dot { stream, seq: 1 });
        assert_eq!(gaps.agreement(&Dropped { parent, ..gap(900) }, 350), None, "different parent");
        gaps.disconnected(&peer(2));
        assert_eq!(gaps.agreement(&gap(900), 350), None);
        gaps.resolve(&stream);
        assert_eq!(gaps.agreement(&gap(900), 0), None);
    }
}
