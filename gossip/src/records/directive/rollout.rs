//! Staged rollouts: which nodes run which version, and which changes the leader may make.
//!
//! An operator signs the whole plan. The elected leader executes it with its own key: it advances
//! one step per generation, completes the rollout after the last step, or rolls back to the version
//! that the other nodes stayed on. The directive holds all the state, so a new leader resumes from
//! it after a failover.
//!
//! A plan spans 17 generations, shared by steps and canary replacements. An operator who overrides it jumps
//! 18 generations, which bounds what a stolen `controller.key` can do.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::records::directive::{
    DIRECTIVE_FORMAT, Directive, EXTENDED_FORMAT, Quarantined, SignedDirective, prior_versions,
    unquarantine,
};
use crate::records::head::BundleRef;
use crate::types::id::NodeId;

/// Maximum number of steps in a rollout. Longer plans are rejected.
pub const STEPS_MAX: usize = 16;
/// Number of generations above an operator's plan that the leader may write.
pub const PLAN_SPAN: u64 = STEPS_MAX as u64 + 1;
/// 100% in basis points, the unit of [`Step::BasisPoints`].
pub const FULL_SHARE: u16 = 10_000;
/// Maximum number of metric gates in a rollout. Plans with more are rejected.
const METRIC_GATES_MAX: usize = 8;
/// Maximum length of a metric gate's name.
const GATE_NAME_BYTES_MAX: usize = 32;

/// The nodes that a step adds to the rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// A share of all nodes in basis points, chosen by a stable hash of their ids.
    BasisPoints(u16),
    Zone(String),
    Label(String),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::BasisPoints(part) => write!(f, "{}%", Share(*part)),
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
                Ok(Share(part)) => Ok(Step::BasisPoints(part)),
            },
        }
    }
}

/// A share in basis points, written as a percentage with at most two decimals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share(pub u16);

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0 / 100, self.0 % 100) {
            (percent, 0) => write!(f, "{percent}"),
            (percent, tenths) if tenths % 10 == 0 => write!(f, "{percent}.{}", tenths / 10),
            (percent, hundredths) => write!(f, "{percent}.{hundredths:02}"),
        }
    }
}

impl FromStr for Share {
    type Err = String;

    /// Parses `10%` or `0.5%`. The percent sign is optional.
    fn from_str(text: &str) -> Result<Share, String> {
        let invalid = || format!("`{text}` is not a percentage; write 0% to 100%, as in 0.5%");
        let number = text.strip_suffix('%').unwrap_or(text);
        let (percent, decimals) = number.split_once('.').unwrap_or((number, "0"));
        let digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
        if !digits(percent) || !digits(decimals) || percent.len() > 3 || decimals.len() > 2 {
            return Err(invalid());
        }
        let share = format!("{percent}{decimals:0<2}").parse::<u16>().map_err(|_| invalid())?;
        if share > FULL_SHARE { Err(invalid()) } else { Ok(Share(share)) }
    }
}

/// The thresholds for automatic rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gates {
    /// Number of nodes that may reject the version or fail one of the other gates.
    pub failing_max: u16,
    /// Allowed increase of a node's evaluation error rate, in basis points.
    pub error_rate_max: u16,
    /// Maximum p99 evaluation latency in microseconds. `None` disables this gate.
    pub p99_us_max: Option<u32>,
}

/// Optional limits of a rollout. They are stored as extension fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// The share of a step's nodes that may fail, in basis points, if that exceeds [`Gates::failing_max`].
    pub failing_share: Option<u16>,
    /// Time that a step may spend waiting to become healthy before it is reported as stalled.
    pub progress_deadline_ms: Option<u32>,
    /// Minimum total of successful evaluations on a step's canaries before the step passes.
    pub evaluations_min: Option<u32>,
    /// Whether crashed games, hung games and health probes neither block nor fail a step.
    pub ignores_games: bool,
    /// The names of the gates on external metrics. The controllers' settings define them.
    pub metric_gates: BTreeSet<String>,
    /// Whether the leader rolls back a step that is stalled.
    pub rolls_back_on_stall: bool,
    /// Minimum total of requests that a step's canaries answer before the step passes.
    pub requests_min: Option<u32>,
    /// The multiple of its normal 95th percentile beyond which a request is slow.
    pub slowdown_max: Option<Slowdown>,
}

