//! Retries after local faults, which the host causes rather than the content: no disk space, no memory, or
//! a compiler that does not start. They use exponential backoff and continue until the fault clears.
//!
//! Attempts write nothing durable, and a fault is reported to peers once, not on each attempt.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_core::{ActivationRecord, Agent, StageFault};
use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::status::DISK_CODE;

/// Backoff after the first failure. Each further failure doubles it.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
/// Maximum backoff, which bounds the recovery time once the fault clears.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Maximum backoff while games lack the files of the live version, which may be a rollback's.
const UNWRITTEN_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// The operation to retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// Stage a version that is about to be activated.
    Stage(Digest),
    /// Restore the image and machine code of a version that is recorded as live.
    Serve(ActivationRecord),
}

impl Goal {
    /// Returns whether the goal still matches the channel's live or candidate version.
    pub(crate) fn is_current(&self, core: &Agent, channel: &str, generation: u64) -> bool {
        let channels = core.channels();
        let Some(state) = channels.iter().find(|state| state.channel == channel) else {
            return false;
        };
        match self {
            Goal::Serve(record) => state.live.as_ref() == Some(record),
            Goal::Stage(digest) => state.candidate.as_ref().is_some_and(|candidate| {
                candidate.generation == generation && candidate.digest == *digest
            }),
        }
    }
}

#[derive(Debug)]
struct Attempt {
    goal: Goal,
    fault: Option<StageFault>,
    failures: u32,
    /// Time of the next attempt; `None` while an attempt is running.
    due_at: Option<Time>,
}

/// Pending retries, by channel and generation.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    attempts: BTreeMap<(String, u64), Attempt>,
}

impl Retries {
    pub(crate) fn next(&self) -> Option<Time> {
        self.attempts.values().filter_map(|attempt| attempt.due_at).min()
    }

    /// Returns the local fault that keeps a generation from going live, if any.
    pub(crate) fn fault(&self, channel: &str, generation: u64) -> Option<&StageFault> {
        self.attempts.get(&(channel.to_owned(), generation))?.fault.as_ref()
    }

    /// Schedules an immediate attempt.
    pub(crate) fn schedule(&mut self, channel: &str, generation: u64, goal: Goal, now: Time) {
        let attempt = Attempt { goal, fault: None, failures: 0, due_at: Some(now) };
        self.attempts.insert((channel.to_owned(), generation), attempt);
    }

    /// Records a failed attempt and schedules a retry. Returns whether the fault code changed.
    pub(crate) fn record_failure(
        &mut self,
        (channel, generation): (&str, u64),
        goal: Goal,
        fault: StageFault,
        now: Time,
    ) -> bool {
        let is_unwritten = matches!(goal, Goal::Serve(_)) && fault.code == DISK_CODE;
        let backoff_max = if is_unwritten { UNWRITTEN_BACKOFF_MAX } else { BACKOFF_MAX };
        let attempt = self.attempts.entry((channel.to_owned(), generation));
        let attempt = attempt.or_insert(Attempt { goal, fault: None, failures: 0, due_at: None });
        let backoff = BACKOFF_MIN.saturating_mul(2_u32.saturating_pow(attempt.failures));
        attempt.due_at = Some(now.plus(backoff.min(backoff_max)));
        attempt.failures = attempt.failures.saturating_add(1);
        let previous = attempt.fault.replace(fault);
        previous.map(|fault| fault.code) != attempt.fault.as_ref().map(|fault| fault.code.clone())
    }

    /// Cancels the backoff of all attempts for a bundle that has just been repaired.
    pub(crate) fn retry_now(&mut self, bundle: &Digest, now: Time) {
        let is_affected = |attempt: &&mut Attempt| match &attempt.goal {
            Goal::Stage(digest) => digest == bundle,
            Goal::Serve(record) => record.digest == *bundle,
        };
        for attempt in self.attempts.values_mut().filter(is_affected) {
            attempt.due_at = attempt.due_at.map(|at| at.min(now));
        }
    }

    pub(crate) fn goal(&self, channel: &str, generation: u64) -> Option<Goal> {
        Some(self.attempts.get(&(channel.to_owned(), generation))?.goal.clone())
    }

    /// Removes the retries for this generation and all earlier generations.
    pub(crate) fn clear_through(&mut self, channel: &str, generation: u64) {
        self.attempts.retain(|(name, at), _| name != channel || *at > generation);
    }

    /// Returns the attempts that are due, and marks them as running.
    pub(crate) fn take_due(&mut self, now: Time) -> Vec<(String, u64, Goal)> {
        let due =
            self.attempts.iter_mut().filter(|(_, one)| one.due_at.is_some_and(|at| at <= now));
        due.map(|((channel, generation), attempt)| {
            attempt.due_at = None;
            (channel.clone(), *generation, attempt.goal.clone())
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_is_capped_and_each_fault_is_reported_once() {
        let mut retries = Retries::default();
        let goal = Goal::Stage(Digest([1; 32]));
        let fault = |code: &str| StageFault { code: code.to_owned(), detail: "why".to_owned() };
        let mut now = Time::ZERO;
        let mut backoffs = Vec::new();
        for failure in 0..9 {
            let is_new = retries.record_failure(("a/b", 3), goal.clone(), fault("host.disk"), now);
            assert_eq!(is_new, failure == 0);
            let next = retries.next().unwrap();
            assert!(retries.take_due(Time(next.0 - 1)).is_empty());
            assert_eq!(retries.take_due(next), [("a/b".to_owned(), 3, goal.clone())]);
            assert_eq!(retries.next(), None, "one attempt at a time");
            backoffs.push(next.since(now).as_millis());
            now = next;
        }
        assert_eq!(backoffs, [250, 500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
        assert!(
            retries.record_failure(("a/b", 3), goal, fault("host.compiler"), now),
            "another fault"
        );
        assert_eq!(retries.fault("a/b", 3), Some(&fault("host.compiler")));
        assert_eq!((retries.fault("a/b", 4), retries.fault("a/c", 3)), (None, None));
        retries.clear_through("a/b", 2);
        assert!(retries.next().is_some());
        retries.clear_through("a/b", 4);
        assert!(retries.next().is_none());
    }
}
