//! Counts refused connections, and rate-limits their log lines.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::LinkError;
use crate::telemetry::Metrics;

/// Kinds of refusals that are told apart; beyond it all are forgotten, and said once more.
const KNOWN_MAX: usize = 1_024;
/// After this long the same refusal is said again, with its count.
const AGAIN_AFTER: Duration = Duration::from_secs(3_600);

/// How long a node of another fleet is reported after its last attempt. It tries every few seconds.
pub(super) const FOREIGN_FOR: Duration = Duration::from_secs(15);

#[derive(Debug)]
struct Known {
    said: Instant,
    /// How often since then.
    count: u64,
}

/// Everything that others did wrong on links.
pub(super) struct Refusals {
    known: Mutex<BTreeMap<(IpAddr, &'static str), Known>>,
    /// The last refusal of a node of another fleet, and its time.
    foreign: Mutex<Option<(String, Instant)>>,
    metrics: Arc<Metrics>,
}

impl Refusals {
    pub(super) fn new(metrics: Arc<Metrics>) -> Refusals {
        Refusals { known: Mutex::default(), foreign: Mutex::default(), metrics }
    }

    pub(super) fn foreign(&self) -> Option<String> {
        let (refusal, at) = self.foreign.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        (at.elapsed() < FOREIGN_FOR).then_some(refusal)
    }

    /// Remembers `error` if it says that the node at `addr` belongs to another fleet.
    pub(super) fn note_foreign(&self, addr: impl Display, error: &LinkError) {
        if matches!(error, LinkError::OtherFleet(_)) {
            *self.foreign.lock().unwrap_or_else(PoisonError::into_inner) =
                Some((format!("a node at {addr} is refused: {error}"), Instant::now()));
        }
    }

    /// A connection ended for this reason.
    pub(super) fn note(&self, from: IpAddr, error: &LinkError) {
        let Some(fault) = error.fault() else {
            tracing::debug!(%from, %error, "gossip connection ended");
            return;
        };
        self.metrics.frame_refused();
        self.note_foreign(from, error);
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= KNOWN_MAX && !known.contains_key(&(from, fault)) {
            known.clear();
        }
        let now = Instant::now();
        let before = known.get_mut(&(from, fault));
        let count = match before {
            Some(known) if now.duration_since(known.said) < AGAIN_AFTER => {
                known.count += 1;
                return;
            }
            Some(known) => known.count,
            None => 0,
        };
        known.insert((from, fault), Known { said: now, count: 0 });
        drop(known);
        let hint = error.hint().unwrap_or_default();
        tracing::warn!(%from, %error, hint, repeated = count, "gossip connection refused");
    }
}
