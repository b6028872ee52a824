//! The event log of this node: how much of it is kept, what is wrong with it, and what was put aside.

use std::time::Duration;

use cairn_gossip::{Batch, Dot, Event as GossipEvent, Level, STREAMS_MAX};
use cairn_store::{AsideKey, Store, StoreError};
use cairn_types::status::LogStatus;
use tokio::sync::oneshot;

use super::error::PublishError;
use super::event::Event;
use super::event_loop::Running;
use super::handle::AgentHandle;
use super::request::PublishEvent;

/// What a host took so soon after its start, without knowing which epoch it is, is published again
/// without asking: it was only slow to hear that.
const YOUNG: Duration = Duration::from_secs(600);
/// How long one event that was put aside may take to be published again.
const AGAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// What can be wrong with a log, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trouble {
    Streams,
    SetAside,
    Short,
}

impl Trouble {
    /// The limit of publishers well before it is reached, not when it is.
    fn of(log: &LogStatus) -> Option<Trouble> {
        if log.streams >= log.streams_max / 4 * 3 {
            return Some(Trouble::Streams);
        }
        if log.set_aside > 0 {
            return Some(Trouble::SetAside);
        }
        (log.short && log.age_ms < log.age_max_ms / 4 * 3).then_some(Trouble::Short)
    }

    fn describe(self, log: &LogStatus) -> String {
        match self {
            Trouble::Streams => format!(
                "{} of {} event streams are known, then new publishers are refused: give every agent \
                 that may lead controller.key, it decides what is forgotten",
                log.streams, log.streams_max
            ),
            Trouble::SetAside => format!(
                "{} events that this agent took while it was alone for days are set aside: \
                 `cairn events aside` shows them",
                log.set_aside
            ),
            Trouble::Short => format!(
                "events are kept for {} min only, not for {} h: {} of {} MiB are used, raise \
                 --event-log or lower --keep-events",
                log.age_ms / 60_000,
                log.age_max_ms / 3_600_000,
                log.bytes >> 20,
                log.bytes_max >> 20
            ),
        }
    }
}

/// What the loop remembers of it.
#[derive(Debug, Default)]
pub(super) struct Retaining {
    pub(super) set_aside: u64,
    /// Something was put aside just after the start.
    again: bool,
    warned: Option<Trouble>,
}

impl Retaining {
    pub(super) fn recovered(store: &Store) -> Result<Retaining, StoreError> {
        let set_aside = count(&batches(store)?);
        Ok(Retaining { set_aside, ..Retaining::default() })
    }
}

impl Running {
    pub(super) fn log_status(&self) -> LogStatus {
        let replica = self.core.replica();
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut status = LogStatus {
            events: replica.log_events(),
            bytes: replica.log_bytes(),
            bytes_max: self.limits.log_bytes_max,
            age_ms: millis(replica.log_age(self.clock.now())),
            age_max_ms: millis(self.limits.log_age_max),
            streams: replica.vector().len(),
            streams_max: STREAMS_MAX,
            set_aside: self.retaining.set_aside,
            short: replica.log_is_short(),
            problem: None,
        };
        status.problem = Trouble::of(&status).map(|trouble| trouble.describe(&status));
        status
    }

    /// Says what is wrong with the log, once.
    pub(super) fn look_at_log(&mut self) {
        let status = self.log_status();
        let trouble = Trouble::of(&status);
        if trouble != std::mem::replace(&mut self.retaining.warned, trouble)
            && let Some(problem) = &status.problem
        {
            tracing::warn!("{problem}");
        }
        self.metrics.log((status.bytes, status.bytes_max), status.age_ms);
        self.metrics.events(status.streams, status.set_aside);
        if self.persists_count == 0 && std::mem::take(&mut self.retaining.again) {
            self.publish_again();
        }
    }

    /// The core puts own events aside: nobody else will ever take them.
    pub(super) fn events_set_aside(&mut self, events: u64) {
        self.retaining.set_aside += events;
        self.retaining.again = self.clock.now().since(cairn_gossip::Time::ZERO) < YOUNG;
        tracing::warn!(events, "this agent was alone for too long: events are set aside");
    }

