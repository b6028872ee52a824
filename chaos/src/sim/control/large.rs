//! A staged rollout and a rollback on a large fleet of sidecars. The only fault is the death of the leader.
//!
//! A timeline of thousands of nodes would not fit into memory, so each result is compared with what the nodes serve.

use std::fmt;
use std::time::Duration;

use cairn_control::command::plan;
use cairn_gossip::{BundleRef, Step, Time};
use cairn_merkle::Digest;
use cairn_types::exit::Exit;

use super::client::{Intent, RULES, Request};
use super::cluster::{Cluster, Event};
use super::keys::Holder;
use super::process::Process;
use super::{CHANNELS, Config};
use crate::sim::config::Faults;
use crate::sim::rng::Rng;

const CONTROLLERS: usize = 3;
const CHANNEL: &str = CHANNELS[1];
/// Period over which the sidecars start.
const RAMP: Duration = Duration::from_secs(20);
const STAGE_MAX: Duration = Duration::from_secs(180);
const BAKE: Duration = Duration::from_secs(5);
pub(super) const ROLLBACK: Intent =
    Intent::Rollback { from: None, to: None, overrides: false, break_glass: false };

/// A completed stage of [`large`].
#[derive(Clone, Debug)]
pub struct Stage {
    pub name: &'static str,
    /// Duration in virtual time.
    pub elapsed: Duration,
    /// Mean bytes sent per node during the stage.
    pub sent_bytes: u64,
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} | {:.1} s, {} kB sent per node",
            self.name,
            self.elapsed.as_secs_f64(),
            self.sent_bytes / 1_000
        )
    }
}

/// Starts a fleet in three regions, releases a version, rolls another out in steps of 1 % and 25 %, and rolls back.
/// `completed` is called after each stage.
///
/// # Errors
/// A stage failed or timed out, or a command reported a success that was false.
pub fn large(seed: u64, nodes: u32, completed: &mut dyn FnMut(Stage)) -> Result<(), String> {
    let (mut cluster, first) = rolled_out(seed, nodes, None, completed)?;
    completed(cluster.command("rollback", ROLLBACK, &first)?);
    Ok(())
}

/// Like [`large`], with sidecars that can only dial out. The leader dies for good during the rollout, and a kill
/// follows the rollback.
///
/// # Errors
/// See [`large`].
pub fn large_behind_nat(
    seed: u64,
    nodes: u32,
    completed: &mut dyn FnMut(Stage),
) -> Result<(), String> {
    let config = Config { dial_out_from: Some(CONTROLLERS as u32), ..config(nodes) };
    let (mut cluster, [first, second]) = joined(seed, &config, None, completed)?;
    let leader = cluster.etcd.leader().and_then(|(process, _)| cluster.slot_of(process));
    let leader = leader.ok_or("no controller leads")?;
    let survivor = (leader + 1) % CONTROLLERS;
    cluster.publish(survivor, second.clone(), None);
    cluster.run_to(cluster.world.now.plus(BAKE));
    let commands_count = cluster.begin_command(survivor, staged(&second)?);
    cluster.run_until("first step", |cluster| {
        cluster.served().any(|digest| digest == Some(second.digest))
    })?;
    cluster.crash(leader, true);
    completed(cluster.end_command("staged rollout without its leader", commands_count, &second)?);

    let commands_count = cluster.begin_command(survivor, ROLLBACK);
    completed(cluster.end_command("rollback", commands_count, &first)?);
    let kill = Intent::Kill { rule: RULES[0], lasts_ms: None };
    let commands_count = cluster.begin_command(survivor, kill);
    completed(cluster.end_command("kill", commands_count, &first)?);
    let has_kill = |process: &Process| !process.truth.kills.is_empty();
    match cluster.processes.iter().flatten().all(has_kill) {
        true => Ok(()),
        false => Err("the kill succeeded before every node had it".to_owned()),
    }
}

