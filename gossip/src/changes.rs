//! Delta encoding of node statuses against their previous versions.

use std::collections::BTreeMap;

use bytes::Bytes;
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::element::Element;
use crate::fault::Fault;
use crate::id::NodeId;
use crate::patch;
use crate::status::{NodeStatus, STATUS_BYTES_MAX};

/// Bytes of earlier changes in a message that later ones may repeat.
const SHARED_BYTES_MAX: usize = 512;

/// Most bytes of patches in a message once it is unpacked: more fit no frame of protocol 2.
const UNPACKED_BYTES_MAX: usize = 64 * 1024;

/// Names one run of a node among all that are known, in few bytes.
pub(crate) fn run(node: &NodeId, boot: u64) -> u32 {
    let [a, b, c, d, ..] = node.0;
    let [e, f, g, h, i, j, k, l] = boot.to_le_bytes();
    u32::from_le_bytes([a ^ e ^ i, b ^ f ^ j, c ^ g ^ k, d ^ h ^ l])
}

/// One node's record, for whoever has an earlier one of the same run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Names the node and its run.
    pub run: u32,
    /// [`NodeStatus::seq`].
    pub seq: u64,
    /// How far before it the record is from which it is made.
    pub steps: u64,
    /// Begins the digest of the record that must come out.
    pub check: [u8; 4],
    /// How it is made: from the earlier record, and from what was new in the changes before this one.
    pub patch: Bytes,
}

/// What some nodes say about themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sayings {
    /// Whole records.
    #[serde(with = "crate::element")]
    pub whole: Vec<NodeStatus>,
    /// Changes of records that the receiver has.
    #[serde(with = "crate::element")]
    pub changes: Vec<Change>,
}

/// [`Sayings`] with every patch once: in a release all nodes change in the same way. Ten bytes a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Packed {
    #[serde(with = "crate::element")]
    whole: Vec<NodeStatus>,
    /// The distinct pairs of [`Change::steps`] and [`Change::patch`].
    edits: Vec<(u64, Bytes)>,
    changes: Vec<PackedChange>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct PackedChange {
    #[serde(with = "postcard::fixint::le")]
    run: u32,
    seq: u64,
    check: [u8; 4],
    /// Index into [`Packed::edits`].
    edit: usize,
}

impl From<&Sayings> for Packed {
    fn from(sayings: &Sayings) -> Packed {
        let (mut edits, mut known, mut changes) = (Vec::new(), BTreeMap::new(), Vec::new());
        for &Change { run, seq, steps, check, ref patch } in &sayings.changes {
            let edit = *known.entry((steps, &patch[..])).or_insert_with(|| {
                edits.push((steps, patch.clone()));
                edits.len() - 1
            });
            changes.push(PackedChange { run, seq, check, edit });
        }
        Packed { whole: sayings.whole.clone(), edits, changes }
    }
}

impl Packed {
    /// The sayings that were packed.
    ///
    /// # Errors
    /// A change names an edit that is not there, or all patches together are longer than a frame.
    pub fn unpack(&self) -> Result<Sayings, Fault> {
        let unpacked = |&PackedChange { run, seq, check, edit }: &PackedChange| {
            let (steps, patch) = self.edits.get(edit).cloned().ok_or_else(|| {
                Fault::malformed("bulletin", &format!("edit {edit} of {}", self.edits.len()))
            })?;
            Ok(Change { run, seq, steps, check, patch })
        };
        let changes = self.changes.iter().map(unpacked).collect::<Result<Vec<_>, Fault>>()?;
        let bytes: usize = changes.iter().map(|change| change.patch.len()).sum();
        if bytes > UNPACKED_BYTES_MAX {
            let (actual, max) = (bytes as u64, UNPACKED_BYTES_MAX as u64);
            return Err(Fault::OverLimit { what: "bytes of status changes", actual, max });
        }
        Ok(Sayings { whole: self.whole.clone(), changes })
    }
}

