//! Decides which timer instants (scheduled firing times) are due.
//!
//! The leader keeps one scheduler for all channels of the cluster, until it loses leadership or its clock
//! jumps. An instant's [`events`] are a pure function of (digest, timer, instant) and carry keys, so duplicates
//! are suppressed after a failover; the [`ledger`] covers the loss of those keys. This module guarantees that no
//! instant is dropped silently:
//! - Each timer has a *cursor*: every instant up to it was fired or reported as skipped. The cursor starts
//!   at the channel's replicated checkpoint ([`View::handled_ms`]), and the keys of newer events advance it
//!   ([`Timers::unhandled`]).
//! - An instant older than [`Limits::late_ms_max`] is skipped. Its key may have expired, so it is
//!   impossible to know whether a leader fired it without writing a checkpoint.
//! - A requested instant stays at the front of the queue until its events are durable ([`Timers::complete_next`]),
//!   however long that takes.
//! - Instants that passed while there was no leader are fired late or skipped, as the timer declares: by
//!   default only the latest fires. Every skip is reported as a [`Skipped`].
//!
//! A wrong clock affects only when instants are fired. Once it is corrected, the node rebuilds the
//! scheduler from the checkpoint and the keys. A checkpoint in the future means that a fast clock fired
//! instants early; the keys show which ones.
//!
//! Two limits keep a fleet that was down for a long time from being flooded: [`Limits::late_per_timer_max`]
//! and [`Limits::late_per_channel_max`]. The newest instants are kept, and older ones are reported as
//! skipped.
//!
//! This crate is internal to Cairn: its API can change in any release.

pub mod events;
pub mod ledger;
mod timing;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cairn_bundle::ir::{Missed, TimerDef};
use cairn_bundle::schedule::{Clockwork, ScheduleError};
use cairn_merkle::Digest;

use self::timing::{CATCH_UP_MS, HOLD_MS_MAX, SKEW_MAX_MS};
pub use self::timing::{LATE_MS_MAX, PAUSE_MS_MAX};

/// Maximum number of versions tracked per channel. A late instant uses the version that was live at the time.
pub const VERSIONS_MAX: usize = 4;

/// Maximum number of skipped instants that are counted exactly; beyond it, the count is a lower bound.
pub const SKIPS_COUNTED_MAX: usize = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of one timer's instants queued at once. Default 60: a minute of a one-second timer
    /// without a leader, whereas a failover takes seconds.
    pub late_per_timer_max: usize,
    /// Maximum number of one channel's instants queued at once. Default 240.
    pub late_per_channel_max: usize,
    /// Maximum time that instants wait for a version that is announced but not fetched. Default 10 s: a
    /// download takes seconds.
    pub hold_ms_max: i64,
    /// Maximum delay with which an instant is fired. Default three days: event keys are retained for at least
    /// four.
    pub late_ms_max: i64,
    /// Maximum gap between two clock readings; a longer one counts as time without a leader. Default 5 s: a
    /// controller polls twice a second, and a publish blocks for at most 4 s.
    pub pause_ms_max: i64,
    /// The time at which this node started on a disk that may be a backup. An earlier instant may have fired without a
    /// record here, so [`Missed::Latest`] skips it.
    pub restored_ms: Option<i64>,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            late_per_timer_max: 60,
            late_per_channel_max: 240,
            hold_ms_max: HOLD_MS_MAX,
            late_ms_max: LATE_MS_MAX,
            pause_ms_max: PAUSE_MS_MAX,
            restored_ms: None,
        }
    }
}

/// A timer with its parsed schedule.
#[derive(Debug, Clone)]
pub struct Timer {
    pub name: String,
    missed: Missed,
    /// Delay from which [`Missed::Latest`] skips an instant.
    catch_up_ms: i64,
    until_ms: i64,
    clock: Clockwork,
}

impl Timer {
    /// Parses a timer of a rule set.
    ///
    /// # Errors
    /// The schedule is invalid, which the compiler rules out.
    pub fn new(ruleset: &str, def: &TimerDef) -> Result<Timer, ScheduleError> {
        let clock = Clockwork::new(ruleset, def)?;
        let duration_ms = i64::try_from(def.duration_ms).ok().filter(|ms| *ms > 0);
        let catch_up_ms = duration_ms.map_or(CATCH_UP_MS, |ms| ms.min(CATCH_UP_MS));
        let until_ms = def.except.until_ms.unwrap_or(i64::MAX);
        Ok(Timer { name: def.name.clone(), missed: def.missed, catch_up_ms, until_ms, clock })
    }
}

