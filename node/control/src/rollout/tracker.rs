//! What this node has observed of each running rollout: its nodes, its bake time and its failures.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::rollout::Move;
use cairn_gossip::status::Down;
use cairn_gossip::{ChannelRecord, Directive, NodeId, Replica, Rollout, Time};
use cairn_types::channels::Progress;
use cairn_types::duration::show;
use cairn_types::status::{Rejection, is_passing};

use super::assessment::{Health, Participant, Stage, assess, at, replacement};
use super::clock::{StepClock, deadline};
use super::restarts::{Exposure, Restarts};
use super::{Identity, identity};
use crate::defects::Defects;
use crate::fleet::{Fleet, Member};
use crate::report::{Participation, Report, Witnessed};

/// Most failures that a report repeats. Of further ones, a new leader learns only from the canaries.
const WITNESSED_MAX: usize = 64;

/// The running rollouts of all channels, served here or not.
#[derive(Debug, Default)]
pub(crate) struct Rollouts(BTreeMap<String, Tracked>);

#[derive(Debug)]
struct Tracked {
    identity: Identity,
    /// The earliest generation known to belong to it. Older reports are about something else.
    first_generation: u64,
    /// The generation at the last observation.
    generation: u64,
    /// Name and verdict of every node that has reported a failure. They stay when the node restarts or leaves.
    failures: BTreeMap<NodeId, (String, String)>,
    /// The failures that nodes have reported themselves, and whether that node or a watcher still reports each.
    announced: BTreeMap<NodeId, bool>,
    restarts: Restarts,
    step: StepClock,
    nodes: Vec<Participant>,
    health: Health,
    detail: String,
    /// Whether the step's canaries have seen the evaluations that the plan requires.
    has_traffic: bool,
}

impl Rollouts {
    /// Whether no rollout is running.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Updates every rollout from the current reports; `own` is this node's.
    pub(crate) fn observe(
        &mut self,
        replica: &Replica,
        fleet: &Fleet,
        own: &Report,
        defects: Defects,
        now: Time,
    ) {
        let mut earlier = std::mem::take(&mut self.0);
        for channel in replica.channels() {
            let (Some(directive), Some(record)) =
                (replica.directive(channel), replica.channel(channel))
            else {
                continue;
            };
            let (Some(rollout), Some(identity)) = (&directive.rollout, identity(directive)) else {
                continue;
            };
            let known = earlier.remove(channel).filter(|known| known.identity == identity);
            let mut tracked = known.unwrap_or_else(|| Tracked::new(identity, record, now));
            if tracked.step.index != rollout.step {
                tracked.step = StepClock::new(rollout.step, now);
            }
            if defects.forget_failures {
                tracked.failures.clear();
            }
            tracked.collect(directive, (replica.own().node, own), fleet, now);
            (tracked.health, tracked.detail) = assess(rollout, directive.freeze, &tracked.nodes);
            tracked.count_traffic(rollout);
            tracked.has_traffic |= defects.pass_without_traffic;
            let is_held = rollout.paused || directive.freeze;
            tracked.step.advance(rollout, is_held, tracked.health, &tracked.nodes, now);
            if defects.bake_without_canary {
                tracked.step.baked = now.since(tracked.step.began);
            }
            if defects.wait_forever {
                tracked.step.waited = Duration::ZERO;
            }
            self.0.insert(channel.to_owned(), tracked);
        }
    }

    /// The failures to repeat in this node's report. Watchers repeat all, because leaders come from them. A failure
    /// must not change every node's report, so the others repeat only those that would otherwise be lost.
    pub(crate) fn witnessed(&self, is_watcher: bool) -> Vec<Witnessed> {
        let all = self.0.iter().flat_map(|(channel, tracked)| {
            let repeated = tracked
                .failures
                .iter()
                .filter(move |(node, _)| is_watcher || tracked.announced.get(node) == Some(&false));
            repeated.map(|(node, (name, reason))| Witnessed {
                channel: channel.clone(),
                generation: tracked.generation,
                salt: tracked.identity.2,
                node: *node,
                name: name.clone(),
                reason: reason.clone(),
            })
        });
        all.take(WITNESSED_MAX).collect()
    }

    /// The leader's next move on a channel, and its reason. `may_widen` allows replacing canaries.
    pub(super) fn next_move(
        &self,
        directive: &Directive,
        may_widen: bool,
    ) -> Option<(Move, String)> {
        let (tracked, rollout) = (self.0.get(&directive.channel)?, directive.rollout.as_ref()?);
        match tracked.health {
            Health::Failing => Some((Move::Back, tracked.detail.clone())),
            Health::Healthy if tracked.is_passed(rollout) => {
                Some((Move::On, tracked.detail.clone()))
            }
            _ if directive.freeze || !may_widen => None,
            _ => {
                let widened = replacement(rollout, &tracked.nodes, tracked.step.canaries_peak)?;
                Some((
                    Move::Widen(widened),
                    "a canary left and was replaced by another node".to_owned(),
                ))
            }
        }
    }

