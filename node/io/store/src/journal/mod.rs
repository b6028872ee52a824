//! The redb database. Writes are batched into transactions, and readers never wait for the writer.

mod earlier_formats;
mod evicted;
pub(crate) mod meta;
mod overlay;
pub(crate) mod retained;
pub(crate) mod versions;
pub(crate) mod wal;

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use cairn_core::{ActivationRecord, Owner, Privilege};
use cairn_gossip::directive::HISTORY_MAX;
use cairn_gossip::earlier_formats::{CursorV1, SignedBatchV1};
use cairn_gossip::{
    BatchHeader, BundleHead, ChannelRecord, Cursor, Directive, NodeId, Notice, Paged, Paging,
    Recovered, SignedBatch, SignedDirective, VersionVector,
};
use redb::backends::FileBackend;
use redb::{
    Database, ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition,
    WriteTransaction,
};
use serde::de::DeserializeOwned;

use crate::error::StoreError;
use crate::journal::meta::Meta;
use crate::record::{self, DecodeError};

/// Size of redb's page cache. It never shrinks, and the kernel caches the file too, so it holds little more than
/// the upper levels of the trees.
const CACHE_BYTES: usize = 256 << 10;
/// Interval between log messages while a start reads a large log.
const PROGRESS_PERIOD: Duration = Duration::from_secs(5);

pub(crate) const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
const CHANNELS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("channels");
/// Signed cluster-wide registers, such as the key list and kill switches, by kind and name.
const NOTICES: TableDefinition<'_, (u8, &str), &[u8]> = TableDefinition::new("notices");
pub(crate) const HEADS: TableDefinition<'_, &[u8; 32], &[u8]> = TableDefinition::new("heads");
const CURSORS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("cursors");
/// Idle time of each consumer, in seconds. [`cairn_core::RESET_IDLE`] marks a lost cursor.
const IDLE: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("consumers_idle_s");
/// Ownership of each consumer name.
const OWNERS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("consumer_owners");
/// The privilege that each consumer requires of its clients. Releases before 0.12 ignore this table.
const PRIVILEGES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("consumer_privileges");
const ACTIVATIONS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("activations");

/// The directives that this node received, by channel and generation. Informational only.
const HISTORY: TableDefinition<'_, (&str, u64), &[u8]> = TableDefinition::new("history");

/// The contents of the tables at startup, apart from the events.
pub(crate) struct Snapshot {
    pub(crate) meta: Meta,
    pub(crate) channels: BTreeMap<String, ChannelRecord>,
    pub(crate) notices: Vec<Notice>,
    pub(crate) heads: Vec<BundleHead>,
    pub(crate) cursors: BTreeMap<String, Cursor>,
    pub(crate) idle: BTreeMap<String, Duration>,
    pub(crate) owners: BTreeMap<String, Owner>,
    pub(crate) privileges: BTreeMap<String, Privilege>,
    pub(crate) activations: BTreeMap<String, Vec<ActivationRecord>>,
}

pub(crate) struct Journal {
    pub(crate) db: Database,
    /// The rows that are durable only in the write-ahead log.
    wal_rows: Mutex<Vec<wal::Row>>,
}

impl Journal {
    /// Opens or creates the database and checks its format and owning node. The incremented start count is
    /// committed before anything is read.
    pub(crate) fn open(dir: &Path, node: NodeId) -> Result<(Journal, Snapshot), StoreError> {
        let journal = Journal::open_unchecked(dir)?;
        let snapshot = journal.recover(dir, node)?;
        Ok((journal, snapshot))
    }

    pub(crate) fn recover(&self, dir: &Path, node: NodeId) -> Result<Snapshot, StoreError> {
        self.snapshot(self.init(dir, node)?)
    }

    /// Opens a database file without locking it, and keeps all changes in memory.
    pub(crate) fn open_overlay(path: &Path) -> Result<Journal, StoreError> {
        let overlay = overlay::Overlay::open(path).map_err(StoreError::io("open", path))?;
        let db = Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(overlay);
        Ok(Journal { db: db.map_err(StoreError::database("open"))?, wal_rows: Mutex::default() })
    }