/// A version that is or was live on a channel. Cheap to clone.
#[derive(Debug, Clone)]
pub struct LiveVersion {
    pub generation: u64,
    /// The bundle; during a staged rollout, the baseline.
    pub digest: Digest,
    /// The directive's timestamp. Earlier instants belong to the previous version.
    pub since_ms: i64,
    pub timers: Arc<[Timer]>,
}

impl LiveVersion {
    fn timer(&self, name: &str) -> Option<&Timer> {
        self.timers.iter().find(|timer| timer.name == name)
    }
}

/// The leader's view of a channel.
#[derive(Debug, Clone)]
pub struct View {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The current and earlier versions that are stored here, newest first; at least one.
    pub versions: Vec<LiveVersion>,
    /// The start of a newer version that is not fetched yet. Later instants wait for it.
    pub held_from_ms: Option<i64>,
    /// The checkpoint of earlier leaders: every instant up to it is handled.
    pub handled_ms: Option<i64>,
}

impl View {
    /// Merges a second checkpoint, keeping the latest one that is not in the future.
    pub fn add_checkpoint(&mut self, other_ms: Option<i64>, now_ms: i64) {
        let both = self.handled_ms.into_iter().chain(other_ms);
        self.handled_ms = both.filter(|at_ms| *at_ms <= now_ms.saturating_add(SKEW_MAX_MS)).max();
    }
}

/// An instant of a timer of a channel.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant {
    /// Milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// `<ruleset>/<name>`.
    pub channel: String,
    pub timer: String,
    /// The version that evaluates the instant.
    pub digest: Digest,
}

/// A range of skipped instants, to be reported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Skipped {
    /// `<ruleset>/<name>`.
    pub channel: String,
    pub timer: String,
    /// The oldest counted instant.
    pub first_ms: i64,
    /// The newest instant.
    pub last_ms: i64,
    pub count: usize,
    /// Whether there are older instants that were not counted.
    pub has_more: bool,
    pub reason: SkipReason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SkipReason {
    /// The instants passed without a leader, and the timer's `missed` does not fire them.
    Declared,
    /// More instants were missed than [`Limits`] allows to fire late.
    TooMany,
    /// The instants are too old to determine whether they fired: see [`Limits::late_ms_max`].
    TooOld,
}

#[derive(Debug, Clone, Copy)]
struct Cursor {
    /// Every instant up to here is fired or skipped.
    handled: i64,
    /// Every instant up to here is handled or in the queue.
    queued: i64,
}

#[derive(Debug)]
struct Channel {
    /// Newest first, 1 to [`VERSIONS_MAX`].
    versions: Vec<LiveVersion>,
    held_from_ms: Option<i64>,
    /// One cursor per timer of any tracked version.
    cursors: BTreeMap<String, Cursor>,
}

/// The leader's timer scheduler.
#[derive(Debug)]
pub struct Timers {
    limits: Limits,
    channels: BTreeMap<String, Channel>,
    /// Due instants, in firing order.
    queue: VecDeque<Instant>,
    /// Unhandled instants up to this time passed without a leader.
    led_since_ms: i64,
    /// The latest clock reading.
    now_ms: i64,
}

/// One instant of a timer, and the index of its version.
type Due = (i64, usize);

impl Timers {
    /// Creates the scheduler of a node that becomes leader at `now_ms`. Like a short pause of one leader, a short
    /// change of leaders skips nothing: it fires the instants of the last [`Limits::pause_ms_max`].
    #[must_use]
    pub fn new(limits: Limits, now_ms: i64) -> Timers {
        let (channels, queue) = (BTreeMap::new(), VecDeque::new());
        let led_since_ms = now_ms.saturating_sub(limits.pause_ms_max);
        Timers { limits, channels, queue, led_since_ms, now_ms }
    }

