//! The results of a scenario, ready for the report.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_chaos::history::{History, Observation};
use cairn_chaos::invariant;
use cairn_gossip::{Dot, Time};

use super::scenario::Scenario;

/// What can be judged from outside of real processes, with the invariant's number.
pub const PROMISES: [(&str, &str); 8] = [
    ("I1", "no consumer gets an event twice"),
    ("I2", "every accepted event reaches every consumer"),
    ("I3", "events come in their publisher's order, and after what they follow from"),
    ("I4", "one id stands for one payload"),
    ("I5", "a repeated publication gets its first id"),
    ("I9", "the generation of a channel never decreases"),
    ("I10", "when faults are over, all nodes agree within 30 s"),
    ("I16", "no agent ends by itself"),
];
/// For what games and operators asked for in vain. No invariant: they may try again.
pub const REQUESTS: (&str, &str) =
    ("requests", "every event and every command is accepted in the end");
/// Checked in scenarios that have a staged rollout.
pub const ROLLOUTS: (&str, &str) =
    ("rollouts", "every staged rollout ends, and its exit code agrees with what every host serves");

/// One run of a scenario.
#[derive(Debug)]
pub struct Outcome {
    /// The scenario.
    pub scenario: Scenario,
    /// What drew the hosts that are named by `any`.
    pub seed: u64,
    /// What repeats it.
    pub command: String,
    /// What was done, in order.
    pub marks: Vec<Mark>,
    /// How events spread.
    pub spread: Vec<Spread>,
    /// Events that were accepted.
    pub published: usize,
    /// Events that consumers were given, together.
    pub delivered: usize,
    /// Bytes a second that a host sent at rest, when that was measured.
    pub rest_bytes: Option<f64>,
    /// Broken promises.
    pub findings: Vec<Finding>,
}

/// A scenario that could not be run to its end.
#[derive(Debug)]
pub struct Unfinished {
    /// The scenario.
    pub scenario: Scenario,
    /// What repeats it.
    pub command: String,
    /// What went wrong.
    pub why: String,
}

/// Something that was done. Times are since the load began.
#[derive(Clone, Debug)]
pub struct Mark {
    /// What, in words.
    pub what: String,
    /// To whom, where the seed drew the hosts or the step names a role.
    pub drawn: Vec<u8>,
    /// When it began.
    pub from: Duration,
    /// When it was over.
    pub to: Duration,
    /// What came of it.
    pub came: String,
    /// Whether it was a fault, which nodes must recover from.
    pub is_fault: bool,
}

/// One event. Times are since the load began.
#[derive(Clone, Copy, Debug)]
pub struct Spread {
    /// When its game wanted to publish it.
    pub asked: Duration,
    /// Until half of the consumers had it.
    pub median: Duration,
    /// Until all had it that ever got it.
    pub last: Duration,
}

/// A broken promise.
#[derive(Clone, Debug)]
pub struct Finding {
    /// Which one.
    pub promise: String,
    /// How that showed.
    pub message: String,
}

impl Outcome {
    /// Whether everything held.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.findings.is_empty()
    }

    /// After the end of a fault: until every consumer had all events from before.
    #[must_use]
    pub fn recovery(&self, fault: &Mark) -> Duration {
        let before = self.spread.iter().filter(|event| event.asked <= fault.to);
        let last = before.map(|event| event.asked + event.last).max().unwrap_or_default();
        last.saturating_sub(fault.to)
    }

    /// A share of the events' times to their last consumer: 0.5 for the median.
    #[must_use]
    pub fn last_consumer(&self, share: f64) -> Option<Duration> {
        let mut times: Vec<_> = self.spread.iter().map(|event| event.last).collect();
        times.sort();
        // An index below the length, as the share is below 1.
        times.get((times.len() as f64 * share) as usize).copied()
    }
}

/// A length of time for people.
#[must_use]
pub fn show(time: Duration) -> String {
    match time.as_millis() {
        ms @ 0..1_000 => format!("{ms} ms"),
        _ => format!("{:.1} s", time.as_secs_f64()),
    }
}

/// Judges a history by every invariant.
#[must_use]
pub fn judge(history: &History) -> Vec<Finding> {
    let found = invariant::check(history).into_iter();
    found
        .map(|violation| Finding {
            promise: violation.invariant.to_owned(),
            message: violation.to_string(),
        })
        .collect()
}

/// How each accepted event spread, in the order in which games asked for them.
#[must_use]
pub fn spread(history: &History, asked: &BTreeMap<u128, Time>, began: Time) -> Vec<Spread> {
    let mut given: BTreeMap<Dot, Vec<Time>> = BTreeMap::new();
    let mut attempts: BTreeMap<u128, Dot> = BTreeMap::new();
    for entry in history.entries() {
        match &entry.observation {
            Observation::Delivered { dot, .. } => given.entry(*dot).or_default().push(entry.at),
            Observation::Published { attempt, dot, .. } => {
                attempts.insert(*attempt, *dot);
            }
            _ => {}
        }
    }
    let events = attempts.iter().filter_map(|(attempt, dot)| {
        let (asked, given) = (*asked.get(attempt)?, given.get(dot)?);
        // Deliveries are in the order of their times.
        let (median, last) = (given[given.len() / 2], *given.last()?);
        Some(Spread {
            asked: asked.since(began),
            median: median.since(asked),
            last: last.since(asked),
        })
    });
    let mut events: Vec<_> = events.collect();
    events.sort_by_key(|event| event.asked);
    events
}
