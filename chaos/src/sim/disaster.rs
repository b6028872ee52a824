//! Faults that destroy every copy of some events: the loss of a zone, and of every disk.

use std::time::Duration;

use cairn_gossip::{Input, Time, VersionVector};

use super::disk::Disk;
use super::machine::LOSS_INTERVAL;
use super::node::Node;
use super::rng::Rng;
use super::trust::{node_key, sign_epoch};
use super::world::{SimEvent, World};
use crate::history::Observation;

/// The time between two restarts of a publisher in a zone that is about to fail.
const RESTART_PERIOD: Duration = Duration::from_secs(4);
/// Longer than nodes wait for missing events, and than new nodes wait for a silent seed.
const OUTAGE: Duration = Duration::from_secs(130);

/// The node that [`Fault::JoinBehind`](super::Fault::JoinBehind) isolates. It is a seed of the last node.
pub(super) const CONTROLLER: usize = 0;
/// The time for which it hears nobody, and then only the new sidecar. The manual gives former peers 15 s.
const SILENCE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(14));
const HEAD_START: (Duration, Duration) = (Duration::from_secs(4), Duration::from_secs(7));

/// The remaining steps of a zone failure.
#[derive(Clone, Copy, Debug)]
pub(super) struct ZoneFailure {
    /// The zone's nodes have indexes of this parity.
    zone: usize,
    restarts_left: u64,
}

impl World {
    fn may_lose_disks(&self) -> bool {
        !self.network.is_split() && self.now.since(self.last_loss) >= LOSS_INTERVAL
    }

    /// Partitions a zone. A publisher there restarts a few times, and then the whole zone fails.
    pub(super) fn isolate_zone(&mut self, rng: &mut Rng) -> bool {
        if !self.may_lose_disks() {
            return false;
        }
        let failure = ZoneFailure { zone: rng.below(2), restarts_left: rng.between(0, 6) };
        for (index, side) in self.network.side.iter_mut().enumerate() {
            *side = u8::from(index % 2 == failure.zone);
        }
        (self.network.one_way, self.timers.etcd_side) = (false, u8::from(rng.percent(50)));
        self.break_links_across();
        self.send_consumer_to(failure.zone + 2);
        self.after(rng.around(RESTART_PERIOD), SimEvent::ZoneFails(failure));
        true
    }

    pub(super) fn continue_zone_failure(
        &mut self,
        ZoneFailure { zone, restarts_left }: ZoneFailure,
    ) {
        if self.faults_ended {
            return;
        }
        if let Some(restarts_left) = restarts_left.checked_sub(1) {
            self.stop(zone);
            self.start(zone);
            self.wake_publisher_in(zone, Duration::ZERO);
            let rest = ZoneFailure { zone, restarts_left };
            return self.after(RESTART_PERIOD, SimEvent::ZoneFails(rest));
        }
        let nodes: Vec<usize> = (zone..self.nodes.len()).step_by(2).collect();
        if !self.faults.has_outages {
            self.destroy(&nodes);
            return self.heal();
        }
        if self.rng.percent(50) {
            // The replacements reach only each other.
            self.destroy(&nodes);
            // Only while faults last: a later consumer would subscribe with recent events in transit.
            if self.now.plus(OUTAGE / 2) < Time::ZERO.plus(self.config.duration) {
                self.add_successor(zone, None);
            }
        } else {
            self.timers.etcd_side = 0;
            for node in nodes {
                self.stop(node);
                self.after(OUTAGE, SimEvent::Restart { node });
            }
        }
        self.after(OUTAGE, SimEvent::Heal);
    }

    /// Replaces every node. Only etcd and the games survive.
    pub(super) fn lose_all_disks(&mut self, rng: &mut Rng) -> bool {
        let applies = self.may_lose_disks();
        if applies {
            self.last_loss = self.now;
            self.destroy(&(0..self.nodes.len()).collect::<Vec<_>>());
            self.add_successor(rng.below(self.nodes.len()), None);
        }
        applies
    }

