//! File operations that are confined to a directory in which another user can write.
//!
//! Every path is resolved one component at a time, from a file descriptor and without following links, so
//! replacing a folder with a link cannot redirect an operation. Files are replaced, never modified, so a hard
//! link cannot either.

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use cairn_core::files::{Found, Ownership};
use cairn_merkle::Digest;
use cairn_store::StoreError;
use cairn_types::text::with_sources;
use rustix::fs::{AtFlags, FileType, Mode, OFlags, mkdirat, openat, renameat, statat, unlinkat};

use crate::access::Access;

/// The agent's private folder. Its name is also the prefix of temporary files.
pub(crate) const PRIVATE: &str = ".cairn";
const TEMPORARY: &str = ".cairn.tmp";
/// Larger than any file of a version.
const READ_BYTES_MAX: u64 = 128 << 20;
const SAFE: OFlags = OFlags::NOFOLLOW.union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);

pub(crate) type Result<T> = std::result::Result<T, StoreError>;

/// An open directory. Paths are relative to it. All methods block.
pub(crate) struct Root {
    pub(crate) dir: File,
    pub(crate) path: PathBuf,
}

impl Root {
    /// Opens a directory. Its own path is the operator's choice, and may contain links.
    pub(crate) fn open(path: &Path) -> Result<Root> {
        let dir = File::open(path.join(".")).map_err(StoreError::io("open", path))?;
        Ok(Root { dir, path: path.to_owned() })
    }

