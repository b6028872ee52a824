//! The state machine that puts a live version's files into effect: swap, then reload.
//!
//! One step runs at a time, so a reload never spans a swap, and versions that go live meanwhile are skipped
//! except for the last. Only a rollback does not wait: it interrupts the reload, unless that retries a
//! postponed one.
//!
//! A generation counts as served once its reload has ended. Commands and bake times therefore wait for it,
//! also under a leader that does not know about files. A failed reload reverts nothing. It is retried with
//! backoff, as is one that the server postpones, and stays reported until a retry succeeds.

use cairn_gossip::Time;
use cairn_merkle::Digest;

use crate::input::StageFault;
use crate::status::ActivationRecord;
use crate::timing::{BUSY_BACKOFF, Backoff, FAILURE_BACKOFF, SWAP_BACKOFF};

/// The result of [`Action::Reload`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reload {
    Done,
    /// The server has postponed the reload, and still runs its previous files.
    Busy(StageFault),
    Failed(StageFault),
}

/// The consecutive attempts that ended in one way, with the last one's fault.
#[derive(Debug, Default)]
struct Attempts {
    count: u32,
    fault: Option<StageFault>,
}

impl Attempts {
    fn back_off(&mut self, fault: StageFault, (first, longest): Backoff, now: Time) -> Step {
        let delay = first.saturating_mul(2_u32.saturating_pow(self.count));
        *self = Attempts { count: self.count.saturating_add(1), fault: Some(fault) };
        Step::Backoff(now.plus(delay.min(longest)))
    }
}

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

/// The progress of one server's files.
#[derive(Debug, Default)]
pub struct Reloader {
    live: Option<ActivationRecord>,
    step: Step,
    /// The last generation whose swap and reload succeeded.
    effective: Option<ActivationRecord>,
    failed_swaps: Attempts,
    failed_reloads: Attempts,
    postponed: Attempts,
    has_swapped: bool,
}

impl Reloader {
    /// Handles a newly live generation. A rollback interrupts a running reload.
    pub fn on_activated(&mut self, record: &ActivationRecord, is_rollback: bool) -> Option<Action> {
        if self.live.replace(record.clone()).as_ref() == Some(record) {
            return None;
        }
        // A busy server usually answers at once, and killing the hook would leave its answer unknown.
        let interrupts = is_rollback && self.postponed.fault.is_none();
        self.reset_attempts();
        match self.step {
            Step::Idle | Step::Backoff(_) => self.swap(),
            Step::Reloading(digest) if interrupts && digest != record.digest => {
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
                (self.step, self.failed_swaps) = (Step::Reloading(digest), Attempts::default());
                return Some(Action::Reload);
            }
            Ok(false) => self.finish(),
            Err(fault) => self.step = self.failed_swaps.back_off(fault, SWAP_BACKOFF, now),
        }
        None
    }

    /// Handles the result of [`Action::Reload`]. It also applies to later generations of the same version,
    /// such as a rollout's next step.
    pub fn on_reloaded(&mut self, result: Reload, now: Time) -> Option<Action> {
        if self.live_digest().map(Step::Reloading) != Some(self.step) {
            return self.swap();
        }
        match result {
            Reload::Done => self.finish(),
            Reload::Busy(fault) => self.step = self.postponed.back_off(fault, BUSY_BACKOFF, now),
            Reload::Failed(fault) => {
                self.postponed = Attempts::default();
                self.step = self.failed_reloads.back_off(fault, FAILURE_BACKOFF, now);
            }
        }
        None
    }

    /// Returns the time at which [`Reloader::poll`] is due.
    #[must_use]
    pub fn next_poll(&self) -> Option<Time> {
        if let Step::Backoff(until) = self.step { Some(until) } else { None }
    }

    /// Repeats the swap and the reload once their backoff has passed.
    pub fn poll(&mut self, now: Time) -> Option<Action> {
        self.next_poll().filter(|due| *due <= now).and_then(|_| self.swap())
    }

    /// Repeats the swap at once, unless a step is running.
    pub fn retry(&mut self) -> Option<Action> {
        if self.is_working() { None } else { self.swap() }
    }

    /// Returns whether a swap or a reload is running.
    #[must_use]
    pub fn is_working(&self) -> bool {
        !matches!(self.step, Step::Idle | Step::Backoff(_))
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
        let transient = self.failed_swaps.fault.as_ref().or(self.postponed.fault.as_ref());
        match live.and(self.failure()) {
            Some(failure) => (live, Some(failure)),
            None => (self.effective.as_ref(), live.and(transient)),
        }
    }

    /// Returns the failure of the live version's reload, if any.
    #[must_use]
    pub fn failure(&self) -> Option<&StageFault> {
        self.failed_reloads.fault.as_ref()
    }

    fn live_digest(&self) -> Option<Digest> {
        self.live.as_ref().map(|live| live.digest)
    }

    fn swap(&mut self) -> Option<Action> {
        self.step = Step::Swapping(self.live_digest()?);
        Some(Action::Swap)
    }

    fn finish(&mut self) {
        self.effective.clone_from(&self.live);
        self.step = Step::Idle;
        self.reset_attempts();
    }

    fn reset_attempts(&mut self) {
        (self.failed_swaps, self.failed_reloads, self.postponed) = Default::default();
    }
}

/// The servers of one channel on a host. A generation is served once all of them serve it.
#[derive(Debug)]
pub struct Reloaders<'a>(pub Vec<&'a Reloader>);

