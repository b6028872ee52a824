//! The state directory: layout, permissions, the lock, and atomic file writes.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::error::StoreError;
use crate::worker::Worker;

/// The file in the state directory with the last key list accepted at run time.
pub const KEYS_LIST: &str = "keys.list";

const DIR_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;
/// See [`undo_fs_group`].
const FS_GROUP_BITS: u32 = 0o2070;
/// Subdirectories that every agent needs.
pub(crate) const DIRS: [&str; 5] = ["bundles", "fragments", "images", "live", "tmp"];
/// See [`StateDir::mark_running`].
const RUNNING: &str = "running";

/// An opened and locked state directory.
///
/// ```text
/// STATE/lock                        held for as long as the agent runs; holds its process id
/// STATE/fingerprint                 a hard link that restores a deleted lock
/// STATE/running                     empty; exists from a start until a graceful stop
/// STATE/origin.key                  ed25519 key of the events accepted here
/// STATE/keys.list                   the last key list accepted at run time
/// STATE/lost-revocations            the keys that a superseded key list had revoked
/// STATE/rollout-<hash>              canary health data of a channel's latest rollout, with an embedded coordinator
/// STATE/fleet                       the id of the fleet that this directory belongs to
/// STATE/floor                       lower bound on generations after a restore, and the directory's fingerprint
/// STATE/restored                    empty or `keep-cursors`; an operator creates it to declare a restore
/// STATE/stamp                       the directory's fingerprint when its cursors were last served
/// STATE/lineage                     the latest boots, to compare with those that peers know
/// STATE/peers                       peers that a long-lived node dials after a restart, a cache
/// STATE/cairn.redb                  journal, cursors, directives
/// STATE/cairn.wal                   events and cursors that are not in the database yet
/// STATE/bundles/<digest>            signed envelopes
/// STATE/fragments/<digest>          fragments, by the digest of their bytes
/// STATE/images/<digest>.img         images that readers memory-map
/// STATE/code/<engine>/<digest>.cwasm machine code, a cache
/// STATE/live/<channel>.live, .gen   the live version, for readers
/// STATE/tmp/                        files that are being written; emptied at start
/// STATE/reserve                     space for a start on a full disk
/// STATE/*.damaged                   corrupt files, quarantined for inspection
/// ```
#[derive(Debug)]
pub struct StateDir {
    root: PathBuf,
    /// Keeps the lock; closing the file releases it, also when the process is killed.
    lock: File,
    next_temp_id: AtomicU64,
    /// Runs [`StateDir::write_bounded`].
    pub(super) writer: Worker,
    /// Runs [`StateDir::replace_bounded`].
    pub(super) syncer: Worker,
}

impl StateDir {
    /// Creates missing directories, checks modes, takes the lock and removes incomplete temporary files.
    pub fn open(root: &Path) -> Result<StateDir, StoreError> {
        cairn_platform::create_secret_dir(root, "*").map_err(StoreError::io("create", root))?;
        undo_fs_group(root)?;
        check_mode(root, DIR_MODE, 0)?;
        let lock = take_lock(root)?;
        for name in DIRS {
            create_dir(&root.join(name))?;
        }
        check_modes(root)?;
        let (next_temp_id, writer, syncer) = Default::default();
        let dir = StateDir { root: root.to_owned(), lock, next_temp_id, writer, syncer };
        dir.clear_temp()?;
        sync_dir(root)?;
        Ok(dir)
    }

    /// Records that an agent runs, and returns whether the previous one ended without [`StateDir::mark_stopped`].
    /// A failure is only logged, so that an agent can start on a full disk.
    pub fn mark_running(&self) -> bool {
        if self.is_marked_running() {
            return true;
        }
        let path = self.path(RUNNING);
        let created = OpenOptions::new().write(true).create_new(true).mode(FILE_MODE).open(&path);
        if let Err(error) =
            created.map_err(StoreError::io("create", &path)).and_then(|_| sync_dir(&self.root))
        {
            tracing::warn!(%error, "the next start cannot report a crash of this run");
        }
        false
    }

