//! What this node has observed of each running rollout: its nodes, its bake time and its failures.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::rollout::Move;
use cairn_gossip::status::Down;
use cairn_gossip::{ChannelRecord, Directive, NodeId, Replica, Rollout, Time};
use cairn_types::channels::Progress;
use cairn_types::duration::show;
use cairn_types::status::{Rejection, is_passing};

use super::assessment::{Health, Participant, Stage, assess, at, canaries_count, replacement};
use super::{Identity, identity};
use crate::defects::Defects;
use crate::fleet::Fleet;
use crate::report::{Participation, Report, Witnessed};

/// How long a step may spend not baking before it is stalled, unless its plan says otherwise. The default of
/// Kubernetes Deployments.
pub const PROGRESS_DEADLINE: Duration = Duration::from_secs(600);
/// Most time that one observation adds. A node that was suspended knows nothing about the gap.
const OBSERVATION_MAX: Duration = Duration::from_secs(2);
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
    step: StepClock,
    nodes: Vec<Participant>,
    health: Health,
    detail: String,
    /// Whether the step's canaries have seen the evaluations that the plan requires.
    has_traffic: bool,
}

/// The time that the current step has taken, by this node's monotonic clock.
#[derive(Debug)]
struct StepClock {
    index: u8,
    began: Time,
    observed: Time,
    /// All its canaries have been active at once, so none gets less than the whole bake time for being slow.
    has_started: bool,
    /// Whether a canary served at the last observation.
    is_baking: bool,
    baked: Duration,
    /// Time in which it neither baked nor was paused.
    waited: Duration,
    canaries_peak: usize,
}

impl StepClock {
    fn new(index: u8, now: Time) -> StepClock {
        StepClock {
            index,
            began: now,
            observed: now,
            has_started: false,
            is_baking: false,
            baked: Duration::ZERO,
            waited: Duration::ZERO,
            canaries_peak: 0,
        }
    }

    fn advance(
        &mut self,
        rollout: &Rollout,
        is_held: bool,
        health: Health,
        nodes: &[Participant],
        now: Time,
    ) {
        let elapsed = now.since(std::mem::replace(&mut self.observed, now)).min(OBSERVATION_MAX);
        self.has_started |= health == Health::Healthy;
        self.canaries_peak = self.canaries_peak.max(canaries_count(nodes));
        let is_served = at(nodes, &Stage::Active).next().is_some();
        let is_baking = self.has_started && is_served && !is_held && health != Health::Failing;
        let was_baking = std::mem::replace(&mut self.is_baking, is_baking);
        if is_held {
            self.waited = Duration::ZERO;
        } else if was_baking && is_baking && !self.is_baked(rollout) {
            self.baked += elapsed;
        } else {
            self.waited += elapsed;
        }
    }

    fn is_baked(&self, rollout: &Rollout) -> bool {
        self.baked >= Duration::from_millis(rollout.bake_ms.into())
    }

    fn is_stalled(&self, rollout: &Rollout) -> bool {
        self.waited > deadline(rollout)
    }
}

fn deadline(rollout: &Rollout) -> Duration {
    rollout
        .limits
        .progress_deadline_ms
        .map_or(PROGRESS_DEADLINE, |ms| Duration::from_millis(ms.into()))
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

    /// The failures that this node remembers, for its report.
    pub(crate) fn witnessed(&self) -> Vec<Witnessed> {
        let all = self.0.iter().flat_map(|(channel, tracked)| {
            tracked.failures.iter().map(|(node, (name, reason))| Witnessed {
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
        let reports =
            fleet.all().filter_map(|member| Some((member.node, member.report.as_deref()?)));
        for (node, report) in reports.chain([own]) {
            if let Some(Rejection { code, reason }) = self.failure(directive, report) {
                self.failures
                    .entry(node)
                    .or_insert_with(|| (report.name.clone(), format!("{reason} ({code})")));
            }
            for one in &report.witnessed {
                if (&one.channel, one.salt) == (&directive.channel, self.identity.2)
                    && (self.first_generation..=self.generation).contains(&one.generation)
                {
                    let verdict = || (one.name.clone(), one.reason.clone());
                    self.failures.entry(one.node).or_insert_with(verdict);
                }
            }
        }
        // The record of an ephemeral node expires within a minute, and the node does not come back.
        for member in fleet.all().filter(|member| member.is_ephemeral) {
            if let Some((down, report)) = member.down.zip(member.report.as_deref())
                && self.died_as_canary(directive, report, down, now)
            {
                self.failures
                    .entry(member.node)
                    .or_insert_with(|| (member.name(), "it went down (node.down)".to_owned()));
            }
        }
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
            let (down, report) = (member.down?, member.report.as_deref()?);
            self.died_as_canary(directive, report, down, now).then(|| {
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

    /// Whether a node crashed during the step that added it, so that the version may be the cause. One that
    /// survived its own step does not count: hosts come and go during a long rollout.
    fn died_as_canary(
        &self,
        directive: &Directive,
        report: &Report,
        down: Down,
        now: Time,
    ) -> bool {
        // Hearsay about nodes that this one never met decides nothing.
        let Some(part) =
            self.canary(directive, report).filter(|_| down.was_member() && !report.leaves)
        else {
            return false;
        };
        let added_by = part.added_by.unwrap_or(0);
        // Failure detection takes some seconds, in which the next step may have begun.
        let was_noticed_late =
            part.step == Some(added_by) && down.lasts(now) <= now.since(self.step.began);
        added_by == self.step.index || was_noticed_late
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

#[cfg(test)]
mod tests {
    use cairn_gossip::Step;

    use super::super::assessment::tests::{nodes, rollout};
    use super::Stage::{Active, Coming, Outside, Silent};
    use super::*;

    /// The seconds baked and waited after observing these stages, one a second.
    fn after(rollout: &Rollout, observations: &[&[Stage]]) -> (u64, u64) {
        let mut clock = StepClock::new(0, Time::ZERO);
        for (second, stages) in (0..).zip(observations) {
            let nodes = nodes(stages);
            let (health, _) = assess(rollout, false, &nodes);
            clock.advance(
                rollout,
                rollout.paused,
                health,
                &nodes,
                Time::from_millis(second * 1_000),
            );
        }
        (clock.baked.as_secs(), clock.waited.as_secs())
    }

    #[test]
    fn bake_time_counts_only_while_a_canary_serves() {
        let rollout = rollout(Step::Part(100));
        assert_eq!(after(&rollout, &[&[Active], &[Active], &[Active]]), (2, 0));
        assert_eq!(
            after(&rollout, &[&[Active], &[Active], &[Outside], &[Coming], &[Active]]),
            (1, 3)
        );
        // It starts when the slowest canary of the step is active.
        assert_eq!(
            after(&rollout, &[&[Active, Coming], &[Active, Coming], &[Active, Active]]),
            (0, 2)
        );
        // A node that joins later does not stop it.
        assert_eq!(after(&rollout, &[&[Active], &[Active, Silent], &[Active, Coming]]), (2, 0));
    }

    #[test]
    fn the_deadline_runs_after_the_bake_time_and_not_while_paused() {
        let (rollout, observations) = (rollout(Step::Part(100)), [&[Active][..]; 6]);
        assert_eq!(after(&rollout, &observations), (3, 2));
        assert_eq!(after(&Rollout { paused: true, ..rollout }, &observations), (0, 0));
    }
}