    /// Opens the database file without checking its owning node.
    pub(crate) fn open_unchecked(dir: &Path) -> Result<Journal, StoreError> {
        let path = dir.join("cairn.redb");
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&path)
            .map_err(StoreError::io("open", &path))?;
        let db = Database::builder()
            .set_cache_size(CACHE_BYTES)
            .create_with_backend(FileBackend::new(file))
            .map_err(StoreError::database("open"))?;
        Ok(Journal { db, wal_rows: Mutex::default() })
    }

    fn init(&self, dir: &Path, node: NodeId) -> Result<Meta, StoreError> {
        let tx = self.db.begin_write().map_err(StoreError::database("begin a transaction"))?;
        WriteTx { tx: &tx }.replay_wal(dir)?;
        let meta = meta::init(&tx, dir, node)?;
        // Create every table, so that readers can open it.
        tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        tx.open_table(CHANNELS).map_err(StoreError::database("open channels"))?;
        tx.open_table(NOTICES).map_err(StoreError::database("open notices"))?;
        tx.open_table(HEADS).map_err(StoreError::database("open heads"))?;
        tx.open_table(CURSORS).map_err(StoreError::database("open cursors"))?;
        tx.open_table(IDLE).map_err(StoreError::database("open idle times"))?;
        tx.open_table(ACTIVATIONS).map_err(StoreError::database("open activations"))?;
        tx.open_table(HISTORY).map_err(StoreError::database("open history"))?;
        tx.open_table(OWNERS).map_err(StoreError::database("open owners"))?;
        tx.open_table(PRIVILEGES).map_err(StoreError::database("open privileges"))?;
        evicted::init(&tx)?;
        versions::init(&tx)?;
        retained::init(&tx)?;
        tx.commit().map_err(StoreError::database("commit the startup transaction"))?;
        Ok(meta)
    }

    /// Reads the event log and the records of evicted events, which can take many seconds.
    pub(crate) fn read_events(
        &self,
        into: &mut Recovered,
        paging: Paging,
    ) -> Result<(), StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let mut log = Paged::new(paging);
        let table = tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        let batches = table.len().map_err(StoreError::database("read log"))?;
        let mut reported_at = Instant::now();
        for (expected, row) in
            (into.log_first..).zip(table.iter().map_err(StoreError::database("read log"))?)
        {
            let (key, value) = row.map_err(StoreError::database("read log"))?;
            if reported_at.elapsed() >= PROGRESS_PERIOD {
                tracing::info!(read = log.len(), batches, "reading the event log");
                reported_at = Instant::now();
            }
            // A gap means a lost record, which would shift the offsets of all later batches.
            let header = match key.value() == expected {
                true => decode_header(expected, value.value()),
                false => Err(damaged("log", expected, "the record is missing")),
            };
            match skip_corrupt(header)? {
                Some(header) => log.push(header),
                None => {
                    self.truncate_log(expected, into)?;
                    break;
                }
            }
        }
        (into.dropped, into.dropped_keys) = self.prefixes_and_keys(log.paging().clone())?;
        into.fetched_keys = self.fetched_keys(log.paging())?;
        (into.log, into.evicted) = (log, self.evicted()?);
        Ok(())
    }

    fn snapshot(&self, meta: Meta) -> Result<Snapshot, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let open_table = |name: &'static str, table| -> Result<_, StoreError> {
            tx.open_table::<&str, &[u8]>(table).map_err(StoreError::database(name))
        };
        let heads = tx.open_table(HEADS).map_err(StoreError::database("open heads"))?;
        let heads = self::read_heads(&heads)?;
        let notices = tx.open_table(NOTICES).map_err(StoreError::database("open notices"))?;
        let notices = notices
            .iter()
            .map_err(StoreError::database("read notices"))?
            .filter_map(|row| {
                let row = row.map_err(StoreError::database("read notices"));
                let notice = row
                    .and_then(|(key, value)| decode_row("notices", key.value().1, value.value()));
                skip_corrupt(notice).transpose()
            })
            .collect::<Result<_, StoreError>>()?;
        let mut cursors = BTreeMap::new();
        let table = open_table("open cursors", CURSORS)?;
        for row in table.iter().map_err(StoreError::database("read cursors"))? {
            let (key, value) = row.map_err(StoreError::database("read cursors"))?;
            let cursor = record::decode_versioned::<CursorV1, Cursor>(value.value());
            let cursor =
                skip_corrupt(cursor.map_err(|fault| decode_error("cursors", key.value(), fault)))?;
            cursors.extend(cursor.map(|cursor| (key.value().to_owned(), cursor)));
        }
        let idle = read_all("consumers_idle_s", &open_table("open idle times", IDLE)?)?;
        let idle =
            idle.into_iter().map(|(name, seconds)| (name, Duration::from_secs(seconds))).collect();
        Ok(Snapshot {
            meta,
            channels: read_all("channels", &open_table("open channels", CHANNELS)?)?,
            notices,
            heads,
            cursors,
            idle,
            owners: read_all("consumer_owners", &open_table("open owners", OWNERS)?)?,
            privileges: read_all(
                "consumer_privileges",
                &open_table("open privileges", PRIVILEGES)?,
            )?,
            activations: read_all("activations", &open_table("open activations", ACTIVATIONS)?)?,
        })
    }

    /// Truncates the log at the corrupt offset `first`. Peers resend the removed batches, as after a restore
    /// from backup. This node's own batches are dead-lettered unless they are known to be replicated.
    fn truncate_log(&self, first: u64, meta: &Recovered) -> Result<(), StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let log = tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        let mut unreplicated = Vec::new();
        for row in log.range(first..).map_err(StoreError::database("read log"))? {
            let (offset, value) = row.map_err(StoreError::database("read log"))?;
            let offset = offset.value();
            let is_own = |header: BatchHeader| {
                let origin = header.stream.origin;
                origin == meta.node || meta.former_ids.contains(&origin)
            };
            let is_replicated =
                meta.replicated_before.is_some_and(|replicated_before| offset < replicated_before);
            if !is_replicated
                && skip_corrupt(decode_header(offset, value.value()))?.is_some_and(is_own)
            {
                unreplicated.push(offset);
            }
        }
        tracing::error!(
            place = first,
            aside = unreplicated.len(),
            "event log truncated at a corrupt record; peers will resend the rest, and this node's \
             own events are dead-lettered"
        );
        self.commit(|write_tx| {
            write_tx.dead_letter(&unreplicated)?;
            let mut log = write_tx.tx.open_table(LOG).map_err(StoreError::database("open log"))?;
            log.retain_in(first.., |_, _| false).map_err(StoreError::database("write log"))?;
            Ok(())
        })
    }

    /// Runs `write` in one transaction and commits it durably.
    pub(crate) fn commit(
        &self,
        write: impl FnOnce(&mut WriteTx<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let tx = self.db.begin_write().map_err(StoreError::database("begin a transaction"))?;
        write(&mut WriteTx { tx: &tx })?;
        tx.commit().map_err(StoreError::database("commit"))
    }

    /// Returns the directives that this node received for `channel` from a generation on, newest first.
    pub(crate) fn history(
        &self,
        channel: &str,
        from: u64,
    ) -> Result<Vec<SignedDirective>, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let table = tx.open_table(HISTORY).map_err(StoreError::database("open history"))?;
        let rows = table.range((channel, from)..=(channel, u64::MAX));
        let rows = rows.map_err(StoreError::database("read history"))?.rev();
        rows.filter_map(|row| {
            let row = row.map_err(StoreError::database("read history"));
            let signed = row.and_then(|(key, value)| {
                decode_row("history", &format!("{channel} {}", key.value().1), value.value())
            });
            skip_corrupt(signed).transpose()
        })
        .collect()
    }

    /// Returns the heads of the stored bundles.
    pub(crate) fn heads(&self) -> Result<Vec<BundleHead>, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        read_heads(&tx.open_table(HEADS).map_err(StoreError::database("open heads"))?)
    }
}

