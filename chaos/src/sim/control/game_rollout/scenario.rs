//! The behavior of the simulated games, and the expected outcome of the rollout.

use std::ops::Range;

use super::{match_scenario, silence};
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
    /// One server in a hundred crashes during a bake time.
    RareCrashes,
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
    /// Every game crashes 15 s after loading the version.
    CrashLater,
    /// Every match crashes after three fifths of the usual length.
    CrashLateInMatch,
    /// One of two games on one canary crashes, and is not restarted.
    OneOfTwoDies,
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
    /// Every host that runs the version vanishes.
    HostDies,
    /// Every agent that runs the version dies and is not restarted, so its port refuses connections.
    AgentDies,
    /// Every host that runs the version freezes for long enough to be declared down.
    HostFreezes,
}

impl Regression {
    pub(super) fn takes_hosts_down(self) -> bool {
        matches!(self, Regression::HostDies | Regression::AgentDies | Regression::HostFreezes)
    }
}

/// An event of ordinary life, which has nothing to do with the version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disturbance {
    /// Every server ends once during the rollout, at the same time.
    Deploy,
    /// Every server ends once during the rollout, one host after another.
    RollingUpdate,
    /// Short processes of the same program run beside the servers, and exit without closing the SDK.
    Jobs,
    /// All servers are in a crash loop for a while during the first step, whatever their version.
    Outage,
    /// As `Deploy`, shortly before the rollout.
    EarlierDeploy,
    /// As `Outage`, shortly before the rollout.
    EarlierOutage,
    /// Only the last two hosts have games, and the first step is 1%.
    EmptyHosts,
    /// The canaries are cut off from all other nodes for up to a minute.
    CanariesCutOff,
    /// The controllers and etcd are cut off from all hosts for up to a minute.
    ControllersCutOff,
}

/// The reason why hosts do not run the new version at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deferral {
    /// Every game is pinned to the baseline for two bake times.
    Pinned,
    /// Each canary's two instances are busy for two bake times.
    Busy,
    /// One instance of each canary is busy, while the other of one canary fails its first reload.
    BusyAndFailingOnce,
    /// One host of the last step stays busy.
    OneBusyHost,
    /// One of each host's two instances stays busy.
    PartlyBusy,
    /// Someone edits the files of one of two canaries, and repairs them after two bake times. Its agent restarts.
    Edited,
    /// One canary's edit is repaired late in the bake time, in a rollout that a short stall rolls back.
    EditedBeforeDeadline,
}

const DEFERRALS: [Deferral; 7] = [
    Deferral::Pinned,
    Deferral::Busy,
    Deferral::BusyAndFailingOnce,
    Deferral::OneBusyHost,
    Deferral::PartlyBusy,
    Deferral::Edited,
    Deferral::EditedBeforeDeadline,
];

/// The seeds that cycle through the scenarios with pending, pinned and edited hosts, instead of the others.
pub const DEFERRAL_SEEDS: Range<u64> = 1_000_000..2_000_000;
/// The seeds of matches without an orderly exit, which the version crashes in their second half.
pub const LATE_CRASH_SEEDS: Range<u64> = 2_000_000..3_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    pub(super) behavior: Behavior,
    pub(super) regression: Option<Regression>,
    pub(super) deferral: Option<Deferral>,
    pub(super) disturbance: Option<Disturbance>,
    /// Whether the servers have a health probe instead of an SDK.
    pub(super) is_probed: bool,
    /// Whether each server has a sidecar, which is replaced with it.
    pub(super) has_pods: bool,
    /// Whether the first step is also the last, so that no node stays on the baseline.
    pub(super) has_one_step: bool,
}

const UNDISTURBED: [(Behavior, Option<Regression>); 19] = [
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
    (Behavior::RareCrashes, None),
    (Behavior::Steady, Some(Regression::CrashLater)),
    (Behavior::Steady, Some(Regression::OneOfTwoDies)),
];

/// The scenarios with steady games and a disturbance.
const DISTURBED: [(Disturbance, Option<Regression>); 10] = [
    (Disturbance::Deploy, None),
    (Disturbance::RollingUpdate, None),
    (Disturbance::Jobs, None),
    (Disturbance::Outage, None),
    (Disturbance::EmptyHosts, None),
    (Disturbance::EmptyHosts, Some(Regression::CrashLoop)),
    (Disturbance::Jobs, Some(Regression::OneOfTwoDies)),
    (Disturbance::EarlierDeploy, Some(Regression::CrashLater)),
    (Disturbance::EarlierOutage, Some(Regression::CrashLoop)),
    (Disturbance::EarlierOutage, Some(Regression::CrashLater)),
];

