//! The workload: the commands that operators and bridges run.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_control::command::plan;
use cairn_gossip::{BundleRef, Directive, RolloutStrategy, Step, Time};

use super::CHANNELS;
use super::client::{Intent, RULES, Request};
use super::cluster::{Cluster, Event};
use super::keys::Holder;
use super::large::ROLLBACK;
use super::lifecycle::{LABEL, ZONES};
use super::versions::Flaw;
use crate::sim::rng::Rng;
use crate::timeline::EtcdHealth;

pub(super) const OPERATORS: [Holder; 3] = [Holder::Admin, Holder::Operator, Holder::ScopedOperator];
pub(super) const BRIDGES: [Holder; 2] = [Holder::StagedBridge, Holder::DirectBridge];
const FLAWS: [Flaw; 5] = [
    Flaw::Rejected,
    Flaw::FailsGate,
    Flaw::FailsBriefly,
    Flaw::FailsUntilRestart,
    Flaw::FailsUntilRestart,
];
/// The channel of most kills, so that they collide.
const KILL_CHANNEL: &str = CHANNELS[1];

/// The mix of commands in one run.
#[derive(Debug)]
pub(super) struct Workload {
    /// The mean time between commands.
    pub(super) period: Duration,
    pub(super) kills_percent: u64,
    pub(super) has_metric_gates: bool,
    pub(super) bridges_percent: u64,
    /// Percent of commands that may interfere with a running rollout.
    pub(super) interference_percent: u64,
    /// Whether rollbacks are interrupted and retried.
    pub(super) has_retries: bool,
    /// Percent of commands that a colleague's related one follows.
    pub(super) follow_ups_percent: u64,
    /// Percent of the commands during a frozen rollout that unfreeze its channel.
    pub(super) unfreezes_percent: u64,
    /// The flaw of every version that is released, instead of a random one.
    pub(super) flaw: Option<Flaw>,
    /// Whether new versions are strict. Beside older agents they are not, and only then does a bridge write format 3.
    pub(super) has_strict_versions: bool,
    /// No commands start before this time.
    paused_until: Time,
    /// The last `cairn rollout` of each channel, to run it again.
    last: BTreeMap<&'static str, Request>,
}

impl Workload {
    pub(super) fn draw(rng: &mut Rng) -> Workload {
        Workload {
            period: Duration::from_millis(rng.between(1_500, 5_000)),
            kills_percent: [10, 20, 60][rng.below(3)],
            bridges_percent: [10, 30, 80][rng.below(3)],
            interference_percent: [5, 20, 50][rng.below(3)],
            has_retries: false,
            follow_ups_percent: 0,
            unfreezes_percent: 60,
            flaw: None,
            has_strict_versions: true,
            has_metric_gates: true,
            paused_until: Time::ZERO,
            last: BTreeMap::new(),
        }
    }

    pub(super) fn is_paused(&self, now: Time) -> bool {
        now < self.paused_until
    }

    pub(super) fn pause_until(&mut self, until: Time) {
        self.paused_until = until;
    }
}

impl Cluster {
    /// Starts a command, and sometimes a concurrent one on the same channel.
    pub(super) fn run_workload(&mut self) {
        let is_over = self.world.now > Time::ZERO.plus(self.config.duration);
        let delay = self.rng.around(self.workload.period);
        self.after(delay, Event::Work);
        if self.workload.is_paused(self.world.now) {
            return;
        }
        let channel = CHANNELS[self.rng.below(CHANNELS.len())];
        for _ in 0..if self.rng.percent(15) { 2 } else { 1 } {
            let Some(slot) = self.pick(&self.command_targets()) else { return };
            if let Some(request) = self.request(slot, channel, is_over) {
                let known =
                    self.processes[slot].as_ref().and_then(|one| one.truth.directive(channel));
                if let Some(live) = known.map(|directive| directive.target.clone()) {
                    self.draw_follow_ups(&request, live);
                }
                self.submit(slot, request);
            }
        }
        // Unreleased versions put pressure on retention and on the archive's budget.
        if !is_over
            && self.rng.percent(15)
            && let Some(slot) = self.pick(&self.operable_controllers())
        {
            let version = self.build(channel, None);
            self.publish(slot, version, None);
        }
    }

