//! Decides which timer instants are due.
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
//! - A requested instant stays at the front of the queue until its events are durable ([`Timers::done`]),
//!   however long that takes.
//! - Instants that passed while there was no leader are fired late or skipped, as the timer declares. Every
//!   skip is reported as a [`Skipped`].
//!
//! A wrong clock affects only when instants are fired. Once it is corrected, the node rebuilds the
//! scheduler from the checkpoint and the keys. A checkpoint in the future means that a fast clock fired
//! instants early; the keys show which ones.
//!
//! Two limits keep a fleet that was down for a long time from being flooded: [`Limits::late_per_timer_max`]
//! and [`Limits::late_per_channel_max`]. The newest instants are kept, and older ones are reported as
//! skipped.

pub mod events;
pub mod ledger;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cairn_bundle::ir::{Missed, TimerDef};
use cairn_bundle::schedule::{Clockwork, ScheduleError};
use cairn_merkle::Digest;

/// Versions of a channel that are remembered, newest first: a late instant is fired by the version
/// that was in force then.
pub const EPOCHS_MAX: usize = 4;

/// Most skipped instants that are counted one by one; beyond it a skip says "at least".
pub const SKIPS_COUNTED_MAX: usize = 1_000;

/// How far ahead of our clock the time in a directive or a record may be before it is not believed.
const AHEAD_MAX_MS: i64 = 60_000;

/// Bounds of what one decision may ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Most instants of one timer asked for at once. Default 60: a minute of a one-second timer
    /// without a controller, a fail-over takes seconds.
    pub late_per_timer_max: usize,
    /// Most instants of one channel asked for at once. Default 240.
    pub late_per_channel_max: usize,
    /// How long instants wait for a version that was heard but is not here yet, in milliseconds.
    /// Default 10,000: a download takes seconds.
    pub hold_ms_max: i64,
    /// How late an instant may be fired, in milliseconds. Default three days: the keys of events are
    /// known for at least four.
    pub late_ms_max: i64,
    /// How far the clock may go on between two looks at it, in milliseconds. Beyond it nobody led
    /// meanwhile. Default 5,000: a controller looks twice a second, and a publish waits 4 s at most.
    pub pause_ms_max: i64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            late_per_timer_max: 60,
            late_per_channel_max: 240,
            hold_ms_max: 10_000,
            late_ms_max: 3 * 24 * 3_600_000,
            pause_ms_max: 5_000,
        }
    }
}

/// A timer, ready to be asked for instants.
#[derive(Debug, Clone)]
pub struct Timer {
    /// Its name in the rule set.
    pub name: String,
    missed: Missed,
    clock: Clockwork,
}

impl Timer {
    /// Parse a timer of a rule set.
    ///
    /// # Errors
    /// A schedule that the compiler would not have let through.
    pub fn new(ruleset: &str, def: &TimerDef) -> Result<Timer, ScheduleError> {
        let clock = Clockwork::new(ruleset, def)?;
        Ok(Timer { name: def.name.clone(), missed: def.missed, clock })
    }
}

/// One version in force on a channel. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Epoch {
    /// Generation of the directive.
    pub generation: u64,
    /// The bundle. While a release in steps is under way: the version that it leaves.
    pub digest: Digest,
    /// Since when, by the directive. Instants before it belong to the version before.
    pub since_ms: i64,
    /// Its timers.
    pub timers: Arc<[Timer]>,
}

impl Epoch {
    fn timer(&self, name: &str) -> Option<&Timer> {
        self.timers.iter().find(|timer| timer.name == name)
    }
}

/// A channel as whoever leads sees it.
#[derive(Debug, Clone)]
pub struct View {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The versions that are and were in force, newest first, as far as they are here: at least one.
    pub epochs: Vec<Epoch>,
    /// Since when a newer version is in force that is not here yet: instants from there on wait for it.
    pub held_from_ms: Option<i64>,
    /// Up to which instant earlier leaders handled everything, if they said so.
    pub handled_ms: Option<i64>,
}

