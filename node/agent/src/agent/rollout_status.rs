//! Releases in steps: how this node does in them, and how the others say they do.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_gossip::{ChannelRecord, Directive, Rollout, SignedDirective};
use cairn_types::status::{MemberChannel, MemberState, MemberStatus, Trial, is_passing};

use super::event_loop::Running;

/// How often the figures of a new version are looked at: a bad one must not wait for its step's end.
const LOOK_PERIOD: Duration = Duration::from_millis(200);

/// The releases in steps that this node knows of.
#[derive(Debug, Clone)]
pub struct Releases {
    /// Whether this node was elected: then it moves them.
    pub leads: bool,
    /// One for each channel where one is under way.
    pub under_way: Vec<Release>,
    /// One for each channel that went on past an operator's broken glass.
    pub overlooked: Vec<Overlooked>,
    /// What bridges released and whoever leads is to confirm.
    pub unconfirmed: Vec<SignedDirective>,
}

/// Broken glass that whoever went on had not heard of.
#[derive(Debug, Clone)]
pub struct Overlooked {
    /// What the operator signed.
    pub glass: SignedDirective,
    /// What is in force instead.
    pub record: ChannelRecord,
}

/// A release in steps.
#[derive(Debug, Clone)]
pub struct Release {
    /// The directive in force, as it was signed.
    pub signed: SignedDirective,
    /// The same.
    pub directive: Directive,
    /// Every live node that serves the channel, and those that have not said yet.
    pub nodes: Vec<Tried>,
}

/// A node in a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tried {
    /// Its name for people.
    pub name: String,
    /// How it does.
    pub stage: Stage,
}

/// How a node does with the version that a release brings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stage {
    /// It has not said whether its step has come.
    Silent,
    /// Its step has not come.
    Outside,
    /// Its step has come, and the version is on its way.
    Coming,
    /// The version answers reads there.
    Active,
    /// It rejected the version, or a gate does not hold.
    Failed(String),
}

impl Running {
    /// How this node does now. A gate that once failed stays so until the next generation: what
    /// follows is decided by whoever leads, and figures that move on would be told again and again.
    pub(super) fn judged(&self) -> Vec<Trial> {
        let replica = self.core.replica();
        let tried = |name: &String| {
            let directive = replica.directive(name)?;
            let rollout = directive.rollout.as_ref()?;
            let generation = directive.generation;
            let included = self.core.wanted(directive).digest == directive.target.digest;
            let known = self.trials.iter().find(|known| known.channel == *name);
            let known = known.filter(|known| known.generation == generation);
            let live = self.live.load(name).filter(|live| {
                included
                    && live.generation() == generation
                    && live.digest() == directive.target.digest
            });
            let judge = || {
                let failed = live?.figures().judge(&rollout.gates)?;
                Some(cairn_types::status::Rejection {
                    code: format!("gate.{}", failed.gate),
                    reason: failed.reason.chars().take(REASON_CHARS_MAX).collect(),
                })
            };
            let failed = known.and_then(|known| known.failed.clone()).or_else(judge);
            let added_by = self.added_by(directive, rollout);
            Some(Trial { channel: name.clone(), generation, included, failed, added_by })
        };
        self.channels.iter().filter_map(tried).collect()
    }

    /// The step that added this node, if it has come.
    fn added_by(&self, directive: &Directive, rollout: &Rollout) -> Option<u8> {
        (0..=rollout.step).find(|step| {
            let rollout = Some(Rollout { step: *step, ..rollout.clone() });
            let then = Directive { rollout, ..directive.clone() };
            self.core.wanted(&then).digest == directive.target.digest
        })
    }

    /// Tells the others when a gate fails.
    pub(super) fn look_at_trials(&mut self) {
        let now = self.clock.now();
        if now.since(self.looked_at_trials) < LOOK_PERIOD {
            return;
        }
        self.looked_at_trials = now;
        let replica = self.core.replica();
        let is_tried = |name: &String| replica.directive(name).is_some_and(|d| d.rollout.is_some());
        if self.channels.iter().any(is_tried) && self.judged() != self.trials {
            self.report_status();
        }
    }

