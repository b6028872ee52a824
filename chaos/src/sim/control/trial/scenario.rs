//! The behaviour of a trial's games, and the correct outcome of its rollout.

use crate::timeline::Ending;

/// A behaviour that games show under every version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Habit {
    /// They run without interruption.
    Steady,
    /// Each process plays one match and exits in order.
    Matches,
    /// Each process plays one match and is ended by SIGTERM, which looks like a crash.
    TerminatedMatches,
    /// They crash at random.
    Crashes,
    /// They stop ticking at random, for long enough to count as silent.
    Pauses,
    /// They stop ticking while they are empty, and declare it.
    Hibernates,
    /// They report no progress, as with a 0.5 SDK.
    Unobserved,
}

/// A fault that only the new version causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    /// Every game crashes within seconds of loading it.
    CrashLoop,
    /// One canary's games crash once, and are restarted.
    CrashOnce,
    /// One canary's games crash, and are not restarted.
    CrashForGood,
    /// One game of one canary hangs.
    Hang,
    /// One canary's agent crashes once.
    AgentCrash,
    /// One canary's agent crashes within seconds of each start.
    AgentCrashLoop,
    /// Two canaries fail a gate, where one may. Every agent restarts between the two failures.
    FailuresAroundRestart,
}

/// The games of one trial.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    pub(super) habit: Habit,
    pub(super) harm: Option<Harm>,
}

const ALL: [(Habit, Option<Harm>); 16] = [
    (Habit::Steady, None),
    (Habit::Matches, None),
    (Habit::TerminatedMatches, None),
    (Habit::Crashes, None),
    (Habit::Pauses, None),
    (Habit::Hibernates, None),
    (Habit::Unobserved, None),
    (Habit::Steady, Some(Harm::CrashLoop)),
    (Habit::Matches, Some(Harm::CrashLoop)),
    (Habit::Crashes, Some(Harm::CrashLoop)),
    (Habit::Steady, Some(Harm::CrashOnce)),
    (Habit::Steady, Some(Harm::CrashForGood)),
    (Habit::Steady, Some(Harm::Hang)),
    (Habit::Steady, Some(Harm::AgentCrash)),
    (Habit::Steady, Some(Harm::AgentCrashLoop)),
    (Habit::Steady, Some(Harm::FailuresAroundRestart)),
];

/// The number of scenarios with games. As many consecutive seeds cover them all.
pub const SCENARIOS_COUNT: u64 = ALL.len() as u64;

impl Scenario {
    pub(super) fn of(seed: u64) -> Scenario {
        let (habit, harm) = ALL[(seed % SCENARIOS_COUNT) as usize];
        Scenario { habit, harm }
    }

    pub(super) fn name(self) -> String {
        match self.harm {
            None => format!("good version, {:?}", self.habit),
            Some(harm) => format!("{harm:?}, {:?}", self.habit),
        }
    }

    /// The correct endings of its rollout.
    pub(super) fn allowed(self) -> &'static [Ending] {
        match self.harm {
            None => &[Ending::Completed],
            Some(Harm::CrashLoop | Harm::AgentCrashLoop | Harm::FailuresAroundRestart) => {
                &[Ending::RolledBack]
            }
            Some(Harm::CrashForGood | Harm::Hang) => &[Ending::Held, Ending::RolledBack],
            // Several games may crash together, and an agent may be declared down before it is back.
            Some(Harm::CrashOnce | Harm::AgentCrash) => &[Ending::Completed, Ending::RolledBack],
        }
    }
}
