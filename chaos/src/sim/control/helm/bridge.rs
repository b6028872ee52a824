//! A bridge's loops around `cairn_bridge`. Each change that it submits is a command in the timeline.

use std::time::Duration;

use cairn_bridge::{Action, Attempt, Report, Site, report};
use cairn_control::command::{ROLLBACK, breaking};
use cairn_types::channels::Step;

use super::{CHANNEL, NAMESPACE};
use crate::sim::control::Bug;
use crate::sim::control::client::{Intent, Request, policy_strategy};
use crate::sim::control::cluster::{Cluster, ProcessEvent};
use crate::timeline::{ProcessId, Purpose, wall_ms};

const POLL_PERIOD: Duration = Duration::from_secs(1);
/// More directives than one rollout has. Decoding the whole history at every poll of a rollout would dominate the run.
const ROLLOUT_STEPS_MAX: usize = 24;

/// In-memory state of a bridge, which starts and stops with its controller.
#[derive(Debug)]
pub(in crate::sim::control) struct Bridge {
    site: Site,
    task: Option<Task>,
}

/// The reconciliation of one generation of the object.
#[derive(Debug)]
struct Task {
    reason: String,
    attempt: Attempt,
    /// The channel's generation at which nothing was left to do. Polls are skipped until it changes.
    idle_at: Option<u64>,
}

impl Bridge {
    pub(in crate::sim::control) fn new() -> Bridge {
        Bridge { site: Site::new("east", NAMESPACE), task: None }
    }
}

impl Cluster {
    /// With a Helm release, about half of the controllers have a bridge.
    pub(in crate::sim::control) fn has_bridge(&self, slot: usize) -> bool {
        self.helm.is_some()
            && self.is_controller(slot)
            && slot != self.foreign_slot()
            && slot.is_multiple_of(2)
    }

    pub(in crate::sim::control) fn tick_bridge(&mut self, slot: usize) {
        let release = self.helm.as_ref().filter(|_| self.has_bridge(slot));
        let Some(holder) = release.map(|release| release.holder) else { return };
        self.schedule_on(POLL_PERIOD, slot, ProcessEvent::Bridge);
        if self.command_targets().contains(&slot) {
            for intent in [self.reconcile(slot), self.withdraw(slot)].into_iter().flatten() {
                self.run_command(slot, Request { holder, channel: CHANNEL, intent }, None);
            }
        }
    }

    /// Returns the change needed to reconcile the object.
    fn reconcile(&mut self, slot: usize) -> Option<Intent> {
        self.has_work(slot)?.then_some(())?;
        let digest = self.helm.as_ref()?.object.as_ref()?.target.digest;
        let mut node = self.node(slot)?;
        let (status, view) = (node.status(), node.channel(CHANNEL).ok()?);
        let is_published = node.core.replica().head(&digest).is_some()
            || view.versions.iter().chain(&view.line).any(|one| one.digest == digest);
        let (history, keeps_bad_fix) =
            (self.history(slot, usize::MAX)?, self.has(Bug::BadFixStaysLive));
        let (release, time_ms) = (self.helm.as_mut()?, wall_ms(self.world.now));
        let Bridge { site, task } = self.processes[slot].as_mut()?.bridge.as_mut()?;
        let (object, task) = (release.object.as_mut()?, task.as_mut()?);
        let (request, ledger) = (&object.request, &mut release.ledger);
        let is_due = task.attempt.is_due((request, ledger), site, &view, &status, time_ms).ok()?;
        ledger.mark_seen(&view);
        if !is_due {
            task.idle_at = Some(view.generation);
            return None;
        }
        let (policy, seed) = (policy_strategy(release.holder), self.rng.next() as u32);
        let change = match ledger.action(request, (&view, &history), &status).ok()? {
            Action::Undo(change) if !keeps_bad_fix => {
                self.observer.coverage.count("helm rollback undoes a release".to_owned());
                Ok(Some(*change))
            }
            Action::Undo(_) | Action::Stay => Ok(None),
            Action::Apply if is_published => {
                request.change(&view, &status, object.target.clone(), policy, seed)
            }
            Action::Apply => Err(Report::waiting("NotPublished", "it is not published")),
        };
        let outcome = match change {
            Ok(Some(change)) => {
                let author = site.author(&change, "helm", request, time_ms);
                return Some(Intent::Apply(Box::new(change), author));
            }
            Ok(None) => {
                task.attempt.on_no_change(&status);
                let progress = report((&view, &history), &status, &request.version);
                ledger.explain(progress, request, (&view, &history), &status)
            }
            Err(refusal) => refusal,
        };
        self.observer.coverage.count(format!("object {}", outcome.reason));
        None
    }

