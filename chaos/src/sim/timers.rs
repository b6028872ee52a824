//! A timer on the production scheduler and ledger. Each side of a partition has a leader, and only one of them
//! reaches etcd.
//!
//! With `missed = "fire"` every instant must arrive. With the default, a leader may skip one, but only if it reports
//! that, and a later instant is due.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use cairn_bundle::ir::{Except, Missed, Schedule, TimerDef};
use cairn_gossip::{Dot, Event, EventKey, Input, Level, Publish, Replica, Routing, tombstone};
use cairn_merkle::Digest;
use cairn_timers::events::{self, Presence};
use cairn_timers::ledger::{FiredEvent, Ledger, Progress};
use cairn_timers::{Instant, Limits, LiveVersion, Skipped, Timer, Timers, View};

use super::bugs::Bug;
use super::coordinator::CHANNEL;
use super::machine::START_MS;
use super::world::{SimEvent, World};
use crate::history::Observation;

const NAME: &str = "reward";
const PERIOD_MS: i64 = 8_000;
/// The period of a leader's loop.
pub(super) const TICK: Duration = Duration::from_millis(500);

/// The leaders, and the timer's record in etcd.
#[derive(Debug, Default)]
pub(super) struct FleetTimers {
    /// During a partition, the side that reaches etcd.
    pub(super) etcd_side: u8,
    record: Option<Progress>,
    /// Keyed by node and boot.
    leaders: BTreeMap<(usize, u32), Leader>,
    due_count: i64,
}

#[derive(Debug)]
struct Leader {
    timers: Timers,
    ledger: Ledger,
    skipped: Vec<Skipped>,
}

fn key(at_ms: i64) -> EventKey {
    let (channel, timer, digest) = (CHANNEL.to_owned(), NAME.to_owned(), Digest::default());
    events::key(&Instant { at_ms, channel, timer, digest }, NAME, NAME, 0)
}

impl Leader {
    fn new(
        record: Option<Progress>,
        replica: &Replica,
        (missed, limits): (Missed, Limits),
        now_ms: i64,
    ) -> Leader {
        let timer = TimerDef {
            name: NAME.to_owned(),
            schedule: Schedule::Every { period_ms: PERIOD_MS as u64 },
            duration_ms: 0,
            missed,
            jitter_ms: 0,
            except: Except::default(),
        };
        let (timers, since_ms) =
            (Timer::new("simulated", &timer).into_iter().collect(), START_MS as i64 + 1);
        let versions =
            vec![LiveVersion { generation: 1, digest: Digest::default(), since_ms, timers }];
        let mut leader = Leader {
            timers: Timers::new(limits, now_ms),
            ledger: Ledger::new(record, now_ms),
            skipped: Vec::new(),
        };
        let handled_ms = leader.ledger.completed_ms();
        leader.timers.update(View {
            channel: CHANNEL.to_owned(),
            versions,
            held_from_ms: None,
            handled_ms,
        });
        let unhandled = leader.timers.unhandled(CHANNEL).concat().into_iter().map(
            |Instant { at_ms, .. }| {
                (
                    at_ms,
                    if leader.has_fired(at_ms, replica) { Presence::All } else { Presence::NotAll },
                )
            },
        );
        if let Some(at_ms) = events::handled_up_to(unhandled) {
            leader.timers.mark_handled(CHANNEL, NAME, at_ms);
        }
        leader
    }

    fn has_fired(&mut self, instant_ms: i64, replica: &Replica) -> bool {
        if let Some(dot) = replica.first_copy(&key(instant_ms)) {
            self.ledger.record_fired(FiredEvent { instant_ms, dot });
        }
        replica.contains_key(&key(instant_ms))
    }

