//! The envelope of the records that the leader signs with `controller.key`.

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::Role;
use cairn_gossip::{Fault, Signature, notice};
use cairn_merkle::{Digest, decode};

use crate::identity::{Signed, Verifier};

pub(crate) struct Kind {
    /// The name of the record kind in errors.
    pub(crate) label: &'static str,
    pub(crate) domain: &'static str,
}

impl Kind {
    pub(crate) fn sign(&self, body: Bytes, controller: &SecretKey) -> Bytes {
        let signature = Signature(controller.sign(self.domain, &body).bytes);
        let signed = notice::Signed { body, key: controller.public().to_bytes(), signature };
        postcard::to_vec(&signed).unwrap_or_default().into()
    }

    /// Decodes the envelope without checking its signature.
    pub(crate) fn open(&self, bytes: &[u8]) -> Result<notice::Signed, Fault> {
        let read = decode::take_from_bytes::<notice::Signed>(bytes);
        read.map(|(signed, _rest)| signed).map_err(|error| Fault::malformed(self.label, &error))
    }

    /// Returns the body, if a controller has signed it.
    pub(crate) fn verify(&self, verifier: &Verifier, bytes: &[u8]) -> Result<Bytes, Fault> {
        let signed = self.open(bytes)?;
        let record = Signed {
            label: self.label,
            domain: self.domain,
            bytes: &signed.body,
            signer: &signed.key,
            signature: &signed.signature,
        };
        verifier.verify_role(Role::Controller, &record, &Digest::of(&signed.body))?;
        Ok(signed.body)
    }
}