    /// Returns whether an agent runs, or the last one ended without [`StateDir::mark_stopped`].
    pub fn is_marked_running(&self) -> bool {
        self.path(RUNNING).exists()
    }

    /// Records a graceful stop.
    pub fn mark_stopped(&self) {
        let path = self.path(RUNNING);
        let removed = fs::remove_file(&path).map_err(StoreError::io("remove", &path));
        if let Err(error) = removed.and_then(|()| sync_dir(&self.root)) {
            tracing::warn!(%error, "the next start may report this stop as a crash");
        }
    }

    /// Returns a fingerprint that differs in a copy of this directory: the lock file's inode number and
    /// creation time. A restart, a rename and a block-level snapshot keep it.
    pub fn fingerprint(&self) -> String {
        let inode = self.lock.metadata().map_or(0, |metadata| metadata.ino());
        format!("{inode}-{}", created(&self.lock).unwrap_or_default().as_nanos())
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Resolves a path relative to the state directory.
    pub fn path(&self, relative: &str) -> PathBuf {
        self.root.join(relative)
    }

    /// Atomically creates or replaces a file. Its directory entry is not durable until `sync_dir` is called
    /// on the parent.
    pub fn write_atomic(&self, target: &Path, bytes: &[u8]) -> Result<(), StoreError> {
        self.replace(target, |temp| write_new(temp, bytes))
    }

    /// Atomically writes a file that can be regenerated, without fsync. After a power failure it may be
    /// stale, torn or missing.
    pub fn write_cached(&self, target: &Path, bytes: &[u8]) -> Result<(), StoreError> {
        self.replace(target, |temp| write_file(temp, bytes).map(drop))
    }

    /// [`StateDir::write_cached`] for a file that is too large to hold in memory.
    pub fn write_cached_parts<P: AsRef<[u8]>>(
        &self,
        target: &Path,
        parts: impl Iterator<Item = Result<P, StoreError>>,
    ) -> Result<(), StoreError> {
        self.replace(target, |temp| {
            let mut file = write_file(temp, &[])?;
            for part in parts {
                file.write_all(part?.as_ref()).map_err(StoreError::io("write", temp))?;
            }
            Ok(())
        })
    }

    /// Returns a new name in `tmp/`.
    pub(super) fn temp_path(&self) -> PathBuf {
        self.root.join("tmp").join(self.next_temp_id.fetch_add(1, Ordering::Relaxed).to_string())
    }

    fn replace(
        &self,
        target: &Path,
        write: impl FnOnce(&Path) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let temp = self.temp_path();
        let result = write(&temp).and_then(|()| {
            fs::rename(&temp, target).map_err(StoreError::io("rename into", target))
        });
        if result.is_err() {
            // Retries must not fill the disk with partial files.
            let _ = fs::remove_file(&temp);
        }
        result
    }

    /// Like [`StateDir::write_atomic`], and also syncs the directory entry.
    pub fn write_durable(&self, target: &Path, bytes: &[u8]) -> Result<(), StoreError> {
        self.write_atomic(target, bytes)?;
        match target.parent() {
            Some(parent) => sync_dir(parent),
            None => Ok(()),
        }
    }

    /// Removes the temporary files of the previous process.
    fn clear_temp(&self) -> Result<(), StoreError> {
        let tmp = self.root.join("tmp");
        for entry in fs::read_dir(&tmp).map_err(StoreError::io("list", &tmp))? {
            let path = entry.map_err(StoreError::io("list", &tmp))?.path();
            tracing::info!(path = %path.display(), "removing an incomplete temporary file");
            fs::remove_file(&path).map_err(StoreError::io("remove", &path))?;
        }
        Ok(())
    }
}

/// Returns a file's creation time since the Unix epoch, if available. With musl, `std` does not read it.
#[cfg(target_os = "linux")]
fn created(file: &File) -> Option<Duration> {
    use rustix::fs::{AtFlags, StatxFlags, statx};
    let metadata = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::BTIME).ok()?;
    let time = (metadata.stx_mask & StatxFlags::BTIME.bits() != 0).then_some(metadata.stx_btime)?;
    Some(Duration::new(time.tv_sec.try_into().ok()?, time.tv_nsec))
}

