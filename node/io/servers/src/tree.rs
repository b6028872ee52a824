//! One set of files, and writing it to a new folder in a directory that only the agent can modify.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use cairn_core::files::{Digests, Found, Ownership};
use cairn_merkle::Digest;
use cairn_store::StoreError;
use cairn_template::Patterns;

use crate::access::Access;
use crate::root::Root;

/// Hex digits in the name of a set. Few enough that ext4 and tmpfs store the symlink inline, without a block.
const NAME_DIGITS: usize = 32;

/// The files of a version, by their relative paths. Opening an image has validated every path.
pub(crate) struct Tree<'a> {
    files: BTreeMap<&'a Path, &'a [u8]>,
    pub(crate) digests: Digests,
    /// The files that contain a secret.
    pub(crate) secret: BTreeSet<String>,
    /// The files that the server rewrites.
    pub(crate) rewritten: Patterns,
    pub(crate) base_access: Access,
    /// An instance's directory, and its `mode` setting.
    pub(crate) instance: Option<(Ownership, Option<u32>)>,
    /// Keeps a secret from being guessed from [`Tree::name`].
    pub(crate) salt: Option<Vec<u8>>,
    /// Stops [`Tree::write`] once it is set.
    cancelled: Option<&'a AtomicBool>,
}

impl<'a> Tree<'a> {
    /// Of two files with the same path, the later one wins.
    pub(crate) fn new(files: impl Iterator<Item = (&'a str, &'a [u8])>) -> Tree<'a> {
        let (files, digests) = files
            .map(|(path, bytes)| ((Path::new(path), bytes), (path.to_owned(), Digest::of(bytes))))
            .unzip();
        let (secret, rewritten) = Default::default();
        Tree {
            files,
            digests,
            secret,
            rewritten,
            base_access: Access::READ_ONLY,
            instance: None,
            salt: None,
            cancelled: None,
        }
    }

    /// Makes writing fail as soon as `cancelled` is set. Thousands of files take many seconds to sync.
    pub(crate) fn cancel_on(self, cancelled: &'a AtomicBool) -> Tree<'a> {
        Tree { cancelled: Some(cancelled), ..self }
    }

    fn check_cancelled(&self, root: &Path) -> Result<(), StoreError> {
        match self.cancelled.is_some_and(|cancelled| cancelled.load(Ordering::Relaxed)) {
            true => Err(StoreError::io("write", root)(ErrorKind::Interrupted.into())),
            false => Ok(()),
        }
    }

    /// Returns whether `name` has the format of [`Tree::name`].
    pub(crate) fn is_name(name: &str) -> bool {
        name.len() == NAME_DIGITS && name.bytes().all(|byte| byte.is_ascii_hexdigit())
    }

    pub(crate) fn bytes(&self, path: &str) -> Option<&'a [u8]> {
        self.files.get(Path::new(path)).copied()
    }

    pub(crate) fn access(&self, path: &str) -> Access {
        let mask = if self.secret.contains(path) { 0o770 } else { 0o777 };
        Access { file_mode: self.base_access.file_mode & mask, ..self.base_access }
    }

    /// Returns the permissions of a file that was the server's own.
    pub(crate) fn adopted_access(&self, path: &str, former: Option<Ownership>) -> Access {
        let Some((former, (directory, setting))) = former.zip(self.instance) else {
            return self.access(path);
        };
        let has_secret = self.secret.contains(path);
        let Ownership { mode, user, group } = former.kept(setting, has_secret, directory);
        Access { file_mode: mode, adopted: Some((user, group)), has_secret, ..self.base_access }
    }

    /// Returns every folder; parents come before their children.
    pub(crate) fn folders(&self) -> BTreeSet<&str> {
        self.digests.keys().flat_map(|path| parents(path)).collect()
    }

    /// Returns a hash of the paths and contents, so that versions with equal files share a directory.
    pub(crate) fn name(&self) -> String {
        let parts = self
            .files
            .iter()
            .flat_map(|(path, bytes)| [path.as_os_str().as_encoded_bytes(), bytes])
            .chain(self.salt.as_deref());
        let digest = Digest::derive("cairn 2026 plain files v1", &parts.collect::<Vec<_>>());
        digest.to_string().chars().take(NAME_DIGITS).collect()
    }

    /// Writes the tree durably to `root`, which must not exist. Files that are the same in `base` become hard
    /// links, which take no space.
    pub(crate) fn write(&self, root: &Path, base: Option<&Root>) -> Result<(), StoreError> {
        let folders: Vec<_> =
            std::iter::once("").chain(self.folders()).map(|one| root.join(one)).collect();
        folders.iter().try_for_each(|folder| make_dir(folder))?;
        for (relative, digest) in &self.digests {
            self.check_cancelled(root)?;
            let (path, access) = (root.join(relative), self.access(relative));
            let expected = Found::File { digest: Some(*digest), mode: access.file_mode };
            let unchanged = base.filter(|base| base.inspect(relative).ok() == Some(expected));
            if unchanged.is_none_or(|base| fs::hard_link(base.path.join(relative), &path).is_err())
            {
                write_new(&path, self.files[Path::new(relative)], access)?;
            }
        }
        folders
            .iter()
            .try_for_each(|folder| self.check_cancelled(root).and_then(|()| sync_dir(folder)))
    }
}

