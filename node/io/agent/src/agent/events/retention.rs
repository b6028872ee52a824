//! This node's event log: retention, health problems and dead-lettered events.

use std::sync::Arc;
use std::time::Duration;

use cairn_core::Agent;
use cairn_gossip::{STREAMS_MAX, Time};
use cairn_store::{Store, StoreError};
use cairn_types::health::{Code, Finding};
use cairn_types::status::LogStatus;
use tokio::sync::oneshot;

use super::dead_letter::{batches, count, events, republish_request, run_blocking};
use super::publishers::Publishers;
use crate::agent::interface::completion::Completion;
use crate::agent::interface::effects::Effects;
use crate::agent::state::disk::Disk;
use crate::telemetry::Metrics;

/// Events that are dead-lettered this soon after startup are republished automatically: the node accepted
/// them before it had learned the current epoch.
const STARTUP_GRACE: Duration = Duration::from_secs(600);

/// A health problem of the event log, in order of decreasing severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogProblem {
    Streams,
    Consumers,
    DeadLetters,
    ShortRetention,
}

impl LogProblem {
    /// Stream and consumer counts are reported from 75% of their limits.
    fn most_severe(log: &LogStatus) -> Option<LogProblem> {
        if log.streams >= log.streams_max / 4 * 3 {
            return Some(LogProblem::Streams);
        }
        if log.consumers > 0 && log.consumers >= log.consumers_max / 4 * 3 {
            return Some(LogProblem::Consumers);
        }
        if log.set_aside > 0 {
            return Some(LogProblem::DeadLetters);
        }
        (log.short && log.age_ms < log.age_max_ms / 4 * 3).then_some(LogProblem::ShortRetention)
    }

    fn describe(self, log: &LogStatus) -> String {
        match self {
            LogProblem::Streams => format!(
                "{} of {} event streams are in use, and new publishers are refused at the limit: \
                 install controller.key on every controller so that the leader can expire old \
                 streams, and run short-lived agents with --ephemeral",
                log.streams, log.streams_max
            ),
            LogProblem::Consumers => format!(
                "{} of {} consumer names are in use, and new ones are refused at the limit: reuse names, delete them \
                 with `cairn events consumers --delete NAME`, or lower --keep-consumers",
                log.consumers, log.consumers_max
            ),
            LogProblem::DeadLetters => format!(
                "{} events that this agent accepted are dead-lettered, because it has no record \
                 that a peer stored them before they expired: `cairn events aside` lists them. \
                 Those accepted just before a crash, a partition or a stop without peers may \
                 have been delivered, and publishing them would repeat them",
                log.set_aside
            ),
            LogProblem::ShortRetention => format!(
                "event retention is only {} min instead of {} h: {} of {} MiB are used; raise \
                 --event-log or lower --keep-events",
                log.age_ms / 60_000,
                log.age_max_ms / 3_600_000,
                log.bytes >> 20,
                log.bytes_max >> 20
            ),
        }
    }
}

/// Returns the findings about this node's events.
pub(crate) fn findings(core: &Agent, log: &LogStatus, now: Time) -> Vec<Finding> {
    let problem = LogProblem::most_severe(log).map(|kind| {
        let code = if kind == LogProblem::DeadLetters { Code::DeadLetters } else { Code::EventLog };
        Finding::new(code, kind.describe(log), "see docs/events.md for retention and its settings")
    });
    let keys = key_warning(core.replica(), now).map(|message| {
        Finding::new(Code::KeyRetention, message, "give keys only to events that may be retried")
    });
    let waiting = core.waiting_consumers().take(5).map(|name| {
        Finding::with_fix(
            Code::ConsumerWaiting,
            &format!(
                "consumer `{name}` waits for events that its cursor covers and this agent lacks"
            ),
            "if they were lost with their hosts, delivery resumes within three minutes",
        )
    });
    problem.into_iter().chain(keys).chain(waiting).collect()
}

/// Describes a key retention that is shorter than the documented four days.
fn key_warning(replica: &cairn_gossip::Replica, now: Time) -> Option<String> {
    let (kind, retention) = replica.missing_keys(now)?;
    let (minutes, keys_max) = (retention.as_secs() / 60, replica.config().retention.keys_max);
    Some(match kind {
        cairn_gossip::KeyKind::Event => format!(
            "event keys are only guaranteed for {minutes} min instead of 4 days, so an older key may be \
             delivered again: more than {keys_max} keys were used, or only agents before 0.6 knew them"
        ),
        _ => format!(
            "idempotency keys are only guaranteed for {minutes} min instead of 4 days, because more \
             than {keys_max} were used: give an event a key if it may be retried later"
        ),
    })
}

/// Monitors the event log and tracks dead-lettered events.
pub(crate) struct Retention {
    store: Store,
    metrics: Arc<Metrics>,
    delivered_count: u64,
    dead_letters: u64,
    /// Set when events are dead-lettered within the startup grace period.
    republish_due: bool,
    last_warning: Option<LogProblem>,
}

impl Retention {
    pub(crate) fn recover(store: Store, metrics: Arc<Metrics>) -> Result<Retention, StoreError> {
        let dead_letters = count(&batches(&store)?);
        Ok(Retention {
            store,
            metrics,
            delivered_count: 0,
            dead_letters,
            republish_due: false,
            last_warning: None,
        })
    }

