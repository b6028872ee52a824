//! Staged rollouts: which nodes run which version, and which changes the leader may make.
//!
//! An operator signs the whole plan. The elected leader executes it with its own key: it advances
//! one step per generation, completes the rollout after the last step, or rolls back to the version
//! that the other nodes stayed on. The directive holds all the state, so a new leader resumes from
//! it after a failover.
//!
//! A plan spans 17 generations, shared by steps and canary replacements. An operator who overrides it jumps
//! 18 generations, which bounds what a stolen `controller.key` can do.

use std::fmt;
use std::str::FromStr;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::directive::{
    DIRECTIVE_FORMAT, Directive, EXTENDED_FORMAT, Quarantined, SignedDirective, before,
};
use crate::head::BundleRef;
use crate::id::NodeId;

/// Most steps of a release. One more is refused.
pub const STEPS_MAX: usize = 16;
/// How many generations above an operator's plan whoever leads may write, at most.
pub const PLAN_REACH: u64 = STEPS_MAX as u64 + 1;
/// All nodes, in the unit of [`Step::Part`].
pub const WHOLE: u16 = 10_000;

/// Whom a step adds to those before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// So many of [`WHOLE`] nodes, chosen by a stable hash of their ids.
    Part(u16),
    /// The nodes of a zone.
    Zone(String),
    /// The nodes with a label.
    Label(String),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Part(part) => write!(f, "{}%", Share(*part)),
            Step::Zone(zone) => write!(f, "zone={zone}"),
            Step::Label(label) => write!(f, "label={label}"),
        }
    }
}

impl FromStr for Step {
    type Err = String;

    fn from_str(text: &str) -> Result<Step, String> {
        match text.split_once('=') {
            Some(("zone", zone)) if !zone.is_empty() => Ok(Step::Zone(zone.to_owned())),
            Some(("label", label)) if !label.is_empty() => Ok(Step::Label(label.to_owned())),
            _ => match text.parse::<Share>() {
                Ok(Share(0)) | Err(_) => {
                    Err(format!("`{text}` is not a step; write 10%, zone=NAME or label=NAME"))
                }
                Ok(Share(part)) => Ok(Step::Part(part)),
            },
        }
    }
}

/// A share of [`WHOLE`], written in percent with at most two decimals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share(pub u16);

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0 / 100, self.0 % 100) {
            (whole, 0) => write!(f, "{whole}"),
            (whole, tenths) if tenths % 10 == 0 => write!(f, "{whole}.{}", tenths / 10),
            (whole, hundredths) => write!(f, "{whole}.{hundredths:02}"),
        }
    }
}

impl FromStr for Share {
    type Err = String;

    /// `10%`, `0.5%` or the same without the sign.
    fn from_str(text: &str) -> Result<Share, String> {
        let wrong = || format!("`{text}` is not a percentage; write 0% to 100%, as in 0.5%");
        let number = text.strip_suffix('%').unwrap_or(text);
        let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
        let digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
        if !digits(whole) || !digits(decimals) || whole.len() > 3 || decimals.len() > 2 {
            return Err(wrong());
        }
        let share = format!("{whole}{decimals:0<2}").parse::<u16>().map_err(|_| wrong())?;
        if share > WHOLE { Err(wrong()) } else { Ok(Share(share)) }
    }
}

/// When a release goes back by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gates {
    /// Nodes that may reject the version or fail a gate below.
    pub failing_max: u16,
    /// Evaluations that a node may refuse, of [`WHOLE`], beyond what it refused before.
    pub refused_max: u16,
    /// What 99 of 100 evaluations may take, in microseconds; not looked at when absent.
    pub p99_us_max: Option<u32>,
}

/// Optional limits of a rollout. They are stored as extension fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// The share of a step's nodes that may fail, of [`WHOLE`], if that is more than [`Gates::failing_max`].
    pub failing_share: Option<u16>,
    /// How long a step may spend not baking before it is reported as stalled, in milliseconds.
    pub progress_deadline_ms: Option<u32>,
    /// The successful evaluations that a step's canaries must see together before it passes.
    pub evaluations_min: Option<u32>,
    /// Whether crashed games, hung games and health probes neither hold nor fail a step.
    pub ignores_games: bool,
}

