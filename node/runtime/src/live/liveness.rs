//! The progress and the exits of one channel's games, from their connections' reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use cairn_merkle::Digest;
use cairn_sdk::report::Activity;
use cairn_types::liveness::{Lag, Liveness};

use super::LiveTable;

/// The connections that report activity. Older SDKs never do, so their liveness is not checked.
#[derive(Default)]
pub(super) struct LivenessTracker {
    readers: BTreeMap<u64, Reader>,
    /// The digests and names of the pinned versions, by connection.
    pub(super) pins: BTreeMap<u64, Vec<(Digest, String)>>,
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
        self.pins.remove(&connection);
        let Some(gone) = self.readers.remove(&connection) else { return };
        self.crashes += u64::from(!gone.is_crash_counted);
        for reader in self.readers.values_mut() {
            reader.is_crash_counted |= gone.process.is_some() && reader.process == gone.process;
        }
    }

    pub(super) fn is_idle(&self, connection: u64) -> bool {
        self.readers.get(&connection).is_some_and(|reader| reader.progressed_at.is_none())
    }

    pub(super) fn pins_of(&self, connection: u64) -> impl Iterator<Item = &(Digest, String)> {
        self.pins.get(&connection).into_iter().flatten()
    }

    /// The sorted names of the pinned versions other than `live`.
    fn pinned(&self, live: Digest) -> Vec<String> {
        let pins = self.readers.keys().flat_map(|id| self.pins_of(*id));
        let names = pins.filter(|(digest, _)| *digest != live).map(|(_, name)| name);
        names.collect::<BTreeSet<_>>().into_iter().cloned().collect()
    }

    /// A process with pins runs the versions of those, whatever its readers have loaded.
    fn lag(&self, live: Digest, is_current: impl Fn(u64) -> bool) -> Option<Lag> {
        let mut pinned = BTreeSet::new();
        for (id, reader) in &self.readers {
            for (digest, _) in self.pins_of(*id) {
                if *digest == live {
                    return None;
                }
                pinned.insert(reader.process.ok_or(*id));
            }
        }
        let others =
            self.readers.iter().filter(|(id, one)| !pinned.contains(&one.process.ok_or(**id)));
        let mut others = others.map(|(id, _)| *id);
        let lag = match others.clone().all(|id| self.is_idle(id)) {
            true if !pinned.is_empty() => return Some(Lag::Pinned),
            true => Lag::Idle,
            false => Lag::Active,
        };
        (!self.readers.is_empty() && !others.any(is_current)).then_some(lag)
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
        let live = live.map(|live| live.digest());
        let lag = live.and_then(|live| state.liveness.lag(live, |id| state.is_current(id, live)));
        let pinned = live.map(|live| state.liveness.pinned(live)).unwrap_or_default();
        Liveness { signal, lag, pinned, ..state.liveness.snapshot(Instant::now()) }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cairn_sdk::report::Activity::{Active, Closed, Idle, Quiet};

    use super::*;

    const LIVE: Digest = Digest([1; 32]);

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
        assert_eq!(tracker.lag(LIVE, |_| false), None);
        tracker.report(1, None, Idle, now);
        assert_eq!(tracker.lag(LIVE, |_| false), Some(Lag::Idle));
        tracker.report(2, None, Active, now);
        assert_eq!(tracker.lag(LIVE, |_| false), Some(Lag::Active));
        assert_eq!(tracker.lag(LIVE, |connection| connection == 2), None);
    }

    #[test]
    fn process_runs_the_versions_of_its_pins() {
        let (mut tracker, now) = (LivenessTracker::default(), Instant::now());
        tracker.report(1, Some(1), Active, now);
        tracker.report(2, Some(1), Active, now);
        tracker.pins.insert(1, vec![(Digest([2; 32]), "old".into())]);
        for (other_process, lag) in
            [(Active, None), (Idle, Some(Lag::Pinned)), (Closed, Some(Lag::Pinned))]
        {
            tracker.report(3, Some(2), other_process, now);
            assert_eq!(tracker.lag(LIVE, |_| true), lag);
        }
        tracker.pins.insert(2, vec![(LIVE, "live".into())]);
        assert_eq!(tracker.lag(LIVE, |_| true), None);
        assert_eq!(tracker.pinned(LIVE), ["old"]);
        tracker.disconnect(1);
        assert!(tracker.pinned(LIVE).is_empty());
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
