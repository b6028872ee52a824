//! The errors of a trust directory.

use std::io;
use std::path::{Path, PathBuf};

/// Why a trust directory cannot be used. Nothing was changed, but files that were written before
/// the failing one stay.
#[derive(Debug, thiserror::Error)]
pub enum TrustDirError {
    /// A file is missing, unreadable or cannot be written.
    #[error("{}: {reason}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// The system's words.
        reason: String,
    },
    /// A file does not hold what it should.
    #[error("{}: {reason}", path.display())]
    Content {
        /// Which.
        path: PathBuf,
        /// What is wrong, without a byte of a key.
        reason: String,
    },
    /// A secret that others on this machine can read.
    #[error("{} {}: others can read this secret key", path.display(), permissions.found)]
    Exposed {
        /// Which.
        path: PathBuf,
        /// Its permissions.
        permissions: cairn_platform::BadPermissions,
    },
    /// The directory for new keys has something in it.
    #[error("{} is not empty", path.display())]
    NotEmpty {
        /// Which.
        path: PathBuf,
    },
    /// The file for a new key is there already.
    #[error("{} already exists", path.display())]
    Exists {
        /// Which.
        path: PathBuf,
    },
    /// Nothing may be written there, as in a secret that Kubernetes mounts.
    #[error("{} is read-only", path.display())]
    ReadOnly {
        /// Which directory.
        path: PathBuf,
    },
    /// Another process changes the directory at this moment.
    #[error("{} is being changed by another process", path.display())]
    Busy {
        /// Which.
        path: PathBuf,
    },
    /// A root key that is needed lies elsewhere: offline, as it should.
    #[error("{} does not hold the secret key of {whose}", path.display())]
    NoRoot {
        /// The directory that was searched.
        path: PathBuf,
        /// The root that has to sign, and how to recognise it.
        whose: String,
    },
}

impl TrustDirError {
    /// What to do about it.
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
                "choose another name: keys are never overwritten".to_owned()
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
