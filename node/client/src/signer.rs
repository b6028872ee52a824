//! The signer of a directive: an operator, or a bridge under an operator's policy.

use std::path::Path;

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::Role;

use cairn_gossip::notice::Signed;
use cairn_gossip::{BundleHead, BundleRef, DelegationProof, Policy, RolloutStrategy};
use cairn_trust::directory;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use hyper::Method;

use crate::{Client, keys};

/// The file beside `bridge.key` that lets it sign.
pub const POLICY: &str = "bridge.policy";

/// A key, and what lets it sign when it is no operator's.
pub struct Signer {
    /// The key.
    pub key: SecretKey,
    policy: Option<Signed>,
}

impl Signer {
    /// The operator's key in a directory; without one, the bridge's with its policy.
    ///
    /// # Errors
    /// Exit code 2 for a file that is missing or that others can read, 3 for one that does not hold.
    pub fn open(dir: &Path) -> Result<Signer, Failure> {
        let has = |role| dir.join(directory::key_file(role)).exists();
        let role = match !has(Role::Operator) && has(Role::Bridge) {
            true => Role::Bridge,
            false => Role::Operator,
        };
        let key = directory::secret(dir, role).map_err(|error| keys::failed(&error))?;
        let policy = (role == Role::Bridge).then(|| policy(&dir.join(POLICY))).transpose()?;
        Ok(Signer { key, policy })
    }

    /// Whether the key is an operator's.
    pub fn is_operator(&self) -> bool {
        self.policy.is_none()
    }

    /// The steps that a new version has to go through, if it has to.
    pub fn pace(&self) -> Option<RolloutStrategy> {
        Policy::decode(&self.policy.as_ref()?.body).ok()?.strategy
    }

    /// What lets a bridge's key release `target`; `None` for an operator's key.
    ///
    /// # Errors
    /// Exit code 2 when the agent does not hold the version.
    pub async fn mandate(
        &self,
        client: &Client,
        target: &BundleRef,
    ) -> Result<Option<DelegationProof>, Failure> {
        let Some(policy) = self.policy.clone() else { return Ok(None) };
        let path = format!("/v1/heads/{}", target.digest);
        let answer = client.send(Method::GET, &path, &[], Bytes::new()).await?.success()?;
        let head: BundleHead = postcard::from_bytes(&answer.body).map_err(|error| {
            Failure::internal(format!("cannot decode the version's signed head: {error}"))
        })?;
        Ok(Some(DelegationProof { policy, head }))
    }
}

fn policy(path: &Path) -> Result<Signed, Failure> {
    const HINT: &str = "an operator creates it with: cairn keys allow KEYS bridge \
                        --channel RULESET/NAME --out bridge/bridge.policy";
    let bytes = directory::read(path).map_err(|error| keys::failed(&error).hint(HINT))?;
    let broken = |reason: String| {
        Failure::new(Exit::Findings, format!("{}: {reason}", path.display())).hint(HINT)
    };
    let signed: Signed = postcard::from_bytes(&bytes).map_err(|error| broken(error.to_string()))?;
    Policy::decode(&signed.body).map_err(|fault| broken(fault.to_string()))?;
    Ok(signed)
}
