//! Simulated publishers. They retry with one idempotency key until they learn the outcome, and
//! sometimes retry even after that.

use std::time::Duration;

use super::ephemeral::history_key;
use bytes::Bytes;
use cairn_gossip::{
    ChannelNames, Cursor, Dot, Event, EventKey, Input, Level, Publish, PublishError, Published,
    Routing, Time, VersionVector, Write,
};

use super::bugs::Bug;
use super::disk::{Change, Requester};
use super::rng::Rng;
use super::trace::hash_bytes;
use super::world::{SimEvent, World};
use crate::history::Observation;

/// A pending publish.
#[derive(Clone, Debug)]
struct Attempt {
    id: [u8; 16],
    event: Event,
    /// The causal context, as a cursor for the node and as a version vector for the checkers.
    context: Option<(Cursor, VersionVector)>,
    level: Level,
    /// The previous event of the same ephemeral node.
    predecessor: Option<Dot>,
    /// Whether the event has been submitted before.
    is_retry: bool,
    /// Whether a response was dropped, so that the publisher retries an accepted event.
    lost_response: bool,
}

/// A client of the node with the same index.
#[derive(Debug, Default)]
pub(crate) struct Publisher {
    attempt: Option<Attempt>,
    /// Keys of fired timers that wait for the current attempt to end, each with whether it must reach all names.
    timer_keys: Vec<(u64, bool)>,
    request: u64,
    /// The last event published at the current ephemeral node.
    last: Option<Dot>,
    /// Whether the last response identified the publish as a retry of an accepted event.
    was_deduplicated: bool,
    /// Wakeup counter, which invalidates earlier scheduled wakeups.
    wake: u32,
}

impl Publisher {
    /// Gives up the current event, unless it is a timer's.
    pub(crate) fn abandon(&mut self) {
        self.attempt.take_if(|attempt| attempt.event.key.is_none());
    }

    /// Resets ordering after the node was replaced. Events are ordered only within one node.
    pub(crate) fn change_agent(&mut self) {
        self.last = None;
        self.attempt.iter_mut().for_each(|attempt| attempt.predecessor = None);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.attempt.is_none() && self.timer_keys.is_empty()
    }
}

/// Time that a publisher waits for a response before it retries.
const RETRY_TIMEOUT: Duration = Duration::from_secs(4);

const TIMER: &str = "timer";

/// Number of events in a flood; more than the publish queue holds.
const FLOOD_EVENTS: usize = 140;

/// The channel names that events are addressed to.
pub(super) const REGIONS: [&str; 2] = ["eu", "us"];

/// Returns the channel names of an event by its random `id`: one region, both, or all names.
fn channel_names(id: [u8; 16]) -> ChannelNames {
    let regions = (0..).zip(REGIONS).filter(|(bit, _)| id[0] >> bit & 1_u8 == 1);
    ChannelNames::of(&Vec::from_iter(regions.map(|(_, region)| format!("hunt/{region}"))))
}

/// Returns the cluster-wide key of a timer firing.
fn timer_key(n: u64) -> EventKey {
    EventKey { scope: "night_hunt".to_owned(), n }
}

impl World {
    pub(super) fn wake_publisher_in(&mut self, index: usize, delay: Duration) {
        let publisher = &mut self.publishers[index];
        publisher.wake += 1;
        let wake = publisher.wake;
        self.after(delay, SimEvent::Publisher { index, wake });
    }

    /// Fires a timer at one node or, as can happen after a failover, at two.
    pub(super) fn fire_timer(&mut self, rng: &mut Rng) -> bool {
        let key = timer_key(self.now.as_millis());
        let (n, topic) = (key.n, TIMER.to_owned());
        self.record(Observation::Due { key, topic });
        let count = self.publishers.len();
        for copy in 0..rng.between(1, 2) {
            let delay = Duration::from_millis(rng.between(0, 50));
            self.enqueue_key(rng.below(count), (n, copy == 0), delay);
        }
        true
    }

    /// Publishes the key of the current period, which outlasts the retention of a small log.
    pub(super) fn reuse_key(&mut self, index: usize) -> bool {
        let now_ms = self.now.as_millis();
        self.enqueue_key(index, (now_ms - now_ms % 150_000, false), Duration::ZERO);
        true
    }

    /// Queues the key of a fired timer at a publisher.
    fn enqueue_key(&mut self, index: usize, key: (u64, bool), delay: Duration) {
        self.publishers[index].timer_keys.push(key);
        if self.publishers[index].attempt.is_none() {
            self.wake_publisher_in(index, delay);
        }
    }

