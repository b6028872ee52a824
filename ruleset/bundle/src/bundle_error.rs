//! The reasons for rejecting a bundle.

use cairn_merkle::Digest;

use crate::trust::TrustError;

/// The reason for rejecting a bundle or one of its parts. Nothing was stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BundleError {
    /// A part exceeds its size limit. The sender or builder is at fault.
    #[error("{what} is {actual} bytes, limit {max}")]
    TooLarge {
        /// The name of the part.
        what: &'static str,
        /// The declared or actual size, in bytes.
        actual: u64,
        /// The limit.
        max: u64,
    },
    /// A list exceeds its item limit.
    #[error("{actual} {what}, limit {max}")]
    TooMany {
        /// The kind of item.
        what: &'static str,
        /// The number of items.
        actual: usize,
        /// The limit.
        max: usize,
    },
    /// Written by a newer Cairn, or not by Cairn at all.
    #[error("{what} has format {found}, this build reads format {known}")]
    UnknownFormat {
        /// The name of the part.
        what: &'static str,
        /// The version found.
        found: u64,
        /// The version that this build reads.
        known: u16,
    },
    /// The input ends in the middle of a part.
    #[error("{what} is cut short: {actual} of {expected} bytes")]
    Truncated {
        /// The name of the part.
        what: &'static str,
        /// Bytes present.
        actual: usize,
        /// Bytes needed.
        expected: usize,
    },
    /// Unexpected bytes follow a part.
    #[error("{extra} bytes after the end of {what}")]
    TrailingBytes {
        /// The name of the part.
        what: &'static str,
        /// The number of extra bytes.
        extra: usize,
    },
    /// The bytes do not decode.
    #[error("{what} does not decode: {reason}")]
    Malformed {
        /// The name of the part.
        what: &'static str,
        /// The decoder's error message.
        reason: String,
    },
    /// The bytes decode, but are not the bytes that the encoder writes for that value.
    #[error("{what} is not in canonical form")]
    NotCanonical {
        /// The name of the part.
        what: &'static str,
    },
    /// A name that is empty, too long or has characters outside its alphabet.
    #[error("{what} {text:?} is not allowed: {reason}")]
    BadName {
        /// The kind of name.
        what: &'static str,
        /// The name, truncated to 128 bytes.
        text: String,
        /// The naming rule that was violated.
        reason: &'static str,
    },
    /// Fragments must be sorted by name, each name once.
    #[error("fragment {name:?} at position {index} is not after its predecessor")]
    Unsorted {
        /// The fragment's name.
        name: String,
        /// The fragment's position in the manifest.
        index: usize,
    },
    /// The manifest's Merkle root does not match its fragments.
    #[error("the fragments have the root {actual}, the manifest says {stated}")]
    WrongRoot {
        /// The root in the manifest.
        stated: Digest,
        /// The root computed from the fragment list.
        actual: Digest,
    },
    /// A fragment's digest does not match the manifest.
    #[error("fragment {name:?} has digest {actual}, the manifest says {stated}")]
    WrongDigest {
        /// The fragment's name.
        name: String,
        /// The digest in the manifest.
        stated: Digest,
        /// The digest of the supplied bytes.
        actual: Digest,
    },
    /// A fragment's length does not match the manifest.
    #[error("fragment {name:?} is {actual} bytes, the manifest says {stated}")]
    WrongLength {
        /// The fragment's name.
        name: String,
        /// The length in the manifest.
        stated: u64,
        /// The length of the supplied bytes.
        actual: u64,
    },
    /// A fragment listed in the manifest is missing.
    #[error("fragment {name:?} ({digest}) is missing")]
    MissingBlob {
        /// The fragment's name.
        name: String,
        /// The fragment's digest.
        digest: Digest,
    },
    /// A blob is not listed in the manifest.
    #[error("blob {digest} is not named by the manifest")]
    ExtraBlob {
        /// The blob's digest.
        digest: Digest,
    },
    /// A position outside the list of fragments.
    #[error("fragment {index} of {count}")]
    NoSuchFragment {
        /// The position.
        index: u64,
        /// The number of fragments.
        count: u64,
    },
    /// An inclusion proof that does not lead to the signed root.
    #[error("the proof for fragment {name:?} does not lead to the signed root")]
    BadProof {
        /// The fragment's name.
        name: String,
    },
    /// The signatures do not satisfy this node's trust policy.
    #[error("the bundle is not trusted")]
    Untrusted(#[from] TrustError),
}

impl BundleError {
    /// Returns advice on how to fix the error.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Self::TooLarge { .. } | Self::TooMany { .. } => {
                "split the rule set, or move data out of it: the limits are fixed"
            }
            Self::UnknownFormat { .. } => "upgrade this agent, or build with an older Cairn",
            Self::Truncated { .. } | Self::TrailingBytes { .. } | Self::WrongLength { .. } => {
                "the file or the transfer is damaged: fetch it again"
            }
            Self::Malformed { .. }
            | Self::NotCanonical { .. }
            | Self::Unsorted { .. }
            | Self::WrongRoot { .. } => "build the bundle again with `cairn build`",
            Self::BadName { .. } => "rename it in the source and build again",
            Self::WrongDigest { .. } | Self::BadProof { .. } => {
                "the sender altered or damaged it: fetch it from another peer"
            }
            Self::MissingBlob { .. } | Self::ExtraBlob { .. } => {
                "send exactly the fragments that the manifest names"
            }
            Self::NoSuchFragment { .. } => "ask for a position below the signed count",
            Self::Untrusted(error) => error.hint(),
        }
    }
}
