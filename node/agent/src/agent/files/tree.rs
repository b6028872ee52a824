//! One set of files as a directory tree: writing, verifying and repairing it.
//!
//! No function follows a link inside the tree, and opening an image has validated every path, so nothing is
//! written outside it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use cairn_merkle::Digest;
use cairn_store::StoreError;

use crate::agent::compare::has_bytes;

const DIR_MODE: u32 = 0o755;
const FILE_MODE: u32 = 0o444;
/// Hex digits in the name of a set. Few enough that ext4 and tmpfs store the symlink inline, without a block.
const NAME_DIGITS: usize = 32;

/// The files of a version, by their relative paths.
pub(super) struct Tree<'a> {
    files: BTreeMap<&'a Path, &'a [u8]>,
    /// Every directory, starting with the root; parents come before their children.
    dirs: BTreeSet<&'a Path>,
    /// Stops [`Tree::write`] once it is set.
    cancelled: Option<&'a AtomicBool>,
}

/// The differences between a directory and a [`Tree`].
#[derive(Default)]
pub(super) struct Damage {
    /// Unexpected entries, which a rename cannot replace.
    unexpected: Vec<PathBuf>,
    /// The relative paths of the files and directories that match the tree.
    intact: BTreeSet<PathBuf>,
}

impl<'a> Tree<'a> {
    pub(super) fn new(files: impl Iterator<Item = (&'a str, &'a [u8])>) -> Tree<'a> {
        let files: BTreeMap<_, _> = files.map(|(path, bytes)| (Path::new(path), bytes)).collect();
        let parents = files.keys().flat_map(|path: &&'a Path| path.ancestors().skip(1));
        Tree { dirs: parents.chain([Path::new("")]).collect(), files, cancelled: None }
    }