impl View {
    /// Takes a second checkpoint into account. One in the future does not hide the other.
    pub fn add_checkpoint(&mut self, other_ms: Option<i64>, now_ms: i64) {
        let both = self.handled_ms.into_iter().chain(other_ms);
        self.handled_ms = both.filter(|at_ms| *at_ms <= now_ms.saturating_add(AHEAD_MAX_MS)).max();
    }
}

/// An instant of a timer of a channel.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant {
    /// Milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The timer.
    pub timer: String,
    /// The version that evaluates it.
    pub digest: Digest,
}

/// Instants that are left out. To be put on the record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Skipped {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The timer.
    pub timer: String,
    /// The oldest that was counted.
    pub first_ms: i64,
    /// The newest.
    pub last_ms: i64,
    /// How many were counted.
    pub count: usize,
    /// Whether there are more, older ones.
    pub more: bool,
    /// Why.
    pub why: Why,
}

/// Why instants are left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Why {
    /// They passed while nobody led, and the timer says `skip`.
    Declared,
    /// More passed than [`Limits`] allow to fire late.
    TooMany,
    /// They are too old to tell whether they were fired: see [`Limits::late_ms_max`].
    TooOld,
}

#[derive(Debug, Clone, Copy)]
struct Cursor {
    /// Every instant up to here is fired or skipped.
    handled: i64,
    /// Every instant up to here is handled or in the queue.
    asked: i64,
}

#[derive(Debug)]
struct Channel {
    /// Newest first, 1 to [`EPOCHS_MAX`].
    epochs: Vec<Epoch>,
    held_from_ms: Option<i64>,
    /// One per timer of any epoch.
    cursors: BTreeMap<String, Cursor>,
}

/// See the [module](self).
#[derive(Debug)]
pub struct Timers {
    limits: Limits,
    channels: BTreeMap<String, Channel>,
    /// In the order in which they are to be fired.
    queue: VecDeque<Instant>,
    /// Nobody led at the instants up to here that are not handled.
    led_since_ms: i64,
    /// The clock at the latest look.
    now_ms: i64,
}

/// One instant of a timer, and the index of its epoch.
type Due = (i64, usize);

impl Timers {
    /// This node leads from now on.
    #[must_use]
    pub fn new(limits: Limits, now_ms: i64) -> Timers {
        let (channels, queue) = (BTreeMap::new(), VecDeque::new());
        Timers { limits, channels, queue, led_since_ms: now_ms, now_ms }
    }

    /// Takes over what is in force on a channel. `true` when the channel is new here: then
    /// [`Timers::unhandled`] and [`Timers::handled`] come before the next [`Timers::tick`].
    pub fn live(&mut self, view: View) -> bool {
        let Some(oldest) = view.epochs.last() else { return false };
        let believed_ms = self.now_ms.saturating_add(AHEAD_MAX_MS);
        let handled_ms = view.handled_ms.filter(|handled_ms| *handled_ms <= believed_ms);
        let unrecorded = || {
            let bound = self.now_ms.saturating_sub(self.limits.late_ms_max);
            oldest.since_ms.saturating_sub(1).max(bound)
        };
        let start = handled_ms.unwrap_or_else(unrecorded).min(self.now_ms);
        let is_new = !self.channels.contains_key(&view.channel);
        let channel = self.channels.entry(view.channel).or_insert_with(|| Channel {
            epochs: Vec::new(),
            held_from_ms: None,
            cursors: BTreeMap::new(),
        });
        channel.held_from_ms = view.held_from_ms;
        let known = channel.epochs.first().map_or(0, |newest| newest.generation);
        let newer = view.epochs.into_iter().take_while(|epoch| epoch.generation > known);
        for epoch in newer.collect::<Vec<_>>().into_iter().rev() {
            // Of a channel that is known, a new timer begins with its version.
            let start = if is_new { start } else { epoch.since_ms.min(self.now_ms) - 1 };
            for timer in epoch.timers.iter() {
                let cursor = Cursor { handled: start, asked: start };
                channel.cursors.entry(timer.name.clone()).or_insert(cursor);
            }
            channel.epochs.insert(0, epoch);
        }
        channel.epochs.truncate(EPOCHS_MAX);
        channel.bring_forward(self.now_ms);
        let epochs = &channel.epochs;
        channel.cursors.retain(|name, _| epochs.iter().any(|epoch| epoch.timer(name).is_some()));
        is_new
    }

