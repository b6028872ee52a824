//! Checks of the gossip ports of agents that have stopped or crashed beside running games.
//!
//! A host that refuses connections is up, so its games still run. One that does not answer may have been retired.

use std::collections::BTreeMap;

use cairn_gossip::{Address, NodeId, Peer, Time};

use super::{PortCheck, PortState};
use crate::timing::{PORT_ANSWER_WAIT, PORT_CHECK_INTERVAL, SILENT_PORT_INTERVAL};

/// Maximum number of checks that one poll starts. The rest wait for the next.
const ROUND_MAX: usize = 256;

/// An agent that has stopped or crashed.
#[derive(Clone, Debug)]
pub(crate) struct AbsentAgent {
    pub(crate) node: NodeId,
    pub(crate) addr: Address,
    /// It is still a member, so its port may still be open.
    pub(crate) is_stopping: bool,
}

#[derive(Debug)]
struct Port {
    check: PortCheck,
    /// The start of the check in progress or of the last one, and whether the agent was still stopping then.
    checked_at: Time,
    was_stopping: bool,
    is_checking: bool,
    is_host_up: Option<bool>,
}

#[derive(Debug, Default)]
pub(crate) struct AbsentPorts {
    ports: BTreeMap<NodeId, Port>,
}

impl AbsentPorts {
    /// Returns the checks to start, and forgets all other agents.
    pub(crate) fn poll(&mut self, agents: &[AbsentAgent], now: Time) -> Vec<PortCheck> {
        let agents = BTreeMap::from_iter(agents.iter().map(|agent| (agent.node, agent)));
        self.ports.retain(|node, _| agents.contains_key(node));
        let due = agents.into_values().filter(|agent| self.is_due(&agent.node, now));
        let due = Vec::from_iter(due.take(ROUND_MAX));
        let start = |agent: &AbsentAgent| {
            // No boot has this number, so the result is not taken for that of a member's check.
            let peer = Peer { node: agent.node, boot: 0 };
            let check = PortCheck { peer, addr: agent.addr.clone() };
            let port = Port {
                check: check.clone(),
                checked_at: now,
                was_stopping: agent.is_stopping,
                is_checking: true,
                is_host_up: self.ports.get(&agent.node).and_then(|port| port.is_host_up),
            };
            self.ports.insert(agent.node, port);
            check
        };
        due.into_iter().map(start).collect()
    }

    pub(crate) fn is_due(&self, node: &NodeId, now: Time) -> bool {
        self.ports.get(node).is_none_or(|port| {
            let is_silent = port.is_host_up == Some(false);
            let interval = if is_silent { SILENT_PORT_INTERVAL } else { PORT_CHECK_INTERVAL };
            !port.is_checking && now.since(port.checked_at) >= interval
        })
    }

    pub(crate) fn record(&mut self, check: &PortCheck, state: PortState) {
        let Some(port) = self.ports.get_mut(&check.peer.node).filter(|port| port.check == *check)
        else {
            return;
        };
        port.is_checking = false;
        port.is_host_up = match state {
            PortState::Refused => Some(true),
            PortState::Unknown => Some(false),
            PortState::Open if port.was_stopping => port.is_host_up,
            // After a refusal, the agent is starting again. Otherwise it is frozen, or a proxy has answered.
            PortState::Open => port.is_host_up.or(Some(false)),
        };
    }

    /// Returns whether an agent's host is up; `None` until a check has decided that.
    pub(crate) fn is_host_up(&self, node: &NodeId, now: Time) -> Option<bool> {
        let port = self.ports.get(node)?;
        let is_late = port.is_checking && now.since(port.checked_at) >= PORT_ANSWER_WAIT;
        port.is_host_up.or(is_late.then_some(false))
    }
}

#[cfg(test)]
mod tests {
    use super::PortState::{Open, Refused, Unknown};
    use super::*;

    const NODE: NodeId = NodeId([1; 16]);

    fn agents(is_stopping: bool) -> [AbsentAgent; 1] {
        [AbsentAgent { node: NODE, addr: "10.0.0.1:7601".parse().unwrap(), is_stopping }]
    }

    #[test]
    fn a_host_is_up_from_a_refusal_until_it_falls_silent() {
        for (results, is_stopping, expected) in [
            (&[Refused][..], false, Some(true)),
            (&[Unknown], false, Some(false)),
            (&[Open], false, Some(false)),
            (&[Open], true, None),
            (&[Open, Refused], true, Some(true)),
            (&[Refused, Open], false, Some(true)),
            (&[Refused, Unknown], false, Some(false)),
            (&[Unknown, Refused], false, Some(true)),
        ] {
            let (mut ports, mut now) = (AbsentPorts::default(), Time::ZERO);
            for state in results {
                now = now.plus(SILENT_PORT_INTERVAL);
                let checks = ports.poll(&agents(is_stopping), now);
                ports.record(&checks[0], *state);
                assert_eq!(ports.poll(&agents(is_stopping), now), []);
            }
            assert_eq!(ports.is_host_up(&NODE, now), expected, "{results:?}");
        }
    }

    #[test]
    fn an_unanswered_check_decides_after_a_wait_and_a_returned_agent_is_forgotten() {
        let (mut ports, late) = (AbsentPorts::default(), Time::ZERO.plus(PORT_ANSWER_WAIT));
        ports.poll(&agents(false), Time::ZERO);
        assert_eq!([Time::ZERO, late].map(|now| ports.is_host_up(&NODE, now)), [None, Some(false)]);
        ports.poll(&[], late);
        assert_eq!(ports.is_host_up(&NODE, late), None);
    }
}
