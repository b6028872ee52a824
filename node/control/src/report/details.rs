//! Keeps a report's counters out of the record that every node receives.
//!
//! Counters and confirmations change all the time during a rollout, and only controllers decide by them. They
//! go to the controllers as [details](cairn_gossip::Input::SetStatusDetails), and the gossiped record keeps
//! their earlier values. It takes over the current ones with every incident, so no failure depends on details,
//! and after a delay, so a loss only postpones a step.

use std::time::Duration;

use cairn_gossip::Time;

use super::{Participation, Report};
use crate::games::{History, Measurements, Tally};

/// Number of reporting intervals for which the record's counters may be outdated.
const COUNTER_INTERVALS: u32 = 10;
const CONFIRMATION_DELAY_MIN: Duration = Duration::from_secs(2);

/// Returns the time after which a confirmation that the leader still asks for is gossiped.
pub(crate) fn confirmation_delay(report_interval: Duration) -> Duration {
    report_interval.max(CONFIRMATION_DELAY_MIN)
}

/// The report that this node gossips.
#[derive(Debug, Default)]
pub(crate) struct Record {
    report: Report,
    /// The time since which the record has lacked some detail.
    outdated_since: Option<Time>,
    /// The time since which it has lacked a confirmation.
    unconfirmed_since: Option<Time>,
}

impl Record {
    pub(crate) fn report(&self) -> &Report {
        &self.report
    }

    /// Follows the `current` report, and returns whether the record has changed. Without a reporting
    /// `interval`, details cannot be sent, and the record is the whole report.
    pub(crate) fn update(
        &mut self,
        current: &Report,
        interval: Option<Duration>,
        now: Time,
    ) -> bool {
        let mut record = current.clone();
        if let Some(interval) = interval.filter(|_| !has_incident(current, &self.report)) {
            keep_details(&mut record, &self.report);
            let mut parts = current.rollouts.iter().zip(&record.rollouts);
            let is_unconfirmed = parts.any(|(new, old)| {
                new.measured.confirmed.iter().any(|one| !old.measured.confirmed.contains(one))
            });
            let wait = |since: &mut Option<Time>, is_waiting: bool| {
                *since = is_waiting.then(|| since.unwrap_or(now));
                now.since(since.unwrap_or(now))
            };
            let outdated = wait(&mut self.outdated_since, record != *current);
            let unconfirmed = wait(&mut self.unconfirmed_since, is_unconfirmed);
            if outdated >= interval * COUNTER_INTERVALS
                || unconfirmed >= confirmation_delay(interval)
            {
                record.clone_from(current);
            }
        }
        if record == *current {
            (self.outdated_since, self.unconfirmed_since) = (None, None);
        }
        std::mem::replace(&mut self.report, record) != self.report
    }
}

/// Returns whether `new` has a fact that is judged together with the counters, and that `old` lacks.
fn has_incident(new: &Report, old: &Report) -> bool {
    let incidents = |history: &History| -> Tally { history.0.iter().map(|one| one.1).sum() };
    let in_history = new.games.iter().any(|one| {
        let known = old.games.iter().find(|known| known.channel == one.channel);
        let known = known.map(|known| incidents(&known.history)).unwrap_or_default();
        incidents(&one.history).has_other_incidents(known)
    });
    let none = Measurements::default();
    let in_rollouts = new.rollouts.iter().any(|Participation { channel, measured, .. }| {
        let known = old.rollout(channel).map_or(&none, |known| &known.measured);
        measured.canary.has_other_incidents(known.canary)
            || measured.baseline.has_other_incidents(known.baseline)
            || measured.probe_error != known.probe_error
            || measured.errors != known.errors
    });
    new.is_leaving || in_history || in_rollouts
}

/// Replaces the details in `new` with those of `old`.
fn keep_details(new: &mut Report, old: &Report) {
    for health in &mut new.games {
        let known = old.games.iter().find(|known| known.channel == health.channel);
        health.history = known.map(|known| known.history.clone()).unwrap_or_default();
    }
    for part in &mut new.rollouts {
        // A node that has not seen the end of a rollout must not carry its counters into the next one.
        let known = old.rollout(&part.channel).filter(|known| known.generation == part.generation);
        part.evaluations = known.map_or(0, |known| known.evaluations);
        let known = known.map(|known| known.measured.clone());
        let measured = &mut part.measured;
        let is_eventful = |tally: Tally| tally.has_other_incidents(Tally::default());
        let Measurements { canary, baseline, baseline_errors, confirmed, .. } = known
            .unwrap_or_else(|| Measurements {
                canary: Some(measured.canary).filter(|one| is_eventful(*one)).unwrap_or_default(),
                baseline: Some(measured.baseline)
                    .filter(|one| is_eventful(*one))
                    .unwrap_or_default(),
                ..Measurements::default()
            });
        (measured.canary, measured.baseline, measured.confirmed) = (canary, baseline, confirmed);
        // A baseline with errors excuses those of a canary, so it must not be lost.
        if measured.baseline_errors.triggers.is_empty() {
            measured.baseline_errors = baseline_errors;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::games::Servers;

    const INTERVAL: Option<Duration> = Some(Duration::from_secs(1));

    fn report(generation: u64, game_ms: u64, exits: u64, confirmed: &[u64]) -> Report {
        let canary = Tally { game_ms, exits, ..Tally::default() };
        let part = Participation {
            channel: "h/p".to_owned(),
            generation,
            included: true,
            failed: None,
            added_by: Some(0),
            step: Some(0),
            evaluations: 0,
            measured: Measurements {
                canary,
                confirmed: confirmed.to_vec(),
                ..Measurements::default()
            },
            servers: Servers::default(),
        };
        Report { rollouts: vec![part], ..Report::default() }
    }

    /// Returns the seconds at which the record changes, for one report a second.
    fn changes(interval: Option<Duration>, of: impl Fn(u64) -> Report) -> Vec<u64> {
        let mut record = Record::default();
        let update = |at: &u64| record.update(&of(*at), interval, Time::from_millis(at * 1_000));
        (0..15).filter(update).collect()
    }

    #[test]
    fn counters_change_the_record_rarely_and_incidents_at_once() {
        assert_eq!(changes(INTERVAL, |at| report(1, at, 0, &[])), [0, 11]);
        assert_eq!(changes(INTERVAL, |at| report(1, at, (at >= 7).into(), &[])), [0, 7]);
        assert_eq!(changes(None, |at| report(1, at, 0, &[])).len(), 15);
    }

    #[test]
    fn confirmation_is_gossiped_only_while_the_leader_still_asks() {
        let asked =
            |until| move |at| report(1, 0, 0, &[9][..usize::from((3..until).contains(&at))]);
        assert_eq!(changes(INTERVAL, asked(5)), [0]);
        assert_eq!(changes(INTERVAL, asked(20)), [0, 5]);
    }

    #[test]
    fn incidents_stay_in_the_record_of_the_next_step() {
        let mut record = Record::default();
        for generation in [1, 2] {
            record.update(&report(generation, 5_000, 1, &[]), INTERVAL, Time::ZERO);
            assert_eq!(record.report(), &report(generation, 5_000, 1, &[]));
        }
    }
}
