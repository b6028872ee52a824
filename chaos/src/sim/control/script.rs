//! Scripted runs: the faults and commands of seeds that once failed, written out.
//!
//! Any change to a core alters every run, so a seed does not stay a regression test. A script does. Its seed only
//! chooses latencies and identities, and the invariants are checked as in a random run.

use std::time::Duration;

use cairn_control::command::plan;
use cairn_control::host::disk::Pace;
use cairn_gossip::{BundleRef, RolloutStrategy, Step};
use cairn_types::exit::Exit;

use super::client::{Intent, RULES, Request};
use super::cluster::{Cluster, SETTLE_PERIOD};
use super::keys::Holder;
use super::large::ROLLBACK;
use super::{CHANNELS, Config, faults};
use crate::invariant;
use crate::sim::Bug;
use crate::sim::rng::Rng;

const CHANNEL: &str = CHANNELS[1];
const SEEDS_COUNT: u64 = 3;

/// A fleet without random faults or commands. The controllers have the first slots.
pub(super) struct Script(pub(super) Cluster);

/// Plays a script on a new fleet for each seed, lets the fleet settle, and checks the invariants.
#[track_caller]
fn check(controllers_count: usize, agents_count: usize, play: impl Fn(&mut Script)) {
    for seed in 0..SEEDS_COUNT {
        let mut script = Script::start(seed, (controllers_count, agents_count), None);
        play(&mut script);
        script.wait(SETTLE_PERIOD);
        let mut report = script.0.into_report();
        report.violations.extend(invariant::check_control(&report.timeline));
        assert_eq!(report.violations, [], "seed {seed}");
    }
}

impl Script {
    pub(super) fn start(
        seed: u64,
        (controllers_count, agents_count): (usize, usize),
        bug: Option<Bug>,
    ) -> Script {
        let mut rng = Rng::new(seed, 31);
        let config = Config { verbose: true, ..Config::default() };
        let mut cluster = Cluster::vacant(seed, &config, faults::environment(&mut rng), rng);
        cluster.world.config.bug = bug;
        (cluster.budget_bytes, cluster.newest_max) = (u64::MAX, 16);
        let mut script = Script(cluster);
        for slot in 0..controllers_count + agents_count {
            script.add_host(slot, slot < controllers_count);
        }
        script.0.check_status();
        script.wait(Duration::from_secs(5));
        script
    }

    fn add_host(&mut self, slot: usize, is_controller: bool) {
        self.0.machines[slot] = Some(self.0.dedicated_machine(CHANNEL, is_controller));
        self.0.start_on_new_disk(slot);
    }

    pub(super) fn wait(&mut self, duration: Duration) {
        self.0.run_to(self.0.world.now.plus(duration));
    }

    /// Runs until `is_done` holds.
    #[track_caller]
    fn until(&mut self, is_done: impl Fn(&Cluster) -> bool) {
        let deadline = self.0.world.now.plus(SETTLE_PERIOD * 2);
        while !is_done(&self.0) {
            assert!(self.0.world.now < deadline && self.0.step(), "the condition never held");
            self.0.observe();
        }
    }

    /// Runs a command at the agent in `slot`, and returns its exit code.
    #[track_caller]
    fn run(&mut self, slot: usize, intent: Intent) -> Exit {
        self.await_exit(|cluster| cluster.submit(slot, request(intent)))
    }

    /// Calls `start`, and returns the exit code of the next command that ends.
    #[track_caller]
    fn await_exit(&mut self, start: impl FnOnce(&mut Cluster)) -> Exit {
        let index = self.0.observer.timeline.commands.len();
        start(&mut self.0);
        self.until(|cluster| cluster.observer.timeline.commands.len() > index);
        self.0.observer.timeline.commands[index].exit
    }

    /// Publishes a new version, and makes it live on all nodes.
    #[track_caller]
    fn release(&mut self) -> BundleRef {
        let target = self.0.versions.build(CHANNEL, None, &mut self.0.rng);
        let release = Intent::Release { target: target.clone(), strategy: None, watch: false };
        assert_eq!(self.run(0, release), Exit::Ok);
        target
    }