impl Element for Change {
    const WHAT: &'static str = "node status change";
}

impl Change {
    /// What changed from `old` to `new`, which are of one run.
    pub(crate) fn between(old: &NodeStatus, new: &NodeStatus, shared: &mut Shared) -> Change {
        let patch = patch::between(&shared.with(old), &new.bytes);
        shared.add(&patch);
        Change {
            run: run(&new.node, new.boot),
            seq: new.seq,
            steps: new.seq.saturating_sub(old.seq),
            check: check(new),
            patch: patch.into(),
        }
    }

    /// The record after the change, if it is made from `old`.
    pub(crate) fn apply(&self, old: &NodeStatus, shared: &Shared) -> Option<NodeStatus> {
        if old.seq.checked_add(self.steps) != Some(self.seq) || self.steps == 0 {
            return None;
        }
        let bytes = patch::apply(&shared.with(old), &self.patch, STATUS_BYTES_MAX)?;
        let new = NodeStatus { seq: self.seq, bytes: bytes.into(), ..old.clone() };
        (check(&new) == self.check).then_some(new)
    }
}

/// New bytes of one message: when a release reaches all nodes, they all say the same.
#[derive(Default)]
pub(crate) struct Shared(Vec<u8>);

impl Shared {
    fn with(&self, status: &NodeStatus) -> Vec<u8> {
        [&status.bytes[..], &self.0].concat()
    }

    pub(crate) fn add(&mut self, patch: &[u8]) {
        patch::new_bytes(patch, &mut self.0);
        self.0.truncate(SHARED_BYTES_MAX);
    }
}

fn check(status: &NodeStatus) -> [u8; 4] {
    let NodeStatus { node, boot, seq, bytes, .. } = status;
    let parts: [&[u8]; 4] = [&node.0, &boot.to_le_bytes(), &seq.to_le_bytes(), bytes];
    let [a, b, c, d, ..] = Digest::derive("cairn 2026 node status v1", &parts).0;
    [a, b, c, d]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packing_loses_nothing_and_unpacking_is_bounded() {
        let change = |n: u8| {
            let patch = vec![n % 2; 12].into();
            Change { run: u32::MAX - u32::from(n), seq: 9, steps: 2, check: [n; 4], patch }
        };
        let sayings = Sayings { whole: Vec::new(), changes: (0..100).map(change).collect() };
        let mut packed = Packed::from(&sayings);
        assert_eq!(packed.unpack(), Ok(sayings));
        assert!(postcard::to_stdvec(&packed).unwrap().len() < 1_050);
        packed.edits[0].1 = vec![0; 2_000].into();
        assert!(matches!(packed.unpack(), Err(Fault::OverLimit { .. })));
        packed.edits.pop();
        assert!(matches!(packed.unpack(), Err(Fault::Malformed { .. })));
    }

    #[test]
    fn a_release_is_told_once_and_then_named() {
        let status = |n: u8, seq, digest: u8| NodeStatus {
            is_ephemeral: false,
            node: NodeId([n; 16]),
            boot: 7,
            seq,
            bytes: [format!("node-{n}, live ").as_bytes(), &[digest; 32], b", at 10.0.0.1"]
                .concat()
                .into(),
        };
        let (mut told, mut heard) = (Shared::default(), Shared::default());
        let mut lengths = Vec::new();
        for n in 1..=20 {
            let (old, new) = (status(n, 4, n), status(n, 6, 200));
            let change = Change::between(&old, &new, &mut told);
            assert_eq!(change.apply(&status(n, 5, n), &heard), None, "another place");
            let other = NodeStatus { bytes: "something else".into(), ..old.clone() };
            assert_eq!(change.apply(&other, &heard), None, "another record");
            assert_eq!(change.apply(&old, &heard), Some(new));
            heard.add(&change.patch);
            lengths.push(change.patch.len());
        }
        assert!(lengths[0] > 32 && lengths[1..].iter().all(|length| *length < 12), "{lengths:?}");
    }
}
