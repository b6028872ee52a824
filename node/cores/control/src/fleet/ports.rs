//! A controller's checks of the members' gossip ports, which tell a dead agent from a silent one.
//!
//! A host that refuses connections is up and reachable, so its agent is gone. That holds only for an address which
//! has accepted one before: a firewall may refuse them all, and a private address may be another machine's here.

use std::collections::BTreeMap;

use cairn_gossip::{Address, NodeId, Peer, Time};

use super::Fleet;
use crate::timing::{NEWS_DELAY, PORT_CHECK_INTERVAL};

/// Maximum number of new members that one poll checks. The rest wait for the next.
const ROUND_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortCheck {
    pub peer: Peer,
    pub addr: Address,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortState {
    Open,
    Refused,
    /// The connection has timed out, or has failed in any other way.
    Unknown,
}

#[derive(Debug)]
struct Port {
    check: PortCheck,
    has_accepted: bool,
    /// The start of the check in progress or of the last one.
    checked_at: Time,
    is_checking: bool,
    /// Whether a check has had no answer since the port was last open.
    was_silent: bool,
    refused_since: Option<Time>,
}

/// The port of each listed member.
#[derive(Debug, Default)]
pub(crate) struct Ports {
    ports: BTreeMap<NodeId, Port>,
    /// The [`Fleet::changes_count`] up to which every member was checked.
    changes_count: u64,
}

impl Ports {
    /// Returns the checks to start: one for each new boot, and repeated ones for the `silent` canaries.
    pub(crate) fn poll(
        &mut self,
        fleet: &Fleet,
        silent: impl Iterator<Item = NodeId>,
        now: Time,
    ) -> Vec<PortCheck> {
        let mut checks = Vec::new();
        if self.changes_count != fleet.changes_count() {
            self.ports.retain(|node, _| fleet.contains(node));
            for (peer, addr) in fleet.active().filter_map(|member| member.live.as_ref()) {
                match self.ports.get_mut(&peer.node).filter(|port| port.check.peer == *peer) {
                    Some(port) => (port.was_silent, port.refused_since) = (false, None),
                    None if checks.len() < ROUND_MAX => checks.push(self.add(*peer, addr, now)),
                    None => return checks,
                }
            }
            self.changes_count = fleet.changes_count();
        }
        for node in silent {
            let is_due = |port: &&mut Port| {
                port.has_accepted
                    && !port.is_checking
                    && now.since(port.checked_at) >= PORT_CHECK_INTERVAL
            };
            if let Some(port) = self.ports.get_mut(&node).filter(is_due) {
                (port.checked_at, port.is_checking) = (now, true);
                checks.push(port.check.clone());
            }
        }
        checks
    }

    fn add(&mut self, peer: Peer, addr: &Address, now: Time) -> PortCheck {
        let check = PortCheck { peer, addr: addr.clone() };
        let earlier = self.ports.get(&peer.node).filter(|port| port.check.addr == *addr);
        let port = Port {
            check: check.clone(),
            has_accepted: earlier.is_some_and(|port| port.has_accepted),
            checked_at: now,
            is_checking: true,
            was_silent: false,
            refused_since: None,
        };
        self.ports.insert(peer.node, port);
        check
    }

    pub(crate) fn record(&mut self, check: &PortCheck, state: PortState, now: Time) {
        let Some(port) = self.ports.get_mut(&check.peer.node).filter(|port| port.check == *check)
        else {
            return;
        };
        port.is_checking = false;
        port.has_accepted |= state == PortState::Open;
        port.was_silent |= state == PortState::Unknown;
        port.refused_since =
            (state == PortState::Refused).then(|| port.refused_since.unwrap_or(now));
    }

    /// Returns whether a member's address did not accept connections while it ran, so that a refusal proves nothing.
    pub(crate) fn is_undialable(&self, node: &NodeId) -> bool {
        self.ports.get(node).is_some_and(|port| !port.has_accepted && !port.is_checking)
    }

    /// Returns whether a member's address refuses connections, although it used to accept them.
    pub(crate) fn is_closed(&self, node: &NodeId, now: Time) -> bool {
        self.ports.get(node).is_some_and(|port| {
            port.has_accepted
                && port
                    .refused_since
                    .is_some_and(|since| !port.was_silent || now.since(since) >= NEWS_DELAY)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::PortState::{Open, Refused, Unknown};
    use super::*;

    #[test]
    fn only_an_address_that_used_to_accept_connections_is_closed() {
        for (results, expected) in [
            (&[Open, Refused][..], true),
            (&[Refused, Refused], false),
            (&[Unknown, Refused, Refused, Refused], false),
            (&[Open, Unknown, Unknown], false),
            (&[Open, Unknown, Refused], false),
            (&[Open, Unknown, Refused, Refused, Refused], true),
            (&[Open, Refused, Open], false),
        ] {
            let (mut ports, mut now) = (Ports::default(), Time::ZERO);
            let peer = Peer { node: NodeId([1; 16]), boot: 1 };
            let check = ports.add(peer, &"10.0.0.1:7601".parse().unwrap(), now);
            for state in results {
                now = now.plus(Duration::from_secs(10));
                ports.record(&check, *state, now);
            }
            assert_eq!(ports.is_closed(&peer.node, now), expected, "{results:?}");
            assert_eq!(ports.is_undialable(&peer.node), !results.contains(&Open), "{results:?}");
        }
    }
}
