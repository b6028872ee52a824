//! The progress and the exits of one channel's games, from their connections' reports.

use std::collections::BTreeMap;
use std::time::Instant;

use cairn_sdk::report::Activity;
use cairn_types::liveness::{Lag, Liveness};

use super::LiveTable;

/// The connections that report activity. Older SDKs never do, so their liveness is not checked.
#[derive(Default)]
pub(super) struct LivenessTracker {
    readers: BTreeMap<u64, Reader>,
    crashes: u64,
}

struct Reader {
    /// `None` if the connection is a process of its own.
    process: Option<u64>,
    /// `None` while the reader is idle.
    progressed_at: Option<Instant>,
    /// Another reader of the same process has disconnected abruptly since this reader's last progress.
    is_crash_counted: bool,
}

impl LivenessTracker {
    pub(super) fn report(
        &mut self,
        connection: u64,
        process: Option<u64>,
        activity: Activity,
        now: Instant,
    ) {
        let new = Reader { process, progressed_at: Some(now), is_crash_counted: false };
        let reader = self.readers.entry(connection).or_insert(new);
        match activity {
            Activity::Quiet => reader.progressed_at = reader.progressed_at.or(Some(now)),
            Activity::Active => {
                (reader.progressed_at, reader.is_crash_counted) = (Some(now), false)
            }
            Activity::Idle => reader.progressed_at = None,
            Activity::Closed => {
                self.readers.remove(&connection);
            }
        }
    }

    pub(super) fn disconnect(&mut self, connection: u64) {
        let Some(gone) = self.readers.remove(&connection) else { return };
        self.crashes += u64::from(!gone.is_crash_counted);
        for reader in self.readers.values_mut() {
            reader.is_crash_counted |= gone.process.is_some() && reader.process == gone.process;
        }
    }

    pub(super) fn is_idle(&self, connection: u64) -> bool {
        self.readers.get(&connection).is_some_and(|reader| reader.progressed_at.is_none())
    }

    fn lag(&self, is_current: impl Fn(u64) -> bool) -> Option<Lag> {
        let connections = || self.readers.keys().copied();
        let lag = if connections().all(|id| self.is_idle(id)) { Lag::Idle } else { Lag::Active };
        (!self.readers.is_empty() && !connections().any(is_current)).then_some(lag)
    }

    /// A process progresses if any of its readers does: a worker thread may have nothing to do.
    fn snapshot(&self, now: Instant) -> Liveness {
        let mut processes: BTreeMap<_, Option<Instant>> = BTreeMap::new();
        for (connection, reader) in &self.readers {
            let latest = processes.entry(reader.process.ok_or(*connection)).or_default();
            *latest = reader.progressed_at.max(*latest);
        }
        let earliest = processes.values().flatten().min();
        Liveness {
            running: processes.len() as u32,
            quiet_for: earliest.map(|at| now.duration_since(*at)).unwrap_or_default(),
            unclean_exits: self.crashes,
            ..Liveness::default()
        }
    }
}

impl LiveTable {
    /// The liveness of a channel's games with an SDK. The fields of health probes keep their defaults.
    pub fn liveness(&self, channel: &str) -> Liveness {
        let Some(usage) = self.usage.get(channel) else { return Liveness::default() };
        let live = self.load(channel);
        let signal = live.as_ref().and_then(|live| live.metrics.alarm());
        let state = usage.state();
        let lag =
            live.and_then(|live| state.liveness.lag(|id| state.is_current(id, live.digest())));
        Liveness { signal, lag, ..state.liveness.snapshot(Instant::now()) }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cairn_sdk::report::Activity::{Active, Closed, Idle, Quiet};

    use super::*;

    /// Plays one event per second on (connection, process); `None` disconnects. Returns the running
    /// processes, the seconds without progress and the crashed processes, one second after the last event.
    fn play(events: &[(u64, u64, Option<Activity>)]) -> (u32, u64, u64) {
        let (mut tracker, mut now) = (LivenessTracker::default(), Instant::now());
        for &(connection, process, activity) in events {
            match activity {
                Some(activity) => tracker.report(connection, Some(process), activity, now),
                None => tracker.disconnect(connection),
            }
            now += Duration::from_secs(1);
        }
        let seen = tracker.snapshot(now);
        (seen.running, seen.quiet_for.as_secs(), seen.unclean_exits)
    }

    #[test]
    fn hung_process_stalls_but_unused_reader_does_not() {
        assert_eq!(
            play(&[(1, 1, Some(Active)), (1, 1, Some(Quiet)), (2, 2, Some(Active))]),
            (2, 3, 0)
        );
        assert_eq!(play(&[(1, 1, Some(Quiet)), (2, 1, Some(Active))]), (1, 1, 0));
    }

    #[test]
    fn idle_game_does_not_stall_but_can_crash() {
        assert_eq!(play(&[(1, 1, Some(Idle))]), (1, 0, 0));
        assert_eq!(play(&[(1, 1, Some(Active)), (2, 1, Some(Idle))]), (1, 2, 0));
        assert_eq!(play(&[(1, 1, Some(Idle)), (1, 1, None)]), (0, 0, 1));
    }

    #[test]
    fn games_lag_until_one_has_loaded_the_live_version() {
        let (mut tracker, now) = (LivenessTracker::default(), Instant::now());
        assert_eq!(tracker.lag(|_| false), None);
        tracker.report(1, None, Idle, now);
        assert_eq!(tracker.lag(|_| false), Some(Lag::Idle));
        tracker.report(2, None, Active, now);
        assert_eq!(tracker.lag(|_| false), Some(Lag::Active));
        assert_eq!(tracker.lag(|connection| connection == 2), None);
    }

    #[test]
    fn crash_is_counted_once_per_process() {
        let events = [(1, 1, Some(Active)), (2, 1, Some(Active)), (1, 1, None), (2, 1, None)];
        assert_eq!(play(&events), (0, 0, 1));
    }

    #[test]
    fn clean_exits_and_older_sdks_are_not_crashes() {
        assert_eq!(play(&[(1, 1, Some(Active)), (1, 1, Some(Closed)), (1, 1, None)]), (0, 0, 0));
        assert_eq!(play(&[(1, 1, None)]), (0, 0, 0));
    }
}
