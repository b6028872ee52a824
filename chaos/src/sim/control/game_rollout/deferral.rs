//! Hosts that have the new version but do not run it: their servers are busy, their games are pinned, or their
//! files are edited.

use cairn_core::StageFault;
use cairn_core::files::{Action, Reload, Reloader};
use cairn_types::status::{RELOAD_FAILED_CODE, RELOAD_PENDING_CODE};

use super::host::is_reached;
use super::scenario::Deferral;
use super::{CHANNEL, CONTROLLERS, GameRollout};

impl GameRollout {
    /// Runs one frame of a host's pins and of its two instances.
    pub(super) fn apply_deferral(&mut self, slot: usize) {
        let Some(deferral) = self.scenario.deferral else { return };
        let (now, outage) =
            (self.cluster.world.now, self.cluster.observer.timeline.outages.first());
        let is_over = outage.and_then(|outage| outage.until).is_some_and(|until| until <= now);
        let is_canary =
            self.cluster.machines[slot].as_ref().is_some_and(|one| !one.labels.is_empty());
        let has_target = self.served_duration(slot).is_some();
        let is_first = has_target
            && outage.is_none()
            && !matches!(deferral, Deferral::OneBusyHost | Deferral::PartlyBusy);
        if is_first {
            let duration = match deferral {
                Deferral::EditedBeforeDeadline => self.bake * 9 / 10,
                _ => self.bake * 2,
            };
            self.record_outage(slot, "the version was deferred", Some(now.plus(duration)));
        }
        let is_busy = match deferral {
            Deferral::Pinned => false,
            Deferral::Busy | Deferral::BusyAndFailingOnce => is_canary && !is_over,
            Deferral::OneBusyHost => slot + 1 == self.games.len(),
            Deferral::PartlyBusy => true,
            Deferral::Edited | Deferral::EditedBeforeDeadline => {
                return self.scan_files(slot, slot == CONTROLLERS && has_target && !is_over);
            }
        };
        let Some(process) = &mut self.cluster.processes[slot] else { return };
        let (host, is_pinned) = (&mut process.host, deferral == Deferral::Pinned && !is_over);
        host.games.unused_version = is_pinned.then_some(self.target.digest);
        let Some(live) = host.serving.get(CHANNEL) else { return };
        let fault = |code: &str| StageFault { code: code.to_owned(), detail: "exit 1".to_owned() };
        let busy = (is_busy && has_target).then(|| Reload::Busy(fault(RELOAD_PENDING_CODE)));
        let other = match deferral {
            Deferral::BusyAndFailingOnce => {
                is_first.then(|| Reload::Failed(fault(RELOAD_FAILED_CODE)))
            }
            Deferral::PartlyBusy => None,
            _ => busy.clone(),
        };
        let results = [busy, other];
        host.instances.resize_with(results.len(), Reloader::default);
        let mut has_reloaded = false;
        for (instance, result) in host.instances.iter_mut().zip(results) {
            // Retries skip their backoff, so that a failure lasts for only one frame.
            let action = instance.on_activated(live, false);
            let action = action.or_else(|| instance.next_poll().and_then(|due| instance.poll(due)));
            if action == Some(Action::Swap) {
                instance.on_swapped(Ok(true), now);
                instance.on_reloaded(result.unwrap_or(Reload::Done), now);
                has_reloaded = true;
            }
        }
        if has_reloaded {
            self.cluster.report(slot);
        }
    }

    /// Records a host's edits, and restarts its agent when that is due.
    fn scan_files(&mut self, slot: usize, is_edited: bool) {
        let cluster = &mut self.cluster;
        let (Some(process), Some(machine)) =
            (&mut cluster.processes[slot], &mut cluster.machines[slot])
        else {
            return;
        };
        let Some(live) = process.host.serving.get(CHANNEL) else { return };
        let restarts = slot == CONTROLLERS && self.scenario.deferral == Some(Deferral::Edited);
        // A file that every server rewrites by itself must hold no step.
        let files = ["rewritten"].into_iter().chain(is_edited.then_some("edited"));
        machine.edits.begin(live.digest, true);
        machine.edits.observe(files.map(str::to_owned).collect(), true);
        if !is_edited {
            machine.edits.mark_repaired("edited");
        }
        if std::mem::replace(&mut process.host.edits, machine.edits.clone()) != machine.edits {
            cluster.report(slot);
        }
        // Once before the repair, and once after it.
        let Some(outage) = cluster.observer.timeline.outages.first() else { return };
        let times = [3, 5].map(|halves| outage.from.plus(self.bake * halves / 2));
        if restarts && times.iter().any(|at| is_reached(*at, cluster.world.now)) {
            cluster.leave(slot, true);
        }
    }
}
