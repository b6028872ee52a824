//! One channel's directory, `DIR/RULESET/CHANNEL`.
//!
//! | entry | contents |
//! |---|---|
//! | `current` | a relative link to `versions/NAME`, replaced by a rename |
//! | `versions/NAME` | one set of files; it gets this name only when it is complete and durable |
//! | `.history` | the sets that have been live: a [`History`] |
//! | `.reloaded` | exists if `--on-activate` has succeeded since `current` or its files last changed |
//! | `.lock` | locked by the agent that uses the directory |
//! | `.tmp` | whatever is being written or deleted |
//!
//! Nothing here depends on the state directory. A swap to a retained set needs no free block.

use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use cairn_core::files::History;
use cairn_store::StoreError;
use cairn_types::text::with_sources;

use super::tree::{Tree, list_dir, make_dir, remove, rename, sync_dir, write_new};

const CURRENT: &str = "current";
const VERSIONS: &str = "versions";
const HISTORY: &str = ".history";
const RELOADED: &str = ".reloaded";
const TEMPORARY: &str = ".tmp";
/// Read limit, far above the size of the longest [`History`].
const HISTORY_BYTES_MAX: u64 = 1 << 20;

/// A channel's directory of file sets. All methods block.
pub(super) struct Directory {
    /// `DIR`, as an absolute path.
    root: PathBuf,
    path: PathBuf,
    /// Excludes other agents.
    lock: File,
    history: History,
    /// The set that was staged last. It is retained although it has not been live.
    candidate: Option<String>,
    /// The set that this process last made current.
    last_swapped: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Swapped {
    pub(super) folder: PathBuf,
    pub(super) is_reloaded: bool,
}

impl Directory {
    /// Creates and locks the directory. It changes nothing that readers see.
    pub(super) fn open(root: &Path, channel: &str, time_ms: u64) -> Result<Directory, StoreError> {
        let path = root.join(channel);
        make_dirs(root, &path)?;
        let (root, lock) = (root.to_owned(), lock(&path)?);
        let history = read_history(&path.join(HISTORY))?;
        let mut directory =
            Directory { root, path, lock, history, candidate: None, last_swapped: None };
        if let Some(current) = directory.current().filter(|name| !directory.history.contains(name))
        {
            directory.history.record(&current, time_ms);
        }
        Ok(directory)
    }

    /// Writes a candidate's files. Returns their folder if they have never been live, and so need checking.
    pub(super) fn stage(
        &mut self,
        tree: &Tree<'_>,
        time_ms: u64,
    ) -> Result<Option<PathBuf>, StoreError> {
        if self.is_unused(tree) {
            return Ok(None);
        }
        let name = tree.name();
        self.candidate = Some(name.clone());
        self.prepare(tree, &name, time_ms)?;
        Ok((!self.history.contains(&name)).then(|| self.folder(&name)))
    }

    /// Makes these files current, and repairs them if they are missing or were edited. Files that this
    /// process has already made current are not repaired: that would reload every node at once, outside a
    /// rollout's gates.
    pub(super) fn swap(&mut self, tree: &Tree<'_>, time_ms: u64) -> Result<Swapped, StoreError> {
        let (name, temporary) = (tree.name(), self.path.join(TEMPORARY));
        let folder = self.folder(&name);
        if self.is_unused(tree) {
            return Ok(Swapped { folder, is_reloaded: true });
        }
        if self.last_swapped.as_ref() != Some(&name)
            || self.current_folder().as_ref() != Some(&folder)
        {
            self.prepare(tree, &name, time_ms)?;
        }
        self.record(&name, time_ms);
        if self.current().as_ref() != Some(&name) {
            self.require_reload()?;
            let current = self.path.join(CURRENT);
            // A rename cannot replace a directory, which an operator may have copied over the link.
            if current.symlink_metadata().is_ok_and(|found| found.is_dir()) {
                let backup = self.path.join(format!("{CURRENT}.replaced-{time_ms}"));
                rename(&current, &backup)?;
                tracing::warn!(to = %backup.display(), "`current` was a directory; moved it aside");
            }
            std::os::unix::fs::symlink(Path::new(VERSIONS).join(&name), &temporary)
                .map_err(StoreError::io("create the link", &temporary))?;
            rename(&temporary, &current)?;
        }
        // Sync even without a change: an earlier attempt may have been interrupted after the rename.
        sync_dir(&self.path)?;
        self.last_swapped = Some(name);
        Ok(Swapped { folder, is_reloaded: self.path.join(RELOADED).exists() })
    }

    /// Returns the folder that `current` points to, if it exists.
    pub(super) fn current_folder(&self) -> Option<PathBuf> {
        self.current().map(|name| self.folder(&name)).filter(|folder| folder.is_dir())
    }

    /// Records that the server has reloaded the current files.
    pub(super) fn mark_reloaded(&self) -> Result<(), StoreError> {
        let path = self.path.join(RELOADED);
        remove(&path).and_then(|()| write_new(&path, &[]))
    }

    /// Returns whether the channel has never had files. No command runs on such a channel.
    fn is_unused(&self, tree: &Tree<'_>) -> bool {
        tree.is_empty() && self.current().is_none()
    }

