//! Notices: small, signed, cluster-wide records, such as the epoch and the key list.
//!
//! Each name is a register: the record with the highest order wins as a whole, and the digest
//! breaks ties. Nodes that received the same notices therefore agree on those in effect. Only the
//! verifier interprets a notice, except for the epoch floor (the garbage collection horizon), which
//! the log needs.

use bytes::Bytes;
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::signature::Signature;

/// Most bytes of a notice, so that it fits a frame. A larger one is refused.
pub const NOTICE_BYTES_MAX: usize = 32 * 1024;
/// Most names of a kind. One more is refused, with an alarm when a peer sent it.
pub const NOTICES_MAX: usize = 1_024;

/// A signed record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// What it is about: [`Notice::EPOCH`], [`Notice::KEYS`], [`Notice::KILL`], [`Notice::TIMERS`],
    /// [`Notice::RECEIPT`].
    pub kind: u8,
    /// As it was signed, at most [`NOTICE_BYTES_MAX`] bytes.
    pub body: Bytes,
}

impl Notice {
    /// An [`Epoch`], as [`Signed`] bytes.
    pub const EPOCH: u8 = 1;
    /// The keys of the cluster.
    pub const KEYS: u8 = 2;
    /// Something that is switched off, or on again. Told before anything else on a new connection, so
    /// that a node which was away never acts on later records without it.
    pub const KILL: u8 = 3;
    /// Up to which instant the timers of a channel were handled. Whoever leads says that again every few
    /// minutes, so it is no part of the content root: a new connection tells it.
    pub const TIMERS: u8 = 4;
    /// The rollbacks that were reported as done. It is outside the content root, because agents before 0.6 drop it.
    pub const RECEIPT: u8 = 5;
    /// The last kind that this release knows.
    pub(crate) const NEWEST: u8 = Notice::RECEIPT;

    /// Whether nodes compare it by their content roots. The others are told on each new connection.
    pub(crate) fn is_content(&self) -> bool {
        !matches!(self.kind, Notice::TIMERS | Notice::RECEIPT)
    }

    /// Whether a new connection begins with it.
    pub(crate) fn greets(&self) -> bool {
        matches!(self.kind, Notice::KILL | Notice::TIMERS | Notice::RECEIPT)
    }

    /// Breaks ties between notices of one order.
    pub fn digest(&self) -> Digest {
        Digest::derive("cairn 2026 notice v1", &[&[self.kind], &self.body])
    }
}

/// Which epoch the cluster is in. Whoever leads signs the next one about once a day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epoch {
    /// Its number, from 1.
    pub number: u32,
    /// Lives of earlier epochs than this one are forgotten by everybody.
    pub floor: u32,
}

/// Bytes with the name of the key that signed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signed {
    /// What was signed.
    pub body: Bytes,
    /// By whom.
    pub key: [u8; 32],
    /// Over `body`.
    pub signature: Signature,
}

/// What the verifier read in a notice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Noted {
    /// Which register of its kind it is for; at most 256 bytes.
    pub name: String,
    /// The higher one wins.
    pub order: u64,
    /// What it says, if it is an epoch.
    pub epoch: Option<Epoch>,
}
