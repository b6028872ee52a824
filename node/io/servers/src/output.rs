//! The log files for the output of hooks.
//!
//! A server that a hook starts in the background inherits the hook's output. A pipe would kill it with SIGPIPE
//! once the agent stops reading, so hooks write to files. The server also inherits the file's lock, which sends
//! later hooks to another file, and keeps the server's output out of their failure reasons.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::PathBuf;

use crate::root::{PRIVATE, Root};

/// The size at which a log is emptied.
const BYTES_MAX: u64 = 8 << 20;
const FILES_MAX: usize = 32;
/// With less free space, output is discarded, so that a failed write does not fail a rollback's hook.
const FREE_BYTES_MIN: u64 = 256 << 10;

/// One hook's section of a log file.
pub(crate) struct Log {
    pub(crate) file: File,
    pub(crate) path: PathBuf,
    start: u64,
}

impl Log {
    /// Starts a section in the first file that no process is writing to.
    pub(crate) fn open(home: &Root, heading: &str) -> Option<Log> {
        let disk = rustix::fs::fstatvfs(&home.dir).ok()?;
        if disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < FREE_BYTES_MIN {
            return None;
        }
        names().find_map(|name| {
            let mut file = open(home, &name).filter(|file| file.try_lock().is_ok())?;
            writeln!(file, "== {heading}").ok()?;
            Some(Log { start: file.metadata().ok()?.len(), file, path: home.path.join(name) })
        })
    }

    /// Returns the end of the section.
    pub(crate) fn tail(&self, bytes_max: usize) -> Vec<u8> {
        let end = self.file.metadata().map_or(0, |found| found.len());
        // The file may have been emptied meanwhile.
        let start = if end < self.start { 0 } else { self.start };
        let (from, mut bytes) =
            (start.max(end.saturating_sub(bytes_max as u64)), vec![0; bytes_max]);
        let count = self.file.read_at(&mut bytes, from).unwrap_or(0);
        bytes.truncate(count);
        bytes
    }
}

/// Empties the logs that background processes have filled.
pub(crate) fn trim_all(home: &Root) {
    let existing = names().filter(|name| home.open_file(name).is_ok());
    existing.filter_map(|name| open(home, &name)).for_each(|file| trim(&file));
}

pub(crate) fn trim(file: &File) {
    if file.metadata().is_ok_and(|found| found.len() > BYTES_MAX)
        && let Err(error) = file.set_len(0)
    {
        tracing::warn!(%error, "cannot empty a hook's log");
    }
}

fn names() -> impl Iterator<Item = String> {
    (1..=FILES_MAX).map(|number| format!("{PRIVATE}/logs/hooks-{number}.log"))
}

/// Skips a hard link, whose other name may be outside the directory.
fn open(home: &Root, name: &str) -> Option<File> {
    home.open_private(name)
        .ok()
        .filter(|file| file.metadata().is_ok_and(|found| found.nlink() == 1))
}