impl Limits {
    /// Returns whether it has a limit on requests.
    #[must_use]
    pub fn limits_requests(&self) -> bool {
        self.requests_min.is_some() || self.slowdown_max.is_some()
    }
}

/// A factor in percent, written as a multiple with at most two decimals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slowdown(pub u16);

impl Slowdown {
    #[must_use]
    pub fn factor(self) -> f64 {
        f64::from(self.0) / 100.0
    }
}

impl fmt::Display for Slowdown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}x", Share(self.0))
    }
}

impl FromStr for Slowdown {
    type Err = String;

    /// Parses `3x` or `1.5x`. The `x` is optional.
    fn from_str(text: &str) -> Result<Slowdown, String> {
        let number = text.strip_suffix('x').unwrap_or(text);
        match number.parse() {
            Ok(Share(percent @ 100..)) if !number.ends_with('%') => Ok(Slowdown(percent)),
            _ => Err(format!("`{text}` is not a factor; write 1x to 100x, as in 3x or 2.5x")),
        }
    }
}

/// Validates the name of a metric gate.
pub fn gate_name(name: &str) -> Result<String, String> {
    let is_valid = (1..=GATE_NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    is_valid.then(|| name.to_owned()).ok_or_else(|| {
        format!(
            "{name:?} is not a gate's name: use 1 to {GATE_NAME_BYTES_MAX} letters, digits, - and _"
        )
    })
}

/// Validates the metric gates of one rollout.
pub fn metric_gates(names: &[String]) -> Result<BTreeSet<String>, String> {
    let names = names.iter().map(|name| gate_name(name)).collect::<Result<BTreeSet<_>, _>>()?;
    match names.len() {
        ..=METRIC_GATES_MAX => Ok(names),
        count => Err(format!("the rollout has {count} metric gates, limit {METRIC_GATES_MAX}")),
    }
}

/// The plan and progress of a staged rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The baseline version, which nodes serve until a step includes them.
    pub baseline: BundleRef,
    /// 1 to [`STEPS_MAX`] steps, the last of which includes every node.
    pub steps: Vec<Step>,
    /// Index of the current step.
    pub step: u8,
    /// Hashed with the node id to choose the canaries.
    pub salt: u64,
    /// Time for which a step must stay healthy before the next starts, measured by the leader's clock.
    pub bake_ms: u32,
    pub gates: Gates,
    /// The leader does not advance the rollout, but may still roll it back.
    pub paused: bool,
    #[serde(skip)]
    pub limits: Limits,
    /// Nodes with a [`rank`] below this take part in every step. The leader raises it to replace canaries.
    #[serde(skip)]
    pub widened: u16,
}

/// The attributes by which a step selects a node.
#[derive(Clone, Copy, Debug)]
pub struct Selector<'a> {
    pub node: &'a NodeId,
    pub zone: Option<&'a str>,
    pub labels: &'a [String],
    /// Whether games read from the node. A node without games is never a canary.
    pub has_games: bool,
}

impl Rollout {
    /// Returns how many of a step's `nodes` may fail without an automatic rollback.
    #[must_use]
    pub fn failing_allowed(&self, nodes: usize) -> usize {
        let by_share =
            nodes * usize::from(self.limits.failing_share.unwrap_or(0)) / usize::from(FULL_SHARE);
        by_share.max(self.gates.failing_max.into())
    }

    /// Whether a node takes part in the current step. A later step never removes a node.
    pub fn includes(&self, selector: &Selector<'_>) -> bool {
        self.added_by(selector).is_some()
    }

    /// The step that added a node, if it takes part. A replacement canary belongs to the current step.
    pub fn added_by(&self, selector: &Selector<'_>) -> Option<u8> {
        let rank = selector.has_games.then(|| rank(self.salt, selector.node))?;
        let mut started = (0..=self.step).zip(&self.steps);
        let found = started.find(|(_, step)| match step {
            Step::BasisPoints(part) => rank < *part,
            Step::Zone(zone) => selector.zone == Some(zone.as_str()),
            Step::Label(label) => selector.labels.contains(label),
        });
        found.map(|(index, _)| index).or((rank < self.widened).then_some(self.step))
    }

