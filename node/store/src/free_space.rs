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

/// What callers' events and versions leave to the records of the whole fleet.
const CALLERS_LEAVE_BYTES: u64 = 8 << 20;
/// What is never written to: the database needs some of it to end a transaction.
const WRITES_LEAVE_BYTES: u64 = 1 << 20;
/// For a start on a full disk.
const RESERVE_BYTES: u64 = 1 << 20;
/// What the reserve lends at a time: enough for all that games read of a channel.
const LENT_BYTES: u64 = 64 << 10;

const RESERVE: &str = "reserve";

fn free_bytes(state: &Path) -> u64 {
    match statvfs(state) {
        // Some file systems say nothing about themselves.
        Ok(disk) if disk.f_blocks > 0 => disk.f_bavail.saturating_mul(disk.f_frsize),
        _ => u64::MAX,
    }
}

/// Whether there is room for what could stay in memory as well.
pub(super) fn has_spare_room(state: &Path) -> bool {
    free_bytes(state) >= 2 * CALLERS_LEAVE_BYTES
}

/// Before anything is written at a start: gives up the reserve of a state directory whose disk is full.
pub fn make_room(state: &Path) {
    if free_bytes(state) < WRITES_LEAVE_BYTES {
        // None is there at the second start on a full disk.
        let _ = std::fs::remove_file(state.join(RESERVE));
    }
}

impl StateDir {
    fn check_room(&self, wanted_bytes: u64) -> Result<(), StoreError> {
        let free_bytes = free_bytes(self.root());
        if free_bytes >= wanted_bytes {
            return Ok(());
        }
        Err(StoreError::Full { dir: self.root().to_owned(), free_bytes, wanted_bytes })
    }

    /// Whether a write of so many bytes may begin.
    pub(super) fn room_for_write(&self, bytes: usize) -> Result<(), StoreError> {
        self.check_room(WRITES_LEAVE_BYTES + bytes as u64)
    }

    /// Keeps some space for a start on a full disk, while there is room.
    pub(super) fn keep_reserve(&self) -> Result<(), StoreError> {
        let path = self.path(RESERVE);
        let kept_bytes = std::fs::metadata(&path).map_or(0, |file| file.len());
        if kept_bytes < RESERVE_BYTES
            && self.check_room(CALLERS_LEAVE_BYTES + RESERVE_BYTES).is_ok()
        {
            let file =
                OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path);
            let file = file.map_err(StoreError::io("create", &path))?;
            // A file system that cannot do this has no reserve.
            let _ = fallocate(&file, FallocateFlags::empty(), 0, RESERVE_BYTES);
        }
        Ok(())
    }

    /// Writes what must not wait for a full disk, with some of the reserve if it must be.
    pub fn write_at_once(
        &self,
        write: impl Fn() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        match write() {
            Err(error) if error.is_full() && self.lend() => write(),
            done => done,
        }
    }

    fn lend(&self) -> bool {
        let lent = OpenOptions::new().write(true).open(self.path(RESERVE)).and_then(|reserve| {
            let left = reserve.metadata()?.len().checked_sub(LENT_BYTES);
            left.map(|left| reserve.set_len(left)).transpose()
        });
        matches!(lent, Ok(Some(())))
    }
}

impl Store {
    /// Whether there is room for an event or a version of a caller.
    ///
    /// # Errors
    /// [`StoreError::Full`].
    pub fn room_for(&self, bytes: usize) -> Result<(), StoreError> {
        self.inner.dir.check_room(CALLERS_LEAVE_BYTES + bytes as u64)
    }

    /// Whether there is room for a small record: what is to be live, what is off, where a consumer is.
    ///
    /// # Errors
    /// [`StoreError::Full`].
    pub fn room_for_record(&self) -> Result<(), StoreError> {
        self.inner.dir.room_for_write(0)
    }
}
