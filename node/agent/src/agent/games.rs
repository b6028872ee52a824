//! Files for local games: the agent's heartbeat and, for games that run as other users, copies of the rules
//! in a directory that they can read.
//!
//! The state directory is private, because it holds this node's key. The files that games read are not
//! secret: the image, the activation record, the kill switches and the change notification word. A separate
//! directory (`--games`) holds copies in the same layout, so that the SDK opens it like a state directory.
//!
//! That directory may outlive the state directory, as when a DaemonSet pod is replaced. Its last version then
//! stays readable until the new agent has one, and games that have it open keep following.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions, Permissions};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use cairn_runtime::live::LiveTable;
use cairn_sdk::agent::{BEAT, Beat, beat_path};
use cairn_sdk::kills::kills_path;
use cairn_sdk::live::{LiveRecord, generation_path, image_path, record_paths};
use cairn_store::StoreError;
use cairn_types::text::with_sources;

use super::compare::is_copy;
use super::error::StartError;

/// What everybody may enter, and read.
const DIR_MODE: u32 = 0o755;
pub(super) const FILE_MODE: u32 = 0o644;
/// Of the state directory's own files.
pub(super) const PRIVATE_MODE: u32 = 0o600;

/// Makes the directory for games of other users.
///
/// # Errors
/// When it cannot be made or written to, or is where an agent keeps its state, this one or another.
pub(super) fn prepare(games: &Path) -> Result<(), StartError> {
    if games.join("lock").exists() {
        let reason = "it is an agent's state directory; games that run as other users need a \
                      separate directory";
        return super::refuse("games", &games.display().to_string(), reason);
    }
    for dir in [games.to_owned(), games.join("live"), games.join("images")] {
        fs::create_dir_all(&dir).map_err(StoreError::io("create", &dir))?;
        fs::set_permissions(&dir, Permissions::from_mode(DIR_MODE))
            .map_err(StoreError::io("change the mode of", &dir))?;
    }
    Ok(())
}

/// Where games read.
#[derive(Clone)]
pub(super) struct Games {
    /// The state directory.
    pub(super) state: PathBuf,
    /// The directory for games of other users.
    pub(super) open: Option<PathBuf>,
    pub(super) channels: Vec<String>,
    /// Which start of the agent this is.
    pub(super) run: u64,
}

impl Games {
    /// Tells them, for as long as the agent runs.
    pub(super) async fn tell(self, live: Arc<LiveTable>) {
        let mut changes = live.changes();
        changes.mark_changed();
        let mut beats = tokio::time::interval(BEAT);
        let mut count = 0;
        let (mut told, mut copied) = (true, true);
        let mut copies = Copies::default();
        loop {
            let written = tokio::select! {
                _ = beats.tick() => {
                    count += 1;
                    if !copied {
                        changes.mark_changed();
                    }
                    let stale_ms = live.contact().staleness_ms();
                    // One page of a file that is there: no thread for that.
                    self.beat(&Beat { run: self.run, count, stale_ms })
                }
                changed = changes.changed(), if self.open.is_some() => {
                    if changed.is_err() {
                        return;
                    }
                    let games = self.clone();
                    let copy = move || (games.copy_all(&mut copies), copies);
                    // Otherwise the runtime ends.
                    let Ok((done, now)) = tokio::task::spawn_blocking(copy).await else { return };
                    copies = now;
                    copied = done.is_ok();
                    done
                }
            };
            if let Err(error) = &written
                && told
            {
                let reason = with_sources(error);
                tracing::warn!(reason, "cannot update the heartbeat or files for local games");
            }
            told = written.is_ok() && copied;
        }
    }

    fn beat(&self, beat: &Beat) -> Result<(), StoreError> {
        in_place(&beat_path(&self.state), &beat.encode(), PRIVATE_MODE)?;
        match &self.open {
            Some(open) => in_place(&beat_path(open), &beat.encode(), FILE_MODE),
            None => Ok(()),
        }
    }

    fn copy_all(&self, copies: &mut Copies) -> Result<(), StoreError> {
        let Some(open) = &self.open else { return Ok(()) };
        let mut images = BTreeSet::new();
        for channel in &self.channels {
            // Read first: a later change makes readers check once more.
            if let Some(word) = read(&generation_path(&self.state, channel))? {
                let is_new_history =
                    self.copy(open, channel, copies)? && !copies.channels.contains(channel);
                // Readers ignore a generation that does not increase, unless the word's file is another.
                let write = if is_new_history { replace } else { in_place };
                write(&generation_path(open, channel), &word, FILE_MODE)?;
                copies.channels.insert(channel.clone());
            }
            images.extend(Records::read(open, channel)?.live().map(|live| live.image));
        }
        copies.images.retain(|image, _| images.contains(image));
        drop_others(&open.join("images"), &images)
    }