    /// Makes writing fail as soon as `cancelled` is set. Thousands of files take many seconds to sync.
    pub(super) fn cancel_on(self, cancelled: &'a AtomicBool) -> Tree<'a> {
        Tree { cancelled: Some(cancelled), ..self }
    }

    fn check_cancelled(&self, root: &Path) -> Result<(), StoreError> {
        match self.cancelled.is_some_and(|cancelled| cancelled.load(Ordering::Relaxed)) {
            true => Err(StoreError::io("write", root)(ErrorKind::Interrupted.into())),
            false => Ok(()),
        }
    }

    /// Returns whether `name` has the format of [`Tree::name`].
    pub(super) fn is_name(name: &str) -> bool {
        name.len() == NAME_DIGITS && name.bytes().all(|byte| byte.is_ascii_hexdigit())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Returns a hash of the paths and contents, so that versions with equal files share a directory.
    pub(super) fn name(&self) -> String {
        let parts = self
            .files
            .iter()
            .flat_map(|(path, bytes)| [path.as_os_str().as_encoded_bytes(), bytes]);
        let digest = Digest::derive("cairn 2026 plain files v1", &parts.collect::<Vec<_>>());
        digest.to_string().chars().take(NAME_DIGITS).collect()
    }

    /// Compares a directory with this tree; `None` if they are equal.
    pub(super) fn find_damage(&self, root: &Path) -> Result<Option<Damage>, StoreError> {
        let (mut damage, mut pending) = (Damage::default(), vec![PathBuf::new()]);
        while let Some(relative) = pending.pop() {
            let path = if relative == Path::new("") { root.into() } else { root.join(&relative) };
            let found = path.symlink_metadata().map_err(StoreError::io("inspect", &path))?;
            let mode = found.permissions().mode() & 0o777;
            let is_intact = match self.files.get(&*relative) {
                Some(bytes) if !found.is_dir() => {
                    found.is_file() && mode == FILE_MODE && has_bytes(&path, bytes)
                }
                None if found.is_dir() && self.dirs.contains(&*relative) => {
                    if mode != DIR_MODE {
                        set_mode(&path, DIR_MODE)?;
                    }
                    pending.extend(list_dir(&path)?.iter().map(|name| relative.join(name)));
                    true
                }
                _ => {
                    damage.unexpected.push(path);
                    false
                }
            };
            damage.intact.extend(is_intact.then_some(relative));
        }
        let is_complete = damage.intact.len() == self.files.len() + self.dirs.len();
        Ok((!is_complete || !damage.unexpected.is_empty()).then_some(damage))
    }

    /// Writes the tree durably to `root`, which must not exist. Files that are the same in the tree at `base`
    /// become hard links, which take no space and keep their modification time.
    pub(super) fn write(&self, root: &Path, base: Option<&Path>) -> Result<(), StoreError> {
        // Without a usable base, every file is written.
        let unchanged = base.and_then(|base| self.matching_paths(base).ok()).unwrap_or_default();
        self.dirs.iter().try_for_each(|dir| make_dir(&root.join(dir)))?;
        for (relative, bytes) in &self.files {
            self.check_cancelled(root)?;
            let path = root.join(relative);
            let unchanged = base.filter(|_| unchanged.contains(*relative));
            if unchanged.is_none_or(|base| fs::hard_link(base.join(relative), &path).is_err()) {
                write_new(&path, bytes)?;
            }
        }
        self.dirs
            .iter()
            .try_for_each(|dir| self.check_cancelled(root).and_then(|()| sync_dir(&root.join(dir))))
    }

    /// Returns the relative paths at which `root` matches this tree.
    fn matching_paths(&self, root: &Path) -> Result<BTreeSet<PathBuf>, StoreError> {
        let all = || self.files.keys().map(PathBuf::from).collect();
        Ok(self.find_damage(root)?.map_or_else(all, |damage| damage.intact))
    }

    /// Repairs a directory that readers may be using: each file is replaced atomically, by way of `temporary`.
    pub(super) fn repair(
        &self,
        root: &Path,
        Damage { unexpected, intact }: &Damage,
        temporary: &Path,
    ) -> Result<(), StoreError> {
        unexpected.iter().try_for_each(|path| remove(path))?;
        self.dirs.iter().try_for_each(|dir| make_dir(&root.join(dir)))?;
        for (relative, bytes) in self.files.iter().filter(|(path, _)| !intact.contains(**path)) {
            write_new(temporary, bytes)?;
            rename(temporary, &root.join(relative))?;
        }
        self.dirs.iter().try_for_each(|dir| sync_dir(&root.join(dir)))
    }
}

/// Creates a world-readable directory, unless one exists. A link to a directory is an error.
pub(super) fn make_dir(path: &Path) -> Result<(), StoreError> {
    // A trailing slash would make the system follow a link.
    let path = path.components().as_path();
    match fs::create_dir(path) {
        Ok(()) => set_mode(path, DIR_MODE),
        Err(_) if path.symlink_metadata().is_ok_and(|found| found.is_dir()) => Ok(()),
        Err(error) => Err(StoreError::io("create the directory", path)(error)),
    }
}

/// Creates a world-readable, read-only file durably.
pub(super) fn write_new(path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
    let write = || -> io::Result<()> {
        let mut file = File::create_new(path)?;
        file.write_all(bytes)?;
        file.set_permissions(Permissions::from_mode(FILE_MODE))?;
        file.sync_all()
    };
    write().map_err(StoreError::io("write", path))
}

/// Removes a file or directory tree, if it exists.
pub(super) fn remove(path: &Path) -> Result<(), StoreError> {
    let removed = path.symlink_metadata().and_then(|found| match found.is_dir() {
        true => fs::remove_dir_all(path),
        false => fs::remove_file(path),
    });
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(StoreError::io("remove", path)),
    }
}

pub(super) fn rename(from: &Path, to: &Path) -> Result<(), StoreError> {
    fs::rename(from, to).map_err(StoreError::io("rename into", to))
}

pub(super) fn sync_dir(path: &Path) -> Result<(), StoreError> {
    File::open(path).and_then(|dir| dir.sync_all()).map_err(StoreError::io("sync", path))
}

pub(super) fn list_dir(dir: &Path) -> Result<Vec<std::ffi::OsString>, StoreError> {
    let list = || fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<_>>();
    list().map_err(StoreError::io("list", dir))
}

fn set_mode(path: &Path, mode: u32) -> Result<(), StoreError> {
    fs::set_permissions(path, Permissions::from_mode(mode))
        .map_err(StoreError::io("change the mode of", path))
}