/// Runs the stages of [`large`] before the rollback. Also returns the first version.
pub(super) fn rolled_out(
    seed: u64,
    nodes: u32,
    bug: Option<crate::sim::Bug>,
    completed: &mut dyn FnMut(Stage),
) -> Result<(Cluster, BundleRef), String> {
    let (mut cluster, [first, second]) = joined(seed, &config(nodes), bug, completed)?;
    completed(cluster.command("staged rollout", staged(&second)?, &second)?);
    Ok((cluster, first))
}

fn config(nodes: u32) -> Config {
    Config { nodes_max: nodes.max(CONTROLLERS as u32 + 1), ..Config::default() }
}

fn staged(target: &BundleRef) -> Result<Intent, String> {
    let strategy = plan::strategy(vec![Step::BasisPoints(100), Step::BasisPoints(2_500)], BAKE)
        .map_err(|failure| failure.message)?;
    Ok(Intent::Release { target: target.clone(), strategy: Some(strategy), watch: true })
}

/// Starts the fleet. Also returns the version that it serves, and another.
fn joined(
    seed: u64,
    config: &Config,
    bug: Option<crate::sim::Bug>,
    completed: &mut dyn FnMut(Stage),
) -> Result<(Cluster, [BundleRef; 2]), String> {
    let environment = Faults { ephemeral_from: CONTROLLERS, ..Faults::regions() };
    let mut cluster = Cluster::vacant(seed, config, environment, Rng::new(seed, 31));
    cluster.world.config.bug = bug;
    (cluster.budget_bytes, cluster.newest_max) = (u64::MAX, 16);
    cluster.slots().for_each(|slot| cluster.add_machine(slot));
    let [first, second] = [(); 2].map(|()| cluster.versions.build(CHANNEL, None, &mut cluster.rng));

    let release = Intent::Release { target: first.clone(), strategy: None, watch: false };
    cluster.run_until("controllers", |cluster| cluster.world.now > Time::from_millis(3_000))?;
    cluster.command("first release", release, &first)?;
    for slot in cluster.slots().skip(CONTROLLERS) {
        let delay = cluster.rng.duration((Duration::ZERO, RAMP));
        cluster.after(delay, Event::Start(slot));
    }
    completed(
        cluster.run_until("all have joined", |cluster| {
            cluster.has_joined() && cluster.serves(&first)
        })?,
    );
    Ok((cluster, [first, second]))
}

impl Cluster {
    /// Adds a controller, which starts at once, or a sidecar.
    fn add_machine(&mut self, slot: usize) {
        let is_controller = slot < CONTROLLERS;
        self.machines[slot] = Some(self.dedicated_machine(CHANNEL, is_controller));
        if is_controller {
            self.start(slot);
        }
    }

    /// Whether membership is complete on every node, and the controllers have every node's report.
    fn has_joined(&mut self) -> bool {
        let count = self.slots().len();
        let mut agents = self.world.nodes[..count].iter().map(|node| node.agent.as_ref());
        agents.all(|agent| agent.is_some_and(|agent| agent.replica().members().len() == count))
            && (0..CONTROLLERS).all(|slot| {
                let members =
                    self.node(slot).map(|mut node| node.status().members).unwrap_or_default();
                members.iter().filter(|member| member.alive && !member.channels.is_empty()).count()
                    == count - 1
            })
    }

    /// Returns the version that each running node serves.
    fn served(&self) -> impl Iterator<Item = Option<Digest>> {
        let running = self.processes.iter().flatten();
        running.map(|process| Some(process.host.serving.get(CHANNEL)?.digest))
    }

    /// Whether every running node serves a version.
    pub(super) fn serves(&self, version: &BundleRef) -> bool {
        self.served().all(|digest| digest == Some(version.digest))
    }

    /// Runs a command at the first controller. When it exits, every node must serve `expected`.
    pub(super) fn command(
        &mut self,
        name: &'static str,
        intent: Intent,
        expected: &BundleRef,
    ) -> Result<Stage, String> {
        let before = self.begin_command(0, intent);
        self.end_command(name, before, expected)
    }

