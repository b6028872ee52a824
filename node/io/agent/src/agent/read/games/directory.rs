//! The parts of a state or shared directory that belong to no channel: subdirectories, modes, sockets, the
//! heartbeat, and the files that describe the agent.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use cairn_sdk::agent::{Beat, beat_path};
use cairn_sdk::report::{socket_path, with_address};
use cairn_store::StoreError;
use cairn_types::text::with_sources;
use tokio::sync::mpsc;

use super::file::{DIR_MODE, FILE_MODE, overwrite, replace};
use super::lock;

/// The permissions for which SDKs refuse a file. Other changes of a mode are left to the operator.
const FOREIGN_WRITE: u32 = 0o022;
const SETGID: u32 = 0o2000;

/// A directory that games read. All methods block on its disk.
pub(super) struct Directory {
    pub(super) root: PathBuf,
    pub(super) is_shared: bool,
    contents: Mutex<Contents>,
}

#[derive(Default)]
struct Contents {
    /// Each with whether this process has written it.
    entries: Vec<(PathBuf, Entry, bool)>,
    has_failed: bool,
}

/// A file that is created again whenever it is missing.
pub(super) enum Entry {
    Text(String),
    Socket { mode: u32, listener: mpsc::UnboundedSender<UnixListener> },
}

impl Directory {
    pub(super) fn new(root: PathBuf, is_shared: bool) -> Directory {
        Directory { root, is_shared, contents: Mutex::default() }
    }

    /// Keeps an entry from now on. Unless it `is_written`, it replaces the file of the previous process.
    pub(super) fn keep(&self, path: PathBuf, entry: Entry, is_written: bool) {
        let contents = &mut *lock(&self.contents);
        contents.entries.push((path, entry, is_written));
        self.write(contents);
    }

    /// Takes no lock, so that a heartbeat that hangs blocks no change.
    pub(super) fn write_beat(&self, beat: &Beat) -> Result<(), StoreError> {
        overwrite(&beat_path(&self.root), &beat.encode(), self.mode(FILE_MODE))
    }

    /// Restores all but the heartbeat. Returns `false` if a write failed or a mode was wrong, which
    /// casts doubt on the channels' files too.
    ///
    /// # Errors
    /// If a directory or its mode cannot be restored.
    pub(super) fn restore(&self) -> Result<bool, StoreError> {
        let contents = &mut *lock(&self.contents);
        let was_safe = self.restore_layout();
        self.write(contents);
        Ok(was_safe? && !contents.has_failed)
    }

    fn mode(&self, shared: u32) -> u32 {
        if self.is_shared { shared } else { shared & 0o700 }
    }

    fn restore_layout(&self) -> Result<bool, StoreError> {
        let (root, live, images) = (&self.root, self.root.join("live"), self.root.join("images"));
        let recreated: &[&PathBuf] =
            if self.is_shared { &[root, &live, &images] } else { &[&live, &images] };
        for dir in recreated.iter().filter(|dir| !dir.is_dir()) {
            // A state directory that is gone has lost its lock and key, and must not reappear.
            let created = fs::DirBuilder::new().recursive(self.is_shared).create(dir);
            created
                .and_then(|()| {
                    fs::set_permissions(dir, Permissions::from_mode(self.mode(DIR_MODE)))
                })
                .map_err(StoreError::io("create", dir))?;
        }
        // The next start recognizes Kubernetes' `fsGroup` by the mode of the state directory.
        let has_fs_group =
            !self.is_shared && root.metadata().is_ok_and(|found| found.mode() & SETGID != 0);
        let mut was_safe = has_fs_group || protect(root)?;
        for dir in [&live, &images] {
            was_safe &= protect(dir)?;
            for entry in fs::read_dir(dir).map_err(StoreError::io("list", dir))?.flatten() {
                if entry.file_type().is_ok_and(|kind| kind.is_file()) {
                    // Another user's file is probably none of Cairn's. If it is, the games report it.
                    was_safe &= protect(&entry.path()).unwrap_or(true);
                }
            }
        }
        Ok(was_safe)
    }

    /// A failure is only logged: games load rules without these files, and a full disk must not stop a rollback.
    fn write(&self, Contents { entries, has_failed }: &mut Contents) {
        let mode = self.mode(FILE_MODE);
        let mut result = Ok(());
        for (path, entry, is_written) in entries {
            if *is_written && path.exists() {
                continue;
            }
            let written = match entry {
                Entry::Text(text) => replace(path, text.as_bytes(), mode),
                // The agent is stopping.
                Entry::Socket { listener, .. } if listener.is_closed() => Ok(()),
                Entry::Socket { mode, listener } => self
                    .bind(path, *mode)
                    .map(|bound| drop(listener.send(bound)))
                    .map_err(StoreError::io("listen on", &*path)),
            };
            *is_written = written.is_ok();
            result = result.and(written);
        }
        if !std::mem::replace(has_failed, result.is_err())
            && let Err(error) = result
        {
            let reason = with_sources(&error);
            tracing::warn!(reason, "cannot write a file or socket for local games; retrying");
        }
    }

    fn bind(&self, path: &Path, mode: u32) -> io::Result<UnixListener> {
        ignore_missing(fs::remove_file(path))?;
        let listener = match path == socket_path(&self.root) {
            true => with_address(&self.root, |address| UnixListener::bind(address)),
            false => UnixListener::bind(path),
        }?;
        listener.set_nonblocking(true)?;
        fs::set_permissions(path, Permissions::from_mode(mode))?;
        Ok(listener)
    }
}

/// Removes the write permission of other users. Returns whether they had none.
fn protect(path: &Path) -> Result<bool, StoreError> {
    let mode = path.metadata().map_or(0, |found| found.mode() & 0o7777);
    let is_safe = mode & FOREIGN_WRITE == 0;
    if !is_safe {
        ignore_missing(fs::set_permissions(path, Permissions::from_mode(mode & !FOREIGN_WRITE)))
            .map_err(StoreError::io("change the mode of", path))?;
    }
    Ok(is_safe)
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
