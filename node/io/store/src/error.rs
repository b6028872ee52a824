//! Store errors.

use std::io::ErrorKind;
use std::path::PathBuf;

use cairn_merkle::Digest;
use thiserror::Error;

/// An I/O failure or invalid content in the state directory.
#[derive(Debug, Error)]
pub enum StoreError {
    /// Another process holds the directory. Nothing was touched.
    #[error("{} is in use by process {pid}", dir.display())]
    Locked {
        dir: PathBuf,
        /// The pid in the lock file; `unknown` while the holder is starting.
        pid: String,
    },
    /// The permissions give other users access. Nothing was touched.
    #[error("{} has mode {actual:04o}, expected {expected:04o}", path.display())]
    Mode { path: PathBuf, actual: u32, expected: u32 },
    /// A system call failed.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// The attempted action, as a verb.
        action: &'static str,
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The disk is full. Nothing was written.
    #[error(
        "{} has {free_bytes} bytes left on its disk, {needed_bytes} are needed", dir.display()
    )]
    Full { dir: PathBuf, free_bytes: u64, needed_bytes: u64 },
    /// The disk does not complete writes. Those that have begun may still take effect.
    #[error("writes to the disk of {} do not complete", dir.display())]
    Hung { dir: PathBuf },
    #[error("database: cannot {action}")]
    Database {
        /// The attempted action, as a verb.
        action: &'static str,
        #[source]
        source: Box<redb::Error>,
    },
    /// The directory was written by another version of this program. Nothing was touched.
    #[error("{} has format {actual}, but this binary supports {expected}", dir.display())]
    Format { dir: PathBuf, actual: u16, expected: u16 },
    /// The directory belongs to another key. Nothing was touched.
    #[error(
        "{} was written by node {stored}, but its key file belongs to node {key}",
        dir.display()
    )]
    OtherKey {
        dir: PathBuf,
        /// The node id in the database.
        stored: String,
        /// The node id of the key file.
        key: String,
    },
    /// The node key was retired, and a new one must be generated. Nothing was touched.
    #[error("the key of node {key} in {} was retired", dir.display())]
    Retired {
        dir: PathBuf,
        /// The node id of the retired key.
        key: String,
    },
    /// A later release wrote this record. Nothing was touched.
    #[error(
        "record {key} of table {table} has format {format}, which is newer than this binary \
         supports"
    )]
    Newer { table: &'static str, key: String, format: u8 },
    /// A stored record is corrupt, and is not used.
    #[error("record {key} of table {table} is corrupt: {reason}")]
    Damaged { table: &'static str, key: String, reason: String },
    /// Keys that were to be stored cannot be read back from the swap file. Nothing was written.
    #[error("cannot read downloaded event keys back from the disk")]
    Unswapped,
    /// A file's content does not match its digest. The file was removed.
    #[error("file {expected} is corrupt: its content has digest {actual}")]
    BlobDamaged {
        /// The digest in the file name.
        expected: Digest,
        /// The digest of the content.
        actual: Digest,
    },
    /// The start counter ran out after four billion starts.
    #[error("{} was started {starts} times, the maximum of its 32-bit counter", dir.display())]
    Starts {
        dir: PathBuf,
        /// Starts so far.
        starts: u32,
    },
    /// The writer stopped after a failed write; writes queued behind it are not durable.
    #[error("the writer stopped: {reason}")]
    Stopped { reason: String },
}

impl StoreError {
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
            StoreError::Stopped { .. } | StoreError::Retired { .. } | StoreError::Unswapped => {
                Some("restart the agent: it recovers from what is on disk".to_owned())
            }
            StoreError::Full { .. } => Some(
                "free space on that disk: paused writes resume automatically, and reads are \
                 unaffected"
                    .to_owned(),
            ),
            StoreError::Hung { .. } => Some(
                "check that disk: writes resume automatically, and reads are unaffected".to_owned(),
            ),
            StoreError::Io { action: "replay", .. } => Some(
                "restore that file: it holds the last events and cursors from before a crash; to \
                 start without them, replace it with an empty file of mode 0600"
                    .to_owned(),
            ),
            StoreError::Io { .. }
            | StoreError::Database { .. }
            | StoreError::BlobDamaged { .. } => None,
        }
    }

    /// Returns whether the cause is a full disk or an exceeded quota.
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

    pub(super) fn is_corruption(&self) -> bool {
        match self {
            StoreError::Damaged { .. } => true,
            StoreError::Database { source, .. } => match &**source {
                redb::Error::Corrupted(_) => true,
                redb::Error::Io(source) => {
                    matches!(source.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
                }
                _ => false,
            },
            _ => false,
        }
    }

    /// Wraps an I/O error with the operation and the path, for `map_err`.
    pub fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(std::io::Error) -> StoreError {
        let path = path.into();
        move |source| StoreError::Io { action, path, source }
    }

    pub(crate) fn database<E: Into<redb::Error>>(
        action: &'static str,
    ) -> impl FnOnce(E) -> StoreError {
        move |source| StoreError::Database { action, source: Box::new(source.into()) }
    }
}
