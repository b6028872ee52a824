//! A program's crashes on all nodes, without a clean ending between them. They count where the baseline is too
//! small for a [comparison](crate::statistics::crash_share), as when most servers idle until they are allocated.

use std::time::Duration;

use cairn_gossip::Time;

use crate::facts::runs::{Counts, Kind, MATCHES_MIN};
use crate::statistics::crash_streak;
use crate::timing::{BURST, quiet_time};

/// So many crashes in a row are a finding. Beside a baseline without crashes, chance explains none, so this alone
/// sets the length. The value is a guess.
const CRASHES_MIN: u64 = 5;

#[derive(Debug)]
pub(super) struct Streak {
    pub(super) crashed: u64,
    failed: u64,
    bursts: u32,
    /// Whether it has crashes whose times are unknown, as on a controller that has restarted.
    pub(super) is_inherited: bool,
    first_at: Time,
    burst_at: Time,
    pub(super) last_at: Time,
    /// The baseline before it.
    baseline: Counts,
    kind: Kind,
}

impl Streak {
    pub(super) fn new(kind: Kind, baseline: Counts, now: Time) -> Streak {
        Streak {
            crashed: 0,
            failed: 0,
            bursts: 1,
            is_inherited: false,
            first_at: now,
            burst_at: now,
            last_at: now,
            baseline,
            kind,
        }
    }

    fn plays_matches(&self, baseline: Counts) -> bool {
        self.kind == Kind::Match || baseline.shows_matches()
    }

    pub(super) fn add(&mut self, crashed: u64, failed: u64, now: Time) {
        self.crashed = self.crashed.saturating_add(crashed);
        self.failed = self.failed.saturating_add(failed);
        self.last_at = now;
        if now.since(self.burst_at) >= BURST {
            self.bursts = self.bursts.saturating_add(1);
            self.burst_at = now;
        }
    }

    /// Returns whether most runs have crashed on the baseline too since it began.
    pub(super) fn is_outage(&self, baseline: Counts) -> bool {
        let concurrent = baseline.without(self.baseline);
        concurrent.crashed >= 2 && !concurrent.is_mostly_clean()
    }

    /// Returns the share of the baseline's runs that crash in the same way, unless that is how they normally end.
    pub(super) fn usual_share(&self, baseline: Counts, servers: u64) -> Option<f64> {
        // Earlier deploys may have killed more idle servers than matches have ended.
        if baseline.is_mostly_clean() || self.kind == Kind::Match {
            return (!self.is_outage(baseline)).then(|| baseline.share());
        }
        // Endings by a signal excuse no error status, and a scale-in excuses nothing.
        let is_unlike = if self.failed > self.crashed / 2 {
            baseline.without(self.baseline).failed < 2
        } else {
            baseline.crashed < servers.min(MATCHES_MIN) && !self.is_outage(baseline)
        };
        let share = baseline.failed as f64 / baseline.ended() as f64;
        (is_unlike && share <= 0.5).then_some(share)
    }

    /// Returns whether a bake time without a crash is not enough, because the replacements may only be idle. One
    /// deploy of long-lived servers needs no more than that. It ends each once, and may briefly double their number.
    pub(super) fn needs_proof(&self, baseline: Counts, servers: u64) -> bool {
        let bursts = if self.is_inherited { self.crashed } else { self.bursts.into() };
        self.plays_matches(baseline)
            || bursts >= CRASHES_MIN && self.crashed.saturating_mul(2) < servers
            || bursts >= 2 && (self.failed >= 2 || self.crashed > servers.saturating_mul(2))
    }

    /// Returns the mean time between its crashes.
    pub(super) fn interval(&self) -> Duration {
        self.last_at.since(self.first_at) / self.bursts
    }

    /// Outside rollouts, a rolling deploy is the likelier cause of a few crashes.
    pub(super) fn is_finding(
        &self,
        baseline: Counts,
        servers: u64,
        is_in_rollout: bool,
        now: Time,
    ) -> bool {
        let outlasts_deploy = self.crashed >= servers.saturating_add(3)
            && (self.plays_matches(baseline) || self.failed >= CRASHES_MIN);
        self.crashed >= CRASHES_MIN
            && self
                .usual_share(baseline, servers)
                .is_some_and(|share| crash_streak::is_improbable(self.crashed, share))
            && now.since(self.last_at) < quiet_time(self.interval())
            && (outlasts_deploy || is_in_rollout && u64::from(self.bursts) >= CRASHES_MIN)
    }
}
