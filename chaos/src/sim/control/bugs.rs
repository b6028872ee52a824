//! Seeded control-plane defects (mutation tests), which prove that the checkers detect bugs.
//!
//! Some are [`Defects`] of `cairn-control`. The others are in the simulated shell or client.

use cairn_control::Defects;

use super::DEFERRAL_SEEDS;

/// A defect that can be enabled in a simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    TruncateReports,
    SuccessByGeneration,
    WatchFollowsAnyRelease,
    UnkillSupersedesAll,
    ExtendRevokedChain,
    BridgeWritesFormat3,
    BreakGlassNeedsEtcd,
    WaitForever,
    CanaryNotReplaced,
    BakeWithoutCanary,
    PassWithoutTraffic,
    ForgetFailures,
    DurableWhenRefused,
    EmptiedEtcdNotRefilled,
    KeysNotRestored,
    KillsNotRestored,
    ContentNotRestored,
    OverBudgetNotReported,
    NoCountersignature,
    AdmitWithoutContent,
    PublishWithoutCopy,
    LossNotReported,
    HandshakeIgnoresFleet,
    PrefixNotChecked,
    NewControllerFounds,
    NoWriteProbe,
    RevokedKeyCountsAsUsable,
    RevocationNotChecked,
    EvidenceForgotten,
    SilencePasses,
    CrashesIgnored,
    BaselineIgnored,
    BakeNotRestarted,
    DeferredIsEvidence,
    MembersForgotten,
    ReuseGenerations,
    AbandonedStayOnLine,
    RetryGoesFurther,
    SecondRollbackGoesFurther,
    RetryRefused,
    QuarantineIgnored,
    OldJobAccepted,
    RepetitionSkipsCanary,
    ShorterKillWins,
    FreezeKeepsCanary,
    FromIgnored,
    ReleasePassesFreeze,
    RolloutNotWithdrawn,
    WithdrawalQuarantines,
    BadFixStaysLive,
    BelieveVerdicts,
    LeadWithoutDisk,
}

/// A defect and the invariant that detects it.
#[derive(Clone, Copy, Debug)]
pub struct SeededDefect {
    pub bug: Bug,
    /// The name on the command line.
    pub name: &'static str,
    pub violates: &'static str,
    /// The first seed to try. With games, the seed also selects the scenario.
    pub seed: u64,
    pub description: &'static str,
}

impl SeededDefect {
    /// Whether detection needs [`Config::has_games`](super::Config::has_games).
    #[must_use]
    pub fn needs_games(&self) -> bool {
        (self.violates == "C9" && self.bug != Bug::BelieveVerdicts)
            || matches!(self.bug, Bug::EvidenceForgotten | Bug::ForgetFailures)
    }
}

const fn defect(
    bug: Bug,
    name: &'static str,
    violates: &'static str,
    seed: u64,
    description: &'static str,
) -> SeededDefect {
    SeededDefect { bug, name, violates, seed, description }
}

