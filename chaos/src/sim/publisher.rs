//! Simulated publishers. They retry with one idempotency key until they learn the outcome, and
//! sometimes retry even after that.

use std::time::Duration;

use super::ephemeral::history_key;
use bytes::Bytes;
use cairn_gossip::{
    Cursor, Dot, Event, EventKey, Input, Level, Publish, PublishError, Published, Time,
    VersionVector, Write,
};

use super::bugs::Bug;
use super::chance::Chance;
use super::disk::{Asked, Change};
use super::trace::hash_bytes;
use super::world::{Happening, World};
use crate::history::Happened;

/// One event on its way to being accepted.
#[derive(Clone, Debug)]
struct Attempt {
    id: [u8; 16],
    event: Event,
    /// What the publisher has seen, as it says it and as the checkers know it.
    context: Option<(Cursor, VersionVector)>,
    level: Level,
    /// The previous event of the same ephemeral node.
    after: Option<Dot>,
    /// It was asked for before.
    is_retry: bool,
    /// The publisher lost the answer once: it asks again although the event is accepted.
    forgot: bool,
}

/// A client of the node with the same index.
#[derive(Debug, Default)]
pub(crate) struct Publisher {
    attempt: Option<Attempt>,
    /// Fired keys that wait for the current attempt to end.
    keys: Vec<u64>,
    request: u64,
    /// Its last event at its present ephemeral node.
    last: Option<Dot>,
    /// The last answer came at once, because the event was accepted before.
    was_known: bool,
    /// Voids older alarm clocks.
    wake: u32,
}

impl Publisher {
    /// Gives up the current event, unless it is a timer's.
    pub(crate) fn abandon(&mut self) {
        self.attempt.take_if(|attempt| attempt.event.key.is_none());
    }

    /// Its node was replaced. Events are ordered only within one node.
    pub(crate) fn change_agent(&mut self) {
        self.last = None;
        self.attempt.iter_mut().for_each(|attempt| attempt.after = None);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.attempt.is_none() && self.keys.is_empty()
    }
}

/// How long a publisher waits for an answer before it asks again.
const PATIENCE: Duration = Duration::from_secs(4);

/// The topic of fired timers.
const TIMER: &str = "timer";

/// Events that come at once in a flood: more than may wait for a write.
const FLOOD: usize = 140;

/// What a timer's event is known by, wherever it is published.
fn timer(n: u64) -> EventKey {
    EventKey { scope: "night_hunt".to_owned(), n }
}

impl World {
    pub(super) fn wake_publisher_in(&mut self, index: usize, by: Duration) {
        let publisher = &mut self.publishers[index];
        publisher.wake += 1;
        let wake = publisher.wake;
        self.after(by, Happening::Publisher { index, wake });
    }

    /// A timer fires: as after a fail-over, two nodes may both believe that it is theirs to tell.
    pub(super) fn fire(&mut self, dice: &mut Chance) -> bool {
        let key = timer(self.now.as_millis());
        let (n, topic) = (key.n, TIMER.to_owned());
        self.record(Happened::Due { key, topic });
        let count = self.publishers.len();
        for _ in 0..dice.between(1, 2) {
            let within = Duration::from_millis(dice.between(0, 50));
            self.tell_of(dice.below(count), n, within);
        }
        true
    }

    /// Publishes the key of the current period, which is longer than a small log lasts.
    pub(super) fn reuse_key(&mut self, index: usize) -> bool {
        let now_ms = self.now.as_millis();
        self.tell_of(index, now_ms - now_ms % 150_000, Duration::ZERO);
        true
    }

    /// A publisher has a fired key to tell of.
    fn tell_of(&mut self, index: usize, n: u64, within: Duration) {
        self.publishers[index].keys.push(n);
        if self.publishers[index].attempt.is_none() {
            self.wake_publisher_in(index, within);
        }
    }

