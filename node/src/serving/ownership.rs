//! The files that an agent which ran as root has created in another user's directory.

use std::fs::{File, Metadata};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use cairn_types::failure::Failure;
use rustix::fs::{Dir, Mode, OFlags, openat};

/// Maximum depth of the search. The agent's own files are much less deep.
const DEPTH_MAX: usize = 16;
/// Root's own directory at the top of a volume.
const LOST_AND_FOUND: &str = "lost+found";

/// Gives root's files in these directories to the directories' owners when it is dropped.
pub(super) struct Handover(Vec<PathBuf>);

impl Handover {
    /// Has no effect unless this process is root. The agent stays root, which its hooks may need.
    pub(super) fn of(directories: impl Iterator<Item = PathBuf>) -> Handover {
        let is_foreign = |path: &PathBuf| path.metadata().is_ok_and(|found| found.uid() != 0);
        let is_root = rustix::process::geteuid().is_root();
        let directories: Vec<_> = directories.filter(|path| is_root && is_foreign(path)).collect();
        // Root runs no machine code of another user's, so it compiles its own.
        for cache in directories.iter().map(|path| path.join("code")).filter(is_foreign) {
            let _ = std::fs::remove_dir_all(cache);
        }
        Handover(directories)
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        for path in &self.0 {
            let Ok((owner, directory)) =
                File::open(path).and_then(|open| Ok((open.metadata()?, open)))
            else {
                continue;
            };
            // Otherwise the owner could link any file of root's into the directory.
            let are_links_safe =
                std::fs::read("/proc/sys/fs/protected_hardlinks").is_ok_and(|flag| flag == b"1\n");
            give(&directory, &owner, are_links_safe, DEPTH_MAX);
        }
    }
}

/// Follows no symbolic link and enters no other file system. [`check`] reports what this fails to change.
fn give(directory: &File, owner: &Metadata, are_links_safe: bool, depth: usize) {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    for entry in Dir::read_from(directory).into_iter().flatten().flatten() {
        if [".", "..", LOST_AND_FOUND]
            .iter()
            .any(|name| name.as_bytes() == entry.file_name().to_bytes())
        {
            continue;
        }
        let Ok(file) = openat(directory, entry.file_name(), flags, Mode::empty()).map(File::from)
        else {
            continue;
        };
        let Some(found) = file.metadata().ok().filter(|found| found.dev() == owner.dev()) else {
            continue;
        };
        if found.uid() == 0 && (found.is_dir() || found.nlink() == 1 || are_links_safe) {
            let _ = fchown(&file, Some(owner.uid()), Some(owner.gid()));
        }
        if found.is_dir() && depth > 0 {
            give(&file, owner, are_links_safe, depth - 1);
        }
    }
}

/// Fails if root's private files keep the owner of a state directory from using it, as after `kill -9`.
pub(super) fn check(state: &Path) -> Result<(), Failure> {
    let owner =
        state.metadata().ok().filter(|owner| owner.uid() != 0 && !cairn_store::is_locked(state));
    let Some((owner, file)) =
        owner.and_then(|owner| Some((owner, private_to_root(state, DEPTH_MAX)?)))
    else {
        return Ok(());
    };
    let (user, group, state) = (owner.uid(), owner.gid(), state.display());
    Err(Failure::usage(format!(
        "{} belongs to root, so user {user}, who owns {state}, cannot use it",
        file.display()
    ))
    .hint(format!("stop any agent that runs as root, then: chown -R {user}:{group} {state}")))
}

fn private_to_root(directory: &Path, depth: usize) -> Option<PathBuf> {
    let mut entries = std::fs::read_dir(directory).ok()?.flatten();
    entries.find_map(|entry| {
        let found = entry.metadata().ok().filter(|_| entry.file_name() != LOST_AND_FOUND)?;
        if found.uid() == 0 && found.mode() & 0o066 == 0 {
            return Some(entry.path());
        }
        (found.is_dir() && depth > 0).then(|| private_to_root(&entry.path(), depth - 1))?
    })
}
