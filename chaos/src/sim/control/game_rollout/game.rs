//! A simulated game process under a supervisor.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_types::liveness::ServerState;

use super::scenario::Behavior;
use crate::sim::rng::Rng;

/// The period at which games act.
pub(super) const FRAME: Duration = Duration::from_millis(100);
/// The period at which an SDK reports progress.
pub(super) const REPORT_PERIOD: Duration = Duration::from_secs(1);
/// The time that a supervisor takes to restart a process. A probe would miss a shorter one.
pub(super) const RESTART: (Duration, Duration) =
    (Duration::from_millis(1_100), Duration::from_secs(2));
/// The length of a pause, and of a hibernation.
const PAUSE: (Duration, Duration) = (Duration::from_secs(11), Duration::from_secs(20));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Ticking,
    Idle,
    Hung,
    Down,
}

#[derive(Clone, Debug)]
pub(super) struct Game {
    pub(super) state: State,
    /// Start of the current state.
    pub(super) since: Time,
    /// Scheduled end of the current state.
    until: Option<Time>,
    pub(super) last_progress: Time,
    /// The start of the latest run, which also identifies it.
    pub(super) started: Option<Time>,
}

impl Game {
    pub(super) fn starting_at(at: Time) -> Game {
        Game {
            state: State::Down,
            since: Time::ZERO,
            until: Some(at),
            last_progress: at,
            started: None,
        }
    }

    pub(super) fn enter(&mut self, state: State, until: Option<Time>, now: Time) {
        (self.state, self.since, self.until) = (state, now, until);
    }

    /// Runs one frame. `behavior` triggers once per `period` on average. Returns how the process ended, if
    /// it did.
    pub(super) fn run_frame(
        &mut self,
        behavior: Behavior,
        period: Duration,
        rng: &mut Rng,
        now: Time,
    ) -> Option<ServerState> {
        let is_over = self.until.is_some_and(|until| until <= now);
        if self.state != State::Ticking {
            if is_over {
                self.started = if self.state == State::Down { Some(now) } else { self.started };
                self.enter(State::Ticking, Some(now.plus(rng.around(period))), now);
                self.last_progress = now;
            }
            return None;
        }
        if now.since(self.last_progress) >= REPORT_PERIOD {
            self.last_progress = now;
        }
        let is_triggered = rng.duration((Duration::ZERO, period)) < FRAME;
        let (state, duration) = match behavior {
            Behavior::Matches | Behavior::TerminatedMatches if is_over => (State::Down, RESTART),
            Behavior::Crashes | Behavior::RareCrashes if is_triggered => (State::Down, RESTART),
            Behavior::Pauses if is_triggered => (State::Hung, PAUSE),
            Behavior::Hibernates if is_over => (State::Idle, PAUSE),
            _ => return None,
        };
        self.enter(state, Some(now.plus(rng.duration(duration))), now);
        let ending =
            if behavior == Behavior::Matches { ServerState::Closed } else { ServerState::Ended };
        (state == State::Down).then_some(ending)
    }
}
