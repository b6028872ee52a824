//! The control-plane mode: seeds without violations, determinism, and seeded defects.

use std::time::Duration;

use cairn_chaos::sim::control::{
    BUGS, Bug, Config, Coverage, DEFERRAL_SEEDS, LATE_CRASH_SEEDS, SCENARIOS_COUNT, SeededDefect,
    run, run_with_defect, run_without_defect,
};

/// Three quarters of them have etcd.
const SEEDS: u64 = 80;
/// The first of them, which CI runs.
const CI_SEEDS: u64 = 24;
/// The first seed with an embedded controller.
const EMBEDDED_SEED: u64 = 3;
/// Number of seeds within which each seeded defect must be detected.
const DEFECT_SEEDS_MAX: usize = 300;

/// Coverage labels that the seeds with etcd must hit, as prefixes and suffixes.
const EXPECTED: &[(&str, &[&str])] = &[
    ("fault", &["Crash", "CrashLeader", "LoseHost", "Restart", "Partition", "ScaleIn", "ScaleOut"]),
    (
        "fault",
        &["EtcdUnreachable", "EtcdOutOfSpace", "LeaderChange", "Revoke", "RevokeKeepingLive"],
    ),
    ("fault", &["LoseDisks", "EtcdEmptied", "EtcdRestored", "NewControllerOnEmptiedEtcd"]),
    ("fault", &["ForeignAgent", "ForeignController", "Isolate", "HangDisk"]),
    ("fault", &["SwitchOff", "Rebuild", "RebuildControllers", "ReplaceControllers"]),
    ("offline revocation", &["accepted", "refused"]),
    ("helm", &["upgrade", "rollback", "rollback REVISION", "self-heal", "override", "uninstall"]),
    ("object", &["Frozen", "WentBack", "NotPublished"]),
    ("", &["apply exit 0", "withdraw exit 0", "absent host returned"]),
    ("repeated after", &["success", "a timeout", "no answer"]),
    ("repeated", &["rollback", "rollback --from", "rollback --break-glass", "abort"]),
    ("foreign", &["peer refused", "prefix refused"]),
    ("publish", &["in etcd", "on two disks", "exit 6"]),
    ("restored", &["key list", "notice", "history", "content"]),
    ("Channels durable", &["at once", "later"]),
    ("Kills durable", &["at once", "later"]),
    ("Keys durable", &["at once", "later"]),
    ("", &["content evicted", "refused without content", "countersigned"]),
    ("command", &["at a seeds-only agent"]),
    ("canary", &["Rejected", "FailsGate", "FailsBriefly", "FailsUntilRestart"]),
    ("metric gate", &["passed", "empty", "breached"]),
    ("controller", &["Advance", "Complete", "RollBack", "ReplaceCanary", "Confirm"]),
    ("blocker", &["CoordinatorUnreachable", "CoordinatorReadOnly", "NoControllerKey"]),
    ("blocker", &["RolloutStalled", "RevokedRecord", "GenerationAhead", "ContentMissing"]),
    ("rollout", &["exit 0", "exit 4", "exit 6", "exit 7"]),
    ("rollout --steps", &["exit 0", "exit 2", "already committed"]),
    ("rollout --watch", &["exit 0", "exit 4", "exit 5", "exit 7", "already committed"]),
    ("rollback", &["exit 0", "exit 7", "already committed", "--break-glass exit 0"]),
    ("rollback", &["refused", "--to refused", "--override exit 0", "--from exit 0"]),
    ("rollout", &["refused", "--from exit 0", "awaits a canary"]),
    ("", &["frozen canary rolled back", "kill continues a longer one"]),
    ("bridge", &["exit 0", "exit 4", "exit 7"]),
    ("kill", &["exit 0", "expired"]),
    ("unkill", &["exit 0", "exit 7"]),
    ("", &["pause exit 0", "resume exit 0", "promote exit 0", "abort exit 0", "freeze exit 0"]),
    ("", &["out of scope exit 2", "concurrent kills merged", "write-back"]),
];

/// Like [`EXPECTED`], for the first [`CI_SEEDS`].
const FREQUENT: &[(&str, &[&str])] = &[
    ("fault", &["Crash", "Partition", "EtcdUnreachable", "Revoke", "LoseDisks", "ForeignAgent"]),
    ("controller", &["Advance", "Complete", "RollBack", "Confirm"]),
    ("rollout", &["exit 0", "exit 4", "refused", "--from exit 0", "awaits a canary"]),
    ("rollback", &["exit 0", "refused", "--to refused", "--break-glass exit 0"]),
    ("", &["repeated rollback", "apply exit 0", "withdraw exit 0", "embedded run"]),
    ("kill", &["exit 0", "expired", "continues a longer one"]),
];

