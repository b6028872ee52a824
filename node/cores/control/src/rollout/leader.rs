//! The directives that are signed with `controller.key`.

use std::time::Duration;

use cairn_gossip::rollout::{FULL_SHARE, RolloutAction, rank};
use cairn_gossip::{Directive, Replica, Time};

use super::facts::evidence::Evidence;
use super::facts::measurements::Query;
use super::tracker::Rollouts;
use crate::timing::{FOLLOWER_DELAY_MIN, FOLLOWER_DELAY_SPREAD};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Starts a rollout's next step.
    Advance,
    /// Ends a rollout after its last step.
    Complete,
    /// Returns all nodes to a rollout's baseline.
    RollBack,
    /// Adds canaries in place of those that are gone.
    ReplaceCanary,
    /// Repeats a bridge's directive, so that the bridge's next one fits format 3.
    Confirm,
    /// Reapplies a break-glass rollback above a concurrent release.
    ReapplyBreakGlass,
}

/// A directive to sign and propose.
#[derive(Clone, Debug)]
pub struct Decision {
    pub action: Action,
    pub directive: Directive,
    /// The generation to replace (compare-and-swap).
    pub expected: u64,
}

/// A controller's current work on rollouts.
#[derive(Debug, Default)]
pub struct Agenda {
    /// The directives to sign and propose.
    pub decisions: Vec<Decision>,
    /// The channels whose stored evidence must be restored, each with the value to restore if none is stored.
    pub to_load: Vec<(String, Evidence)>,
    /// The evidence to store, where it has changed.
    pub to_store: Vec<(String, Evidence)>,
    /// The measurements to start. Each must be completed, at the latest by a timeout.
    pub to_measure: Vec<Query>,
    /// The time after which a step may be able to end.
    pub next_in: Option<Duration>,
}

/// Decides the controller's directives. A decision is repeated until the channel's record changes.
#[derive(Debug, Default)]
pub(crate) struct Leader {
    /// The time since which some break-glass rollback has been superseded concurrently.
    superseded_since: Option<Time>,
}

impl Leader {
    /// Returns whether some channel may need a directive from a controller, now or after a delay.
    pub(crate) fn has_work(&self, replica: &Replica) -> bool {
        self.superseded_since.is_some()
            || valid_directives(replica).any(|current| {
                current.rollout.is_some()
                    || replica.superseded(&current.channel).is_some()
                    || replica
                        .channel(&current.channel)
                        .is_some_and(|one| one.unconfirmed().is_some())
            })
    }

    /// Returns the break-glass rollbacks that this node should reapply now.
    pub(crate) fn reapply(
        &mut self,
        replica: &Replica,
        is_leader: bool,
        now: Time,
    ) -> Vec<Decision> {
        let superseded = valid_directives(replica).filter_map(|current| {
            let break_glass = replica.superseded(&current.channel)?;
            let directive = replica.channel(&current.channel)?.reapply(break_glass)?;
            Some(Decision {
                action: Action::ReapplyBreakGlass,
                directive,
                expected: current.generation,
            })
        });
        let superseded: Vec<Decision> = superseded.collect();
        self.superseded_since = superseded.first().map(|_| self.superseded_since.unwrap_or(now));
        let spread =
            FOLLOWER_DELAY_SPREAD * rank(0, &replica.own().node).into() / u32::from(FULL_SHARE);
        let is_due = |since| is_leader || now.since(since) >= FOLLOWER_DELAY_MIN + spread;
        if self.superseded_since.is_some_and(is_due) { superseded } else { Vec::new() }
    }

    /// Returns the directives that the elected leader should write now.
    pub(crate) fn lead(
        replica: &Replica,
        rollouts: &Rollouts,
        may_widen: bool,
        time_ms: u64,
    ) -> Vec<Decision> {
        let decide = |current: &Directive| {
            let record = replica.channel(&current.channel)?;
            let (action, directive) = match rollouts.next_action(current, may_widen) {
                None => (Action::Confirm, current.confirmation(record.unconfirmed()?, time_ms)?),
                Some((transition, reason)) => {
                    let next = current.successor(record.newest()?, transition, reason, time_ms)?;
                    let action = match transition {
                        RolloutAction::Advance if next.rollout.is_some() => Action::Advance,
                        RolloutAction::Advance => Action::Complete,
                        RolloutAction::RollBack | RolloutAction::Withdraw => Action::RollBack,
                        RolloutAction::Widen(_) => Action::ReplaceCanary,
                    };
                    (action, next)
                }
            };
            Some(Decision { action, directive, expected: current.generation })
        };
        valid_directives(replica)
            .filter(|current| replica.superseded(&current.channel).is_none())
            .filter_map(decide)
            .collect()
    }
}

/// Returns the current directives that can be extended. Only an operator can replace a revoked record.
fn valid_directives(replica: &Replica) -> impl Iterator<Item = &Directive> {
    let valid = replica.channels().filter(|channel| replica.revoked(channel).is_none());
    valid.filter_map(|channel| replica.directive(channel))
}
