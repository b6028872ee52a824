//! Manifest entries for a bundle's fragments.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::bounded;
use crate::bundle_error::BundleError;
use crate::limits::{CODE_BYTES_MAX, DATA_BYTES_MAX};

/// One fragment of a bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FragmentEntry {
    /// `<file stem>/<trigger>` for code, a fixed name for data.
    #[serde(deserialize_with = "bounded::name")]
    pub name: String,
    /// The kind of content.
    pub kind: FragmentKind,
    /// [`Digest::of`] the fragment's bytes.
    pub digest: Digest,
    /// Exact size of the fragment.
    pub length_bytes: u32,
}

/// The kind of content in a fragment. Append only: the variant index is part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum FragmentKind {
    /// A WebAssembly module: the rules of one source group for one trigger or timer.
    Code,
    /// Triggers, enums, counters.
    Schema,
    /// Parameters.
    Params,
    /// Loot tables.
    Loot,
    /// Timers.
    Timers,
}

impl FragmentKind {
    /// Returns the maximum size of a fragment of this kind.
    #[must_use]
    pub fn bytes_max(self) -> usize {
        match self {
            Self::Code => CODE_BYTES_MAX,
            Self::Schema | Self::Params | Self::Loot | Self::Timers => DATA_BYTES_MAX,
        }
    }
}

impl FragmentEntry {
    /// Checks the length first, then the digest.
    ///
    /// # Errors
    /// `WrongLength` or `WrongDigest`.
    pub fn verify(&self, bytes: &[u8]) -> Result<(), BundleError> {
        if bytes.len() as u64 != u64::from(self.length_bytes) {
            return Err(BundleError::WrongLength {
                name: self.name.clone(),
                stated: u64::from(self.length_bytes),
                actual: bytes.len() as u64,
            });
        }
        let actual = Digest::of(bytes);
        if actual != self.digest {
            return Err(BundleError::WrongDigest {
                name: self.name.clone(),
                stated: self.digest,
                actual,
            });
        }
        Ok(())
    }
}
