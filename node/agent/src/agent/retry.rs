//! Retries after local faults, which the host causes rather than the content: no disk space, no memory, or
//! a compiler that does not start. They use exponential backoff and continue until the fault clears.
//!
//! Attempts write nothing durable, and a fault is reported to peers once, not on each attempt.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_core::{ActivationRecord, Agent, StageFault};
use cairn_gossip::Time;
use cairn_merkle::Digest;

/// Pause after the first failure; each further one doubles it.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// The longest pause: nobody waits longer than that once the fault is over.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// What is tried again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    /// To stage a version that is to go live.
    Stage(Digest),
    /// To serve a version that is live on record: to games that map files too, and as machine code.
    Serve(ActivationRecord),
}

impl Goal {
    /// Whether the channel has not gone on to something else.
    pub(super) fn is_wanted(&self, core: &Agent, channel: &str, generation: u64) -> bool {
        let channels = core.channels();
        let Some(known) = channels.iter().find(|known| known.channel == channel) else {
            return false;
        };
        match self {
            Goal::Serve(record) => known.live.as_ref() == Some(record),
            Goal::Stage(digest) => known.candidate.as_ref().is_some_and(|candidate| {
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
    /// `None` while one is under way.
    at: Option<Time>,
}

/// What is tried again, by channel and generation.
#[derive(Debug, Default)]
pub(super) struct Retries {
    attempts: BTreeMap<(String, u64), Attempt>,
}

impl Retries {
    /// When the next attempt is due.
    pub(super) fn next(&self) -> Option<Time> {
        self.attempts.values().filter_map(|attempt| attempt.at).min()
    }

    /// Why a generation is not live yet, if this machine is at fault.
    pub(super) fn fault(&self, channel: &str, generation: u64) -> Option<&StageFault> {
        self.attempts.get(&(channel.to_owned(), generation))?.fault.as_ref()
    }

    /// Something is to be done as soon as there is time for it.
    pub(super) fn soon(&mut self, channel: &str, generation: u64, goal: Goal, now: Time) {
        let attempt = Attempt { goal, fault: None, failures: 0, at: Some(now) };
        self.attempts.insert((channel.to_owned(), generation), attempt);
    }

    /// An attempt failed. Says whether that is news.
    pub(super) fn failed(
        &mut self,
        (channel, generation): (&str, u64),
        goal: Goal,
        fault: StageFault,
        now: Time,
    ) -> bool {
        let attempt = self.attempts.entry((channel.to_owned(), generation));
        let attempt = attempt.or_insert(Attempt { goal, fault: None, failures: 0, at: None });
        let pause = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(attempt.failures));
        attempt.at = Some(now.plus(pause.min(PAUSE_MAX)));
        attempt.failures = attempt.failures.saturating_add(1);
        let before = attempt.fault.replace(fault);
        before.map(|fault| fault.code) != attempt.fault.as_ref().map(|fault| fault.code.clone())
    }

    /// A bundle is whole again: nothing is to be waited for.
    pub(super) fn hurry(&mut self, bundle: &Digest, now: Time) {
        let concerned = |attempt: &&mut Attempt| match &attempt.goal {
            Goal::Stage(digest) => digest == bundle,
            Goal::Serve(record) => record.digest == *bundle,
        };
        for attempt in self.attempts.values_mut().filter(concerned) {
            attempt.at = attempt.at.map(|at| at.min(now));
        }
    }

    /// What an attempt that ended was for.
    pub(super) fn goal(&self, channel: &str, generation: u64) -> Option<Goal> {
        Some(self.attempts.get(&(channel.to_owned(), generation))?.goal.clone())
    }

    /// This generation and the ones before it need nothing any more.
    pub(super) fn settled(&mut self, channel: &str, generation: u64) {
        self.attempts.retain(|(name, at), _| name != channel || *at > generation);
    }

    /// The attempts that are due; they count as under way from now on.
    pub(super) fn due(&mut self, now: Time) -> Vec<(String, u64, Goal)> {
        let due = self.attempts.iter_mut().filter(|(_, one)| one.at.is_some_and(|at| at <= now));
        due.map(|((channel, generation), attempt)| {
            attempt.at = None;
            (channel.clone(), *generation, attempt.goal.clone())
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_to_a_limit_and_a_fault_is_news_once() {
        let mut retries = Retries::default();
        let goal = Goal::Stage(Digest([1; 32]));
        let fault = |code: &str| StageFault { code: code.to_owned(), detail: "why".to_owned() };
        let mut now = Time::ZERO;
        let mut pauses = Vec::new();
        for failure in 0..9 {
            let is_news = retries.failed(("a/b", 3), goal.clone(), fault("host.disk"), now);
            assert_eq!(is_news, failure == 0);
            let next = retries.next().unwrap();
            assert!(retries.due(Time(next.0 - 1)).is_empty());
            assert_eq!(retries.due(next), [("a/b".to_owned(), 3, goal.clone())]);
            assert_eq!(retries.next(), None, "one attempt at a time");
            pauses.push(next.since(now).as_millis());
            now = next;
        }
        assert_eq!(pauses, [250, 500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
        assert!(retries.failed(("a/b", 3), goal, fault("host.compiler"), now), "another fault");
        assert_eq!(retries.fault("a/b", 3), Some(&fault("host.compiler")));
        assert_eq!((retries.fault("a/b", 4), retries.fault("a/c", 3)), (None, None));
        retries.settled("a/b", 2);
        assert!(retries.next().is_some());
        retries.settled("a/b", 4);
        assert!(retries.next().is_none());
    }
}
