//! Acknowledged decisions, and waiting until `status` reports them as durable.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_types::durability::StateKind;

use crate::sim::control::cluster::{Cluster, Event};
use crate::timeline::{Claim, Command, Decision, ProcessId, Subject, Writer};

/// Time that a command waits for etcd before it warns, and its poll interval.
const TIMEOUT: Duration = Duration::from_secs(3);
const POLL_PERIOD: Duration = Duration::from_millis(200);
/// Interval at which the operator runs `status` after the warning.
const STATUS_PERIOD: Duration = Duration::from_secs(2);

impl Cluster {
    /// Records the decision of a command that has exited with 0.
    pub(super) fn acknowledge_command(&mut self, command: &Command) {
        let Command { number, channel, agent, started, .. } = *command;
        let mut writes = self.observer.timeline.writes.iter().rev();
        if let Some(write) = writes.find(|write| write.writer == Writer::Command(number)) {
            let subject = Subject::Change { channel, generation: write.directive.generation };
            self.acknowledge(subject, write.at, write.directive.break_glass.then_some(agent));
        } else if let Some(Claim::Kill { id, rule, off: true }) = command.claim.clone() {
            self.acknowledge(Subject::Kill { channel, rule, id }, started, Some(agent));
        }
    }

    /// Records a decision. It is durable at once, unless it took effect through gossip at `agent`.
    pub(in crate::sim::control) fn acknowledge(
        &mut self,
        subject: Subject,
        decided_at: Time,
        agent: Option<ProcessId>,
    ) {
        let (acknowledged_at, decisions) = (self.world.now, &mut self.observer.timeline.decisions);
        let (index, durable_at) = (decisions.len(), agent.is_none().then_some(acknowledged_at));
        decisions.push(Decision { subject, decided_at, acknowledged_at, durable_at });
        agent.into_iter().for_each(|agent| self.confirm(agent, index));
    }

    /// Polls an agent until a decision is durable or the agent has stopped.
    pub(in crate::sim::control) fn confirm(&mut self, agent: ProcessId, index: usize) {
        let now = self.world.now;
        let Some(mut node) = self.slot_of(agent).and_then(|slot| self.node(slot)) else { return };
        let pending = node.status().durability.unwrap_or_default().pending;
        let decision = &mut self.observer.timeline.decisions[index];
        let kind = match decision.subject {
            Subject::Change { .. } => StateKind::Channels,
            Subject::Kill { .. } => StateKind::Kills,
            Subject::Revocation { .. } => StateKind::Keys,
        };
        let has_warned = now.since(decision.acknowledged_at) >= TIMEOUT;
        if pending.contains(&kind) {
            let period = if has_warned { STATUS_PERIOD } else { POLL_PERIOD };
            return self.after(period, Event::Confirm { agent, index });
        }
        decision.durable_at = Some(now);
        let when = if has_warned { "later" } else { "at once" };
        let line = format!("{:?} is durable {when}", decision.subject);
        self.observer.coverage.count(format!("{kind:?} durable {when}"));
        self.log(line);
    }
}
