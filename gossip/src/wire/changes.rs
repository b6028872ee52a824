//! Delta encoding of node statuses against their previous versions.

use std::collections::BTreeMap;

use bytes::Bytes;
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::records::status::{NodeStatus, STATUS_BYTES_MAX};
use crate::types::element::Element;
use crate::types::fault::Fault;
use crate::types::id::NodeId;
use crate::wire::patch;

/// Maximum size of the dictionary that the patches of one message share.
const DICTIONARY_BYTES_MAX: usize = 512;

/// Maximum total size of a message's patches after unpacking. It equals the limit of a frame.
const UNPACKED_BYTES_MAX: usize = 64 * 1024;

/// Returns a 32-bit identifier for one boot of a node.
pub(crate) fn boot_id(node: &NodeId, boot: u64) -> u32 {
    let [a, b, c, d, ..] = node.0;
    let [e, f, g, h, i, j, k, l] = boot.to_le_bytes();
    u32::from_le_bytes([a ^ e ^ i, b ^ f ^ j, c ^ g ^ k, d ^ h ^ l])
}

/// A node's status, as a delta against an earlier status of the same boot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Short identifier of the node and its boot.
    pub boot_id: u32,
    /// [`NodeStatus::seq`].
    pub seq: u64,
    /// Distance from the base status's sequence number to `seq`.
    pub seq_delta: u64,
    /// The first bytes of the resulting status's digest.
    pub checksum: [u8; 4],
    /// A patch against the base status and the literal bytes of the message's earlier patches.
    pub patch: Bytes,
}

/// The details of a node's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Details {
    /// A delta against the gossiped status, as if it were the next one.
    pub change: Change,
    /// Orders the details of one boot.
    pub number: u64,
    /// Number of times that the details have been relayed.
    pub hops: u8,
}

impl Element for Details {
    const NAME: &'static str = "node status details";
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusUpdates {
    #[serde(with = "crate::types::element")]
    pub full: Vec<NodeStatus>,
    /// Deltas against statuses that the receiver has.
    #[serde(with = "crate::types::element")]
    pub changes: Vec<Change>,
}

/// [`StatusUpdates`] with deduplicated patches: ten bytes per node when all change alike.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Packed {
    #[serde(with = "crate::types::element")]
    full: Vec<NodeStatus>,
    /// The distinct pairs of [`Change::seq_delta`] and [`Change::patch`].
    edits: Vec<(u64, Bytes)>,
    changes: Vec<PackedChange>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct PackedChange {
    #[serde(with = "postcard::fixint::le")]
    boot_id: u32,
    seq: u64,
    checksum: [u8; 4],
    /// Index into [`Packed::edits`].
    edit: usize,
}

impl From<&StatusUpdates> for Packed {
    fn from(updates: &StatusUpdates) -> Packed {
        let (mut edits, mut known, mut changes) = (Vec::new(), BTreeMap::new(), Vec::new());
        for &Change { boot_id, seq, seq_delta, checksum, ref patch } in &updates.changes {
            let edit = *known.entry((seq_delta, &patch[..])).or_insert_with(|| {
                edits.push((seq_delta, patch.clone()));
                edits.len() - 1
            });
            changes.push(PackedChange { boot_id, seq, checksum, edit });
        }
        Packed { full: updates.full.clone(), edits, changes }
    }
}

impl Packed {
    /// Restores the original updates.
    ///
    /// # Errors
    /// An edit index is out of range, or the patches together exceed the frame size.
    pub fn unpack(&self) -> Result<StatusUpdates, Fault> {
        let unpacked = |&PackedChange { boot_id, seq, checksum, edit }: &PackedChange| {
            let (seq_delta, patch) = self.edits.get(edit).cloned().ok_or_else(|| {
                Fault::malformed("status batch", &format!("edit {edit} of {}", self.edits.len()))
            })?;
            Ok(Change { boot_id, seq, seq_delta, checksum, patch })
        };
        let changes = self.changes.iter().map(unpacked).collect::<Result<Vec<_>, Fault>>()?;
        let bytes: usize = changes.iter().map(|change| change.patch.len()).sum();
        if bytes > UNPACKED_BYTES_MAX {
            let (actual, max) = (bytes as u64, UNPACKED_BYTES_MAX as u64);
            return Err(Fault::OverLimit { subject: "bytes of status changes", actual, max });
        }
        Ok(StatusUpdates { full: self.full.clone(), changes })
    }
}

impl Element for Change {
    const NAME: &'static str = "node status change";
}

impl Change {
    /// Computes the delta between two statuses of the same boot.
    pub(crate) fn between(
        old: &NodeStatus,
        new: &NodeStatus,
        dictionary: &mut Dictionary,
    ) -> Change {
        let patch = patch::between(&dictionary.base_for(old), &new.bytes);
        dictionary.add(&patch);
        Change {
            boot_id: boot_id(&new.node, new.boot),
            seq: new.seq,
            seq_delta: new.seq.saturating_sub(old.seq),
            checksum: checksum(new),
            patch: patch.into(),
        }
    }

