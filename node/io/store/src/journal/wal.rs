//! The write-ahead log (WAL) for events and consumer cursors.
//!
//! A redb commit rewrites about eight pages, however little it changes. While events are frequent, the writer
//! appends their rows to `cairn.wal` instead, with one write and one fsync. Its next database transaction, a
//! *checkpoint*, moves the rows to their tables. After a crash, the startup transaction does.
//!
//! The file has a fixed size, so that an fsync writes no metadata. Each record holds one group commit and
//! starts a new block, so that a torn write cannot damage an acknowledged record:
//!
//! | bytes | field |
//! |---|---|
//! | 16 | the salt that the last checkpoint chose at random and stored in the database |
//! | 4 | the length of the next field, little-endian |
//! | length | a list of [`Row`], in the [`record`] encoding |
//!
//! Records with another salt are obsolete. While the WAL is active, the directory has a [format](meta::FORMAT)
//! that older releases refuse, because they would lose its rows.

#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{CURSORS, Journal, LOG, WriteTx, decode_row, encode_row, meta};
use crate::dir::sync_dir;
use crate::error::StoreError;
use crate::record;
use crate::write::Persist;

pub(crate) const FILE: &str = "cairn.wal";
pub(crate) const BLOCK_BYTES: usize = 4_096;
/// Size of the file, which also bounds the rows in memory. A group that does not fit becomes a checkpoint.
/// Replaying a full file must fit the space that is reserved for a start on a full disk.
pub(crate) const FILE_BYTES: usize = 64 * BLOCK_BYTES;
/// Number of commits of events or cursors, without a pause of [`IDLE_AFTER`], that activates the WAL.
pub(crate) const ACTIVE_AFTER: u64 = 8;
/// Time without events or cursors after which the WAL is deactivated. A timer that fires every second does not
/// keep it active.
pub(crate) const IDLE_AFTER: Duration = Duration::from_millis(500);

pub(crate) type Salt = [u8; 16];

/// A change to a table. Values are encoded as in the table.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Row {
    Batch { position: u64, value: Bytes },
    Cursor { name: String, value: Bytes },
    Replicated { before: u64 },
}

/// Converts a group to rows, unless it is large or has another kind of write.
fn rows_of(group: &[Persist]) -> Option<Vec<Row>> {
    if group.iter().map(Persist::size_bytes).sum::<usize>() > FILE_BYTES / 2 {
        return None;
    }
    let replica = group.iter().flat_map(|one| &one.replica).map(|write| match write {
        cairn_gossip::Write::Batch { position, batch } => {
            let value = record::encode(record::FORMAT_V2, batch).ok()?.into();
            Some(Row::Batch { position: *position, value })
        }
        cairn_gossip::Write::Replicated { before } => Some(Row::Replicated { before: *before }),
        _ => None,
    });
    let core = group.iter().flat_map(|one| &one.core).map(|write| match write {
        cairn_core::Write::Cursor { name, cursor } => {
            let value = record::encode(record::FORMAT_V2, cursor).ok()?.into();
            Some(Row::Cursor { name: name.clone(), value })
        }
        _ => None,
    });
    replica.chain(core).collect()
}

/// The writer's side of the WAL. Transactions that bypass it must not write the log, cursors or the format.
pub(crate) struct Wal<'a> {
    journal: &'a Journal,
    dir: &'a Path,
    /// Created at the first activation.
    file: Option<File>,
    /// The salt and the offset of the next record, while the WAL is active.
    active: Option<(Salt, usize)>,
    /// The number of commits of events or cursors since the last pause.
    streak: u64,
    idle_after: Duration,
    idle_at: Instant,
}