/// How a change reaches the nodes: a directive without one moves the whole channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// What nodes stay on until their step comes.
    pub from: BundleRef,
    /// Whom each step adds; 1 to [`STEPS_MAX`], the last one reaches every node.
    pub steps: Vec<Step>,
    /// The step in force, from 0.
    pub step: u8,
    /// Mixed with the node id to choose who goes first.
    pub salt: u64,
    /// How long a step must hold before the next one, in milliseconds of the leader's own clock.
    pub bake_ms: u32,
    /// When it goes back by itself.
    pub gates: Gates,
    /// The leader takes no further step; it still goes back.
    pub paused: bool,
    /// Further limits.
    #[serde(skip)]
    pub limits: Limits,
    /// Nodes with a [`rank`] below this take part in every step. The leader raises it to replace canaries.
    #[serde(skip)]
    pub widened: u16,
}

/// What decides whether the step of a node has come.
#[derive(Clone, Copy, Debug)]
pub struct Who<'a> {
    /// Its id.
    pub node: &'a NodeId,
    /// Its zone.
    pub zone: Option<&'a str>,
    /// Its labels.
    pub labels: &'a [String],
    /// Whether games read from it. A node without games is never a canary.
    pub has_games: bool,
}

impl Rollout {
    /// How many of a step's `nodes` may fail without an automatic rollback.
    #[must_use]
    pub fn failing_allowed(&self, nodes: usize) -> usize {
        let by_share =
            nodes * usize::from(self.limits.failing_share.unwrap_or(0)) / usize::from(WHOLE);
        by_share.max(self.gates.failing_max.into())
    }

    /// Whether a node takes part in the current step. A later step never removes a node.
    pub fn includes(&self, who: &Who<'_>) -> bool {
        self.added_by(who).is_some()
    }

    /// The step that added a node, if it takes part. A replacement canary belongs to the current step.
    pub fn added_by(&self, who: &Who<'_>) -> Option<u8> {
        let rank = who.has_games.then(|| rank(self.salt, who.node))?;
        let mut begun = (0..=self.step).zip(&self.steps);
        let found = begun.find(|(_, step)| match step {
            Step::Part(part) => rank < *part,
            Step::Zone(zone) => who.zone == Some(zone.as_str()),
            Step::Label(label) => who.labels.contains(label),
        });
        found.map(|(index, _)| index).or((rank < self.widened).then_some(self.step))
    }

    /// Steps that are still to come.
    pub fn left(&self) -> u64 {
        (self.steps.len() as u64).saturating_sub(u64::from(self.step) + 1)
    }

    pub(crate) fn check(&self, target: &BundleRef) -> Result<(), String> {
        let count = self.steps.len();
        if count == 0 || count > STEPS_MAX {
            return Err(format!("a rollout has {count} steps; it must have 1 to {STEPS_MAX}"));
        }
        if usize::from(self.step) >= count {
            return Err(format!(
                "current step {} is beyond the last step, {count}",
                u16::from(self.step) + 1
            ));
        }
        if self.steps.last() != Some(&Step::Part(WHOLE)) {
            return Err("the last step of a rollout does not reach every node".to_owned());
        }
        if self.from.digest == target.digest {
            return Err("a rollout starts and ends at the same version".to_owned());
        }
        Ok(())
    }
}

/// The place of a node in the order in which nodes join, below [`WHOLE`].
pub fn rank(salt: u64, node: &NodeId) -> u16 {
    let digest = Digest::derive("cairn 2026 step of a release v1", &[&salt.to_le_bytes(), &node.0]);
    let [a, b, c, d, ..] = digest.0;
    let place = (u64::from(u32::from_le_bytes([a, b, c, d])) * u64::from(WHOLE)) >> 32;
    // Below WHOLE, which fits.
    u16::try_from(place).unwrap_or(WHOLE - 1)
}

/// What whoever leads does to a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// The next step, or the end after the last one.
    On,
    /// Everybody to the version that the others stayed on.
    Back,
    /// The same step with more canaries: the new [`Rollout::widened`].
    Widen(u16),
}

