//! Simulated staging, activation and health gates.

use std::time::Duration;

use cairn_core::{ActivationRecord, Input, StageFault};
use cairn_gossip::Time;
use cairn_merkle::Digest;

use super::cluster::{Cluster, ProcessEvent};
use super::process::Node;
use super::versions::Flaw;
use crate::timeline::{CanaryFailure, REPORT_LATENCY};

/// Minimum duration of a detectable gate failure: gates are sampled every 200 ms.
const GATE_SAMPLED: Duration = Duration::from_millis(250);
const BRIEF_FAILURE: Duration = Duration::from_millis(600);
/// The shortest downtime in which a node can be declared down: the suspicion timeout.
const DOWN_AFTER: Duration = Duration::from_secs(7);

impl Cluster {
    pub(super) fn stage(&mut self, slot: usize, channel: String, generation: u64, digest: Digest) {
        let is_cached = self.world.nodes[slot].images.contains_key(&digest);
        let (fastest, slowest) = self.world.faults.stage_delay;
        let delay = self.rng.duration((fastest, if is_cached { fastest } else { slowest }));
        self.schedule_on(delay, slot, ProcessEvent::Staged { channel, generation, digest });
    }

    pub(super) fn on_staged(
        &mut self,
        slot: usize,
        channel: String,
        generation: u64,
        digest: Digest,
    ) {
        self.world.nodes[slot].images.insert(digest, true);
        let result = match self.flaw(slot, &digest) {
            Some(Flaw::Rejected) => Err(StageFault {
                code: "stage.smoke".to_owned(),
                detail: "the smoke evaluation fails".to_owned(),
            }),
            _ => Ok(()),
        };
        let Some(Node { process, now, .. }) = self.node(slot) else { return };
        let staged = Input::Staged { channel, generation, digest, result };
        // A simulated fleet always has other machines to wait for.
        if let Some(staged) = process.barrier.pass(staged, true, now) {
            self.world.handle(slot, staged);
        }
    }

    fn flaw(&self, slot: usize, digest: &Digest) -> Option<Flaw> {
        self.versions.flaw(digest, &self.world.nodes[slot].own.node)
    }

    pub(super) fn activate(&mut self, slot: usize, channel: String, record: ActivationRecord) {
        let Some(process) = self.processes[slot].as_mut() else { return };
        let ActivationRecord { generation, digest, .. } = record;
        let line = format!(
            "{} serves {} at {generation} on {channel}",
            process.truth.name, record.version
        );
        if let Some(truth) = process.truth_mut(&channel) {
            truth.serving = Some((generation, digest));
            let desired = truth.directive.as_ref().map(|directive| directive.target.digest);
            if desired.is_some_and(|one| self.observer.timeline.is_lost(&one, self.world.now)) {
                self.observer.coverage.count("earlier version served in place of a lost one");
            }
        }
        let former = process.host.serving.insert(channel.clone(), record);
        if former.is_none_or(|former| former.digest != digest) {
            process.host.failing_until.remove(&channel);
            process.host.serving_since.insert(channel.clone(), self.world.now);
            let delay = self.millis(100, 3_000);
            self.schedule_on(delay, slot, ProcessEvent::GateFails { channel, digest });
        }
        self.log(line);
    }

    pub(super) fn on_rejected(&mut self, slot: usize, channel: &str, digest: Digest) {
        self.record_failure(slot, channel, digest, Flaw::Rejected);
    }

    /// Starts failing a health gate, if that is the served version's failure mode.
    pub(super) fn start_gate_failure(&mut self, slot: usize, channel: String, digest: Digest) {
        let (Some(flaw), Some(process), Some(machine)) =
            (self.flaw(slot, &digest), &mut self.processes[slot], &mut self.machines[slot])
        else {
            return;
        };
        if !process.truth.serves(&channel, &digest)
            || !(machine.failed_versions.insert(digest) || flaw == Flaw::FailsGate)
        {
            return;
        }
        let until = if flaw == Flaw::FailsBriefly {
            self.world.now.plus(BRIEF_FAILURE)
        } else {
            Time(u64::MAX)
        };
        process.host.failing_until.insert(channel.clone(), until);
        self.schedule_on(GATE_SAMPLED, slot, ProcessEvent::GateFailed { channel, digest });
    }

    pub(super) fn sample_gate_failure(&mut self, slot: usize, channel: &str, digest: Digest) {
        let (Some(flaw), Some(process)) = (self.flaw(slot, &digest), &self.processes[slot]) else {
            return;
        };
        if process.host.is_failing(channel, self.world.now)
            && self.record_failure(slot, channel, digest, flaw)
            && flaw == Flaw::FailsUntilRestart
        {
            let delay = self.rng.duration((REPORT_LATENCY / 2, REPORT_LATENCY * 2));
            self.schedule_on(delay, slot, ProcessEvent::Leave { restarts: true });
        }
    }

    /// Records a `node.down` gate failure that still counts after the canary returns: a long downtime, or a
    /// second crash. Only a rollout that tolerates failures continues with such a canary.
    pub(super) fn record_crash(&mut self, slot: usize, downtime: Option<Duration>) {
        let (Some(process), Some(machine), Some(downtime)) =
            (&self.processes[slot], &mut self.machines[slot], downtime)
        else {
            return;
        };
        let (at, node) = (self.world.now, &process.truth);
        for directive in node.channels.values().filter_map(|state| state.directive.clone()) {
            let is_tolerated = directive.rollout.as_ref().is_some_and(|rollout| {
                node.is_canary(&directive.channel, rollout)
                    && (rollout.gates.failing_max > 0 || rollout.limits.failing_share.is_some())
            });
            if is_tolerated
                && (!machine.canary_crashes.insert(directive.target.digest)
                    || downtime >= DOWN_AFTER)
            {
                let failure = CanaryFailure { at, process: node.process, node: node.id, directive };
                self.observer.timeline.failures.push(failure);
            }
        }
    }

    /// Records a failure if the node is a canary of this version, and returns whether it is.
    pub(super) fn record_failure(
        &mut self,
        slot: usize,
        channel: &str,
        digest: Digest,
        flaw: Flaw,
    ) -> bool {
        let Some(node) = self.processes[slot].as_ref().map(|process| &process.truth) else {
            return false;
        };
        let directive = node.served_channel(channel).and_then(|state| state.directive.clone());
        let Some(directive) = directive.filter(|directive| {
            directive.target.digest == digest
                && directive
                    .rollout
                    .as_ref()
                    .is_some_and(|rollout| node.is_canary(channel, rollout))
        }) else {
            return false;
        };
        let at = self.world.now;
        self.observer.log(at, format!("canary {} on {channel}: {flaw:?}", node.name));
        self.observer.coverage.count(format!("canary {flaw:?}"));
        let failure = CanaryFailure { at, process: node.process, node: node.id, directive };
        self.observer.timeline.failures.push(failure);
        true
    }
}
