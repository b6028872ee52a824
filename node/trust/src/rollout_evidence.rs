//! The signature on a rollout's evidence in etcd. Write access to etcd must neither fail nor pass a canary.

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_control::rollout::Evidence;
use cairn_gossip::Fault;

use crate::controller_record::Kind;
use crate::identity::Verifier;

const KIND: Kind =
    Kind { what: "evidence of a rollout", domain: "cairn 2026 rollout evidence signature v1" };

/// Signs the result of [`Evidence::encode`].
pub fn sign(encoded: Vec<u8>, controller: &SecretKey) -> Bytes {
    KIND.sign(encoded.into(), controller)
}

impl Verifier {
    /// Reads a value of [`sign`].
    ///
    /// # Errors
    /// If it is not a controller's evidence for this channel.
    pub fn rollout_evidence(&self, channel: &str, value: &[u8]) -> Result<Evidence, Fault> {
        Evidence::decode(channel, &KIND.verify(self, value)?)
            .map_err(|reason| Fault::Malformed { subject: KIND.what, reason })
    }
}
