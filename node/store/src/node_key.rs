//! `origin.key`: the secret key that identifies this node.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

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

/// Loads the node key from `dir`, or generates and persists one if there is none.
pub fn load_or_create(dir: &StateDir) -> Result<Identity, IdentityError> {
    let path = dir.path("origin.key");
    let text = match fs::read_to_string(&path) {
        Ok(text) => Some(Zeroizing::new(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            return Err(malformed(&path, &error));
        }
        Err(source) => return Err(StoreError::Io { action: "read", path, source }.into()),
    };
    let secret = match text {
        Some(text) => SecretKey::from_file(&text).map_err(|error| malformed(&path, &error))?,
        None => {
            let secret = SecretKey::from_seed(rand::random());
            dir.write_durable(&path, secret.to_file().as_bytes())?;
            secret
        }
    };
    Ok(Identity::new(secret))
}

fn malformed(path: &Path, error: &dyn std::fmt::Display) -> IdentityError {
    IdentityError::Malformed { path: path.to_owned(), reason: error.to_string() }
}