impl Directive {
    /// The version that a node is to serve.
    pub fn version_for(&self, who: &Who<'_>) -> &BundleRef {
        match &self.rollout {
            Some(rollout) if !rollout.includes(who) => &rollout.from,
            _ => &self.target,
        }
    }

    /// The leader's directive after this one, whose signed form is `signed`. `None` without a rollout, and
    /// for a [`Move::Widen`] that would leave too few of the plan's generations for the remaining steps.
    pub fn moved(
        &self,
        signed: &SignedDirective,
        way: Move,
        reason: String,
        time_ms: u64,
    ) -> Option<Directive> {
        let rollout = self.rollout.as_ref()?;
        let plan = self.plan.clone().unwrap_or_else(|| Box::new(signed.clone()));
        let top = Directive::peek(&plan.body)?.1.saturating_add(PLAN_REACH);
        let is_extended = self.format == EXTENDED_FORMAT || matches!(way, Move::Widen(_));
        let mut next = Directive {
            format: if is_extended { EXTENDED_FORMAT } else { DIRECTIVE_FORMAT },
            generation: self.generation + 1,
            rollout: None,
            freeze: false,
            previous: Some(signed.digest()),
            break_glass: false,
            writer: CONTROLLER.to_owned(),
            reason,
            time_ms,
            plan: Some(plan),
            mandate: None,
            lineage: Default::default(),
            ..self.clone()
        };
        match way {
            Move::On if rollout.left() == 0 => {}
            Move::On => next.rollout = Some(Rollout { step: rollout.step + 1, ..rollout.clone() }),
            Move::Widen(_) if next.generation + rollout.left() + 2 > top => return None,
            Move::Widen(widened) => next.rollout = Some(Rollout { widened, ..rollout.clone() }),
            Move::Back => {
                // A rollback ranks above every other outcome of the plan.
                next.generation =
                    if is_extended { top } else { self.generation + rollout.left() + 2 };
                next.target = rollout.from.clone();
                next.before = before(next.before, &rollout.from.digest);
                let left = Quarantined::new(&self.target, &next.reason);
                next.quarantined = left.onto(next.quarantined, &rollout.from.digest);
            }
        }
        Some(next)
    }

    /// Whether this is what whoever leads may make of an operator's `plan`.
    ///
    /// The generation says how many steps that were, and an operator ends a plan above all of them
    /// ([`PLAN_REACH`]): so one that was ended cannot come back, whoever holds the controller's key.
    ///
    /// # Errors
    /// What it changes that is not the leader's to change.
    pub fn carries_on(&self, plan: &Directive) -> Result<(), String> {
        if plan.break_glass && self.freeze {
            return self.repeats(plan);
        }
        if plan.mandate.is_some() && plan.rollout.is_none() {
            return self.confirms(plan);
        }
        let Some(planned) = plan.rollout.as_ref().filter(|_| plan.plan.is_none()) else {
            return Err("it continues a directive that is not a staged rollout plan".to_owned());
        };
        if plan.freeze {
            return Err("the channel is frozen".to_owned());
        }
        if self.channel != plan.channel || self.freeze || self.break_glass {
            return Err("it changes more than the step".to_owned());
        }
        let moves = self.generation.saturating_sub(plan.generation);
        let digests = |list: &[Quarantined]| -> Vec<Digest> {
            list.iter().map(|one| one.version.digest).collect()
        };
        let same = self.target == plan.target
            && self.before == plan.before
            && digests(&self.quarantined) == digests(&plan.quarantined);
        // Each canary replacement takes a generation, so the extended format only bounds their number.
        let is_extended = self.format == EXTENDED_FORMAT;
        let takes = |count: u64| {
            if is_extended { (count..PLAN_REACH).contains(&moves) } else { moves == count }
        };
        let holds = match &self.rollout {
            _ if moves == 0 => false,
            Some(now) => {
                let expected = Rollout { step: now.step, widened: now.widened, ..planned.clone() };
                let steps = now.step.checked_sub(planned.step);
                let is_reached = steps.is_some_and(|steps| takes(steps.into()))
                    && now.widened >= planned.widened;
                same && !planned.paused && *now == expected && is_reached
            }
            None if same => !planned.paused && takes(planned.left() + 1),
            None if moves != if is_extended { PLAN_REACH } else { planned.left() + 2 } => false,
            None => {
                let left = Quarantined::new(&plan.target, "");
                let quarantined = left.onto(plan.quarantined.clone(), &planned.from.digest);
                self.target == planned.from
                    && self.before == before(plan.before.clone(), &planned.from.digest)
                    && digests(&self.quarantined) == digests(&quarantined)
            }
        };
        if holds {
            Ok(())
        } else {
            Err("it does not follow the operator's rollout plan".to_owned())
        }
    }
}

