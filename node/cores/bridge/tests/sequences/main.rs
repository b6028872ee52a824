//! Runs the bridge's core on every short sequence of steps. It must have the [properties].

mod properties;
mod system;
mod world;

use std::io::Write;

use world::World;

/// The result of a version's release.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Good,
    FailsCanary,
    /// The leader rolls it back without a quarantine.
    Inconclusive,
    Unfinished,
    /// Its steps are invalid, until they are edited.
    Refused,
    Unpublished,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Version(u8, Fate);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Upgrade(Fate),
    /// Applies the chart in Git again, as a pipeline or self-heal does.
    Rerun,
    Hotfix,
    /// Freezes the channel, or unfreezes it.
    Freeze,
    HelmRollback,
    GitRevert,
    /// The bridge stops, misses the next spec, and starts again after the one that follows.
    Restart,
    /// An upgrade with `--rollback-on-failure`.
    Guarded(Fate),
    /// Sets an override of the preceding live version, or removes it.
    Override,
    /// Changes a value of the chart.
    Edit,
    Recreate,
    /// A hotfix that stays on its canaries.
    StagedHotfix,
    /// An upgrade to the hotfix, without steps.
    Adopt,
    /// `cairn rollback`.
    Rollback,
    /// A person releases the chart's version.
    ReleaseByHand,
    /// An upgrade to the chart of the preceding live version. One host cannot reload, so it never becomes ready.
    Downgrade,
    /// The same, with `--rollback-on-failure`.
    GuardedDowngrade,
    /// `kubectl patch` of the version, to the preceding live one.
    Patch,
    /// `helm rollback` to this revision.
    RollbackTo(u8),
    /// `helm rollback` to this revision, or the preceding one, while a host is busy.
    StuckRollback(Option<u8>),
    /// An upgrade without `--wait`, which Helm counts as successful.
    Unwaited(Fate),
    /// An upgrade that becomes ready after Helm's timeout.
    SlowUpgrade,
    /// An upgrade with `--rollback-on-failure` that fails in a hook, before it touches the object.
    GuardedHook,
}

use Fate::*;
use Step::*;

/// The number of leading [`STEPS`] in the longest search. The others need a longer past, which a search of their own has.
const BASIC_STEPS_COUNT: usize = 25;
const STEPS: [Step; 33] = [
    Upgrade(Good),
    Upgrade(FailsCanary),
    Upgrade(Inconclusive),
    Upgrade(Unfinished),
    Upgrade(Refused),
    Upgrade(Unpublished),
    Rerun,
    Hotfix,
    Freeze,
    HelmRollback,
    GitRevert,
    Restart,
    Guarded(FailsCanary),
    Guarded(Unfinished),
    Guarded(Refused),
    Override,
    Edit,
    Recreate,
    StagedHotfix,
    Adopt,
    Rollback,
    ReleaseByHand,
    Downgrade,
    GuardedDowngrade,
    Patch,
    RollbackTo(1),
    RollbackTo(2),
    StuckRollback(Some(1)),
    StuckRollback(None),
    Unwaited(FailsCanary),
    Unwaited(Unfinished),
    SlowUpgrade,
    GuardedHook,
];