    /// Cuts off a host without games several times while all others bake. Returns whether the rollout
    /// completes, and the first controller has kept every other host as a member.
    fn rollout_survives_returns(&mut self, isolated: usize) -> bool {
        self.release();
        let target = self.0.versions.build(CHANNEL, None, &mut self.0.rng);
        let strategy =
            plan::strategy(vec![Step::BasisPoints(9_900)], Duration::from_secs(150)).ok();
        let rollout = Intent::Release { target: target.clone(), strategy, watch: false };
        assert_eq!(self.run(0, rollout), Exit::Ok);
        for absence in [18, 20, 22, 24] {
            self.0.world.network.side[isolated] = 1;
            self.0.world.break_links_across();
            self.wait(Duration::from_secs(absence));
            self.0.world.heal();
            let end = self.0.world.now.plus(Duration::from_secs(15));
            let keeps_members = |cluster: &Cluster| {
                let nodes = &cluster.world.nodes;
                let mut others =
                    cluster.running().into_iter().filter(|slot| ![0, isolated].contains(slot));
                nodes[0].agent.as_ref().is_some_and(|agent| {
                    others.all(|slot| agent.replica().member(&nodes[slot].own.node).is_some())
                })
            };
            self.until(|cluster| cluster.world.now >= end || !keeps_members(cluster));
            if !keeps_members(&self.0) {
                return false;
            }
        }
        self.wait(Duration::from_secs(180));
        self.0.serves(&target)
    }

    fn leader(&self) -> Option<usize> {
        self.0.slot_of(self.0.etcd.leader()?.0)
    }

    fn set_disk_hung(&mut self, slot: usize, is_hung: bool) {
        self.0.set_disk(slot, if is_hung { Pace::Hung } else { Pace::Working });
        self.wait(Duration::from_secs(10));
    }
}

fn request(intent: Intent) -> Request {
    Request { holder: Holder::Admin, channel: CHANNEL, intent }
}

/// C10. A channel's chain holds four directives, which the changes in between replace.
#[test]
fn a_rollback_that_is_retried_after_many_changes_goes_back_once() {
    check(2, 2, |script| {
        let [_, good, _] = [(); 3].map(|()| script.release());
        let writes_count = script.0.observer.timeline.writes.len();
        script.0.submit(1, request(ROLLBACK));
        script.until(|cluster| cluster.observer.timeline.writes.len() > writes_count);
        assert_eq!(script.await_exit(|cluster| cluster.crash(1, false)), Exit::Unreachable);
        let series = script.0.observer.timeline.commands.last().map(|command| command.series);

        script.wait(Duration::from_secs(30));
        for is_frozen in [true, false].repeat(3) {
            assert_eq!(script.run(0, Intent::Freeze(is_frozen)), Exit::Ok);
        }
        let retry = script.await_exit(|cluster| cluster.run_command(0, request(ROLLBACK), series));
        assert_eq!(retry, Exit::Ok);
        assert!(script.0.serves(&good));
    });
}

/// C10.
#[test]
fn repeated_commands_move_nothing() {
    check(1, 2, |script| {
        let release = |target| Intent::Release { target, strategy: None, watch: false };
        let [old, good, bad] = [(); 3].map(|()| script.release());
        assert_eq!(script.run(0, ROLLBACK), Exit::Ok);
        assert_eq!(script.run(0, ROLLBACK), Exit::Conflict);
        assert_eq!(script.run(0, release(old)), Exit::Conflict);
        let to = Some(bad);
        let back = Intent::Rollback { from: None, to, overrides: false, break_glass: false };
        assert_eq!(script.run(0, back), Exit::Usage);
        assert!(script.0.serves(&good));

        let canary = script.0.versions.build(CHANNEL, None, &mut script.0.rng);
        let strategy = plan::strategy(vec![Step::BasisPoints(5_000)], Duration::from_secs(5));
        let strategy = strategy.ok().map(|one| RolloutStrategy { paused: true, ..one });
        let staged = Intent::Release { target: canary.clone(), strategy, watch: false };
        assert_eq!(script.run(0, staged), Exit::Ok);
        assert_eq!(script.run(0, release(canary.clone())), Exit::Conflict);
        assert_eq!(script.run(0, Intent::Pause(false)), Exit::Ok);
        assert_eq!(script.run(0, release(canary.clone())), Exit::Ok);
        assert!(script.0.serves(&canary));
    });
}