/// Number of scenarios with games. This many consecutive seeds cover them all, and eight times as many also cover
/// them with probes, with pods and with one step.
pub const SCENARIOS_COUNT: u64 = (UNDISTURBED.len() + DISTURBED.len()) as u64;

impl Scenario {
    pub(super) fn of(seed: u64) -> Scenario {
        let mut scenario = Scenario {
            behavior: Behavior::Steady,
            regression: None,
            deferral: None,
            disturbance: None,
            is_probed: false,
            has_pods: false,
            has_one_step: false,
        };
        // These seeds bring their own games.
        if match_scenario(seed).is_some() {
            return scenario;
        }
        if let Some(scenario) = silence::scenario(seed, scenario) {
            return scenario;
        }
        if DEFERRAL_SEEDS.contains(&seed) {
            scenario.deferral =
                Some(DEFERRALS[(seed - DEFERRAL_SEEDS.start) as usize % DEFERRALS.len()]);
            return scenario;
        }
        if LATE_CRASH_SEEDS.contains(&seed) {
            let (behavior, regression) =
                (Behavior::TerminatedMatches, Some(Regression::CrashLateInMatch));
            let (is_probed, has_pods) = (seed & 1 != 0, seed & 2 != 0);
            return Scenario { behavior, regression, is_probed, has_pods, ..scenario };
        }
        let (index, variant) = ((seed % SCENARIOS_COUNT) as usize, seed / SCENARIOS_COUNT);
        match index.checked_sub(UNDISTURBED.len()).map(|index| DISTURBED[index]) {
            None => (scenario.behavior, scenario.regression) = UNDISTURBED[index],
            Some((one, regression)) => {
                (scenario.disturbance, scenario.regression) = (Some(one), regression)
            }
        }
        let Scenario { behavior, regression, disturbance, .. } = scenario;
        let is_host_fault =
            !matches!(regression, None | Some(Regression::CrashLoop | Regression::CrashLater));
        let needs_baseline =
            matches!(disturbance, Some(Disturbance::Outage | Disturbance::EmptyHosts));
        scenario.is_probed = variant & 1 != 0 && behavior != Behavior::Unobserved;
        scenario.has_pods =
            variant & 2 != 0 && !is_host_fault && disturbance != Some(Disturbance::EmptyHosts);
        scenario.has_one_step = variant & 4 != 0
            && !needs_baseline
            && regression != Some(Regression::FailuresAroundRestart);
        scenario
    }

    pub(super) fn name(self) -> String {
        let life =
            self.disturbance.map_or(format!("{:?}", self.behavior), |one| format!("{one:?}"));
        match (self.regression, self.deferral) {
            (None, None) => format!("good version, {life}"),
            (None, Some(deferral)) => format!("{deferral:?}"),
            (Some(regression), _) => format!("{regression:?}, {life}"),
        }
    }

    /// Returns whether every server fails on the version, so that it must not get past the first step.
    pub(super) fn harms_all(self) -> bool {
        matches!(
            self.regression,
            Some(Regression::CrashLoop | Regression::CrashLater | Regression::CrashLateInMatch)
        ) || self.regression.is_some_and(Regression::takes_hosts_down)
    }

    pub(super) fn cuts_off_match_pods(self) -> bool {
        self.has_pods
            && self.behavior == Behavior::Matches
            && self.disturbance == Some(Disturbance::CanariesCutOff)
    }

    pub(super) fn allowed_endings(self) -> &'static [Ending] {
        match self.regression {
            None if self.deferral == Some(Deferral::BusyAndFailingOnce) => &[Ending::RolledBack],
            None => &[Ending::Completed],
            Some(
                Regression::CrashLoop
                | Regression::CrashLater
                | Regression::AgentCrashLoop
                | Regression::FailuresAroundRestart
                | Regression::HostDies
                | Regression::AgentDies
                | Regression::HostFreezes,
            ) => &[Ending::RolledBack],
            Some(Regression::CrashPermanently | Regression::OneOfTwoDies | Regression::Hang) => {
                if self.is_probed {
                    &[Ending::RolledBack]
                } else {
                    &[Ending::Held]
                }
            }
            Some(Regression::CrashLateInMatch) => &[Ending::Held, Ending::RolledBack],
            Some(Regression::CrashOnce) => &[Ending::Completed],
            // An agent may be declared down before it is back.
            Some(Regression::AgentCrash) => &[Ending::Completed, Ending::RolledBack],
        }
    }
}