    pub fn remaining_steps(&self) -> u64 {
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
        if self.steps.last() != Some(&Step::BasisPoints(FULL_SHARE)) {
            return Err("the last step of a rollout does not reach every node".to_owned());
        }
        if self.baseline.digest == target.digest {
            return Err("a rollout starts and ends at the same version".to_owned());
        }
        Ok(())
    }
}

/// Returns a node's position in the canary order, below [`FULL_SHARE`].
pub fn rank(salt: u64, node: &NodeId) -> u16 {
    let digest = Digest::derive("cairn 2026 step of a release v1", &[&salt.to_le_bytes(), &node.0]);
    let [a, b, c, d, ..] = digest.0;
    let scaled = (u64::from(u32::from_le_bytes([a, b, c, d])) * u64::from(FULL_SHARE)) >> 32;
    // The value is below 10,000, so it fits.
    u16::try_from(scaled).unwrap_or(FULL_SHARE - 1)
}

/// A change that the leader makes to a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutAction {
    /// Starts the next step, or completes the rollout after the last.
    Advance,
    /// Returns all nodes to the baseline, and quarantines the version.
    RollBack,
    /// Like `RollBack`, without the quarantine. Agents before 0.8 see one, unless the plan has
    /// [`Limits::rolls_back_on_stall`].
    Withdraw,
    /// The same step with more canaries: the new [`Rollout::widened`].
    Widen(u16),
}

impl Directive {
    pub fn version_for(&self, selector: &Selector<'_>) -> &BundleRef {
        match &self.rollout {
            Some(rollout) if !rollout.includes(selector) => &rollout.baseline,
            _ => &self.target,
        }
    }

    /// Builds the leader's successor to this directive, whose signed form is `signed`. Returns `None` without
    /// a rollout, or if a [`RolloutAction::Widen`] would leave too few of the plan's generations for the remaining
    /// steps.
    pub fn successor(
        &self,
        signed: &SignedDirective,
        action: RolloutAction,
        reason: String,
        time_ms: u64,
    ) -> Option<Directive> {
        let rollout = self.rollout.as_ref()?;
        let plan = self.plan.clone().unwrap_or_else(|| Box::new(signed.clone()));
        let last_generation = Directive::peek(&plan.body)?.1.saturating_add(PLAN_SPAN);
        let is_extended = self.format == EXTENDED_FORMAT
            || matches!(action, RolloutAction::Widen(_) | RolloutAction::Withdraw);
        let mut next = Directive {
            format: if is_extended { EXTENDED_FORMAT } else { DIRECTIVE_FORMAT },
            generation: self.generation + 1,
            rollout: None,
            previous: Some(signed.digest()),
            break_glass: false,
            writer: CONTROLLER.to_owned(),
            reason,
            time_ms,
            plan: Some(plan),
            delegation: None,
            lineage: Default::default(),
            ..self.clone()
        };
        match action {
            RolloutAction::Advance if rollout.remaining_steps() == 0 => {}
            RolloutAction::Advance => {
                next.rollout = Some(Rollout { step: rollout.step + 1, ..rollout.clone() })
            }
            RolloutAction::Widen(_)
                if next.generation + rollout.remaining_steps() + 2 > last_generation =>
            {
                return None;
            }
            RolloutAction::Widen(widened) => {
                next.rollout = Some(Rollout { widened, ..rollout.clone() })
            }
            RolloutAction::RollBack | RolloutAction::Withdraw => {
                // A rollback ranks above every other outcome of the plan.
                next.generation = if is_extended {
                    last_generation
                } else {
                    self.generation + rollout.remaining_steps() + 2
                };
                next.target = rollout.baseline.clone();
                next.prior = prior_versions(next.prior, &rollout.baseline.digest);
                next.quarantined = unquarantine(next.quarantined, &rollout.baseline.digest);
                let is_withdrawal = action == RolloutAction::Withdraw;
                if !(is_withdrawal && self.requires_on_stall()) {
                    let abandoned = Quarantined::new(&self.target, &next.reason);
                    next.quarantined =
                        abandoned.prepend_to(next.quarantined, &rollout.baseline.digest);
                    next.lineage.spared = (is_withdrawal && !next.quarantined.is_empty())
                        .then(|| Box::new(next.quarantined.remove(0)));
                }
            }
        }
        next.is_on_stall_optional &= next.rollout.is_some();
        Some(next)
    }

