//! The games that have no [`Presence`](super::Presence): those that use HTTP, and those of unserved channels.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Instant;

use cairn_types::reader::Connections;

use super::usage::sanitize_prefix;
use super::{Live, LiveTable};

/// A game counts as running for this long after a request. It covers the longest long poll.
const REQUEST_SECONDS: u64 = 60;
/// Maximum number of listed unserved channels, and the maximum length of each name.
const UNSERVED_MAX: (usize, usize) = (8, 130);

/// The time of a channel's last HTTP request by a game.
pub(super) struct Requests {
    start: Instant,
    /// The first second since `start` in which that request no longer counts.
    expiry: AtomicU64,
}

impl Requests {
    pub(super) fn new(start: Instant) -> Requests {
        Requests { start, expiry: AtomicU64::new(0) }
    }

    fn note(&self, now: Instant) {
        let expiry = now.duration_since(self.start).as_secs() + REQUEST_SECONDS + 1;
        // Most requests only read, so that workers do not contend for the cache line.
        if self.expiry.load(Ordering::Relaxed) < expiry {
            self.expiry.store(expiry, Ordering::Relaxed);
        }
    }

    fn is_recent(&self, now: Instant) -> bool {
        now.duration_since(self.start).as_secs() < self.expiry.load(Ordering::Relaxed)
    }
}

/// The channels that connected games ask for in vain.
#[derive(Default)]
pub(super) struct Unserved(Mutex<BTreeMap<String, Weak<()>>>);

/// A guard that lists a game's channel as unserved until it is dropped.
pub struct UnservedGame(#[expect(dead_code, reason = "only its count matters")] Arc<()>);

impl Unserved {
    fn current(&self) -> MutexGuard<'_, BTreeMap<String, Weak<()>>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, games| games.strong_count() > 0);
        all
    }
}

impl Live {
    /// Records that a game has used the rules over HTTP.
    pub fn note_request(&self) {
        if let Some(traffic) = &self.traffic {
            traffic.usage.requests.note(Instant::now());
        }
    }
}

impl LiveTable {
    pub fn connections(&self, channel: &str) -> Connections {
        let Some(usage) = self.usage.get(channel) else { return Connections::default() };
        let state = usage.state();
        let uses = |is_shared| state.in_shared.values().any(|one| *one == is_shared);
        let has_requests = usage.requests.is_recent(Instant::now());
        Connections { in_state: uses(false), in_shared: uses(true), has_requests }
    }

    /// Returns a guard for a connected game, if this node does not serve its channel. The listeners limit their number.
    pub fn note_unserved(&self, channel: &str) -> Option<UnservedGame> {
        (!self.slots.contains_key(channel)).then(|| {
            let (mut all, name) =
                (self.unserved.current(), sanitize_prefix(channel, UNSERVED_MAX.1));
            let games = all.get(&name).and_then(Weak::upgrade).unwrap_or_default();
            all.insert(name, Arc::downgrade(&games));
            UnservedGame(games)
        })
    }

    /// Returns the sorted channels of such games.
    pub fn unserved_channels(&self) -> Vec<String> {
        self.unserved.current().keys().take(UNSERVED_MAX.0).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_request_counts_for_a_minute() {
        let start = Instant::now();
        let (requests, at) = (Requests::new(start), |ms| start + Duration::from_millis(ms));
        assert!(!requests.is_recent(start));
        requests.note(at(5_900));
        assert!(requests.is_recent(at(65_900)) && !requests.is_recent(at(66_900)));
    }
}
