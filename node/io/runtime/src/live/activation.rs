//! Activates versions and kill switches, in this process and in the files that games on this host read.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use cairn_bundle::image::{IMAGE_FORMAT, IMAGE_FORMAT_NEWEST};
use cairn_core::ActivationRecord;
use cairn_merkle::Digest;
use cairn_sdk::Kills;
use cairn_sdk::Version;
use cairn_sdk::kills::{encode, kills_path};
use cairn_sdk::live::{
    LiveRecord, format_record_path, generation_path, image_path, record_paths, word,
};
use cairn_store::{StateDir, StoreError};

use super::{GateMetrics, KillState, Live, LiveTable, traffic};
use crate::stage::{StageError, Staged};

impl LiveTable {
    /// Activates a staged version: first in the files that games read, then atomically in this process. If
    /// the files cannot be written, this process switches only if it has no live version yet or the disk is
    /// full or hung. See [`Live::is_strict`].
    pub fn activate(
        &self,
        channel: &str,
        (record, is_strict): (&ActivationRecord, bool),
        staged: &Staged,
        disabled: &KillState,
        dir: &Arc<StateDir>,
    ) -> Result<(), StageError> {
        let Some(slot) = self.slots.get(channel) else { return Ok(()) };
        let result = write_bounded(channel, record, staged.loaded.version(), disabled, dir);
        // These faults may last, and API clients should not be held on the old version.
        let may_last =
            |error: &StoreError| error.is_full() || matches!(error, StoreError::Hung { .. });
        if result.as_ref().is_err_and(|error| !may_last(error)) && slot.load().is_some() {
            return Ok(result?);
        }
        self.serve(channel, (record, is_strict), staged, &disabled.kills);
        Ok(result?)
    }

    /// Switches this process to a version. If it serves that already, its counts continue.
    fn serve(
        &self,
        channel: &str,
        (record, is_strict): (&ActivationRecord, bool),
        staged: &Staged,
        kills: &Kills,
    ) {
        let Some(slot) = self.slots.get(channel) else { return };
        let is_same = |live: &Arc<Live>| {
            (&live.record, live.is_strict, &live.kills) == (record, is_strict, kills)
                && Arc::ptr_eq(&live.loaded, &staged.loaded)
        };
        if slot.load().as_ref().is_some_and(is_same) {
            return self.note_change(channel);
        }
        let metrics = slot.load().as_ref().map_or_else(GateMetrics::default, |previous| {
            GateMetrics::carry_over(previous.gate_metrics(), previous.digest(), record.digest)
        });
        let live = Live {
            channel: channel.to_owned(),
            record: record.clone(),
            contact: self.contact.clone(),
            latency: self.latency.clone(),
            metrics: Arc::new(metrics),
            kills: kills.clone(),
            is_strict,
            loaded: staged.loaded.clone(),
            served: staged.loaded.version_under(kills),
            etags: Default::default(),
            digests: Arc::default(),
            traffic: self
                .usage
                .get(channel)
                .map(|usage| Arc::new(traffic::Traffic::new(usage.clone()))),
        };
        slot.load().iter().for_each(|previous| live.prune_usage(previous));
        let previous = slot.swap(Some(Arc::new(live)));
        if let Some(previous) =
            previous.filter(|previous| !Arc::ptr_eq(&previous.loaded, &staged.loaded))
        {
            if previous.loaded.is_warm() {
                let next = staged.loaded.clone();
                tokio::task::spawn_blocking(move || next.warm_up());
            }
            previous.loaded.unload();
        }
        self.note_change(channel);
    }

    /// Replaces a channel's kill switches. They take effect in this process immediately, even if the files
    /// for games cannot be written.
    pub fn set_kills(
        &self,
        channel: &str,
        disabled: &KillState,
        dir: &Arc<StateDir>,
    ) -> Result<(), StoreError> {
        let Some(slot) = self.slots.get(channel) else { return Ok(()) };
        // A later activation supplies the kill switches itself.
        let Some(live) = slot.load_full() else { return Ok(()) };
        if *live.kills() != disabled.kills {
            slot.store(Some(Arc::new(live.with_kills(&disabled.kills))));
        }
        // The version's record may still be unwritten. Games would miss it if the marker announced it first.
        let result = write_bounded(channel, &live.record, live.loaded.version(), disabled, dir);
        self.note_change(channel);
        result
    }

    fn note_change(&self, channel: &str) {
        if let Some(usage) = self.usage.get(channel) {
            usage.state().changed_at = Some(Instant::now());
        }
        self.changes.send_modify(|count| *count += 1);
    }
}

/// Atomically writes the disabled names. A channel that never had a kill switch has no file.
fn write_kills(channel: &str, disabled: &KillState, dir: &StateDir) -> Result<(), StoreError> {
    let path = kills_path(dir.root(), channel);
    // An existing file may list kill switches that are no longer trusted, and must be overwritten.
    if *disabled == KillState::default() && !path.exists() {
        return Ok(());
    }
    let bytes = encode(channel, &disabled.kills);
    match std::fs::read(&path).is_ok_and(|found| found == bytes) {
        true => Ok(()),
        false => dir.write_cached(&path, &bytes),
    }
}

