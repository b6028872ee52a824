//! The live versions, and evaluation on them.
//!
//! `LiveTable` holds one atomic pointer per channel: a reader loads it once and sees one (generation,
//! version, digest) until it loads again. Evaluation goes through the same SDK that games use, on a pool of
//! sandboxes that belongs to the version.

#[cfg(unix)]
mod activation;
mod amounts;
mod connections;
mod error;
mod evaluate;
mod gate_metrics;
pub mod input_value;
pub mod json;
mod kill_switch;
mod liveness;
mod local;
mod location;
mod missing_flags;
mod packed;
mod params;
mod parts;
mod pity;
#[cfg(unix)]
mod preview;
mod readers;
mod requests;
mod roll;
mod sample;
mod traffic;
mod usage;
mod uses;
mod zones;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use arc_swap::ArcSwapOption;
use cairn_bundle::meta::FragmentMeta;
use cairn_core::ActivationRecord;
use cairn_merkle::Digest;
use cairn_sdk::{Kills, Scope};
use prometheus_client::metrics::histogram::Histogram;
use tokio::sync::watch;

use crate::stage::Loaded;

#[cfg(unix)]
pub use activation::used_by_older_sdks;
pub use connections::UnservedGame;
pub use error::EvalError;
pub use evaluate::wall_ms;
pub use evaluate::{EvalRequest, Evaluated, InputValue, Omitted, Outcome, Partial};
pub use gate_metrics::{GateFailure, GateMetrics, SignalSource};
pub use kill_switch::KillState;
pub use local::Runner;
pub use location::Location;
pub use packed::EvalSession;
pub use params::ParamInfo;
pub use parts::Part;
pub use pity::UnknownPity;
pub use roll::{Eligible, Exclusion, ItemDrop, RollOutput, RollRequest};
pub use traffic::Caller;
pub use usage::{ChannelUsage, Game, Presence};

/// An immutable snapshot that serves reads on one channel: a version, its generation and the kill switches.
pub struct Live {
    channel: String,
    record: ActivationRecord,
    contact: Arc<LastContact>,
    latency: Histogram,
    metrics: Arc<GateMetrics>,
    kills: Kills,
    is_strict: bool,
    loaded: Arc<Loaded>,
    /// The loaded version, without the overrides that `kills` disables.
    served: Arc<cairn_sdk::Version>,
    digests: Arc<parts::Digests>,
    /// The results of [`Live::etag`], and of [`Live::etag_at`] for the default scope.
    etags: [OnceLock<String>; 2],
    /// Absent for a version that is live on no channel.
    traffic: Option<Arc<traffic::Traffic>>,
}

impl Live {
    /// `<ruleset>/<name>`.
    pub fn channel(&self) -> &str {
        &self.channel
    }

    /// Position in the channel's history.
    pub fn generation(&self) -> u64 {
        self.record.generation
    }

    pub fn digest(&self) -> Digest {
        self.record.digest
    }

    /// Returns whether a game that omits an input gets an error. Otherwise the input is 0, as in release 0.11.
    pub fn is_strict(&self) -> bool {
        self.is_strict
    }

    /// Hash of the schema that generated code relies on. The first call is linear in the rule set's size.
    pub fn schema_hash(&self) -> Digest {
        self.loaded.version().schema_hash()
    }

    /// Returns the evaluation metrics since this generation went live.
    pub fn gate_metrics(&self) -> &GateMetrics {
        // Collects the agent's own evaluations.
        self.channel_usage();
        &self.metrics
    }

    /// The semantic version.
    pub fn version(&self) -> &str {
        &self.record.version
    }

    pub fn ruleset(&self) -> &str {
        &self.loaded.version().ruleset
    }

    /// The image and its names, for reads that need no evaluation.
    pub fn image(&self) -> &cairn_bundle::image::Image<cairn_sdk::ImageBytes> {
        self.served.image()
    }

    /// The version whose image [`Live::image`] returns.
    pub fn served_version(&self) -> &cairn_sdk::Version {
        &self.served
    }

    /// Returns the unquoted entity tag. It depends on the content and kill switches, not the generation.
    pub fn etag(&self) -> String {
        self.etags[0].get_or_init(|| self.derive_etag("cairn 2026 etag v1", &[])).clone()
    }

