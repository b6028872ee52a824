//! Runs the bridge's core on every short sequence of steps. It must have the [properties], and may differ from the
//! [rules of 0.9.0](released) only after a Helm rollback of a spec that was not ready, or after restarted revisions.

mod properties;
mod released;
mod system;
mod world;

use std::collections::BTreeSet;
use std::io::Write;

use properties::Property;
use system::Rules;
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
}

use Fate::*;
use Step::*;

const STEPS: [Step; 25] = [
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
#[derive(Default)]
struct Coverage {
    sequences_count: usize,
    /// The sequences that end in a Helm rollback which no bridge can tell from an upgrade.
    excused_count: usize,
    /// Without the sequences whose revisions have restarted.
    violated_by_baseline: BTreeSet<Property>,
}

/// Checks every continuation of up to `length` steps.
fn explore(world: &World, length: usize, coverage: &mut Coverage) {
    coverage
        .violated_by_baseline
        .extend(world.violated_by_baseline.filter(|_| !world.has_new_first_version));
    let steps = STEPS.iter().filter(|_| length > 0);
    for next in steps.filter_map(|step| world.after(*step)) {
        coverage.sequences_count += 1;
        coverage.excused_count += usize::from(next.is_excused());
        explore(&next, length - 1, coverage);
    }
}

fn check_all(length: usize, count_min: usize, excused_max: usize) -> Coverage {
    let mut coverage = Coverage::default();
    explore(&World::new(Rules::Of0_9), length, &mut coverage);
    let Coverage { sequences_count, excused_count, .. } = coverage;
    // Unlike `eprintln!`, this is not captured when the test passes.
    let summary =
        format!("{sequences_count} sequences of up to {length} steps, {excused_count} excused\n");
    std::io::stderr().write_all(summary.as_bytes()).unwrap();
    assert!(sequences_count > count_min && excused_count <= excused_max, "{summary}");
    coverage
}

#[test]
fn every_sequence_of_three_steps_has_the_properties() {
    check_all(3, 4_000, 0);
}

#[test]
#[ignore = "slow: a hundred thousand sequences"]
fn every_sequence_of_four_steps_has_the_properties() {
    let coverage = check_all(4, 120_000, 6);
    assert_eq!(coverage.violated_by_baseline, [Property::StaysRolledBack].into());
}

#[test]
#[ignore = "long: three million sequences"]
fn every_sequence_of_five_steps_has_the_properties() {
    check_all(5, 2_500_000, 204);
}

#[test]
fn the_rules_of_0_8_fail_in_these_incidents_and_no_later_step_repeats_that() {
    let incidents: [(&[Step], Property, u8); 9] = [
        (
            &[Upgrade(FailsCanary), Upgrade(Good), HelmRollback, Guarded(FailsCanary)],
            Property::ReleasesNothing,
            1,
        ),
        (
            &[Upgrade(Good), Override, Upgrade(FailsCanary), Override, HelmRollback],
            Property::ReleasesNothing,
            1,
        ),
        (
            &[Upgrade(Good), Override, Upgrade(Unfinished), Override, HelmRollback],
            Property::ReleasesNothing,
            1,
        ),
        (&[Hotfix, Freeze, Edit], Property::KeepsHotfix, 2),
        (&[Hotfix, Upgrade(Refused), Guarded(Refused)], Property::KeepsHotfix, 2),
        (&[Upgrade(Good), Override, Hotfix, Edit], Property::KeepsHotfix, 4),
        (&[Upgrade(Good), Override, Upgrade(Good)], Property::ShowsHiddenVersion, 1),
        (&[Hotfix, Freeze, Recreate], Property::KeepsHotfix, 2),
        (&[StagedHotfix, Adopt], Property::KeepsSteps, 1),
    ];
    for (steps, property, live) in incidents {
        let world = World::new(Rules::Of0_8).after_each(steps);
        assert_eq!((world.violated_by_baseline, world.live()), (Some(property), live), "{steps:?}");
        explore(&World::after_all(steps), 2, &mut Coverage::default());
    }
}

#[test]
fn the_rules_of_0_9_bring_back_what_a_failed_downgrade_has_removed() {
    let incidents: [&[Step]; 4] = [
        &[Upgrade(Good), GuardedDowngrade],
        &[Upgrade(Good), Freeze, GuardedDowngrade, Freeze],
        &[Upgrade(Good), Upgrade(Good), Downgrade, GuardedDowngrade],
        &[Upgrade(Good), MoveToFlux, GuardedDowngrade],
    ];
    for steps in incidents {
        let world = World::after_all(steps);
        assert_eq!(world.violated_by_baseline, Some(Property::StaysRolledBack), "{steps:?}");
        // More edits than the ledger has entries.
        assert_eq!(world.after_each(&[Edit; 12]).live(), 1, "{steps:?}");
        explore(&world, 2, &mut Coverage::default());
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
    let refused = World::new(Rules::Of0_9).after_each(&[Guarded(FailsCanary); 7]);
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
