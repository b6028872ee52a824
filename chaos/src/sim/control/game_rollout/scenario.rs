//! The behavior of the simulated games, and the expected outcome of the rollout.

use std::ops::Range;

use crate::timeline::Ending;

/// Baseline behavior of games under every version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behavior {
    /// Games run without interruption.
    Steady,
    /// Each process plays one match and exits cleanly.
    Matches,
    /// Each process plays one match and is ended by SIGTERM, which looks like a crash.
    TerminatedMatches,
    Crashes,
    /// Games stop ticking at random, for long enough to count as unresponsive.
    Pauses,
    /// Games stop ticking while empty, and report themselves as idle.
    Hibernates,
    /// Games report no progress, as with a 0.5 SDK.
    Unobserved,
}

/// A fault that only the new version causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Regression {
    /// Every game crashes within seconds of loading the version.
    CrashLoop,
    /// One canary's games crash once, and are restarted.
    CrashOnce,
    /// One canary's games crash, and are not restarted.
    CrashPermanently,
    /// One game of one canary hangs.
    Hang,
    /// One canary's agent crashes once.
    AgentCrash,
    /// One canary's agent crashes within seconds of each start.
    AgentCrashLoop,
    /// Two canaries fail a gate that tolerates one failure. Every agent restarts between the two failures.
    FailuresAroundRestart,
}

/// The reason why hosts do not run the new version at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deferral {
    /// Every game is pinned to the baseline for two bake times.
    Pinned,
    /// One of each canary's two instances is busy for two bake times.
    Busy,
    /// As `Busy`, while the other instance of one canary fails its first reload.
    BusyAndFailingOnce,
    /// One host of the last step stays busy.
    OneBusyHost,
}

const DEFERRALS: [Deferral; 4] =
    [Deferral::Pinned, Deferral::Busy, Deferral::BusyAndFailingOnce, Deferral::OneBusyHost];

/// The seeds that cycle through the scenarios with pending and pinned hosts, instead of the others.
pub const DEFERRAL_SEEDS: Range<u64> = 1_000_000..2_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    pub(super) behavior: Behavior,
    pub(super) regression: Option<Regression>,
    pub(super) deferral: Option<Deferral>,
}

const ALL: [(Behavior, Option<Regression>); 16] = [
    (Behavior::Steady, None),
    (Behavior::Matches, None),
    (Behavior::TerminatedMatches, None),
    (Behavior::Crashes, None),
    (Behavior::Pauses, None),
    (Behavior::Hibernates, None),
    (Behavior::Unobserved, None),
    (Behavior::Steady, Some(Regression::CrashLoop)),
    (Behavior::Matches, Some(Regression::CrashLoop)),
    (Behavior::Crashes, Some(Regression::CrashLoop)),
    (Behavior::Steady, Some(Regression::CrashOnce)),
    (Behavior::Steady, Some(Regression::CrashPermanently)),
    (Behavior::Steady, Some(Regression::Hang)),
    (Behavior::Steady, Some(Regression::AgentCrash)),
    (Behavior::Steady, Some(Regression::AgentCrashLoop)),
    (Behavior::Steady, Some(Regression::FailuresAroundRestart)),
];

/// Number of scenarios with games. This many consecutive seeds cover them all.
pub const SCENARIOS_COUNT: u64 = ALL.len() as u64;

impl Scenario {
    pub(super) fn of(seed: u64) -> Scenario {
        if DEFERRAL_SEEDS.contains(&seed) {
            let deferral = Some(DEFERRALS[seed as usize % DEFERRALS.len()]);
            return Scenario { behavior: Behavior::Steady, regression: None, deferral };
        }
        let (behavior, regression) = ALL[(seed % SCENARIOS_COUNT) as usize];
        Scenario { behavior, regression, deferral: None }
    }

    pub(super) fn name(self) -> String {
        match (self.regression, self.deferral) {
            (None, None) => format!("good version, {:?}", self.behavior),
            (None, Some(deferral)) => format!("{deferral:?}"),
            (Some(regression), _) => format!("{regression:?}, {:?}", self.behavior),
        }
    }

    pub(super) fn allowed_endings(self) -> &'static [Ending] {
        match self.regression {
            None if self.deferral == Some(Deferral::BusyAndFailingOnce) => &[Ending::RolledBack],
            None => &[Ending::Completed],
            Some(
                Regression::CrashLoop
                | Regression::AgentCrashLoop
                | Regression::FailuresAroundRestart,
            ) => &[Ending::RolledBack],
            Some(Regression::CrashPermanently | Regression::Hang) => {
                &[Ending::Held, Ending::RolledBack]
            }
            // Several games may crash together, and an agent may be declared down before it is back.
            Some(Regression::CrashOnce | Regression::AgentCrash) => {
                &[Ending::Completed, Ending::RolledBack]
            }
        }
    }
}