/// Returns the folders above a relative path, innermost first.
pub(crate) fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.rmatch_indices('/').map(|(end, _)| &path[..end])
}

/// Creates `path` and its missing parents durably. `root` and its parents are the operator's choice and may
/// be links; no directory below it may.
pub(crate) fn make_dirs(root: &Path, path: &Path) -> Result<(), StoreError> {
    let dirs = path.ancestors().take_while(|dir| !root.starts_with(dir) || !dir.is_dir());
    for dir in dirs.collect::<Vec<_>>().into_iter().rev() {
        let is_new = !dir.exists();
        make_dir(dir)?;
        dir.parent().filter(|_| is_new).map_or(Ok(()), sync_dir)?;
    }
    Ok(())
}

/// Creates a world-readable directory, unless one exists. A link to a directory is an error.
fn make_dir(path: &Path) -> Result<(), StoreError> {
    // A trailing slash would make the system follow a link.
    let path = path.components().as_path();
    match fs::create_dir(path) {
        Ok(()) => set_mode(path, Access::READ_ONLY.folder_mode),
        Err(_) if path.symlink_metadata().is_ok_and(|found| found.is_dir()) => Ok(()),
        Err(error) => Err(StoreError::io("create the directory", path)(error)),
    }
}

/// Creates a file durably.
pub(crate) fn write_new(path: &Path, bytes: &[u8], access: Access) -> Result<(), StoreError> {
    let write = || -> io::Result<()> {
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(bytes)?;
        access.apply(&file)?;
        file.sync_all()
    };
    write().map_err(StoreError::io("write", path))
}

/// Removes a file or directory tree, if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), StoreError> {
    let removed = path.symlink_metadata().and_then(|found| match found.is_dir() {
        true => fs::remove_dir_all(path),
        false => fs::remove_file(path),
    });
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(StoreError::io("remove", path)),
    }
}

pub(crate) fn rename(from: &Path, to: &Path) -> Result<(), StoreError> {
    fs::rename(from, to).map_err(StoreError::io("rename into", to))
}

pub(crate) fn sync_dir(path: &Path) -> Result<(), StoreError> {
    File::open(path).and_then(|dir| dir.sync_all()).map_err(StoreError::io("sync", path))
}

pub(crate) fn list_dir(dir: &Path) -> Result<Vec<std::ffi::OsString>, StoreError> {
    let list = || fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<_>>();
    list().map_err(StoreError::io("list", dir))
}

fn set_mode(path: &Path, mode: u32) -> Result<(), StoreError> {
    fs::set_permissions(path, Permissions::from_mode(mode))
        .map_err(StoreError::io("change the mode of", path))
}
