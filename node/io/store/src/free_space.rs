//! Free space on the state directory's disk. Writers stop and report an error before it runs out.
//!
//! | free space | writes allowed |
//! |---|---|
//! | 32 MiB and twice the stored versions' size, or more | all |
//! | 8 MiB or more | all but the swap file, which gives its space back |
//! | 1 MiB or more | records from peers and operators, and consumer cursors |
//! | less | the live version's files for games; other writes wait for space, and reads continue |
//!
//! Startup must write a little before the agent can serve. A reserve file holds that much space in case the
//! disk is full by then, and also lends space to the files that games read.

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use cairn_gossip::head::BUNDLE_BYTES_MAX;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::dir::StateDir;
use crate::error::StoreError;
use crate::{Inner, Store};

/// Free space that the swap file must leave beside small versions, for the writes that do not check the space: images,
/// machine code and files for games. It is a guess, many times their usual size.
const SWAP_HEADROOM_BYTES: u64 = 32 << 20;
/// Free space that clients' events and versions must leave for control-plane records.
const CLIENT_HEADROOM_BYTES: u64 = 8 << 20;
/// Free space that every write must leave, because the database needs some to commit.
const WRITE_HEADROOM_BYTES: u64 = 1 << 20;
/// Size of the reserve file, which allows a start on a full disk.
const RESERVE_BYTES: u64 = 1 << 20;
/// Space released from the reserve at a time: enough for the files that games read for one channel.
const RELEASE_BYTES: u64 = 64 << 10;

const RESERVE: &str = "reserve";

pub(super) fn free_bytes(state: &Path) -> u64 {
    match statvfs(state) {
        // Some file systems report no statistics.
        Ok(disk) if disk.f_blocks > 0 => disk.f_bavail.saturating_mul(disk.f_frsize),
        _ => u64::MAX,
    }
}

/// Returns the space for data that could also stay in memory, beside a durable write of `claimed_bytes`. It is
/// negative if such data must give space back.
///
/// A version's image and its files for games each take about its size, which is at most `content_bytes`.
pub(super) fn spare_bytes(free_bytes: u64, claimed_bytes: u64, content_bytes: u64) -> i64 {
    let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
    let headroom_bytes = SWAP_HEADROOM_BYTES + 2 * content_bytes.min(BUNDLE_BYTES_MAX);
    signed(free_bytes) - signed(claimed_bytes.saturating_add(headroom_bytes))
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
        self.require(needed_bytes, free_bytes(self.root()))
    }

    fn require(&self, needed_bytes: u64, free_bytes: u64) -> Result<(), StoreError> {
        if free_bytes >= needed_bytes {
            return Ok(());
        }
        Err(StoreError::Full { dir: self.root().to_owned(), free_bytes, needed_bytes })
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

impl Inner {
    /// Takes space back from the swap file, and fails with [`StoreError::Full`] unless `bytes` then fit. Blocks on
    /// disk I/O.
    pub(super) fn make_room(&self, bytes: usize) -> Result<(), StoreError> {
        self.swap.make_room();
        self.dir.require_free(WRITE_HEADROOM_BYTES + bytes as u64)
    }
}

impl Store {
    /// Fails with [`StoreError::Full`] or [`StoreError::Hung`] unless a client's event or version can be stored.
    pub fn check_space(&self, bytes: usize) -> Result<(), StoreError> {
        self.require_available(CLIENT_HEADROOM_BYTES + bytes as u64)?;
        self.check_progress()
    }

    /// Fails with [`StoreError::Full`] unless there is space for a small record, such as a directive or
    /// cursor.
    pub fn check_record_space(&self) -> Result<(), StoreError> {
        self.require_available(WRITE_HEADROOM_BYTES)
    }

    /// Counts the swap file's space as free, and has the file adapt without waiting for it. The agent checks the space
    /// at every poll, so the file also yields to other programs.
    fn require_available(&self, needed_bytes: u64) -> Result<(), StoreError> {
        let Inner { dir, swap, .. } = &*self.inner;
        // In this order, space that is given back meanwhile is not missed.
        let (swap_bytes, free_bytes) = (swap.used_bytes(), free_bytes(dir.root()));
        swap.adapt_to(free_bytes);
        dir.require(needed_bytes, free_bytes.saturating_add(swap_bytes))
    }
}