/// The writer of what whoever leads puts on record.
pub const CONTROLLER: &str = "controller";

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::signature::Signature;

    fn version(n: u8) -> BundleRef {
        BundleRef { digest: Digest([n; 32]), version: format!("{n}.0.0"), envelope_bytes: 1 }
    }

    fn plan() -> Directive {
        Directive {
            format: DIRECTIVE_FORMAT,
            channel: "hunt/prod".to_owned(),
            generation: 7,
            target: version(3),
            rollout: Some(Rollout {
                from: version(2),
                steps: vec![Step::Zone("test".to_owned()), Step::Part(1_000), Step::Part(WHOLE)],
                step: 0,
                salt: 5,
                bake_ms: 1,
                gates: Gates { failing_max: 0, refused_max: 100, p99_us_max: None },
                paused: false,
                limits: Default::default(),
                widened: 0,
            }),
            freeze: false,
            previous: None,
            break_glass: false,
            actor: "ops".to_owned(),
            writer: "cli rollout".to_owned(),
            reason: "autumn".to_owned(),
            time_ms: 1,
            before: vec![version(2), version(1)],
            quarantined: Vec::new(),
            plan: None,
            mandate: None,
            deleted: false,
            lineage: Default::default(),
        }
    }

    fn signed(directive: &Directive) -> SignedDirective {
        let body: Bytes = directive.encode().unwrap();
        SignedDirective { body, key: [0; 32], signature: Signature::default() }
    }

    fn moved(directive: &Directive, way: Move) -> Directive {
        let next = directive.moved(&signed(directive), way, "because".to_owned(), 2).unwrap();
        assert_eq!(Directive::decode(&next.encode().unwrap()), Ok(next.clone()));
        next
    }

    #[test]
    fn replacing_canaries_leaves_room_to_complete_or_roll_back_below_the_operators_next_generation()
    {
        let plan = plan();
        let (mut now, mut widened) = (plan.clone(), 1);
        while let Some(next) = now.moved(&signed(&now), Move::Widen(widened), String::new(), 2) {
            assert_eq!((next.format, next.carries_on(&plan)), (EXTENDED_FORMAT, Ok(())));
            (now, widened) = (next, widened + 1);
        }
        assert_eq!(now.rollout.as_ref().unwrap().widened, 13);
        let back = moved(&now, Move::Back);
        assert_eq!(
            (back.generation, back.carries_on(&plan)),
            (plan.generation + PLAN_REACH, Ok(()))
        );
        while now.rollout.is_some() {
            now = moved(&now, Move::On);
            assert_eq!(now.carries_on(&plan), Ok(()));
        }
        assert!(now.generation < back.generation);
        assert!(Directive { generation: back.generation, ..now }.carries_on(&plan).is_err());
    }

    #[test]
    fn a_node_without_games_is_in_no_step() {
        let last = Rollout { step: 2, widened: WHOLE, ..plan().rollout.unwrap() };
        let who = Who { node: &NodeId([1; 16]), zone: Some("test"), labels: &[], has_games: true };
        assert!(last.includes(&who) && !last.includes(&Who { has_games: false, ..who }));
    }

    #[test]
    fn a_leader_goes_on_to_the_end_and_back_from_every_step() {
        let plan = plan();
        let mut now = plan.clone();
        for step in 0..3 {
            let back = moved(&now, Move::Back);
            assert_eq!(back.carries_on(&plan), Ok(()), "back from step {step}");
            assert_eq!((&back.target, back.rollout.is_none()), (&version(2), true));
            assert_eq!(back.before, [version(1)]);
            assert_eq!(back.quarantined[0].version, version(3));
            assert_eq!(back.moved(&signed(&back), Move::On, String::new(), 3), None);
            now = moved(&now, Move::On);
            assert_eq!(now.carries_on(&plan), Ok(()), "after step {step}");
        }
        assert_eq!((&now.target, &now.rollout, now.generation), (&version(3), &None, 10));
        assert_eq!(now.before, plan.before);
    }

    #[test]
    fn nothing_else_is_the_leaders_to_change() {
        let plan = plan();
        let next = moved(&plan, Move::On);
        let refused = |change: &dyn Fn(&mut Directive)| {
            let mut changed = next.clone();
            change(&mut changed);
            assert!(changed.carries_on(&plan).is_err(), "{changed:?}");
        };
        refused(&|next| next.target = version(9));
        refused(&|next| next.generation += 1);
        refused(&|next| next.generation = plan.generation);
        refused(&|next| next.rollout = None);
        refused(&|next| next.freeze = true);
        refused(&|next| next.break_glass = true);
        refused(&|next| next.channel.push('2'));
        refused(&|next| next.before.clear());
        refused(&|next| next.quarantined = vec![Quarantined::new(&version(1), "")]);
        refused(&|next| next.rollout.as_mut().unwrap().step = 2);
        refused(&|next| next.rollout.as_mut().unwrap().bake_ms = 0);
        refused(&|next| next.rollout.as_mut().unwrap().salt = 1);
        // An overtaken plan cannot come back above what overtook it.
        let mut late = moved(&plan, Move::Back);
        late.generation += 3;
        assert!(late.carries_on(&plan).is_err());

        let mut paused = plan.clone();
        paused.rollout.as_mut().unwrap().paused = true;
        assert!(moved(&paused, Move::On).carries_on(&paused).is_err());
        assert_eq!(moved(&paused, Move::Back).carries_on(&paused), Ok(()));
        let mut frozen = plan.clone();
        frozen.freeze = true;
        for way in [Move::On, Move::Back] {
            assert!(moved(&frozen, way).carries_on(&frozen).is_err());
        }
        assert!(next.carries_on(&next).is_err(), "a leader's directive is no plan");
    }

    #[test]
    fn steps_are_written_as_they_are_read() {
        for text in ["1%", "0.5%", "0.05%", "12.34%", "100%", "zone=eu west", "label=early"] {
            assert_eq!(text.parse::<Step>().unwrap().to_string(), text);
        }
        assert_eq!("10".parse(), Ok(Step::Part(1_000)));
        for text in
            ["", "%", "0%", "101%", "100.01%", "-1%", "1.234%", ".5%", "zone=", "shard=1", "+5%"]
        {
            assert!(text.parse::<Step>().is_err(), "{text}");
        }
    }

    #[test]
    fn steps_only_add_nodes_and_have_about_their_share() {
        let mut rollout = plan().rollout.unwrap();
        let nodes: Vec<NodeId> = (0..10_000_u32)
            .map(|n| {
                let mut id = [0; 16];
                id[..4].copy_from_slice(&n.to_le_bytes());
                NodeId(id)
            })
            .collect();
        let included = |rollout: &Rollout, zone| {
            let who = |node| Who { has_games: true, node, zone, labels: &[] };
            nodes.iter().filter(|node| rollout.includes(&who(node))).count()
        };
        assert_eq!(included(&rollout, None), 0);
        assert_eq!(included(&rollout, Some("test")), nodes.len());
        rollout.step = 1;
        assert!((900..1_100).contains(&included(&rollout, None)));
        rollout.step = 2;
        assert_eq!(included(&rollout, None), nodes.len());
        rollout.steps = vec![Step::Label("early".to_owned()), Step::Part(WHOLE)];
        rollout.step = 0;
        let early = [String::from("big"), String::from("early")];
        let who = |labels| Who { has_games: true, node: &nodes[0], zone: None, labels };
        assert!(rollout.includes(&who(&early)) && !rollout.includes(&who(&early[..1])));
    }
}