    /// Rolls a channel back and disables a rule, both at one controller.
    pub(super) fn emergency(&mut self) {
        let Some((slot, channel)) =
            self.pick(&self.operable_controllers()).zip(self.pick(&CHANNELS))
        else {
            return;
        };
        for intent in [ROLLBACK, Intent::Kill { rule: RULES[1], lasts_ms: None }] {
            self.submit(slot, Request { holder: Holder::Admin, channel, intent });
        }
    }

    /// Returns the agents at which commands may run. After a loss, operators avoid nodes without a fleet id,
    /// because a release there would create a second fleet on an emptied etcd. `--fleet` prevents that.
    pub(super) fn command_targets(&self) -> Vec<usize> {
        let has_id =
            |slot: &usize| self.world.nodes[*slot].disk.fleet.is_some() || self.is_pinned(*slot);
        let needs_fleet_id = !self.observer.timeline.losses.is_empty();
        self.running().into_iter().filter(|slot| !needs_fleet_id || has_id(slot)).collect()
    }

    pub(super) fn operable_controllers(&self) -> Vec<usize> {
        self.command_targets().into_iter().filter(|slot| self.is_controller(*slot)).collect()
    }

    /// Returns `slot` if its agent accepts the request, and otherwise a controller.
    pub(super) fn route(&mut self, slot: usize, request: &Request) -> Option<usize> {
        let serves = self.machines[slot]
            .iter()
            .flat_map(|one| &one.channels)
            .any(|name| name == request.channel);
        let is_accepted = self.is_controller(slot) || (serves && !request.intent.is_ordered());
        if is_accepted { Some(slot) } else { self.pick(&self.operable_controllers()) }
    }

    /// Runs a command. A new version is published first.
    pub(super) fn submit(&mut self, slot: usize, request: Request) {
        let Some(slot) = self.route(slot, &request) else { return };
        match &request.intent {
            Intent::Release { target, .. } | Intent::Reconcile { target, .. }
                if self.versions.needs_publishing(&target.digest) =>
            {
                self.publish(slot, target.clone(), Some(request));
            }
            _ => {
                if !self.is_controller(slot) {
                    self.observer.coverage.count("command at a seeds-only agent");
                }
                self.run_command(slot, request, None);
            }
        }
    }

    /// Chooses a command. After the faults end there are only rollbacks, and rollouts run to completion.
    fn request(&mut self, slot: usize, channel: &'static str, is_over: bool) -> Option<Request> {
        let state = self.processes[slot].as_ref()?.truth.channels.get(channel)?.clone();
        let is_bridge = self.rng.percent(self.workload.bridges_percent);
        let operator = self.pick(&OPERATORS)?;
        let holder = if is_bridge { self.pick(&BRIDGES)? } else { operator };
        let by = |holder, intent| Some(Request { holder, channel, intent });
        let Some(current) = state.directive else {
            let target = self.build(channel, None);
            return by(holder, Intent::Release { target, strategy: None, watch: false });
        };
        if is_over {
            let rolls_back = current.rollout.is_none() && self.rng.percent(30);
            return rolls_back
                .then(|| self.rollback(&current, is_bridge))
                .and_then(|intent| by(holder, intent?));
        }
        if self.rng.percent(self.workload.kills_percent) {
            let channel = if self.rng.percent(80) { KILL_CHANNEL } else { channel };
            return Some(Request { holder: operator, channel, intent: self.kill(slot, channel)? });
        }
        let unfreezes =
            if current.rollout.is_some() { self.workload.unfreezes_percent } else { 60 };
        if current.freeze && self.rng.percent(unfreezes) {
            return by(operator, Intent::Freeze(false));
        }
        if let Some(rollout) = &current.rollout {
            if rollout.paused && self.rng.percent(60) {
                return by(operator, Intent::Pause(false));
            }
            if !state.is_revoked && !self.rng.percent(self.workload.interference_percent) {
                return self.workload.last.get(channel).cloned().filter(|_| self.rng.percent(15));
            }
            match self.rng.below(12) {
                0 | 1 => return by(operator, Intent::Pause(true)),
                2 => return by(operator, Intent::Promote { all: self.rng.percent(50) }),
                3..=5 => return by(operator, Intent::Abort),
                6 => return self.workload.last.get(channel).cloned(),
                _ => {}
            }
        }
        match self.rng.below(20) {
            0 => by(operator, Intent::Freeze(true)),
            1..=7 => by(holder, self.rollback(&current, is_bridge)?),
            // This version may no longer be retained.
            8 | 9 => {
                let target = self.pick(&self.versions.for_channel(channel))?;
                let from = self.rng.percent(80).then(|| current.target.clone());
                by(operator, Intent::Return { target, from, overrides: self.rng.percent(30) })
            }
            _ => {
                let (target, strategy) = (self.build_any(channel), self.strategy());
                let strategy =
                    strategy.filter(|_| holder != Holder::StagedBridge && self.rng.percent(65));
                if is_bridge {
                    return by(holder, Intent::Reconcile { target, strategy });
                }
                let watch = strategy.is_some() && self.rng.percent(50);
                let request = by(holder, Intent::Release { target, strategy, watch })?;
                self.workload.last.insert(channel, request.clone());
                Some(request)
            }
        }
    }