    pub(super) fn isolate_controller(&mut self, rng: &mut Rng) -> bool {
        let applies = self.may_lose_disks();
        if applies {
            (self.network.side[CONTROLLER], self.network.one_way) = (1, false);
            self.timers.etcd_side = 0;
            self.break_links_across();
            // One that has just started would end its wait during the silence, which the manual allows.
            let Node { agent, boot, .. } = &self.nodes[CONTROLLER];
            let has_joined = agent.as_ref().is_some_and(|agent| agent.replica().has_join_point());
            let boot = (rng.percent(40) && has_joined).then_some(*boot);
            self.after(rng.duration(SILENCE), SimEvent::SidecarJoins { boot });
        }
        applies
    }

    /// Replaces a pod on the isolated controller's side. Its game must get no event that the other side has.
    pub(super) fn join_isolated_controller(&mut self, boot: Option<u32>) {
        if self.faults_ended {
            return;
        }
        if !boot.is_some_and(|boot| self.nodes[CONTROLLER].is_running(boot)) {
            self.stop(CONTROLLER);
            self.start(CONTROLLER);
        }
        let sidecar = self.nodes.len() - 1;
        let logs: Vec<_> = self.nodes[1..sidecar].iter().map(|node| node.disk.events()).collect();
        let common = logs[0].iter().map(|(stream, seq)| {
            (*stream, logs.iter().map(|log| log.get(stream)).fold(*seq, u64::min))
        });
        let common = common.filter(|(_, seq)| *seq > 0).collect();
        self.destroy(&[sidecar]);
        self.network.side[sidecar] = 1;
        self.start(sidecar);
        self.add_successor(sidecar, Some(common));
        let head_start = self.rng.duration(HEAD_START);
        self.after(head_start, SimEvent::Heal);
        self.network.whole_until = self.now.plus(LOSS_INTERVAL);
    }

    /// Restarts a sidecar at once, with or without its disk, while its game publishes.
    pub(super) fn restart_sidecar(&mut self, rng: &mut Rng) -> bool {
        let node = self.nodes.len() - 1 - rng.below(2);
        if self.is_ephemeral(node) {
            self.wake_publisher_in(node, Duration::ZERO);
            let after = rng.duration((Duration::ZERO, self.faults.latency.1 * 4));
            self.after(after, SimEvent::SidecarFails { node, loses_disk: rng.percent(50) });
        }
        self.is_ephemeral(node)
    }

    pub(super) fn fail_sidecar(&mut self, node: usize, loses_disk: bool) {
        if self.faults_ended {
            return;
        }
        if loses_disk {
            self.destroy(&[node])
        } else {
            self.stop(node)
        }
        self.start(node);
        self.wake_publisher_in(node, Duration::ZERO);
    }

    fn stop(&mut self, node: usize) {
        if self.nodes[node].is_up() {
            self.fail(node);
        }
    }

    /// Gives these nodes empty disks, and records the events that no other disk has.
    fn destroy(&mut self, nodes: &[usize]) {
        let (mut lost, mut surviving) = (VersionVector::new(), VersionVector::new());
        for &node in nodes {
            self.stop(node);
            lost.join(&self.nodes[node].disk.events());
            self.last_host += 1;
            self.counts.replaced += 1;
            self.nodes[node]
                .replace_disk(Disk::new(node_key(self.seed, self.last_host)), self.last_host);
            self.publishers[node].change_agent();
            let downtime = self.rng.around(self.faults.down_for);
            self.after(downtime, SimEvent::Restart { node });
        }
        self.nodes.iter().for_each(|node| surviving.join(&node.disk.events()));
        self.record(Observation::Destroyed { events: lost.missing_from(&surviving) });
    }

    /// Loads the epoch from etcd into a controller that has just started.
    pub(super) fn restore_epoch(&mut self, node: usize) {
        let epoch = self.coordinator.epoch;
        if self.config.has_disasters && !self.is_ephemeral(node) && epoch.number > 0 {
            self.handle_gossip(node, Input::Notice(sign_epoch(epoch)));
        }
    }
}
