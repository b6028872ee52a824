//! The requests of simulated clients.

use std::fmt;

use cairn_control::command::{Author, Change, Goal};
use cairn_gossip::{BundleRef, RolloutStrategy};

use super::Phase;
use crate::sim::control::keys::Holder;
use crate::timeline::Arguments;

/// A command line, or one generation of a `RulesetRelease`.
#[derive(Clone, Debug)]
pub(in crate::sim::control) struct Request {
    pub(in crate::sim::control) holder: Holder,
    pub(in crate::sim::control) channel: &'static str,
    pub(in crate::sim::control) intent: Intent,
}

/// A subcommand and its arguments.
#[derive(Clone, Debug)]
pub(in crate::sim::control) enum Intent {
    Release {
        target: BundleRef,
        strategy: Option<RolloutStrategy>,
        watch: bool,
    },
    /// `cairn rollout` of a version that may have been live or rolled back, with the flags that allow that.
    Return {
        target: BundleRef,
        from: Option<BundleRef>,
        overrides: bool,
    },
    Rollback {
        from: Option<BundleRef>,
        to: Option<BundleRef>,
        overrides: bool,
        break_glass: bool,
    },
    Promote {
        all: bool,
    },
    Pause(bool),
    Abort,
    Freeze(bool),
    /// A bridge's request for a version, new or old.
    Reconcile {
        target: BundleRef,
        strategy: Option<RolloutStrategy>,
    },
    /// The change that a bridge has decided on for the Helm release's object.
    Apply(Box<Change>, Author),
    /// A bridge's rollback of a rollout that the object no longer requests.
    Withdraw(Box<Change>, Author),
    Kill {
        rule: &'static str,
        lasts_ms: Option<u64>,
    },
    Unkill {
        rule: &'static str,
    },
}

impl Intent {
    /// Returns the label for the coverage counts.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Intent::Release { watch: true, .. } => "rollout --watch",
            Intent::Release { strategy: Some(_), .. } => "rollout --steps",
            Intent::Return { from: Some(_), .. } => "rollout --from",
            Intent::Release { .. } | Intent::Return { .. } => "rollout",
            Intent::Rollback { break_glass: true, .. } => "rollback --break-glass",
            Intent::Rollback { overrides: true, .. } => "rollback --override",
            Intent::Rollback { from: Some(_), .. } => "rollback --from",
            Intent::Rollback { to: Some(_), .. } => "rollback --to",
            Intent::Rollback { .. } => "rollback",
            Intent::Promote { .. } => "promote",
            Intent::Pause(true) => "pause",
            Intent::Pause(false) => "resume",
            Intent::Abort => "abort",
            Intent::Freeze(true) => "freeze",
            Intent::Freeze(false) => "unfreeze",
            Intent::Reconcile { .. } => "bridge",
            Intent::Apply(..) => "apply",
            Intent::Withdraw(..) => "withdraw",
            Intent::Kill { .. } => "kill",
            Intent::Unkill { .. } => "unkill",
        }
    }

    /// Returns the arguments of `cairn rollout` or `cairn rollback`, for the timeline.
    pub(super) fn arguments(&self) -> Option<Arguments> {
        let digest = |version: &Option<BundleRef>| version.as_ref().map(|one| one.digest);
        Some(match *self {
            Intent::Release { ref target, ref strategy, .. } => Arguments::Rollout {
                target: target.digest,
                from: None,
                overrides: false,
                has_steps: strategy.is_some(),
            },
            Intent::Return { ref target, ref from, overrides } => Arguments::Rollout {
                target: target.digest,
                from: digest(from),
                overrides,
                has_steps: false,
            },
            Intent::Rollback { ref from, ref to, overrides, break_glass } => {
                Arguments::Rollback { to: digest(to), from: digest(from), overrides, break_glass }
            }
            _ => return None,
        })
    }

    /// Whether the command needs etcd, and therefore a controller.
    pub(in crate::sim::control) fn is_ordered(&self) -> bool {
        !matches!(
            self,
            Intent::Kill { .. }
                | Intent::Unkill { .. }
                | Intent::Rollback { break_glass: true, .. }
        )
    }

    /// Whether the command waits for the end of a staged rollout.
    pub(super) fn follows_rollout(&self) -> bool {
        matches!(
            self,
            Intent::Release { watch: true, .. } | Intent::Reconcile { .. } | Intent::Apply(..)
        )
    }

    /// Whether this is `cairn rollback` or `cairn rollout abort`.
    pub(super) fn is_rollback(&self) -> bool {
        matches!(self, Intent::Rollback { .. } | Intent::Abort)
    }
}

impl Request {
    /// Returns the phase that follows the commit of the change.
    pub(super) fn wait_for(&self, goal: Goal) -> Phase {
        match self.intent {
            Intent::Reconcile { .. } | Intent::Apply(..) => Phase::Reconciling(goal.version),
            Intent::Release { strategy: None, .. } | Intent::Return { .. } if goal.is_staged => {
                Phase::Awaiting(goal)
            }
            _ => Phase::Converging(goal),
        }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.holder, self.intent.name())?;
        match &self.intent {
            Intent::Release { target, .. }
            | Intent::Return { target, .. }
            | Intent::Reconcile { target, .. }
            | Intent::Rollback { to: Some(target), .. } => write!(f, " {}", target.version),
            Intent::Kill { rule, .. } | Intent::Unkill { rule } => write!(f, " {rule}"),
            Intent::Apply(change, _) | Intent::Withdraw(change, _) => {
                write!(f, " {}", change.target.version)
            }
            _ => Ok(()),
        }
    }
}
