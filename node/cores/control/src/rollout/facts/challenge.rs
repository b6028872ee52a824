//! The leader's request that the canaries confirm their health after the bake time, and their answers.
//!
//! A report does not cover the time since it was written, and failure detection takes seconds. So the leader
//! publishes a nonce when the bake time is over, and each canary echoes it once its games have made progress
//! again. The same report carries every incident up to that moment. This needs neither heartbeats nor
//! synchronised clocks.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_gossip::{NodeId, Time};

use super::participant::{Participant, Stage, at_stage};
use crate::timing::OVERDUE_AFTER;

/// A request for confirmation.
#[derive(Debug)]
pub(crate) struct Challenge {
    pub(crate) nonce: u64,
    issued: Time,
    /// The canaries at the time of issue. Later canaries are exempt, or constant churn would block the step.
    canaries: BTreeSet<NodeId>,
    /// Those that have confirmed while none of their servers held the step. In a large step, some server is
    /// always restarting, so each canary passes by itself.
    passed: BTreeSet<NodeId>,
}

impl Challenge {
    pub(crate) fn new(nonce: u64, nodes: &[Participant], now: Time) -> Challenge {
        let canaries = at_stage(nodes, &Stage::Active).map(|one| one.node).collect();
        Challenge { nonce, issued: now, canaries, passed: BTreeSet::new() }
    }

    fn remaining<'a>(&self, nodes: &'a [Participant]) -> impl Iterator<Item = &'a Participant> {
        at_stage(nodes, &Stage::Active).filter(|one| self.canaries.contains(&one.node))
    }

    /// Returns whether all challenged canaries are gone.
    pub(crate) fn is_void(&self, nodes: &[Participant]) -> bool {
        self.remaining(nodes).next().is_none()
    }

    pub(crate) fn record_answers(&mut self, nodes: &[Participant]) {
        let passes = |one: &&Participant| {
            one.hold.is_none() && one.confirmed.as_ref().is_none_or(|all| all.contains(&self.nonce))
        };
        self.passed.extend(at_stage(nodes, &Stage::Active).filter(passes).map(|one| one.node));
    }

    /// Returns the challenged canaries that are still active, and have not passed.
    pub(crate) fn pending<'a>(
        &self,
        nodes: &'a [Participant],
    ) -> impl Iterator<Item = &'a Participant> {
        self.remaining(nodes).filter(|canary| self.awaits(&canary.node))
    }

    pub(crate) fn awaits(&self, node: &NodeId) -> bool {
        self.canaries.contains(node) && !self.passed.contains(node)
    }

    /// Returns whether the answers are late, if they take `delay` to reach this node.
    pub(crate) fn is_overdue(&self, delay: Duration, now: Time) -> bool {
        now.since(self.issued) > OVERDUE_AFTER + delay
    }
}