/// Skips the write if the file is unchanged, as it is after a restart.
fn write_if_changed(path: &Path, bytes: &[u8], dir: &StateDir) -> Result<(), StoreError> {
    if std::fs::read(path).is_ok_and(|found| found == bytes) {
        return Ok(());
    }
    dir.write_cached(path, bytes)
}

/// Updates the mapped 64-bit change marker that readers poll. Call it after writing the other files.
fn write_marker(
    channel: &str,
    generation: u64,
    disabled: &KillState,
    dir: &StateDir,
) -> Result<(), StoreError> {
    let path = generation_path(dir.root(), channel);
    let word = word(generation, disabled.changes).to_le_bytes();
    match OpenOptions::new().write(true).open(&path) {
        // In place: readers have it mapped, and a rename would leave them on the old file.
        Ok(file) if file.metadata().is_ok_and(|metadata| metadata.len() == word.len() as u64) => {
            file.write_all_at(&word, 0).map_err(StoreError::io("write", &path))
        }
        _ => dir.write_cached(&path, &word),
    }
}

/// Runs [`write_files`] with a timeout, and with the space that is reserved for a full disk. Then restores the image
/// from its mapping, if someone has deleted it.
fn write_bounded(
    channel: &str,
    record: &ActivationRecord,
    version: &Arc<Version>,
    disabled: &KillState,
    dir: &Arc<StateDir>,
) -> Result<(), StoreError> {
    let (channel, record, disabled) = (channel.to_owned(), record.clone(), disabled.clone());
    let version = version.clone();
    dir.write_bounded(move |dir| {
        let image = version.image();
        dir.write_urgent(|| write_files(&channel, &record, image.format(), &disabled, dir))?;
        let path = image_path(dir.root(), &image_name(&record));
        if path.exists() { Ok(()) } else { dir.write_cached(&path, image.bytes()) }
    })
}

fn image_name(record: &ActivationRecord) -> String {
    format!("{}.img", record.digest)
}

impl Live {
    /// Returns the path at which games expect this version's image.
    pub fn image_path(&self, dir: &Path) -> PathBuf {
        image_path(dir, &image_name(&self.record))
    }
}

/// Writes the files for local readers, in order: kill switches, version, change marker.
fn write_files(
    channel: &str,
    record: &ActivationRecord,
    format: u32,
    disabled: &KillState,
    dir: &StateDir,
) -> Result<(), StoreError> {
    let mut on_disk = None;
    for path in record_paths(dir.root(), channel) {
        let found = std::fs::read(&path).ok().and_then(|bytes| LiveRecord::decode(&bytes).ok());
        match found {
            Some(found) if found.channel == channel => {
                on_disk = on_disk.max(Some(found.generation))
            }
            // `a/b_c` and `a_b/c` share file names, and games reject a record that the other one has left behind.
            Some(_) => std::fs::remove_file(&path).map_err(StoreError::io("remove", &path))?,
            None => {}
        }
    }
    // A game that started while the kill switches were missing reloads only if the marker differs or is a new file.
    let (marker, next) =
        (generation_path(dir.root(), channel), word(record.generation, disabled.changes));
    if !disabled.kills.is_empty()
        && !kills_path(dir.root(), channel).exists()
        && std::fs::read(&marker).is_ok_and(|found| found == next.to_le_bytes())
    {
        std::fs::remove_file(&marker).map_err(StoreError::io("remove", &marker))?;
    }
    write_kills(channel, disabled, dir)?;
    let live = LiveRecord {
        channel: channel.to_owned(),
        generation: record.generation,
        digest: record.digest,
        version: record.version.clone(),
        image: image_name(record),
    };
    // Each image format has its own record, so older games keep the last version that they can read.
    let written =
        write_if_changed(&format_record_path(dir.root(), channel, format), &live.encode(), dir);
    // The kill switches do not wait for a record that does not fit.
    let generation = if written.is_ok() { Some(record.generation) } else { on_disk };
    written.and(
        generation.map_or(Ok(()), |generation| write_marker(channel, generation, disabled, dir)),
    )
}

