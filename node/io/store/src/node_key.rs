//! `origin.key`: the secret key that identifies this node.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::UNIX_EPOCH;

use cairn_bundle::key::SecretKey;
use cairn_trust::identity::Identity;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::{StateDir, StoreError};

/// An error loading the node key. The state directory is unchanged.
#[derive(Debug, Error)]
pub enum IdentityError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{} is not a valid node key: {reason}", path.display())]
    Malformed { path: std::path::PathBuf, reason: String },
}

/// Returns the wall time at which the node key was written, or 0 if that is unknown.
pub fn created_ms(dir: &StateDir) -> u64 {
    let modified = dir.path("origin.key").metadata().and_then(|key| key.modified()).ok();
    let since_epoch = modified.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    since_epoch.map_or(0, |time| time.as_millis() as u64)
}

/// Loads the node key from `dir`, or generates and persists one if there is none.
pub fn load_or_create(dir: &StateDir) -> Result<Identity, IdentityError> {
    if let Some(identity) = load(dir.root())? {
        return Ok(identity);
    }
    let secret = SecretKey::from_seed(rand::random());
    dir.write_durable(&dir.path("origin.key"), secret.to_file().as_bytes())?;
    Ok(Identity::new(secret))
}

pub(crate) fn load(root: &Path) -> Result<Option<Identity>, IdentityError> {
    let path = root.join("origin.key");
    let text = match fs::read_to_string(&path) {
        Ok(text) => Zeroizing::new(text),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            return Err(malformed(&path, &error));
        }
        Err(source) => return Err(StoreError::Io { action: "read", path, source }.into()),
    };
    let secret = SecretKey::from_file(&text).map_err(|error| malformed(&path, &error))?;
    Ok(Some(Identity::new(secret)))
}

fn malformed(path: &Path, error: &dyn std::fmt::Display) -> IdentityError {
    IdentityError::Malformed { path: path.to_owned(), reason: error.to_string() }
}
