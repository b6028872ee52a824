//! Fault injection: which nodes are hit, and what happens to the network, until faults stop.

use std::time::Duration;

use super::chance::Chance;
use super::schedule::{Fault, Strike};
use super::traffic::SOON;
use super::world::{Happening, World};

/// How late an end notices that it hears nothing any more.
const LATE: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(4));

impl World {
    /// A strike of the schedule. Whom it hits is in its dice, so that it hits the same ones in a shorter
    /// schedule.
    pub(super) fn strike(&mut self, place: usize) {
        self.expect_strike(place + 1);
        let Strike { fault, dice, .. } = self.strikes[place];
        if self.calm {
            return;
        }
        self.trace.fold(self.now, 18, fault as u64, 0);
        let dice = &mut Chance::new(dice, 0);
        let count = self.nodes.len();
        // Only machines that may fail alone.
        let steady = self.faults.steady.min(count - 1);
        let victim = steady + dice.below(count - steady);
        let other = dice.below(count);
        let struck = match fault {
            Fault::CutLinks => self.cut_links(dice),
            Fault::Partition => self.partition(dice),
            Fault::Crash if self.config.is_elastic => self.crash_controller(dice),
            Fault::Replace if self.config.is_elastic => self.replace_sidecar(dice),
            Fault::Crash => self.crash_some(victim, dice),
            Fault::Replace => self.replace(victim),
            Fault::Snapshot => self.take_snapshot(victim),
            Fault::Rewind => self.rewind(victim),
            Fault::Clone => self.clone_disk(other, victim),
            Fault::Rot => self.rot(victim, dice),
            Fault::FullDisk => self.fill_disk(victim),
            Fault::FailedSync => self.fail_next_sync(victim),
            Fault::Starve => self.starve(victim),
            Fault::JumpClock => self.jump_clock(victim, dice),
            Fault::CutSession => self.cut_session(dice),
            Fault::Flood => self.flood(victim),
            Fault::Lie => self.lie(victim, dice),
            Fault::Timer => self.fire(dice),
            Fault::Release => self.roll_out(false),
            Fault::Clash => self.release_twice(dice),
            Fault::Forget => self.coordinator.forget(dice),
            Fault::Stale => self.replay_stale(dice),
            Fault::Kill => self.switch_rule(other, dice),
            Fault::Play => {
                let up = (0..count).filter(|node| self.nodes[*node].is_up());
                up.collect::<Vec<_>>().into_iter().for_each(|node| self.read(node));
                true
            }
            Fault::Look => {
                self.look((victim, other));
                true
            }
            Fault::Lead => self.lead(other),
            Fault::LoseZone => self.isolate_zone(dice),
            Fault::LoseAllDisks => self.lose_all_disks(dice),
            Fault::RestartSidecar => self.restart_sidecar(dice),
            Fault::ReuseKey => self.reuse_key(other),
            Fault::Hang => self.hang_or_wake(),
        };
        if struck {
            self.counts.struck[fault as usize] += 1;
            self.trace.say(self.now, || format!("{fault:?} (strike {place})"));
        }
    }

    /// Breaks a few connections at once.
    fn cut_links(&mut self, dice: &mut Chance) -> bool {
        let count = self.nodes.len();
        for _ in 0..dice.between(1, 4) {
            let (one, other) = (dice.below(count), dice.below(count));
            if let Some(connection) = self.connection(one, other) {
                self.break_up(connection, [true; 2], SOON);
            }
        }
        true
    }

    /// Splits the fleet in two; connections across break within seconds.
    pub(super) fn partition(&mut self, dice: &mut Chance) -> bool {
        if self.network.is_split() {
            return false;
        }
        for node in 0..self.nodes.len() {
            self.network.side[node] = u8::from(dice.percent(40));
        }
        self.network.one_way = dice.percent(25);
        self.break_links_across();
        let lasts = dice.around(self.faults.partition_for);
        self.after(lasts, Happening::Heal);
        true
    }

    pub(super) fn break_links_across(&mut self) {
        let side = self.network.side.clone();
        self.trace.say(self.now, || format!("partition {side:?}"));
        self.counts.partitions += 1;
        let pairs = (0..side.len()).flat_map(|one| (0..one).map(move |other| (one, other)));
        for (one, other) in pairs {
            if self.network.apart(one, other)
                && let Some(connection) = self.connection(one, other)
            {
                let [first, second] = self.network.connections[connection].ends;
                let blocked = |from: usize, to: usize| self.network.blocked(from, to);
                let lost = [blocked(first.node, second.node), blocked(second.node, first.node)];
                self.break_up(connection, lost, LATE);
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.trace.say(self.now, || "partition heals".to_owned());
        self.network.side.fill(0);
        self.last_loss = self.now;
    }

    fn crash_some(&mut self, victim: usize, dice: &mut Chance) -> bool {
        // Now and then everybody at once: the disks are all that is left.
        let all = dice.percent(5);
        // The worst moment is in the middle of a write: wait for one, mostly.
        let (waits, of_files) = (!all && dice.percent(70), dice.percent(50));
        for index in 0..self.nodes.len() {
            let node = &mut self.nodes[index];
            if (!all && index != victim) || !node.is_up() || node.owes_writes(self.now) {
                continue;
            }
            if waits {
                node.ambushed = true;
                node.ambushed_files = of_files;
            } else {
                self.crash(index);
            }
        }
        true
    }
}