/// C10. The controller can never fetch the rollback that it has missed, because its signer is revoked.
#[test]
fn a_freeze_at_an_outdated_controller_does_not_undo_a_rollback() {
    check(2, 2, |script| {
        let [good, _] = [(); 2].map(|()| script.release());
        script.0.world.network.side[1] = 1;
        script.0.world.break_links_across();
        script.wait(Duration::from_secs(30));
        script.run(0, ROLLBACK);
        script.0.keys.revoke(Holder::Admin, &[]);
        script.0.observer.mark_revoked(script.0.world.now, &script.0.keys);
        script.0.send_keys(0);
        script.0.send_keys(1);
        script.0.world.heal();
        script.wait(Duration::from_secs(30));
        assert_eq!(script.run(1, Intent::Freeze(true)), Exit::Usage);

        let release = Intent::Release { target: good.clone(), strategy: None, watch: false };
        assert_eq!(script.run(0, release), Exit::Ok);
        assert_eq!(script.run(1, Intent::Freeze(true)), Exit::Ok);
        assert!(script.0.serves(&good));
    });
}

/// C1. The backup is from the moment of the first release, before any host had joined.
#[test]
fn controllers_from_an_early_backup_wait_for_their_hosts() {
    check(1, 0, |script| {
        script.wait(Duration::from_secs(5));
        let target = script.0.versions.build(CHANNEL, None, &mut script.0.rng);
        script.0.submit(0, request(Intent::Release { target, strategy: None, watch: false }));
        script.until(|cluster| !cluster.observer.timeline.writes.is_empty());
        script.0.back_up();
        (1..3).for_each(|slot| script.add_host(slot, false));
        script.wait(Duration::from_secs(30));
        script.0.rebuild_controllers().unwrap();
        script.wait(Duration::from_secs(2));
        let kill = Intent::Kill { rule: RULES[0], lasts_ms: None };
        assert_eq!(script.run(script.0.controllers()[0], kill), Exit::Ok);
        let is_killed = |slot: usize| {
            script.0.processes[slot].as_ref().unwrap().truth.disables(CHANNEL, RULES[0])
        };
        assert!(is_killed(1) && is_killed(2));
    });
}

/// C3.
#[test]
fn a_restarted_leader_replaces_a_canary_without_waiting_for_new_hosts() {
    check(1, 6, |script| {
        script.release();
        let target = script.0.versions.build(CHANNEL, None, &mut script.0.rng);
        let strategy = plan::strategy(vec![Step::BasisPoints(2_000)], Duration::from_secs(10)).ok();
        let rollout = Intent::Release { target: target.clone(), strategy, watch: false };
        assert_eq!(script.run(0, rollout), Exit::Ok);
        script.0.leave(0, true);
        let is_canary = |slot: &usize| {
            script.0.processes[*slot].as_ref().unwrap().truth.serves(CHANNEL, &target.digest)
        };
        for canary in Vec::from_iter((1..7).filter(is_canary)) {
            script.0.leave(canary, false);
        }
        script.wait(Duration::from_secs(50));
        assert!(script.0.serves(&target));
    });
}

/// C9.
#[test]
fn a_host_that_returns_from_isolation_fails_no_canary() {
    check(2, 4, |script| assert!(script.rollout_survives_returns(1)));
    let fails =
        |seed| !Script::start(seed, (2, 4), Some(Bug::BelieveVerdicts)).rollout_survives_returns(1);
    assert!((0..SEEDS_COUNT).any(fails), "the script misses the seeded defect");
}

#[test]
fn a_leader_with_a_hung_disk_yields_only_to_a_controller_that_can_write() {
    check(2, 1, |script| {
        script.release();
        let first = script.leader().unwrap();
        script.set_disk_hung(first, true);
        assert_eq!(script.leader(), Some(1 - first));
        script.set_disk_hung(1 - first, true);
        assert!(script.leader().is_some());
        script.set_disk_hung(first, false);
        assert_eq!(script.leader(), Some(first));
        script.set_disk_hung(1 - first, false);
    });
}
