//! The copies of the channels' files in the shared directory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use cairn_sdk::kills::kills_path;
use cairn_sdk::live::{self, LiveRecord, generation_path, image_path, record_paths};
use cairn_store::StoreError;

use super::file::{FILE_MODE, mirror, overwrite, read, replace, replace_with};
use crate::agent::read::compare::is_copy;

/// The copies that this process has made or verified.
#[derive(Default)]
pub(super) struct Copies {
    /// By channel: whether an unfinished copy has changed the files in a way that its word would not announce.
    needs_new_word: BTreeMap<String, bool>,
    /// By channel: the word's file, which games keep mapped after it is deleted.
    words: BTreeMap<String, File>,
    /// The length and modification time of each image's copy.
    images: BTreeMap<String, (u64, SystemTime)>,
}

impl Copies {
    /// Copies a channel's files in the order in which readers need them.
    pub(super) fn copy(
        &mut self,
        state: &Path,
        shared: &Path,
        channel: &str,
    ) -> Result<(), StoreError> {
        let word = read(&generation_path(state, channel))?;
        let Some(word) = word.and_then(|bytes| bytes.try_into().ok()).map(u64::from_le_bytes)
        else {
            return Ok(());
        };
        let (new, old) = (Records::read(state, channel)?, Records::read(shared, channel)?);
        let (kills, path) = (read(&kills_path(state, channel))?, generation_path(shared, channel));
        // Only a predecessor's files are obsolete. If the state directory loses one later, the copy stays.
        let is_first = !self.needs_new_word.contains_key(channel);
        let has_new_kills = (is_first || kills.is_some())
            && mirror(&kills_path(shared, channel), kills.as_deref())?;
        let is_unannounced = (has_new_kills || new.0 != old.0)
            && (is_first && new.generation() <= old.generation()
                || read(&path)?.is_some_and(|found| found == word.to_le_bytes()));
        let needs_new_word = self.needs_new_word.entry(channel.to_owned()).or_default();
        *needs_new_word |= is_unannounced;
        // Readers ignore a non-increasing generation unless the notification file is replaced.
        let write = if *needs_new_word { replace } else { overwrite };
        let mut copy_version = || {
            // The record for an older image format may outlive its image.
            let is_needed = |live: &LiveRecord| {
                Some(live.generation) == new.generation() || image_path(state, &live.image).exists()
            };
            new.live()
                .filter(is_needed)
                .try_for_each(|live| self.copy_image(state, shared, live.image))?;
            let mut records = record_paths(shared, channel).zip(&new.0);
            records.try_for_each(|(path, record)| mirror(&path, record.as_deref()).map(drop))
        };
        if let Err(error) = copy_version() {
            // The kill switches do not wait for an image that does not fit.
            if let Some(generation) = old.generation() {
                let word = live::word(generation, word >> live::GENERATION_BITS);
                overwrite(&path, &word.to_le_bytes(), FILE_MODE)?;
            }
            return Err(error);
        }
        write(&path, &word.to_le_bytes(), FILE_MODE)?;
        self.needs_new_word.insert(channel.to_owned(), false);
        // Without this, games still find a new file within two seconds.
        let _ = self.retire_word(channel, &path, word);
        Ok(())
    }

    /// Changes the channel's previous word if its file is deleted, so that games look for the one at `path`.
    fn retire_word(&mut self, channel: &str, path: &Path, word: u64) -> std::io::Result<()> {
        match self.words.insert(channel.to_owned(), File::options().write(true).open(path)?) {
            Some(old) if old.metadata()?.nlink() == 0 => {
                old.write_all_at(&(!word).to_le_bytes(), 0)
            }
            _ => Ok(()),
        }
    }

    /// Removes images that are no longer live on any channel. Existing mappings stay valid.
    pub(super) fn remove_unused(
        &mut self,
        shared: &Path,
        channels: &[String],
    ) -> Result<(), StoreError> {
        let (dir, mut images) = (&shared.join("images"), BTreeSet::new());
        for channel in channels {
            images.extend(Records::read(shared, channel)?.live().map(|live| live.image));
        }
        self.images.retain(|image, _| images.contains(image));
        for entry in fs::read_dir(dir).map_err(StoreError::io("list", dir))? {
            let entry = entry.map_err(StoreError::io("list", dir))?;
            if !images.contains(&*entry.file_name().to_string_lossy()) {
                fs::remove_file(entry.path()).map_err(StoreError::io("remove", &entry.path()))?;
            }
        }
        Ok(())
    }

    /// Copies an image of up to 64 MiB without holding it in memory. Images are named by digest, so a copy is
    /// verified only once per process, in case a power failure tore it, and again if it is modified.
    fn copy_image(&mut self, state: &Path, shared: &Path, image: String) -> Result<(), StoreError> {
        let (original, copy) = (image_path(state, &image), image_path(shared, &image));
        let stamp = || fs::metadata(&copy).and_then(|meta| Ok((meta.len(), meta.modified()?)));
        if stamp().is_ok_and(|stamp| self.images.get(&image) == Some(&stamp)) {
            return Ok(());
        }
        if !is_copy(&copy, &original) {
            replace_with(&copy, FILE_MODE, |new| fs::copy(&original, new).map(drop))?;
        }
        self.images.insert(image, stamp().map_err(StoreError::io("inspect", &copy))?);
        Ok(())
    }
}