    /// Every release in steps that is under way, served here or not.
    pub(super) fn releases(&self) -> Releases {
        let replica = self.core.replica();
        let under_way = replica.channels().filter_map(|name| {
            let directive = replica.directive(name).filter(|one| one.rollout.is_some())?;
            let signed = replica.channel(name)?.newest()?;
            let nodes = self.tried(directive);
            Some(Release { signed: signed.clone(), directive: directive.clone(), nodes })
        });
        let overlooked = replica.channels().filter_map(|name| {
            let glass = replica.overlooked(name)?.clone();
            Some(Overlooked { glass, record: replica.channel(name)?.clone() })
        });
        let unconfirmed =
            replica.channels().filter_map(|name| replica.channel(name)?.unconfirmed().cloned());
        Releases {
            leads: self.coordination.leads(),
            under_way: under_way.collect(),
            overlooked: overlooked.collect(),
            unconfirmed: unconfirmed.collect(),
        }
    }

    fn tried(&self, directive: &Directive) -> Vec<Tried> {
        let mut nodes = Vec::new();
        let replica = self.core.replica();
        for member in replica.members() {
            let own = member.peer.node == self.node;
            let state =
                if own { Some(self.own_state()) } else { self.member_state(&member.peer.node) };
            let Some(state) = state else {
                let name = member.peer.node.to_string().chars().take(8).collect();
                nodes.push(Tried { name, stage: Stage::Silent });
                continue;
            };
            let serves = |channel: &&MemberChannel| channel.channel == directive.channel;
            if let Some(channel) = state.channels.iter().find(serves) {
                let trial = state.trials.iter().find(|trial| trial.channel == directive.channel);
                let stage = stage(directive, channel, trial);
                nodes.push(Tried { name: state.name, stage });
            }
        }
        // What others tell of nodes that nobody here ever met decides nothing.
        let met = replica.down().into_iter().filter(|(_, down)| down.was_member());
        let met: BTreeSet<String> = met.map(|(status, _)| status.node.to_string()).collect();
        let missing = self.member_statuses().into_iter();
        let missing = missing
            .filter(|member| member.state == MemberState::Down && met.contains(&member.node));
        nodes.extend(missing.filter_map(|member| died(directive, member)));
        nodes
    }
}

/// A node that the step in force added and that is no member any more: the version may be why. One whose step
/// had not come is gone and counts for nothing, and so is one that held through its own step: hosts come and
/// go while a release takes its day.
fn died(directive: &Directive, member: MemberStatus) -> Option<Tried> {
    let step = directive.rollout.as_ref()?.step;
    let plan = directive.plan.as_ref().and_then(|plan| Directive::decode(&plan.body).ok());
    let began = plan.map_or(directive.generation, |plan| plan.generation);
    let trial = member.trials.iter().find(|trial| trial.channel == directive.channel)?;
    // Agents of the former release do not say which step added them: in the first one it is clear.
    let is_new = trial.added_by.unwrap_or(0) == step;
    let is_of_release = (began..=directive.generation).contains(&trial.generation);
    if !trial.included || !is_new || !is_of_release {
        return None;
    }
    let name = member.name.unwrap_or_else(|| member.node.chars().take(8).collect());
    let down = member.detail.map(|detail| format!(" {detail}")).unwrap_or_default();
    Some(Tried { name, stage: Stage::Failed(format!("it is down{down} (node.down)")) })
}

/// Most characters of a gate's reason that peers are told.
const REASON_CHARS_MAX: usize = 160;

