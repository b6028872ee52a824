//! A simulated game process under a supervisor.

use std::time::Duration;

use cairn_gossip::Time;

use super::scenario::Habit;
use crate::sim::chance::Chance;

/// The period at which games act.
pub(super) const FRAME: Duration = Duration::from_millis(100);
/// The period at which an SDK reports progress.
const REPORT_PERIOD: Duration = Duration::from_secs(1);
/// The time that a supervisor takes to restart a process.
pub(super) const RESTART: (Duration, Duration) =
    (Duration::from_millis(300), Duration::from_secs(2));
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
    /// The start of that state.
    pub(super) since: Time,
    /// Its end, if it has one.
    until: Option<Time>,
    /// The time of its last report of progress.
    pub(super) progressed: Time,
}

impl Game {
    pub(super) fn starting_at(at: Time) -> Game {
        Game { state: State::Down, since: Time::ZERO, until: Some(at), progressed: at }
    }

    pub(super) fn enter(&mut self, state: State, until: Option<Time>, now: Time) {
        (self.state, self.since, self.until) = (state, now, until);
    }

    /// Plays one frame, in which the habit shows once per `period` on average. Returns whether the process ended
    /// without an orderly exit.
    pub(super) fn play(
        &mut self,
        habit: Habit,
        period: Duration,
        chance: &mut Chance,
        now: Time,
    ) -> bool {
        let is_over = self.until.is_some_and(|until| until <= now);
        if self.state != State::Ticking {
            if is_over {
                self.enter(State::Ticking, Some(now.plus(chance.around(period))), now);
                self.progressed = now;
            }
            return false;
        }
        if now.since(self.progressed) >= REPORT_PERIOD {
            self.progressed = now;
        }
        let is_struck = chance.duration((Duration::ZERO, period)) < FRAME;
        let (state, lasts) = match habit {
            Habit::Matches | Habit::TerminatedMatches if is_over => (State::Down, RESTART),
            Habit::Crashes if is_struck => (State::Down, RESTART),
            Habit::Pauses if is_struck => (State::Hung, PAUSE),
            Habit::Hibernates if is_over => (State::Idle, PAUSE),
            _ => return false,
        };
        self.enter(state, Some(now.plus(chance.duration(lasts))), now);
        state == State::Down && habit != Habit::Matches
    }
}
