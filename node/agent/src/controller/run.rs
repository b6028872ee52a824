//! The controller's loop: it calls the pure modules and carries out their decisions.

use std::sync::Arc;
use std::time::Duration;

use cairn_control::timers::events::{Presence, handled_up_to};
use cairn_control::timers::{Instant, Limits, Timers};
use cairn_coordinator::Leadership;
use cairn_gossip::EventKey;
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::time::{Instant as Monotonic, sleep_until};

use super::checkpoints::Checkpoints;
use super::host::{Host, NotPublished, Sight};
use super::leadership::Leading;

/// Longest time between two looks at the clock: it may have been set.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// A clock that is off by more milliseconds than this since the latest look at it was set, or the machine
/// slept.
const SET_MS: u64 = 60_000;

/// Instants whose keys are looked up at once.
const SURVEY_CHUNK: usize = 64;

/// Pauses between attempts to publish.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The loop's state.
struct Run<H> {
    host: Arc<H>,
    leading: Leading,
    /// Whether this node leads.
    leads: bool,
    /// While it does, and its clock is right.
    timers: Option<Timers>,
    /// When it looked last, and what its clock said, if that was right.
    looked: (Monotonic, Option<i64>),
    started: Monotonic,
    wake: Monotonic,
    /// The next instant could not be published: not before this time again.
    retry: Option<(Monotonic, Duration)>,
    checkpoints: Checkpoints,
}

/// Lead, or wait to, until the agent is gone.
pub(super) async fn run<H: Host>(host: Arc<H>) {
    let mut campaign = host.campaign();
    let mut changes = host.changes();
    let mut run = Run::new(host);
    while run.step(&mut campaign, &mut changes).await {}
}

impl<H: Host> Run<H> {
    fn new(host: Arc<H>) -> Run<H> {
        let started = Monotonic::now();
        Run {
            host,
            leading: Leading::new(0),
            leads: false,
            timers: None,
            looked: (started, Some(0)),
            started,
            wake: started,
            retry: None,
            checkpoints: Checkpoints::default(),
        }
    }

    /// Wait for the next thing to happen and deal with it. `false`: the agent is gone.
    async fn step(
        &mut self,
        campaign: &mut BoxStream<'static, Leadership>,
        changes: &mut BoxStream<'static, ()>,
    ) -> bool {
        let now = Monotonic::now();
        let waits = self.timers.as_ref().is_some_and(|timers| timers.next().is_some());
        let busy = waits && self.retry.is_none_or(|(at, _)| at <= now);
        let wake = if busy { now } else { self.next_wake(now) };
        tokio::select! {
            // What changes who leads comes first: a lost leadership stops the queue.
            biased;
            told = campaign.next() => {
                // A campaign never ends by itself; without one the fallback decides.
                let gone = || Leadership::Lost { reason: "campaign ended".to_owned() };
                let ended = told.is_none();
                let told = told.unwrap_or_else(gone);
                if ended {
                    *campaign = futures::stream::pending().boxed();
                }
                self.host.led_by(&told);
                let now_ms = self.monotonic_ms();
                self.leading.told(&told, now_ms);
                self.decide_leading().await;
                self.look().await
            }
            change = changes.next() => change.is_some() && self.look().await,
            () = sleep_until(wake) => {
                if busy {
                    return self.fire_next().await;
                }
                // Who follows has no next instant to wake for, and must not look without a pause.
                self.wake = Monotonic::now() + LOOK_AGAIN;
                // A channel that is not served here is not among the changes.
                self.decide_leading().await;
                self.look().await
            }
        }
    }

    fn next_wake(&self, now: Monotonic) -> Monotonic {
        let soonest = self.wake.min(now + LOOK_AGAIN);
        self.retry.map_or(soonest, |(at, _)| soonest.min(at))
    }

