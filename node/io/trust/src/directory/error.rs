//! The errors of a trust directory.

use std::io;
use std::path::{Path, PathBuf};

/// A failed operation on a trust directory. Files written before the failure remain; nothing else is changed.
#[derive(Debug, thiserror::Error)]
pub enum TrustDirError {
    /// A file is missing, unreadable or cannot be written.
    #[error("{}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    /// A file has invalid content.
    #[error("{}: {reason}", path.display())]
    Content {
        path: PathBuf,
        /// Never contains key material.
        reason: String,
    },
    /// A secret key file is readable by other users.
    #[error("{} {}: others can read this secret key", path.display(), permissions.found)]
    Exposed { path: PathBuf, permissions: cairn_platform::BadPermissions },
    /// The directory for new keys is not empty.
    #[error("{} is not empty", path.display())]
    NotEmpty { path: PathBuf },
    /// The file for a new key already exists.
    #[error("{} already exists", path.display())]
    Exists { path: PathBuf },
    /// The directory is read-only, such as a mounted Kubernetes Secret.
    #[error("{} is read-only", path.display())]
    ReadOnly { path: PathBuf },
    /// Another process holds the directory's lock.
    #[error("{} is being changed by another process", path.display())]
    Busy { path: PathBuf },
    /// A required root key was not found. It is normally stored offline.
    #[error("{} does not hold the secret key of {root}", path.display())]
    NoRoot {
        /// The directory that was searched.
        path: PathBuf,
        /// Describes the root key that must sign.
        root: String,
    },
}

impl TrustDirError {
    pub fn hint(&self) -> String {
        match self {
            TrustDirError::File { .. } => {
                "point --keys (CAIRN_KEYS) or --trust (CAIRN_TRUST) at a directory created by \
                 `cairn keys new DIR`"
                    .to_owned()
            }
            TrustDirError::Content { .. } => {
                "restore the file from the original key directory".to_owned()
            }
            TrustDirError::Exposed { permissions, .. } => {
                format!("{} and consider the key leaked", permissions.fix)
            }
            TrustDirError::NotEmpty { .. } => {
                "choose a new directory: keys are never overwritten".to_owned()
            }
            TrustDirError::Exists { .. } => {
                "choose another name: keys are never overwritten. `keys add --public FILE` lists an existing key".to_owned()
            }
            TrustDirError::ReadOnly { .. } => {
                "make the change in the directory that it was copied from".into()
            }
            TrustDirError::Busy { .. } => "retry the command".to_owned(),
            TrustDirError::NoRoot { .. } => {
                "retrieve the root key from its storage and pass its file with --root FILE"
                    .to_owned()
            }
        }
    }
}

pub(super) fn file(path: &Path, error: &io::Error) -> TrustDirError {
    TrustDirError::File { path: path.to_owned(), reason: error.to_string() }
}

pub(super) fn content(path: &Path, reason: &dyn std::fmt::Display) -> TrustDirError {
    TrustDirError::Content { path: path.to_owned(), reason: reason.to_string() }
}
