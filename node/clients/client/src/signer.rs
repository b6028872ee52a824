//! The signer of a directive: an operator, or a bridge under an operator's policy.

use std::path::Path;

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::Role;
use cairn_merkle::decode;

use cairn_gossip::notice::Signed;
use cairn_gossip::{BundleHead, BundleRef, DelegationProof, Policy, RolloutStrategy};
use cairn_trust::directory;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use hyper::Method;

use crate::{Client, keys};

/// The policy file next to `bridge.key`, which authorizes that key.
pub const POLICY: &str = "bridge.policy";

/// A signing key and, for a bridge, the policy that authorizes it.
pub struct Signer {
    pub key: SecretKey,
    policy: Option<Signed>,
}

impl Signer {
    /// Loads the operator key from a directory or, if there is none, the bridge key and its policy.
    ///
    /// # Errors
    /// Exit code 2 if a file is missing or readable by others, 3 if it is invalid.
    pub fn open(dir: &Path) -> Result<Signer, Failure> {
        let has = |role| keys::has_file(dir, role);
        let role = match !has(Role::Operator) && has(Role::Bridge) {
            true => Role::Bridge,
            false => Role::Operator,
        };
        let key = keys::signing_key(dir, role)?;
        let policy = (role == Role::Bridge).then(|| read_policy(&dir.join(POLICY))).transpose()?;
        Ok(Signer { key, policy })
    }

    pub fn is_operator(&self) -> bool {
        self.policy.is_none()
    }

    /// Returns the rollout strategy that the policy requires, if any.
    pub fn strategy(&self) -> Option<RolloutStrategy> {
        Policy::decode(&self.policy.as_ref()?.body).ok()?.strategy
    }

    /// Returns the delegation proof that lets a bridge key release `target`, or `None` for an operator key.
    ///
    /// # Errors
    /// Exit code 2 if the agent does not store the version.
    pub async fn delegation(
        &self,
        client: &Client,
        target: &BundleRef,
    ) -> Result<Option<DelegationProof>, Failure> {
        let Some(policy) = self.policy.clone() else { return Ok(None) };
        let path = format!("/v1/heads/{}", target.digest);
        let response = client.send(Method::GET, &path, &[], Bytes::new()).await?.success()?;
        let head: BundleHead = decode::from_bytes(&response.body).map_err(|error| {
            Failure::internal(format!("cannot decode the version's signed head: {error}"))
        })?;
        Ok(Some(DelegationProof { policy, head }))
    }
}

fn read_policy(path: &Path) -> Result<Signed, Failure> {
    const HINT: &str = "an operator creates it with: cairn keys allow KEYS bridge \
                        --channel RULESET/NAME --out bridge/bridge.policy";
    let bytes = directory::read(path).map_err(|error| keys::to_failure(&error).hint(HINT))?;
    let invalid = |reason: String| {
        Failure::new(Exit::Findings, format!("{}: {reason}", path.display())).hint(HINT)
    };
    let signed: Signed = decode::from_bytes(&bytes).map_err(|error| invalid(error.to_string()))?;
    Policy::decode(&signed.body).map_err(|fault| invalid(fault.to_string()))?;
    Ok(signed)
}