/// An open write transaction.
pub(crate) struct WriteTx<'a> {
    pub(crate) tx: &'a WriteTransaction,
}

impl WriteTx<'_> {
    pub(crate) fn put_batch(
        &mut self,
        position: u64,
        batch: &SignedBatch,
    ) -> Result<(), StoreError> {
        let value = record::encode(record::FORMAT_V2, batch)
            .map_err(|reason| damaged("log", position, reason))?;
        let mut log = self.tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        log.insert(position, value.as_slice()).map_err(StoreError::database("write log"))?;
        Ok(())
    }

    /// Deletes the log before offset `first`, and the eviction records of epochs below the GC horizon.
    pub(crate) fn expire(&mut self, first: u64, horizon: u32) -> Result<(), StoreError> {
        let mut log = self.tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        log.retain_in(..first, |_, _| false).map_err(StoreError::database("write log"))?;
        self.expire_prefixes_and_keys(horizon)?;
        self.expire_evicted(horizon)?;
        meta::set_log_first(self.tx, first)
    }

    pub(crate) fn set_epoch_age(&mut self, age: Duration) -> Result<(), StoreError> {
        meta::set_epoch_age(self.tx, age)
    }

    /// Stores lower bounds on the age of log entries, by offset.
    pub(crate) fn set_log_ages(&mut self, ages: &[(u64, Duration)]) -> Result<(), StoreError> {
        meta::set_log_ages(self.tx, ages)
    }

    /// Stores the offset below which all of this node's own events are replicated to peers.
    pub(crate) fn set_replicated(&mut self, before: u64) -> Result<(), StoreError> {
        meta::set_replicated(self.tx, before)
    }

    pub(crate) fn put_notice(
        &mut self,
        kind: u8,
        name: &str,
        notice: &Notice,
    ) -> Result<(), StoreError> {
        let value = encode_row("notices", name, notice)?;
        let mut table =
            self.tx.open_table(NOTICES).map_err(StoreError::database("open notices"))?;
        let result = table.insert((kind, name), value.as_slice());
        result.map_err(StoreError::database("write notices"))?;
        Ok(())
    }

    pub(crate) fn put_channel(
        &mut self,
        name: &str,
        row: &ChannelRecord,
    ) -> Result<(), StoreError> {
        self.put(CHANNELS, "channels", name, row)?;
        self.append_history(name, row)
    }

    /// Adds the directives of `row` to the channel's history, which also retains older directives.
    fn append_history(&mut self, name: &str, row: &ChannelRecord) -> Result<(), StoreError> {
        let mut table =
            self.tx.open_table(HISTORY).map_err(StoreError::database("open history"))?;
        let mut newest = 0;
        for signed in &row.chain {
            let Some((_, generation)) = Directive::peek(&signed.body) else { continue };
            let value = encode_row("history", &format!("{name} {generation}"), signed)?;
            // Most of the chain was already stored with the previous record.
            let stored =
                table.get((name, generation)).map_err(StoreError::database("read history"))?;
            if stored.is_none_or(|stored| stored.value() != value) {
                let result = table.insert((name, generation), value.as_slice());
                result.map_err(StoreError::database("write history"))?;
            }
            newest = newest.max(generation);
        }
        if newest <= HISTORY_MAX {
            return Ok(());
        }
        // Entries are counted, because generations skip far ahead after a restore.
        let expired = table
            .range((name, 0)..=(name, newest))
            .and_then(|mut rows| rows.nth_back(HISTORY_MAX as usize).transpose())
            .map_err(StoreError::database("read history"))?
            .map_or(0, |(key, _)| key.value().1);
        let dropped = table.retain_in((name, 0)..=(name, expired), |_, _| false);
        dropped.map_err(StoreError::database("write history"))?;
        Ok(())
    }

    /// Adds directives to a channel's history, without overwriting stored generations.
    pub(crate) fn restore_history(
        &mut self,
        name: &str,
        directives: &[SignedDirective],
    ) -> Result<(), StoreError> {
        let mut table =
            self.tx.open_table(HISTORY).map_err(StoreError::database("open history"))?;
        for signed in directives {
            let Some((_, generation)) = Directive::peek(&signed.body) else { continue };
            if table
                .get((name, generation))
                .map_err(StoreError::database("read history"))?
                .is_none()
            {
                let value = encode_row("history", &format!("{name} {generation}"), signed)?;
                table
                    .insert((name, generation), value.as_slice())
                    .map_err(StoreError::database("write history"))?;
            }
        }
        Ok(())
    }

    pub(crate) fn put_cursor(&mut self, name: &str, row: &Cursor) -> Result<(), StoreError> {
        let value = record::encode(record::FORMAT_V2, row)
            .map_err(|reason| damaged("cursors", name, reason))?;
        let mut table =
            self.tx.open_table(CURSORS).map_err(StoreError::database("open cursors"))?;
        table.insert(name, value.as_slice()).map_err(StoreError::database("write cursors"))?;
        Ok(())
    }

    pub(crate) fn set_idle(&mut self, name: &str, idle: Duration) -> Result<(), StoreError> {
        match idle.as_secs() {
            0 => self.remove(IDLE, name),
            seconds => self.put(IDLE, "consumers_idle_s", name, &seconds),
        }
    }

    /// Removes every cursor, and keeps its name in the table of idle times.
    pub(crate) fn reset_cursors(&mut self) -> Result<(), StoreError> {
        let mut cursors =
            self.tx.open_table(CURSORS).map_err(StoreError::database("open cursors"))?;
        let mut names = Vec::new();
        while let Some((name, _)) =
            cursors.pop_first().map_err(StoreError::database("write cursors"))?
        {
            names.push(name.value().to_owned());
        }
        drop(cursors);
        names.iter().try_for_each(|name| self.reset_cursor(name))
    }

    pub(crate) fn reset_cursor(&mut self, name: &str) -> Result<(), StoreError> {
        self.remove(CURSORS, name)?;
        self.set_idle(name, cairn_core::RESET_IDLE)
    }

    pub(crate) fn set_owner(&mut self, name: &str, owner: &Owner) -> Result<(), StoreError> {
        self.put(OWNERS, "consumer_owners", name, owner)
    }

    pub(crate) fn set_privilege(&mut self, name: &str, row: &Privilege) -> Result<(), StoreError> {
        self.put(PRIVILEGES, "consumer_privileges", name, row)
    }

    pub(crate) fn set_forwarded(&mut self, events: &VersionVector) -> Result<(), StoreError> {
        self.put(meta::META, "meta", "forwarded", events)
    }

    pub(crate) fn remove_consumer(&mut self, name: &str) -> Result<(), StoreError> {
        self.remove(CURSORS, name)?;
        self.remove(OWNERS, name)?;
        self.remove(PRIVILEGES, name)?;
        self.remove(IDLE, name)
    }

    fn remove(
        &mut self,
        table: TableDefinition<'_, &'static str, &'static [u8]>,
        key: &str,
    ) -> Result<(), StoreError> {
        let mut table = self.tx.open_table(table).map_err(StoreError::database("open a table"))?;
        table.remove(key).map_err(StoreError::database("write a table"))?;
        Ok(())
    }

    pub(crate) fn put_activations(
        &mut self,
        channel: &str,
        rows: &[ActivationRecord],
    ) -> Result<(), StoreError> {
        self.put(ACTIVATIONS, "activations", channel, &rows)
    }

    pub(crate) fn put_head(&mut self, head: &BundleHead) -> Result<(), StoreError> {
        let digest = &head.bundle.digest;
        let value = encode_row("heads", &digest.to_string(), head)?;
        let mut heads = self.tx.open_table(HEADS).map_err(StoreError::database("open heads"))?;
        heads.insert(&digest.0, value.as_slice()).map_err(StoreError::database("write heads"))?;
        versions::insert(self.tx, head)
    }

    pub(crate) fn remove_head(&mut self, digest: &cairn_merkle::Digest) -> Result<(), StoreError> {
        let mut heads = self.tx.open_table(HEADS).map_err(StoreError::database("open heads"))?;
        heads.remove(&digest.0).map_err(StoreError::database("write heads"))?;
        Ok(())
    }

    pub(crate) fn retire_node(&mut self, fallback: Option<NodeId>) -> Result<(), StoreError> {
        meta::retire_node(self.tx, fallback)
    }

    fn put<T: serde::Serialize>(
        &mut self,
        table: TableDefinition<'_, &'static str, &'static [u8]>,
        name: &'static str,
        key: &str,
        row: &T,
    ) -> Result<(), StoreError> {
        let value = encode_row(name, key, row)?;
        let mut table = self.tx.open_table(table).map_err(StoreError::database("open a table"))?;
        table.insert(key, value.as_slice()).map_err(StoreError::database("write a table"))?;
        Ok(())
    }
}

