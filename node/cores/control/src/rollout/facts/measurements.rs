//! The leader's measurements of external metrics: their schedule, and their results.
//!
//! A measurement passes a step only if it began under the step's current [challenge](super::challenge), and
//! therefore after the bake time. Whatever voids the challenge, such as a pause or a failover, voids it too.

use std::time::Duration;

use cairn_gossip::Time;

/// Maximum length of a measurement's error. The rest is cut off. A guess: a few lines of a command's output, which
/// the leader's report carries to every node.
const ERROR_CHARS_MAX: usize = 360;

/// The thresholds and the schedule of a gate. A value that equals a threshold passes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct MetricGate {
    pub min: Option<f64>,
    pub max: Option<f64>,
    /// The time between the starts of two measurements.
    pub interval: Duration,
}

/// A request to measure a gate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    pub gate: String,
    pub channel: String,
    pub version: String,
    pub baseline: String,
    /// The names of the nodes that serve `version`. Never empty.
    pub canaries: Vec<String>,
    /// Identifies the measurement.
    pub started: Time,
}

/// The values that a query returned, or its error.
pub type Reading = Result<Vec<f64>, String>;

#[derive(Debug, PartialEq)]
enum Measurement {
    Passed,
    Breached(String),
    Unknown(String),
}

impl MetricGate {
    fn judge(&self, reading: Reading) -> Measurement {
        let values = match reading {
            Ok(values) => values,
            Err(error) => {
                return Measurement::Unknown(error.chars().take(ERROR_CHARS_MAX).collect());
            }
        };
        let breach = values.iter().find_map(|&value| match (self.min, self.max) {
            (Some(min), _) if value < min => Some(format!("{value} is below the minimum of {min}")),
            (_, Some(max)) if value > max => Some(format!("{value} is above the maximum of {max}")),
            _ => None,
        });
        match breach {
            Some(reason) => Measurement::Breached(reason),
            None if values.is_empty() => Measurement::Unknown("the result is empty".to_owned()),
            None => match values.iter().find(|value| !value.is_finite()) {
                Some(value) => Measurement::Unknown(format!("the result is {value}")),
                None => Measurement::Passed,
            },
        }
    }
}

/// The measurements of one gate in one rollout. At most one runs at a time.
#[derive(Debug, Default)]
pub(crate) struct GateState {
    /// The start of the latest measurement, or before the first, the time when a canary was first seen.
    started: Option<Time>,
    /// The challenge under which the latest measurement began.
    challenge: Option<u64>,
    is_running: bool,
    /// The challenge of the latest completed measurement, if that passed.
    passed: Option<u64>,
    /// The reason why the latest completed measurement had no verdict.
    error: Option<String>,
}

impl GateState {
    /// Starts a measurement after each interval, and at once for a new challenge.
    pub(crate) fn start_if_due(
        &mut self,
        gate: &MetricGate,
        challenge: Option<u64>,
        now: Time,
    ) -> bool {
        let is_due = now.since(*self.started.get_or_insert(now)) >= gate.interval
            || (challenge.is_some() && challenge != self.challenge);
        if self.is_running || !is_due {
            return false;
        }
        (self.started, self.challenge, self.is_running) = (Some(now), challenge, true);
        true
    }

    /// Completes the running measurement, and returns its breach. Ignores a reading for an earlier rollout.
    pub(crate) fn complete(
        &mut self,
        gate: &MetricGate,
        started: Time,
        reading: Reading,
    ) -> Option<String> {
        if !self.is_running || self.started != Some(started) {
            return None;
        }
        (self.is_running, self.passed, self.error) = (false, None, None);
        match gate.judge(reading) {
            Measurement::Passed => self.passed = self.challenge,
            Measurement::Unknown(error) => self.error = Some(error),
            Measurement::Breached(reason) => return Some(reason),
        }
        None
    }

    /// Returns the latest error, or else whether `challenge` still needs a measurement.
    pub(crate) fn hold_reason(&self, challenge: Option<u64>) -> Option<String> {
        let is_pending = challenge.is_some() && self.passed != challenge;
        self.error.clone().or_else(|| is_pending.then(|| "it is being measured".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GATE: MetricGate =
        MetricGate { min: Some(1.0), max: Some(2.5), interval: Duration::from_millis(10) };

    #[test]
    fn every_value_must_be_a_number_within_the_thresholds() {
        let judge = |values: &[f64]| GATE.judge(Ok(values.to_vec()));
        let breached = |reason: &str| Measurement::Breached(reason.to_owned());
        assert_eq!(judge(&[1.0, 2.5]), Measurement::Passed);
        assert_eq!(judge(&[2.0, 0.5]), breached("0.5 is below the minimum of 1"));
        assert_eq!(judge(&[f64::NAN, f64::INFINITY]), breached("inf is above the maximum of 2.5"));
        let unbounded = MetricGate { max: None, ..GATE }.judge(Ok(vec![f64::INFINITY]));
        for verdict in
            [unbounded, judge(&[]), judge(&[2.0, f64::NAN]), GATE.judge(Err("down".into()))]
        {
            assert!(matches!(verdict, Measurement::Unknown(_)), "{verdict:?}");
        }
    }

    #[test]
    fn only_the_latest_measurement_under_the_current_challenge_passes() {
        let (mut state, at) = (GateState::default(), Time::from_millis);
        assert!(!state.start_if_due(&GATE, None, at(0)));
        assert!(state.start_if_due(&GATE, None, at(10)));
        assert!(!state.start_if_due(&GATE, Some(7), at(11)), "one is running");
        state.complete(&GATE, at(10), Ok(vec![2.0]));
        assert!(state.hold_reason(Some(7)).is_some(), "it began during the bake time");

        assert!(state.start_if_due(&GATE, Some(7), at(12)));
        assert_eq!(state.complete(&GATE, at(3), Ok(vec![9.0])), None, "of another rollout");
        state.complete(&GATE, at(12), Ok(vec![2.0]));
        assert!(state.hold_reason(Some(7)).is_none() && state.hold_reason(Some(8)).is_some());

        assert!(!state.start_if_due(&GATE, Some(7), at(21)));
        assert!(state.start_if_due(&GATE, Some(7), at(22)));
        state.complete(&GATE, at(22), Err("down".into()));
        assert_eq!(state.hold_reason(Some(7)).as_deref(), Some("down"));
    }
}
