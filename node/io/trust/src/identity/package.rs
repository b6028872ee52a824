//! The encoding of a publisher's upload in one piece, which every release reads. Larger bundles are sent as an
//! [`super::Offer`].

use bytes::Bytes;
use cairn_gossip::{BundleHead, Fault};
use cairn_merkle::decode;
use serde::{Deserialize, Serialize};

/// The format of a [`Package`] that this build writes, and the only one it reads.
pub const PACKAGE_FORMAT: u8 = 1;

/// A publisher's upload: the signed head, then the bundle as `cairn_ruleset` packs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Package {
    pub head: BundleHead,
    /// The packed envelope and fragments.
    pub upload: Bytes,
}

impl Package {
    /// Encodes the package as a format byte followed by postcard.
    pub fn encode(&self) -> Vec<u8> {
        // Serializing into memory cannot fail.
        postcard::serialize_with_flavor(self, vec![PACKAGE_FORMAT]).unwrap_or_default()
    }

    /// Decodes a package without verifying signatures. Never panics; the caller must bound the input's
    /// length.
    pub fn decode(bytes: &[u8]) -> Result<Package, Fault> {
        let subject = "bundle upload";
        let Some((&format, body)) = bytes.split_first() else {
            return Err(Fault::Malformed { subject, reason: "it is empty".into() });
        };
        if format != PACKAGE_FORMAT {
            let (actual, supported) = (u16::from(format), u16::from(PACKAGE_FORMAT));
            return Err(Fault::UnknownFormat { subject, actual, supported });
        }
        let (package, rest) = decode::take_from_bytes::<Package>(body)
            .map_err(|error| Fault::malformed(subject, &error))?;
        if !rest.is_empty() {
            return Err(Fault::Trailing { subject, extra_bytes: rest.len() });
        }
        Ok(package)
    }
}
