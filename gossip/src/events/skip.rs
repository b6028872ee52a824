//! Skipping history: a starting node with a small log does not download the events that it would evict at once.
//!
//! The node tells its limits to its peers. They answer with an *offer* instead of events: the prefix of each stream
//! that lies beyond those limits. The node accepts that prefix like a gap, with its keys, and downloads the rest.
//!
//! A node skips only once, and nothing after its join point, so a consumer that subscribes there misses no event.
//! One that brings an older cursor gets the gap that the node's retention would cause anyway.
//! If an offer stays unconfirmed, it downloads the events after all.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::causality::vector::VersionVector;
use crate::records::dropped::Dropped;
use crate::types::id::{Dot, Stream};
use crate::types::time::Time;

/// Offers grow with the peers' logs, and differ between peers. This many events of a stream are downloaded rather
/// than negotiated again.
const SLACK: u64 = 256;

#[derive(Debug, Default)]
pub(crate) struct Skip {
    is_active: bool,
    /// The join point, once it is known.
    ceiling: Option<VersionVector>,
    /// The last event to skip in each stream.
    targets: BTreeMap<Stream, u64>,
    progressed_at: Time,
}

impl Skip {
    pub(crate) fn new(is_active: bool) -> Skip {
        Skip { is_active, ..Skip::default() }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active
    }

    /// Returns whether an offer waits for its keys or for confirmation.
    pub(crate) fn is_pending(&self) -> bool {
        !self.targets.is_empty()
    }

    pub(crate) fn has_ceiling(&self) -> bool {
        self.ceiling.is_some()
    }

    pub(crate) fn set_ceiling(&mut self, join_point: VersionVector) {
        self.ceiling = Some(join_point);
    }

    /// Reduces an offer to the events that this node skips.
    pub(crate) fn limit(&mut self, offer: &mut [Dropped], now: Time) {
        if self.targets.is_empty() {
            self.progressed_at = now;
        }
        for prefix in offer {
            let seq = prefix.seq.min(self.ceiling_of(&prefix.stream));
            let target = self.targets.entry(prefix.stream).or_insert(seq);
            if seq.saturating_sub(*target) > SLACK {
                *target = seq;
            }
            prefix.seq = seq.min(*target);
        }
    }

    /// A join point lists only the newest incarnation of an origin, which implies the earlier ones.
    fn ceiling_of(&self, stream: &Stream) -> u64 {
        let Some(ceiling) = &self.ceiling else { return u64::MAX };
        match ceiling.by_origin(stream.origin).next_back() {
            Some((newest, _)) if newest.incarnation > stream.incarnation => u64::MAX,
            _ => ceiling.get(stream),
        }
    }

    /// Returns whether the events up to `last` are to be skipped.
    pub(crate) fn covers(&self, last: &Dot) -> bool {
        self.targets.get(&last.stream).is_some_and(|target| last.seq <= *target)
    }

    pub(crate) fn on_keys(&mut self, now: Time) {
        self.progressed_at = now;
    }

    /// Records a gap. It may end before the target, if a second peer has offered less.
    pub(crate) fn on_gap(&mut self, last: &Dot, now: Time) {
        if let Some(target) = self.targets.get_mut(&last.stream) {
            if target.saturating_sub(last.seq) <= SLACK {
                *target = last.seq.min(*target);
            }
            self.progressed_at = now;
        }
    }

    /// Returns whether all offered events are skipped, or the offer has made no progress for `timeout`.
    pub(crate) fn is_over(&self, local: &VersionVector, timeout: Duration, now: Time) -> bool {
        let is_reached = |(stream, seq): (&Stream, &u64)| {
            *seq == 0 || local.contains(&Dot { stream: *stream, seq: *seq })
        };
        self.is_pending()
            && (self.targets.iter().all(is_reached) || now.since(self.progressed_at) >= timeout)
    }

    pub(crate) fn targets_count(&self) -> usize {
        self.targets.len()
    }
}
