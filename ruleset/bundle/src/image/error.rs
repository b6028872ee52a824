//! Errors in an image or in the bundle that it is built from.

use cairn_merkle::Digest;

use crate::bundle_error::BundleError;
use crate::limits::DIALECT;
use crate::manifest::FragmentKind;
use crate::meta::MetaError;
use crate::whitelist::WhitelistError;

/// An error from opening or building an image. Nothing was written or mapped.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ImageError {
    /// The file is not an image.
    #[error("not an image: it does not start with `CAIRNIMG`")]
    NotAnImage,
    /// The format is unsupported. Rebuild the image from its bundle.
    #[error(
        "image has format {actual}, the newest that this build reads is {expected}; rebuild it from the bundle"
    )]
    Format {
        /// The format found.
        actual: u32,
        /// The newest supported format.
        expected: u32,
    },
    /// The image's size differs from the size in its header.
    #[error("image is {actual_bytes} bytes, its header says {stated_bytes}")]
    Length {
        /// Actual size.
        actual_bytes: u64,
        /// Size according to the header.
        stated_bytes: u64,
    },
    /// The image is corrupt. Rebuild it from its bundle.
    #[error("image does not match its checksum; rebuild it from the bundle")]
    Checksum,
    /// A record refers to something outside the image.
    #[error("image is malformed: {what} {index}")]
    Malformed {
        /// Kind of record.
        what: &'static str,
        /// Index of the record.
        index: usize,
    },
    /// The bundle was written in a newer version of the rule language.
    #[error("the rules are in dialect {actual}, this build reads 1 to {DIALECT}; update it first")]
    Dialect {
        /// The dialect found.
        actual: u32,
    },
    /// One of the bundle's blobs is missing.
    #[error("fragment `{name}` ({digest}) is not in the store")]
    Missing {
        /// Name of the fragment.
        name: String,
        /// Digest of the missing blob.
        digest: Digest,
    },
    /// A blob does not match the manifest.
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// A data segment does not decode.
    #[error("fragment `{name}` does not decode")]
    Segment {
        /// Name of the fragment.
        name: String,
        /// The decoding error.
        source: MetaError,
    },
    /// A code fragment failed whitelist validation.
    #[error("fragment `{name}` is refused by the loader")]
    Refused {
        /// Name of the fragment.
        name: String,
        /// The whitelist violation.
        source: WhitelistError,
    },
    /// The bundle does not have exactly one segment of each data kind.
    #[error("bundle has {count} segments of kind {kind:?}, must have 1")]
    Segments {
        /// The missing or duplicated kind.
        kind: FragmentKind,
        /// Number of segments found.
        count: usize,
    },
    /// Two parts of the bundle contradict each other.
    #[error("bundle contradicts itself: {what} `{name}`: {reason}")]
    Contradiction {
        /// Kind of part.
        what: &'static str,
        /// Name of the part.
        name: String,
        /// Description of the inconsistency.
        reason: String,
    },
    /// The image would exceed 4 GiB, or have more records than an index can address.
    #[error("image would be {bytes} bytes, limit 4 GiB")]
    TooLarge {
        /// Size that the image would have.
        bytes: u64,
    },
}