    /// Deletes expired sets, then writes or repairs the folder of `tree`.
    fn prepare(&mut self, tree: &Tree<'_>, name: &str, time_ms: u64) -> Result<(), StoreError> {
        self.restore()?;
        let temporary = self.path.join(TEMPORARY);
        remove(&temporary)?;
        warn(self.collect_garbage(name, time_ms), "cannot delete old files");
        let result = self.write(tree, name, &temporary);
        // Remove partial output, which could keep the disk full.
        result.and(remove(&temporary))
    }

    /// Creates the directories again if they were deleted.
    fn restore(&mut self) -> Result<(), StoreError> {
        let is_lost = !self.path.exists();
        make_dirs(&self.root, &self.path.join(VERSIONS))?;
        if is_lost {
            self.lock = lock(&self.path)?;
        }
        Ok(())
    }

    fn write(&self, tree: &Tree<'_>, name: &str, temporary: &Path) -> Result<(), StoreError> {
        let (folder, current) = (self.folder(name), self.current());
        let exists = folder.symlink_metadata().is_ok();
        let damage = if exists { tree.find_damage(&folder)? } else { None };
        if exists && damage.is_none() {
            return Ok(());
        }
        if current.as_deref() == Some(name) {
            self.require_reload()?;
        }
        if let Some(damage) = damage {
            tracing::warn!(folder = %folder.display(), "files were changed on disk; repairing them");
            tree.repair(&folder, &damage, temporary)?;
        } else {
            tree.write(temporary, current.map(|name| self.folder(&name)).as_deref())?;
            rename(temporary, &folder)?;
        }
        sync_dir(&self.path.join(VERSIONS))
    }

    /// Durably marks a reload as pending. Called before a change, so that a crash still leads to a reload.
    fn require_reload(&self) -> Result<(), StoreError> {
        remove(&self.path.join(RELOADED))?;
        sync_dir(&self.path)
    }

    /// Adds a set to the history. A failure is only logged: a full disk must not block a rollback.
    fn record(&mut self, name: &str, time_ms: u64) {
        if self.history.record(name, time_ms) {
            let (temporary, text) = (self.path.join(TEMPORARY), self.history.to_string());
            let result = write_new(&temporary, text.as_bytes())
                .and_then(|()| rename(&temporary, &self.path.join(HISTORY)));
            warn(result.and(remove(&temporary)), "cannot record which files have been live");
        }
    }

    /// Deletes expired sets, except `keep`. Each set is removed atomically.
    fn collect_garbage(&self, keep: &str, time_ms: u64) -> Result<(), StoreError> {
        let (versions, temporary) = (self.path.join(VERSIONS), self.path.join(TEMPORARY));
        let current = self.current();
        let in_use = [Some(keep), current.as_deref(), self.candidate.as_deref()];
        for entry in list_dir(&versions)? {
            let name = entry.to_string_lossy();
            if Tree::is_name(&name)
                && !in_use.contains(&Some(&name))
                && !self.history.retains(&name, time_ms)
            {
                rename(&versions.join(&entry), &temporary)?;
                remove(&temporary)?;
            }
        }
        Ok(())
    }

    /// Returns the name of the set that `current` points to, if it is a link into `versions/`.
    fn current(&self) -> Option<String> {
        let target = fs::read_link(self.path.join(CURRENT)).ok()?;
        let name = target.file_name()?.to_str()?;
        (target.parent()? == Path::new(VERSIONS)).then(|| name.to_owned())
    }

    fn folder(&self, name: &str) -> PathBuf {
        self.path.join(VERSIONS).join(name)
    }
}

/// Creates `path` and its missing parents durably. `root` and its parents are the operator's choice and may
/// be links; no directory below it may.
fn make_dirs(root: &Path, path: &Path) -> Result<(), StoreError> {
    let dirs = path.ancestors().take_while(|dir| !root.starts_with(dir) || !dir.is_dir());
    for dir in dirs.collect::<Vec<_>>().into_iter().rev() {
        let is_new = !dir.exists();
        make_dir(dir)?;
        dir.parent().filter(|_| is_new).map_or(Ok(()), sync_dir)?;
    }
    Ok(())
}

/// The lock is on a file that only this user can open; any reader could lock the directory itself.
fn lock(dir: &Path) -> Result<File, StoreError> {
    use std::os::unix::fs::OpenOptionsExt as _;
    let (path, mut options) = (dir.join(".lock"), File::options());
    let no_follow = rustix::fs::OFlags::NOFOLLOW.bits().cast_signed();
    options.write(true).create(true).mode(0o600).custom_flags(no_follow);
    let file = options.open(&path).map_err(StoreError::io("open", &path))?;
    let locked = file.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => std::io::Error::other("another agent uses this directory"),
        TryLockError::Error(error) => error,
    });
    locked.map(|()| file).map_err(StoreError::io("lock", &path))
}

fn read_history(path: &Path) -> Result<History, StoreError> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(HISTORY_BYTES_MAX).read_to_end(&mut bytes)) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(StoreError::io("read", path)(error))
        }
        _ => Ok(History::parse(&String::from_utf8_lossy(&bytes))),
    }
}

fn warn(result: Result<(), StoreError>, message: &str) {
    if let Err(error) = result {
        tracing::warn!(reason = with_sources(&error), "{message}");
    }
}

#[cfg(test)]
mod tests;
