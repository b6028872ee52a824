//! Protocol violations by peers.

use std::fmt;

use cairn_merkle::Digest;

use crate::types::id::Stream;

/// Invalid data from a peer. Local state is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// Data that cannot be decoded or is inconsistent.
    #[error("malformed {subject}: {reason}")]
    Malformed { subject: &'static str, reason: String },
    /// Bytes after the end of a value.
    #[error("{extra_bytes} bytes after the end of a {subject}")]
    Trailing { subject: &'static str, extra_bytes: usize },
    /// A batch that does not fit a frame.
    #[error("batch is {actual_bytes} bytes, limit {bytes_max}")]
    BatchTooLarge { actual_bytes: usize, bytes_max: usize },
    /// A batch without events or with too many.
    #[error("batch has {actual} events, expected 1 to {max}")]
    BatchCount { actual: usize, max: usize },
    /// A batch whose sequence numbers start at 0 or overflow, or whose predecessor is invalid.
    #[error("batch of {stream} starts at sequence {first_seq}")]
    BatchSequence { stream: Stream, first_seq: u64 },
    #[error("event {subject} is {actual_bytes} bytes, limit {bytes_max}")]
    EventTooLarge { subject: &'static str, actual_bytes: usize, bytes_max: usize },
    #[error("{subject} has an invalid signature")]
    BadSignature { subject: &'static str },
    /// The signing key is not authorized for this record.
    #[error("{subject} is signed by a key that may not write it: {reason}")]
    KeyNotAllowed { subject: &'static str, reason: String },
    /// The signing key of a batch does not hash to its origin.
    #[error("batch of {stream} is signed by a key of another origin")]
    WrongOrigin { stream: Stream },
    #[error("{subject} has format {actual}, this node reads {supported}; update this node")]
    UnknownFormat { subject: &'static str, actual: u16, supported: u16 },
    /// A channel record whose directives do not form a valid chain.
    #[error(
        "channel record of `{channel}`: {reason} (a chain is newest first, linked by digest, and holds {chain_max} directives or the entire history)"
    )]
    BrokenChain { channel: String, reason: String, chain_max: usize },
    /// A size or count that exceeds its limit.
    #[error("{subject} is {actual}, limit {max}")]
    OverLimit { subject: &'static str, actual: u64, max: u64 },
    /// Content that does not match its digest.
    #[error("content of {expected} hashes to {actual}")]
    WrongDigest { expected: Digest, actual: Digest },
}

impl Fault {
    pub fn malformed(subject: &'static str, reason: &dyn fmt::Display) -> Fault {
        Fault::Malformed { subject, reason: reason.to_string() }
    }
}
