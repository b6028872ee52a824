//! Helm, Git, the API server and the people around a bridge.

use super::properties::{Property, Witness, brings_back};
use super::system::{Author, System};
use super::{Fate, Object, Step, Values, Version};

type Chart = (Version, Values);

/// A revision that Helm has stored.
#[derive(Clone, Copy)]
struct Revision {
    chart: Chart,
    /// Whether `--wait` succeeded.
    is_successful: bool,
}

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) steps: Vec<Step>,
    object: Object,
    revisions: Vec<Revision>,
    /// The charts in Git, without repeats.
    commits: Vec<Chart>,
    /// The number of changes of the object until the bridge runs again.
    downtime: u8,
    system: System,
    witness: Witness,
    /// The property that the last step has violated.
    pub(crate) violation: Option<Property>,
}

impl World {
    pub(crate) fn after_all(steps: &[Step]) -> World {
        let (version, values) = (Version(1, Fate::Good), Values::Staged(0));
        let object =
            Object { uid: 0, generation: 1, version, values, overriding: None, is_stuck: false };
        let mut world = World {
            steps: Vec::new(),
            object,
            revisions: Vec::new(),
            commits: Vec::new(),
            downtime: 0,
            system: System::new(),
            witness: Witness::default(),
            violation: None,
        };
        world.witness.on_spec(object, &world.system);
        world.commit((version, values));
        steps.iter().fold(world, |world, step| {
            let next = world.after(*step).unwrap();
            assert_eq!(next.violation, None, "after {:?}", next.steps);
            next
        })
    }

    pub(crate) fn is_unrecorded(&self) -> bool {
        self.witness.is_unrecorded
    }

    pub(crate) fn live(&self) -> u8 {
        self.system.live()
    }

    /// Returns `None` if the step is not possible. A new version has the number of the step, plus 1.
    pub(crate) fn after(&self, step: Step) -> Option<World> {
        let (mut next, number) = (self.clone(), self.steps.len() as u8 + 2);
        next.steps.push(step);
        next.witness.is_unrecorded = false;
        let Object { version, values, overriding, .. } = self.object;
        let (is_frozen, desired) = (self.system.is_frozen(), self.system.desired());
        let new = |fate| (Version(number, fate), Values::Staged(0));
        match step {
            Step::Upgrade(fate) => next.commit(new(fate)),
            Step::Guarded(fate) => {
                next.commit(new(fate));
                next.roll_back_on_failure()?;
            }
            Step::Unwaited(fate) => {
                next.commit(new(fate));
                next.revisions.last_mut()?.is_successful = true;
            }
            Step::SlowUpgrade => {
                next.commit(new(Fate::Good));
                next.revisions.last_mut()?.is_successful = false;
            }
            Step::GuardedHook => {
                next.revisions.push(Revision { chart: new(Fate::Good), is_successful: false });
                next.roll_back_on_failure()?;
            }
            Step::Downgrade | Step::GuardedDowngrade => {
                next.commits.push(self.older_chart()?);
                next.apply(self.older_chart()?, true);
                if step == Step::GuardedDowngrade {
                    next.roll_back_on_failure()?;
                }
            }
            Step::Patch => {
                next.store(Object { version: self.older_chart()?.0, ..self.object });
            }
            Step::Edit => {
                let Values::Staged(edits) = values else { return None };
                next.commit((version, Values::Staged(edits + 1)));
            }
            Step::Adopt => {
                let mut moves = self.system.moves().iter();
                let is_hotfix =
                    moves.any(|one| (one.version, one.author) == (desired, Author::Hotfix));
                (is_hotfix && desired != version.0).then_some(())?;
                next.commit((Version(desired, Fate::Good), Values::Immediate));
            }
            Step::GitRevert => next.commit(*self.commits.iter().nth_back(1)?),
            Step::Rerun => next.apply(*self.commits.last()?, false),
            Step::HelmRollback => next.apply(self.revisions.iter().nth_back(1)?.chart, false),
            Step::RollbackTo(number) => next.apply(self.distant(number)?, false),
            Step::StuckRollback(Some(number)) => next.apply(self.distant(number)?, true),
            Step::StuckRollback(None) => next.apply(self.revisions.iter().nth_back(1)?.chart, true),
            Step::Override => {
                let overriding = match overriding {
                    Some(_) => None,
                    None => Some(self.system.previous()?),
                };
                next.store(Object { overriding, ..self.object });
            }
            Step::Recreate => {
                if self.downtime == 0 {
                    next.system.delete_object();
                }
                next.store(Object { uid: self.object.uid + 1, overriding: None, ..self.object });
            }
            Step::Hotfix | Step::StagedHotfix | Step::ReleaseByHand if is_frozen => return None,
            Step::Hotfix | Step::StagedHotfix => {
                next.system.hotfix(number, step == Step::StagedHotfix);
                next.reconcile();
            }
            Step::ReleaseByHand => {
                (version.1 != Fate::Unpublished && self.live() != version.0).then_some(())?;
                next.system.hotfix(version.0, false);
                next.reconcile();
            }
            Step::Rollback => {
                self.system.previous()?;
                next.system.roll_back();
                next.reconcile();
            }
            Step::Freeze => {
                next.system.toggle_freeze();
                next.reconcile();
            }
            Step::Restart => {
                next.downtime = 2;
                next.system.stop_bridge();
            }
        }
        Some(next)
    }

    fn commit(&mut self, chart: Chart) {
        self.commits.push(chart);
        self.apply(chart, false);
    }

    /// Returns the chart of the preceding live version.
    fn older_chart(&self) -> Option<Chart> {
        let older = self.system.previous().filter(|older| *older != self.object.version.0)?;
        Some((Version(older, Fate::Good), Values::Staged(0)))
    }

    /// Returns a revision's chart, unless it is the current one, or the one that `helm rollback` takes anyway.
    fn distant(&self, number: u8) -> Option<Chart> {
        let number = usize::from(number);
        (number + 1 < self.revisions.len()).then(|| self.revisions[number - 1].chart)
    }

    /// Returns `None` if Helm has no successful revision.
    fn roll_back_on_failure(&mut self) -> Option<()> {
        if !self.revisions.last()?.is_successful {
            self.apply(self.revisions.iter().rfind(|one| one.is_successful)?.chart, false);
        }
        Some(())
    }

    /// Helm and Argo CD keep the override.
    fn apply(&mut self, chart: Chart, is_stuck: bool) {
        let (version, values) = chart;
        self.store(Object { version, values, is_stuck, ..self.object });
        let is_successful = self.downtime == 0 && self.system.is_ready();
        self.revisions.push(Revision { chart, is_successful });
    }

    fn store(&mut self, new: Object) {
        let spec = |one: Object| (one.uid, one.version, one.values, one.overriding);
        let old = std::mem::replace(&mut self.object, new);
        self.downtime = self.downtime.saturating_sub(1);
        if spec(old) != spec(new) {
            self.object.generation = if old.uid == new.uid { old.generation + 1 } else { 1 };
            self.witness.on_spec(self.object, &self.system);
        }
        self.reconcile();
    }

    fn reconcile(&mut self) {
        if self.downtime > 0 {
            return;
        }
        let start = self.system.moves().len();
        self.system.reconcile(self.object);
        let end = self.system.moves().len();
        let [restarted, emptied] =
            [true, false].map(|has_status| self.system.restarted(self.object, has_status));
        self.violation = (self.violation.or(self.witness.violation(&self.system, start)))
            .or((restarted.moves().len() > end).then_some(Property::SurvivesRestart))
            .or(brings_back(emptied.moves(), end).then_some(Property::StaysLeft));
    }
}
