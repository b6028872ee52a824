//! The progress and the exits of one channel's games, from their connections' reports.

use std::collections::BTreeMap;
use std::time::Instant;

use cairn_sdk::report::Activity;
use cairn_types::liveness::{Lag, Liveness};

use super::LiveTable;

/// The connections that report an activity. Those of older SDKs never do, so they are never judged.
#[derive(Default)]
pub(super) struct Observed {
    readers: BTreeMap<u64, Reader>,
    vanished: u64,
}

struct Reader {
    /// `None` if the connection is a process of its own.
    process: Option<u64>,
    /// `None` while it is idle.
    progressed_at: Option<Instant>,
    /// Another reader of its process has vanished since its last progress, so that crash is already counted.
    is_counted: bool,
}

impl Observed {
    pub(super) fn report(
        &mut self,
        connection: u64,
        process: Option<u64>,
        activity: Activity,
        now: Instant,
    ) {
        let new = Reader { process, progressed_at: Some(now), is_counted: false };
        let reader = self.readers.entry(connection).or_insert(new);
        match activity {
            Activity::Quiet => reader.progressed_at = reader.progressed_at.or(Some(now)),
            Activity::Active => (reader.progressed_at, reader.is_counted) = (Some(now), false),
            Activity::Idle => reader.progressed_at = None,
            Activity::Closed => {
                self.readers.remove(&connection);
            }
        }
    }

    pub(super) fn disconnect(&mut self, connection: u64) {
        let Some(gone) = self.readers.remove(&connection) else { return };
        self.vanished += u64::from(!gone.is_counted);
        for reader in self.readers.values_mut() {
            reader.is_counted |= gone.process.is_some() && reader.process == gone.process;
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
            vanished: self.vanished,
            ..Liveness::default()
        }
    }
}

impl LiveTable {
    /// The liveness of a channel's games with an SDK. The fields of health probes keep their defaults.
    pub fn liveness(&self, channel: &str) -> Liveness {
        let Some(usage) = self.usage.get(channel) else { return Liveness::default() };
        let live = self.load(channel);
        let signal = live.as_ref().and_then(|live| live.figures.alarm());
        let state = usage.state();
        let lag = live.and_then(|live| state.observed.lag(|id| state.runs(id, live.digest())));
        Liveness { signal, lag, ..state.observed.snapshot(Instant::now()) }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cairn_sdk::report::Activity::{Active, Closed, Idle, Quiet};

    use super::*;

    /// Plays one event a second on (connection, process); `None` disconnects. Returns the running processes, the
    /// quiet seconds and the vanished processes, a second after the last event.
    fn play(events: &[(u64, u64, Option<Activity>)]) -> (u32, u64, u64) {
        let (mut observed, mut now) = (Observed::default(), Instant::now());
        for &(connection, process, activity) in events {
            match activity {
                Some(activity) => observed.report(connection, Some(process), activity, now),
                None => observed.disconnect(connection),
            }
            now += Duration::from_secs(1);
        }
        let seen = observed.snapshot(now);
        (seen.running, seen.quiet_for.as_secs(), seen.vanished)
    }

    #[test]
    fn a_hung_process_is_quiet_but_an_unused_reader_is_not() {
        assert_eq!(
            play(&[(1, 1, Some(Active)), (1, 1, Some(Quiet)), (2, 2, Some(Active))]),
            (2, 3, 0)
        );
        assert_eq!(play(&[(1, 1, Some(Quiet)), (2, 1, Some(Active))]), (1, 1, 0));
    }

    #[test]
    fn an_idle_game_is_not_quiet_but_can_vanish() {
        assert_eq!(play(&[(1, 1, Some(Idle))]), (1, 0, 0));
        assert_eq!(play(&[(1, 1, Some(Active)), (2, 1, Some(Idle))]), (1, 2, 0));
        assert_eq!(play(&[(1, 1, Some(Idle)), (1, 1, None)]), (0, 0, 1));
    }

    #[test]
    fn games_lag_until_one_has_loaded_the_live_version() {
        let (mut observed, now) = (Observed::default(), Instant::now());
        assert_eq!(observed.lag(|_| false), None);
        observed.report(1, None, Idle, now);
        assert_eq!(observed.lag(|_| false), Some(Lag::Idle));
        observed.report(2, None, Active, now);
        assert_eq!(observed.lag(|_| false), Some(Lag::Active));
        assert_eq!(observed.lag(|connection| connection == 2), None);
    }

    #[test]
    fn a_process_vanishes_once() {
        let events = [(1, 1, Some(Active)), (2, 1, Some(Active)), (1, 1, None), (2, 1, None)];
        assert_eq!(play(&events), (0, 0, 1));
    }

    #[test]
    fn ended_matches_and_older_sdks_do_not_vanish() {
        assert_eq!(play(&[(1, 1, Some(Active)), (1, 1, Some(Closed)), (1, 1, None)]), (0, 0, 0));
        assert_eq!(play(&[(1, 1, None)]), (0, 0, 0));
    }
}
