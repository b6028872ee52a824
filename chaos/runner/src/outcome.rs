//! The results of a scenario, ready for the report.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_chaos::history::{History, Observation};
use cairn_chaos::invariant;
use cairn_gossip::{Dot, Time};

use crate::checks::Coverage;
use crate::scenario::Scenario;
use crate::violation::Finding;

/// The invariants that can be checked from outside the processes, as id and description.
pub const INVARIANTS: [(&str, &str); 8] = [
    ("I1", "no consumer gets an event twice"),
    ("I2", "every accepted event reaches every consumer"),
    ("I3", "events arrive in publisher order and in causal order"),
    ("I4", "an id identifies exactly one payload"),
    ("I5", "a retried publish returns the original id"),
    ("I9", "the generation of a channel never decreases"),
    ("I10", "all nodes converge within 30 s of the last fault"),
    ("I16", "no agent exits unexpectedly"),
];
/// The check for failed requests of games and operators. Not an invariant, because clients may retry.
pub const REQUESTS: (&str, &str) =
    ("requests", "every event and every command is eventually accepted");
/// Checked in scenarios that have a staged rollout.
pub const ROLLOUTS: (&str, &str) =
    ("rollouts", "every staged rollout ends, and its exit code agrees with what every host serves");
pub const HEALING: (&str, &str) = ("healing", "afterwards, timers fire and a release works");
/// Checked in deployments with games.
pub const GAMES: [(&str, &str); 6] = [
    (
        "C1",
        "after exit code 0, the games do what the command named, except on the silent hosts that it listed",
    ),
    ("C5", "decisions last, and a revoked key stays revoked"),
    ("C9", "a harmful version stays on its canaries, and a harmless one completes"),
    (
        "C10",
        "a rollback goes back one version, also when it is repeated, and no command undoes another by mistake",
    ),
    ("C11", "whatever is wrong for a minute is a finding, and a healed fleet has none"),
    HEALING,
];

pub(crate) const TIMED_OUT: &str = "timed out after the last fault";

#[derive(Debug)]
pub struct Outcome {
    pub scenario: Scenario,
    /// Seed for the `any` host selectors.
    pub seed: u64,
    /// Command line that reproduces the run.
    pub command: String,
    /// The executed steps, in order.
    pub timeline: Vec<StepRecord>,
    pub latencies: Vec<Latency>,
    /// Number of accepted events.
    pub published: usize,
    /// Number of deliveries over all consumers, without timer events.
    pub delivered: usize,
    /// Bytes per second sent by an idle host, if measured.
    pub idle_bytes: Option<f64>,
    /// The violations that no known limit explains.
    pub findings: Vec<Finding>,
    /// The other violations.
    pub within_limits: Vec<Finding>,
    /// Empty in a deployment without games.
    pub coverage: Coverage,
    /// The record of the run and the logs of its processes, if there are violations.
    pub logs: String,
}

/// A scenario that did not run to completion.
#[derive(Debug)]
pub struct Unfinished {
    pub scenario: Scenario,
    /// Command line that reproduces the run.
    pub command: String,
    pub reason: String,
}

/// An executed step. Times are relative to the start of the load.
#[derive(Clone, Debug)]
pub struct StepRecord {
    pub description: String,
    /// The affected hosts, if they were selected at random or by role.
    pub hosts: Vec<u8>,
    pub from: Duration,
    pub to: Duration,
    pub result: String,
    /// Whether the step is a fault, which nodes must recover from.
    pub is_fault: bool,
}

/// The delivery latency of one event.
#[derive(Clone, Copy, Debug)]
pub struct Latency {
    /// Time of the first publish attempt, relative to the start of the load.
    pub requested_at: Duration,
    /// Latency to the median consumer.
    pub median: Duration,
    /// Latency to the last consumer that received the event.
    pub last: Duration,
}

