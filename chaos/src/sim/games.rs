//! Simulated staging, activation and game reads. Images (the files that games memory-map) are a cache that a
//! power failure can tear, so each is validated before it is mapped.

use std::time::Duration;

use cairn_core::{ActivationRecord, Input, StageFault};
use cairn_merkle::Digest;

use super::bugs::Bug;
use super::bundle::{self, StageError};
use super::coordinator::CHANNEL;
use super::world::{SimEvent, World};
use crate::history::Observation;

/// Bounds of the exponential backoff after a transient staging failure.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(16);

fn fault(code: &str, detail: impl Into<String>) -> StageFault {
    StageFault { code: code.to_owned(), detail: detail.into() }
}

impl World {
    pub(super) fn stage(&mut self, index: usize, channel: String, generation: u64, digest: Digest) {
        let (node, boot) = (index, self.nodes[index].boot);
        let delay = self.rng.duration(self.faults.stage_delay);
        self.after(delay, SimEvent::Staged { node, boot, channel, generation, digest });
    }

    pub(super) fn finish_staging(
        &mut self,
        index: usize,
        boot: u32,
        channel: String,
        generation: u64,
        digest: Digest,
    ) {
        if !self.nodes[index].is_running(boot) {
            return;
        }
        self.trace.fold(self.now, 7, index as u64, generation);
        let node = &self.nodes[index];
        let staged = bundle::stage(&node.disk, &digest);
        let result = match staged {
            _ if node.is_out_of_memory => Err((true, "no memory".to_owned())),
            Ok(()) => Ok(()),
            Err(StageError::Invalid(detail)) => Err((false, detail)),
            Err(StageError::Lost(lost)) => {
                let detail = format!("{} files are damaged", lost.len());
                if !self.has(Bug::DamagedCountsAsHeld) {
                    for digest in lost {
                        self.handle_gossip(index, cairn_gossip::Input::ContentLost { digest });
                    }
                }
                Err((true, detail))
            }
        };
        let result = match result {
            Ok(()) => {
                self.nodes[index].images.insert(digest, true);
                Ok(())
            }
            Err((true, _)) if !self.has(Bug::TransientFaultRejects) => {
                return self.retry_staging(index, channel, generation, digest);
            }
            Err((_, detail)) => Err(fault("smoke", detail)),
        };
        self.nodes[index].staging_failures = 0;
        self.handle(index, Input::Staged { channel, generation, digest, result });
    }

    /// Retries staging after a transient host failure, if the version is still the candidate.
    fn retry_staging(&mut self, index: usize, channel: String, generation: u64, digest: Digest) {
        let node = &mut self.nodes[index];
        let channels = node.agent.as_ref().map(|agent| agent.channels());
        let candidates = channels.iter().flatten().filter_map(|known| known.candidate.as_ref());
        let expected = (generation, digest);
        if !candidates.map(|one| (one.generation, one.digest)).any(|one| one == expected) {
            return;
        }
        let backoff = BACKOFF_MIN
            .saturating_mul(2_u32.saturating_pow(node.staging_failures))
            .min(BACKOFF_MAX);
        node.staging_failures += 1;
        let (node, boot) = (index, node.boot);
        self.after(backoff, SimEvent::Staged { node, boot, channel, generation, digest });
    }

    /// Activates a version atomically.
    pub(super) fn activate(&mut self, index: usize, channel: String, record: ActivationRecord) {
        let ActivationRecord { generation, digest, .. } = record;
        let serves_torn = self.has(Bug::TornImageIsServed);
        let node = &mut self.nodes[index];
        let is_torn = serves_torn && node.images.get(&digest) == Some(&false);
        // A torn image is rebuilt from its bundle.
        let intact = node.images.get(&digest) == Some(&true) || {
            let built = bundle::stage(&node.disk, &digest).is_ok();
            node.images.insert(digest, built);
            built
        };
        if !intact && !is_torn && !self.has(Bug::ActivateBeforeVerify) {
            let (node, boot) = (index, self.nodes[index].boot);
            let fault = fault("host.image", "it cannot be mapped");
            let input = Box::new(Input::ActivationFailed { channel, generation, fault });
            return self.after(Duration::ZERO, SimEvent::Completed { node, boot, input });
        }
        let swaps_twice = self.has(Bug::SwapInTwoSteps);
        let node = &mut self.nodes[index];
        node.live.insert(channel.clone(), (generation, digest));
        let (host, boot) = (node.host, node.boot);
        let image = if is_torn { Digest::of(b"a torn image") } else { digest };
        if swaps_twice && node.mapped.contains_key(&channel) {
            let (node, channel, digest) = (index, channel.clone(), image);
            let later = SimEvent::Mapped { node, boot, channel, digest };
            self.after(Duration::from_millis(5), later);
        } else {
            node.mapped.insert(channel.clone(), image);
        }
        self.counts.activated += 1;
        self.trace.fold(self.now, 5, index as u64, generation);
        // Gossip the status to every member, as the real shell does.
        let status = generation.to_le_bytes().to_vec();
        let input = Box::new(cairn_gossip::Input::SetStatus(status.into()).into());
        self.after(Duration::ZERO, SimEvent::Completed { node: index, boot, input });
        self.record(Observation::Activated {
            node: host,
            channel,
            generation,
            target: digest,
            intact,
        });
        let delay = Duration::from_micros(self.rng.between(0, 3_000));
        self.after(delay, SimEvent::Read { node: index, boot });
    }

    /// Records the permanent rejection of a candidate. The live version is unaffected.
    pub(super) fn record_rejection(
        &mut self,
        index: usize,
        channel: String,
        generation: u64,
        target: Digest,
    ) {
        self.counts.rejected += 1;
        if self.has(Bug::RejectionUnloads) {
            self.nodes[index].live.remove(&channel);
            self.nodes[index].mapped.remove(&channel);
        }
        let is_valid = self.coordinator.is_valid(&target);
        let node = self.nodes[index].host;
        self.record(Observation::Rejected { node, channel, generation, target, is_valid });
    }

    pub(super) fn record_game_read(&mut self, index: usize) {
        let node = &self.nodes[index];
        let recorded = node.live.get(CHANNEL).map(|(_, digest)| *digest);
        let mapped = node.mapped.get(CHANNEL).copied();
        let off = node.kills.iter().filter(|(_, (_, off))| *off).map(|(rule, _)| rule.clone());
        let read = Observation::Read {
            node: node.host,
            channel: CHANNEL.to_owned(),
            parts: recorded.into_iter().chain(mapped).collect(),
            off: off.collect(),
        };
        self.record(read);
    }
}
