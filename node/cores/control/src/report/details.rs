//! Keeps a report's counters out of the record that every node receives.
//!
//! Game time, evaluations and confirmations change all the time during a rollout, and only controllers decide
//! by them. They go to the controllers as [details](cairn_gossip::Input::SetStatusDetails), and the gossiped
//! record keeps their earlier values, which are lower bounds. It takes over the current ones with every
//! incident, so no failure depends on details, and after a delay, so a loss only postpones a step.

use std::time::Duration;

use cairn_games::{Measurements, Tally};
use cairn_gossip::Time;

use super::{Participation, Report};
use crate::timing::CONFIRMATION_DELAY_MIN;

/// Number of reporting intervals for which the record's counters may be outdated.
const COUNTER_INTERVALS: u32 = 10;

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
        if *current == self.report {
            (self.outdated_since, self.unconfirmed_since) = (None, None);
            return false;
        }
        let mut record = current.clone();
        if let Some(interval) = interval
            && let Some(without_details) = without_details(current, &self.report)
        {
            record = without_details;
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

/// Returns `new` with the details of `old`. `None` if it has an incident, which is judged together with them.
fn without_details(new: &Report, old: &Report) -> Option<Report> {
    let lower_bound = |old: Tally, new: Tally| {
        (old.game_ms <= new.game_ms && Tally { game_ms: new.game_ms, ..old } == new).then_some(old)
    };
    let mut record = Some(new).filter(|new| !new.is_leaving)?.clone();
    for health in &mut record.games {
        let known = old.games.iter().find(|known| known.channel == health.channel);
        let known = known.map(|known| known.history.clone()).unwrap_or_default();
        for (version, tally) in &health.history.0 {
            lower_bound(known.of(*version), *tally)?;
        }
        health.history = known;
    }
    record.runs.clone_from(&old.runs);
    let none = Measurements::default();
    for part in &mut record.rollouts {
        let known = old.rollout(&part.channel);
        let Measurements { canary, baseline, confirmed, .. } =
            known.map_or(&none, |known| &known.measured);
        let has_lost_servers = part.measured.canary.game_ms > 0 && !part.servers.is_up;
        if has_lost_servers || part.has_incident() {
            return None;
        }
        let in_step = known.filter(|known| known.step == part.step);
        part.evaluations = in_step.map_or(0, |known| known.evaluations.min(part.evaluations));
        part.measured.canary = lower_bound(*canary, part.measured.canary)?;
        part.measured.baseline = lower_bound(*baseline, part.measured.baseline)?;
        part.lengths = known.map(|known| known.lengths).unwrap_or_default();
        part.requests = known.map(|known| known.requests).unwrap_or_default();
        part.services = known.map(|known| known.services.clone()).unwrap_or_default();
        // Uptimes are on the node's version. Those on the baseline would pass for a new canary's.
        let version = |report: &Report| report.channel(&part.channel)?.active_digest;
        if version(old) == version(new) {
            part.uptimes = known.map(|known| known.uptimes.clone()).unwrap_or_default();
        }
        part.measured.confirmed.retain(|nonce| confirmed.contains(nonce));
    }
    Some(record)
}

impl Participation {
    /// Returns whether something has happened on the new version that gates compare with the baseline.
    pub(crate) fn has_incident(&self) -> bool {
        let Measurements { canary, probe_error, errors, .. } = &self.measured;
        canary.has_other_incidents(Tally::default()) || probe_error.is_some() || errors.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::ChannelReport;
    use cairn_games::{Servers, Uptimes};
    use cairn_merkle::Digest;

    const INTERVAL: Option<Duration> = Some(Duration::from_secs(1));

    fn report(generation: u64, game_ms: u64, exits: u64, confirmed: &[u64]) -> Report {
        let canary = Tally { game_ms, exits, ..Tally::default() };
        let part = Participation {
            requests: Default::default(),
            uptimes: Default::default(),
            services: Default::default(),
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
            servers: Servers { is_up: true, ..Servers::default() },
            lengths: Default::default(),
            integrity: Default::default(),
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
        assert_eq!(changes(INTERVAL, |at| report(1, at, (at >= 13).into(), &[])), [0, 11, 13, 14]);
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
    fn the_record_of_a_new_canary_lacks_its_uptimes_on_the_baseline() {
        let serving = |version: u8, seconds| {
            let mut report = report(version.into(), 0, 0, &[]);
            report.channels.push(ChannelReport {
                channel: "h/p".to_owned(),
                generation: version.into(),
                active_generation: version.into(),
                active_digest: Some(Digest([version; 32])),
                rejected: None,
            });
            let servers = [("zone".to_owned(), Duration::from_secs(seconds))];
            report.rollouts[0].uptimes = Uptimes::of(&servers, Duration::from_secs(24));
            report
        };
        let mut record = Record::default();
        record.update(&serving(1, 30), None, Time::ZERO);
        record.update(&serving(2, 0), INTERVAL, Time::ZERO);
        assert_eq!(record.report(), &serving(2, 0));
        assert!(!record.update(&serving(2, 30), INTERVAL, Time::ZERO));
    }

    #[test]
    fn counters_of_the_record_are_lower_bounds_across_steps_and_rollouts() {
        let mut record = Record::default();
        record.update(&report(1, 5_000, 0, &[]), None, Time::ZERO);
        for (generation, game_ms, expected) in [(2, 9_000, 5_000), (7, 100, 100)] {
            record.update(&report(generation, game_ms, 0, &[]), INTERVAL, Time::ZERO);
            assert_eq!(record.report(), &report(generation, expected, 0, &[]));
        }
    }
}