fn read_heads(
    table: &impl ReadableTable<&'static [u8; 32], &'static [u8]>,
) -> Result<Vec<BundleHead>, StoreError> {
    let rows = table.iter().map_err(StoreError::database("read heads"))?;
    rows.filter_map(|row| {
        let row = row.map_err(StoreError::database("read heads"));
        let head = row.and_then(|(key, value)| {
            decode_row("heads", &cairn_merkle::Digest(*key.value()).to_string(), value.value())
        });
        skip_corrupt(head).transpose()
    })
    .collect()
}

pub(crate) fn decode_batch(position: u64, value: &[u8]) -> Result<SignedBatch, StoreError> {
    let batch = record::decode_versioned::<SignedBatchV1, SignedBatch>(value);
    batch.map_err(|fault| decode_error("log", position, fault))
}

pub(crate) fn decode_header(position: u64, value: &[u8]) -> Result<BatchHeader, StoreError> {
    BatchHeader::read(&decode_batch(position, value)?)
        .map_err(|fault| damaged("log", position, fault))
}

/// Logs a corrupt record and returns `None` for it. Peers that have the record will resend it.
pub(crate) fn skip_corrupt<T>(record: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match record {
        Err(error @ StoreError::Damaged { .. }) => {
            tracing::error!(%error, "corrupt record skipped");
            Ok(None)
        }
        record => record.map(Some),
    }
}

