//! The live versions, and evaluation on them.
//!
//! `LiveTable` holds one atomic pointer per channel: a reader loads it once and sees one (generation,
//! version, digest) until it loads again. Evaluation goes through the same SDK that games use, on a pool of
//! sandboxes that belongs to the version.

#[cfg(unix)]
mod activation;
mod error;
mod evaluate;
mod gate_metrics;
pub mod given;
pub mod json;
mod kill_switch;
mod liveness;
mod local;
mod packed;
mod params;
mod parts;
mod pity;
mod place;
#[cfg(unix)]
mod preview;
mod roll;
mod sample;
mod traffic;
mod usage;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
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
pub use activation::read_by_older_games;
pub use error::EvalError;
pub use evaluate::wall_ms;
pub use evaluate::{EvalRequest, Evaluated, Given, Outcome};
pub use gate_metrics::{Failed, Figures, Signaller};
pub use kill_switch::Switched;
pub use local::Runner;
pub use packed::{Answers, Caller, Packed};
pub use params::ParamInfo;
pub use parts::Part;
pub use pity::UnknownPity;
pub use place::Place;
pub use roll::{Eligible, LeftOut, RollRequest, Rolled, Spoils};
pub use usage::{ChannelUsage, Game, Presence};

/// What answers reads on one channel: one version at one generation, with what is switched off of it,
/// immutable.
pub struct Live {
    channel: String,
    record: ActivationRecord,
    heard: Arc<Heard>,
    latency: Histogram,
    figures: Arc<Figures>,
    kills: Kills,
    loaded: Arc<Loaded>,
    digests: Arc<parts::Digests>,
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

    /// Digest of the bundle.
    pub fn digest(&self) -> Digest {
        self.record.digest
    }

    /// Hash of what generated code relies on. The first call is linear in the rule set.
    pub fn schema_hash(&self) -> Digest {
        self.loaded.version().schema_hash()
    }

    /// How evaluations went since it is live at this generation.
    pub fn figures(&self) -> &Figures {
        // Collects the agent's own evaluations.
        self.channel_usage();
        &self.figures
    }

    /// Its semantic version.
    pub fn version(&self) -> &str {
        &self.record.version
    }

    /// The rule set.
    pub fn ruleset(&self) -> &str {
        &self.loaded.version().ruleset
    }

    /// The image and its names, for reads that need no evaluation.
    pub fn image(&self) -> &cairn_bundle::image::Image<cairn_sdk::ImageBytes> {
        self.loaded.version().image()
    }

    /// Changes exactly when what reads answer changes: the content, not its place in history.
    /// Without the quotes of an HTTP header.
    pub fn etag(&self) -> String {
        let (digest, off) = (self.digest(), self.tag_of_kills());
        let mut parts = vec![self.channel.as_bytes(), &digest.0];
        parts.extend(off.as_ref().map(|off| &off.0[..]));
        Digest::derive("cairn 2026 etag v1", &parts).to_string()
    }

    /// The same for what differs by zone and shard: one tag for each of them.
    pub fn etag_at(&self, scope: &Scope) -> String {
        // A name is never empty, so nothing else looks like none.
        let name = |name: &Option<String>| name.clone().unwrap_or_default();
        let (digest, zone, shard) = (self.digest(), name(&scope.zone), name(&scope.shard));
        let off = self.tag_of_kills();
        let mut parts = vec![self.channel.as_bytes(), &digest.0, zone.as_bytes(), shard.as_bytes()];
        parts.extend(off.as_ref().map(|off| &off.0[..]));
        Digest::derive("cairn 2026 etag of a scope v1", &parts).to_string()
    }

    /// Descriptions of the code fragments, by index.
    pub fn fragments(&self) -> &[FragmentMeta] {
        self.loaded.version().fragments()
    }

    /// Milliseconds since coordinator or peers last spoke; 0 while the coordinator's watch stands.
    pub fn staleness_ms(&self) -> u64 {
        self.heard.staleness_ms()
    }
}

/// When coordinator or peers last spoke of what should be live.
pub struct Heard {
    start: Instant,
    last_ms: AtomicU64,
    watching: AtomicBool,
}

impl Heard {
    fn new() -> Heard {
        let (last_ms, watching) = (AtomicU64::new(0), AtomicBool::new(false));
        Heard { start: Instant::now(), last_ms, watching }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// A peer compared its state with ours, or told a channel's record.
    pub fn peer_spoke(&self) {
        self.last_ms.store(self.now_ms(), Ordering::Relaxed);
    }

    /// The coordinator's watch stands, or ended just now.
    pub fn coordinator(&self, watching: bool) {
        // The moment it ended is the last word, unless it had ended before.
        if watching || self.watching.load(Ordering::Relaxed) {
            self.peer_spoke();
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
    changes: watch::Sender<u64>,
    heard: Arc<Heard>,
    latency: Histogram,
}

impl LiveTable {
    /// A table with nothing live. Evaluations record their duration in `latency`. With `is_sampling`,
    /// each channel keeps a sample of its inputs.
    pub fn new(channels: &[String], latency: Histogram, is_sampling: bool) -> LiveTable {
        let slots = channels.iter().map(|name| (name.clone(), ArcSwapOption::empty())).collect();
        let (changes, heard) = (watch::Sender::new(0), Arc::new(Heard::new()));
        let usage = |name: &String| (name.clone(), Arc::new(ChannelUsage::new(is_sampling)));
        LiveTable { slots, usage: channels.iter().map(usage).collect(), changes, heard, latency }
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

    /// A version was rejected: what is live stays, and whoever waits for the version looks again.
    pub fn rejected(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    /// The last contact with peers and the coordinator.
    pub fn heard(&self) -> &Heard {
        &self.heard
    }
}
