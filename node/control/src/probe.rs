//! The liveness of a server without an SDK, derived from the results of its health probe.
//!
//! A new version gets a start-up grace only if the server is expected to start: it is down, or the agent may
//! restart it. Otherwise failures count at once, because a pod may be deleted soon after its server crashes.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::liveness::Liveness;

/// A server that was healthy on a version for less than this, and is down when its agent stops, has crashed.
/// After that time, a crash cannot be distinguished from the end of a match.
const EARLY_EXIT: Duration = Duration::from_secs(10);

/// The failures that a probe tolerates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tolerance {
    /// The time that a starting server has for its first success.
    pub grace: Duration,
    /// The consecutive failures at which the server has failed; at least 1.
    pub threshold: u32,
}

#[derive(Debug)]
pub struct Probe {
    tolerance: Tolerance,
    /// Whether the agent runs a command that may restart the server for a new version.
    may_restart: bool,
    /// The live version, and the time at which it took effect.
    version: Option<(Digest, Time)>,
    state: State,
    /// The start of the last successful probe, or of the grace.
    progressed_at: Time,
    /// Whether the current outage is in `vanished`. It counts once, however many versions it spans.
    is_counted: bool,
    vanished: u64,
    stalls: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    Starting,
    Healthy,
    Failing { count: u32, error: String },
}

impl Probe {
    /// Returns a probe that has not run yet. `may_restart` gives every new version a start-up grace.
    pub fn new(tolerance: Tolerance, may_restart: bool) -> Probe {
        Probe {
            tolerance,
            may_restart,
            version: None,
            state: State::Starting,
            progressed_at: Time::ZERO,
            is_counted: false,
            vanished: 0,
            stalls: 0,
        }
    }

    /// Records the result of a probe that began at `started`, while `version` was in effect.
    pub fn record(&mut self, version: Digest, started: Time, result: Result<(), String>) {
        if !self.has_probed(version) {
            self.version = Some((version, started));
            if self.may_restart || self.state != State::Healthy {
                (self.state, self.progressed_at) = (State::Starting, started);
            }
        }
        let Err(error) = result else {
            (self.state, self.progressed_at, self.is_counted) = (State::Healthy, started, false);
            return;
        };
        let count = match self.state {
            State::Starting if started.since(self.progressed_at) < self.tolerance.grace => return,
            State::Starting | State::Healthy => 1,
            State::Failing { count, .. } => count.saturating_add(1),
        };
        self.stalls += u64::from(self.state == State::Healthy);
        self.state = State::Failing { count, error };
        if count >= self.tolerance.threshold {
            self.count_outage();
        }
    }

    /// Records that the server is being reloaded, so that the next result counts as that of a new version.
    pub fn pause(&mut self) {
        self.version = None;
    }

    /// Records the agent's shutdown, after which a server that is down cannot reach the threshold.
    pub fn stop(&mut self) {
        let is_early = |(_, since)| self.progressed_at.since(since) < EARLY_EXIT;
        if self.state != State::Healthy && self.version.is_some_and(is_early) {
            self.count_outage();
        }
    }

    /// Returns the last error, if the probe is at its threshold.
    pub fn error(&self) -> Option<&str> {
        match &self.state {
            State::Failing { count, error } if *count >= self.tolerance.threshold => Some(error),
            _ => None,
        }
    }

    /// Adds the server to the games that use an SDK. Results for versions other than `live` are ignored.
    pub fn add_to(&self, games: &mut Liveness, live: Digest, now: Time) {
        games.running = games.running.saturating_add(1);
        games.unclean_exits += self.vanished;
        games.stalls += self.stalls;
        if !self.has_probed(live) || self.state == State::Starting {
            games.is_starting = true;
        } else {
            games.quiet_for = games.quiet_for.max(now.since(self.progressed_at));
            games.probe_error = games.probe_error.take().or(self.error().map(str::to_owned));
        }
    }

    fn has_probed(&self, version: Digest) -> bool {
        self.version.is_some_and(|(probed, _)| probed == version)
    }

    fn count_outage(&mut self) {
        self.vanished += u64::from(!self.is_counted);
        self.is_counted = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs one probe per second, with a grace of 4 s and a threshold of 3. `+` is a success, `-` a failure, `v` a
    /// new version, and `.` the agent's stop.
    fn run(script: &str, may_restart: bool) -> Liveness {
        let tolerance = Tolerance { grace: Duration::from_secs(4), threshold: 3 };
        let mut probe = Probe::new(tolerance, may_restart);
        let (mut version, mut now) = (Digest([0; 32]), Time::ZERO);
        for step in script.chars() {
            match step {
                'v' => version.0[0] += 1,
                '.' => probe.stop(),
                _ => {
                    now = now.plus(Duration::from_secs(1));
                    let result = if step == '+' { Ok(()) } else { Err("failed".to_owned()) };
                    probe.record(version, now, result);
                }
            }
        }
        let mut games = Liveness::default();
        probe.add_to(&mut games, version, now);
        games
    }

    /// `expected` is the state, the stalls and the exits.
    #[track_caller]
    fn check(script: &str, expected: (&str, u64, u64)) {
        let games = run(script, false);
        let otherwise = if games.is_starting { "starting" } else { "running" };
        let state = games.probe_error.as_deref().unwrap_or(otherwise);
        assert_eq!(((state, games.stalls, games.unclean_exits), games.running), (expected, 1));
    }

    #[test]
    fn failures_count_after_the_grace_or_the_first_success() {
        check("", ("starting", 0, 0));
        check("----", ("starting", 0, 0));
        check("----+", ("running", 0, 0));
        check("------", ("running", 0, 0));
        check("-------", ("failed", 0, 1));
        check("+---", ("failed", 1, 1));
    }

    #[test]
    fn only_consecutive_failures_reach_the_threshold() {
        check("+--+--+", ("running", 2, 0));
        check("+------+", ("running", 1, 1));
        check("+---+---", ("failed", 2, 2));
    }

    #[test]
    fn only_a_success_is_progress() {
        assert_eq!(run("+--", false).quiet_for, Duration::from_secs(2));
        assert_eq!(run("+--+", false).quiet_for, Duration::ZERO);
    }

    #[test]
    fn a_new_version_inherits_neither_health_nor_failure() {
        check("+v", ("starting", 0, 0));
        check("+---v", ("starting", 1, 1));
        check("+---v-------", ("failed", 1, 1));
    }

    #[test]
    fn a_new_version_has_a_grace_only_if_the_server_is_expected_to_start() {
        check("+v---", ("failed", 1, 1));
        check("+-v---", ("starting", 1, 0));
        let starting = Liveness { running: 1, is_starting: true, ..Liveness::default() };
        assert_eq!(run("+v----", true), starting);
    }

    #[test]
    fn a_pod_that_ends_early_counts_as_an_exit_but_a_finished_match_does_not() {
        check("++++++++++++v+-.", ("running", 1, 1));
        check("-.", ("starting", 0, 1));
        check("+v++++++++++++-.", ("running", 1, 0));
        check("+v+.", ("running", 0, 0));
    }
}
