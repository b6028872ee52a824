//! Runs the bridge's core on every short sequence of steps. It must have the [properties].

mod properties;
mod system;
mod world;

use std::io::Write;

use properties::Property;
use world::World;

/// The result of a version's release.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Good,
    FailsCanary,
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
    /// Runs the last pipeline again.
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
    /// Argo CD applies the charts from now on.
    MoveToArgo,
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
    /// Flux adopts the object, and counts revisions from 1.
    MoveToFlux,
    /// `helm rollback` to this revision.
    RollbackTo(u8),
    /// `helm rollback` to this revision, or the preceding one, while a host is busy.
    StuckRollback(Option<u8>),
    /// An upgrade without `--wait`, which Helm counts as successful.
    Unwaited(Fate),
    /// [`Downgrade`] without `--wait`.
    UnwaitedDowngrade,
    /// An upgrade that becomes ready after Helm's timeout.
    SlowUpgrade,
    /// [`GuardedDowngrade`], which becomes ready between Helm's timeout and its rollback.
    SlowGuardedDowngrade,
    /// The busy host catches up, after Helm's timeout.
    Recover,
    /// An upgrade with `--rollback-on-failure` to the chart that is applied, and not ready.
    GuardedRepeat,
    /// An upgrade with `--rollback-on-failure` that fails in a hook, before it touches the object.
    GuardedHook,
}

use Fate::*;
use Step::*;

/// The number of leading [`STEPS`] in the longest search. The others need a longer past, which a search of their own has.
const BASIC_STEPS_COUNT: usize = 25;
const STEPS: [Step; 37] = [
    Upgrade(Good),
    Upgrade(FailsCanary),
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
    MoveToArgo,
    StagedHotfix,
    Adopt,
    Rollback,
    ReleaseByHand,
    Downgrade,
    GuardedDowngrade,
    MoveToFlux,
    RollbackTo(1),
    RollbackTo(2),
    StuckRollback(Some(1)),
    StuckRollback(None),
    Unwaited(FailsCanary),
    Unwaited(Unfinished),
    UnwaitedDowngrade,
    SlowUpgrade,
    SlowGuardedDowngrade,
    Recover,
    GuardedRepeat,
    GuardedHook,
];

