//! The controller's loop: it calls the pure modules and carries out their decisions.

use std::sync::Arc;
use std::time::Duration;

use cairn_coordinator::Leadership;
use cairn_gossip::EventKey;
use cairn_timers::events::{Presence, handled_up_to};
use cairn_timers::{Instant, Limits, Timers};
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::time::{Instant as Monotonic, sleep_until};

use super::checkpoints::Checkpoints;
use super::host::{FireError, Host, Snapshot};
use super::leadership::LeaderState;

/// Maximum interval between the leader's clock reads, so that a clock step is noticed.
const POLL_PERIOD: Duration = Duration::from_millis(500);

/// A larger wall-clock jump between two polls means that the clock was set or the host was suspended.
const CLOCK_STEP_MS: u64 = 60_000;

/// Number of instants whose keys are looked up in one batch.
const LOOKUP_BATCH: usize = 64;

/// Bounds of the backoff between publish attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

struct TimerLoop<H> {
    host: Arc<H>,
    election: LeaderState,
    is_leader: bool,
    /// Present while this node is the leader and its clock agrees with its peers.
    timers: Option<Timers>,
    /// Monotonic time of the last poll, and the wall-clock time then, unless the clock was skewed.
    last_poll: (Monotonic, Option<i64>),
    started: Monotonic,
    wake: Monotonic,
    /// Retry time and current backoff, after the next instant failed to publish.
    retry: Option<(Monotonic, Duration)>,
    checkpoints: Checkpoints,
}

/// Runs as leader or follower until the agent stops.
pub(super) async fn run<H: Host>(host: Arc<H>) {
    let mut campaign = host.campaign();
    let mut changes = host.changes();
    let mut run = TimerLoop::new(host);
    while run.step(&mut campaign, &mut changes).await {}
}

impl<H: Host> TimerLoop<H> {
    fn new(host: Arc<H>) -> TimerLoop<H> {
        let started = Monotonic::now();
        TimerLoop {
            host,
            election: LeaderState::new(0),
            is_leader: false,
            timers: None,
            last_poll: (started, Some(0)),
            started,
            wake: started,
            retry: None,
            checkpoints: Checkpoints::default(),
        }
    }

    /// Waits for one event and handles it. Returns false once the agent has stopped.
    async fn step(
        &mut self,
        campaign: &mut BoxStream<'static, Leadership>,
        changes: &mut BoxStream<'static, ()>,
    ) -> bool {
        let now = Monotonic::now();
        let has_due = self.timers.as_ref().is_some_and(|timers| timers.next().is_some());
        let busy = has_due && self.retry.is_none_or(|(at, _)| at <= now);
        let wake = if busy { now } else { self.next_wake(now) };
        tokio::select! {
            // Election results take priority, so that a former leader stops firing immediately.
            biased;
            leadership = campaign.next() => {
                // A campaign should never end. If it does, the fallback leader takes over.
                let lost = || Leadership::Lost { reason: "campaign ended".to_owned() };
                let ended = leadership.is_none();
                let leadership = leadership.unwrap_or_else(lost);
                if ended {
                    *campaign = futures::stream::pending().boxed();
                }
                self.host.report_leadership(&leadership);
                let now_ms = self.monotonic_ms();
                self.election.update(&leadership, now_ms);
                self.update_leadership().await;
                self.poll().await
            }
            change = changes.next() => change.is_some() && self.poll().await,
            // Only an election result gives a follower work.
            () = sleep_until(wake), if !self.election.is_follower() => {
                if busy {
                    return self.fire_next().await;
                }
                // A node that waits for a leader has no next instant to wake for, and must not busy-loop.
                self.wake = Monotonic::now() + POLL_PERIOD;
                // Polling is needed because `changes` covers only locally served channels.
                self.update_leadership().await;
                self.poll().await
            }
        }
    }

    fn next_wake(&self, now: Monotonic) -> Monotonic {
        let soonest = self.wake.min(now + POLL_PERIOD);
        self.retry.map_or(soonest, |(at, _)| soonest.min(at))
    }