    pub(crate) fn record_delivered(&mut self, count: u64) {
        self.delivered_count += count;
        self.metrics.add_delivered(count);
    }

    /// Returns the number of events delivered on this node since startup.
    pub(crate) fn delivered_count(&self) -> u64 {
        self.delivered_count
    }

    pub(crate) fn status(&self, core: &Agent, now: Time) -> LogStatus {
        let (replica, (consumers, consumers_max)) = (core.replica(), core.consumers_count());
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut status = LogStatus {
            events: replica.log_events(),
            bytes: replica.log_bytes(),
            bytes_max: replica.config().retention.log_bytes_max,
            age_ms: millis(replica.log_age(now)),
            age_max_ms: millis(replica.config().retention.log_age_max),
            streams: replica.vector().len(),
            streams_max: STREAMS_MAX,
            consumers,
            consumers_max,
            set_aside: self.dead_letters,
            short: replica.log_is_size_limited(),
            problem: None,
        };
        status.problem = LogProblem::most_severe(&status).map(|kind| kind.describe(&status));
        status
    }

    /// Logs each new problem once, and republishes dead-lettered events if that is due.
    pub(crate) fn poll(
        &mut self,
        core: &Agent,
        disk: &Disk,
        publishers: &mut Publishers,
        fx: &mut Effects,
    ) {
        let status = self.status(core, fx.now());
        let kind = LogProblem::most_severe(&status);
        if kind != std::mem::replace(&mut self.last_warning, kind)
            && let Some(problem) = &status.problem
        {
            tracing::warn!("{problem}");
        }
        if disk.is_idle() && std::mem::take(&mut self.republish_due) {
            self.republish(core.replica().own().boot, publishers, fx);
        }
    }

    /// Records that the core dead-lettered local events because no peer would accept them anymore.
    pub(crate) fn on_dead_lettered(&mut self, events: u64, now: Time) {
        self.dead_letters += events;
        self.republish_due = now.since(Time::ZERO) < STARTUP_GRACE;
        tracing::warn!(events, "events dead-lettered: this agent was partitioned for too long");
    }

    pub(crate) fn set_dead_letter_count(&mut self, count: u64) {
        self.dead_letters = count;
    }

    /// Republishes the dead-lettered events of this boot in the current epoch.
    fn republish(&self, boot: u64, publishers: &mut Publishers, fx: &mut Effects) {
        let dead_letters = match batches(&self.store) {
            Ok(dead_letters) => dead_letters,
            Err(error) => return tracing::error!(%error, "cannot read dead-lettered events"),
        };
        for (key, batch) in
            dead_letters.into_iter().filter(|(_, b)| b.stream.incarnation.boot == boot)
        {
            let (reply, response) = oneshot::channel();
            publishers.publish(
                events(batch).map(|(dot, event)| republish_request(dot, event)).collect(),
                None,
                reply,
                fx,
            );
            let (store, completions) = (self.store.clone(), fx.completions());
            fx.tasks().spawn(async move {
                if !matches!(response.await, Ok(Ok(_))) {
                    return;
                }
                let remaining = run_blocking(store, move |store| {
                    store.remove_dead_letter(key)?;
                    Ok(count(&batches(store)?))
                });
                match remaining.await {
                    Ok(remaining) => drop(completions.send(Completion::DeadLetters(remaining))),
                    Err(error) => tracing::error!(
                        %error,
                        "cannot remove republished events from the dead-letter queue"
                    ),
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_near_limits_but_not_in_normal_operation() {
        let hour = 3_600_000;
        let healthy = LogStatus {
            events: 1,
            bytes: 900,
            bytes_max: 1_000,
            age_ms: 60 * hour,
            age_max_ms: 72 * hour,
            streams: 10,
            streams_max: 16_384,
            ..LogStatus::default()
        };
        assert_eq!(
            LogProblem::most_severe(&healthy),
            None,
            "nearly full, but retention is nearly met"
        );
        let young = LogStatus { age_ms: 7 * hour, ..healthy.clone() };
        assert_eq!(
            LogProblem::most_severe(&young),
            None,
            "earlier releases did not record the log's age"
        );
        let short = LogStatus { short: true, ..young };
        assert_eq!(LogProblem::most_severe(&short), Some(LogProblem::ShortRetention));
        assert!(
            LogProblem::ShortRetention.describe(&short).contains("only 420 min instead of 72 h")
        );
        assert_eq!(
            LogProblem::most_severe(&LogStatus { age_ms: 60 * hour, ..short.clone() }),
            None
        );
        assert_eq!(
            LogProblem::most_severe(&LogStatus { set_aside: 3, ..short.clone() }),
            Some(LogProblem::DeadLetters)
        );
        let with_consumers =
            |consumers| LogStatus { consumers, consumers_max: 4_096, ..healthy.clone() };
        assert_eq!(LogProblem::most_severe(&with_consumers(3_071)), None);
        assert_eq!(LogProblem::most_severe(&with_consumers(3_072)), Some(LogProblem::Consumers));
        let many = LogStatus { streams: 12_288, set_aside: 3, ..healthy };
        assert_eq!(LogProblem::most_severe(&many), Some(LogProblem::Streams));
    }
}
