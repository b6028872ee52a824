//! The versions whose timers the leader evaluates, for all channels, served locally or not.
//!
//! A controller stores the bundles of every channel. A version that is live on this node is used directly.
//! Any other is read from its bundle and interpreted, because a few evaluations per instant do not justify
//! compiling it to machine code.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_bundle::image;
use cairn_bundle::ir::TimerDef;
use cairn_bundle::manifest::{FragmentKind, Manifest};
use cairn_bundle::meta::{Segment as _, Timers};
use cairn_merkle::Digest;
use cairn_runtime::live::Live;
use cairn_timers::Timer;
use cairn_types::text::with_sources;

use crate::agent::AgentHandle;

/// The local availability of a version for evaluation.
#[derive(Clone)]
pub(super) enum Version {
    Ready {
        live: Arc<Live>,
        timers: Arc<[Timer]>,
    },
    /// The content is still being fetched.
    Pending,
    /// The version cannot be loaded, so every node rejects it.
    Rejected,
}

pub(super) struct Versions {
    agent: AgentHandle,
    /// The versions that were loaded during this term and are still in use.
    cache: Mutex<BTreeMap<Digest, Version>>,
}

impl Versions {
    pub(super) fn new(agent: AgentHandle) -> Versions {
        Versions { agent, cache: Mutex::default() }
    }

    pub(super) async fn get(&self, channel: &str, digest: &Digest) -> Version {
        match (self.load(channel, digest).await, channel.split_once('/')) {
            (Version::Ready { live, .. }, Some((ruleset, _))) if live.ruleset() != ruleset => {
                Version::Rejected
            }
            (version, _) => version,
        }
    }

    async fn load(&self, channel: &str, digest: &Digest) -> Version {
        let live = self.agent.live(channel).filter(|live| live.digest() == *digest);
        let cached = self.cache().get(digest).cloned();
        let version = match (cached, live) {
            // Drop the interpreted copy once the version is live on this node.
            (Some(Version::Ready { timers, .. }), Some(live)) => Version::Ready { live, timers },
            (_, Some(live)) => {
                let (agent, digest) = (self.agent.clone(), *digest);
                let stored = tokio::task::spawn_blocking(move || stored_timers(&agent, &digest));
                let timers = stored.await.ok().flatten().unwrap_or_else(|| live.timers());
                ready(timers, live)
            }
            (Some(cached), None) => return cached,
            (None, None) => {
                let (agent, digest) = (self.agent.clone(), *digest);
                let stored = tokio::task::spawn_blocking(move || load(&agent, &digest)).await;
                stored.unwrap_or(Version::Pending)
            }
        };
        if !matches!(version, Version::Pending) {
            self.cache().insert(*digest, version.clone());
        }
        version
    }

    pub(super) fn retain(&self, keep: impl Fn(&Digest) -> bool) {
        self.cache().retain(|digest, _| keep(digest));
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<Digest, Version>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn ready(timers: Vec<TimerDef>, live: Arc<Live>) -> Version {
    let parsed = timers.into_iter().map(|def| {
        Timer::new(live.ruleset(), &def).inspect_err(|error| {
            // The compiler rejects invalid timers, but a bundle from another tool may contain one.
            tracing::error!(timer = def.name, %error, "cannot schedule timer; skipped");
        })
    });
    let timers = parsed.filter_map(Result::ok).collect();
    Version::Ready { live, timers }
}

fn manifest(agent: &AgentHandle, digest: &Digest) -> Option<Manifest> {
    let envelope = agent.store().envelope(digest).ok()??;
    // The key list that trusts the bundle's signer may not have arrived yet.
    agent.verifier().open_envelope(digest, &envelope).ok()
}

/// Reads a version's timers from its bundle. Release 0.11 may have built its image, which then lacks `missed = "skip"`.
fn stored_timers(agent: &AgentHandle, digest: &Digest) -> Option<Vec<TimerDef>> {
    let manifest = manifest(agent, digest)?;
    let entry = manifest.fragments.iter().find(|entry| entry.kind == FragmentKind::Timers)?;
    let bytes = agent.store().fragment(&entry.digest).ok()??;
    Timers::decode(&bytes).ok().map(|segment| segment.timers)
}

/// Loads a version from its stored bundle.
fn load(agent: &AgentHandle, digest: &Digest) -> Version {
    let store = agent.store();
    let Some(manifest) = manifest(agent, digest) else { return Version::Pending };
    let mut blobs = BTreeMap::new();
    for entry in &manifest.fragments {
        let Ok(Some(bytes)) = store.fragment(&entry.digest) else { return Version::Pending };
        blobs.insert(entry.digest, Vec::from(bytes));
    }
    let image = image::build(&manifest, &|digest| blobs.get(digest).cloned());
    let image = image.map_err(|error| with_sources(&error));
    match image.and_then(|image| Live::interpreted(image, &manifest.version, *digest)) {
        Ok(live) => ready(live.timers(), Arc::new(live)),
        Err(reason) => {
            tracing::warn!(
                %digest,
                reason,
                "cannot load version for timers; using the previous version's timers"
            );
            Version::Rejected
        }
    }
}