/// Like [`EXPECTED`], for the seeds with an embedded controller.
const EXPECTED_EMBEDDED: &[(&str, &[&str])] = &[
    ("fault", &["CrashLeader", "RestartController", "SwitchOffController", "Partition"]),
    ("fault", &["LoseControllerDisk", "RestoreController", "LoseDisks", "Rebuild"]),
    ("fault", &["Crash", "LoseHost", "Restart", "ScaleIn", "ScaleOut", "SwitchOff"]),
    ("fault", &["Revoke", "RevokeKeepingLive", "ForeignAgent"]),
    ("", &["publish on the only disk", "write-back", "countersigned", "foreign peer refused"]),
    ("Kills durable", &["at once", "later"]),
    ("controller", &["Advance", "Complete", "RollBack"]),
    ("blocker", &["CoordinatorUnreachable", "NoControllerKey"]),
    ("", &["rollout exit 0", "rollback exit 0", "rollback --break-glass exit 0", "apply exit 0"]),
];

/// A run that is quick without optimisation.
fn short() -> Config {
    Config { duration: Duration::from_secs(45), ..Config::default() }
}

pub(crate) fn sweep(seeds: impl Iterator<Item = u64>, config: &Config) -> Coverage {
    let mut coverage = Coverage::default();
    for seed in seeds {
        let report = run(seed, config);
        assert!(report.violations.is_empty(), "{report}\nwith {config:?}");
        coverage.add(&report.coverage);
    }
    coverage
}

