//! The repair state of one peer: its known events, the batches in flight, and the age of a divergence.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::causality::vector::{STREAMS_MAX, VersionVector};
use crate::events::log::Log;
use crate::timing::AGE_STEP_MAX;
use crate::types::id::{NodeId, Stream};
use crate::types::time::Time;
use crate::wire::frame::VectorPage;
use crate::wire::part::Part;

#[derive(Debug, Default)]
pub(super) struct PeerState {
    /// Events that the peer reported as durable.
    pub(super) known: VersionVector,
    /// Whether the peer is no replica: it is draining, has left, or is reading its log.
    pub(super) is_withdrawn: bool,
    /// Sizes of the unacknowledged batches, keyed by their last dot.
    pub(super) in_flight: BTreeMap<(Stream, u64), u64>,
    pub(super) in_flight_bytes: u64,
    /// The send window could not fit everything that the peer is missing.
    pub(super) has_backlog: bool,
    /// End of the backoff after a stalled repair. It applies only while the peer is missing events that were
    /// evicted here: it has probably not accepted that gap yet, which blocks all other events.
    pub(super) backoff_until: Option<Time>,
    /// The origins whose events the peer requests from this node.
    pub(super) part: Part,
    /// Whether the peer retains less than the default, so that it may be unable to supply a part.
    pub(super) has_small_log: bool,
    /// If the peer is skipping history: the log position before which it needs only keys.
    pub(super) skips_before: Option<u64>,
    pub(super) last_progress: Time,
    pub(super) last_seen: Time,
    pub(super) timer_armed: bool,
    pub(super) last_heartbeat: Option<Time>,
    /// The age of the divergence and the time of the last comparison, if the roots differed. The age excludes
    /// disconnected time: see [`PeerState::reconnected`].
    pub(super) divergence: Option<(Duration, Time)>,
    pub(super) alarmed: bool,
    /// The time at which the peer became unreachable.
    pub(super) lost_at: Option<Time>,
}

impl PeerState {
    /// Replaces the page's range rather than merging it, because a peer that lost its disk has fewer events
    /// than before.
    pub(super) fn apply_page(&mut self, page: &VectorPage, own: NodeId, log: &Log, now: Time) {
        let inside = |node: &NodeId| {
            page.after.is_none_or(|after| *node > after)
                && page.through.is_none_or(|through| *node <= through)
        };
        let outside = self.known.iter().filter(|(stream, _)| !inside(&stream.origin));
        let mut known: VersionVector = outside.map(|(stream, seq)| (*stream, *seq)).collect();
        known.raise_horizon(page.entries.horizon());
        for (stream, seq) in log.incarnations.expand(&page.entries).iter() {
            // Bound the total over all pages. No correct peer has more streams, and an omitted entry only
            // causes a redundant send.
            if !inside(&stream.origin) || known.len() >= STREAMS_MAX {
                continue;
            }
            known.advance(*stream, *seq);
            // An incarnation's first batch identifies its predecessors. Until that batch arrives, assume that
            // the peer is ahead for this origin and send nothing. Never assume so for local events, because
            // publishers wait for confirmed replicas.
            if !log.incarnations.contains(stream) && stream.origin != own {
                log.vector
                    .by_origin(stream.origin)
                    .for_each(|(stream, seq)| known.advance(*stream, *seq));
            }
        }
        self.known = known;
        self.prune_acked(now);
    }

    pub(super) fn prune_acked(&mut self, now: Time) {
        let before = self.in_flight.len();
        let known = &self.known;
        self.in_flight.retain(|(stream, last), _| known.get(stream) < *last);
        self.in_flight_bytes = self.in_flight.values().sum();
        if self.in_flight.len() < before {
            (self.last_progress, self.backoff_until) = (now, None);
        }
    }

    /// Acknowledges one stream up to `seq`. Returns whether any of those batches was in flight.
    pub(super) fn ack_stream(&mut self, stream: Stream, seq: u64, now: Time) -> bool {
        let acked = self.in_flight.extract_if((stream, 0)..=(stream, seq), |_, _| true);
        let bytes = acked.fold(None, |sum, (_, bytes)| Some(sum.unwrap_or(0) + bytes));
        self.in_flight_bytes -= bytes.unwrap_or(0);
        if bytes.is_some() {
            (self.last_progress, self.backoff_until) = (now, None);
        }
        bytes.is_some()
    }

    pub(super) fn clear_in_flight(&mut self) {
        self.in_flight.clear();
        self.in_flight_bytes = 0;
    }

    /// Returns the last sequence number of `stream` that is acknowledged or in flight.
    pub(super) fn sent_through(&self, stream: &Stream) -> u64 {
        let in_flight = self.in_flight.range((*stream, 0)..=(*stream, u64::MAX)).next_back();
        in_flight.map_or(0, |((_, last), _)| *last).max(self.known.get(stream))
    }

    /// Marks the peer as reachable, and excludes its downtime from the divergence age.
    pub(super) fn reconnected(&mut self, now: Time) {
        if let Some(lost_at) = self.lost_at.take() {
            let downtime = now.since(lost_at);
            self.divergence = self.divergence.map(|(age, at)| (age, at.plus(downtime).min(now)));
        }
    }

    pub(super) fn divergence_age(&self, now: Time) -> Duration {
        self.divergence.map_or(Duration::ZERO, |(age, at)| age + now.since(at).min(AGE_STEP_MAX))
    }
}