    /// Returns up to `count_max` of the channel's newest directives.
    fn history(&self, slot: usize, count_max: usize) -> Option<Vec<Step>> {
        Step::list(self.machines[slot].as_ref()?.history(CHANNEL).take(count_max)).ok()
    }

    /// Syncs the task's queue state with the object's status, and returns whether to poll the agent.
    fn has_work(&mut self, slot: usize) -> Option<bool> {
        let (release, process) = (self.helm.as_mut()?, self.processes[slot].as_mut()?);
        let object = release.object.as_mut()?;
        let directive = process.truth.directive(CHANNEL);
        let generation = directive.map_or(0, |one| one.generation);
        let (agent, Bridge { site, task }) = (process.id(), process.bridge.as_mut()?);
        site.observe(&object.request.origin);
        release.ledger.record(&object.request, CHANNEL);
        if object.queued_ms.is_none() {
            self.observer.timeline.revisions.last_mut()?.is_seen = true;
        }
        task.take_if(|task| task.reason != object.request.reason);
        let task = task.get_or_insert_with(|| Task {
            reason: object.request.reason.clone(),
            attempt: Attempt::new(*object.queued_ms.get_or_insert(wall_ms(self.world.now))),
            idle_at: None,
        });
        object.is_handled |= task.attempt.queued_ms().is_none();
        if object.is_handled {
            task.attempt.mark_handled();
        }
        Some(task.idle_at != Some(generation) && !self.is_proposing(agent, Purpose::Apply))
    }

    /// Notifies the bridge at `agent` that its request with this reason is committed.
    pub(in crate::sim::control) fn on_released(
        &mut self,
        agent: ProcessId,
        reason: &str,
        generation: u64,
    ) {
        let process = self.slot_of(agent).and_then(|slot| self.processes[slot].as_mut());
        let task = process.and_then(|process| process.bridge.as_mut()?.task.as_mut());
        if let Some(task) = task.filter(|task| task.reason == reason) {
            task.attempt.on_released(generation);
        }
    }

    /// Returns a rollback to the baseline, if the object no longer requests the running rollout.
    fn withdraw(&mut self, slot: usize) -> Option<Intent> {
        let truth = &self.processes[slot].as_ref()?.truth;
        truth.directive(CHANNEL)?.rollout.as_ref()?;
        if self.has(Bug::RolloutNotWithdrawn) || self.is_proposing(truth.process, Purpose::Withdraw)
        {
            return None;
        }
        let view = self.node(slot)?.channel(CHANNEL).ok()?;
        let history = self.history(slot, ROLLOUT_STEPS_MAX)?;
        let site = &self.processes[slot].as_ref()?.bridge.as_ref()?.site;
        let initiator = site.initiator(&view, &history)?;
        let requested =
            self.helm.as_ref()?.object.as_ref().map(|one| (CHANNEL, &*one.request.version));
        let (mut change, author) =
            site.withdrawal(&view, &initiator, requested, wall_ms(self.world.now))?;
        if breaking::is_unconfirmed(&view, &self.node(slot)?.status()) {
            return None;
        }
        if self.has(Bug::WithdrawalQuarantines) {
            change.writer = ROLLBACK;
        }
        Some(Intent::Withdraw(Box::new(change), author))
    }
}
