//! The progress and the exits of one channel's games, from their connections' reports.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use cairn_merkle::Digest;
use cairn_sdk::report::Activity;
use cairn_types::liveness::{Lag, Liveness, Server, ServerState};

use super::LiveTable;
use super::usage::Game;

/// Number of ended runs that are kept, and the time for which they are. Snapshots are taken every few seconds.
const ENDED_MAX: usize = 256;
const ENDED_TTL: Duration = Duration::from_secs(30);
/// Time for which the reports of a crashed process may still arrive on its other connections.
const REPORTS_IN_FLIGHT: Duration = Duration::from_secs(1);

/// A process, or a connection that is a process of its own.
type Process = Result<u64, u64>;

/// The connections that report activity. Those with `CAIRN_REPORT=off` never do, so their liveness is not checked.
#[derive(Default)]
pub(super) struct LivenessTracker {
    readers: BTreeMap<u64, Reader>,
    /// The digests and names of the pinned versions, by connection.
    pub(super) pins: BTreeMap<u64, Vec<(Digest, String)>>,
    runs: BTreeMap<Process, Run>,
    /// The latest runs that have ended, oldest first.
    ended: VecDeque<(Instant, Server)>,
    /// The latest runs whose processes live on without their SDK, oldest first.
    released: VecDeque<(Process, Server)>,
    runs_count: u64,
}

/// The time from a process's first report until its last reader closes, or any reader disconnects abruptly.
struct Run {
    id: u64,
    program: String,
    started: Instant,
    loaded: Option<Digest>,
    /// A match may drop its pin just before it closes, so the final report does not count.
    pinned: BTreeMap<u64, Vec<Digest>>,
    /// The first and the last evaluation.
    evaluated: Option<(Instant, Instant)>,
}

impl Run {
    fn server(&self, state: ServerState, progressed_at: Instant, now: Instant) -> Server {
        let (name, age) = (self.program.clone(), now.duration_since(self.started));
        let quiet_for = now.duration_since(progressed_at);
        Server {
            id: self.id,
            name,
            state,
            age,
            quiet_for,
            loaded: self.loaded,
            pinned: self.pinned.values().flatten().copied().collect(),
            evaluated_for: self.evaluated.map(|(first, last)| last - first).unwrap_or_default(),
            ..Server::default()
        }
    }
}

struct Reader {
    process: Process,
    /// `None` while the reader is idle.
    progressed_at: Option<Instant>,
    /// The time at which another reader of the process disconnected abruptly.
    orphaned_at: Option<Instant>,
}

impl LivenessTracker {
    pub(super) fn report(
        &mut self,
        connection: u64,
        (process, program): (Option<u64>, &str),
        activity: Activity,
        now: Instant,
    ) {
        let process = process.ok_or(connection);
        match activity {
            Activity::Quiet | Activity::Active | Activity::Idle => {}
            Activity::Closed => return self.close(connection, ServerState::Closed, now),
            Activity::Released => return self.close(connection, ServerState::Released, now),
            Activity::Exited => return self.exit(connection, process, ServerState::Closed, now),
            Activity::Failed => return self.exit(connection, process, ServerState::Ended, now),
        }
        let new = Reader { process, progressed_at: Some(now), orphaned_at: None };
        let reader = self.readers.entry(connection).or_insert(new);
        reader.orphaned_at.take_if(|at| now.duration_since(*at) >= REPORTS_IN_FLIGHT);
        reader.progressed_at = match activity {
            Activity::Active => Some(now),
            Activity::Idle => None,
            _ => reader.progressed_at.or(Some(now)),
        };
        let process = reader.process;
        if reader.orphaned_at.is_none() && !self.runs.contains_key(&process) {
            self.runs_count += 1;
            let program = if program.is_empty() { "a game" } else { program }.to_owned();
            let run = Run {
                id: self.runs_count,
                program,
                started: now,
                loaded: None,
                pinned: BTreeMap::new(),
                evaluated: None,
            };
            self.runs.insert(process, run);
            self.settle_release(process, ServerState::Closed, now);
        }
    }

