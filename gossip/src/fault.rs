//! Protocol violations by peers.

use std::fmt;

use cairn_merkle::Digest;

use crate::id::Stream;

/// Something a peer sent that no correct peer sends. Our state is unchanged by it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// Bytes that are not what they should be.
    #[error("malformed {what}: {reason}")]
    Malformed {
        /// What was being read.
        what: &'static str,
        /// What the decoder said.
        reason: String,
    },
    /// Bytes after the end of a value.
    #[error("{extra_bytes} bytes after the end of a {what}")]
    Trailing {
        /// What was being read.
        what: &'static str,
        /// How many bytes were left.
        extra_bytes: usize,
    },
    /// A batch that no frame would hold.
    #[error("batch is {actual_bytes} bytes, limit {bytes_max}")]
    BatchTooLarge {
        /// Its length.
        actual_bytes: usize,
        /// What is allowed.
        bytes_max: usize,
    },
    /// A batch without events or with too many.
    #[error("batch has {actual} events, allowed are 1 to {max}")]
    BatchCount {
        /// How many it has.
        actual: usize,
        /// What is allowed.
        max: usize,
    },
    /// Sequence numbers start at 1 and do not overflow.
    #[error("batch of {stream} starts at sequence {first_seq}")]
    BatchSequence {
        /// Which stream.
        stream: Stream,
        /// The number given.
        first_seq: u64,
    },
    /// A part of an event is too long.
    #[error("event {what} is {actual_bytes} bytes, limit {bytes_max}")]
    EventTooLarge {
        /// Which part.
        what: &'static str,
        /// Its length.
        actual_bytes: usize,
        /// What is allowed.
        bytes_max: usize,
    },
    /// A signature that its key did not make.
    #[error("{what} has an invalid signature")]
    BadSignature {
        /// What was signed.
        what: &'static str,
    },
    /// A key that may not write this.
    #[error("{what} is signed by a key that may not write it: {reason}")]
    KeyNotAllowed {
        /// What was signed.
        what: &'static str,
        /// Why not.
        reason: String,
    },
    /// A batch signed by another key than the one its origin is named after.
    #[error("batch of {stream} is signed by a key of another origin")]
    WrongOrigin {
        /// The stream it claims.
        stream: Stream,
    },
    /// A record of another format than we read.
    #[error("{what} has format {actual}, this node reads {supported}; update this node")]
    UnknownFormat {
        /// What was being read.
        what: &'static str,
        /// The format given.
        actual: u16,
        /// The format we know.
        supported: u16,
    },
    /// A channel record whose directives do not hang together.
    #[error(
        "channel record of `{channel}`: {reason} (a chain is newest first, linked by digest, and holds {chain_max} directives or goes back to the first)"
    )]
    BrokenChain {
        /// Which channel.
        channel: String,
        /// What is wrong with it.
        reason: String,
        /// How many directives a chain holds.
        chain_max: usize,
    },
    /// A name or a length beyond its limit.
    #[error("{what} is {actual}, limit {max}")]
    OverLimit {
        /// What was measured.
        what: &'static str,
        /// The value.
        actual: u64,
        /// What is allowed.
        max: u64,
    },
    /// Content that does not hash to its name.
    #[error("content of {expected} hashes to {actual}")]
    WrongDigest {
        /// The name.
        expected: Digest,
        /// What the bytes are.
        actual: Digest,
    },
}

impl Fault {
    /// A decoder's complaint about `what`.
    pub fn malformed(what: &'static str, reason: &dyn fmt::Display) -> Fault {
        Fault::Malformed { what, reason: reason.to_string() }
    }
}