    /// Overflows a node's publish queue, and then fires a timer there.
    pub(super) fn flood(&mut self, index: usize) -> bool {
        if !self.nodes[index].is_up() || self.nodes[index].disk.is_full {
            return false;
        }
        for _ in 0..FLOOD_EVENTS {
            let request = self.next_request_id();
            let payload = Bytes::from(self.rng.bytes(12_000));
            let time_ms = self.wall_ms(index);
            let event = Event {
                topic: "flood".to_owned(),
                payload,
                key: None,
                idempotency: None,
                time_ms,
                routing: Default::default(),
            };
            let publish = Publish {
                request,
                event,
                has_fleet_key: false,
                context: Some(Cursor::default()),
                level: Level::Local,
                timeout: RETRY_TIMEOUT,
                trace: None,
            };
            self.handle_gossip(index, Input::Publish(publish));
        }
        let key = timer_key(self.now.as_millis());
        let (n, topic) = (key.n, TIMER.to_owned());
        self.record(Observation::Due { key, topic });
        self.enqueue_key(index, (n, true), Duration::ZERO);
        true
    }

    pub(super) fn wake_publisher(&mut self, index: usize, wake: u32) {
        if self.publishers[index].wake != wake {
            return;
        }
        self.skip_late_keys(index);
        if self.publishers[index].attempt.is_none() {
            let is_absent = self.is_ephemeral(index) && !self.nodes[index].is_up();
            if (self.faults_ended || is_absent) && self.publishers[index].timer_keys.is_empty() {
                return;
            }
            let attempt = self.new_attempt(index);
            self.publishers[index].attempt = Some(attempt);
        }
        self.try_publish(index);
        // Retry if no response arrives.
        self.wake_publisher_in(index, RETRY_TIMEOUT);
    }

    /// Skips timer keys that became too old while the host was offline. A key is deduplicated only until the
    /// epoch of its first copies expires.
    fn skip_late_keys(&mut self, index: usize) {
        let retention = self.faults.epoch_length * 3;
        let now = self.now;
        let is_late = |n: u64| now.since(Time::from_millis(n)) > retention;
        let publisher = &mut self.publishers[index];
        let late = publisher.timer_keys.extract_if(.., |(n, _)| is_late(*n));
        let mut late: Vec<u64> = late.map(|(n, _)| n).collect();
        let key = publisher.attempt.as_ref().and_then(|attempt| attempt.event.key.as_ref());
        if let Some(key) = key.filter(|key| is_late(key.n)) {
            late.push(key.n);
            publisher.attempt = None;
        }
        for n in late {
            self.record(Observation::Skipped { key: timer_key(n) });
        }
    }

    fn new_attempt(&mut self, index: usize) -> Attempt {
        let id = self.rng.bytes16();
        let (key, is_for_all) = self.publishers[index].timer_keys.pop().unzip();
        let names = if is_for_all == Some(true) { ChannelNames::ALL } else { channel_names(id) };
        let payload = match key {
            // A timer's payload is a pure function of the timer and the instant.
            Some(n) => n.to_le_bytes().to_vec(),
            None => {
                let length = if self.rng.percent(3) { 9_000 } else { 24 };
                let length = self.rng.between(8, length) as usize;
                self.rng.bytes(length)
            }
        };
        // Some events causally depend on deliveries to a consumer at any node.
        let has_context =
            self.rng.percent(self.faults.causal_percent) && !self.consumers.is_empty();
        let context = has_context.then(|| {
            let reader = self.rng.below(self.consumers.len());
            self.consumers[reader].seen()
        });
        // An event that must survive its host needs a second copy.
        let level =
            match self.faults.loses_disks && !self.config.has_disasters || self.rng.percent(20) {
                true => Level::Replicated { count: 1 },
                false => Level::Local,
            };
        let topic = if key.is_some() { TIMER } else { ["spawn", "loot"][self.rng.below(2)] };
        Attempt {
            id,
            event: Event {
                topic: topic.to_owned(),
                payload: Bytes::from(payload),
                key: key.map(timer_key),
                idempotency: Some(id),
                time_ms: self.wall_ms(index),
                routing: Routing { names, ..Routing::default() },
            },
            context,
            level,
            predecessor: self.publishers[index].last,
            is_retry: false,
            lost_response: false,
        }
    }

