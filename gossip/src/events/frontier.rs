//! The causal frontier of a log: the events on which no other event in it depends.
//!
//! A node that has the frontier has everything before it. An event that follows the whole log
//! therefore lists only a few dependencies, however many publishers there are.

use crate::causality::vector::VersionVector;
use crate::records::header::BatchHeader;
use crate::types::id::Dot;

/// The newest event of each stream, unless another event depends on it.
#[derive(Debug, Default)]
pub(crate) struct Frontier(VersionVector);

impl Frontier {
    /// Adds a batch, which replaces its dependencies in the frontier.
    pub(crate) fn append(&mut self, header: &BatchHeader) {
        let BatchHeader { stream, first_seq, count, .. } = *header;
        let deps = header.deps.iter().map(|(stream, seq)| Dot { stream: *stream, seq: *seq });
        deps.chain(header.parent).for_each(|dep| self.remove_covered(&dep));
        self.0.advance(stream, first_seq.saturating_add(u64::from(count)).saturating_sub(1));
    }

    /// Advances a stream over a gap, whose dependencies other than `parent` are unknown.
    pub(crate) fn skip(&mut self, to: &Dot, parent: Option<Dot>) {
        parent.iter().for_each(|parent| self.remove_covered(parent));
        self.0.advance(to.stream, to.seq);
    }

    fn remove_covered(&mut self, dep: &Dot) {
        if self.0.get(&dep.stream) <= dep.seq {
            self.0.drop_implied(&dep.stream);
        }
    }

    pub(crate) fn expire(&mut self, horizon: u32) {
        self.0.raise_horizon(horizon);
    }

    pub(crate) fn events(&self) -> &VersionVector {
        &self.0
    }
}
