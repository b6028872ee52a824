//! The keys that signed versions and directives.

use std::collections::BTreeMap;
use std::fmt;

use cairn_bundle::key::PublicKey;
use cairn_bundle::trust::Keyring;
use serde::{Deserialize, Serialize};

/// A key whose signature was verified. Displays as its name, or else as its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signer {
    pub id: String,
    /// The key's name in the key list, also after a revocation; absent if the list does not have it.
    pub name: Option<String>,
    /// Whether the key has since been revoked. Another key may then have its name.
    #[serde(default)]
    pub revoked: bool,
}

impl Signer {
    /// Returns a signer without a name; `None` for a malformed key.
    pub fn of(key: &[u8; 32]) -> Option<Signer> {
        let id = PublicKey::from_bytes(key).ok()?.id().to_string();
        Some(Signer { id, name: None, revoked: false })
    }
}

impl fmt::Display for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.revoked { " (revoked)" } else { "" };
        write!(f, "{}{mark}", self.name.as_ref().unwrap_or(&self.id))
    }
}

/// The name of each key of a key list by its id, and whether the key is revoked.
pub struct KeyNames(BTreeMap<String, (String, bool)>);

impl KeyNames {
    pub fn of(keyring: &Keyring) -> KeyNames {
        let listed = keyring.list().entries.iter().map(|entry| (entry, false));
        let all = listed.chain(keyring.revoked().iter().map(|one| (&one.entry, true)));
        KeyNames(
            all.map(|(one, revoked)| (one.key.id().to_string(), (one.name.clone(), revoked)))
                .collect(),
        )
    }

    /// Fills in a signer's name and state. A key that is missing was revoked and later dropped from the list.
    pub fn identify(&self, signer: &mut Signer) {
        let (name, revoked) = self.0.get(&signer.id).cloned().unzip();
        (signer.name, signer.revoked) = (name, revoked.unwrap_or(true));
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
