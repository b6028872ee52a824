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
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use cairn_runtime::live::LiveTable;
use cairn_sdk::agent::{BEAT, Beat, beat_path};
use cairn_sdk::kills::kills_path;
use cairn_sdk::live::{self, LiveRecord, generation_path, image_path, record_paths};
use cairn_store::{StoreError, WRITE_TIMEOUT, Worker};
use cairn_types::text::with_sources;
use tokio::time::Instant;

use super::compare::is_copy;
use super::error::StartError;
use super::sleeper::Sleeper;

/// World-readable modes for the shared directory.
const DIR_MODE: u32 = 0o755;
pub(super) const FILE_MODE: u32 = 0o644;
/// Mode of files in the state directory.
pub(super) const PRIVATE_MODE: u32 = 0o600;

/// Creates the shared directory for games that run as other users. Rejects any agent's state directory.
pub(super) fn prepare(games: &Path) -> Result<(), StartError> {
    for dir in directories(games, false)? {
        fs::create_dir_all(&dir).map_err(StoreError::io("create", &dir))?;
        fs::set_permissions(&dir, Permissions::from_mode(DIR_MODE))
            .map_err(StoreError::io("change the mode of", &dir))?;
    }
    Ok(())
}

/// Fails as [`prepare`] would, but writes nothing.
pub(super) fn dry_run(games: &Path, state: &Path) -> Result<(), StartError> {
    let user = rustix::process::geteuid();
    let is_state = std::path::absolute(games).ok() == std::path::absolute(state).ok();
    for dir in directories(games, is_state)? {
        cairn_store::check_writable_dir(&dir)?;
        if !user.is_root() && dir.metadata().is_ok_and(|found| found.uid() != user.as_raw()) {
            let denied = std::io::Error::from(rustix::io::Errno::PERM);
            return Err(StoreError::io("change the mode of", &dir)(denied).into());
        }
    }
    Ok(())
}

/// Returns the directories to create, unless `games` is a state directory or is about to become one.
fn directories(games: &Path, becomes_state: bool) -> Result<[PathBuf; 3], StartError> {
    if becomes_state || games.join("lock").exists() {
        let reason = "it is an agent's state directory; games that run as other users need a \
                      separate directory";
        super::refuse("games", &games.display().to_string(), reason)?;
    }
    Ok([games.to_owned(), games.join("live"), games.join("images")])
}

/// The directories that local games read.
pub(super) struct Games {
    pub(super) state_dir: PathBuf,
    /// The world-readable directory for games that run as other users.
    pub(super) shared: Option<PathBuf>,
    channels: Vec<String>,
    copies: Mutex<Copies>,
    /// Writes to `shared`, whose disk may hang while that of the state directory works.
    writer: Worker,
}

impl Games {
    pub(super) fn new(
        state_dir: &Path,
        shared: Option<PathBuf>,
        channels: &[String],
    ) -> Arc<Games> {
        let (state_dir, channels) = (state_dir.to_owned(), channels.to_vec());
        let (copies, writer) = Default::default();
        Arc::new(Games { state_dir, shared, channels, copies, writer })
    }

    /// Writes the heartbeats of this `boot` until the agent stops.
    pub(super) async fn beat(self: Arc<Games>, boot: u64, live: Arc<LiveTable>) {
        let (mut sleeper, mut was_ok) = (Sleeper::default(), true);
        for count in 1.. {
            let (games, next) = (self.clone(), Instant::now() + BEAT);
            let beat = Beat { run: boot, count, stale_ms: live.contact().staleness_ms() };
            // On a hung disk even this write blocks, and one blocked worker can stall the runtime.
            let write = tokio::task::spawn_blocking(move || games.write_heartbeat(&beat));
            // Fails only when the runtime is shutting down.
            let Ok(result) = write.await else { return };
            if std::mem::replace(&mut was_ok, result.is_ok())
                && let Err(error) = result
            {
                let reason = with_sources(&error);
                tracing::warn!(reason, "cannot update the heartbeat for local games");
            }
            sleeper.until(next).await;
        }
    }

    fn write_heartbeat(&self, beat: &Beat) -> Result<(), StoreError> {
        overwrite(&beat_path(&self.state_dir), &beat.encode(), PRIVATE_MODE)?;
        match &self.shared {
            Some(shared) => overwrite(&beat_path(shared), &beat.encode(), FILE_MODE),
            None => Ok(()),
        }
    }

    /// Copies a channel's files to the shared directory. A version or a kill switch is not in effect until this
    /// succeeds.
    pub(super) fn share(self: &Arc<Games>, channel: &str) -> Result<(), StoreError> {
        let Some(dir) = &self.shared else { return Ok(()) };
        let (games, shared, channel) = (self.clone(), dir.clone(), channel.to_owned());
        self.writer.write(dir, WRITE_TIMEOUT, move || {
            let copies = &mut *games.copies.lock().unwrap_or_else(PoisonError::into_inner);
            let copied = games.copy(&shared, &channel, copies);
            // Also after a failure, because it may make room for the retry.
            if let Err(error) = games.remove_unused(&shared, copies) {
                tracing::warn!(reason = with_sources(&error), "cannot remove unused images");
            }
            copied
        })
    }

