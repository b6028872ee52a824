//! Both ends of [skipping history](crate::events::skip).

use super::Core;
use super::retention::after_eviction;
use crate::causality::vector::STREAMS_MAX;
use crate::events::skip::Skip;
use crate::interface::effects::Effects;
use crate::records::dropped::Dropped;
use crate::timing::RETENTION_MIN;
use crate::types::id::Peer;
use crate::wire::log_limits::LogLimits;

impl Core {
    /// Handles the limits of a peer with a small log.
    pub(super) fn on_small_log(
        &mut self,
        peer: Peer,
        limits: LogLimits,
        is_skipping: bool,
        fx: &Effects<'_>,
    ) {
        self.retention.gaps.with_small_logs.insert(peer);
        let first_retained = is_skipping.then(|| self.first_retained_by(&limits, fx)).flatten();
        self.sync.anti_entropy.on_small_log(peer, first_retained, fx);
    }

    /// Returns the position from which a log with `limits` would retain this one, unless it would retain more.
    fn first_retained_by(&self, limits: &LogLimits, fx: &Effects<'_>) -> Option<u64> {
        let (log, ages) = (&self.events.log, &self.retention.ages);
        let by_age = log
            .older_than(limits.age, Some(ages.started_at()), fx.now)
            .max(ages.older_than(limits.age, fx.now));
        // The peer's vector would count as a replica of an event that it has skipped.
        let unconfirmed = self.events.publisher.oldest_unconfirmed();
        let unconfirmed = unconfirmed.and_then(|dot| log.locate(&dot));
        let first = by_age
            .max(log.tail_start(after_eviction(limits.events), after_eviction(limits.bytes)))
            .min(log.older_than(RETENTION_MIN, None, fx.now))
            .min(unconfirmed.map_or(u64::MAX, |found| found.position));
        (first > log.first() || fx.config.retention.log_limits().includes(limits)).then_some(first)
    }

    pub(super) fn on_skip_offer(
        &mut self,
        peer: Peer,
        mut offer: Vec<Dropped>,
        lamport: u64,
        fx: &mut Effects<'_>,
    ) {
        let skip = &mut self.sync.anti_entropy.skip;
        if skip.is_active() && skip.targets_count() < STREAMS_MAX {
            skip.limit(&mut offer, fx.now);
            offer.retain(|prefix| prefix.seq > 0);
            self.on_gaps(peer, offer, lamport, fx);
        }
    }

    /// Follows the join point, and ends the skipping. Called after every input, before a consumer can subscribe.
    pub(super) fn advance_skip(&mut self, fx: &Effects<'_>) {
        let (skip, freshness) = (&self.sync.anti_entropy.skip, &self.events.freshness);
        if !skip.is_active() {
            return;
        }
        let timeout = fx.stretch_capped(fx.config.retention.gap_wait);
        if freshness.has_caught_up() || skip.is_over(&self.events.log.vector, timeout, fx.now) {
            self.sync.anti_entropy.skip = Skip::default();
            self.retention.gaps.forget_reports();
        } else if freshness.has_join_point() && !skip.has_ceiling() {
            let join_point = self.fleet_vector();
            self.sync.anti_entropy.skip.set_ceiling(join_point);
        }
    }
}