impl<'a> Wal<'a> {
    pub(crate) fn new(journal: &'a Journal, dir: &'a Path, idle_after: Duration) -> Wal<'a> {
        Wal {
            journal,
            dir,
            file: None,
            active: None,
            streak: 0,
            idle_after,
            idle_at: Instant::now(),
        }
    }

    /// Makes `group` durable: in the WAL if possible, and otherwise by running `write` in a checkpoint.
    pub(crate) fn commit(
        &mut self,
        group: &[Persist],
        write: impl FnOnce(&mut WriteTx<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let now = Instant::now();
        if now >= self.idle_at {
            self.streak = 0;
        }
        if let Some(rows) = rows_of(group) {
            (self.streak, self.idle_at) = (self.streak + 1, now + self.idle_after);
            if self.append(rows)? {
                return Ok(());
            }
            if self.streak == ACTIVE_AFTER && self.file.is_none() {
                match create(self.dir) {
                    Ok(file) => self.file = Some(file),
                    Err(error) => tracing::warn!(%error, "continuing without a write-ahead log"),
                }
            }
        }
        let is_active = self.streak >= ACTIVE_AFTER && self.file.is_some();
        self.checkpoint(is_active.then(rand::random), write)
    }

    /// Returns the time without writes after which [`Wal::deactivate`] is due, if the WAL is active.
    pub(crate) fn idle_timeout(&self) -> Option<Duration> {
        self.active.map(|_| self.idle_after)
    }

    /// Moves all rows to the database, and restores the format that older releases can open.
    pub(crate) fn deactivate(&mut self) -> Result<(), StoreError> {
        self.active.map_or(Ok(()), |_| self.checkpoint(None, |_| Ok(())))
    }

    /// Appends and fsyncs a record. Returns `false` if the WAL is inactive or full.
    fn append(&mut self, rows: Vec<Row>) -> Result<bool, StoreError> {
        let (Some(file), Some((salt, offset))) = (&self.file, &mut self.active) else {
            return Ok(false);
        };
        let record = encode(&rows, salt)?;
        if *offset + record.len() > FILE_BYTES {
            return Ok(false);
        }
        *offset += write_blocks(file, *offset, &record)
            .map_err(|error| StoreError::io("write", self.dir.join(FILE))(error))?;
        self.journal.wal_rows().extend(rows);
        Ok(true)
    }

    /// Commits the WAL's rows and then `write` in one transaction. With a `salt`, the WAL starts over.
    fn checkpoint(
        &mut self,
        salt: Option<Salt>,
        write: impl FnOnce(&mut WriteTx<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        // Readers need the rows until the commit.
        let rows = self.journal.wal_rows().clone();
        self.journal.commit(|tx| {
            if self.active.is_some() {
                meta::deactivate_wal(tx.tx)?;
                tx.put_rows(&rows)?;
            }
            write(tx)?;
            salt.map_or(Ok(()), |salt| meta::activate_wal(tx.tx, salt))
        })?;
        *self.journal.wal_rows() = Vec::new();
        self.active = salt.map(|salt| (salt, 0));
        Ok(())
    }
}

/// Creates the file, and allocates its blocks by writing them.
fn create(dir: &Path) -> Result<File, StoreError> {
    let path = dir.join(FILE);
    let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(&path);
    let file = file.map_err(StoreError::io("create", &path))?;
    // Direct I/O saves the CPU time of write-back. Not every file system supports it.
    #[cfg(target_os = "linux")]
    if rustix::fs::fcntl_setfl(&file, rustix::fs::OFlags::DIRECT).is_ok()
        && write_blocks(&file, 0, &[0]).is_err()
    {
        let _ = rustix::fs::fcntl_setfl(&file, rustix::fs::OFlags::empty());
    }
    write_blocks(&file, 0, &vec![0; FILE_BYTES]).map_err(StoreError::io("write", &path))?;
    sync_dir(dir)?;
    Ok(file)
}

/// Writes and fsyncs `bytes`, padded and aligned for direct I/O. Returns the padded length.
fn write_blocks(file: &File, offset: usize, bytes: &[u8]) -> io::Result<usize> {
    let length = bytes.len().next_multiple_of(BLOCK_BYTES);
    let mut buffer = vec![0_u8; length + BLOCK_BYTES];
    let start = buffer.as_ptr().align_offset(BLOCK_BYTES);
    let blocks = &mut buffer[start..start + length];
    blocks[..bytes.len()].copy_from_slice(bytes);
    file.write_all_at(blocks, offset as u64)?;
    file.sync_data()?;
    Ok(length)
}

fn encode(rows: &[Row], salt: &Salt) -> Result<Vec<u8>, StoreError> {
    let body = encode_row("wal", "", &rows)?;
    Ok([&salt[..], &(body.len() as u32).to_le_bytes(), &body].concat())
}

/// Decodes the records with `salt`. The last one may be torn, in which case it was never acknowledged.
/// Any other corrupt record is skipped, and recovery truncates the event log at the gap that it leaves.
/// Also returns the number of rows before the last such loss.
fn decode(file: &[u8], salt: &Salt) -> (Vec<Row>, Option<usize>) {
    let (mut rows, mut next, mut loss) = (Vec::new(), 0, None);
    for offset in (0..file.len()).step_by(BLOCK_BYTES) {
        let Some(record) = file[offset..].strip_prefix(salt) else { continue };
        #[cfg(cairn_planted = "wal")]
        {
            next = offset;
        }
        if offset != next {
            tracing::error!(offset = next, "corrupt record of the write-ahead log skipped");
            loss = Some(rows.len());
        }
        let Some((length, rest)) = record.split_first_chunk() else { continue };
        let Some((body, rest)) = rest.split_at_checked(u32::from_le_bytes(*length) as usize) else {
            continue;
        };
        if let Ok(found) = decode_row::<Vec<Row>>("wal", "", body) {
            rows.extend(found);
            next = (file.len() - rest.len()).next_multiple_of(BLOCK_BYTES);
        }
    }
    if file.len() < FILE_BYTES {
        tracing::error!("write-ahead log is truncated; the last events and cursors may be lost");
        loss = Some(rows.len());
    }
    (rows, loss)
}

impl WriteTx<'_> {
    /// Replays and deactivates the WAL, if the last run left it active.
    pub(super) fn replay_wal(&mut self, dir: &Path) -> Result<(), StoreError> {
        let Some(salt) = meta::deactivate_wal(self.tx)? else { return Ok(()) };
        let (path, mut bytes) = (dir.join(FILE), Vec::new());
        let read =
            File::open(&path).and_then(|file| file.take(FILE_BYTES as u64).read_to_end(&mut bytes));
        read.map_err(StoreError::io("replay", path))?;
        let (rows, loss) = decode(&bytes, &salt);
        let (before, after) = rows.split_at(loss.unwrap_or_default());
        self.put_rows(before)?;
        // The lost record may have held any consumer's acknowledgement.
        if loss.is_some() {
            self.reset_cursors()?;
        }
        self.put_rows(after)
    }

    fn put_rows(&mut self, rows: &[Row]) -> Result<(), StoreError> {
        let mut log = self.tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        let mut cursors =
            self.tx.open_table(CURSORS).map_err(StoreError::database("open cursors"))?;
        for row in rows {
            match row {
                Row::Batch { position, value } => {
                    log.insert(*position, &value[..]).map_err(StoreError::database("write log"))?;
                }
                Row::Cursor { name, value } => {
                    let result = cursors.insert(name.as_str(), &value[..]);
                    result.map_err(StoreError::database("write cursors"))?;
                }
                Row::Replicated { before } => meta::set_replicated(self.tx, *before)?,
            }
        }
        Ok(())
    }
}

impl Journal {
    fn wal_rows(&self) -> MutexGuard<'_, Vec<Row>> {
        self.wal_rows.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the encoded batches in the WAL, by log offset. Call it before a read transaction begins: a
    /// checkpoint in between would otherwise hide them from both.
    pub(super) fn wal_batches(&self) -> BTreeMap<u64, Bytes> {
        let batch = |row: &Row| match row {
            Row::Batch { position, value } => Some((*position, value.clone())),
            _ => None,
        };
        self.wal_rows().iter().filter_map(batch).collect()
    }
}