    fn monotonic_ms(&self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    /// Begin or end to lead, if that changed.
    async fn decide_leading(&mut self) {
        let now_ms = self.monotonic_ms();
        let lowest = self.leading.may_stand_in(now_ms) && self.host.is_lowest().await;
        let leads = self.leading.leads(lowest, now_ms);
        if leads == self.leads {
            return;
        }
        tracing::info!(leads, elected = !lowest, "timer leadership changed");
        self.leads = leads;
        // What waits is fired by the next leader.
        self.begin(None);
        if !leads {
            self.host.rest();
        }
    }

    fn begin(&mut self, timers: Option<Timers>) {
        self.timers = timers;
        self.checkpoints = Checkpoints::default();
        self.retry = None;
    }

    /// Whether the clock went on as time did since the latest look, in which it said `now_ms`.
    fn goes_on(&self, (now, now_ms): (Monotonic, i64)) -> bool {
        let (at, Some(at_ms)) = self.looked else { return false };
        let passed = i64::try_from((now - at).as_millis()).unwrap_or(i64::MAX);
        at_ms.saturating_add(passed).abs_diff(now_ms) <= SET_MS
    }

    /// Learn what is in force now, and ask for what is due. `false`: the agent is gone.
    async fn look(&mut self) -> bool {
        if !self.leads {
            return true;
        }
        let now = Monotonic::now();
        let Some(Sight { now_ms, views }) = self.host.look().await else { return false };
        let goes_on = now_ms.is_some_and(|now_ms| self.goes_on((now, now_ms)));
        let (_, before) = std::mem::replace(&mut self.looked, (now, now_ms));
        let Some(now_ms) = now_ms else {
            if before.is_some() {
                tracing::warn!("timers paused: this host's clock disagrees with most peers");
            }
            self.begin(None);
            return true;
        };
        if self.timers.is_none() || !goes_on {
            self.begin(Some(Timers::new(Limits::default(), now_ms)));
        }
        let Some(timers) = &mut self.timers else { return true };
        let (host, checkpoints) = (self.host.as_ref(), &mut self.checkpoints);
        checkpoints.is_elected = self.leading.is_elected();
        for mut view in views {
            let channel = view.channel.clone();
            if checkpoints.restore(host, &mut view, now_ms).await && timers.update(view) {
                survey(host, timers, checkpoints, &channel).await;
            }
        }
        self.tick(now_ms);
        if let Some(timers) = &self.timers {
            self.checkpoints.advance(self.host.as_ref(), timers, now_ms).await;
        }
        true
    }

    /// Ask the timers, and take over what they say.
    fn tick(&mut self, now_ms: i64) {
        let Some(timers) = &mut self.timers else { return };
        let mut skipped = Vec::new();
        let next_ms = timers.tick(now_ms, &mut skipped);
        for skipped in &skipped {
            self.host.skipped(skipped);
        }
        let ms = next_ms.and_then(|next_ms| u64::try_from(next_ms - now_ms).ok());
        let until_next = ms.map_or(LOOK_AGAIN, Duration::from_millis);
        self.wake = Monotonic::now() + until_next.min(LOOK_AGAIN);
    }

    /// Publish the events of the next instant. `false`: the agent is gone.
    async fn fire_next(&mut self) -> bool {
        let next = self.timers.as_ref().and_then(Timers::next);
        let Some(instant) = next.cloned() else { return true };
        match self.fire(&instant).await {
            Ok(()) => {}
            Err(NotPublished::Later(reason)) => {
                let pause = self.retry.map_or(PAUSE_MIN, |(_, pause)| (pause * 2).min(PAUSE_MAX));
                tracing::warn!(?instant, reason, ?pause, "cannot fire timer; retrying");
                self.retry = Some((Monotonic::now() + pause, pause));
                return true;
            }
            // Every node would fail the same way: on the record, and on with the next.
            Err(NotPublished::Never(reason)) => self.host.failed(&instant, &reason),
            Err(NotPublished::Stopped) => return false,
        }
        self.retry = None;
        if let Some(timers) = &mut self.timers {
            timers.done();
            // Working through a long queue is no pause.
            if let (at, Some(at_ms)) = self.looked {
                timers.running(at_ms.saturating_add_unsigned(at.elapsed().as_millis() as u64));
            }
            if timers.next().is_none() {
                return self.look().await;
            }
        }
        true
    }

    async fn fire(&mut self, instant: &Instant) -> Result<(), NotPublished> {
        let broadcasts = self.host.broadcasts(instant).await.map_err(NotPublished::Never)?;
        let keys: Vec<EventKey> = broadcasts.iter().map(|one| one.key.clone()).collect();
        let known = self.host.known(&keys).await;
        let mut count = 0;
        for broadcast in broadcasts {
            // Ours from an earlier attempt, or another node's: its duplicate would be suppressed
            // everywhere, but cost everybody its bytes.
            if let Some(event) = known.get(&broadcast.key) {
                event.iter().for_each(|dot| self.checkpoints.fired(instant, *dot));
                continue;
            }
            let may_repeat = self.checkpoints.claim(self.host.as_ref(), instant).await;
            let dot = self.host.publish(broadcast, may_repeat).await?;
            self.checkpoints.fired(instant, dot);
            count += 1;
        }
        // Fired before, by another leader or by a clock that was ahead.
        if count > 0 || keys.is_empty() {
            self.host.fired(instant, count);
        }
        Ok(())
    }
}

/// Learn from the replicated keys what was fired on a channel after its record was written.
async fn survey<H: Host>(
    host: &H,
    timers: &mut Timers,
    checkpoints: &mut Checkpoints,
    channel: &str,
) {
    for instants in timers.unhandled(channel) {
        let mut states = Vec::new();
        for part in instants.chunks(SURVEY_CHUNK) {
            states.extend(known(host, checkpoints, part).await);
            // What is complete stands for everything older.
            if states.iter().any(|(_, known)| *known == Presence::All) {
                break;
            }
        }
        if let (Some(at_ms), Some(instant)) = (handled_up_to(states), instants.first()) {
            timers.handled(channel, &instant.timer, at_ms);
        }
    }
}

async fn known<H: Host>(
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
    let arrived = host.known(&keys).await;
    let states = evaluated.iter().zip(instants).map(|(broadcasts, instant)| match broadcasts {
        None => Presence::NotAll,
        Some(broadcasts) if broadcasts.is_empty() => Presence::NoEvents,
        Some(broadcasts) => {
            let here = broadcasts.iter().filter_map(|one| arrived.get(&one.key));
            here.clone().flatten().for_each(|dot| checkpoints.fired(instant, *dot));
            if here.count() == broadcasts.len() { Presence::All } else { Presence::NotAll }
        }
    });
    instants.iter().map(|instant| instant.at_ms).zip(states).collect()
}

#[cfg(test)]
#[path = "run_tests.rs"]
mod tests;
