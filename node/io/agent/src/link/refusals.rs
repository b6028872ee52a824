//! Counts refused connections, and rate-limits their log lines.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::LinkError;
use crate::telemetry::Metrics;

/// Maximum number of tracked (address, category) pairs. At the limit all are cleared, and so logged again.
const TRACKED_MAX: usize = 1_024;
/// Interval after which a repeated refusal is logged again, with its count.
const LOG_INTERVAL: Duration = Duration::from_secs(3_600);

/// Time for which a refused node is reported after its last attempt. It retries every few seconds.
pub(super) const FOREIGN_TTL: Duration = Duration::from_secs(15);

#[derive(Debug)]
struct LogState {
    logged_at: Instant,
    /// Number of refusals since the last log line.
    count: u64,
}

/// Protocol violations by remote hosts.
pub(super) struct Refusals {
    tracked: Mutex<BTreeMap<(IpAddr, &'static str), LogState>>,
    /// The last refusal of a node of another fleet, and its time.
    foreign: Mutex<Option<(String, Instant)>>,
    metrics: Arc<Metrics>,
}

impl Refusals {
    pub(super) fn new(metrics: Arc<Metrics>) -> Refusals {
        Refusals { tracked: Mutex::default(), foreign: Mutex::default(), metrics }
    }

    pub(super) fn foreign(&self) -> Option<String> {
        let (refusal, at) = self.foreign.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        (at.elapsed() < FOREIGN_TTL).then_some(refusal)
    }

    /// Records `error` if it shows that the node at `addr` belongs to another fleet.
    pub(super) fn record_foreign(&self, addr: impl Display, error: &LinkError) {
        if matches!(error, LinkError::OtherFleet(_)) {
            *self.foreign.lock().unwrap_or_else(PoisonError::into_inner) =
                Some((format!("a node at {addr} is refused: {error}"), Instant::now()));
        }
    }

    /// Records the error that ended a connection.
    pub(super) fn record(&self, from: IpAddr, error: &LinkError) {
        let Some(fault) = error.fault() else {
            tracing::debug!(%from, %error, "gossip connection ended");
            return;
        };
        self.metrics.frame_refused();
        self.record_foreign(from, error);
        let mut tracked = self.tracked.lock().unwrap_or_else(PoisonError::into_inner);
        if tracked.len() >= TRACKED_MAX && !tracked.contains_key(&(from, fault)) {
            tracked.clear();
        }
        let now = Instant::now();
        let previous = tracked.get_mut(&(from, fault));
        let count = match previous {
            Some(tracked) if now.duration_since(tracked.logged_at) < LOG_INTERVAL => {
                tracked.count += 1;
                return;
            }
            Some(tracked) => tracked.count,
            None => 0,
        };
        tracked.insert((from, fault), LogState { logged_at: now, count: 0 });
        drop(tracked);
        let hint = error.hint().unwrap_or_default();
        tracing::warn!(%from, %error, hint, repeated = count, "gossip connection refused");
    }
}
