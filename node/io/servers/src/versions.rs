//! One channel's directory, `DIR/RULESET/CHANNEL`.
//!
//! | entry | contents |
//! |---|---|
//! | `current` | a relative link to `versions/NAME`, replaced by a rename |
//! | `versions/NAME` | one set of files; it gets this name only when it is complete and durable |
//! | `.history` | the sets that have been live: a [`History`] |
//! | `.reloaded` | exists if `--on-activate` has succeeded since `current` last changed |
//! | `.lock` | locked by the agent that uses the directory |
//! | `.tmp` | whatever is being written |
//! | `versions/NAME.preserved-TIME` | the content of an expired set that Cairn did not write; never deleted |
//! | `.cairn/sets/NAME` | the digests of a set's files, as JSON |
//! | `.cairn/salt` | random bytes, hashed into the names of sets with secrets |
//!
//! Nothing here depends on the state directory. A swap to a retained set needs no free block.

mod set;

use std::fs::{self, File};
use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use cairn_core::files::{History, Manifest};
use cairn_store::StoreError;

use crate::access::Access;
use crate::install::Install;
use crate::root::{Root, warn};
use crate::tree::{Tree, list_dir, make_dirs, remove, rename, sync_dir, write_new};

const SALT: &str = ".cairn/salt";
const CURRENT: &str = "current";
const VERSIONS: &str = "versions";
pub(crate) const LOCK: &str = ".lock";
pub(crate) const HISTORY: &str = ".history";
const RELOADED: &str = ".reloaded";
const TEMPORARY: &str = ".tmp";
/// Read limit, far above the size of the longest [`History`].
const HISTORY_BYTES_MAX: u64 = 1 << 20;

/// A channel's directory of file sets. All methods block.
pub(crate) struct Versions {
    /// `DIR`, as an absolute path.
    root: PathBuf,
    path: PathBuf,
    /// Excludes other agents.
    lock: Option<File>,
    history: History,
    /// The set that was staged last. It is retained although it has not been live.
    candidate: Option<String>,
    /// The set that this process last made current.
    last_swapped: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Swapped {
    pub(crate) folder: PathBuf,
    pub(crate) is_reloaded: bool,
}

impl Versions {
    /// Creates and locks the directory. It changes nothing that readers see.
    pub(crate) fn open(root: &Path, channel: &str, time_ms: u64) -> Result<Versions, StoreError> {
        let path = root.join(channel);
        let (root, history) = (root.to_owned(), read_history(&path.join(HISTORY))?);
        let mut directory =
            Versions { root, path, lock: None, history, candidate: None, last_swapped: None };
        directory.attach()?;
        if let Some(current) = directory.current().filter(|name| !directory.history.contains(name))
        {
            directory.history.record(&current, time_ms);
        }
        Ok(directory)
    }