    fn try_publish(&mut self, index: usize) {
        let request = self.next_request_id();
        let time_ms = self.wall_ms(index);
        let loses_key = self.has(Bug::RetryWithoutItsKey);
        let loses_context = self.has(Bug::ContextIsIgnored);
        let publisher = &mut self.publishers[index];
        let Some(attempt) = &mut publisher.attempt else {
            return;
        };
        // A node with a full disk rejects publishes. The publisher retries later.
        if !self.nodes[index].is_up() || self.nodes[index].disk.is_full {
            return;
        }
        self.publishing.remove(&publisher.request);
        publisher.request = request;
        let context = attempt.context.as_ref().map(|(cursor, _)| cursor.clone());
        let mut publish = Publish {
            request,
            event: Event { time_ms, ..attempt.event.clone() },
            has_fleet_key: self.config.has_disasters,
            context,
            level: attempt.level,
            timeout: Duration::from_secs(3),
            trace: None,
        };
        if std::mem::replace(&mut attempt.is_retry, true) && loses_key {
            publish.event.idempotency = None;
        }
        if loses_context {
            publish.context = Some(Cursor::default());
        }
        self.publishing.insert(request, index);
        self.trace.fold(self.now, 12, index as u64, request);
        let writes = self.counts.writes;
        self.publishers[index].was_deduplicated = false;
        self.handle_gossip(index, Input::Publish(publish));
        if std::mem::take(&mut self.publishers[index].was_deduplicated) {
            let (node, writes) = (self.nodes[index].host, self.counts.writes - writes);
            self.record(Observation::Retried { node, operation: "a publish".to_owned(), writes });
        }
    }

    /// Handles a publish response. Runs while the node's outputs are performed, so it may only record and
    /// schedule.
    pub(super) fn handle_published(
        &mut self,
        node: usize,
        request: u64,
        result: Result<Published, PublishError>,
    ) {
        let Some(index) = self.publishing.remove(&request) else {
            return;
        };
        let is_forwarded = self.is_ephemeral(node);
        self.trace.log(self.now, || format!("publisher {index} at node {node}: {result:?}"));
        let publisher = &mut self.publishers[index];
        if publisher.request != request {
            return;
        }
        let Some(attempt) = publisher.attempt.as_mut() else {
            return;
        };
        let published = match result {
            Ok(published) => published,
            Err(error) => {
                self.counts.refused += 1;
                let is_full = matches!(error, PublishError::QueueFull { .. });
                let is_timer = attempt.event.key.is_some();
                if is_full && is_timer && self.config.bug == Some(Bug::FullQueueDropsTimer) {
                    publisher.attempt = None;
                }
                let retry = self.rng.around(Duration::from_millis(400));
                return self.wake_publisher_in(index, retry);
            }
        };
        publisher.was_deduplicated = published.retry;
        let mut context = attempt.context.clone().unwrap_or_default().1;
        attempt.predecessor.iter().for_each(|dot| context.advance(dot.stream, dot.seq));
        publisher.last = (is_forwarded && self.config.has_disasters).then_some(published.dot);
        let observation = Observation::Published {
            node: self.nodes[node].host,
            attempt: u128::from_le_bytes(attempt.id),
            dot: published.dot,
            id: published.id,
            payload: hash_bytes(&attempt.event.payload),
            topic: attempt.event.topic.clone(),
            key: history_key(&attempt.event, is_forwarded),
            context,
        };
        self.last_progress = self.now;
        self.counts.published += 1;
        self.counts.retried += u64::from(published.retry);
        let loses_response = !attempt.lost_response && self.rng.percent(15);
        attempt.lost_response |= loses_response;
        if !loses_response {
            publisher.attempt = None;
        }
        let delay = if loses_response || !publisher.timer_keys.is_empty() {
            Duration::from_millis(20)
        } else if self.rng.percent(10) {
            // Bursts share a group commit.
            Duration::from_micros(self.rng.between(0, 500))
        } else {
            let each = self.faults.publish_every * self.publishers.len() as u32;
            self.rng.around(each)
        };
        if published.retry && self.has(Bug::RetryIsPersisted) {
            let write = Change::Replica(Write::EpochAge(Duration::ZERO));
            self.submit(node, Requester::Replica(u64::MAX), vec![write]);
        }
        self.record(observation);
        self.wake_publisher_in(index, delay);
    }

    pub(super) fn add_clients(&mut self) {
        self.publishers.resize_with(self.nodes.len(), Publisher::default);
        self.add_consumers();
    }

    pub(super) fn quiet_since(&self) -> Time {
        self.last_progress
    }
}
