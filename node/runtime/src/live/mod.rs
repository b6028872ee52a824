//! The live versions, and evaluation on them.
//!
//! `LiveTable` holds one atomic pointer per channel: a reader loads it once and sees one (generation,
//! version, digest) until it loads again. Evaluation goes through the same SDK that games use, on a pool of
//! sandboxes that belongs to the version.

mod error;
mod error_rate;
mod evaluate;
mod gate_metrics;
pub mod given;
pub mod json;
mod kill_switch;
mod local;
mod packed;
mod params;
mod parts;
mod pity;
mod place;
mod preview;
mod roll;
mod traffic;
mod usage;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use arc_swap::ArcSwapOption;
use cairn_bundle::image::{IMAGE_FORMAT, IMAGE_FORMAT_NEWEST};
use cairn_bundle::meta::FragmentMeta;
use cairn_core::ActivationRecord;
use cairn_merkle::Digest;
use cairn_sdk::live::{LiveRecord, format_record_path};
use cairn_sdk::{Kills, Scope};
use cairn_store::{StateDir, StoreError};
use prometheus_client::metrics::histogram::Histogram;
use tokio::sync::watch;

use crate::stage::{Loaded, StageError, Staged};
use kill_switch::{write_changed, write_kills, write_word};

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

    /// Make a staged version live. Readers of the files see it first, then, with one atomic
    /// store, readers of this process. When the files cannot be written both go on with what they
    /// have; only where nothing answers yet, this process does.
    pub fn activate(
        &self,
        channel: &str,
        record: &ActivationRecord,
        staged: &Staged,
        switched: &Switched,
        dir: &StateDir,
    ) -> Result<(), StageError> {
        let Some(slot) = self.slots.get(channel) else { return Ok(()) };
        let format = staged.loaded.version().image().format();
        let write = || write_files(channel, record, format, switched, dir);
        let written = dir.write_at_once(write);
        // A full disk may stay so for long: who asks this agent is not kept on the version before.
        if written.as_ref().is_err_and(|error| !error.is_full()) && slot.load().is_some() {
            return Ok(written?);
        }
        let figures = slot.load().as_ref().map_or_else(Figures::default, |before| {
            Figures::after(before.figures(), before.digest() == record.digest)
        });
        let live = Live {
            channel: channel.to_owned(),
            record: record.clone(),
            heard: self.heard.clone(),
            latency: self.latency.clone(),
            figures: Arc::new(figures),
            kills: switched.kills.clone(),
            loaded: staged.loaded.clone(),
            digests: Arc::default(),
            traffic: self
                .usage
                .get(channel)
                .map(|usage| Arc::new(traffic::Traffic::new(usage.clone()))),
        };
        slot.load().iter().for_each(|before| live.succeed(before));
        let before = slot.swap(Some(Arc::new(live)));
        if let Some(before) = before.filter(|before| !Arc::ptr_eq(&before.loaded, &staged.loaded)) {
            if before.loaded.is_awake() {
                let next = staged.loaded.clone();
                tokio::task::spawn_blocking(move || next.wake());
            }
            before.loaded.rest();
        }
        self.changes.send_modify(|count| *count += 1);
        Ok(written?)
    }
}

/// What readers on this machine map: what is switched off, before the version that it is off of, and
/// the word that makes them look.
fn write_files(
    channel: &str,
    record: &ActivationRecord,
    format: u32,
    switched: &Switched,
    dir: &StateDir,
) -> Result<(), StoreError> {
    write_kills(channel, switched, dir)?;
    let live = LiveRecord {
        channel: channel.to_owned(),
        generation: record.generation,
        digest: record.digest,
        version: record.version.clone(),
        image: format!("{}.img", record.digest),
    };
    // Games that cannot read this image keep the record of the last one that they can.
    write_changed(&format_record_path(dir.root(), channel, format), &live.encode(), dir)?;
    write_word(channel, record.generation, switched, dir)
}