    fn monotonic_ms(&self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    async fn update_leadership(&mut self) {
        let now_ms = self.monotonic_ms();
        let lowest = self.election.needs_fallback(now_ms) && self.host.is_fallback_leader().await;
        let leads = self.election.is_leader(lowest, now_ms);
        if leads == self.is_leader {
            return;
        }
        tracing::info!(leads, elected = !lowest, "timer leadership changed");
        self.is_leader = leads;
        // The next leader fires any queued instants.
        self.reset(None);
        if !leads {
            self.host.clear_cache();
        }
    }

    fn reset(&mut self, timers: Option<Timers>) {
        self.timers = timers;
        self.checkpoints = Checkpoints::default();
        self.retry = None;
    }

    /// Returns whether the wall clock has advanced in step with the monotonic clock since the last poll.
    fn is_clock_steady(&self, (now, now_ms): (Monotonic, i64)) -> bool {
        let (at, Some(at_ms)) = self.last_poll else { return false };
        let elapsed_ms = i64::try_from((now - at).as_millis()).unwrap_or(i64::MAX);
        at_ms.saturating_add(elapsed_ms).abs_diff(now_ms) <= CLOCK_STEP_MS
    }

    /// Refreshes the channels and queues the instants that are due. Returns false once the agent has stopped.
    async fn poll(&mut self) -> bool {
        if !self.is_leader {
            return true;
        }
        let Some(Snapshot { now_ms, views, restored_ms }) = self.host.snapshot().await else {
            return false;
        };
        // Read after the wall clock. Otherwise a pause between them counts twice, and heartbeats lie in the future.
        let now = Monotonic::now();
        let is_steady = now_ms.is_some_and(|now_ms| self.is_clock_steady((now, now_ms)));
        let (_, previous_ms) = std::mem::replace(&mut self.last_poll, (now, now_ms));
        let Some(now_ms) = now_ms else {
            if previous_ms.is_some() {
                tracing::warn!("timers paused: this host's clock disagrees with most peers");
            }
            self.reset(None);
            return true;
        };
        if self.timers.is_none() || !is_steady {
            self.reset(Some(Timers::new(Limits { restored_ms, ..Limits::default() }, now_ms)));
        }
        let Some(timers) = &mut self.timers else { return true };
        let (host, checkpoints) = (self.host.as_ref(), &mut self.checkpoints);
        checkpoints.is_elected = self.election.is_elected();
        for mut view in views {
            let channel = view.channel.clone();
            if checkpoints.restore(host, &mut view, now_ms).await && timers.update(view) {
                recover_fired(host, timers, checkpoints, &channel).await;
            }
        }
        self.tick(now_ms);
        if let Some(timers) = &self.timers {
            self.checkpoints.advance(self.host.as_ref(), timers, now_ms).await;
        }
        true
    }

    /// Advances the timers, reports skipped instants and schedules the next wakeup.
    fn tick(&mut self, now_ms: i64) {
        let Some(timers) = &mut self.timers else { return };
        let mut skipped = Vec::new();
        let next_ms = timers.tick(now_ms, &mut skipped);
        for skipped in &skipped {
            self.host.record_skipped(skipped);
        }
        let ms = next_ms.and_then(|next_ms| u64::try_from(next_ms - now_ms).ok());
        let until_next = ms.map_or(POLL_PERIOD, Duration::from_millis);
        self.wake = Monotonic::now() + until_next.min(POLL_PERIOD);
    }

    /// Publishes the events of the next instant. Returns false once the agent has stopped.
    async fn fire_next(&mut self) -> bool {
        let next = self.timers.as_ref().and_then(Timers::next);
        let Some(instant) = next.cloned() else { return true };
        match self.fire(&instant).await {
            Ok(()) => {}
            Err(FireError::Transient(reason)) => {
                let pause =
                    self.retry.map_or(BACKOFF_MIN, |(_, pause)| (pause * 2).min(BACKOFF_MAX));
                tracing::warn!(?instant, reason, ?pause, "cannot fire timer; retrying");
                self.retry = Some((Monotonic::now() + pause, pause));
                return true;
            }
            // Every node would fail the same way, so log the failure and continue.
            Err(FireError::Permanent(reason)) => self.host.record_failed(&instant, &reason),
            Err(FireError::Stopped) => return false,
        }
        self.retry = None;
        if let Some(timers) = &mut self.timers {
            timers.complete_next();
            // Time spent draining a long queue does not count as a process stall.
            if let (at, Some(at_ms)) = self.last_poll {
                timers.heartbeat(at_ms.saturating_add_unsigned(at.elapsed().as_millis() as u64));
            }
            if timers.next().is_none() {
                return self.poll().await;
            }
        }
        true
    }

    async fn fire(&mut self, instant: &Instant) -> Result<(), FireError> {
        let broadcasts = self.host.broadcasts(instant).await.map_err(FireError::Permanent)?;
        let keys: Vec<EventKey> = broadcasts.iter().map(|one| one.key.clone()).collect();
        let known = self.host.known_keys(&keys).await;
        let mut count = 0;
        for broadcast in broadcasts {
            // Already published by an earlier attempt or another node. A duplicate would be suppressed, but
            // still be replicated to every node.
            if let Some(event) = known.get(&broadcast.key) {
                event.iter().for_each(|dot| self.checkpoints.record_fired(instant, *dot));
                continue;
            }
            let may_repeat = self.checkpoints.claim(self.host.as_ref(), instant).await;
            let dot = self.host.publish(broadcast, may_repeat).await?;
            self.checkpoints.record_fired(instant, dot);
            count += 1;
        }
        // Do not count an instant that was already fired, by another leader or while the clock was ahead.
        if count > 0 || keys.is_empty() {
            self.host.record_fired(instant, count);
        }
        Ok(())
    }
}

/// Uses the replicated event keys to find the instants that were fired after a channel's checkpoint.
async fn recover_fired<H: Host>(
    host: &H,
    timers: &mut Timers,
    checkpoints: &mut Checkpoints,
    channel: &str,
) {
    for instants in timers.unhandled(channel) {
        let mut states = Vec::new();
        for batch in instants.chunks(LOOKUP_BATCH) {
            states.extend(fired_states(host, checkpoints, batch).await);
            // A completely fired instant implies that all older instants were handled.
            if states.iter().any(|(_, known)| *known == Presence::All) {
                break;
            }
        }
        if let (Some(at_ms), Some(instant)) = (handled_up_to(states), instants.first()) {
            timers.mark_handled(channel, &instant.timer, at_ms);
        }
    }
}

async fn fired_states<H: Host>(
    host: &H,
    checkpoints: &mut Checkpoints,
    instants: &[Instant],
) -> Vec<(i64, Presence)> {
    let mut evaluated = Vec::with_capacity(instants.len());
    for instant in instants {
        // An instant that cannot be evaluated is not known to be handled.
        evaluated.push(host.broadcasts(instant).await.ok());
    }
    let keys: Vec<EventKey> =
        evaluated.iter().flatten().flatten().map(|one| one.key.clone()).collect();
    let arrived = host.known_keys(&keys).await;
    let states = evaluated.iter().zip(instants).map(|(broadcasts, instant)| match broadcasts {
        None => Presence::NotAll,
        Some(broadcasts) if broadcasts.is_empty() => Presence::NoEvents,
        Some(broadcasts) => {
            let present = broadcasts.iter().filter_map(|one| arrived.get(&one.key));
            present.clone().flatten().for_each(|dot| checkpoints.record_fired(instant, *dot));
            if present.count() == broadcasts.len() { Presence::All } else { Presence::NotAll }
        }
    });
    instants.iter().map(|instant| instant.at_ms).zip(states).collect()
}

#[cfg(test)]
#[path = "run_tests.rs"]
mod tests;
