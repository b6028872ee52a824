//! The keys that signed versions and directives.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use cairn_bundle::key::PublicKey;
use cairn_bundle::trust::Keyring;
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

/// The digests of records, by the public key that signed them.
pub type SignedBy = BTreeMap<Digest, BTreeSet<Digest>>;

/// A key whose signature was verified. Displays as its name, or else as its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signer {
    pub id: String,
    /// The key's name in the key list, also after a revocation; absent if the list does not have it.
    pub name: Option<String>,
    /// The person who holds the key, if the key list records that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
    /// Whether the key has since been revoked. Another key may then have its name.
    #[serde(default)]
    pub revoked: bool,
}

impl Signer {
    /// Returns a signer without a name; `None` for a malformed key.
    pub fn of(key: &[u8; 32]) -> Option<Signer> {
        let id = PublicKey::from_bytes(key).ok()?.id().to_string();
        Some(Signer { id, name: None, holder: None, revoked: false })
    }
}

impl fmt::Display for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.revoked { " (revoked)" } else { "" };
        write!(f, "{}{mark}", self.name.as_ref().unwrap_or(&self.id))?;
        let holder = self.holder.as_ref().filter(|_| self.holder != self.name);
        holder.map_or(Ok(()), |holder| write!(f, ", held by {holder}"))
    }
}

/// The listed and revoked keys of a key list, by id.
pub struct KeyNames(BTreeMap<String, Signer>);

impl KeyNames {
    pub fn of(keyring: &Keyring) -> KeyNames {
        let listed = keyring.list().entries.iter().map(|entry| (entry, false));
        let all = listed.chain(keyring.revoked().iter().map(|one| (&one.entry, true)));
        let signers = all.map(|(one, revoked)| {
            let (id, name) = (one.key.id().to_string(), Some(one.name.clone()));
            let holder = keyring.approvals().holders.get(&one.key.id()).cloned();
            (id.clone(), Signer { id, name, holder, revoked })
        });
        KeyNames(signers.collect())
    }

    /// Fills in a signer's name and state. A key that is missing was revoked and later dropped from the list.
    pub fn identify(&self, signer: &mut Signer) {
        match self.0.get(&signer.id) {
            Some(known) => signer.clone_from(known),
            None => (signer.name, signer.revoked) = (None, true),
        }
    }
}

/// The publisher and source revision of a version, as far as the responding node knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authorship {
    /// The key that published the version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publisher: Option<Signer>,
    /// The publisher's `--revision`: empty if there was none, absent unless the node stores the version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
}