    /// Updates a channel's versions. Returns `true` for a new channel: the caller must then call
    /// [`Timers::unhandled`] and [`Timers::mark_handled`] before the next [`Timers::tick`].
    pub fn update(&mut self, view: View) -> bool {
        let Some(oldest) = view.versions.last() else { return false };
        let limit_ms = self.now_ms.saturating_add(SKEW_MAX_MS);
        let handled_ms = view.handled_ms.filter(|handled_ms| *handled_ms <= limit_ms);
        let unrecorded = || {
            let bound = self.now_ms.saturating_sub(self.limits.late_ms_max);
            oldest.since_ms.saturating_sub(1).max(bound)
        };
        let start = handled_ms.unwrap_or_else(unrecorded).min(self.now_ms);
        let is_new = !self.channels.contains_key(&view.channel);
        let channel = self.channels.entry(view.channel).or_insert_with(|| Channel {
            versions: Vec::new(),
            held_from_ms: None,
            cursors: BTreeMap::new(),
        });
        channel.held_from_ms = view.held_from_ms;
        let known = channel.versions.first().map_or(0, |newest| newest.generation);
        let newer = view.versions.into_iter().take_while(|version| version.generation > known);
        for version in newer.collect::<Vec<_>>().into_iter().rev() {
            // On a known channel, a new timer starts with its version.
            let start = if is_new { start } else { version.since_ms.min(self.now_ms) - 1 };
            for timer in version.timers.iter() {
                let cursor = Cursor { handled: start, queued: start };
                channel.cursors.entry(timer.name.clone()).or_insert(cursor);
            }
            channel.versions.insert(0, version);
        }
        channel.versions.truncate(VERSIONS_MAX);
        channel.clamp_starts(self.now_ms);
        let versions = &channel.versions;
        channel
            .cursors
            .retain(|name, _| versions.iter().any(|version| version.timer(name).is_some()));
        is_new
    }

    /// Returns the instants after each timer's cursor, newest first, at most [`SKIPS_COUNTED_MAX`]. A new
    /// leader looks them up among the replicated event keys.
    #[must_use]
    pub fn unhandled(&self, channel: &str) -> Vec<Vec<Instant>> {
        let Some((name, channel)) = self.channels.get_key_value(channel) else { return Vec::new() };
        let until = channel.fire_until(&self.limits, self.now_ms);
        let unhandled = channel.cursors.iter().map(|(timer, cursor)| {
            let (due, _) = channel.due(timer, cursor.handled, until, SKIPS_COUNTED_MAX);
            due.into_iter().map(|due| channel.instant(name, timer, due)).collect()
        });
        unhandled.filter(|instants: &Vec<_>| !instants.is_empty()).collect()
    }

    /// Marks every instant of a timer up to `at_ms` as handled.
    pub fn mark_handled(&mut self, channel: &str, timer: &str, at_ms: i64) {
        let cursors = self.channels.get_mut(channel).map(|channel| &mut channel.cursors);
        if let Some(cursor) = cursors.and_then(|cursors| cursors.get_mut(timer)) {
            cursor.handled = cursor.handled.max(at_ms);
            cursor.queued = cursor.queued.max(cursor.handled);
        }
    }

    /// Records that the leader is running. A long gap since the last call counts as time without a leader.
    pub fn heartbeat(&mut self, now_ms: i64) {
        if now_ms.saturating_sub(self.now_ms) > self.limits.pause_ms_max {
            self.led_since_ms = now_ms;
        }
        self.now_ms = now_ms;
    }

    /// Queues the due instants once the queue is empty, and appends those it skips to `skipped`. Returns the
    /// time of the next instant.
    pub fn tick(&mut self, now_ms: i64, skipped: &mut Vec<Skipped>) -> Option<i64> {
        self.heartbeat(now_ms);
        if self.queue.is_empty() {
            let mut due = Vec::new();
            for (name, channel) in &mut self.channels {
                channel.collect_due(
                    name,
                    (&self.limits, self.led_since_ms, now_ms),
                    &mut due,
                    skipped,
                );
            }
            due.sort_unstable();
            self.queue.extend(due);
        }
        let newest = self.channels.values().filter_map(|channel| channel.versions.first());
        let timers = newest.flat_map(|version| version.timers.iter());
        timers.filter_map(|timer| timer.clock.next_after(now_ms.max(0))).min()
    }

    /// Returns the instant to evaluate and publish next.
    #[must_use]
    pub fn next(&self) -> Option<&Instant> {
        self.queue.front()
    }

