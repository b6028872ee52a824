//! The fleet state for one observation of a rollout.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{NodeId, Time};

use super::measurements::MetricGate;
use crate::defects::Defects;
use crate::fleet::{Fleet, Ports};
use crate::report::Report;

/// A node and its boot number.
pub(crate) type BootId = (NodeId, u64);

/// The inputs of one observation.
pub(crate) struct View<'a> {
    /// This node and its boot number.
    pub(crate) boot: (NodeId, u64),
    pub(crate) own: &'a Report,
    pub(crate) fleet: &'a Fleet,
    pub(crate) ports: &'a Ports,
    /// The verdicts from the counts of runs, by channel.
    pub(crate) runs: &'a BTreeMap<String, cairn_games::Verdict>,
    pub(crate) is_leader: bool,
    pub(crate) metric_gates: &'a BTreeMap<String, MetricGate>,
    pub(crate) defects: Defects,
    /// The time for which this node may skip observations.
    pub(crate) scan_period: Duration,
    /// The time that a confirmation takes to reach a node that gets no details.
    pub(crate) confirmation_delay: Duration,
    /// The time since this node began to look for its fleet.
    pub(crate) since_start: Duration,
    /// Whether this node may not know all members yet.
    pub(crate) is_discovering: bool,
    pub(crate) now: Time,
}

impl View<'_> {
    pub(crate) fn report(&self, node: &NodeId) -> Option<&Report> {
        if *node == self.boot.0 { Some(self.own) } else { self.fleet.get(node)?.report.as_deref() }
    }

    /// Returns the reports of all nodes, including this one and those that are down.
    pub(crate) fn reports(&self) -> impl Iterator<Item = (BootId, &Report)> {
        let others = self.fleet.all();
        others
            .filter_map(|one| Some(((one.node, one.boot()?), one.report.as_deref()?)))
            .chain([(self.boot, self.own)])
    }
}
