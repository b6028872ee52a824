//! The host with backups, whose consumer relies on its stored cursor. Its directory is moved, restored from a copy, or
//! reverted to a disk snapshot, and an operator decides only if the consumer has been refused for a while.

use std::time::Duration;

use cairn_core::{Agent, Gap, Input, Verdict};
use cairn_gossip::id::starts;
use cairn_gossip::{Time, VersionVector};

use super::bugs::Bug;
use super::rng::Rng;
use super::world::World;
use crate::history::Observation;

/// The index of the host, and of its consumer.
const HOST: usize = 0;
/// The time after which an operator reacts to a refused consumer.
const OPERATOR_DELAY: Duration = Duration::from_secs(12);

#[derive(Debug, Default)]
pub(crate) struct Backups {
    /// The events that the consumer has acknowledged. A restore does not release the host from them.
    acked: VersionVector,
    /// Whether the host was restored, and its consumer has not had a session without a gap since.
    is_restored: bool,
    /// Whether that restore is one that the agent cannot detect by itself.
    is_snapshot: bool,
    has_been_restored: bool,
    copied_at: Time,
}

impl Backups {
    pub(super) fn on_acked(&mut self, consumer: usize, cursor: &VersionVector) {
        if consumer == HOST {
            self.acked.join(cursor);
        }
    }

    /// Records the start of a session, and returns whether a restore justifies its gap.
    pub(super) fn explains_gap(&mut self, consumer: usize, gap: Option<Gap>) -> bool {
        self.is_restored &= consumer != HOST || gap.is_some();
        consumer == HOST && self.is_restored
    }
}

impl World {
    pub(super) fn has_backups(&self) -> bool {
        self.faults.loses_disks && !self.config.has_disasters && self.config.epoch.is_none()
    }

    pub(super) fn is_backed_up(&self, node: usize) -> bool {
        node == HOST && self.has_backups()
    }

    fn has_met_peer(&self) -> bool {
        self.nodes[HOST]
            .agent
            .as_ref()
            .is_some_and(|agent| agent.replica().known_boots().is_compared)
    }

    /// Returns whether a game starts later than its agent. A snapshot's own backlog is served until a peer connects.
    pub(super) fn delays_game(&self, consumer: usize) -> bool {
        let Backups { is_restored, is_snapshot, .. } = self.backups;
        consumer == HOST && is_restored && is_snapshot && !self.has_met_peer()
    }

    /// Copies the directory of the running or stopped host, as a backup or to run on.
    pub(super) fn back_up_or_move(&mut self, rng: &mut Rng) -> bool {
        if !self.has_met_peer() || !self.consumers[HOST].is_streaming() {
            return false;
        }
        let moves = rng.percent(35);
        if moves || rng.percent(60) {
            self.crash(HOST);
            self.nodes[HOST].disk.is_stopped = rng.percent(80);
        }
        if moves {
            (self.nodes[HOST].disk.is_copy, self.backups.copied_at) = (true, self.now);
        }
        moves || self.take_snapshot(HOST)
    }

    /// Restores the backup, without telling the agent.
    pub(super) fn restore_host(&mut self, rng: &mut Rng) -> bool {
        if !self.rewind(HOST) {
            return false;
        }
        let (host, peers) = (&self.nodes[HOST], &self.nodes[HOST + 1..]);
        let known =
            Vec::from_iter(peers.iter().map(|peer| {
                Some(starts(peer.agent.as_ref()?.replica().status(&host.own.node)?.boot))
            }));
        let last = Some(host.disk.start_count);
        // The manual's limits: a snapshot needs a peer that knows a later run, and an earlier restore may hide that.
        let is_snapshot = !self.backups.has_been_restored
            && known.iter().all(|count| *count > last)
            && rng.percent(50);
        let is_detected = !is_snapshot && !self.has(Bug::CopyIsServed);
        let disk = &mut self.nodes[HOST].disk;
        // And a peer that has missed every later run takes the backup of a stopped agent for a move.
        (disk.is_copy, disk.is_stopped) = (is_detected, disk.is_stopped && !known.contains(&last));
        let acked = std::mem::take(&mut self.backups.acked);
        let (consumer, node) = (HOST as u32, self.nodes[HOST].host);
        self.record(Observation::Acked { consumer, node, cursor: acked.clone() });
        let copied_at = self.now;
        self.backups =
            Backups { acked, is_restored: true, is_snapshot, has_been_restored: true, copied_at };
        if is_snapshot {
            self.start(HOST);
        }
        true
    }

    /// Creates the file `restored`, once no peer has decided for a while.
    pub(super) fn declare_restore(&mut self) {
        let is_held = self.nodes[HOST].agent.as_ref().is_some_and(Agent::holds_cursors);
        if is_held
            && (self.faults_ended || self.now.since(self.backups.copied_at) >= OPERATOR_DELAY)
        {
            let verdict = if self.backups.is_restored { Verdict::Reset } else { Verdict::Keep };
            self.trace.log(self.now, || format!("the operator declares {verdict:?}"));
            self.handle(HOST, Input::DeclareRestore(verdict));
        }
    }
}
