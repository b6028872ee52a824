//! This node's event log: retention, health problems and dead-lettered events.

use std::sync::Arc;
use std::time::Duration;

use cairn_core::Agent;
use cairn_gossip::{STREAMS_MAX, Time};
use cairn_store::{Store, StoreError};
use cairn_types::status::LogStatus;
use tokio::sync::oneshot;

use super::aside::{again, batches, count, events, off_loop};
use super::completion::Completion;
use super::disk::Disk;
use super::fx::Fx;
use super::publishers::Publishers;
use crate::telemetry::Metrics;

/// What a host took so soon after its start, without knowing which epoch it is, is published again
/// without asking: it was only slow to hear that.
const YOUNG: Duration = Duration::from_secs(600);

/// What can be wrong with a log, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trouble {
    Streams,
    Consumers,
    SetAside,
    Short,
}

impl Trouble {
    /// The limit of publishers well before it is reached, not when it is.
    fn of(log: &LogStatus) -> Option<Trouble> {
        if log.streams >= log.streams_max / 4 * 3 {
            return Some(Trouble::Streams);
        }
        if log.consumers > 0 && log.consumers >= log.consumers_max / 4 * 3 {
            return Some(Trouble::Consumers);
        }
        if log.set_aside > 0 {
            return Some(Trouble::SetAside);
        }
        (log.short && log.age_ms < log.age_max_ms / 4 * 3).then_some(Trouble::Short)
    }

