//! Attributes lasting differences between pairs of nodes to the nodes that stand out.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::NodeId;
use cairn_types::health::{Code, Finding};
use cairn_types::text::name_list;

use crate::report::{Divergence, Report};

const NEXT_STEP: &str = "publish missing content again; for other records, compare `cairn keys \
                         show` with another host's, and read the agent's log";

/// Returns a finding for the node that differs from the most others, and so on until every pair is explained.
pub(super) fn findings(reports: &[(NodeId, &Report)]) -> Vec<Finding> {
    let by_id: BTreeMap<NodeId, &Report> = reports.iter().copied().collect();
    let mut peers = BTreeMap::<NodeId, BTreeMap<NodeId, BTreeSet<&str>>>::new();
    for (node, report) in reports {
        for Divergence { peer, records } in
            report.diverged.iter().filter(|found| by_id.contains_key(&found.peer))
        {
            for (one, other) in [(*node, *peer), (*peer, *node)] {
                let known = peers.entry(one).or_default().entry(other).or_default();
                known.extend(records.iter().map(String::as_str));
            }
        }
    }
    let mut all = Vec::new();
    loop {
        // Between two nodes, it is the one that alone reports the difference, as of missing content, or else
        // the one that lacks the records. Otherwise a controller is the reference.
        let rank = |node: &&NodeId| {
            let report = by_id[*node];
            let lacks = report.diverged.iter().all(|found| found.records.is_empty());
            (peers[*node].len(), !report.diverged.is_empty(), lacks, report.reachability.is_none())
        };
        let Some(node) = peers.keys().max_by_key(rank).copied() else { return all };
        let others = peers.remove(&node).unwrap_or_default();
        peers.retain(|_, rest| {
            rest.remove(&node);
            !rest.is_empty()
        });
        let names: Vec<&str> = others.keys().map(|peer| by_id[peer].name.as_str()).collect();
        let records = Vec::from_iter(others.into_values().flatten().collect::<BTreeSet<_>>());
        let records = match records.is_empty() {
            true => "records that only they have".to_owned(),
            false => name_list(&records),
        };
        let name = &by_id[&node].name;
        let message = format!("{name} has DIVERGED from {} in {records}", name_list(&names));
        all.push(Finding::new(Code::Diverged, message, NEXT_STEP).on_node(name));
    }
}
