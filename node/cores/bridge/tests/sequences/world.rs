//! Helm, Git, the API server and the people around a bridge.

use super::model::Model;
use super::properties::{Origin, Property, Witness};
use super::system::System;
use super::{Fate, MODELLED, Object, Step, Values, Version};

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
    /// The charts in Git, without repeats.
    commits: Vec<(Version, Values)>,
    has_argo: bool,
    /// The number of changes of the object until the bridge runs again.
    downtime: u8,
    system: System,
    witness: Witness,
    /// A bridge with the rules of 0.8, and their model, for as long as they can follow.
    released: Option<System>,
    model: Option<Model>,
    /// The last property that those rules have violated.
    pub(crate) violated_by_0_8: Option<Property>,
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
            },
            revisions: Vec::new(),
            commits: Vec::new(),
            has_argo: false,
            downtime: 0,
            system: System::new(true),
            witness: Witness::default(),
            released: Some(System::new(false)),
            model: Some(Model::default()),
            violated_by_0_8: None,
        };
        world.witness.on_spec(world.object, Origin::Creation);
        world.commit((version, values));
        world
    }

    pub(crate) fn after_all(steps: &[Step]) -> World {
        steps.iter().fold(World::new(), |world, step| world.after(*step).unwrap())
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
        next.model.take_if(|_| !MODELLED.contains(&step));
        let Object { version, values, overriding, .. } = self.object;
        let is_frozen = self.system.is_frozen();
        match step {
            Step::HelmRollback | Step::Guarded(_) | Step::MoveToArgo if self.has_argo => {
                return None;
            }
            Step::Upgrade(fate) => next.commit((Version(number, fate), Values::Staged(0))),
            Step::Guarded(fate) => {
                next.commit((Version(number, fate), Values::Staged(0)));
                if !next.revisions.last()?.is_successful {
                    next.roll_back(*next.revisions.iter().rfind(|one| one.is_successful)?);
                }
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
            Step::HelmRollback => next.roll_back(*self.revisions.iter().nth_back(1)?),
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
                next.model.iter_mut().for_each(|model| model.hotfix(number));
                next.each_system(|system| system.hotfix(number, step == Step::StagedHotfix));
                next.witness.on_person(Some(number));
            }
            Step::Rollback => {
                self.system.previous()?;
                next.each_system(System::roll_back);
                next.witness.on_person(None);
            }
            Step::ReleaseByHand => {
                next.each_system(|system| system.hotfix(version.0, false));
                next.witness.on_person(Some(version.0));
                next.reconcile();
            }
            Step::Freeze => {
                next.model.iter_mut().for_each(Model::toggle_freeze);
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
        self.released.iter_mut().chain([&mut self.system]).for_each(action);
    }

    fn commit(&mut self, chart: (Version, Values)) {
        self.commits.push(chart);
        self.upgrade(chart);
    }

    fn upgrade(&mut self, chart: (Version, Values)) {
        let rendered = if self.has_argo { 1 } else { self.revisions.len() as u32 + 1 };
        self.apply(chart, rendered, Origin::Upgrade);
    }

    fn roll_back(&mut self, to: Revision) {
        self.apply(to.chart, to.rendered, Origin::HelmRollback);
    }

    /// Helm and Argo CD keep the override.
    fn apply(&mut self, chart: (Version, Values), rendered: u32, origin: Origin) {
        let (version, values) = chart;
        self.store(Object { version, values, revision: rendered, ..self.object }, origin);
        let requested = self.object.overriding.unwrap_or(version.0);
        let is_successful = self.downtime == 0 && self.system.is_ready(requested);
        self.revisions.push(Revision { chart, rendered, is_successful });
    }

    fn store(&mut self, new: Object, origin: Origin) {
        let spec = |one: Object| (one.uid, one.version, one.values, one.overriding);
        let old = std::mem::replace(&mut self.object, new);
        self.downtime = self.downtime.saturating_sub(1);
        if spec(old) != spec(new) {
            self.object.generation = if old.uid == new.uid { old.generation + 1 } else { 1 };
            self.witness.on_spec(self.object, origin);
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
        assert_eq!(self.witness.violation(&self.system), None, "after {steps:?}");
        self.witness.on_reconciled(&self.system);

        let Some(released) = &self.released else { return };
        let (ours, theirs) = (self.system.outcome(), released.outcome());
        let violation = self.witness.violation(released);
        self.violated_by_0_8 = violation.or(self.violated_by_0_8);
        if let Some(model) = &mut self.model {
            model.reconcile(object);
            let expected = model.outcome();
            assert_eq!(theirs.changes, expected.changes, "0.8's rules, after {steps:?}");
            assert!(
                violation.is_some() || ours == expected,
                "after {steps:?}: {ours:?} {expected:?}"
            );
        }
        if (&ours.changes, ours.live) != (&theirs.changes, theirs.live) {
            assert!(violation.is_some(), "after {steps:?}: {ours:?}, but on 0.8 {theirs:?}");
            (self.released, self.model) = (None, None);
        }
    }
}