    /// Records what the game of a connection that has just reported is using.
    pub(super) fn note_use(
        &mut self,
        connection: u64,
        loaded: Option<Digest>,
        has_evaluated: bool,
        now: Instant,
    ) {
        let pinned = self.pins_of(connection).map(|(digest, _)| *digest).collect();
        let reader = self.readers.get(&connection);
        let Some(run) = reader.and_then(|reader| self.runs.get_mut(&reader.process)) else {
            return;
        };
        run.loaded = loaded;
        run.pinned.retain(|id, _| self.readers.contains_key(id));
        run.pinned.insert(connection, pinned);
        if has_evaluated {
            run.evaluated.get_or_insert((now, now)).1 = now;
        }
    }

    pub(super) fn disconnect(&mut self, connection: u64, now: Instant) {
        self.pins.remove(&connection);
        if let Some(server) = self.take_run(connection, now) {
            self.list(server, now);
        }
    }

    /// Ends one reader, and with the last one its run.
    fn close(&mut self, connection: u64, state: ServerState, now: Instant) {
        let Some(Reader { process, .. }) = self.readers.remove(&connection) else { return };
        if self.readers.values().any(|other| other.process == process) {
            return;
        }
        let Some(run) = self.runs.remove(&process) else { return };
        let server = run.server(state, now, now);
        if state == ServerState::Released {
            self.released.push_back((process, server.clone()));
            self.released.drain(..self.released.len().saturating_sub(ENDED_MAX));
        }
        self.list(server, now);
    }

    fn exit(&mut self, connection: u64, process: Process, state: ServerState, now: Instant) {
        if let Some(server) = self.take_run(connection, now) {
            self.list(Server { state, has_exit_status: true, ..server }, now);
        } else {
            self.settle_release(process, state, now);
        }
    }

    /// A process that has lived on without its rules, and then reopens them or exits with 0, has closed them on purpose.
    fn settle_release(&mut self, process: Process, state: ServerState, now: Instant) {
        if let Some(index) = self.released.iter().position(|(known, _)| *known == process)
            && let Some((_, server)) = self.released.remove(index)
        {
            self.list(
                Server { state, has_exit_status: state == ServerState::Ended, ..server },
                now,
            );
        }
    }

    /// Ends the run of a connection's process, whatever other readers it has.
    fn take_run(&mut self, connection: u64, now: Instant) -> Option<Server> {
        let gone = self.readers.remove(&connection)?;
        let mut progress = gone.progressed_at;
        for reader in self.readers.values_mut().filter(|reader| reader.process == gone.process) {
            progress = progress.max(reader.progressed_at);
            reader.orphaned_at = Some(now);
        }
        Some(self.runs.remove(&gone.process)?.server(
            ServerState::Ended,
            progress.unwrap_or(now),
            now,
        ))
    }