    /// For each timer of a channel the instants above its cursor, newest first, at most
    /// [`SKIPS_COUNTED_MAX`]: what a new leader looks up among the replicated keys.
    #[must_use]
    pub fn unhandled(&self, channel: &str) -> Vec<Vec<Instant>> {
        let Some((name, channel)) = self.channels.get_key_value(channel) else { return Vec::new() };
        let until = channel.until(&self.limits, self.now_ms);
        let unhandled = channel.cursors.iter().map(|(timer, cursor)| {
            let (due, _) = channel.due(timer, cursor.handled, until, SKIPS_COUNTED_MAX);
            due.into_iter().map(|due| channel.instant(name, timer, due)).collect()
        });
        unhandled.filter(|instants: &Vec<_>| !instants.is_empty()).collect()
    }

    /// Every instant of a timer up to this one was handled by somebody else.
    pub fn handled(&mut self, channel: &str, timer: &str, at_ms: i64) {
        let cursors = self.channels.get_mut(channel).map(|channel| &mut channel.cursors);
        if let Some(cursor) = cursors.and_then(|cursors| cursors.get_mut(timer)) {
            cursor.handled = cursor.handled.max(at_ms);
            cursor.asked = cursor.asked.max(cursor.handled);
        }
    }

    /// The leader is running at this time. After a long silence, there was no leader until now.
    pub fn running(&mut self, now_ms: i64) {
        if now_ms.saturating_sub(self.now_ms) > self.limits.pause_ms_max {
            self.led_since_ms = now_ms;
        }
        self.now_ms = now_ms;
    }

    /// Looks at the clock, and asks for what is due once everything before it is done. Appends what is
    /// left out. Returns when the next instant is.
    pub fn tick(&mut self, now_ms: i64, skipped: &mut Vec<Skipped>) -> Option<i64> {
        self.running(now_ms);
        if self.queue.is_empty() {
            let mut due = Vec::new();
            for (name, channel) in &mut self.channels {
                channel.ask(name, (&self.limits, self.led_since_ms, now_ms), &mut due, skipped);
            }
            due.sort_unstable();
            self.queue.extend(due);
        }
        let newest = self.channels.values().filter_map(|channel| channel.epochs.first());
        let timers = newest.flat_map(|epoch| epoch.timers.iter());
        timers.filter_map(|timer| timer.clock.next_after(now_ms.max(0))).min()
    }

    /// What is to be evaluated and published next.
    #[must_use]
    pub fn next(&self) -> Option<&Instant> {
        self.queue.front()
    }

    /// The events of [`Timers::next`] are durable, or never will be.
    pub fn done(&mut self) {
        if let Some(Instant { channel, timer, at_ms, .. }) = self.queue.pop_front() {
            self.handled(&channel, &timer, at_ms);
        }
    }

    /// For every channel with timers up to which instant all of them are handled. Nothing while
    /// something waits to be fired.
    pub fn all_handled(&self) -> impl Iterator<Item = (&str, i64)> {
        let channels = self.channels.iter().filter(|_| self.queue.is_empty());
        channels.filter_map(|(name, channel)| {
            let least = channel.cursors.values().map(|cursor| cursor.asked).min()?;
            Some((name.as_str(), least))
        })
    }
}

impl Channel {
    /// A version in force cannot begin in the future: a publisher's clock that is an hour ahead must not
    /// stop its timers.
    fn bring_forward(&mut self, now_ms: i64) {
        for epoch in &mut self.epochs {
            if epoch.since_ms > now_ms.saturating_add(AHEAD_MAX_MS) {
                epoch.since_ms = now_ms;
            }
        }
    }

    /// Up to when instants are ripe.
    fn until(&self, limits: &Limits, now_ms: i64) -> i64 {
        match self.held_from_ms {
            Some(from) => now_ms.min((from - 1).max(now_ms.saturating_sub(limits.hold_ms_max))),
            None => now_ms,
        }
    }