    /// Like [`Live::etag`], for responses that differ by zone and shard.
    pub fn etag_at(&self, scope: &Scope) -> String {
        // Names are never empty, so the empty string unambiguously encodes `None`.
        let names = [&scope.zone, &scope.shard].map(|name| name.as_deref().unwrap_or_default());
        let derive = || self.derive_etag("cairn 2026 etag of a scope v1", &names);
        match scope == self.default_scope() {
            true => self.etags[1].get_or_init(derive).clone(),
            false => derive(),
        }
    }

    fn derive_etag(&self, domain: &'static str, names: &[&str]) -> String {
        let (digest, disabled) = (self.digest(), self.kills_digest());
        let mut parts = vec![self.channel.as_bytes(), &digest.0];
        parts.extend(names.iter().map(|name| name.as_bytes()));
        parts.extend(disabled.as_ref().map(|disabled| &disabled.0[..]));
        Digest::derive(domain, &parts).to_string()
    }

    /// Descriptions of the code fragments, by index.
    pub fn fragments(&self) -> &[FragmentMeta] {
        self.loaded.version().fragments()
    }

    /// See [`LastContact::staleness_ms`].
    pub fn staleness_ms(&self) -> u64 {
        self.contact.staleness_ms()
    }
}

/// Tracks the last contact with the coordinator or a peer, from which staleness is computed.
pub struct LastContact {
    start: Instant,
    last_ms: AtomicU64,
    watching: AtomicBool,
}

impl LastContact {
    fn new() -> LastContact {
        let (last_ms, watching) = (AtomicU64::new(0), AtomicBool::new(false));
        LastContact { start: Instant::now(), last_ms, watching }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Records that a peer compared state with this node or sent a channel record.
    pub fn touch(&self) {
        self.last_ms.store(self.now_ms(), Ordering::Relaxed);
    }

    /// Records whether the coordinator watch is connected.
    pub fn set_watching(&self, watching: bool) {
        // The end of a watch counts as contact, but repeated failures do not.
        if watching || self.watching.load(Ordering::Relaxed) {
            self.touch();
        }
        self.watching.store(watching, Ordering::Relaxed);
    }

    /// Milliseconds since the last contact with a peer; 0 while the coordinator is watched.
    pub fn staleness_ms(&self) -> u64 {
        if self.watching.load(Ordering::Relaxed) {
            return 0;
        }
        self.now_ms().saturating_sub(self.last_ms.load(Ordering::Relaxed))
    }
}

/// One atomic pointer per channel of an agent.
pub struct LiveTable {
    slots: BTreeMap<String, ArcSwapOption<Live>>,
    usage: BTreeMap<String, Arc<ChannelUsage>>,
    unserved: connections::Unserved,
    changes: watch::Sender<u64>,
    contact: Arc<LastContact>,
    latency: Histogram,
}

impl LiveTable {
    /// A table with nothing live. Evaluations record their duration in `latency`. With `is_sampling`,
    /// each channel keeps a sample of its inputs.
    pub fn new(channels: &[String], latency: Histogram, is_sampling: bool) -> LiveTable {
        let slots = channels.iter().map(|name| (name.clone(), ArcSwapOption::empty())).collect();
        let (changes, contact) = (watch::Sender::new(0), Arc::new(LastContact::new()));
        let usage = |name: &String| (name.clone(), Arc::new(ChannelUsage::new(is_sampling)));
        let (usage, unserved) = (channels.iter().map(usage).collect(), Default::default());
        LiveTable { slots, usage, unserved, changes, contact, latency }
    }

    /// The live version of every channel that has one.
    pub fn all(&self) -> impl Iterator<Item = Arc<Live>> {
        self.slots.values().filter_map(ArcSwapOption::load_full)
    }

    /// The live version of a channel, if it has one.
    pub fn load(&self, channel: &str) -> Option<Arc<Live>> {
        self.slots.get(channel)?.load_full()
    }

    /// A counter that changes with every activation, kill switch and rejection.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Wakes the tasks that wait for a version, after it was rejected. The live version is unchanged.
    pub fn notify_rejected(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    /// The last contact with peers and the coordinator.
    pub fn contact(&self) -> &LastContact {
        &self.contact
    }
}
