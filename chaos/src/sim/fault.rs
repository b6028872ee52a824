//! Fault injection: victim selection, crashes and network faults.

use std::time::Duration;

use super::rng::Rng;
use super::schedule::{Fault, InjectedFault};
use super::traffic::RESET_DELAY;
use super::world::{SimEvent, World};

/// Delay before an endpoint detects that its connection has gone silent.
const SILENCE_DELAY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(4));
/// The silence after which the agent closes a connection.
const LINK_TIMEOUT: (Duration, Duration) = (Duration::from_secs(48), Duration::from_secs(60));
const ISOLATION: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(30));

impl World {
    /// Injects a scheduled fault. Its own seed selects the victims, so shrinking preserves them.
    pub(super) fn inject(&mut self, index: usize) {
        self.schedule_injection(index + 1);
        let InjectedFault { fault, seed, .. } = self.injections[index];
        if self.faults_ended {
            return;
        }
        self.trace.fold(self.now, 18, fault as u64, 0);
        let rng = &mut Rng::new(seed, 0);
        let count = self.nodes.len();
        let victims = self.victims();
        let victim = victims[rng.below(victims.len())];
        let other = rng.below(count);
        let applied = match fault {
            Fault::CutLinks => self.cut_links(rng),
            Fault::Partition => self.partition(rng),
            Fault::Isolate if seed.is_multiple_of(3) => self.forget_links(victim),
            Fault::Isolate => self.isolate(victim, rng),
            Fault::HungDisk => self.hang_disk(victim),
            Fault::Crash if self.config.is_elastic => self.crash_controller(rng),
            Fault::Replace if self.config.is_elastic => self.replace_sidecar(rng),
            Fault::Crash => self.crash_some(victim, rng),
            Fault::Snapshot if self.has_backups() && rng.percent(50) => self.back_up_or_move(rng),
            Fault::Rewind if self.is_backed_up(victim) || self.has_backups() && rng.percent(50) => {
                self.restore_host(rng)
            }
            // Its consumer would lose its cursor. A clone that starts first would pass for a later run.
            Fault::Replace | Fault::Snapshot | Fault::Clone if self.is_backed_up(victim) => false,
            Fault::Clone if self.is_backed_up(other) => false,
            Fault::Replace => self.replace(victim),
            Fault::Snapshot => self.take_snapshot(victim),
            Fault::Rewind => self.rewind(victim),
            Fault::Clone => self.clone_disk(other, victim, rng),
            Fault::BitRot => self.corrupt_file(victim, rng),
            Fault::FullDisk => self.fill_disk(victim),
            Fault::FailedSync => self.fail_next_sync(victim),
            Fault::OutOfMemory => self.exhaust_memory(victim),
            Fault::JumpClock => self.jump_clock(victim, rng),
            Fault::CutSession => self.cut_session(rng),
            Fault::Flood => self.flood(victim),
            Fault::Forgery => self.send_forgery(victim, rng),
            Fault::Timer => self.fire_timer(rng),
            Fault::Release => self.roll_out(false),
            Fault::ConcurrentRelease => self.release_concurrently(rng),
            Fault::RestoreBackup => self.coordinator.restore_backup(rng),
            Fault::Stale => self.replay_stale(rng),
            Fault::Kill => self.toggle_kill(other, rng),
            Fault::GameRead => {
                let up = (0..count).filter(|node| self.nodes[*node].is_up());
                up.collect::<Vec<_>>().into_iter().for_each(|node| self.record_game_read(node));
                true
            }
            Fault::Inspect => {
                self.inspect((victim, other));
                true
            }
            Fault::AdvanceEpoch => self.advance_epoch(other),
            Fault::LoseZone => self.isolate_zone(rng),
            Fault::LoseAllDisks => self.lose_all_disks(rng),
            Fault::RestartSidecar => self.restart_sidecar(rng),
            Fault::ReuseKey => self.reuse_key(other),
            Fault::Hang => self.hang_or_wake(),
            Fault::JoinBehind => self.isolate_controller(rng),
        };
        if applied {
            self.counts.injected[fault as usize] += 1;
            self.trace.log(self.now, || format!("{fault:?} (fault {index})"));
        }
    }

    /// Returns the nodes that can fail individually, and at least one.
    pub(super) fn victims(&self) -> Vec<usize> {
        let count = self.nodes.len();
        let unstable = self.faults.stable_nodes.min(count - 1)..count;
        Vec::from_iter(unstable.filter(|node| self.nodes[*node].offline_until <= self.now))
    }

    /// Breaks a few connections at once.
    fn cut_links(&mut self, rng: &mut Rng) -> bool {
        let count = self.nodes.len();
        for _ in 0..rng.between(1, 4) {
            let (one, other) = (rng.below(count), rng.below(count));
            if let Some(connection) = self.connection(one, other) {
                self.disconnect(connection, [true; 2], RESET_DELAY);
            }
        }
        true
    }

    /// A node's connections go silent, and new ones work at once.
    fn forget_links(&mut self, node: usize) -> bool {
        for other in 0..self.nodes.len() {
            if let Some(connection) = self.connection(node, other) {
                self.disconnect(connection, [true; 2], LINK_TIMEOUT);
            }
        }
        true
    }

    /// Splits the fleet in two. Connections across the partition break within seconds.
    pub(super) fn partition(&mut self, rng: &mut Rng) -> bool {
        if self.network.is_split() || self.now < self.network.whole_until {
            return false;
        }
        for node in 0..self.nodes.len() {
            self.network.side[node] = u8::from(rng.percent(40));
        }
        self.network.one_way = rng.percent(25);
        self.break_links_across();
        let duration = rng.around(self.faults.partition_for);
        self.after(duration, SimEvent::Heal);
        true
    }

    /// Cuts off one node for long enough that it declares all others down.
    pub(super) fn isolate(&mut self, node: usize, rng: &mut Rng) -> bool {
        if self.network.is_split() {
            return false;
        }
        self.network.side[node] = 1;
        self.network.one_way = false;
        self.break_links_across();
        self.after(rng.duration(ISOLATION), SimEvent::Heal);
        true
    }

    pub(super) fn break_links_across(&mut self) {
        let side = self.network.side.clone();
        self.trace.log(self.now, || format!("partition {side:?}"));
        self.counts.partitions += 1;
        let pairs = (0..side.len()).flat_map(|one| (0..one).map(move |other| (one, other)));
        for (one, other) in pairs {
            if self.network.is_separated(one, other)
                && let Some(connection) = self.connection(one, other)
            {
                let [first, second] = self.network.connections[connection].ends;
                let blocked = |from: usize, to: usize| self.network.is_blocked(from, to);
                let lost = [blocked(first.node, second.node), blocked(second.node, first.node)];
                self.disconnect(connection, lost, SILENCE_DELAY);
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.trace.log(self.now, || "partition heals".to_owned());
        self.network.side.fill(0);
        self.last_loss = self.now;
    }

    fn crash_some(&mut self, victim: usize, rng: &mut Rng) -> bool {
        // Occasionally crash all nodes at once, so that only the disks survive.
        let all = rng.percent(5);
        // Usually defer the crash to the worst moment: the middle of a write.
        let (waits, in_file_write) = (!all && rng.percent(70), rng.percent(50));
        for index in 0..self.nodes.len() {
            let node = &mut self.nodes[index];
            if (!all && index != victim) || !node.is_up() || node.has_blocked_writes(self.now) {
                continue;
            }
            if waits {
                node.crash_on_write = true;
                node.crash_on_file = in_file_write;
            } else {
                self.crash(index);
            }
        }
        true
    }
}