    fn instant(&self, channel: &str, timer: &str, (at_ms, epoch): Due) -> Instant {
        let digest = self.epochs[epoch].digest;
        Instant { channel: channel.to_owned(), timer: timer.to_owned(), at_ms, digest }
    }

    /// Instants of a timer in `(after, until]`, newest first, at most `max`; and what is older.
    fn due(&self, timer: &str, after: i64, until: i64, max: usize) -> (Vec<Due>, Vec<Due>) {
        let (mut kept, mut older) = (Vec::new(), Vec::new());
        let mut end = until;
        for (index, epoch) in self.epochs.iter().enumerate() {
            // The oldest version that is remembered stands for all before it.
            let oldest = index + 1 == self.epochs.len();
            let start = if oldest { after + 1 } else { epoch.since_ms.max(after + 1) };
            if let Some(timer) = epoch.timer(timer) {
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
            end = end.min(epoch.since_ms - 1);
            if end <= after {
                break;
            }
        }
        (kept, older)
    }

    /// Nothing of this channel is in the queue: appends what is due to `asked` or to `skipped`.
    fn ask(
        &mut self,
        name: &str,
        (limits, led_since_ms, now_ms): (&Limits, i64, i64),
        asked: &mut Vec<Instant>,
        skipped: &mut Vec<Skipped>,
    ) {
        let until = self.until(limits, now_ms);
        let too_old_ms = now_ms.saturating_sub(limits.late_ms_max);
        let mut fire: Vec<(i64, String, usize)> = Vec::new();
        let mut skip: Vec<(String, Why, Vec<Due>)> = Vec::new();
        for (timer, cursor) in &self.cursors {
            let (mut due, older) = self.due(timer, cursor.asked, until, limits.late_per_timer_max);
            if !older.is_empty() {
                skip.push((timer.clone(), Why::TooMany, older));
            }
            let too_old = due.partition_point(|(at_ms, _)| *at_ms > too_old_ms);
            let too_old = due.split_off(too_old);
            if !too_old.is_empty() {
                skip.push((timer.clone(), Why::TooOld, too_old));
            }
            if self.skips_missed(timer) {
                let missed = due.partition_point(|(at_ms, _)| *at_ms > led_since_ms);
                let missed = due.split_off(missed);
                if !missed.is_empty() {
                    skip.push((timer.clone(), Why::Declared, missed));
                }
            }
            fire.extend(due.into_iter().map(|(at_ms, epoch)| (at_ms, timer.clone(), epoch)));
        }
        fire.sort_unstable();
        let excess = fire.len().saturating_sub(limits.late_per_channel_max);
        let mut dropped: BTreeMap<String, Vec<Due>> = BTreeMap::new();
        for (at_ms, timer, epoch) in fire.drain(..excess) {
            dropped.entry(timer).or_default().insert(0, (at_ms, epoch));
        }
        skip.extend(dropped.into_iter().map(|(timer, due)| (timer, Why::TooMany, due)));

        for cursor in self.cursors.values_mut() {
            cursor.handled = cursor.asked;
            cursor.asked = cursor.asked.max(until);
        }
        for (timer, why, due) in skip {
            // Skips are older than what is fired of the same timer, so the cursor may pass them.
            let (Some((last_ms, _)), Some((first_ms, _))) = (due.first(), due.last()) else {
                continue;
            };
            let (first_ms, last_ms) = (*first_ms, *last_ms);
            if let Some(cursor) = self.cursors.get_mut(&timer) {
                cursor.handled = cursor.handled.max(last_ms);
            }
            let more = due.len() > SKIPS_COUNTED_MAX;
            let (channel, count) = (name.to_owned(), due.len());
            skipped.push(Skipped { channel, timer, first_ms, last_ms, count, more, why });
        }
        let fire = fire.into_iter();
        asked.extend(fire.map(|(at_ms, timer, epoch)| self.instant(name, &timer, (at_ms, epoch))));
    }

    /// Whether a timer's missed instants are left out, by the newest version that has it.
    fn skips_missed(&self, timer: &str) -> bool {
        let newest = self.epochs.iter().find_map(|epoch| epoch.timer(timer));
        newest.is_some_and(|timer| timer.missed == Missed::Skip)
    }
}

#[cfg(test)]
mod tests;
