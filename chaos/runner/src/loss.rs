//! The events that a `lose` step destroys. Only these are exempt from the delivery invariant (I2).

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use cairn_chaos::history::{History, Observation};
use cairn_gossip::{DotRange, NodeId, VersionVector};

use crate::fleet::Fleet;
use cairn_fixtures::recorder::vector;

pub(crate) struct Loss {
    /// The lost agents that had published.
    origins: BTreeSet<NodeId>,
    /// The events of all other agents at the time of the loss.
    surviving_events: VersionVector,
}

impl Loss {
    /// Reads the state of the surviving agents after `hosts` were killed.
    pub(crate) async fn observe(
        fleet: &Fleet,
        hosts: &BTreeSet<u8>,
        history: &History,
    ) -> Result<Loss> {
        let mut surviving_events = VersionVector::new();
        for host in fleet.hosts().iter().filter(|host| !hosts.contains(&host.number)) {
            let status = host.status().await.context("lose needs all other agents running")?;
            surviving_events.join(&vector(&status)?);
        }
        let is_lost = |node: u32| u8::try_from(node).is_ok_and(|host| hosts.contains(&host));
        let origins = history.entries().iter().filter_map(|entry| match entry.observation {
            Observation::Published { node, dot, .. } if is_lost(node) => Some(dot.stream.origin),
            _ => None,
        });
        Ok(Loss { origins: origins.collect(), surviving_events })
    }

    /// Returns the lost agents' events that no other agent had, at the loss or after convergence.
    pub(crate) fn destroyed_events(
        mut self,
        history: &History,
        settled: &VersionVector,
    ) -> Vec<DotRange> {
        let mut published = VersionVector::new();
        for entry in history.entries() {
            if let Observation::Published { dot, .. } | Observation::Delivered { dot, .. } =
                entry.observation
                && self.origins.contains(&dot.stream.origin)
            {
                published.advance(dot.stream, dot.seq);
            }
        }
        self.surviving_events.join(settled);
        published.missing_from(&self.surviving_events)
    }
}

/// The report's text for `destroyed` events. The roaming consumer has received those in `roamed`.
pub(crate) fn describe(destroyed: &[DotRange], roamed: Option<&VersionVector>) -> String {
    let count: u64 = destroyed.iter().map(|range| range.last - range.first + 1).sum();
    let Some(roamed) = roamed else { return format!("events destroyed: {count}") };
    let seen = destroyed.iter().filter(|range| range.first == 1 && roamed.get(&range.stream) > 0);
    format!("events destroyed: {count}; lost incarnations seen while roaming: {}", seen.count())
}
