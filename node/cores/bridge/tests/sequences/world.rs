//! Helm, Git, the API server and the people around a bridge.

use super::properties::{Origin, Property, Witness};
use super::system::{Rules, System};
use super::{Fate, Object, Outcome, Step, Values, Version};

/// A revision that Helm has stored.
#[derive(Clone, Copy)]
struct Revision {
    chart: (Version, Values),
    /// The number in its annotation. A rollback copies that of its source.
    rendered: u32,
    /// Whether `--wait` succeeded.
    is_successful: bool,
}

#[derive(Clone)]
pub(crate) struct World {
    steps: Vec<Step>,
    object: Object,
    revisions: Vec<Revision>,
    /// The revisions from before Flux counted from 1 again.
    former_revisions: Vec<Revision>,
    /// The charts in Git, without repeats.
    commits: Vec<(Version, Values)>,
    has_argo: bool,
    /// Whether the revisions were counted from 1 again, with another version than revision 1 had named.
    pub(crate) has_new_first_version: bool,
    /// The number of changes of the object until the bridge runs again.
    downtime: u8,
    system: System,
    witness: Witness,
    /// Whether the object's status says that it is ready.
    is_ready: bool,
    /// Whether Helm has restored the chart's version in place of a spec that was not ready.
    is_after_failure: bool,
    /// A bridge with the rules of an earlier release, until it differs.
    baseline: Option<System>,
    /// The last property that it has violated.
    pub(crate) violated_by_baseline: Option<Property>,
}

impl World {
    pub(crate) fn new(baseline: Rules) -> World {
        let (version, values) = (Version(1, Fate::Good), Values::Staged(0));
        let mut world = World {
            steps: Vec::new(),
            object: Object {
                uid: 0,
                generation: 1,
                revision: 1,
                version,
                values,
                overriding: None,
                is_stuck: false,
            },
            revisions: Vec::new(),
            former_revisions: Vec::new(),
            commits: Vec::new(),
            has_argo: false,
            has_new_first_version: false,
            downtime: 0,
            system: System::new(Rules::Current),
            witness: Witness::default(),
            is_ready: false,
            is_after_failure: false,
            baseline: Some(System::new(baseline)),
            violated_by_baseline: None,
        };
        world.witness.on_spec(world.object, Origin::Creation, &world.system);
        world.commit((version, values));
        world
    }

    pub(crate) fn after_all(steps: &[Step]) -> World {
        World::new(Rules::Of0_9).after_each(steps)
    }

    pub(crate) fn after_each(&self, steps: &[Step]) -> World {
        steps.iter().fold(self.clone(), |world, step| world.after(*step).unwrap())
    }

    pub(crate) fn is_rolling_out(&self) -> bool {
        !self.system.is_ready(self.system.desired())
    }

    pub(crate) fn is_excused(&self) -> bool {
        self.witness.is_excused
    }

    pub(crate) fn live(&self) -> u8 {
        self.system.outcome().live
    }

    /// Returns `None` if the step is not possible.
    pub(crate) fn after(&self, step: Step) -> Option<World> {
        let (mut next, number) = (self.clone(), self.steps.len() as u8 + 2);
        next.steps.push(step);
        next.witness.is_excused = false;
        let Object { version, values, overriding, .. } = self.object;
        let is_frozen = self.system.is_frozen();
        match step {
            Step::HelmRollback
            | Step::Guarded(_)
            | Step::GuardedDowngrade
            | Step::MoveToArgo
            | Step::MoveToFlux
                if self.has_argo =>
            {
                return None;
            }
            Step::Upgrade(fate) => next.commit((Version(number, fate), Values::Staged(0))),
            Step::Guarded(fate) => {
                next.commit((Version(number, fate), Values::Staged(0)));
                next.roll_back_on_failure()?;
            }
            Step::Downgrade | Step::GuardedDowngrade => {
                let older = self.system.previous().filter(|older| *older != version.0)?;
                let chart = (Version(older, Fate::Good), Values::Staged(0));
                next.commits.push(chart);
                next.apply(chart, next.next_revision(), Origin::Upgrade, true);
                if step == Step::GuardedDowngrade {
                    next.roll_back_on_failure()?;
                }
            }
            Step::MoveToFlux => {
                next.has_new_first_version |=
                    self.revisions.first()?.chart.0 != self.commits.last()?.0;
                next.former_revisions.append(&mut next.revisions);
                next.witness.has_restarted = true;
                next.upgrade(*self.commits.last()?);
            }
            Step::Edit => {
                let Values::Staged(edits) = values else { return None };
                next.commit((version, Values::Staged(edits + 1)));
            }
            Step::Adopt => {
                let hotfix = self.system.desired();
                (self.witness.is_hotfix(hotfix) && hotfix != version.0).then_some(())?;
                next.commit((Version(hotfix, Fate::Good), Values::Immediate));
            }
            Step::GitRevert => next.commit(*self.commits.iter().nth_back(1)?),
            Step::Rerun => next.upgrade(*self.commits.last()?),
            Step::HelmRollback => {
                next.roll_back(*self.revisions.iter().nth_back(1)?, Origin::HelmRollback)
            }
            Step::Override => {
                let overriding = match overriding {
                    Some(_) => None,
                    None => Some(self.system.previous()?),
                };
                next.store(Object { overriding, ..self.object }, Origin::Patch);
            }
            Step::Recreate => {
                let uid = self.object.uid + 1;
                if self.downtime == 0 {
                    next.each_system(System::delete_object);
                }
                next.store(Object { uid, overriding: None, ..self.object }, Origin::Creation);
            }
            Step::MoveToArgo => next.has_argo = true,
            Step::Hotfix | Step::StagedHotfix if is_frozen => return None,
            Step::Hotfix | Step::StagedHotfix => {
                next.each_system(|system| system.hotfix(number, step == Step::StagedHotfix));
                next.witness.on_person(Some(number));
            }
            Step::Rollback => {
                self.system.previous()?;
                next.each_system(System::roll_back);
                next.witness.on_person(None);
            }
            Step::ReleaseByHand => {
                if is_frozen || version.1 == Fate::Unpublished || self.system.is_ready(version.0) {
                    return None;
                }
                next.each_system(|system| system.hotfix(version.0, false));
                next.witness.on_person(Some(version.0));
                // The spec's version has gone live, also if no bridge runs.
                next.witness.on_reconciled(&next.system);
                next.reconcile();
            }
            Step::Freeze => {
                next.each_system(System::toggle_freeze);
            }
            Step::Restart => {
                next.downtime = 2;
                next.each_system(System::stop_bridge);
            }
        }
        if matches!(step, Step::Hotfix | Step::StagedHotfix | Step::Rollback | Step::Freeze) {
            next.reconcile();
        }
        Some(next)
    }