impl Outcome {
    /// Returns an outcome without steps or events.
    pub(crate) fn new(scenario: &Scenario, violations: Vec<Finding>) -> Outcome {
        let (findings, within_limits) =
            violations.into_iter().partition(|found| found.limit.is_none());
        Outcome {
            scenario: scenario.clone(),
            seed: 0,
            command: String::new(),
            timeline: Vec::new(),
            latencies: Vec::new(),
            published: 0,
            delivered: 0,
            idle_bytes: None,
            findings,
            within_limits,
            coverage: Coverage::default(),
            logs: String::new(),
        }
    }

    /// Describes each violation within a known limit, and everything that was not judged.
    pub fn excuses(&self) -> impl Iterator<Item = String> {
        let known = self.within_limits.iter().map(ToString::to_string);
        known.chain(self.coverage.unjudged().map(|reason| format!("not judged: {reason}")))
    }

    /// Whether the findings are those that the scenario expects, which is usually none.
    #[must_use]
    pub fn passed(&self) -> bool {
        let expected = &self.scenario.expected_failure;
        self.findings.iter().all(|found| expected.contains(&found.code))
            && self.missing_failure().is_none()
    }

    /// Returns the code of the expected failure, if that did not occur.
    #[must_use]
    pub fn missing_failure(&self) -> Option<&str> {
        let code = self.scenario.expected_failure.first()?;
        self.findings.iter().all(|found| found.code != *code).then_some(code)
    }

    /// Returns the time from the end of a fault until every consumer had all earlier events.
    #[must_use]
    pub fn recovery_time(&self, fault: &StepRecord) -> Duration {
        let before = self.latencies.iter().filter(|event| event.requested_at <= fault.to);
        let last = before.map(|event| event.requested_at + event.last).max().unwrap_or_default();
        last.saturating_sub(fault.to)
    }

    /// Returns a quantile of the latency to the last consumer, such as 0.5 for the median.
    #[must_use]
    pub fn latency_quantile(&self, quantile: f64) -> Option<Duration> {
        let mut times: Vec<_> = self.latencies.iter().map(|event| event.last).collect();
        times.sort();
        // The index is in range for any quantile below 1.
        times.get((times.len() as f64 * quantile) as usize).copied()
    }
}

#[must_use]
pub fn format_time(time: Duration) -> String {
    match time.as_millis() {
        ms @ 0..1_000 => format!("{ms} ms"),
        _ => format!("{:.1} s", time.as_secs_f64()),
    }
}

#[must_use]
pub fn check_invariants(history: &History) -> Vec<Finding> {
    let found = invariant::check(history).into_iter();
    found.map(|violation| Finding::new(violation.invariant, violation.to_string())).collect()
}

/// Returns the latency of each accepted event, ordered by first publish attempt.
#[must_use]
pub fn latencies(history: &History, requested: &BTreeMap<u128, Time>) -> Vec<Latency> {
    let mut deliveries: BTreeMap<Dot, Vec<Time>> = BTreeMap::new();
    let mut attempts: BTreeMap<u128, Dot> = BTreeMap::new();
    for entry in history.entries() {
        match &entry.observation {
            Observation::Delivered { dot, .. } => {
                deliveries.entry(*dot).or_default().push(entry.at)
            }
            Observation::Published { attempt, dot, .. } => {
                attempts.insert(*attempt, *dot);
            }
            _ => {}
        }
    }
    let events = attempts.iter().filter_map(|(attempt, dot)| {
        let (requested, deliveries) = (*requested.get(attempt)?, deliveries.get(dot)?);
        // Deliveries are in chronological order.
        let (median, last) = (deliveries[deliveries.len() / 2], *deliveries.last()?);
        Some(Latency {
            requested_at: requested.since(Time::ZERO),
            median: median.since(requested),
            last: last.since(requested),
        })
    });
    let mut events: Vec<_> = events.collect();
    events.sort_by_key(|event| event.requested_at);
    events
}
