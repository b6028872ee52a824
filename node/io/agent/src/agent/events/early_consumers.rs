//! The consumers that ask while the event log is being read, before the event loop takes requests.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use cairn_core::{Input, NAME_BYTES_MAX};
use cairn_gossip::Time;

use crate::agent::interface::deadlines::Clock;

/// Maximum number of names. The request of a further one counts from the end of the read.
const NAMES_MAX: usize = 16_384;

/// The time of each name's first request.
pub(crate) struct EarlyConsumers {
    clock: Clock,
    /// `None` once the log is read.
    asked_at: Mutex<Option<BTreeMap<String, Time>>>,
}

impl EarlyConsumers {
    pub(crate) fn new(clock: Clock) -> EarlyConsumers {
        EarlyConsumers { clock, asked_at: Mutex::new(Some(BTreeMap::new())) }
    }

    fn lock(&self) -> MutexGuard<'_, Option<BTreeMap<String, Time>>> {
        self.asked_at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note(&self, name: &str) {
        let Some(names) = &mut *self.lock() else { return };
        if names.len() < NAMES_MAX && name.len() <= NAME_BYTES_MAX && !names.contains_key(name) {
            names.insert(name.to_owned(), self.clock.now());
            tracing::info!(consumer = name, "a consumer waits until the event log is read");
        }
    }

    /// Returns the core's input for each name, and records no later request.
    pub(crate) fn finish(&self) -> impl Iterator<Item = Input> + use<> {
        self.lock().take().into_iter().flatten().map(|(name, at)| Input::AskedEarly { name, at })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_displace_no_other_name_and_later_requests_are_not_recorded() {
        let early = EarlyConsumers::new(Clock::start());
        (0..=NAMES_MAX).for_each(|_| early.note("retrying"));
        early.note("new");
        assert_eq!(early.finish().count(), 2);
        early.note("late");
        assert_eq!(early.finish().count(), 0);
    }
}