    /// Completes [`Timers::next`], once its events are durable or have failed permanently.
    pub fn complete_next(&mut self) {
        if let Some(Instant { channel, timer, at_ms, .. }) = self.queue.pop_front() {
            self.mark_handled(&channel, &timer, at_ms);
        }
    }

    /// Returns the checkpoint of every channel with timers. Empty while any instant is queued.
    pub fn checkpoints(&self) -> impl Iterator<Item = (&str, i64)> {
        let channels = self.channels.iter().filter(|_| self.queue.is_empty());
        channels.filter_map(|(name, channel)| {
            let least = channel.cursors.values().map(|cursor| cursor.queued).min()?;
            Some((name.as_str(), least))
        })
    }

    /// Panics if the internal state is inconsistent.
    #[cfg(debug_assertions)]
    pub fn check_invariants(&self) {
        assert!(self.queue.iter().is_sorted_by(|a, b| a < b), "the queue is out of order");
        for (name, channel) in &self.channels {
            let queued = || self.queue.iter().filter(|instant| instant.channel == *name);
            let Channel { versions, cursors, .. } = channel;
            assert!(queued().count() <= self.limits.late_per_channel_max);
            assert!(versions.len() <= VERSIONS_MAX);
            assert!(versions.is_sorted_by(|a, b| a.generation > b.generation));
            for timer in versions.iter().flat_map(|version| version.timers.iter()) {
                assert!(cursors.contains_key(&timer.name), "{} has no cursor", timer.name);
            }
            for (timer, cursor) in cursors {
                assert!(versions.iter().any(|version| version.timer(timer).is_some()));
                assert!(cursor.handled <= cursor.queued, "{timer}: {cursor:?}");
                let count = queued().filter(|instant| instant.timer == *timer).count();
                assert!(count <= self.limits.late_per_timer_max);
            }
            for Instant { at_ms, timer, digest, .. } in queued() {
                // An instant can outlive its version, and with it the cursor.
                if versions.iter().any(|live| live.digest == *digest && live.since_ms <= *at_ms) {
                    let Cursor { handled, queued } = cursors[timer];
                    assert!(
                        handled < *at_ms,
                        "{timer} at {at_ms} counts as handled before it fired"
                    );
                    assert!(*at_ms <= queued, "{timer} at {at_ms} would be queued again");
                }
            }
        }
    }
}

impl Channel {
    /// Clamps start times in the future to now: a publisher's fast clock must not stop its version's timers.
    fn clamp_starts(&mut self, now_ms: i64) {
        for version in &mut self.versions {
            if version.since_ms > now_ms.saturating_add(SKEW_MAX_MS) {
                version.since_ms = now_ms;
            }
        }
    }

    /// Returns the time up to which instants may fire.
    fn fire_until(&self, limits: &Limits, now_ms: i64) -> i64 {
        match self.held_from_ms {
            Some(from) => now_ms.min((from - 1).max(now_ms.saturating_sub(limits.hold_ms_max))),
            None => now_ms,
        }
    }

    fn instant(&self, channel: &str, timer: &str, (at_ms, version): Due) -> Instant {
        let digest = self.versions[version].digest;
        Instant { channel: channel.to_owned(), timer: timer.to_owned(), at_ms, digest }
    }

    /// Returns a timer's newest `max` instants in `(after, until]` and the older ones, both newest first.
    fn due(&self, timer: &str, after: i64, until: i64, max: usize) -> (Vec<Due>, Vec<Due>) {
        let (mut kept, mut older) = (Vec::new(), Vec::new());
        let mut end = until;
        for (index, version) in self.versions.iter().enumerate() {
            // The oldest tracked version also covers all earlier time.
            let oldest = index + 1 == self.versions.len();
            let start = if oldest { after + 1 } else { version.since_ms.max(after + 1) };
            if let Some(timer) = version.timer(timer) {
                let mut at = end;
                while at >= start
                    && let Some(instant) = timer.clock.previous_at_or_before(at)
                    && instant >= start
                {
                    if kept.len() < max {
                        kept.push((instant, index));
                    } else if older.len() <= SKIPS_COUNTED_MAX {
                        older.push((instant, index));
                    } else {
                        return (kept, older);
                    }
                    at = instant - 1;
                }
            }
            end = end.min(version.since_ms - 1);
            if end <= after {
                break;
            }
        }
        (kept, older)
    }

