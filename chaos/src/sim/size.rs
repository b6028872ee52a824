//! The size of the node state that must not grow over time.

use super::node::Node;

/// The most that any node had, of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// Streams in the version vector.
    pub vector: usize,
    /// Streams in the cursor of a consumer that has everything.
    pub cursor: usize,
    /// Bytes of that cursor.
    pub cursor_bytes: usize,
    /// Batches in the log.
    pub log_batches: usize,
    /// Bytes in the log.
    pub log_bytes: u64,
    /// Members, and nodes that were members and are remembered as down.
    pub members: usize,
}

impl Sizes {
    /// Takes what a node has now into account.
    pub(crate) fn measure(&mut self, node: &Node) {
        let Some(replica) = node.agent.as_ref().map(|agent| agent.replica()) else {
            return;
        };
        let cursor = replica.incarnations().cursor(replica.vector());
        let cursor_bytes = postcard::to_stdvec(&cursor).map_or(0, |bytes| bytes.len());
        self.add(&Sizes {
            vector: replica.vector().len(),
            cursor: cursor.len(),
            cursor_bytes,
            log_batches: node.disk.log_batches(),
            log_bytes: replica.log_bytes(),
            members: replica.members().len() + replica.down().len(),
        });
    }

    /// Takes the most of another run into account.
    pub fn add(&mut self, other: &Sizes) {
        self.vector = self.vector.max(other.vector);
        self.cursor = self.cursor.max(other.cursor);
        self.cursor_bytes = self.cursor_bytes.max(other.cursor_bytes);
        self.log_batches = self.log_batches.max(other.log_batches);
        self.log_bytes = self.log_bytes.max(other.log_bytes);
        self.members = self.members.max(other.members);
    }
}