    /// Updates etcd if it is reachable, and returns the next event to publish.
    fn step(
        &mut self,
        replica: &Replica,
        mut etcd: Option<&mut Option<Progress>>,
        now_ms: i64,
    ) -> Option<Event> {
        let replication = |dot: &Dot| replica.replication(dot);
        if let Some(lost) = self.ledger.lost_event(replication) {
            let (channel, key) = tombstone::address(CHANNEL, lost.dot, lost.instant_ms as u64);
            if !replica.contains_key(&key) {
                return Some(event(tombstone::TOPIC, channel, key, false));
            }
            self.ledger.record_tombstone(replica.first_copy(&key).unwrap_or(lost.dot));
        }
        self.timers.tick(now_ms, &mut self.skipped);
        while let Some(at_ms) = self.timers.next().map(|instant| instant.at_ms) {
            if !self.has_fired(at_ms, replica) {
                if let Some((claim, record)) = self.ledger.claim(at_ms).zip(etcd.take()) {
                    *record = Some(claim);
                }
                return Some(event(
                    NAME,
                    CHANNEL.to_owned(),
                    key(at_ms),
                    self.ledger.may_repeat(at_ms),
                ));
            }
            self.timers.complete_next();
        }
        self.timers
            .checkpoints()
            .for_each(|(_, until_ms)| self.ledger.mark_handled(until_ms, replication));
        if let Some((due, record)) = self.ledger.record_to_write(now_ms).zip(etcd) {
            *record = Some(due);
            self.ledger.mark_stored(due, now_ms);
        }
        None
    }
}

fn event(topic: &str, channel: String, key: EventKey, may_repeat: bool) -> Event {
    let idempotency = Digest::of(format!("{key:?}").as_bytes()).0.first_chunk().copied();
    let routing = Routing { channel: Some(channel), may_repeat, ..Routing::default() };
    Event {
        topic: topic.to_owned(),
        payload: Bytes::new(),
        key: Some(key),
        idempotency,
        time_ms: 0,
        routing,
    }
}

impl World {
    /// Runs one iteration of every leader's loop. No firing comes due after the faults have ended.
    pub(super) fn run_timers(&mut self) {
        self.after(TICK, SimEvent::Timers);
        let elapsed_ms = self.now.as_millis().min(self.config.duration.as_millis() as u64) as i64;
        while self.timers.due_count < elapsed_ms / PERIOD_MS {
            self.timers.due_count += 1;
            let key = key(START_MS as i64 + self.timers.due_count * PERIOD_MS);
            self.record(Observation::Due { key, topic: NAME.to_owned() });
        }
        let now_ms = START_MS as i64 + elapsed_ms;
        let late_ms_max = self.faults.epoch_length.as_millis() as i64 * 3;
        // The seeded defects need no second policy, which would only excuse instants.
        let is_default = self.seed % 2 == 1 && self.config.bug.is_none();
        let missed = if is_default { Missed::default() } else { Missed::Fire };
        let mut earlier = std::mem::take(&mut self.timers.leaders);
        for side in [0, 1] {
            let is_candidate =
                |index: &usize| self.network.side[*index] == side && self.nodes[*index].is_up();
            let Some(index) =
                (0..self.nodes.len().min(self.faults.ephemeral_from)).find(is_candidate)
            else {
                continue;
            };
            let has_etcd = (!self.network.is_split() || side == self.timers.etcd_side)
                && !self.has(Bug::TimerCheckpointsOnDisk);
            let (id, agent) = ((index, self.nodes[index].boot), &self.nodes[index].agent);
            let Some(replica) = agent.as_ref().map(|agent| agent.replica()) else { continue };
            let mut leader = earlier.remove(&id).unwrap_or_else(|| {
                let record = self.timers.record.filter(|_| has_etcd);
                let record =
                    record.or(self.has(Bug::TimerCheckpointsOnDisk).then(Progress::default));
                let limits = Limits { late_ms_max, ..Limits::default() };
                Leader::new(record, replica, (missed, limits), now_ms)
            });
            let event = leader.step(replica, has_etcd.then_some(&mut self.timers.record), now_ms);
            #[cfg(debug_assertions)]
            if let Err(panic) = std::panic::catch_unwind(|| {
                leader.timers.check_invariants();
                leader.ledger.check_invariants();
            }) {
                return self.record_panic(index, panic.as_ref());
            }
            for skipped in leader.skipped.drain(..).filter(|_| is_default) {
                let superseded = skipped.first_ms..=skipped.last_ms.min(now_ms - PERIOD_MS);
                for at_ms in superseded.step_by(PERIOD_MS as usize) {
                    self.record(Observation::Skipped { key: key(at_ms) });
                }
            }
            self.timers.leaders.insert(id, leader);
            if let Some(event) = event {
                let publish = Publish {
                    request: self.next_request_id(),
                    event: Event { time_ms: self.wall_ms(index), ..event },
                    has_fleet_key: false,
                    context: None,
                    level: Level::Local,
                    timeout: TICK,
                    trace: None,
                };
                self.handle_gossip(index, Input::Publish(publish));
            }
        }
    }
}