impl<'a> Reloaders<'a> {
    /// Combines [`Reloader::report`]: the oldest generation, and the most severe fault.
    #[must_use]
    pub fn report(&self, desired: u64) -> (Option<&'a ActivationRecord>, Option<&'a StageFault>) {
        let mut all = self.0.clone();
        all.sort_by_key(|one| (one.failure().is_none(), one.failed_swaps.fault.is_none()));
        let served = all.iter().map(|one| one.report(desired).0);
        let oldest = served.min_by_key(|record| record.map(|record| record.generation));
        (oldest.flatten(), all.iter().find_map(|one| one.report(desired).1))
    }

    #[must_use]
    pub fn failure(&self) -> Option<&'a StageFault> {
        self.0.iter().find_map(|one| one.failure())
    }

    #[must_use]
    pub fn has_swapped(&self) -> bool {
        self.0.iter().all(|one| one.has_swapped())
    }

    /// Returns whether a reload is running or postponed.
    #[must_use]
    pub fn is_reloading(&self) -> bool {
        self.0
            .iter()
            .any(|one| matches!(one.step, Step::Reloading(_)) || one.postponed.fault.is_some())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Action::{Interrupt, Swap};
    use super::Reload::{Busy, Done, Failed};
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
        assert_eq!(reloader.on_swapped(Ok(true), Time::ZERO), Some(Action::Reload));
        reloader
    }

    #[test]
    fn generation_is_served_after_reload() {
        let mut reloader = reloading();
        assert_eq!(reported(&reloader, 2), (1, false));
        assert_eq!(reloader.on_reloaded(Done, Time::ZERO), None);
        assert_eq!(reported(&reloader, 2), (2, false));
        assert_eq!(reloader.on_activated(&record(2, 2), false), None);
    }

    #[test]
    fn failed_generation_is_always_reported_with_its_fault() {
        let mut reloader = reloading();
        assert_eq!(reloader.on_reloaded(Failed(fault()), Time::ZERO), None);
        assert_eq!(reported(&reloader, 2), (2, true));
        assert_eq!((reported(&reloader, 3), reloader.failure()), ((1, false), Some(&fault())));
        assert_eq!(reloader.on_activated(&record(3, 2), true), Some(Swap));
        assert_eq!(reloader.on_swapped(Ok(true), Time::ZERO), Some(Action::Reload));
        assert_eq!(reported(&reloader, 3), (1, false));
    }

    #[test]
    fn result_applies_to_next_generation_of_same_version() {
        let mut reloader = reloading();
        assert_eq!(reloader.on_activated(&record(3, 2), true), None);
        assert_eq!(reloader.on_reloaded(Failed(fault()), Time::ZERO), None);
        assert_eq!(reported(&reloader, 3), (3, true));
    }

    #[test]
    fn newer_versions_wait_and_only_the_last_is_reloaded() {
        let mut reloader = reloading();
        assert_eq!(reloader.on_activated(&record(3, 3), false), None);
        assert_eq!(reloader.on_reloaded(Failed(fault()), Time::ZERO), Some(Swap));
        assert_eq!(reloader.on_activated(&record(4, 4), false), None);
        assert_eq!(reloader.on_swapped(Ok(true), Time::ZERO), Some(Swap));
        assert_eq!(reloader.on_swapped(Ok(true), Time::ZERO), Some(Action::Reload));
        assert_eq!(reported(&reloader, 4), (1, false));
    }

    #[test]
    fn failed_and_postponed_reloads_stay_reported_until_a_retry_succeeds() {
        for (result, served, backoffs) in [
            (Failed(fault()), 2, [5, 10, 20, 40, 80, 160, 300]),
            (Busy(fault()), 1, [1, 2, 4, 8, 10, 10, 10]),
        ] {
            let (mut reloader, mut now) = (reloading(), Time::ZERO);
            for seconds in backoffs {
                assert_eq!(reloader.on_reloaded(result.clone(), now), None);
                now = now.plus(Duration::from_secs(seconds));
                assert_eq!((reloader.next_poll(), reloader.poll(now)), (Some(now), Some(Swap)));
                assert_eq!(reloader.on_swapped(Ok(true), now), Some(Action::Reload));
                assert_eq!(reported(&reloader, 2), (served, true));
                assert_eq!(reloader.failure().is_some(), served == 2);
            }
            reloader.on_reloaded(Done, now);
            assert_eq!((reported(&reloader, 2), reloader.next_poll()), ((2, false), None));
        }
    }

    #[test]
    fn host_reports_its_slowest_server_and_its_worst_fault() {
        let pending = StageFault { code: "pending".to_owned(), ..fault() };
        let [done, busy, failed] = [Done, Busy(pending.clone()), Failed(fault())].map(|result| {
            let mut reloader = reloading();
            reloader.on_reloaded(result, Time::ZERO);
            reloader
        });
        let old = record(1, 1);
        assert_eq!(Reloaders(vec![&done, &busy]).report(2), (Some(&old), Some(&pending)));
        assert_eq!(Reloaders(vec![&busy, &failed]).report(2), (Some(&old), Some(&fault())));
    }

    #[test]
    fn rollback_interrupts_reload() {
        let mut reloader = reloading();
        assert_eq!(reloader.on_activated(&record(3, 1), true), Some(Interrupt));
        // An interruption is not a failure, even if the interrupted version is live again.
        assert_eq!(reloader.on_activated(&record(4, 2), true), None);
        assert_eq!(reloader.on_reloaded(Failed(fault()), Time::ZERO), Some(Swap));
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