/// The object in the API server.
#[derive(Clone, Copy, Debug)]
struct Object {
    uid: u8,
    generation: i64,
    revision: u32,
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

/// The state that an operator can observe.
#[derive(Debug, PartialEq)]
struct Outcome {
    /// Every version that the channel has named, in order, and whether it began on canaries.
    changes: Vec<(u8, bool)>,
    live: u8,
}

/// What a search has covered.
#[derive(Debug, Default)]
struct Coverage {
    sequences_count: usize,
    /// The sequences that end in a Helm rollback which no bridge can tell from an upgrade.
    excused_count: usize,
    /// Those that end in Helm's rollback of an upgrade that has become ready after its timeout.
    late_count: usize,
    /// Those in which Helm brings back a version after an upgrade that [no bridge has seen](is_unseen).
    unseen_count: usize,
}

/// Returns whether Helm has restored a revision after an upgrade that no bridge could see, and the bridge also lacks the
/// record of what Helm counts as successful, or of what the hosts have left. The manual lists these limits.
fn is_unseen(steps: &[Step]) -> bool {
    let Some(hook) = steps.iter().rposition(|step| *step == GuardedHook) else {
        return matches!(steps, [.., Recreate, Restart, _] | [.., Restart, _, ReleaseByHand, _]);
    };
    let hides =
        |step| matches!(step, SlowUpgrade | ReleaseByHand | Recreate | Restart | GuardedHook);
    steps[..hook].iter().copied().any(hides)
}

/// Checks every continuation of up to `length` of these steps.
fn explore(world: &World, steps: &[Step], length: usize, coverage: &mut Coverage) {
    for next in steps.iter().filter(|_| length > 0).filter_map(|step| world.after(*step)) {
        coverage.sequences_count += 1;
        coverage.excused_count += usize::from(next.is_excused());
        coverage.late_count += usize::from(next.is_late);
        if next.violation == Some(Property::StaysRolledBack) && is_unseen(&next.steps) {
            coverage.unseen_count += 1;
            continue;
        }
        assert_eq!(next.violation, None, "after {:?}", next.steps);
        explore(&next, steps, length - 1, coverage);
    }
}

/// `limits` are the most sequences that may be excused, and unseen.
fn check_all(start: &[Step], steps: &[Step], length: usize, count_min: usize, limits: [usize; 2]) {
    let mut coverage = Coverage::default();
    explore(&World::after_all(start), steps, length, &mut coverage);
    // Unlike `eprintln!`, this is not captured when the test passes.
    let summary = format!("up to {length} steps after {start:?}: {coverage:?}\n");
    std::io::stderr().write_all(summary.as_bytes()).unwrap();
    let counts = [coverage.excused_count, coverage.unseen_count];
    let is_within = counts.iter().zip(limits).all(|(count, limit)| *count <= limit);
    assert!(coverage.sequences_count > count_min && is_within, "{summary}");
}

/// Checks two further steps.
fn explore_after(world: &World) {
    explore(world, &STEPS, 2, &mut Coverage::default());
}

#[test]
fn every_sequence_of_three_steps_has_the_properties() {
    check_all(&[], &STEPS, 3, 10_000, [0, 0]);
}

#[test]
#[ignore = "slow: thirty thousand sequences"]
fn every_sequence_of_three_steps_after_two_upgrades_has_the_properties() {
    check_all(&[Upgrade(Good); 2], &STEPS, 3, 30_000, [10, 3]);
}

#[test]
#[ignore = "long: four hundred thousand sequences"]
fn every_sequence_of_four_steps_has_the_properties() {
    check_all(&[], &STEPS, 4, 400_000, [50, 3]);
}

#[test]
#[ignore = "long: four million sequences"]
fn every_sequence_of_five_steps_has_the_properties() {
    check_all(&[], &STEPS[..BASIC_STEPS_COUNT], 5, 2_500_000, [204, 0]);
    check_all(&[Upgrade(Good); 2], &STEPS, 4, 1_000_000, [272, 109]);
}

#[test]
fn these_incidents_end_on_the_right_version_and_no_later_step_changes_that() {
    let incidents: [(&[Step], u8); 9] = [
        (&[Upgrade(FailsCanary), Upgrade(Good), HelmRollback, Guarded(FailsCanary)], 1),
        (&[Upgrade(Good), Override, Upgrade(FailsCanary), Override, HelmRollback], 1),
        (&[Upgrade(Good), Override, Upgrade(Unfinished), Override, HelmRollback], 1),
        (&[Hotfix, Freeze, Edit], 2),
        (&[Hotfix, Upgrade(Refused), Guarded(Refused)], 2),
        (&[Upgrade(Good), Override, Hotfix, Edit], 4),
        (&[Upgrade(Good), Override, Upgrade(Good)], 1),
        (&[Hotfix, Freeze, Recreate], 2),
        (&[StagedHotfix, Adopt], 1),
    ];
    for (steps, live) in incidents {
        let world = World::after_all(steps);
        assert_eq!(world.live(), live, "{steps:?}");
        explore_after(&world);
    }
}

#[test]
fn helm_does_not_bring_back_what_a_failed_downgrade_has_removed() {
    let incidents: [&[Step]; 4] = [
        &[Upgrade(Good), GuardedDowngrade],
        &[Upgrade(Good), Freeze, GuardedDowngrade, Freeze],
        &[Upgrade(Good), Upgrade(Good), Downgrade, GuardedDowngrade],
        &[Upgrade(Good), MoveToFlux, GuardedDowngrade],
    ];
    for steps in incidents {
        let world = World::after_all(steps);
        // More edits than the ledger has entries.
        assert_eq!(world.after_each(&[Edit; 12]).live(), 1, "{steps:?}");
        explore_after(&world);
    }
}

#[test]
fn a_rollback_that_went_too_far_is_corrected_but_not_undone() {
    let too_far = World::after_all(&[Upgrade(Good), Upgrade(Good), StuckRollback(Some(1))]);
    for (steps, live) in [
        (&[RollbackTo(2)][..], 2),
        (&[HelmRollback], 1),
        (&[HelmRollback, RollbackTo(2)], 2),
        (&[Freeze, RollbackTo(2), Freeze], 2),
        // No bridge has watched the second rollback arrive.
        (&[Restart, Rerun, RollbackTo(2)], 1),
        (&[Hotfix, HelmRollback], 5),
    ] {
        assert_eq!(too_far.after_each(steps).live(), live, "{steps:?}");
    }
    let held =
        [Upgrade(Good), Upgrade(Good), GuardedDowngrade, StuckRollback(Some(1)), HelmRollback];
    assert_eq!(World::after_all(&held).after_each(&[Edit]).live(), 1);
}

#[test]
fn helms_own_rollback_of_an_unchanged_chart_is_no_correction() {
    // The last successful revision is 2, and the hosts have last left version 3.
    let too_far = World::after_all(&[Upgrade(Good), SlowUpgrade, StuckRollback(Some(1))]);
    for steps in [&[GuardedRepeat][..], &[Restart, GuardedRepeat]] {
        assert_eq!(too_far.after_each(steps).live(), 1, "{steps:?}");
    }
}

#[test]
fn a_failed_downgrade_stays_although_the_recreated_object_never_had_revision_1() {
    let recreated = World::after_all(&[Upgrade(Good), MoveToFlux, Upgrade(Refused), Recreate]);
    assert_eq!(recreated.after_each(&[GuardedDowngrade, Edit]).live(), 1);
    // A new version in revision 1 is still an upgrade.
    assert_eq!(recreated.after_each(&[MoveToArgo, Upgrade(Good)]).live(), 7);
}

#[test]
fn a_helm_rollback_of_a_ready_rollback_releases_the_version_again() {
    assert_eq!(World::after_all(&[Upgrade(Good), GitRevert, HelmRollback]).live(), 2);
    assert_eq!(World::after_all(&[Upgrade(Good), Downgrade, Rerun, HelmRollback]).live(), 1);
}

#[test]
fn upgrades_after_restarted_revisions_are_no_rollbacks_but_rollbacks_are() {
    let before = [Upgrade(Good), Rerun, Rerun, Rerun, Rerun, MoveToFlux];
    let adopted = World::after_all(&before);
    let refused = adopted.after_each(&[Freeze, Upgrade(Good), GitRevert, Freeze]);
    assert_eq!((refused.live(), refused.after_each(&[GitRevert]).live()), (2, 9));
    assert_eq!(adopted.after_each(&[Upgrade(Good), HelmRollback]).live(), 2);
}

#[test]
fn a_rollback_to_revision_1_is_no_restart_although_the_ledger_lacks_that_spec() {
    let refused = World::after_all(&[Guarded(FailsCanary); 7]);
    assert_eq!(refused.after_each(&[HelmRollback]).live(), 1);
}

#[test]
fn an_edit_does_not_bring_back_the_removed_version_that_helm_has_restored() {
    let incident = [Upgrade(FailsCanary), Upgrade(Good), HelmRollback, Guarded(FailsCanary)];
    assert_eq!(World::after_all(&incident).after_each(&[Edit, Edit]).live(), 1);
}

#[test]
fn a_version_that_a_person_has_made_live_for_its_spec_counts_as_live() {
    for (steps, live) in [
        (&[Upgrade(Unfinished), Rollback, ReleaseByHand, HelmRollback][..], 1),
        (&[Upgrade(Unfinished), Rollback, ReleaseByHand, GitRevert], 1),
        (&[Hotfix, Guarded(Unfinished), Rollback, Hotfix, Rerun], 5),
    ] {
        assert_eq!(World::after_all(steps).live(), live, "{steps:?}");
    }
}

#[test]
fn without_proof_of_a_helm_rollback_the_rules_of_0_8_apply() {
    for steps in [
        [Restart, Recreate, Upgrade(Unfinished), MoveToArgo, Edit],
        [Upgrade(Unfinished), Upgrade(Good), Restart, HelmRollback, GitRevert],
        [Upgrade(Unfinished), Edit, HelmRollback, Recreate, HelmRollback],
    ] {
        assert!(World::after_all(&steps).is_rolling_out(), "{steps:?}");
    }
}

#[test]
fn the_first_sync_of_argo_cd_is_an_upgrade_or_an_edit_unless_it_names_the_preceding_version() {
    for (steps, live) in [
        (&[Upgrade(Good), MoveToArgo, Upgrade(Good)][..], 4),
        (&[Restart, Upgrade(Good), Upgrade(Good), MoveToArgo, Upgrade(Good)], 6),
        (&[Upgrade(Refused), MoveToArgo, Edit], 2),
        (&[Upgrade(FailsCanary), Upgrade(Good), HelmRollback, MoveToArgo, Rerun], 1),
    ] {
        let world = World::after_all(steps);
        assert_eq!(world.live(), live, "{steps:?}");
    }
}

#[test]
fn helms_rollback_after_a_failed_hook_is_no_correction() {
    for steps in [
        &[Upgrade(Good), Upgrade(Good), StuckRollback(None), StuckRollback(Some(1)), GuardedHook][..],
        &[Upgrade(Good), Upgrade(Good), Downgrade, StuckRollback(Some(1)), GuardedHook],
        &[Upgrade(Good), StuckRollback(None), SlowUpgrade, StuckRollback(None), GuardedHook],
        &[Upgrade(Good), Hotfix, StuckRollback(None), GuardedHook],
        // A person's repeated command looks the same.
        &[Upgrade(Good), Hotfix, StuckRollback(None), HelmRollback],
    ] {
        assert_eq!(World::after_all(steps).live(), 1, "{steps:?}");
    }
}