/// All seeded control-plane defects.
pub const BUGS: [SeededDefect; 52] = [
    defect(
        Bug::TruncateReports,
        "truncate-reports",
        "C1",
        0,
        "a node reports only its first channel",
    ),
    defect(
        Bug::SuccessByGeneration,
        "success-by-generation",
        "C1",
        0,
        "a command compares generations, not digests",
    ),
    defect(
        Bug::WatchFollowsAnyRelease,
        "watch-follows-any-release",
        "C1",
        0,
        "--watch succeeds when any release completes",
    ),
    defect(
        Bug::UnkillSupersedesAll,
        "unkill-supersedes-all",
        "C1",
        15,
        "an unkill ends kills that it never saw",
    ),
    defect(
        Bug::ExtendRevokedChain,
        "extend-revoked-chain",
        "C2",
        0,
        "changes extend a revoked record",
    ),
    defect(
        Bug::BridgeWritesFormat3,
        "bridge-writes-format-3",
        "C2",
        0,
        "a bridge never uses the extended format",
    ),
    defect(
        Bug::BreakGlassNeedsEtcd,
        "break-glass-needs-etcd",
        "C2",
        0,
        "break-glass is ordered by etcd",
    ),
    defect(Bug::WaitForever, "wait-forever", "C3", 0, "steps have no deadline"),
    defect(
        Bug::CanaryNotReplaced,
        "canary-not-replaced",
        "C3",
        1,
        "the leader never replaces a lost canary",
    ),
    defect(
        Bug::BakeWithoutCanary,
        "bake-without-canary",
        "C4",
        1,
        "a step bakes while no canary serves",
    ),
    defect(
        Bug::PassWithoutTraffic,
        "pass-without-traffic",
        "C4",
        0,
        "a step passes before its canaries have seen --min-evaluations",
    ),
    defect(
        Bug::ForgetFailures,
        "forget-failures",
        "C4",
        15,
        "a canary's restart erases its failure",
    ),
    defect(
        Bug::DurableWhenRefused,
        "durable-when-refused",
        "C5",
        0,
        "notices count as durable though etcd refused them",
    ),
    defect(
        Bug::EmptiedEtcdNotRefilled,
        "emptied-etcd-not-refilled",
        "C5",
        0,
        "only existing records are written back",
    ),
    defect(Bug::KeysNotRestored, "keys-not-restored", "C5", 0, "etcd's key list is never applied"),
    defect(
        Bug::KillsNotRestored,
        "kills-not-restored",
        "C5",
        0,
        "etcd's kill switches are never applied",
    ),
    defect(
        Bug::ContentNotRestored,
        "content-not-restored",
        "C5",
        0,
        "versions are never read from etcd",
    ),
    defect(
        Bug::OverBudgetNotReported,
        "over-budget-not-reported",
        "C5",
        0,
        "a live version that is only on disks counts as durable",
    ),
    defect(
        Bug::NoCountersignature,
        "no-countersignature",
        "C5",
        3,
        "a revoked controller.key's directives are not signed again",
    ),
    defect(Bug::AdmitWithoutContent, "admit-without-content", "C6", 0, "a change needs no content"),
    defect(
        Bug::PublishWithoutCopy,
        "publish-without-copy",
        "C6",
        0,
        "publish does not wait for a second controller",
    ),
    defect(Bug::LossNotReported, "loss-not-reported", "C6", 0, "status omits missing content"),
    defect(
        Bug::HandshakeIgnoresFleet,
        "handshake-ignores-fleet",
        "C7",
        0,
        "peers of another fleet are accepted",
    ),
    defect(
        Bug::PrefixNotChecked,
        "prefix-not-checked",
        "C7",
        0,
        "a controller uses another fleet's etcd prefix",
    ),
    defect(
        Bug::NewControllerFounds,
        "new-controller-founds",
        "C7",
        0,
        "a new controller founds a fleet without a release",
    ),
    defect(
        Bug::NoWriteProbe,
        "no-write-probe",
        "C8",
        0,
        "no node detects that etcd is out of space",
    ),
    defect(
        Bug::RevokedKeyCountsAsUsable,
        "revoked-key-counts-as-usable",
        "C8",
        1,
        "a revoked controller.key is reported as usable",
    ),
    defect(
        Bug::RevocationNotChecked,
        "revocation-not-checked",
        "C5",
        0,
        "an agent accepts a key list that ends live decisions",
    ),
    defect(
        Bug::EvidenceForgotten,
        "evidence-forgotten",
        "C4",
        15,
        "a new leader does not load a rollout's stored failures",
    ),
    defect(
        Bug::SilencePasses,
        "silence-passes",
        "C9",
        12,
        "a step passes without a health report from its canaries",
    ),
    defect(Bug::CrashesIgnored, "crashes-ignored", "C9", 7, "a game's crash does not count"),
    defect(
        Bug::BaselineIgnored,
        "baseline-ignored",
        "C9",
        17,
        "crashes count although the baseline has as many",
    ),
    defect(
        Bug::BakeNotRestarted,
        "bake-not-restarted",
        "C9",
        13,
        "the bake time continues after a crash",
    ),
    defect(
        Bug::DeferredIsEvidence,
        "deferred-is-evidence",
        "C9",
        DEFERRAL_SEEDS.start,
        "a step bakes on pending or pinned canaries",
    ),
    defect(
        Bug::MembersForgotten,
        "members-forgotten",
        "C1",
        0,
        "a replaced controller counts only itself",
    ),
    defect(
        Bug::ReuseGenerations,
        "reuse-generations",
        "C5",
        2,
        "changes after a restore reuse the lost generations",
    ),
    defect(
        Bug::AbandonedStayOnLine,
        "abandoned-stay-on-line",
        "C10",
        0,
        "every recently live version counts as an earlier one",
    ),
    defect(Bug::RetryGoesFurther, "retry-goes-further", "C10", 0, "a retry is a second rollback"),
    defect(
        Bug::SecondRollbackGoesFurther,
        "second-rollback-goes-further",
        "C10",
        0,
        "a plain rollback after a rollback leaves the good version",
    ),
    defect(Bug::RetryRefused, "retry-refused", "C10", 0, "a retry is refused as a second rollback"),
    defect(
        Bug::QuarantineIgnored,
        "quarantine-ignored",
        "C10",
        0,
        "rollback --to returns to a quarantined version",
    ),
    defect(
        Bug::OldJobAccepted,
        "old-job-accepted",
        "C10",
        0,
        "the rerun of an old job replaces later releases",
    ),
    defect(
        Bug::RepetitionSkipsCanary,
        "repetition-skips-canary",
        "C10",
        0,
        "a repeated rollout without steps completes the running one",
    ),
    defect(Bug::ShorterKillWins, "shorter-kill-wins", "C5", 0, "a timed kill ends a longer one"),
    defect(
        Bug::FreezeKeepsCanary,
        "freeze-keeps-canary",
        "C3",
        0,
        "a failed canary stays live on a frozen channel",
    ),
    defect(
        Bug::FromIgnored,
        "from-ignored",
        "C10",
        0,
        "--from rolls back whichever version is live",
    ),
    defect(
        Bug::ReleasePassesFreeze,
        "release-passes-freeze",
        "C10",
        6,
        "a release bypasses a freeze",
    ),
    defect(
        Bug::RolloutNotWithdrawn,
        "rollout-not-withdrawn",
        "C10",
        0,
        "a rollout outlives the request that started it",
    ),
    defect(
        Bug::BadFixStaysLive,
        "bad-fix-stays-live",
        "C10",
        0,
        "a Helm rollback to a quarantined version moves nothing",
    ),
    defect(
        Bug::WithdrawalQuarantines,
        "withdrawal-quarantines",
        "C10",
        0,
        "a withdrawn version is quarantined",
    ),
    defect(
        Bug::BelieveVerdicts,
        "believe-verdicts",
        "C9",
        162,
        "a host that returns from isolation is believed that the others are down",
    ),
    defect(
        Bug::LeadWithoutDisk,
        "lead-without-disk",
        "C3",
        1,
        "a leader whose disk hangs keeps leading",
    ),
];

pub(super) fn defects(bug: Option<Bug>) -> Defects {
    let seeded = |defect| cairn_gossip::Defect::new(bug == Some(defect));
    Defects {
        truncate_reports: seeded(Bug::TruncateReports),
        bake_without_canary: seeded(Bug::BakeWithoutCanary),
        pass_without_traffic: seeded(Bug::PassWithoutTraffic),
        forget_failures: seeded(Bug::ForgetFailures),
        wait_forever: seeded(Bug::WaitForever),
        extend_revoked_chain: seeded(Bug::ExtendRevokedChain),
        evidence_forgotten: seeded(Bug::EvidenceForgotten),
        silence_passes: seeded(Bug::SilencePasses),
        crashes_ignored: seeded(Bug::CrashesIgnored),
        baseline_ignored: seeded(Bug::BaselineIgnored),
        bake_not_restarted: seeded(Bug::BakeNotRestarted),
        deferred_is_evidence: seeded(Bug::DeferredIsEvidence),
        members_forgotten: seeded(Bug::MembersForgotten),
        reuse_generations: seeded(Bug::ReuseGenerations),
        lead_without_disk: seeded(Bug::LeadWithoutDisk),
    }
}
