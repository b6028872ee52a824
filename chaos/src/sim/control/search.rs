//! The search for a seeded defect.
//!
//! Any change to a core alters every run, so no fixed seed detects a defect for long. A search therefore uses
//! only the faults and workload that expose its defect, so that most seeds detect it. It stops at the first
//! violation.

use std::time::Duration;

use super::cluster::Cluster;
use super::faults::Fault;
use super::helm::Release;
use super::versions::Flaw;
use super::{Bug, Config, Report, SeededDefect, run, run_to};
use crate::invariant::{self, Violation};

/// The virtual time between two checks.
const CHECK_PERIOD: Duration = Duration::from_secs(20);

/// Simulates one seed with a seeded defect, and keeps the violations of the invariant that must detect it.
#[must_use]
pub fn run_with_defect(seed: u64, defect: &SeededDefect, config: &Config) -> Report {
    let has_games = config.has_games || defect.needs_games();
    let config = Config { bug: Some(defect.bug), has_games, ..config.clone() };
    let catches = |violation: &Violation| violation.invariant == defect.violates;
    let mut report = if has_games {
        run(seed, &config)
    } else {
        let (mut cluster, mut found) = (Cluster::new(seed, &config, config.bug), Vec::new());
        while !found.iter().any(catches) && !cluster.world.done && cluster.world.now < config.end()
        {
            cluster.run_to(cluster.world.now.plus(CHECK_PERIOD));
            found = invariant::check_control(&cluster.observer.timeline);
        }
        cluster.world.violations.extend(found);
        cluster.into_report()
    };
    report.violations.retain(catches);
    report
}

/// Repeats a [`run_with_defect`] run with the defect disabled. A violation here invalidates the detection.
#[must_use]
pub fn run_without_defect(detected: &Report, defect: &SeededDefect, config: &Config) -> Report {
    let has_games = config.has_games || defect.needs_games();
    let config = Config { bug: None, has_games, ..config.clone() };
    run_to(detected.ended, detected.seed, &config, Some(defect.bug))
}

/// Returns the faults that expose a bug.
pub(super) fn faults(bug: Bug) -> &'static [Fault] {
    match bug {
        Bug::UnkillSupersedesAll => &[Fault::Partition],
        Bug::ExtendRevokedChain
        | Bug::BridgeWritesFormat3
        | Bug::NoCountersignature
        | Bug::RevokedKeyCountsAsUsable => &[Fault::Revoke],
        Bug::BreakGlassNeedsEtcd | Bug::DurableWhenRefused | Bug::NoWriteProbe => {
            &[Fault::EtcdOutOfSpace]
        }
        Bug::WaitForever | Bug::CanaryNotReplaced | Bug::BakeWithoutCanary => &[Fault::ScaleIn],
        Bug::EmptiedEtcdNotRefilled => &[Fault::EtcdEmptied],
        Bug::RevocationNotChecked => &[Fault::RevokeKeepingLive],
        Bug::KeysNotRestored => &[Fault::RevokeKeepingLive, Fault::LoseDisks],
        Bug::KillsNotRestored
        | Bug::ContentNotRestored
        | Bug::AdmitWithoutContent
        | Bug::LossNotReported => &[Fault::LoseDisks],
        Bug::HandshakeIgnoresFleet => &[Fault::ForeignAgent],
        Bug::PrefixNotChecked => &[Fault::ForeignController],
        Bug::NewControllerFounds => &[Fault::NewControllerOnEmptiedEtcd],
        Bug::MembersForgotten => &[Fault::ReplaceControllers],
        Bug::ReuseGenerations => &[Fault::Rebuild],
        Bug::BelieveVerdicts => &[Fault::Isolate],
        Bug::LeadWithoutDisk => &[Fault::HangDisk],
        _ => &[],
    }
}

impl Cluster {
    /// Chooses the workload and the settings that expose a bug.
    pub(super) fn focus_on(&mut self, bug: Bug) {
        let workload = &mut self.workload;
        (workload.period, workload.kills_percent) = (Duration::from_secs(2), 0);
        (workload.has_metric_gates, workload.follow_ups_percent) = (false, 0);
        self.helm = None;
        match bug {
            Bug::UnkillSupersedesAll | Bug::DurableWhenRefused | Bug::KillsNotRestored => {
                workload.kills_percent = 90
            }
            Bug::BridgeWritesFormat3 => {
                (workload.bridges_percent, workload.has_strict_versions) = (80, false);
            }
            Bug::WaitForever | Bug::CanaryNotReplaced | Bug::PassWithoutTraffic => {
                (workload.interference_percent, workload.bridges_percent) = (0, 0);
            }
            Bug::BelieveVerdicts | Bug::LeadWithoutDisk => {
                (workload.interference_percent, workload.bridges_percent) = (0, 0);
                self.controllers_percent = 100;
            }
            Bug::OverBudgetNotReported | Bug::PublishWithoutCopy | Bug::LossNotReported => {
                self.budget_bytes = 700
            }
            Bug::AbandonedStayOnLine
            | Bug::RetryGoesFurther
            | Bug::RetryRefused
            | Bug::FromIgnored
            | Bug::ReuseGenerations => {
                (workload.period, workload.interference_percent) = (Duration::from_secs(1), 100);
            }
            Bug::SecondRollbackGoesFurther
            | Bug::QuarantineIgnored
            | Bug::OldJobAccepted
            | Bug::RepetitionSkipsCanary => {
                (workload.follow_ups_percent, workload.bridges_percent) = (100, 0);
            }
            Bug::ShorterKillWins => {
                (workload.follow_ups_percent, workload.kills_percent) = (100, 50)
            }
            Bug::FreezeKeepsCanary => {
                (workload.follow_ups_percent, workload.unfreezes_percent) = (100, 3);
                workload.flaw = Some(Flaw::FailsGate);
                (workload.interference_percent, workload.bridges_percent) = (0, 0);
            }
            Bug::MembersForgotten => self.controllers_percent = 0,
            Bug::RolloutNotWithdrawn | Bug::WithdrawalQuarantines => {
                workload.period *= 10;
                self.helm = Some(Release::draw(&mut self.rng));
            }
            Bug::BadFixStaysLive => {
                workload.period *= 10;
                self.helm = Some(Release::with_incidents(&mut self.rng));
            }
            _ => (workload.interference_percent, workload.bridges_percent) = (50, 10),
        }
    }
}