/// Returns the versions that local games with older SDKs use: for each SDK, the latest activated version
/// whose image it can read.
pub fn used_by_older_sdks(channel: &str, dir: &StateDir) -> Vec<Digest> {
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
    use prometheus_client::metrics::histogram::Histogram;

    use super::*;
    use crate::live::EvalRequest;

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

    const CHANNEL: &str = "hunt/prod";

    fn open() -> (tempfile::TempDir, Arc<StateDir>, LiveTable) {
        let folder = tempfile::tempdir().unwrap();
        let dir = Arc::new(StateDir::open(&folder.path().join("state")).unwrap());
        (folder, dir, LiveTable::new(&[CHANNEL.to_owned()], Histogram::new([]), true))
    }

    fn activate(table: &LiveTable, generation: u64, dir: &Arc<StateDir>) -> Result<(), StageError> {
        let source = cairn_ruleset::lang::Source {
            name: "hunt.rules.hcl".to_owned(),
            text: RULES.to_owned(),
        };
        let program = cairn_ruleset::lang::check(&[source]).program.unwrap();
        let version = format!("{generation}.0.0");
        let provenance = cairn_bundle::manifest::Provenance {
            revision: "test".to_owned(),
            builder: "test".to_owned(),
        };
        let built = cairn_ruleset::emit::bundle(&program, &version, provenance).unwrap();
        let digest = Digest::of(version.as_bytes());
        let loaded = Live::local(&built.manifest, &built.blobs, digest, true).unwrap().loaded;
        let record = ActivationRecord { generation, digest, version };
        table.activate(CHANNEL, (&record, true), &Staged { loaded }, &KillState::default(), dir)
    }

    #[test]
    fn kill_after_a_hang_announces_no_generation_without_its_record() {
        let (_folder, dir, table) = open();
        activate(&table, 1, &dir).unwrap();
        let (resume, resumed) = std::sync::mpsc::channel::<()>();
        dir.write_bounded(move |_| resumed.recv().or(Ok(()))).unwrap_err();
        activate(&table, 2, &dir).unwrap_err();
        drop(resume);
        let killed = KillState { kills: cairn_sdk::Kills::new(["cheer".to_owned()]), changes: 1 };
        while let Err(StoreError::Hung { .. }) = table.set_kills(CHANNEL, &killed, &dir) {
            std::thread::yield_now();
        }
        let record = record_paths(dir.root(), CHANNEL).find_map(|path| std::fs::read(path).ok());
        let generation = LiveRecord::decode(&record.unwrap()).unwrap().generation;
        let marker = std::fs::read(generation_path(dir.root(), CHANNEL)).unwrap();
        assert_eq!((generation, &marker[..]), (2, &word(2, 1).to_le_bytes()[..]));
    }

    #[tokio::test]
    async fn sandboxes_load_lazily_and_successor_is_prewarmed() {
        let (_folder, dir, table) = open();
        let staged = |generation: u64| {
            activate(&table, generation, &dir).unwrap();
            table.load(CHANNEL).unwrap()
        };
        let kill = || EvalRequest { trigger: Some("kill".to_owned()), ..EvalRequest::default() };
        let (first, second) = (staged(1), staged(2));
        assert!(!first.loaded.is_warm() && !second.loaded.is_warm());
        assert_eq!(second.evaluate(&[kill()])[0].as_ref().unwrap().fired, ["cheer"]);
        assert!(second.loaded.is_warm());
        let third = staged(3);
        assert!(!second.loaded.is_warm());
        while !third.loaded.is_warm() {
            tokio::task::yield_now().await;
        }
        // A replaced version still evaluates for callers that hold it.
        assert_eq!(second.evaluate(&[kill()])[0].as_ref().unwrap().fired, ["cheer"]);
    }

    #[test]
    fn channel_replaces_the_files_of_its_namesake() {
        let folder = tempfile::tempdir().unwrap();
        let dir = StateDir::open(&folder.path().join("state")).unwrap();
        let record =
            ActivationRecord { generation: 1, digest: Digest([1; 32]), version: "1.0.0".into() };
        let killed = KillState { kills: cairn_sdk::Kills::new(["pay".to_owned()]), changes: 1 };
        write_files("a/b_c", &record, 4, &killed, &dir).unwrap();
        write_files("a_b/c", &record, 3, &KillState::default(), &dir).unwrap();
        assert!(!format_record_path(dir.root(), "a_b/c", 4).exists());
        let kills = std::fs::read(kills_path(dir.root(), "a_b/c")).unwrap();
        assert!(cairn_sdk::kills::decode("a_b/c", &kills).unwrap().is_empty());
        let error = cairn_sdk::Reader::open(dir.root(), "a/b_c").unwrap_err().to_string();
        assert!(error.contains("belongs to channel `a_b/c`"), "{error}");
    }

    #[test]
    fn older_sdks_keep_last_readable_record() {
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
            (3, 5, [Some(1), Some(2), Some(3)], &[1, 2, 3]),
            (4, 3, [Some(4), Some(2), Some(3)], &[4]),
            (5, 6, [Some(4), Some(2), Some(3)], &[4, 5]),
            (6, 7, [Some(4), Some(2), Some(3)], &[4, 5]),
        ] {
            let (digest, version) = (digest_of(&generation), "1.0.0".to_owned());
            let record = ActivationRecord { generation, digest, version };
            write_files(channel, &record, format, &KillState::default(), &dir).unwrap();
            let path = |extension| dir.root().join(format!("live/hunt_prod.{extension}"));
            assert_eq!(["live", "live4", "live5"].map(path).map(read), seen);
            let kept: Vec<Digest> = kept.iter().map(digest_of).collect();
            assert_eq!(used_by_older_sdks(channel, &dir), kept, "generation {generation}");
        }
    }
}
