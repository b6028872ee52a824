//! Activates versions and kill switches, in this process and in the files that games on this host read.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use cairn_bundle::image::{IMAGE_FORMAT, IMAGE_FORMAT_NEWEST};
use cairn_core::ActivationRecord;
use cairn_merkle::Digest;
use cairn_sdk::kills::{encode, kills_path};
use cairn_sdk::live::{LiveRecord, format_record_path, generation_path, word};
use cairn_store::{StateDir, StoreError};

use super::{Figures, Live, LiveTable, Switched, traffic};
use crate::stage::{StageError, Staged};

impl LiveTable {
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
        let written = dir.write_urgent(write);
        // A full disk may stay so for long: who asks this agent is not kept on the version before.
        if written.as_ref().is_err_and(|error| !error.is_full()) && slot.load().is_some() {
            return Ok(written?);
        }
        let figures = slot.load().as_ref().map_or_else(Figures::default, |before| {
            Figures::after(before.figures(), before.digest(), record.digest)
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

    /// Switch off exactly these on a channel. Who reads in this process obeys at once, also when the
    /// files for the others could not be written.
    pub fn switch(
        &self,
        channel: &str,
        switched: &Switched,
        dir: &StateDir,
    ) -> Result<(), StoreError> {
        let Some(slot) = self.slots.get(channel) else { return Ok(()) };
        // What goes live later is told what is off when it does.
        let Some(live) = slot.load_full() else { return Ok(()) };
        if *live.kills() != switched.kills {
            slot.store(Some(Arc::new(live.under(&switched.kills))));
        }
        let written = dir.write_urgent(|| {
            write_kills(channel, switched, dir)?;
            write_word(channel, live.generation(), switched, dir)
        });
        // After the files: games of other users read copies of them.
        self.changes.send_modify(|count| *count += 1);
        written
    }
}

/// The names, by rename. Where nothing was ever switched off there is no file.
fn write_kills(channel: &str, switched: &Switched, dir: &StateDir) -> Result<(), StoreError> {
    let path = kills_path(dir.root(), channel);
    // One may be left of kills that are not believed any more.
    if *switched == Switched::default() && !path.exists() {
        return Ok(());
    }
    let bytes = encode(channel, &switched.kills);
    match std::fs::read(&path).is_ok_and(|found| found == bytes) {
        true => Ok(()),
        false => dir.write_cached(&path, &bytes),
    }
}

/// A restart finds what it left: nothing is written again.
fn write_changed(path: &Path, bytes: &[u8], dir: &StateDir) -> Result<(), StoreError> {
    if std::fs::read(path).is_ok_and(|found| found == bytes) {
        return Ok(());
    }
    dir.write_cached(path, bytes)
}

/// The word that makes readers look, after what they are to see.
fn write_word(
    channel: &str,
    generation: u64,
    switched: &Switched,
    dir: &StateDir,
) -> Result<(), StoreError> {
    let path = generation_path(dir.root(), channel);
    let word = word(generation, switched.changes).to_le_bytes();
    match OpenOptions::new().write(true).open(&path) {
        // In place: readers have it mapped, and a rename would leave them on the old file.
        Ok(file) if file.metadata().is_ok_and(|about| about.len() == word.len() as u64) => {
            file.write_all_at(&word, 0).map_err(StoreError::io("write", &path))
        }
        _ => dir.write_cached(&path, &word),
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