    /// Returns whether every node that reads this directive knows that a stalled step is rolled back.
    pub fn requires_on_stall(&self) -> bool {
        !self.is_on_stall_optional
            && self.rollout.as_ref().is_some_and(|rollout| rollout.limits.rolls_back_on_stall)
    }

    /// Checks that the leader may derive this directive from an operator's `plan`.
    ///
    /// The generation encodes the number of transitions, and an operator ends a plan with a generation above
    /// all of them ([`PLAN_SPAN`]). Even the holder of the controller key therefore cannot revive an ended
    /// plan.
    pub fn check_plan(&self, plan: &Directive) -> Result<(), String> {
        if plan.break_glass && self.freeze {
            return self.check_reapplies(plan);
        }
        if plan.delegation.is_some() && plan.rollout.is_none() {
            return self.check_confirms(plan);
        }
        let Some(planned) = plan.rollout.as_ref().filter(|_| plan.plan.is_none()) else {
            return Err("it continues a directive that is not a staged rollout plan".to_owned());
        };
        if plan.freeze && self.target != planned.baseline {
            return Err("the channel is frozen".to_owned());
        }
        if self.channel != plan.channel || self.freeze != plan.freeze || self.break_glass {
            return Err("it changes more than the step".to_owned());
        }
        let transitions = self.generation.saturating_sub(plan.generation);
        let digests = |list: &[Quarantined]| -> Vec<Digest> {
            list.iter().map(|one| one.version.digest).collect()
        };
        let same = self.target == plan.target
            && self.prior == plan.prior
            && self.lineage.spared.is_none()
            && digests(&self.quarantined) == digests(&plan.quarantined);
        // Each canary replacement takes a generation, so the extended format only bounds their number.
        let is_extended = self.format == EXTENDED_FORMAT;
        let spans = |count: u64| {
            if is_extended {
                (count..PLAN_SPAN).contains(&transitions)
            } else {
                transitions == count
            }
        };
        let is_valid = match &self.rollout {
            _ if transitions == 0 => false,
            Some(current) => {
                let mut expected =
                    Rollout { step: current.step, widened: current.widened, ..planned.clone() };
                // A leader that was downgraded during the rollout drops the fields that it does not know.
                if plan.is_on_stall_optional {
                    expected.limits.rolls_back_on_stall = self.is_on_stall_optional;
                }
                if !current.limits.limits_requests() {
                    (expected.limits.requests_min, expected.limits.slowdown_max) = (None, None);
                }
                let steps = current.step.checked_sub(planned.step);
                let is_reached = steps.is_some_and(|steps| spans(steps.into()))
                    && current.widened >= planned.widened;
                same && !planned.paused && *current == expected && is_reached
            }
            None if same => !planned.paused && spans(planned.remaining_steps() + 1),
            None if transitions
                != if is_extended { PLAN_SPAN } else { planned.remaining_steps() + 2 } =>
            {
                false
            }
            None => {
                let abandoned = Quarantined::new(&plan.target, "");
                let quarantined =
                    abandoned.prepend_to(plan.quarantined.clone(), &planned.baseline.digest);
                let unchanged = unquarantine(plan.quarantined.clone(), &planned.baseline.digest);
                let encoded = digests(&self.encoded_quarantine());
                let is_withdrawal = plan.requires_on_stall() && encoded == digests(&unchanged);
                self.target == planned.baseline
                    && self.prior == prior_versions(plan.prior.clone(), &planned.baseline.digest)
                    && (encoded == digests(&quarantined) || is_withdrawal)
            }
        };
        if is_valid {
            Ok(())
        } else {
            Err("it does not follow the operator's rollout plan".to_owned())
        }
    }
}

/// The [`Directive::writer`] of the leader's directives.
pub const CONTROLLER: &str = "controller";

#[cfg(test)]
mod tests;