    /// Applies the delta. Returns `None` if `old` is not its base.
    pub(crate) fn apply(&self, old: &NodeStatus, dictionary: &Dictionary) -> Option<NodeStatus> {
        if old.seq.checked_add(self.seq_delta) != Some(self.seq) || self.seq_delta == 0 {
            return None;
        }
        let bytes = patch::apply(&dictionary.base_for(old), &self.patch, STATUS_BYTES_MAX)?;
        let new = NodeStatus { seq: self.seq, bytes: bytes.into(), ..old.clone() };
        (checksum(&new) == self.checksum).then_some(new)
    }
}

/// The literal bytes of a message's patches, from which later patches copy. After a rollout all nodes report
/// the same new bytes.
#[derive(Default)]
pub(crate) struct Dictionary(Vec<u8>);

impl Dictionary {
    fn base_for(&self, status: &NodeStatus) -> Vec<u8> {
        [&status.bytes[..], &self.0].concat()
    }

    pub(crate) fn add(&mut self, patch: &[u8]) {
        patch::append_literals(patch, &mut self.0);
        self.0.truncate(DICTIONARY_BYTES_MAX);
    }
}

fn checksum(status: &NodeStatus) -> [u8; 4] {
    let NodeStatus { node, boot, seq, bytes, .. } = status;
    let parts: [&[u8]; 4] = [&node.0, &boot.to_le_bytes(), &seq.to_le_bytes(), bytes];
    let [a, b, c, d, ..] = Digest::derive("cairn 2026 node status v1", &parts).0;
    [a, b, c, d]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packing_round_trips_and_unpacking_is_bounded() {
        let change = |n: u8| {
            let patch = vec![n % 2; 12].into();
            Change {
                boot_id: u32::MAX - u32::from(n),
                seq: 9,
                seq_delta: 2,
                checksum: [n; 4],
                patch,
            }
        };
        let updates = StatusUpdates { full: Vec::new(), changes: (0..100).map(change).collect() };
        let mut packed = Packed::from(&updates);
        assert_eq!(packed.unpack(), Ok(updates));
        assert!(postcard::to_vec(&packed).unwrap().len() < 1_050);
        packed.edits[0].1 = vec![0; 2_000].into();
        assert!(matches!(packed.unpack(), Err(Fault::OverLimit { .. })));
        packed.edits.pop();
        assert!(matches!(packed.unpack(), Err(Fault::Malformed { .. })));
    }

    #[test]
    fn later_patches_copy_from_the_dictionary() {
        let status = |n: u8, seq, digest: u8| NodeStatus {
            is_ephemeral: false,
            node: NodeId([n; 16]),
            boot: 7,
            seq,
            bytes: [format!("node-{n}, live ").as_bytes(), &[digest; 32], b", at 10.0.0.1"]
                .concat()
                .into(),
        };
        let (mut sent, mut received) = (Dictionary::default(), Dictionary::default());
        let mut lengths = Vec::new();
        for n in 1..=20 {
            let (old, new) = (status(n, 4, n), status(n, 6, 200));
            let change = Change::between(&old, &new, &mut sent);
            assert_eq!(change.apply(&status(n, 5, n), &received), None, "wrong base seq");
            let other = NodeStatus { bytes: "something else".into(), ..old.clone() };
            assert_eq!(change.apply(&other, &received), None, "wrong base content");
            assert_eq!(change.apply(&old, &received), Some(new));
            received.add(&change.patch);
            lengths.push(change.patch.len());
        }
        assert!(lengths[0] > 32 && lengths[1..].iter().all(|length| *length < 12), "{lengths:?}");
    }
}
