//! Turns snapshots of a channel's games on this node into tallies and findings.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::liveness::Liveness;

use super::tally::{Comparison, LOOP_UPTIME_MS, Tally};
use super::{GameHealth, GameState, History};

/// A game without progress for this long is silent.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// Exits within this time count as one: they have one cause, such as the restart of a service.
const BURST_WINDOW: Duration = Duration::from_secs(1);
/// Maximum time that one observation adds. A suspended agent has no data for the gap.
const OBSERVATION_MAX: Duration = Duration::from_secs(2);
/// A crash loop is over after this time without an exit: twice the longest restart backoff of Kubernetes.
const LOOP_EXPIRY: Duration = Duration::from_secs(600);

/// The result of one snapshot.
#[derive(Debug)]
pub(crate) struct Observation {
    /// The change since the previous snapshot.
    pub(crate) delta: Tally,
    /// The version that was served since the previous snapshot.
    pub(crate) version: Option<Digest>,
    /// Games are still recovering from a rollback or an earlier hang, so `delta` is excluded from the
    /// baseline.
    pub(crate) is_recovering: bool,
    pub(crate) state: GameState,
    pub(crate) liveness: Liveness,
}

impl Observation {
    /// Returns whether every observed game has made progress within `period`.
    pub(crate) fn has_progressed(&self, period: Duration) -> bool {
        self.liveness.running == 0
            || (self.state == GameState::Running && self.liveness.quiet_for <= period)
    }
}

/// Exits in quick succession.
#[derive(Debug)]
struct Streak {
    tally: Tally,
    last_exit: Time,
    /// The game time since `last_exit`.
    stable_ms: u64,
    is_loop: bool,
}

/// The games of one channel on this node.
#[derive(Debug, Default)]
pub(crate) struct Monitor {
    observed_at: Option<Time>,
    last: Liveness,
    state: GameState,
    version: Option<Digest>,
    recovering_since: Option<Time>,
    history: History,
    reported: History,
    streak: Option<Streak>,
    /// Totals over all versions, excluding crash loops and the current streak.
    baseline: Tally,
}

impl Monitor {
    /// Takes a snapshot while the node serves `version`. Exits are ignored while the agent `is_leaving`,
    /// because the whole host is shutting down.
    pub(crate) fn observe(
        &mut self,
        liveness: Liveness,
        version: Option<Digest>,
        is_quarantined: impl Fn(Digest) -> bool,
        is_leaving: bool,
        now: Time,
    ) -> Observation {
        let state = self.next_state(&liveness);
        let delta = if is_leaving { Tally::default() } else { self.delta(&liveness, state, now) };
        (self.observed_at, self.state, self.last) = (Some(now), state, liveness.clone());
        let previous = std::mem::replace(&mut self.version, version).or(version);
        let is_recovering = self.recovering_since.is_some();
        if let Some(previous) = previous.filter(|_| !is_recovering && delta != Tally::default()) {
            self.history.add(previous, delta);
        }
        self.track_streak(delta, previous != version, now);
        if previous != version {
            let is_return = version.is_some_and(|one| self.history.of(one) != Tally::default());
            // A process that has never made progress is not hung: it is silent on every version.
            let has_worked = self.baseline.game_ms
                > self.baseline.silent_ms + SILENCE_TIMEOUT.as_millis() as u64;
            let is_inherited = is_recovering || (state == GameState::Silent && has_worked);
            let is_rollback = is_return || previous.is_some_and(is_quarantined);
            self.recovering_since = (is_rollback || is_inherited).then_some(now);
        }
        self.recovering_since
            .take_if(|at| state == GameState::Running && liveness.quiet_for < now.since(*at));
        Observation { delta, version: previous, is_recovering, state, liveness }
    }

    fn next_state(&self, liveness: &Liveness) -> GameState {
        let has_vanished = liveness.unclean_exits > self.last.unclean_exits;
        match liveness.running {
            0 if has_vanished || self.state == GameState::Missing => GameState::Missing,
            0 => GameState::Absent,
            _ if liveness.probe_error.is_some() => GameState::Silent,
            _ if liveness.is_starting => GameState::Starting,
            _ if liveness.quiet_for >= SILENCE_TIMEOUT => GameState::Silent,
            _ => GameState::Running,
        }
    }

    fn delta(&self, liveness: &Liveness, state: GameState, now: Time) -> Tally {
        // Both ends are rounded, so that frequent snapshots lose no time.
        let millis = |at: Time| at.since(Time::ZERO).as_millis();
        let elapsed = millis(now).saturating_sub(millis(self.observed_at.unwrap_or(now)));
        let game_ms =
            elapsed.min(OBSERVATION_MAX.as_millis()) as u64 * u64::from(self.last.running);
        let (silent_ms, fell_silent) = match (self.state, state) {
            (GameState::Silent, _) => (game_ms, false),
            (_, GameState::Silent) => {
                (SILENCE_TIMEOUT.as_millis() as u64 * u64::from(liveness.running), true)
            }
            _ => (0, false),
        };
        let is_burst =
            self.streak.as_ref().is_some_and(|one| now.since(one.last_exit) < BURST_WINDOW);
        Tally {
            game_ms,
            silent_ms,
            exits: u64::from(liveness.unclean_exits > self.last.unclean_exits && !is_burst),
            stalls: u64::from(fell_silent || liveness.stalls > self.last.stalls),
        }
    }