    /// The state of the rollout on a channel, as of the last observation.
    pub(crate) fn progress(&self, directive: &Directive) -> Option<Progress> {
        let (tracked, rollout) = (self.0.get(&directive.channel)?, directive.rollout.as_ref()?);
        let state = match tracked.health {
            Health::Healthy => "holds",
            Health::Waiting => "waits",
            Health::Failing => "fails",
        };
        Some(Progress {
            channel: directive.channel.clone(),
            generation: directive.generation,
            version: Some(directive.target.version.clone()),
            rollout: Some(rollout.into()),
            state: state.to_owned(),
            detail: tracked.detail.clone(),
            stalled: tracked.step.is_stalled(rollout),
            nodes: tracked.nodes.iter().map(Into::into).collect(),
        })
    }

    /// Why the rollout on a channel is stalled, if it is.
    pub(crate) fn stall(&self, directive: &Directive) -> Option<String> {
        let (tracked, rollout) = (self.0.get(&directive.channel)?, directive.rollout.as_ref()?);
        tracked.step.is_stalled(rollout).then(|| {
            let step = cairn_types::channels::Rollout::from(rollout).shown();
            let unmoved = match tracked.health {
                Health::Healthy if tracked.is_passed(rollout) => ", but no leader advances it",
                Health::Failing => ", but no leader rolls it back",
                _ => "",
            };
            let (version, deadline) = (&directive.target.version, show(deadline(rollout)));
            format!("the rollout of {version} is stalled at {step}, past its deadline of {deadline}: {}{unmoved}", tracked.detail)
        })
    }
}

impl Tracked {
    fn new(identity: Identity, record: &ChannelRecord, now: Time) -> Tracked {
        let chain = record.chain.iter().map_while(|signed| Directive::decode(&signed.body).ok());
        let generations =
            chain.take_while(|one| super::identity(one) == Some(identity)).map(|one| {
                let plan = one.plan.as_ref().and_then(|plan| Directive::peek(&plan.body));
                plan.map_or(one.generation, |(_, generation)| generation)
            });
        Tracked {
            identity,
            first_generation: generations.min().unwrap_or_default(),
            generation: 0,
            failures: BTreeMap::new(),
            announced: BTreeMap::new(),
            restarts: Restarts::default(),
            step: StepClock::new(0, now),
            nodes: Vec::new(),
            health: Health::Waiting,
            detail: String::new(),
            has_traffic: false,
        }
    }

    fn is_passed(&self, rollout: &Rollout) -> bool {
        self.step.is_baked(rollout) && self.has_traffic
    }

    /// Compares the active canaries' evaluations with the plan's minimum. Bake time runs meanwhile.
    fn count_traffic(&mut self, rollout: &Rollout) {
        let seen: u64 = at(&self.nodes, &Stage::Active).map(|one| u64::from(one.evaluations)).sum();
        let lacking = rollout.limits.evaluations_min.filter(|min| seen < u64::from(*min));
        self.has_traffic = lacking.is_none();
        if let Some(min) = lacking.filter(|_| self.health == Health::Healthy) {
            self.detail += &format!("; waiting for traffic: {seen} of {min} evaluations");
        }
    }

    /// Determines the stage of every node that takes part, or may.
    fn collect(&mut self, directive: &Directive, own: (NodeId, &Report), fleet: &Fleet, now: Time) {
        self.generation = directive.generation;
        self.record_failures(directive, own, fleet);
        self.record_crashes(directive, fleet, now);
        let participant = |node, name, report: Option<&Report>, stage| Participant {
            node,
            name,
            has_games: report.is_none_or(|report| !report.no_games),
            evaluations: report
                .and_then(|report| report.rollout(&directive.channel))
                .map_or(0, |part| part.evaluations),
            stage,
        };
        let live = |node, name, report: Option<&Report>| {
            participant(
                node,
                name,
                report,
                report.map_or(Stage::Silent, |report| stage(directive, report)),
            )
        };
        let own =
            own.1.served(&directive.channel).map(|_| live(own.0, own.1.name.clone(), Some(own.1)));
        let others = fleet
            .serving(&directive.channel)
            .map(|member| live(member.node, member.name(), member.report.as_deref()));
        let dead = fleet.all().filter_map(|member| {
            let down = member.down?;
            (self.exposure(directive, member, now) == Exposure::Down).then(|| {
                let reason = format!("it has been down for {} (node.down)", show(down.lasts(now)));
                participant(member.node, member.name(), None, Stage::Failed(reason))
            })
        });
        let failed = self.failures.iter().map(|(node, (name, reason))| {
            participant(*node, name.clone(), None, Stage::Failed(reason.clone()))
        });
        let rest = own.into_iter().chain(others).chain(dead);
        self.nodes =
            failed.chain(rest.filter(|one| !self.failures.contains_key(&one.node))).collect();
    }

