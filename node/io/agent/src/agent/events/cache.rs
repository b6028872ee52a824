//! A cache of recently delivered batches, because most consumers read near the end of the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_gossip::Batch;

/// Maximum total size of the cached batches. Evicted batches are reread from the log.
const BYTES_MAX: usize = 1 << 20;

/// A size-bounded cache of batches, keyed by log offset.
#[derive(Debug, Default)]
pub(crate) struct BatchCache {
    entries: BTreeMap<u64, (Arc<Batch>, usize)>,
    bytes: usize,
}

impl BatchCache {
    pub(crate) fn get(&self, position: u64) -> Option<Arc<Batch>> {
        self.entries.get(&position).map(|(batch, _)| batch.clone())
    }

    /// Inserts a batch and evicts the oldest ones, which a consumer that is catching up reads only once.
    pub(crate) fn insert(&mut self, position: u64, batch: Arc<Batch>, bytes: usize) {
        if let Some((_, replaced)) = self.entries.insert(position, (batch, bytes)) {
            self.bytes -= replaced;
        }
        self.bytes += bytes;
        while self.bytes > BYTES_MAX && self.entries.len() > 1 {
            let Some((offset, _)) = self.entries.first_key_value() else { break };
            // A batch that was just read for a lagging consumer is itself the oldest. Keep it for its
            // remaining events, and evict the next one.
            let victim = if *offset == position {
                self.entries.keys().nth(1).copied()
            } else {
                Some(*offset)
            };
            let Some((_, bytes)) = victim.and_then(|offset| self.entries.remove(&offset)) else {
                break;
            };
            self.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cairn_gossip::{Incarnation, NodeId, Stream, VersionVector};

    #[test]
    fn cache_is_bounded_and_keeps_the_latest_insert() {
        let stream = Stream { origin: NodeId([1; 16]), incarnation: Incarnation::default() };
        let deps = VersionVector::new();
        let (first_seq, lamport, events) = (1, 1, Vec::new());
        let batch = Batch { stream, first_seq, continues: None, lamport, deps, events };
        let batch = Arc::new(batch);
        let mut batches = BatchCache::default();
        for position in 100..200 {
            batches.insert(position, batch.clone(), 48 << 10);
            assert!(batches.bytes <= BYTES_MAX);
        }
        assert!(batches.get(199).is_some() && batches.get(100).is_none());
        batches.insert(3, batch, 48 << 10);
        assert!(batches.get(3).is_some());
        assert!(batches.bytes <= BYTES_MAX);
    }
}
