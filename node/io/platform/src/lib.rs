//! The operating system services of the command line that `std` has no portable form for: private files,
//! atomic writes, file identity and ownership, directory locks, and terminals.
//!
//! `unix.rs` and `windows/` export the same functions, so callers need no `cfg`. The agent's crates are not
//! built for Windows, and call Unix directly.
//!
//! This crate is internal to Cairn: its API can change in any release.

mod replacement;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io::{self, Write as _};
use std::path::{MAIN_SEPARATOR, Path};

pub use replacement::{Readers, Replacement};
#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// Permissions that block an operation, described in the platform's terms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadPermissions {
    /// A phrase that follows the file's name, such as "has mode 0644".
    pub found: String,
    /// The command that corrects the permissions.
    pub fix: String,
}

/// Formats a path with `/` separators, as used by rule files, URIs and CI systems.
#[must_use]
pub fn with_slashes(path: &Path) -> String {
    path.to_string_lossy().replace(MAIN_SEPARATOR, "/")
}

/// Creates a private directory with a `.gitignore` of these patterns, one a line. An existing one is unchanged.
pub fn create_secret_dir(path: &Path, ignored: &str) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    create_private_dir(path)?;
    ignore_in_git(path, ignored)
}

/// Gives a directory a `.gitignore` of these patterns, unless it has one.
pub fn ignore_in_git(dir: &Path, ignored: &str) -> io::Result<()> {
    match create_private_file(&dir.join(".gitignore")) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        file => writeln!(file?, "{ignored}"),
    }
}

/// Returns whether git could stage a file: it is in a work tree, and no `.gitignore` above it has its name, its
/// extension or `*` on a line.
#[must_use]
pub fn is_exposed_to_git(file: &Path) -> bool {
    let Ok(file) = std::path::absolute(file) else { return false };
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let matches = |line: &str| {
        line.trim_start_matches('/') == name
            || line.strip_prefix('*').is_some_and(|end| name.ends_with(end))
    };
    for dir in file.ancestors().skip(1) {
        if std::fs::read_to_string(dir.join(".gitignore"))
            .is_ok_and(|text| text.lines().any(matches))
        {
            return false;
        }
        if dir.join(".git").exists() {
            return true;
        }
    }
    false
}