    /// A node's part in this rollout, if it was a canary when it last reported.
    fn canary<'a>(&self, directive: &Directive, report: &'a Report) -> Option<&'a Participation> {
        let generations = self.first_generation..=directive.generation;
        report
            .rollout(&directive.channel)
            .filter(|part| part.included && generations.contains(&part.generation))
    }

    fn failure<'a>(&self, directive: &Directive, report: &'a Report) -> Option<&'a Rejection> {
        let part = self.canary(directive, report)?;
        let served =
            report.served(&directive.channel).filter(|served| served.generation == part.generation);
        let rejected = served.and_then(|served| served.rejected.as_ref());
        part.failed.as_ref().or(rejected.filter(|rejected| !is_passing(&rejected.code)))
    }

    /// Adds the failures in the current reports.
    fn record_failures(&mut self, directive: &Directive, own: (NodeId, &Report), fleet: &Fleet) {
        self.announced.values_mut().for_each(|is_reported| *is_reported = false);
        let reports = fleet.all().filter_map(|member| {
            Some((member.node, member.report.as_deref()?, member.live.is_some()))
        });
        for (node, report, is_live) in reports.chain([(own.0, own.1, true)]) {
            if let Some(Rejection { code, reason }) = self.failure(directive, report) {
                self.failures
                    .entry(node)
                    .or_insert_with(|| (report.name.clone(), format!("{reason} ({code})")));
                *self.announced.entry(node).or_default() |= is_live;
            }
            let is_watcher = is_live && report.sight.is_some_and(|sight| sight.reaches);
            for one in &report.witnessed {
                if (&one.channel, one.salt) == (&directive.channel, self.identity.2)
                    && (self.first_generation..=self.generation).contains(&one.generation)
                {
                    let verdict = || (one.name.clone(), one.reason.clone());
                    self.failures.entry(one.node).or_insert_with(verdict);
                    self.announced
                        .entry(one.node)
                        .and_modify(|is_reported| *is_reported |= is_watcher);
                }
            }
        }
    }

    /// Adds the crashes that the members' current states will soon stop showing.
    fn record_crashes(&mut self, directive: &Directive, fleet: &Fleet, now: Time) {
        for member in fleet.all().filter(|member| member.report.is_some()) {
            let exposure = self.exposure(directive, member, now);
            // The record of an ephemeral node expires within a minute, and the node does not come back.
            let is_gone = member.is_ephemeral && exposure == Exposure::Down;
            let crash = self.restarts.observe(member.node, member.boot_after_crash(), exposure);
            if let Some(reason) = crash.or(is_gone.then_some("it went down")) {
                let verdict = || (member.name(), format!("{reason} (node.down)"));
                self.failures.entry(member.node).or_insert_with(verdict);
            }
        }
        self.restarts.retain(|node| fleet.contains(node));
    }

    /// A crash counts during the step that added the node, when the version may be the cause. It does not count
    /// after that: hosts come and go during a long rollout.
    fn exposure(&self, directive: &Directive, member: &Member, now: Time) -> Exposure {
        let report = member.report.as_deref().filter(|report| !report.leaves);
        let Some(part) = report.and_then(|report| self.canary(directive, report)) else {
            return Exposure::Exempt;
        };
        let added_by = part.added_by.unwrap_or(0);
        let is_own_step = added_by == self.step.index;
        // Failure detection takes some seconds, in which the next step may have begun.
        let was_noticed_late = |down: Down| {
            part.step == Some(added_by) && down.lasts(now) <= now.since(self.step.began)
        };
        match member.down {
            None if is_own_step => Exposure::Live,
            // Hearsay about nodes that this one never met decides nothing.
            Some(down) if down.was_member() && (is_own_step || was_noticed_late(down)) => {
                Exposure::Down
            }
            _ => Exposure::Exempt,
        }
    }
}

/// The stage of a live node that has not failed.
fn stage(directive: &Directive, report: &Report) -> Stage {
    let part =
        report.rollout(&directive.channel).filter(|part| part.generation == directive.generation);
    let (Some(part), Some(served)) = (part, report.served(&directive.channel)) else {
        return Stage::Silent;
    };
    let active = (served.active_generation, served.active_digest);
    match part.included {
        false => Stage::Outside,
        true if active == (directive.generation, Some(directive.target.digest)) => Stage::Active,
        true => Stage::Coming,
    }
}