    fn each_system(&mut self, action: impl Fn(&mut System)) {
        self.baseline.iter_mut().chain([&mut self.system]).for_each(action);
    }

    fn commit(&mut self, chart: (Version, Values)) {
        self.commits.push(chart);
        self.upgrade(chart);
    }

    fn next_revision(&self) -> u32 {
        if self.has_argo { 1 } else { self.revisions.len() as u32 + 1 }
    }

    fn upgrade(&mut self, chart: (Version, Values)) {
        self.apply(chart, self.next_revision(), Origin::Upgrade, false);
    }

    /// Returns `None` if Helm has no successful revision.
    fn roll_back_on_failure(&mut self) -> Option<()> {
        if !self.revisions.last()?.is_successful {
            let last_good = *self.revisions.iter().rfind(|one| one.is_successful)?;
            self.roll_back(last_good, Origin::Remediation);
        }
        Some(())
    }

    fn roll_back(&mut self, to: Revision, origin: Origin) {
        self.apply(to.chart, to.rendered, origin, false);
    }

    /// Helm and Argo CD keep the override.
    fn apply(&mut self, chart: (Version, Values), rendered: u32, origin: Origin, is_stuck: bool) {
        let (version, values) = chart;
        self.is_after_failure &= version == self.object.version;
        // Two upgrades write the same object as a rollback would: the first sync of Argo CD, which returns to
        // revision 1, and one by Flux that repeats the number and version of a former revision.
        let is_repeated = |one: &Revision| (one.rendered, one.chart.0) == (rendered, version);
        let returns = origin != Origin::Upgrade
            || rendered < self.object.revision
            || self.former_revisions.iter().any(is_repeated);
        self.is_after_failure |= returns && !self.is_ready;
        self.store(Object { version, values, revision: rendered, is_stuck, ..self.object }, origin);
        let is_successful = self.downtime == 0 && self.is_ready;
        self.revisions.push(Revision { chart, rendered, is_successful });
    }

    fn store(&mut self, new: Object, origin: Origin) {
        let spec = |one: Object| (one.uid, one.version, one.values, one.overriding);
        let old = std::mem::replace(&mut self.object, new);
        self.downtime = self.downtime.saturating_sub(1);
        if spec(old) != spec(new) {
            self.object.generation = if old.uid == new.uid { old.generation + 1 } else { 1 };
            self.is_ready = false;
            self.witness.on_spec(self.object, origin, &self.system);
        }
        self.reconcile();
    }

    fn reconcile(&mut self) {
        if self.downtime > 0 {
            return;
        }
        let object = self.object;
        self.witness.on_reconcile(object, &self.system);
        self.each_system(|system| system.reconcile(object));
        let steps = &self.steps;
        let violation = self.witness.violation(&self.system);
        assert_eq!(violation, None, "after {steps:?}: {:?}", self.system.outcome());
        self.witness.on_reconciled(&self.system);

        let requested = object.overriding.unwrap_or(object.version.0);
        self.is_ready = self.system.is_ready(requested) && !object.is_stuck;

        let Some(baseline) = &self.baseline else { return };
        let (ours, theirs) = (self.system.outcome(), baseline.outcome());
        let violation = self.witness.violation(baseline);
        self.violated_by_baseline = violation.or(self.violated_by_baseline);
        if ours != theirs {
            let releases_count = |outcome: &Outcome| {
                outcome.changes.iter().filter(|(version, _)| *version == object.version.0).count()
            };
            let is_held = self.is_after_failure && releases_count(&ours) < releases_count(&theirs);
            let is_fixed = baseline.rules == Rules::Of0_8 && violation.is_some();
            let may_differ = is_held || self.has_new_first_version || is_fixed;
            assert!(may_differ, "after {steps:?}: {ours:?}, but the baseline has {theirs:?}");
            self.baseline = None;
        }
    }
}