#[test]
fn a_few_seeds_have_no_violations() {
    let coverage = sweep([0, 1, EMBEDDED_SEED].into_iter(), &short());
    assert!(coverage.of("rollout exit 0") > 0, "{coverage}");
    assert_eq!(coverage.of("embedded run"), 1);
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn seeds_have_no_violations_and_cover_the_frequent_outcomes() {
    assert_covered(&sweep(0..CI_SEEDS, &Config::default()), FREQUENT);
}

#[test]
#[ignore = "long: more seeds"]
fn seeds_have_no_violations_and_cover_every_fault_and_outcome() {
    let (mut etcd, mut embedded) = (Coverage::default(), Coverage::default());
    for seed in 0..SEEDS {
        let coverage = sweep(seed..=seed, &Config::default());
        if coverage.of("embedded run") > 0 { &mut embedded } else { &mut etcd }.add(&coverage);
    }
    assert_covered(&etcd, EXPECTED);
    assert_covered(&embedded, EXPECTED_EMBEDDED);
}

#[track_caller]
fn assert_covered(coverage: &Coverage, expected: &[(&str, &[&str])]) {
    let names = expected.iter().flat_map(|(prefix, suffixes)| {
        suffixes.iter().map(move |suffix| format!("{prefix} {suffix}"))
    });
    let missing: Vec<_> = names.filter(|name| coverage.of(name.trim()) == 0).collect();
    assert!(missing.is_empty(), "{missing:?} never occurred in:\n{coverage}");
}

#[test]
fn harmless_rollout_with_games_completes() {
    let coverage = sweep(0..1, &Config { has_games: true, ..Config::default() });
    assert_eq!(coverage.of("good version, Steady: Completed"), 1, "{coverage}");
}

#[test]
fn rollout_that_crashes_games_is_rolled_back() {
    let coverage = sweep(7..8, &Config { has_games: true, ..Config::default() });
    assert_eq!(coverage.of("CrashLoop, Steady: RolledBack"), 1, "{coverage}");
}

/// Runs each scenario in its plain variant, and in one of the seven with probes, pods or a single step.
#[test]
#[ignore = "slow: a sweep of seeds"]
fn harmful_versions_are_stopped_and_good_ones_complete() {
    let varied = (0..SCENARIOS_COUNT).map(|index| index + SCENARIOS_COUNT * (1 + index % 7));
    check_scenarios((0..SCENARIOS_COUNT).chain(varied));
}

#[test]
#[ignore = "long: eight variants of each scenario"]
fn harmful_versions_are_stopped_in_every_variant() {
    check_scenarios(0..SCENARIOS_COUNT * 8);
}

fn check_scenarios(seeds: impl Iterator<Item = u64>) {
    let coverage = sweep(seeds, &Config { has_games: true, ..Config::default() });
    for name in [
        "good versions Completed",
        "CrashLoop, Crashes: RolledBack",
        "CrashOnce, Steady: Completed",
        "AgentCrash, Steady: Completed",
        "Hang, Steady: Held",
        "OneOfTwoDies, Jobs: Held",
        "CrashLater, EarlierOutage: RolledBack",
        "good version, RollingUpdate: Completed",
        "controller restarted",
    ] {
        assert!(coverage.of(name) > 0, "`{name}` never occurred in:\n{coverage}");
    }
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn a_version_on_which_no_match_is_finished_does_not_pass() {
    let coverage =
        sweep(LATE_CRASH_SEEDS.take(12), &Config { has_games: true, ..Config::default() });
    assert!(coverage.of("CrashLateInMatch, TerminatedMatches: Held") > 0, "{coverage}");
}

/// All peers of some pod stop at the same time as it does.
#[test]
#[ignore = "slow: fifty nodes"]
fn replacing_every_pod_at_once_is_no_crash() {
    let config = Config { has_games: true, nodes_max: 52, ..Config::default() };
    assert_eq!(sweep(106..107, &config).of("good version, Deploy: Completed"), 1);
}

#[test]
#[ignore = "slow: a sweep of seeds"]
fn pending_and_pinned_canaries_are_no_evidence() {
    let config = Config { has_games: true, ..Config::default() };
    let coverage = sweep(DEFERRAL_SEEDS.take(7), &config);
    for name in [
        "Pinned: Completed",
        "Busy: Completed",
        "BusyAndFailingOnce: RolledBack",
        "OneBusyHost: Completed",
        "PartlyBusy: Completed",
        "Edited: Completed",
        "EditedBeforeDeadline: Completed",
    ] {
        assert!(coverage.of(name) > 0, "`{name}` never occurred in:\n{coverage}");
    }
    let defect = BUGS.iter().find(|defect| defect.bug == Bug::DeferredIsEvidence).unwrap();
    for seed in DEFERRAL_SEEDS.take(2) {
        assert!(!run_with_defect(seed, defect, &config).violations.is_empty(), "seed {seed}");
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn the_same_seed_gives_the_same_trace() {
    let trace = |seed| {
        let report = run(seed, &Config { nodes_max: 4, ..short() });
        (report.trace_hash, report.coverage)
    };
    let first = trace(1);
    assert_eq!(first, trace(1));
    assert_ne!(first.0, trace(2).0);
    assert_eq!(trace(EMBEDDED_SEED), trace(EMBEDDED_SEED));
}

#[test]
#[ignore = "slow: a search for each defect"]
fn every_seeded_defect_is_detected() {
    BUGS.iter().filter(|defect| defect.bug != Bug::BelieveVerdicts).for_each(assert_detected);
}

/// About one seed in a hundred shows it. In CI, a script in `sim::control::script` detects it.
#[test]
#[ignore = "long: a search among hundreds of seeds"]
fn believed_verdicts_are_detected() {
    BUGS.iter().filter(|defect| defect.bug == Bug::BelieveVerdicts).for_each(assert_detected);
}

/// The searches above use etcd. This shows that the checkers also see an embedded controller's state.
#[test]
#[ignore = "slow: a search for each defect"]
fn seeded_defects_are_detected_with_an_embedded_controller() {
    for bug in [Bug::EmptiedEtcdNotRefilled, Bug::HandshakeIgnoresFleet] {
        let defect = BUGS.iter().find(|defect| defect.bug == bug).unwrap();
        let config = Config { bug: Some(bug), ..Config::default() };
        let seeds = (EMBEDDED_SEED..).step_by(4).take(DEFECT_SEEDS_MAX);
        let found = seeds.map(|seed| run(seed, &config)).find(|report| {
            report.violations.iter().any(|violation| violation.invariant == defect.violates)
        });
        let Some(found) = found else { panic!("{} was not found", defect.name) };
        assert_eq!(sweep(found.seed..=found.seed, &Config::default()).of("embedded run"), 1);
    }
}

fn assert_detected(defect: &SeededDefect) {
    let config = Config::default();
    let mut reports =
        (defect.seed..).take(DEFECT_SEEDS_MAX).map(|seed| run_with_defect(seed, defect, &config));
    let found = reports.find(|report| !report.violations.is_empty());
    let Some(found) = found else { panic!("{} was not found", defect.name) };
    let baseline = run_without_defect(&found, defect, &config);
    assert!(baseline.violations.is_empty(), "also without {}: {baseline}", defect.name);
}