    fn list(&mut self, server: Server, now: Instant) {
        self.ended.retain(|(_, listed)| listed.id != server.id);
        self.ended.push_back((now, server));
        self.ended.drain(..self.ended.len().saturating_sub(ENDED_MAX));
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
                pinned.insert(reader.process);
            }
        }
        let others = self.readers.iter().filter(|(_, one)| !pinned.contains(&one.process));
        let mut others = others.map(|(id, _)| *id);
        let lag = match others.clone().all(|id| self.is_idle(id)) {
            true if !pinned.is_empty() => return Some(Lag::Pinned),
            true => Lag::Idle,
            false => Lag::Active,
        };
        (!self.readers.is_empty() && !others.any(is_current)).then_some(lag)
    }

    /// Returns each process's last progress, which is that of any of its readers: a worker thread may have nothing to do.
    fn progress(&self) -> BTreeMap<Process, Option<Instant>> {
        let mut progress: BTreeMap<Process, Option<Instant>> = BTreeMap::new();
        for reader in self.readers.values() {
            let latest = progress.entry(reader.process).or_default();
            *latest = reader.progressed_at.max(*latest);
        }
        progress
    }

    /// Returns the time since the process of each connection last made progress, unless it is idle.
    pub(super) fn quiet_times(&self, now: Instant) -> BTreeMap<u64, Duration> {
        let progress = self.progress();
        let quiet_for =
            |reader: &Reader| Some(now.duration_since((*progress.get(&reader.process)?)?));
        self.readers.iter().filter_map(|(id, reader)| Some((*id, quiet_for(reader)?))).collect()
    }

    /// Returns the name of the version that a connection's game uses instead of `live`, unless it is idle or has pins.
    pub(super) fn held_version<'a>(
        &self,
        connection: u64,
        game: &'a Game,
        live: Digest,
    ) -> Option<&'a String> {
        let (digest, version) = game.version.as_ref()?;
        let is_exempt = self.is_idle(connection) || self.pins_of(connection).next().is_some();
        (*digest != live && !is_exempt).then_some(version)
    }

    fn snapshot(&self, now: Instant) -> Liveness {
        let progress = self.progress();
        let ended = self.ended.iter().filter(|(at, _)| now.duration_since(*at) < ENDED_TTL);
        let running = self.runs.iter().map(|(process, run)| {
            let progressed_at = progress.get(process).copied().flatten().unwrap_or(now);
            run.server(ServerState::Up, progressed_at, now)
        });
        let mut running: Vec<Server> = running.collect();
        running.sort_unstable_by_key(|server| server.id);
        let servers = ended.map(|(_, server)| server.clone()).chain(running).collect();
        Liveness { servers, ..Liveness::default() }
    }
}

impl LiveTable {
    /// The liveness of a channel's games with an SDK.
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
    use cairn_sdk::report::Activity::{Active, Closed, Exited, Failed, Idle, Quiet, Released};

    use super::*;

    const LIVE: Digest = Digest([1; 32]);