    /// Returns the number of commands that have exited so far.
    fn begin_command(&mut self, slot: usize, intent: Intent) -> usize {
        let before = self.observer.timeline.commands.len();
        self.submit(slot, Request { holder: Holder::Admin, channel: CHANNEL, intent });
        before
    }

    fn end_command(
        &mut self,
        name: &'static str,
        before: usize,
        expected: &BundleRef,
    ) -> Result<Stage, String> {
        let stage =
            self.run_until(name, |cluster| cluster.observer.timeline.commands.len() > before)?;
        match self.observer.timeline.commands.last() {
            Some(command) if command.exit != Exit::Ok => Err(format!("{name}: {command}")),
            _ if !self.serves(expected) => {
                Err(format!("{name} succeeded before every node served {}", expected.version))
            }
            _ => Ok(stage),
        }
    }

    pub(super) fn run_until(
        &mut self,
        name: &'static str,
        is_done: impl Fn(&mut Cluster) -> bool,
    ) -> Result<Stage, String> {
        let sent = |cluster: &Cluster| {
            cluster.world.network.traffic.kinds.iter().map(|(_, bytes)| bytes).sum::<u64>()
        };
        let (started, sent_before) = (self.world.now, sent(self));
        while !is_done(self) {
            let (next_check, commands) = (
                self.world.now.plus(Duration::from_secs(1)),
                self.observer.timeline.commands.len(),
            );
            while self.world.now < next_check
                && self.observer.timeline.commands.len() == commands
                && self.step()
            {}
            if let Some(violation) = self.world.violations.first() {
                return Err(format!("{name}: {violation}"));
            }
            if self.world.done || self.world.now.since(started) > STAGE_MAX {
                return Err(format!("{name}: not done after {:?}", self.world.now.since(started)));
            }
        }
        let sent_bytes = (sent(self) - sent_before) / self.slots().len() as u64;
        Ok(Stage { name, elapsed: self.world.now.since(started), sent_bytes })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Runs for 20 s, and counts the polls of the node in `slot` that need a wake-up of their own.
    fn polls_between_ticks(cluster: &mut Cluster, slot: usize) -> usize {
        let (end, mut polls) = (cluster.world.now.plus(Duration::from_secs(20)), BTreeSet::new());
        while cluster.world.now < end && cluster.step() {
            let node = cluster.node(slot).unwrap();
            let is_between = |at: &Time| node.core.replica().next_tick(Time(at.0 - 1)) != *at;
            polls.extend(node.process.poll_at.filter(is_between));
        }
        polls.len()
    }

    #[test]
    fn control_plane_adds_no_wakeups_until_a_member_changes() {
        let config = Config { nodes_max: CONTROLLERS as u32 + 2, ..Config::default() };
        let mut cluster = Cluster::vacant(1, &config, Faults::regions(), Rng::new(1, 31));
        cluster.slots().for_each(|slot| cluster.add_machine(slot));
        cluster.start(CONTROLLERS);
        let target = cluster.versions.build(CHANNEL, None, &mut cluster.rng);
        let release = Intent::Release { target: target.clone(), strategy: None, watch: false };
        cluster.run_until("start", |cluster| cluster.world.now.as_millis() > 5_000).unwrap();
        cluster.command("release", release, &target).unwrap();
        cluster.run_until("rest", |cluster| cluster.world.now.as_millis() > 60_000).unwrap();

        assert_eq!(polls_between_ticks(&mut cluster, CONTROLLERS), 0);
        for slot in 0..CONTROLLERS {
            let node = cluster.node(slot).unwrap();
            assert!(!node.process.control.has_agenda(node.core));
        }
        cluster.start(CONTROLLERS + 1);
        assert_ne!(polls_between_ticks(&mut cluster, CONTROLLERS), 0);
    }
}
