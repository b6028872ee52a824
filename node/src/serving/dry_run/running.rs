//! The ports, sockets and locks of the agent that holds a state directory. A restart frees them.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

pub(super) enum Running {
    None,
    /// The process cannot be inspected, as from another container. Whatever is in use is presumed to be its.
    Hidden,
    /// The metadata of the process's open files.
    Visible(Vec<Metadata>),
}

impl Running {
    pub(super) fn find(state: &Path) -> Running {
        match cairn_store::is_locked(state) {
            true => open_files(&state.join("lock")).map_or(Running::Hidden, Running::Visible),
            false => Running::None,
        }
    }

    pub(super) fn has_file(&self, file: &File) -> bool {
        self.holds(|open| file.metadata().is_ok_and(|file| contains(open, &file)))
    }

    pub(super) fn has_port(&self, port: u16) -> bool {
        let suffix = format!(":{port:04X}");
        let is_match = |row: &[&str]| row[1].ends_with(&suffix);
        self.holds(|open| ["tcp", "tcp6"].iter().any(|table| has_row(open, table, 9, is_match)))
    }

    pub(super) fn has_socket(&self, path: &Path) -> bool {
        // The table has the path as it was bound, which may be relative.
        let is_match = |row: &[&str]| {
            let bound = row[7..].join(" ");
            let bound = Path::new(&bound);
            match bound.is_absolute() {
                true => bound.canonicalize().ok() == path.canonicalize().ok(),
                false => bound.file_name() == path.file_name(),
            }
        };
        path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket())
            && self.holds(|open| has_row(open, "unix", 6, is_match))
    }

    fn holds(&self, is_among: impl FnOnce(&[Metadata]) -> bool) -> bool {
        match self {
            Running::None => false,
            Running::Hidden => true,
            Running::Visible(open) => is_among(open),
        }
    }
}

fn open_files(lock: &Path) -> Option<Vec<Metadata>> {
    let pid: u32 = fs::read_to_string(lock).ok()?.trim().parse().ok()?;
    let entries = fs::read_dir(format!("/proc/{pid}/fd")).ok()?;
    let open: Vec<_> = entries.flatten().flat_map(|entry| fs::metadata(entry.path())).collect();
    // In another PID namespace, the number names an unrelated process.
    contains(&open, &lock.metadata().ok()?).then_some(open)
}

fn contains(open: &[Metadata], file: &Metadata) -> bool {
    open.iter().any(|one| (one.dev(), one.ino()) == (file.dev(), file.ino()))
}

/// Returns whether a socket in `open` has a matching row in one of the kernel's socket tables.
fn has_row(
    open: &[Metadata],
    table: &str,
    inode_column: usize,
    is_match: impl Fn(&[&str]) -> bool,
) -> bool {
    let sockets = open.iter().filter(|one| one.file_type().is_socket());
    let inodes: BTreeSet<String> = sockets.map(|one| one.ino().to_string()).collect();
    let table = fs::read(format!("/proc/self/net/{table}")).unwrap_or_default();
    String::from_utf8_lossy(&table).lines().any(|line| {
        let row: Vec<&str> = line.split_whitespace().collect();
        row.get(inode_column).is_some_and(|inode| inodes.contains(*inode)) && is_match(&row)
    })
}