    /// Copies a channel's files in the order in which readers need them. Returns whether they changed
    /// without a higher generation.
    fn copy(&self, open: &Path, channel: &str, copies: &mut Copies) -> Result<bool, StoreError> {
        let (new, old) = (Records::read(&self.state, channel)?, Records::read(open, channel)?);
        for live in new.live() {
            copies.copy_image(&self.state, open, live.image)?;
        }
        let kills = read(&kills_path(&self.state, channel))?;
        let mut is_changed = mirror(&kills_path(open, channel), kills.as_deref())?;
        for (path, record) in record_paths(open, channel).zip(&new.0) {
            is_changed |= mirror(&path, record.as_deref())?;
        }
        Ok(is_changed && new.generation() <= old.generation())
    }
}

/// The copies that this run of the agent has made or verified.
#[derive(Default)]
struct Copies {
    channels: BTreeSet<String>,
    /// The length and modification time of each image's copy.
    images: BTreeMap<String, (u64, SystemTime)>,
}

impl Copies {
    /// Copies an image, which may have 64 MiB, without holding it in memory. An image is named by its digest,
    /// so a copy is read only once per run, in case a power cut has torn it, and again if it is modified.
    fn copy_image(&mut self, state: &Path, open: &Path, image: String) -> Result<(), StoreError> {
        let (original, copy) = (image_path(state, &image), image_path(open, &image));
        let stamp = || fs::metadata(&copy).and_then(|about| Ok((about.len(), about.modified()?)));
        if stamp().is_ok_and(|stamp| self.images.get(&image) == Some(&stamp)) || !original.exists()
        {
            return Ok(());
        }
        if !is_copy(&copy, &original) {
            replace_with(&copy, FILE_MODE, |new| fs::copy(&original, new).map(drop))?;
        }
        self.images.insert(image, stamp().map_err(StoreError::io("inspect", &copy))?);
        Ok(())
    }
}

/// The content of a channel's files at [`record_paths`].
struct Records(Vec<Option<Vec<u8>>>);

impl Records {
    fn read(dir: &Path, channel: &str) -> Result<Records, StoreError> {
        record_paths(dir, channel).map(|path| read(&path)).collect::<Result<_, _>>().map(Records)
    }

    /// The records that decode. A power cut may have left a torn one.
    fn live(&self) -> impl Iterator<Item = LiveRecord> {
        self.0.iter().flatten().filter_map(|bytes| LiveRecord::decode(bytes).ok())
    }

    fn generation(&self) -> Option<u64> {
        self.live().map(|live| live.generation).max()
    }
}

/// A whole file; `None` when it does not exist.
fn read(path: &Path) -> Result<Option<Vec<u8>>, StoreError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StoreError::io("read", path)(error)),
    }
}

/// Writes a file that readers have open or mapped.
fn in_place(path: &Path, bytes: &[u8], mode: u32) -> Result<(), StoreError> {
    match OpenOptions::new().write(true).open(path) {
        Ok(file) => file.write_all_at(bytes, 0).map_err(StoreError::io("write", path)),
        Err(_) => replace(path, bytes, mode),
    }
}

/// Gives a copy this content, or removes it. Returns whether that changed it.
fn mirror(path: &Path, bytes: Option<&[u8]>) -> Result<bool, StoreError> {
    if read(path)?.as_deref() == bytes {
        return Ok(false);
    }
    match bytes {
        Some(bytes) => replace(path, bytes, FILE_MODE)?,
        None => fs::remove_file(path).map_err(StoreError::io("remove", path))?,
    }
    Ok(true)
}

/// Puts a whole file in the place of another: a cache, for which nobody waits for the disk.
pub(super) fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<(), StoreError> {
    replace_with(path, mode, |new| fs::write(new, bytes))
}

fn replace_with(
    path: &Path,
    mode: u32,
    write: impl FnOnce(&Path) -> std::io::Result<()>,
) -> Result<(), StoreError> {
    let new = path.with_extension("new");
    let written = write(&new)
        .and_then(|()| fs::set_permissions(&new, Permissions::from_mode(mode)))
        .and_then(|()| fs::rename(&new, path));
    if written.is_err() {
        // A part must not keep the disk full. The first error is the one to report.
        let _ = fs::remove_file(&new);
    }
    written.map_err(StoreError::io("write", path))
}

/// Removes images that no channel has live any more. Who has one mapped keeps it.
fn drop_others(dir: &Path, images: &BTreeSet<String>) -> Result<(), StoreError> {
    for entry in fs::read_dir(dir).map_err(StoreError::io("list", dir))? {
        let entry = entry.map_err(StoreError::io("list", dir))?;
        if !images.contains(&*entry.file_name().to_string_lossy()) {
            fs::remove_file(entry.path()).map_err(StoreError::io("remove", &entry.path()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn an_image_is_copied_once_and_a_torn_copy_is_replaced() {
        let (state, open) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let [original, copy] = [&state, &open].map(|dir| {
            prepare(dir.path()).unwrap();
            image_path(dir.path(), "a.img")
        });
        let run = |copies: &mut Copies| {
            copies.copy_image(state.path(), open.path(), "a.img".to_owned()).unwrap();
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
