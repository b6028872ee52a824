//! The causal frontier of a log: the events on which no other event in it depends.
//!
//! A node that has the frontier has everything before it. An event that follows the whole log
//! therefore lists only a few dependencies, however many publishers there are.

use crate::header::BatchHeader;
use crate::id::Dot;
use crate::vector::VersionVector;

/// By stream, its newest event, if that is nobody's cause.
#[derive(Debug, Default)]
pub(crate) struct Frontier(VersionVector);

impl Frontier {
    /// A batch follows everything that is in the log and that it names.
    pub(crate) fn append(&mut self, header: &BatchHeader) {
        let BatchHeader { stream, first_seq, count, .. } = *header;
        let causes = header.deps.iter().map(|(stream, seq)| Dot { stream: *stream, seq: *seq });
        causes.chain(header.parent).for_each(|cause| self.cover(&cause));
        self.0.advance(stream, first_seq.saturating_add(u64::from(count)).saturating_sub(1));
    }

    /// Something counts as being in the log, whatever came before it.
    pub(crate) fn skip(&mut self, to: &Dot, parent: Option<Dot>) {
        parent.iter().for_each(|parent| self.cover(parent));
        self.0.advance(to.stream, to.seq);
    }

    fn cover(&mut self, cause: &Dot) {
        if self.0.get(&cause.stream) <= cause.seq {
            self.0.drop_implied(&cause.stream);
        }
    }

    /// Lives of epochs below `floor` are forgotten.
    pub(crate) fn forget(&mut self, floor: u32) {
        self.0.raise(floor);
    }

    pub(crate) fn events(&self) -> &VersionVector {
        &self.0
    }
}
