//! The operating system services of the command line that `std` has no portable form for: private files,
//! file identity and ownership, directory locks, and terminals.
//!
//! `unix.rs` and `windows/` export the same functions, so callers need no `cfg`. The agent's crates are not
//! built for Windows, and call Unix directly.
//!
//! This crate is internal to Cairn: its API can change in any release.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::path::{MAIN_SEPARATOR, Path};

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
