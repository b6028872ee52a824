//! Notices: small, signed, cluster-wide records, such as the epoch and the key list.
//!
//! Each name is a register: the record with the highest order wins as a whole, and the digest breaks ties.
//! Nodes that received the same notices therefore converge. Only the verifier interprets a notice, except for
//! an epoch's garbage collection (GC) horizon, which the log needs.

use bytes::Bytes;
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::types::signature::Signature;

/// Maximum size of a notice, so that it fits in a frame. Larger notices are rejected.
pub const NOTICE_BYTES_MAX: usize = 32 * 1024;
/// Maximum number of registers per kind. Further notices are rejected, with an alarm if sent by a peer.
pub const NOTICES_MAX: usize = 1_024;
/// The subject of the fault for one more.
pub const NOTICES_SUBJECT: &str = "notices of a kind";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// One of this type's constants, such as [`Notice::EPOCH`].
    pub kind: u8,
    /// The signed payload, at most [`NOTICE_BYTES_MAX`] bytes.
    pub body: Bytes,
}

impl Notice {
    /// An [`Epoch`], as [`Signed`] bytes.
    pub const EPOCH: u8 = 1;
    /// The cluster's key list.
    pub const KEYS: u8 = 2;
    /// A kill switch, set or cleared. Sent first on a new connection, so that a rejoining node never applies
    /// later records without it.
    pub const KILL: u8 = 3;
    /// A channel's timer checkpoint. The leader updates it every few minutes, so it is excluded from the
    /// content root and sent on each new connection instead.
    pub const TIMERS: u8 = 4;
    /// The rollbacks that were reported as done. It is outside the content root.
    pub const RECEIPT: u8 = 5;
    /// A webhook's undelivered messages. Like a receipt, it is outside the content root.
    pub const OUTBOX: u8 = 6;
    /// The highest kind that this release supports.
    pub(crate) const KIND_MAX: u8 = Notice::OUTBOX;

    /// Returns whether the content root covers this notice. Other notices are sent on each new connection.
    pub(crate) fn is_content(&self) -> bool {
        !matches!(self.kind, Notice::TIMERS | Notice::RECEIPT | Notice::OUTBOX)
    }

    /// A kill is urgent, and anti-entropy does not repair a lost receipt or outbox.
    pub(crate) fn is_flooded(&self) -> bool {
        matches!(self.kind, Notice::KILL | Notice::RECEIPT | Notice::OUTBOX)
    }

    pub(crate) fn is_sent_on_connect(&self) -> bool {
        matches!(self.kind, Notice::KILL | Notice::TIMERS | Notice::RECEIPT | Notice::OUTBOX)
    }

    /// Returns the digest that breaks ties between notices of equal order.
    pub fn digest(&self) -> Digest {
        Digest::derive("cairn 2026 notice v1", &[&[self.kind], &self.body])
    }
}

/// The cluster's current epoch. The leader signs a new epoch about once a day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epoch {
    /// The epoch number, starting at 1.
    pub number: u32,
    /// The GC horizon: all nodes expire the streams of earlier epochs.
    pub horizon: u32,
}

/// A payload with its signature and the signer's public key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signed {
    pub body: Bytes,
    pub key: [u8; 32],
    pub signature: Signature,
}

/// Metadata that the verifier extracts from a notice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NoticeInfo {
    /// The register's name within its kind; at most 256 bytes.
    pub name: String,
    /// The precedence within the register. The highest value wins.
    pub order: u64,
    pub epoch: Option<Epoch>,
}