    /// Writes a candidate's files. Returns their folder if they have never been live, and so need checking.
    pub(crate) fn stage(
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

    /// Makes these files current, and repairs them if they are missing or were edited. A repair needs no
    /// reload. Files that this process has already made current are not repaired: that would change every node at
    /// once, outside a rollout's gates.
    pub(crate) fn swap(&mut self, tree: &Tree<'_>, time_ms: u64) -> Result<Swapped, StoreError> {
        let (name, temporary) = (tree.name(), self.path.join(TEMPORARY));
        let folder = self.folder(&name);
        if self.is_unused(tree) {
            return Ok(Swapped { folder, is_reloaded: true });
        }
        if self.last_swapped.as_ref() != Some(&name)
            || self.current_folder().as_ref() != Some(&folder)
        {
            self.prepare(tree, &name, time_ms)?;
            if let Some(current) = self.current_folder() {
                set::log_foreign(&self.home()?, &current);
            }
        }
        self.record(&name, time_ms);
        if self.current().as_ref() != Some(&name) {
            self.require_reload()?;
            let current = self.path.join(CURRENT);
            warn(
                set::refresh_times(&folder, &tree.digests, &current),
                "cannot set modification times",
            );
            // An operator may have copied something over the link.
            if current.symlink_metadata().is_ok_and(|found| !found.is_symlink()) {
                let backup = self.path.join(format!("{CURRENT}.replaced-{time_ms}"));
                rename(&current, &backup)?;
                tracing::warn!(to = %backup.display(), "`current` was not a link; moved it aside");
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

    /// Makes the next swap repair the current files.
    pub(crate) fn require_repair(&mut self) {
        self.last_swapped = None;
    }

    /// Returns the folder that `current` points to, if it exists.
    fn current_folder(&self) -> Option<PathBuf> {
        self.current().map(|name| self.folder(&name)).filter(|folder| folder.is_dir())
    }

    /// Records that the server has reloaded the current files.
    pub(crate) fn mark_reloaded(&self) -> Result<(), StoreError> {
        let path = self.path.join(RELOADED);
        remove(&path).and_then(|()| write_new(&path, &[], Access::READ_ONLY))
    }

    /// Returns whether the channel has never had files. No command runs on such a channel.
    fn is_unused(&self, tree: &Tree<'_>) -> bool {
        tree.digests.is_empty() && self.current().is_none()
    }

    /// Deletes expired sets, then writes or repairs the folder of `tree`.
    fn prepare(&mut self, tree: &Tree<'_>, name: &str, time_ms: u64) -> Result<(), StoreError> {
        self.attach()?;
        make_dirs(&self.root, &self.path.join(VERSIONS))?;
        let temporary = self.path.join(TEMPORARY);
        // Releases before 0.6 left an expired set here if it had another user's files.
        remove(&temporary).or_else(|_| set::retire(&self.home()?, &temporary, time_ms))?;
        warn(self.collect_garbage(name, time_ms), "cannot delete old files");
        let result = self.write(tree, name, time_ms);
        // Remove partial output, which could keep the disk full.
        result.and(remove(&temporary))
    }

    /// Creates and locks the directory, also after it was deleted.
    pub(crate) fn attach(&mut self) -> Result<(), StoreError> {
        make_dirs(&self.root, &self.path)?;
        self.home()?.lock(LOCK, &mut self.lock)
    }

    /// If a set has secrets, salts its name, and lets the group of `DIR` read it.
    pub(crate) fn protect_secrets(&self, tree: &mut Tree<'_>) -> Result<(), StoreError> {
        if !tree.secret.is_empty() {
            let home = self.home()?;
            if home.read(SALT)?.is_none() {
                home.replace(SALT, &rand::random::<[u8; 32]>()[..], Access::PRIVATE)?;
            }
            tree.salt = home.read(SALT)?;
            tree.base_access.group = self.root.metadata().ok().map(|root| root.gid());
        }
        Ok(())
    }

    /// Returns a set's relative path, with a trailing slash.
    pub(crate) fn prefix(name: &str) -> String {
        format!("{VERSIONS}/{name}/")
    }

    fn home(&self) -> Result<Root, StoreError> {
        Root::open(&self.path)
    }

    fn write(&self, tree: &Tree<'_>, name: &str, time_ms: u64) -> Result<(), StoreError> {
        let (home, folder) = (self.home()?, self.folder(name));
        warn(set::record(&home, &folder, &tree.digests), "cannot record a set's files");
        if folder.symlink_metadata().is_ok() {
            let repair = Install { home: &home, prefix: &Versions::prefix(name), tree, time_ms };
            match repair.run(&mut Manifest::installed(&tree.digests), |_| true) {
                Ok(()) => return Ok(()),
                failed => warn(failed, "cannot repair a set of files; replacing its folder"),
            }
        }
        if self.current().as_deref() == Some(name) {
            self.require_reload()?;
        }
        let base = self.current_folder().and_then(|current| Root::open(&current).ok());
        let temporary = self.path.join(TEMPORARY);
        tree.write(&temporary, base.as_ref())?;
        if folder.symlink_metadata().is_ok() {
            set::retire(&home, &folder, time_ms)?;
        }
        rename(&temporary, &folder)?;
        sync_dir(&self.path.join(VERSIONS))
    }

    /// Durably marks a reload as pending. Called before a change, so that a crash still leads to a reload.
    pub(crate) fn require_reload(&self) -> Result<(), StoreError> {
        remove(&self.path.join(RELOADED))?;
        sync_dir(&self.path)
    }

    /// Adds a set to the history. A failure is only logged: a full disk must not block a rollback.
    fn record(&mut self, name: &str, time_ms: u64) {
        if self.history.record(name, time_ms) {
            let (temporary, text) = (self.path.join(TEMPORARY), self.history.to_string());
            let result = write_new(&temporary, text.as_bytes(), Access::READ_ONLY)
                .and_then(|()| rename(&temporary, &self.path.join(HISTORY)));
            warn(result.and(remove(&temporary)), "cannot record which files have been live");
        }
    }

    /// Deletes expired sets, except `keep`. Each set is removed atomically.
    fn collect_garbage(&self, keep: &str, time_ms: u64) -> Result<(), StoreError> {
        let (versions, home) = (self.path.join(VERSIONS), self.home()?);
        let current = self.current();
        let in_use = [Some(keep), current.as_deref(), self.candidate.as_deref()];
        for entry in list_dir(&versions)? {
            let name = entry.to_string_lossy();
            if Tree::is_name(&name)
                && !in_use.contains(&Some(&name))
                && !self.history.retains(&name, time_ms)
            {
                let folder = versions.join(&entry);
                let retired = set::retire(&home, &folder, time_ms);
                warn(retired.and_then(|()| set::forget(&home, &folder)), "cannot delete old files");
            }
        }
        Ok(())
    }

    /// Returns the name of the set that `current` points to, if it is a link into `versions/`.
    pub(crate) fn current(&self) -> Option<String> {
        let target = fs::read_link(self.path.join(CURRENT)).ok()?;
        let name = target.file_name()?.to_str()?;
        (target.parent()? == Path::new(VERSIONS)).then(|| name.to_owned())
    }

    fn folder(&self, name: &str) -> PathBuf {
        self.path.join(VERSIONS).join(name)
    }
}

pub(crate) fn read_history(path: &Path) -> Result<History, StoreError> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(HISTORY_BYTES_MAX).read_to_end(&mut bytes)) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(StoreError::io("read", path)(error))
        }
        _ => Ok(History::parse(&String::from_utf8_lossy(&bytes))),
    }
}

#[cfg(test)]
mod tests;