/// Returns whether `shared` has every file that [`Copies::copy`] gives it, judging images by their length.
pub(super) fn is_complete(state: &Path, shared: &Path, channel: &str) -> bool {
    let length = |path: PathBuf| path.metadata().ok().map(|found| found.len());
    let is_copied = |path: fn(&Path, &str) -> PathBuf, name: &str| {
        length(path(state, name)).is_none_or(|bytes| Some(bytes) == length(path(shared, name)))
    };
    let [Ok(original), Ok(copy)] = [state, shared].map(|dir| Records::read(dir, channel)) else {
        return false;
    };
    original.0 == copy.0
        && is_copied(generation_path, channel)
        && is_copied(kills_path, channel)
        && original.live().all(|live| is_copied(image_path, &live.image))
}

/// Returns whether a game that starts finds some version of a channel in `dir`.
pub(super) fn has_version(dir: &Path, channel: &str) -> bool {
    let newest = Records::read(dir, channel)
        .ok()
        .and_then(|all| all.live().max_by_key(|live| live.generation));
    generation_path(dir, channel).is_file()
        && newest.is_some_and(|live| image_path(dir, &live.image).is_file())
}

/// The content of a channel's files at [`record_paths`].
struct Records(Vec<Option<Vec<u8>>>);

impl Records {
    fn read(dir: &Path, channel: &str) -> Result<Records, StoreError> {
        record_paths(dir, channel).map(|path| read(&path)).collect::<Result<_, _>>().map(Records)
    }

    /// Returns the records that decode. A power failure may have left a torn one.
    fn live(&self) -> impl Iterator<Item = LiveRecord> {
        self.0.iter().flatten().filter_map(|bytes| LiveRecord::decode(bytes).ok())
    }

    fn generation(&self) -> Option<u64> {
        self.live().map(|live| live.generation).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::read::games::prepare;

    const CHANNEL: &str = "hunt/prod";

    /// Returns a state directory with an activation record but no image, and an empty shared directory.
    fn without_image() -> [tempfile::TempDir; 2] {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        dirs.iter().for_each(|dir| prepare(dir.path()).unwrap());
        let (state, digest) = (dirs[0].path(), cairn_merkle::Digest([1; 32]));
        let [channel, version, image] = [CHANNEL, "1.0.0", "a.img"].map(str::to_owned);
        let record = LiveRecord { channel, generation: 1, digest, version, image };
        fs::write(record_paths(state, CHANNEL).next().unwrap(), record.encode()).unwrap();
        fs::write(generation_path(state, CHANNEL), live::word(1, 0).to_le_bytes()).unwrap();
        dirs
    }

    #[test]
    fn version_is_not_announced_without_its_image() {
        let [state, shared] = without_image();
        let copy = || Copies::default().copy(state.path(), shared.path(), CHANNEL);
        assert!(copy().is_err() && !generation_path(shared.path(), CHANNEL).exists());
        fs::write(image_path(state.path(), "a.img"), "image").unwrap();
        assert!(copy().is_ok() && generation_path(shared.path(), CHANNEL).exists());
    }

    #[test]
    fn restored_kills_are_announced_by_a_new_word_and_in_the_old_one() {
        let (dirs, mut copies) = (without_image(), Copies::default());
        let [state, shared] = dirs.each_ref().map(|dir| dir.path());
        fs::write(image_path(state, "a.img"), "image").unwrap();
        fs::write(kills_path(state, CHANNEL), "kills").unwrap();
        copies.copy(state, shared, CHANNEL).unwrap();
        let (mapped, mut word) = (File::open(generation_path(shared, CHANNEL)).unwrap(), [0; 8]);
        for (dir, is_noticed) in [(shared, true), (state, false)] {
            fs::remove_file(kills_path(dir, CHANNEL)).unwrap();
            assert_eq!(is_complete(state, shared, CHANNEL), !is_noticed);
            copies.copy(state, shared, CHANNEL).unwrap();
            assert!(kills_path(shared, CHANNEL).exists());
        }
        mapped.read_exact_at(&mut word, 0).unwrap();
        assert_ne!(u64::from_le_bytes(word), live::word(1, 0));
    }

    #[test]
    fn image_is_copied_once_and_torn_copy_is_replaced() {
        let (state, shared) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let [original, copy] = [&state, &shared].map(|dir| {
            prepare(dir.path()).unwrap();
            image_path(dir.path(), "a.img")
        });
        let run = |copies: &mut Copies| {
            copies.copy_image(state.path(), shared.path(), "a.img".to_owned()).unwrap();
            (fs::read(&copy).unwrap(), copy.metadata().unwrap().ino())
        };
        let (image, mut copies) = (vec![7; 200_000], Copies::default());
        fs::write(&original, &image).unwrap();
        fs::write(&copy, [&image[1..], &[0]].concat()).unwrap();
        let first = run(&mut copies);
        assert!(first.0 == image && run(&mut Copies::default()) == first);
        fs::write(&original, "not read again").unwrap();
        assert!(run(&mut copies) == first);
        fs::remove_file(&copy).unwrap();
        assert_eq!(run(&mut copies).0, b"not read again");
    }
}
