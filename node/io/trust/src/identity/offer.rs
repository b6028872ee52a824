//! The streamed encoding of a publisher's upload, which leaves out the fragments that the controller has.
//!
//! | bytes | content |
//! |---|---|
//! | 1 | [`OFFER_FORMAT`] |
//! | 4 | length of the offer, little-endian |
//! | that many | the [`Offer`], in postcard |
//! | the rest | for each included fragment, a length as above and that many bytes |
//!
//! A fragment is raw DEFLATE if it is shorter than its length in the manifest.

use bytes::Bytes;
use cairn_bundle::envelope::ENVELOPE_BYTES_MAX;
use cairn_gossip::{BundleHead, Fault};
use cairn_merkle::decode;
use serde::{Deserialize, Serialize};

/// The first byte of a streamed upload.
pub const OFFER_FORMAT: u8 = 2;

/// Maximum size of an encoded [`Offer`].
pub const OFFER_BYTES_MAX: usize = ENVELOPE_BYTES_MAX + (32 << 10);

/// The start of a streamed upload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub head: BundleHead,
    /// The encoded envelope.
    pub envelope: Bytes,
    /// The fragments that follow, as ascending indexes into the result of [`super::blobs_of`].
    pub included: Vec<u16>,
}

impl Offer {
    /// Encodes the part of the upload that precedes the fragments.
    pub fn encode(&self) -> Vec<u8> {
        // Serializing into memory cannot fail.
        let offer = postcard::to_vec(self).unwrap_or_default();
        [&[OFFER_FORMAT][..], &(offer.len() as u32).to_le_bytes(), &offer].concat()
    }

    /// Decodes exactly one offer from the bytes after the format and length. Does not verify signatures.
    pub fn decode(bytes: &[u8]) -> Result<Offer, Fault> {
        let subject = "bundle upload";
        let (offer, rest) = decode::take_from_bytes::<Offer>(bytes)
            .map_err(|error| Fault::malformed(subject, &error))?;
        if !rest.is_empty() {
            return Err(Fault::Trailing { subject, extra_bytes: rest.len() });
        }
        if !offer.included.is_sorted_by(|a, b| a < b) {
            return Err(Fault::Malformed {
                subject,
                reason: "its fragments are out of order".into(),
            });
        }
        Ok(offer)
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{BundleRef, Signature};
    use cairn_merkle::Digest;

    use super::*;

    #[test]
    fn encoding_matches_golden_file() {
        let bundle =
            BundleRef { digest: Digest([3; 32]), version: "1.0.0".into(), envelope_bytes: 8 };
        let (key, signature) = ([0x11; 32], Signature([0x22; 64]));
        let head = BundleHead { bundle, ruleset: "hunt".into(), published_ms: 9, key, signature };
        let offer = Offer { head, envelope: "envelope".into(), included: vec![0, 300] };
        let golden = include_bytes!("golden/offer-2.bin");
        assert_eq!(offer.encode(), golden);
        assert_eq!(Offer::decode(&golden[5..]).as_ref(), Ok(&offer));
        assert!(Offer::decode(&Offer { included: vec![1, 1], ..offer }.encode()[5..]).is_err());
    }
}
