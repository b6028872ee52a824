//! Canaries that go silent: because a site is cut off, or because the version takes their hosts down.

use std::ops::Range;
use std::time::Duration;

use super::host::is_reached;
use super::scenario::{Behavior, Disturbance, Regression, Scenario};
use super::{CONTROLLERS, GameRollout, SETTLING};
use crate::invariant::c9_games_healthy::HOST_FROZE;
use crate::sim::world::SimEvent;

/// The seeds in which a healthy version's rollout meets a network outage.
pub const PARTITION_SEEDS: Range<u64> = 7_000_000..8_000_000;
/// The seeds in which the version takes its canary hosts down.
pub const LOST_HOST_SEEDS: Range<u64> = 8_000_000..9_000_000;

const PARTITION: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(60));
/// Long enough for the host to be declared down.
const FREEZE: Duration = Duration::from_secs(30);
/// Longer than any rollout.
const OUT_OF_SERVICE: Duration = Duration::from_secs(3_600);

/// Returns the scenario of a seed in one of the two ranges.
pub(super) fn scenario(seed: u64, steady: Scenario) -> Option<Scenario> {
    if PARTITION_SEEDS.contains(&seed) {
        let site = [Disturbance::CanariesCutOff, Disturbance::ControllersCutOff][seed as usize % 2];
        let behavior = if seed & 4 == 0 { Behavior::Steady } else { Behavior::Matches };
        return Some(Scenario {
            behavior,
            disturbance: Some(site),
            has_pods: seed & 2 != 0,
            ..steady
        });
    }
    let loss =
        [Regression::HostDies, Regression::AgentDies, Regression::HostFreezes][seed as usize % 3];
    let has_pods = loss == Regression::HostDies && seed & 1 != 0;
    LOST_HOST_SEEDS.contains(&seed).then_some(Scenario {
        regression: Some(loss),
        has_pods,
        ..steady
    })
}

impl GameRollout {
    /// Starts the scenario's outage, if it is due. etcd stays with the controllers.
    pub(super) fn cut_off_site(&mut self) {
        let site = match self.scenario.disturbance {
            Some(Disturbance::CanariesCutOff) => CONTROLLERS..CONTROLLERS + self.canaries_count,
            Some(Disturbance::ControllersCutOff) => CONTROLLERS..self.games.len(),
            _ => return,
        };
        let world = &mut self.cluster.world;
        if self.disturbed_at.is_some_and(|at| is_reached(at, world.now))
            && !world.network.is_split()
        {
            world.network.side[site].fill(1);
            world.break_links_across();
            world.after(self.rng.duration(PARTITION), SimEvent::Heal);
            self.cluster.observer.coverage.count("site cut off");
        }
    }

    pub(super) fn take_down(&mut self, slot: usize, loss: Regression) {
        let now = self.cluster.world.now;
        if now < self.cluster.world.nodes[slot].paused_until.plus(FREEZE) {
            return;
        }
        if loss == Regression::HostFreezes {
            self.record_outage(slot, HOST_FROZE, None);
            return self.cluster.world.pause(slot, FREEZE);
        }
        self.record_outage(slot, "the host went down", None);
        self.cluster.observer.timeline.crashes.push(now);
        self.games[slot].clear();
        self.cluster.stop(slot, (loss == Regression::AgentDies).then_some(OUT_OF_SERVICE));
    }

    /// Counts how a rollback has treated the version. After one without a quarantine, replaces the dead hosts and
    /// releases the version again.
    pub(super) fn retry_after_loss(&mut self) {
        let Some(loss) = self.scenario.regression.filter(|one| one.takes_hosts_down()) else {
            return;
        };
        for attempt in 1..=2 {
            let Some(write) = self.cluster.observer.timeline.writes.last() else { return };
            let is_quarantined = !write.directive.quarantined.is_empty();
            let treatment = if is_quarantined { "quarantined" } else { "withdrawn" };
            self.cluster
                .observer
                .coverage
                .count(format!("{loss:?}, attempt {attempt}: {treatment}"));
            if is_quarantined || attempt == 2 {
                return;
            }
            for slot in self.cluster.slots() {
                if self.cluster.machines[slot].is_none() {
                    self.start_host(slot);
                } else {
                    self.cluster.start(slot);
                }
            }
            self.cluster.run_to(self.cluster.world.now.plus(FREEZE + SETTLING * 2));
            self.roll_out();
        }
    }
}
