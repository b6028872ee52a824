//! From a staged version to what games on a machine read. Images are a cache that a power failure can
//! tear, so each is validated before it is mapped.

use std::time::Duration;

use cairn_core::{ActivationRecord, Input, StageFault};
use cairn_merkle::Digest;

use super::bugs::Bug;
use super::bundle::{self, Unstaged};
use super::coordinator::CHANNEL;
use super::world::{Happening, World};
use crate::history::Happened;

/// Pause before a machine that failed tries again; each further one doubles it.
const AGAIN_MIN: Duration = Duration::from_millis(250);
const AGAIN_MAX: Duration = Duration::from_secs(16);

fn fault(code: &str, detail: impl Into<String>) -> StageFault {
    StageFault { code: code.to_owned(), detail: detail.into() }
}

impl World {
    /// A node builds and tries a version.
    pub(super) fn stage(&mut self, index: usize, channel: String, generation: u64, digest: Digest) {
        let (node, life) = (index, self.nodes[index].life);
        let delay = self.chance.duration(self.faults.stage_delay);
        self.after(delay, Happening::Staged { node, life, channel, generation, digest });
    }

    pub(super) fn staged(
        &mut self,
        index: usize,
        life: u32,
        channel: String,
        generation: u64,
        digest: Digest,
    ) {
        if !self.nodes[index].lives(life) {
            return;
        }
        self.trace.fold(self.now, 7, index as u64, generation);
        let node = &self.nodes[index];
        let staged = bundle::stage(&node.disk, &digest);
        let result = match staged {
            _ if node.is_starved => Err((true, "no memory".to_owned())),
            Ok(()) => Ok(()),
            Err(Unstaged::Bad(detail)) => Err((false, detail)),
            Err(Unstaged::Lost(lost)) => {
                let detail = format!("{} files are damaged", lost.len());
                if !self.has(Bug::DamagedCountsAsHeld) {
                    for digest in lost {
                        self.tell(index, cairn_gossip::Input::ContentLost { digest });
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
            Err((true, _)) if !self.has(Bug::PassingFaultRejects) => {
                return self.stage_again(index, channel, generation, digest);
            }
            Err((_, detail)) => Err(fault("smoke", detail)),
        };
        self.nodes[index].failures = 0;
        self.handle(index, Input::Staged { channel, generation, digest, result });
    }

    /// The machine failed, not the version: nothing is said of it, unless the channel has gone on.
    fn stage_again(&mut self, index: usize, channel: String, generation: u64, digest: Digest) {
        let node = &mut self.nodes[index];
        let channels = node.agent.as_ref().map(|agent| agent.channels());
        let candidates = channels.iter().flatten().filter_map(|known| known.candidate.as_ref());
        let wanted = (generation, digest);
        if !candidates.map(|one| (one.generation, one.digest)).any(|one| one == wanted) {
            return;
        }
        let pause = AGAIN_MIN.saturating_mul(2_u32.saturating_pow(node.failures)).min(AGAIN_MAX);
        node.failures += 1;
        let (node, life) = (index, node.life);
        self.after(pause, Happening::Staged { node, life, channel, generation, digest });
    }

    /// A version goes live with one swap.
    pub(super) fn activate(&mut self, index: usize, channel: String, record: ActivationRecord) {
        let ActivationRecord { generation, digest, .. } = record;
        let serves_torn = self.has(Bug::TornImageIsServed);
        let node = &mut self.nodes[index];
        let is_torn = serves_torn && node.images.get(&digest) == Some(&false);
        // One that a power failure tore is made again from its bundle.
        let intact = node.images.get(&digest) == Some(&true) || {
            let built = bundle::stage(&node.disk, &digest).is_ok();
            node.images.insert(digest, built);
            built
        };
        if !intact && !is_torn && !self.has(Bug::ActivateBeforeVerify) {
            let (node, life) = (index, self.nodes[index].life);
            let fault = fault("host.image", "it cannot be mapped");
            let answer = Box::new(Input::ActivationFailed { channel, generation, fault });
            return self.after(Duration::ZERO, Happening::Answered { node, life, answer });
        }
        let swaps_twice = self.has(Bug::SwapInTwoSteps);
        let node = &mut self.nodes[index];
        node.live.insert(channel.clone(), (generation, digest));
        let (host, life) = (node.host, node.life);
        let shown = if is_torn { Digest::of(b"a torn image") } else { digest };
        if swaps_twice && node.mapped.contains_key(&channel) {
            let (node, channel, digest) = (index, channel.clone(), shown);
            let later = Happening::Mapped { node, life, channel, digest };
            self.after(Duration::from_millis(5), later);
        } else {
            node.mapped.insert(channel.clone(), shown);
        }
        self.counts.activated += 1;
        self.trace.fold(self.now, 5, index as u64, generation);
        // Passed on to every member, as the shell does for the fleet's overview.
        let said = generation.to_le_bytes().to_vec();
        let answer = Box::new(cairn_gossip::Input::SetStatus(said.into()).into());
        self.after(Duration::ZERO, Happening::Answered { node: index, life, answer });
        self.record(Happened::Activated {
            node: host,
            channel,
            generation,
            target: digest,
            intact,
        });
        let soon = Duration::from_micros(self.chance.between(0, 3_000));
        self.after(soon, Happening::Read { node: index, life });
    }

    /// A candidate failed for good; what is live stays.
    pub(super) fn rejected(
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
        let sound = self.coordinator.is_sound(&target);
        let node = self.nodes[index].host;
        self.record(Happened::Rejected { node, channel, generation, target, sound });
    }

    /// A game on this machine reads.
    pub(super) fn read(&mut self, index: usize) {
        let node = &self.nodes[index];
        let named = node.live.get(CHANNEL).map(|(_, digest)| *digest);
        let mapped = node.mapped.get(CHANNEL).copied();
        let off = node.kills.iter().filter(|(_, (_, off))| *off).map(|(rule, _)| rule.clone());
        let read = Happened::Read {
            node: node.host,
            channel: CHANNEL.to_owned(),
            parts: named.into_iter().chain(mapped).collect(),
            off: off.collect(),
        };
        self.record(read);
    }
}
