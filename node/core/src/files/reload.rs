//! The state machine that puts a live version's files into effect: swap, then reload.
//!
//! One step runs at a time, so a reload never spans a swap, and versions that go live meanwhile are skipped
//! except for the last. Only a rollback does not wait: it interrupts the reload.
//!
//! A generation counts as served once its reload has ended. Commands and bake times therefore wait for it,
//! also under a leader that does not know about files. A failed reload reverts nothing. It is repeated at
//! the next generation and at the next start, but not on a timer, because the command may restart a server.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;

use crate::input::StageFault;
use crate::status::ActivationRecord;

/// The backoff after the first failed swap; each further failure doubles it.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// A step for the shell to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make the live version's files current, then call [`Reloader::on_swapped`].
    Swap,
    /// Run the reload command on the files of the last swap, then call [`Reloader::on_reloaded`].
    Reload,
    /// Kill the reload command. [`Reloader::on_reloaded`] follows as usual.
    Interrupt,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Step {
    #[default]
    Idle,
    Swapping(Digest),
    Backoff(Time),
    Reloading(Digest),
    Interrupted,
}

/// The progress of one channel's files.
#[derive(Debug, Default)]
pub struct Reloader {
    live: Option<ActivationRecord>,
    step: Step,
    /// The last generation whose swap and reload succeeded.
    effective: Option<ActivationRecord>,
    /// The failure that keeps the live generation from taking effect.
    fault: Option<StageFault>,
    swap_failures: u32,
    has_swapped: bool,
}

impl Reloader {
    /// Handles a newly live generation. `is_rollback` is true if its version was live before.
    pub fn on_activated(&mut self, record: &ActivationRecord, is_rollback: bool) -> Option<Action> {
        if self.live.replace(record.clone()).as_ref() == Some(record) {
            return None;
        }
        (self.fault, self.swap_failures) = (None, 0);
        match self.step {
            Step::Idle | Step::Backoff(_) => self.swap(),
            Step::Reloading(digest) if is_rollback && digest != record.digest => {
                self.step = Step::Interrupted;
                Some(Action::Interrupt)
            }
            Step::Swapping(_) | Step::Reloading(_) | Step::Interrupted => None,
        }
    }

    /// Handles the result of [`Action::Swap`]. `Ok(true)` means that the program must still reload the files.
    pub fn on_swapped(&mut self, result: Result<bool, StageFault>, now: Time) -> Option<Action> {
        self.has_swapped |= result.is_ok();
        let Some(digest) = self.live_digest().filter(|live| self.step == Step::Swapping(*live))
        else {
            return self.swap();
        };
        match result {
            Ok(true) => {
                (self.step, self.fault) = (Step::Reloading(digest), None);
                return Some(Action::Reload);
            }
            Ok(false) => self.finish(Ok(())),
            Err(fault) => {
                let backoff = BACKOFF_MIN.saturating_mul(2_u32.saturating_pow(self.swap_failures));
                self.swap_failures = self.swap_failures.saturating_add(1);
                self.step = Step::Backoff(now.plus(backoff.min(BACKOFF_MAX)));
                self.fault = Some(fault);
            }
        }
        None
    }

    /// Handles the result of [`Action::Reload`]. It also applies to later generations of the same version,
    /// such as a rollout's next step.
    pub fn on_reloaded(&mut self, result: Result<(), StageFault>) -> Option<Action> {
        if self.live_digest().map(Step::Reloading) != Some(self.step) {
            return self.swap();
        }
        self.finish(result);
        None
    }

    /// Returns the time at which [`Reloader::poll`] is due.
    #[must_use]
    pub fn next_poll(&self) -> Option<Time> {
        if let Step::Backoff(until) = self.step { Some(until) } else { None }
    }

    /// Repeats a failed swap once its backoff has passed.
    pub fn poll(&mut self, now: Time) -> Option<Action> {
        self.next_poll().filter(|due| *due <= now).and_then(|_| self.swap())
    }

    /// Returns whether any swap has succeeded since startup, regardless of the reload's outcome.
    #[must_use]
    pub fn has_swapped(&self) -> bool {
        self.has_swapped
    }

    /// Returns the generation to report as served, and the fault to report for generation `desired`. A
    /// generation whose reload failed is always reported together with that failure.
    #[must_use]
    pub fn report(&self, desired: u64) -> (Option<&ActivationRecord>, Option<&StageFault>) {
        let live = self.live.as_ref().filter(|live| live.generation >= desired);
        match live.and(self.fault.as_ref()) {
            Some(fault) if self.step == Step::Idle => (live, Some(fault)),
            fault => (self.effective.as_ref(), fault),
        }
    }

    /// Returns the failure of the live version's reload, if any.
    #[must_use]
    pub fn failure(&self) -> Option<&StageFault> {
        self.fault.as_ref().filter(|_| self.step == Step::Idle)
    }

    fn live_digest(&self) -> Option<Digest> {
        self.live.as_ref().map(|live| live.digest)
    }