fn read_all<T: DeserializeOwned>(
    name: &'static str,
    table: &impl ReadableTable<&'static str, &'static [u8]>,
) -> Result<BTreeMap<String, T>, StoreError> {
    let mut rows = BTreeMap::new();
    for row in table.iter().map_err(StoreError::database("read a table"))? {
        let (key, value) = row.map_err(StoreError::database("read a table"))?;
        let record = skip_corrupt(decode_row(name, key.value(), value.value()))?;
        rows.extend(record.map(|record| (key.value().to_owned(), record)));
    }
    Ok(rows)
}

pub(crate) fn encode_row<T: serde::Serialize>(
    table: &'static str,
    key: &str,
    row: &T,
) -> Result<Vec<u8>, StoreError> {
    record::encode(record::FORMAT_V1, row).map_err(|reason| damaged(table, key, reason))
}

pub(crate) fn decode_row<T: DeserializeOwned>(
    table: &'static str,
    key: &str,
    value: &[u8],
) -> Result<T, StoreError> {
    record::decode(value).map_err(|fault| decode_error(table, key, fault))
}

fn decode_error(table: &'static str, key: impl ToString, fault: DecodeError) -> StoreError {
    match fault {
        DecodeError::Newer(format) => StoreError::Newer { table, key: key.to_string(), format },
        DecodeError::Damaged(reason) => damaged(table, key, reason),
    }
}

fn damaged(table: &'static str, key: impl ToString, reason: impl ToString) -> StoreError {
    StoreError::Damaged { table, key: key.to_string(), reason: reason.to_string() }
}