fn stage(directive: &Directive, channel: &MemberChannel, trial: Option<&Trial>) -> Stage {
    let generation = directive.generation;
    let Some(trial) = trial.filter(|trial| trial.generation == generation) else {
        return Stage::Silent;
    };
    if !trial.included {
        return Stage::Outside;
    }
    let rejected = channel
        .rejected
        .as_ref()
        .filter(|rejected| channel.generation == generation && !is_passing(&rejected.code));
    if let Some(fault) = trial.failed.as_ref().or(rejected) {
        return Stage::Failed(format!("{} ({})", fault.reason, fault.code));
    }
    let active = (channel.active_generation, channel.active_digest);
    if active == (generation, Some(directive.target.digest)) {
        Stage::Active
    } else {
        Stage::Coming
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::rollout::WHOLE;
    use cairn_gossip::{BundleRef, Gates, Step};
    use cairn_merkle::Digest;
    use cairn_types::status::Rejection;

    use super::*;

    fn version(n: u8) -> BundleRef {
        BundleRef { digest: Digest([n; 32]), version: format!("{n}.0.0"), envelope_bytes: 1 }
    }

    #[test]
    fn a_node_is_what_it_says_of_the_generation_in_force() {
        let directive = Directive {
            format: cairn_gossip::directive::DIRECTIVE_FORMAT,
            channel: "hunt/prod".to_owned(),
            generation: 4,
            target: version(2),
            rollout: None,
            freeze: false,
            previous: None,
            break_glass: false,
            actor: String::new(),
            writer: String::new(),
            reason: String::new(),
            time_ms: 0,
            before: Vec::new(),
            quarantined: Vec::new(),
            plan: None,
            mandate: None,
        };
        let fault = |code: &str| Rejection { code: code.to_owned(), reason: "why".to_owned() };
        let at = |active: u64, digest: u8, rejected: Option<&str>| MemberChannel {
            channel: "hunt/prod".to_owned(),
            generation: 4,
            active_generation: active,
            active_digest: Some(Digest([digest; 32])),
            rejected: rejected.map(fault),
        };
        let trial = |generation, included, failed: Option<&str>| Trial {
            channel: "hunt/prod".to_owned(),
            generation,
            included,
            failed: failed.map(fault),
            added_by: None,
        };
        let check = |channel: MemberChannel, trial: Option<Trial>, expected: Stage| {
            assert_eq!(
                stage(&directive, &channel, trial.as_ref()),
                expected,
                "{channel:?} {trial:?}"
            );
        };
        let failed = |code: &str| Stage::Failed(format!("why ({code})"));
        check(at(4, 2, None), None, Stage::Silent);
        check(at(4, 2, None), Some(trial(3, true, None)), Stage::Silent);
        check(at(4, 1, None), Some(trial(4, false, None)), Stage::Outside);
        check(at(3, 1, None), Some(trial(4, true, None)), Stage::Coming);
        check(at(3, 1, Some("fetch")), Some(trial(4, true, None)), Stage::Coming);
        check(at(3, 1, Some("host.disk")), Some(trial(4, true, None)), Stage::Coming);
        check(at(3, 1, Some("stage.smoke")), Some(trial(4, true, None)), failed("stage.smoke"));
        check(at(4, 2, None), Some(trial(4, true, None)), Stage::Active);
        check(at(4, 2, None), Some(trial(4, true, Some("gate.slow"))), failed("gate.slow"));
    }

    #[test]
    fn a_dead_node_counts_in_the_step_that_added_it_alone() {
        let steps = vec![Step::Part(100), Step::Part(5_000), Step::Part(WHOLE)];
        let gates = Gates { failing_max: 0, refused_max: 0, p99_us_max: None };
        let at = |step: u8| Directive {
            format: cairn_gossip::directive::DIRECTIVE_FORMAT,
            channel: "hunt/prod".to_owned(),
            generation: 4 + u64::from(step),
            target: version(2),
            rollout: Some(Rollout {
                from: version(1),
                steps: steps.clone(),
                step,
                salt: 0,
                bake_ms: 0,
                gates,
                paused: false,
            }),
            freeze: false,
            previous: None,
            break_glass: false,
            actor: String::new(),
            writer: String::new(),
            reason: String::new(),
            time_ms: 0,
            before: Vec::new(),
            quarantined: Vec::new(),
            plan: None,
            mandate: None,
        };
        let counts = |step: u8, included: bool, added_by: Option<u8>| {
            let directive = at(step);
            let (channel, generation) = (directive.channel.clone(), directive.generation);
            let member = MemberStatus {
                node: "0".repeat(32),
                name: Some("game-1".to_owned()),
                zone: None,
                addr: String::new(),
                state: MemberState::Down,
                detail: Some("for 9s".to_owned()),
                alive: false,
                connected: false,
                down_ms: Some(9_000),
                watches: false,
                clock_ahead_ms: None,
                channels: Vec::new(),
                trials: vec![Trial { channel, generation, included, failed: None, added_by }],
            };
            died(&directive, member).is_some()
        };
        assert!(counts(0, true, Some(0)) && counts(1, true, Some(1)));
        assert!(!counts(1, true, Some(0)) && !counts(2, true, Some(0)), "it held in its own step");
        assert!(!counts(1, false, None), "its step had not come");
        assert!(counts(0, true, None) && !counts(1, true, None), "of the former release");
    }
}
