//! Checks the bridge's core against a model, on every sequence of up to five steps.

mod model;
mod system;

use model::Model;
use system::System;

const STEPS_MAX: usize = 5;

/// The result of a version's release.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Good,
    FailsCanary,
    Unfinished,
    /// Its steps are invalid.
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
}

const STEPS: [Step; 11] = [
    Step::Upgrade(Fate::Good),
    Step::Upgrade(Fate::FailsCanary),
    Step::Upgrade(Fate::Unfinished),
    Step::Upgrade(Fate::Refused),
    Step::Upgrade(Fate::Unpublished),
    Step::Rerun,
    Step::Hotfix,
    Step::Freeze,
    Step::HelmRollback,
    Step::GitRevert,
    Step::Restart,
];

/// The object in the API server.
#[derive(Clone, Copy, Debug)]
struct Object {
    version: Version,
    generation: i64,
    revision: u32,
}

/// The state that an operator can observe.
#[derive(Debug, PartialEq)]
struct Outcome {
    /// Every version that the channel has named, in order, and whether it began on canaries.
    changes: Vec<(u8, bool)>,
    live: u8,
    is_frozen: bool,
    has_warning: bool,
}

#[derive(Clone)]
struct World {
    steps: Vec<Step>,
    /// Helm's stored manifests.
    revisions: Vec<Object>,
    /// The versions in Git, without repeats.
    commits: Vec<Version>,
    /// The number of Helm commands until the bridge runs again.
    downtime: u8,
    model: Model,
    system: System,
}

impl World {
    /// Returns `None` if the step is not possible.
    fn after(&self, step: Step) -> Option<World> {
        let (mut next, number) = (self.clone(), self.steps.len() as u8 + 2);
        next.steps.push(step);
        match step {
            Step::Upgrade(fate) => next.commit(Version(number, fate)),
            Step::GitRevert => next.commit(*self.commits.iter().nth_back(1)?),
            Step::Rerun => next.apply(*self.commits.last()?, None),
            Step::HelmRollback => {
                let stored = self.revisions.iter().nth_back(1)?;
                next.apply(stored.version, Some(stored.revision));
            }
            Step::Hotfix if self.model.outcome().is_frozen => return None,
            Step::Hotfix => {
                next.model.hotfix(number);
                next.system.hotfix(number);
            }
            Step::Freeze => {
                next.model.toggle_freeze();
                next.system.toggle_freeze();
            }
            Step::Restart => {
                next.downtime = 2;
                next.system.stop_bridge();
            }
        }
        next.reconcile();
        Some(next)
    }

    fn commit(&mut self, version: Version) {
        self.commits.push(version);
        self.apply(version, None);
    }

    fn apply(&mut self, version: Version, stored: Option<u32>) {
        let last = self.revisions.last();
        let generation =
            last.map_or(1, |last| last.generation + i64::from(last.version != version));
        let revision = stored.unwrap_or(self.revisions.len() as u32 + 1);
        self.revisions.push(Object { version, generation, revision });
        self.downtime = self.downtime.saturating_sub(1);
    }

    fn reconcile(&mut self) {
        if let (0, Some(object)) = (self.downtime, self.revisions.last()) {
            self.model.reconcile(*object);
            self.system.reconcile(*object);
            assert_eq!(self.system.outcome(), self.model.outcome(), "after {:?}", self.steps);
        }
    }

    /// Checks every continuation, and returns their number.
    fn explore(&self) -> usize {
        let steps = STEPS.iter().filter(|_| self.steps.len() < STEPS_MAX);
        steps.filter_map(|step| self.after(*step)).map(|next| 1 + next.explore()).sum()
    }
}

#[test]
fn the_bridge_follows_the_model_on_every_sequence() {
    let mut world = World {
        steps: Vec::new(),
        revisions: Vec::new(),
        commits: Vec::new(),
        downtime: 0,
        model: Model::default(),
        system: System::new(),
    };
    world.commit(Version(1, Fate::Good));
    world.reconcile();
    let count = world.explore();
    eprintln!("{count} sequences");
    assert!(count > 100_000, "{count}");
}
