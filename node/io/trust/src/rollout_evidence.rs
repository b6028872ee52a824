//! Signs a rollout's evidence in etcd, so that write access to etcd is not enough to pass or fail a canary.

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_control::rollout::Evidence;
use cairn_gossip::Fault;

use crate::controller_record::Kind;
use crate::identity::Verifier;

const KIND: Kind =
    Kind { label: "evidence of a rollout", domain: "cairn 2026 rollout evidence signature v1" };

/// Signs the result of [`Evidence::encode`].
pub fn sign(encoded: Vec<u8>, controller: &SecretKey) -> Bytes {
    KIND.sign(encoded.into(), controller)
}

impl Verifier {
    /// Decodes the output of [`sign`], and verifies that a controller signed it for `channel`.
    pub fn rollout_evidence(&self, channel: &str, value: &[u8]) -> Result<Evidence, Fault> {
        Evidence::decode(channel, &KIND.verify(self, value)?)
            .map_err(|reason| Fault::Malformed { subject: KIND.label, reason })
    }
}