/// What games on this machine read that are linked with an older SDK: the live version, or the last one
/// before it whose image they can read.
pub fn read_by_older_games(channel: &str, dir: &StateDir) -> Vec<Digest> {
    let mut records: Vec<LiveRecord> = Vec::new();
    for format in IMAGE_FORMAT..IMAGE_FORMAT_NEWEST {
        let bytes = std::fs::read(format_record_path(dir.root(), channel, format));
        let record = bytes.ok().and_then(|bytes| LiveRecord::decode(&bytes).ok());
        // An SDK also reads the formats before its own, and takes the highest generation.
        let highest = records.last().map(|record| record.generation);
        records.extend(record.filter(|record| Some(record.generation) >= highest));
    }
    records.iter().map(|record| record.digest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: &str = r#"
ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "kill" { fields = {} }
rule "cheer" {
  on = kill
  emit "shout" {}
}
"#;

    #[tokio::test]
    async fn only_a_version_that_is_asked_is_ready_to_evaluate_and_the_next_one_then_is_too() {
        let folder = tempfile::tempdir().unwrap();
        let dir = StateDir::open(&folder.path().join("state")).unwrap();
        let channel = "hunt/prod".to_owned();
        let table = LiveTable::new(std::slice::from_ref(&channel), Histogram::new([]), true);
        let source = cairn_ruleset::lang::Source {
            name: "hunt.rules.hcl".to_owned(),
            text: RULES.to_owned(),
        };
        let program = cairn_ruleset::lang::check(&[source]).program.unwrap();
        let staged = |generation: u64| {
            let version = format!("{generation}.0.0");
            let provenance = cairn_bundle::manifest::Provenance {
                revision: "test".to_owned(),
                builder: "test".to_owned(),
            };
            let built = cairn_ruleset::emit::bundle(&program, &version, provenance).unwrap();
            let digest = Digest::of(version.as_bytes());
            let loaded = Live::local(&built.manifest, &built.blobs, digest, true).unwrap().loaded;
            let record = ActivationRecord { generation, digest, version };
            table
                .activate(&channel, &record, &Staged { loaded }, &Switched::default(), &dir)
                .unwrap();
            table.load(&channel).unwrap()
        };
        let kill = || EvalRequest { trigger: Some("kill".to_owned()), ..EvalRequest::default() };
        let (first, second) = (staged(1), staged(2));
        assert!(!first.loaded.is_awake() && !second.loaded.is_awake());
        assert_eq!(second.evaluate(&[kill()])[0].as_ref().unwrap().fired, ["cheer"]);
        assert!(second.loaded.is_awake());
        let third = staged(3);
        assert!(!second.loaded.is_awake());
        while !third.loaded.is_awake() {
            tokio::task::yield_now().await;
        }
        // Whoever still holds it is answered.
        assert_eq!(second.evaluate(&[kill()])[0].as_ref().unwrap().fired, ["cheer"]);
    }

    #[test]
    fn games_that_cannot_read_an_image_keep_the_record_of_the_last_one_that_they_can() {
        let folder = tempfile::tempdir().unwrap();
        let dir = StateDir::open(&folder.path().join("state")).unwrap();
        let channel = "hunt/prod";
        let read = |path: std::path::PathBuf| {
            let bytes = std::fs::read(path).ok()?;
            LiveRecord::decode(&bytes).ok().map(|record| record.generation)
        };
        let digest_of = |generation: &u64| Digest::of(&generation.to_le_bytes());
        for (generation, format, seen, kept) in [
            (1, 3, [Some(1), None, None], &[1][..]),
            (2, 4, [Some(1), Some(2), None], &[1, 2]),
            (3, 5, [Some(1), Some(2), Some(3)], &[1, 2]),
            (4, 3, [Some(4), Some(2), Some(3)], &[4]),
        ] {
            let (digest, version) = (digest_of(&generation), "1.0.0".to_owned());
            let record = ActivationRecord { generation, digest, version };
            write_files(channel, &record, format, &Switched::default(), &dir).unwrap();
            let path = |ending| dir.root().join(format!("live/hunt_prod.{ending}"));
            assert_eq!(["live", "live4", "live5"].map(path).map(read), seen);
            let kept: Vec<Digest> = kept.iter().map(digest_of).collect();
            assert_eq!(read_by_older_games(channel, &dir), kept, "generation {generation}");
        }
    }
}