#[cfg(not(target_os = "linux"))]
fn created(file: &File) -> Option<Duration> {
    file.metadata().ok()?.created().ok()?.duration_since(std::time::UNIX_EPOCH).ok()
}

/// Creates a private directory and its parents, if missing.
pub fn create_dir(path: &Path) -> Result<(), StoreError> {
    DirBuilder::new()
        .recursive(true)
        .mode(DIR_MODE)
        .create(path)
        .map_err(StoreError::io("create", path))
}

/// Makes a directory's entries durable.
pub fn sync_dir(path: &Path) -> Result<(), StoreError> {
    File::open(path).and_then(|dir| dir.sync_all()).map_err(StoreError::io("sync", path))
}

/// Creates or replaces a private file and syncs its content.
pub(super) fn write_new(path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
    write_file(path, bytes)?.sync_all().map_err(StoreError::io("sync", path))
}

/// Creates or replaces a private file.
pub fn write_file(path: &Path, bytes: &[u8]) -> Result<File, StoreError> {
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(FILE_MODE)
        .open(path)
        .map_err(StoreError::io("create", path))?;
    file.write_all(bytes).map_err(StoreError::io("write", path))?;
    Ok(file)
}

/// Removes the group permissions that Kubernetes adds recursively at every mount of a volume (`fsGroup`):
/// `g+rw`, and setgid on directories. Other excess permissions are still rejected.
fn undo_fs_group(root: &Path) -> Result<(), StoreError> {
    let mode = |path: &Path| {
        let metadata = fs::symlink_metadata(path).map_err(StoreError::io("inspect", path))?;
        Ok::<u32, StoreError>(metadata.permissions().mode() & 0o7777)
    };
    if mode(root)? & FS_GROUP_BITS != FS_GROUP_BITS {
        return Ok(());
    }
    tracing::info!(
        path = %root.display(),
        "removing the volume's group permissions (fsGroup) from the state directory"
    );
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        let private_mode = mode(&path)? & !FS_GROUP_BITS;
        fs::set_permissions(&path, fs::Permissions::from_mode(private_mode))
            .map_err(StoreError::io("change the mode of", &path))?;
        if path.is_dir() {
            for entry in fs::read_dir(&path).map_err(StoreError::io("list", &path))? {
                let entry = entry.map_err(StoreError::io("list", &path))?;
                // A symlink's target may be outside the state directory.
                if !entry.path().is_symlink() {
                    pending.push(entry.path());
                }
            }
        }
    }
    Ok(())
}

/// Checks that only the owner can access a state directory and its content.
pub fn check_modes(root: &Path) -> Result<(), StoreError> {
    check_modes_except(root, 0)
}

/// Like [`check_modes`], but accepts the permissions that [`StateDir::open`] removes.
pub(crate) fn check_modes_at_open(root: &Path) -> Result<(), StoreError> {
    let mode = root.symlink_metadata().map_or(0, |found| found.mode());
    check_modes_except(root, if mode & FS_GROUP_BITS == FS_GROUP_BITS { FS_GROUP_BITS } else { 0 })
}

fn check_modes_except(root: &Path, ignored: u32) -> Result<(), StoreError> {
    check_mode(root, DIR_MODE, ignored)?;
    let dirs = DIRS.iter().map(|name| (root.join(name), DIR_MODE));
    let files =
        ["origin.key", "cairn.redb", "cairn.wal"].iter().map(|name| (root.join(name), FILE_MODE));
    dirs.chain(files)
        .filter(|(path, _)| path.exists())
        .try_for_each(|(path, mode)| check_mode(&path, mode, ignored))
}