/// The object in the API server.
#[derive(Clone, Copy, Debug)]
struct Object {
    uid: u8,
    generation: i64,
    version: Version,
    values: Values,
    overriding: Option<u8>,
    /// Whether a host keeps it from becoming ready.
    is_stuck: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Values {
    /// With steps, and this many edits.
    Staged(u8),
    Immediate,
}

/// What a search has covered.
#[derive(Debug, Default)]
struct Coverage {
    sequences_count: usize,
    /// The sequences that end in a [rollback that no bridge can recognize](properties::Witness::is_unrecorded).
    unrecorded_count: usize,
}

/// Checks every continuation of up to `length` of these steps.
fn explore(world: &World, steps: &[Step], length: usize, coverage: &mut Coverage) {
    for next in steps.iter().filter(|_| length > 0).filter_map(|step| world.after(*step)) {
        coverage.sequences_count += 1;
        coverage.unrecorded_count += usize::from(next.is_unrecorded());
        assert_eq!(next.violation, None, "after {:?}", next.steps);
        explore(&next, steps, length - 1, coverage);
    }
}

fn check_all(
    start: &[Step],
    steps: &[Step],
    length: usize,
    count_min: usize,
    unrecorded_max: usize,
) {
    let mut coverage = Coverage::default();
    explore(&World::after_all(start), steps, length, &mut coverage);
    // Unlike `eprintln!`, this is not captured when the test passes.
    let summary = format!("up to {length} steps after {start:?}: {coverage:?}\n");
    std::io::stderr().write_all(summary.as_bytes()).unwrap();
    let Coverage { sequences_count, unrecorded_count } = coverage;
    assert!(sequences_count > count_min && unrecorded_count <= unrecorded_max, "{summary}");
}

#[test]
fn every_sequence_of_three_steps_has_the_properties() {
    check_all(&[], &STEPS, 3, 10_000, 2);
}

#[test]
#[ignore = "slow: twenty thousand sequences"]
fn every_sequence_of_three_steps_after_two_upgrades_has_the_properties() {
    check_all(&[Upgrade(Good); 2], &STEPS, 3, 20_000, 2);
}

#[test]
#[ignore = "long: three hundred thousand sequences"]
fn every_sequence_of_four_steps_has_the_properties() {
    check_all(&[], &STEPS, 4, 300_000, 222);
}

#[test]
#[ignore = "long: three million sequences"]
fn every_sequence_of_five_steps_has_the_properties() {
    check_all(&[], &STEPS[..BASIC_STEPS_COUNT], 5, 2_500_000, 1_046);
}

#[test]
#[ignore = "long: eight hundred thousand sequences"]
fn every_sequence_of_four_steps_after_two_upgrades_has_the_properties() {
    check_all(&[Upgrade(Good); 2], &STEPS, 4, 700_000, 232);
}

fn assert_live(cases: &[(&[Step], u8)]) {
    for (steps, live) in cases {
        assert_eq!(World::after_all(steps).live(), *live, "{steps:?}");
    }
}

#[test]
fn a_version_that_the_hosts_have_left_needs_a_person() {
    assert_live(&[
        (&[Upgrade(Good), HelmRollback, HelmRollback], 1),
        (&[Upgrade(Good), GuardedDowngrade], 1),
        (&[Upgrade(Good), GitRevert, GitRevert], 1),
        (&[Upgrade(Good), Patch, Rerun], 1),
        (&[Upgrade(Good), HelmRollback, Freeze, Rerun, Freeze], 1),
        (&[Upgrade(Good), HelmRollback, Rerun, Recreate], 1),
        (&[Upgrade(Good), Override, Override], 1),
        (&[Upgrade(Good), Upgrade(Good), StuckRollback(Some(1)), GuardedHook], 1),
        (&[Upgrade(Good), Upgrade(Good), RollbackTo(1), RollbackTo(2)], 1),
        (&[Upgrade(Good), HelmRollback, Rerun, ReleaseByHand], 2),
        (&[Upgrade(Good), HelmRollback, Rerun, Upgrade(Good)], 5),
    ]);
}

#[test]
fn an_earlier_version_goes_back_but_not_past_its_hotfix() {
    assert_live(&[
        (&[Upgrade(Good), Freeze, HelmRollback], 1),
        (&[Upgrade(FailsCanary), Upgrade(Good), HelmRollback], 1),
        (&[Upgrade(Refused), Upgrade(Good), HelmRollback], 1),
        (&[Upgrade(Inconclusive), Upgrade(Good), HelmRollback], 1),
        (&[Upgrade(FailsCanary), Upgrade(Good), Recreate, HelmRollback], 1),
        (&[Upgrade(FailsCanary), Upgrade(Good), Upgrade(Good), RollbackTo(2)], 3),
        (&[Upgrade(FailsCanary), Upgrade(Good), Hotfix, HelmRollback], 4),
        (&[Hotfix, Upgrade(Good), HelmRollback], 2),
        (&[Hotfix, Hotfix, Guarded(Refused)], 3),
        (&[Hotfix, Recreate], 2),
        (&[Hotfix, Adopt, HelmRollback], 1),
        (&[Upgrade(Good), Hotfix, HelmRollback], 1),
        // An override hid the first of two upgrades.
        (&[Upgrade(Good), Override, Upgrade(Good), Upgrade(Good), Override, HelmRollback], 1),
        // A person corrects a rollback that went too far, and the bad version is applied again.
        (&[Upgrade(Good), Upgrade(Good), RollbackTo(1), RollbackTo(2), ReleaseByHand, Rerun], 2),
        // The failed version was named after the hotfix, so it is not earlier.
        (&[Hotfix, Upgrade(FailsCanary), Adopt, HelmRollback], 2),
    ]);
}

#[test]
fn an_edit_retries_only_a_refusal() {
    assert_live(&[
        (&[Upgrade(Refused), Edit], 2),
        (&[Upgrade(Unfinished), Upgrade(Refused), Edit], 3),
        (&[Upgrade(Refused), Hotfix, Edit], 3),
        (&[Upgrade(Good), Rollback, Edit], 1),
        (&[Upgrade(Good), Override, Hotfix, Edit], 4),
        (&[Upgrade(FailsCanary), Upgrade(Good), Upgrade(Good), RollbackTo(2), Edit, Recreate], 3),
        (&[Freeze, Upgrade(Good), GitRevert, Freeze, GitRevert], 3),
    ]);
    // More edits than the ledger has entries.
    let steps = [
        &[Upgrade(Refused), ReleaseByHand, Hotfix][..],
        &[Edit; 12],
        &[Upgrade(Refused), HelmRollback],
    ];
    assert_eq!(World::after_all(&steps.concat()).live(), 4);
}
