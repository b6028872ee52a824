//! The liveness of a server without an SDK, derived from the results of its health probe.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::liveness::{Server, ServerState};

/// The consecutive failures that are a finding, unless a threshold is set. Fewer would report ordinary restarts. The
/// value is a guess.
const REPORTED_FAILURES: u32 = 10;

/// The failures that a probe tolerates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tolerance {
    /// The time that a server has to start, and without a threshold also to restart.
    pub grace: Duration,
    /// The consecutive failures at which a server that has started fails a canary; at least 1.
    pub threshold: Option<u32>,
}

#[derive(Debug)]
pub struct Probe {
    tolerance: Tolerance,
    /// Whether the agent runs a command that may restart the server for a new version.
    may_restart: bool,
    version: Option<Digest>,
    is_reloaded: bool,
    server: Server,
    /// The first and the last success of the current run.
    successes: Option<(Time, Time)>,
    /// Failures before this time are those of an expected start.
    starting_until: Time,
    /// The end of the grace for the current start or restart.
    deadline: Time,
    failures: u32,
}

impl Probe {
    /// Returns a probe that has not run yet. `may_restart` gives every new version a start-up grace.
    pub fn new(name: String, tolerance: Tolerance, may_restart: bool) -> Probe {
        let state = ServerState::Starting;
        Probe {
            tolerance,
            may_restart,
            version: None,
            is_reloaded: false,
            server: Server { name, is_probed: true, state, ..Server::default() },
            successes: None,
            starting_until: Time::ZERO,
            deadline: Time::ZERO,
            failures: 0,
        }
    }

    /// Records the result of a probe that began at `started`, while `version` was in effect.
    pub fn record(&mut self, version: Digest, started: Time, result: Result<(), String>) {
        let (server, grace_end) = (&mut self.server, started.plus(self.tolerance.grace));
        let is_reloaded = std::mem::take(&mut self.is_reloaded);
        let is_new = self.version.replace(version) != Some(version) || is_reloaded;
        let is_starting = is_new && (self.may_restart || server.state != ServerState::Up);
        if result.is_ok() && !server.is_running() {
            server.follows_blip = self.failures == 1;
        }
        if is_starting || result.is_ok() {
            (self.failures, server.error, server.has_failed) = (0, None, false);
            (self.starting_until, self.deadline) = (grace_end, grace_end);
        }
        if is_starting && server.is_running() {
            server.state = ServerState::Starting;
        }
        let Err(error) = result else {
            let first = self.successes.filter(|_| server.is_running()).map(|(first, _)| first);
            server.id += u64::from(!server.is_running());
            server.state = ServerState::Up;
            self.successes = Some((first.unwrap_or(started), started));
            self.starting_until = Time::ZERO;
            return;
        };
        if started < self.starting_until {
            return;
        }
        self.failures = self.failures.saturating_add(1);
        let threshold = self.tolerance.threshold;
        server.has_failed = threshold.map_or(started >= self.deadline, |max| self.failures >= max);
        let is_reported = self.failures >= threshold.unwrap_or(REPORTED_FAILURES);
        server.error = (server.has_failed || is_reported).then_some(error);
        match server.state {
            _ if threshold.is_none() || server.has_failed => server.state = ServerState::Ended,
            ServerState::Up => server.state = ServerState::Stalled,
            _ => {}
        }
    }

    /// Records that the server is being reloaded, so that the next result counts as that of a new version.
    pub fn pause(&mut self) {
        self.is_reloaded = true;
    }

    /// Records that the server has declined its reload, so that it gets no new grace.
    pub fn resume(&mut self) {
        self.is_reloaded = false;
    }

    /// Ends the run at the agent's shutdown. A sidecar is often stopped before a probe shows the crash.
    pub fn stop(&mut self) {
        self.server.state = ServerState::Ended;
    }

    /// Returns the last error, if the probe keeps failing.
    pub fn error(&self) -> Option<&str> {
        self.server.error.as_deref()
    }

    /// Returns the server's state. Results for versions other than `live` do not show that it is up.
    pub fn server(&self, live: Digest, now: Time) -> Server {
        let (first, last) = self.successes.unwrap_or((now, now));
        let server = Server { age: last.since(first), ..self.server.clone() };
        match self.version == Some(live) && !self.is_reloaded {
            true => Server { quiet_for: now.since(last), ..server },
            false if server.is_running() => Server { state: ServerState::Starting, ..server },
            false => Server { error: None, has_failed: false, ..server },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ServerState::{Ended, Stalled, Starting, Up};
    use super::*;

    /// Runs one probe per second, with a grace of 4 s. `+` is a success, `-` a failure, `v` a new version, and
    /// `.` the agent's stop.
    fn run(script: &str, threshold: Option<u32>, may_restart: bool) -> Server {
        let tolerance = Tolerance { grace: Duration::from_secs(4), threshold };
        let mut probe = Probe::new("a".to_owned(), tolerance, may_restart);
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
        probe.server(version, now)
    }

    /// `expected` is the state, the number of restarts, and whether a canary fails.
    #[track_caller]
    fn check(script: &str, threshold: Option<u32>, expected: (ServerState, u64, bool)) {
        let server = run(script, threshold, false);
        assert_eq!((server.state, server.id, server.has_failed), expected);
    }

    #[test]
    fn a_server_has_one_grace_for_its_start_and_for_each_restart() {
        check("----", None, (Starting, 0, false));
        check("-----", None, (Ended, 0, true));
        check("----+", None, (Up, 0, false));
        check("+---", None, (Ended, 0, false));
        check("+---+---+", None, (Up, 2, false));
        check("+----", None, (Ended, 0, true));
        check("++.", None, (Ended, 0, false));
    }

    #[test]
    fn a_lone_failure_is_marked() {
        let marks = ["+-+", "+-++", "+--+", "+-+--+"].map(|one| run(one, None, false).follows_blip);
        assert_eq!(marks, [true, true, false, false]);
    }

    #[test]
    fn a_threshold_counts_consecutive_failures_after_the_start() {
        check("------", Some(3), (Starting, 0, false));
        check("-------", Some(3), (Ended, 0, true));
        check("+--", Some(3), (Stalled, 0, false));
        check("+--+--+", Some(3), (Up, 0, false));
        check("+---", Some(3), (Ended, 0, true));
        check("+v---", Some(3), (Ended, 0, true));
    }

    #[test]
    fn a_new_version_inherits_neither_health_nor_failure() {
        check("+v", None, (Starting, 0, false));
        check("+-----v", None, (Ended, 0, false));
        check("+-----v----", None, (Ended, 0, false));
        check("+-----v-----", None, (Ended, 0, true));
        assert_eq!(run("+v----", Some(3), true).state, Starting);
    }

    #[test]
    fn a_run_lasts_from_its_first_success_to_its_last() {
        let server = run("++--+++--", None, false);
        assert_eq!((server.age.as_secs(), server.quiet_for.as_secs()), (2, 2));
    }
}