    /// Plays one event per second on (connection, process); `None` disconnects. Returns the running
    /// processes, the seconds without progress and the crashed processes, one second after the last event.
    fn play(events: &[(u64, u64, Option<Activity>)]) -> (usize, u64, usize) {
        let (mut tracker, mut now) = (LivenessTracker::default(), Instant::now());
        for &(connection, process, activity) in events {
            match activity {
                Some(activity) => {
                    tracker.report(connection, (Some(process), "game"), activity, now)
                }
                None => tracker.disconnect(connection, now),
            }
            now += Duration::from_secs(1);
        }
        let servers = tracker.snapshot(now).servers;
        let count = |state| servers.iter().filter(|one| one.state == state).count();
        let quiet_for = servers.iter().filter(|one| one.is_running()).map(|one| one.quiet_for);
        let quiet_for = quiet_for.max().unwrap_or_default();
        (count(ServerState::Up), quiet_for.as_secs(), count(ServerState::Ended))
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
    fn a_run_that_hangs_has_worked_until_its_last_progress() {
        let (mut tracker, start) = (LivenessTracker::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        [0, 3].into_iter().for_each(|second| tracker.report(1, (None, "game"), Active, at(second)));
        tracker.disconnect(1, at(20));
        assert_eq!(tracker.snapshot(at(21)).servers[0].worked_for(), Duration::from_secs(3));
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
        tracker.report(1, (None, "game"), Idle, now);
        assert_eq!(tracker.lag(LIVE, |_| false), Some(Lag::Idle));
        tracker.report(2, (None, "game"), Active, now);
        assert_eq!(tracker.lag(LIVE, |_| false), Some(Lag::Active));
        assert_eq!(tracker.lag(LIVE, |connection| connection == 2), None);
    }

    #[test]
    fn process_runs_the_versions_of_its_pins() {
        let (mut tracker, now) = (LivenessTracker::default(), Instant::now());
        tracker.report(1, (Some(1), "game"), Active, now);
        tracker.report(2, (Some(1), "game"), Active, now);
        tracker.pins.insert(1, vec![(Digest([2; 32]), "old".into())]);
        for (other_process, lag) in
            [(Active, None), (Idle, Some(Lag::Pinned)), (Closed, Some(Lag::Pinned))]
        {
            tracker.report(3, (Some(2), "game"), other_process, now);
            assert_eq!(tracker.lag(LIVE, |_| true), lag);
        }
        tracker.pins.insert(2, vec![(LIVE, "live".into())]);
        assert_eq!(tracker.lag(LIVE, |_| true), None);
        assert_eq!(tracker.pinned(LIVE), ["old"]);
        tracker.disconnect(1, now);
        assert!(tracker.pinned(LIVE).is_empty());
    }

    #[test]
    fn crash_is_counted_once_per_process() {
        let events = [(1, 1, Some(Active)), (2, 1, Some(Active)), (1, 1, None), (2, 1, None)];
        assert_eq!(play(&events), (0, 0, 1));

        let (mut tracker, now) = (LivenessTracker::default(), Instant::now());
        (1..=2).for_each(|connection| tracker.report(connection, (Some(1), "game"), Active, now));
        tracker.disconnect(1, now);
        tracker.report(2, (Some(1), "game"), Active, now);
        assert_eq!(tracker.snapshot(now).servers.len(), 1, "the report was in flight");
        tracker.report(2, (Some(1), "game"), Active, now + REPORTS_IN_FLIGHT);
        assert_eq!(tracker.snapshot(now).servers.len(), 2, "the process lives on");
    }

    #[test]
    fn the_exit_status_decides_unless_the_game_has_closed() {
        for (reports, state, has_exit_status) in [
            (&[(1, Exited)][..], ServerState::Closed, true),
            (&[(1, Failed)], ServerState::Ended, true),
            (&[(2, Active), (1, Exited), (2, Exited)], ServerState::Closed, true),
            (&[(1, Closed), (2, Failed)], ServerState::Closed, false),
            (&[(1, Released), (1, Closed)], ServerState::Released, false),
            (&[(1, Released), (1, Closed), (2, Failed)], ServerState::Ended, true),
            (&[(1, Released), (1, Closed), (2, Exited)], ServerState::Closed, false),
        ] {
            let (mut tracker, now) = (LivenessTracker::default(), Instant::now());
            for (connection, activity) in [(1, Active)].iter().chain(reports) {
                tracker.report(*connection, (Some(1), "game"), *activity, now);
            }
            (1..=2).for_each(|connection| tracker.disconnect(connection, now));
            let seen = tracker
                .snapshot(now)
                .servers
                .into_iter()
                .map(|run| (run.state, run.has_exit_status));
            assert_eq!(Vec::from_iter(seen), [(state, has_exit_status)], "{reports:?}");
        }
    }

    #[test]
    fn reopening_the_rules_ends_the_released_run_cleanly() {
        let (mut tracker, now) = (LivenessTracker::default(), Instant::now());
        for (connection, activity) in [(1, Active), (1, Released), (2, Active)] {
            tracker.report(connection, (Some(1), "game"), activity, now);
        }
        let states = tracker.snapshot(now).servers.into_iter().map(|run| run.state);
        assert_eq!(Vec::from_iter(states), [ServerState::Closed, ServerState::Up]);
    }

    #[test]
    fn clean_exits_and_older_sdks_are_not_crashes() {
        assert_eq!(play(&[(1, 1, Some(Active)), (1, 1, Some(Closed)), (1, 1, None)]), (0, 0, 0));
        assert_eq!(play(&[(1, 1, None)]), (0, 0, 0));
    }
}