    /// Appends each due instant to `queued` or `skipped`. None of this channel's instants may be in the queue.
    fn collect_due(
        &mut self,
        name: &str,
        (limits, led_since_ms, now_ms): (&Limits, i64, i64),
        queued: &mut Vec<Instant>,
        skipped: &mut Vec<Skipped>,
    ) {
        let until = self.fire_until(limits, now_ms);
        let too_old_ms = now_ms.saturating_sub(limits.late_ms_max);
        let mut fire: Vec<(i64, String, usize)> = Vec::new();
        let mut skip: Vec<(String, SkipReason, Vec<Due>)> = Vec::new();
        for (timer, cursor) in &self.cursors {
            let (mut due, older) = self.due(timer, cursor.queued, until, limits.late_per_timer_max);
            if !older.is_empty() {
                skip.push((timer.clone(), SkipReason::TooMany, older));
            }
            let too_old = due.partition_point(|(at_ms, _)| *at_ms > too_old_ms);
            let too_old = due.split_off(too_old);
            if !too_old.is_empty() {
                skip.push((timer.clone(), SkipReason::TooOld, too_old));
            }
            let on_time = due.partition_point(|(at_ms, _)| *at_ms > led_since_ms);
            let late = self.late_count(timer, &due[on_time..], (limits, led_since_ms, now_ms));
            let missed = due.split_off(on_time + late);
            if !missed.is_empty() {
                skip.push((timer.clone(), SkipReason::Declared, missed));
            }
            fire.extend(due.into_iter().map(|(at_ms, version)| (at_ms, timer.clone(), version)));
        }
        fire.sort_unstable();
        let excess = fire.len().saturating_sub(limits.late_per_channel_max);
        let mut dropped: BTreeMap<String, Vec<Due>> = BTreeMap::new();
        for (at_ms, timer, version) in fire.drain(..excess) {
            dropped.entry(timer).or_default().insert(0, (at_ms, version));
        }
        skip.extend(dropped.into_iter().map(|(timer, due)| (timer, SkipReason::TooMany, due)));

        for cursor in self.cursors.values_mut() {
            cursor.handled = cursor.queued;
            cursor.queued = cursor.queued.max(until);
        }
        for (timer, reason, due) in skip {
            // A timer's skipped instants precede its fired ones, so the cursor may pass them.
            let (Some((last_ms, _)), Some((first_ms, _))) = (due.first(), due.last()) else {
                continue;
            };
            let (first_ms, last_ms) = (*first_ms, *last_ms);
            if let Some(cursor) = self.cursors.get_mut(&timer) {
                cursor.handled = cursor.handled.max(last_ms);
            }
            let has_more = due.len() > SKIPS_COUNTED_MAX;
            let (channel, count) = (name.to_owned(), due.len());
            skipped.push(Skipped { channel, timer, first_ms, last_ms, count, has_more, reason });
        }
        let fire = fire.into_iter();
        queued.extend(
            fire.map(|(at_ms, timer, version)| self.instant(name, &timer, (at_ms, version))),
        );
    }

    /// Returns how many of a timer's `missed` instants, newest first, fire late. The newest version that has the timer
    /// sets the policy.
    fn late_count(
        &self,
        timer: &str,
        missed: &[Due],
        (limits, led_since_ms, now_ms): (&Limits, i64, i64),
    ) -> usize {
        let Some(&(at_ms, version)) = missed.first() else { return 0 };
        let version = &self.versions[version];
        let catches_up = |timer: &Timer| {
            // The oldest tracked version also covers the time before its release, when the timer may not have existed.
            version.since_ms <= at_ms
                && limits.restored_ms < Some(at_ms)
                && now_ms < at_ms.saturating_add(timer.catch_up_ms).min(timer.until_ms)
                // A later one may be waiting for a version.
                && timer.clock.next_after(at_ms).is_none_or(|next_ms| next_ms > led_since_ms)
        };
        let newest = self.versions.iter().find_map(|version| version.timer(timer));
        match newest.map_or(Missed::Skip, |timer| timer.missed) {
            Missed::Fire => missed.len(),
            Missed::Latest => usize::from(version.timer(timer).is_some_and(catches_up)),
            Missed::Skip => 0,
        }
    }
}

#[cfg(test)]
mod tests;
