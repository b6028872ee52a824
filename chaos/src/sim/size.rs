//! The size of the node state that must not grow over time.

use super::node::Node;

/// Peak sizes over all nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// Streams in the version vector.
    pub vector: usize,
    /// Streams in the cursor of a fully caught-up consumer.
    pub cursor: usize,
    /// Encoded size of a caught-up consumer's cursor.
    pub cursor_bytes: usize,
    pub log_batches: usize,
    pub log_bytes: u64,
    /// Live members plus former members still tracked as down.
    pub members: usize,
}

impl Sizes {
    /// Updates the peaks with a node's current sizes.
    pub(crate) fn measure(&mut self, node: &Node) {
        let Some(replica) = node.agent.as_ref().map(|agent| agent.replica()) else {
            return;
        };
        let cursor = replica.incarnations().cursor(replica.vector());
        let cursor_bytes = postcard::to_vec(&cursor).map_or(0, |bytes| bytes.len());
        self.add(&Sizes {
            vector: replica.vector().len(),
            cursor: cursor.len(),
            cursor_bytes,
            log_batches: node.disk.log_batches(),
            log_bytes: replica.log_bytes(),
            members: replica.members().len() + replica.down().len(),
        });
    }

    /// Merges the peaks of another run.
    pub fn add(&mut self, other: &Sizes) {
        self.vector = self.vector.max(other.vector);
        self.cursor = self.cursor.max(other.cursor);
        self.cursor_bytes = self.cursor_bytes.max(other.cursor_bytes);
        self.log_batches = self.log_batches.max(other.log_batches);
        self.log_bytes = self.log_bytes.max(other.log_bytes);
        self.members = self.members.max(other.members);
    }
}