    fn describe(self, log: &LogStatus) -> String {
        match self {
            Trouble::Streams => format!(
                "{} of {} event streams are in use, and new publishers are refused at the limit: \
                 install controller.key on every controller so that the leader can expire old \
                 streams, and run short-lived agents with --ephemeral",
                log.streams, log.streams_max
            ),
            Trouble::Consumers => format!(
                "{} of {} consumer names are in use, and new ones are refused at the limit: reuse names, delete them \
                 with `cairn events consumers --delete NAME`, or lower --keep-consumers",
                log.consumers, log.consumers_max
            ),
            Trouble::SetAside => format!(
                "{} events that this agent accepted while it was partitioned for days are \
                 dead-lettered: `cairn events aside` lists them",
                log.set_aside
            ),
            Trouble::Short => format!(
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

/// The warnings of `cairn status` about events.
pub(super) fn warnings(core: &Agent, now: Time) -> Vec<String> {
    let waiting = core.waiting_consumers().take(5).map(|name| {
        format!(
            "consumer `{name}` waits for events that its cursor covers and this agent lacks; if \
             they were lost with their hosts, delivery resumes within three minutes"
        )
    });
    key_warning(core.replica(), now).into_iter().chain(waiting).collect()
}

/// Describes a key retention that is shorter than the documented four days.
fn key_warning(replica: &cairn_gossip::Replica, now: Time) -> Option<String> {
    let (kind, kept) = replica.missing_keys(now)?;
    let (minutes, keys_max) = (kept.as_secs() / 60, replica.config().keys_max);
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

/// See the [module](self).
pub(super) struct Retention {
    store: Store,
    metrics: Arc<Metrics>,
    delivered_count: u64,
    set_aside: u64,
    /// Something was put aside just after the start.
    again: bool,
    warned: Option<Trouble>,
}

impl Retention {
    pub(super) fn recover(store: Store, metrics: Arc<Metrics>) -> Result<Retention, StoreError> {
        let set_aside = count(&batches(&store)?);
        Ok(Retention { store, metrics, delivered_count: 0, set_aside, again: false, warned: None })
    }

    pub(super) fn delivered(&mut self, count: u64) {
        self.delivered_count += count;
        self.metrics.delivered(count);
    }

    /// The events delivered here since the start.
    pub(super) fn delivered_count(&self) -> u64 {
        self.delivered_count
    }

    pub(super) fn status(&self, core: &Agent, now: Time) -> LogStatus {
        let (replica, (consumers, consumers_max)) = (core.replica(), core.consumers_count());
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut status = LogStatus {
            events: replica.log_events(),
            bytes: replica.log_bytes(),
            bytes_max: replica.config().log_bytes_max,
            age_ms: millis(replica.log_age(now)),
            age_max_ms: millis(replica.config().log_age_max),
            streams: replica.vector().len(),
            streams_max: STREAMS_MAX,
            consumers,
            consumers_max,
            set_aside: self.set_aside,
            short: replica.log_is_size_limited(),
            problem: None,
        };
        status.problem = Trouble::of(&status).map(|trouble| trouble.describe(&status));
        status
    }

    /// Says what is wrong with the log, once.
    pub(super) fn poll(
        &mut self,
        core: &Agent,
        disk: &Disk,
        publishers: &mut Publishers,
        fx: &mut Fx,
    ) {
        let status = self.status(core, fx.now());
        let trouble = Trouble::of(&status);
        if trouble != std::mem::replace(&mut self.warned, trouble)
            && let Some(problem) = &status.problem
        {
            tracing::warn!("{problem}");
        }
        self.metrics.log((status.bytes, status.bytes_max), status.age_ms);
        self.metrics.events(status.streams, status.consumers, status.set_aside);
        if disk.is_idle() && std::mem::take(&mut self.again) {
            self.publish_again(core.replica().own().boot, publishers, fx);
        }
    }

    /// The core puts own events aside: nobody else will ever take them.
    pub(super) fn events_set_aside(&mut self, events: u64, now: Time) {
        self.set_aside += events;
        self.again = now.since(Time::ZERO) < YOUNG;
        tracing::warn!(events, "events dead-lettered: this agent was partitioned for too long");
    }

    /// Records how many events are still set aside.
    pub(super) fn left_aside(&mut self, count: u64) {
        self.set_aside = count;
    }

    /// What this very run put aside is published in the present epoch.
    fn publish_again(&self, boot: u64, publishers: &mut Publishers, fx: &mut Fx) {
        let aside = match batches(&self.store) {
            Ok(aside) => aside,
            Err(error) => return tracing::error!(%error, "cannot read dead-lettered events"),
        };
        for (key, batch) in aside.into_iter().filter(|(_, b)| b.stream.incarnation.boot == boot) {
            let (reply, answer) = oneshot::channel();
            publishers.publish(
                events(batch).map(|(dot, event)| again(dot, event)).collect(),
                None,
                reply,
                fx,
            );
            let (store, internal) = (self.store.clone(), fx.completions());
            fx.tasks().spawn(async move {
                if !matches!(answer.await, Ok(Ok(_))) {
                    return;
                }
                let left = off_loop(store, move |store| {
                    store.remove_dead_letter(key)?;
                    Ok(count(&batches(store)?))
                });
                match left.await {
                    Ok(left) => drop(internal.send(Completion::SetAside(left))),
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
    fn a_log_warns_before_its_limits_and_not_of_what_is_normal() {
        let hour = 3_600_000;
        let well = LogStatus {
            events: 1,
            bytes: 900,
            bytes_max: 1_000,
            age_ms: 60 * hour,
            age_max_ms: 72 * hour,
            streams: 10,
            streams_max: 16_384,
            ..LogStatus::default()
        };
        assert_eq!(Trouble::of(&well), None, "it is nearly full of what is nearly old enough");
        let young = LogStatus { age_ms: 7 * hour, ..well.clone() };
        assert_eq!(
            Trouble::of(&young),
            None,
            "the log of an earlier release, whose age nobody noted"
        );
        let short = LogStatus { short: true, ..young };
        assert_eq!(Trouble::of(&short), Some(Trouble::Short));
        assert!(Trouble::Short.describe(&short).contains("only 420 min instead of 72 h"));
        assert_eq!(Trouble::of(&LogStatus { age_ms: 60 * hour, ..short.clone() }), None);
        assert_eq!(
            Trouble::of(&LogStatus { set_aside: 3, ..short.clone() }),
            Some(Trouble::SetAside)
        );
        let names = |consumers| LogStatus { consumers, consumers_max: 4_096, ..well.clone() };
        assert_eq!(Trouble::of(&names(3_071)), None);
        assert_eq!(Trouble::of(&names(3_072)), Some(Trouble::Consumers));
        let many = LogStatus { streams: 12_288, set_aside: 3, ..well };
        assert_eq!(Trouble::of(&many), Some(Trouble::Streams));
    }
}
