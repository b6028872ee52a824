//! Store errors.

use std::io::ErrorKind;
use std::path::PathBuf;

use cairn_merkle::Digest;
use thiserror::Error;

/// The state directory failed, or holds what it must not.
#[derive(Debug, Error)]
pub enum StoreError {
    /// Another process holds the directory. Nothing was touched.
    #[error("{} is in use by process {pid}", dir.display())]
    Locked {
        /// The state directory.
        dir: PathBuf,
        /// Who holds it, as it wrote itself down: `unknown` while it is just starting.
        pid: String,
    },
    /// Somebody else may read or write what only this user may. Nothing was touched.
    #[error("{} has mode {actual:04o}, expected {expected:04o}", path.display())]
    Mode {
        /// The file or directory.
        path: PathBuf,
        /// What it has.
        actual: u32,
        /// What it must have.
        expected: u32,
    },
    /// A system call failed.
    #[error("cannot {what} {}", path.display())]
    Io {
        /// The attempted action, as a verb.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The disk is full. Nothing was written.
    #[error(
        "{} has {free_bytes} bytes left on its disk, {wanted_bytes} are needed", dir.display()
    )]
    Full {
        /// The state directory.
        dir: PathBuf,
        /// What is free.
        free_bytes: u64,
        /// What must be.
        wanted_bytes: u64,
    },
    /// The database failed.
    #[error("database: cannot {what}")]
    Database {
        /// The attempted action, as a verb.
        what: &'static str,
        /// Why.
        #[source]
        source: Box<redb::Error>,
    },
    /// The directory was written by another version of this program. Nothing was touched.
    #[error("{} has format {actual}, but this binary supports {expected}", dir.display())]
    Format {
        /// The state directory.
        dir: PathBuf,
        /// What is there.
        actual: u16,
        /// What this program reads.
        expected: u16,
    },
    /// The directory belongs to another key. Nothing was touched.
    #[error(
        "{} was written by node {stored}, but its key file belongs to node {key}",
        dir.display()
    )]
    OtherKey {
        /// The state directory.
        dir: PathBuf,
        /// The node on record.
        stored: String,
        /// The node whose key it is.
        key: String,
    },
    /// The key in the directory was given up, and a new one is to be drawn. Nothing was touched.
    #[error("the key of node {key} in {} was retired", dir.display())]
    Retired {
        /// The state directory.
        dir: PathBuf,
        /// The node whose key it is.
        key: String,
    },
    /// A later release wrote this record. Nothing was touched.
    #[error(
        "record {key} of table {table} has format {format}, which is newer than this binary \
         supports"
    )]
    Newer {
        /// Table.
        table: &'static str,
        /// Key.
        key: String,
        /// Its format.
        format: u8,
    },
    /// A stored record does not decode: the disk changed it. It is not used.
    #[error("record {key} of table {table} is corrupt: {reason}")]
    Damaged {
        /// Table.
        table: &'static str,
        /// Key.
        key: String,
        /// What does not hold.
        reason: String,
    },
    /// A file's bytes are not what its name says: the disk changed them. It was set aside.
    #[error("file {expected} is corrupt: its content has digest {actual}")]
    BlobDamaged {
        /// The digest that its name promises.
        expected: Digest,
        /// The digest of what is in it.
        actual: Digest,
    },
    /// The start counter ran out after four billion starts.
    #[error("{} was started {starts} times, the maximum of its 32-bit counter", dir.display())]
    Starts {
        /// The state directory.
        dir: PathBuf,
        /// Starts so far.
        starts: u32,
    },
    /// The writer stopped after a failed write; what was queued behind it is not durable.
    #[error("the writer stopped: {reason}")]
    Stopped {
        /// Why.
        reason: String,
    },
}

impl StoreError {
    /// What to do now.
    pub fn hint(&self) -> Option<String> {
        match self {
            StoreError::Locked { dir, pid } => Some(format!(
                "stop process {pid}, or give this agent its own directory with --state; two \
                 agents cannot share {}",
                dir.display()
            )),
            StoreError::Mode { path, expected, .. } => {
                Some(format!("chmod {expected:04o} {}", path.display()))
            }
            StoreError::Format { actual, expected, .. } => Some(if actual > expected {
                "a newer cairn wrote this directory: run that version, or start with an empty \
                 directory and resynchronize from peers"
                    .to_owned()
            } else {
                "start with an empty directory: the agent resynchronizes from its peers".to_owned()
            }),
            StoreError::Newer { .. } => {
                Some("a newer cairn wrote this directory: run that version".to_owned())
            }
            StoreError::OtherKey { .. } | StoreError::Damaged { .. } => Some(
                "move the directory away and start with an empty one: the agent resynchronizes \
                 from its peers; events that only this node had are lost"
                    .to_owned(),
            ),
            StoreError::Starts { .. } => {
                Some("move the directory away: the node generates a new key".to_owned())
            }
            StoreError::Stopped { .. } | StoreError::Retired { .. } => {
                Some("restart the agent: it recovers from what is on disk".to_owned())
            }
            StoreError::Full { .. } => Some(
                "free space on that disk: paused writes resume automatically, and reads are \
                 unaffected"
                    .to_owned(),
            ),
            StoreError::Io { .. }
            | StoreError::Database { .. }
            | StoreError::BlobDamaged { .. } => None,
        }
    }

    /// Whether there was no space for it.
    pub fn is_full(&self) -> bool {
        let source = match self {
            StoreError::Full { .. } => return true,
            StoreError::Io { source, .. } => source,
            StoreError::Database { source, .. } => match &**source {
                redb::Error::Io(source) => source,
                _ => return false,
            },
            _ => return false,
        };
        matches!(source.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
    }

    /// Whether the disk changed what is in the database.
    pub(super) fn is_damage(&self) -> bool {
        match self {
            StoreError::Damaged { .. } => true,
            StoreError::Database { source, .. } => match &**source {
                redb::Error::Corrupted(_) => true,
                redb::Error::Io(source) => source.kind() == ErrorKind::InvalidData,
                _ => false,
            },
            _ => false,
        }
    }

    /// Wraps an I/O error with the operation and the path, for `map_err`.
    pub fn io(
        what: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(std::io::Error) -> StoreError {
        let path = path.into();
        move |source| StoreError::Io { what, path, source }
    }

    pub(crate) fn database<E: Into<redb::Error>>(
        what: &'static str,
    ) -> impl FnOnce(E) -> StoreError {
        move |source| StoreError::Database { what, source: Box::new(source.into()) }
    }
}
