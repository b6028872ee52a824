//! One run of a game process: what really happens to it, and what its agent sees of that.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_types::liveness::{Server, ServerState};

use super::super::game::{FRAME, REPORT_PERIOD};
use super::super::host::is_reached;
use super::row::{Harm, Row, Workload};
use crate::sim::rng::Rng;

const MATCH: (Duration, Duration) = (Duration::from_secs(4), Duration::from_secs(40));
/// Shorter matches make a sample cheaper.
const SAMPLE_MATCH: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(20));
const ABANDONED: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(3));
const ABANDONED_PERCENT: u64 = 10;
const ALLOCATION_DELAY: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(30));
/// The share of matches that crash on every version.
const BACKGROUND_PERCENT: u64 = 2;
const CLEANUP: Duration = Duration::from_secs(3);

/// How a run really ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    Closed,
    /// The process exits with 0, without closing the SDK.
    Unclosed,
    /// An error releases the SDK as it unwinds. The process cleans up, and then exits with 1.
    ErrorAfterCleanup,
    Signal,
}

#[derive(Clone, Debug)]
pub(super) struct Run {
    program: &'static str,
    /// The start, which also identifies the run.
    pub(super) started: Time,
    /// The time from which it evaluates rules.
    allocated: Option<Time>,
    /// The ending on a harmless version.
    planned: Option<(Time, Exit)>,
    /// The ending if the host serves the new version at that time.
    harm: Option<(Time, Exit)>,
    /// The time at which the game stopped ticking, and the reason.
    pub(super) stopped: Option<(Time, Exit)>,
}

impl Run {
    /// Draws a run. A companion is the lobby or the spare server, if the workload has one.
    pub(super) fn draw(row: Row, is_companion: bool, started: Time, rng: &mut Rng) -> Run {
        let program = match row.workload {
            Workload::Lobby if is_companion => "lobby",
            Workload::Reserve => "match:game",
            _ => "game",
        };
        let mut run =
            Run { program, started, allocated: None, planned: None, harm: None, stopped: None };
        match row.workload {
            Workload::Lobby | Workload::Warm if is_companion => {}
            Workload::Reserve => {}
            Workload::Warm => run.allocate(row, started.plus(rng.duration(ALLOCATION_DELAY)), rng),
            _ => run.allocate(row, started, rng),
        }
        run
    }

    /// Draws the match that begins at `allocated`.
    pub(super) fn allocate(&mut self, row: Row, allocated: Time, rng: &mut Rng) {
        self.allocated = Some(allocated);
        let full = if row.is_sample { SAMPLE_MATCH } else { MATCH };
        let lengths = if rng.percent(ABANDONED_PERCENT) { ABANDONED } else { full };
        let length = rng.duration(lengths);
        let crash_after = |delay| (allocated.plus(delay), Exit::Signal);
        self.planned = match row.workload {
            Workload::Persistent => None,
            // Nothing would follow a chance crash in the last match, and prove the version.
            Workload::Reserve => Some((allocated.plus(length), Exit::Closed)),
            _ if rng.percent(BACKGROUND_PERCENT) => {
                Some(crash_after(rng.duration((FRAME, length))))
            }
            Workload::Unclosed => Some((allocated.plus(length), Exit::Unclosed)),
            _ => Some((allocated.plus(length), Exit::Closed)),
        };
        self.harm = row.harm.and_then(|harm| match harm {
            Harm::SomeMatches => {
                rng.percent(30).then(|| crash_after(rng.duration((FRAME, length))))
            }
            Harm::AtAllocation => Some(crash_after(Duration::ZERO)),
            Harm::Early => Some(crash_after(Duration::from_secs(4))),
            Harm::Late => Some(crash_after(length * 4 / 5)),
            Harm::SlowCleanup => {
                Some((allocated.plus(Duration::from_secs(3)), Exit::ErrorAfterCleanup))
            }
        });
    }

    /// Returns how the new version ends the run in this frame. A match that is past its fault is spared.
    pub(super) fn harmful_exit(&self, now: Time) -> Option<Exit> {
        let (at, exit) = self.harm?;
        (is_reached(at, now) || (self.planned.is_none() && at <= now)).then_some(exit)
    }

    pub(super) fn planned_exit(&self, now: Time) -> Option<Exit> {
        self.planned.and_then(|(at, exit)| (at <= now).then_some(exit))
    }

    pub(super) fn has_exited(&self, now: Time) -> bool {
        self.stopped
            .is_some_and(|(at, exit)| exit != Exit::ErrorAfterCleanup || now.since(at) >= CLEANUP)
    }

    /// Translates the ground truth into the agent's view. It is called in every frame, up to that of the exit.
    pub(super) fn as_seen_by_agent(&self, now: Time) -> Server {
        let (until, state) = match self.stopped {
            None => (now, ServerState::Up),
            Some((at, Exit::Closed | Exit::Unclosed)) => (at, ServerState::Closed),
            Some((at, Exit::ErrorAfterCleanup)) if !self.has_exited(now) => {
                (at, ServerState::Released)
            }
            Some((at, Exit::ErrorAfterCleanup | Exit::Signal)) => (at, ServerState::Ended),
        };
        let age = until.since(self.started);
        let since_report = Duration::from_nanos((age.as_nanos() % REPORT_PERIOD.as_nanos()) as u64);
        let quiet_for = if state == ServerState::Closed { Duration::ZERO } else { since_report };
        Server {
            id: self.started.0,
            name: self.program.to_owned(),
            state,
            age,
            quiet_for,
            has_exit_status: self.has_exited(now)
                && matches!(self.stopped, Some((_, Exit::Unclosed | Exit::ErrorAfterCleanup))),
            evaluated_for: self.allocated.map(|at| until.since(at)).unwrap_or_default(),
            ..Server::default()
        }
    }
}
