//! Reads metadata of bundles that a controller stores but need not serve. Every function blocks on disk I/O.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

use cairn_bundle::content::chunk;
use cairn_bundle::envelope::Envelope;
use cairn_bundle::manifest::{FragmentKind, Manifest, Provenance};
use cairn_bundle::whitelist;
use cairn_merkle::Digest;
use cairn_store::Store;
use cairn_types::problem::Problem;
use cairn_types::signers::{Authorship, KeyNames, Signer};

/// Maximum number of versions whose rule names are cached. The oldest entry is evicted first.
const CACHED_MAX: usize = 16;

/// The names of each fragment's rules.
pub(crate) type Rules = BTreeMap<String, Vec<String>>;

/// A cache of rule names, which a console polls several times per second.
#[derive(Default)]
pub(crate) struct RuleNames(Mutex<VecDeque<(Digest, Rules)>>);

impl RuleNames {
    /// The rules of a version; `None` unless all of its code is stored.
    pub(crate) fn get(&self, store: &Store, digest: Digest) -> Option<Rules> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, rules)) = cached.iter().find(|(known, _)| *known == digest) {
            return Some(rules.clone());
        }
        let mut rules = Rules::new();
        for entry in manifest(store, digest)?.fragments {
            if entry.kind == FragmentKind::Code && !chunk::is_chunk(&entry) {
                let meta = whitelist::prove(&store.fragment(&entry.digest).ok()??).ok()?;
                rules.insert(meta.name, meta.rules.into_iter().map(|rule| rule.name).collect());
            }
        }
        cached.push_front((digest, rules.clone()));
        cached.truncate(CACHED_MAX);
        Some(rules)
    }
}

/// The digest of a stored version without its number and provenance.
pub(crate) fn content_digest(store: &Store, digest: Digest) -> Option<Digest> {
    let (version, provenance) = (String::new(), Provenance::default());
    Some(Digest::of(&Manifest { version, provenance, ..manifest(store, digest)? }.encode()))
}

/// The publisher and revision of a version. Its head was verified before it was stored, and outlives the bundle.
pub(crate) fn authorship(
    store: &Store,
    names: &KeyNames,
    ruleset: &str,
    version: &str,
    digest: Digest,
) -> Authorship {
    let head = store.version(ruleset, version).ok().flatten();
    let head = head.filter(|head| head.bundle.digest == digest);
    let mut publisher = head.and_then(|head| Signer::of(&head.key));
    publisher.iter_mut().for_each(|signer| names.identify(signer));
    Authorship { publisher, revision: manifest(store, digest).map(|one| one.provenance.revision) }
}

pub(crate) fn unknown_version(detail: String) -> Problem {
    Problem::not_found("unknown-version", "version not stored on this agent", detail).hint(
        "agents retain the versions that their channels name; controllers also retain the newest \
         published versions",
    )
}

/// Reads a manifest. It was validated before it was stored, so checking its digest suffices, which is much
/// cheaper than recomputing its Merkle root.
pub(crate) fn manifest(store: &Store, digest: Digest) -> Option<Manifest> {
    let envelope = Envelope::decode(&store.envelope(&digest).ok()??).ok()?;
    postcard::from_bytes(&envelope.manifest).ok().filter(|_| envelope.digest() == digest)
}