    fn rollback(&mut self, current: &Directive, is_bridge: bool) -> Option<Intent> {
        let depth = if self.rng.percent(75) { 3 } else { usize::MAX };
        let retained: Vec<BundleRef> = current.stable_versions().take(depth).cloned().collect();
        let target = self.pick(&retained)?;
        let is_blocked = self.etcd.health != EtcdHealth::Healthy;
        let break_glass = self.rng.percent(if is_blocked { 70 } else { 10 });
        if is_bridge && !break_glass && self.rng.percent(60) {
            return Some(Intent::Reconcile { target, strategy: None });
        }
        let from = self.rng.percent(40).then(|| current.target.clone());
        let to = self.rng.percent(45).then_some(target);
        let overrides = to.is_some() && self.rng.percent(50);
        Some(Intent::Rollback { from, to, overrides, break_glass })
    }

    fn kill(&mut self, slot: usize, channel: &str) -> Option<Intent> {
        let rule = RULES[usize::from(self.rng.percent(20))];
        let is_disabled = self.processes[slot]
            .as_ref()?
            .truth
            .channels
            .get(channel)?
            .disabled
            .iter()
            .any(|off| off == rule);
        if is_disabled && self.rng.percent(65) {
            return Some(Intent::Unkill { rule });
        }
        let lasts_ms = self.rng.percent(15).then(|| self.rng.between(3_000, 20_000));
        Some(Intent::Kill { rule, lasts_ms })
    }

    pub(super) fn strategy(&mut self) -> Option<RolloutStrategy> {
        let mut steps = vec![match self.rng.below(6) {
            0 => Step::Zone(self.pick(&ZONES)?.to_owned()),
            1 => Step::Label(LABEL.to_owned()),
            2 => Step::BasisPoints(3_000),
            _ => Step::BasisPoints(100),
        }];
        steps.extend(self.rng.percent(40).then_some(Step::BasisPoints(5_000)));
        let mut strategy = plan::strategy(steps, self.millis(2_000, 12_000)).ok()?;
        strategy.paused = self.rng.percent(5);
        strategy.limits.progress_deadline_ms =
            self.rng.percent(75).then(|| self.rng.between(4_000, 15_000) as u32);
        // A single canary needs twice the bake time to reach this many evaluations.
        strategy.limits.evaluations_min =
            strategy.bake_ms.is_multiple_of(4).then_some(strategy.bake_ms / 50);
        if self.workload.has_metric_gates && strategy.bake_ms % 4 == 1 {
            strategy.limits.metric_gates.insert(super::metric_gates::NAME.to_owned());
        }
        match self.rng.below(10) {
            0..=2 => strategy.gates.failing_max = 1,
            3 => strategy.limits.failing_share = Some(5_000),
            _ => {}
        }
        Some(strategy)
    }

    /// Builds a version that may fail staging or a health gate.
    pub(super) fn build_any(&mut self, channel: &str) -> BundleRef {
        let flaw = self.pick(&FLAWS).filter(|_| self.rng.percent(40));
        self.build(channel, self.workload.flaw.or(flaw))
    }

    fn build(&mut self, channel: &str, flaw: Option<Flaw>) -> BundleRef {
        let version = self.versions.build(channel, flaw, &mut self.rng);
        self.log(format!("{} is built with the flaw {flaw:?}", version.version));
        version
    }
}
