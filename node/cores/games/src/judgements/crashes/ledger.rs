//! A controller's record of one channel's runs on all nodes, including the pods that are gone.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{BundleRef, NodeId};
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::facts::runs::{Counts, Record, Runs, Symptom, VERSIONS_MAX};
use crate::statistics::crash_share::{BASELINE_MIN, applies, is_worse, normal_share};

/// The former members that stay listed, so that one which returns is not counted twice. Earlier ones are summed. It
/// limits the size of the stored counts. The value is a guess.
const FORMER_MAX: usize = 256;
/// A host on which so many runs have crashed, and most of them, is broken. The value is a guess.
const BROKEN_CRASHES_MIN: u64 = 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Membership {
    Live,
    /// It is down or stopping.
    Listed,
    #[default]
    Former,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Node {
    name: String,
    runs: Runs,
    /// Orders the nodes by their last reports.
    sequence: u64,
    #[serde(skip)]
    membership: Membership,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    nodes: BTreeMap<NodeId, Node>,
    earlier: Runs,
    sequence: u64,
}

impl Ledger {
    /// Replaces a node's runs, and returns whether it was known.
    pub fn record(&mut self, id: NodeId, name: String, mut runs: Runs) -> bool {
        // A gossiped report may have older counts than the details before it. They must not arrive twice.
        if let Some((version, programs)) =
            self.nodes.get(&id).and_then(|known| known.runs.0.first())
        {
            for (program, record) in programs {
                if counts_in(&runs, *version, program).ended() < record.counts.ended() {
                    *runs.entry(*version, program) = *record;
                }
            }
        }
        self.sequence = self.sequence.wrapping_add(1);
        let node = Node { name, runs, sequence: self.sequence, membership: Membership::Former };
        self.nodes.insert(id, node).is_some()
    }

    pub fn update_members(&mut self, membership: impl Fn(&NodeId) -> Membership) {
        let mut former = Vec::new();
        for (id, node) in &mut self.nodes {
            node.membership = membership(id);
            if node.membership == Membership::Former {
                former.push((node.sequence, *id));
            }
        }
        former.sort_unstable();
        former.truncate(former.len().saturating_sub(FORMER_MAX));
        for node in former.iter().filter_map(|(_, id)| self.nodes.remove(id)) {
            for (version, programs) in node.runs.0.iter().rev() {
                for (program, record) in programs {
                    self.earlier.entry(*version, program).merge(record.departed());
                }
            }
        }
    }

    /// Returns the part that no node would report again to a restarted controller.
    pub fn without_live_nodes(&self) -> Ledger {
        let gone = self.nodes.iter().filter(|(_, node)| node.membership != Membership::Live);
        let nodes = gone.map(|(id, node)| (*id, node.clone())).collect();
        Ledger { nodes, earlier: self.earlier.clone(), sequence: self.sequence }
    }

    /// See [`Runs::counts_mut`].
    pub fn counts_mut(&mut self) -> impl Iterator<Item = &mut Counts> {
        let all = self.nodes.values_mut().map(|node| &mut node.runs).chain([&mut self.earlier]);
        all.flat_map(Runs::counts_mut)
    }

    /// Sums each program's endings on all versions.
    pub(super) fn all_counts(&self) -> BTreeMap<&str, Counts> {
        let mut totals = BTreeMap::<&str, Counts>::new();
        let all = self.nodes.values().map(|node| &node.runs).chain([&self.earlier]);
        for (program, record) in all.flat_map(|runs| &runs.0).flat_map(|(_, programs)| programs) {
            let total = totals.entry(program).or_default();
            *total = *total + record.counts;
        }
        totals
    }

    /// Sums each program's records on a version.
    pub fn totals(&self, version: Digest, excluded: &BTreeSet<NodeId>) -> BTreeMap<String, Record> {
        let mut totals = Runs::default();
        for (program, record) in self.earlier.on(version) {
            totals.entry(version, program).merge(*record);
        }
        for (_, node) in self.nodes.iter().filter(|(id, _)| !excluded.contains(id)) {
            for (program, record) in node.runs.on(version) {
                let is_live = node.membership == Membership::Live;
                totals.entry(version, program).merge(if is_live {
                    *record
                } else {
                    record.departed()
                });
            }
        }
        totals.0.pop().map(|(_, programs)| programs).unwrap_or_default()
    }

    /// Returns the first of the `prior` versions that has not crashed clearly more than one further back.
    ///
    /// It looks back only as far as hosts keep counts, so a share of crashes that lasts becomes the normal one.
    pub fn last_good<'a>(&self, prior: &'a [BundleRef]) -> Option<&'a BundleRef> {
        let mut good = 0;
        for (index, older) in prior.iter().enumerate().take(VERSIONS_MAX - 1).skip(1) {
            let has_worsened = |program: &String| {
                // A version with too few runs is taken to be like those before it.
                let mut sample = Counts::default();
                for version in &prior[good..index] {
                    if sample.ended() < BASELINE_MIN {
                        sample = sample + self.baseline(version.digest, program);
                    }
                }
                is_worse(sample, self.baseline(older.digest, program))
            };
            // A program that is newer than `older` must keep its baseline.
            let loses_baseline = |program: &String| {
                applies(self.baseline(prior[good].digest, program))
                    && !applies(self.baseline(older.digest, program))
            };
            let programs = |version: &BundleRef| self.totals(version.digest, &BTreeSet::new());
            if programs(older).keys().any(has_worsened)
                && !programs(&prior[good]).keys().any(loses_baseline)
            {
                good = index;
            }
        }
        prior.get(good)
    }

    /// Returns a program's runs on the baseline. A few broken hosts are not what is normal.
    pub(super) fn baseline(&self, version: Digest, program: &str) -> Counts {
        let all = Vec::from_iter(self.counts(version, program).map(|(.., counts)| counts));
        let is_broken =
            |counts: &&Counts| counts.crashed >= BROKEN_CRASHES_MIN && !counts.is_mostly_clean();
        let are_few = all.iter().filter(|counts| !counts.is_mostly_clean()).count() * 2 < all.len();
        let usable = all.iter().filter(|counts| !(are_few && is_broken(counts)));
        usable.fold(counts_in(&self.earlier, version, program), |sum, counts| sum + *counts)
    }

    /// Returns a program's runs on the `baseline`, on the nodes that have also run it on `version`.
    pub(super) fn baseline_of_canaries(
        &self,
        version: Digest,
        baseline: Digest,
        program: &str,
    ) -> Counts {
        let all = self.nodes.values().map(|node| &node.runs);
        let canaries = all.filter(|runs| runs.on(version).any(|(name, _)| name == program));
        canaries.fold(Counts::default(), |sum, runs| sum + counts_in(runs, baseline, program))
    }

    /// Returns the counts of hangs on `version`, of the hosts that hung more than is normal on the `baseline` too. A
    /// slow host does so on any version.
    pub(super) fn hangs_of_slow_hosts(
        &self,
        version: Digest,
        baseline: Digest,
        program: &str,
    ) -> Counts {
        let normal = normal_share(Symptom::Hang.select(self.baseline(baseline, program)));
        let is_slow = |runs: &&Runs| {
            Symptom::Hang.select(counts_in(runs, baseline, program)).share() > normal
        };
        let slow = self.nodes.values().map(|node| &node.runs).filter(is_slow);
        let sum = slow.fold(Counts::default(), |sum, runs| sum + counts_in(runs, version, program));
        Counts { hangs: sum.hangs, ..Counts::default() }
    }

    /// Returns the id, name and counts of each node on which runs of a program have ended.
    pub(super) fn counts(
        &self,
        version: Digest,
        program: &str,
    ) -> impl Iterator<Item = (NodeId, &str, Counts)> {
        let all = self
            .nodes
            .iter()
            .map(move |(id, node)| (*id, &*node.name, counts_in(&node.runs, version, program)));
        all.filter(|(.., counts)| counts.ended() > 0)
    }

    /// Panics if the internal state is inconsistent.
    #[cfg(debug_assertions)]
    pub fn check_invariants(&self) {
        let sequences = BTreeSet::from_iter(self.nodes.values().map(|node| node.sequence));
        assert_eq!(sequences.len(), self.nodes.len(), "two reports have one sequence number");
        assert!(sequences.last() <= Some(&self.sequence));
        self.earlier.check_invariants();
        for record in self.earlier.0.iter().flat_map(|(_, programs)| programs.values()) {
            assert_eq!(*record, record.departed(), "a former member still has servers");
        }
    }
}

fn counts_in(runs: &Runs, version: Digest, program: &str) -> Counts {
    let found = runs.on(version).find(|(name, _)| *name == program);
    found.map(|(_, record)| record.counts).unwrap_or_default()
}