    /// Copies a channel's files in the order in which readers need them.
    fn copy(&self, shared: &Path, channel: &str, copies: &mut Copies) -> Result<(), StoreError> {
        let word = read(&generation_path(&self.state_dir, channel))?;
        let Some(word) = word.and_then(|bytes| bytes.try_into().ok()).map(u64::from_le_bytes)
        else {
            return Ok(());
        };
        let (new, old) =
            (Records::read(&self.state_dir, channel)?, Records::read(shared, channel)?);
        let kills = read(&kills_path(&self.state_dir, channel))?;
        let is_changed = mirror(&kills_path(shared, channel), kills.as_deref())? || new.0 != old.0;
        let is_new_history = copies.is_new_history.entry(channel.to_owned());
        let is_new_history =
            *is_new_history.or_insert(is_changed && new.generation() <= old.generation());
        let mut copy_version = || {
            // The record for an older image format may outlive its image.
            let is_needed = |live: &LiveRecord| {
                Some(live.generation) == new.generation()
                    || image_path(&self.state_dir, &live.image).exists()
            };
            new.live()
                .filter(is_needed)
                .try_for_each(|live| copies.copy_image(&self.state_dir, shared, live.image))?;
            let mut records = record_paths(shared, channel).zip(&new.0);
            records.try_for_each(|(path, record)| mirror(&path, record.as_deref()).map(drop))
        };
        let path = generation_path(shared, channel);
        if let Err(error) = copy_version() {
            // The kill switches do not wait for an image that does not fit.
            if let Some(generation) = old.generation() {
                let word = live::word(generation, word >> live::GENERATION_BITS);
                overwrite(&path, &word.to_le_bytes(), FILE_MODE)?;
            }
            return Err(error);
        }
        // Readers ignore a non-increasing generation unless the notification file is replaced.
        let write = if is_new_history { replace } else { overwrite };
        write(&path, &word.to_le_bytes(), FILE_MODE)?;
        copies.is_new_history.insert(channel.to_owned(), false);
        Ok(())
    }

    /// Removes images that are no longer live on any channel. Existing mappings stay valid.
    fn remove_unused(&self, shared: &Path, copies: &mut Copies) -> Result<(), StoreError> {
        let (dir, mut images) = (&shared.join("images"), BTreeSet::new());
        for channel in &self.channels {
            images.extend(Records::read(shared, channel)?.live().map(|live| live.image));
        }
        copies.images.retain(|image, _| images.contains(image));
        for entry in fs::read_dir(dir).map_err(StoreError::io("list", dir))? {
            let entry = entry.map_err(StoreError::io("list", dir))?;
            if !images.contains(&*entry.file_name().to_string_lossy()) {
                fs::remove_file(entry.path()).map_err(StoreError::io("remove", &entry.path()))?;
            }
        }
        Ok(())
    }
}

/// The copies that this process has made or verified.
#[derive(Default)]
struct Copies {
    /// By channel: whether its first copy changes the files without a higher generation, and is not complete.
    is_new_history: BTreeMap<String, bool>,
    /// The length and modification time of each image's copy.
    images: BTreeMap<String, (u64, SystemTime)>,
}

impl Copies {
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

/// Reads a file, or returns `None` if it does not exist.
fn read(path: &Path) -> Result<Option<Vec<u8>>, StoreError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StoreError::io("read", path)(error)),
    }
}

/// Overwrites a file in place, because readers have it open or mapped.
fn overwrite(path: &Path, bytes: &[u8], mode: u32) -> Result<(), StoreError> {
    match OpenOptions::new().write(true).open(path) {
        Ok(file) => file.write_all_at(bytes, 0).map_err(StoreError::io("write", path)),
        Err(_) => replace(path, bytes, mode),
    }
}

/// Sets a file's content, or removes the file if `bytes` is `None`. Returns whether it changed.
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

/// Replaces a file atomically. The files are caches, so there is no fsync.
pub(super) fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<(), StoreError> {
    replace_with(path, mode, |new| fs::write(new, bytes))
}

fn replace_with(
    path: &Path,
    mode: u32,
    write: impl FnOnce(&Path) -> std::io::Result<()>,
) -> Result<(), StoreError> {
    let new = path.with_extension("new");
    let result = write(&new)
        .and_then(|()| fs::set_permissions(&new, Permissions::from_mode(mode)))
        .and_then(|()| fs::rename(&new, path));
    if result.is_err() {
        // Remove partial output, which could keep the disk full. Only the first error is reported.
        let _ = fs::remove_file(&new);
    }
    result.map_err(StoreError::io("write", path))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    const CHANNEL: &str = "hunt/prod";

    /// Returns a state directory with an activation record but no image, and an empty shared directory.
    fn without_image() -> ([tempfile::TempDir; 2], Arc<Games>) {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        dirs.iter().for_each(|dir| prepare(dir.path()).unwrap());
        let (state, digest) = (dirs[0].path(), cairn_merkle::Digest([1; 32]));
        let [channel, version, image] = [CHANNEL, "1.0.0", "a.img"].map(str::to_owned);
        let record = LiveRecord { channel, generation: 1, digest, version, image };
        fs::write(record_paths(state, CHANNEL).next().unwrap(), record.encode()).unwrap();
        fs::write(generation_path(state, CHANNEL), live::word(1, 0).to_le_bytes()).unwrap();
        let games = Games::new(state, Some(dirs[1].path().to_owned()), &[record.channel]);
        (dirs, games)
    }

    #[test]
    fn version_is_not_announced_without_its_image() {
        let ([state, shared], games) = without_image();
        let copy = || games.copy(shared.path(), CHANNEL, &mut Copies::default());
        assert!(copy().is_err() && !generation_path(shared.path(), CHANNEL).exists());
        fs::write(image_path(state.path(), "a.img"), "image").unwrap();
        assert!(copy().is_ok() && generation_path(shared.path(), CHANNEL).exists());
    }

    #[test]
    fn hung_copy_names_the_shared_directory() {
        let ([_state, shared], games) = without_image();
        let _hang = games.copies.lock().unwrap();
        let result = games.share(CHANNEL);
        assert!(matches!(result, Err(StoreError::Hung { dir }) if dir == shared.path()));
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
