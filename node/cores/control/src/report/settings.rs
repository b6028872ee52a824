//! A controller's report on settings: the fingerprints of its own, and the disagreements that it finds.

use std::collections::BTreeMap;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

const DOMAIN: &str = "cairn setting fingerprint v1";

type Fingerprint = [u8; 8];

/// A named table of a controller's settings.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Setting {
    Webhook(String),
    Gate(String),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Subject {
    Secrets,
    LockedOut(String),
    MissingWebhook(String),
    Setting(Setting),
}

/// The cause of each disagreement.
pub(crate) type Disagreements = BTreeMap<Subject, String>;

/// Every member receives these, so they are keyed: without the secret, nobody can test a guess of a URL or a
/// command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprints {
    /// Identifies the secret. Only fingerprints under the same one are comparable.
    pub(crate) key: Fingerprint,
    pub(crate) settings: BTreeMap<Setting, Fingerprint>,
}

impl Fingerprints {
    /// Without a `secret`, all fingerprints are zero, and only the names can differ.
    pub fn new(
        secret: Option<&[u8]>,
        definitions: impl IntoIterator<Item = (Setting, String)>,
    ) -> Fingerprints {
        let of = |name: &str, text: &str| {
            let digest = Digest::derive(DOMAIN, &[secret?, name.as_bytes(), text.as_bytes()]);
            digest.as_bytes().first_chunk().copied()
        };
        let settings = definitions.into_iter().map(|(setting, text)| {
            let (Setting::Webhook(name) | Setting::Gate(name)) = &setting;
            let fingerprint = of(name, &text).unwrap_or_default();
            (setting, fingerprint)
        });
        Fingerprints { key: of("", "").unwrap_or_default(), settings: settings.collect() }
    }
}