    /// More is published at once than the node takes, and then a timer comes due.
    pub(super) fn flood(&mut self, index: usize) -> bool {
        if !self.nodes[index].is_up() || self.nodes[index].disk.is_full {
            return false;
        }
        for _ in 0..FLOOD {
            let request = self.request();
            let payload = Bytes::from(self.chance.bytes(12_000));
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
                timeout: PATIENCE,
                trace: None,
            };
            self.tell(index, Input::Publish(publish));
        }
        let key = timer(self.now.as_millis());
        let (n, topic) = (key.n, TIMER.to_owned());
        self.record(Happened::Due { key, topic });
        self.tell_of(index, n, Duration::ZERO);
        true
    }

    pub(super) fn wake_publisher(&mut self, index: usize, wake: u32) {
        if self.publishers[index].wake != wake {
            return;
        }
        self.leave_late_keys(index);
        if self.publishers[index].attempt.is_none() {
            let is_absent = self.is_ephemeral(index) && !self.nodes[index].is_up();
            if (self.calm || is_absent) && self.publishers[index].keys.is_empty() {
                return;
            }
            let attempt = self.new_attempt(index);
            self.publishers[index].attempt = Some(attempt);
        }
        self.try_publish(index);
        // Whatever becomes of it: ask again when nobody answers.
        self.wake_publisher_in(index, PATIENCE);
    }

    /// A client that was away with its host tells of nothing that everybody forgets by now: with the
    /// epoch of its first copies goes what the key said.
    fn leave_late_keys(&mut self, index: usize) {
        let kept = self.faults.epoch_lasts * 3;
        let now = self.now;
        let is_late = |n: u64| now.since(Time::from_millis(n)) > kept;
        let publisher = &mut self.publishers[index];
        let mut late: Vec<u64> = publisher.keys.extract_if(.., |n| is_late(*n)).collect();
        let key = publisher.attempt.as_ref().and_then(|attempt| attempt.event.key.as_ref());
        if let Some(key) = key.filter(|key| is_late(key.n)) {
            late.push(key.n);
            publisher.attempt = None;
        }
        for n in late {
            self.record(Happened::Skipped { key: timer(n) });
        }
    }

    fn new_attempt(&mut self, index: usize) -> Attempt {
        let id = self.chance.bytes16();
        let key = self.publishers[index].keys.pop();
        let payload = match key {
            // A timer's payload is a pure function of the timer and the instant.
            Some(n) => n.to_le_bytes().to_vec(),
            None => {
                let length = if self.chance.percent(3) { 9_000 } else { 24 };
                let length = self.chance.between(8, length) as usize;
                self.chance.bytes(length)
            }
        };
        // Some publish because of what they have been given, at whichever node.
        let because =
            self.chance.percent(self.faults.because_percent) && !self.consumers.is_empty();
        let context = because.then(|| {
            let reader = self.chance.below(self.consumers.len());
            self.consumers[reader].seen()
        });
        // What must survive its host is wanted on another one too.
        let level = match self.faults.loses_disks && !self.config.has_disasters
            || self.chance.percent(20)
        {
            true => Level::Replicated { count: 1 },
            false => Level::Local,
        };
        let topic = if key.is_some() { TIMER } else { ["spawn", "loot"][self.chance.below(2)] };
        Attempt {
            id,
            event: Event {
                topic: topic.to_owned(),
                payload: Bytes::from(payload),
                key: key.map(timer),
                idempotency: Some(id),
                time_ms: self.wall_ms(index),
                routing: Default::default(),
            },
            context,
            level,
            after: self.publishers[index].last,
            is_retry: false,
            forgot: false,
        }
    }

    fn try_publish(&mut self, index: usize) {
        let request = self.request();
        let time_ms = self.wall_ms(index);
        let loses_key = self.has(Bug::RetryWithoutItsKey);
        let loses_causes = self.has(Bug::CausesAreLeftOut);
        let publisher = &mut self.publishers[index];
        let Some(attempt) = &mut publisher.attempt else {
            return;
        };
        // On a full disk callers are refused: they come back.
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
        if loses_causes {
            publish.context = Some(Cursor::default());
        }
        self.publishing.insert(request, index);
        self.trace.fold(self.now, 12, index as u64, request);
        let writes = self.counts.writes;
        self.publishers[index].was_known = false;
        self.tell(index, Input::Publish(publish));
        if std::mem::take(&mut self.publishers[index].was_known) {
            let (node, writes) = (self.nodes[index].host, self.counts.writes - writes);
            self.record(Happened::Retried { node, what: "a publish".to_owned(), writes });
        }
    }

    /// A node answered. Called while its outputs are performed: only notes and alarm clocks here.
    pub(super) fn published(
        &mut self,
        node: usize,
        request: u64,
        result: Result<Published, PublishError>,
    ) {
        let Some(index) = self.publishing.remove(&request) else {
            return;
        };
        let is_forwarded = self.is_ephemeral(node);
        self.trace.say(self.now, || format!("publisher {index} at node {node}: {result:?}"));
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
                let retry = self.chance.around(Duration::from_millis(400));
                return self.wake_publisher_in(index, retry);
            }
        };
        publisher.was_known = published.retry;
        let mut context = attempt.context.clone().unwrap_or_default().1;
        attempt.after.iter().for_each(|dot| context.advance(dot.stream, dot.seq));
        publisher.last = (is_forwarded && self.config.has_disasters).then_some(published.dot);
        let happened = Happened::Published {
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
        let forgets = !attempt.forgot && self.chance.percent(15);
        attempt.forgot |= forgets;
        if !forgets {
            publisher.attempt = None;
        }
        let pause = if forgets || !publisher.keys.is_empty() {
            Duration::from_millis(20)
        } else if self.chance.percent(10) {
            // Bursts share a group commit.
            Duration::from_micros(self.chance.between(0, 500))
        } else {
            let each = self.faults.publish_every * self.publishers.len() as u32;
            self.chance.around(each)
        };
        if published.retry && self.has(Bug::RetryIsWrittenDown) {
            let note = Change::Replica(Write::EpochAge(Duration::ZERO));
            self.submit(node, Asked::Replica(u64::MAX), vec![note]);
        }
        self.record(happened);
        self.wake_publisher_in(index, pause);
    }

    /// Adds the clients of the fleet: some publish, some consume.
    pub(super) fn add_clients(&mut self) {
        self.publishers.resize_with(self.nodes.len(), Publisher::default);
        self.add_consumers();
    }

    /// When anything last moved that a client can see.
    pub(super) fn quiet_since(&self) -> Time {
        self.last_progress
    }
}
