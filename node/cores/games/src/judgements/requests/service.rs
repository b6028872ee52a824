//! One program's requests on all hosts, and a comparison for each symptom.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{NodeId, Time};
use cairn_types::requests::RequestRecord;

use super::normal::{BaselineRecords, ProgramNormal};
use super::rise::Comparison;
use super::symptom::Symptom;
use super::{RequestLimits, RequestReport};
use crate::ServiceCounts;

#[derive(Debug, Default)]
struct Boot {
    canary: RequestRecord,
    baseline: RequestRecord,
}

#[derive(Debug, Default)]
struct Host {
    /// They outlast a restart of the agent, which then has none if it is a canary.
    recent: RequestRecord,
    is_canary: bool,
}

/// A host's requests since its last report.
#[derive(Debug)]
struct Change {
    node: NodeId,
    canary: RequestRecord,
    baseline: RequestRecord,
}

#[derive(Debug)]
pub(super) struct Service {
    /// The last report of each agent boot.
    boots: BTreeMap<(NodeId, u64), Boot>,
    hosts: BTreeMap<NodeId, Host>,
    /// The baseline's whole record, its part during the rollout, and the canaries' record.
    pub(super) history: RequestRecord,
    pub(super) concurrent: RequestRecord,
    pub(super) canaries: RequestRecord,
    /// The requests that each canary has answered in the step.
    pub(super) answered: BTreeMap<NodeId, u64>,
    /// The canaries whose last requests had no durations.
    pub(super) untimed: BTreeSet<NodeId>,
    /// The time at which a request last ended on a canary.
    pub(super) active_at: Time,
    /// In the order of [`Symptom::ALL`].
    pub(super) comparisons: [Comparison; Symptom::ALL.len()],
    unjudged: Vec<Change>,
}

impl Default for Service {
    fn default() -> Service {
        Service {
            boots: BTreeMap::new(),
            hosts: BTreeMap::new(),
            history: RequestRecord::default(),
            concurrent: RequestRecord::default(),
            canaries: RequestRecord::default(),
            answered: BTreeMap::new(),
            untimed: BTreeSet::new(),
            active_at: Time::ZERO,
            comparisons: Symptom::ALL.map(Comparison::new),
            unjudged: Vec::new(),
        }
    }
}

impl Service {
    pub(super) fn begin_step(&mut self) {
        self.answered.clear();
        self.comparisons.iter_mut().for_each(Comparison::begin_step);
    }

    pub(super) fn record(&mut self, report: &RequestReport<'_>, counts: &ServiceCounts, now: Time) {
        let (node, is_known) = (report.boot.0, self.boots.contains_key(&report.boot));
        let known = self.boots.entry(report.boot).or_default();
        // A gossiped report may have older counts than the details before it. Adding the difference keeps the later ones.
        let canary = counts.canary.since(&known.canary);
        let mut baseline = counts.baseline.since(&known.baseline);
        known.canary += &canary;
        known.baseline += &baseline;
        let host = self.hosts.entry(node).or_default();
        if counts.recent.counts.ended() > 0 {
            host.recent.clone_from(&counts.recent);
        }
        host.is_canary = report.is_canary;

        self.history += &baseline;
        self.canaries += &canary;
        // A first report also has the requests before the rollout, and for a new leader those of earlier steps.
        if !is_known {
            baseline = RequestRecord::default();
        }
        if is_known || report.is_new {
            let answered = self.answered.entry(node).or_default();
            *answered = answered.saturating_add(canary.answered());
        }
        self.concurrent += &baseline;
        if canary.untimed > 0 {
            self.untimed.insert(node);
        } else if canary.durations.count() > 0 {
            self.untimed.remove(&node);
        }
        if canary.counts.ended() > 0 {
            self.active_at = now;
        }
        self.unjudged.push(Change { node, canary, baseline });
    }

    pub(super) fn judge(
        &mut self,
        has_failed: &impl Fn(&NodeId) -> bool,
        limits: RequestLimits,
        now: Time,
    ) {
        let changes = std::mem::take(&mut self.unjudged);
        let normals = if changes.is_empty() { Default::default() } else { self.normals(limits) };
        self.answered.retain(|node, _| !has_failed(node));
        for (comparison, normal) in self.comparisons.iter_mut().zip(normals) {
            // These requests are judged by the record before them, unless it is the first.
            normal.into_iter().for_each(|normal| comparison.learn(normal, limits.allowed));
            for Change { node, canary, baseline } in &changes {
                comparison.add(*node, canary, baseline, &self.hosts[node].recent, limits);
            }
            comparison.forget(has_failed);
            comparison.judge(limits, now);
            normal.into_iter().for_each(|normal| comparison.follow(normal));
        }
    }

    fn normals(&self, limits: RequestLimits) -> [Option<ProgramNormal>; Symptom::ALL.len()] {
        let others = self.hosts.values().filter(|host| !host.is_canary);
        let records = BaselineRecords {
            history: &self.history,
            concurrent: &self.concurrent,
            recent: self.hosts.values().map(|host| &host.recent).sum(),
            recent_of_others: others.map(|host| &host.recent).sum(),
        };
        Symptom::ALL.map(|symptom| ProgramNormal::of(symptom, &records, limits))
    }
}