fn check_mode(path: &Path, expected: u32, ignored: u32) -> Result<(), StoreError> {
    let meta = fs::metadata(path).map_err(StoreError::io("inspect", path))?;
    let actual = meta.permissions().mode() & 0o7777 & !ignored;
    // Stricter is fine (0500 on a read-only mount fails later, with its own error); only bits
    // for group and others are refused.
    if actual & 0o077 != 0 {
        return Err(StoreError::Mode { path: path.to_owned(), actual, expected });
    }
    Ok(())
}

/// Returns whether a running agent holds the lock of a state directory.
pub fn is_locked(root: &Path) -> bool {
    let lock = File::open(root.join("lock"));
    lock.is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

fn take_lock(root: &Path) -> Result<File, StoreError> {
    let (path, link) = (root.join("lock"), root.join("fingerprint"));
    // People delete a lock that looks stale, and a new one would make the directory look like a copy.
    let _ = fs::hard_link(&link, &path);
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(FILE_MODE)
        .open(&path)
        .map_err(StoreError::io("open", &path))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut holder = String::new();
            // Read only enough for a pid; other content is reported as unknown.
            let _ = (&mut file).take(32).read_to_string(&mut holder);
            let pid = match holder.trim().parse::<u32>() {
                Ok(pid) => pid.to_string(),
                Err(_) => "unknown".to_owned(),
            };
            return Err(StoreError::Locked { dir: root.to_owned(), pid });
        }
        Err(TryLockError::Error(source)) => {
            return Err(StoreError::Io { action: "lock", path, source });
        }
    }
    let _ = fs::remove_file(&link);
    let _ = fs::hard_link(&path, &link);
    let pid = std::process::id().to_string();
    file.set_len(0)
        .and_then(|()| file.seek(SeekFrom::Start(0)))
        .and_then(|_| file.write_all(pid.as_bytes()))
        .map_err(StoreError::io("write", &path))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_open_reports_pid_of_lock_holder() {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("state");
        let held = StateDir::open(&state).unwrap();
        let error = StateDir::open(&state).unwrap_err();
        let pid = std::process::id().to_string();
        assert!(matches!(&error, StoreError::Locked { pid: p, .. } if *p == pid), "{error}");
        assert!(error.hint().unwrap().contains(&pid));
        drop(held);
        StateDir::open(&state).unwrap();
    }

    #[test]
    fn start_detects_crash_of_previous_process() {
        let dir = tempfile::tempdir().unwrap();
        let open = || StateDir::open(&dir.path().join("state")).unwrap();
        assert!(!open().mark_running());
        assert!(open().mark_running());
        open().mark_stopped();
        assert!(!open().mark_running());
    }

    #[test]
    fn a_directory_that_others_may_read_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("state");
        drop(StateDir::open(&state).unwrap());
        fs::set_permissions(&state, fs::Permissions::from_mode(0o755)).unwrap();
        let error = StateDir::open(&state).unwrap_err();
        assert!(matches!(error, StoreError::Mode { actual: 0o755, .. }), "{error}");
        assert!(error.hint().unwrap().starts_with("chmod 0700"));
    }

    #[test]
    fn fs_group_permissions_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("state");
        drop(StateDir::open(&state).unwrap());
        let (bundles, file) = (state.join("bundles"), state.join("bundles/one"));
        write_new(&file, b"rules").unwrap();
        let set = |path: &Path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode));
        for (path, mode) in [(&state, 0o2770), (&bundles, 0o2770), (&file, 0o660)] {
            set(path, mode).unwrap();
        }
        drop(StateDir::open(&state).unwrap());
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o7777;
        assert_eq!([&state, &bundles, &file].map(|path| mode(path)), [0o700, 0o700, 0o600]);
        // This mode does not come from `fsGroup`.
        set(&state, 0o750).unwrap();
        assert!(matches!(StateDir::open(&state), Err(StoreError::Mode { actual: 0o750, .. })));
    }

    #[test]
    fn half_written_files_are_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("state");
        drop(StateDir::open(&state).unwrap());
        fs::write(state.join("tmp/7"), b"half").unwrap();
        drop(StateDir::open(&state).unwrap());
        assert_eq!(fs::read_dir(state.join("tmp")).unwrap().count(), 0);
    }
}