    fn swap(&mut self) -> Option<Action> {
        self.step = Step::Swapping(self.live_digest()?);
        Some(Action::Swap)
    }

    fn finish(&mut self, result: Result<(), StageFault>) {
        if result.is_ok() {
            self.effective.clone_from(&self.live);
        }
        (self.step, self.fault) = (Step::Idle, result.err());
    }
}

#[cfg(test)]
mod tests {
    use super::Action::{Interrupt, Reload, Swap};
    use super::*;

    fn record(generation: u64, version: u8) -> ActivationRecord {
        ActivationRecord { generation, digest: Digest([version; 32]), version: version.to_string() }
    }

    fn fault() -> StageFault {
        StageFault { code: "code".to_owned(), detail: "why".to_owned() }
    }

    /// Returns the generation that is reported as served, and whether a fault is reported.
    fn reported(reloader: &Reloader, desired: u64) -> (u64, bool) {
        let (served, fault) = reloader.report(desired);
        (served.map_or(0, |served| served.generation), fault.is_some())
    }

    /// Returns a reloader with version 1 in effect and version 2 reloading.
    fn reloading() -> Reloader {
        let mut reloader = Reloader::default();
        assert_eq!(reloader.on_activated(&record(1, 1), false), Some(Swap));
        assert_eq!(reloader.on_swapped(Ok(false), Time::ZERO), None);
        assert_eq!(reloader.on_activated(&record(2, 2), false), Some(Swap));
        assert_eq!(reloader.on_swapped(Ok(true), Time::ZERO), Some(Reload));
        reloader
    }

    #[test]
    fn generation_is_served_after_reload() {
        let mut reloader = reloading();
        assert_eq!(reported(&reloader, 2), (1, false));
        assert_eq!(reloader.on_reloaded(Ok(())), None);
        assert_eq!(reported(&reloader, 2), (2, false));
        assert_eq!(reloader.on_activated(&record(2, 2), false), None);
    }

    #[test]
    fn failed_generation_is_always_reported_with_its_fault() {
        let mut reloader = reloading();
        assert_eq!(reloader.on_reloaded(Err(fault())), None);
        assert_eq!((reported(&reloader, 2), reloader.next_poll()), ((2, true), None));
        assert_eq!((reported(&reloader, 3), reloader.failure()), ((1, false), Some(&fault())));
        assert_eq!(reloader.on_activated(&record(3, 2), true), Some(Swap));
        assert_eq!(reloader.on_swapped(Ok(true), Time::ZERO), Some(Reload));
        assert_eq!(reported(&reloader, 3), (1, false));
    }

    #[test]
    fn result_applies_to_next_generation_of_same_version() {
        let mut reloader = reloading();
        assert_eq!(reloader.on_activated(&record(3, 2), true), None);
        assert_eq!(reloader.on_reloaded(Err(fault())), None);
        assert_eq!(reported(&reloader, 3), (3, true));
    }

    #[test]
    fn newer_versions_wait_and_only_the_last_is_reloaded() {
        let mut reloader = reloading();
        assert_eq!(reloader.on_activated(&record(3, 3), false), None);
        assert_eq!(reloader.on_reloaded(Err(fault())), Some(Swap));
        assert_eq!(reloader.on_activated(&record(4, 4), false), None);
        assert_eq!(reloader.on_swapped(Ok(true), Time::ZERO), Some(Swap));
        assert_eq!(reloader.on_swapped(Ok(true), Time::ZERO), Some(Reload));
        assert_eq!(reported(&reloader, 4), (1, false));
    }

    #[test]
    fn rollback_interrupts_reload() {
        let mut reloader = reloading();
        assert_eq!(reloader.on_activated(&record(3, 1), true), Some(Interrupt));
        // An interruption is not a failure, even if the interrupted version is live again.
        assert_eq!(reloader.on_activated(&record(4, 2), true), None);
        assert_eq!(reloader.on_reloaded(Err(fault())), Some(Swap));
        assert_eq!(reported(&reloader, 4), (1, false));
    }

    #[test]
    fn failed_swap_is_retried_with_backoff() {
        let (mut reloader, mut now) = (Reloader::default(), Time::ZERO);
        reloader.on_activated(&record(1, 1), false);
        for backoff_ms in [250, 500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000] {
            assert_eq!(reloader.on_swapped(Err(fault()), now), None);
            assert_eq!((reported(&reloader, 1), reloader.failure()), ((0, true), None));
            assert_eq!((reloader.poll(now), reloader.has_swapped()), (None, false));
            now = now.plus(Duration::from_millis(backoff_ms));
            assert_eq!((reloader.next_poll(), reloader.poll(now)), (Some(now), Some(Swap)));
        }
        assert_eq!(reloader.on_swapped(Ok(false), now), None);
        assert_eq!((reported(&reloader, 1), reloader.has_swapped()), ((1, false), true));
    }
}