    fn track_streak(&mut self, delta: Tally, is_new_version: bool, now: Time) {
        match &mut self.streak {
            streak if delta.exits > 0 => {
                let tally = streak.as_ref().map_or(delta, |streak| streak.tally + delta);
                let is_loop = streak.as_ref().is_some_and(|streak| streak.is_loop)
                    || tally.compare_exits(self.baseline) == Comparison::CrashLoop;
                *streak = Some(Streak { tally, last_exit: now, stable_ms: 0, is_loop });
            }
            Some(streak) => {
                streak.tally = streak.tally + delta;
                streak.stable_ms += delta.game_ms;
            }
            None => self.baseline = self.baseline + delta,
        }
        let ended = self.streak.take_if(|streak| {
            is_new_version
                || streak.stable_ms >= LOOP_UPTIME_MS
                || now.since(streak.last_exit) >= LOOP_EXPIRY
        });
        if let Some(streak) = ended.filter(|streak| !streak.is_loop) {
            self.baseline = self.baseline + streak.tally;
        }
    }

    /// Returns whether no game runs or is expected back.
    pub(crate) fn is_absent(&self) -> bool {
        self.state == GameState::Absent
    }

    fn is_looping(&self) -> bool {
        self.streak.as_ref().is_some_and(|streak| streak.is_loop)
    }

    /// Brings the reported history up to date, if it is outdated or this is the node's last report.
    pub(crate) fn refresh(&mut self, is_in_rollout: bool, is_leaving: bool) {
        let needs_report = |(version, tally): &(Digest, Tally)| {
            tally.needs_report(self.reported.of(*version), is_in_rollout)
        };
        if is_leaving || self.history.0.iter().any(needs_report) {
            self.reported.clone_from(&self.history);
        }
    }

    /// Returns the channel's entry in this node's report, unless there is nothing to report.
    pub(crate) fn report(&self, channel: &str) -> Option<GameHealth> {
        let Liveness { probe_error, signal, .. } = &self.last;
        let problem = match probe_error {
            Some(error) => Some(format!("the health probe fails: {error}")),
            None => self.is_looping().then(|| "a game is in a crash loop".to_owned()),
        };
        let is_hung = self.state == GameState::Silent && probe_error.is_none();
        let warning = match signal {
            Some(reason) => Some(format!("a game signals a failure: {reason}")),
            None => is_hung.then(|| "a game has stopped making progress".to_owned()),
        };
        let history = self.reported.clone();
        (problem.is_some() || warning.is_some() || !history.0.is_empty()).then(|| GameHealth {
            channel: channel.to_owned(),
            history,
            problem,
            warning,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Digest = Digest([1; 32]);
    const NEW: Digest = Digest([2; 32]);

    #[derive(Default)]
    struct Node {
        monitor: Monitor,
        games: Liveness,
        seconds: u64,
    }

    impl Node {
        /// Simulates one game that runs or hangs for `seconds`.
        fn run(&mut self, version: Digest, seconds: u64, is_hung: bool) {
            self.games.running = 1;
            for _ in 0..seconds {
                self.seconds += 1;
                self.games.quiet_for =
                    (self.games.quiet_for + Duration::from_secs(1)) * u32::from(is_hung);
                let now = Time::from_millis(self.seconds * 1_000);
                self.monitor.observe(self.games.clone(), Some(version), |_| false, false, now);
            }
        }

        fn restart(&mut self, version: Digest, times: usize, uptime_seconds: u64) {
            for _ in 0..times {
                self.games.unclean_exits += 1;
                self.run(version, uptime_seconds, false);
            }
        }
    }

    #[test]
    fn a_crash_loop_is_reported_until_the_game_stays_up_or_the_version_changes() {
        let mut node = Node::default();
        node.restart(NEW, 2, 5);
        assert!(!node.monitor.is_looping());
        node.restart(NEW, 1, 5);
        assert!(node.monitor.is_looping());
        node.run(NEW, 60, false);
        assert!(!node.monitor.is_looping());
        node.restart(NEW, 50, 5);
        assert!(node.monitor.is_looping());
        node.run(OLD, 1, false);
        assert!(!node.monitor.is_looping());
    }

    #[test]
    fn terminated_matches_and_simultaneous_exits_are_not_crash_loops() {
        let mut node = Node::default();
        node.games.unclean_exits = 20;
        node.run(OLD, 5, false);
        assert!(!node.monitor.is_looping());
        node.restart(OLD, 20, 300);
        node.restart(OLD, 3, 20);
        assert!(!node.monitor.is_looping());
    }

    #[test]
    fn inherited_hang_is_not_counted_against_fixed_version() {
        const FIXED: Digest = Digest([3; 32]);
        for versions in [&[NEW, OLD, FIXED][..], &[NEW, FIXED]] {
            let mut node = Node::default();
            node.run(OLD, 30, false);
            versions.iter().for_each(|version| node.run(*version, 30, true));
            node.restart(FIXED, 1, 6);
            assert_eq!(
                node.monitor.history.of(FIXED),
                Tally { game_ms: 5_000, ..Tally::default() }
            );
        }
    }

    #[test]
    fn a_hang_that_outlasts_a_rollback_does_not_count_against_the_baseline() {
        let mut node = Node::default();
        node.run(OLD, 10, false);
        node.run(NEW, 20, true);
        node.run(OLD, 100, true);
        node.restart(OLD, 1, 6);
        assert_eq!(node.monitor.history.of(OLD), Tally { game_ms: 15_000, ..Tally::default() });
        assert_eq!(node.monitor.history.of(NEW).stalls, 1);
    }
}
