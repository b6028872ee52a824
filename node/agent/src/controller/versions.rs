//! The versions whose timers the leader evaluates, for all channels, served locally or not.
//!
//! A controller stores the bundles of every channel. A version that is live on this node is used directly.
//! Any other is read from its bundle and interpreted, because a few evaluations per instant do not justify
//! compiling it to machine code.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_bundle::image;
use cairn_control::timers::Timer;
use cairn_merkle::Digest;
use cairn_runtime::live::Live;
use cairn_types::text::with_sources;

use crate::agent::AgentHandle;

/// A version, as far as it can be evaluated here.
#[derive(Clone)]
pub(super) enum Version {
    /// It can.
    Here { live: Arc<Live>, timers: Arc<[Timer]> },
    /// Its content is on its way.
    Coming,
    /// No node takes it.
    Refused,
}

/// See the [module](self).
pub(super) struct Versions {
    agent: AgentHandle,
    /// What was looked at since this node leads, and is still of use.
    known: Mutex<BTreeMap<Digest, Version>>,
}

impl Versions {
    pub(super) fn new(agent: AgentHandle) -> Versions {
        Versions { agent, known: Mutex::default() }
    }

    /// A version of a channel.
    pub(super) async fn get(&self, channel: &str, digest: &Digest) -> Version {
        let live = self.agent.live(channel).filter(|live| live.digest() == *digest);
        let known = self.known().get(digest).cloned();
        let version = match (known, live) {
            // Its own copy goes as soon as it is live here.
            (Some(Version::Here { timers, .. }), Some(live)) => Version::Here { live, timers },
            (_, Some(live)) => here(live),
            (Some(known), None) => return known,
            (None, None) => {
                let (agent, digest) = (self.agent.clone(), *digest);
                let stored = tokio::task::spawn_blocking(move || stored(&agent, &digest)).await;
                stored.unwrap_or(Version::Coming)
            }
        };
        if !matches!(version, Version::Coming) {
            self.known().insert(*digest, version.clone());
        }
        version
    }

    /// Keeps these alone.
    pub(super) fn retain(&self, keep: impl Fn(&Digest) -> bool) {
        self.known().retain(|digest, _| keep(digest));
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<Digest, Version>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn here(live: Arc<Live>) -> Version {
    let parsed = live.timers().into_iter().map(|def| {
        Timer::new(live.ruleset(), &def).inspect_err(|error| {
            // The compiler refuses these; a bundle from elsewhere may hold one.
            tracing::error!(timer = def.name, %error, "cannot schedule timer; skipped");
        })
    });
    let timers = parsed.filter_map(Result::ok).collect();
    Version::Here { live, timers }
}

/// What the bundle in the store makes of it.
fn stored(agent: &AgentHandle, digest: &Digest) -> Version {
    let store = agent.store();
    let Ok(Some(envelope)) = store.envelope(digest) else { return Version::Coming };
    // The key list that lets it in may be on its way, too.
    let opened = agent.verifier().open_envelope(digest, &envelope);
    let Ok(manifest) = opened else { return Version::Coming };
    let mut blobs = BTreeMap::new();
    for entry in &manifest.fragments {
        let Ok(Some(bytes)) = store.fragment(&entry.digest) else { return Version::Coming };
        blobs.insert(entry.digest, Vec::from(bytes));
    }
    let image = image::build(&manifest, &|digest| blobs.get(digest).cloned());
    let image = image.map_err(|error| with_sources(&error));
    match image.and_then(|image| Live::interpreted(image, &manifest.version, *digest)) {
        Ok(live) => here(Arc::new(live)),
        Err(reason) => {
            tracing::warn!(
                %digest,
                reason,
                "cannot load version for timers; using the previous version's timers"
            );
            Version::Refused
        }
    }
}
