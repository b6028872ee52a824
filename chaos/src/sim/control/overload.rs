//! A fleet that is paused, then slow, and then loses a tenth of its nodes.
//!
//! Only the data-plane cores are delayed. The controllers keep their sessions with etcd.

use std::time::Duration;

use super::cluster::Cluster;
use super::large::{ROLLBACK, Stage, rolled_out};
use crate::sim::Bug;

const PAUSE: Duration = Duration::from_secs(30);
const SLOW_FOR: Duration = Duration::from_secs(60);
/// The end of the slow period overlaps with the rollback by this much.
const OVERLAP: Duration = Duration::from_secs(15);
const REST: Duration = Duration::from_secs(30);

/// Returns the stages: at rest, paused, slow, rollback, recovery, at rest again, and loss of a tenth.
///
/// # Errors
/// A live node was declared down, a stage timed out, or the rollback failed or reported a false success.
pub fn overload(seed: u64, nodes: u32, bug: Option<Bug>) -> Result<[Stage; 7], String> {
    let (mut cluster, first) = rolled_out(seed, nodes, bug, &mut drop)?;
    let before = cluster.keep_members("at rest", REST)?;
    cluster.slots().for_each(|slot| cluster.world.pause(slot, PAUSE));
    let paused = cluster.keep_members("paused", PAUSE)?;
    let until = cluster.world.now.plus(SLOW_FOR);
    cluster.slots().for_each(|slot| cluster.world.slow_down(slot, until));
    let slow = cluster.keep_members("slow", SLOW_FOR.saturating_sub(OVERLAP))?;
    let rollback = cluster.command("rollback", ROLLBACK, &first)?;
    let recovery = cluster.keep_members("recovery", until.since(cluster.world.now) + REST)?;
    let after = cluster.keep_members("at rest again", REST)?;

    // The lost hosts keep their connections open, as after a power failure.
    let survivors = cluster.slots().len() * 9 / 10;
    cluster
        .slots()
        .skip(survivors)
        .for_each(|slot| cluster.world.pause(slot, Duration::from_secs(3_600)));
    let loss = cluster
        .run_until("loss of a tenth", |cluster| cluster.first_nodes_know_as_many(survivors))?;
    Ok([before, paused, slow, rollback, recovery, after, loss])
}

impl Cluster {
    /// Runs for `duration`, and checks every second that all member lists are complete.
    fn keep_members(&mut self, name: &'static str, duration: Duration) -> Result<Stage, String> {
        let (end, count) = (self.world.now.plus(duration), self.slots().len());
        let stage = self.run_until(name, |cluster| {
            cluster.world.now >= end || !cluster.first_nodes_know_as_many(count)
        })?;
        match self.first_nodes_know_as_many(count) {
            true => Ok(stage),
            false => Err(format!("{name}: a live node was declared down")),
        }
    }

    /// Whether each of the first `count` nodes has `count` members, including itself.
    fn first_nodes_know_as_many(&self, count: usize) -> bool {
        let mut agents = self.world.nodes[..count].iter().map(|node| node.agent.as_ref());
        agents.all(|agent| agent.is_some_and(|agent| agent.replica().others_count() + 1 == count))
    }
}
