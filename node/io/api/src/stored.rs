//! Reads metadata of bundles that a controller stores but need not serve. Every function blocks on disk I/O.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

use cairn_bundle::content::chunk;
use cairn_bundle::envelope::Envelope;
use cairn_bundle::image::{self, Image};
use cairn_bundle::manifest::{FragmentKind, Manifest, Provenance};
use cairn_bundle::whitelist;
use cairn_merkle::{Digest, decode};
use cairn_store::Store;
use cairn_types::problem::Problem;
use cairn_types::signers::{Authorship, KeyNames, Signer};

/// Maximum number of versions whose targets are cached. The oldest entry is evicted first.
const CACHED_MAX: usize = 16;

/// The targets of kill switches in a version.
#[derive(Clone, Default)]
pub(crate) struct Targets {
    /// The names of each fragment's rules.
    pub(crate) fragments: BTreeMap<String, Vec<String>>,
    /// The parameters that have targeted overrides.
    pub(crate) params: Vec<String>,
}

/// A cache of targets, which a console polls several times per second.
#[derive(Default)]
pub(crate) struct KillTargets(Mutex<VecDeque<(Digest, Targets)>>);

impl KillTargets {
    /// The targets in a version; `None` unless all that describes them is stored.
    pub(crate) fn get(&self, store: &Store, digest: Digest) -> Option<Targets> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, targets)) = cached.iter().find(|(known, _)| *known == digest) {
            return Some(targets.clone());
        }
        let (manifest, mut targets) = (manifest(store, digest)?, Targets::default());
        for entry in &manifest.fragments {
            if entry.kind == FragmentKind::Code && !chunk::is_chunk(entry) {
                let meta = whitelist::prove(&store.fragment(&entry.digest).ok()??).ok()?;
                let rules = meta.rules.into_iter().map(|rule| rule.name).collect();
                targets.fragments.insert(meta.name, rules);
            }
        }
        let blob = |digest: &Digest| Some(store.fragment(digest).ok()??.to_vec());
        if chunk::has_targeting(&manifest) {
            // Rules can be killed while content is missing, so that result is only left uncached.
            let Ok(Ok(image)) = image::build(&manifest, &blob).map(Image::open) else {
                return Some(targets);
            };
            targets.params = image.targeted_params().map(str::to_owned).collect();
        }
        cached.push_front((digest, targets.clone()));
        cached.truncate(CACHED_MAX);
        Some(targets)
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
    decode::from_bytes(&envelope.manifest).ok().filter(|_| envelope.digest() == digest)
}