    /// Opens the folder that contains `path`, and returns it with the file name.
    fn parent<'a>(&self, path: &'a str, create: Option<Access>) -> io::Result<(File, &'a str)> {
        if path.split('/').any(|name| matches!(name, "" | "." | "..")) {
            return Err(ErrorKind::InvalidInput.into());
        }
        let (folders, file) = path.rsplit_once('/').unwrap_or(("", path));
        let mut dir = self.dir.try_clone()?;
        for name in folders.split_terminator('/') {
            let access = match file_type(&dir, name) {
                Ok(FileType::Directory) => None,
                Ok(_) => {
                    let reason = format!("`{name}` is not a folder, and links are not followed");
                    return Err(io::Error::new(ErrorKind::NotADirectory, reason));
                }
                Err(error) if error.kind() == ErrorKind::NotFound => Some(create.ok_or(error)?),
                Err(error) => return Err(error),
            };
            if let Some(access) = access {
                // A crash must not leave the folder with the wrong permissions.
                remove_temporary(&dir);
                mkdirat(&dir, TEMPORARY, Mode::RWXU)?;
                access.apply_to_folder(&open_at(&dir, TEMPORARY, OFlags::DIRECTORY)?)?;
                renameat(&dir, TEMPORARY, &dir, name)?;
                dir.sync_all()?;
            }
            dir = open_at(&dir, name, OFlags::DIRECTORY)?;
        }
        Ok((dir, file))
    }

    fn at<T>(
        &self,
        action: &'static str,
        path: &str,
        create: Option<Access>,
        operation: impl FnOnce(&File, &str) -> io::Result<T>,
    ) -> Result<T> {
        let result = self.parent(path, create).and_then(|(dir, name)| operation(&dir, name));
        result.map_err(StoreError::io(action, self.path.join(path)))
    }

    pub(crate) fn open_file(&self, path: &str) -> Result<File> {
        self.at("open", path, None, |dir, name| open_at(dir, name, OFlags::RDONLY))
    }

    /// Opens or creates a private file, for reading and appending.
    pub(crate) fn open_private(&self, path: &str) -> Result<File> {
        self.at("open", path, Some(Access::PRIVATE), |dir, name| {
            let file = open_at(dir, name, OFlags::RDWR | OFlags::CREATE | OFlags::APPEND)?;
            file.metadata()?.is_file().then_some(file).ok_or(ErrorKind::InvalidInput.into())
        })
    }

    /// Excludes other agents. `held` is renewed if its file was deleted. The lock is on a private file,
    /// because any reader could lock the directory itself.
    pub(crate) fn lock(&self, path: &str, held: &mut Option<File>) -> Result<()> {
        let file = self.open_private(path)?;
        let id = |file: &File| file.metadata().ok().map(|found| (found.dev(), found.ino()));
        if held.as_ref().is_none_or(|held| id(held) != id(&file)) {
            file.try_lock().map_err(|error| lock_error(error, self.path.join(path)))?;
            *held = Some(file);
        }
        Ok(())
    }

    /// Reads a file; `None` if it does not exist.
    pub(crate) fn read(&self, path: &str) -> Result<Option<Vec<u8>>> {
        if_exists(self.at("read", path, None, read_at))
    }

    pub(crate) fn inspect(&self, path: &str) -> Result<Found> {
        let found = self.at("inspect", path, None, |dir, name| {
            let mode = statat(dir, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode;
            if FileType::from_raw_mode(mode) != FileType::RegularFile {
                return Ok(Found::Other);
            }
            let digest = read_at(dir, name).ok().map(|bytes| Digest::of(&bytes));
            // The width of a mode depends on the platform.
            Ok(Found::File { digest, mode: (u64::from(mode) & 0o6777) as u32 })
        });
        Ok(if_exists(found)?.unwrap_or(Found::Missing))
    }

    /// Returns the permissions of a regular file, which need not be readable.
    pub(crate) fn ownership(&self, path: &str) -> Result<Option<Ownership>> {
        let found = self.at("inspect", path, None, |dir, name| {
            let stat = statat(dir, name, AtFlags::SYMLINK_NOFOLLOW)?;
            let is_file = FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile;
            let mode = (u64::from(stat.st_mode) & 0o777) as u32;
            Ok(is_file.then_some(Ownership { mode, user: stat.st_uid, group: stat.st_gid }))
        });
        Ok(if_exists(found)?.flatten())
    }

    /// Returns whether a file is closed to both the owner and the group of the directory, as after a `chown`
    /// of the directory alone.
    pub(crate) fn excludes_owner(&self, path: &str) -> bool {
        let file = self.open_file(path).ok().and_then(|file| file.metadata().ok());
        file.zip(self.dir.metadata().ok()).is_some_and(|(file, dir)| {
            file.mode() & 0o004 == 0
                && ![0, file.uid()].contains(&dir.uid())
                && file.gid() != dir.gid()
        })
    }

    /// Fails if a link or a file is in place of one of the folders above `path`.
    pub(crate) fn check_parents(&self, path: &str) -> Result<()> {
        match self.at("write", path, None, |_, _| Ok(())) {
            Err(error) if kind(&error) == Some(ErrorKind::NotFound) => Ok(()),
            result => result,
        }
    }

    /// Creates or replaces a file, atomically and durably.
    pub(crate) fn replace(&self, path: &str, mut content: impl Read, access: Access) -> Result<()> {
        self.at("write", path, Some(access), |dir, name| {
            remove_temporary(dir);
            let mut file = open_at(dir, TEMPORARY, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?;
            let previous =
                open_at(dir, name, OFlags::RDONLY).and_then(|old| old.metadata()?.modified());
            let mut write = || {
                io::copy(&mut content, &mut file)?;
                file.set_modified(fresh_time(previous.as_ref().ok().copied()))?;
                access.apply(&file)?;
                file.sync_all()?;
                renameat(dir, TEMPORARY, dir, name)?;
                dir.sync_all()
            };
            write().inspect_err(|_| remove_temporary(dir))
        })
    }

    /// Calls `trial` with a temporary file that is created as a replacement of `path` would be. A folder that is
    /// missing is not created: the file is then in the root.
    pub(crate) fn with_trial_file<T>(
        &self,
        path: &str,
        trial: impl Fn(&File) -> io::Result<T>,
    ) -> Result<T> {
        let run = |path| {
            self.at("write", path, None, |dir, _| {
                remove_temporary(dir);
                let file = open_at(dir, TEMPORARY, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?;
                remove_temporary(dir);
                trial(&file)
            })
        };
        if_exists(run(path))?.map_or_else(|| run(TEMPORARY), Ok)
    }

    /// Renames an entry. Missing folders above `to` are private.
    pub(crate) fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.at("move", from, None, |dir, name| {
            let (to_dir, to_name) = self.parent(to, Some(Access::PRIVATE))?;
            renameat(dir, name, &to_dir, to_name)?;
            to_dir.sync_all()
        })
    }

    /// Removes a file durably, if it exists.
    pub(crate) fn remove(&self, path: &str) -> Result<()> {
        self.unlink(path, true)
    }

    pub(crate) fn unlink(&self, path: &str, is_durable: bool) -> Result<()> {
        let removed = self.at("remove", path, None, |dir, name| {
            remove_temporary(dir);
            unlinkat(dir, name, AtFlags::empty())?;
            if is_durable { dir.sync_all() } else { Ok(()) }
        });
        if_exists(removed).map(drop)
    }

    /// Removes a folder if it is empty. Returns whether it is gone.
    pub(crate) fn prune(&self, path: &str) -> bool {
        let remove = |dir: &File, name: &str| Ok(unlinkat(dir, name, AtFlags::REMOVEDIR)?);
        if_exists(self.at("remove", path, None, remove)).is_ok()
    }
}

/// Returns the modification time for a changed file. Many programs compare whole seconds, so it is at least a
/// second after `previous`, unless that is far in the future.
pub(crate) fn fresh_time(previous: Option<SystemTime>) -> SystemTime {
    let (now, second) = (SystemTime::now(), Duration::from_secs(1));
    previous.filter(|time| *time < now + 10 * second).map_or(now, |time| now.max(time + second))
}

pub(crate) fn kind(error: &StoreError) -> Option<ErrorKind> {
    if let StoreError::Io { source, .. } = error { Some(source.kind()) } else { None }
}

/// Logs the failure of a step that must not block a rollback.
pub(crate) fn warn(result: Result<()>, message: &str) {
    if let Err(error) = result {
        tracing::warn!(reason = with_sources(&error), "{message}");
    }
}

fn if_exists<T>(result: Result<T>) -> Result<Option<T>> {
    match result.as_ref().map_err(kind) {
        Err(Some(ErrorKind::NotFound | ErrorKind::NotADirectory)) => Ok(None),
        _ => result.map(Some),
    }
}

fn open_at(dir: &File, name: &str, flags: OFlags) -> io::Result<File> {
    Ok(openat(dir, name, flags | SAFE, Mode::RUSR | Mode::WUSR)?.into())
}

pub(crate) fn lock_error(error: TryLockError, path: PathBuf) -> StoreError {
    StoreError::io("lock", path)(match error {
        TryLockError::WouldBlock => {
            io::Error::new(ErrorKind::WouldBlock, "another agent uses this directory")
        }
        TryLockError::Error(error) => error,
    })
}

fn read_at(dir: &File, name: &str) -> io::Result<Vec<u8>> {
    let (file, mut bytes) = (open_at(dir, name, OFlags::RDONLY)?, Vec::new());
    if file.metadata()?.len() > READ_BYTES_MAX {
        return Err(ErrorKind::FileTooLarge.into());
    }
    file.take(READ_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn file_type(dir: &File, name: &str) -> io::Result<FileType> {
    Ok(FileType::from_raw_mode(statat(dir, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode))
}

/// Removes the leftover of a crash. If that fails, so does the next use of the name.
fn remove_temporary(dir: &File) {
    let remove = |flags| unlinkat(dir, TEMPORARY, flags);
    let _ = remove(AtFlags::empty()).or_else(|_| remove(AtFlags::REMOVEDIR));
}