    /// What this very run put aside is published in the present epoch.
    fn publish_again(&mut self) {
        let boot = self.core.replica().own().boot;
        let aside = match batches(&self.store) {
            Ok(aside) => aside,
            Err(error) => return tracing::error!(%error, "cannot read events that are set aside"),
        };
        for (key, batch) in aside.into_iter().filter(|(_, b)| b.stream.life.boot == boot) {
            let mut answers = Vec::new();
            for (dot, event) in events(batch) {
                let (reply, answer) = oneshot::channel();
                self.publish(again(dot, event), None, reply);
                answers.push(answer);
            }
            let (store, internal) = (self.store.clone(), self.internal.clone());
            self.tasks.spawn(async move {
                for answer in answers {
                    if !matches!(answer.await, Ok(Ok(_))) {
                        return;
                    }
                }
                let left = off_loop(store, move |store| {
                    store.remove_aside(key)?;
                    Ok(count(&batches(store)?))
                });
                match left.await {
                    Ok(left) => drop(internal.send(Event::SetAside(left))),
                    Err(error) => tracing::error!(%error, "cannot forget what is published again"),
                }
            });
        }
    }
}

/// Why events that were put aside stay there.
#[derive(Debug, thiserror::Error)]
pub enum AsideError {
    /// One could not be published. Those before it were.
    #[error(transparent)]
    Publish(#[from] PublishError),
    /// The disk.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// What the agent took while it was alone for longer than anything is kept.
impl AgentHandle {
    /// These events, the oldest first.
    ///
    /// # Errors
    /// When they cannot be read.
    pub async fn aside(&self) -> Result<Vec<(Dot, GossipEvent)>, AsideError> {
        let batches = off_loop(self.shared.store.clone(), batches).await?;
        Ok(batches.into_iter().flat_map(|(_, batch)| events(batch)).collect())
    }

    /// Publishes them again, now. Returns how many there were.
    ///
    /// # Errors
    /// What went wrong with the first that is still aside. To ask again publishes none twice.
    pub async fn publish_aside(&self) -> Result<u64, AsideError> {
        let mut published = 0;
        for (key, batch) in off_loop(self.shared.store.clone(), batches).await? {
            for (dot, event) in events(batch) {
                self.publish_event(again(dot, event)).await?;
                published += 1;
            }
            self.remove_aside(key).await?;
        }
        Ok(published)
    }

    /// Forgets them. Returns how many there were.
    ///
    /// # Errors
    /// When the disk refuses.
    pub async fn drop_aside(&self) -> Result<u64, AsideError> {
        let batches = off_loop(self.shared.store.clone(), batches).await?;
        let dropped = count(&batches);
        for (key, _) in batches {
            self.remove_aside(key).await?;
        }
        Ok(dropped)
    }

    async fn remove_aside(&self, key: AsideKey) -> Result<(), StoreError> {
        let left = off_loop(self.shared.store.clone(), move |store| {
            store.remove_aside(key)?;
            Ok(count(&batches(store)?))
        });
        // The loop is gone when the agent stopped: then nobody counts them.
        let _ = self.shared.internal.send(Event::SetAside(left.await?));
        Ok(())
    }
}

async fn off_loop<T: Send + 'static>(
    store: Store,
    work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let done = tokio::task::spawn_blocking(move || work(&store)).await;
    done.unwrap_or_else(|error| Err(StoreError::Stopped { reason: error.to_string() }))
}

/// The batches that are aside, by their keys. They were checked before they were written.
fn batches(store: &Store) -> Result<Vec<(AsideKey, Batch)>, StoreError> {
    let aside = store.aside()?.into_iter();
    Ok(aside.filter_map(|(key, signed)| Some((key, signed.batch().ok()?))).collect())
}

fn count(batches: &[(AsideKey, Batch)]) -> u64 {
    batches.iter().map(|(_, batch)| batch.events.len() as u64).sum()
}

fn events(batch: Batch) -> impl Iterator<Item = (Dot, GossipEvent)> {
    let (stream, first_seq) = (batch.stream, batch.first_seq);
    (first_seq..).zip(batch.events).map(move |(seq, event)| (Dot { stream, seq }, event))
}

/// The same event once more. Its first id is the key, so that it is published once however often this
/// is tried.
fn again(dot: Dot, event: GossipEvent) -> PublishEvent {
    PublishEvent {
        topic: event.topic,
        payload: event.payload,
        key: event.key,
        idempotency: Some(format!("set aside {dot}")),
        context: None,
        level: Level::Local,
        timeout: AGAIN_TIMEOUT,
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
        assert!(Trouble::Short.describe(&short).contains("kept for 420 min only, not for 72 h"));
        assert_eq!(Trouble::of(&LogStatus { age_ms: 60 * hour, ..short.clone() }), None);
        assert_eq!(
            Trouble::of(&LogStatus { set_aside: 3, ..short.clone() }),
            Some(Trouble::SetAside)
        );
        let many = LogStatus { streams: 12_288, set_aside: 3, ..well };
        assert_eq!(Trouble::of(&many), Some(Trouble::Streams));
    }
}
