//! Free space on the state directory's disk. Writers stop and report an error before it runs out.
//!
//! | free space | writes allowed |
//! |---|---|
//! | 8 MiB or more | all |
//! | 1 MiB or more | records from peers and operators, and consumer cursors |
//! | less | the live version's files for games; other writes wait for space, and reads continue |
//!
//! Startup must write a little before the agent can serve. A reserve file holds that much space in case the
//! disk is full by then, and also lends space to the files that games read.

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::Store;
use crate::dir::StateDir;
use crate::error::StoreError;

/// Free space that clients' events and versions must leave for control-plane records.
const CLIENT_HEADROOM_BYTES: u64 = 8 << 20;
/// Free space that every write must leave, because the database needs some to commit.
const WRITE_HEADROOM_BYTES: u64 = 1 << 20;
/// Size of the reserve file, which allows a start on a full disk.
const RESERVE_BYTES: u64 = 1 << 20;
/// Space released from the reserve at a time: enough for the files that games read for one channel.
const RELEASE_BYTES: u64 = 64 << 10;

const RESERVE: &str = "reserve";

fn free_bytes(state: &Path) -> u64 {
    match statvfs(state) {
        // Some file systems report no statistics.
        Ok(disk) if disk.f_blocks > 0 => disk.f_bavail.saturating_mul(disk.f_frsize),
        _ => u64::MAX,
    }
}

/// Returns whether there is space for data that could also stay in memory.
pub(super) fn has_spare_space(state: &Path) -> bool {
    free_bytes(state) >= 2 * CLIENT_HEADROOM_BYTES
}

/// Deletes the reserve file if the disk is full. Call it at startup, before any write.
pub fn release_reserve(state: &Path) {
    if free_bytes(state) < WRITE_HEADROOM_BYTES {
        // The file is already gone at the second start on a full disk.
        let _ = std::fs::remove_file(state.join(RESERVE));
    }
}

impl StateDir {
    fn require_free(&self, needed_bytes: u64) -> Result<(), StoreError> {
        let free_bytes = free_bytes(self.root());
        if free_bytes >= needed_bytes {
            return Ok(());
        }
        Err(StoreError::Full { dir: self.root().to_owned(), free_bytes, needed_bytes })
    }

    pub(super) fn check_write_space(&self, bytes: usize) -> Result<(), StoreError> {
        self.require_free(WRITE_HEADROOM_BYTES + bytes as u64)
    }

    /// Allocates the reserve file, if there is enough free space.
    pub(super) fn ensure_reserve(&self) -> Result<(), StoreError> {
        let path = self.path(RESERVE);
        let kept_bytes = std::fs::metadata(&path).map_or(0, |file| file.len());
        if kept_bytes < RESERVE_BYTES
            && self.require_free(CLIENT_HEADROOM_BYTES + RESERVE_BYTES).is_ok()
        {
            let file =
                OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path);
            let file = file.map_err(StoreError::io("create", &path))?;
            // A file system that cannot do this has no reserve.
            let _ = fallocate(&file, FallocateFlags::empty(), 0, RESERVE_BYTES);
        }
        Ok(())
    }

    /// Runs a write that cannot wait. If the disk is full, shrinks the reserve and retries once.
    pub fn write_urgent(
        &self,
        write: impl Fn() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        match write() {
            Err(error) if error.is_full() && self.shrink_reserve() => write(),
            done => done,
        }
    }

    fn shrink_reserve(&self) -> bool {
        let result = OpenOptions::new().write(true).open(self.path(RESERVE)).and_then(|reserve| {
            let left = reserve.metadata()?.len().checked_sub(RELEASE_BYTES);
            left.map(|left| reserve.set_len(left)).transpose()
        });
        matches!(result, Ok(Some(())))
    }
}

impl Store {
    /// Fails with [`StoreError::Full`] or [`StoreError::Hung`] unless a client's event or version can be stored.
    pub fn check_space(&self, bytes: usize) -> Result<(), StoreError> {
        self.inner.dir.require_free(CLIENT_HEADROOM_BYTES + bytes as u64)?;
        self.check_progress()
    }

    /// Fails with [`StoreError::Full`] unless there is space for a small record, such as a directive or
    /// cursor.
    pub fn check_record_space(&self) -> Result<(), StoreError> {
        self.inner.dir.check_write_space(0)
    }
}
