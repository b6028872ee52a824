//! The directory of a `dev` fleet: a temporary one, or the one that `--state` keeps over restarts.
//!
//! ```text
//! dev.lock       locked while `dev` runs; also marks the directory as one of `dev`
//! api            the first node's API address, for a start without `--api`
//! keys/          the trust directory
//! coordinator/   versions and channels
//! node-N/        each node's state directory and socket
//! ```

use std::fs::{self, File, TryLockError};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_client::keys;
use cairn_coordinator::embedded::Embedded;
use cairn_platform::{Readers, Replacement};
use cairn_trust::directory;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use tempfile::TempDir;

const LOCK: &str = "dev.lock";
const API: &str = "api";
const CHOOSE_ANOTHER: &str = "pass a new or empty directory to --state";

/// A directory owned exclusively by this process.
pub(super) enum Home {
    Temporary(TempDir),
    /// The system releases the lock when the process ends, also after a crash.
    Persistent {
        path: PathBuf,
        _lock: File,
    },
}

impl Home {
    pub(super) fn temporary() -> Result<Home, Failure> {
        let dir = tempfile::Builder::new().prefix("cairn-dev-").tempdir();
        dir.map(Home::Temporary).map_err(|error| {
            Failure::internal(format!("cannot create a temporary directory: {error}"))
                .hint("set TMPDIR to a writable directory")
        })
    }

    /// Creates or reopens `state`, and locks it. A directory that is refused is left unchanged.
    pub(super) fn persistent(state: &Path, rules: &Path) -> Result<Home, Failure> {
        let failed = |error| unusable(state, &error);
        if is_inside(&std::path::absolute(state).map_err(failed)?, rules) {
            let (state, rules) = (state.display(), rules.display());
            return Err(Failure::usage(format!(
                "--state {state} is inside the rule directory {rules}"
            ))
            .hint(
                "choose a directory outside it, so that a `files` block does not publish the keys",
            ));
        }
        fs::create_dir_all(state).map_err(failed)?;
        // Games get this path, and have other working directories.
        let path = state.canonicalize().map_err(failed)?;
        if fs::read_dir(&path).map_err(failed)?.next().is_some() && !path.join(LOCK).exists() {
            let message =
                format!("{} is not empty and was not created by `cairn dev`", path.display());
            return Err(Failure::usage(message).hint(CHOOSE_ANOTHER));
        }
        let lock = File::create(path.join(LOCK)).map_err(failed)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Failure::new(
                Exit::Conflict,
                format!("another `cairn dev` is using {}", path.display()),
            )
            .hint("stop it, or pass another directory to --state"),
            TryLockError::Error(error) => failed(error),
        })?;
        fs::write(path.join(".gitignore"), "*\n").map_err(failed)?;
        Ok(Home::Persistent { path, _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        match self {
            Home::Temporary(dir) => dir.path(),
            Home::Persistent { path, .. } => path,
        }
    }

    /// Returns the trust directory, which the first start creates.
    pub(super) fn keys(&self) -> Result<PathBuf, Failure> {
        let (keys, temp) = (self.path().join("keys"), self.path().join("keys.draft"));
        if keys.exists() {
            return Ok(keys);
        }
        if self.node(1).exists() {
            return Err(Failure::usage(format!(
                "{} is missing, and the nodes trust no other keys",
                keys.display()
            ))
            .hint(format!("restore it, or delete {} to start over", self.path().display())));
        }
        // The rename ensures that an interrupted start leaves all keys or none.
        if temp.exists() {
            fs::remove_dir_all(&temp).map_err(|error| unusable(&temp, &error))?;
        }
        directory::create(&temp).map_err(|error| keys::to_failure(&error))?;
        fs::rename(&temp, &keys).map_err(|error| unusable(&keys, &error))?;
        Ok(keys)
    }

    pub(super) fn coordinator(&self) -> Result<Arc<Embedded>, Failure> {
        match self {
            Home::Temporary(_) => Ok(Embedded::in_memory()),
            Home::Persistent { path, .. } => Embedded::open(&path.join("coordinator"))
                .map_err(|error| Failure::usage(error.to_string()).hint(error.hint())),
        }
    }

    /// The directory of a node, counted from 1.
    pub(super) fn node(&self, number: usize) -> PathBuf {
        self.path().join(format!("node-{number}"))
    }

    /// The first node's API address in the previous run.
    pub(super) fn last_api(&self) -> Option<SocketAddr> {
        let url = fs::read_to_string(self.path().join(API)).ok()?;
        url.trim().strip_prefix("http://")?.parse().ok()
    }

    pub(super) fn save_api(&self, url: &str) -> Result<(), Failure> {
        let path = self.path().join(API);
        Replacement::new(&path, format!("{url}\n").as_bytes(), Readers::Usual)
            .and_then(Replacement::commit)
            .map_err(|error| unusable(&path, &error))
    }

    /// Removes a temporary directory, or unlocks a persistent one.
    pub(super) fn close(self) -> Result<(), Failure> {
        let Home::Temporary(dir) = self else { return Ok(()) };
        let path = dir.path().to_owned();
        dir.close().map_err(|error| {
            Failure::internal(format!("cannot remove {}: {error}", path.display()))
                .hint("remove it by hand; it holds throwaway keys and stores only")
        })
    }
}

/// Whether an absolute path, which need not exist, is `dir` or below it.
fn is_inside(path: &Path, dir: &Path) -> bool {
    let existing = path.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
    existing.zip(dir.canonicalize().ok()).is_some_and(|(path, dir)| path.starts_with(dir))
}

fn unusable(path: &Path, error: &io::Error) -> Failure {
    Failure::usage(format!("cannot use {}: {error}", path.display())).hint(CHOOSE_ANOTHER)
}
