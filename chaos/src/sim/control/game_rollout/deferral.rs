//! Hosts that have the new version but do not run it: their servers are busy, or their games are pinned.

use cairn_core::StageFault;
use cairn_core::files::{Action, Reload, Reloader};
use cairn_types::status::{RELOAD_FAILED_CODE, RELOAD_PENDING_CODE};

use super::scenario::Deferral;
use super::{CHANNEL, GameRollout};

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
            self.record_outage(slot, "the version was deferred", Some(now.plus(self.bake * 2)));
        }
        let is_busy = match deferral {
            Deferral::Pinned => false,
            Deferral::Busy | Deferral::BusyAndFailingOnce => is_canary && !is_over,
            Deferral::OneBusyHost => slot + 1 == self.games.len(),
            Deferral::PartlyBusy => true,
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
}
