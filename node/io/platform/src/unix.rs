//! Linux and macOS.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;

use rustix::fs::{StatVfsMountFlags, statvfs};
use rustix::process::geteuid;

use crate::BadPermissions;

/// Creates a file of mode 0600 for writing. It must not exist.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

/// Creates a directory and its parents with mode 0700. Existing ones are unchanged.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Checks whether other users can access the secret `file`, which was opened from `path`.
///
/// Kubernetes mounts secrets as owned by root and grants the pod group access (`fsGroup`), so a file that
/// another user owns may be group-readable.
pub fn exposed_secret(file: &File, path: &Path) -> io::Result<Option<BadPermissions>> {
    let meta = file.metadata()?;
    let forbidden = if meta.uid() == geteuid().as_raw() { 0o077 } else { 0o037 };
    Ok((meta.mode() & forbidden != 0).then(|| bad_mode(&meta, "600", path)))
}

/// Whether other users can replace the files of a directory.
pub fn exposed_dir(path: &Path) -> io::Result<Option<BadPermissions>> {
    let meta = fs::metadata(path)?;
    // A Kubernetes secret always has mode 1777, and is mounted read-only.
    let is_read_only =
        statvfs(path).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY));
    Ok((meta.mode() & 0o022 != 0 && !is_read_only).then(|| bad_mode(&meta, "go-w", path)))
}

fn bad_mode(meta: &Metadata, mode: &str, path: &Path) -> BadPermissions {
    BadPermissions {
        found: format!("has mode {:04o}", meta.mode() & 0o777),
        fix: format!("chmod {mode} {}", path.display()),
    }
}

/// Whether a file is marked read-only.
pub fn read_only(meta: &Metadata) -> Option<BadPermissions> {
    meta.permissions().readonly().then(|| BadPermissions {
        found: format!("is read-only, mode {:03o}", meta.mode() & 0o777),
        fix: "chmod u+w".to_owned(),
    })
}

/// Copies a replaced file's owner to its replacement. Set permissions afterwards: `chown` clears bits.
///
/// # Errors
/// The message is a phrase that follows the file's name.
pub fn copy_owner(old: &Metadata, new: &File) -> io::Result<()> {
    let (user, group) = (old.uid(), old.gid());
    if new.metadata().is_ok_and(|created| (created.uid(), created.gid()) == (user, group)) {
        return Ok(());
    }
    fchown(new, Some(user), Some(group)).map_err(|error| {
        let message = format!("belongs to {user}:{group}, which cannot be kept: {error}");
        io::Error::new(error.kind(), message)
    })
}

/// The number of hard links to a file.
pub fn link_count(path: &Path) -> io::Result<u64> {
    Ok(fs::metadata(path)?.nlink())
}

/// The device and inode of the file or directory that a path resolves to.
pub fn file_id(path: &Path) -> io::Result<(u64, u64)> {
    fs::metadata(path).map(|meta| (meta.dev(), meta.ino()))
}

/// Flushes a directory's entries to disk.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Atomically renames a file over another, which other processes may be reading.
pub(crate) fn rename_over(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

/// Holds a directory's advisory lock until the result is dropped. Returns `None` if it is already locked.
pub fn try_lock_dir(path: &Path) -> io::Result<Option<File>> {
    let dir = File::open(path)?;
    match dir.try_lock() {
        Err(TryLockError::WouldBlock) => Ok(None),
        // On a file system without locks, replacement is still atomic and concurrent changes are rare.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(Some(dir)),
    }
}

/// Returns the user name from the environment, or else the UID.
pub fn user_name() -> String {
    let from_env = |name| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
    let name = ["USER", "LOGNAME"].into_iter().find_map(from_env);
    name.unwrap_or_else(|| format!("uid {}", geteuid().as_raw()))
}

/// The columns and rows of the terminal on stdout.
pub fn terminal_size() -> Option<(usize, usize)> {
    let size = rustix::termios::tcgetwinsize(io::stdout()).ok()?;
    (size.ws_col > 0).then_some((size.ws_col.into(), size.ws_row.into()))
}

/// Delivers each key on stdin at once and without an echo, until the result is dropped. Returns `None` unless this
/// process is in the foreground of that terminal.
pub fn read_keys() -> Option<impl Sized> {
    use rustix::termios::{self, LocalModes, OptionalActions, SpecialCodeIndex, Termios};

    struct Restore(Termios);
    impl Drop for Restore {
        fn drop(&mut self) {
            let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
        }
    }

    (termios::tcgetpgrp(io::stdin()).ok()? == rustix::process::getpgrp()).then_some(())?;
    let earlier = termios::tcgetattr(io::stdin()).ok()?;
    let mut keys = earlier.clone();
    keys.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
    keys.special_codes[SpecialCodeIndex::VMIN] = 1;
    termios::tcsetattr(io::stdin(), OptionalActions::Now, &keys).ok()?;
    Some(Restore(earlier))
}

/// Ends the process as an unhandled Ctrl-C would. After a plain exit, a calling script would continue.
#[allow(unsafe_code, reason = "std cannot restore a signal's default action")]
pub fn exit_interrupted() -> ! {
    // SAFETY: Both calls take plain integers, and the default action runs no code of this process.
    unsafe {
        libc::signal(libc::SIGINT, libc::SIG_DFL);
        libc::raise(libc::SIGINT);
    }
    std::process::exit(130)
}

/// Makes all threads share one arena of glibc's allocator, unless `MALLOC_ARENA_MAX` says otherwise. Each further
/// arena keeps its own free memory. Call it before any thread starts.
pub fn share_allocator_arena() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
        #[allow(unsafe_code, reason = "no safe wrapper exists")]
        // SAFETY: It only sets a limit, and takes no pointer.
        unsafe {
            libc::mallopt(libc::M_ARENA_MAX, 1);
        }
    }
}

/// Runs the body of `main`. Unix needs no preparation.
pub fn run_main<T: Send + 'static>(main: fn() -> T) -> T {
    main()
}
