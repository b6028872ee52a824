//! Helm, Git, the API server and the people around a bridge.

use super::properties::{Origin, Property, Witness};
use super::system::System;
use super::{Fate, Object, Step, Values, Version};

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
    pub(crate) steps: Vec<Step>,
    object: Object,
    revisions: Vec<Revision>,
    /// The charts in Git, without repeats.
    commits: Vec<(Version, Values)>,
    has_argo: bool,
    /// The number of changes of the object until the bridge runs again.
    downtime: u8,
    system: System,
    witness: Witness,
    /// Whether the object's status says that it is ready.
    is_ready: bool,
    /// Whether the last step has ended in an [`Origin::LateRemediation`].
    pub(crate) is_late: bool,
    /// The property that the last step has violated.
    pub(crate) violation: Option<Property>,
}

impl World {
    pub(crate) fn new() -> World {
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
            commits: Vec::new(),
            has_argo: false,
            downtime: 0,
            system: System::new(),
            witness: Witness::default(),
            is_ready: false,
            is_late: false,
            violation: None,
        };
        world.witness.on_spec(world.object, Origin::Creation, &world.system);
        world.commit((version, values));
        world
    }

    pub(crate) fn after_all(steps: &[Step]) -> World {
        World::new().after_each(steps)
    }

    pub(crate) fn after_each(&self, steps: &[Step]) -> World {
        steps.iter().fold(self.clone(), |world, step| {
            let next = world.after(*step).unwrap();
            assert_eq!(next.violation, None, "after {:?}", next.steps);
            next
        })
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
        (next.witness.is_excused, next.is_late) = (false, false);
        let Object { version, values, overriding, .. } = self.object;
        let is_frozen = self.system.is_frozen();
        match step {
            Step::HelmRollback
            | Step::Guarded(_)
            | Step::GuardedDowngrade
            | Step::RollbackTo(_)
            | Step::StuckRollback(_)
            | Step::Unwaited(_)
            | Step::UnwaitedDowngrade
            | Step::SlowUpgrade
            | Step::SlowGuardedDowngrade
            | Step::GuardedRepeat
            | Step::GuardedHook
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
            Step::Unwaited(fate) => {
                next.commit((Version(number, fate), Values::Staged(0)));
                next.revisions.last_mut()?.is_successful = true;
            }
            Step::SlowUpgrade => {
                next.commit((Version(number, Fate::Good), Values::Staged(0)));
                next.revisions.last_mut()?.is_successful = false;
            }
            Step::Downgrade => next.downgrade()?,
            Step::UnwaitedDowngrade => {
                next.downgrade()?;
                next.revisions.last_mut()?.is_successful = true;
            }
            Step::GuardedDowngrade | Step::SlowGuardedDowngrade => {
                next.downgrade()?;
                if step == Step::SlowGuardedDowngrade {
                    next.recover()?;
                }
                next.roll_back_on_failure()?;
            }
            Step::Recover => next.recover()?,
            Step::GuardedHook => {
                let chart = (Version(number, Fate::Good), Values::Staged(0));
                let rendered = next.next_revision();
                next.revisions.push(Revision { chart, rendered, is_successful: false });
                next.roll_back_on_failure()?;
            }
            Step::GuardedRepeat => {
                (!self.is_ready).then_some(())?;
                let revision = next.next_revision();
                next.apply((version, values), revision, Origin::Upgrade, self.object.is_stuck);
                next.roll_back_on_failure()?;
            }
            Step::MoveToFlux => {
                next.revisions.clear();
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
            Step::RollbackTo(number) => next.roll_back(self.distant(number)?, Origin::HelmRollback),
            Step::StuckRollback(number) => {
                let to = match number {
                    Some(number) => self.distant(number)?,
                    None => *self.revisions.iter().nth_back(1)?,
                };
                next.apply(to.chart, to.rendered, Origin::HelmRollback, true);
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
                    next.system.delete_object();
                }
                next.store(Object { uid, overriding: None, ..self.object }, Origin::Creation);
            }
            Step::MoveToArgo => next.has_argo = true,
            Step::Hotfix | Step::StagedHotfix if is_frozen => return None,
            Step::Hotfix | Step::StagedHotfix => {
                next.system.hotfix(number, step == Step::StagedHotfix);
                next.witness.on_person(Some(number));
            }
            Step::Rollback => {
                self.system.previous()?;
                next.system.roll_back();
                next.witness.on_person(None);
            }
            Step::ReleaseByHand => {
                if is_frozen || version.1 == Fate::Unpublished || self.system.is_ready(version.0) {
                    return None;
                }
                next.system.hotfix(version.0, false);
                next.witness.on_person(Some(version.0));
                // The spec's version has gone live, also if no bridge runs.
                next.witness.on_reconciled(&next.system);
                next.reconcile();
            }
            Step::Freeze => {
                next.system.toggle_freeze();
            }
            Step::Restart => {
                next.downtime = 2;
                next.system.stop_bridge();
            }
        }
        if matches!(step, Step::Hotfix | Step::StagedHotfix | Step::Rollback | Step::Freeze) {
            next.reconcile();
        }
        Some(next)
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

    /// Applies the chart of the preceding live version, which one host cannot load.
    fn downgrade(&mut self) -> Option<()> {
        let older = self.system.previous().filter(|older| *older != self.object.version.0)?;
        let chart = (Version(older, Fate::Good), Values::Staged(0));
        self.commits.push(chart);
        self.apply(chart, self.next_revision(), Origin::Upgrade, true);
        Some(())
    }

    /// Lets the host catch up that keeps the object from becoming ready, if there is one.
    fn recover(&mut self) -> Option<()> {
        std::mem::take(&mut self.object.is_stuck).then(|| self.reconcile())
    }

    /// Returns a revision by its number, unless it is the current one, or the one that `helm rollback` takes anyway.
    fn distant(&self, number: u8) -> Option<Revision> {
        let number = usize::from(number);
        (number + 1 < self.revisions.len()).then(|| self.revisions[number - 1])
    }

    /// Returns `None` if Helm has no successful revision.
    fn roll_back_on_failure(&mut self) -> Option<()> {
        if !self.revisions.last()?.is_successful {
            let last_good = *self.revisions.iter().rfind(|one| one.is_successful)?;
            self.is_late = self.is_ready;
            let origin = if self.is_late { Origin::LateRemediation } else { Origin::Remediation };
            self.roll_back(last_good, origin);
        }
        Some(())
    }

    fn roll_back(&mut self, to: Revision, origin: Origin) {
        self.apply(to.chart, to.rendered, origin, false);
    }

    /// Helm and Argo CD keep the override.
    fn apply(&mut self, chart: (Version, Values), rendered: u32, origin: Origin, is_stuck: bool) {
        let (version, values) = chart;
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
        self.system.reconcile(object);
        self.violation = self.violation.or(self.witness.violation(&self.system));
        assert!(!self.system.decides_again_after_pruning(object), "after {:?}", self.steps);
        self.witness.on_reconciled(&self.system);

        let requested = object.overriding.unwrap_or(object.version.0);
        self.is_ready = self.system.is_ready(requested) && !object.is_stuck;
    }
}
