//! The files that an agent which ran as root has created in another user's directories.

use std::fs::{self, File, Metadata};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use cairn_types::failure::Failure;
use rustix::fs::{Dir, Mode, OFlags, openat};

/// Maximum depth of a search.
const DEPTH_MAX: usize = 16;
/// The resolution of file times, which lag behind the clock.
const CLOCK_TICK: Duration = Duration::from_millis(10);
/// The entries of a state directory without which an agent cannot work.
const NEEDED: [&str; 12] = [
    "lock",
    "origin.key",
    "cairn.redb",
    "cairn.wal",
    "fleet",
    "coordinator",
    "bundles",
    "fragments",
    "images",
    "live",
    "tmp",
    "code",
];
const OPEN: OFlags =
    OFlags::RDONLY.union(OFlags::NOFOLLOW).union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);

/// When it is dropped, gives the files that root has created since its start to the owner of the state directory.
pub(super) struct Handover {
    owner: Metadata,
    directories: Vec<PathBuf>,
    since: SystemTime,
}

impl Handover {
    /// Returns `None` unless this process is root, and `state` is another user's and unused. The agent stays root,
    /// which its hooks may need. `others` are the other directories that it writes to.
    pub(super) fn of(state: &Path, others: impl Iterator<Item = PathBuf>) -> Option<Handover> {
        let owner = foreign_owner(state).filter(|_| rustix::process::geteuid().is_root())?;
        // Root runs no machine code of another user's, so it compiles its own.
        let cache = state.join("code").join(cairn_sdk::Engine::key());
        if cache.symlink_metadata().is_ok_and(|found| found.uid() == owner.uid()) {
            let _ = fs::remove_dir_all(cache);
        }
        let directories = others.chain([state.to_owned()]).collect();
        Some(Handover { owner, directories, since: SystemTime::now() - CLOCK_TICK })
    }

    /// Enters only the owner's directories and new ones, and follows no link. [`check`] reports what it leaves.
    fn give(&self, file: &File, depth: usize) {
        let Ok(found) = file.metadata() else { return };
        let is_new = found.uid() == 0 && found.created().is_ok_and(|created| created >= self.since);
        if found.is_dir() && (is_new || found.uid() == self.owner.uid()) && depth > 0 {
            let entries = Dir::read_from(file).into_iter().flatten().flatten();
            for entry in entries.filter(|entry| ![c".", c".."].contains(&entry.file_name())) {
                if let Ok(inner) = openat(file, entry.file_name(), OPEN, Mode::empty()) {
                    self.give(&inner.into(), depth - 1);
                }
            }
        }
        if is_new {
            let _ = fchown(file, Some(self.owner.uid()), Some(self.owner.gid()));
        }
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        // The owner may have replaced a directory with a link meanwhile, but those in the settings may be links too.
        let opened = self.directories.iter().filter_map(|path| {
            let is_roots = path.symlink_metadata().ok()?.uid() == 0;
            let flags = if is_roots { OPEN - OFlags::NOFOLLOW } else { OPEN };
            rustix::fs::open(path, flags, Mode::empty()).ok()
        });
        opened.for_each(|directory| self.give(&directory.into(), DEPTH_MAX));
    }
}

fn foreign_owner(state: &Path) -> Option<Metadata> {
    state.metadata().ok().filter(|owner| owner.uid() != 0 && !cairn_store::is_locked(state))
}

/// Fails if root's private files keep the owner of a state directory from using it, as after `kill -9`.
pub(super) fn check(state: &Path) -> Result<(), Failure> {
    let Some(owner) = foreign_owner(state) else { return Ok(()) };
    let Some(file) = NEEDED.iter().find_map(|name| private_to_root(state.join(name), DEPTH_MAX))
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

fn private_to_root(path: PathBuf, depth: usize) -> Option<PathBuf> {
    let found = path.symlink_metadata().ok()?;
    if found.uid() == 0 && found.mode() & 0o066 == 0 {
        return Some(path);
    }
    let mut entries = fs::read_dir(path).ok().filter(|_| found.is_dir() && depth > 0)?.flatten();
    entries.find_map(|entry| private_to_root(entry.path(), depth - 1))
}
